"""Replaces damaged rows of ``chain.db`` in place, and finds the damage that no read of a final block would meet.

The caller has verified each replacement against the chain. Where SQLite's own pages are damaged no row can be
replaced: ``request_rebuild`` then leaves a mark, and the next start copies the readable rows (``salvage.py``).
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from p2pledger.engine.storage.batch_files import find_entry_damage
from p2pledger.engine.storage.database import Connection, translate_errors
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import write_durably
from p2pledger.engine.storage.scratch import (
    missing_mib,
)
from p2pledger.engine.storage.tables import (
    BATCHES,
    BLOCKS,
    CERTIFICATES,
    CHAIN_FILE,
    FINALS,
    META,
    OPEN_BATCHES,
    OPEN_BLOCKS,
    RECEIPTS,
    Column,
    Table,
    damage_error,
    to_u64,
    validator_proof_key,
)
from p2pledger.primitives.chain.records import (
    BatchRecord,
    BlockRecord,
    CertificateRecord,
    ReceiptsRecord,
    Record,
    ValidatorProofRecord,
)
from p2pledger.primitives.chain.votes import VoteKind

REBUILD_FILE: Final = f"{CHAIN_FILE}-rebuild"
"""The marker that requests a rebuild. Its name matches ``chain.db*``, so it is moved with those files."""
INDEXED_TABLES: Final = (META, BATCHES, BLOCKS, CERTIFICATES, OPEN_BATCHES, OPEN_BLOCKS, FINALS)
"""The tables with a separate index. Their keys are stored twice, and a read by key sees only the index's copy."""
_BLOCK_LOOKUP_SQL: Final = {
    FINALS.name: "SELECT 1 FROM finals WHERE block = one.block AND +rowid = one.rowid",
    CERTIFICATES.name: "SELECT 1 FROM certificates INDEXED BY certificates_by_block "
    "WHERE block = one.block AND kind = one.kind AND +rowid = one.rowid",
}
"""By table, the SQL that looks up the row aliased as ``one`` through the table's index on blocks."""
_CHUNK_ROWS: Final = 64
_MAX_REASON_BYTES: Final = 1_024


def is_structural(error: BaseException) -> bool:
    """Return whether an error concerns the pages or local metadata of ``chain.db``, which no peer can supply."""
    return isinstance(error, DamagedStore) and error.where == CHAIN_FILE


def request_rebuild(directory: Path, why: str) -> None:
    with suppress(OSError):  # The damage is found again.
        write_durably(directory / REBUILD_FILE, why.encode(errors="replace")[:_MAX_REASON_BYTES])


def rebuild_reason(directory: Path) -> str:
    """Return why the next start rebuilds ``chain.db``; empty if it does not."""
    try:
        return (directory / REBUILD_FILE).read_bytes()[:_MAX_REASON_BYTES].decode(errors="replace") or "it is marked so"
    except FileNotFoundError:
        return ""


def check_rebuild_space(directory: Path) -> str:
    """Return an error message if the disk lacks room to rebuild ``chain.db`` with an eighth to spare, else ""."""
    with translate_errors(CHAIN_FILE):
        missing = missing_mib(directory, (directory / CHAIN_FILE).stat().st_size * 9 // 8)
    if not missing:
        return ""
    return f"{CHAIN_FILE} is damaged, and the disk has no room to rebuild it: free {missing:,} MiB more and restart"


def replace_row(chain: Connection, record: Record) -> None:
    """Write a part of a final block, or a validator-set proof, over its row. Inside the caller's transaction."""
    match record:
        case BatchRecord(digest, maker, sequence, data):
            chain.run(BATCHES.replace, BATCHES.add_checksum(digest, maker, to_u64(sequence), data))
        case BlockRecord(block_id, height, view, parent, data):
            chain.run(BLOCKS.replace, BLOCKS.add_checksum(block_id, to_u64(height), to_u64(view), parent, data))
            chain.run(FINALS.replace, FINALS.add_checksum(height, block_id, parent))
        case ReceiptsRecord(height, block_id, codes):
            chain.run(RECEIPTS.replace, RECEIPTS.add_checksum(height, block_id, codes))
        case CertificateRecord(kind, epoch, view, block_id, data):
            drop_finalisation(chain, block_id)
            chain.run(
                CERTIFICATES.replace, CERTIFICATES.add_checksum(int(kind), to_u64(view), to_u64(epoch), block_id, data)
            )
        case ValidatorProofRecord(epoch, data):
            chain.set_meta(validator_proof_key(epoch), data)
        case _:
            raise AssertionError(f"{type(record).__name__} cannot be replaced")


def drop_finalisation(chain: Connection, block_id: bytes) -> None:
    chain.run("DELETE FROM certificates WHERE block = ? AND kind = ?", (block_id, int(VoteKind.FINALISE)))


def _is_damaged(chain: Connection, table: Table, row: Sequence[Column]) -> bool:
    return not table.is_intact(row) or (table is BATCHES and find_entry_damage(chain, row) is not None)


def drop_damaged_tail(chain: Connection, view: int) -> int:
    """Delete the damaged rows that are not final, as of the final block of this view, and return their number.

    Consensus fetches them again if needed. This runs in the caller's transaction.
    """
    dropped = 0
    for listing, table in ((OPEN_BLOCKS, BLOCKS), (OPEN_BATCHES, BATCHES)):
        for rows in chain.walk(listing, _CHUNK_ROWS):
            for number, *listed in rows:
                row = chain.row(f"{table.select}WHERE {table.columns[0]} = ?", listed[:1])
                if not listing.is_intact(listed):
                    raise damage_error(
                        CHAIN_FILE, "", f"{CHAIN_FILE} is damaged", f"{listing.row_name(listed)} has changed"
                    )
                if row is None or _is_damaged(chain, table, row):
                    dropped += chain.run(f"DELETE FROM {listing.name} WHERE rowid = ?", (number,))
                    chain.delete(table, listed[:1])
    select = f"SELECT rowid, {CERTIFICATES.names} FROM certificates WHERE kind = ? "
    for kind in VoteKind:
        for number, *columns in chain.rows(select + "AND view >= ?", (int(kind), to_u64(view))):
            if not CERTIFICATES.is_intact(columns):
                dropped += chain.run("DELETE FROM certificates WHERE rowid = ?", (number,))
    while (row := chain.row(select + "ORDER BY view DESC LIMIT 1", (int(VoteKind.FINALISE),))) is not None:
        if CERTIFICATES.is_intact(row[1:]):
            break
        if not chain.run("DELETE FROM certificates WHERE rowid = ?", row[:1]):
            raise damage_error(
                CHAIN_FILE, "", f"{CHAIN_FILE} is damaged", "an index names a certificate that is missing"
            )
        dropped += 1
    return dropped


def check_rows(
    chain: Connection, table: Table, after: int, *, is_pruned: bool
) -> tuple[int | None, list[Sequence[Column]]]:
    """Check some rows of an indexed table after a rowid. Return the last rowid (None at the end) and the damaged rows.

    Each row starts with its rowid. For blocks and batches, only the keys are read. In a pruned store, batches are read
    whole, since some may have no block. Raises DamagedStore if the index lacks a row.
    """
    keys = table.columns[: table.key_width]
    lookup = f"SELECT rowid FROM {table.name} WHERE {' AND '.join(f'{key} = one.{key}' for key in keys)}"
    found = f"rowid IS ({lookup}) AND EXISTS ({_BLOCK_LOOKUP_SQL.get(table.name, 'SELECT 1')})"
    has_contents = is_pruned if table is BATCHES else table not in (BLOCKS, FINALS)  # Checked with their blocks.
    columns = table.names if has_contents else ", ".join(keys)
    sql = f"SELECT {found}, rowid, {columns} FROM {table.name} AS one WHERE rowid > ? ORDER BY rowid LIMIT ?"
    damaged: list[Sequence[Column]] = []
    rows = chain.rows(sql, (after, _CHUNK_ROWS))
    for is_indexed, number, *row in rows:
        if not is_indexed or number <= after:
            raise damage_error(
                CHAIN_FILE, "", f"{CHAIN_FILE} is damaged", f"table {table.name} disagrees with its index"
            )
        if has_contents and _is_damaged(chain, table, row):
            damaged.append((number, *row))
        after = number
    return after if rows else None, damaged
