"""The declaration of the feature calendars."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.market.feature import (
    Feature,
    NotApplicable,
)
from p2pledger.market.features.calendars.rows import FormerCalendar
from p2pledger.market.features.calendars.rules import RULES

_NO_UNITS: Final = NotApplicable("a calendar moves dates, not units")

CALENDARS: Final = Feature(
    name="calendars",
    rows=(CalendarRow, FormerCalendar),
    rules=RULES,
    scheduled_tasks={},
    views=(),
    indexes=(),
    invariants=(),
    encumbrancers=_NO_UNITS,
    tasks=NotApplicable("a postponed instruction is a task of settlement"),
    statement=_NO_UNITS,
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=NotApplicable("a calendar has two rows at most, and a bounded list of closed days"),
    reorganisation=NotApplicable("a calendar names no asset"),
)
