"""The node's clock: Unix time in milliseconds that never goes back."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

import trio

__all__ = ["Clock"]

_NOTICED_MS: Final = 100
"""Differences from the machine's time that are made good: those that it does not wear off itself, but jumps by (NTP
from 128 ms on, a leap second). Smaller ones arise between two looks at two clocks."""


class Clock:
    """Runs with Trio's monotonic clock, and keeps to the machine's time.

    When the machine's time jumps ahead, it follows: a laptop that slept must not refuse the blocks of those who were
    awake. When the machine's time is set back, it loses its surplus by running at half speed: a clock that was wrong at
    the start, or a leap second, must not count for ever.

    ``skew`` makes it wrong, for whoever wants to see what a wrong clock does; ``reach`` lets it go on from a time that
    the ledger knows already.
    """

    __slots__ = ("_base_ms", "_is_losing", "_looked_ms", "_skew_ms", "_unix_time")

    def __init__(self, unix_time: Callable[[], float] = time.time) -> None:
        self._unix_time = unix_time
        self._looked_ms = trio.current_time() * 1_000
        self._base_ms = unix_time() * 1_000 - self._looked_ms
        self._skew_ms = 0.0
        self._is_losing = False

    def exact_ms(self) -> float:
        running_ms = trio.current_time() * 1_000
        now_ms = self._base_ms + running_ms
        surplus_ms = now_ms - self._unix_time() * 1_000 - self._skew_ms
        change_ms = 0.0
        if surplus_ms < -_NOTICED_MS:
            change_ms = -surplus_ms
        elif surplus_ms > _NOTICED_MS or (self._is_losing and surplus_ms > 0):
            # Half of what has passed since the last look is taken back, so it still goes on.
            change_ms = -min(surplus_ms, (running_ms - self._looked_ms) / 2)
            self._is_losing = True
        else:
            self._is_losing = False
        self._base_ms += change_ms
        self._looked_ms = running_ms
        return now_ms + change_ms

    def now_ms(self) -> int:
        return int(self.exact_ms())

    def skew(self, skew_ms: float) -> None:
        """Be so far ahead of the machine's time from now on, or behind it if negative."""
        self.exact_ms()
        self._skew_ms = skew_ms
        self._is_losing = True
        self.reach(self._unix_time() * 1_000 + skew_ms)

    def reach(self, time_ms: float) -> float:
        """Be at this time at least, and go on from it; by how much it was behind."""
        missing_ms = max(0.0, time_ms - self.exact_ms())
        self._base_ms += missing_ms
        return missing_ms
