"""Reads a node's index (``index.py``) from any process while it is being written.

The data of a height never changes, so reads about one height are consistent however long they take.
"""

from __future__ import annotations

import sqlite3
import threading
import zlib
from bisect import bisect_right
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from heapq import merge
from itertools import count, groupby, islice, repeat
from operator import itemgetter
from pathlib import Path
from typing import Any, Final, TypeVar

from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.primitives.codec import Value, decode_own
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.history import VIEW_INDEX_KINDS, VIEW_INDEX_TABLE, BlockEntries, OutcomeLine
from p2pledger.primitives.responses.storage import Pruned

__all__ = [
    "APPLICATION_ID",
    "CACHE_KIB",
    "INDEX_FILE",
    "INDEX_FORMAT",
    "MOST_IN_BLOCK",
    "PLACE_BYTES",
    "IndexReader",
    "PastState",
    "first_bits",
    "told",
    "unfit",
]

_T = TypeVar("_T")
INDEX_FILE: Final = "index.db"
INDEX_FORMAT: Final = 5
_READABLE_FORMATS: Final = (2, INDEX_FORMAT)
"""A file of any other format is rebuilt."""
ADDED_TABLES: Final = (
    "segments (segment INTEGER PRIMARY KEY, tbl INTEGER NOT NULL, after INTEGER NOT NULL, versions INTEGER NOT NULL)",
    "headers (height INTEGER PRIMARY KEY, header BLOB NOT NULL, certificate BLOB NOT NULL, retirement BLOB NOT NULL)",
    "gathered (height INTEGER PRIMARY KEY, data BLOB NOT NULL)",
    (
        "executions (stream BLOB NOT NULL, height INTEGER NOT NULL, last INTEGER NOT NULL, data BLOB NOT NULL, "
        "PRIMARY KEY (stream, height, last))"
    ),
)
"""The tables that format 2 lacks."""
ROOTS: Final = 64
"""A table beside the 64 of the state: the number of each of those (1 byte) -> its root."""
APPLICATION_ID: Final = int.from_bytes(b"p2li", "big")
RECENT: Final = 65
"""A table for the rows of the views' indexes, which are large and change often. They are stored only for the last block
of each write, whose height ``RECENT_MARK`` then has, and only for a while. At other heights views scan."""
RECENT_MARK: Final = b"\xff"
SUBTREES: Final = 66
"""A table for the hashes at the top of large tables (``market/history/subtrees.py``)."""
PLACE_BYTES: Final = 16
"""The size of a transaction's entry in a list: 8 bytes of its identifier, and 8 of its position."""
MOST_IN_BLOCK: Final = 1 << 24
CHUNK_ENTRIES: Final = 250
"""Executions in one row, so that a page of a large block does not decode all of it."""
CACHE_KIB: Final = 32_768
_FORGOTTEN: Final = (Reason.EXPIRED, Reason.TOO_FAR_AHEAD, Reason.DUPLICATE, Reason.BLOCK_FULL)
"""Receipt codes that do not rule out another outcome of the same transaction in another block."""
_PAGE: Final = 500
"""Keys in one statement."""
_ENTRIES_PAGE: Final = 32
"""Rows of ``entries`` that are fetched at once: one may hold all movements of a block."""
_BEHIND_ALL: Final = b"\xff" * 129
"""Sorts after every key, since none has more than 128 bytes."""
_ROWS_AT: Final = """
WITH RECURSIVE keys (key) AS (
    SELECT (SELECT key FROM rows WHERE tbl = :table AND key >= :start AND key < :end ORDER BY key LIMIT 1)
    UNION ALL
    SELECT (SELECT key FROM rows WHERE tbl = :table AND key > keys.key AND key < :end ORDER BY key LIMIT 1)
    FROM keys WHERE keys.key IS NOT NULL)
SELECT key, (
    SELECT value FROM rows WHERE tbl = :table AND key = keys.key AND height <= :height ORDER BY height DESC LIMIT 1
) AS value FROM keys WHERE key IS NOT NULL AND value IS NOT NULL LIMIT :limit
"""
"""From key to key, so that it costs the same whether a row was changed once or a million times."""
_ROW_AT: Final = """
SELECT (SELECT min(height) FROM blocks),
    (SELECT value FROM rows WHERE tbl = ? AND key = ? AND height <= ? ORDER BY height DESC LIMIT 1)
"""
"""With the first height that is kept, in the same read: pruning may go on meanwhile."""
_LISTS: Final = "SELECT data FROM runs CROSS JOIN places USING (run) WHERE list = ? >> (16 - bits)"
_MAX_INTEGER: Final = 2**63 - 1
_ZLIB: Final = 0x78
"""The first byte of compressed entries. Others begin as a MessagePack array."""


class IndexReader:
    """The index file, open for reading by one thread at a time.

    If the index is rebuilt, the next read of ``height`` switches to the new file.
    """

    def __init__(self, folder: Path, network_id: bytes) -> None:
        """StorageFailed ``no_index`` where there is none of this network that can be read here."""
        self.path = folder / INDEX_FILE
        self._network_id = network_id
        self._reading = threading.RLock()
        """Held while reading, so that the file is not replaced meanwhile."""
        self._sorts = count()
        self._open_to_read()

    def close(self) -> None:
        self._reader.close()

    def _open_to_read(self) -> None:
        why = "it is not there" if not self.path.exists() else unfit(self.path, self._network_id)
        if why:
            raise StorageFailed(
                f"there is no index in {self.path.parent}",
                why=why,
                hint="A node keeps one if it is started with an index. Where it has only just begun, wait a moment",
                code="no_index",
            )
        with told(self.path):
            self._file = self.path.stat().st_ino
            self._segments: dict[int, list[tuple[int, int]]] = {}
            """Table -> (the height whose state a segment begins with, its number), ascending."""
            self._last_segment = self._segments_height = -1
            self._reader = sqlite3.connect(
                f"{self.path.resolve().as_uri()}?mode=ro", uri=True, isolation_level=None, check_same_thread=False
            )
            self._reader.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
            [self._format] = self._reader.execute("PRAGMA user_version").fetchone()
            for table in ADDED_TABLES if self._format != INDEX_FORMAT else ():
                self._reader.execute(f"CREATE TEMP TABLE {table}")
            self._causes = "causes" if self._format == INDEX_FORMAT else "NULL"

    def _follow(self) -> None:
        """Goes over to the file that has taken the place of the one that is open."""
        with self._reading:
            is_migrated = self._format != INDEX_FORMAT and self._rows("PRAGMA user_version") != [(self._format,)]
            if is_migrated or not self.path.exists() or self.path.stat().st_ino != self._file:
                # The old file stays open until there is a new one: else that one could get its inode, and go unnoticed.
                old = self._reader
                self._open_to_read()
                old.close()

    def _rows(self, sql: str, *values: Any) -> list[tuple[Any, ...]]:
        with self._reading:
            try:
                return self._reader.execute(sql, values).fetchall()
            except (sqlite3.Error, OSError):
                with told(self.path):  # Only here, since entering it takes as long as a query.
                    raise

    @property
    def height(self) -> int:
        """The height of the newest block in the index; -1 if it is empty."""
        self._follow()
        [(newest,)] = self._rows("SELECT coalesce(max(height), -1) FROM blocks")
        return int(newest)

    @property
    def base(self) -> int:
        """The height of the index's first state: 0, or that of a snapshot. Events are kept above it."""
        [(base,)] = self._rows("SELECT coalesce(min(height), 0) FROM blocks")
        return int(base)

    @property
    def is_pruned(self) -> bool:
        """Whether ``base`` results from pruning."""
        return bool(self._rows("SELECT 1 FROM meta WHERE name = 'pruned'"))

    @property
    def explained_height(self) -> int | None:
        """The height up to which a migration has added business causes; None if none is under way or needed."""
        if self._format != INDEX_FORMAT:
            return self.base
        found = self._rows("SELECT value FROM meta WHERE name = 'explained'")
        return max(self.base, int(found[0][0])) if found else None

    def has_causes(self, first: int, last: int) -> bool:
        """Return whether no migration will add business causes to these blocks."""
        explained = self.explained_height
        return explained is None or last <= explained or first >= self.marked_from

    @property
    def marked_from(self) -> int:
        """The first height that has a header, table roots and marks. Blocks of a migrated file have none."""
        [(first,)] = self._rows("SELECT min(height) FROM headers")
        return self.height + 1 if first is None else int(first)

    def _require_state(self, height: int) -> None:
        """Call it after a read: if the height is kept now, pruning had not touched it then."""
        if max(height, 0) < (base := self.base):
            raise Pruned(f"the past up to height {base}", base + 1)

    def _segments_of(self, table: int, height: int) -> list[tuple[int, int]]:
        """Return the segments of a table, at least those that begin up to a height."""
        with self._reading:
            if height > self._segments_height:
                self._segments_height = self.height
                new = "SELECT segment, tbl, after FROM segments WHERE segment > ? AND after >= 0 ORDER BY segment"
                for segment, of, after in self._rows(new, self._last_segment):
                    self._segments.setdefault(of, [(-1, of)]).append((after, segment))
                    self._last_segment = segment
            return self._segments.get(table) or [(-1, int(table))]

    def _segment_at(self, table: int, height: int) -> int:
        segments = self._segments_of(table, height)
        return segments[max(1, bisect_right(segments, height, key=itemgetter(0))) - 1][1]

    @property
    def block(self) -> bytes:
        """The identifier of the newest block in the index; b"" if it has none."""
        return self.block_at(self.height) or b""

    def time_at(self, height: int) -> int | None:
        """The time of the block of a height, in ms since 1970."""
        found = self._rows("SELECT time_ms FROM blocks WHERE height = ?", height)
        return found[0][0] if found else None

    def height_at(self, time_ms: int) -> int:
        """The newest block that is not later than this; the height below ``base`` if all are."""
        high, low = self.height + 1, self.base
        while low < high:  # Times ascend with the heights.
            middle = (low + high) // 2
            if (self.time_at(middle) or 0) <= time_ms:
                low = middle + 1
            else:
                high = middle
        return low - 1

    def block_at(self, height: int) -> bytes | None:
        """The identifier of the block of a height."""
        found = self._rows("SELECT id FROM blocks WHERE height = ?", height)
        return found[0][0] if found else None

    def header(self, height: int) -> tuple[bytes, bytes] | None:
        """Return the encoded header of a block, and its finalisation if a retirement needs that, else b""."""
        found = self._rows("SELECT header, certificate FROM headers WHERE height = ?", height)
        return (found[0][0], found[0][1]) if found else None

    def retirement(self, height: int) -> bytes:
        """Return the evidence for the records that a block retired; b"" if it retired none."""
        found = self._rows("SELECT retirement FROM headers WHERE height = ?", height)
        self._require_state(height)
        return found[0][0] if found else b""

    def receipts(self, height: int) -> tuple[bytes, bytes, dict[int, str]]:
        """Return a block's transaction identifiers (32 bytes each), receipts (4 bytes each) and refusing rules."""
        found = self._rows("SELECT ids, codes, rules FROM blocks WHERE height = ?", height)
        self._require_state(height - 1)
        ids, codes, rules = found[0] if found else (b"", b"", b"")
        return ids, codes, dict(decode_own(rules, what="rules of the index")) if rules else {}

    def entries(
        self, account: bytes, height: int, skip: int, limit: int, *, explained: bool = False
    ) -> Iterator[BlockEntries]:
        """Yield an account's entries from a height on, after the first ``skip`` entries of that block.

        There are at most ``limit``, in order, including those that concern everybody. If ``explained``, each movement
        ends with the fields of a ``CauseEntry``.
        """
        column = self._causes if explained else "NULL"
        sql = f"SELECT height, data, {column} FROM entries WHERE account = ? AND height >= ? ORDER BY height"
        with (
            self._reading,
            told(self.path),
            closing(self._reader.cursor()) as own,
            closing(self._reader.cursor()) as all_,
        ):
            streams = [own.execute(sql, (account, height)), all_.execute(sql, (bytes(32), height))]
            self._require_state(height if skip >= MOST_IN_BLOCK else height - 1)
            for at, parts in groupby(merge(*streams, key=itemgetter(0)), itemgetter(0)):
                found = [
                    entry
                    for _, data, causes in parts
                    for entry in (self._explained(account, data, causes) if explained else self._unpacked(data))
                ]
                found.sort(key=itemgetter(0))
                passed = skip if at == height else 0
                some = [(place, *entry) for place, entry in enumerate(found[passed : passed + limit], passed + 1)]
                if some:
                    yield self._in_block(at, some)
                    limit -= len(some)
                if limit <= 0:
                    return

    def executions(self, stream: bytes, height: int, skip: int, limit: int) -> Iterator[BlockEntries]:
        """Like ``entries``, for a stream of ``market/history/execution_streams.py``."""
        sql = "SELECT height, last, data FROM executions WHERE stream = ? AND (height, last) > (?, ?) ORDER BY 1, 2"
        with self._reading, told(self.path), closing(self._reader.cursor()) as cursor:
            chunks = cursor.execute(sql, (stream, height, min(skip, _MAX_INTEGER)))
            self._require_state(height if skip >= MOST_IN_BLOCK else height - 1)
            found = (
                (at, (place, *entry))
                for at, last, data in chunks
                for entries in [self._unpacked(data)]
                for place, entry in enumerate(entries, last - len(entries) + 1)
                if at > height or place > skip
            )
            for at, some in groupby(islice(found, limit), itemgetter(0)):
                yield self._in_block(at, [entry for _, entry in some])

    def streamed_at(self, prefix: bytes, height: int) -> list[Any]:
        """Return a block's entries in all streams with a prefix."""
        sql = "SELECT data FROM executions WHERE height = ? AND substr(stream, 1, ?) = ?"
        chunks = self._rows(sql, height, len(prefix), prefix)
        self._require_state(height - 1)
        return [entry for (data,) in chunks for entry in self._unpacked(data)]

    def streamed_before(self, stream: bytes, height: int, place: int) -> Iterator[tuple[int, int, Sequence[Any]]]:
        """Yield (height, time, entries) of a stream before a place, the newest chunk first.

        The entries of a chunk are in order, each led by its place. It ends where the index begins.
        """
        sql = (
            "SELECT height, last, time_ms, data FROM executions CROSS JOIN blocks USING (height) "
            "WHERE stream = ? AND (height, last) < (?, ?) ORDER BY height DESC, last DESC LIMIT ?"
        )
        end = height, place + CHUNK_ENTRIES
        while chunks := self._rows(sql, stream, *end, _ENTRIES_PAGE):
            for at, last, time_ms, data in chunks:
                entries = self._unpacked(data)
                numbered = [(number, *entry) for number, entry in enumerate(entries, last - len(entries) + 1)]
                if some := numbered if at < height else [each for each in numbered if each[0] < place]:
                    yield at, time_ms, some
            end = chunks[-1][:2]

    def streamed_counts(self, prefix: bytes, first: int, last: int) -> list[tuple[bytes, int, int]]:
        """Return (stream, number of entries, height of the last) of the streams with a prefix, between two heights."""
        blocks = (
            "SELECT stream, height, max(last) AS size FROM executions "
            "WHERE stream >= ? AND stream < ? AND height BETWEEN ? AND ? GROUP BY stream, height"
        )
        sql = f"SELECT stream, sum(size), max(height) FROM ({blocks}) GROUP BY stream"
        return self._rows(sql, prefix, prefix + _BEHIND_ALL, first, last)

    def _in_block(self, height: int, entries: Sequence[tuple[Any, ...]]) -> BlockEntries:
        [(block, time_ms, ids)] = self._rows("SELECT id, time_ms, ids FROM blocks WHERE height = ?", height)
        numbers = sorted({entry[1] for entry in entries} - {0})
        named = tuple([(number, ids[32 * (number - 1) : 32 * number]) for number in numbers])
        return BlockEntries(height, block, time_ms, tuple(entries), named)

    def _explained(self, account: bytes, data: bytes, causes: bytes | None) -> list[Any]:
        """Return the entries with their causes. These are empty for a block that no migration could execute again."""
        entries, stored = list(self._unpacked(data)), self._unpacked(causes) if causes else ()
        movements = [at for at, entry in enumerate(entries) if entry[1] == 0]
        for at, cause in zip(movements, stored if len(stored) == len(movements) else repeat(""), strict=False):
            entry = entries[at]
            cause, reference, detail, subject, other = (cause, "", "", b"", None) if isinstance(cause, str) else cause
            if other is None:
                other = b"" if entry[4] == entry[7] else entry[7] if entry[4] == account else entry[4]
            entries[at] = (
                *entry,
                cause,
                reference,
                detail,
                entry[9] or entry[6] if subject is None else subject,
                other,
            )
        return entries

    def _unpacked(self, data: bytes) -> Any:
        try:
            return decode_own(zlib.decompress(data) if data[0] == _ZLIB else data, what="entries of the index")
        except zlib.error as error:
            raise DamagedStore("the index is damaged", where=str(self.path), why=str(error)) from error

    def marks(self, prefix: bytes) -> list[tuple[bytes, int, int]]:
        """Return (mark, height, number) of the marks that begin with 2 to 8 bytes, in this order.

        Transactions whose identifiers begin so are among them, so the caller checks what it finds.
        """
        # Gathered marks first: those that join a run meanwhile are found twice, and not missed.
        lists = self._rows("SELECT data FROM gathered") + self._rows(_LISTS, first_bits(prefix))
        listed, base = b"".join([data for (data,) in lists]), self.base
        places = {
            (listed[at : at + 8], *divmod(int.from_bytes(listed[at + 8 : at + 16], "big"), MOST_IN_BLOCK))
            for at in _found(listed, prefix)
        }
        return sorted(place for place in places if place[1] > base)

    def outcomes(self, ids: Sequence[bytes]) -> list[OutcomeLine | None]:
        """Return the outcome of each transaction, or None if no block has it.

        Among several copies, the successful one counts, else the last one that was executed.
        """
        with self._reading:
            places = self._places(set(ids))
            found = []
            for identifier in ids:
                lines = [self._outcome(identifier, *place) for place in places[identifier]]
                found.append(max([line for line in lines if line], key=_weight, default=None))
            return found

    def transactions_beginning(self, start: bytes) -> list[tuple[bytes, int]]:
        """Return (identifier, height) of the transactions whose identifiers begin with 2 or more bytes."""
        found: dict[bytes, int] = {}
        with self._reading:
            [(listed,)] = self._rows("SELECT coalesce(max(height), 0) FROM runs")
            blocks = self._rows("SELECT height, ids FROM blocks WHERE height > ?", listed)
            for _, height, index in self.marks(start[:8]):
                sql = "SELECT height, substr(ids, ?, 32) FROM blocks WHERE height = ?"
                blocks += self._rows(sql, 32 * index + 1, height)
        for height, ids in blocks:
            found |= {ids[at : at + 32]: height for at in range(0, len(ids or b""), 32) if ids.startswith(start, at)}
        return sorted(found.items())

    def _places(self, ids: set[bytes]) -> dict[bytes, set[tuple[int, int]]]:
        """(height, index) of all that may be these transactions."""
        # First of all: what becomes a run meanwhile is found twice, and not missed.
        [(listed,)] = self._rows("SELECT coalesce(max(height), 0) FROM runs")
        gathered = self._rows("SELECT height, ids FROM blocks WHERE height > ?", listed)
        found = {}
        for identifier in sorted(ids):  # Neighbours are on one page.
            listed = b"".join([data for (data,) in self._rows(_LISTS, first_bits(identifier))])
            found[identifier] = {
                divmod(int.from_bytes(listed[at + 8 : at + 16], "big"), MOST_IN_BLOCK)
                for at in _found(listed, identifier[:8])
            }
        for height, block in gathered:
            for at in range(0, len(block), 32):
                if (identifier := block[at : at + 32]) in ids:
                    found[identifier].add((height, at // 32))
        return found

    def _outcome(self, identifier: bytes, height: int, index: int) -> OutcomeLine | None:
        sql = "SELECT time_ms, substr(ids, ?, 32), substr(codes, ?, 4), rules FROM blocks WHERE height = ?"
        found = self._rows(sql, 32 * index + 1, 4 * index + 1, height)
        if not found or found[0][1] != identifier:
            return None  # Its block is pruned, or only its first bytes are the same.
        [(time_ms, _, codes, rules)] = found
        rule = dict(decode_own(rules, what="rules of the index")).get(index, "")
        code, operation = int.from_bytes(codes[:2], "big"), int.from_bytes(codes[2:], "big")
        return OutcomeLine(height, time_ms, code, operation, rule)

    def row(self, table: int, key: bytes, height: int) -> bytes | None:
        """The row of a key as the block of ``height`` left it; None if there was none."""
        [(base, value)] = self._rows(_ROW_AT, self._segment_at(table, height), key, height)
        if base and height < base:
            self._require_state(height)
        row: bytes | None = value
        return row

    def rows(
        self, table: int, height: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        """Return up to ``limit`` (key, row) with a prefix and beyond ``after``, in key order, as of a height."""
        start = prefix if after is None or after < prefix else after + b"\0"
        segment = self._segment_at(table, height)
        values = {"table": segment, "height": height, "start": start, "end": prefix + _BEHIND_ALL, "limit": limit}
        with self._reading, told(self.path):
            found = self._reader.execute(_ROWS_AT, values).fetchall()
        self._require_state(height)
        return found

    def pages(self, table: int, height: int, prefix: bytes = b"") -> Iterator[list[tuple[bytes, bytes]]]:
        """Yield all ``rows`` in pages of any length. This is several times faster if most rows have few versions.

        It reads versions in stored order, and skips the remaining versions of each page's last key.
        """
        sql = "SELECT key, height, value FROM rows WHERE tbl = ? AND key >= ? AND key < ? ORDER BY key, height LIMIT ?"
        start, segment = prefix, self._segment_at(table, height)
        while versions := self._rows(sql, segment, start, prefix + _BEHIND_ALL, _PAGE):
            found, last = {key: value for key, since, value in versions if since <= height}, versions[-1][0]
            found[last] = self.row(table, last, height)
            yield [row for row in found.items() if row[1] is not None]
            start = last + b"\0"
        self._require_state(height)

    def versions(self, table: int, keys: set[bytes]) -> dict[bytes, list[tuple[int, bytes | None]]]:
        """Key -> all (height, row) that the index has, oldest first. For many keys whose rows rarely change."""
        found: dict[bytes, list[tuple[int, bytes | None]]] = {}
        ordered = sorted(keys)
        for _, segment in list(self._segments_of(table, self.height)):
            for start in range(0, len(ordered), _PAGE):
                for key, height, value in self._versions_around(segment, ordered[start : start + _PAGE]):
                    if key in keys and (key not in found or found[key][-1][0] < height):  # Else it is a copy.
                        found.setdefault(key, []).append((height, value))
        return found

    def _versions_around(self, table: int, keys: list[bytes]) -> list[tuple[Any, ...]]:
        """If few other keys lie between these, one scan is cheaper than a search for each."""
        select, ends = "SELECT key, height, value FROM rows WHERE tbl = ? AND key", (keys[0], keys[-1])
        if not self._rows(f"{select} BETWEEN ? AND ? LIMIT 1 OFFSET ?", table, *ends, 2 * len(keys)):
            return self._rows(f"{select} BETWEEN ? AND ? ORDER BY key, height", table, *ends)
        # sqlite3 binds a bytearray at once, and looks for an adapter for each bytes.
        return self._rows(
            f"{select} IN ({','.join('?' * len(keys))}) ORDER BY key, height", table, *map(bytearray, keys)
        )

    def rows_between(
        self, table: int, first: int, last: int, prefix: bytes = b""
    ) -> Iterator[tuple[int, bytes, bytes | None]]:
        """(height, key, row) of all changes below a prefix from one height to another, by height and key."""
        self._require_state(first - 1)
        return self._changes(table, first, last, prefix)

    def _changes(self, table: int, first: int, last: int, prefix: bytes) -> Iterator[tuple[int, bytes, bytes | None]]:
        select = "SELECT height, key, value FROM rows WHERE tbl = ? AND key >= ? AND key < ? AND height BETWEEN ? AND ?"
        segments = self._segments_of(table, last)
        start = max(1, bisect_right(segments, first - 1, key=itemgetter(0))) - 1
        for after, segment in segments[start : bisect_right(segments, last - 1, key=itemgetter(0))]:
            values = (segment, prefix, prefix + _BEHIND_ALL, max(first, after + 1), last)
            if first == last:  # One block's changes fit into memory, and come in key order.
                yield from self._rows(f"{select} ORDER BY key", *values)
            else:
                yield from self._sorted(select, values, "SELECT height, key, value FROM {sorted}", _PAGE)
        self._require_state(first - 1)

    def deleted(self, table: int, last: int) -> Iterator[tuple[int, bytes, bytes]]:
        """Yield (height, key, row) of the rows deleted after ``base`` and up to a block, each at its last height."""
        select = "SELECT height, key FROM rows WHERE tbl = ? AND value IS NULL AND height BETWEEN ? AND ?"
        base = self.base
        for after, segment in list(self._segments_of(table, last)):
            values = (segment, max(base, after) + 1, last)
            for height, key in self._sorted(select, values, "SELECT height, key FROM {sorted}", _PAGE):
                if (row := self.row(table, key, height - 1)) is not None:
                    yield height - 1, key, row
        self._require_state(base)

    def entries_between(
        self, first: int, last: int, accounts: Collection[bytes] | None = None, *, explained: bool = False
    ) -> Iterator[tuple[int, bytes, Sequence[Value]]]:
        """(height, account, entries) from one height to another, by height and account; of some accounts or of all."""
        self._require_state(first - 1)
        return self._entries_between(first, last, accounts, explained)

    def _entries_between(
        self, first: int, last: int, accounts: Collection[bytes] | None, explained: bool
    ) -> Iterator[tuple[int, bytes, Sequence[Value]]]:
        among = "" if accounts is None else f" AND account IN ({','.join('?' * len(accounts))})"
        causes = self._causes if explained else "NULL"
        found = self._sorted(
            f"SELECT height, account FROM entries WHERE height BETWEEN ? AND ?{among}",
            (first, last, *(accounts or ())),
            f"SELECT height, account, data, {causes} FROM {{sorted}} CROSS JOIN entries USING (account, height)",
            _ENTRIES_PAGE,
        )
        for height, account, data, stored in found:
            yield height, account, self._explained(account, data, stored) if explained else self._unpacked(data)
        self._require_state(first - 1)

    def _sorted(self, select: str, values: Sequence[Any], fetch: str, page: int) -> Iterator[Any]:
        """Sort the result of ``select`` into a temporary table on disk, and fetch it in pages.

        No read stays open between pages, so a slow consumer does not make the write-ahead log grow.
        """
        name = f"sorted_{next(self._sorts)}"
        self._rows(f"CREATE TEMP TABLE {name} AS {select} ORDER BY 1, 2", *values)
        try:
            sql = f"{fetch.format(sorted=name)} WHERE {name}.rowid > ? ORDER BY {name}.rowid LIMIT {page}"
            done = 0
            while rows := self._rows(sql, done):
                yield from rows
                done += len(rows)
        finally:
            with suppress(StorageFailed):  # A reader that was closed has dropped it.
                self._rows(f"DROP TABLE {name}")

    def has_recent(self, height: int) -> bool:
        """Return whether the index has the rows of ``RECENT`` for a height."""
        sql = "SELECT 1 FROM rows WHERE tbl = ? AND key = ? AND height = ?"
        return bool(self._rows(sql, self._segment_at(RECENT, height), RECENT_MARK, height))

    def at(self, height: int) -> PastState:
        """The state after the block of this height, without table REPLAY and the identifiers of retired records."""
        return PastState(self, height)


def unfit(path: Path, network_id: bytes) -> str:
    """Return why an existing file is unusable; empty if it is usable or absent.

    Raises StorageFailed if a full disk prevents the check, since the file may be intact.
    """
    if not path.exists():
        return ""
    try:
        with told(path), closing(sqlite3.connect(f"{path.resolve().as_uri()}?mode=rw", uri=True)) as probe:
            [application_id] = probe.execute("PRAGMA application_id").fetchone()
            [version] = probe.execute("PRAGMA user_version").fetchone()
            if application_id != APPLICATION_ID or version not in _READABLE_FORMATS:
                return f"it has format {version}, and {INDEX_FORMAT} is known here"
            row = probe.execute("SELECT value FROM meta WHERE name = 'network_id'").fetchone()
            if row is None or row[0] != network_id:
                return "it belongs to another network"
            return ""
    except DamagedStore as error:
        return f"it is damaged ({error.why})"


def _weight(line: OutcomeLine) -> tuple[bool, bool, int]:
    return line.code == Reason.OK, line.code not in _FORGOTTEN, line.height


def first_bits(identifier: bytes) -> int:
    """Return as many leading bits as the largest of ``_BITS``."""
    return int.from_bytes(identifier[:2], "big")


def _found(listed: bytes, begins: bytes) -> Iterator[int]:
    """Yield the offsets of the entries whose identifiers have this prefix."""
    at = listed.find(begins)
    while at >= 0:
        if at % PLACE_BYTES == 0:
            yield at
        at = listed.find(begins, at + 1)


class PastState:
    """Rows as they stood after a block, with the face of a state: views read it as they read the newest one."""

    def __init__(self, index: IndexReader, height: int) -> None:
        self._index = index
        self.height = height
        self._has_recent: bool | None = None

    def get(self, table: int, key: bytes) -> bytes | None:
        """The row of a key; None if there was none."""
        if table == VIEW_INDEX_TABLE and key[0] in VIEW_INDEX_KINDS:
            return self._recent(lambda: self._index.row(RECENT, key, self.height))
        return self._index.row(table, key, self.height)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        """Return up to ``limit`` (key, row) with a prefix and beyond ``after``, in key order."""
        if table == VIEW_INDEX_TABLE and prefix and prefix[0] in VIEW_INDEX_KINDS:
            return self._recent(lambda: self._index.rows(RECENT, self.height, prefix, after, limit)) or []
        return self._index.rows(table, self.height, prefix, after, limit)

    def _recent(self, read: Callable[[], _T]) -> _T | None:
        """Read rows of the views' indexes. Either all of them are there, or none."""
        if self._has_recent is None:
            self._has_recent = self._index.has_recent(self.height)
        if not self._has_recent:
            return None
        found = read()
        if not self._index.has_recent(self.height):
            raise Pruned(f"the look-up table of height {self.height}", self.height + 1)
        return found


@contextmanager
def told(path: Path) -> Iterator[None]:
    """Translate SQLite and system errors to DamagedStore or StorageFailed."""
    try:
        yield
    except (sqlite3.Error, OSError) as error:
        if getattr(error, "sqlite_errorcode", 0) & 0xFF in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB):
            raise DamagedStore("the index is damaged", where=str(path), why=str(error)) from error
        raise StorageFailed(
            "the index cannot be read or written",
            where=str(path),
            why=getattr(error, "strerror", None) or str(error),
            hint="Check the disk and its free space. The index can be deleted; the node rebuilds it",
        ) from error
