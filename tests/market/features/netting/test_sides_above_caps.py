"""A performing member's side above her cap settles gross at once, while the cycle closes around it."""

import pytest

from p2pledger.market.conditions.holders import holder_count
from p2pledger.market.features.netting.cycles import Phase
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.market.instructions import SetHold
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.netting import CloseCycle, DeclareDefault, side_id
from p2pledger.primitives.responses.netting import CycleNets
from tests.market.credit_world import ALICE, BOB, SSE
from tests.market.features.netting.house import (
    NET,
    audited,
    house,
    is_settled,
    join,
    publish,
    read,
    run,
    run_until,
    trade,
    traded,
)
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import dvp, leg

BUDGETS = pytest.mark.parametrize("budget", [1, 1_024], ids=["many blocks", "one block"])
CAUSES = pytest.mark.parametrize("is_held", [False, True], ids=["short", "held"])


def market(budget=1_024, **holdings):
    """No member has a cap, and a bond is worth 140. So a sale at 100 is above the seller's cap, with no surety."""
    holdings = {"alice": {BOND: 10}, "dealer": {CASH: 1_000}, **holdings}
    world = house(central="dealer", due_per_block=budget, **holdings)
    join(world, "alice", "bob", "carol")
    publish(world, BOND, "1.4")
    publish(world, SHARE, "1")
    return world


def sell_to_bob(world, is_held=False, legs=None):
    sale = traded(legs or dvp("alice", "bob", 10, 1_000))
    world.do([sale, SetHold(sale.id, BOB, is_held)], "sse", "bob")
    return side_id(sale.id, ALICE)


def buy_shares(world):
    purchase = traded([leg("carol", "alice", SHARE, 10), leg("alice", "carol", CASH, 1_000)])
    world.do(purchase, "sse")
    return purchase.id


@BUDGETS
@CAUSES
def test_the_proceeds_fund_her_purchase_in_the_same_cycle(budget, is_held):
    world = market(budget, carol={SHARE: 10})
    side, purchase = sell_to_bob(world, is_held), buy_shares(world)
    run(world)
    audited(world)
    assert (is_settled(world, side), is_settled(world, purchase), world.free("carol", CASH)) == (True, True, 1_000)


@BUDGETS
@CAUSES
def test_her_charge_does_not_take_the_money_of_her_purchase(budget, is_held):
    world = market(budget, carol={SHARE: 10})
    side = sell_to_bob(world, is_held, [*dvp("alice", "bob", 10, 1_000), leg("alice", "sse", CASH, 7)])
    purchase = buy_shares(world)
    run(world)
    assert (is_settled(world, side), is_settled(world, purchase), world.free("sse", CASH)) == (True, True, 0)
    world.do(Issue(CASH, ALICE, 10), "icbc")
    run(world, world.now_ms + 60_000)
    assert (world.free("alice", CASH), world.free("sse", CASH)) == (3, 7)


@BUDGETS
def test_her_charge_also_waits_if_the_close_finds_her_buyer_in_default(budget):
    world = market(budget, carol={SHARE: 10})
    side = sell_to_bob(world, legs=[*dvp("alice", "bob", 10, 1_000), leg("alice", "sse", CASH, 7)])
    purchase = buy_shares(world)
    world.do([DeclareDefault(BOB, NET), CloseCycle(NET, 1)], "dealer")
    run(world)
    audited(world)
    assert (is_settled(world, side), is_settled(world, purchase), world.free("sse", CASH)) == (True, True, 0)
    world.do(Issue(CASH, ALICE, 10), "icbc")
    run(world, world.now_ms + 60_000)
    assert (world.free("alice", CASH), world.free("sse", CASH)) == (3, 7)


@BUDGETS
@CAUSES
def test_the_central_counterparty_passes_her_units_on_to_a_third_side(budget, is_held):
    world = market(budget, carol={SHARE: 10, CASH: 1_400}, dealer={CASH: 1_400})
    legs = [*dvp("alice", "carol", 10, 1_000), leg("carol", "bob", SHARE, 10), leg("bob", "carol", CASH, 1_000)]
    side = sell_to_bob(world, is_held, legs)
    run(world)
    audited(world)
    assert (is_settled(world, side), world.free("alice", CASH), world.free("carol", BOND)) == (True, 1_000, 10)


@BUDGETS
def test_committed_units_do_not_end_her_guarantee(budget):
    world = market(budget)
    world.do(CommitUnits(ALICE, SSE, BOND, 10), "alice")
    side = sell_to_bob(world)
    run(world)
    audited(world)
    assert (is_settled(world, side), world.free("alice", CASH)) == (True, 1_000)


@BUDGETS
def test_a_later_commitment_of_other_units_does_not_end_her_guarantee(budget):
    world = market(budget, alice={BOND: 11})
    side = sell_to_bob(world)
    world.do(CommitUnits(ALICE, SSE, BOND, 1), "alice")
    run(world)
    audited(world)
    assert (is_settled(world, side), world.free("alice", CASH)) == (True, 1_000)


@BUDGETS
@CAUSES
@pytest.mark.parametrize("spare", [0, 1, 2])
def test_a_limit_on_holders_is_kept(budget, is_held, spare):
    """The court and Alice hold the bond, and she keeps one. The central counterparty and Bob would be new holders."""
    world = market(budget, alice={BOND: 11})
    world.do(SetHolderRules(account("csdc"), BOND, most_holders=2 + spare), "csdc")
    sell_to_bob(world, is_held)
    run(world)
    count = holder_count(world.books, BOND)
    places_needed = 1 if is_held else 2  # A side on hold does not enter the cycle.
    expected = (3, 0, 1_000) if spare >= places_needed else (2, 0, 0)
    assert (count.amount, count.promised, world.free("alice", CASH)) == expected


def test_her_paid_in_units_stay_with_her_older_sale():
    world = market(carol={CASH: 1_400})
    older = trade(world, "alice", "carol", 10, 1_400)
    sell_to_bob(world)
    run(world)
    assert is_settled(world, older)


def test_she_may_spend_the_proceeds_between_two_steps():
    world = market(1, carol={SHARE: 10})
    side, _ = sell_to_bob(world), buy_shares(world)
    run_until(world, Phase.REMOVING)
    while not world.free("alice", CASH):
        world.wait_until(world.now_ms + 1)
    nets = read(world, CycleNets, "cycle_nets", NET, 1, b"", b"").lines
    assert sum(line.net for line in nets if line.asset == CASH) == 0
    world.judged(Transfer(ALICE, account("dave"), CASH, 1_000), "alice")
    run(world)
    audited(world)
    assert is_settled(world, side)
    assert world.free("alice", SHARE) * 100 + world.free("dave", CASH) == 1_000
