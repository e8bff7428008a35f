"""Notices that a file of an open store was deleted, replaced or overwritten.

Writes to such a file still succeed, but no restart would find them. So the store fails, as after an error of the disk,
and the next start applies its usual rules to the remaining files. An open ``chain.db`` may be the network's only copy,
so it is saved before it is closed, and then put back.
"""

from __future__ import annotations

import shutil
import sqlite3
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.database import CHAIN, Connection, remove_orphan_wal, translate_errors
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.engine.storage.files import VOTES_FILE, sync_directory
from p2pledger.engine.storage.newest_votes import NewestVotes
from p2pledger.engine.storage.record_log import Cursor
from p2pledger.engine.storage.tables import CHAIN_FILE, LOG_FILE, META
from p2pledger.primitives.errors import P2PLedgerError

_WATCHED_FILES: Final = (VOTES_FILE, CHAIN_FILE, f"{VOTES_FILE}-wal", f"{CHAIN_FILE}-wal", LOG_FILE)
_RESCUED_FILE: Final = f"{CHAIN_FILE}-rescued"


def _inode(path: Path) -> int | None:
    with translate_errors(path.name), suppress(FileNotFoundError):
        return path.stat().st_ino
    return None


def _checkpointed_sequence(path: Path, start: Cursor) -> int | None:
    """Return the cursor's sequence number in a database without its WAL; -1 if the file is no database.

    Return None if it is unknown, as after a checkpoint that a reader has cut short. Only SQLite may open the file,
    because closing any other descriptor would drop this process's locks.
    """
    try:
        with closing(sqlite3.connect(f"{path.as_uri()}?mode=ro&immutable=1", uri=True)) as file:
            if file.execute("PRAGMA page_count").fetchone() == (0,):
                return -1
            # A stale page also hides the cursor, so it is absent only if its neighbour in the index is found.
            row = file.execute(f"{META.select}WHERE name IN ('log', 'network_id') ORDER BY name LIMIT 1").fetchone()
    except (sqlite3.Error, UnicodeDecodeError) as error:
        return -1 if getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_NOTADB else None
    if row is None or not META.is_intact(row):
        return None
    cursor = Cursor.decode(row[1]) if row[0] == "log" else Cursor()
    # An earlier run's number may exceed this run's ``start``, since a new votes.db counts from zero again.
    return cursor.sequence if cursor.log_id == start.log_id else min(cursor.sequence, start.sequence)


def _is_truncated(database: Connection) -> bool:
    """Return whether a database and its WAL together are too short for the pages in use."""
    pragmas = "pragma_page_count, pragma_freelist_count, pragma_page_size"
    try:
        used_bytes: int = database.rows(f"SELECT (page_count - freelist_count) * page_size FROM {pragmas}")[0][0]
        # The WAL comes first, since another process may checkpoint it meanwhile.
        return Path(f"{database.path}-wal").stat().st_size + database.path.stat().st_size < used_bytes
    except (OSError, DamagedStore) as error:
        return isinstance(error, DamagedStore)


class FileWatch:
    """Remembers the inodes of a store's files. They are open, so no new file can have the same."""

    def __init__(self, chain: Connection, votes: Connection) -> None:
        self._chain, directory = chain, chain.path.parent
        self.newest_votes = NewestVotes(votes)
        self._start = Cursor.load_from(votes)
        self._sequences = {directory / name: 0 for name in (VOTES_FILE, CHAIN_FILE)}
        self.overwritten_files()
        self._inodes = {directory / name: _inode(directory / name) for name in _WATCHED_FILES}

    def lost_files(self) -> list[str]:
        return [path.name for path, inode in self._inodes.items() if _inode(path) != inode]

    def overwritten_files(self) -> list[str]:
        """Return the databases that were emptied or set back in place. The caller holds the store's write lock."""
        found = set()
        for path, before in self._sequences.items():
            if (sequence := _checkpointed_sequence(path, self._start)) is not None:
                self._sequences[path] = max(before, sequence)
                if sequence < before:
                    found.add(path.name)
        if _is_truncated(self._chain):
            found.add(CHAIN_FILE)
        try:
            if not self.newest_votes.are_stored():
                found.add(VOTES_FILE)
        except DamagedStore:
            found.add(VOTES_FILE)
        return sorted(found)


def _checkpoint(database: Connection) -> bool:
    """Empty a WAL into its open database, or return False. Closing does not, if the file is moved or open elsewhere."""
    with suppress(P2PLedgerError):
        return not database.rows("PRAGMA wal_checkpoint(TRUNCATE)")[0][0]
    return False


def _has_data(path: Path) -> bool:
    return path.exists() and path.stat().st_size > 0


def rescue_votes(votes: Connection, lost: list[str]) -> StorageFailed:
    """Save the votes of a lost WAL, and return the error to raise. It names ``votes.db`` if votes may be lost."""
    where, hint = lost[0], "Start the node again"
    if VOTES_FILE in lost or (f"{VOTES_FILE}-wal" in lost and (not _checkpoint(votes) or LOG_FILE in lost)):
        where = VOTES_FILE
        hint += ". Without its votes, a validator only observes until it has a new key: p2pledger node rekey"
    what, why = "a file was deleted or replaced while the node ran", f"the node lost {', '.join(lost)}"
    return StorageFailed(what, where=where, why=why, hint=hint, code="file_lost")


def rescue_chain(chain: Connection, lost: list[str]) -> None:
    """Save an open block log whose file or WAL is gone, if the disk has ample room. Otherwise the peers supply it."""
    if CHAIN_FILE not in lost and f"{CHAIN_FILE}-wal" not in lost:
        return
    partial = chain.path.with_name(f"{_RESCUED_FILE}.partial")
    with suppress(OSError, P2PLedgerError):
        is_whole = _checkpoint(chain)  # A file that has taken this one's place must not inherit its WAL either.
        if _has_data(chain.path) and (is_whole or CHAIN_FILE in lost):
            return
        size_bytes = chain.rows("PRAGMA page_count")[0][0] * chain.rows("PRAGMA page_size")[0][0]
        if 2 * size_bytes < shutil.disk_usage(partial.parent).free:
            partial.unlink(missing_ok=True)
            chain.copy_to(partial)
            partial.replace(partial.with_name(_RESCUED_FILE))
            sync_directory(partial.parent)
            if CHAIN_FILE not in lost:
                chain.path.unlink()


def restore_rescued_chain(directory: Path) -> list[str]:
    """Put a rescued block log in the place of the missing one, and return a note. The store must be closed."""
    with translate_errors(_RESCUED_FILE):
        if not (directory / _RESCUED_FILE).exists() or _has_data(directory / CHAIN_FILE):
            return []
        remove_orphan_wal(directory, CHAIN)
        sync_directory(directory)
        (directory / _RESCUED_FILE).replace(directory / CHAIN_FILE)
        sync_directory(directory)
    return [f"{CHAIN_FILE} was deleted while the node ran, and is restored from the copy that the node saved"]
