"""Deletes the batch files that pruning has emptied.

A few batches can keep a file in use: those of the oldest kept blocks, one that two blocks order, or those of a block
that was damaged when it was pruned. If they are a small part of the file, they move into their rows first.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.batch_files import Location, lock_batch_files, read_batch
from p2pledger.engine.storage.database import CHAIN, Connection, translate_errors
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.scratch import total_bytes
from p2pledger.engine.storage.store import Store
from p2pledger.engine.storage.tables import BATCHES, CHAIN_FILE, damage_error

_SPARSE_DIVISOR: Final = 8
"""A file is deleted when its batches in use are at most 1 / ``_SPARSE_DIVISOR`` of its size."""
_CHUNK_ROWS: Final = 1_024
_LOCATIONS_SQL: Final = (
    "SELECT rowid, digest, CASE typeof(data) WHEN 'text' THEN data END FROM batches "
    f"WHERE rowid > ? ORDER BY rowid LIMIT {_CHUNK_ROWS}"
)


def delete_unused_files(store: Store, pause: Callable[[], None] = lambda: None) -> None:
    """Delete the files that are empty or nearly so. Those that a backup or a check is reading stay for the next call.

    ``pause`` is called between small steps. Raises DamagedStore or StorageFailed.
    """
    if not (paths := store.close_batch_files()):
        return
    with closing(Connection(store.directory, CHAIN, read_only=True)) as chain:
        used_bytes: Counter[str] = Counter()
        for _, location in _locations(chain, pause):
            used_bytes[location.file] += location.size_bytes
        unused = {path.name for path in paths if _SPARSE_DIVISOR * used_bytes[path.name] <= total_bytes([path])}
        for digest, location in _locations(chain, pause) if unused & used_bytes.keys() else ():
            if location.file in unused and not _move_into_row(store, chain, digest):
                unused.remove(location.file)
    _delete(store.directory, sorted(unused))


def _locations(chain: Connection, pause: Callable[[], None]) -> Iterator[tuple[bytes, Location]]:
    """Yield the digest and the location of each batch that is in a file."""
    last = 0
    while rows := chain.rows(_LOCATIONS_SQL, (last,)):
        for number, digest, column in rows:
            if number <= last:
                raise damage_error(CHAIN_FILE, "", f"{CHAIN_FILE} is damaged", f"{BATCHES.name} are out of order")
            last = number
            if (location := Location.parse(column)) is not None:
                yield digest, location
        pause()


def _move_into_row(store: Store, chain: Connection, digest: bytes) -> bool:
    """Return False if the batch is damaged. Its file then stays until the scrub has repaired it."""
    try:
        batch = read_batch(chain, digest)
    except DamagedStore:
        return False
    if batch is not None:
        store.replace(batch)
    return True


def _delete(directory: Path, names: list[str]) -> None:
    if names:
        with translate_errors(names[0]), suppress(BlockingIOError), lock_batch_files(directory, to_delete=True):
            for name in names:
                (directory / name).unlink(missing_ok=True)
            sync_directory(directory)
