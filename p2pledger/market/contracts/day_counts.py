"""Day-count conventions as clocks: each day maps to a tick, a year has a fixed number, and interest accrues by tick.

    A360, A365    each day one tick                               360, 365 a year
    30E360        each month has 30 days                          360
    30E360ISDA    the same, and so has February                   360
    30A360        30/360 bond basis (ISDA 2006, 4.16(f))          360
    30U360        30/360 US: the same, with rules for February    360
    28E336        each month has 28 days                          336
    AA            a day is 1/365 or 1/366 of its own year         365 * 366
    AAICMA        a day is its part of its own coupon period      12 times what divides by all lengths of a period

So a year fraction is an exact ratio of integers: under AAICMA, two coupons of a year are equal to the last digit.
(AAICMA is the Actual/Actual of bonds, ICMA Rule 251; ACTUS lacks it.) Under 30A360 and 30U360 the count of a day
depends on the start of its period, so their clocks need the accrual dates.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import lru_cache
from itertools import accumulate, pairwise
from math import lcm
from typing import Final

from p2pledger.market.contracts.moments import (
    DAY,
    MONTHS,
    Cycle,
    day_of,
    day_of_month,
    is_end_of_month,
    later,
    month_of,
)
from p2pledger.primitives.errors import InvalidInput

type Tick = Callable[[int], int]
_YEAR: Final = 365 * 366
_DAYS: Final = 32_768
"""The number of days whose ticks a clock caches: about ninety years."""
_LONGEST: Final = 1_200
"""The longest coupon period, in months."""


@dataclass(frozen=True, slots=True)
class Clock:
    """A day-count convention, expressed as whole ticks with ``per_year`` ticks in a year.

    ``tick`` converts a time to the tick of the day up to which interest has accrued.
    """

    tick: Tick
    per_year: int


def _clock(tick: Tick, per_year: int, remembered: int = 1_024) -> Clock:
    """Return a clock that caches each day's tick, since many contracts pay on the same days."""

    @lru_cache(remembered)
    def of_moment(moment: int) -> int:
        return tick(day_of(moment))

    return Clock(of_moment, per_year)


def _thirty(day: int) -> int:
    month = month_of(day)
    return 30 * month + min(day - MONTHS[month], 29)


def _twenty_eight(day: int) -> int:
    month = month_of(day)
    return 28 * month + min(day - MONTHS[month], 27)


def _of_year(day: int) -> int:
    year = month_of(day) // 12
    first, next_first = MONTHS[12 * year], MONTHS[12 * year + 12]
    return year * _YEAR + (day - first) * (_YEAR // (next_first - first))


_PLAIN: Final = {
    "A360": _clock(lambda day: day, 360, _DAYS),
    "A365": _clock(lambda day: day, 365, _DAYS),
    "30E360": _clock(_thirty, 360, _DAYS),
    "28E336": _clock(_twenty_eight, 336, _DAYS),
    "AA": _clock(_of_year, _YEAR, _DAYS),
}
BY_ACCRUAL_DATES: Final = ("30A360", "30U360")
CONVENTIONS: Final = (*_PLAIN, "30E360ISDA", "AAICMA", *BY_ACCRUAL_DATES)


@lru_cache(maxsize=256)
def clock_of(convention: str, maturity: int | None, anchor: int, cycle: Cycle | None, *, end_of_month: bool) -> Clock:
    """Return the clock of a day count. Only AAICMA uses ``anchor`` and ``cycle``, the schedule of interest payments."""
    if convention in BY_ACCRUAL_DATES:  # Within two days of ``clock_by_dates``, which takes over once they are known.
        return _PLAIN["30E360"]
    if convention == "30E360ISDA":
        return _clock(_thirty_but(day_of(maturity) if maturity is not None else -1), 360)
    if convention == "AAICMA":
        if cycle is None or not 0 < cycle.months <= _LONGEST:
            what = f"AAICMA counts in coupon periods, so cycleOfInterestPayment has to be 1 to {_LONGEST:,} months"
            raise InvalidInput(what, code="bad_terms")
        return _of_period(anchor, cycle, end_of_month and is_end_of_month(anchor))
    return _PLAIN[convention or "A365"]


def clock_by_dates(convention: str, accrual_dates: Iterable[int]) -> Clock:
    """Return the clock of 30A360 or 30U360 for interest periods that begin at these moments (at least one)."""
    starts = sorted(set(map(day_of, accrual_dates)))
    is_us = convention == "30U360"
    ticks = [0, *accumulate(_days_360(start, end, is_us=is_us) for start, end in pairwise(starts))]

    def tick(moment: int) -> int:
        day = day_of(moment)
        period = max(0, bisect_right(starts, day) - 1)
        return ticks[period] + _days_360(starts[period], day, is_us=is_us)

    return Clock(tick, 360)


def _days_360(start: int, end: int, *, is_us: bool) -> int:
    first, last = min(day_of_month(start * DAY), 30), day_of_month(end * DAY)
    if is_us and _is_end_of_february(start):
        first, last = 30, 30 if _is_end_of_february(end) else last
    if first == 30:
        last = min(last, 30)
    return 30 * (month_of(end) - month_of(start)) + last - first


def _is_end_of_february(day: int) -> bool:
    return MONTHS[month_of(day) + 1] == day + 1 and month_of(day) % 12 == 1


def _thirty_but(maturity: int) -> Tick:
    def tick(day: int) -> int:
        return 30 * month_of(day) + 29 if _is_end_of_february(day) and day != maturity else _thirty(day)

    return tick


def _of_period(anchor: int, cycle: Cycle, to_end_of_month: bool) -> Clock:
    """Return the AAICMA clock of a coupon schedule.

    Regular periods extend in both directions, so an irregular first or last period counts as its part of them.
    """
    months, first = cycle.months, month_of(anchor // DAY)
    lengths = [MONTHS[month + months] - MONTHS[month] for month in range(48)]
    of_period = months * lcm(*range(min(lengths), max(lengths) + 1))

    def begins(period: int) -> int:
        return day_of(later(anchor, cycle, period, to_end_of_month=to_end_of_month))

    def ticks_since_anchor(day: int) -> int:
        period = (month_of(day) - first) // months
        if day < begins(period):
            period -= 1
        start = begins(period)
        return period * of_period + (day - start) * (of_period // (begins(period + 1) - start))

    return _clock(ticks_since_anchor, of_period * 12 // months)
