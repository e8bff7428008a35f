"""Reads the sorted runs in which the index keeps packed records (``market/history/packed.py``).

A row of SQLite for each record would cost several microseconds, and a page for each random key. So the records are a
log-structured merge tree inside the file, for each space separately:

    log           the records of each recent write, as they came. Readers keep them in memory
    sorted_runs   the space and the range of heights of each run. Its records are sorted by key and height
    pages         run and number -> compressed records, and the first key of the next page
    fences        run, key and height of a page's first record -> its number
    filters       run -> a Bloom filter of its keys
    directory     a hash of an account or stream -> the runs of POSTINGS that have it

Runs of rows are merged, so that few have to be searched. When most of their versions are superseded, the current rows
are copied into a *base*. A base and the runs up to the next one are a *segment*, and the state at a height needs only
its segment. So the cost of a read does not depend on the age of the ledger, and pruning deletes whole segments. Runs of
events are never merged. ``run_writer.py`` has the rules.

A run never changes, and its number is not used again. A reader that finds one gone looks up the runs that replaced it.
"""

from __future__ import annotations

import zlib
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from hashlib import sha256
from typing import Any, Final, NamedTuple

from p2pledger import core
from p2pledger.market.index.queries import Queries
from p2pledger.primitives.codec import decode_trusted

END: Final = b"\xff" * 256
"""A byte string that sorts after every key."""
NEWEST: Final = 2**63 - 1
"""A height above every real one."""
PAGE_BITS: Final = 32
"""A page's rowid is its run's number shifted left by this many bits, plus its page number."""
MAX_FILTERED_RECORDS: Final = 1 << 20
"""A run with more records is searched without a Bloom filter, so that a reader's memory does not follow the state."""
FILTERED_BYTES: Final = 32
"""A Bloom filter knows this many bytes of each key."""
_MEMORY_PAGE_BYTES: Final = 8_192
_CACHED_PAGES: Final = 384
_MAX_PAGES: Final = 8
"""The most pages that one query fetches."""
_CACHED_SEGMENTS: Final = 3
"""The number of segments cached for each space."""
_COLUMNS: Final = "run, is_base, first, last, size, records"
_BASES: Final = "SELECT last FROM sorted_runs INDEXED BY runs_by_space WHERE space = ?1 AND is_base"
_SEGMENT: Final = f"""
SELECT {_COLUMNS} FROM sorted_runs WHERE space = ?1
    AND last >= coalesce(({_BASES} AND last <= ?2 ORDER BY last DESC), -1)
    AND last <= coalesce(({_BASES} AND last > ?2 ORDER BY last), {NEWEST})
ORDER BY last, is_base
"""
_OVERLAPPING: Final = f"""
SELECT {_COLUMNS} FROM sorted_runs WHERE space = ?1 AND NOT is_base AND first <= ?3 AND last >= ?2
    AND last <= coalesce((SELECT last FROM sorted_runs WHERE space = ?1 AND last >= ?3 ORDER BY last), {NEWEST})
ORDER BY last
"""
_FENCE: Final = """
SELECT key, height, page FROM fences WHERE run = ? AND (key, height) <= (?, ?) ORDER BY key DESC, height DESC LIMIT 1
"""
_LOG: Final = """
SELECT (SELECT value FROM meta WHERE name = 'flushed'), (SELECT coalesce(max(height), -1) FROM blocks),
    first, last, data
FROM (SELECT 1) LEFT JOIN log ON last > ? ORDER BY last
"""
Page = tuple[bytes, bytes]
"""A page of a sorted run: its packed records, and the first key of the next page (``END`` for the last)."""


class Gone(Exception):
    """Raised if a sorted run has been merged or pruned while it was being read. The argument is the run's number."""


def with_checksum(data: bytes, seed: int = 0) -> bytes:
    return zlib.crc32(data, seed).to_bytes(4, "big") + data


def page_seed(row: int, until: bytes | None) -> int:
    """Return the seed of a page's checksum.

    It covers the rowid and the next key, so that a reader notices skipped records.
    """
    return zlib.crc32(row.to_bytes(8, "big") + (until or b""))


def checked(queries: Queries, stored: bytes, seed: int = 0) -> bytes:
    if zlib.crc32(data := stored[4:], seed) != int.from_bytes(stored[:4], "big"):
        raise queries.damaged("a page has a wrong checksum")
    return data


def stream_number(key: bytes) -> int:
    """Return the 64-bit hash under which the table ``directory`` lists the runs of an account or a stream."""
    return int.from_bytes(sha256(key).digest()[:8], "big", signed=True)


class StoredRun:
    """A sorted run in the index file. ``size`` is its uncompressed size in bytes, and ``records`` its record count."""

    def __init__(self, runs: Runs, values: Sequence[int]) -> None:
        self._runs, self._queries = runs, runs.queries
        self.number, self.is_base, self.first, self.last, self.size, self.records = values
        self._bits = None if self.records <= MAX_FILTERED_RECORDS else b""
        self._sought: tuple[tuple[bytes, int], bytes, int] = (END, 0), b"", 0
        """The page that was found last: its fence, the next page's first key, and its number."""

    def may_have(self, key: bytes) -> bool:
        if self._bits is None:
            [bits] = self._row("SELECT bits FROM filters WHERE run = ?", self.number)
            self._bits = checked(self._queries, bits)
        return not self._bits or core.filter_has(self._bits, key)

    def seek(self, key: bytes, height: int) -> int:
        """Return the number of the page with the last record at or before (key, height); 0 if there is none."""
        fence, until, page = self._sought
        if fence <= (key, height) and key < until:  # Most runs have nothing between two ascending keys.
            return page
        first_key, first_height, page = self._row(_FENCE, self.number, key, height)
        [(records, until)] = self.pages(page, 1)  # Fences have no checksum. The caller finds this page in the cache.
        has_first = not page or (core.find_record(records, first_key, first_height) or (-1,))[0] == first_height
        if not has_first or until < min(key, END):
            raise self._queries.damaged(f"the page boundaries of sorted run {self.number} do not match its pages")
        self._sought = (first_key, first_height), until, page
        return int(page)

    def pages(self, first: int, count: int) -> list[Page]:
        row = (self.number << PAGE_BITS) + first
        return self._runs.cached_pages(row) if count == 1 else self._runs.pages(row, count)

    def _row(self, sql: str, *values: Any) -> tuple[Any, ...]:
        if not (found := self._queries.rows(sql, *values)):
            raise Gone(self.number)
        return found[0]


class MemoryRun:
    """Sorted records from the write log, held in memory, with the same interface as ``StoredRun``."""

    def __init__(self, first: int, last: int, records: bytes) -> None:
        self.first, self.last, self.size = first, last, len(records)
        parts = core.split_records(records, _MEMORY_PAGE_BYTES)
        self._fences = [part[:2] for part in parts[1:]]
        self._pages = list(zip([part[2] for part in parts], [*(key for key, _ in self._fences), END], strict=True))

    def may_have(self, key: bytes) -> bool:
        return True

    def seek(self, key: bytes, height: int) -> int:
        return bisect_right(self._fences, (key, height))

    def pages(self, first: int, count: int) -> list[Page]:
        return self._pages[first : first + count]

    def joined(self) -> bytes:
        return b"".join([records for records, _ in self._pages])


Run = StoredRun | MemoryRun


class Selection(NamedTuple):
    """A selection of records by key range, height range, versions and count, as ``core.merge_records`` takes it."""

    start: bytes = b""
    end: bytes = END
    first: int = 0
    last: int = NEWEST
    versions: int = core.ALL_VERSIONS
    limit: int = NEWEST


def merged(parts: Sequence[bytes], versions: int = core.ALL_VERSIONS) -> bytes:
    is_done = len(parts) == 1 and versions == core.ALL_VERSIONS
    return parts[0] if is_done else core.merge_records(parts, *Selection(versions=versions))


def pages_of(run: Run) -> Iterator[bytes]:
    """Yield the records of each page of a run."""
    number, until = 0, b""
    while until != END:
        for records, until in run.pages(number, _MAX_PAGES):  # noqa: B007
            number += 1
            yield records


def selected(runs: Sequence[Run], selection: Selection) -> Iterator[Page]:
    """Yield the selected records of several runs in parts, each with the key at which the next part begins."""
    start, end, *others = selection
    if len(start) >= FILTERED_BYTES and start[:FILTERED_BYTES] == end[:FILTERED_BYTES]:
        runs = [run for run in runs if run.may_have(start)]
    cursors = [_Cursor(run, selection) for run in runs]
    while start < end:
        until = min([end, *[cursor.reach(start) for cursor in cursors]])
        yield core.merge_records([cursor.records for cursor in cursors], start, until, *others), until
        start = until


class _Cursor:
    """A position in one run.

    ``records`` has all selected versions of the keys from the last ``start`` up to, but excluding, ``until``.
    """

    def __init__(self, run: Run, selection: Selection) -> None:
        self._run, self._selection = run, selection
        self.records = self._until = b""
        self._next, self._count = -1, 1

    def reach(self, start: bytes) -> bytes:
        run, selection = self._run, self._selection
        if self._until > start:
            return self._until
        if selection.versions != core.ALL_VERSIONS:  # A search skips the versions of a row that changes often.
            [(self.records, until)] = run.pages(run.seek(start, selection.last), 1)
            self._until = max(until, start + b"\0")
            return self._until
        if self._next < 0:
            self._next = run.seek(start, selection.first)
        parts = [core.merge_records([self.records], *Selection(start))] if self.records else []
        while self._until <= start:
            pages = run.pages(self._next, self._count)
            parts += [records for records, _ in pages]
            self._until = pages[-1][1]
            self._next, self._count = self._next + len(pages), min(2 * self._count, _MAX_PAGES)
        self.records = b"".join(parts)
        return self._until


class Segment(NamedTuple):
    """The sorted runs, oldest first, that hold the states from height ``first`` up to, but excluding, ``end``."""

    first: int
    end: int
    runs: list[StoredRun]


class Runs:
    """A reader's cached view of the index's sorted runs and its write log.

    It is current up to at least the height ``known``. Heights up to ``flushed`` are in the runs, and later ones in the
    log.
    """

    def __init__(self, queries: Queries) -> None:
        self.queries = queries
        self.known = self.flushed = -2
        self.cached_pages = lru_cache(_CACHED_PAGES)(self.pages)
        self._logged: dict[int, list[tuple[int, int, bytes]]] = {}
        self._memory: dict[int, list[MemoryRun]] = {}
        self._segments: dict[int, list[Segment]] = {}
        self._outdated: dict[int, list[Segment]] = {}
        """The cached segments from before the write log was last flushed.

        They are kept to reuse their loaded Bloom filters, since most of their runs still exist.
        """
        self._last_used: dict[int, StoredRun] = {}

    def refresh(self) -> None:
        with self.queries.lock:
            rows = self.queries.rows(_LOG, self.known)
            if rows[0][0] != self.flushed:
                self._logged, self._memory = {}, {}
                self._forget_runs()
            writes = [(first, last, self.parts_in(data)) for _, _, first, last, data in rows if data]
            for first, last, parts in writes:
                for space, records in parts:
                    self._logged.setdefault(space, []).append((first, last, records))
            self.flushed, self.known = rows[0][:2]

    def parts_in(self, logged: bytes) -> Sequence[tuple[int, bytes]]:
        """Decode one row of the write log into (key space, packed records) pairs."""
        parts: Any = decode_trusted(checked(self.queries, logged), what="log of the index")
        return parts  # type: ignore[no-any-return]

    def pages(self, row: int, count: int = 1) -> list[Page]:
        found = self.queries.rows("SELECT data, until FROM pages WHERE page BETWEEN ? AND ?", row, row + count - 1)
        if not found:
            raise Gone(row >> PAGE_BITS)
        return [
            (core.expand_page(checked(self.queries, data, page_seed(at, until))), until or END)
            for at, (data, until) in enumerate(found, row)
        ]

    def stored_segment(self, space: int, height: int) -> Segment:
        loaded = {run.number: run for each in self._outdated.get(space, ()) for run in each.runs}
        runs = [loaded.get(row[0]) or StoredRun(self, row) for row in self.queries.rows(_SEGMENT, space, height)]
        end = runs.pop().last if runs and runs[-1].is_base and runs[-1].last > height else NEWEST
        at = next((at for at, run in enumerate(runs) if run.is_base), None)
        return Segment(-1, end, runs) if at is None else Segment(runs[at].last, end, runs[at:])

    def stored_changes(self, space: int, first: int, last: int) -> list[StoredRun]:
        return [StoredRun(self, row) for row in self.queries.rows(_OVERLAPPING, space, first, last)]

    def of_state(self, space: int, height: int) -> list[Run]:
        """Return the sorted runs that together hold a key space's rows at a height, oldest first."""
        with self.queries.lock:
            if height > self.known:
                self.refresh()
            segments = self._segments.setdefault(space, [])
            segment = next((each for each in segments if each.first <= height < each.end), None)
            if segment is None:
                segment = self.stored_segment(space, height)
                segments[:] = [segment, *segments[: _CACHED_SEGMENTS - 1]]
            runs: list[Run] = [*segment.runs, *(self._in_memory(space) if height > self.flushed else ())]
            return [run for run in runs if run.first <= height]

    def of_changes(self, space: int, first: int, last: int) -> list[Run]:
        """Return the runs with the records of a range of heights, oldest first."""
        with self.queries.lock:
            if last > self.known:
                self.refresh()
            if (run := self._last_used.get(space)) and run.first <= first and last <= run.last:
                return [run]
            stored = self.stored_changes(space, first, last) if first <= self.flushed else []
            if stored:
                self._last_used[space] = stored[-1]
            logged = self._in_memory(space) if last > self.flushed else []
            return [*stored, *(run for run in logged if run.first <= last and run.last >= first)]

    def of_all(self, space: int) -> list[Run]:
        with self.queries.lock:
            self.refresh()
            stored = self.queries.rows(f"SELECT {_COLUMNS} FROM sorted_runs WHERE space = ?", space)
            return [*(StoredRun(self, row) for row in stored), *self._in_memory(space)]

    def ranges(self, space: int, first: int, last: int) -> Iterator[tuple[int, int]]:
        """Split a range of heights where a key space's sorted runs end, and yield (first, last) of each part."""
        sql = "SELECT last FROM sorted_runs WHERE space = ? AND last >= ? AND last < ? ORDER BY last LIMIT 1"
        while first <= last:
            found = self.queries.rows(sql, space, first, last) if first < last else []
            end = found[0][0] if found else last
            yield first, end
            first = end + 1

    def select(self, runs: Callable[[], Sequence[Run]], selection: Selection) -> Iterator[bytes]:
        """Yield the selected records in parts. If a run is merged or pruned meanwhile, call ``runs`` again."""
        missed: set[object] = set()
        while True:
            try:
                start = selection.start
                for records, start in selected(runs(), selection):  # noqa: B007
                    if records:
                        yield records
                return
            except Gone as gone:
                self._recover(gone, missed)
                selection = selection._replace(start=start)

    def attempt[T](self, read: Callable[[], T]) -> T:
        """Return the result of ``read``, and retry it whenever a run that it uses has been merged or pruned."""
        missed: set[object] = set()
        while True:
            try:
                return read()
            except Gone as gone:
                self._recover(gone, missed)

    def _recover(self, gone: Gone, missed: set[object]) -> None:
        if gone.args in missed:
            raise self.queries.damaged(f"sorted run {gone} of the index is missing a page") from None
        missed.add(gone.args)
        with self.queries.lock:
            self._forget_runs()
            self.refresh()

    def _forget_runs(self) -> None:
        self._outdated |= self._segments
        self._segments, self._last_used = {}, {}

    def _in_memory(self, space: int) -> list[MemoryRun]:
        """Return the unflushed records of a key space as sorted in-memory runs, adding any new writes.

        Runs are merged so that each is more than twice as large as the next.
        """
        runs = self._memory.setdefault(space, [])
        if writes := self._logged.pop(space, None):
            first, parts = writes[0][0], [records for _, _, records in writes]
            size = sum(map(len, parts))
            while runs and runs[-1].size <= 2 * size:
                run = runs.pop()
                first, size = run.first, size + run.size
                parts.append(run.joined())
            runs.append(MemoryRun(first, writes[-1][1], merged(parts)))
        return runs
