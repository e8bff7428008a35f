"""Decides which figures differ between two sets of runs, with one error rate for all figures together.

Theory. If two systems are equal, every way to split their runs into "before" and "after" was as likely as the real one,
however the noise is distributed. So each split gets a score, the largest t statistic of any figure, and a figure has
increased if its own statistic beats the scores of 95 % of the splits. This is the max-T permutation test of Westfall
and Young (1993). All figures of a run change sides together, so they may depend on each other. Three runs against three
have twenty splits: fewer runs can show nothing at this level.

Four choices adapt the test to benchmarks:

- It tests logarithms, and subtracts a tolerance from the real increase. This only makes alarms rarer. If one side is
  measured after the other, all its runs share the machine's drift, which the splits cannot see (``DRIFT``).
- A constant is added to each standard deviation, so that a figure which hardly varies does not decide every split.
- Figures may have weights. Any weights keep the error rate, if they do not depend on the data.
- The split that swaps both sides is left out. Its score is high whenever a figure has decreased, so one improvement
  would hide every regression. This uses a little of the margin that the tolerance gives.

tests/lab/bench/test_significance.py simulates the false alarms and the power.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from itertools import combinations
from math import ceil, comb, log, sqrt
from typing import Final

Runs = tuple[Sequence[float], Sequence[float]]
"""The values of one figure in each run: those before a change, and those after it. All must be positive."""

TOLERANCE: Final = 0.05
"""The tolerance for results that were measured in alternating runs."""
DRIFT: Final = 0.15
"""The tolerance for results that were measured one after the other."""
MIN_RUNS: Final = 3
"""The fewest runs on each side. Unequal numbers also work if they have enough splits, such as two and five."""
_ONE_IN: Final = 20
_MAX_SPLITS: Final = 1_000
_ADDED_DEVIATION: Final = 0.1


def has_enough_runs(before: int, after: int) -> bool:
    return comb(before + after, before) >= _ONE_IN


def increased(figures: Sequence[Runs], weights: Sequence[float] = (), tolerance: float = TOLERANCE) -> list[bool]:
    """Return for each figure whether it has grown by more than the tolerance.

    All figures come from the same runs, in the same order. Between equal systems, the chance of any True is at most
    5 %. With too few runs all are False.
    """
    if not figures or not has_enough_runs(count := len(figures[0][0]), len(figures[0][1])):
        return [False] * len(figures)
    logs = [[*map(log, before), *map(log, after)] for before, after in figures]
    weighted = list(zip(logs, weights or [1.0] * len(logs), strict=True))
    total = len(logs[0])
    real, swapped = set(range(count)), set(range(count, total))
    splits = list(_splits(count, total))
    rivals = (split for split in splits if split not in (real, swapped))
    scores = sorted(max(weight * _statistic(values, split) for values, weight in weighted) for split in rivals)
    threshold = max(0.0, scores[-(len(splits) // _ONE_IN)])
    return [weight * _statistic(values, real, log(1 + tolerance)) > threshold for values, weight in weighted]


def runs_needed(runs: Runs, tolerance: float = TOLERANCE) -> int:
    """Estimate how many runs before and after a change are needed to decide whether a figure has changed.

    Return 0 if more runs are pointless: the figure differs by less than 25 %, and the noise is too small to hide a
    factor of two.
    """
    before, after = ([log(value) for value in side] for side in runs)
    if not has_enough_runs(len(before), len(after)):
        return MIN_RUNS
    difference, deviation = _difference(before, after)
    if abs(difference) < min(log(1.25), log(2) - 3 * deviation * sqrt(1 / len(before) + 1 / len(after))):
        return 0
    # The usual formula for two samples. Four standard errors give a power of 90 % among some twenty figures.
    return max(min(len(before), len(after)) + 2, ceil(2 * (4 * deviation / log(2 / (1 + tolerance))) ** 2))


def _splits(count: int, total: int) -> Iterator[set[int]]:
    """Yield the runs that count as "before": in every possible way, or in a seeded sample of the ways."""
    if comb(total, count) <= _MAX_SPLITS:
        return map(set, combinations(range(total), count))
    chance = random.Random(1)
    return (set(chance.sample(range(total), count)) for _ in range(_MAX_SPLITS))


def _statistic(values: Sequence[float], split: set[int], margin: float = 0.0) -> float:
    before, after = [values[at] for at in split], [value for at, value in enumerate(values) if at not in split]
    difference, deviation = _difference(before, after)
    return (difference - margin) / (deviation + _ADDED_DEVIATION)


def _difference(before: Sequence[float], after: Sequence[float]) -> tuple[float, float]:
    """Return the difference of the means, and the pooled standard deviation."""
    one, other = sum(before) / len(before), sum(after) / len(after)
    squares = sum([(value - one) ** 2 for value in before]) + sum([(value - other) ** 2 for value in after])
    return other - one, sqrt(squares / (len(before) + len(after) - 2))
