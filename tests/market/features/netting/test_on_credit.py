"""Trades on credit and against committed positions in markets that net."""

import pytest

from p2pledger.engine.ledger.tables import Holding
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, ReserveUnits
from p2pledger.primitives.market.instructions import SetHold
from p2pledger.primitives.market.netting import NettingMode
from tests.market.credit_world import ALICE, BOB, SSE, figures, grant
from tests.market.features.netting.house import audited, house, is_settled, join, run, trade
from tests.market.market_world import BOND, CASH
from tests.market.trading import TODAY, at


@pytest.mark.parametrize("central", ["", "dealer"])
def test_a_cycle_frees_what_settles_and_not_what_is_removed(central: str) -> None:
    world = house(central=central, alice={BOND: 20}, bob={CASH: 1_000}, dealer={CASH: 9_000})
    join(world, "alice", "bob")
    grant(world, LimitKind.VENUE, "sse", "bob", CASH, 3_000)
    trade(world, "alice", "bob")
    trade(world, "alice", "bob", price=2_000)
    run(world)
    assert figures(world, "venue") == (3_000, 2_000, 3_000, 1_000)
    world.do(Issue(CASH, BOB, 2_000), "icbc")
    run(world, at(TODAY, 14))
    assert (figures(world, "venue"), world.free("bob", BOND)) == ((3_000, 0, 3_000, 3_000), 20)


def test_reserved_units_go_to_their_trade_and_not_to_an_older_one() -> None:
    world = house(alice={BOND: 10}, bob={CASH: 1_000}, carol={CASH: 1_000})
    older = trade(world, "alice", "carol")
    world.do(ReserveUnits(SSE, ALICE, BOND, 10), "sse")
    promised = trade(world, "alice", "bob")
    run(world)
    assert (is_settled(world, older), is_settled(world, promised)) == (False, True)


def test_a_buyer_who_needs_the_cycle_gets_committed_units_in_it() -> None:
    world = house(alice={BOND: 10}, carol={CASH: 1_000})
    world.do(CommitUnits(ALICE, SSE, BOND, 10), "alice")
    trade(world, "alice", "bob")
    trade(world, "bob", "carol")
    run(world)
    assert (audited(world).settled, world.free("carol", BOND), figures(world, "committed")) == (2, 10, (0, 0, 10, 10))


def test_committed_units_are_delivered_to_the_central_counterparty() -> None:
    world = house(central="dealer", alice={BOND: 10}, dealer={CASH: 1_000})
    join(world, "alice", "bob")
    world.do(CommitUnits(ALICE, SSE, BOND, 10), "alice")
    world.do(SetHold(trade(world, "alice", "bob"), BOB, True), "bob")
    run(world)
    assert (world.free("dealer", BOND), figures(world, "committed")) == (10, (0, 0, 10, 10))


def test_committed_units_are_delivered_at_once_against_a_cap() -> None:
    world = house(NettingMode.CASH, alice={BOND: 10}, bob={CASH: 1_000})
    join(world, "alice")
    join(world, "bob", cap=1_000, cover={CASH: 1_000})
    world.do(CommitUnits(ALICE, SSE, BOND, 10), "alice")
    sold = trade(world, "alice", "bob")
    world.block()
    assert (is_settled(world, sold), world.holding("alice", BOND)) == (True, Holding())
