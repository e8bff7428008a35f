"""The index of a node: each account's events, every row as each block left it, and the place of each transaction.

    blocks      height -> block, time, and the outcome of its transactions
    headers     height -> header, and the evidence for the records that the block retired
    entries     account, height -> the account's events in this block, and the business causes of its movements
    executions  stream, height, place -> the executions of trading orders, or the trades of a book, up to this place
    rows        segment, key, height -> the row after this block, if the block changed it
    segments    the table and the heights that each segment covers
    places      where to find a transaction by its identifier, or a record by its mark
    runs        how the places are grouped
    gathered    marks that are in no run yet

All of it follows from the block log, so writes do not wait for the disk: after a power cut the file is what it was at
an earlier height. A file that is damaged (DamagedStore, ``clear``), of an unknown format or of another network is
deleted and rebuilt.

**Segments** keep the cost of reading and writing independent of the age of the ledger. A segment holds the rows of one
table at one height, and their later versions. When most of it is superseded, the current rows are copied into a new
one, and the old one never changes again. So a scan passes a bounded number of deleted rows, a write touches a part of
the file that is proportional to the state, and pruning deletes whole segments. The first segment of a table has the
table's number. Format 2 has only these, so it is migrated by adding tables.

**Runs** do the same for identifiers, which are spread evenly: a row for each would cost a page for each. Every 4,096 of
them become a run of 256 lists, by their first 8 bits. 16 runs are merged into one of 4,096 lists, by 12 bits, and 16 of
those into one of 65,536 lists. So a list has about 16 places, and there are few runs to search.

One thread may write while another reads.
"""

from __future__ import annotations

import sqlite3
import zlib
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import groupby, pairwise
from operator import itemgetter
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.market.index.reader import (
    ADDED_TABLES,
    APPLICATION_ID,
    CHUNK_ENTRIES,
    INDEX_FILE,
    INDEX_FORMAT,
    MOST_IN_BLOCK,
    PLACE_BYTES,
    RECENT,
    RECENT_MARK,
    ROOTS,
    SUBTREES,
    IndexReader,
    PastState,
    first_bits,
    told,
    unfit,
)
from p2pledger.primitives.codec import Value, encode_own
from p2pledger.primitives.responses.history import VIEW_INDEX_KINDS, VIEW_INDEX_TABLE, History

__all__ = ["INDEX_FILE", "INDEX_FORMAT", "Index", "PastState", "remove_index"]

_GATHERED: Final = 4_096
"""Transactions that are found by looking through their blocks, before they become a run."""
_MERGED: Final = 16
"""Runs that are merged into one."""
_BITS: Final = (8, 12, 16)
"""The leading bits of an identifier that select its list in a run. The largest runs, of a million transactions, are not
merged, because that would delay event streams."""
_CHECKPOINT_PAGES: Final = 4_000
_WRITER_CACHE_KIB: Final = 16_384
"""Rows are inserted in key order, so a write seldom returns to a page."""
_FIRST_SEGMENT: Final = 256
"""The number of the first segment that is not the first of its table."""
_VERSIONS_PER_ROW: Final = 5
_SPARE_VERSIONS: Final = 4_096
"""A segment ends when it holds ``_VERSIONS_PER_ROW`` versions for each current row, and this many more."""
_COMPRESSED_FROM: Final = 700
_CAUSES_COMPRESSED_FROM: Final = 200
"""Bytes of entries and of their causes from which they are compressed: a longer row would take a page of its own."""
_RECENT_MS: Final = 3_600_000
"""For how long, by the time of blocks, a reader can rely on the rows of ``RECENT``."""
_PRUNED_BLOCKS: Final = 64
_PRUNED_ROWS: Final = 20_000
"""The most that one step of pruning deletes."""
_TABLES: Final = """
CREATE TABLE meta (name TEXT PRIMARY KEY, value BLOB NOT NULL);
CREATE TABLE blocks (
    height INTEGER PRIMARY KEY, id BLOB NOT NULL, time_ms INTEGER NOT NULL,
    ids BLOB NOT NULL, codes BLOB NOT NULL, rules BLOB NOT NULL);
CREATE TABLE entries (
    account BLOB NOT NULL, height INTEGER NOT NULL, data BLOB NOT NULL, PRIMARY KEY (account, height)) WITHOUT ROWID;
CREATE TABLE rows (
    tbl INTEGER NOT NULL, key BLOB NOT NULL, height INTEGER NOT NULL, value BLOB, PRIMARY KEY (tbl, key, height)
) WITHOUT ROWID;
CREATE TABLE runs (run INTEGER PRIMARY KEY, bits INTEGER NOT NULL, height INTEGER NOT NULL);
CREATE TABLE places (
    run INTEGER NOT NULL, list INTEGER NOT NULL, data BLOB NOT NULL, PRIMARY KEY (run, list)) WITHOUT ROWID
"""


class Index(IndexReader):
    """The file, open for writing. ``notes`` say why an earlier one was thrown away."""

    def __init__(self, folder: Path, network_id: bytes) -> None:
        """DirectoryInUse while another process has the folder; StorageFailed where it cannot be written."""
        self.path = path = folder / INDEX_FILE
        self.notes: list[str] = []
        with told(path):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._lock = DirectoryLock(folder, "the index of a node")
        try:
            if why := unfit(path, network_id):
                self.notes.append(f"{path} is rebuilt: {why}")
                remove_index(folder)
            self._open_to_write(path, network_id)
            super().__init__(folder, network_id)
        except BaseException:
            self._lock.release()
            raise

    def close(self) -> None:
        super().close()
        self._writer.close()
        self._lock.release()

    def clear(self) -> None:
        """Delete the index and start an empty one."""
        with self._reading:
            self._reader.close()
            self._writer.close()
            remove_index(self.path.parent)
            self._open_to_write(self.path, self._network_id)
            self._open_to_read()

    def _open_to_write(self, path: Path, network_id: bytes) -> None:
        with told(path):
            writer = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
            for pragma in (
                "journal_mode = WAL",
                "synchronous = NORMAL",
                f"cache_size = -{_WRITER_CACHE_KIB}",
                f"wal_autocheckpoint = {_CHECKPOINT_PAGES}",
            ):
                writer.execute(f"PRAGMA {pragma}")
            self._writer = writer
        with self._transaction():
            if not writer.execute("SELECT count(*) FROM sqlite_master").fetchone()[0]:
                for table in _TABLES.split(";"):
                    writer.execute(table)
                writer.execute("INSERT INTO meta VALUES ('network_id', ?)", (network_id,))
                writer.execute(f"PRAGMA application_id = {APPLICATION_ID}")
            if writer.execute("PRAGMA user_version").fetchone()[0] != INDEX_FORMAT:
                self._migrate()

    def _migrate(self) -> None:
        """Bring the tables of format 2 to this format. Its blocks get no headers and no marks.

        Business causes need the blocks to be executed again, so the index process adds them later (``add_causes``).
        """
        write = self._writer
        for table in ADDED_TABLES:
            write.execute(f"CREATE TABLE {table}")
        write.execute("CREATE INDEX entries_by_height ON entries (height)")
        write.execute("CREATE INDEX executions_by_height ON executions (height)")
        write.execute("INSERT INTO segments SELECT tbl, tbl, -1, count(*) FROM rows GROUP BY tbl")
        write.execute("ALTER TABLE entries ADD COLUMN causes BLOB")
        write.execute("INSERT INTO meta SELECT 'explained', 0 FROM entries LIMIT 1")
        write.execute(f"PRAGMA user_version = {INDEX_FORMAT}")

    def add_causes(self, blocks: Mapping[int, Mapping[bytes, Sequence[Value]]], height: int) -> None:
        """Store the ``History.causes`` of migrated blocks, and record that the migration has reached a height."""
        is_done = height + 1 >= self.marked_from
        with self._transaction():
            self._writer.executemany(
                "UPDATE entries SET causes = ? WHERE account = ? AND height = ?",
                [
                    (_packed_causes(own), account, at)
                    for at, causes in blocks.items()
                    for account, own in causes.items()
                ],
            )
            self._writer.execute("DELETE FROM meta WHERE name = 'explained'")
            if not is_done:
                self._writer.execute("INSERT INTO meta VALUES ('explained', ?)", (height,))

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with told(self.path):
            self._writer.execute("BEGIN IMMEDIATE")
            try:
                yield
                self._writer.execute("COMMIT")
            except BaseException:
                if self._writer.in_transaction:
                    self._writer.execute("ROLLBACK")
                raise

    @property
    def size_bytes(self) -> int:
        """The size of the index on disk."""
        parts = (self.path, self.path.with_name(self.path.name + "-wal"))
        return sum(part.stat().st_size for part in parts if part.exists())

    # --- writing ------------------------------------------------------------------------------------------------------

    def write(self, histories: Sequence[History]) -> None:
        """The next blocks, all or none. StorageFailed where the disk does not take them."""
        assert self.height in (-1, histories[0].height - 1), "a block is missing"
        with self._transaction():
            self._write_entries(histories)
            self._write_rows(histories)
            self._write_blocks(histories)
            self._forget_recent(histories[-1].time_ms - _RECENT_MS)

    def _forget_recent(self, before_ms: int) -> None:
        """Delete the segments of ``RECENT`` that had ended by a block time."""
        needed = (
            "SELECT max(after) FROM segments LEFT JOIN blocks ON height = after "
            "WHERE tbl = ?1 AND coalesce(time_ms, 0) < ?2"
        )
        old = f"SELECT segment FROM segments WHERE tbl = ?1 AND after < ({needed})"
        for ended in self._writer.execute(old, (RECENT, before_ms)).fetchall():
            self._writer.execute("DELETE FROM rows WHERE tbl = ?", ended)
            self._writer.execute("DELETE FROM segments WHERE segment = ?", ended)

    def _write_entries(self, histories: Sequence[History]) -> None:
        entries = [
            (account, history.height, _packed(encode_own(found)), _packed_causes(history.causes.get(account)))
            for history in histories
            for account, found in history.entries.items()
        ]
        self._writer.executemany("INSERT INTO entries VALUES (?, ?, ?, ?)", sorted(entries))
        chunks = [
            (stream, history.height, at + len(chunk), _packed(encode_own(chunk)))
            for history in histories
            for stream, found in history.executions.items()
            for at in range(0, len(found), CHUNK_ENTRIES)
            for chunk in [found[at : at + CHUNK_ENTRIES]]
        ]
        self._writer.executemany("INSERT INTO executions VALUES (?, ?, ?, ?)", chunks)

    def _write_rows(self, histories: Sequence[History]) -> None:
        """Insert the versions in key order over all blocks, so that each page is written once."""
        write = self._writer
        newest = "SELECT tbl, max(segment), versions FROM segments GROUP BY tbl"
        segments: dict[int, tuple[int, int]] = {table: (number, size) for table, number, size in write.execute(newest)}
        waiting: defaultdict[int, list[tuple[bytes, int, bytes | None]]] = defaultdict(list)

        def flush(table: int) -> int:
            segment, versions = segments.get(table, (table, 0))
            rows = sorted(waiting.pop(table, ()), key=itemgetter(0))
            # sqlite3 binds a bytearray or a number at once, and looks for an adapter for each bytes or None.
            bound = [(bytearray(key), height, 0 if row is None else bytearray(row)) for key, height, row in rows]
            write.executemany(f"INSERT INTO rows VALUES ({segment}, ?, ?, nullif(?, 0))", bound)
            write.execute("INSERT OR IGNORE INTO segments VALUES (?, ?, -1, 0)", (segment, table))
            write.execute("UPDATE segments SET versions = ? WHERE segment = ?", (versions + len(rows), segment))
            return segment

        recent: dict[bytes, bytes | None] = {RECENT_MARK: b""}
        recent_count = None
        for history in histories:
            height = history.height
            for table, group in groupby(history.rows, itemgetter(0)):
                rows = [(key, height, value) for _, key, value in group]
                if table == VIEW_INDEX_TABLE:
                    recent.update((key, value) for key, _, value in rows if key[0] in VIEW_INDEX_KINDS)
                    rows = [row for row in rows if row[0][0] not in VIEW_INDEX_KINDS]
                waiting[table] += rows
            waiting[ROOTS] += [(bytes([table]), height, root) for table, root, _ in history.tables]
            if history.subtrees:
                waiting[SUBTREES] += [(key, height, hashes) for key, hashes in history.subtrees]
            counts = {ROOTS: ROOTS, SUBTREES: ROOTS} | {table: count for table, _, count in history.tables}
            recent_count = counts.get(VIEW_INDEX_TABLE, recent_count)
            if history is histories[-1]:
                waiting[RECENT] = [(key, height, value) for key, value in recent.items()]
                counts |= {} if recent_count is None else {RECENT: recent_count}
            for table, count in counts.items():
                versions = segments.get(table, (table, 0))[1] + len(waiting.get(table, ()))
                if versions > _VERSIONS_PER_ROW * count + _SPARE_VERSIONS:
                    segments[table] = self._begin_segment(table, flush(table), height)
        for table in sorted(waiting):
            flush(table)

    def _begin_segment(self, table: int, old: int, height: int) -> tuple[int, int]:
        """Copy the current rows of a segment into a new one. Return its number and its size."""
        write = self._writer
        [segment] = write.execute("SELECT max(?, max(segment) + 1) FROM segments", (_FIRST_SEGMENT,)).fetchone()
        current = "SELECT ?, key, max(height), value FROM rows WHERE tbl = ? GROUP BY key HAVING value IS NOT NULL"
        copied = write.execute(f"INSERT INTO rows {current}", (segment, old)).rowcount
        write.execute("INSERT INTO segments VALUES (?, ?, ?, ?)", (segment, table, height, copied))
        return segment, copied

    def _write_blocks(self, histories: Sequence[History]) -> None:
        write = self._writer
        [listed] = write.execute("SELECT coalesce(max(height), 0) FROM runs").fetchone()
        [gathered] = write.execute(
            "SELECT (SELECT total(length(ids)) / 32 FROM blocks WHERE height > ?) + total(length(data)) / ? "
            "FROM gathered",
            (listed, PLACE_BYTES),
        ).fetchone()
        for history in histories:
            height, rules = history.height, encode_own(tuple(history.rules.items()))
            block = (height, history.id, history.time_ms, history.ids, history.codes, rules)
            write.execute("INSERT INTO blocks VALUES (?, ?, ?, ?, ?, ?)", block)
            if history.header:
                header = (height, history.header, history.certificate, history.retirement)
                write.execute("INSERT INTO headers VALUES (?, ?, ?, ?)", header)
            if history.marks:
                first = height * MOST_IN_BLOCK
                places = b"".join([mark + (first + number).to_bytes(8, "big") for mark, number in history.marks])
                write.execute("INSERT INTO gathered VALUES (?, ?)", (height, places))
            gathered += len(history.ids) // 32 + len(history.marks)
            if gathered >= _GATHERED or height - listed >= _GATHERED:  # Empty blocks must not pile up either.
                self._add_run(listed, height)
                gathered, listed = 0, height

    def _add_run(self, listed: int, height: int) -> None:
        """Make a run of the transactions and marks above the height ``listed``, and merge runs if there are many."""
        gathered = self._writer.execute("SELECT height, ids FROM blocks WHERE height > ?", (listed,))
        places = [
            ids[32 * index : 32 * index + 8] + (at * MOST_IN_BLOCK + index).to_bytes(8, "big")
            for at, ids in gathered
            for index in range(len(ids) // 32)
        ]
        places += [data for (data,) in self._writer.execute("SELECT data FROM gathered")]
        self._writer.execute("DELETE FROM gathered")
        self._write_run(_BITS[0], height, [b"".join(places)])
        for bits, more_bits in pairwise(_BITS):
            runs = [run for (run,) in self._writer.execute("SELECT run FROM runs WHERE bits = ?", (bits,))]
            if len(runs) < _MERGED:
                break
            of_these = f"FROM places WHERE run IN ({', '.join(map(str, runs))})"
            lists = (
                b"".join([data for (data,) in self._writer.execute(f"SELECT data {of_these} AND list = ?", (number,))])
                for number in range(1 << bits)
            )
            self._write_run(more_bits, height, lists)
            self._writer.execute(f"DELETE {of_these}")
            self._writer.execute("DELETE FROM runs WHERE bits = ?", (bits,))

    def _write_run(self, bits: int, height: int, parts: Iterable[bytes]) -> None:
        """``parts`` are places, each with all of some lists."""
        run = self._writer.execute("INSERT INTO runs (bits, height) VALUES (?, ?)", (bits, height)).lastrowid
        for part in parts:
            places = sorted([part[at : at + PLACE_BYTES] for at in range(0, len(part), PLACE_BYTES)])
            rows, start = [], 0
            while start < len(places):
                number = first_bits(places[start]) >> (16 - bits)
                # Behind all places of this list, and before those of the next.
                end_bits = ((number + 1) << (16 - bits)) - 1
                end = bisect_left(places, end_bits.to_bytes(2, "big") + b"\xff" * PLACE_BYTES, start)
                rows.append((run, number, bytearray().join(places[start:end])))
                start = end
            self._writer.executemany("INSERT INTO places VALUES (?, ?, ?)", rows)

    # --- pruning ------------------------------------------------------------------------------------------------------

    def prune(self, base: int) -> bool:
        """Take one bounded step towards an index that begins with the state at a height. Return whether it did any.

        The blocks go first, so that readers get Pruned before anything that they need is deleted.
        """
        base, first = min(base, self.height), self.base
        with self._transaction():
            if first < base:
                first = min(base, first + _PRUNED_BLOCKS)
                self._writer.execute("INSERT OR IGNORE INTO meta VALUES ('pruned', x'01')")
                for table in ("blocks", "headers", "entries", "executions"):
                    self._writer.execute(f"DELETE FROM {table} WHERE height < ?", (first,))
                return True
            return self._prune_segment(first) or self._prune_run(first)

    def _prune_segment(self, base: int) -> bool:
        write = self._writer
        [segment] = write.execute(
            "SELECT min(segment) FROM segments JOIN "
            "(SELECT tbl, max(after) AS needed FROM segments WHERE after <= ? GROUP BY tbl) USING (tbl) "
            "WHERE after < needed",
            (base,),
        ).fetchone()
        if segment is None:
            return False
        last = "SELECT key, height FROM rows WHERE tbl = ? ORDER BY key, height LIMIT 1 OFFSET ?"
        if end := write.execute(last, (segment, _PRUNED_ROWS)).fetchone():
            write.execute("DELETE FROM rows WHERE tbl = ? AND (key, height) < (?, ?)", (segment, *end))
        else:
            write.execute("DELETE FROM rows WHERE tbl = ?", (segment,))
            write.execute("DELETE FROM segments WHERE segment = ?", (segment,))
        return True

    def _prune_run(self, base: int) -> bool:
        """The newest run stays: its height says where the gathered transactions begin."""
        old = "SELECT min(run) FROM runs WHERE height <= ? AND run < (SELECT max(run) FROM runs)"
        [run] = self._writer.execute(old, (base,)).fetchone()
        if run is None:
            return False
        lists = "DELETE FROM places WHERE run = ?1 AND list < (SELECT min(list) + ?2 FROM places WHERE run = ?1)"
        if not self._writer.execute(lists, (run, _PRUNED_ROWS)).rowcount:
            self._writer.execute("DELETE FROM runs WHERE run = ?", (run,))
        return True

    def shrink(self) -> None:
        """Return the free pages to the file system. This needs free space for twice the remaining data."""
        with told(self.path):
            self._writer.execute("VACUUM")
            self._writer.execute("PRAGMA wal_checkpoint(TRUNCATE)")


def _packed(data: bytes, compressed_from: int = _COMPRESSED_FROM) -> bytes:
    return zlib.compress(data, 1) if len(data) >= compressed_from else data


def _packed_causes(causes: Sequence[Value] | None) -> bytes | None:
    return _packed(encode_own(causes), _CAUSES_COMPRESSED_FROM) if causes else None


def remove_index(folder: Path) -> None:
    """Delete an index that nobody has open."""
    with told(folder):
        for suffix in ("", "-wal", "-shm"):
            (folder / f"{INDEX_FILE}{suffix}").unlink(missing_ok=True)
