"""Fills a new directory for ``node init`` or ``node restore``, so that an interrupted command can be repeated.

The file ``UNFINISHED_FILE`` is created first and removed last, and is locked in between. While it exists, the directory
is no institution, so its keys have never been used. The next command may therefore delete what a killed one has left.
"""

from __future__ import annotations

import fcntl
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from p2pledger.client.access.directory import CARD_FILE, CONFIG_COPY_FILE, UNFINISHED_FILE
from p2pledger.engine.directory.config import GENESIS_FILE
from p2pledger.engine.directory.trusted_header import TRUSTED_HEADER_FILE
from p2pledger.engine.interruption import defer_interruption
from p2pledger.engine.storage.errors import DirectoryInUse
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.scratch import remove_abandoned_scratch
from p2pledger.primitives.errors import InvalidInput

_UNIT_LINK: Final = ".node"
"""The link that the systemd unit makes. Earlier units also make it on an empty disk."""
_WRITTEN_NAMES: Final = frozenset(
    {CARD_FILE, CONFIG_COPY_FILE, GENESIS_FILE, TRUSTED_HEADER_FILE, "network.json", "admission.toml"}
    | {"keys", "nodes", "messages", "audit-exceptions.db"}
)
"""All that the two commands write. Anything else belongs to the user, and is never deleted."""


@contextmanager
def populate_empty_directory(directory: Path, inputs: Iterable[Path | None] = ()) -> Iterator[None]:
    """Require a new or empty directory for a ``with`` block, and empty it again if the block raises.

    ``inputs`` are files that the block reads. The directory is refused if it holds one of them.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    remove_abandoned_scratch(directory)
    marker = directory / UNFINISHED_FILE
    was_killed = marker.exists()
    has_input = any(path and path.resolve().is_relative_to(directory.resolve()) for path in inputs)
    _require_empty(directory, may_have_remains=was_killed and not has_input)
    with marker.open("r+b" if was_killed else "xb") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            is_own = marker.exists()  # Its former holder may just have finished.
        except BlockingIOError:
            is_own = False
        if not is_own:
            what, hint = "another command is writing this directory", "Wait until it has ended"
            raise DirectoryInUse(what, where=str(directory), hint=hint)
        if not was_killed and _contents(directory):  # Another command has finished since the check.
            marker.unlink()
            _require_empty(directory, may_have_remains=False)
        try:
            _remove_written(directory)
            yield
        except BaseException:
            with defer_interruption():
                _remove_written(directory)
                marker.unlink()
            raise
        marker.unlink()
        sync_directory(directory)


def _contents(directory: Path) -> list[Path]:
    paths = (path for path in directory.iterdir() if path.name not in ("lost+found", UNFINISHED_FILE))
    return sorted(path for path in paths if not (path.name == _UNIT_LINK and path.is_symlink()))


def _is_written_here(path: Path) -> bool:
    return path.name.removesuffix(".partial") in _WRITTEN_NAMES and not path.is_symlink()


def _require_empty(directory: Path, *, may_have_remains: bool) -> None:
    if found := [path for path in _contents(directory) if not (may_have_remains and _is_written_here(path))]:
        raise InvalidInput(
            "the directory is not empty",
            where=str(directory),
            why=f"found {', '.join(path.name for path in found[:3])}",
            hint="Keys are never overwritten: choose a new directory",
            code="foreign_directory",
        )


def _remove_written(directory: Path) -> None:
    for path in filter(_is_written_here, _contents(directory)):
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    sync_directory(directory)
