"""Shares blocks among members, so that one member's flood does not starve the others.

A transaction waits in three places. Each is first come, first served until it is congested:

    admission    an overloaded node still admits the senders that have little waiting
    mempool      the senders take turns; a node holds batches back once it has enough for the next blocks, because
                 nothing can overtake within a maker's batches
    leader       the makers share a block equally

Shares are measured in block capacity, whatever a transaction pays and whether or not it succeeds. A sender is known by
its session, since a transaction's fee payer is unproven until execution. This is local policy, not a validity rule.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.ledger.capacity import BlockLimits
from p2pledger.engine.node.batches import HeldBatch, Sender

WINDOW_BLOCKS: Final = 3
"""The unordered batches, in blocks, that keep blocks full while further batches travel and are checked."""


def is_light_sender(sender: Sender, waiting_bytes: Counter[Sender]) -> bool:
    """Return whether a sender has less than half of the average backlog."""
    return 2 * waiting_bytes[sender] * len(waiting_bytes) < waiting_bytes.total()


@dataclass(frozen=True, slots=True)
class BlockShares:
    """Measures batches against the next block. ``size_bytes`` is the size of block that this node can execute."""

    limits: BlockLimits
    size_bytes: int
    rules_version: int

    def share_of(self, held: HeldBatch) -> float:
        """Return the fraction of a block that a batch takes, by its scarcest resource."""
        work = held.work_for_version(self.rules_version) / self.limits.work if self.limits.work else 0
        return max(held.size_bytes / self.size_bytes, work, 1 / self.limits.batches)

    def interleave(self, waiting: Sequence[HeldBatch], turn: int) -> list[HeldBatch]:
        """Order batches so that every prefix gives their makers equal shares. Each maker's batches keep their order.

        ``turn`` selects the maker that begins, so that a batch which needs a whole block gets one.
        """
        used: defaultdict[bytes, float] = defaultdict(float)
        ranks = {}
        firsts = []
        for held in waiting:
            if (maker := held.columns.maker) not in used:
                firsts.append(held.digest)
            used[maker] += self.share_of(held)
            ranks[held.digest] = used[maker]
        ranks[firsts[turn % len(firsts)]] = 0
        return sorted(waiting, key=lambda held: ranks[held.digest])

    def is_window_full(self, unordered: Iterable[HeldBatch], maker: bytes) -> bool:
        """Return whether the batches fill the window, and a maker has at least its share of it.

        The node's urgent batches do not count, or they could keep the mempool waiting for good.
        """
        used: defaultdict[bytes, float] = defaultdict(float)
        for held in unordered:
            if not _is_urgent(held):
                used[held.columns.maker] += self.share_of(held)
        return min(sum(used.values()), used[maker] * len(used)) >= WINDOW_BLOCKS

    def may_skip_queues(self, unordered: Iterable[HeldBatch], sender: Sender) -> bool:
        """Return whether a sender's urgent batches take less than a block."""
        return (
            sum(self.share_of(held) for held in unordered if _is_urgent(held) and held.segments[0].sender == sender) < 1
        )


def _is_urgent(held: HeldBatch) -> bool:
    return bool(held.segments) and held.segments[0].is_urgent
