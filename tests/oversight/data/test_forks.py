"""After reorganisations the index, and the tables over it, say at every height what the nodes' own state said.

``P2PLEDGER_WALK_TRANSACTIONS=10000 pytest tests/oversight/data/test_forks.py -s`` runs the full size.
"""

import shutil
from collections import Counter
from contextlib import closing
from fractions import Fraction
from itertools import groupby
from pathlib import Path
from typing import Any

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import Asset, Holding, Table
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.history.marks import UNKEPT_KINDS
from p2pledger.market.index.past import Past
from p2pledger.oversight.data.rules import load_rules
from p2pledger.oversight.data.source import Selection, Source
from p2pledger.oversight.data.sql import Limits, Session
from p2pledger.oversight.data.tables import TABLES
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.history import VIEW_INDEX_KINDS, VIEW_INDEX_TABLE
from tests.market.index.contents import content
from tests.market.market_world import BOND, account
from tests.oversight.data.forking import Walked
from tests.oversight.data.markets import rebuild_index

pytestmark = pytest.mark.slow
UNKEPT = {*VIEW_INDEX_KINDS, *UNKEPT_KINDS}


def read(past: Past, name: str, selection: Selection | None = None) -> list[dict[str, Any]]:
    table, source = TABLES[name], Source(past, selection or Selection(0, past.index.height))
    return [dict(zip((column.name for column in table.columns), row, strict=True)) for row in table.rows(source)]


def test_the_walk_has_reorganisations_that_undo_transactions(walked: Walked, past: Past) -> None:
    outcomes, undone = Counter(row["outcome"] for row in read(past, "transactions")), sum(walked.forks.values())
    print(f"\n{outcomes.total():,} transactions ({outcomes['ok']:,} succeeded) in {past.index.height:,} blocks")
    print(f"{len(walked.forks)} reorganisations undid {undone:,} transactions")
    assert len(walked.forks) >= outcomes.total() // 200
    assert undone >= outcomes.total() // 20
    assert outcomes["ok"] >= outcomes.total() // 5
    assert not any(map(past.finals.height_of, walked.forks))


def test_every_holding_at_every_height_is_that_of_the_state(walked: Walked, past: Past) -> None:
    """Three ways: the register at that height, the changes up to it, and the sum of the movements up to it."""
    changes, movements = (
        {height: list(found) for height, found in groupby(read(past, name), lambda row: row["height"])}
        for name in ("holdings", "movements")
    )

    def parts(found: list[dict[str, Any]]) -> dict[tuple[str, str, str], Fraction]:
        return {
            (row["asset"], row["account"], part): Fraction(row[part])
            for row in found
            for part in ("free", "encumbered")
        }

    changed, moved = {}, Counter()
    for height in range(past.index.height + 1):
        state, expected = walked.states[past.finals.block_id(height) or walked.genesis.block.id], {}
        for key, data in rows(state, Table.HOLDINGS):
            held, unit = Holding.decode(data), 10 ** Asset.decode(state.get(Table.ASSETS, key[:16])).decimals
            for part, units in (("free", held.free), ("encumbered", held.locked)):
                expected[asset_text(key[:16]), key[16:].hex(), part] = Fraction(units, unit)
        changed |= parts(changes.get(height, []))
        for row in movements.get(height, ()):
            for side, sign in (("from", -1), ("to", 1)):
                if row[f"{side}_account"]:
                    place = (
                        row["asset"],
                        row[f"{side}_account"],
                        "free" if row[f"{side}_bucket"] == "free" else "encumbered",
                    )
                    moved[place] += sign * Fraction(row["amount"])
                    assert moved[place] >= 0, "movements are out of order"
        assert parts(read(past, "register", Selection(0, height))) == expected, height
        assert +Counter(changed) == +moved == +Counter(expected), height
        for table in set(Table) - {Table.REPLAY} if height % 25 == 0 else (Table.LOCKS, Table.ENCUMBRANCES):
            kept = [row for row in rows(state, table) if table != VIEW_INDEX_TABLE or row[0][0] not in UNKEPT]
            assert list(rows(past.index.at(height), table)) == kept, (height, table)


def test_an_index_that_is_deleted_and_rebuilt_has_the_same_content(walked: Walked, tmp_path: Path) -> None:
    def content_of(directory: Path) -> Any:
        with closing(Past.beside(directory)) as past:
            return content(past.index)

    copy = shutil.copytree(walked.config.directory, tmp_path / "node")
    rebuild_index(copy)
    assert content_of(copy) == content_of(walked.config.directory)


def test_filters_keep_exactly_the_rows_that_are_about_them(past: Past) -> None:
    last = past.index.height - 9

    def owners(row: dict[str, Any]) -> list[bytes]:
        """Not by name: the walk renames parties."""
        accounts = filter(None, map(row.get, ("account", "from_account", "to_account")))
        return [holder_of(Books(past.index.at(row["height"])), bytes.fromhex(each)) for each in accounts]

    for name in ("movements", "holdings"):
        expected = [
            row for row in read(past, name)
            if 9 <= row["height"] <= last and row["asset"] == asset_text(BOND) and account("alice") in owners(row)
        ]  # fmt: skip
        assert expected
        assert sorted(read(past, name, Selection(9, last, BOND, account("alice"))), key=str) == sorted(
            expected, key=str
        )


def test_all_rules_run_and_find_that_the_books_add_up(walked: Walked, past: Past) -> None:
    about = walked.config.directory, Selection(0, past.index.height)
    rare = "obligations", "program_events", "cross_ledger_legs", "sub_accounts", "penalties", "settlement_queue"
    rare += ("frozen_units",)
    with closing(Session(Limits(seconds=150))) as session:
        found = {rule.name: session.query(*about, rule.sql).count for rule in load_rules()}
        for name in TABLES:
            assert session.query(*about, f"from {name}").count == len(read(past, name))
            assert read(past, name) or name in rare, "the walk may have none of these"
    assert [count for name, count in found.items() if "differ" in name] == [0, 0, 0, 0]
