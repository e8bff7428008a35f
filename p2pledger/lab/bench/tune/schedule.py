"""Divides the budget among the search, the confirmation and the curve.

The time of the next run is estimated from the latest ones. If time is short, three pairs of confirming runs come first,
then three runs of the search, then the curve. Every run has a deadline, so a wrong estimate cannot overrun the budget.
"""

from __future__ import annotations

from collections.abc import Callable
from statistics import median_high
from typing import Any, Final

from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.tables import histogram_of
from p2pledger.lab.bench.tune.samples import Sample
from p2pledger.lab.bench.tune.search import Search
from p2pledger.lab.bench.tune.settings import (
    MIN_PAIRS,
    MIN_SEARCH_RUNS,
    RESERVE_S,
    Point,
    Settings,
    defaults_of,
    plan_of,
)
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

Measure = Callable[[str, Plan, float], dict[str, Any]]
"""Runs a plan of a phase within so many seconds, and returns ``Run.values``; P2PLedgerError (``overdue``) if late."""

_MAX_PAIRS: Final = 5
_CURVE: Final = (2.0, 0.5, 4.0)
"""Multiples of the rate at which the curve is measured, the most useful first."""
_CONFIRMING_SEEDS: Final = 100
"""Added to the seed, so that the confirmation has other trades and arrivals than the search."""


class Schedule:
    """The schedule of a tuning's runs.

    ``run`` fills ``samples``, and calls ``measured`` after each. The budget starts at construction.
    """

    def __init__(self, settings: Settings, now_s: Callable[[], float]) -> None:
        self._settings = settings
        self._now_s = now_s
        self._began_s = now_s()
        self._durations_s: list[float] = []
        self.samples: list[Sample] = []
        self.defaults = self.nominee = defaults_of(settings)
        self.is_search_complete = False

    @property
    def spent_s(self) -> float:
        return self._now_s() - self._began_s

    @property
    def _left_s(self) -> float:
        return self._settings.budget_s - RESERVE_S - self.spent_s

    @property
    def _runs_left(self) -> float:
        """Estimate how many more runs fit into the time budget.

        Half of them are assumed to use the starting setting, whose runs take longer if it builds up a backlog.
        """
        latest_s = max(0.001, median_high(self._durations_s[1:][-5:] or self._durations_s))
        return self._left_s / max(latest_s, (latest_s + self._durations_s[0]) / 2)

    def run(self, measure: Measure, measured: Callable[[], None]) -> None:
        """Measure everything. An error of the first run is raised; later ones count against their settings."""
        settings, samples = self._settings, self.samples

        def take(phase: str, point: Point, seed: int, factor: float = 1.0) -> bool:
            sample = self._sample(measure, phase, point, factor * settings.rate, settings.seed + seed)
            if sample is not None:
                samples.append(sample)
                measured()
            return sample is not None

        search = Search(settings, samples)
        for point in search.points():
            if samples and self._runs_left < 1 + self._reserved_runs():
                break
            if not take("search", point, sum(sample.point == point for sample in samples)):
                break
        else:
            self.is_search_complete = True
        self.nominee = search.best
        if not samples:
            return
        has_time = self._runs_left > 2 * MIN_PAIRS - 1
        rivals = list(dict.fromkeys((self.defaults, self.nominee if has_time else self.defaults)))
        # The number of pairs is fixed beforehand: stopping once the nominee is ahead would confirm luck.
        for pair in range(max(MIN_PAIRS, min(_MAX_PAIRS, int(self._runs_left / len(rivals)) - self._curve_rates()))):
            for point in rivals[:: -1 if pair % 2 else 1]:
                take("confirm", point, _CONFIRMING_SEEDS + pair)
        for factor in _CURVE:
            if self._runs_left >= len(rivals):
                for point in rivals:
                    take("curve", point, _CONFIRMING_SEEDS, factor)

    def _curve_rates(self) -> int:
        return min(len(_CURVE), 1 + int(len(self.samples) + self._runs_left) // 15)

    def _reserved_runs(self) -> int:
        """Return the number of runs that the search must leave time for."""
        if len(self.samples) == 1:  # A poor start is slow, and says little about the time of other settings.
            return MIN_PAIRS + 1
        if len(self.samples) < MIN_SEARCH_RUNS:
            return 2 * MIN_PAIRS
        pairs = min(_MAX_PAIRS, max(MIN_PAIRS, int(len(self.samples) + self._runs_left) // 6))
        return 2 * (pairs + self._curve_rates())

    def _sample(self, measure: Measure, phase: str, point: Point, rate: float, seed: int) -> Sample | None:
        """Make one run. Return None if the budget ends first, which says nothing about the setting."""
        plan = plan_of(self._settings, point, rate, seed)
        began_s, left_s = self._now_s(), self._left_s
        if left_s <= plan.seconds:
            return None
        # One setting that hangs must not use up the time of all others.
        within_s = left_s
        if self.samples:
            usual_s = self._durations_s[0] if point == self.defaults else 0.0
            within_s = min(left_s, 3 * max(usual_s, median_high(self._durations_s)) + plan.limit_s)
        is_correct = True
        try:
            values = measure(phase, plan, within_s)
            is_correct, failure = not values["faults"], "; ".join(values["faults"])
            if is_correct:
                latencies = histogram_of(values)
                if phase != "curve" and latencies.milliseconds(self._settings.percentile / 100) is None:
                    raise InvalidInput(
                        "too few trades were executed for this percentile",
                        why=f"rejected: {', '.join(values['rejected']) or 'none'}",
                        code="no_samples",
                    )
                return Sample(phase, point, rate, plan, latencies, values)
        except P2PLedgerError as error:
            if error.code == "overdue" and within_s == left_s:
                return None
            if not self.samples:
                raise
            failure = error.what
        finally:
            self._durations_s.append(self._now_s() - began_s)
        missing = Histogram(round(1_000_000 * plan.limit_s), over=round(rate * (plan.seconds - plan.warmup_s)) + 1)
        return Sample(phase, point, rate, plan, missing, {}, failure, is_correct)
