"""A side finds a trade from before rules version 8 while the upgrade has not listed it (protocol/sides.md)."""

from dataclasses import replace

import pytest

from p2pledger.primitives.market.instructions import Cancel
from p2pledger.primitives.market.instruments import SetVenue
from tests.market.features.settlement.schedule import crowd
from tests.market.features.settlement.sides import ALICE, BOB, SSE, purchase, venue_trade, with_venue
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at, leg, state

TRADE = venue_trade()


def with_legs(*legs):
    return replace(TRADE, legs=legs, leg_count=len(legs))


@pytest.mark.parametrize(
    ("earlier", "is_cancelled", "expected"),
    [
        pytest.param(TRADE, False, "linked", id="equal"),
        pytest.param(TRADE, True, "new", id="cancelled"),
        pytest.param(replace(TRADE, trade_day=TODAY + 1), False, "new", id="another trade date"),
        pytest.param(with_legs(leg("alice", "bob", SHARE, 7), TRADE.legs[1]), False, "new", id="another security"),
        pytest.param(
            with_legs(leg("carol", "bob", BOND, 7), leg("bob", "carol", CASH, 700)), False, "new", id="another firm"
        ),
        pytest.param(with_legs(*[leg("alice", "bob", BOND, 1)] * 16), False, "conflicting", id="16 other legs"),
        pytest.param(with_legs(*[leg("alice", "bob", BOND, 1)] * 17), False, "new", id="17 other legs"),
    ],
)
@pytest.mark.parametrize("has_backlog", [True, False], ids=["before the pass", "after it"])
def test_a_side_finds_an_earlier_trade_only_by_its_whole_trade_key(earlier, is_cancelled, expected, has_backlog):
    world = with_venue(rules_version=7, due_per_block=1 if has_backlog else 1_024)
    world.do([SetVenue(account("csdc"), SHARE, SSE, True), earlier], "csdc", "sse")
    if is_cancelled:
        world.do([Cancel(earlier.id, each) for each in (ALICE, BOB, SSE)], "alice", "bob", "sse")
    crowd(world, at(TODAY, 1))
    world.rules_version = 10
    world.wait_until(at(TODAY, 1))
    if not has_backlog:
        world.pass_days(0.01)
    world.do(own := purchase(reference="T"), "bob")
    row = state(world, own.id)
    assert (row.pair, row.conflict) == (earlier.id * (expected == "linked"), earlier.id * (expected == "conflicting"))
