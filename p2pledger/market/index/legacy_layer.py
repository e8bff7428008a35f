"""Reads and prunes the tables of index formats 2 and 5, which have a row of SQLite for each version and entry.

    entries     account, height -> the account's events in this block, and the business causes of its movements
    executions  stream, height, place -> the executions of trading orders, or the trades of a book, up to this place
    rows        segment, key, height -> the row after this block, if the block changed it
    segments    the table and the heights that each segment covers

A segment holds the rows of one table at one height, and their later versions. The first segment of a table has the
table's number. Format 2 has only these, and neither executions nor causes.

A migration leaves these tables as they are, for the heights up to then: a pruned index could not rebuild them.
"""

from __future__ import annotations

import zlib
from bisect import bisect_right
from collections.abc import Collection, Iterator, Sequence
from itertools import repeat
from operator import itemgetter
from typing import Any, Final

from p2pledger.market.history.packed import STATUS_EVENT
from p2pledger.market.index.layer import BEHIND_ALL, CHUNK_ENTRIES, Chunk, Listed, Version, with_cause
from p2pledger.market.index.queries import Queries
from p2pledger.primitives.codec import Value, decode_trusted, encode_trusted

ADDED_TABLES: Final = (
    "segments (segment INTEGER PRIMARY KEY, tbl INTEGER NOT NULL, after INTEGER NOT NULL, versions INTEGER NOT NULL)",
    "headers (height INTEGER PRIMARY KEY, header BLOB NOT NULL, certificate BLOB NOT NULL, retirement BLOB NOT NULL)",
    "gathered (height INTEGER PRIMARY KEY, data BLOB NOT NULL)",
    (
        "executions (stream BLOB NOT NULL, height INTEGER NOT NULL, last INTEGER NOT NULL, data BLOB NOT NULL, "
        "PRIMARY KEY (stream, height, last))"
    ),
)
"""The SQL definitions of the tables that index format 5 added to format 2."""
_PAGE: Final = 500
"""The maximum number of keys in one statement."""
_ENTRIES_PAGE: Final = 32
"""The number of rows of ``entries`` fetched at once. It is small, since one row may hold all movements of a block."""
_ROWS_AT: Final = """
WITH RECURSIVE keys (key) AS (
    SELECT (SELECT key FROM rows WHERE tbl = ?1 AND key >= ?3 AND key < ?4 ORDER BY key LIMIT 1)
    UNION ALL
    SELECT (SELECT key FROM rows WHERE tbl = ?1 AND key > keys.key AND key < ?4 ORDER BY key LIMIT 1)
    FROM keys WHERE keys.key IS NOT NULL)
SELECT key, (
    SELECT value FROM rows WHERE tbl = ?1 AND key = keys.key AND height <= ?2 ORDER BY height DESC LIMIT 1
) AS value FROM keys WHERE key IS NOT NULL AND value IS NOT NULL LIMIT ?5
"""
"""A query that seeks from key to key, so that its cost does not depend on the number of a row's versions."""
_MAX_INTEGER: Final = 2**63 - 1
_ZLIB: Final = 0x78
"""The first byte of compressed entries. Others begin as a MessagePack array."""
_CAUSES_COMPRESSED_FROM: Final = 200
_PRUNED_ROWS: Final = 20_000
"""The maximum number of rows that one step of pruning deletes."""


class LegacyLayer:
    def __init__(self, queries: Queries, *, has_causes: bool = True) -> None:
        self._queries, self._rows, self._causes = queries, queries.rows, "causes" if has_causes else "NULL"
        self._segments: dict[int, list[tuple[int, int]]] = {}
        """By table, its segments in ascending order, as (height of the segment's first state, segment number)."""
        self._last_segment = self._segments_height = -1

    # --- rows ---------------------------------------------------------------------------------------------------------

    def _segments_of(self, table: int, height: int) -> list[tuple[int, int]]:
        """Return the segments of a table, at least those that begin up to a height."""
        with self._queries.lock:
            if height > self._segments_height:
                [(self._segments_height,)] = self._rows("SELECT coalesce(max(height), -1) FROM blocks")
                new = "SELECT segment, tbl, after FROM segments WHERE segment > ? AND after >= 0 ORDER BY segment"
                for segment, of, after in self._rows(new, self._last_segment):
                    self._segments.setdefault(of, [(-1, of)]).append((after, segment))
                    self._last_segment = segment
            return self._segments.get(table) or [(-1, int(table))]

    def _segment_at(self, table: int, height: int) -> int:
        segments = self._segments_of(table, height)
        return segments[max(1, bisect_right(segments, height, key=itemgetter(0))) - 1][1]

    def row(self, table: int, key: bytes, height: int) -> tuple[int, bytes | None] | None:
        sql = "SELECT height, value FROM rows WHERE tbl = ? AND key = ? AND height <= ? ORDER BY height DESC LIMIT 1"
        return next(iter(self._rows(sql, self._segment_at(table, height), key, height)), None)

    def rows_at(self, table: int, keys: Sequence[bytes], height: int) -> dict[bytes, bytes | None]:
        return {key: found[1] for key in keys if (found := self.row(table, key, height))}

    def rows_beginning(self, table: int, prefixes: Sequence[bytes], height: int) -> dict[bytes, bytes | None]:
        return {key: row for prefix in prefixes for page in self.pages(table, height, prefix) for key, row in page}

    def rows(self, table: int, height: int, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        return self._rows(_ROWS_AT, self._segment_at(table, height), height, start, end, limit)

    def pages(self, table: int, height: int, prefix: bytes) -> Iterator[list[tuple[bytes, bytes]]]:
        """Yield, in pages, the rows of a table with a key prefix as they were at a height."""
        sql = "SELECT key, height, value FROM rows WHERE tbl = ? AND key >= ? AND key < ? ORDER BY key, height LIMIT ?"
        start, segment = prefix, self._segment_at(table, height)
        while versions := self._rows(sql, segment, start, prefix + BEHIND_ALL, _PAGE):
            found, last = {key: value for key, since, value in versions if since <= height}, versions[-1][0]
            found[last] = (self.row(table, last, height) or (0, None))[1]
            yield [row for row in found.items() if row[1] is not None]
            start = last + b"\0"

    def versions(self, table: int, keys: Sequence[bytes]) -> list[Version]:
        return [
            version
            for _, segment in list(self._segments_of(table, _MAX_INTEGER))
            for start in range(0, len(keys), _PAGE)
            for version in self._versions_around(segment, keys[start : start + _PAGE])
        ]

    def _versions_around(self, table: int, keys: Sequence[bytes]) -> list[tuple[Any, ...]]:
        """Return all stored versions of these sorted keys, and perhaps of other keys between them.

        If the range has few other keys, one scan of it is cheaper than a search for each key.
        """
        select, ends = "SELECT key, height, value FROM rows WHERE tbl = ? AND key", (keys[0], keys[-1])
        if not self._rows(f"{select} BETWEEN ? AND ? LIMIT 1 OFFSET ?", table, *ends, 2 * len(keys)):
            return self._rows(f"{select} BETWEEN ? AND ? ORDER BY key, height", table, *ends)
        # sqlite3 binds a bytearray at once, and looks for an adapter for each bytes.
        return self._rows(
            f"{select} IN ({','.join('?' * len(keys))}) ORDER BY key, height", table, *map(bytearray, keys)
        )

    def changes(
        self, table: int, first: int, last: int, prefix: bytes, *, only_deletions: bool = False
    ) -> Iterator[tuple[int, bytes, bytes | None]]:
        select = "SELECT height, key, value FROM rows WHERE tbl = ? AND key >= ? AND key < ? AND height BETWEEN ? AND ?"
        select += " AND value IS NULL" if only_deletions else ""
        segments = self._segments_of(table, last)
        start = max(1, bisect_right(segments, first - 1, key=itemgetter(0))) - 1
        for after, segment in segments[start : bisect_right(segments, last - 1, key=itemgetter(0))]:
            values = (segment, prefix, prefix + BEHIND_ALL, max(first, after + 1), last)
            if first == last:  # One block's changes fit into memory, and come in key order.
                yield from self._rows(f"{select} ORDER BY key", *values)
            else:
                yield from self._queries.sorted(select, values, "SELECT height, key, value FROM {sorted}", _PAGE)

    def newest_segments(self) -> list[tuple[int, int, int]]:
        """Return (table, segment number, count of row versions) for each table's newest segment."""
        return self._rows("SELECT tbl, max(segment), versions FROM segments GROUP BY tbl")

    def current(self, segment: int) -> Iterator[list[Any]]:
        """Yield the newest version of each row of a segment that is not deleted, in pages."""
        sql = "SELECT key, max(height), value FROM rows WHERE tbl = ? AND key >= ? GROUP BY key ORDER BY key LIMIT ?"
        start = b""
        while versions := self._rows(sql, segment, start, _PAGE):
            yield [version for version in versions if version[2] is not None]
            start = versions[-1][0] + b"\0"

    # --- events -------------------------------------------------------------------------------------------------------

    def entries(self, account: bytes, first: int, last: int, *, explained: bool) -> Iterator[Listed]:
        column = self._causes if explained else "NULL"
        sql = f"SELECT height, data, {column} FROM entries WHERE account = ? AND height BETWEEN ? AND ?"
        while found := self._rows(f"{sql} ORDER BY height LIMIT ?", account, first, last, _ENTRIES_PAGE):
            for height, data, causes in found:
                entries = self._explained(account, data, causes) if explained else self._unpacked(data)
                yield Listed(height, len(entries), entries.__getitem__)
            first = found[-1][0] + 1

    def entries_between(
        self, first: int, last: int, accounts: Collection[bytes] | None, *, explained: bool
    ) -> Iterator[tuple[int, bytes, Sequence[Any]]]:
        among = "" if accounts is None else f" AND account IN ({','.join('?' * len(accounts))})"
        causes = self._causes if explained else "NULL"
        found = self._queries.sorted(
            f"SELECT height, account FROM entries WHERE height BETWEEN ? AND ?{among}",
            (first, last, *(accounts or ())),
            f"SELECT height, account, data, {causes} FROM {{sorted}} CROSS JOIN entries USING (account, height)",
            _ENTRIES_PAGE,
        )
        for height, account, data, stored in found:
            yield height, account, self._explained(account, data, stored) if explained else self._unpacked(data)

    def status_events(self, first: int, last: int) -> Iterator[tuple[int, Sequence[Any]]]:
        for height, _, entries in self.entries_between(first, last, None, explained=False):
            yield from ((height, entry) for entry in entries if entry[1] == STATUS_EVENT)

    def chunks_after(self, stream: bytes, height: int, place: int) -> Iterator[Chunk]:
        return self._chunks("> (?, ?) ORDER BY height, last", stream, height, min(place, _MAX_INTEGER))

    def chunks_before(self, stream: bytes, height: int, place: int, base: int) -> Iterator[Chunk]:
        return self._chunks("< (?, ?) ORDER BY height DESC, last DESC", stream, height, place + CHUNK_ENTRIES)

    def _chunks(self, order: str, stream: bytes, *after: int) -> Iterator[Chunk]:
        sql = f"SELECT height, last, data FROM executions WHERE stream = ? AND (height, last) {order} LIMIT ?"
        while chunks := self._rows(sql, stream, *after, _ENTRIES_PAGE):
            yield from ((height, last, self._unpacked(data)) for height, last, data in chunks)
            after = chunks[-1][:2]

    def streamed_at(self, prefix: bytes, height: int) -> list[Any]:
        sql = "SELECT data FROM executions WHERE height = ? AND substr(stream, 1, ?) = ?"
        return [entry for (data,) in self._rows(sql, height, len(prefix), prefix) for entry in self._unpacked(data)]

    def stream_sizes(self, prefix: bytes, first: int, last: int) -> Iterator[tuple[bytes, int, int]]:
        blocks = (
            "SELECT stream, height, max(last) AS size FROM executions "
            "WHERE stream >= ? AND stream < ? AND height BETWEEN ? AND ? GROUP BY stream, height"
        )
        sql = f"SELECT stream, sum(size), max(height) FROM ({blocks}) GROUP BY stream"
        return iter(self._rows(sql, prefix, prefix + BEHIND_ALL, first, last))

    def _explained(self, account: bytes, data: bytes, causes: bytes | None) -> list[Any]:
        """Return an account's stored entries, with the business cause added to each movement.

        The causes are empty for an old block that the migration could not re-execute.
        """
        entries, stored = list(self._unpacked(data)), self._unpacked(causes) if causes else ()
        movements = [at for at, entry in enumerate(entries) if entry[1] == 0]
        for at, cause in zip(movements, stored if len(stored) == len(movements) else repeat(""), strict=False):
            entries[at] = with_cause(account, entries[at], cause)
        return entries

    def _unpacked(self, data: bytes) -> Any:
        try:
            return decode_trusted(zlib.decompress(data) if data[0] == _ZLIB else data, what="entries of the index")
        except zlib.error as error:
            raise self._queries.damaged(error) from error

    # --- writing, within the caller's transaction ---------------------------------------------------------------------

    def add_causes(self, height: int, account: bytes, causes: Sequence[Value]) -> None:
        data = encode_trusted(causes)
        stored = zlib.compress(data, 1) if len(data) >= _CAUSES_COMPRESSED_FROM else data
        self._rows("UPDATE entries SET causes = ? WHERE account = ? AND height = ?", stored, account, height)

    def prune_events(self, base: int) -> None:
        for table in ("entries", "executions"):
            self._rows(f"DELETE FROM {table} WHERE height < ?", base)

    def prune_rows(self, base: int, *, is_needed: bool) -> bool:
        """Take one bounded step of pruning, and return whether there was work.

        ``is_needed`` means that the state at ``base`` is still read from this layer.
        """
        ended = (
            "SELECT min(segment) FROM segments JOIN "
            "(SELECT tbl, max(after) AS needed FROM segments WHERE after <= ? GROUP BY tbl) USING (tbl) "
            "WHERE after < needed"
        )
        [(segment,)] = self._rows(ended, base) if is_needed else self._rows("SELECT min(segment) FROM segments")
        if segment is None:
            return False
        last = "SELECT key, height FROM rows WHERE tbl = ? ORDER BY key, height LIMIT 1 OFFSET ?"
        if end := self._rows(last, segment, _PRUNED_ROWS):
            self._rows("DELETE FROM rows WHERE tbl = ? AND (key, height) < (?, ?)", segment, *end[0])
        else:
            self._rows("DELETE FROM rows WHERE tbl = ?", segment)
            self._rows("DELETE FROM segments WHERE segment = ?", segment)
        return True
