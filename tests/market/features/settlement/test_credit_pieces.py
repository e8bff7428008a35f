"""What a trade uses follows its pieces: settled parts, and the allocations of a block."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.tables import Holding
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, ReserveUnits
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, part_id
from tests.market.credit_world import ALICE, BOB, CAROL, SSE, figures, grant, sale, two_venues
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, World, account
from tests.market.trading import TODAY, at, settle


@pytest.fixture
def world() -> World:
    world = two_venues()
    grant(world, LimitKind.CREDIT, "broker", "bob", CASH, 200_000)
    world.do(CommitUnits(ALICE, SSE, BOND, 1_000), "alice")
    return world


def test_a_part_frees_its_share_and_the_rest_stays_covered(world: World) -> None:
    world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True)], "alice", "bob")
    world.do(sale(1_000, 200_000), "sse")
    world.wait_until(at(TODAY + 1))
    assert (world.holding("alice", BOND), world.free("bob", BOND)) == (Holding(0, 750), 1_250)
    assert figures(world, "credit") == (200_000, 150_000, 200_000, 50_000)
    assert figures(world, "committed") == (750, 750, 1_000, 250)


def test_allocations_count_against_the_limits_of_the_block_until_each_settles(world: World) -> None:
    world.do(block := sale(1_000, 10_000), "sse")
    shares = Allocation(CAROL, 600), Allocation(account("dave"), 400)
    world.do(AllocateBlock(block.id, BOB, BOND, shares, (ALICE,)), "alice", "bob", "carol", "dave")
    assert figures(world, "credit") == (200_000, 10_000, 10_000, 0)
    world.do(settle(part_id(block.id, 1), "sse"), "sse")
    world.wait_until(at(TODAY + 1))
    assert figures(world, "credit") == (200_000, 4_000, 10_000, 6_000)
    assert (world.holding("alice", BOND), world.free("carol", BOND)) == (Holding(0, 400), 1_600)
    run(world, at(TODAY + 30))
    assert (world.holding("alice", BOND), figures(world, "credit")[1]) == (Holding(400, 0), 0)


def test_nobody_allocates_his_way_out_of_a_reservation(world: World) -> None:
    world.do([ReserveUnits(SSE, BOB, CASH, 1_000), block := sale()], "sse")
    away = AllocateBlock(block.id, BOB, BOND, (Allocation(account("dave"), 10),), (ALICE,))
    world.refuse("bad_part", away, "alice", "bob", "dave")
    world.do(replace(away, agreed_by=(ALICE, SSE)), "alice", "bob", "dave", "sse")
    world.block()
    assert world.holding("bob", CASH) == Holding(50_000, 0)
