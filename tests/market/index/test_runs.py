"""The runs of an index give the right answer or report damage, whatever else happens to the file."""

import random
import sqlite3
from contextlib import closing

import pytest

from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.market.history.packed import MAX_IN_BLOCK
from p2pledger.market.index import run_writer
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.index.store import Index
from p2pledger.primitives.responses.history import History
from tests.market.index.contents import rewrite_as_legacy, small_runs

NETWORK, TABLE = b"\7" * 8, 30
ACCOUNTS, STREAM = [bytes([number]) * 32 for number in (1, 2, 3)], b"a" + b"\1" * 32


class Chain:
    """Blocks that change a few hot rows and many others, and have events of any size."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.keys = [self.random.randbytes(32) for _ in range(80)]
        self.states, self.histories = [{}], [History(0, bytes(32), 0, b"", b"", {}, {}, [], b"header")]

    def blocks(self, count):
        draw = self.random
        for _ in range(count):
            height, keys = len(self.states), [*self.keys[:2], *draw.sample(self.keys, draw.randrange(30))]
            rows = {key: draw.randbytes(draw.choice((9, 200))) if draw.random() < 0.8 else None for key in keys}
            rows = {key: row for key, row in rows.items() if row != self.states[-1].get(key)}
            self.states.append({key: row for key, row in (self.states[-1] | rows).items() if row})
            entries = {
                account: [(0, 1, draw.randbytes(draw.choice((5, 1_500)))) for _ in range(draw.randint(1, 3))]
                for account in draw.sample(ACCOUNTS, draw.randrange(3))
            }
            history = History(
                *(height, bytes(32), height, b"", b"", {}, entries),
                *([(TABLE, *row) for row in sorted(rows.items())], b"header"),
                tables=[(TABLE, bytes(32), len(self.states[-1]))],
                executions={STREAM: [(0, height, at) for at in range(draw.choice((1, 260)))]} if height % 3 else {},
            )
            self.histories.append(history)
        return self.histories[-count:]

    def check(self, reader):
        """Read a random period in every way."""
        first = self.random.randint(reader.base, reader.height)
        last = self.random.randint(first, reader.height)
        state, later, period = self.states[first], self.histories[first + 1 :], self.histories[first + 1 : last + 1]
        assert [reader.row(TABLE, key, first) for key in self.keys[:6]] == [state.get(key) for key in self.keys[:6]]
        assert reader.rows(TABLE, first) == sorted(state.items())
        changes = [(each.height, *row[1:]) for each in period for row in each.rows]
        assert list(reader.rows_between(TABLE, first + 1, last)) == changes
        entries = [
            (each.height, account, tuple(own)) for each in period for account, own in sorted(each.entries.items())
        ]
        assert [(*each[:2], tuple(each[2])) for each in reader.entries_between(first + 1, last)] == entries
        found = reader.entries(ACCOUNTS[0], first, MAX_IN_BLOCK, 7)
        own = [entry for each in later for entry in each.entries.get(ACCOUNTS[0], ())]
        assert [entry[1:] for block in found for entry in block.entries] == own[:7]
        streamed = [entry for each in later for entry in each.executions.get(STREAM, ())]
        found = reader.executions(STREAM, first, MAX_IN_BLOCK, 600)
        assert [entry[1:] for block in found for entry in block.entries] == streamed[:600]
        found = reader.streamed_before(STREAM, last + 1, 0)
        backwards = [entry[1:] for at, _, chunk in found if at > first for entry in reversed(chunk)]
        assert backwards[::-1] == [entry for entry in streamed if entry[1] <= last]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_readers_agree_with_the_blocks_across_a_migration_merges_pruning_and_restarts(tmp_path, monkeypatch, seed):
    small_runs(monkeypatch)
    chain = Chain(seed)
    draw = chain.random
    with closing(Index(tmp_path, NETWORK)) as index:
        index.write([chain.histories[0], *chain.blocks(12)])
    rewrite_as_legacy(tmp_path, NETWORK, 5)
    with closing(IndexReader(tmp_path, NETWORK)) as reader:
        for _ in range(4):
            with closing(Index(tmp_path, NETWORK)) as index:
                for _ in range(12):
                    height = reader.height
                    pages = reader.pages(TABLE, height)
                    rows = next(pages, [])
                    index.write(chain.blocks(draw.randint(1, 4)))
                    for _ in range(draw.randrange(8)):
                        index.prune(height - 30)
                    assert rows + [row for page in pages for row in page] == sorted(chain.states[height].items())
                    chain.check(draw.choice((reader, index)))
        assert reader.base > 12


SECOND_PAGE = f"(SELECT run << 32 FROM sorted_runs WHERE space = {TABLE}) + 2"
DAMAGES = {
    "a lost page": f"DELETE FROM pages WHERE page = {SECOND_PAGE}",
    "lost last pages": f"DELETE FROM pages WHERE page - {SECOND_PAGE} BETWEEN 0 AND 1000",
    "a page's end": f"UPDATE pages SET until = NULL WHERE page = {SECOND_PAGE}",
    "a lost fence": "DELETE FROM fences WHERE page = 2",
    "a fence's page": "UPDATE fences SET page = 3 WHERE page = 2",
}


@pytest.fixture(params=DAMAGES)
def damaged(request, tmp_path, monkeypatch):
    """An index whose table has one run, with one version of each row."""
    small_runs(monkeypatch)
    monkeypatch.setattr(run_writer, "_LOG_BYTES", 1)
    draw = random.Random(1)
    rows = sorted((draw.randbytes(32), draw.randbytes(100)) for _ in range(60))
    with closing(Index(tmp_path, NETWORK)) as index:
        index.write([History(0, bytes(32), 0, b"", b"", {}, {}, [(TABLE, *row) for row in rows], b"header")])
        with closing(sqlite3.connect(index.path)) as file, file:
            assert file.execute(DAMAGES[request.param]).rowcount
        yield index, rows


def test_a_damaged_run_gives_no_wrong_rows(damaged):
    index, rows = damaged
    with pytest.raises(DamagedStore):
        assert [(key, index.row(TABLE, key, 0)) for key, _ in rows] == rows
    with pytest.raises(DamagedStore):
        assert index.rows(TABLE, 0) == rows


def test_a_damaged_run_is_not_copied_into_a_base(damaged, monkeypatch):
    """Only DamagedStore makes the index process rebuild the file."""
    index, rows = damaged
    monkeypatch.setattr(run_writer, "_SPARE_VERSIONS", -10_000)
    tables = [(TABLE, bytes(32), len(rows))]
    with pytest.raises(DamagedStore):
        index.write([History(1, bytes(32), 0, b"", b"", {}, {}, [(TABLE, rows[0][0], b"new")], b"header", tables)])
    assert index.height == 0


def test_a_damaged_run_is_not_merged(damaged):
    index, rows = damaged
    try:
        index.write([History(1, bytes(32), 0, b"", b"", {}, {}, [(TABLE, *rows[0])], b"header")])
    except DamagedStore:
        assert index.height == 0
    else:  # A merge needs only the first fence, and writes new ones.
        assert index.rows(TABLE, 1) == rows
