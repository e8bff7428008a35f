"""A cycle on a real cluster: it closes by itself at its time."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from p2pledger import Cluster, InvalidInput
from tests.cluster.nodes import PROCESSES
from tests.polling import await_until

pytestmark = pytest.mark.slow

CASH, BOND = "CNY@ICBC", "CND100000017@CSDC"


async def test_a_ring_that_nobody_could_fund_gross_settles_at_the_close() -> None:
    day = (datetime.now(UTC) + timedelta(days=2)).date().isoformat()
    hours = {"opening_minute": "00:00", "cut_off_minute": "24:00", "settlement_minute": "00:00", "late": "move"}
    days = {"trade_day": day, "settle_day": day, "calendar": "XNET", "tolerance": 0, "leg_count": 2, "origin": "party"}
    async with Cluster(2, seed=7, processes=PROCESSES) as cluster:
        ledger = await cluster.ledger("broker-1")
        calendar = {"by": "CSDC", "name": "XNET", "utc_offset": "+00:00", "weekend": "", "holidays": "", **hours}
        (await ledger.do("set_calendar", **calendar)).check()
        (await ledger.do("set_netting", by="CSDC", market="XNET", mode="both")).check()
        before = await ledger.holdings("broker-1")
        units = 1_000 * int(before[BOND])
        for seller, buyer, price in ((1, 2, 10), (2, 3, 11), (3, 1, 12), (4, 1, 5)):
            one, other = f"broker-{seller}", f"broker-{buyer}"
            trade = {"reference": f"T-{seller}", "legs": f"{one},{other},{BOND},{units}; {other},{one},{CASH},{price}"}
            for by, counterparty in ((one, other), (other, one)):
                (await ledger.do("instruct", by=by, counterparty=counterparty, **trade, **days)).check()
        cluster.advance(timedelta(days=2))
        response = await await_until(
            lambda: ledger.client.netting("XNET"),
            lambda response: response.statement.cycles[-1].phase == "closed",
            interval_s=0.05,
        )
        cycle = response.statement.cycles[-1]
        assert (cycle.entered, cycle.settled, cycle.removed) == (4, 3, 1)
        removed = (await ledger.client.cycle_legs("XNET", 1, removed=True)).statement.lines
        assert [(line.reference, line.is_short) for line in removed] == [("T-4", True), ("T-4", False)]
        after = await ledger.holdings("broker-1")
        assert (after[BOND], after[CASH]) == (before[BOND], before[CASH] - 2)

        with pytest.raises(InvalidInput, match="5000 is an ambiguous amount"):
            await ledger.operation("join_market", account="broker-1", market="XNET", money=CASH, cap=5000)
