"""Copies a database that is in use, and reassigns a block log to a new node key."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path

from p2pledger.engine.storage.batch_files import batch_of_row
from p2pledger.engine.storage.database import CHAIN, VOTES_LOG, Connection, is_present, translate_errors
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.tables import BATCHES, BLOCKS, CERTIFICATES, FINALS, RECEIPTS, Column, Table


def copy_database(source: Path, target: Path, at_moment: Callable[[], None] = lambda: None) -> None:
    """Copy a consistent snapshot of an SQLite file in use. ``at_moment`` is called once the snapshot is fixed."""
    with (
        translate_errors(source.name),
        closing(sqlite3.connect(f"{source.resolve().as_uri()}?mode=ro", uri=True, isolation_level=None)) as reading,
        closing(sqlite3.connect(target)) as writing,
    ):
        reading.execute("BEGIN")
        reading.execute("SELECT count(*) FROM sqlite_master").fetchall()
        at_moment()
        try:
            reading.backup(writing)
        except sqlite3.OperationalError as error:
            what, hint = f"{source.name} cannot be copied", "Check the free space there; the original is unchanged"
            raise StorageFailed(what, where=str(target.parent), why=str(error), hint=hint) from None


def verify_block_log(
    directory: Path, may_be_damaged: Callable[[int | bytes], bool] = lambda item: False, original: Path | None = None
) -> int:
    """Check a closed block log, and return its newest final height. Raises DamagedStore if a row is damaged.

    ``may_be_damaged`` can excuse a row by its block's height, or a batch by its digest. A copy without batch
    files reads those in the directory ``original``.
    """
    with closing(Connection(directory, CHAIN, alone=True)) as chain:
        chain.check_pages()
        for table in CHAIN.tables:
            for rows in chain.walk(table, 64):
                for _, *row in rows:
                    try:
                        if table is BATCHES:
                            batch_of_row(original or directory, row)
                        else:
                            table.verify_row(row)
                    except DamagedStore:
                        if not may_be_damaged(_row_height_or_digest(chain, table, row)):
                            raise
        [height] = chain.row(f"SELECT coalesce(max(height), 0) FROM {FINALS.name}") or (0,)
        return int(height)


def _row_height_or_digest(chain: Connection, table: Table, row: Sequence[Column]) -> int | bytes:
    """Return the item to which a row belongs: a batch's digest, a final block's height, or 0 for neither."""
    item = row[0] if table in (BATCHES, FINALS, RECEIPTS) else 0
    if table in (BLOCKS, CERTIFICATES):
        [item] = chain.row("SELECT height FROM finals WHERE block = ?", (row[0 if table is BLOCKS else 3],)) or (0,)
    return item if isinstance(item, int | bytes) else 0


def read_anchor_height(directory: Path) -> int:
    """Return the height of the snapshot that a closed block log needs; 0 unless it is pruned."""
    with closing(Connection(directory, CHAIN, alone=True)) as chain:
        return int.from_bytes(chain.meta("anchor") or b"", "big")


def reassign_store(directory: Path, network_id: bytes, new_key: bytes) -> None:
    """Reassign the block log to a new key, with an empty vote log. The caller holds the directory's lock."""
    assert not is_present(directory, VOTES_LOG), "the vote log of the old key is put aside first"
    if is_present(directory, CHAIN):
        with closing(Connection(directory, CHAIN)) as chain, chain.transaction():
            chain.set_meta("node_key", new_key)
    with closing(Connection(directory, VOTES_LOG, create=True)) as votes:
        votes.create_tables({"network_id": network_id, "node_key": new_key, "may_vote": b"\x01"})
    sync_directory(directory)
