"""The views of a market's calendar."""

from __future__ import annotations

from dataclasses import replace

from p2pledger.engine.ledger.tables import Register
from p2pledger.market.conditions.calendars import NO_CALENDAR, CalendarRow, calendar_key
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.days import find_calendar
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.matching import CashTolerances, DisplacedCalendar, ToleranceLine


def cash_tolerances(read: Reading, fields: Fields) -> CashTolerances:
    """The cash tolerances that every interface gives a side in this market, unless it states one."""
    name = fields.text("calendar", most=16)
    if (row := read.books.row(CalendarRow, calendar_key(name))) is None:
        raise NoView("unknown_calendar", f"there is no calendar {name!r}")
    return CashTolerances(tuple(ToleranceLine(x.asset, read.decimals(x.asset), x.amount) for x in row.cash_tolerances))


def displaced_calendar(read: Reading, fields: Fields) -> DisplacedCalendar:
    """The first default that a new calendar of this account and name would replace.

    A keeper's first calendar is meant to become the default of its own registers, so those do not count.
    """
    new = replace(NO_CALENDAR, owner=fields.binary("account", 32), name=fields.text("calendar", most=16))
    if read.books.row(CalendarRow, calendar_key(new.name)) is None:
        for code, register in read.books.rows(Register):
            default = find_calendar(read.books, code, None)
            is_keepers_first = register.depository == new.owner != default.owner
            if default.name and not is_keepers_first and find_calendar(read.books, code, None, new) is new:
                return DisplacedCalendar(code.rstrip(b"\0").decode(), default.name)
    return DisplacedCalendar("", "")
