"""A broker's gateway trades in a customer's sub-account."""

import pytest

from tests.services.fix.gateway.market import VENUE, session

pytestmark = pytest.mark.slow


async def test_an_order_for_a_customer_is_entered_with_the_brokers_key(site):
    market, broker = site.ledger.market, "broker-8"
    (
        await market.register_account(account=broker, owner=broker, custodian="CSDC", tier="broker", kind="omnibus")
    ).check()
    [hers] = (await market.open_sub_account(account=broker, customer="broker-7")).objects
    (await site.ledger.transfer(broker, hers, "CNY@ICBC", 50)).check()
    async with (
        site.gateway(site.tenant(broker, session("ONE", {"C-1": hers}), venue=VENUE)),
        site.trader("ONE", broker) as one,
    ):
        one.order("A", "buy", 3, "10", Account="C-1")
        await one.report("A", "0", "0", 0, 3, Account="C-1")
    assert (await site.ledger.holdings(hers))["CNY@ICBC"] == 20
