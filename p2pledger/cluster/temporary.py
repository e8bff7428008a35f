"""A temporary folder that is removed however this process ends, since it may hold keys."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final, Self

from p2pledger.engine import system
from p2pledger.engine.server.hosting.children import start_child

_KEEPER: Final = """
import os, shutil, signal, sys, time
for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
    signal.signal(number, signal.SIG_IGN)
sys.stdin.buffer.read()
for _ in range(300):  # Nodes may still be ending, and write.
    shutil.rmtree(sys.argv[1], ignore_errors=True)
    if not os.path.lexists(sys.argv[1]):
        break
    time.sleep(0.1)
"""
_MIN_FREE_MEMORY_BYTES: Final = 1 << 30
"""Containers often have only 64 MiB of shared memory."""


def memory_folder() -> Path | None:
    """Return a folder whose files need no syncs, if it has ample room and the user has not chosen a ``TMPDIR``."""
    if "TMPDIR" in os.environ or not os.access(system.MEMORY_DISK, os.W_OK):
        return None
    return system.MEMORY_DISK if shutil.disk_usage(system.MEMORY_DISK).free >= _MIN_FREE_MEMORY_BYTES else None


class TemporaryFolder:
    """``with TemporaryFolder() as folder``: gone at the end of the block, or soon after the end of this process.

    A process that is killed cannot clean up. So a small helper process waits on a pipe, and removes the folder when the
    creator's end of the pipe closes.
    """

    def __init__(self, prefix: str = "p2pledger-", parent: str | Path | None = None) -> None:
        self.path = Path(tempfile.mkdtemp(prefix=prefix, dir=parent))
        command = [sys.executable, "-I", "-S", "-c", _KEEPER, str(self.path)]
        self._keeper = start_child(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def remove(self) -> None:
        """Remove the folder now."""
        self._keeper.communicate()

    def leave(self, *secrets: Path) -> None:
        """Keep the folder for inspection, after deleting these files and folders from it."""
        for secret in secrets:
            if secret.is_dir():
                shutil.rmtree(secret)
            else:
                secret.unlink(missing_ok=True)
        self._keeper.kill()
        self._keeper.communicate()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.remove()
