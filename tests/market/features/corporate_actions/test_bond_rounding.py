"""A serviced bond rounds its coupons as its terms say, and its redemption down (docs/market/corporate-actions.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.features.contracts.terms import running
from p2pledger.market.features.corporate_actions.bonds import next_event
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.actions import Rounding
from p2pledger.primitives.text.dates import day_text
from tests.market.features.corporate_actions.bonds import bond
from tests.market.features.corporate_actions.servicing import market
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, at

ONE_DAY = bond(
    notionalPrincipal="107",
    nominalInterestRate="21.9",
    dayCountConvention="A365",
    maturityDate=day_text(TODAY + 2),
    cycleAnchorDateOfInterestPayment=None,
    cycleOfInterestPayment=None,
)
"""Each bond brings 0.642 fen of interest, and 10.7 fen of principal."""


@pytest.mark.parametrize(("rounding", "coupon"), [(Rounding.DOWN, 0), (Rounding.HALF_UP, 1)])
def test_the_redemption_is_rounded_down_whatever_the_rounding_of_the_coupons(rounding, coupon):
    world = market()
    world.do(Transfer(account("alice"), account("dave"), BOND, 1), "alice")
    world.do(replace(ONE_DAY, rounding=rounding), "issuer", "csdc")
    run(world, at(TODAY + 2, 1))
    assert world.free("dave", CASH) == coupon + 10


def test_no_event_follows_the_redemption():
    contract = running(market().books, ONE_DAY)
    state, payments = contract.beginning(), []
    while (done := next_event(contract, state)) is not None:
        event, state, is_payment = done
        payments += [event.type] * is_payment
    assert payments == ["IP", "MD"]
