"""The figures of a run, added up as its orders end, in memory that does not grow with their number."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable
from typing import Final

from p2pledger.bench.histogram import Histogram
from p2pledger.load.generator import Flight
from p2pledger.primitives.reasons import Reason

_RECENT: Final = 500
_MAX_LAG_US: Final = 3_600_000_000


class Tally:
    """``latencies`` and ``rejected`` are of the orders that fell due after the warm-up; the rest is of all orders."""

    def __init__(self, warmup_s: float, seconds: float, limit_s: float) -> None:
        self._warmup_s, self._seconds = warmup_s, seconds
        self.latencies = Histogram(round(1_000_000 * limit_s))
        self.rejected: Counter[str] = Counter()
        self.lags = Histogram(_MAX_LAG_US)
        self.recent_s: deque[float] = deque(maxlen=_RECENT)
        self.ended = self.committed = self.order_bytes = 0
        self.committed_in_window = 0
        """Whenever they fell due: a backlog of the warm-up counts for nobody."""
        self.on_wait: Callable[[float, float], None] | None = None
        """Told when each committed order fell due, and when it ended."""

    def add(self, flight: Flight, code: int, ended_s: float) -> None:
        """Count an order that ended so many seconds after the opening of the window."""
        due_s = flight.due_s
        self.ended += 1
        self.order_bytes += len(flight.order.data)
        if code:
            if due_s >= self._warmup_s:
                self.rejected[Reason(code).title] += 1
            return
        self.committed += 1
        self.committed_in_window += self._warmup_s <= ended_s < self._seconds
        self.recent_s.append(ended_s - due_s)
        if due_s >= self._warmup_s:
            self.latencies.add(round(1_000_000 * (ended_s - due_s)))
        if self.on_wait is not None:
            self.on_wait(due_s, ended_s)

    def add_lag(self, lag_s: float) -> None:
        self.lags.add(round(1_000_000 * lag_s))
