"""Converts the heights, times and dates that users give to the range of blocks that a report covers."""

from __future__ import annotations

import re
import time
from typing import Final

from p2pledger.market.index.past import Past
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.days import calendar_of, close_of
from p2pledger.market.reading.readers import Reader
from p2pledger.oversight.reports.bulk_state import BulkState
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.typed_times import read_day, read_time

_NEAR_HEIGHTS: Final = 1_000_000
"""How many blocks above the newest one a number such as 20260302 is still read as a height, not as a date.

The margin allows for an index that lags.
"""


def reading_at(past: Past, height: int, scope: Reader) -> Reading:
    """Return the context for reading the state after the block at a height, with a reader's permissions."""
    return Reading(BulkState(past.index, height), past.block_context(height), scope.key, scope)


def period_of(past: Past, first: str = "", last: str = "") -> tuple[int, int]:
    """Return the height just before a period, and the period's last height.

    ``first`` and ``last`` are each a height, a time or a date. Both are inclusive, and an empty one leaves that end
    open. Raises InvalidInput ``bad_time``.
    """
    newest = past.index.height
    begins, ends = _bound(past, first, is_end=False), _bound(past, last, is_end=True)
    if first and last and begins[0] == ends[0] and ends[1] <= begins[1]:
        raise InvalidInput(
            f"the period's end {last} is before its start {first}",
            hint="Name the beginning with --from",
            code="bad_time",
        )
    after, until = (past.index.height_at(number) if is_time else number for is_time, number in (begins, ends))
    until = max(0, min(until, newest))
    if first:
        past.require_state(max(0, after))
    return max(0, min(after, until)), until


def height_of(past: Past, text: str, ahead_ms: int = 0) -> int:
    """Return the block for a height, a time or the end of a day; the newest block for an empty text.

    Raises InvalidInput ``bad_time`` for one that has not come yet, whereas a period may end in the future.
    ``ahead_ms`` is how far a development cluster's clocks are ahead of the machine's.
    """
    is_time, number = _bound(past, text, is_end=True)
    newest = past.index.height
    now_ms = max(time.time_ns() // 1_000_000 + ahead_ms, past.index.time_at(newest) or 0)
    if number > (now_ms if is_time else newest):
        what = "in the future" if ":" in text else "a day that has not ended" if is_time else f"after height {newest}"
        raise InvalidInput(f"{text} is {what}", hint=f"The newest block has height {newest}", code="bad_time")
    return period_of(past, last=text)[1]


def read_height(digits: str, newest: int) -> int:
    """Parse a height. Raises ValueError for a number far beyond the chain that looks like a date, such as 20260302."""
    day = re.fullmatch(r"(20\d\d)(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])", digits)
    if day and int(digits) > newest + _NEAR_HEIGHTS:
        raise ValueError(f"there is no such height yet; write a date as {'-'.join(day.groups())}")
    return int(digits)


def _bound(past: Past, text: str, *, is_end: bool) -> tuple[bool, int]:
    """Parse one end of a period, and return (whether it is a time, a height or a time in ms).

    For the end, the number is the period's last height or millisecond. For the start, it is the last one before the
    period.
    """
    text, before = text.strip(), 0 if is_end else 1
    if not text:
        return False, past.index.height if is_end else 0
    try:
        if text.isdecimal():
            newest = past.index.height
            if is_end and len(text) == 8:  # Whether it is a height or a date, one that is still to come is an open end.
                today = calendar_of(past.index.at(newest)).day_of(past.index.time_at(newest) or 0)
                if text >= day_text(today).replace("-", ""):
                    return False, int(text)
            return False, read_height(text, newest) - before
        if ":" in text:
            return True, read_time(text) - before
        return True, close_of(calendar_of(past.index.at(past.index.height)), read_day(text) - before)
    except ValueError as error:
        hint = "Give a height, a day such as 2026-03-02, or a time such as 2026-03-02T17:00+08:00"
        raise InvalidInput(f"{text!r} is not a height or a time", why=str(error), hint=hint, code="bad_time") from None
