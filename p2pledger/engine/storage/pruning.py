"""The rows of a store that does not begin at the genesis: format 2 of ``chain.db`` and ``votes.db``.

    chain.db   meta base        height and parent of the oldest block, as in format 1
               meta anchor      the height of a proved snapshot from which the kept blocks lead to the newest state
               meta joined      the height below which digests may be missing: the oldest block's at a state sync, at
                                a rebuild, or after a damaged block was pruned
               pruned_batches   the digests of deleted batches, so that no block orders one of them again
    votes.db   meta floor       the view below which votes are deleted; the node does not vote until it is final there

A file changes to format 2 in the first transaction that omits data. So an older release either finds everything, or
refuses the file. Each slice of blocks is deleted in one transaction, so a crash leaves a consistent store.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from p2pledger.engine.storage.database import FORMAT_VERSION, PRUNED_FORMAT, Connection
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.engine.storage.scratch import missing_mib
from p2pledger.engine.storage.tables import (
    BATCHES,
    BLOCKS,
    CHAIN_FILE,
    damage_error,
    from_u64,
    repeated_batch_key,
    to_u64,
)
from p2pledger.engine.storage.verify import verify_block_row
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import SEAL_KIND
from p2pledger.primitives.chain.votes import VoteKind

_SLICE_BLOCKS: Final = 64
_SLICE_BYTES: Final = 2 * 1_048_576
"""The size at which a slice of deletions ends. Votes wait for the disk while it runs."""
_SLICE_PAGES: Final = 2_048
_INCREMENTAL_VACUUM: Final = 2
_AT_HEIGHT_SQL: Final = "WHERE id = (SELECT block FROM finals WHERE height = ?)"


def read_meta_number(file: Connection, name: str) -> int:
    """Return the number in the first 8 bytes of an entry of the table ``meta``; 0 if the entry is absent."""
    return from_u64((file.meta(name) or b"")[:8])


def set_anchor(chain: Connection, height: int) -> None:
    """Record the anchor's height, in the caller's transaction."""
    chain.run("CREATE TABLE IF NOT EXISTS pruned_batches (digest BLOB PRIMARY KEY) WITHOUT ROWID")
    chain.raise_format(PRUNED_FORMAT)
    chain.set_meta("anchor", to_u64(height))


def delete_slice(chain: Connection, below_height: int, anchor_height: int) -> tuple[int, int, bool]:
    """Delete one slice of the oldest blocks with their records.

    Return the height and view of the oldest remaining one, and whether a deleted one was damaged. The batches of such a
    block are unknown and stay. Raises DamagedStore if the block at ``below_height`` is damaged.
    """
    chain.rows("PRAGMA secure_delete = OFF")  # Some builds overwrite each freed page, which doubles the writes.
    with chain.transaction():
        set_anchor(chain, anchor_height)
        height = read_meta_number(chain, "base")
        end, size_bytes, has_damage = min(below_height, height + _SLICE_BLOCKS), 0, False
        while (block := _final_block(chain, height)) is None or (height < end and size_bytes < _SLICE_BYTES):
            if height >= below_height:
                raise damage_error(
                    CHAIN_FILE,
                    BLOCKS.name,
                    f"block {height} is damaged",
                    "pruning needs it as the oldest block to keep",
                )
            for digest in () if block is None else block.digests:
                if not chain.has_meta(repeated_batch_key(digest)):
                    size_bytes += (chain.row("SELECT length(data) FROM batches WHERE digest = ?", (digest,)) or (0,))[0]
                    delete_batch(chain, digest)
            chain.run(f"DELETE FROM blocks {_AT_HEIGHT_SQL}", (height,))
            height, has_damage = height + 1, has_damage or block is None
        header = block.header
        if has_damage:  # Only a scan finds a block whose entry among the final ones is lost.
            chain.run(
                "DELETE FROM blocks WHERE height < ? AND id NOT IN (SELECT id FROM open_blocks)", (to_u64(height),)
            )
            chain.set_meta("joined", to_u64(height))
        chain.run("DELETE FROM finals WHERE height < ?", (header.height,))
        chain.run("DELETE FROM receipts WHERE height < ?", (header.height,))
        for kind in VoteKind:
            chain.run("DELETE FROM certificates WHERE kind = ? AND view < ?", (int(kind), to_u64(header.view)))
        chain.set_meta("base", to_u64(header.height) + header.parent)
        _shrink(chain)
    return header.height, header.view, has_damage


def delete_batch(chain: Connection, digest: bytes) -> None:
    """Keep only the digest of a pruned block's batch. Inside the caller's transaction."""
    chain.run("INSERT OR IGNORE INTO pruned_batches VALUES (?)", (digest,))
    chain.delete(BATCHES, [digest])


def _final_block(chain: Connection, height: int) -> Block | None:
    """Return the final block at a height; None if it is damaged or missing."""
    row = chain.row(BLOCKS.select + _AT_HEIGHT_SQL, (height,))
    return verify_block_row(row) if row is not None and BLOCKS.is_intact(row) else None


def delete_votes(votes: Connection, below_view: int) -> None:
    """Delete old votes. A producer's newest promise is always kept, since it implies all earlier ones."""
    below = to_u64(max(below_view, read_meta_number(votes, "floor")))
    with votes.transaction():
        promise = votes.row("SELECT max(view) FROM votes WHERE kind = ? AND view < ?", (SEAL_KIND, below))
        if votes.run("DELETE FROM votes WHERE view < ?", (promise[0] if promise and promise[0] else below,)):
            votes.raise_format(PRUNED_FORMAT)
            votes.set_meta("floor", below)
            _shrink(votes)


def clear_logging_format(votes: Connection) -> None:
    """Give ``votes.db`` the format of a file that needs no record log. Inside the caller's transaction."""
    votes.run(f"PRAGMA user_version = {FORMAT_VERSION if votes.meta('floor') is None else PRUNED_FORMAT}")


def _can_shrink(file: Connection) -> bool:
    return file.row("PRAGMA auto_vacuum") == (_INCREMENTAL_VACUUM,)


def _shrink(file: Connection) -> None:
    """Return free pages to the file system, one per statement: some Python versions run only a
    statement's first step.
    """
    if _can_shrink(file):
        for _ in range(min(_SLICE_PAGES, file.rows("PRAGMA freelist_count")[0][0])):
            file.rows("PRAGMA incremental_vacuum(1)")


def _used_bytes(file: Connection) -> int:
    pages = file.rows("PRAGMA page_count")[0][0] - file.rows("PRAGMA freelist_count")[0][0]
    return int(pages * file.rows("PRAGMA page_size")[0][0])


def allow_shrinking(file: Connection) -> None:
    """Rewrite a file once, in one transaction, so that it can give pages back. Nobody else may use it meanwhile.

    Without room for that, the file keeps its free pages for new rows, and a later call rewrites it.
    """
    if not _can_shrink(file) and not missing_mib(file.path.parent, 2 * _used_bytes(file)):
        file.run(f"PRAGMA auto_vacuum = {_INCREMENTAL_VACUUM}")
        with suppress(StorageFailed):  # Others may have taken the room meanwhile.
            file.vacuum()
    file.truncate_wal()
