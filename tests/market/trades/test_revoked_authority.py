"""An account revokes a venue's authority. The venue has an incomplete instruction that takes one bond from it.

Legs that the venue adds afterwards need the account's affirmation.
"""

import pytest

from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.primitives.market.instructions import AddLegs, Affirm, AuthoriseVenue, Origin
from tests.market.credit_world import BOB, SSE, two_venues
from tests.market.market_world import BOND, CASH
from tests.market.trading import TODAY, instruct, leg, settle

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
