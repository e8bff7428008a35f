"""Prunes the index: it forgets the states, events and retired records of old blocks."""

from __future__ import annotations

from contextlib import closing, suppress
from pathlib import Path

from p2pledger.engine.directory.config import INDEX_FOLDER, load_genesis
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.engine.storage.holds import Hold, lowest_hold
from p2pledger.market.index.reader import INDEX_FILE, unfit
from p2pledger.market.index.store import Index
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.dates import DAY_MS


def prune_step(index: Index, directory: Path, keep_days: int) -> bool:
    """Prune a bounded part of the index, and return whether there was anything to prune.

    The states of the last ``keep_days`` before the newest block are kept, and so is any history under a retention hold.
    """
    base, hold = _wanted_base(index, keep_days), lowest_hold(directory)
    return index.prune(base if hold is None else min(base, hold.height - 1))


def waiting_for(index: Index, directory: Path, keep_days: int) -> Hold | None:
    """Return the retention hold that protects history older than ``keep_days`` from pruning, if there is one."""
    hold = lowest_hold(directory)
    return hold if hold is not None and max(hold.height - 1, index.base) < _wanted_base(index, keep_days) else None


def _wanted_base(index: Index, keep_days: int) -> int:
    return index.height_at((index.time_at(index.height) or 0) - keep_days * DAY_MS)


def prune_index(directory: Path, keep_days: int) -> tuple[int, int]:
    """Prune the index of a stopped node and shrink its file. Return its first height and the freed bytes.

    Raises InvalidInput ``no_index``, and DirectoryInUse while the node runs.
    """
    folder, network_id = directory / INDEX_FOLDER, load_genesis(directory).network_id
    if why := unfit(folder / INDEX_FILE, network_id) if (folder / INDEX_FILE).exists() else "it is not there":
        raise InvalidInput(f"there is no index in {folder}", why=why, code="no_index")
    with closing(Index(folder, network_id)) as index:
        size = index.size_bytes
        while prune_step(index, directory, keep_days):
            pass
        with suppress(StorageFailed):  # Without room to rewrite the file, new history reuses its free pages.
            index.shrink()
        return index.base, max(0, size - index.size_bytes)
