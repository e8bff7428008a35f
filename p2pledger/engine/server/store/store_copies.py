"""Copies of the store of a running node, for backups and for checks that read all of it.

A long read in place would keep SQLite from emptying its log, and the node from restarting.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import IO

from p2pledger.engine import system
from p2pledger.engine.directory.config import CONFIG_FILE, SNAPSHOTS_FOLDER
from p2pledger.engine.storage.batch_files import link_batch_files, lock_batch_files
from p2pledger.engine.storage.copies import copy_database
from p2pledger.engine.storage.database import VOTES_LOG, Connection, translate_errors
from p2pledger.engine.storage.errors import DirectoryInUse, StorageFailed
from p2pledger.engine.storage.files import VOTES_FILE
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.engine.storage.log_recovery import apply_log_entries, logged_entries
from p2pledger.engine.storage.pruning import clear_logging_format
from p2pledger.engine.storage.scratch import SCRATCH_HINT, database_bytes, scratch_directory
from p2pledger.engine.storage.tables import CHAIN_FILE


def copy_chain(folder: Path, target: Path, stack: ExitStack) -> dict[Path, IO[bytes]]:
    """Copy all durable data of a node's block log, and link its snapshots. Return the open snapshot files by path.

    A pruned block log needs its snapshot, which the running node may delete. The links stay valid regardless,
    until ``stack`` closes. The batch files are not copied: until then, the node does not delete them.
    """
    held: dict[Path, IO[bytes]] = {}
    (target / SNAPSHOTS_FOLDER).mkdir()

    def hold_files() -> None:
        with translate_errors(str(folder)):
            stack.enter_context(lock_batch_files(folder))
        for found in set((folder / SNAPSHOTS_FOLDER).glob("*.snapshot")) - held.keys():
            with suppress(FileNotFoundError):
                held[found] = stack.enter_context(found.open("rb"))
                system.link_open_file(held[found], target / SNAPSHOTS_FOLDER / found.name)

    hold_files()
    if (folder / CHAIN_FILE).exists():
        entries = logged_entries(folder)
        copy_database(folder / CHAIN_FILE, target / CHAIN_FILE, hold_files)
        apply_log_entries(target, entries)
    return held


@contextmanager
def readable_store_directory(folder: Path, name: str) -> Iterator[Path]:
    """Yield a directory for ``Store.open_read_only``: the node's own, or a temporary copy if another process has it
    locked.
    """
    with ExitStack() as stack:
        try:
            with translate_errors(str(folder)):
                DirectoryLock(folder, name, reading=True).release()
        except DirectoryInUse:
            folder = _temporary_copy(folder, stack)
        yield folder


def _temporary_copy(folder: Path, stack: ExitStack) -> Path:
    try:
        with translate_errors(str(folder)):
            copy = stack.enter_context(scratch_directory(folder, database_bytes(folder)))
            with suppress(FileNotFoundError, PermissionError):  # A replay reads the cache setting from it.
                shutil.copyfile(folder / CONFIG_FILE, copy / CONFIG_FILE)
            # Votes first: a vote is never newer than its block.
            copy_database(folder / VOTES_FILE, copy / VOTES_FILE)
            with closing(Connection(copy, VOTES_LOG)) as votes, votes.transaction():
                clear_logging_format(votes)
            copy_chain(folder, copy, stack)
            link_batch_files(folder, copy)
    except StorageFailed as error:
        error.hint = f"The store of a running node is read from a copy. {SCRATCH_HINT}"
        raise
    return copy
