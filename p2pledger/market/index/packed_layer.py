"""Reads rows, account entries and streams from the index's sorted runs of packed records (``runs.py``)."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from heapq import merge
from itertools import chain, groupby
from operator import itemgetter
from typing import Any, Final

from p2pledger import core
from p2pledger.market.history.packed import (
    JOURNAL,
    OF_ACCOUNT,
    OF_STREAM,
    PIECE_BYTES,
    PIECE_KEY,
    POSTINGS,
    cause_in,
    decode_events,
    event_at,
    offsets_in,
    status_events_in,
)
from p2pledger.market.index.layer import BEHIND_ALL, CHUNK_ENTRIES, Chunk, Listed, Version, with_cause
from p2pledger.market.index.queries import Queries
from p2pledger.market.index.runs import (
    END,
    FILTERED_BYTES,
    NEWEST,
    Run,
    Runs,
    Selection,
    pages_of,
    selected,
    stream_number,
)

_SORTED_IN_MEMORY: Final = 100_000
"""The most records that are sorted in memory. More are sorted on disk."""
_WINDOW_BYTES: Final = 32_768
"""The size of one read from a block's event journal. Events that begin within this window are read together."""
_EVENT_BYTES: Final = 400
"""The assumed maximum size of an encoded event, in bytes, for sizing reads. A longer one needs a second read."""
_DIRECTORY_PAGE: Final = 32
_SPARSE_KEYS: Final = 24
"""With fewer keys than this on a page, a search for each is faster than decoding the records between them."""
_WHOLE: Final = Selection()[2:]
"""The fields of a selection after its range of keys, for all versions."""


class PackedLayer:
    def __init__(self, queries: Queries) -> None:
        self._queries, self._runs = queries, Runs(queries)

    # --- rows ---------------------------------------------------------------------------------------------------------

    def row(self, table: int, key: bytes, height: int) -> tuple[int, bytes | None] | None:
        return self._runs.attempt(partial(self._row, table, key, height)) if height >= 0 else None

    def _row(self, table: int, key: bytes, height: int) -> tuple[int, bytes | None] | None:
        for run in reversed(self._runs.of_state(table, height)):
            if run.may_have(key) and (
                found := core.find_record(run.pages(run.seek(key, height), 1)[0][0], key, height)
            ):
                return found
        return None

    def rows_at(self, table: int, keys: Sequence[bytes], height: int) -> dict[bytes, bytes | None]:
        return self._runs.attempt(partial(self._rows_at, table, keys, height)) if height >= 0 else {}

    def _rows_at(self, table: int, keys: Sequence[bytes], height: int) -> dict[bytes, bytes | None]:
        """Like ``_row`` for sorted keys. Neighbours share the search for their page."""
        rows: dict[bytes, bytes | None] = {}
        for run in reversed(self._runs.of_state(table, height)):
            records = until = b""
            for key in filter(run.may_have, keys):
                if key >= until:
                    [(records, until)] = run.pages(run.seek(key, height), 1)
                if found := core.find_record(records, key, height):
                    rows[key] = found[1]
            keys = [key for key in keys if key not in rows]
        return rows

    def rows_beginning(self, table: int, prefixes: Sequence[bytes], height: int) -> dict[bytes, bytes | None]:
        def read() -> dict[bytes, bytes | None]:
            runs = self._runs.of_state(table, height)
            found = [version for run in runs for version in _versions_beginning(run, prefixes)]
            return {key: row for key, since, row in sorted(found, key=itemgetter(1)) if since <= height}

        return self._runs.attempt(read) if height >= 0 else {}

    def rows(self, table: int, height: int, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        found: list[tuple[bytes, bytes]] = []
        for page in self._current(table, height, start, end, limit):
            found += page
            if len(found) >= limit:
                break
        return found[:limit]

    def pages(self, table: int, height: int, prefix: bytes) -> Iterator[list[tuple[bytes, bytes]]]:
        return self._current(table, height, prefix, prefix + BEHIND_ALL, NEWEST)

    def _current(self, table: int, height: int, start: bytes, end: bytes, limit: int) -> Iterator[list[Any]]:
        if height >= 0 and limit > 0:
            selection = Selection(start, end, 0, height, core.CURRENT_ROWS, limit)
            for records in self._runs.select(partial(self._runs.of_state, table, height), selection):
                yield [(key, row) for key, _, row in core.read_records(records)]

    def versions(self, table: int, keys: Sequence[bytes]) -> list[Version]:
        return self._runs.attempt(partial(self._versions, table, keys))

    def _versions(self, table: int, keys: Sequence[bytes]) -> list[Version]:
        """Return the versions of these keys, reading each page only once."""
        found: list[Version] = []
        for run in self._runs.of_all(table):
            at = 0
            while (at := next((at for at in range(at, len(keys)) if run.may_have(keys[at])), len(keys))) < len(keys):
                records, until = next(selected([run], Selection(keys[at], END)))
                start, at = at, bisect_left(keys, until, at)
                wanted = keys[start:at]
                is_sparse = len(wanted) < _SPARSE_KEYS
                for low, high in zip(wanted, wanted, strict=True) if is_sparse else [(wanted[0], wanted[-1])]:
                    found += core.read_records(core.merge_records([records], *Selection(low, high + b"\0")))
        return found

    def changes_of(self, table: int, prefixes: Sequence[bytes], first: int, last: int) -> set[tuple[int, bytes]]:
        def read() -> set[tuple[int, bytes]]:
            return {
                (height, key)
                for run in self._runs.of_changes(table, first, last)
                for prefix in filter(run.may_have, prefixes)
                for records, _ in selected([run], Selection(prefix, prefix + BEHIND_ALL, first, last))
                for key, height, _ in core.read_records(records)
            }

        return self._runs.attempt(read)

    def keys_naming(self, table: int, first: int, last: int, names: Sequence[bytes]) -> set[bytes]:
        def read() -> set[bytes]:
            runs = *self._runs.of_state(table, first), *self._runs.of_changes(table, first + 1, last)
            return {
                key
                for run in {(run.first, run.last, run.size): run for run in runs}.values()
                for records in pages_of(run)
                if (present := [name for name in names if name in records])
                for key, _, row in core.read_records(records)
                if any(name in key or name in (row or b"") for name in present)
            }

        return self._runs.attempt(read)

    def changes(
        self, table: int, first: int, last: int, prefix: bytes, *, only_deletions: bool = False
    ) -> Iterator[tuple[int, bytes, bytes | None]]:
        for heights in self._runs.ranges(table, max(first, 0), last):
            pages = self._records(table, prefix, prefix + BEHIND_ALL, *heights)
            if only_deletions:
                pages = ([record for record in page if record[2] is None] for page in pages)
            found: list[Version] = []
            for page in pages:
                found += page
                if len(found) > _SORTED_IN_MEMORY and heights[0] < heights[1]:
                    yield from self._queries.by_height(chain([found], pages))
                    break
            else:
                yield from [(height, key, row) for key, height, row in sorted(found, key=itemgetter(1))]

    def _records(self, space: int, start: bytes, end: bytes, first: int, last: int) -> Iterator[list[Any]]:
        runs = partial(self._runs.of_changes, space, first, last)
        return map(core.read_records, self._runs.select(runs, Selection(start, end, first, last)))

    # --- events -------------------------------------------------------------------------------------------------------

    def entries(self, account: bytes, first: int, last: int, *, explained: bool) -> Iterator[Listed]:
        for height, postings in self.postings(OF_ACCOUNT + account, first, last):
            read = partial(self._entries, _Journal(self, height), account, offsets_in(postings), explained)
            yield Listed(height, len(postings) // 4, read)

    @staticmethod
    def _entries(journal: _Journal, account: bytes, offsets: Sequence[int], explained: bool, some: slice) -> list[Any]:
        events = journal.events(offsets[some])
        if not explained:
            return [event[0] for event in events]
        return [
            with_cause(account, each[0], cause_in(each, account)) if each[0][1] == 0 else each[0] for each in events
        ]

    def entries_between(
        self, first: int, last: int, accounts: Collection[bytes] | None, *, explained: bool
    ) -> Iterator[tuple[int, bytes, Sequence[Any]]]:
        found: Iterator[tuple[int, bytes, Any]]
        if accounts is None:
            found = self.changes(POSTINGS, first, last, OF_ACCOUNT)
        else:
            found = merge(*(self._keyed_postings(OF_ACCOUNT + account, first, last) for account in set(accounts)))
        for height, own in groupby(found, itemgetter(0)):
            read = partial(self._entries, _Journal(self, height, is_whole=accounts is None))
            for _, key, postings in own:
                yield height, key[1:], tuple(read(key[1:], offsets_in(postings or b""), explained, slice(None)))

    def posted(self, keys: Collection[bytes], first: int, last: int, is_backwards: bool) -> Iterator[Listed]:
        streams = (self.postings(key, first, last, is_backwards=is_backwards) for key in keys)
        for height, found in groupby(merge(*streams, key=itemgetter(0), reverse=is_backwards), itemgetter(0)):
            offsets = sorted(set(offsets_in(b"".join([postings for _, postings in found]))))
            yield Listed(height, len(offsets), partial(self._entries, _Journal(self, height), b"", offsets, False))

    def status_events(self, first: int, last: int) -> Iterator[tuple[int, Sequence[Any]]]:
        pages = self._records(JOURNAL, PIECE_KEY.pack(first, 0), PIECE_KEY.pack(last + 1, 0), first, last)
        for height, pieces in groupby(chain.from_iterable(pages), itemgetter(1)):
            for entry in status_events_in(b"".join([piece for _, _, piece in pieces])):
                yield height, entry

    def chunks_after(self, stream: bytes, height: int, place: int) -> Iterator[Chunk]:
        for at, postings in self.postings(OF_STREAM + stream, height, NEWEST):
            journal, offsets = _Journal(self, at), offsets_in(postings)
            for start in range(0 if at > height else place - place % CHUNK_ENTRIES, len(offsets), CHUNK_ENTRIES):
                yield journal.chunk(offsets, start)

    def chunks_before(self, stream: bytes, height: int, place: int, base: int) -> Iterator[Chunk]:
        for at, postings in self.postings(OF_STREAM + stream, base, height, is_backwards=True):
            journal, offsets = _Journal(self, at), offsets_in(postings)
            for start in reversed(range(0, len(offsets) if at < height else min(place, len(offsets)), CHUNK_ENTRIES)):
                yield journal.chunk(offsets, start)

    def streamed_at(self, prefix: bytes, height: int) -> list[Any]:
        found = self.changes(POSTINGS, height, height, OF_STREAM + prefix)
        offsets = offsets_in(b"".join([postings or b"" for _, _, postings in found]))
        return [event[0] for event in _Journal(self, height).events(offsets)]

    def stream_sizes(self, prefix: bytes, first: int, last: int) -> Iterator[tuple[bytes, int, int]]:
        for heights in self._runs.ranges(POSTINGS, first, last):
            for page in self._records(POSTINGS, OF_STREAM + prefix, OF_STREAM + prefix + BEHIND_ALL, *heights):
                yield from ((key[1:], len(postings) // 4, height) for key, height, postings in page)

    def _keyed_postings(self, key: bytes, first: int, last: int) -> Iterator[tuple[int, bytes, bytes]]:
        return ((height, key, postings) for height, postings in self.postings(key, first, last))

    def postings(self, key: bytes, first: int, last: int, *, is_backwards: bool = False) -> Iterator[tuple[int, bytes]]:
        """Yield (height, packed offsets of its events) for each block in which an account or a stream has entries."""
        with self._queries.lock:
            if last > self._runs.known:
                self._runs.refresh()
            flushed, last = self._runs.flushed, min(last, self._runs.known)
        stored, logged = self._runs_with(key, first, min(last, flushed), is_backwards), [(flushed + 1, last)]
        for start, end in chain(logged, stored) if is_backwards else chain(stored, logged):
            if (start := max(start, first)) <= (end := min(end, last)):
                found = [
                    record[1:] for page in self._records(POSTINGS, key, key + b"\0", start, end) for record in page
                ]
                yield from reversed(found) if is_backwards else found

    def _runs_with(self, key: bytes, first: int, last: int, is_backwards: bool) -> Iterator[tuple[int, int]]:
        """Yield (first height, last height) of each sorted run between ``first`` and ``last`` that contains a key."""
        if first > last:
            return
        stream, select = stream_number(key), "SELECT first, last FROM directory WHERE stream = ? AND last"
        for start, end in self._queries.rows(f"{select} > ? ORDER BY last LIMIT 1", stream, last):
            last = end if start <= last else last
        sql = f"{select} BETWEEN ? AND ? ORDER BY last {'DESC' if is_backwards else ''} LIMIT {_DIRECTORY_PAGE}"
        while found := self._queries.rows(sql, stream, first, last):
            yield from found
            first, last = (first, found[-1][0] - 1) if is_backwards else (found[-1][1] + 1, last)

    def journal_bytes(self, height: int, start: int, end: int, needed: int) -> bytes:
        """Return a block's event journal from byte ``start`` to ``end``, in whole pieces.

        Raise DamagedStore if the stored data ends before the offset ``needed``.
        """
        first, last = PIECE_KEY.pack(height, start // PIECE_BYTES), PIECE_KEY.pack(height, (end - 1) // PIECE_BYTES)
        pages = self._records(JOURNAL, first, last + b"\0", height, height)
        data = b"".join([piece for page in pages for _, _, piece in page])
        if start + len(data) < needed:
            self._queries.require_state(height)
            raise self._queries.damaged(f"the events of height {height} are incomplete")
        return data


def _versions_beginning(run: Run, prefixes: Sequence[bytes]) -> Iterator[Version]:
    """Yield a run's versions of the keys that begin with these sorted prefixes of one length, page by page."""
    if prefixes and len(prefixes[0]) >= FILTERED_BYTES:
        prefixes = list(filter(run.may_have, prefixes))
    at, number, until = 0, -1, b""
    while at < len(prefixes):
        number = number + 1 if prefixes[at] <= until else run.seek(prefixes[at], 0)
        [(records, until)] = run.pages(number, 1)
        end = bisect_right(prefixes, until, at)
        if end - at < _SPARSE_KEYS:
            for prefix in prefixes[at:end]:
                if own := core.merge_records([records], prefix, prefix + BEHIND_ALL, *_WHOLE):
                    yield from core.read_records(own)
        else:
            wanted, size = set(prefixes[at:end]), len(prefixes[at])
            yield from [each for each in core.read_records(records) if each[0][:size] in wanted]
        if until == END:
            return
        at = end - until.startswith(prefixes[end - 1])  # That prefix continues on the next page.


class _Journal:
    """Reads the events of one block: all at once, or through a window."""

    def __init__(self, layer: PackedLayer, height: int, *, is_whole: bool = False) -> None:
        self._read, self._height = partial(layer.journal_bytes, height), height
        self._start, self._data = 0, self._read(0, 1 << 32, 1) if is_whole else b""

    def events(self, offsets: Sequence[int]) -> Sequence[Any]:
        ordered, encoded = sorted(set(offsets)), []
        for offset in ordered:
            at, data = offset - self._start, self._data
            if at < 0 or (end := at + 4 + int.from_bytes(data[at : at + 4], "big")) > len(data):
                encoded.append(self._load(offset, ordered[bisect_left(ordered, offset + _WINDOW_BYTES) - 1]))
            else:
                encoded.append(data[at + 4 : end])
        events = decode_events(encoded)
        return events if ordered == list(offsets) else [*map(dict(zip(ordered, events, strict=True)).get, offsets)]

    def chunk(self, offsets: Sequence[int], start: int) -> Chunk:
        entries = [event[0] for event in self.events(offsets[start : start + CHUNK_ENTRIES])]
        return self._height, start + len(entries), entries

    def _load(self, offset: int, last: int) -> bytes:
        """Load the journal's events from ``offset`` to ``last`` into the read window, and return the first, encoded."""
        at = offset % PIECE_BYTES
        self._start, self._data = offset - at, self._read(offset - at, last + _EVENT_BYTES, offset + 4)
        if (end := offset + 4 + int.from_bytes(self._data[at : at + 4], "big")) > self._start + len(self._data):
            self._data = self._read(self._start, end, end)
        return event_at(self._data, at)
