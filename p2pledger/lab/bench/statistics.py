"""Statistics for a small number of runs: medians, confidence intervals, regression lines and bounds.

The samples of one run are not independent: one stall delays a thousand of them. So the bootstrap (Efron 1979) resamples
*whole runs*. For the same reason, the slope of a backlog is bounded by resampling blocks of neighbouring points (the
moving-block bootstrap, Kuensch 1989). Lines are fitted by quantile regression (Koenker and Bassett 1978), since
outliers dominate the mean of latencies. A failure rate gets an exact bound, even if none of n trials failed (Clopper
and Pearson 1934).

All resampling is seeded, so the same data give the same figures.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import exp, lgamma, log, log1p
from statistics import fmean, linear_regression
from typing import Final

from p2pledger.primitives.errors import InvalidInput

_DRAWS: Final = 2_000
_STEPS: Final = 200


@dataclass(frozen=True, slots=True)
class Interval:
    """An estimate with its confidence interval. ``runs`` is the number of runs behind it."""

    value: float
    low: float
    high: float
    runs: int


@dataclass(frozen=True, slots=True)
class Line:
    """The straight line ``intercept + slope * x``."""

    intercept: float
    slope: float

    def at(self, x: float) -> float:
        return self.intercept + self.slope * x


def bootstrap[Run](
    runs: Sequence[Run],
    estimate: Callable[[Sequence[Run]], float],
    *,
    seed: int,
    confidence: float = 0.95,
    draws: int = _DRAWS,
) -> Interval:
    """Return the estimate over all runs, with a bootstrap interval at ``confidence`` from ``draws`` resamples of whole
    runs. With a single run the interval is just the estimate.
    """
    if not runs:
        raise InvalidInput("an estimate needs at least one run", code="no_samples")
    value = estimate(runs)
    if len(runs) == 1:
        return Interval(value, value, value, 1)
    chance = random.Random(seed)
    found = sorted(estimate([chance.choice(runs) for _ in runs]) for _ in range(draws))
    tail = (1 - confidence) / 2
    return Interval(value, _at(found, tail), _at(found, 1 - tail), len(runs))


def _at(ordered: Sequence[float], share: float) -> float:
    return ordered[min(len(ordered) - 1, int(share * len(ordered)))]


def least_squares(points: Sequence[tuple[float, float]]) -> Line:
    """Fit a line by least squares. It is flat if all points have the same x. Raises InvalidInput without points."""
    if not points:
        raise InvalidInput("fitting a line needs at least one point", code="no_samples")
    xs, ys = zip(*points, strict=True)
    if min(xs) == max(xs):
        return Line(fmean(ys), 0.0)
    slope, intercept = linear_regression(xs, ys)
    return Line(intercept, slope)


def slope_bound(
    points: Sequence[tuple[float, float]], *, seed: int, confidence: float = 0.95, draws: int = 400
) -> Interval:
    """Return the slope of a time series, with a two-sided confidence interval. For a one-sided 95 % bound in ``high``,
    pass 0.9.

    The residuals are resampled in blocks of neighbours, whose length is the cube root of the number of points.
    """
    line = least_squares(points)
    n = len(points)
    block = max(1, round(n ** (1 / 3)))
    rest = [y - line.at(x) for x, y in points]
    chance = random.Random(seed)
    slopes = []
    for _ in range(draws):
        drawn: list[float] = []
        while len(drawn) < n:
            at = chance.randrange(n - block + 1)
            drawn += rest[at : at + block]
        slopes.append(
            least_squares([(x, line.at(x) + error) for (x, _), error in zip(points, drawn, strict=False)]).slope
        )
    slopes.sort()
    tail = (1 - confidence) / 2
    return Interval(line.slope, _at(slopes, tail), _at(slopes, 1 - tail), 1)


def quantile_line(points: Sequence[tuple[float, float]], quantile: float = 0.5) -> Line:
    """Fit a line by quantile regression: residuals above it weigh ``quantile``, and those below ``1 - quantile``.

    For a given slope, the best intercept is that quantile of ``y - slope * x``. The loss is convex in the slope, so a
    ternary search finds it. Raises InvalidInput with fewer than two different x.
    """
    if len({x for x, _ in points}) < 2:
        raise InvalidInput("fitting a line needs two different sizes", code="no_samples")
    if not 0 < quantile < 1:
        raise InvalidInput(f"a quantile of {quantile} is not between 0 and 1", code="usage")

    def fit(slope: float) -> tuple[float, float]:
        rests = sorted(y - slope * x for x, y in points)
        intercept = rests[min(len(rests) - 1, int(quantile * len(rests)))]
        loss = sum((quantile if rest > intercept else quantile - 1) * (rest - intercept) for rest in rests)
        return loss, intercept

    # The best line passes through two points at least, so its slope is one of theirs, and between the extreme ones.
    ordered = sorted(points)
    reach = max(y for _, y in points) - min(y for _, y in points)
    step = min(b[0] - a[0] for a, b in pairwise(ordered) if b[0] > a[0])
    low, high = -reach / step, reach / step
    for _ in range(_STEPS):
        third = (high - low) / 3
        if fit(low + third)[0] <= fit(high - third)[0]:
            high -= third
        else:
            low += third
    slope = (low + high) / 2
    return Line(fit(slope)[1], slope)


def failure_bound(failures: int, trials: int, confidence: float = 0.95) -> float:
    """Return the one-sided upper confidence bound of the failure probability, given these failures and trials."""
    if not 0 <= failures <= trials or not trials:
        raise InvalidInput(f"{failures} failures in {trials} trials is not a valid count", code="usage")
    if failures == trials:
        return 1.0
    low, high = failures / trials, 1.0
    for _ in range(_STEPS):
        chance = (low + high) / 2
        if _at_most(failures, trials, chance) > 1 - confidence:
            low = chance
        else:
            high = chance
    return high


def _at_most(failures: int, trials: int, chance: float) -> float:
    """Return the binomial probability of at most this many failures."""
    if chance <= 0:
        return 1.0
    if chance >= 1:
        return 0.0
    total = 0.0
    for k in range(failures + 1):
        ways = lgamma(trials + 1) - lgamma(k + 1) - lgamma(trials - k + 1)
        total += exp(ways + k * log(chance) + (trials - k) * log1p(-chance))
    return total
