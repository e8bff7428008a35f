"""A real node and its index are killed under load. The index still has each movement once, and executes no block."""

import json
import os
import random
import signal
import subprocess
from contextlib import closing, suppress
from datetime import timedelta

import pytest
import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.index import connect_index
from p2pledger.engine import system
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import ConnectionLost
from p2pledger.engine.storage.errors import DirectoryInUse
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.lab.bench.index_lag import patient_index
from p2pledger.market.index.follower import Follower
from p2pledger.market.index.store import Index
from p2pledger.primitives.chain.transactions import Issue
from tests.client.api.market_calls import BOND, bonds, local_cluster
from tests.client.api.side_tables import SHARED, TODAY, both_sides, market, settles
from tests.engine.server.small_node import (
    BANK,
    BANK_KEY,
    CASH,
    COMMAND,
    TIMEOUT_S,
    genesis_of,
    log_of,
    make_directory,
    node_key,
    open_books,
    signed,
)
from tests.market.index.fed_walk import everything
from tests.polling import await_until

pytestmark = pytest.mark.usefixtures("retired_rules")  # The small node runs the first rules version.


def start_node(directory):
    """Return the process, the pipe of its reports, and its port."""
    ready, ready_write = os.pipe()
    process = subprocess.Popen([*COMMAND, str(directory), "--ready-fd", str(ready_write)], pass_fds=(ready_write,))
    os.close(ready_write)
    reports = os.fdopen(ready, encoding="utf-8")
    return process, reports, json.loads(reports.readline())["port"]


@pytest.mark.slow
async def test_killing_the_node_or_the_index_under_load_loses_and_doubles_nothing(tmp_path):
    genesis, draw = genesis_of(1), random.Random(1)
    config = make_directory(tmp_path, genesis, 0, index=True, snapshot_every=25, state_cache_mib=1)
    sent, settled = [], set()

    async def send(client):
        while True:
            height = await client.final_height()
            batch = [
                signed(genesis, 10 + len(sent) + at, Issue(CASH, BANK, 1), valid_until=height + 90) for at in range(20)
            ]
            sent.extend(ids := [identifier for identifier, _ in batch])
            await client.submit([data for _, data in batch])
            settled.update(await client.wait_settled(ids, TIMEOUT_S))

    async def wait_indexed(client):
        height = await client.final_height()
        while True:
            with suppress(CannotConnect, ConnectionLost):
                if (await (await connect_index(client)).wait_for_height(height, wait_ms=5_000)).height >= height:
                    return

    for run in range(4):
        process, reports, port = start_node(config.directory)
        try:
            with trio.fail_after(TIMEOUT_S):
                async with Client.connect("127.0.0.1", port, genesis, BANK_KEY, name="bank") as client:
                    if not run:
                        await open_books(client, genesis)
                    await wait_indexed(client)
                    if run == 3:
                        await await_until(lambda: not (config.directory / "index" / "state").exists())
                        break
                    async with trio.open_nursery() as nursery:
                        nursery.start_soon(send, client)
                        await trio.sleep(draw.uniform(0.2, 0.5))
                        [index_pid] = system.child_pids(process.pid)
                        os.kill(index_pid, signal.SIGKILL if run < 2 else signal.SIGSTOP)
                        count = len(settled)
                        await await_until(lambda count=count: len(settled) > count + 300)  # The node goes on.
                        await trio.sleep(draw.uniform(0.2, 1.5))
                        if run == 2:
                            os.kill(index_pid, signal.SIGKILL)
                        process.kill()
                        nursery.cancel_scope.cancel()
        finally:
            process.kill()
            process.wait()
            reports.close()

    def open_index():
        with suppress(DirectoryInUse):  # The last index ends a moment after its node.
            return Index(config.directory / "index", genesis.network_id)

    with (
        closing(await await_until(open_index)) as fed,
        closing(FinalBlockReader(config.directory, genesis.network_id, node_key(0).public_key)) as finals,
        closing(Index(tmp_path / "rebuilt", genesis.network_id)) as rebuilt,
    ):
        for index in (fed, rebuilt):
            follower = Follower(config, genesis, finals, index)
            assert index is rebuilt or follower.behind <= 2  # Empty blocks may have followed.
            while follower.behind:
                follower.advance()
        assert everything(fed) == everything(rebuilt)
        blocks = list(fed.entries(BANK, 0, 0, 10**9))
        ids = [dict(block.ids)[entry[1]] for block in blocks for entry in block.entries][1:]
    assert len(ids) == len(set(ids))
    assert settled <= set(ids) <= set(sent)
    assert [line for line in log_of(config) if line["event"] in ("index_note", "index_feed_skipped")] == []


@pytest.mark.slow
@pytest.mark.usefixtures("new_interpreters")
async def test_a_statement_has_each_trade_once_after_kills_during_a_table_of_sides(tmp_path):
    count = 3_000
    async with local_cluster(processes=True, index=True, directory=tmp_path / "cluster") as cluster:
        ledger, name = await market(cluster), cluster.nodes[0]
        before = await bonds(ledger, "broker-2")

        async def wait_for_more(settled):
            while (found := await bonds(ledger, "broker-2") - before) == settled:
                pass
            assert found < count
            return found

        with trio.fail_after(240):
            await patient_index(ledger.client)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(lambda: ledger.enter_sides(both_sides(count), **SHARED))
                settled = await wait_for_more(0)
                [index_pid] = system.child_pids(cluster.node(name).identity.pid)
                os.kill(index_pid, signal.SIGKILL)
                await wait_for_more(settled)
                await cluster.kill(name)
                await cluster.restart(name)
            await settles(ledger, before + count)
            statement = await ledger.statement("broker-2", str(TODAY - timedelta(days=1)), asset=BOND)
    received = [line.own_reference for line in statement.lines if line.own_reference]
    assert statement.adds_up
    assert sorted(received) == sorted(f"T-{number}" for number in range(count))
