"""The rows that a rejection leaves, and the holds that sides pass on (docs/reference/protocol/sides.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.retired import Cancellation
from p2pledger.market.features.settlement.lifecycle.agreement import is_seller
from p2pledger.market.features.settlement.lifecycle.holds import pass_holds
from p2pledger.market.features.settlement.lifecycle.rejections import Rejection, can_be_resent
from p2pledger.market.features.settlement.rows import legs_of, participants_of, require_participant
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.market.fails import AllocateBlock, Allocation
from p2pledger.primitives.market.instructions import Cancel, Leg, SetHold
from tests.market.features.settlement.fails import CAROL, DAVE
from tests.market.features.settlement.further_accounts import further_account
from tests.market.features.settlement.sides import ALICE, BOB, purchase, sale, state_of, venue_trade, with_venue
from tests.market.market_world import BOND, CASH, founded
from tests.market.trading import TODAY, instruct, leg, marked, matched, state


def test_a_third_deliverers_rejection_leaves_both_halves_rejected_for_good():
    world, third = founded(), leg("carol", "court", CASH, 1)
    halves = [
        marked(replace(each, legs=(*each.legs, third), leg_count=3), 2)
        for each in (sale(reference="T"), purchase(reference="T"))
    ]
    world.do([*halves, Cancel(halves[0].id, CAROL)], "alice", "bob", "carol")
    assert len([*world.books.rows(Rejection)]) == 2
    assert [can_be_resent(world.books, each.id, state(world, each.id)) for each in halves] == [False, False]


def test_a_side_that_a_rejection_unlinks_is_listed_for_retention_like_its_trade():
    world, report, side = with_venue("alice", retention_days=2), venue_trade(), sale(reference="T")
    world.do([report, side, Cancel(report.id, BOB)], "sse", "alice", "bob")
    assert sorted(key[9:41] for key, _ in world.books.rows(Cancellation)) == sorted([report.id, side.id])


def test_a_rejected_side_that_a_report_revives_can_be_rejected_again():
    world, side = with_venue(), sale(reference="T", quantity=8)
    world.do([side, Cancel(side.id, BOB), venue_trade()], "alice", "bob", "sse")
    assert state_of(world, side) == "conflicting"
    assert not any(each.cancels for _, each in participants_of(world.books, side.id))
    world.do(Cancel(side.id, BOB), "bob")
    assert state_of(world, side) == "rejected"


def with_held_side():
    world, side = founded(), sale()
    world.do([side, SetHold(side.id, ALICE, True)], "alice")
    return world, side.id, matched(world, settle_day=TODAY + 2)


def test_a_conflicting_side_that_is_placed_again_holds_its_trade_once():
    world, side, trade = with_held_side()
    books = world.books
    for _ in range(2):
        pass_holds(books, world.place, side, ALICE, trade, is_conflicting=True)
    assert require_participant(books, trade, ALICE).held_for == side


def test_a_hold_that_passes_to_allocations_costs_a_search_step_for_each():
    world, side, trade = with_held_side()
    shares = Allocation(CAROL, 4), Allocation(DAVE, 6)
    world.do(AllocateBlock(trade, BOB, BOND, shares, (ALICE,)), "alice", "bob", "carol", "dave")
    block = world.place
    block.effort.begin(10**9, is_simple=False)
    pass_holds(world.books, block, side, ALICE, trade)
    assert [block.effort.has_room(10**9 - 2 * SEARCH_STEP_WORK + more) for more in (0, 1)] == [True, False]


@pytest.mark.parametrize(("payee", "expected"), [(ALICE, True), (BOB, False)], ids=["its own party", "another"])
def test_under_version_7_a_sender_is_the_seller_if_its_party_receives_the_first_payment(payee, expected):
    desk = further_account(world := founded(rules_version=7))
    world.do(made := instruct("alice", [Leg(desk, payee, CASH, 1)], "bob"), "alice")
    assert is_seller(world.books, state(world, made.id), legs_of(world.books, made.id)) == expected
