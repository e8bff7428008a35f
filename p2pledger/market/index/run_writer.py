"""Writes, merges and prunes the runs of the index (``runs.py``), within the caller's transaction.

A small write adds one row to the log. A full log is *flushed*: each space gets a new run, which takes in those older
runs that are small beside it. A record is thus copied about once for each factor of eight in the size of its table.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final

from p2pledger import core
from p2pledger.market.history.packed import JOURNAL, POSTINGS
from p2pledger.market.index.queries import Queries
from p2pledger.market.index.runs import (
    MAX_FILTERED_RECORDS,
    NEWEST,
    PAGE_BITS,
    Gone,
    MemoryRun,
    Run,
    Runs,
    Selection,
    merged,
    page_seed,
    selected,
    stream_number,
    with_checksum,
)
from p2pledger.primitives.codec import encode_trusted

TABLES: Final = """
CREATE TABLE log (last INTEGER PRIMARY KEY, first INTEGER NOT NULL, data BLOB NOT NULL);
CREATE TABLE sorted_runs (
    run INTEGER PRIMARY KEY AUTOINCREMENT, space INTEGER NOT NULL, is_base INTEGER NOT NULL,
    first INTEGER NOT NULL, last INTEGER NOT NULL, size INTEGER NOT NULL, records INTEGER NOT NULL);
CREATE INDEX runs_by_space ON sorted_runs (space, last);
CREATE INDEX bases ON sorted_runs (last) WHERE is_base;
CREATE TABLE filters (run INTEGER PRIMARY KEY, bits BLOB NOT NULL);
CREATE TABLE pages (page INTEGER PRIMARY KEY, until BLOB, data BLOB NOT NULL);
CREATE TABLE fences (
    run INTEGER NOT NULL, key BLOB NOT NULL, height INTEGER NOT NULL, page INTEGER NOT NULL,
    PRIMARY KEY (run, key, height)) WITHOUT ROWID;
CREATE TABLE directory (
    stream INTEGER NOT NULL, last INTEGER NOT NULL, first INTEGER NOT NULL, PRIMARY KEY (stream, last)) WITHOUT ROWID
"""
_LOG_BYTES: Final = 1 << 20
_LOG_WRITES: Final = 256
"""The write log is flushed to sorted runs after this many writes, or when it reaches ``_LOG_BYTES``."""
_PAGE_BYTES: Final = 12_140
"""The target size in bytes of a compressed page of records.

With its key and checksum, such a page fills three SQLite pages. Larger ones compress better, but are slower to read.
"""
_COMPRESSED_AT_ONCE: Final = 1 << 19
_SMALL_RUN_BYTES: Final = 16_384
_NEWER_RUNS: Final = 7
"""The size ratio that triggers a merge of sorted runs.

A run is merged if it is small, or once the newer runs together are this many times its size.
"""
_VERSIONS_PER_ROW: Final = 5
_SPARE_VERSIONS: Final = 4_096
"""The number of row versions that a segment may hold beyond ``_VERSIONS_PER_ROW`` for each current row.

Above that, the current rows are copied to begin a new segment.
"""
_FILTER_BITS: Final = 10
"""The size of a sorted run's Bloom filter, in bits per record."""
_PRUNED_PAGES: Final = 500
"""The maximum number of pages that one step of pruning deletes."""
DISCARDED: Final = -1
"""The placeholder key space of a sorted run that has been discarded, and whose pages are being deleted."""
_EMPTY_PAGE: Final = bytes(5)


class RunWriter:
    """Writes the index's sorted runs. It caches the write log, so make a new instance after a rollback."""

    def __init__(self, queries: Queries) -> None:
        self._queries, self._write, self._runs = queries, queries.connection, Runs(queries)
        self._counts: dict[int, int] = {}
        self._heights: list[tuple[int, int]] = []
        self._logged: defaultdict[int, list[bytes]] = defaultdict(list)
        self._size = 0
        for first, last, data in queries.rows("SELECT first, last, data FROM log ORDER BY last"):
            self._note(first, last, self._runs.parts_in(data))

    def append(self, first: int, last: int, parts: Sequence[tuple[int, bytes]], counts: Mapping[int, int]) -> bool:
        """Append the records of heights ``first`` to ``last`` to the write log; return whether it was flushed.

        ``counts`` maps a key space to its current number of rows, for each space whose count may have changed.
        """
        self._note(first, last, parts)
        self._counts.update(counts)
        if is_full := self._size >= _LOG_BYTES or len(self._heights) >= _LOG_WRITES:
            self.flush()
        else:
            self._write.execute("INSERT INTO log VALUES (?, ?, ?)", (last, first, with_checksum(encode_trusted(parts))))
        return is_full

    def _note(self, first: int, last: int, parts: Iterable[tuple[int, bytes]]) -> None:
        self._heights.append((first, last))
        for space, records in parts:
            self._logged[space].append(records)
            self._size += len(records)

    def flush(self) -> None:
        if not self._heights:
            return
        first, last = self._heights[0][0], self._heights[-1][1]
        self._write.execute("DELETE FROM log")
        for space in sorted(self._logged):
            records = merged(self._logged.pop(space))
            if space not in (POSTINGS, JOURNAL):
                self._add_rows(space, first, last, records)
            else:
                self.write_run(space, first, last, [records])
            if space == POSTINGS:
                rows = [(stream, last, first) for stream in _streams_in([records])]
                self._write.executemany("INSERT INTO directory VALUES (?, ?, ?)", rows)
        self._write.execute("UPDATE meta SET value = ? WHERE name = 'flushed'", (last,))
        self._heights, self._size = [], 0
        self._runs.cached_pages.cache_clear()

    def _add_rows(self, space: int, first: int, last: int, records: bytes) -> None:
        stored, count = self._runs.stored_segment(space, NEWEST).runs, core.count_records(records)
        rows = self._counts.get(space, NEWEST)
        if count + sum(run.records for run in stored) > _VERSIONS_PER_ROW * rows + _SPARE_VERSIONS:
            self.write_run(space, first, last, [records], count)
            current = self._records_of([*stored, MemoryRun(first, last, records)], core.CURRENT_ROWS)
            self.write_run(space, last, last, current, rows, is_base=True)
            return
        newer, start = len(records), len(stored)
        for at, run in reversed(list(enumerate(stored))):
            if not run.is_base and run.size <= max(newer // _NEWER_RUNS, _SMALL_RUN_BYTES):
                start = at
            newer += run.size
        old = stored[start:]
        parts = self._records_of([*old, MemoryRun(first, last, records)]) if old else [records]
        self.write_run(space, old[0].first if old else first, last, parts, count + sum(run.records for run in old))
        for run in old:
            self._delete(run.number, 1 << PAGE_BITS)

    def _records_of(self, runs: Sequence[Run], versions: int = core.ALL_VERSIONS) -> Iterator[bytes]:
        try:
            yield from (records for records, _ in selected(runs, Selection(versions=versions)))
        except Gone as gone:  # Nobody else deletes runs.
            raise self._queries.damaged(f"sorted run {gone} of the index is missing a page") from None

    def write_run(
        self, space: int, first: int, last: int, parts: Iterable[bytes], keys: int = 0, *, is_base: bool = False
    ) -> int:
        """Write a run from the sorted records in ``parts``, and return its number.

        Its Bloom filter is sized for ``keys`` keys, and omitted if that is 0 or above ``MAX_FILTERED_RECORDS``.
        """
        write, bits = self._write, bytearray(8 * -(-keys * _FILTER_BITS // 64) if keys <= MAX_FILTERED_RECORDS else 0)
        sql = "INSERT INTO sorted_runs VALUES (NULL, ?, ?, ?, ?, 0, 0)"
        run = write.execute(sql, (space, is_base, first, last)).lastrowid or 0
        size = count = number = 0

        def counted() -> Iterator[bytes]:
            nonlocal size, count
            for records in parts:
                size, count = size + len(records), count + core.count_records(records)
                if bits:
                    core.filter_add(bits, records)
                yield records

        for pages in _compressed(counted()):
            fences, rows = [], []
            for key, height, until, page in pages:
                fences.append((run, key, height, number) if number else (run, b"", 0, 0))
                row = (run << PAGE_BITS) + number
                rows.append((row, until, with_checksum(page, page_seed(row, until))))
                number += 1
            write.executemany("INSERT INTO fences VALUES (?, ?, ?, ?)", fences)
            write.executemany("INSERT INTO pages VALUES (?, ?, ?)", rows)
        write.execute("INSERT INTO filters VALUES (?, ?)", (run, with_checksum(bytes(bits))))
        write.execute("UPDATE sorted_runs SET size = ?, records = ? WHERE run = ?", (size, count, run))
        return run

    # --- pruning ------------------------------------------------------------------------------------------------------

    def discard_before(self, space: int, base: int) -> int:
        """Mark for deletion the sorted runs of a key space that precede its full copy at height ``base``.

        Return the number of runs marked.
        """
        sql = "UPDATE sorted_runs SET space = ?1, is_base = 0 WHERE space = ?2 AND last <= ?3 AND last + is_base <= ?3"
        return self._write.execute(sql, (DISCARDED, space, base)).rowcount

    def delete_discarded(self) -> bool:
        """Delete a bounded number of pages of a discarded run, and return whether there was one."""
        found = self._queries.rows("SELECT run FROM sorted_runs WHERE space = ? LIMIT 1", DISCARDED)
        if found:
            self._delete(found[0][0], _PRUNED_PAGES)
        return bool(found)

    def prune(self, base: int) -> bool:
        """Take one bounded step of deleting runs that no height from ``base`` on needs.

        Return whether there was work.
        """
        if self.delete_discarded():
            return True
        for space in (POSTINGS, JOURNAL):
            sql = "SELECT run, first, last FROM sorted_runs WHERE space = ? AND last < ? ORDER BY last LIMIT 1"
            for run, first, last in self._queries.rows(sql, space, base):
                if space == POSTINGS:
                    parts = self._records_of(self._runs.stored_changes(space, first, last), core.NEWEST_VERSIONS)
                    rows = [(stream, last) for stream in _streams_in(parts)]
                    self._write.executemany("DELETE FROM directory WHERE stream = ? AND last = ?", rows)
                self._write.execute("UPDATE sorted_runs SET space = ? WHERE run = ?", (DISCARDED, run))
                return True
        sql = "SELECT space, max(last) FROM sorted_runs INDEXED BY bases WHERE is_base AND last <= ? GROUP BY space"
        return any(self.discard_before(*each) for each in self._queries.rows(sql, base))

    def _delete(self, run: int, max_pages: int) -> None:
        """Delete up to ``max_pages`` pages from the end of a run, and the run itself once it is empty."""
        write, start, end = self._write, run << PAGE_BITS, (run + 1 << PAGE_BITS) - 1
        [(last,)] = self._queries.rows("SELECT max(page) FROM pages WHERE page BETWEEN ? AND ?", start, end)
        kept = max(start, (last or start) + 1 - max_pages)
        write.execute("DELETE FROM pages WHERE page BETWEEN ? AND ?", (kept, end))
        if kept == start:
            for table in ("fences", "filters", "sorted_runs"):
                write.execute(f"DELETE FROM {table} WHERE run = ?", (run,))


def _streams_in(parts: Iterable[bytes]) -> list[int]:
    keys = (key for records in parts for key, _, _ in core.read_records(merged([records], core.NEWEST_VERSIONS)))
    return sorted(set(map(stream_number, keys)))


def _compressed(parts: Iterable[bytes]) -> Iterator[list[tuple[bytes, int, bytes | None, bytes]]]:
    """Compress sorted records into pages, and yield the pages in groups. There is always at least one page.

    Each page is (first key, first height, next page's first key or None, compressed bytes).
    """
    waiting, size = [], 0
    for records in parts:
        waiting.append(records)
        if (size := size + len(records)) >= _COMPRESSED_AT_ONCE:
            pages = core.compress_pages(data := b"".join(waiting), _PAGE_BYTES)
            waiting, size = [data[pages[-1][2] :]], 0  # The last page is not full yet.
            yield [(*page[:2], after[0], page[3]) for page, after in pairwise(pages)]
    pages = core.compress_pages(b"".join(waiting), _PAGE_BYTES) or [(b"", 0, 0, _EMPTY_PAGE)]
    keys = [*(page[0] for page in pages[1:]), None]
    yield [(*page[:2], until, page[3]) for page, until in zip(pages, keys, strict=True)]
