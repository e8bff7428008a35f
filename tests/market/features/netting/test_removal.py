"""A removal keeps committed units committed, and passes the penalty along a chain."""

from itertools import pairwise

import pytest

from p2pledger.market.features.netting.cycles import Phase
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import CommitUnits, ReserveUnits
from p2pledger.primitives.market.fails import EU_2017_389, SetFailRules
from p2pledger.primitives.market.instructions import SetHold
from p2pledger.primitives.market.netting import NettingMode
from tests.market.credit_world import ALICE, BOB, SSE, figures
from tests.market.features.netting.house import (
    NET,
    PEOPLE,
    audited,
    house,
    is_settled,
    join,
    run,
    run_until,
    trade,
    traded,
)
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at, dvp, leg
from tests.market.walk.credit import recount_credit


@pytest.mark.parametrize("central", ["", "dealer"])
def test_committed_units_are_never_free_during_a_cycle_that_removes_their_trade(central: str) -> None:
    world = house(central=central, due_per_block=1, alice={BOND: 7})
    join(world, "alice", "bob")
    world.do(CommitUnits(ALICE, SSE, BOND, 7), "alice")
    trade(world, "alice", "bob", 7)
    for phase in list(Phase)[1:]:
        run_until(world, phase)
        recount_credit(world.books)
        assert world.free("alice", BOND) == 0
    assert figures(world, "committed") == (7, 7, 7, 0)
    world.do(Issue(CASH, BOB, 1_000), "icbc")
    run(world, at(TODAY + 1, 10))
    assert (world.free("bob", BOND), figures(world, "committed")[1]) == (7, 0)


def test_an_older_trade_does_not_get_reserved_units_in_the_cycle() -> None:
    world = house(alice={BOND: 10}, carol={CASH: 1_000}, dave={CASH: 1_000})
    older = trade(world, "alice", "dave")
    world.do(ReserveUnits(SSE, ALICE, BOND, 10), "sse")
    promised, onward = trade(world, "alice", "bob"), trade(world, "bob", "carol")
    run(world)
    recount_credit(world.books)
    assert audited(world).removed == 1
    assert [is_settled(world, each) for each in (older, promised, onward)] == [False, True, True]


def test_a_cycle_that_gathered_under_version_4_closes_under_version_5() -> None:
    world = house(due_per_block=1, alice={BOND: 7})
    world.rules_version = 4
    world.do(CommitUnits(ALICE, SSE, BOND, 7), "alice")
    trade(world, "alice", "bob", 7)
    run_until(world, Phase.REMOVING)
    world.rules_version = 5
    run(world)
    recount_credit(world.books)
    assert (audited(world).removed, world.free("alice", BOND)) == (1, 7)


def fined(world) -> list[tuple[str, str]]:
    names = {account(name): name for name in PEOPLE}
    return sorted((names[row.debtor], names[row.creditor]) for _, row in world.books.rows(Penalty))


def with_penalties(mode: NettingMode = NettingMode.BOTH, **holds):
    world = house(mode, **holds)
    world.do(SetFailRules(SSE, NET, CASH, (account("auditor"),), EU_2017_389), "sse")
    return world


@pytest.mark.parametrize("is_cash_first", [False, True])
@pytest.mark.parametrize(("bonds", "cash"), [(0, 900), (10, 0)], ids=["first seller", "last buyer"])
def test_middlemen_who_funded_their_nets_receive_the_penalty_that_they_pay(bonds, cash, is_cash_first) -> None:
    world, links = with_penalties(alice={BOND: bonds}, dave={CASH: cash}), list(pairwise(PEOPLE[:4]))
    world.do([traded(dvp(*link, 10, 900)[:: -1 if is_cash_first else 1]) for link in links], "sse")
    run(world)
    assert audited(world).removed == 3
    assert fined(world) == [link if cash else link[::-1] for link in links]


@pytest.mark.parametrize("budget", [1, 1_024])
def test_a_buyer_whom_a_restored_trade_funds_is_not_blamed(budget) -> None:
    world = with_penalties(due_per_block=budget, alice={BOND: 5}, bob={CASH: 400}, carol={BOND: 1})
    trade(world, "alice", "carol", 5, 900)
    trade(world, "carol", "bob", 2, 1_000)
    unfunded, restored = trade(world, "bob", "carol", 10, 400), trade(world, "carol", "bob", 1, 400)
    run(world)
    assert (is_settled(world, restored), is_settled(world, unfunded)) == (True, False)
    assert [row.debtor for _, row in world.books.rows(Penalty, Penalty.prefix(unfunded))] == [BOB]


@pytest.mark.parametrize("mode", [NettingMode.GROSS, NettingMode.BOTH])
@pytest.mark.parametrize("is_held", [False, True], ids=["supplier short", "supplier's trade on hold"])
def test_each_failing_seller_pays_its_own_buyer_in_any_mode(mode, is_held) -> None:
    world = with_penalties(mode, alice={BOND: 10 * is_held}, bob={CASH: 1_000}, carol={CASH: 1_000})
    supply = trade(world, "alice", "bob")
    trade(world, "bob", "carol")
    if is_held:
        world.do(SetHold(supply, ALICE, True), "alice")
    run(world, at(TODAY, 14))
    assert fined(world) == [("alice", "bob"), ("bob", "carol")]


@pytest.mark.parametrize("budget", [1, 1_024])
def test_a_middleman_is_not_blamed_in_a_circle_for_its_supplier(budget) -> None:
    """Bob's hopeless purchase from Alice removes Carol's sale first, which leaves her short of cash to buy from him."""
    world = with_penalties(due_per_block=budget, alice={BOND: 5}, bob={CASH: 400, BOND: 5})
    trade(world, "alice", "bob", 1, 10_000)
    sale, purchase = trade(world, "carol", "bob", 2, 400), trade(world, "bob", "carol", 20, 100)
    run(world)
    assert audited(world).removed == 3
    debtors = [row.debtor for each in (sale, purchase) for _, row in world.books.rows(Penalty, Penalty.prefix(each))]
    assert debtors == [account("carol"), BOB]


@pytest.mark.quick_cases("1000-1024")
@pytest.mark.parametrize("budget", [1, 1_024])
@pytest.mark.parametrize("committed", [0, 1_000])
def test_a_fully_committed_purchase_that_fails_does_not_move_another_penalty(committed, budget) -> None:
    """Carol's cash meets her net before removals. Bob sells 20 bonds, and can get 8 at most."""
    world = with_penalties(due_per_block=budget, alice={BOND: 5}, bob={CASH: 400, BOND: 5}, carol={CASH: committed})
    trade(world, "alice", "bob", 1, 10_000)
    trade(world, "carol", "bob", 2, 400)
    purchase = trade(world, "bob", "carol", 20, 100)
    if committed:
        world.do(CommitUnits(account("carol"), SSE, CASH, committed), "carol")
        legs = [leg("dave", "carol", SHARE, 1), leg("carol", "dave", CASH, committed)]
        world.do(traded(legs), "sse")  # Dave has no shares.
    run(world)
    assert audited(world).settled == 0
    assert [row.debtor for _, row in world.books.rows(Penalty, Penalty.prefix(purchase))] == [BOB]
