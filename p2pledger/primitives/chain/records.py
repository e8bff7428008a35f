"""The records that a node writes to its disk.

Records are written in order, and a disk never holds one without all earlier ones. Only the node's own vote must be
durable before later messages are sent (``must_be_durable``). The block, batches or certificate that the vote depends on
were written earlier, so they are then durable too. Other records may be written with the next vote or after
``LAZY_WRITE_DELAY_MS``, because they can be recovered from the votes and from peers.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger.primitives.deferred import dataclass

LAZY_WRITE_DELAY_MS: Final = 50
"""The longest delay before records that nothing waits for are written to disk."""
SEAL_KIND: Final = 4
"""The ``kind`` of a ``VoteRecord`` that holds a block producer's promise to seal no conflicting block."""


@dataclass(frozen=True, slots=True)
class Record:
    """Base of all records."""


@dataclass(frozen=True, slots=True)
class VoteRecord(Record):
    """The node's own vote, or its promise to seal no conflicting block (``SEAL_KIND``).

    The record is durable before the vote or block is sent, because a node that forgot it could sign a conflicting one.
    """

    epoch: int
    view: int
    kind: int
    block: bytes
    data: bytes


@dataclass(frozen=True, slots=True)
class BatchRecord(Record):
    """A validated batch that the node holds.

    It is stored because a notarise vote promises that the block's batches are on disk.
    """

    digest: bytes
    maker: bytes
    sequence: int
    data: bytes


@dataclass(frozen=True, slots=True)
class BlockRecord(Record):
    """A block (header and digests) as it was proposed or fetched."""

    id: bytes
    height: int
    view: int
    parent: bytes
    data: bytes


@dataclass(frozen=True, slots=True)
class CertificateRecord(Record):
    """A notarisation, nullification or finalisation."""

    kind: int
    epoch: int
    view: int
    block: bytes
    data: bytes


@dataclass(frozen=True, slots=True)
class FinalRecord(Record):
    """Marks a block as final at a height. The block and its batches are already stored."""

    height: int
    block: bytes


@dataclass(frozen=True, slots=True)
class ReceiptsRecord(Record):
    """The receipts of a final block: for each transaction, a reason code and an operation index in 4 bytes.

    They can be recomputed by executing the block.
    """

    height: int
    block: bytes
    codes: bytes


@dataclass(frozen=True, slots=True)
class ValidatorProofRecord(Record):
    """The validator-set proof of an epoch (``ledger/finality.py``). It is never pruned."""

    epoch: int
    data: bytes


@dataclass(frozen=True, slots=True)
class DeletionRecord(Record):
    """A request to delete these unordered ``batches``, and the non-final blocks and certificates below
    ``below_view``.
    """

    batches: tuple[bytes, ...]
    below_view: int


def must_be_durable(records: Iterable[Record]) -> bool:
    """Return whether later messages must wait until these records are durable."""
    return VoteRecord in map(type, records)
