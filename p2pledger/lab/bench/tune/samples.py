"""One run of a tuning, and the figures of several runs together."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from statistics import median
from typing import Any, Final

from p2pledger.lab.bench.finality import costs_of
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.lateness import lag_allowed_ms
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.statistics import least_squares, slope_bound
from p2pledger.lab.bench.tune.settings import Point

_BACKLOG_GROWTH: Final = 0.02
"""The share of the offered rate by which the backlog of a sustained run may grow."""


@dataclass(frozen=True, slots=True)
class Sample:
    """One run of a tuning. ``phase`` is search, confirm or curve, and ``values`` are those of ``Run.values``.

    A run that gave no figures has no values, a ``failure``, and all its trades over the limit.
    """

    phase: str
    point: Point
    rate: float
    plan: Plan
    latencies: Histogram
    values: Mapping[str, Any]
    failure: str = ""
    is_correct: bool = True

    @property
    def is_late(self) -> bool:
        """Whether the generator's lag exceeds what the benchmarks allow. The latencies include that lag."""
        return bool(self.values.get("lag_p99_ms", 0.0) > lag_allowed_ms(self.latencies))

    def lateness_ms(self, percentile: float) -> float:
        """Return how long the trades near the percentile waited for a late generator; 0 if it was in time."""
        if not self.is_late:
            return 0.0
        return float(self.values["stages"].get(group_of(percentile), {}).get("send_ms", self.values["lag_p99_ms"]))

    @property
    def committed_per_s(self) -> float:
        """The committed trades per second, raised to at least 1 % of the offered rate to avoid division by zero."""
        return max(float(self.values.get("committed_per_s", 0)), self.rate / 100)

    @property
    def failed_share(self) -> float:
        """The share of the trades that were rejected, timed out or did not end."""
        return float(1 - self.values.get("committed", 0) / max(1, self.values.get("submitted", 0)))

    @property
    def cores_used(self) -> float:
        return costs_of(self.values)["cores_used"] or 0.0

    @property
    def falls_behind(self) -> bool:
        """Whether the backlog grew beyond doubt, so that a longer run would have higher latencies."""
        series, allowed = self.values.get("series", ()), _BACKLOG_GROWTH * self.rate
        backlog = [(at_s, due - final) for at_s, due, final in series if self.plan.warmup_s <= at_s < self.plan.seconds]
        if len(backlog) < 3:
            return bool(self.failure)
        return least_squares(backlog).slope > allowed and slope_bound(backlog, seed=1).low > allowed


def group_of(percentile: float) -> str:
    """Return the latency group, p50 or p99, whose stage breakdown best describes this percentile."""
    return "p99" if percentile > 75 else "p50"


def merged(samples: Sequence[Sample]) -> Histogram:
    histogram = Histogram(samples[0].latencies.limit_us)
    for sample in samples:
        histogram.merge(sample.latencies)
    return histogram


def latency_ms(histogram: Histogram, percentile: float) -> float:
    """Return the percentile, or the histogram's limit if it lies above that."""
    found = histogram.percentile_us(percentile / 100)
    return (histogram.limit_us if found is None else found) / 1000


def rows_of(samples: Iterable[Sample], percentile: float) -> list[dict[str, Any]]:
    """Return one row for each phase, setting and rate, in the order of their first runs."""
    groups: dict[tuple[str, Point, float], list[Sample]] = {}
    for sample in samples:
        groups.setdefault((sample.phase, sample.point, sample.rate), []).append(sample)
    return [_row(group, percentile) for group in groups.values()]


def _row(samples: Sequence[Sample], percentile: float) -> dict[str, Any]:
    first, measured = samples[0], [sample for sample in samples if not sample.failure]
    histogram = merged(samples)
    figures = {
        "committed_per_s": median([sample.values["committed_per_s"] for sample in measured] or [0]),
        "p50_ms": histogram.milliseconds(0.5),
        "latency_ms": histogram.milliseconds(percentile / 100),
        "cores_used": round(median([sample.cores_used for sample in measured] or [0]), 2),
    }
    return {
        "phase": first.phase,
        **first.point._asdict(),
        "offered_per_s": first.rate,
        **(figures if measured else dict.fromkeys(figures)),
        "runs": len(samples),
        "saturated": 2 * sum(sample.is_late for sample in samples) >= len(samples),
        "correct": all(sample.is_correct for sample in samples),
        "why": "; ".join(dict.fromkeys(sample.failure for sample in samples if sample.failure)),
    }
