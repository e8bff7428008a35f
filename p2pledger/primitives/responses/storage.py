"""Responses about a node's stored heights, snapshots and validator-set proofs (docs/operating/storage.md)."""

from __future__ import annotations

from typing import Annotated, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.queries import Reply
from p2pledger.primitives.schema.schemas import within

MAX_SNAPSHOTS: Final = 4
MAX_VALIDATOR_PROOFS: Final = 64
"""The maximum number of validator-set proofs in one answer."""
MAX_PIPELINED_QUERIES: Final = 16
"""The maximum number of queries of one download that are in flight at once."""


class Pruned(InvalidInput):
    """The requested data is below ``first_height``, the oldest height that this node keeps."""

    code = "pruned"

    def __init__(self, what: str, first_height: int) -> None:
        super().__init__(
            f"{what} has been pruned from this node",
            why=f"this node answers from height {first_height} on",
            hint="Give a later height or day, or ask a node that keeps more history",
        )
        self.first_height = first_height


@dataclass(frozen=True, slots=True)
class StorageAnswer(Reply):
    """The range of blocks that a node stores, which starts at 1 on an archive node, and its snapshots.

    ``snapshots`` has the height and the size in bytes of each snapshot that the node offers, newest first.
    """

    first_height: int
    final_height: int
    snapshots: Annotated[tuple[tuple[int, int], ...], within(0, MAX_SNAPSHOTS)]


@dataclass(frozen=True, slots=True)
class TurnsAnswer(Reply):
    """Encoded validator-set proofs (``ledger/finality.py``) of consecutive epochs, from the requested one on."""

    turns: Annotated[tuple[bytes, ...], within(1, MAX_VALIDATOR_PROOFS)]


@dataclass(frozen=True, slots=True)
class ChunkAnswer(Reply):
    """One chunk of a snapshot, and the cursor of the next one. An empty chunk ends the snapshot."""

    chunk: bytes
    cursor: int
