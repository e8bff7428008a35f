"""Business calendars: business days, opening times and cut-offs.

A day is a number of days since 1970-01-01, a Thursday; a time is block time in UTC milliseconds. A ``CalendarRow``
applies its UTC offset: a block at 23:30 UTC belongs to the next day of a market at +1:00.

A *business day* is a weekday or a working weekend day that is neither a holiday nor closed at short notice. The market
is *open* from its opening minute through the whole first second of its cut-off minute; the next second is late. A
half-day has an earlier cut-off.

The calendar lists each clock change with its time. A skipped local time maps to the moment of the change, and a
repeated one to its first occurrence.

``NO_CALENDAR`` serves instructions without a calendar: every UTC day is a business day without a cut-off.

A calendar change applies to later validation only: locked instructions keep their times. Only a *closed* day postpones
instructions, locked or not (``settlement/timing/closures.py``). The operations are in
``features/calendars/rules.py``.

The core reads the same calendars (``native/market/calendars.c``): keep both in sync.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from functools import lru_cache
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table, TableRow
from p2pledger.market.rule import Refused
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.calendars import AS_ON_OTHER_DAYS, CashTolerance, HalfDay, Lateness, OffsetChange
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import SchemaRecord, since
from p2pledger.primitives.text.dates import DAY_MS, NO_OFFSET, day_text

_DAY_MINUTES: Final = 1_440
_MAX_MOVED_BYTES: Final = 1_000
_FIRST_WEEKDAY: Final = 3
"""Weekday of 1970-01-01, a Thursday; Monday is 0."""
_WEEKDAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")


def weekday_of(day: int) -> int:
    """Return a day's weekday, with Monday as 0."""
    return (day + _FIRST_WEEKDAY) % 7


def _named(day: int) -> str:
    return f"{_WEEKDAYS[weekday_of(day)]} {day_text(day)}"


@dataclass(frozen=True, slots=True)
class ClosedDay(SchemaRecord):
    """A day that was closed at short notice, and why."""

    day: int
    reason: str

    @property
    def title(self) -> str:
        return f"{day_text(self.day)} closed: {self.reason}"


@dataclass(frozen=True, slots=True)
class CalendarRow(TableRow):
    """A business calendar (table CALENDARS): the fields of ``set_calendar``, and the account that created it.

    ``version`` starts at 1 and rises with each change. ``closed_days`` are the days closed by ``close_day``. All lists
    of days are in ascending order.
    """

    table: ClassVar[Table] = Table.CALENDARS

    owner: bytes
    name: str
    version: int
    utc_offset: int
    weekend: tuple[int, ...]
    holidays: tuple[int, ...]
    opening_minute: int
    cut_off_minute: int
    settlement_minute: int
    late: Lateness
    working_days: Annotated[tuple[int, ...], since(4)] = ()
    half_days: Annotated[tuple[HalfDay, ...], since(4)] = ()
    offset_changes: Annotated[tuple[OffsetChange, ...], since(4)] = ()
    closed_days: Annotated[tuple[ClosedDay, ...], since(4)] = ()
    real_time: Annotated[bool, since(7)] = False
    cash_tolerances: Annotated[tuple[CashTolerance, ...], since(8)] = ()

    @property
    def title(self) -> str:
        """The calendar's name for use in refusal messages."""
        return f"calendar {self.name}" if self.name else "no calendar"

    # Days

    def is_business_day(self, day: int) -> bool:
        # Every instruction calls this for some thirty days, and most calendars have few lists.
        if (day + _FIRST_WEEKDAY) % 7 in self.weekend and not (self.working_days and _is_among(day, self.working_days)):
            return False
        if self.holidays and _is_among(day, self.holidays):
            return False
        return not self.closed_days or self.closed_day(day) is None

    def closed_day(self, day: int) -> ClosedDay | None:
        """Return the closure of a day, or None if it was not closed at short notice."""
        for closed in self.closed_days:
            if closed.day == day:
                return closed
        return None

    def business_day_from(self, day: int) -> int:
        """Return the first business day on or after this day. Every calendar has one each week."""
        while not self.is_business_day(day):
            day += 1
        return day

    def business_days_after(self, day: int, count: int) -> int:
        """Return the business day that is ``count`` business days after ``day``.

        If ``day`` is not a business day, counting starts from the next one.
        """
        day = self.business_day_from(day)
        for _ in range(count):
            day = self.business_day_from(day + 1)
        return day

    def moved_on(self, day: int, before: str = "") -> tuple[int, str]:
        """Return the day to which business due on ``day`` is postponed, and a text that lists the closed days.

        If ``day`` was closed at short notice, return the next business day, and ``before`` with the skipped closures
        appended as far as there is room. Otherwise return ``day`` and ``before`` unchanged.
        """
        if self.closed_day(day) is None:
            return day, before
        following = self.business_day_from(day)
        for closed in self.closed_days:
            if day <= closed.day < following:
                longer = f"{before}; {closed.title}" if before else closed.title
                before = longer if len(longer.encode()) <= _MAX_MOVED_BYTES else before
        return following, before

    def next_open(self, day: int, time_ms: int) -> str:
        """Return a text that names the next open day, for use in a refusal."""
        return f"{self.title}: next open day {_named(self.open_day_from(day, time_ms))}"

    def open_day_from(self, day: int, time_ms: int) -> int:
        """Return the first business day from ``day`` on whose cut-off has not passed at ``time_ms``."""
        day = self.business_day_from(max(day, self.day_of(time_ms)))
        return self.business_day_from(day + 1) if time_ms > self.cut_off_ms(day) else day

    # Times

    def _half_day(self, day: int) -> HalfDay | None:
        if not self.half_days:
            return None
        at = bisect_left(self.half_days, day, key=lambda half: half.day)
        return self.half_days[at] if at < len(self.half_days) and self.half_days[at].day == day else None

    def minutes_of(self, day: int) -> tuple[int, int]:
        """Return a day's settlement time and cut-off, as minutes of the day."""
        half = self._half_day(day)
        if half is None:
            return self.settlement_minute, self.cut_off_minute
        settlement = half.settlement_minute
        if settlement == AS_ON_OTHER_DAYS:
            settlement = self.settlement_minute
            if settlement >= half.cut_off_minute:
                before = self.cut_off_minute - self.settlement_minute
                settlement = max(self.opening_minute, half.cut_off_minute - before)
        return settlement, half.cut_off_minute

    def day_of(self, time_ms: int) -> int:
        """Return the local day of a block time."""
        offset = self.utc_offset
        for change in self.offset_changes:
            if time_ms < change.time_ms:
                break
            offset = change.utc_offset
        return (time_ms // 1_000 + (offset - NO_OFFSET) * 60) // 86_400

    def time_ms(self, day: int, minute: int) -> int:
        """Return the block time at which a minute of a local day begins, but never less than 0."""
        wall_ms = day * DAY_MS + (minute + NO_OFFSET) * 60_000
        offset = self.utc_offset
        for change in self.offset_changes:
            if wall_ms - offset * 60_000 < change.time_ms:
                break
            offset = change.utc_offset
            if wall_ms - offset * 60_000 < change.time_ms:
                return change.time_ms
        return max(0, wall_ms - offset * 60_000)

    def opening_ms(self, day: int) -> int:
        return self.time_ms(day, self.opening_minute)

    def cut_off_ms(self, day: int) -> int:
        """Return the last millisecond that meets a day's cut-off: the end of the cut-off's second, or of the day."""
        cut_off = self.minutes_of(day)[1]
        if cut_off == _DAY_MINUTES:
            return self.time_ms(day, _DAY_MINUTES) - 1
        return self.time_ms(day, cut_off) + 999

    def settlement_ms(self, day: int) -> int:
        """Return the settlement time of a day."""
        return self.time_ms(day, self.minutes_of(day)[0])

    def next_settlement_ms(self, day: int, time_ms: int) -> int:
        """Return the first settlement time at or after ``time_ms``, on a business day on or after ``day``."""
        day = self.business_day_from(max(day, self.day_of(time_ms)))
        while self.settlement_ms(day) < time_ms:
            day = self.business_day_from(day + 1)
        return self.settlement_ms(day)


def _is_among(day: int, days: Sequence[int]) -> bool:
    """Return whether a day is in the ascending list ``days``."""
    at = bisect_left(days, day)
    return at < len(days) and days[at] == day


NO_CALENDAR: Final = CalendarRow(bytes(32), "", 0, NO_OFFSET, (), (), 0, _DAY_MINUTES, 0, Lateness.REFUSE)

# A calendar may have thousands of days, and every instruction of its market reads it.
_calendar_of: Final = lru_cache(maxsize=64)(CalendarRow.decode)


@lru_cache(maxsize=256)
def calendar_key(name: str) -> bytes:
    """Return a calendar's key: its name, padded with zeros to 16 bytes."""
    return name.encode().ljust(16, b"\0")


def require_calendar(books: Books, name: str) -> CalendarRow:
    """Return a calendar by name (``NO_CALENDAR`` for the empty one), or refuse with ``unknown_calendar``."""
    if not name:
        return NO_CALENDAR
    row = books.read(Table.CALENDARS, calendar_key(name))
    if row is None:
        raise Refused(Reason.UNKNOWN_CALENDAR, f"calendar {name}")
    return _calendar_of(row)
