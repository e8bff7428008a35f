"""Slows a sender down when a node refuses its transactions for lack of capacity.

A sender that repeats every refused transaction feeds the overload: its backlog grows, and it sends the whole backlog
after each pause. Here the backlog waits at the sender, and only a window of it is in flight.

    a refusal      shrinks the window by the refused transactions, and closes it for the time that the node names
    an acceptance  widens it by a quarter of a transaction, so about a fifth of the attempts is wasted

The window has no limit before the first refusal.
"""

from __future__ import annotations

from math import inf
from typing import Final

import trio

MIN_WINDOW: Final = 64
_GROWTH_RATE: Final = 0.25
_MAX_PAUSE_MS: Final = 5_000


class SendWindow:
    """Limits the transactions in flight, between ``acquire`` and ``release``. Senders enter in arrival order."""

    def __init__(self, size: float = inf) -> None:
        self._size = size
        self._in_flight = 0
        self._closed_until_s = -inf
        self._queue_lock = trio.Lock()
        self._first_waiter = trio.lowlevel.ParkingLot()

    def batch_size(self, limit: int) -> int:
        """Return how many transactions, up to ``limit``, one message should have."""
        return int(min(limit, self._size))

    def free_slots(self, limit: int) -> int:
        """Return how many transactions, up to ``limit``, may enter now."""
        if trio.current_time() < self._closed_until_s:
            return 0
        return int(max(0, min(limit, self._size - self._in_flight)))

    async def wait(self) -> None:
        """Wait until there is room. It is not a Trio checkpoint if there is room and no other task waits."""
        if self._queue_lock.locked() or not self.free_slots(1):
            async with self._queue_lock:
                while not self.free_slots(1):
                    # The clock must not decide here: the pause may have just ended, with no release left to wake us.
                    if self._size - self._in_flight >= 1:
                        await trio.sleep_until(self._closed_until_s)
                    else:
                        await self._first_waiter.park()

    def acquire(self, count: int) -> None:
        """Count transactions that are being sent. One message may exceed the room."""
        self._in_flight += count

    def release(self, count: int, *, accepted: int = 0, refused: int = 0, pause_ms: int = 0) -> None:
        """Count transactions that were answered or abandoned."""
        if refused:
            self._size = max(MIN_WINDOW, min(self._size, self._in_flight) - refused)
            resume_s = trio.current_time() + min(pause_ms, _MAX_PAUSE_MS) / 1_000
            self._closed_until_s = max(self._closed_until_s, resume_s)
        self._size += _GROWTH_RATE * accepted
        self._in_flight -= count
        self._first_waiter.unpark()
