"""A short issuer pays a bond's overdue coupons before its principal, with or without an outage."""

import pytest

from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.text.dates import day_text
from tests.market.features.corporate_actions.bonds import bond, paid
from tests.market.features.corporate_actions.servicing import ISSUER
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, founded
from tests.market.trading import TODAY, at


def serviced(cash, rules_version=7):
    """The coupons are 1.20 and 0.40, and the principal of 200.00 is due with the second."""
    world = founded(rules_version=rules_version)
    dates = {"cycleAnchorDateOfInterestPayment": day_text(TODAY + 7), "maturityDate": day_text(TODAY + 9)}
    terms = bond(cycleOfInterestPayment="P2D", dayCountConvention="A365", nominalInterestRate="0.365", **dates)
    world.do([Issue(CASH, ISSUER, cash), terms], "icbc", "issuer", "csdc")
    world.pass_days(2)
    return world


@pytest.mark.quick_cases("130-coupons0-1000-outage")
@pytest.mark.parametrize("is_down", [False, True], ids=["control", "outage"])
@pytest.mark.parametrize(
    ("cash", "coupons", "bonds"), [(130, [120], 1_000), (20_000, [120, 40], 1_000), (20_160, [120, 40], 0)]
)
def test_the_earlier_coupon_is_paid_first(is_down, cash, coupons, bonds):
    world = serviced(cash)
    if is_down:
        world.wait_until(at(TODAY + 11))
    run(world, at(TODAY + 11, 0, 1))
    assert (paid(world), world.free("alice", BOND)) == (coupons, bonds)


def test_version_6_pays_the_principal_instead():
    world = serviced(20_000, 6)
    world.wait_until(at(TODAY + 11))
    run(world, at(TODAY + 11, 1))
    assert (paid(world), world.free("alice", BOND)) == ([], 0)


@pytest.mark.parametrize("day", [11, 45], ids=["in the grace period", "after it"])
def test_late_money_goes_to_coupons_that_were_overdue_under_version_6(day):
    world = serviced(1, 6)
    world.wait_until(at(TODAY + 10))
    run(world, at(TODAY + 10, 0, 1))
    world.rules_version = 7
    world.do(Issue(CASH, ISSUER, 20_000), "icbc")
    world.wait_until(at(TODAY + day))
    run(world, at(TODAY + day, 0, 1))
    assert paid(world) == [120, 40]
