"""A failing trade waits for a cycle that is still to come that day, and is otherwise retried gross.

Cycles close at 10:00 and 14:00, and the cut-off is at 16:00.
"""

import pytest

from p2pledger.primitives.chain.transactions import Issue
from tests.market.features.netting.house import house, is_settled, trade
from tests.market.features.settlement.fails import ALICE, run
from tests.market.market_world import BOND, CASH
from tests.market.trading import TODAY, at, settle, state


@pytest.mark.parametrize(("rules", "expected"), [(10, [True, True, False]), (9, [False, False, True])])
def test_units_between_cycles_go_to_the_older_sale_that_needs_netting(rules, expected):
    """Bob pays for his purchase with his sale to Dave."""
    world = house(carol={CASH: 700}, dave={CASH: 700})
    world.rules_version = rules
    trades = [trade(world, *sides, 7, 700) for sides in (("alice", "bob"), ("bob", "dave"), ("alice", "carol"))]
    run(world, at(TODAY, 12))
    world.do(Issue(BOND, ALICE, 7), "issuer")
    run(world, at(TODAY, 17))
    assert [is_settled(world, each) for each in trades] == expected


def cured(hour, minute):
    world = house(bob={CASH: 700})
    sale = trade(world, "alice", "bob", 7, 700)
    run(world, at(TODAY, hour, minute))
    world.do(Issue(BOND, ALICE, 7), "issuer")
    return world, sale


@pytest.mark.parametrize(
    ("arrival", "settled"),
    [((10, 1), (14, 0)), ((13, 59), (14, 0)), ((14, 1), (14, 1)), ((15, 59), (15, 59))],
)
def test_a_cured_trade_settles_in_the_next_cycle_or_after_the_last_one_at_once(arrival, settled):
    world, sale = cured(*arrival)
    run(world, at(TODAY, 17))
    assert state(world, sale).final.time_ms // 60_000 == at(TODAY, *settled) // 60_000


def test_a_participant_can_settle_a_cured_trade_before_the_cycle():
    world, sale = cured(11, 0)
    run(world, at(TODAY, 12))
    world.do(settle(sale, "bob"), "bob")
    assert is_settled(world, sale)
