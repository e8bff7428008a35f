"""A removal keeps committed units committed, and costs only the account at fault a penalty."""

import pytest

from p2pledger.ledger.market.features.netting.cycles import Phase
from p2pledger.ledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import CommitUnits, ReserveUnits
from p2pledger.primitives.market.fails import EU_2017_389, SetFailRules
from tests.ledger.market.credit_world import ALICE, BOB, SSE, figures
from tests.ledger.market.market_world import BOND, CASH, account
from tests.ledger.market.netting.house import NET, audited, house, is_settled, join, run, run_until, trade
from tests.ledger.market.trading import TODAY, at
from tests.ledger.market.walk.credit import recount_credit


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


@pytest.mark.parametrize(
    ("bonds", "carol_cash", "bob_pays", "fined"),
    [(0, 900, 900, {"alice"}), (10, 0, 900, {"carol"}), (10, 900, 950, {"bob"}), (0, 0, 900, {"alice", "carol"})],
)
def test_only_the_account_at_fault_in_a_chain_is_fined(
    bonds: int, carol_cash: int, bob_pays: int, fined: set[str]
) -> None:
    world = house(alice={BOND: bonds}, carol={CASH: carol_cash})
    world.do(SetFailRules(SSE, NET, CASH, (account("auditor"),), EU_2017_389), "sse")
    trade(world, "alice", "bob", 10, bob_pays)
    trade(world, "bob", "carol", 10, 900)
    run(world)
    assert audited(world).removed == 2
    assert {penalty.debtor for _, penalty in world.books.rows(Penalty)} == set(map(account, fined))
