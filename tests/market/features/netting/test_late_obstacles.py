"""Trades that meet an order, a default or a 64-bit sum in a cycle (docs/reference/protocol/netting.md)."""

import pytest

from p2pledger.market.conditions.holders import sum_of
from p2pledger.market.features.netting.cycles import Short
from p2pledger.market.features.settlement.rows import Processing
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.netting import DeclareDefault, NettingMode
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.features.netting.house import (
    CLOSE_MS,
    NET,
    SSE,
    audited,
    capped,
    house,
    is_settled,
    join,
    losses,
    publish,
    run,
    trade,
    traded,
)
from tests.market.market_world import BOND, CASH, OTHER_CASH, account
from tests.market.trading import dvp, leg, marked, state

ALICE, BOB = account("alice"), account("bob")


def test_a_trade_whose_member_defaults_while_the_cycle_gathers_does_not_enter():
    world = house(due_per_block=1, alice={BOND: 40}, bob={CASH: 1_000}, carol={CASH: 3_000})
    join(world, "alice", "bob", "carol")
    publish(world, BOND, "1")
    for _ in range(3):
        trade(world, "alice", "carol")
    last = traded(dvp())
    world.do(last, "sse", at_ms=CLOSE_MS - 1)
    world.do(DeclareDefault(BOB, NET), "sse", at_ms=CLOSE_MS)
    run(world)
    assert (state(world, last.id).processing, audited(world).entered) == (Processing.CANCELLED, 3)


def test_a_trade_that_would_overflow_a_sum_leaves_no_units_promised():
    world = house(alice={BOND: 20})
    world.do(SetHolderRules(account("csdc"), BOND, most_holders=9), "csdc")
    for _ in range(2):
        trade(world, "alice", "bob", 10, 2**63)
    run(world)
    assert (audited(world).entered, sum_of(world.books, BOND, BOB).promised) == (1, 0)


@pytest.mark.parametrize("is_committed", [False, True])
def test_a_seller_under_an_order_delivers_nothing_on_credit_and_the_buyer_lacks_the_money(is_committed):
    """The trade must settle gross, although Bob has room, and the order leaves Alice enough bonds."""
    world = capped()
    world.do(by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=BOND, quantity=1), "regulator", "court")
    if is_committed:
        world.do(CommitUnits(ALICE, SSE, BOND, 99), "alice")
    identifier = trade(world, "alice", "bob")
    world.block()
    assert (state(world, identifier).reason, world.free("bob", BOND)) == ("MONY", 0)


def test_a_charge_in_another_money_is_paid_once_after_the_pay_out():
    world = capped()
    world.do(Issue(OTHER_CASH, BOB, 10), "cmbc")
    world.do(made := marked(traded([*dvp(), leg("bob", "broker", OTHER_CASH, 5)]), 2), "sse")
    world.block()
    assert (is_settled(world, made.id), world.free("broker", OTHER_CASH)) == (True, 0)
    run(world)
    assert world.free("broker", OTHER_CASH) == 5


def test_money_that_arrives_before_the_covering_spares_the_cover_and_reads_no_creditors():
    world = house(NettingMode.CASH, due_per_block=1, alice={BOND: 10}, carol={BOND: 10}, bob={CASH: 2_000})
    join(world, "alice", "carol")
    join(world, "bob", cap=2_000, cover={CASH: 2_000})
    for seller in ("alice", "carol"):
        trade(world, seller, "bob")
    world.block()
    while not any(world.books.rows(Short)):
        world.wait_until(max(CLOSE_MS, world.now_ms + 1))
    world.do(Issue(CASH, BOB, 2_000), "icbc")
    assert max(run(world)) == 1
    assert (losses(world, "bob"), world.holding("bob", CASH).locked, world.free("alice", CASH)) == ({}, 2_000, 1_000)
