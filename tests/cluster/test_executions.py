"""Executions reach a broker and a venue from the index, once and in order."""

from decimal import Decimal

import pytest

from p2pledger import Cluster
from p2pledger.primitives.market.trading import book_id

pytestmark = pytest.mark.slow

BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"


async def test_executions_resume_from_any_cursor_after_a_crash(tmp_path):
    async with Cluster(["SSE"], seed=7, directory=tmp_path, index=True) as cluster:
        ledger = await cluster.ledger()
        await ledger.do("set_venue", by="CSDC", asset=BOND, venue="SSE", on=True)
        await ledger.do(
            "set_book", venue="SSE", symbol="B", security=BOND, money=CASH, tick="0.01", lot=1, timetable=""
        )
        book = book_id(cluster.consortium.account("SSE"), "B").hex()
        for by, side, quantity in ("broker-1", "sell", 10), ("broker-2", "buy", 4):
            terms = {"book": book, "side": side, "quantity": quantity, "price": "100.25", "reference": side}
            outcome = await ledger.do("enter_trading_order", by=by, **terms)
        everything = [each async for each in ledger.executions("SSE", until="now")]
        assert [(each.kind, each.account, each.remaining) for each in everything] == [
            ("accepted", "broker-1", 10),
            ("accepted", "broker-2", 4),
            ("fill", "broker-1", 6),
            ("fill", "broker-2", 0),
        ]
        await cluster.kill("SSE")
        await cluster.restart("SSE")  # A stream that ends "now" must renew the client's lost session for the height.
        for at, each in enumerate(everything, 1):
            assert [rest async for rest in ledger.executions("SSE", after=each.cursor, until="now")] == everything[at:]
        _, fill = [each async for each in ledger.executions("broker-1", until="now")]
        assert (fill.fill_price, fill.fill_value, fill.counterparty) == (Decimal("100.25"), 401, "broker-2")
        assert (fill.symbol, fill.execution_id, fill.trade_id) == (
            "B",
            everything[2].execution_id,
            everything[3].trade_id,
        )
        assert (fill.height, fill.transaction) == (outcome.height, outcome.id)
        assert {event.business_cause async for event in ledger.events("broker-1", until="now")} >= {"trade_sale"}
