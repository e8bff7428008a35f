"""A lock takes no units that the deliverer's earlier trades need, unless the deliverer agrees."""

import pytest

from p2pledger.market.features.settlement.settling import early_locks
from p2pledger.market.features.settlement.settling.rules import LockInstructionRule
from p2pledger.market.rule import Refused
from p2pledger.primitives.market.fails import SetPriority
from p2pledger.primitives.market.instructions import Affirm, LockInstruction, SetHold
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.reasons import MAY_BE_NEEDED_EARLIER, NEEDED_EARLIER, Reason
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, run
from tests.market.features.settlement.queued import many, opened, settled, trade
from tests.market.market_world import account
from tests.market.trading import TODAY, at, dvp, instruct, lock, state


def two_sales(first=600, first_day=TODAY + 1, **terms):
    """Alice has 1,000 bonds. She sells some to Bob, and 500 to Carol for next week."""
    world = opened(real_time=False, **terms)
    return world, trade(world, "alice", "bob", first, day=first_day), trade(world, "alice", "carol", 500, day=TODAY + 7)


def test_the_buyer_cannot_reserve_the_units_of_an_earlier_sale():
    world, earlier, later = two_sales()
    world.refuse("not_permitted", lock(later, "carol"), "carol", rule=MAY_BE_NEEDED_EARLIER)
    assert settled(world, earlier, until_ms=at(TODAY + 1, 15)) == [True]


def test_the_seller_cannot_reserve_the_money_of_an_earlier_purchase():
    world = opened(real_time=False)
    trade(world, "bob", "carol", 1, 30_000)
    later = trade(world, "alice", "carol", 1, 30_000, day=TODAY + 7)
    world.refuse("not_permitted", lock(later, "alice"), "alice", rule=MAY_BE_NEEDED_EARLIER)


@pytest.mark.parametrize(
    ("first", "first_day"), [(500, TODAY + 1), (600, TODAY + 7), (600, TODAY + 8)], ids=["covered", "same day", "later"]
)
def test_a_lock_that_leaves_no_earlier_trade_short_needs_no_agreement(first, first_day):
    world, _, later = two_sales(first, first_day)
    world.do(lock(later, "carol"), "carol")
    assert state(world, later).is_locked


def test_locked_and_unmatched_trades_need_no_free_units():
    world, earlier, later = two_sales(500)
    world.do([lock(earlier, "bob"), instruct("bob", dvp(quantity=900), "alice", calendar="TARGET")], "bob")
    world.do(lock(later, "carol"), "carol")


def test_only_the_deliverers_own_hold_frees_the_units_of_an_earlier_trade():
    world, earlier, later = two_sales()
    world.do(SetHold(earlier, BOB, True), "bob")
    world.refuse("not_permitted", lock(later, "carol"), "carol", rule=MAY_BE_NEEDED_EARLIER)
    world.do(SetHold(earlier, ALICE, True), "alice")
    world.do(lock(later, "carol"), "carol")


def test_an_earlier_trade_that_a_rule_stops_bars_no_lock():
    world, _, later = two_sales()
    world.do(
        SetPermission(account("operator"), "ban", Effect.DENY, RoleNumber.ANYBODY, BOB, (Affirm.code,)), "operator"
    )
    run(world, at(TODAY + 1, 15))
    world.do(lock(later, "carol"), "carol")


def test_the_deliverer_may_lock_or_agree():
    world, _, later = two_sales()
    world.do(lock(later, "alice"), "alice")
    world, _, later = two_sales()
    world.refuse("unauthorised", LockInstruction(later, CAROL, (ALICE,)), "carol")
    world.do(LockInstruction(later, CAROL, (ALICE,)), "carol", "alice")
    assert state(world, later).is_locked


def allege(world, count):
    world.do([instruct("dave", dvp("alice", "dave", 900), "alice", calendar="TARGET") for _ in range(count)], "dave")


@pytest.mark.parametrize(
    ("rules", "instructions", "expected"),
    [(10, 7, "ok"), (10, 8, "ok"), (10, 9, "not_permitted"), (9, 9, "ok")],
)
def test_a_deliverer_with_too_many_instructions_to_read_must_agree(monkeypatch, rules, instructions, expected):
    monkeypatch.setattr(early_locks, "MAX_STEPS", 8)
    world, _, later = two_sales(1, rules_version=rules)
    many(world, instructions - 2, seller="alice")
    assert world.judged(lock(later, "carol"), "carol") == (expected, 0, MAY_BE_NEEDED_EARLIER * (expected != "ok"))


def test_a_busy_deliverers_earlier_trade_keeps_its_units(monkeypatch):
    monkeypatch.setattr(early_locks, "MAX_STEPS", 1)
    world, earlier, later = two_sales()
    allege(world, 100)
    world.refuse("not_permitted", lock(later, "carol"), "carol", rule=MAY_BE_NEEDED_EARLIER)
    assert settled(world, earlier, until_ms=at(TODAY + 1, 15)) == [True]


def test_a_strangers_allegements_stop_no_lock_that_the_deliverer_signs(monkeypatch):
    monkeypatch.setattr(early_locks, "MAX_STEPS", 8)
    world, _, later = two_sales(500)
    allege(world, 40)
    world.do(LockInstruction(later, CAROL, (ALICE,)), "carol", "alice")


def test_in_version_9_allegements_cannot_hide_a_trade_with_priority(monkeypatch):
    monkeypatch.setattr(early_locks, "MAX_STEPS", 2)
    world, earlier, later = two_sales(rules_version=9)
    world.do(SetPriority(earlier, ALICE, True), "alice")
    allege(world, 100)
    world.refuse("not_permitted", lock(later, "carol"), "carol", rule=NEEDED_EARLIER)


@pytest.mark.parametrize(("limit", "reason"), [(0, Reason.BLOCK_FULL), (1, Reason.NOT_PERMITTED)])
def test_a_search_without_budget_is_not_cut_short(limit, reason):
    world, _, later = two_sales()
    place = world.place
    place.effort.begin(limit, is_simple=False)
    with pytest.raises(Refused) as caught:
        LockInstructionRule().execute(world.books, lock(later, "carol"), place)
    assert (caught.value.reason, caught.value.rule == MAY_BE_NEEDED_EARLIER) == (reason, False)


def test_version_8_lets_any_participant_lock():
    world, _, later = two_sales(rules_version=8)
    world.do(lock(later, "carol"), "carol")
