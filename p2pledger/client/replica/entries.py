"""The entries of a channel, a reader's place among them, and the errors that stop a replica."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from p2pledger.market.features.channels.rows import hash_after
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import decode_trusted
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.hashing import ZERO_HASH


class ReplicaStopped(P2PLedgerError):
    """The replica cannot go on. The ledger and the other replicas are not affected."""

    code = "replica_stopped"


class MachineFailed(ReplicaStopped):
    """A method of the state machine raised an exception, which is the ``__cause__``, or did not return bytes."""

    code = "machine_failed"


class Diverged(ReplicaStopped):
    """More than half of the witnesses agree on another state than this replica's."""

    code = "diverged"


class EntriesPruned(ReplicaStopped):
    """No node that answers still has the entries that the replica needs."""

    code = "entries_pruned"


@dataclass(frozen=True, slots=True)
class Entry:
    """A final entry of a channel. Every replica gets the same values.

    ``position`` counts from 1. It has gaps for ``apply``, because the replicas' own entries count too. ``author`` is
    the account that signed it. ``height`` and ``time_ms`` are those of its block. ``transfers`` are all transfers of
    its ``transaction``, in smallest units. They have settled, and no other entry has them.
    """

    position: int
    author: bytes
    data: bytes
    transfers: tuple[Transfer, ...]
    height: int
    time_ms: int
    transaction: bytes
    header: bytes = field(default=b"", repr=False)


@dataclass(frozen=True, slots=True)
class Cursor:
    """A reader's position in a channel: after ``skip`` of the channel's entries in the block of ``height``.

    ``opened_height`` distinguishes the channel from an earlier one of the same name, and is 0 before the first entry.
    """

    opened_height: int = 0
    position: int = 0
    running_hash: bytes = ZERO_HASH
    height: int = 0
    skip: int = 0

    def decode_next(self, record: bytes, opened_height: int) -> tuple[Entry, Cursor]:
        """Decode the next record, which must have been verified, and return its entry and the cursor after it."""
        values: Any = decode_trusted(record, what="entry")
        _, height, time_ms, transaction, author, header, data, transfers = values
        paid = tuple([Transfer(*each) for each in transfers])
        entry = Entry(self.position + 1, author, data, paid, height, time_ms, transaction, header)
        skip = self.skip + 1 if height == self.height else 1
        return entry, Cursor(opened_height, entry.position, hash_after(self.running_hash, record), height, skip)
