"""Trades keep their rank while a rule stops them, and while a flood of fails gives way."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.holdings.movement import MovedInBulk
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.fails import AllowPartial, SetPriority
from p2pledger.primitives.market.instructions import Affirm, Cancel, SetHold
from p2pledger.primitives.market.parties import Allocate, Effect, RoleNumber, SetPermission
from tests.market.features.parties import customers
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, DAVE, agreed, run
from tests.market.features.settlement.queued import many, opened, settled, trade
from tests.market.market_world import BOND, CASH, account, in_bulk
from tests.market.trading import TODAY, affirm, at, dvp, instruct, settle, state

BAR = SetPermission(account("operator"), "bar", Effect.DENY, RoleNumber(0), BOB, (Affirm.code,), "", b"")
LIFT = replace(BAR, party=account("dealer"))


def entry(seller, buyer, units, **terms):
    made = instruct(seller, dvp(seller, buyer, units, 1), buyer, calendar="TARGET", **terms)
    return made.id, [made, affirm(made, buyer)]


def stopped(world, count, units):
    """Return Alice's sales to Bob, whom a permission bars after their match."""
    entries = [entry("alice", "bob", units) for _ in range(count)]
    world.do([*(each for _, operations in entries for each in operations), BAR], "alice", "bob", "operator")
    trades = [identifier for identifier, _ in entries]
    assert not any(settled(world, *trades))
    return trades


# Trades that a rule stops


@pytest.mark.parametrize("count", [1, 40])
def test_a_first_attempt_does_not_overtake_after_a_permission_changes(count):
    world = opened()
    old, (new, operations) = stopped(world, count, 1_000 // count), entry("alice", "carol", 1)
    world.do([LIFT, *operations], "operator", "alice", "carol")
    world.wait_until(world.now_ms + 1)
    assert settled(world, *old, new) == [True] * count + [False]


def test_a_retry_does_not_overtake_after_a_permission_changes():
    world = opened()
    [old], new = stopped(world, 1, 1_000), trade(world, "alice", "carol", 1_001)
    settled(world)
    world.do([LIFT, Transfer(BOB, ALICE, BOND, 1)], "operator", "bob")
    world.wait_until(world.now_ms + 1)
    assert settled(world, old, new) == [True, False]


def test_a_stopped_trade_keeps_its_priority_beyond_the_first_page_of_the_pass():
    world = opened()
    old = stopped(world, 20, 600)
    world.do(SetPriority(last := max(old), ALICE, True), "alice")
    settled(world)
    world.do(LIFT, "operator")
    assert settled(world, *old) == [each == last for each in old]


def test_a_newer_trade_does_not_take_the_units_that_a_customer_has_given_up():
    world, house = customers.with_customer(opened()), customers.BROKER
    world.do(Issue(BOND, house, 100), "issuer")
    world.do(Allocate(house, b"", CAROL, BOND, 100), "broker")
    own = world.free("broker", BOND) - customers.owned(world)
    old = trade(world, "broker", "bob", own + 100)
    assert settled(world, old) == [False]
    new, operations = entry("broker", "alice", 1)
    world.do([Allocate(house, CAROL, b"", BOND, 100), *operations], "broker", "alice")
    world.wait_until(world.now_ms + 1)
    assert settled(world, old, new) == [True, False]


@pytest.mark.parametrize(("count", "budget"), [(1, 3), (40, 1_024)])
def test_trades_that_stay_stopped_block_nobody_although_every_block_changes_the_rules(count, budget):
    world = opened(due_per_block=budget)
    stopped(world, count, 600)
    new = trade(world, "alice", "carol", 600)
    for _ in range(12):
        world.do(Issue(CASH, DAVE, 1), "icbc", at_ms=world.now_ms + 20)
    assert state(world, new).settlement is Settlement.SETTLED


def test_a_trade_that_leaves_enough_for_the_stopped_ones_settles_in_bulk():
    world = opened()
    [old], (new, operations) = stopped(world, 1, 600), entry("alice", "carol", 400)
    world.do([LIFT, *operations], "operator", "alice", "carol")
    assert [type(each) for each in world.wait_until(world.now_ms + 1).due.told] == [MovedInBulk]
    assert settled(world, old, new) == [True, True]
    assert not world.version.count(Table.FAILS)


# Imports


def test_only_a_past_trade_that_settles_as_it_enters_needs_no_rank():
    world = opened(real_time=False)
    run(world, at(TODAY + 1, 9))
    identifier, operations = entry("alice", "bob", 1)
    assert in_bulk(world, [*operations, settle(identifier, "alice")], "alice", "bob")
    assert not world.version.count(Table.FAILS)
    other, operations = entry("alice", "bob", 1)
    world.do([*entry("alice", "bob", 2)[1], *operations, settle(other, "alice")], "alice", "bob")
    assert len(world.version.scan(Table.FAILS, bytes((11,)))) == 1


# Floods


def test_a_flood_over_many_holdings_does_not_delay_a_funded_trade():
    world = opened(due_per_block=1_024)
    run(world, at(TODAY, 17))
    sellers = "alice", "carol", "dave", "broker", "dealer", "csdc", "sse", "icbc", "issuer", "operator"
    entries = [entry(name, "bob", 10**9, settle_day=TODAY + 1) for name in sellers for _ in range(15)]
    for number, name in enumerate(sellers):
        world.do([x for _, operations in entries[15 * number :][:15] for x in operations], name, "bob")
    funded = trade(world, "alice", "carol", 1, day=TODAY + 1)
    world.wait_until(at(TODAY + 1, 8))
    assert state(world, funded).settlement is Settlement.SETTLED
    assert sum(state(world, each).settlement is Settlement.FAILING for each, _ in entries) <= 64
    settled(world, until_ms=world.now_ms + 61_000)
    assert {state(world, each).settlement for each, _ in entries} == {Settlement.FAILING}


def test_another_firms_single_fail_does_not_wait_for_a_flood():
    world = opened(due_per_block=40)
    many(world, 30)
    [single] = many(world, 1, seller="broker")
    run(world, world.now_ms + 5)
    world.wait_until(world.now_ms + 1_000)
    assert state(world, single).settlement is Settlement.FAILING


def test_only_the_start_of_a_flood_shares_blocks():
    world = opened()
    trades = sorted(many(world, 120))
    world.wait_until(world.now_ms + 1)
    offsets_ms = [(state(world, each).due_ms - world.now_ms) % 250 for each in trades]
    assert set(offsets_ms[:60]) == {1}
    assert len(set(offsets_ms[60:88])) > 14


@pytest.mark.parametrize("allows_parts", [False, True])
def test_a_trade_that_gave_way_keeps_its_rank(allows_parts):
    world = opened(due_per_block=32)
    if allows_parts:
        world.do([AllowPartial(DAVE, True), AllowPartial(BOB, True)], "dave", "bob")
    old = agreed(world, [("dave", "bob", dvp("dave", "bob", 10, 10), "TARGET")] * 30)
    world.wait_until(world.now_ms + 1)
    world.wait_until(world.now_ms + 1)
    new, operations = entry("dave", "carol", 1)
    world.do([Issue(BOND, DAVE, 295 if allows_parts else 300), *operations], "issuer", "dave", "carol")
    *outcomes, overtook = settled(world, *old, new)
    assert (sum(outcomes), overtook, world.free("dave", BOND)) == (30 - allows_parts, False, 0)


def test_a_flood_of_held_trades_gives_way_and_leaves_no_rows():
    world = opened(real_time=False, due_per_block=16)
    held = many(world, 24, seller="alice")
    world.do([SetHold(each, ALICE, True) for each in held], "alice")
    world.wait_until(at(TODAY, 14))
    assert [type(each) for each in world.wait_until(world.now_ms + 1).due.told] == [MovedInBulk]
    world.do([Cancel(each, who) for each in held for who in (ALICE, BOB)], "alice", "bob")
    assert not world.version.count(Table.FAILS)
