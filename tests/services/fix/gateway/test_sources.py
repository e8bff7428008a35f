"""Executions come from the node's final blocks, and from the index only where the node lacks them."""

from contextlib import closing
from decimal import Decimal
from math import inf
from types import SimpleNamespace

import pytest
import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.index import IndexClient, connect_index
from p2pledger.engine.node import recent_streams
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.queries import decode_reply
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.history import WHOLE_BLOCK, EventsAnswer, Position
from p2pledger.services.fix.gateway.executions import LiveExecutions, amount_text, begin_window
from tests.services.fix.gateway.market import TIMEOUT_S, VENUE, session

pytestmark = pytest.mark.slow


async def trade_and_read_back(site, one):
    """Each request follows the answer to the previous one at once."""
    one.order("A", "buy", 10, "10")
    await one.report("A", "0", "0", 0, 10)
    one.send("H", ClOrdID="A", Side=1)
    await one.report("A", "I", "0", 0, 10)
    one.replace("B", "A", "buy", 20, "10")
    await one.report("B", "5", "0", 0, 20)
    await site.enter("broker-2", "sell", 4, "10")
    await one.report("B", "F", "1", 4, 16)
    one.send("H", ClOrdID="B", Side=1)
    await one.report("B", "I", "1", 4, 16)
    one.cancel("C", "B", "buy")
    await one.report("C", "4", "4", 4, 0)
    await one.expect_nothing_more()


async def test_an_index_that_does_not_answer_delays_no_report(site, monkeypatch):
    async def silent(*_, **__):
        await trio.sleep_forever()

    monkeypatch.setattr(IndexClient, "executions", silent)
    async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))), site.trader("ONE") as one:
        await trade_and_read_back(site, one)


async def test_node_and_index_agree_from_every_position(site):
    client, venue = site.ledger.client, genesis_account_id(VENUE)
    await begin_window(client, venue)
    start = Position(await client.final_height(), b"", WHOLE_BLOCK)
    for side, quantity in ("sell", 1), ("sell", 2), ("buy", 5):
        await site.enter("broker-1" if side == "buy" else "broker-2", side, quantity, "10")
    index = await connect_index(client)
    await index.wait_for_height(await client.final_height(), wait_ms=20_000)
    everything = await index.executions(venue, start)
    positions = [Position(block.height, block.block, x[0]) for block in everything.blocks for x in block.entries]
    assert len(positions) == 7
    for position in [start, *positions[:-1]]:
        for limit in (1, 2, 1_000):
            place = position.height, position.block, position.skip
            answer = decode_reply(
                EventsAnswer, "recent", await client.query("recent", "executions", venue, *place, limit)
            )
            assert answer.blocks == (await index.executions(venue, position, limit=limit)).blocks
    for name, position, code in [
        ("executions", Position(), "not_recent"),
        ("executions", Position(positions[0].height, b"another chain", 0), "not_recent"),
        ("events", start, "unknown_stream"),
    ]:
        with pytest.raises(RequestFailed) as refusal:
            await client.query("recent", name, venue, position.height, position.block, position.skip, 1)
        assert refusal.value.code == code


@pytest.mark.parametrize("bound", ["_MAX_ENTRIES", "_MAX_BLOCKS"])
async def test_a_reader_that_falls_out_of_the_window_misses_nothing(site, monkeypatch, bound):
    monkeypatch.setattr(recent_streams, bound, 2)
    client, fetch, fetched = site.ledger.client, IndexClient.executions, []

    async def counted(*arguments, **more):
        fetched.append(await fetch(*arguments, **more))
        return fetched[-1]

    async def names(fresh):
        return Names({}, (await site.ledger.names()).decimals)

    await begin_window(client, genesis_account_id(VENUE))
    height, found = await client.final_height(), []
    market = SimpleNamespace(client=client, names_of_assets=names)
    with (
        monkeypatch.context() as patch,
        closing(LiveExecutions(market, genesis_account_id(VENUE), str(height))) as stream,
    ):
        patch.setattr(IndexClient, "executions", counted)
        for trades in (1, 5, 1, 4):
            wanted = len(found) + 4 * trades
            for number in range(trades):
                await site.enter("broker-2", "sell", 1, f"10.0{number}")
                await site.enter("broker-1", "buy", 1, "11")
            with trio.fail_after(TIMEOUT_S):
                while len(found) < wanted:
                    found += await stream.page()
    assert any(answer.blocks for answer in fetched)
    expected = [each async for each in site.ledger.executions(VENUE, after=height, until="now")]
    assert [(x.cursor, x.order, x.transaction, Decimal(amount_text(x.average_price, 8))) for x in found] == [
        (x.cursor, x.order, x.transaction, x.average_price) for x in expected
    ]


async def test_a_quiet_stream_survives_a_restart_after_the_index_was_pruned(site, monkeypatch):
    monkeypatch.setattr(recent_streams, "_MAX_BLOCKS", 2)
    fetch, query, base, has_passed = IndexClient.executions, Client.query, inf, trio.Event()

    async def pruned(index, account, position, **more):
        assert position.height >= base, "the index would refuse this position as pruned"
        return await fetch(index, account, position, **more)

    async def watched(client, kind, *arguments):
        if kind == "recent" and arguments[2] >= base:
            has_passed.set()
        return await query(client, kind, *arguments)

    monkeypatch.setattr(Client, "query", watched)
    monkeypatch.setattr("p2pledger.services.fix.gateway.executions._SAVE_S", 0)
    tenant = site.tenant("broker-1", session("ONE", ["broker-1"]), venue=VENUE)
    async with site.gateway(tenant):
        await site.enter("broker-2", "sell", 1, "10")
        base = await site.ledger.client.final_height()
        with trio.fail_after(TIMEOUT_S):
            await has_passed.wait()
    await site.enter("broker-1", "buy", 1, "9")
    for _ in range(4):
        await site.enter("broker-2", "sell", 1, "11")
    monkeypatch.setattr(IndexClient, "executions", pruned)
    async with site.gateway(tenant), site.trader("ONE", "broker-1") as one:
        one.order("A", "buy", 1, "10")
        await one.report("A", "0", "0", 0, 1)
        await one.report("A", "F", "2", 1, 0)
