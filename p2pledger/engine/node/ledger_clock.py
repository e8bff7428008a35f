"""The time that a node gives to blocks and accepts in them.

A node has two clocks. ``now_ms`` is steady, and measures every timeout, rate and age. The machine's Unix time is
``now_ms + offset_ms``; it may be wrong, and may be set in either direction. It is only compared with the times of
blocks and tasks, and no reading is kept. So a wrong reading has no effect once the clock is corrected, unless a quorum
has accepted a block with it.

Ledger time never goes back, so a block may be ahead of a correct clock. The ledger must not halt until the clocks have
caught up. Under Simplex it therefore also counts from the parent block, by the steady clock:

    a leader proposes    max(Unix time,                 parent's time + half the time since it executed the parent)
    a voter accepts      max(Unix time + max_drift_ms,  parent's time + 1 + the time since it first saw the parent)

With honest leaders a ledger that is ahead runs at half speed at most, until the clocks have reached it. A faulty leader
can keep the ledger ahead, but gains only the one millisecond by which every block must follow its parent. To ensure
that, a block that arrives too early counts as seen only once it is notarised: otherwise leaders could show their blocks
early to a different minority each time, and add up the head starts.

The chain engines need one clock that never goes back (``server/loop/clock.py``), so their offset stays 0.
"""

from __future__ import annotations

from p2pledger.engine.node.chain import Entry


class LedgerClock:
    """Converts between the steady clock, which every ``now_ms`` uses, and ledger time."""

    __slots__ = ("_started_ms", "offset_ms")

    def __init__(self) -> None:
        self.offset_ms = 0
        self._started_ms: int | None = None

    def follow_block_times(self, now_ms: int) -> None:
        """Start counting ledger time from parent blocks too. Blocks loaded from disk count as first seen now."""
        self._started_ms = now_ms

    def time_ms(self, parent: Entry, now_ms: int) -> int:
        """Return the current ledger time, as it would be given to a child of ``parent``."""
        unix_ms = now_ms + self.offset_ms
        if self._started_ms is None or parent.outcome is None:
            return unix_ms
        return max(unix_ms, parent.block.header.time_ms + (now_ms - max(parent.executed_ms, self._started_ms)) // 2)

    def to_steady_ms(self, parent: Entry, time_ms: int) -> int:
        """Return the steady time at which the method ``time_ms`` reaches this ledger time."""
        at_ms = time_ms - self.offset_ms
        if self._started_ms is None or parent.outcome is None:
            return at_ms
        return min(at_ms, max(parent.executed_ms, self._started_ms) + 2 * (time_ms - parent.block.header.time_ms))

    def is_ahead(self, time_ms: int, parent: Entry | None, now_ms: int, max_drift_ms: int) -> bool:
        """Return whether a block's time is too far in the future to vote for."""
        if time_ms <= now_ms + self.offset_ms + max_drift_ms:
            return False
        if self._started_ms is None or parent is None:
            return True
        seen_ms = max(parent.seen_ms or (self._started_ms if parent.outcome else now_ms), self._started_ms)
        return time_ms > parent.block.header.time_ms + 1 + now_ms - seen_ms
