"""On the states of the walk, views answer the same without the indexes, as they must at past heights."""

from collections import Counter

import pytest

from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.snapshot import export_chunks, import_chunks
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.catalogue import FEATURES
from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.features.settlement.indexes import PARTICIPATIONS
from p2pledger.market.overview.identifiers import KINDS
from p2pledger.market.overview.views import response_of
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.indexes import SUBJECT_BYTES, by_generation, stored_entries
from p2pledger.market.rule import BlockContext
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.primitives.responses.packing import pack
from tests.market.features.indexes.unindexed import without_indexes
from tests.market.market_world import ROLES, account
from tests.market.small_market import key
from tests.market.walk.episodes import draw_episode
from tests.market.walk.room import SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker, cached_rows


def indexed_accounts(version):
    """Return the first account that each index names."""
    accounts = {each[:SUBJECT_BYTES]: each for each, _ in rows(version, Table.ACCOUNTS)}
    indexes = [index for feature in FEATURES for index in feature.indexes if index.width]
    firsts = (next(stored_entries(version, index), b"")[:SUBJECT_BYTES] for index in indexes)
    in_records = next(stored_entries(version, by_generation(PARTICIPATIONS)), b"")[1 : 1 + SUBJECT_BYTES]
    return sorted({accounts[each] for each in (*firsts, in_records) if each in accounts})


def questions(stage):
    yield from (("order_records", b""), ("settled", stage.height, 0))
    cycles = [(row.name, number) for _, row in stage.books.rows(MarketRow) for number in (row.cycle - 1, row.cycle)]
    for who in indexed_accounts(stage.version):
        yield from ((name, who) for name in ("tasks", "income", "exposure"))
        yield from ((name, who, b"") for name in ("limits", "penalties", "party_orders"))
        yield from ((name, who, b"", 100) for name in ("instructions", "venue_report"))
        yield "investor", account("regulator"), who
        yield from (("party_legs", who, *cycle, 0, b"") for cycle in cycles)
        yield from (("cycle_nets", *cycle, who, b"") for cycle in cycles)


def answer(stage, version, name, *arguments):
    block = BlockContext(stage.height, stage.now_ms, stage.spec, stage.rules_version)
    read = Reading(version, block, key("regulator").public_key)
    try:
        return exposures(read, party=arguments[0]) if name == "exposure" else response_of(read, name, arguments)
    except NoView as refusal:
        return refusal.code


@pytest.mark.slow
@pytest.mark.parametrize(("earlier_rules", "retains"), [(4, ""), (0, "genesis")])
def test_views_answer_the_same_without_indexes_on_a_state_from_a_snapshot(earlier_rules, retains):
    walker = Walker.on("pos", SeededDice.of(28), Tally(), earlier_rules, is_fast=True, retains=retains)
    stage, answered = walker.stage, Counter()

    def compare():
        stage.version = import_chunks(export_chunks(stage.version, chunk_bytes=4_096), root=stage.version.root())
        scanned = without_indexes(stage.version)
        for question in questions(stage):
            found = answer(stage, stage.version, *question)
            assert found == answer(stage, scanned, *question), (stage.height, question)
            answered[question[0]] += bool(getattr(found, "lines", ()))

    with cached_rows():
        for _ in range(25):
            walker.fill()
        walker.upgrade()
        for number, _ in enumerate(walker.play(draw_episode(walker.room))):
            if number % 20 == 4:
                compare()
        for days in (1, 7):
            walker.pause(days)
            compare()
    assert answered["tasks"]
    assert answered["instructions"]


@pytest.mark.slow
def test_every_state_has_tasks_and_summaries_of_its_records():
    walker = Walker.on("pos", SeededDice.of(28), Tally(), 0, is_fast=True)
    stage, summarised = walker.stage, set()
    expected = {"vote", "offering", "action", "order", "sale", "posting", "offer", "repo", "contract"}
    expected |= {"escrow", "payment", "obligation"}
    with cached_rows():
        for number in range(40):
            if number >= 12 and summarised >= expected:
                break
            for _ in range(15):
                walker.fill()
            assert all(pack(answer(stage, stage.version, "tasks", account(name))) for name in ROLES)
            for name, kind in KINDS.items():
                records = tuple(at[len(kind.prefix) :][:32] for at, _ in stage.books.rows(kind.row))[:50]
                if records and answer(stage, stage.version, "record_summaries", records).lines:
                    summarised.add(name)
    assert summarised >= expected
