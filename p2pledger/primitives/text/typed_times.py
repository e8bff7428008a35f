"""Parses typed dates, timestamps, times of day, weekdays and UTC offsets.

Each function takes a text, or a number that a script gives, and a callback. Ambiguous input raises a ValueError that
names both meanings. The ledger stores these values as numbers, but few users know its units. So ``echo`` gets the
reading of a plain number, and the fields of operations refuse it:

    read_day            2026-03-02, 2026/3/2, 20260302                 days since 1970-01-01
    read_time           2026-03-02T10:00+08:00, 2026-03-02 02:00 UTC   milliseconds since 1970-01-01 UTC
    read_time_of_day    09:00                                          minutes since midnight
    read_weekday        sat, Saturday                                  0 = Monday
    read_utc_offset     +08:00, +0800, +8, UTC+8, UTC                  minutes, plus 1440
"""

from __future__ import annotations

import re
from typing import Final

from p2pledger.primitives.text.dates import (
    NO_OFFSET,
    WEEKDAYS,
    day_of_text,
    day_text,
    offset_text,
    time_of_day_text,
    time_of_text,
    time_text,
)
from p2pledger.primitives.text.typed_text import NoteCallback, ignore_note, normalise_characters

_YEAR_FIRST_PATTERN: Final = re.compile(r"(\d{4})([-/.])(\d{1,2})\2(\d{1,2})|(\d{4})年(\d{1,2})月(\d{1,2})日", re.ASCII)
_YEAR_LAST_PATTERN: Final = re.compile(r"(\d{1,2})[-/.](\d{1,2})[-/.](\d{4})", re.ASCII)
_TIMESTAMP_PATTERN: Final = re.compile(r"([^T ]+?)(?:T| +)(\d{1,2}:[\d:.]+) ?(.*)", re.ASCII | re.IGNORECASE)
_OFFSET_PATTERN: Final = re.compile(r"([+-])(?:(\d{1,2})(?::(\d{2}))?|(\d{2})(\d{2}))", re.ASCII)
_TIME_OF_DAY_PATTERN: Final = re.compile(r"(\d{1,2}):(\d{2})(?::00(?:\.0+)?)?", re.ASCII)
_DAY_NAMES: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_MIN_ENCODED_OFFSET: Final = NO_OFFSET - 720
"""The encoded form (minutes plus 1440) of UTC-12:00, the lowest offset of any time zone."""
_MAX_OFFSET_MINUTES: Final = 840
"""The highest offset of any time zone, UTC+14:00, in minutes."""
_YEAR_2001_MS: Final = 10**12
"""The first Unix time in milliseconds that has 13 digits. A smaller number may have been meant as seconds, which have
10 digits until the year 2286.
"""


def _normalise_input(given: str | int) -> tuple[str, int | None]:
    """Return the normalised text, and its value if it is an integer."""
    text = normalise_characters(str(given))
    return text, int(text) if re.fullmatch(r"[0-9]{1,20}", text) else None


def read_day(given: str | int, echo: NoteCallback = ignore_note) -> int:
    """Parse a date into days since 1970-01-01."""
    text, number = _normalise_input(given)
    if number is not None:
        if re.fullmatch(r"(19|20)\d{6}", text):
            return day_of_text(f"{text[:4]}-{text[4:6]}-{text[6:]}")
        echo(f"{text} could mean {day_text(number)}, counted from 1970-01-01")
        return number
    if found := _YEAR_FIRST_PATTERN.fullmatch(text):
        year, _, month, day = found.groups()[:4] if found[1] else (found[5], "", found[6], found[7])
        return day_of_text(f"{year}-{int(month):02}-{int(day):02}")
    if found := _YEAR_LAST_PATTERN.fullmatch(text):
        one, other, year = int(found[1]), int(found[2]), found[3]
        meant = dict.fromkeys(
            f"{year}-{month:02}-{day:02}" for month, day in ((other, one), (one, other)) if month < 13
        )
        raise ValueError(f"{text} may mean {' or '.join(meant) or 'several days'}: write the year first")
    return day_of_text(text)


def read_time(given: str | int, echo: NoteCallback = ignore_note) -> int:
    """Parse a timestamp into milliseconds since 1970-01-01 UTC. 0 means no time."""
    text, number = _normalise_input(given)
    if number is not None:
        if 0 < number < _YEAR_2001_MS:
            echo(f"{text} could mean {time_text(number)}, counted in milliseconds from 1970-01-01")
        return number
    found = _TIMESTAMP_PATTERN.fullmatch(text)
    if found is None:
        raise ValueError(f"{text} has no time of day, or is not a time")
    day, clock, zone = found.groups()
    if not zone:
        raise ValueError(f"{text} lacks its offset from UTC")
    hours, _, rest = clock.partition(":")
    offset = offset_text(_parse_offset(zone))
    return time_of_text(f"{day_text(read_day(day))}T{int(hours):02}:{rest}{offset}")


def read_time_of_day(given: str | int, echo: NoteCallback = ignore_note) -> int:
    """Parse a time of day into minutes since midnight. 24:00 is the end of the day."""
    text, number = _normalise_input(given)
    if number is not None:
        if text[0] == "0" and len(text) > 1:
            raise ValueError(f"{text} may be a time or a number of minutes: write it with a colon")
        if number > 1_440:
            raise ValueError(f"{text} is more than the number of minutes in a day")
        echo(f"{text} could mean {time_of_day_text(number)}, counted in minutes from midnight")
        return number
    found = _TIME_OF_DAY_PATTERN.fullmatch(text)
    if found is None:
        raise ValueError(f"{text} is not a time of day")
    hours, minutes = int(found[1]), int(found[2])
    if minutes > 59 or hours * 60 + minutes > 1_440:
        raise ValueError(f"{text} is not a time of day")
    return hours * 60 + minutes


def read_weekday(given: str | int, echo: NoteCallback = ignore_note) -> int:
    """Parse a weekday into its number, where 0 is Monday."""
    text, number = _normalise_input(given)
    if number is not None:
        if number > 6:
            raise ValueError(f"{text} is not a weekday")
        echo(f"{text} could mean {_DAY_NAMES[number].title()}, since 0 is Monday here")
        return number
    name = text.lower().removesuffix(".")
    for weekday, names in enumerate(zip(WEEKDAYS, _DAY_NAMES, strict=True)):
        if name in names:
            return weekday
    raise ValueError(f"{text} is not a weekday")


def read_utc_offset(given: str | int, echo: NoteCallback = ignore_note) -> int:
    """Parse a UTC offset into minutes plus 1440.

    A plain number is taken as already encoded: 1920 is +08:00. A number below 720 would be more than twelve hours
    behind UTC, so it is taken as minutes from UTC instead: 480 is +08:00 too.
    """
    text, number = _normalise_input(given)
    if number is None:
        return _parse_offset(text)
    if number < _MIN_ENCODED_OFFSET:
        echo(f"{text} could mean {offset_text(number + NO_OFFSET)}, counted in minutes from UTC")
        return number + NO_OFFSET
    if number > 2 * NO_OFFSET:
        raise ValueError(f"{text} is not an offset from UTC")
    other = f"; write {offset_text(number + NO_OFFSET)} if you mean that" if number <= _MAX_OFFSET_MINUTES else ""
    echo(f"{text} could mean {offset_text(number)}, counted in minutes from UTC plus 1440{other}")
    return number


def _parse_offset(text: str) -> int:
    text = re.sub(r"^(utc|gmt)(?=[+-]|$) ?", "", text, flags=re.IGNORECASE) if text.upper() != "Z" else ""
    if not text:
        return NO_OFFSET
    found = _OFFSET_PATTERN.fullmatch(text)
    if found is None:
        raise ValueError(f"{text} is not an offset from UTC")
    minutes = int(found[2] or found[4]) * 60 + int(found[3] or found[5] or 0)
    if int(found[3] or found[5] or 0) > 59 or minutes > NO_OFFSET:
        raise ValueError(f"{text} is not an offset from UTC")
    return NO_OFFSET + (-minutes if found[1] == "-" else minutes)
