"""A venue reserves a customer's units for a sale, which the guide calls a promise. The pre-trade check says ok."""

import pytest

from p2pledger.primitives.market.credit import CommitUnits, ReserveUnits
from p2pledger.primitives.market.instructions import Origin
from tests.market.credit_world import ALICE, BOB, SSE, checked, two_venues
from tests.market.features.exchange.venue import ask, bid, cancel, enter, listed
from tests.market.market_world import BOND, in_bulk
from tests.market.trading import instruct, leg, settle
from tests.market.walk.credit import recount_credit

TRADE = instruct("sse", [leg("bob", "carol", BOND, 600)], origin=Origin.VENUE)


@pytest.mark.parametrize(
    "sale", [[TRADE, settle(TRADE.id, "sse")], ask("sse", 600, 100, account=BOB)], ids=["control: instruction", "book"]
)
def test_the_venue_can_use_what_it_has_reserved(sale):
    world = listed(two_venues())
    world.do(ReserveUnits(venue=SSE, account=BOB, asset=BOND, amount=600), "sse")
    assert checked(world, BOB, BOND, 600)[0] == "ok"
    world.do(sale, "sse")


def test_an_order_takes_the_reservation_first_and_then_free_units():
    world = listed(two_venues())
    world.do(ReserveUnits(SSE, BOB, BOND, 600), "sse")
    first = enter(world, ask("sse", 400, 1, account=BOB))
    enter(world, ask("sse", 500, 1, account=BOB, replaces=first.id))
    assert world.free("bob", BOND) == 400
    enter(world, ask("sse", 300, 1, account=BOB))
    assert in_bulk(world, ask("sse", 200, 1, account=BOB), "sse")
    enter(world, bid("carol", 1_000, 1))
    assert world.holding("bob", BOND).total == 0
    recount_credit(world.books)


def test_a_commitment_authorises_and_caps_the_venues_orders():
    world = listed(two_venues())
    world.do(CommitUnits(ALICE, SSE, BOND, 100), "alice")
    order = enter(world, ask("sse", 60, 1, account=ALICE))
    assert checked(world, ALICE, BOND, 41) == ("commitment", 40)
    world.refuse("over_limit", ask("sse", 41, 1, account=ALICE), "sse")
    world.refuse("not_permitted", ask("szse", 1, 1, account=ALICE), "szse")
    own = enter(world, ask("alice", 500, 9))
    world.refuse("over_limit", ask("sse", 500, 1, account=ALICE, replaces=own.id), "sse")
    world.do([cancel(order), cancel(own)], "sse", "alice")
    world.pass_days(1)
    assert world.free("alice", BOND) == 1_000
