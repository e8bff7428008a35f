"""Where netting meets record days, orders of authority, quarantines, limits on holders, parts and allocations."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.holders import sum_of
from p2pledger.market.features.netting.cycles import Net, Phase
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from p2pledger.primitives.market.netting import CloseCycle, DeclareDefault, JoinMarket, PostCover
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.servicing import announced
from tests.market.features.netting.house import (
    NET,
    PEOPLE,
    capped,
    house,
    is_settled,
    join,
    losses,
    publish,
    run,
    run_until,
    trade,
    traded,
)
from tests.market.market_world import BOND, CASH, SHARE, World, account, with_money
from tests.market.trading import TODAY, at, leg, lock

ALICE, BOB, CAROL, CSDC = map(account, ("alice", "bob", "carol", "csdc"))


def freeze(world: World, asset: bytes) -> None:
    world.do(by_authority(power=Power.FREEZE, account=BOB, asset=asset), "regulator", "court")


def test_who_paid_in_and_became_a_creditor_gets_that_back_once() -> None:
    first, middle, last = sorted(PEOPLE, key=account)[:3]
    world = house(due_per_block=8, **{name: {BOND: 10} for name in (first, middle, last)})
    announced(world, payment_day=TODAY + 2)
    world.do([traded([leg(giver, middle, BOND, 1)]) for giver in (first, last) * 10], "sse")
    world.do(traded([leg(middle, first, BOND, 100)]), "sse")
    run_until(world, Phase.CONFIRMING)
    run(world, at(TODAY + 1, 9))  # The record day ends, and the pay-out is gone through again.
    assert world.free(middle, BOND) == 30
    assert not any(row.paid_in for _, row in world.books.rows(Net))


def test_frozen_cover_secures_no_new_membership() -> None:
    world = house(bob={CASH: 1_000})
    world.do(PostCover(BOB, NET, CASH, 1_000), "bob")
    freeze(world, CASH)
    world.refuse("order_stops", JoinMarket(BOB, NET, CASH), "bob", "sse")


def test_frozen_cover_secures_no_new_debit() -> None:
    world = capped()
    freeze(world, SHARE)
    bought = trade(world, "alice", "bob", 1, 9_000)
    run(world)
    assert (is_settled(world, bought), world.holding("bob", SHARE).total) == (False, 100)


@pytest.mark.parametrize("power", [Power.FREEZE, Power.CLAWBACK])
def test_cover_under_an_order_pays_only_for_trades_that_are_older(power: Power) -> None:
    world = house(bob={CASH: 1_000})
    publish(world, BOND, "1")
    join(world, "alice", "carol")
    join(world, "bob", cover={CASH: 1_000})
    trade(world, "alice", "bob", 1, 300)
    target = account("court") if power is Power.CLAWBACK else b""
    world.do(by_authority(power=power, account=BOB, asset=CASH, target=target), "regulator", "court")
    trade(world, "carol", "bob", 1, 900)
    world.do(DeclareDefault(BOB, NET), "sse")
    run(world, 0)
    assert losses(world, "bob") == {ALICE: (200, 200, 0), CAROL: (800, 0, 800)}


@pytest.mark.quick_cases("1-True")
@pytest.mark.parametrize("defaults", [False, True])
@pytest.mark.parametrize("fate", list(LockedTrades))
def test_a_quarantine_does_not_cost_a_solvent_debtor_its_cover(fate: LockedTrades, defaults: bool) -> None:
    world = with_money(capped(cash=5_000))
    trade(world, "alice", "bob", 50, 5_000)
    world.do(quarantine := Quarantine(account("pboc"), CASH, True, bytes(32), fate), "pboc")
    if defaults:
        world.do(DeclareDefault(ALICE, NET), "sse")
    run(world)
    if fate is LockedTrades.HOLD:
        assert world.free("alice", CASH) == 0
        world.refuse("quarantined", CloseCycle(NET, 1), "sse")
        world.do(replace(quarantine, on=False), "pboc")
        run(world, at(TODAY, 14))
    assert (world.free("alice", CASH), world.holding("bob", SHARE).total, losses(world, "bob")) == (5_000, 100, {})


def test_a_huge_trade_does_not_erase_what_a_locked_one_has_promised() -> None:
    world = house(alice={BOND: 20}, bob={CASH: 1_000})
    world.do(SetHolderRules(CSDC, BOND, (), (), (), 3, 0), "csdc")
    world.do(lock(trade(world, "alice", "bob", settle_day=TODAY + 1), "bob"), "bob")
    world.do(traded([leg("dave", "bob", BOND, U64_MAX)]), "sse")
    run(world)
    assert sum_of(world.books, BOND, BOB).promised == 10


@pytest.mark.parametrize("on", [False, True])
def test_what_a_member_said_about_parts_of_a_trade_holds_after_novation(on: bool) -> None:
    world = house(central="dealer", alice={BOND: 4}, bob={CASH: 1_000}, dealer={BOND: 10, CASH: 1_000})
    join(world, "alice", "bob")
    sold = trade(world, "alice", "bob")
    said = [AllowPartial(account("dealer"), True), AllowPartial(ALICE, not on), AllowPartial(ALICE, on, sold)]
    world.do(said, "alice", "dealer")
    run(world)
    assert world.free("alice", BOND) == (0 if on else 4)


def test_a_member_does_not_allocate_its_way_out_of_cover_and_guarantee() -> None:
    world = house(central="dealer")
    join(world, "alice", "bob")
    empty = world.open("bob", "empty")
    world.do(RegisterAccount(empty, BOB, CSDC, Tier.INVESTOR, AccountKind.OWN), "bob", "csdc", "empty")
    world.do(AllowPartial(ALICE, True), "alice")
    away = AllocateBlock(trade(world, "alice", "bob"), BOB, BOND, (Allocation(empty, 10),))
    world.refuse("bad_part", away, "bob", "empty")
    agreed = replace(away, agreed_by=(ALICE,))
    world.refuse("bad_part", [DeclareDefault(ALICE, NET), agreed], "bob", "empty", "alice", "dealer")
    world.do(agreed, "bob", "empty", "alice")
