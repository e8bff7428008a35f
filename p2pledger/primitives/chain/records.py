"""The records that a node writes to its disk.

Records are written in order, and a disk never holds one without all earlier ones. Only the node's own vote must be
durable before later messages are sent (``must_be_durable``). The block, batches or certificate that the vote depends on
were written earlier, so they are then durable too. Other records may be written with the next vote or after
``LAZY_MS``, because they can be recovered from the votes and from peers.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger.primitives.deferred import dataclass

__all__ = [
    "LAZY_MS",
    "SEAL_KIND",
    "BatchRecord",
    "BlockRecord",
    "CertificateRecord",
    "FinalRecord",
    "ForgetRecord",
    "ReceiptsRecord",
    "Record",
    "TurnRecord",
    "VoteRecord",
    "must_be_durable",
]

LAZY_MS: Final = 50
"""The longest delay before records that nothing waits for are written to disk."""
SEAL_KIND: Final = 4
"""The kind of a vote record that holds a block producer's promise rather than a vote."""


@dataclass(frozen=True, slots=True)
class Record:
    """Base of all records."""


@dataclass(frozen=True, slots=True)
class VoteRecord(Record):
    """The node's own vote, or a promise (``SEAL_KIND``). It is durable before the vote or sealed block is sent.

    A node that forgot a vote may contradict it.
    """

    epoch: int
    view: int
    kind: int
    block: bytes
    data: bytes


@dataclass(frozen=True, slots=True)
class BatchRecord(Record):
    """A checked batch that is held; a notarise vote promises that its batches are on disk."""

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
    """This block is final at this height; its bytes and its batches are already stored."""

    height: int
    block: bytes


@dataclass(frozen=True, slots=True)
class ReceiptsRecord(Record):
    """The outcome of a final block: 4 bytes a transaction (code, operation). It may be computed again."""

    height: int
    block: bytes
    codes: bytes


@dataclass(frozen=True, slots=True)
class TurnRecord(Record):
    """The validator-set proof of an epoch (``ledger/finality.py``). It is never pruned."""

    epoch: int
    data: bytes


@dataclass(frozen=True, slots=True)
class ForgetRecord(Record):
    """A request to delete data: unordered batches, and blocks and certificates below a view that are not final."""

    batches: tuple[bytes, ...]
    below_view: int


def must_be_durable(records: Iterable[Record]) -> bool:
    """Return whether later messages must wait until these records are durable."""
    return any(isinstance(record, VoteRecord) for record in records)
