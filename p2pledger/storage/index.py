"""The index of a node: what happened to each account, every row as each block left it, and where each transaction is.

    blocks      height -> block, time, and the outcome of its transactions
    entries     account, height -> what happened to the account in this block
    rows        table, key, height -> the row after this block, where the block changed it
    places      where to find a transaction by its identifier
    runs        how these are put together

All of it follows from the block log, so nothing here has to survive: a file that is damaged (DamagedStore, ``clear``),
of another format or of another network is thrown away, and made anew from the first block on. That is why nobody waits
for its disk. After a power cut the file is what it was at some earlier height.

What is written for a block goes to few places of the file, however many transactions the block has. Identifiers are
spread evenly, so a row for each would cost a page for each. They are gathered instead, and every 4,096 of them become a
*run*: 256 lists, by their first 8 bits. 16 runs are merged into one of 4,096 lists, by 12 bits, and 16 of those into
one of 65,536 lists. So a list has some 16 transactions, and there are few runs to look into.

One thread may write while another reads.
"""

from __future__ import annotations

import sqlite3
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import pairwise
from operator import itemgetter
from pathlib import Path
from typing import Final

from p2pledger.primitives.codec import encode_own
from p2pledger.primitives.responses.history import History
from p2pledger.storage.index_reader import (
    APPLICATION_ID,
    CACHE_KIB,
    INDEX_FILE,
    INDEX_FORMAT,
    MOST_IN_BLOCK,
    PLACE_BYTES,
    IndexReader,
    PastState,
    first_bits,
    told,
    unfit,
)
from p2pledger.storage.lock import DirectoryLock

__all__ = ["INDEX_FILE", "INDEX_FORMAT", "Index", "PastState", "remove_index"]

_GATHERED: Final = 4_096
"""Transactions that are found by looking through their blocks, before they become a run."""
_MERGED: Final = 16
"""Runs that are merged into one."""
_BITS: Final = (8, 12, 16)
"""Of an identifier: they say in which list of a run it is. Runs of a million transactions, with the most bits, are not
merged: whoever follows events would have to wait for it."""
_CHECKPOINT_PAGES: Final = 4_000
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
        path = folder / INDEX_FILE
        self.notes: list[str] = []
        with told(path):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._lock = DirectoryLock(folder, "the index of a node")
        try:
            if why := unfit(path, network_id):
                self.notes.append(f"{path} is made anew: {why}")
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
        """Throw everything away, to begin anew."""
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
                f"cache_size = -{CACHE_KIB}",
                f"wal_autocheckpoint = {_CHECKPOINT_PAGES}",
            ):
                writer.execute(f"PRAGMA {pragma}")
            if not writer.execute("SELECT count(*) FROM sqlite_master").fetchone()[0]:
                writer.execute("BEGIN")
                for table in _TABLES.split(";"):
                    writer.execute(table)
                writer.execute("INSERT INTO meta VALUES ('network_id', ?)", (network_id,))
                writer.execute(f"PRAGMA application_id = {APPLICATION_ID}")
                writer.execute(f"PRAGMA user_version = {INDEX_FORMAT}")
                writer.execute("COMMIT")
            self._writer = writer
            [self._listed] = writer.execute("SELECT coalesce(max(height), 0) FROM runs").fetchone()
            """Up to this height transactions are in runs."""
            since = "SELECT coalesce(sum(length(ids)), 0) / 32 FROM blocks WHERE height > ?"
            [self._gathered] = writer.execute(since, (self._listed,)).fetchone()

    @property
    def size_bytes(self) -> int:
        """What the index takes of the disk."""
        parts = (self.path, self.path.with_name(self.path.name + "-wal"))
        return sum(part.stat().st_size for part in parts if part.exists())

    # --- writing ------------------------------------------------------------------------------------------------------

    def write(self, histories: Sequence[History]) -> None:
        """The next blocks, all or none. StorageFailed where the disk does not take them."""
        assert self.height in (-1, histories[0].height - 1), "a block is missing"
        with told(self.path):
            self._writer.execute("BEGIN IMMEDIATE")
            try:
                gathered, listed = self._write(histories)
                self._writer.execute("COMMIT")
            except BaseException:
                if self._writer.in_transaction:
                    self._writer.execute("ROLLBACK")
                raise
        self._gathered, self._listed = gathered, listed

    def _write(self, histories: Sequence[History]) -> tuple[int, int]:
        """Sorted over all blocks, so that what lies together is written once: many blocks cost far less than each.

        How many transactions are gathered then, and up to which height they are in runs.
        """
        write = self._writer
        entries = [
            (account, history.height, encode_own(found))
            for history in histories
            for account, found in history.entries.items()
        ]
        write.executemany("INSERT INTO entries VALUES (?, ?, ?)", sorted(entries))
        rows = [(table, key, history.height, value) for history in histories for table, key, value in history.rows]
        write.executemany("INSERT INTO rows VALUES (?, ?, ?, ?)", sorted(rows, key=itemgetter(0, 1, 2)))
        gathered, listed = self._gathered, self._listed
        for history in histories:
            rules = encode_own(tuple(history.rules.items()))
            block = (history.height, history.id, history.time_ms, history.ids, history.codes, rules)
            write.execute("INSERT INTO blocks VALUES (?, ?, ?, ?, ?, ?)", block)
            gathered += len(history.ids) // 32
            if gathered >= _GATHERED:
                self._add_run(listed, history.height)
                gathered, listed = 0, history.height
        return gathered, listed

    def _add_run(self, listed: int, height: int) -> None:
        """Makes a run of the transactions that were gathered above ``listed``, and merges runs where there are many."""
        gathered = self._writer.execute("SELECT height, ids FROM blocks WHERE height > ?", (listed,))
        places = [
            ids[32 * index : 32 * index + 8] + (at * MOST_IN_BLOCK + index).to_bytes(8, "big")
            for at, ids in gathered
            for index in range(len(ids) // 32)
        ]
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
        new = "INSERT INTO runs (bits, height) VALUES (?, ?) RETURNING run"
        [(run,)] = self._writer.execute(new, (bits, height)).fetchall()
        for part in parts:
            places = sorted([part[at : at + PLACE_BYTES] for at in range(0, len(part), PLACE_BYTES)])
            rows, start = [], 0
            while start < len(places):
                number = first_bits(places[start]) >> (16 - bits)
                # Behind all places of this list, and before those of the next.
                end_bits = ((number + 1) << (16 - bits)) - 1
                end = bisect_left(places, end_bits.to_bytes(2, "big") + b"\xff" * PLACE_BYTES, start)
                rows.append((run, number, b"".join(places[start:end])))
                start = end
            self._writer.executemany("INSERT INTO places VALUES (?, ?, ?)", rows)


def remove_index(folder: Path) -> None:
    """Delete an index that nobody has open."""
    with told(folder):
        for suffix in ("", "-wal", "-shm"):
            (folder / f"{INDEX_FILE}{suffix}").unlink(missing_ok=True)
