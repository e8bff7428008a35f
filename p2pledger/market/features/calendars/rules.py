"""The rules that set a calendar, and close or reopen a day at short notice."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import (
    CalendarRow,
    ClosedDay,
    calendar_key,
    require_calendar,
    weekday_of,
)
from p2pledger.market.conditions.markets import is_netted
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.features.calendars.rows import put_calendar
from p2pledger.market.features.settlement.timing.outages import watch_changed_calendar
from p2pledger.market.rule import BlockContext, Refused, Rule, require_asset
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.calendars import AS_ON_OTHER_DAYS, CloseDay, ReopenDay, SetCalendar
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import day_text

_MAX_CLOSED: Final = 64
"""The limit on a calendar's days that are closed at short notice. Days more than a year in the past do not count."""
_REMEMBERED_DAYS: Final = 366


class SetCalendarRule:
    """Creates or replaces a calendar.

    who may     an operator, a depository or a venue; afterwards only the calendar's creator
    signed by   by
    needs       at least one business weekday; opening before cut-off, with settlement between them; a plain name; extra
                working days that fall on a weekend and are not holidays; half-days with an earlier cut-off than usual,
                and settlement between opening and cut-off; for real time, a market that does not net; cash tolerances
                in money
    changes     the calendar and its version; scheduled attempts and locked instructions keep their times, and closed
                days stay closed
    refuses     not_permitted, bad_calendar, unknown_asset
    """

    def must_sign(self, books: Books, operation: SetCalendar) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SetCalendar, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        key = calendar_key(operation.name)
        present = books.row(CalendarRow, key)
        if present is not None and acting_for(books, present.owner) != operation.by:
            raise Refused(Reason.NOT_PERMITTED, present.title)
        require_sound(operation)
        if operation.real_time and is_netted(books, operation.name):
            raise Refused(Reason.BAD_CALENDAR, "a market that nets cannot settle in real time")
        for tolerance in operation.cash_tolerances:
            if require_asset(books, tolerance.asset).kind is not AssetKind.MONEY:
                raise Refused(Reason.BAD_CALENDAR, f"{asset_text(tolerance.asset)} is not money")
        row = CalendarRow(
            operation.by if present is None else present.owner,
            operation.name,
            1 if present is None else present.version + 1,
            operation.utc_offset,
            operation.weekend,
            operation.holidays,
            operation.opening_minute,
            operation.cut_off_minute,
            operation.settlement_minute,
            operation.late,
            operation.working_days,
            operation.half_days,
            operation.offset_changes,
            () if present is None else present.closed_days,
            operation.real_time,
            operation.cash_tolerances,
        )
        put_calendar(books, block, row)
        if present is not None:
            watch_changed_calendar(books, block, present, row)


def require_sound(operation: SetCalendar) -> None:
    """Refuse a calendar whose times are out of sequence, or name the first day that does not fit the others."""
    if not operation.opening_minute <= operation.settlement_minute < operation.cut_off_minute or "\0" in operation.name:
        raise Refused(Reason.BAD_CALENDAR, f"calendar {operation.name}")
    holidays = set(operation.holidays)
    for day in operation.working_days:
        if weekday_of(day) not in operation.weekend:
            raise Refused(Reason.BAD_CALENDAR, f"working day {day_text(day)} is not at the weekend")
        if day in holidays:
            raise Refused(Reason.BAD_CALENDAR, f"working day {day_text(day)} is a holiday too")
    for half in operation.half_days:
        if not operation.opening_minute < half.cut_off_minute < operation.cut_off_minute:
            raise Refused(Reason.BAD_CALENDAR, f"cut-off of half-day {day_text(half.day)}")
        settlement = half.settlement_minute
        if settlement != AS_ON_OTHER_DAYS and not operation.opening_minute <= settlement < half.cut_off_minute:
            raise Refused(Reason.BAD_CALENDAR, f"settlement of half-day {day_text(half.day)}")


class CloseDayRule:
    """Closes a business day at short notice, for example for a storm.

    who may     the calendar's creator
    signed by   by
    needs       a business day of the calendar that has not ended
    changes     the calendar and its version. Business due on that day, locked or not, moves to the next business day
                when it falls due. It stays pending, and does not count as a fail
    refuses     not_permitted, unknown_calendar, wrong_time, bad_calendar
    """

    def must_sign(self, books: Books, operation: CloseDay) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: CloseDay, block: BlockContext) -> None:
        row = _own_calendar(books, operation, block)
        if not row.is_business_day(operation.day):
            raise Refused(Reason.WRONG_TIME, f"{day_text(operation.day)} is closed already")
        today = row.day_of(block.time_ms)
        kept = tuple([closed for closed in row.closed_days if closed.day + _REMEMBERED_DAYS >= today])
        if len(kept) == _MAX_CLOSED:
            raise Refused(Reason.BAD_CALENDAR, f"{_MAX_CLOSED} days are closed at short notice")
        closed = tuple(sorted((*kept, ClosedDay(operation.day, operation.reason)), key=lambda one: one.day))
        _put(books, block, replace(row, closed_days=closed))


class ReopenDayRule:
    """Reopens a day that was closed at short notice.

    who may     the calendar's creator
    signed by   by
    needs       a day that was closed at short notice and has not ended
    changes     the calendar and its version; business that has already moved keeps its new date
    refuses     not_permitted, unknown_calendar, wrong_time
    """

    def must_sign(self, books: Books, operation: ReopenDay) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ReopenDay, block: BlockContext) -> None:
        row = _own_calendar(books, operation, block)
        if row.closed_day(operation.day) is None:
            raise Refused(Reason.WRONG_TIME, f"{day_text(operation.day)} was not closed")
        closed = tuple([one for one in row.closed_days if one.day != operation.day])
        _put(books, block, replace(row, closed_days=closed))


def _own_calendar(books: Books, operation: CloseDay | ReopenDay, block: BlockContext) -> CalendarRow:
    """Return the calendar. Refuse unless the signer owns it and the day has not ended in it."""
    permissions.require(books, block, operation.by, operation.code)
    row = require_calendar(books, operation.calendar)
    if acting_for(books, row.owner) != operation.by:
        raise Refused(Reason.NOT_PERMITTED, row.title)
    if operation.day < row.day_of(block.time_ms):
        raise Refused(Reason.WRONG_TIME, f"{day_text(operation.day)} is over")
    return row


def _put(books: Books, block: BlockContext, row: CalendarRow) -> None:
    watch_changed_calendar(books, block, require_calendar(books, row.name), row)
    put_calendar(books, block, replace(row, version=row.version + 1))


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {SetCalendar: SetCalendarRule(), CloseDay: CloseDayRule(), ReopenDay: ReopenDayRule()}
)
