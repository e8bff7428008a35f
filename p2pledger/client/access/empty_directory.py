"""Fills a new directory for ``node init`` or ``node restore``, so that an interrupted command can be repeated.

The command builds its files in a scratch folder inside the directory, lists them in ``UNFINISHED_FILE``, and then moves
them into place. That file is created first and removed last, and is locked in between. While it exists, the directory
is no institution, so the listed keys have never been used.

The next command deletes the scratch folder, and the listed files if they are unchanged. A name proves nothing: the
operator may have put the only copy of ``keys/`` there meanwhile.
"""

from __future__ import annotations

import fcntl
import json
import shutil
import stat
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from p2pledger.client.access.directory import UNFINISHED_FILE
from p2pledger.engine import system
from p2pledger.engine.interruption import defer_interruption
from p2pledger.engine.storage.errors import DirectoryInUse
from p2pledger.engine.storage.files import read_bounded, sync_directory
from p2pledger.engine.storage.scratch import SCRATCH_PREFIX, remove_abandoned_scratch, scratch_in
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.parsers import parse_json

_UNIT_LINK: Final = ".node"
"""The link that the systemd unit makes. Earlier units also make it on an empty disk."""


@contextmanager
def build_directory(directory: Path, inputs: Iterable[Path | None] = ()) -> Iterator[Path]:
    """Yield a scratch folder, whose contents move into a new or empty directory if the ``with`` block succeeds.

    ``inputs`` are files that the block reads. The directory is refused if it holds one of them.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for path in filter(None, inputs):
        place = path.resolve()
        if place.is_relative_to(directory.resolve()) and not place.is_relative_to(directory.resolve() / "lost+found"):
            raise _not_empty_error(directory, [path])
    remove_abandoned_scratch(directory)
    _require_only_remains(directory)
    marker = directory / UNFINISHED_FILE
    with marker.open("ab") as record:
        try:
            fcntl.flock(record, fcntl.LOCK_EX | fcntl.LOCK_NB)
            is_own = marker.exists()  # Its former holder may just have finished.
        except BlockingIOError:
            is_own = False
        if not is_own:
            what, hint = "another command is writing this directory", "Wait until it has ended"
            raise DirectoryInUse(what, where=str(directory), hint=hint)
        try:
            _require_only_remains(directory)  # Another command may have finished since the first check.
            _remove_remains(directory)
            record.truncate(0)
            with scratch_in(directory) as scratch:
                (built := scratch / "new").mkdir(mode=0o700)
                yield built
                record.write(json.dumps(_identify(built, built.iterdir())).encode())
                record.flush()
                system.sync_file(record.fileno())
                sync_directory(directory)
                _require_only_remains(directory)  # A rename would replace a file that has arrived meanwhile.
                for path in sorted(built.iterdir()):
                    path.rename(directory / path.name)
                sync_directory(directory)
        except BaseException:
            with defer_interruption():
                _remove_remains(directory)
                marker.unlink()
            raise
        marker.unlink()
        sync_directory(directory)


def _contents(directory: Path) -> list[Path]:
    paths = (path for path in directory.iterdir() if path.name not in ("lost+found", UNFINISHED_FILE))
    paths = (path for path in paths if not path.name.startswith(SCRATCH_PREFIX))
    return sorted(path for path in paths if not (path.name == _UNIT_LINK and path.is_symlink()))


def _identify(root: Path, paths: Iterable[Path]) -> dict[str, str]:
    """Return an identity for these paths and all below them. A move keeps it; a write or a replacement changes it."""
    identities: dict[str, str] = {}
    for path in paths:
        status, name = path.lstat(), path.relative_to(root).as_posix()
        if stat.S_ISDIR(status.st_mode):
            identities |= {name: str(status.st_ino), **_identify(root, path.iterdir())}
        else:
            identities[name] = f"{status.st_ino} {status.st_size} {status.st_mtime_ns}"
    return identities


def _find_remains(directory: Path) -> list[Path]:
    """Return the entries of the directory that an unfinished command has listed, with all that they hold."""
    listed = None
    with suppress(FileNotFoundError, ValueError):  # Nothing is moved before the list is complete.
        listed = parse_json(read_bounded(directory / UNFINISHED_FILE))
    if not isinstance(listed, dict):
        return []
    return [path for path in _contents(directory) if _identify(directory, [path]).items() <= listed.items()]


def _require_only_remains(directory: Path) -> None:
    if found := sorted({*_contents(directory)} - {*_find_remains(directory)}):
        raise _not_empty_error(directory, found)


def _remove_remains(directory: Path) -> None:
    for path in _find_remains(directory):
        remove_entry(path)
    sync_directory(directory)


def remove_entry(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink()


def _not_empty_error(directory: Path, found: list[Path]) -> InvalidInput:
    return InvalidInput(
        "the directory is not empty",
        where=str(directory),
        why=f"found {', '.join(path.name for path in found[:3])}",
        hint="Keys are never overwritten: choose a new directory",
        code="foreign_directory",
    )
