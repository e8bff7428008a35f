"""Converts between ISO 8601 dates and times and the ledger's integers.

A day counts from 1970-01-01 in the Gregorian calendar; a moment is milliseconds since then, UTC, without leap seconds.
Years are 1970 to 9999. Receipts contain these texts, so nothing here depends on the system's time zone or locale.
Patterns fix the accepted notation, because ``fromisoformat`` accepts more in each new version of Python.
"""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from typing import Final

DAY_MS: Final = 86_400_000
NO_OFFSET: Final = 1_440
"""The encoded offset of UTC itself. Offsets are minutes plus 1440, so that none is negative."""
WEEKDAYS: Final = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
"""The names of the weekdays, in the order of their numbers."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_EPOCH_ORDINAL: Final = _EPOCH.toordinal()
_FIRST_DAY: Final = date.min.toordinal() - _EPOCH_ORDINAL
_LAST_DAY: Final = date.max.toordinal() - _EPOCH_ORDINAL
_DAY_PATTERN: Final = re.compile(r"\d{4}-\d\d-\d\d", re.ASCII)
_TIME_PATTERN: Final = re.compile(
    r"(\d{4}-\d\d-\d\d)[T ]([01]\d|2[0-3]):[0-5]\d(:[0-5]\d(\.\d{1,3}0*)?)?(Z|[+-]([01]\d|2[0-3]):[0-5]\d)", re.ASCII
)


def day_of_date(day: date) -> int:
    """Return a date as days since 1970-01-01."""
    return day.toordinal() - _EPOCH_ORDINAL


def day_of_text(text: str) -> int:
    """Parse a date such as ``2026-03-02`` into days since 1970-01-01. Raises ValueError if it is invalid or earlier."""
    with suppress(ValueError):
        if _DAY_PATTERN.fullmatch(text) and (day := day_of_date(date.fromisoformat(text))) >= 0:
            return day
    raise ValueError(f"{text!r} is not a day")


def day_text(day: int) -> str:
    """Format days since 1970-01-01 as a date such as ``2026-03-02``, or as a plain number beyond the year 9999."""
    return date.fromordinal(_EPOCH_ORDINAL + day).isoformat() if _FIRST_DAY <= day <= _LAST_DAY else str(day)


def time_of_text(text: str) -> int:
    """Parse a time such as ``2026-03-02T10:00:00+08:00`` or ``2026-03-02T02:00Z`` into Unix milliseconds.

    Raises ValueError for any other text. The offset from UTC is required, because a time is ambiguous without it.
    """
    found = _TIME_PATTERN.fullmatch(text)
    if found is None:
        raise ValueError(f"{text!r} is not a time")
    day_of_text(found[1])  # Its error names the date.
    moment = (datetime.fromisoformat(text) - _EPOCH) // timedelta(milliseconds=1)
    if moment < 0:
        raise ValueError(f"{text!r} is before 1970")
    return moment


def time_text(time_ms: int) -> str:
    """Format Unix milliseconds as a time such as ``2026-03-02T02:00:00Z``, with a fraction if there is one.

    A time beyond the year 9999 is shown as a number. So is 0, which means no time rather than 1970.
    """
    if not time_ms or not _FIRST_DAY <= time_ms // DAY_MS <= _LAST_DAY:
        return str(time_ms)
    moment = _EPOCH + timedelta(milliseconds=time_ms)
    return moment.isoformat(timespec="milliseconds" if time_ms % 1_000 else "seconds").replace("+00:00", "Z")


def time_of_day_text(minute: int) -> str:
    """Format minutes since midnight as ``09:00``. The end of the day is ``24:00``."""
    return f"{minute // 60:02}:{minute % 60:02}"


def offset_text(offset: int) -> str:
    """Format an encoded UTC offset (minutes plus 1440) as ``+08:00``."""
    minutes = offset - NO_OFFSET
    return f"{'-' if minutes < 0 else '+'}{time_of_day_text(abs(minutes))}"
