"""The generator over direct sessions with real nodes."""

import time
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
import trio

from p2pledger.cluster.local import Cluster
from p2pledger.lab.bench.settlement_run import Plan, trades_for
from p2pledger.lab.bench.workloads import BROKERS
from p2pledger.lab.load.cluster_queries import open_world
from p2pledger.lab.load.direct import DirectSession
from p2pledger.lab.load.generator import Load
from p2pledger.lab.load.orders import OrderDesk

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("may_block", [False, True])
async def test_a_stall_a_refusal_and_a_lost_node_are_all_accounted_for(tmp_path, may_block):
    source, connected = trades_for(Plan(), 400), []
    async with Cluster(4, directory=tmp_path / "cluster", brokers=len(BROKERS), opening=False) as cluster:
        await open_world(cluster, source.world, timeout_s=60)
        desk = OrderDesk(cluster.consortium, 1)
        orders = [desk.sign(trade, cluster.genesis.parameters.replay_window) for trade in source.trades]
        orders[7] = replace(orders[7], data=b"no transaction")

        def disturb(transactions):
            if orders[100].data in transactions:
                time.sleep(0.3)
            if orders[300].data in transactions:
                cluster.node(cluster.nodes[0]).strike()

        @asynccontextmanager
        async def connect(index):
            async with cluster.connect(BROKERS[0], cluster.nodes[index]) as client:
                connected.append(index)
                yield DirectSession(client, disturb)

        moments = [number / 300 for number in range(400)]
        load = Load(iter(orders), moments=moments, nodes=4, gateways=2, connect=connect, may_block=may_block)
        await load.sign_ahead()
        await load.run()
    result = load.result()
    assert (result.committed, result.rejected) == (399, {"malformed": 1})
    assert connected == [0, 1, 1]
    assert load.latencies_s[110] > 0.3 - 10 / 300, "an order that fell due during the stall counts its wait"
    assert min(result.lags_s) > -1e-6, "no order left early"


async def test_more_than_a_session_can_queue_is_held_back_and_answered(tmp_path):
    answered, done = [], trio.Event()

    def note(numbers, codes, pause_ms):
        answered.extend(numbers)
        if len(answered) == 5_000:
            done.set()

    async with Cluster(1, directory=tmp_path / "cluster", opening=False) as cluster, cluster.connect() as client:
        session = DirectSession(client)
        session.on_answer = note
        session.submit_nowait(range(5_000), [bytes(6_000)] * 5_000)
        with trio.fail_after(60):
            await done.wait()
    assert sorted(answered) == list(range(5_000))
