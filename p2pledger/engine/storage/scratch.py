"""Disk space for rebuilds and temporary copies.

Temporary files go beside the data that they come from, because the system's temporary directory is often small, or in
memory. They take at most half of the free space there, so that a running node keeps room to write.
"""

from __future__ import annotations

import errno
import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from p2pledger.engine.interruption import defer_interruption
from p2pledger.engine.storage.files import BATCH_FILE_PREFIX

SCRATCH_PREFIX: Final = ".p2pledger-scratch-"
SCRATCH_HINT: Final = "Make room on the disk, or set TMPDIR to a disk with room"
_LOCK_FILE: Final = ".in-use"
"""Its owner locks this file, because the lock of a directory would not reach other machines on a network mount."""


def total_bytes(paths: Iterable[Path]) -> int:
    """Return the size of these files. A running node may delete one meanwhile."""
    total = 0
    for path in paths:
        with suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def database_bytes(directory: Path) -> int:
    """Return the size of a store's databases and their logs, which a temporary copy needs."""
    return total_bytes(path for path in directory.glob("*.db*") if not path.name.startswith(BATCH_FILE_PREFIX))


def missing_mib(directory: Path, needed_bytes: int) -> int:
    """Return how much more free space a directory's disk needs, rounded up; 0 if it has enough."""
    missing_bytes = needed_bytes - shutil.disk_usage(directory).free
    return max(0, (missing_bytes + 2**20 - 1) // 2**20)


def require_space(directory: Path, needed_bytes: int) -> None:
    """Raise OSError ``ENOSPC`` unless a directory's disk has this much free space."""
    if missing := missing_mib(directory, needed_bytes):
        raise OSError(errno.ENOSPC, f"{directory} needs {missing:,} MiB more free space")


def choose_scratch_parent(data: Path | None, needed_bytes: int) -> Path:
    """Return the directory ``data`` if it is writable and has room, or else the temporary one. Raises OSError."""
    if data is not None and os.access(data, os.W_OK) and not missing_mib(data, 2 * needed_bytes):
        return data.absolute()
    fallback = Path(tempfile.gettempdir())
    shares_disk = data is not None and data.stat().st_dev == fallback.stat().st_dev
    require_space(fallback, 2 * needed_bytes if shares_disk else needed_bytes)
    return fallback


@contextmanager
def scratch_directory(data: Path, needed_bytes: int) -> Iterator[Path]:
    """Yield a private directory with room for this many bytes, and delete it afterwards. Raises OSError."""
    remove_abandoned_scratch(data)  # It may hold the room that is needed.
    with scratch_in(choose_scratch_parent(data, needed_bytes)) as path:
        yield path


@contextmanager
def scratch_in(parent: Path) -> Iterator[Path]:
    """Yield a private directory in ``parent``, and delete it afterwards, with those of killed processes."""
    remove_abandoned_scratch(parent)
    with ExitStack() as stack:
        while True:
            with defer_interruption():
                path = Path(tempfile.mkdtemp(prefix=SCRATCH_PREFIX, dir=parent))
                stack.callback(_remove, path)
            try:
                stack.enter_context(_locked(path))
            except BlockingIOError, FileNotFoundError:  # Another process has taken it for abandoned.
                continue
            except OSError as error:
                if error.errno != errno.ENOLCK:  # On a network mount without locks, nobody deletes it either.
                    raise
            if (path / _LOCK_FILE).exists():
                break
        yield path


def remove_abandoned_scratch(data: Path) -> None:
    """Delete the scratch directories of killed processes."""
    for path in data.glob(f"{SCRATCH_PREFIX}*"):
        with suppress(OSError):
            if not path.is_symlink() and path.stat().st_uid == os.geteuid():
                with _locked(path):
                    _remove(path)


def _remove(path: Path) -> None:
    with defer_interruption():
        shutil.rmtree(path, ignore_errors=True)


@contextmanager
def _locked(directory: Path) -> Iterator[None]:
    """Lock a scratch directory, or raise BlockingIOError or FileNotFoundError."""
    with open(directory / _LOCK_FILE, "ab") as file:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if not os.path.samestat(os.fstat(file.fileno()), os.stat(file.name)):
            raise FileNotFoundError(file.name)  # Another process has deleted it meanwhile.
        yield
