"""A lock takes no units that the deliverer's earlier trades need, unless the deliverer agrees."""

import pytest

from p2pledger.market.features.settlement import early_locks
from p2pledger.market.features.settlement.early_locks import NEEDED_EARLIER, TOO_MANY_TRADES
from p2pledger.primitives.market.instructions import LockInstruction
from tests.market.features.settlement.fails import ALICE, CAROL
from tests.market.features.settlement.queued import opened, settled, trade
from tests.market.trading import TODAY, at, dvp, instruct, lock, state


def two_sales(first=600, first_day=TODAY + 1, **terms):
    """Alice has 1,000 bonds. She sells some to Bob, and 500 to Carol for next week."""
    world = opened(real_time=False, **terms)
    return world, trade(world, "alice", "bob", first, day=first_day), trade(world, "alice", "carol", 500, day=TODAY + 7)


def test_the_buyer_cannot_reserve_the_units_of_an_earlier_sale():
    world, earlier, later = two_sales()
    world.refuse("not_permitted", lock(later, "carol"), "carol", rule=NEEDED_EARLIER)
    assert settled(world, earlier, until_ms=at(TODAY + 1, 15)) == [True]


def test_the_seller_cannot_reserve_the_money_of_an_earlier_purchase():
    world = opened(real_time=False)
    trade(world, "bob", "carol", 1, 30_000)
    later = trade(world, "alice", "carol", 1, 30_000, day=TODAY + 7)
    world.refuse("not_permitted", lock(later, "alice"), "alice", rule=NEEDED_EARLIER)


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


def test_the_deliverer_may_lock_or_agree():
    world, _, later = two_sales()
    world.do(lock(later, "alice"), "alice")
    world, _, later = two_sales()
    world.refuse("unauthorised", LockInstruction(later, CAROL, (ALICE,)), "carol")
    world.do(LockInstruction(later, CAROL, (ALICE,)), "carol", "alice")
    assert state(world, later).is_locked


def test_a_deliverer_with_too_many_trades_to_read_must_agree_before_the_date(monkeypatch):
    monkeypatch.setattr(early_locks, "MAX_STEPS", 1)
    world, earlier, later = two_sales(1, TODAY)
    world.refuse("not_permitted", lock(later, "carol"), "carol", rule=TOO_MANY_TRADES)
    world.do(lock(earlier, "bob"), "bob")


def test_version_8_lets_any_participant_lock():
    world, _, later = two_sales(rules_version=8)
    world.do(lock(later, "carol"), "carol")
