"""From rules version 7 on, the sweep reads the instructions that are due, and still misses none."""

from dataclasses import replace
from hashlib import sha256

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market import sweep
from p2pledger.market.conditions.retired import Cancellation, RetiredIds, is_retired, remember
from p2pledger.market.features.indexes import maintenance
from p2pledger.market.features.retention.rows import Sighting
from p2pledger.market.features.settlement.rows import InstructionRow, Moment
from p2pledger.market.features.settlement.trade.parts import PieceOf
from p2pledger.market.reading.indexes import IndexProgress
from tests.market.features.retention.swept_market import enter, market, remaining, write
from tests.market.market_world import DAY_MS
from tests.market.trading import settle

HOUR = 1 / 24


def add_retired_identifiers(world, count):
    identifiers = [sha256(number.to_bytes(4)).digest() for number in range(count)]
    with world.version.branch() as branch:
        books = Books(branch)
        for identifier in identifiers:
            remember(books, world.place, identifier)
        books.post(branch)
        world.keep(branch)
    return identifiers


def cost_of(world, days):
    return sum(outcome.due.swept.cost for outcome in world.pass_days(days))


def is_clean(world):
    return not any(any(world.books.rows(kind)) for kind in (InstructionRow, Cancellation, Sighting))


@pytest.mark.slow
@pytest.mark.parametrize(("rules_version", "grows"), [(6, True), (7, False)])
def test_the_cost_does_not_grow_with_rows_that_are_not_due(rules_version, grows):
    costs = []
    for count in (1, 70):
        world = market(rules_version, retention_days=3)
        enter(world, "settled", 3)
        enter(world, "cancelled", 3)
        world.pass_days(2.5)
        young = {key for kind in ("settled", "cancelled", "open") for key in enter(world, kind, count)}
        add_retired_identifiers(world, 10 * count)
        costs.append(cost_of(world, 2))
        assert remaining(world) == young
    assert costs[1] > costs[0] if grows else costs[1] == costs[0]


@pytest.mark.parametrize("kind", ["settled", "cancelled"])
def test_an_instruction_leaves_within_an_hour_of_its_period(kind):
    world = market(retention_days=1)
    enter(world, kind)
    world.pass_days(2 * HOUR)
    later = enter(world, kind)
    world.pass_days(1 - HOUR)
    assert remaining(world) == set(later)
    world.pass_days(2 * HOUR)
    assert is_clean(world)


@pytest.mark.quick_cases("cancelled")
@pytest.mark.parametrize("kind", ["settled", "cancelled"])
def test_long_overdue_rows_are_read_once_a_day_and_leave_when_nothing_needs_them(kind, monkeypatch):
    monkeypatch.setattr(sweep, "_BATCH", 2)
    costs = []
    for count in (2, 8):
        world = market(retention_days=1)
        [original], kept = enter(world, "open"), enter(world, kind, count)
        write(world, PieceOf, {PieceOf.key(key): PieceOf(original) for key in kept})
        world.pass_days(2.5)
        enter(world, kind)
        world.pass_days(1 - HOUR)
        costs.append(cost_of(world, 2 * HOUR))
        assert remaining(world) == {original, *kept}
        write(world, PieceOf, dict.fromkeys(map(PieceOf.key, kept)))
        world.pass_days(1)
        assert remaining(world) == {original}
    assert costs[0] == costs[1] > 0


@pytest.mark.quick_cases("6-2")
@pytest.mark.parametrize(("rules_version", "days"), [(4, 0), (5, 2), (6, 0), (6, 2), (7, 0)])
def test_instructions_from_before_the_upgrade_or_the_vote_retire(rules_version, days, monkeypatch):
    monkeypatch.setattr(maintenance, "BATCH", 1)  # The index of version 4 is unfinished during the first round.
    world = market(rules_version, **({"retention_days": days} if days else {}))
    enter(world, "cancelled")
    enter(world, "settled", 3)
    world.pass_days(1.2)
    enter(world, "cancelled")
    world.rules_version = 7
    world.set_parameters(retention_days=2)
    enter(world, "cancelled")
    world.pass_days(0.5)
    assert len(remaining(world)) == 6
    world.pass_days(1.5 + 2 * HOUR)
    assert is_clean(world)


def test_instructions_that_end_while_retention_is_off_follow_the_next_period():
    world = market(retention_days=5)
    world.set_parameters(retention_days=0)
    ended = {*enter(world, "cancelled"), *enter(world, "settled")}
    world.pass_days(2)
    world.set_parameters(retention_days=5)
    world.pass_days(1)
    assert remaining(world) == ended
    world.set_parameters(retention_days=2)
    world.pass_days(0)
    assert is_clean(world)


def test_the_table_is_read_after_the_indexes_fail_during_a_pass(monkeypatch):
    world = market(retention_days=1)
    enter(world, "settled", 9)
    monkeypatch.setattr(sweep, "BUDGET", 40)
    world.now_ms += DAY_MS
    while len(remaining(world)) == 9:
        world.block()
    assert remaining(world)
    write(world, IndexProgress, {IndexProgress.key(): IndexProgress(b"", has_failed=True)})
    enter(world, "settled")
    enter(world, "cancelled")
    world.pass_days(3)
    assert is_clean(world)


def test_identifiers_that_begin_alike_retire_each_at_its_time():
    world = market(retention_days=1)
    [first] = enter(world, "settled")
    row = replace(world.row(InstructionRow, first), pair=b"")
    world.pass_days(0.5)
    later, twin = first[:6] + bytes(26), first[:6] + b"\xff" * 26
    write(world, InstructionRow, {twin: row, later: replace(row, final=Moment(world.height + 1, world.now_ms))})
    world.pass_days(0.6)
    assert remaining(world) == {later}
    world.pass_days(0.5)
    assert world.version.count(Table.INSTRUCTIONS) == 0


def test_the_cancellation_of_an_earlier_instruction_does_not_retire_one_that_reuses_its_identifier():
    world = market(retention_days=2)
    [key] = enter(world, "cancelled")
    write(world, Cancellation, {Cancellation.key((1).to_bytes(8), key): Cancellation(trade_day=1)})
    world.pass_days(1.5)
    assert (remaining(world), len(list(world.books.rows(Cancellation)))) == ({key}, 1)


def test_an_expired_identifier_is_free_at_once_and_leaves_within_a_quarter_of_the_window():
    world = market(retention_days=1, duplicate_window_days=12)
    [identifier] = add_retired_identifiers(world, 1)
    world.pass_days(12)
    assert is_retired(world.books, identifier)
    world.pass_days(1)
    assert not is_retired(world.books, identifier)
    world.pass_days(2)
    assert not any(world.books.rows(RetiredIds))


def test_a_simulation_of_the_first_block_after_the_upgrade_includes_its_sweep():
    world = market(6, retention_days=1)
    [key] = enter(world, "settled")
    world.pass_days(1 + HOUR / 2)  # It is due, but the pass at midnight was less than an hour ago.
    assert remaining(world) == {key}
    world.rules_version = 7
    world.refuse("retired", settle(key, "alice"), "alice")
