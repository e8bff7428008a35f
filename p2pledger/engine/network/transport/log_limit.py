"""Bounds the rate of log entries that other hosts can cause, so that a flood neither fills nor rotates away a log."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Final

import trio

INTERVAL_S: Final = 10.0


class LogLimit:
    """Allows ``limit`` entries of each kind in an interval, so that a flood of one kind hides no other.

    Kinds must come from a bounded set. ``report`` gets each kind's number of omitted entries after the interval.
    """

    def __init__(self, report: Callable[[str, int], object], limit: int = 100) -> None:
        self._report, self._limit = report, limit
        self._counts = Counter[str]()

    def take(self, kind: str, entries: int = 1) -> int:
        """Count new entries, and return how many of them may be logged."""
        before = self._counts[kind]
        self._counts[kind] += entries
        return max(0, min(entries, self._limit - before))

    async def run(self) -> None:
        """End each interval, and the last one when cancelled."""
        while True:
            try:
                await trio.sleep(INTERVAL_S)
            finally:
                counts, self._counts = self._counts, Counter()
                for kind, count in list(counts.items()):
                    if count > self._limit:
                        self._report(kind, count - self._limit)
