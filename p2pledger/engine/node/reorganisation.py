"""The chain that the node follows, and its reorganisations.

The *head* is the newest executed block of that chain. Mostly it moves to a child. When another branch wins, the blocks
down to the last common one are *left* and others are *joined*: a reorganisation. No state is rolled back, since every
block has its own version. But the outcomes reported for the left blocks no longer hold. Their batches stay in the pool,
and are ordered again.

The latest reorganisations are kept for queries, with their reverted transactions.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.node.chain import Chain, Entry

_MAX_REMEMBERED_FORKS: Final = 32
_MAX_REVERTED_IDS: Final = 512
"""The most reverted ids kept for one reorganisation, so that all reorganisations fit one message."""


@dataclass(frozen=True, slots=True)
class Fork:
    """One reorganisation. ``height`` is the new head's; ``reverted`` are the transactions that are not on its chain
    (at most 512 of them), ``depth`` is the number of blocks that were left."""

    height: int
    old: bytes
    new: bytes
    ancestor: bytes
    reason: str
    depth: int
    reverted: tuple[bytes, ...]


class Head:
    """The newest executed block of the chain that is followed, and the last reorganisations, newest last."""

    def __init__(self, chain: Chain) -> None:
        self._chain = chain
        self.entry = chain.root
        self.reason = ""
        """The engine's explanation of the last change of head."""
        self.forks: deque[Fork] = deque(maxlen=_MAX_REMEMBERED_FORKS)
        self.forks_count = 0
        """Reorganisations since the node started."""

    def move(self, new: Entry, reason: str) -> tuple[list[Entry], list[Entry]]:
        """Make an executed entry the head.

        Return the blocks left, newest first, and the blocks joined, oldest first.
        """
        assert new.outcome is not None
        old, self.entry, self.reason = self.entry, new, reason
        left, joined = self._chain.reorganisation_path(old, new)
        if left:
            self.forks_count += 1
            kept = {identifier for entry in joined for identifier in _transaction_ids(entry)}
            gone = [
                identifier
                for entry in reversed(left)
                for identifier in _transaction_ids(entry)
                if identifier not in kept
            ]
            ancestor = left[-1].block.header.parent
            self.forks.append(
                Fork(
                    new.block.height,
                    old.block.id,
                    new.block.id,
                    ancestor,
                    reason,
                    len(left),
                    tuple(dict.fromkeys(gone[:_MAX_REVERTED_IDS])),
                )
            )
        return left, joined


def _transaction_ids(entry: Entry) -> list[bytes]:
    """Return the ids of an executed block's transactions."""
    assert entry.outcome is not None
    ids = entry.outcome.ids
    return [ids[at : at + 32] for at in range(0, len(ids), 32)]
