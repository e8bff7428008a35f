"""Under rules version 9 the gateway refuses a bid that would outlive a coupon."""

from datetime import UTC, datetime, timedelta

import pytest

from p2pledger import Cluster
from tests.services.fix.gateway.market import CASH, SHARE, VENUE, Site, opening, session


@pytest.mark.slow
async def test_no_bid_outlives_an_announced_coupon(tmp_path):
    days = [datetime.now(UTC).date() + timedelta(count) for count in (3, 5, 6)]
    async with Cluster([VENUE], seed=7, directory=tmp_path / "net", index=True, processes=False, rules=9) as cluster:
        ledger = await cluster.ledger()
        (await ledger.all_of(opening())).check()
        coupon = {"by": "CSDC", "kind": "interest", "asset": SHARE, "per": 1, "money": CASH, "amount": 1}
        (await ledger.do("announce_action", **coupon, record_day=f"{days[1]}", payment_day=f"{days[2]}")).check()
        site = Site(tmp_path / "net", tmp_path, ledger)
        await site.list_book(reference_price="10")
        async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))), site.trader("ONE") as one:
            one.order("GTC", "buy", 1, "9", TimeInForce=1)
            await one.report("GTC", "8", "8", 0, 0, "would outlive the record date")
            one.order("GTD", "buy", 1, "9", TimeInForce=6, ExpireDate=f"{days[0]:%Y%m%d}")
            await one.report("GTD", "0", "0", 0, 1)
