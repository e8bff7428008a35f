"""The interface for reading a node's durable records. The server's store and the simulator's disk implement it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from p2pledger import core
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.errors import NodeStopped

type OnFinal = Callable[[Block, "core.Version", Outcome, Sequence["core.Columns"]], None]
"""Gets a final block that was executed, the state before it, its outcome and its batches."""


class Damaged(NodeStopped):
    """A stored record cannot be read. This fails the request that needs it, and stops a node only during its start."""

    code = "damaged_store"


def read_if_intact[K](read: Callable[[K], bytes | None], key: K) -> bytes | None:
    """Read a record, and return None if it is damaged."""
    try:
        return read(key)
    except Damaged:
        return None


def has_batch(archive: Archive, digest: bytes) -> bool:
    """Return whether a batch is stored, even if it is damaged."""
    try:
        return archive.batch(digest) is not None
    except Damaged:
        return True


class Archive(Protocol):
    """Read access to a node's stored records. Each method returns None for a missing record.

    ``batch``, ``final_block`` and ``receipts`` may raise ``Damaged``.
    """

    def batch(self, digest: bytes) -> bytes | None:
        """Return a signed batch."""
        ...

    def block(self, block_id: bytes) -> bytes | None:
        """Return a block, final or not."""
        ...

    def final_block(self, height: int) -> bytes | None:
        """Return the final block at a height."""
        ...

    def finalisation(self, height: int) -> bytes | None:
        """Return the finalisation certificate of the block at this height, if that block has its own."""
        ...

    def receipts(self, height: int) -> bytes | None:
        """Return the receipt codes of a final block, 4 bytes per transaction."""
        ...


@dataclass(frozen=True, slots=True)
class Recovery:
    """The records that a node recovers from its disk at a restart. All bytes are canonical encodings.

    ``votes`` are the node's own; ``certificates`` are not superseded, and include the newest finalisation; ``blocks``
    are not final, parents first; ``batches`` are signed, and in no final block. ``may_vote`` is False if the vote log
    was lost, and the node then only observes. ``state`` is a snapshot of ``state_height``; without one the final blocks
    are executed again from the genesis.
    """

    votes: tuple[bytes, ...] = ()
    certificates: tuple[bytes, ...] = ()
    blocks: tuple[bytes, ...] = ()
    batches: tuple[bytes, ...] = ()
    final_height: int = 0
    final_block: bytes = b""
    may_vote: bool = True
    state: core.Version | None = None
    state_height: int = 0
    trusted_header: Header | None = None
    """The pinned block, which the chain must contain."""
    on_final: OnFinal | None = None
    """Gets each block that is executed again, and then each new final one."""
