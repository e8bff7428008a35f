"""Every corporate action against every kind of open trade and resting business.

Alice sells 100 shares to Bob for 30.00. Each cell sets an object up, lets the action take effect, runs the object to
its end, and compares the holdings with amounts that ``received`` computes without the ledger.
"""

import pytest

from p2pledger.market.features.settlement.legs.former_legs import FormerLeg
from p2pledger.market.holdings.buckets import Encumbrance
from tests.market.features.corporate_actions.open_trades import (
    OBJECTS,
    PAYMENTS,
    check,
    market,
    pay,
    run_to,
)
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    VOLUNTARY,
    announce,
)
from tests.market.trading import TODAY, at

ACTIONS = [*MANDATORY, *VOLUNTARY, *PAYMENTS]
LATER_MS = at(TODAY + 9)


def take_effect(world, action):
    """The record date is today. Returns tomorrow at 01:00, when it has been carried out or paid."""
    pay(world, action) if action in PAYMENTS else announce(world, (MANDATORY | VOLUNTARY)[action])
    run_to(world, at(TODAY + 1, 1))
    check(world)


@pytest.mark.quick_cases(
    "forced_conversion-committed",
    "forced_conversion-resting",
    "merger-locked_with_two_buyers",
    "redemption-matched_pair",
    "rights-resting",
)
@pytest.mark.parametrize("story", OBJECTS, ids=lambda story: story.__name__)
@pytest.mark.parametrize("action", ACTIONS)
def test_each_cell(action, story):
    world = market()
    steps = story(world, action)
    afterwards = next(steps)
    take_effect(world, action)
    if afterwards:
        afterwards()
    run_to(world, at(TODAY + 3, 23))
    next(steps, None)
    check(world)
    assert not any(any(world.books.rows(kind)) for kind in (Encumbrance, FormerLeg))
