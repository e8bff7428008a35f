"""The node's clock, in milliseconds that never go back."""

from __future__ import annotations

import time
from collections.abc import Callable
from math import inf
from typing import Final

import trio

from p2pledger.engine.network.events import ClockSet

_MIN_CLOCK_STEP_MS: Final = 100
"""The smallest step of the machine's clock that counts. NTP steps it from 128 ms on, and so does a leap second. Smaller
differences arise between the readings of two clocks."""


class Clock:
    """Starts at the machine's Unix time, and runs with Trio's monotonic clock.

    Under Simplex it does nothing else (``stop_following_wall_clock``), and ``detect_clock_step`` reports when the
    machine's clock has been set (``node/ledger_clock.py``). The chain engines count slots by this one clock. For them
    it follows the machine's time: at once when that jumps ahead, and at half speed when that is set back.

    ``set_skew`` falsifies the machine's time, for fault injection and for development clusters.
    """

    __slots__ = (
        "_base_ms",
        "_is_slewing_back",
        "_is_steady",
        "_last_read_ms",
        "_offset_ms",
        "_skew_ms",
        "_trio_time",
        "_unix_time",
    )

    def __init__(self, unix_time: Callable[[], float] = time.time) -> None:
        self._unix_time = unix_time
        self._trio_time = trio.lowlevel.current_clock().current_time
        self._last_read_ms = self._trio_time() * 1_000
        self._base_ms = unix_time() * 1_000 - self._last_read_ms
        self._skew_ms = 0.0
        self._is_slewing_back = self._is_steady = False
        self._offset_ms: float = 0
        """The offset that ``detect_clock_step`` has reported last."""

    def stop_following_wall_clock(self) -> None:
        """Stop following the machine's time."""
        self._is_steady = True

    def detect_clock_step(self) -> ClockSet | None:
        """Return a ``ClockSet`` event if the machine's clock has been set since the last such event."""
        if not self._is_steady:
            return None
        for _ in range(2):  # The process may have lost the processor between reading the two clocks.
            offset_ms = round(self._unix_time() * 1_000 + self._skew_ms - self.exact_ms())
            if abs(offset_ms - self._offset_ms) <= _MIN_CLOCK_STEP_MS:
                return None
        self._offset_ms = offset_ms
        return ClockSet(offset_ms)

    def unix_ms(self) -> int:
        """Return the time that the node takes for Unix time."""
        return int(self._unix_time() * 1_000 + self._skew_ms) if self._is_steady else self.now_ms()

    def exact_ms(self) -> float:
        running_ms = self._trio_time() * 1_000
        now_ms = self._base_ms + running_ms
        if self._is_steady:
            return now_ms
        surplus_ms = now_ms - self._unix_time() * 1_000 - self._skew_ms
        change_ms = 0.0
        if surplus_ms < -_MIN_CLOCK_STEP_MS:
            change_ms = -surplus_ms
        elif surplus_ms > _MIN_CLOCK_STEP_MS or (self._is_slewing_back and surplus_ms > 0):
            # Half of what has passed since the last look is taken back, so it still goes on.
            change_ms = -min(surplus_ms, (running_ms - self._last_read_ms) / 2)
            self._is_slewing_back = True
        else:
            self._is_slewing_back = False
        self._base_ms += change_ms
        self._last_read_ms = running_ms
        return now_ms + change_ms

    def now_ms(self) -> int:
        return int(self.exact_ms())

    def set_skew(self, skew_ms: float) -> None:
        """Offset the clock from the machine's time by this much; negative means behind."""
        self.exact_ms()
        self._skew_ms = skew_ms
        self._is_slewing_back = True
        self._offset_ms = inf  # Even a small skew is reported.
        self.advance_to(self._unix_time() * 1_000 + skew_ms)

    def advance_to(self, time_ms: float) -> float:
        """Return how far the clock is behind this time. Unless it is steady, it jumps forward to that time."""
        if self._is_steady:
            return max(0.0, time_ms - self.unix_ms())
        missing_ms = max(0.0, time_ms - self.exact_ms())
        self._base_ms += missing_ms
        return missing_ms
