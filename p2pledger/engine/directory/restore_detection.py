"""Detects that a validator's directory was restored from a copy, whose vote log may lack the latest votes.

A copy does not preserve the inodes and change times of files. They are recorded when the key is created, and compared
at every start. A rollback of the whole disk preserves them, and is not detected.

``chown`` and ``chmod`` alter the key's change time just as overwriting it does. ``VIEW_FILE`` tells them apart. It
holds its own birth time, and is replaced by a new file while the node votes. So a version that was copied back holds
the birth time of another file. Where the file system keeps no birth times, any change of the key counts as a copy.

Peers may reveal a rollback that the files do not (``network/last_vote.py``). ``LATER_VOTE_FILE`` records that.
"""

from __future__ import annotations

import struct
from pathlib import Path
from typing import Final

from p2pledger.engine import system
from p2pledger.engine.directory.config import KEY_FILE
from p2pledger.engine.storage.files import VOTES_FILE, sync_directory, write_durably
from p2pledger.primitives.errors import BadConfiguration

ORIGINAL_MARKER_FILE: Final = "original"
VIEW_FILE: Final = "voted_view"
"""The file with a view (8 bytes) and its own birth time.

Its name does not match ``votes.db*``, so that copying those files does not restore an old one.
"""
_POSITION_FILE: Final = f"{VIEW_FILE}-position"
"""The file with the vote log's position, as three numbers. Earlier releases allow no more bytes in ``VIEW_FILE``."""
_POSITION: Final = struct.Struct(">QQQ")
LATER_VOTE_FILE: Final = "later_vote"
"""The file that holds the node's public key once its vote log is known to lack votes."""


def _read_voted_view(directory: Path) -> int:
    path = directory / VIEW_FILE
    return int.from_bytes(path.read_bytes()[:8], "big") if path.exists() else 0


def _write_voted_view(directory: Path, view: int) -> None:
    partial = directory / f"{VIEW_FILE}.partial"
    partial.unlink(missing_ok=True)
    with partial.open("xb") as file:
        file.write(view.to_bytes(8, "big") + system.birth_time(partial))
        file.flush()
        system.sync_file(file.fileno())
    partial.replace(directory / VIEW_FILE)
    sync_directory(directory)


def _is_view_original(directory: Path) -> bool:
    birth = system.birth_time(directory / VIEW_FILE)
    return bool(birth) and (directory / VIEW_FILE).read_bytes()[8:] == birth


def _fingerprint(directory: Path, *, follow_symlinks: bool = False) -> bytes:
    """Return the directory's fingerprint in format 1: a line for the node key, and one for the vote log if it exists.

    If the key is a link, the link itself is used, since a secret store recreates its target at each start.
    """
    key, votes = (directory / KEY_FILE).stat(follow_symlinks=follow_symlinks), directory / VOTES_FILE
    return (f"1 {key.st_ino} {key.st_ctime_ns}\n" + (f"{votes.stat().st_ino}\n" if votes.exists() else "")).encode()


def mark_original(directory: Path) -> None:
    """Declare that the vote log in this directory is the newest one of its key."""
    write_durably(directory / ORIGINAL_MARKER_FILE, _fingerprint(directory))
    _write_voted_view(directory, _read_voted_view(directory))


def is_marked_original(directory: Path) -> bool:
    """Return whether the directory's files match their recorded fingerprint, which shows that they are not copies."""
    path = directory / ORIGINAL_MARKER_FILE
    if not path.exists():
        return False
    for follow_symlinks in (False, True):  # Earlier releases marked a link's target.
        marked, found = path.read_bytes().split(), _fingerprint(directory, follow_symlinks=follow_symlinks).split()
        if len(marked) > 2 and _is_view_original(directory):
            marked[2] = found[2]  # The change time.
        if found[: len(marked)] == marked:
            return True
    return False


def _read_position(directory: Path, view: int) -> tuple[int, ...]:
    """Return the recorded position if it has this view. Otherwise it is from an earlier key or release."""
    path = directory / _POSITION_FILE
    data = path.read_bytes() if path.exists() else b""
    position = _POSITION.unpack(data) if len(data) == _POSITION.size else ()
    return position if view and position[:1] == (view,) else (view, 0, 0)


def require_newest_votes(directory: Path, view: int, first_view: int = 0, count: int = 0) -> None:
    """Record the ``vote_log_position`` in a marked directory. Call it at each start and stop, and every few seconds.

    Raises like ``check_vote_position``.
    """
    if check_vote_position(directory, view, first_view, count) and (directory / ORIGINAL_MARKER_FILE).exists():
        _write_voted_view(directory, view)  # First, because a position counts only if it has the recorded view.
        write_durably(directory / _POSITION_FILE, _POSITION.pack(view, first_view, count))


def check_vote_position(directory: Path, view: int, first_view: int, count: int) -> bool:
    """Return whether a ``vote_log_position`` is later than the recorded one.

    Raises BadConfiguration ``old_vote_log`` if it is earlier. The inode would not reveal an overwritten file. If
    ``first_view`` and ``count`` are 0, only the highest view is compared.
    """
    noted, position = _read_voted_view(directory), (view, first_view, count)
    noted_position = _read_position(directory, noted)
    if view < noted or ((first_view or count) and position < noted_position):
        ends = f"it ends with view {view}, and this key has voted up to view {noted}"
        raise BadConfiguration(
            "this validator's vote log was replaced by an older copy",
            where=str(directory),
            why=ends if view < noted else f"it lacks votes that this key has cast up to view {noted}",
            hint="Restore the newest vote log, or give the node a new key with: p2pledger node rekey",
            code="old_vote_log",
        )
    return position > noted_position


def record_later_vote(directory: Path, key: bytes) -> None:
    """Record that the vote log lacks votes of this key: a peer has shown one, or the open file was replaced.

    The key is then barred from voting at all later starts, by which time the peers may have forgotten that vote.
    """
    write_durably(directory / LATER_VOTE_FILE, key)


def has_later_vote(directory: Path, key: bytes) -> bool:
    path = directory / LATER_VOTE_FILE
    return path.exists() and path.read_bytes() == key


def require_original(directory: Path) -> None:
    """Raise BadConfiguration ``copied_directory`` if the files are not the marked originals.

    An unmarked directory passes.
    """
    if not (directory / ORIGINAL_MARKER_FILE).exists():
        return
    if not is_marked_original(directory):
        raise BadConfiguration(
            "this validator's directory is a copy",
            where=str(directory),
            why="with an old vote log it could contradict its own votes",
            hint="If it is a backup: p2pledger node rekey. If it is the newest state, and the original will never run "
            "again: p2pledger node moved",
            code="copied_directory",
        )
    if (directory / ORIGINAL_MARKER_FILE).read_bytes() != _fingerprint(directory) or not _is_view_original(directory):
        mark_original(directory)
