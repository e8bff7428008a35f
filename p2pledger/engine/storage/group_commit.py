"""Writes a group of records with few SQL statements.

The overhead of a call exceeds the cost of a small statement in SQLite, so rows are collected by table and written
together. The result equals that of writing the records in order.

The writer caches the newest final block, and the blocks and batches that are not final. It reads anything else from the
database, and clears the cache when a group is aborted.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from p2pledger.engine.storage.batch_files import BatchReference, list_in_meta
from p2pledger.engine.storage.database import Connection
from p2pledger.engine.storage.digest_filter import DigestFilter
from p2pledger.engine.storage.tables import (
    BATCHES,
    BLOCKS,
    CERTIFICATES,
    FINALS,
    META,
    OPEN_BATCHES,
    OPEN_BLOCKS,
    PROVED_EPOCH_KEY,
    RECEIPTS,
    VOTES,
    Column,
    Table,
    from_u64,
    repeated_batch_key,
    to_u64,
    validator_proof_key,
)
from p2pledger.engine.storage.verify import decode_block_columns, verify_block_row
from p2pledger.primitives.chain.records import (
    BatchRecord,
    BlockRecord,
    CertificateRecord,
    DeletionRecord,
    FinalRecord,
    ReceiptsRecord,
    Record,
    ValidatorProofRecord,
    VoteRecord,
)
from p2pledger.primitives.chain.votes import VoteKind

_Row = tuple[Column, ...]
_PROVISIONAL_KINDS: Final = (int(VoteKind.NOTARISE), int(VoteKind.NULLIFY))
"""Kinds of certificates that are not needed once a later view is final."""
_PROVED_UPDATE_INTERVAL_EPOCHS: Final = 64
"""The number of epochs between updates of the stored epoch up to which all validator-set proofs are present."""


def conflicting_vote_error(vote: VoteRecord, before: bytes) -> AssertionError:
    return AssertionError(
        f"vote of kind {vote.kind} in view {vote.view} is for {vote.block.hex()}; "
        f"this node has voted for {before.hex()}"
    )


def write_votes(file: Connection, votes: Sequence[VoteRecord]) -> None:
    """Write votes in the caller's transaction. AssertionError if one conflicts with a stored or another new vote."""
    rows = [
        VOTES.add_checksum(to_u64(vote.view), int(vote.kind), to_u64(vote.epoch), vote.block, vote.data)
        for vote in votes
    ]
    if file.insert(VOTES, rows) == len(rows):
        return
    for vote, row in zip(votes, rows, strict=True):
        known = file.row(VOTES.select + "WHERE view = ? AND kind = ? AND epoch = ?", row[:3])
        before = b"" if known is None else VOTES.verify_row(known)[3]
        if before != vote.block:
            raise conflicting_vote_error(vote, before)


def without_superseded(records: Sequence[Record]) -> Sequence[Record]:
    """Drop the notarisations and nullifications of views before a block that these records finalise.

    ``Store.load`` would not return them, and the next ``DeletionRecord`` would delete them.
    """
    final = {record.block for record in records if type(record) is FinalRecord}
    view = max((record.view for record in records if type(record) is BlockRecord and record.id in final), default=0)
    return [
        record
        for record in records
        if not (type(record) is CertificateRecord and record.view < view and record.kind in _PROVISIONAL_KINDS)
    ]


def _remove_from_new(keys: Sequence[bytes], new: dict[bytes, None]) -> list[bytes]:
    """Remove keys from ``new``, and return the ones that it did not have."""
    others = []
    for key in keys:
        if key in new:
            del new[key]
        else:
            others.append(key)
    return others


class GroupWriter:
    """Writes groups through a connection, inside the caller's transactions, one at a time."""

    def __init__(self, chain: Connection) -> None:
        self._chain = chain
        self.digests: DigestFilter | None = None
        """The filter that gets each batch's digest before the batch can be read."""
        self.rules_version = 0
        """The rules version of the last final block that was written; 0 before the first."""
        self.reset()

    def reset(self) -> None:
        """Clear the caches and the pending rows after an aborted group."""
        self._newest_final: tuple[int, bytes] | None = None
        self._open_blocks: dict[bytes, _Row] = {}
        self._open_batches: set[bytes] = set()
        self._clear()

    def _clear(self) -> None:
        self._batches: list[_Row] = []
        self._blocks: list[_Row] = []
        self._certificates: list[_Row] = []
        self._receipts: list[_Row] = []
        self._finals: list[_Row] = []
        self._final_blocks: list[bytes] = []
        self._final_batches: list[bytes] = []

    def write(self, records: Sequence[Record]) -> None:
        """Write a group's rows. Raises AssertionError if it contradicts a final block, or finalises one too early."""
        if self.digests is not None:
            self.digests.load_page()
        for record in records:
            match record:
                case BatchRecord(digest, maker, sequence, data) | BatchReference(digest, maker, sequence, data):
                    if digest not in self._open_batches:
                        self._batches.append(BATCHES.add_checksum(digest, maker, to_u64(sequence), data))
                        self._open_batches.add(digest)
                        if self.digests is not None:
                            self.digests.add(digest)
                case BlockRecord(block_id, height, view, parent, data):
                    if block_id not in self._open_blocks:
                        row = BLOCKS.add_checksum(block_id, to_u64(height), to_u64(view), parent, data)
                        self._blocks.append(row)
                        self._open_blocks[block_id] = row
                case CertificateRecord(kind, epoch, view, block_id, data):
                    row = CERTIFICATES.add_checksum(int(kind), to_u64(view), to_u64(epoch), block_id, data)
                    self._certificates.append(row)
                case FinalRecord(height, block_id):
                    self._finalise(height, block_id)
                case ReceiptsRecord(height, block_id, codes):
                    self._receipts.append(RECEIPTS.add_checksum(height, block_id, codes))
                case ValidatorProofRecord(epoch, data):
                    self._chain.insert(META, [META.add_checksum(validator_proof_key(epoch), data)])
                    if epoch % _PROVED_UPDATE_INTERVAL_EPOCHS == 0:
                        self._update_proved_epoch()
                case DeletionRecord(batches, below_view):
                    self._flush()
                    self._delete_stale_rows(batches, below_view)
                case _:
                    raise AssertionError(f"{type(record).__name__} is not a record of the chain")
        self._flush()

    def _update_proved_epoch(self) -> None:
        chain = self._chain
        known = from_u64(chain.meta(PROVED_EPOCH_KEY) or b"") or 1
        epoch = known
        while epoch < known + 8 * _PROVED_UPDATE_INTERVAL_EPOCHS and chain.has_meta(validator_proof_key(epoch + 1)):
            epoch += 1
        chain.set_meta(PROVED_EPOCH_KEY, to_u64(epoch))

    def _flush(self) -> None:
        """Write the collected rows. Existing rows are kept, and are not listed as open again."""
        chain = self._chain
        new_batches = dict.fromkeys(self._insert_new(BATCHES, self._batches))
        if locations := [row[3] for row in self._batches if type(row[3]) is str]:
            list_in_meta(chain, locations)
        new_blocks = dict.fromkeys(self._insert_new(BLOCKS, self._blocks))
        # A row that is new and already final is never listed as open.
        closed_batches = _remove_from_new(self._final_batches, new_batches)
        closed_blocks = _remove_from_new(self._final_blocks, new_blocks)
        chain.insert(OPEN_BATCHES, [OPEN_BATCHES.add_checksum(key) for key in new_batches])
        chain.insert(OPEN_BLOCKS, [OPEN_BLOCKS.add_checksum(key) for key in new_blocks])
        chain.insert(CERTIFICATES, self._certificates)
        written = chain.insert(FINALS, self._finals)
        assert written == len(self._finals), "a final block was there already"
        chain.delete(OPEN_BLOCKS, closed_blocks)
        for digest in closed_batches:
            # A batch that was not open has been ordered before. Pruning the earlier block must not delete it.
            if not chain.delete(OPEN_BATCHES, [digest]):
                chain.set_meta(repeated_batch_key(digest), b"")
        chain.insert(RECEIPTS, self._receipts, replace=True)
        self._clear()

    def _insert_new(self, table: Table, rows: list[_Row]) -> list[bytes]:
        """Insert rows that start with their key, and return the keys that were new."""
        written = self._chain.insert(table, rows)
        if written == len(rows):
            return [row[0] for row in rows]
        # A new row gets the highest number, so these are the last ones.
        sql = f"SELECT {table.columns[0]} FROM {table.name} ORDER BY rowid DESC LIMIT ?"
        return [key for [key] in reversed(self._chain.rows(sql, (written,)))]

    def _finalise(self, height: int, block_id: bytes) -> None:
        chain = self._chain
        newest = self._newest_final
        if newest is None and (row := chain.row(FINALS.select + "ORDER BY height DESC LIMIT 1")):
            newest = FINALS.verify_row(row)[:2]
        if newest is not None:
            newest_height, newest_id = newest
            if height <= newest_height:
                self._flush()
                known = chain.row(FINALS.select + "WHERE height = ?", (height,))
                other = b"" if known is None else FINALS.verify_row(known)[1]
                assert other == block_id, f"block {block_id.hex()} is called final at {height}, not {other.hex()}"
                return
            assert height == newest_height + 1, f"height {height} is called final after height {newest_height}"
        if (row := self._open_blocks.pop(block_id, None)) is not None:
            block = decode_block_columns(row[:-1])  # Its checksum was computed here.
        else:
            row = chain.row(BLOCKS.select + "WHERE id = ?", (block_id,))
            assert row is not None, f"block {block_id.hex()} is marked final, but is not stored"
            block = verify_block_row(row)
        parent = block.header.parent
        assert block.height == height, f"block {block_id.hex()} of height {block.height} is final at {height}"
        if newest is None:
            chain.set_meta("base", to_u64(height) + parent)
        else:
            assert parent == newest_id, f"block {block_id.hex()} does not follow the newest final block"
        for digest in block.digests:
            is_stored = (
                digest in self._open_batches
                or digest in self._final_batches
                or chain.row("SELECT 1 FROM batches WHERE digest = ?", (digest,))
            )
            assert is_stored, f"batch {digest.hex()} of final block {block_id.hex()} is not stored"
        self._open_batches.difference_update(block.digests)
        self._finals.append(FINALS.add_checksum(height, block_id, parent))
        self._final_blocks.append(block_id)
        self._final_batches += block.digests
        self._newest_final = height, block_id
        self.rules_version = block.header.protocol_version

    def _delete_stale_rows(self, batches: tuple[bytes, ...], below_view: int) -> None:
        chain, below = self._chain, to_u64(below_view)
        # A batch that a final block orders is not open, and stays.
        dropped = [digest for digest in batches if chain.delete(OPEN_BATCHES, [digest])]
        chain.delete(BATCHES, dropped)
        self._open_batches.difference_update(dropped)
        sql = "SELECT id FROM blocks WHERE view < ? AND id IN (SELECT id FROM open_blocks)"
        old = [block_id for [block_id] in chain.rows(sql, (below,))]
        chain.delete(OPEN_BLOCKS, old)
        chain.delete(BLOCKS, old)
        self._open_blocks = {name: row for name, row in self._open_blocks.items() if row[2] >= below}
        # Finalisations stay, also those whose block has not arrived: it is final, only not known here yet.
        chain.run("DELETE FROM certificates WHERE kind IN (?, ?) AND view < ?", (*_PROVISIONAL_KINDS, below))
