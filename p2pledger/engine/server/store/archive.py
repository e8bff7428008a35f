"""A node's read access to its store: the databases, and the records that are still being written to them.

A node must be able to read back a record as soon as it has handed it over. So records stay here until they are durable
and have been transferred from the record log into the databases. The size of the log bounds their number.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any, Final

from p2pledger.engine.node.archive import Recovery
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.records import (
    BatchRecord,
    BlockRecord,
    CertificateRecord,
    DeletionRecord,
    FinalRecord,
    ReceiptsRecord,
    Record,
    ValidatorProofRecord,
)
from p2pledger.primitives.chain.votes import VoteKind

_TOMBSTONE: Final = b""
"""The marker of a batch that is to be deleted. No real batch is empty."""


class StoreArchive:
    """The ``Archive`` that reads from a ``Store``. An unreadable row raises DamagedStore, a kind of NodeStopped."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._pending: dict[tuple[str, Any], tuple[Record, bytes]] = {}
        self._logged_groups: deque[tuple[int, tuple[Record, ...]]] = deque()
        """The durable groups, each with the value of ``Store.transferred_groups`` at which it becomes readable in the
        store.
        """

    def add_pending(self, records: Iterable[Record]) -> None:
        """Keep records readable while they are being written to disk."""
        pending = self._pending
        for record in records:
            for key, value in _lookup_entries(record):
                pending[key] = record, value

    def mark_durable(self, records: Iterable[Record]) -> None:
        """Note that these records are durable, and drop all records that the store can now serve."""
        pending, logged, transferred = self._pending, self._logged_groups, self._store.transferred_groups
        logged.append((self._store.appended_groups, tuple(records)))
        while logged and logged[0][0] <= transferred:
            for record in logged.popleft()[1]:
                for key, _ in _lookup_entries(record):
                    held = pending.get(key)
                    if held is not None and held[0] is record:
                        del pending[key]

    def _get_pending(self, kind: str, key: Any) -> bytes | None:
        found = self._pending.get((kind, key))
        return None if found is None else found[1]

    def batch(self, digest: bytes) -> bytes | None:
        held = self._get_pending("batch", digest)
        return self._store.batch(digest) if held is None else held or None

    def block(self, block_id: bytes) -> bytes | None:
        held = self._get_pending("block", block_id)
        if held is not None:
            return held
        return self._store.block_data(block_id)

    def final_block(self, height: int) -> bytes | None:
        block_id = self._get_pending("final", height)
        if block_id is not None:
            return self.block(block_id)
        return self._store.final_block(height)

    def finalisation(self, height: int) -> bytes | None:
        block_id = self._get_pending("final", height)
        if block_id is None:
            stored = self._store.block_at(height)
            if stored is None:
                return None
            if stored.certificate is not None:
                return stored.certificate.data
            block_id = stored.id
        held = self._get_pending("finalisation", block_id)
        if held is not None:
            return held
        certificate = self._store.certificate(VoteKind.FINALISE, block=block_id)
        return None if certificate is None else certificate.data

    def receipts(self, height: int) -> bytes | None:
        held = self._get_pending("receipts", height)
        if held is not None:
            return held
        stored = self._store.receipts(height)
        return None if stored is None else stored.codes


def _lookup_entries(record: Record) -> Sequence[tuple[tuple[str, Any], bytes]]:
    """Return the ((kind, key), value) pairs by which a record is read. It runs twice per record, so the frequent kinds
    are tested first.
    """
    if isinstance(record, BatchRecord):
        return ((("batch", record.digest), record.data),)
    if isinstance(record, CertificateRecord):
        return ((("finalisation", record.block), record.data),) if record.kind == VoteKind.FINALISE else ()
    if isinstance(record, BlockRecord):
        return ((("block", record.id), record.data),)
    if isinstance(record, FinalRecord):
        return ((("final", record.height), record.block),)
    if isinstance(record, ReceiptsRecord):
        return ((("receipts", record.height), record.codes),)
    if isinstance(record, ValidatorProofRecord):
        return ((("turn", record.epoch), record.data),)
    if isinstance(record, DeletionRecord):
        return [(("batch", digest), _TOMBSTONE) for digest in record.batches]
    return ()


def load_recovery(store: Store) -> Recovery:
    """Return the store's recovery data, without a snapshot."""
    recovered = store.load(counts_votes=False)
    return Recovery(
        votes=tuple(vote.data for vote in recovered.votes),
        certificates=tuple(certificate.data for certificate in recovered.certificates),
        blocks=tuple(block.data for block in recovered.blocks),
        batches=tuple(batch.data for batch in recovered.batches),
        final_height=recovered.height,
        final_block=recovered.block,
        may_vote=store.may_vote,
    )
