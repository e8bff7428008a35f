"""The views of a market's calendar."""

from __future__ import annotations

from p2pledger.market.conditions.calendars import CalendarRow, calendar_key
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.matching import CashTolerances, ToleranceLine


def cash_tolerances(read: Reading, fields: Fields) -> CashTolerances:
    """The cash tolerances that every interface gives a side in this market, unless it states one."""
    name = fields.text("calendar", most=16)
    if (row := read.books.row(CalendarRow, calendar_key(name))) is None:
        raise NoView("unknown_calendar", f"there is no calendar {name!r}")
    return CashTolerances(tuple(ToleranceLine(x.asset, read.decimals(x.asset), x.amount) for x in row.cash_tolerances))
