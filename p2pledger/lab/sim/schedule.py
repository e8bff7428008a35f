"""Simulated time: an integer of microseconds that jumps from one planned action to the next."""

from __future__ import annotations

import heapq
from collections.abc import Callable


class Schedule:
    """The clock and the heap of planned actions."""

    def __init__(self) -> None:
        self.now_us = 0
        self._heap: list[tuple[int, int, Callable[[], None]]] = []
        self._planned = 0

    def at(self, time_us: int, action: Callable[[], None]) -> None:
        """Plan an action. Actions of one moment happen in the order of planning."""
        self._planned += 1
        heapq.heappush(self._heap, (max(time_us, self.now_us), self._planned, action))

    def after(self, delay_us: int, action: Callable[[], None]) -> None:
        self.at(self.now_us + delay_us, action)

    def run_until(self, time_us: int, *, most_events: int | None = None) -> bool:
        """Run all actions up to a time. Return False if that takes more than ``most_events``."""
        heap, count = self._heap, 0
        while heap and heap[0][0] <= time_us:
            if most_events is not None and count >= most_events:
                return False
            count += 1
            self.now_us, _, action = heapq.heappop(heap)
            action()
        self.now_us = max(self.now_us, time_us)
        return True
