"""Decides how long a Simplex leader gathers transactions after the parent block.

A block costs about the same with one transaction as with a hundred. So a leader proposes at once only if that cost does
no harm, and otherwise gathers for ``SUSTAINED_INTERVAL_MS``:

* It needs a core to itself. On a shared core, small blocks take the time that other validators need for their votes.
* It needs *credit*. Each block spends one sustained interval, and time earns it back, up to ``BURST_MS``. All leaders
  see the same blocks, so this bounds the blocks of a day however fast the machines are.

Under a heavier load nothing needs to wait: each view takes longer, and the next block gets all that has arrived.
The operator's ``block_interval_ms`` is a floor.
"""

from __future__ import annotations

from p2pledger.primitives.chain.pace import BURST_MS, SUSTAINED_INTERVAL_MS


class Pace:
    """One node's pace. All times are steady."""

    __slots__ = ("_credit_from_ms", "floor_ms", "has_own_core")

    def __init__(self, floor_ms: int) -> None:
        self.floor_ms = floor_ms
        self.has_own_core = False
        self._credit_from_ms = 0
        """The time at which all blocks so far are paid for."""

    def count_block(self, now_ms: int) -> None:
        """Spend a block's credit. A node that catches up sees many at once, so the debt is at most one block."""
        self._credit_from_ms = min(max(self._credit_from_ms, now_ms - BURST_MS), now_ms) + SUSTAINED_INTERVAL_MS

    def interval_ms(self, now_ms: int) -> int:
        """Return the least time between the newest block and the next."""
        if self.has_own_core and now_ms >= self._credit_from_ms:
            return self.floor_ms
        return max(self.floor_ms, SUSTAINED_INTERVAL_MS)
