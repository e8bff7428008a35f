"""The close of a day, for statements and as-of-date queries.

A register follows its keeper's calendar. Its day ends with the last millisecond of the local day, as record dates do:
the holder of a bond at the close of the record date receives the interest.

Money is mostly in registers whose keepers have no calendar. These follow the calendar of another register's keeper, so
that both legs of a trade fall on the same day.
"""

from __future__ import annotations

from itertools import islice

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Register
from p2pledger.market.conditions.calendars import NO_CALENDAR, CalendarRow
from p2pledger.market.conditions.membership import SuccessorRow


def calendar_of(state: Readable, register: bytes = b"", limit: int | None = None) -> CalendarRow:
    """Return the calendar that defines when a day ends in ``register``, a 4-byte code; if empty, in the whole network.

    The result is ``NO_CALENDAR``, which uses UTC, if no register's keeper has created a calendar. If a keeper has
    several, the first by name counts. A register keeps its calendar when a successor replaces its keeper. ``limit``
    bounds the number of registers and of calendars that are read.
    """
    return find_calendar(Books(state), register, limit)


def find_calendar(books: Books, register: bytes, limit: int | None, *added: CalendarRow) -> CalendarRow:
    """Like ``calendar_of``, for a rule. The ``added`` calendars count as if they existed."""
    keepers = {code: row.depository for code, row in islice(books.rows(Register), limit)}
    own = keepers.get(register, b"")
    former = {key[1:33]: row for key, row in islice(books.rows(SuccessorRow), limit) if row.registers}
    first = next((member for member, row in former.items() if register in row.registers), own)
    owners = {*keepers.values(), *former}
    found = [row for _, row in islice(books.rows(CalendarRow), limit) if row.owner in owners]
    found += [row for row in added if row.owner in owners]
    return min(found, key=lambda row: (row.owner != first, row.owner != own, row.name), default=NO_CALENDAR)


def settlement_day(calendar: CalendarRow, trade_day: int, count: int) -> int:
    """Return the date T+``count``. Without a calendar, the business days are Monday to Friday."""
    if calendar.name:
        return calendar.business_days_after(trade_day, count)
    day = trade_day
    while count:
        day += 1
        count -= (day + 3) % 7 < 5  # Day 0 was a Thursday.
    return day


def close_of(calendar: CalendarRow, day: int) -> int:
    """Return the last millisecond of a day."""
    return calendar.time_ms(day + 1, 0) - 1
