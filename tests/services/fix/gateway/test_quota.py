"""A session's share of the store."""

import pytest

from tests.services.fix.gateway.market import VENUE, session

pytestmark = pytest.mark.slow


async def test_a_session_over_its_quota_can_only_cancel_and_still_gets_its_fills(site):
    tenant = site.tenant(VENUE, session("ONE", ["broker-1"], request_quota_mib=1), session("TWO", ["broker-2"]))
    async with site.gateway(tenant), site.trader("ONE") as one:
        one.order("A", "buy", 2, "10")
        await one.report("A", "0", "0", 0, 2)
        one.order("ROUTED", "buy", 1, "10", header={"SenderSubID": "x" * 2_000})
        await one.expect("3", "SenderSubID")
        for number in range(5):
            one.order(f"BIG{number}", "buy", 1, "0.001", Text="x" * 250_000)
            await one.report(f"BIG{number}", "8", "8", 0, 0)
    async with site.gateway(tenant), site.trader("ONE", reset_on_logon=True) as one, site.trader("TWO") as two:
        one.order("B", "buy", 1, "10")
        await one.expect("j", "request_quota_mib", BusinessRejectRefID="B")
        one.cancel("C", "UNKNOWN", "buy")
        await one.expect("j", "request_quota_mib", BusinessRejectRefID="C")
        two.order("S", "sell", 1, "10")
        await two.report("S", "0", "0", 0, 1)
        await one.report("A", "F", "1", 1, 1)
        one.cancel("C", "A", "buy")
        await one.report("C", "4", "4", 1, 0)
