"""An account revokes a venue's authority. The venue has an incomplete instruction that takes one bond from it.

Legs that the venue adds afterwards need the account's affirmation.
"""

import pytest

from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.primitives.market.credit import CommitUnits, ReleaseUnits, ReserveUnits
from p2pledger.primitives.market.instructions import AddLegs, Affirm, AuthoriseVenue, Origin
from tests.market.credit_world import ALICE, BOB, SSE, checked, two_venues
from tests.market.features.exchange.venue import ask, listed
from tests.market.market_world import BOND, CASH
from tests.market.trading import TODAY, affirm, instruct, leg, settle

FIRST, REST = leg("bob", "carol", BOND, 1), (leg("bob", "carol", BOND, 999), leg("bob", "carol", CASH, 50_000))


@pytest.mark.parametrize("is_begun", [False, True], ids=["control: a new instruction", "begun before"])
def test_the_venue_takes_nothing_more(is_begun):
    world = two_venues()
    trade = instruct("sse", [FIRST], origin=Origin.VENUE, leg_count=3, settle_day=TODAY + 60)
    steps = [(trade, "sse"), (AuthoriseVenue(BOB, SSE, False), "bob")]
    for step in steps if is_begun else reversed(steps):
        world.do(*step)
    world.pass_days(60)
    world.judged([AddLegs(trade.id, SSE, 1, REST), settle(trade.id, "sse")], "sse")
    assert (world.free("bob", BOND), world.free("bob", CASH)) == (1_000, 50_000)


@pytest.mark.parametrize("is_matched", [False, True])
def test_matched_business_stands_and_the_account_can_affirm_the_rest(is_matched):
    world = two_venues()
    world.do(trade := instruct("sse", [FIRST], origin=Origin.VENUE, leg_count=3), "sse")
    steps = [AddLegs(trade.id, SSE, 1, REST), AuthoriseVenue(BOB, SSE, False)]
    world.do(steps if is_matched else steps[::-1], "sse", "bob")
    if not is_matched:
        world.refuse("not_matched", settle(trade.id, "sse"), "sse")
        world.do(Affirm(trade.id, BOB, world.row(InstructionRow, trade.id).legs_digest), "bob")
    world.do(settle(trade.id, "sse"), "sse")
    assert world.free("bob", BOND) == 0


def revoked_after_reserving():
    world = listed(two_venues())
    world.do(ReserveUnits(SSE, BOB, BOND, 1_000), "sse")
    world.do(AuthoriseVenue(BOB, SSE, False), "bob")
    return world


def test_a_reservation_does_not_outlive_its_authority():
    world, trade = revoked_after_reserving(), instruct("sse", [FIRST], origin=Origin.VENUE)
    world.do(trade, "sse")
    world.refuse("not_matched", settle(trade.id, "sse"), "sse")
    world.refuse("not_permitted", ask("sse", 10, 1, account=BOB), "sse")
    assert checked(world, BOB, BOND, 1) == ("not_authorised", 0)
    world.do([affirm(trade, "bob"), settle(trade.id, "bob")], "bob")


@pytest.mark.parametrize("amount", [0, 400])
def test_the_account_frees_what_a_revoked_venue_had_reserved(amount):
    world = revoked_after_reserving()
    world.do(ReleaseUnits(BOB, BOB, SSE, BOND, amount), "bob")
    assert world.free("bob", BOND) == (amount or 1_000)


def test_a_reservation_of_committed_units_needs_no_authority():
    world = two_venues()
    world.do([CommitUnits(ALICE, SSE, BOND, 100), ReserveUnits(SSE, ALICE, BOND, 60)], "alice", "sse")
    for _ in range(2):
        world.do(ReleaseUnits(ALICE, ALICE, SSE, BOND, 0), "alice")
    assert (world.free("alice", BOND), checked(world, ALICE, BOND, 60)) == (940, ("ok", 60))
    trade = instruct("sse", [leg("alice", "carol", BOND, 60)], origin=Origin.VENUE)
    world.do([trade, settle(trade.id, "sse")], "sse")
