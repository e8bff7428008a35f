"""Moments, periods and cycles of contracts.

A moment is a count of seconds since the beginning of 1970 in the market's local time, without a time zone. The last
second of a day, 23:59:59, is midnight as well: interest counts that whole day. Months are looked up in one table, which
goes up to the year 2399.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date
from functools import lru_cache
from typing import Final

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.dates import day_of_date, day_text
from p2pledger.primitives.text.typed_text import normalise_characters
from p2pledger.primitives.text.typed_times import read_day

DAY: Final = 86_400
_FIRST_YEAR: Final = 1970
_LAST_YEAR: Final = 2399
_MOMENT: Final = re.compile(r"([^T ]+)(?:[T ]+(\d{1,2}):(\d{2})(?::(\d{2})(?:\.0*)?)?)?", re.ASCII | re.IGNORECASE)
_CYCLE: Final = re.compile(r"P?(\d{1,4})([DWMQHY])(?:L([01]))?", re.ASCII | re.IGNORECASE)
_MONTHS_OF: Final = {"M": 1, "Q": 3, "H": 6, "Y": 12}

MONTHS: Final = tuple(
    day_of_date(date(year, month, 1)) for year in range(_FIRST_YEAR, _LAST_YEAR + 2) for month in range(1, 13)
)
"""The first day of each month, in days since 1970-01-01."""
_END: Final = MONTHS[-12]
"""The first day after the supported dates, in days since 1970-01-01.

It lies a year before the end of ``MONTHS``, so that the table has the whole year of every valid day.
"""


def month_of(day: int) -> int:
    """Return the index in ``MONTHS`` of the month that contains a day."""
    return bisect_right(MONTHS, day) - 1


def is_end_of_month(moment: int) -> bool:
    """Return whether a moment is on the last day of its month."""
    day = moment // DAY
    return day + 1 == MONTHS[month_of(day) + 1]


def day_of(moment: int) -> int:
    """Return the day up to which interest has accrued at a moment. The time 23:59:59 counts as the next day."""
    return (moment + 1) // DAY


def moment_of(given: str) -> int:
    """Parse ``2013-01-01T00:00:00`` or a date alone. Raise ValueError for anything else, such as a time zone."""
    text = normalise_characters(given)
    found = _MOMENT.fullmatch(text)
    if found is None:
        raise ValueError(f"{text!r} is not a date or time such as 2013-01-31 or 2013-01-31T23:59:59")
    day = read_day(found[1]) if not found[1].isdigit() or len(found[1]) == 8 else -1
    hour, minute, second = (int(part or 0) for part in found.groups()[1:])
    seconds = (hour * 60 + minute) * 60 + second
    if not 0 <= day < _END or minute > 59 or second > 59 or seconds > DAY:
        raise ValueError(f"{text!r} is not a valid date and time in the years {_FIRST_YEAR} to {_LAST_YEAR}")
    return day * DAY + seconds


@lru_cache(maxsize=8_192)
def moment_text(moment: int) -> str:
    """Format a moment, such as ``2013-01-01T00:00:00``."""
    day, second = divmod(moment, DAY)
    return f"{day_text(day)}T{second // 3_600:02}:{second // 60 % 60:02}:{second % 60:02}"


@dataclass(frozen=True, slots=True)
class Cycle:
    """A period or a recurring cycle, in months or in days; the other field is zero. ``P6ML0`` is six months.

    ``long_stub``: an incomplete last period is joined to the one before it (``L0``).
    """

    months: int
    days: int
    long_stub: bool = False

    def __str__(self) -> str:
        unit, count = ("M", self.months) if self.months else ("D", self.days)
        return f"P{count}{unit}L{int(not self.long_stub)}"


def cycle_of(given: str) -> Cycle:
    """Parse a period or cycle such as ``P1YL1``, ``P2W`` or ``3M``. Raise ValueError for anything else."""
    found = _CYCLE.fullmatch(normalise_characters(given))
    if found is None:
        raise ValueError(f"{given!r} is neither a period such as P6M nor a cycle such as P6ML1")
    count, unit, long_stub = int(found[1]), found[2].upper(), found[3] == "0"
    if unit in _MONTHS_OF:
        return Cycle(count * _MONTHS_OF[unit], 0, long_stub)
    return Cycle(0, count * (7 if unit == "W" else 1), long_stub)


def day_of_month(moment: int) -> int:
    """Return the day of the month, from 1 to 31."""
    day = moment // DAY
    return day - MONTHS[month_of(day)] + 1


def later(moment: int, cycle: Cycle, count: int = 1, *, to_end_of_month: bool = False, roll_day: int = 0) -> int:
    """Return the moment ``count`` periods later, at the same time of day.

    It keeps the day of the month, if the month has it. ``to_end_of_month`` selects the last day instead, and
    ``roll_day`` (1 to 31) another one.
    """
    day, second = divmod(moment, DAY)
    month = month_of(day)
    there = month + count * cycle.months
    if not (0 <= there < len(MONTHS) - 12 and 0 <= day + count * cycle.days < _END):
        what = f"{count} times {cycle} from {moment_text(moment)} leads out of the years {_FIRST_YEAR} to {_LAST_YEAR}"
        raise InvalidInput(what, code="bad_terms")
    if cycle.days:
        return moment + count * cycle.days * DAY
    return _day_in(there, 31 if to_end_of_month else roll_day - 1 if roll_day else day - MONTHS[month]) * DAY + second


def repeated(moment: int, cycle: Cycle, *, to_end_of_month: bool = False, roll_day: int = 0) -> Iterator[int]:
    """Yield a moment and each later date of its cycle. This gives the same dates as ``later``, but much faster."""
    if cycle.days:
        yield from range(moment, _END * DAY, cycle.days * DAY)
        return
    day, second = divmod(moment, DAY)
    month = month_of(day)
    of_month = 31 if to_end_of_month else roll_day - 1 if roll_day else day - MONTHS[month]
    for there in range(month, len(MONTHS) - 12, cycle.months):
        yield _day_in(there, of_month) * DAY + second


def _day_in(month: int, of_month: int) -> int:
    """Return the day ``of_month`` of a month, counted from 0; the month's last day if it is shorter."""
    day, next_month = MONTHS[month] + of_month, MONTHS[month + 1]
    return day if day < next_month else next_month - 1
