"""From rules version 9 on, a trade is stored in one record. Rules, views and history see the same rows as before."""

import random
from dataclasses import replace
from types import SimpleNamespace

import pytest

from p2pledger.core import trade_records
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.ledger.trade_records import TRADE_TABLES, LastTradeNumber, record_number
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.retired import RetiredIds, is_retired
from p2pledger.market.features.settlement.indexes import OUTCOME_COUNTS, PARTICIPATIONS, REFERENCES
from p2pledger.market.features.settlement.rows import AffirmationRow, InstructionRow, LegRow, Settlement
from p2pledger.market.reading import indexes
from p2pledger.market.reading.indexes import by_generation, count_of, listed_parts, stored_entries
from p2pledger.market.reading.readers import Reader
from p2pledger.market.serving.queries import answer_about
from p2pledger.primitives.chain.messages import Query
from p2pledger.primitives.responses.views import InstructionList, VenueReport
from tests.market.features.parties.customers import open_sub, sale, with_customer
from tests.market.features.settlement.own_sides import correction, delivered, enter, side
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.reading.queries import seen
from tests.market.small_market import altered, key
from tests.market.trading import TODAY, dvp, leg, state, upload

ALICE = account("alice")


def numbers(world, *sides):
    return [record_number(world.version, each.id) for each in sides]


def stored_counts(world):
    return [world.version.count(table) for table in TRADE_TABLES]


def test_a_pair_is_two_pointers_and_one_small_record():
    world = founded()
    sides = enter(world, "alice", "A-1"), enter(world, "bob", "B-1")
    assert delivered(world) == 7
    assert (numbers(world, *sides), stored_counts(world)) == ([1, 1], [2, 1, 0])
    rows = [row for table in TRADE_TABLES for row in world.version.scan(table)]
    assert len(rows) == 10
    stored_bytes = sum(world.version.size(table)[1] for table in TRADE_TABLES)
    assert stored_bytes < 0.55 * sum(len(row_key) + len(row) for row_key, row in rows)
    assert list(stored_entries(world.version, REFERENCES)) == [], "an identifier that derives from it finds the side"
    assert check_invariants(world.version) == []


def test_waiting_sides_that_match_after_a_correction_share_a_record():
    world = founded()
    ours, theirs = enter(world, "alice", "A-1", 8), enter(world, "bob", "B-1")
    assert numbers(world, ours, theirs) == [1, 2]
    world.do(correction(ours, theirs), "alice")
    assert (len(set(numbers(world, ours, theirs))), stored_counts(world)) == (1, [2, 1, 0])
    assert check_invariants(world.version) == []
    assert delivered(world) == 7


@pytest.mark.parametrize(("first", "second"), [("alice", "bob"), ("bob", "alice")])
def test_sides_that_are_open_at_the_upgrade_complete_and_match_new_ones(first, second):
    world = founded(rules_version=8, retention_days=5)
    pair = [enter(world, by, "OLD", 3, settle_day=TODAY + 1) for by in (first, second)]
    waiting = enter(world, first, "WAITS", settle_day=TODAY + 1)
    world.rules_version = 9
    new = side(second, "NEW", settle_day=TODAY + 1)
    world.do(new, second)
    assert delivered(world) == 10
    assert {state(world, each.id).settlement for each in (*pair, waiting, new)} == {Settlement.SETTLED}
    assert numbers(world, *pair, waiting, new) == [0, 0, 0, 1]
    assert check_invariants(world.version) == []
    world.pass_days(10)
    assert (stored_counts(world), check_invariants(world.version)) == ([0, 0, 0], [])


def test_an_instruction_that_outgrows_its_record_becomes_loose():
    world = founded()
    large = upload(world, "alice", [leg("alice", "bob", BOND, 1)] * 20, part=8, counterparty="bob")
    assert (numbers(world, large), stored_counts(world)) == ([0], [1, 20, 2])
    assert world.row(LastTradeNumber, LastTradeNumber.key()).number == 1
    assert check_invariants(world.version) == []


def test_the_duplicate_window_runs_from_retirement():
    """A forward that stays open for longer than the window is still refused after it has retired."""
    world = founded(retention_days=1, duplicate_window_days=5)
    sides = [enter(world, by, "FORWARD", settle_day=TODAY + 14) for by in ("alice", "bob")]
    world.pass_days(12)
    assert numbers(world, *sides) == [1, 1]
    world.pass_days(5)
    assert stored_counts(world) == [0, 0, 0]
    assert all(is_retired(world.books, each.id) for each in sides)
    assert (
        world.judged(side("alice", "FORWARD", trade_day=TODAY + 17, settle_day=TODAY + 21), "alice")[0]
        == "identifier_used"
    )
    assert not any(stored_entries(world.version, by_generation(PARTICIPATIONS)))
    world.pass_days(7)
    assert not any(is_retired(world.books, each.id) for each in sides)


@pytest.mark.parametrize(("rules_version", "max_entries"), [(8, 64), (9, 24)])
def test_retired_identifiers_have_smaller_pages_beside_records(rules_version, max_entries):
    world = founded(rules_version=rules_version, retention_days=1)
    sides = [side(by, f"T-{number}", 1, 10) for number in range(40) for by in ("alice", "bob")]
    world.do(sides, "alice", "bob")
    world.pass_days(5)
    assert all(is_retired(world.books, each.id) for each in sides)
    sizes = [len(list(page.items())) for _, page in world.books.rows(RetiredIds)]
    assert max_entries // 2 <= min(sizes) <= max(sizes) <= max_entries


@pytest.mark.parametrize("derived_first", [True, False])
def test_a_side_in_a_record_is_not_repeated_under_another_salt(derived_first):
    world = founded()
    sides = [derived := side("alice", "desk-41"), replace(derived, salt=b"s" * 16)][:: 1 if derived_first else -1]
    world.do(sides[0], "alice")
    assert world.judged(sides[1], "alice")[0] == "identifier_used"


def test_a_sub_accounts_instructions_are_counted_without_a_row_of_counts():
    world = with_customer(founded(rules_version=8))
    hers = open_sub(world)
    world.do(sale(hers, 1, 100), "broker", "bob")
    world.rules_version = 9
    world.do(sale(hers, 2, 200), "broker", "bob")
    world.do(sale(hers, 3, 300, settle_day=TODAY + 9), "broker", "bob")
    world.do(replace(sale(hers, 4, 400)[0], by=account("bob"), counterparty=hers), "bob")
    assert delivered(world) == 3
    report = seen(world, VenueReport, "venue_report", account("carol"), b"", 100, reader="carol")
    assert (report.settled, report.pending, len(report.lines)) == (2, 1, 3)
    assert [count_of(world.books, OUTCOME_COUNTS, hers + bytes([each])) for each in range(4)] == [0, 0, 1, 0]
    assert check_invariants(world.version) == []


@pytest.mark.parametrize("max_seeks", [0, 256])
def test_views_page_through_loose_rows_and_all_generations(monkeypatch, max_seeks):
    monkeypatch.setattr(indexes, "_MAX_SEEKS", max_seeks)
    world = founded(rules_version=8)
    made = [enter(world, "alice", "OLD")]
    world.rules_version = 9
    for generation in 0, 1, 255, 256, 300:
        last = LastTradeNumber((generation + 1) * trade_records.GENERATION_RECORDS - 2).encode()
        world.version = altered(world.version, Table.SHARED, LastTradeNumber.key(), last)
        made += [enter(world, "alice", f"G{generation}-{each}", 8 + len(made) + each) for each in range(2)]
    entries = stored_entries(world.version, by_generation(PARTICIPATIONS))
    assert {entry[0] for entry in entries} == {0, 1, 2, 44, 45, 255}
    expected = sorted(each.id for each in made)
    assert list(listed_parts(world.version, PARTICIPATIONS, [ALICE], b"")) == [each[:6] for each in expected]
    for start in random.Random(1).sample(range(len(expected) - 1), 4):
        lines = seen(world, InstructionList, "instructions", ALICE, expected[start], 3).lines
        assert [line.id for line in lines] == expected[start + 1 : start + 4]
    assert check_invariants(world.version) == []


@pytest.mark.parametrize("known", [(), (9,)])
def test_the_rows_of_a_trade_have_all_their_fields(known):
    world = founded()
    made = replace(side("alice", "A-1"), otc=True, leg_count=3, legs=(*dvp(), leg("alice", "carol", CASH, 1)))
    world.do(made, "alice")
    held = AffirmationRow(affirmed=True, held_for=made.id).encode()
    version = altered(world.version, Table.AFFIRMATIONS, made.id + ALICE, held)
    final, reader = SimpleNamespace(final_height=1, final_version=version), Reader(version, key("alice").public_key)
    for kind, count, schema in zip((InstructionRow, LegRow, AffirmationRow), (1, 3, 2), (6, 2, 2), strict=True):
        _, rows = answer_about(final, b"", Query(0, "rows", (int(kind.table), b"", 10, *known)), reader).result
        assert [name for name, _ in rows] == [name for name, _ in version.scan(kind.table)]
        assert (len(rows), max(row[3 if kind is InstructionRow else 1] for _, row in rows)) == (count, schema)
        assert all(kind.decode(row).encode() == row for _, row in rows)
