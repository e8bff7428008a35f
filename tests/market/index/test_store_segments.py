"""An index under constant turnover: its cost does not grow with its age, it can be pruned, and format 2 opens whole."""

import random
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from p2pledger.market.index.reader import INDEX_FILE, RECENT, IndexReader
from p2pledger.market.index.store import Index
from p2pledger.primitives.responses.history import VIEW_INDEX_KINDS, VIEW_INDEX_TABLE, History
from p2pledger.primitives.responses.storage import Pruned

NETWORK, ACCOUNT, TABLE = b"\7" * 8, b"\1" * 32, 30
PAGE = bytes([VIEW_INDEX_KINDS[0]]).ljust(81, b"\0")
NEW_ROWS, LIFETIME = 100, 3


class Turnover:
    """Each block, an hour after the last, adds rows, changes those of the block before, and deletes older ones."""

    def __init__(self) -> None:
        self.random, self.states, self.added = random.Random(1), [{}], [[]] * LIFETIME
        self.histories = [History(0, bytes(32), 0, b"", b"", {}, {}, [], b"header")]

    def blocks(self, count: int) -> list[History]:
        for _ in range(count):
            height, keys = len(self.states), [self.random.randbytes(32) for _ in range(NEW_ROWS)]
            changes = dict.fromkeys([*keys, *self.added[-1]], b"%d" % height) | dict.fromkeys(self.added[-LIFETIME])
            self.added.append(keys)
            self.states.append({key: row for key, row in (self.states[-1] | changes).items() if row})
            rows = [*((TABLE, *row) for row in sorted(changes.items())), (VIEW_INDEX_TABLE, PAGE, b"%d" % height * 900)]
            tables = (TABLE, bytes(32), len(self.states[-1])), (VIEW_INDEX_TABLE, bytes(32), 1)
            block = (
                height,
                bytes(32),
                height * 3_600_000,
                keys[0],
                bytes(4),
                {},
                {ACCOUNT: [(1, 0, b"x" * height * 20)]},
            )
            self.histories.append(History(*block, rows, b"header", tables, [(key[:8], 5) for key in keys[1:]]))
        return self.histories[-count:]


@pytest.fixture
def made(tmp_path: Path):
    turnover = Turnover()
    with closing(Index(tmp_path, NETWORK)) as index:
        index.write(turnover.histories)
        for _ in range(12):
            index.write(turnover.blocks(7))
        yield turnover, index


def asked(index: IndexReader, sql: str) -> int:
    with closing(sqlite3.connect(index.path)) as file:
        return file.execute(sql).fetchone()[0]


def check(turnover: Turnover, index: IndexReader, first: int = 0) -> None:
    last = index.height
    for height in range(first, last + 1):
        rows = sorted(turnover.states[height].items())
        assert index.at(height).scan(TABLE) == [row for page in index.pages(TABLE, height) for row in page] == rows
    changes = [(each.height, *row[1:]) for each in turnover.histories[first + 1 :] for row in each.rows[:-1]]
    assert list(index.rows_between(TABLE, first + 1, last)) == changes
    assert [height for height, _, _ in index.entries_between(first + 1, last)] == list(range(first + 1, last + 1))
    for height in range(first + 1, last - LIFETIME):
        key = turnover.added[height + LIFETIME - 1][1]
        assert [at for at, _ in index.versions(TABLE, {key})[key]] == [height, height + 1, height + LIFETIME]


@pytest.mark.slow
def test_segments_give_every_state_and_bound_what_a_scan_passes(made) -> None:
    turnover, index = made
    check(turnover, index)
    assert asked(index, f"SELECT count(*) FROM segments WHERE tbl = {TABLE}") > 3
    largest = asked(index, "SELECT max(size) FROM (SELECT count(*) AS size FROM rows GROUP BY tbl)")
    assert largest < 6 * NEW_ROWS * LIFETIME + 4_096 + 1
    for height in (1, 50, 84):
        mark = turnover.added[height + LIFETIME - 1][1][:8]
        assert index.marks(mark) == [(mark, height, 5)]


def test_the_indexes_of_views_are_whole_or_absent(made) -> None:
    _, index = made
    assert index.at(84).get(VIEW_INDEX_TABLE, PAGE) == b"84" * 900
    assert index.at(84).scan(VIEW_INDEX_TABLE, PAGE[:1]) == [(PAGE, b"84" * 900)]
    assert (index.at(83).get(VIEW_INDEX_TABLE, PAGE), index.at(83).scan(VIEW_INDEX_TABLE, PAGE[:1])) == (None, [])


def test_old_indexes_of_views_are_deleted_and_no_reader_takes_them_for_empty(made, monkeypatch) -> None:
    turnover, index = made
    past = index.at(84)
    assert past.get(VIEW_INDEX_TABLE, PAGE)
    monkeypatch.setattr("p2pledger.market.index.store._SPARE_VERSIONS", 0)
    for _ in range(12):
        index.write(turnover.blocks(1))
    assert asked(index, f"SELECT count(*) FROM segments WHERE tbl = {RECENT}") <= 2
    with pytest.raises(Pruned):
        past.scan(VIEW_INDEX_TABLE, PAGE[:1])
    assert (index.at(84).get(VIEW_INDEX_TABLE, PAGE), index.at(96).get(VIEW_INDEX_TABLE, PAGE)) == (None, b"96" * 900)


def test_pruning_keeps_the_rest_and_its_pages_are_used_again(made) -> None:
    turnover, index = made
    with closing(IndexReader(index.path.parent, NETWORK)) as reader:
        past, key, pages = reader.at(10), next(iter(turnover.states[10])), asked(index, "PRAGMA page_count")
        assert past.get(TABLE, key)
        while index.prune(70):
            for read in (lambda: past.get(TABLE, key), lambda: past.scan(TABLE), lambda: reader.receipts(10)):
                with pytest.raises(Pruned):
                    read()
        assert (reader.base, reader.is_pruned) == (70, True)
        check(turnover, reader, 70)
        assert [line and line.height for line in reader.outcomes([each.ids for each in turnover.histories[5::70]])] == [
            None,
            75,
        ]
        assert reader.marks(turnover.added[5][1][:8]) == []
    index.write(turnover.blocks(20))
    assert asked(index, "PRAGMA page_count") == pages
    index.shrink()
    assert asked(index, "PRAGMA page_count") < pages * 0.8


def test_format_2_is_read_as_it_is_and_migrated_in_place(tmp_path: Path) -> None:
    turnover = Turnover()
    with closing(Index(tmp_path, NETWORK)) as index:
        index.write([turnover.histories[0], *turnover.blocks(9)])
    with closing(sqlite3.connect(tmp_path / INDEX_FILE)) as file:
        file.executescript(
            "DROP TABLE segments; DROP TABLE headers; DROP TABLE gathered; DROP INDEX entries_by_height;"
            "DROP TABLE executions;"
            "ALTER TABLE entries DROP COLUMN causes; DELETE FROM rows WHERE tbl >= 64; PRAGMA user_version = 2"
        )
    with closing(IndexReader(tmp_path, NETWORK)) as reader:
        check(turnover, reader)
        with closing(Index(tmp_path, NETWORK)) as index:
            assert (index.height, index.notes) == (9, [])
            index.write(turnover.blocks(25))
        check(turnover, reader)
        assert reader.marked_from == 10
