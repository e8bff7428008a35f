"""A channel's row, and the entry records that its running hash covers.

Replicas verify the records against a proof of the row.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar

from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import ENTRY_TAG, ZERO_HASH, tagged_hash
from p2pledger.primitives.market.channels import AppendEntry
from p2pledger.primitives.schema.schemas import Operation


@dataclass(frozen=True, slots=True)
class ChannelRow(PartRow):
    """A channel, keyed by its owner and its name.

    ``last_height`` and ``previous_height`` are the last two blocks with entries, or 0. They let a node serve an
    up-to-date reader by reading a single block.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 220

    writers: tuple[bytes, ...]
    readers: tuple[bytes, ...]
    opened_height: int
    count: int = 0
    running_hash: bytes = ZERO_HASH
    last_height: int = 0
    previous_height: int = 0


def name_in(key: bytes) -> str:
    """Return a channel's name from the key of its row."""
    return key[33:].rstrip(b"\0").decode()


def record_of(
    entry: AppendEntry, height: int, time_ms: int, transaction: bytes, operations: Sequence[Operation]
) -> bytes:
    """Encode an entry in the form that readers get and the running hash covers.

    ``operations`` are those of its transaction.
    """
    transfers = [
        (each.source, each.target, each.asset, each.amount) for each in operations if isinstance(each, Transfer)
    ]
    return encode((1, height, time_ms, transaction, entry.by, entry.header, entry.data, transfers))


def hash_after(previous: bytes, record: bytes) -> bytes:
    """Return a channel's running hash after one more entry."""
    return tagged_hash(ENTRY_TAG, previous + record)
