"""Reads the durations, dates and times that users give to a cluster."""

from __future__ import annotations

import re
from datetime import date, timedelta
from typing import Final

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.dates import DAY_MS, day_of_text, time_text
from p2pledger.primitives.text.typed_text import normalise_characters
from p2pledger.primitives.text.typed_times import read_day, read_time

_UNITS_MS: Final = {"ms": 1, "s": 1_000, "min": 60_000, "m": 60_000, "h": 3_600_000, "d": DAY_MS, "w": 7 * DAY_MS}
_PART: Final = rf"([0-9]{{1,15}}) ?({'|'.join(_UNITS_MS)}) ?"
_MIN_DATE: Final = "1971-01-01"
_MAX_DATE: Final = "2200-01-01"
"""The latest date to which a cluster's clocks may be set.

Ledger time never goes back, so this guards against a mistyped year.
"""
_MOMENTS: Final = "a date such as 2027-03-02, or a time such as 2027-03-02T17:00+08:00"


def duration_ms(when: str | timedelta | date) -> int | None:
    """Return the length of a timedelta or of a text such as ``1d12h``, and None for anything else."""
    if isinstance(when, timedelta):
        return when // timedelta(milliseconds=1)
    if not re.fullmatch(rf"\+?(?:{_PART})+", text := _text(when)):
        return None
    return sum(int(count) * _UNITS_MS[unit] for count, unit in re.findall(_PART, text))


def moment_ms(when: str | timedelta | date, *, or_duration: bool = True) -> int:
    """Return the Unix time in ms of a time with a UTC offset, or of a date at 00:00 UTC.

    Raises InvalidInput ``bad_time`` for anything else. With ``or_duration``, the error says that a duration is accepted
    too.
    """
    text = _text(when)
    try:
        if text.isdecimal():
            raise ValueError("it has no unit" if or_duration else "it is a plain number")
        if re.match(r"[0-9]{4}-", text) and text < "1970":
            return 0  # The caller knows its range.
        return read_time(text) if ":" in text else read_day(text) * DAY_MS
    except ValueError as error:
        what = f"{text[:80]!r} is not a {'duration' if or_duration else 'date'} or a time"
        hint = f"Write {'a duration such as 90m or 1d12h, ' * or_duration}{_MOMENTS}"
        raise InvalidInput(what, why=str(error)[:200], hint=hint, code="bad_time") from None


def start_ms(when: str | date) -> int:
    """Parse a new ledger's start time into Unix ms. Raises InvalidInput ``bad_time`` if invalid or out of range."""
    time_ms = moment_ms(when, or_duration=False)
    if not day_of_text(_MIN_DATE) * DAY_MS <= time_ms <= day_of_text(_MAX_DATE) * DAY_MS:
        raise InvalidInput(f"a ledger's start must be between {_MIN_DATE} and {_MAX_DATE}", code="bad_time")
    return time_ms


def target_ms(when: str | timedelta | date, now_ms: int) -> int:
    """Return the Unix time in ms to which the clocks must advance, given a duration or a point in time.

    Raises InvalidInput ``bad_time`` if that is invalid, in the past or too far ahead.
    """
    by_ms = duration_ms(when)
    time_ms = moment_ms(when) if by_ms is None else now_ms + by_ms
    if time_ms < now_ms:
        why = f"the cluster's time is {time_text(now_ms)}"
        raise InvalidInput("the clocks cannot go back", why=why, hint="Restore a snapshot instead", code="bad_time")
    if time_ms > day_of_text(_MAX_DATE) * DAY_MS:
        raise InvalidInput(f"the clocks cannot go beyond {_MAX_DATE}", code="bad_time")
    return time_ms


def _text(when: str | timedelta | date) -> str:
    return normalise_characters(when.isoformat() if isinstance(when, date) else str(when)).strip()
