"""Searches for the highest rate that a network sustains, in few runs."""

from __future__ import annotations

from collections.abc import Callable
from math import ceil
from typing import Final

from p2pledger.lab.bench.size.answer import round_rate

_MAX_RUNS: Final = 5
"""The limit on the long runs of one search."""
_RESOLUTION: Final = 1.1
"""A search ends when the lowest rate that failed is at most this multiple of the highest that held."""


def search_rate(holds: Callable[[int], object], rate: int, *, is_near: bool = False) -> int:
    """Return the highest rate found to hold, or 0. It steps from ``rate`` until the verdict turns, and then bisects.

    If the rate ``is_near`` the limit, the first step is only as large as the resolution, so two runs may be enough.
    """
    good = bad = 0
    for number in range(_MAX_RUNS):
        good, bad = (rate, bad) if holds(rate) else (good, rate)
        if is_near and number == 0:
            rate = int(good * _RESOLUTION) if good else ceil(bad / _RESOLUTION)
        elif not good:
            rate = round_rate(bad * 3 / 4)
        elif not bad:
            rate = round_rate(good * 4 / 3)
        elif bad > _RESOLUTION * good:
            rate = round_rate((good + bad) / 2)
        else:
            break
    return good
