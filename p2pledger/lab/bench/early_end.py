"""Ends a run as soon as it is clear that the network does not sustain its load."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

import trio

from p2pledger.lab.load.generator import Generator
from p2pledger.primitives.errors import P2PLedgerError

FELL_BEHIND: Final = "fell_behind"
MAX_BACKLOG_GROWTH: Final = 0.02
"""The largest backlog growth of a sustained run, as a share of the offered rate."""
_SAMPLE_S: Final = 2.0
_RISING_SAMPLES: Final = 5
_MIN_GROWTH_S: Final = 2.0


def is_diverging(waits_s: Sequence[float], seconds: float) -> bool:
    """Return whether the longest wait keeps rising, and has grown twice as much as a run of ``seconds`` allows."""
    recent_s = waits_s[-_RISING_SAMPLES:]
    if len(recent_s) < _RISING_SAMPLES or any(later <= earlier for earlier, later in pairwise(recent_s)):
        return False
    return waits_s[-1] - min(waits_s) > max(_MIN_GROWTH_S, 2 * MAX_BACKLOG_GROWTH * seconds)


async def end_when_behind(load: Generator, warmup_s: float, seconds: float) -> None:
    """Watch the trades after the warm-up until cancelled. Raises P2PLedgerError with the code ``FELL_BEHIND``."""
    await load.opened.wait()
    await trio.sleep_until(load.started_s + warmup_s)
    waits_s = []
    while True:
        await trio.sleep(_SAMPLE_S)
        oldest = next((flight for flight in load.flights.values() if flight.due_s >= warmup_s), None)
        if oldest is not None and oldest.is_given_up:
            raise P2PLedgerError("trades timed out", code=FELL_BEHIND)
        waits_s.append(0.0 if oldest is None else trio.current_time() - load.started_s - oldest.due_s)
        if is_diverging(waits_s, seconds):
            raise P2PLedgerError("the backlog grows", code=FELL_BEHIND)
