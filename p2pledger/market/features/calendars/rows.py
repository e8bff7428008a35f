"""The calendar as it was before its first change under rules version 5."""

from __future__ import annotations

from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import CalendarRow, calendar_key
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class FormerCalendar(PartRow):
    """A copy of a calendar's encoded row from before its first change under rules version 5, keyed by its name.

    The state of a contract or bond of version 4 is a position in the schedule under that calendar. Nothing counts the
    rows that still need it, so it stays as long as the calendar does.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 52

    calendar: bytes


def put_calendar(books: Books, block: BlockContext, row: CalendarRow) -> None:
    """Write a calendar, and keep the previous one if this is its first change under version 5."""
    key = calendar_key(row.name)
    if block.has(Gate.EVENTS_HAPPEN_ONCE) and books.row(FormerCalendar, FormerCalendar.key(key)) is None:
        if (previous := books.read(Table.CALENDARS, key)) is not None:
            books.put(FormerCalendar, FormerCalendar.key(key), FormerCalendar(previous))
    books.put(CalendarRow, key, row)


def former_calendar(books: Books, name: str) -> CalendarRow | None:
    """Return the calendar before its first change under version 5; None if there was no such change."""
    row = books.row(FormerCalendar, FormerCalendar.key(calendar_key(name)))
    return None if row is None else CalendarRow.decode(row.calendar)
