"""A block trade that is allocated, and settles in part, counts once in every report."""

import pytest

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import BOND, CASH, Market, at_noon


@pytest.mark.slow
def test_what_settled_and_what_is_open_add_up_to_the_block() -> None:
    with Cluster(1, seed=7, index=True, processes=False, members=[MemberPlan("VENUE", ("venue",))]) as cluster:
        market, ledger = Market(cluster.directory, at_noon(cluster)), cluster.ledger()
        do = ledger.market
        do.set_venue(by="CSDC", asset=BOND, venue="VENUE", on=True).check()
        for who in ("broker-1", "broker-2"):
            do.authorise_venue(account=who, venue="VENUE", on=True).check()
            do.allow_partial(account=who, on=True).check()
        legs = f"broker-1,broker-2,{BOND},100; broker-2,broker-1,{CASH},1000"
        days = {"trade_day": market.day(0), "settle_day": market.day(0)}
        do.instruct(by="VENUE", origin="venue", reference="B", tolerance=0, leg_count=2, legs=legs, **days).check()
        do.allocate_block(
            instruction="B", account="broker-2", asset=BOND, allocations="broker-2,70; broker-2,30"
        ).check()
        do.settle(instruction="B/2", by="VENUE").check()
        last = do.settle_part(instruction="B/1", by="broker-1", asset=BOND, quantity=20).check().height
        list(ledger.events("broker-1", after=last, until=last + 1))  # Until the index has it all.

        feed = market.lines("report", "feed", of="reference quantity price")
        assert feed == [("B", "100", "10.00")]
        assert market.lines("report", "exposure", of="asset trades") == [(BOND, "50"), (CASH, "500.00")]
        assert market.lines("report", "venues", of="settled failed cancelled waiting") == [(1, 0, 0, 1)]

        do.instruct(by="VENUE", origin="venue", reference="P", tolerance=0, leg_count=2, legs=legs, **days).check()
        do.settle_part(instruction="P", by="broker-1", asset=BOND, quantity=10).check()
        last = do.settle(instruction="P", by="VENUE").check().height
        list(ledger.events("broker-1", after=last, until=last + 1))
        reported = market.lines("report", "transactions", of="f3_venue_reference f30_quantity f35_net_amount")
        assert reported == [("B", "100", "1000.00"), ("P", "100", "1000.00")]
