"""Notices that a file of an open store was deleted or replaced.

Writes to such a file still succeed, but no restart would find them. So the store fails, as after an error of the disk,
and the next start applies its usual rules to the remaining files. An open ``chain.db`` may be the network's only copy,
so it is saved before it is closed.
"""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.database import Connection, translate_errors
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.tables import CHAIN_FILE, LOG_FILE, VOTES_FILE
from p2pledger.primitives.errors import P2PLedgerError

_WATCHED_FILES: Final = (VOTES_FILE, CHAIN_FILE, f"{VOTES_FILE}-wal", f"{CHAIN_FILE}-wal", LOG_FILE)
_RESCUED_FILE: Final = f"{CHAIN_FILE}-rescued"


def _inode(path: Path) -> int | None:
    with translate_errors(path.name), suppress(FileNotFoundError):
        return path.stat().st_ino
    return None


class FileWatch:
    """Remembers the inodes of a store's files. They are open, so no new file can have the same."""

    def __init__(self, directory: Path) -> None:
        self._inodes = {directory / name: _inode(directory / name) for name in _WATCHED_FILES}

    def lost_files(self) -> list[str]:
        return [path.name for path, inode in self._inodes.items() if _inode(path) != inode]


def lost_files_error(names: list[str]) -> StorageFailed:
    hint = "Start the node again"
    if VOTES_FILE in names:
        hint += ". Without its votes, a validator only observes until it has a new key: p2pledger node rekey"
    what = "the file was deleted or replaced while the node ran"
    return StorageFailed(what, where=names[0], hint=hint, code="file_lost")


def rescue_chain(chain: Connection) -> None:
    """Save an open block log whose file is gone, if the disk has ample room. Otherwise the peers must supply it."""
    partial = chain.path.with_name(f"{_RESCUED_FILE}.partial")
    with suppress(OSError, P2PLedgerError):
        size_bytes = chain.rows("PRAGMA page_count")[0][0] * chain.rows("PRAGMA page_size")[0][0]
        if not chain.path.exists() and 2 * size_bytes < shutil.disk_usage(partial.parent).free:
            partial.unlink(missing_ok=True)
            chain.copy_to(partial)
            partial.replace(partial.with_name(_RESCUED_FILE))
            sync_directory(partial.parent)


def restore_rescued_chain(directory: Path) -> list[str]:
    """Put a rescued block log in the place of the missing one, and return a note. Remove the orphaned WAL first."""
    with translate_errors(_RESCUED_FILE):
        if (directory / CHAIN_FILE).exists() or not (directory / _RESCUED_FILE).exists():
            return []
        sync_directory(directory)
        (directory / _RESCUED_FILE).replace(directory / CHAIN_FILE)
        sync_directory(directory)
    return [f"{CHAIN_FILE} was deleted while the node ran, and is restored from the copy that the node saved"]
