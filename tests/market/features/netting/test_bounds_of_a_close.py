"""The sums, budgets and searches of a close at their bounds (docs/reference/protocol/netting.md#the-close)."""

import pytest

from p2pledger.market.features.netting import removal, retention
from p2pledger.market.features.netting.cycles import CycleRow, Entry, Net, Phase, available, piece_of
from p2pledger.market.holdings.movement import Cause
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.features.instruments.suspensions import suspend
from tests.market.features.netting.house import house, is_settled, run, run_until, trade, traded
from tests.market.features.orders.stops import REGULATORS
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import dvp


def first_cycle(world):
    return next(world.books.rows(CycleRow))[1]


@pytest.mark.parametrize(("due_per_block", "piece"), [(255, 255), (256, 256), (257, 256)])
def test_a_step_costs_the_lesser_of_256_and_the_budget_of_a_block(due_per_block, piece):
    world = house()
    world.set_parameters(due_per_block=due_per_block)
    assert piece_of(world.books) == piece


@pytest.mark.parametrize(("obstacle", "for_a_new_use", "for_a_final_trade"), [("suspension", 0, 10), ("freeze", 0, 0)])
def test_a_stop_of_the_whole_asset_leaves_nothing_to_pay_in(obstacle, for_a_new_use, for_a_final_trade):
    world = house(alice={BOND: 10})
    if obstacle == "suspension":
        suspend(world, BOND)
    else:
        world.do(by_authority(power=Power.FREEZE, asset=BOND, catches_later=True), *REGULATORS)
    units = [available(world.books, world.place, BOND + account("alice"), x) for x in (Cause.OWNER, Cause.SETTLEMENT)]
    assert units == [for_a_new_use, for_a_final_trade]


@pytest.mark.parametrize("second", [("alice", "carol"), ("carol", "bob")], ids=["deliveries", "receipts"])
@pytest.mark.parametrize(("units", "entered"), [(2**63 - 1, 2), (2**63, 1)])
def test_a_trade_that_takes_a_gross_sum_beyond_64_bits_stays_out_of_the_cycle(second, units, entered):
    world = house()
    world.do([traded(dvp("alice", "bob", 2**63, 1)), traded(dvp(*second, units, 1))], "sse")
    run(world)
    assert first_cycle(world).entered == entered


@pytest.mark.parametrize(("exhaustive_up_to", "settles"), [(4, True), (3, False)])
def test_the_search_for_a_group_is_exhaustive_only_among_few_removed_trades(monkeypatch, exhaustive_up_to, settles):
    """Four trades are removed. Bob's second sale needs both his purchases, and so two tries."""
    monkeypatch.setattr(removal, "_MAX_EXACT", exhaustive_up_to)
    monkeypatch.setattr(removal, "_TRIES", 1)
    world = house(carol={BOND: 2}, dave={CASH: 3})
    trade(world, "bob", "dave", 50, 1)
    sale = trade(world, "bob", "dave", 2, 2)
    for _ in range(2):
        trade(world, "carol", "bob", 1, 1)
    run(world)
    assert is_settled(world, sale) == settles


def test_each_of_the_two_passes_after_a_removal_costs_1_for_eight_entries():
    """All trades settle, except one of Carol's."""

    def cost(count):
        world = house(alice={BOND: 99}, bob={CASH: 99})
        world.do([traded(dvp(seller, "bob", 1, 1)) for seller in ["carol", *["alice"] * (count - 1)]], "sse")
        return sum(run(world))

    first, second, third = map(cost, (14, 15, 16))
    assert third - second == second - first + 2


def test_a_step_of_restoring_ends_once_its_budget_is_spent():
    """Each restoration costs more than the two units of a block."""
    world = house(due_per_block=2, bob={CASH: 9})
    world.do([traded(dvp("alice", "bob", 1, 1)) for _ in range(4)], "sse")
    run_until(world, Phase.RESTORING)
    world.do(Issue(BOND, account("alice"), 4), "issuer")
    removed = [first_cycle(world).removed]
    while first_cycle(world).phase is Phase.RESTORING:
        world.block()
        removed.append(first_cycle(world).removed)
    assert list(dict.fromkeys(removed)) == [4, 3, 2, 1, 0]


@pytest.mark.parametrize(("batch", "cost"), [(3, 4), (5, 6), (7, 7)])
def test_a_cycle_retires_one_batch_of_rows_at_a_time_and_marks_what_remains(monkeypatch, batch, cost):
    """It has four nets and two entries."""
    monkeypatch.setattr(retention, "_BATCH", batch)
    world = house(alice={BOND: 20}, bob={CASH: 2_000})
    world.do([traded(dvp()) for _ in range(2)], "sse")
    run(world)
    books = world.books
    [(key, row), _] = books.rows(CycleRow)
    assert retention.RETENTIONS[0].retire(books, world.place, key, row) == cost
    left = [each for kind in (Net, Entry) for each in books.rows(kind)]
    assert (len(left), any(books.rows(retention.CycleRemains))) == (7 - cost, batch < 7)
