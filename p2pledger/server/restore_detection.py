"""Detects that a validator's directory was restored from a copy, whose vote log may lack the latest votes.

A copy does not preserve the inodes and change times of files. They are recorded when the key is created, and compared
at every start. A rollback of the whole disk preserves them, and is not detected.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from p2pledger.primitives.errors import BadConfiguration
from p2pledger.server.config import KEY_FILE
from p2pledger.storage.files import write_durably
from p2pledger.storage.tables import VOTES_FILE

__all__ = [
    "ORIGINAL_FILE",
    "VIEW_FILE",
    "is_marked_original",
    "mark_original",
    "require_newest_votes",
    "require_original",
]

ORIGINAL_FILE: Final = "original"
VIEW_FILE: Final = "voted_view"
"""Not named after the vote log: a copy of ``votes.db*`` must not bring an old one back."""


def _fingerprint(directory: Path) -> bytes:
    """Format 1: a line for the node key, and one for the vote log once there is one."""
    key, votes = (directory / KEY_FILE).stat(), directory / VOTES_FILE
    return (f"1 {key.st_ino} {key.st_ctime_ns}\n" + (f"{votes.stat().st_ino}\n" if votes.exists() else "")).encode()


def mark_original(directory: Path) -> None:
    """Declare that the vote log in this directory is the newest one of its key."""
    write_durably(directory / ORIGINAL_FILE, _fingerprint(directory))


def is_marked_original(directory: Path) -> bool:
    """Whether there is a mark, and these are its files."""
    path = directory / ORIGINAL_FILE
    return path.exists() and _fingerprint(directory).startswith(path.read_bytes())


def require_newest_votes(directory: Path, view: int) -> None:
    """Notes how far the vote log of a marked directory reaches, at each start and stop.

    BadConfiguration ``old_vote_log`` if it reached further before: a file that is overwritten keeps its inode.
    """
    path = directory / VIEW_FILE
    noted = int.from_bytes(path.read_bytes()[:8], "big") if path.exists() else 0
    if view < noted:
        raise BadConfiguration(
            "an older vote log was put back",
            where=str(directory),
            why=f"it ends with view {view}, and this key has voted up to view {noted}",
            hint="Put the newest one back, or: p2pledger node rekey",
            code="old_vote_log",
        )
    if view > noted and (directory / ORIGINAL_FILE).exists():
        write_durably(path, view.to_bytes(8, "big"))


def require_original(directory: Path) -> None:
    """BadConfiguration ``copied_directory`` if these are not the files that were marked. Unmarked ones pass."""
    path = directory / ORIGINAL_FILE
    if not path.exists():
        return
    marked, found = path.read_bytes(), _fingerprint(directory)
    if not found.startswith(marked):
        raise BadConfiguration(
            "this validator's directory is a copy, or its key file has a new owner or mode",
            where=str(directory),
            why="with an old vote log it could contradict its own votes",
            hint="If it is a backup: p2pledger node rekey. If it is the newest state, and the original will never run "
            "again: p2pledger node moved",
            code="copied_directory",
        )
    if found != marked:
        mark_original(directory)
