"""A replica's directory: one snapshot for each version of the state machine, so that a rollback finds its own.

Only the holder of the lock saves. It replaces files atomically, so replicas that share the directory may read them.
"""

from __future__ import annotations

import logging
import os
from pathlib import Path
from typing import Final

from p2pledger.client.replica.state import ReplicaState
from p2pledger.engine.storage.errors import DirectoryInUse
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.primitives.errors import BadConfiguration, PeerFault

SNAPSHOT_FILE: Final = "replica.snapshot"
_locks: Final[dict[ReplicaDirectory, DirectoryLock]] = {}


class ReplicaDirectory:
    """An open directory. Raises OSError, and DirectoryInUse unless it is shared."""

    def __init__(self, path: Path, is_shared: bool) -> None:
        self.path, self._is_shared = path, is_shared
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.try_lock()

    @property
    def has_lock(self) -> bool:
        return self in _locks

    def try_lock(self) -> bool:
        try:
            _locks[self] = DirectoryLock(self.path, "a running replica")
        except DirectoryInUse as error:
            if not self._is_shared:
                error.hint += ". Workers of one service may pass share_directory=True"
                raise
        return self.has_lock

    def unlock(self) -> None:
        if self.has_lock:
            _locks.pop(self).release()

    def snapshot_path(self, version: int) -> Path:
        return self.path / (f"replica.v{version}.snapshot" if version else SNAPSHOT_FILE)

    def marker_path(self, version: int) -> Path:
        return self.snapshot_path(version).with_suffix(".diverged")

    def mark_diverged(self, version: int) -> None:
        """Bar a version's snapshot from migrations, which would drop the digests that expose it."""
        try:
            self.marker_path(version).touch()
            sync_directory(self.path)
        except OSError as error:  # It must not hide the divergence.
            sentence = "%s could not be marked as diverged, and must not be migrated: %s"
            logging.getLogger("p2pledger").error(sentence, self.snapshot_path(version), error)

    def load(self, state: ReplicaState, version: int) -> tuple[int, bytes]:
        """Return the position and the bytes of a version's snapshot. The position is 0 if there is no usable one."""
        path, marker = self.snapshot_path(version), self.marker_path(version)
        if version != state.version and marker.exists() and path.exists():
            sentence = "%s is not migrated, because its replica diverged. If that was a false alarm, remove %s"
            logging.getLogger("p2pledger").warning(sentence, path, marker)
            return 0, b""
        try:
            return state.snapshot_position(saved := path.read_bytes()), saved
        except FileNotFoundError:
            pass
        except PeerFault:
            if self.has_lock:
                path.replace(path.with_suffix(".damaged"))
            sentence = "%s is damaged, so the replica applies the channel's entries again"
            logging.getLogger("p2pledger").warning(sentence, path)
        except BadConfiguration as error:
            error.where, error.hint = str(path), error.hint or "Give each channel a directory of its own"
            self.unlock()  # The file must not be overwritten.
            raise
        return 0, b""


def _disown_locks() -> None:
    """Close a forked child's copies, which would keep the directories locked after the parent's replicas have ended."""
    while _locks:
        _locks.popitem()[1].close_inherited()


os.register_at_fork(after_in_child=_disown_locks)
