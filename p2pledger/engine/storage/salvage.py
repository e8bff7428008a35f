"""Opens a store whose files are damaged as a whole. Nothing is deleted: such files move to a folder ``damaged-N``.

    damaged                                  then
    votes.db, or the record log              the node cannot know what it voted, and only observes
    pages or own entries of chain.db         every readable row is copied into a new file

The new ``chain.db`` ends with the newest final block whose entry is readable. The batch files stay in place, and supply
the lost rows of their batches. Other holes are repaired like any damaged block. It is built in a folder of its own,
whose renaming marks it as complete, so a crash either repeats the work or finishes the exchange of the files.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import Final

from p2pledger.engine.storage import pruning
from p2pledger.engine.storage.batch_files import list_batch_files, scan_batch_file
from p2pledger.engine.storage.damaged_rows import REBUILD_FILE, request_rebuild
from p2pledger.engine.storage.database import BATCH_FILES_FORMAT, CHAIN, Connection, translate_errors
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import VOTES_FILE, remove_durably, set_aside, sync_directory, write_durably
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.engine.storage.store import Store
from p2pledger.engine.storage.tables import (
    BATCHES,
    BLOCKS,
    CHAIN_FILE,
    FINALS,
    LOG_FILE,
    META,
    OPEN_BATCHES,
    OPEN_BLOCKS,
    PROVED_EPOCH_KEY,
    Column,
    Table,
    to_u64,
)
from p2pledger.engine.storage.verify import verify_block_row

_REBUILDING_FOLDER: Final = "rebuilding"
_REBUILT_FOLDER: Final = "rebuilt"
_WAL: Final = f"{CHAIN_FILE}-wal"
_KEPT_WAL: Final = f"{_WAL}-kept"
"""The name under which the write-ahead log is preserved.

SQLite deletes one that it finds empty, even when only reading.
"""
_COUNT_OPEN_BATCHES_SQL: Final = "SELECT count(*) FROM open_batches"
_WINDOW_ROWS: Final = 64
_WINDOWS_PER_COMMIT: Final = 4
_MAX_FAILURES: Final = 64 * 32
"""The most consecutive unreadable rowid ranges after which a table's salvage ends.

Their spacing doubles after every 64, so the last one lies beyond all rows.
"""


def open_salvaging(
    directory: Path, *, network_id: bytes, node_key: bytes, name: str, fresh: bool, has_peers: bool
) -> Store:
    """Open a store like ``Store.open``, but set damaged files aside and rebuild ``chain.db`` from its readable rows.

    Without peers, a ``chain.db`` with nothing readable is refused.
    """
    notes: list[str] = []
    salvaged: set[str] = set()
    if (directory / _REBUILT_FOLDER).exists():
        with _lock_directory(directory, name):
            _install_rebuilt_file(directory)
    # The copy of a killed rebuild takes the room that the next one needs.
    if (directory / _REBUILDING_FOLDER).exists():
        with _lock_directory(directory, name):
            shutil.rmtree(directory / _REBUILDING_FOLDER, ignore_errors=True)
    while True:
        try:
            store = Store.open(
                directory, network_id=network_id, node_key=node_key, name=name, fresh=fresh, repairs=True
            )
        except DamagedStore as error:
            file = VOTES_FILE if is_vote_log_damage(error) else CHAIN_FILE
            if file in salvaged:
                raise
            salvaged.add(file)
            if file == VOTES_FILE:
                fresh = False
                notes.append(set_aside_vote_log(directory, name, error))
                continue
            found = ": ".join(filter(None, (error.what, error.why)))
            with _lock_directory(directory, name):
                request_rebuild(directory, found)
                if (directory / _WAL).exists() and not (directory / _KEPT_WAL).exists():
                    write_durably(directory / _KEPT_WAL, (directory / _WAL).read_bytes())
                if not _copy_readable(directory, {"network_id": network_id, "node_key": node_key}) and not has_peers:
                    shutil.rmtree(directory / _REBUILDING_FOLDER)
                    raise
                (directory / _REBUILDING_FOLDER).rename(directory / _REBUILT_FOLDER)
                sync_directory(directory)
                notes.append(
                    f"{found}. It is rebuilt from its readable rows, "
                    f"and kept in {_install_rebuilt_file(directory).name}"
                )
        else:
            store.notes = (*notes, *store.notes)
            store.is_rebuilt = CHAIN_FILE in salvaged
            return store


@contextmanager
def _lock_directory(directory: Path, name: str) -> Iterator[None]:
    lock = DirectoryLock(directory, name)
    try:
        with translate_errors(str(directory)):
            yield
    finally:
        lock.release()


def is_vote_log_damage(error: BaseException) -> bool:
    """Return whether an error is about damage to ``votes.db`` or the record log."""
    return isinstance(error, DamagedStore) and error.where.startswith(VOTES_FILE)


def set_aside_vote_log(directory: Path, name: str, error: DamagedStore) -> str:
    """Set a damaged vote log aside, and return a sentence. ``votes.db`` moves first: the key cannot vote without it."""
    with _lock_directory(directory, name):
        kept = set_aside(directory, [VOTES_FILE, f"{VOTES_FILE}-wal", f"{VOTES_FILE}-shm"])
        with suppress(FileNotFoundError):  # The log stays too, since chain.db may lack its blocks.
            shutil.copyfile(directory / LOG_FILE, kept / LOG_FILE)
    return f"{': '.join(filter(None, (error.what, error.why)))}. The vote log is kept in {kept.name}"


def _install_rebuilt_file(directory: Path) -> Path:
    """Put the finished file in place, and return the folder of the old one. Every step can be repeated."""
    finished, kept = directory / _REBUILT_FOLDER, directory
    if (finished / CHAIN_FILE).exists():
        with closing(Connection(finished, CHAIN, alone=True)) as new:
            unused = [] if new.format_version() == BATCH_FILES_FORMAT else list_batch_files(directory)
        names = [CHAIN_FILE, _WAL, f"{CHAIN_FILE}-shm", _KEPT_WAL, *(path.name for path in unused)]
        kept = set_aside(directory, names)
        for path in list_batch_files(directory):  # The old file stays complete, even if the node deletes one of them.
            with suppress(OSError):
                os.link(path, kept / path.name)
        with suppress(FileNotFoundError):
            (kept / _KEPT_WAL).replace(kept / _WAL)
        (finished / CHAIN_FILE).rename(directory / CHAIN_FILE)
        sync_directory(directory)
    remove_durably(directory / REBUILD_FILE)
    shutil.rmtree(finished)
    sync_directory(directory)
    return kept


def _copy_readable(directory: Path, owner: dict[str, bytes]) -> bool:
    """Build the new file, and return whether it has a final block.

    Raises WrongStore if the old one is another node's.
    """
    folder = directory / _REBUILDING_FOLDER
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    try:
        with closing(Connection(folder, CHAIN, create=True)) as new:
            new.create_tables(owner)
            knows_open_batches = False
            with suppress(DamagedStore), closing(Connection(directory, CHAIN, alone=True)) as old:
                for table in CHAIN.tables:
                    _copy_table(old, new, table)
                    if table is META:
                        new.check_owner(owner["network_id"], owner["node_key"])
                _copy_pruned_digests(old, new)
                old.check_pages(OPEN_BATCHES)
                knows_open_batches = old.rows(_COUNT_OPEN_BATCHES_SQL) == new.rows(_COUNT_OPEN_BATCHES_SQL)
            with new.transaction():
                has_finals = _make_consistent(new)
                if not knows_open_batches:
                    _drop_orphan_batches(new)
                if has_finals and (paths := list_batch_files(directory)):
                    new.raise_format(BATCH_FILES_FORMAT)
                    _restore_batch_rows(new, paths)
            new.truncate_wal()
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)  # The disk may be full.
        raise
    sync_directory(folder)
    return has_finals


def _copy_table(old: Connection, new: Connection, table: Table) -> None:
    windows = _readable_row_ranges(old, table)
    while some := list(islice(windows, _WINDOWS_PER_COMMIT)):
        with new.transaction():
            new.insert(table, [row for rows in some for row in rows if table.is_intact(row)], replace=True)


def _readable_row_ranges(old: Connection, table: Table) -> Iterator[list[tuple[Column, ...]]]:
    """Yield the rows of a table by ranges of rowids. A search by rowid passes a damaged page that would end a scan."""
    try:
        old.rows(table.select + "LIMIT 0")
    except DamagedStore:  # The schema is damaged. Every search would fail, and slowly.
        return
    start, failures = 0, 0
    while failures < _MAX_FAILURES and start < 2**62:
        try:
            [(following,)] = old.rows(f"SELECT min(rowid) FROM {table.name} WHERE rowid >= ?", (start,))
            if following is None:
                return
            start, failures = max(start, min(following, 2**62)), 0
            yield old.rows(table.select + "WHERE rowid BETWEEN ? AND ?", (start, start + _WINDOW_ROWS - 1))
        except DamagedStore:
            rows = []
            for number in range(start, start + _WINDOW_ROWS):
                with suppress(DamagedStore):
                    rows += old.rows(table.select + "WHERE rowid = ?", (number,))
            failures = 0 if rows else failures + 1
            yield rows
        start += _WINDOW_ROWS << failures // 64


def _copy_pruned_digests(old: Connection, new: Connection) -> None:
    """Copy the readable digests of pruned batches."""
    if not old.row("SELECT 1 FROM sqlite_master WHERE name = 'pruned_batches'"):
        return
    with new.transaction():
        pruning.set_anchor(new, pruning.read_meta_number(new, "anchor"))
        for prefix in range(1 << 12):
            low, high = ((prefix << 4).to_bytes(2, "big"), (prefix << 4 | 15).to_bytes(2, "big") + b"\xff" * 30)
            with suppress(DamagedStore):
                for row in old.rows("SELECT digest FROM pruned_batches WHERE digest BETWEEN ? AND ?", (low, high)):
                    new.run("INSERT OR IGNORE INTO pruned_batches VALUES (?)", row)


def _make_consistent(chain: Connection) -> bool:
    """Recompute the entries that depended on lost rows. Return whether there is a final block."""
    chain.run("DELETE FROM meta WHERE name = ?", (PROVED_EPOCH_KEY,))
    lowest = chain.row(FINALS.select + "ORDER BY height LIMIT 1")
    if lowest is None:  # Like a new file. Its blocks would count as not final.
        for table in CHAIN.tables[1:]:
            chain.run(f"DELETE FROM {table.name}")
        chain.run("DROP TABLE IF EXISTS pruned_batches")
        chain.run("DELETE FROM meta WHERE name NOT IN ('network_id', 'node_key')")
        return False
    if chain.meta("base") is None:
        chain.set_meta("base", to_u64(lowest[0]) + lowest[2])
    first = pruning.read_meta_number(chain, "base")
    if first > 1 or pruning.read_meta_number(chain, "anchor"):
        pruning.set_anchor(chain, pruning.read_meta_number(chain, "anchor") or first)
    if first > 1:
        # Digests of pruned batches may be lost. Like a node that joined here, it must not propose such a batch again.
        chain.set_meta("joined", to_u64(first))
    [(newest,)] = chain.rows("SELECT max(height) FROM finals")
    chain.run("DELETE FROM receipts WHERE height > ?", (newest,))
    chain.run("DELETE FROM open_blocks WHERE id NOT IN (SELECT id FROM blocks) OR id IN (SELECT block FROM finals)")
    chain.run("DELETE FROM open_batches WHERE digest NOT IN (SELECT digest FROM batches)")
    unlisted = "SELECT id FROM blocks WHERE id NOT IN (SELECT id FROM open_blocks UNION ALL SELECT block FROM finals)"
    for [block_id] in chain.rows(unlisted):
        block = verify_block_row(chain.rows(BLOCKS.select + "WHERE id = ?", (block_id,))[0])
        if first <= block.height <= newest and not chain.row("SELECT 1 FROM finals WHERE height = ?", (block.height,)):
            continue  # Its entry among the final blocks is lost, and gets repaired.
        chain.insert(OPEN_BLOCKS, [OPEN_BLOCKS.add_checksum(block_id)])
    for row in chain.rows(BLOCKS.select + "WHERE id IN (SELECT id FROM open_blocks)"):
        if (block := verify_block_row(row)).height > newest:  # The node may have voted for it.
            held = [one for one in block.digests if chain.row("SELECT 1 FROM batches WHERE digest = ?", (one,))]
            chain.insert(OPEN_BATCHES, [OPEN_BATCHES.add_checksum(digest) for digest in held])
    # A damaged index may have kept a batch open that is final. The node would wait for ever to have it ordered.
    open_batches = {digest for [digest] in chain.rows("SELECT digest FROM open_batches")}
    if open_batches:
        chain.delete(OPEN_BATCHES, [digest for digest in _final_digests(chain) if digest in open_batches])
    return True


def _final_digests(chain: Connection) -> Iterator[bytes]:
    """Yield the digests in all stored blocks that are not listed as open."""
    open_blocks = {block_id for [block_id] in chain.rows("SELECT id FROM open_blocks")}
    for rows in chain.walk(BLOCKS, _WINDOW_ROWS):
        for row in rows:
            if row[1] not in open_blocks:
                yield from verify_block_row(row[1:]).digests


def _restore_batch_rows(chain: Connection, paths: list[Path]) -> None:
    """Rebuild the lost rows of final blocks' batches from the batch files. They are read only if a row is lost."""
    chain.run("CREATE TEMP TABLE lost (digest BLOB PRIMARY KEY) WITHOUT ROWID")
    lost_rows = 0
    for digest in _final_digests(chain):
        if not chain.row("SELECT 1 FROM batches WHERE digest = ?", (digest,)):
            lost_rows += chain.run("INSERT OR IGNORE INTO lost VALUES (?)", (digest,))
    for path in paths:
        with suppress(OSError):  # The peers supply the batches of an unreadable file.
            for batch in scan_batch_file(path) if lost_rows else ():
                if chain.run("DELETE FROM lost WHERE digest = ?", (batch.digest,)):
                    row = BATCHES.add_checksum(batch.digest, batch.maker, to_u64(batch.sequence), batch.location)
                    lost_rows -= chain.insert(BATCHES, [row])
    chain.run("DROP TABLE lost")


def _drop_orphan_batches(chain: Connection) -> None:
    """Delete the batches that are neither listed as open nor in a final block. They are fetched again if needed.

    They would count as ordered, and the node would refuse each block that orders one.
    """
    chain.run("CREATE TEMP TABLE known (digest BLOB PRIMARY KEY) WITHOUT ROWID")
    for digest in _final_digests(chain):
        chain.run("INSERT OR IGNORE INTO known VALUES (?)", (digest,))
    chain.run("INSERT OR IGNORE INTO known SELECT digest FROM open_batches")
    chain.run("DELETE FROM batches WHERE digest NOT IN (SELECT digest FROM known)")
    chain.run("DROP TABLE known")
