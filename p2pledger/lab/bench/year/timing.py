"""Timing on a machine whose speed varies: the best of several measurements, in alternating runs."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

_MIN_ROUNDS: Final = 3
_MIN_S, _MAX_S = 0.01, 20.0
"""The time limits for timing one call: a short call is repeated for at least the first, and a long one starts no new
round after the second.
"""


@dataclass(frozen=True, slots=True)
class Timed:
    """The timing of a view or report.

    ``rows`` counts the rows that a view read or a report listed. ``refusal`` is a view's error code.
    """

    cpu_ms: float
    rows: int
    refusal: str = ""
    answer_bytes: int = 0


def best_ms(calls: Sequence[Callable[[], object]]) -> list[float]:
    """Return the least processor time of each call, in milliseconds."""
    best_s, spent_s, rounds = [float("inf")] * len(calls), 0.0, 0
    while spent_s < len(calls) * (_MAX_S if rounds < _MIN_ROUNDS else _MIN_S):
        for at, call in enumerate(calls):
            began_s = time.thread_time()
            call()
            took_s = time.thread_time() - began_s
            best_s[at], spent_s = min(best_s[at], took_s), spent_s + took_s
        rounds += 1
    return [round(1_000 * each, 4) for each in best_s]
