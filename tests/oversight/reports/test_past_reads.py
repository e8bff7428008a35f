"""Proofs and reports about a past height read a small part of the index, and give what the whole state gives."""

import random
from contextlib import closing

import pytest

from p2pledger import core
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.market.features.settlement.indexes import open_instructions
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.history.subtrees import Top, changed_subtrees
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.index import follower
from p2pledger.market.index.past import Past
from p2pledger.market.index.reader import PastState
from p2pledger.market.index.store import Index
from p2pledger.oversight.reports.period import reading_at
from p2pledger.oversight.reports.trail.trees import Trees
from tests.market.features.netting.house import NET
from tests.market.trading import TODAY, at, dvp
from tests.oversight.data.trading_days import made, trading_days


@pytest.mark.parametrize("table", [Table.INSTRUCTIONS, Table.ACCOUNTS])
def test_the_stored_top_follows_a_table_that_grows_and_shrinks(table: Table) -> None:
    draw, state, stored, keys = random.Random(1), core.empty_state(KEY_WIDTHS), {}, []
    for size in (1, 2, 40, 1_500, 1_501, 300, 290, 1_100, 0):
        changed = [draw.randbytes(32) for _ in range(size - len(keys))] or keys[size:]
        with state.branch() as branch:
            for key in changed:
                branch.put(table, key, b"row") if size > len(keys) else branch.delete(table, key)
            before, state, keys = state, branch.commit(), (keys + changed)[:size]
        subtrees = changed_subtrees(before, state, table, 1, core.changed_records(before, state, table, 1, b""))
        stored.update((key, hashed) for key, _, hashed in core.read_records(subtrees))
        if table is Table.INSTRUCTIONS or size > 1_024:
            top = Top(list(stored.items()))
            assert top.root == state.table_root(table)
            for key in (*keys[:20], *(draw.randbytes(32) for _ in range(20))) if size else ():
                (first, _, path), proof = top.descend(key), state.prove(table, key)
                assert (first, path) == (proof.leaf[0][:1], [step for step in proof.path if step[0] < 8])


@pytest.mark.slow
def test_a_past_height_is_read_in_part(tmp_path, monkeypatch) -> None:
    written, write = [], Index.write
    monkeypatch.setattr(follower, "_MIN_ITEMS", 1)
    monkeypatch.setattr(Index, "write", lambda self, *given: (written.append(given[0]), write(self, *given)))
    with trading_days(tmp_path / "node") as days:
        versions, block = {}, days.block
        days.block = lambda *values: (block(*values), versions.update({days.world.height: days.world.version}))
        trades = [made(0, f"N{number}", dvp(quantity=1, price=1), calendar=NET) for number in range(1_500)]
        days.block(at(TODAY, 8), *((trades[first : first + 100], "sse") for first in range(0, 1_500, 100)))
        days.play(2)
    state_rows = max(sum(map(version.count, KEY_WIDTHS)) for version in versions.values())
    assert all(sum(len(each.rows) for each in histories[:-1]) < state_rows / 2 for histories in written)
    assert sum(len(each.rows) for histories in written for each in histories) > state_rows
    with closing(Past.beside(days.directory)) as past:
        first, last, scanned, prefixes = min(versions), max(versions), [], []
        pages, scan = past.index.pages, PastState.scan
        monkeypatch.setattr(past.index, "pages", lambda *values: (prefixes.append(values[2]), pages(*values))[1])
        monkeypatch.setattr(PastState, "scan", lambda self, *a, **k: (scanned.append(a[0]), scan(self, *a, **k))[1])
        trees, ways = Trees(past.index, first - 1, last), set()
        for height, version in versions.items():
            for table, key in ((Table.INSTRUCTIONS, trades[0].id), (Table.LEGS, trades[1].id + b"none")):
                assert trees.prove(height, table, key) == proofs.prove(version, table, key)
            read = reading_at(past, height, past.reader())
            rows = [(key, InstructionRow.decode(row)) for key, row in version.scan(Table.INSTRUCTIONS, limit=10_000)]
            scanned.clear()
            assert list(open_instructions(read)) == [
                (key, row) for key, row in rows if row.is_open and row.is_principal
            ]
            if not read.has_indexes:
                ways.add((Table.INSTRUCTIONS in scanned, any(row.due_kind == DueKind.CYCLE for _, row in rows)))
        assert ways >= {(False, False), (True, True)}
        assert set(prefixes) == {trades[0].id[:1], core.trade_records.generation_of(1)}  # A record holds the legs.
        assert len(prefixes) == 6, "one subtree of the rows, pointers and stored rows, for each table"
