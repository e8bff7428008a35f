"""The declaration of the feature calendars."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.market.feature import (
    Feature,
    NotApplicable,
    View,
)
from p2pledger.market.features.calendars.rows import FormerCalendar
from p2pledger.market.features.calendars.rules import RULES
from p2pledger.market.features.calendars.views import cash_tolerances, displaced_calendar
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.schema.fields import Account, Text

_NO_UNITS: Final = NotApplicable("a calendar moves dates, not units")

CALENDARS: Final = Feature(
    name="calendars",
    rows=(CalendarRow, FormerCalendar),
    rules=RULES,
    scheduled_tasks={},
    views=(
        View("cash_tolerances", cash_tolerances, (Text("calendar", 1, 16),), Visibility.PUBLIC),
        View(
            "displaced_calendar", displaced_calendar, (Account("account"), Text("calendar", 1, 16)), Visibility.PUBLIC
        ),
    ),
    indexes=(),
    invariants=(),
    encumbrancers=_NO_UNITS,
    tasks=NotApplicable("a postponed instruction is a task of settlement"),
    statement=_NO_UNITS,
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=NotApplicable("a calendar has two rows at most, and a bounded list of closed days"),
    reorganisation=NotApplicable("a calendar names no security"),
)
