"""The file ``reserve``, which keeps disk space for pruning.

Deleting blocks writes to the databases' logs before it frees anything, so it fails on a full disk. Only pruning may use
the reserve, and it puts the reserve back before the node runs. Otherwise a service manager's restarts would use it up.

The file is resized and never replaced, so it keeps its owner when another user prunes.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from p2pledger.engine import system
from p2pledger.engine.storage.errors import DirectoryInUse
from p2pledger.engine.storage.lock import DirectoryLock

RESERVE_FILE: Final = "reserve"
RESERVE_BYTES: Final = 64 * 2**20
"""Twice the room for a crashed node's record log, both write-ahead logs, and the kept batches of a batch file."""
_STAT_BLOCK_BYTES: Final = 512


def reserved_bytes(directory: Path) -> int:
    """Return the disk space that the reserve holds. A copy may have made it a sparse file, which holds none."""
    try:
        status = (directory / RESERVE_FILE).stat()
    except FileNotFoundError:
        return 0
    return min(status.st_size, status.st_blocks * _STAT_BLOCK_BYTES)


def is_disk_short(directory: Path) -> bool:
    """Return whether pruning may need the reserve."""
    return shutil.disk_usage(directory).free < RESERVE_BYTES


def fill_reserve(directory: Path) -> None:
    """Create or enlarge the reserve. It takes at most half of the available space, and never shrinks here."""
    if (size_bytes := _fair_size_bytes(directory)) > reserved_bytes(directory):
        _resize(directory, size_bytes)


def share_reserve(directory: Path) -> None:
    """Shrink the reserve to half of the available space, so that a node can start after a pruning that freed little."""
    if (size_bytes := _fair_size_bytes(directory)) < reserved_bytes(directory):
        _resize(directory, size_bytes)


@contextmanager
def using_reserve(directory: Path) -> Iterator[None]:
    """Free the reserve during a ``with`` block, if the disk is short of space and the node is stopped."""
    held_bytes = reserved_bytes(directory)
    if not held_bytes or not is_disk_short(directory) or _is_in_use(directory):
        yield
        return
    try:
        _resize(directory, 0)
        yield
    finally:
        _resize(directory, min(held_bytes, _available_bytes(directory)))


def _is_in_use(directory: Path) -> bool:
    try:
        DirectoryLock(directory, "p2pledger node storage", reading=True).release()
    except DirectoryInUse:
        return True
    return False


def _available_bytes(directory: Path) -> int:
    return reserved_bytes(directory) + shutil.disk_usage(directory).free


def _fair_size_bytes(directory: Path) -> int:
    return min(RESERVE_BYTES, _available_bytes(directory) // 2)


def _resize(directory: Path, size_bytes: int) -> None:
    """Resize the reserve as far as the disk allows. A node runs without one, too."""
    with suppress(OSError), open(os.open(directory / RESERVE_FILE, os.O_RDWR | os.O_CREAT, 0o600), "r+b") as file:
        if reserved_bytes(directory) < os.fstat(file.fileno()).st_size:
            file.truncate(0)  # Its holes may be anywhere.
        if size_bytes > reserved_bytes(directory):
            system.allocate_file(file.fileno(), size_bytes)
        else:
            file.truncate(size_bytes)
            system.sync_file(file.fileno())  # A journalling file system reuses the space only after a commit.
