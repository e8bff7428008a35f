"""Shortfalls and defaults of members, on either side of each limit of their manual."""

import pytest

from p2pledger.market.features.netting.cycles import Phase
from p2pledger.market.features.settlement.rows import Processing
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.instructions import Cancel
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.netting import DeclareDefault, LeaveMarket, NettingMode, side_id
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.responses.matching import NOVATED
from tests.market.authority import by_authority
from tests.market.features.netting.house import (
    NET,
    capped,
    cleared,
    house,
    is_settled,
    join,
    publish,
    run,
    run_until,
    trade,
    traded,
)
from tests.market.features.obligations.obligations import debts
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at, dvp, state

ALICE, BOB, CAROL, DEALER = map(account, ("alice", "bob", "carol", "dealer"))


@pytest.mark.parametrize(("late", "cover"), [(499, 999), (500, 1_000)])
def test_money_that_arrives_during_the_close_spares_the_cover(late, cover):
    world = house(NettingMode.CASH, due_per_block=1, alice={BOND: 10}, bob={CASH: 1_000})
    join(world, "alice")
    join(world, "bob", cap=1_000, cover={CASH: 1_000})
    trade(world, "alice", "bob", 10, 500)
    run(world, 0)
    run_until(world, Phase.COVERING)
    world.do(Issue(CASH, BOB, late), "icbc", at_ms=world.now_ms)
    run(world)
    assert (world.free("alice", CASH), world.holding("bob", CASH).total) == (500, cover)


def test_nobody_leaves_while_a_cycle_closes():
    world = house(due_per_block=1, alice={BOND: 10}, bob={CASH: 1_000})
    join(world, "carol")
    trade(world, "alice", "bob")
    run_until(world, Phase.GATHERING)
    world.refuse("bad_netting", LeaveMarket(CAROL, NET), "carol", "sse", rule="cycle 1 has to close first")


@pytest.mark.parametrize(("to_alice", "to_carol"), [(6_000, 2_000), (4_000, 4_000)])
def test_creditors_share_a_shortfall_in_proportion_to_their_nets(to_alice, to_carol):
    """Bob's cover is worth 3,000 of the 8,000 that he owes."""
    world = capped()
    world.wait_until(at(TODAY, 15))
    trade(world, "alice", "bob", 1, to_alice)
    trade(world, "carol", "bob", 1, to_carol)
    publish(world, SHARE, "0.2", TODAY + 1)
    run(world, at(TODAY + 1, 10))
    assert sorted(debts(world)) == sorted([(BOB, ALICE, to_alice * 5 // 8), (BOB, CAROL, to_carol * 5 // 8)])


def test_a_defaulters_trade_that_falls_due_is_closed_out_and_takes_no_credit():
    world = capped()
    publish(world, BOND, "1")
    made = traded(dvp("alice", "bob", 10, 1_000))
    world.do([made, DeclareDefault(BOB, NET)], "sse")
    run(world, 0)
    assert (state(world, made.id).processing, world.free("bob", BOND)) == (Processing.CANCELLED, 0)


@pytest.mark.parametrize(("price", "is_novated"), [(1_100, True), (1_101, False)])
def test_an_unpaid_debt_to_the_central_counterparty_uses_up_the_cap(price, is_novated):
    """Bob's cancelled side leaves a debt of 200, within his cap of 300. Ten bonds are worth 1,000."""
    world = cleared()
    side = side_id(trade(world, "alice", "bob", 10, 1_200), BOB)
    run(world)
    world.do([Cancel(side, BOB), Cancel(side, DEALER)], "bob", "dealer")
    run(world, at(TODAY, 14))
    assert debts(world) == [(BOB, DEALER, 200)]
    second = trade(world, "alice", "bob", 10, price)
    run(world, at(TODAY + 1, 10))
    assert (state(world, second).rule == NOVATED) == is_novated


@pytest.mark.parametrize(("price", "is_novated"), [(1_000, True), (1_001, False)])
def test_cover_that_an_order_has_reached_first_guarantees_no_loss(price, is_novated):
    world = cleared()
    world.do(by_authority(power=Power.FREEZE, account=BOB, asset=CASH), "regulator", "court")
    purchase = trade(world, "alice", "bob", 10, price)
    run(world)
    assert (state(world, purchase).rule == NOVATED) == is_novated


@pytest.mark.parametrize("has_rules", [False, True])
def test_money_with_holder_rules_is_not_spent_on_credit(has_rules):
    world = capped()
    if has_rules:
        world.do(SetHolderRules(account("icbc"), CASH, most_holders=99), "icbc")
    purchase = trade(world, "alice", "bob")
    run(world, 0)
    assert is_settled(world, purchase) != has_rules
