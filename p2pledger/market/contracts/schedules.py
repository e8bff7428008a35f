"""Recurring dates and business-day conventions."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Final

from p2pledger.market.contracts.moments import DAY, Cycle, day_of_month, is_end_of_month, later, month_of, repeated

BusinessDays = Callable[[int], bool]
"""A function that returns whether a market is open on a day, given as days since 1970-01-01."""


def _monday_to_friday(day: int) -> bool:
    return (day + 3) % 7 < 5  # 1970-01-01 was a Thursday


CALENDARS: Final[dict[str, BusinessDays]] = {"NC": lambda day: True, "MF": _monday_to_friday}


@lru_cache(maxsize=1_024)
def cyclic(
    anchor: int | None,
    cycle: Cycle | None,
    end: int,
    *,
    end_of_month: bool = False,
    with_end: bool = True,
    roll_day: int = 0,
) -> tuple[int, ...]:
    """Return the dates of a cycle from ``anchor`` on and before ``end``, followed by ``end`` if ``with_end`` is set.

    ``end_of_month``: an anchor on the last day of its month means the last day of each. ``roll_day``: the day of the
    month, if it is not the anchor's.
    """
    found = []
    if anchor is not None and anchor < end:
        if cycle is None:
            found.append(anchor)
        else:
            to_end = end_of_month and is_end_of_month(anchor)
            for moment in repeated(anchor, cycle, to_end_of_month=to_end, roll_day=roll_day):
                if moment >= end:
                    break
                found.append(moment)
            if cycle.long_stub and moment != end and len(found) > 1:
                found.pop()
    return (*found, end) if with_end else tuple(found)


def roll_date(anchor: int, cycle: Cycle, start: int | None, maturity: int | None) -> int:
    """Return the date whose day of the month a cycle keeps: normally its anchor.

    An anchor at the end of a short month may stand for a later day. A bond that first pays on 28 February and matures
    on 30 August pays on the 30th. The start or the maturity is therefore returned if a cycle from that date falls on
    both the anchor and the maturity.
    """
    if cycle.months and maturity is not None and is_end_of_month(anchor):
        for date in (start, maturity):
            is_later_day = date is not None and day_of_month(date) > day_of_month(anchor)
            if date is not None and is_later_day and _meets(date, cycle, anchor) and _meets(date, cycle, maturity):
                return date
    return anchor


def _meets(origin: int, cycle: Cycle, moment: int) -> bool:
    count, rest = divmod(month_of(moment // DAY) - month_of(origin // DAY), cycle.months)
    return not rest and later(origin, cycle, count) == moment


def business_days_before(moment: int, count: int, is_open: BusinessDays) -> int:
    """Return the moment ``count`` business days earlier."""
    for _ in range(count):
        moment = _nearest(moment - DAY, -DAY, is_open)
    return moment


def opened(moment: int, convention: str, is_open: BusinessDays | None) -> int:
    """Apply an ACTUS business-day convention: move a moment off a holiday to a business day.

    Codes ending in ``F`` select the following day, and those in ``P`` the preceding one. With ``M`` (modified), the
    direction reverses if the month would change.
    """
    if convention == "NOS" or is_open is None or is_open(moment // DAY):
        return moment
    step = DAY if convention.endswith("F") else -DAY
    found = _nearest(moment, step, is_open)
    if "M" in convention and month_of(found // DAY) != month_of(moment // DAY):
        found = _nearest(moment, -step, is_open)
    return found


def _nearest(moment: int, step: int, is_open: BusinessDays) -> int:
    while not is_open(moment // DAY):
        moment += step
    return moment
