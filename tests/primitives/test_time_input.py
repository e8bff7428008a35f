"""Days, times and offsets as people type them: what each is taken for, what is told, and what is refused."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from p2pledger.primitives.text.dates import NO_OFFSET, offset_text, time_of_day_text
from p2pledger.primitives.text.typed_text import NoteCallback
from p2pledger.primitives.text.typed_times import (
    read_day,
    read_time,
    read_time_of_day,
    read_utc_offset,
    read_weekday,
)

Reader = Callable[[str | int, NoteCallback], int]
MOMENT_MS = 1_772_416_800_000  # 2026-03-02T02:00:00Z


@pytest.mark.parametrize(
    ("read", "given", "value"),
    [
        *((read_day, text, 20_514) for text in ("2026-03-02", "2026/3/2", "2026.03.02", "20260302", "2026年3月2日",
                                                "２０２６-０３-０２", " 2026-03-02 ")),
        *((read_time, text, MOMENT_MS) for text in (
            "2026-03-02T10:00:00+08:00", "2026-03-02 10:00 +0800", "2026-03-02t02:00z", "2026/3/2 10:00 UTC+8",
            "2026-03-02 02:00:00 UTC", "2026-03-01 21:00 -05:00", "1772416800000")),
        (read_time, "0", 0),
        *((read_time_of_day, text, 540) for text in ("09:00", "9:00", "09:00:00", "０９：００")),
        (read_time_of_day, "24:00", 1_440),
        *((read_weekday, text, 5) for text in ("sat", "Sat.", "SATURDAY")),
        (read_weekday, "mon", 0),
        *((read_utc_offset, text, 1_920) for text in ("+08:00", "+0800", "+08", "+8", "UTC+8", "GMT+08:00")),
        *((read_utc_offset, text, NO_OFFSET) for text in ("Z", "UTC", "+00:00", "-00:00")),
        (read_utc_offset, "−03:30", NO_OFFSET - 210),
    ],
)  # fmt: skip
def test_unambiguous_input_is_accepted_without_a_warning(read: Reader, given: str, value: int) -> None:
    heard: list[str] = []
    assert (read(given, heard.append), heard) == (value, [])


@pytest.mark.parametrize(
    ("read", "given", "value", "told"),
    [
        (read_utc_offset, "480", 1_920, "480 could mean +08:00, counted in minutes from UTC"),
        (read_utc_offset, 330, 1_770, "330 could mean +05:30, counted in minutes from UTC"),
        (read_utc_offset, "0", NO_OFFSET, "0 could mean +00:00, counted in minutes from UTC"),
        (read_utc_offset, "1920", 1_920, "1920 could mean +08:00, counted in minutes from UTC plus 1440"),
        (read_utc_offset, "840", 840,
         "840 could mean -10:00, counted in minutes from UTC plus 1440; write +14:00 if you mean that"),
        (read_utc_offset, "1140", 1_140, "1140 could mean -05:00, counted in minutes from UTC plus 1440"),
        (read_weekday, "0", 0, "0 could mean Monday, since 0 is Monday here"),
        (read_weekday, 6, 6, "6 could mean Sunday, since 0 is Monday here"),
        (read_time_of_day, "540", 540, "540 could mean 09:00, counted in minutes from midnight"),
        (read_time_of_day, "５４０ ", 540, "540 could mean 09:00, counted in minutes from midnight"),
        (read_day, "46083", 46_083, "46083 could mean 2096-03-03, counted from 1970-01-01"),
        (read_time, "1772416800", 1_772_416_800,
         "1772416800 could mean 1970-01-21T12:20:16.800Z, counted in milliseconds from 1970-01-01"),
    ],
)  # fmt: skip
def test_plain_numbers_keep_their_meaning_with_a_warning(read: Reader, given: str | int, value: int, told: str) -> None:
    heard: list[str] = []
    assert (read(given, heard.append), heard) == (value, [told])


@pytest.mark.parametrize(
    ("read", "given", "words"),
    [
        (read_day, "01/02/2024", "may mean 2024-02-01 or 2024-01-02: write the year first"),
        (read_day, "13.02.2024", "may mean 2024-02-13: write the year first"),
        (read_day, "20260230", "not a day"),
        (read_day, "tomorrow", "not a day"),
        (read_time, "2026-03-02T10:00", "lacks its offset from UTC"),
        (read_time, "2026-03-02", "has no time of day"),
        (read_time, "01/02/2024 10:00 UTC", "may mean"),
        (read_time_of_day, "0900", "write it with a colon"),
        (read_time_of_day, "24:01", "not a time of day"),
        (read_time_of_day, "9 am", "not a time of day"),
        (read_time_of_day, "1441", "more than the number of minutes in a day"),
        (read_weekday, "7", "not a weekday"),
        (read_weekday, "someday", "not a weekday"),
        (read_utc_offset, "-330", "not an offset"),  # three and a half hours, or five and a half
        (read_utc_offset, "+25:00", "not an offset"),
        (read_utc_offset, "2881", "not an offset"),
        (read_utc_offset, "CET", "not an offset"),
    ],
)
def test_ambiguous_input_is_refused(read: Reader, given: str, words: str) -> None:
    with pytest.raises(ValueError, match=words):
        read(given, lambda sentence: None)


def test_every_offset_and_minute_is_written_and_read_back() -> None:
    assert all(read_utc_offset(offset_text(offset)) == offset for offset in range(2 * NO_OFFSET + 1))
    assert all(read_time_of_day(time_of_day_text(minute)) == minute for minute in range(1_441))
