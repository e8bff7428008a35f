"""A node's index: each account's events, every version of each row, and the position of each transaction.

A position, called a *place* here, is a height and an index within that block.

    blocks      height -> block, time, and the outcome of its transactions
    headers     height -> header, and the evidence for the records that the block retired
    places      where to find a transaction by its identifier, or a record by its mark
    runs        how the places are grouped
    gathered    marks that are in no run yet

Rows and events are packed records in the tables of ``runs.py``. A migrated file also has those of ``legacy_layer.py``.

All of it follows from the block log, so writes do not wait for the disk: after a power cut the file is what it was at
an earlier height. A file that is damaged (DamagedStore, ``clear``), of an unknown format or of another network is
rebuilt. The old one moves to a folder ``damaged-N``, since the blocks that it was made from may be pruned or lost.

**Places** have uniformly distributed keys, so one SQL row for each would cost one page write for each. Every 4,096 of
them become a run of 256 lists, by their first 8 bits. 16 runs are merged into one of 4,096 lists, by 12 bits, and 16 of
those into one of 65,536 lists. So a list has about 16 places, and there are few runs to search.

One thread may write while another reads.
"""

from __future__ import annotations

import sqlite3
import sys
from array import array
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, NamedTuple

from p2pledger import core
from p2pledger.engine import system
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.ledger.trade_records import estimate_trade_rows, stored_table
from p2pledger.engine.server.loop.resources import cache_kib
from p2pledger.engine.storage.compacting import vacuum
from p2pledger.engine.storage.files import set_aside
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.market.history.packed import (
    JOURNAL,
    MAX_IN_BLOCK,
    PLACE_BYTES,
    RECENT,
    ROOTS,
    SUBTREES,
    UNSETTLED,
    Packed,
    packed_of,
)
from p2pledger.market.index import run_writer, upgrade
from p2pledger.market.index.legacy_layer import LegacyLayer
from p2pledger.market.index.mentions import decode_instructions, with_mentions
from p2pledger.market.index.queries import Queries, translate_errors
from p2pledger.market.index.reader import (
    APPLICATION_ID,
    INDEX_FILE,
    INDEX_FORMAT,
    RECENT_MARK,
    IndexReader,
    unfit,
)
from p2pledger.market.index.runs import NEWEST, merged
from p2pledger.market.index.unsettled import UnsettledLists
from p2pledger.primitives.codec import Value, decode_trusted, encode_trusted
from p2pledger.primitives.responses.history import VIEW_INDEX_TABLE, History

_GATHERED: Final = 4_096
"""The number of new transactions after which a look-up run is written. Until then, look-ups scan their blocks."""
_MERGED: Final = 16
"""The number of runs that are merged into one."""
_BITS: Final = (8, 12, 16)
"""For each size of look-up run, the number of an identifier's leading bits that select its list.

The largest runs, of a million transactions, are not merged, because that would delay event streams.
"""
_CHECKPOINT_PAGES: Final = 4_000
_KEPT_WAL_BYTES: Final = 128 << 20
"""The size to which the write-ahead log shrinks after the merge of a large table."""
_WRITER_CACHE_KIB: Final = 16_384
_MAX_SUBTREES: Final = 1_024
"""An estimate of the number of Merkle subtree hashes in a market's state.

It affects only how often the index writes a full copy of them.
"""
_RECENT_MS: Final = 3_600_000
"""The milliseconds of block time for which the index keeps past versions of the views' index rows."""
_PRUNED_BLOCKS: Final = 64
_PRUNED_ROWS: Final = 20_000
"""The maximum number of rows that one step of pruning deletes."""
_UNLISTED: Final = f"""
SELECT listed, (SELECT total(length(ids)) / 32 FROM blocks WHERE height > listed)
    + (SELECT total(length(data)) / {PLACE_BYTES} FROM gathered)
FROM (SELECT coalesce(max(height), 0) AS listed FROM runs)
"""
_TABLES: Final = """
CREATE TABLE meta (name TEXT PRIMARY KEY, value BLOB NOT NULL);
CREATE TABLE blocks (
    height INTEGER PRIMARY KEY, id BLOB NOT NULL, time_ms INTEGER NOT NULL,
    ids BLOB NOT NULL, codes BLOB NOT NULL, rules BLOB NOT NULL);
CREATE TABLE headers (
    height INTEGER PRIMARY KEY, header BLOB NOT NULL, certificate BLOB NOT NULL, retirement BLOB NOT NULL);
CREATE TABLE gathered (height INTEGER PRIMARY KEY, data BLOB NOT NULL);
CREATE TABLE runs (run INTEGER PRIMARY KEY, bits INTEGER NOT NULL, height INTEGER NOT NULL);
CREATE TABLE places (
    run INTEGER NOT NULL, list INTEGER NOT NULL, data BLOB NOT NULL, PRIMARY KEY (run, list)) WITHOUT ROWID
"""


class StateRoot(NamedTuple):
    """The state root after a block. ``is_fed`` means that the node has computed it, and not the index."""

    height: int
    root: bytes
    is_fed: bool = False


class Index(IndexReader):
    """A node's index file, open for writing. ``notes`` has messages for the log, such as why the index was rebuilt."""

    def __init__(self, folder: Path, network_id: bytes) -> None:
        """Open the index.

        Raises DirectoryInUse while another process has the folder, and StorageFailed if it cannot be written.
        """
        self.path = path = folder / INDEX_FILE
        self.notes: list[str] = []
        self.rebuilds = 0
        """How often ``clear`` has been called."""
        with translate_errors(path):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._lock = DirectoryLock(folder, "the index of a node")
        try:
            if why := unfit(path, network_id):
                self.notes.append(f"{path} is rebuilt: {why}. The old one is kept in {set_index_aside(folder).name}")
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
        """Set the index aside and start an empty one."""
        with self._reading:
            self.rebuilds += 1
            self._reader.close()
            self._writer.close()
            self.notes.append(f"The old index is kept in {set_index_aside(self.path.parent).name}")
            self._open_to_write(self.path, self._network_id)
            self._open_to_read()

    def _open_to_write(self, path: Path, network_id: bytes) -> None:
        with translate_errors(path):
            writer = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
            for pragma in (
                "journal_mode = WAL",
                "synchronous = NORMAL",
                "fullfsync = ON",
                "secure_delete = OFF",  # Some builds would overwrite the pages of each merged run.
                f"cache_size = -{cache_kib(_WRITER_CACHE_KIB)}",
                f"wal_autocheckpoint = {_CHECKPOINT_PAGES}",
                f"journal_size_limit = {_KEPT_WAL_BYTES}",
            ):
                writer.execute(f"PRAGMA {pragma}")
            self._writer = writer
        self._queries = Queries(writer, path)
        self._forget_cached()
        with self._transaction():
            [found] = writer.execute("PRAGMA user_version").fetchone()
            if found != INDEX_FORMAT:
                for table in f"{'' if found else _TABLES};{run_writer.TABLES}".split(";"):
                    writer.execute(table)
                writer.execute("INSERT OR IGNORE INTO meta VALUES ('network_id', ?)", (network_id,))
                writer.execute("INSERT INTO meta SELECT 'flushed', coalesce(max(height), -1) FROM blocks")
                if found:
                    upgrade.upgrade(self._queries, found, self._runs)
                writer.execute(f"PRAGMA application_id = {APPLICATION_ID}")
                writer.execute(f"PRAGMA user_version = {INDEX_FORMAT}")
            writer.execute("INSERT OR IGNORE INTO meta SELECT 'unmarked_shares', coalesce(max(height), -1) FROM blocks")
        migrated = self._queries.rows("SELECT value FROM meta WHERE name = 'migrated'")
        self._legacy = (LegacyLayer(self._queries), migrated[0][0]) if migrated else None
        """For a migrated index, the reader of its old-format tables and the last height in them; otherwise None."""

    @cached_property
    def _runs(self) -> run_writer.RunWriter:
        return run_writer.RunWriter(self._queries)

    def _forget_cached(self) -> None:
        vars(self).pop("_runs", None)
        self._unsettled: UnsettledLists | None = None
        self._unlisted: tuple[int, int] | None = None
        """The last height covered by a look-up run, and the number of transactions and search keys added since."""

    def add_causes(self, blocks: Mapping[int, Mapping[bytes, Sequence[Value]]], height: int) -> None:
        """Store the ``History.causes`` of migrated blocks, and record that the migration has reached a height."""
        is_done = height + 1 >= self.marked_from
        with self._transaction():
            for at, causes in blocks.items() if self._legacy else ():
                for account, own in causes.items():
                    LegacyLayer(self._queries).add_causes(at, account, own)
            self._writer.execute("DELETE FROM meta WHERE name = 'explained'")
            if not is_done:
                self._writer.execute("INSERT INTO meta VALUES ('explained', ?)", (height,))

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with translate_errors(self.path):
            self._writer.execute("BEGIN IMMEDIATE")
            try:
                yield
                self._writer.execute("COMMIT")
            except BaseException:
                self._forget_cached()
                if self._writer.in_transaction:
                    self._writer.execute("ROLLBACK")
                raise

    @property
    def size_bytes(self) -> int:
        """The size of the index on disk."""
        parts = (self.path, self.path.with_name(self.path.name + "-wal"))
        return sum(part.stat().st_size for part in parts if part.exists())

    @property
    def state_root(self) -> StateRoot | None:
        """The last root that was written. Releases up to 0.6.0 write none, so it may be below the newest height."""
        found: Any = self._rows("SELECT value FROM meta WHERE name = 'state_root'")
        values: Any = decode_trusted(found[0][0], what="root of the index") if found else None
        return None if values is None else StateRoot(values[0], values[1], bool(values[2]))

    # --- writing ------------------------------------------------------------------------------------------------------

    def write_root(self, root: StateRoot) -> None:
        with self._transaction():
            self._write_root(root)

    def _write_root(self, root: StateRoot | None) -> None:
        if root is not None:
            value = encode_trusted((root.height, root.root, int(root.is_fed)))
            self._writer.execute("INSERT OR REPLACE INTO meta VALUES ('state_root', ?)", (value,))

    def sync(self) -> None:
        """Make all writes survive a power cut. Raises OSError."""
        with suppress(FileNotFoundError), self.path.with_name(f"{self.path.name}-wal").open("rb") as log:
            system.sync_data(log.fileno())

    def begin(
        self, history: History, spaces: Iterable[tuple[int, int, Iterable[bytes]]], root: StateRoot | None = None
    ) -> None:
        """Write the first state of an empty index, as ``stream_first_history`` returns it.

        Each piece is committed, or the write-ahead log would hold a second copy of the state. The runs count as
        discarded until the last commit. So an interrupted call leaves an empty index, and the next reuses its space.
        """
        assert self.height < 0, "the index has begun already"

        def commit_each(pieces: Iterable[bytes]) -> Iterator[bytes]:
            for records in pieces:
                yield records
                self._writer.execute("COMMIT")
                self._writer.execute("BEGIN IMMEDIATE")

        height, packed = history.height, packed_of(history)
        with self._transaction():
            while self._runs.delete_discarded():
                pass
            runs = [
                (space, self._runs.write_run(run_writer.DISCARDED, height, height, commit_each(pieces), rows))
                for space, rows, pieces in spaces
            ]
            self._writer.executemany("UPDATE sorted_runs SET space = ? WHERE run = ?", runs)
            self._write_blocks([history], [packed])
            self._write_records([history], [packed])
            self._write_root(root)
            self._runs.flush()

    def write(self, histories: Sequence[History], root: StateRoot | None = None) -> None:
        """Write the next blocks and the root after them atomically. Raises StorageFailed if the disk refuses them."""
        assert self.height in (-1, histories[0].height - 1), "a block is missing"
        packed = [packed_of(history) for history in histories]
        with self._transaction():
            self._write_blocks(histories, packed)
            self._write_root(root)
            packed = self._add_lists(packed)
            if self._write_records(histories, packed):
                self._forget_recent(histories[-1].time_ms - _RECENT_MS)

    def _add_lists(self, packed: Sequence[Packed]) -> list[Packed]:
        """Return the blocks with the records of ``unsettled.py`` and ``mentions.py``, and record ``subjects_from``."""
        if not all(each.has_subjects for each in packed):
            self._unsettled = None
            return list(packed)
        first, height = self.subjects_from, packed[0].height - 1
        if self._unsettled is None:
            self._unsettled = UnsettledLists(self, height, is_outdated=first == NEWEST)
        marks = ("subjects_from", min(first, height + 1)), ("subjects_until", packed[-1].height)
        self._writer.executemany("INSERT OR REPLACE INTO meta VALUES (?, ?)", marks)
        completed = []
        for each in packed:
            records = core.read_records(each.parts.get(Table.INSTRUCTIONS, b""))
            changed = decode_instructions([(key, row) for key, _, row in records if row is not None])
            deleted = [key for key, _, row in records if row is None]
            completed.append(with_mentions(self._unsettled.add_changes(each, changed, deleted), changed))
        return completed

    def _write_records(self, histories: Sequence[History], packed: Sequence[Packed]) -> bool:
        """Write the blocks' packed records. Return whether the log was flushed."""
        spaces: defaultdict[int, list[bytes]] = defaultdict(list)
        counts = {ROOTS: ROOTS, SUBTREES: _MAX_SUBTREES}
        for history, own in zip(histories, packed, strict=True):
            for space, records in own.parts.items():
                spaces[space].append(records)
            if own.journal:
                spaces[JOURNAL].append(own.pieces())
            if history.tables:
                tables = sorted(history.tables)
                roots = [core.pack_record(bytes([table]), history.height, root) for table, root, _ in tables]
                spaces[ROOTS].append(b"".join(roots))
                counts |= {table: count for table, _, count in tables}
                if stored_table(Table.INSTRUCTIONS) in own.parts or stored_table(Table.LEGS) in own.parts:
                    counts |= estimate_trade_rows(counts)
        if VIEW_INDEX_TABLE in counts:
            counts[RECENT] = counts[VIEW_INDEX_TABLE]
        if self._unsettled is not None:
            counts[UNSETTLED] = self._unsettled.size
        first, last = histories[0].height, histories[-1].height
        recent = merged([*spaces.pop(RECENT, ()), core.pack_record(RECENT_MARK, last, b"")], core.NEWEST_VERSIONS)
        parts = [(RECENT, recent), *((space, merged(spaces.pop(space))) for space in list(spaces))]
        return self._runs.append(first, last, parts, counts)

    def _forget_recent(self, before_ms: int) -> None:
        """Delete the past versions of the views' index rows that only blocks before ``before_ms`` need."""
        needed = (
            "SELECT max(last) FROM sorted_runs LEFT JOIN blocks ON height = last "
            "WHERE space = ? AND is_base AND coalesce(time_ms, 0) < ?"
        )
        [(base,)] = self._queries.rows(needed, RECENT, before_ms)
        if base is not None and self._runs.discard_before(RECENT, base):
            while self._runs.delete_discarded():
                pass

    def _write_blocks(self, histories: Sequence[History], packed: Sequence[Packed]) -> None:
        write = self._writer
        listed, gathered = self._unlisted or write.execute(_UNLISTED).fetchone()
        for history, own in zip(histories, packed, strict=True):
            height, rules = history.height, encode_trusted(tuple(history.rules.items()))
            block = (height, history.id, history.time_ms, history.ids, history.codes, rules)
            write.execute("INSERT INTO blocks VALUES (?, ?, ?, ?, ?, ?)", block)
            if history.header:
                header = (height, history.header, history.certificate, history.retirement)
                write.execute("INSERT INTO headers VALUES (?, ?, ?, ?)", header)
            if own.places:
                write.execute("INSERT INTO gathered VALUES (?, ?)", (height, own.places))
            gathered += len(history.ids) // 32 + len(own.places) // PLACE_BYTES
            if gathered >= _GATHERED or height - listed >= _GATHERED:  # Empty blocks must not pile up either.
                self._add_run(listed, height)
                gathered, listed = 0, height
        self._unlisted = listed, gathered

    def _add_run(self, listed: int, height: int) -> None:
        """Write a look-up run for the transactions and search keys above the height ``listed``.

        Merge runs once there are enough.
        """
        gathered = self._writer.execute("SELECT height, ids FROM blocks WHERE height > ?", (listed,))
        places = [_places_of(ids, at) for at, ids in gathered if ids]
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
        """Write one look-up run, with entries grouped by their first ``bits`` bits. No group may span two parts."""
        run = self._writer.execute("INSERT INTO runs (bits, height) VALUES (?, ?)", (bits, height)).lastrowid
        for part in parts:
            # sqlite3 binds a bytearray at once, and looks for an adapter for each bytes.
            rows = [(run, number, bytearray(places)) for number, places in core.sort_places(part, bits)]
            self._writer.executemany("INSERT INTO places VALUES (?, ?, ?)", rows)

    # --- pruning ------------------------------------------------------------------------------------------------------

    def prune(self, base: int) -> bool:
        """Take one bounded step of pruning the history before the height ``base``. Return whether there was work.

        The blocks go first, so that readers get Pruned before anything that they need is deleted.
        """
        base, first = min(base, self.height), self.base
        with self._transaction():
            if first < base:
                first = min(base, first + _PRUNED_BLOCKS)
                self._writer.execute("INSERT OR IGNORE INTO meta VALUES ('pruned', x'01')")
                for table in ("blocks", "headers"):
                    self._writer.execute(f"DELETE FROM {table} WHERE height < ?", (first,))
                if self._legacy:
                    self._legacy[0].prune_events(first)
                return True
            if self._legacy and self._legacy[0].prune_rows(first, is_needed=first <= self._legacy[1]):
                return True
            return self._runs.prune(first) or self._prune_run(first)

    def _prune_run(self, base: int) -> bool:
        """Delete part of one look-up run that is older than ``base``, and return whether there was one.

        The newest run always stays, because its height shows where the transactions without a run begin.
        """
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
        with self._transaction():
            self._runs.flush()
        with translate_errors(self.path):
            vacuum(self._writer, self.path.parent)
            self._writer.execute("PRAGMA wal_checkpoint(TRUNCATE)")


def _places_of(ids: bytes, height: int) -> bytes:
    """Return the packed look-up entries of a block's transactions: 8 bytes of each identifier, and its position."""
    first, count = height * MAX_IN_BLOCK, len(ids) // 32
    places, positions = array("Q", bytes(PLACE_BYTES * count)), array("Q", range(first, first + count))
    if sys.byteorder == "little":
        positions.byteswap()
    places[::2], places[1::2] = array("Q", ids)[::4], positions
    return places.tobytes()


def set_index_aside(folder: Path) -> Path:
    """Move a closed index into a new folder, and return that folder."""
    with translate_errors(folder):
        return set_aside(folder, [f"{INDEX_FILE}{suffix}" for suffix in ("", "-wal", "-shm")])
