"""Flow control: limits on block size and on pending transactions, derived from recent throughput.

A block that is slow to execute delays the next view, and a view that lasts too long ends without a final block. A
transaction that would wait for seconds is better refused at once than queued.
"""

from __future__ import annotations

from collections import deque
from typing import Final

_TARGET_LATENCY_MS: Final = 1_000
"""The target time from admission to finality."""
_MIN_BACKLOG_AGE_MS: Final = 500
"""The age that the oldest waiting transaction must exceed before a backlog of any size can start an overload."""
_WINDOW_MS: Final = 2_000
"""The length of one window for measuring throughput."""
_WINDOW_COUNT: Final = 5
"""The number of windows kept. The best one counts."""
_MIN_BACKLOG_BYTES: Final = 1_048_576
"""The bytes of transactions that are always accepted, even while no block becomes final."""
_OVERLOAD_MS: Final = 10_000
"""How long the node counts as overloaded after it has refused a submission because of an old queue."""
_MIN_OVERLOAD_BYTES: Final = 65_536


class Backlog:
    """Decides whether the clients' transactions already wait so long that the node should refuse more.

    A node accepts any burst until its first refusal. From then on it is *overloaded*, and queues only as much as its
    recent throughput can finalise in the target time. Otherwise the clients' retries would refill the whole queue each
    time it drained.
    """

    def __init__(self) -> None:
        self.overload_wait_ms: int | None = _TARGET_LATENCY_MS
        """The target time in which the queue should become final under overload; None to keep the normal target."""
        self._overloaded_until_ms = 0
        self._windows: deque[tuple[int, int]] = deque(maxlen=_WINDOW_COUNT)
        """The recent throughput windows, as (window number, bytes that became final in that window)."""

    def record_finalised(self, size_bytes: int, now_ms: int) -> None:
        """Record that this many bytes from this node's clients have become final."""
        slot = now_ms // _WINDOW_MS
        if self._windows and self._windows[-1][0] == slot:
            size_bytes += self._windows.pop()[1]
        self._windows.append((slot, size_bytes))

    def is_small(self, waiting_bytes: int) -> bool:
        """Return whether a backlog of this size is small enough to be accepted regardless of its age."""
        return waiting_bytes <= (
            min(_MIN_BACKLOG_BYTES, _MIN_OVERLOAD_BYTES) if self._overloaded_until_ms else _MIN_BACKLOG_BYTES
        )

    def is_too_long(self, waiting_bytes: int, oldest_ms: int, now_ms: int) -> bool:
        """Return whether the backlog is too long, given its size and the arrival time of its oldest transaction."""
        if now_ms >= self._overloaded_until_ms:
            self._overloaded_until_ms = 0
        if self.is_small(waiting_bytes):
            return False
        first = now_ms // _WINDOW_MS - _WINDOW_COUNT
        best_bytes = max((size_bytes for slot, size_bytes in self._windows if slot >= first), default=0)
        is_old = now_ms - oldest_ms > _MIN_BACKLOG_AGE_MS
        is_too_long = is_old and waiting_bytes > max(_MIN_BACKLOG_BYTES, best_bytes * _TARGET_LATENCY_MS // _WINDOW_MS)
        if self.overload_wait_ms is not None:
            if self._overloaded_until_ms:
                is_too_long |= waiting_bytes > best_bytes * max(_TARGET_LATENCY_MS, self.overload_wait_ms) // _WINDOW_MS
            if is_too_long and is_old:  # Bursts that drain at once do not prolong it.
                self._overloaded_until_ms = now_ms + _OVERLOAD_MS
        return is_too_long


class BlockSizeLimit:
    """The size limit of this node's own blocks: the bytes that it can execute in a fraction of a view."""

    def __init__(self, most_bytes: int, least_bytes: int, timeout_ms: int) -> None:
        self.size_bytes = self._max_bytes = most_bytes
        self._min_bytes = least_bytes
        self._execution_budget_ms = timeout_ms

    def resize(self, most_bytes: int, timeout_ms: int) -> None:
        """Apply changed parameters. A node that was not throttled uses a greater capacity at once."""
        self.size_bytes = most_bytes if self.size_bytes == self._max_bytes else min(self.size_bytes, most_bytes)
        self._max_bytes, self._execution_budget_ms = most_bytes, timeout_ms

    def record_execution(self, size_bytes: int, took_ms: int) -> None:
        """Record the time that a block of this size took to execute, including its wait for the processor."""
        if took_ms > self._execution_budget_ms:
            self.size_bytes = max(
                self._min_bytes, min(self.size_bytes, size_bytes * self._execution_budget_ms // took_ms)
            )
        elif 2 * size_bytes >= self.size_bytes:
            self.size_bytes = min(self._max_bytes, 2 * self.size_bytes)
