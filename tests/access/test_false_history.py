"""One of three history indexes lies to a client that has no node."""

from dataclasses import replace

import pytest
import trio

from p2pledger import Cluster, Moved, connect
from p2pledger.client.access.consortium import node_directory
from p2pledger.client.api.reading.index import connect_index
from p2pledger.engine.directory.config import load_config, write_config
from p2pledger.primitives.chain.messages import Answer
from p2pledger.primitives.responses.history import Position
from tests.access.false_answers import Wire, changing, first_node, garble
from tests.access.investors import CASH
from tests.access.offices import join_without_node
from tests.cli.conftest import p2pledger as p2pledger

pytestmark = pytest.mark.slow


async def test_a_lie_in_each_kind_of_an_index_s_answers_is_outvoted(p2pledger, tmp_path, monkeypatch):
    directory = tmp_path / "net"
    async with Cluster(4, seed=7, processes=False, directory=directory) as cluster:
        for name in [seat.name for seat in cluster.genesis.validator_set.members[:3]]:
            await cluster.stop(name)
            folder = node_directory(directory, name)
            write_config(replace(load_config(folder), index=True))
            await cluster.restart(name)
        office = await trio.to_thread.run_sync(join_without_node, p2pledger, cluster, "broker-1", tmp_path / "office")
        liar = first_node(office)[1]
        account, wire = cluster.consortium.account("broker-1"), Wire(monkeypatch)
        async with connect(office) as ledger:
            paid = [(await ledger.transfer("broker-1", "broker-2", CASH, amount)).check() for amount in (1, 2, 3)]
            index, start = await connect_index(ledger.client, max_wait_s=30), (paid[0].height, b"", 0)
            await index.wait_for_height(paid[-1].height, wait_ms=20_000)
            samples = {
                "outcomes": ((paid[0].id,),),
                "moment": ("height", paid[0].height, b""),
                "at": (paid[0].height, "holdings", (account,)),
                "events": (account, b"", *start, 1, 5_000),
                "explained_events": (account, b"", *start, 1, 5_000),
                "executions": (account, *start, 1, 10),
            }
            for kind, arguments in samples.items():
                wire.lies.clear()
                true, wire.changed = await index.query(kind, *arguments), 0
                wire.lies[liar] = changing(garble, kind)
                index._witnesses._preferred = ()
                assert ((await index.query(kind, *arguments))[1:], wire.changed > 0) == (true[1:], True), kind

            def skip_payments(subjects, message):
                if "explained_events" not in subjects or message.code:
                    return message
                return Answer(message.request, "", (paid[-1].height, (paid[-1].height, b"", 2**32), ()))

            wire.lies[liar] = skip_payments
            stream = ledger.events("broker-1", after=paid[0].height - 1, until=paid[-1].height)
            assert [event.change async for event in stream if isinstance(event, Moved)] == [-1, -2, -3]
            assert (await index.account_events(account, Position(*start))).blocks
