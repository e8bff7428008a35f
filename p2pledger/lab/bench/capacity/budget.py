"""The time budget of a capacity measurement.

A quick measurement is limited to ten minutes on any machine. Each phase has a deadline, and a run that is under way at
the end is interrupted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.primitives.errors import P2PLedgerError

SATURATED_S: Final = 230.0
"""Seconds after the start by which a quick measurement must have saturated all sizes."""
SATURATED_AGAIN_S: Final = 170.0
"""Seconds after the start until which a size may be saturated again."""
PROBED_S: Final = 330.0
"""Seconds after the start by which each size must be probed once."""
PROBED_AGAIN_S: Final = 490.0
"""Seconds after the start by which other loads must be probed."""
END_S: Final = 555.0
"""Seconds after the start at which a run is interrupted. It then takes at most half a minute to end."""
_AROUND_A_RUN_S: Final = 15.0
"""The first estimate of a run's overhead in seconds: starting, draining, agreeing and stopping."""
_PREPARED_PER_S: Final = 15_000.0
"""The orders per second that a busy machine signs before the window and recounts after it."""
NO_TIME: Final = "not measured: a quick measurement is limited to ten minutes"
"""The explanation shown for a block size that the time budget left unmeasured."""
Start = Callable[[Plan, float | None], dict[str, Any]]
"""Runs a plan in a fresh process with a timeout in seconds, stores the run, and returns its values.

Raises P2PLedgerError with the code ``overdue`` on a timeout.
"""
Run = Callable[[Plan], dict[str, Any]]
"""A function that runs a plan within the measurement's remaining time, and returns the run's values."""


class Budget:
    """The remaining time: unlimited, or ten minutes in total for a quick measurement."""

    def __init__(self, *, is_quick: bool, now_s: Callable[[], float]) -> None:
        self.is_quick = is_quick
        self._now_s = now_s
        self._began_s = now_s()
        self._around_s = [_AROUND_A_RUN_S]

    @property
    def _spent_s(self) -> float:
        return self._now_s() - self._began_s

    def make_runner(self, start: Start) -> Run:
        """Return a function that runs a plan within the remaining time, and updates the estimate of the overhead."""

        def run_within_budget(plan: Plan) -> dict[str, Any]:
            began_s = self._now_s()
            values = start(plan, max(0.0, END_S - self._spent_s) if self.is_quick else None)
            rest_s = self._now_s() - began_s - plan.seconds * (1 + _rate_of(plan) / _PREPARED_PER_S)
            self._around_s = [*self._around_s[-2:], max(0.0, rest_s)]
            return values

        return run_within_budget

    def allows(self, seconds: float, until_s: float, rate: float) -> bool:
        """Return whether a run with this window and order rate would finish by ``until_s``."""
        taken_s = max(self._around_s) + seconds * (1 + rate / _PREPARED_PER_S)
        return not self.is_quick or self._spent_s + taken_s <= until_s

    def window_s(self, least_s: float, wanted_s: float, until_s: float, rate: float, runs: int) -> float | None:
        """Return the seconds for the next measurement window, or None if not even ``least_s`` would fit.

        A quick measurement divides the time left until ``until_s`` equally among the remaining ``runs``.
        """
        if not self.is_quick:
            return wanted_s
        share_s = ((until_s - self._spent_s) / runs - max(self._around_s)) / (1 + rate / _PREPARED_PER_S)
        if share_s < least_s and not self.allows(least_s, until_s, rate):
            return None
        return min(wanted_s, max(least_s, share_s))


def _rate_of(plan: Plan) -> float:
    """Return the orders per second of an arrival pattern."""
    return float(plan.arrivals.partition(":")[2])


@contextmanager
def what_is_overdue_ends_it() -> Iterator[None]:
    """End the measurement quietly if a run is overdue. The report then uses the runs so far."""
    try:
        yield
    except P2PLedgerError as error:
        if error.code != "overdue":
            raise
