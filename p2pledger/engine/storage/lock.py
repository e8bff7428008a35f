"""One process per directory.

The lock is the kernel's (``flock``), so it is released however its holder exits. The file's content only names the
holder in error messages. The file is never deleted, because a third process could lock the deleted file.
"""

from __future__ import annotations

import errno
import fcntl
import os
from contextlib import suppress
from pathlib import Path

from p2pledger.engine.storage.errors import DirectoryInUse, StorageFailed

LOCK_FILE = "lock"
_UNWRITABLE = (errno.EROFS, errno.EACCES, errno.EPERM)


class DirectoryLock:
    """A directory's lock, held from construction until ``release``. Raises DirectoryInUse, naming the holder.

    With ``reading`` it also works without write permission. If there is no lock file then, no node can create one
    either.
    """

    def __init__(self, directory: Path, name: str, *, reading: bool = False) -> None:
        path = directory / LOCK_FILE
        self._file, self._is_named = -1, True
        try:
            try:
                self._file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
            except OSError as error:
                if not reading or error.errno not in _UNWRITABLE:
                    raise
                self._is_named = False
                if not path.exists():
                    return
                self._file = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        except OSError as error:
            raise StorageFailed(
                "the directory cannot be used", where=str(directory), why=error.strerror or str(error)
            ) from error
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            holder = os.pread(self._file, 4096, 0).decode("utf-8", "replace").strip() or "a process that just started"
            os.close(self._file)
            raise DirectoryInUse(
                f"the directory is in use by {holder}",
                where=str(directory),
                hint="Stop that process, or choose another directory",
            ) from None
        if self._is_named:
            with suppress(OSError):  # A full disk takes no name; the lock holds without one.
                os.ftruncate(self._file, 0)
                os.pwrite(self._file, f"{name} (process {os.getpid()})\n".encode(), 0)

    def close_inherited(self) -> None:
        """Close a forked child's copy. The parent keeps the lock, and its name stays in the file."""
        self._is_named = False
        self.release()

    def release(self) -> None:
        """Release the lock. Calling it again does nothing."""
        if self._file >= 0:
            if self._is_named:
                os.ftruncate(self._file, 0)
            os.close(self._file)
            self._file = -1
