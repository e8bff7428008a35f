"""Deletes the batch files whose batches have been pruned, or dropped because no block ordered them.

A few batches can keep a file in use: those of the oldest kept blocks, one that two blocks order, or those of a block
that was damaged when it was pruned. If they are a small part of the file, they move into their rows first.

While a row is damaged nothing is deleted, since any file may hold its batch.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from typing import Final

from p2pledger.engine.storage.batch_files import Location, batch_of_row, lock_batch_files
from p2pledger.engine.storage.database import CHAIN, Connection, translate_errors
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.scratch import total_bytes
from p2pledger.engine.storage.store import Store
from p2pledger.engine.storage.tables import BATCHES, CHAIN_FILE, Column, damage_error
from p2pledger.primitives.chain.records import BatchRecord

_SPARSE_DIVISOR: Final = 8
"""A file is deleted when its batches in use are at most 1 / ``_SPARSE_DIVISOR`` of its size."""
_SLICE_BYTES: Final = 1_048_576
"""The size of the batches that move in one transaction. Votes may wait for it."""
_BETWEEN_SLICES_S: Final = 0.005
_CHUNK_ROWS: Final = 1_024
# A location is shorter than any batch. Its type may be damaged, so its length selects it.
_IS_SHORT_SQL: Final = "coalesce(length(data), 0) < 64"
_LOCATIONS_SQL: Final = (
    f"SELECT rowid, {_IS_SHORT_SQL}, digest, maker, sequence, CASE WHEN {_IS_SHORT_SQL} THEN data END, "
    f"CASE WHEN {_IS_SHORT_SQL} THEN checksum END FROM batches WHERE rowid > ? ORDER BY rowid LIMIT {_CHUNK_ROWS}"
)


def delete_unused_files(store: Store, pause: Callable[[], None] = lambda: None) -> None:
    """Delete the files that are empty or nearly so, unless a backup or a check is reading them.

    ``pause`` is called between small steps. Damage is left to the scrub. Raises StorageFailed.
    """
    if not (paths := store.close_batch_files()):
        return
    with suppress(DamagedStore), closing(Connection(store.directory, CHAIN, read_only=True)) as chain:
        used_bytes: Counter[str] = Counter()
        for location, _ in _located_rows(chain, pause):
            used_bytes[location.file] += location.size_bytes
        unused = {path.name for path in paths if _SPARSE_DIVISOR * used_bytes[path.name] <= total_bytes([path])}
        if empty := unused - used_bytes.keys():  # First, since moving batches needs room.
            _delete(store, sorted(empty))
        if unused := unused - empty:
            _move_into_rows(store, (row for at, row in _located_rows(chain, pause) if at.file in unused))
            unused -= {location.file for location, _ in _located_rows(chain, pause)}
        if unused:
            _delete(store, sorted(unused))


def repair_lost_files(
    store: Store, names: Sequence[str], repair: Callable[[bytes], None], pause: Callable[[], None]
) -> None:
    """Call ``repair`` with each digest whose row refers to these files, and then record what they still need.

    Raises DamagedStore or StorageFailed.
    """
    needed_bytes = dict.fromkeys(names, 0)
    with closing(Connection(store.directory, CHAIN, read_only=True)) as chain:
        for location, row in _located_rows(chain, pause):
            if location.file in needed_bytes:
                repair(row[0])
                if chain.row("SELECT 1 FROM batches WHERE digest = ? AND typeof(data) = 'text'", row[:1]):
                    needed_bytes[location.file] = max(needed_bytes[location.file], location.end)
    store.relist_batch_files(needed_bytes)


def _located_rows(chain: Connection, pause: Callable[[], None]) -> Iterator[tuple[Location, Sequence[Column]]]:
    """Yield each row that refers to a file, with its location. Raises DamagedStore."""
    last = 0
    while rows := chain.rows(_LOCATIONS_SQL, (last,)):
        for number, is_short, *row in rows:
            if number <= last:
                raise damage_error(CHAIN_FILE, "", f"{CHAIN_FILE} is damaged", f"{BATCHES.name} are out of order")
            last = number
            if is_short and (location := Location.parse(BATCHES.verify_row(row)[3])) is not None:
                yield location, row
        pause()


def _move_into_rows(store: Store, rows: Iterator[Sequence[Column]]) -> None:
    """Move the readable batches. A damaged one keeps its file until the scrub has repaired it."""
    batches: list[BatchRecord] = []
    size_bytes = 0
    for row in rows:
        with suppress(DamagedStore):
            batches.append(batch_of_row(store.directory, row))
            size_bytes += len(batches[-1].data)
        if size_bytes >= _SLICE_BYTES:
            store.move_into_rows(batches)
            batches, size_bytes = [], 0
            time.sleep(_BETWEEN_SLICES_S)  # Locks are not fair: a vote that waits must get its turn.
    if batches:
        store.move_into_rows(batches)


def _delete(store: Store, names: list[str]) -> None:
    with translate_errors(names[0]), suppress(BlockingIOError), lock_batch_files(store.directory, to_delete=True):
        store.relist_batch_files(dict.fromkeys(names, 0))
        for name in reversed(names):  # The oldest file holds the lock, so it goes last.
            (store.directory / name).unlink(missing_ok=True)
        sync_directory(store.directory)
        store.recount_batch_files()
