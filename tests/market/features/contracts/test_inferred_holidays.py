"""The search for holidays that were withdrawn under rules version 4 (protocol/contracts.md, "Rows of version 4").

Alice lends Bob 100.00 on Monday, and he repays instalments of 2.00. A closed day moves one to the day before.
"""

import pytest

from p2pledger.market.features.contracts import terms
from tests.market.features.contracts.endings import bullet, market, on, sign
from tests.market.features.settlement.fails import run
from tests.market.market_world import CASH
from tests.market.trading import TODAY, at, calendar


def upgraded(first_day, cycle, holidays=()):
    """The holidays are withdrawn on Wednesday evening, before the upgrade."""
    world = market(rules_version=4)
    world.do(calendar(holidays=[TODAY + day for day in holidays]), "operator")
    loan = bullet(
        contractType="LAM",
        calendar="TARGET",
        businessDayConvention="CSP",
        initialExchangeDate=on(0, "12:00"),
        maturityDate=on(18),
        cycleAnchorDateOfPrincipalRedemption=on(first_day),
        cycleOfPrincipalRedemption=cycle,
        nextPrincipalRedemptionPayment="2",
    )
    sign(world, loan)
    run(world, at(TODAY + 2, 18))
    world.do(calendar(), "operator")
    world.rules_version = 5
    return world


def repaid_until(world, day):
    run(world, at(TODAY + day))
    return world.free("alice", CASH) - 40_000


def test_no_day_is_taken_as_closed_if_the_calendar_explains_the_last_event():
    """Wednesday's instalment was paid on its own date, so Thursday's is still due."""
    assert repaid_until(upgraded(2, "P1D"), 4) == 2 * 200


@pytest.mark.parametrize(("max_days", "instalments"), [(1, 3), (2, 2)])
def test_an_instalment_is_not_repeated_if_its_holidays_are_within_the_search(monkeypatch, max_days, instalments):
    """Friday's instalment was paid on Wednesday. The next one is due on the following Friday."""
    monkeypatch.setattr(terms, "_MAX_REOPENED_DAYS", max_days)
    assert repaid_until(upgraded(4, "P1W", holidays=(3, 4)), 12) == instalments * 200
