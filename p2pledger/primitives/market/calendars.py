"""The calendar of a market: which days are business days, and when on such a day instructions are taken and settled.

Days are counted from 1970-01-01, which was a Thursday. All times of a calendar are local: its offset from UTC is
encoded in the operation as minutes plus 1440, so that it is never negative. Where the clocks of a place change, the
calendar says when and to which offset: the ledger knows no zones by name, so that all nodes agree whatever their
machines know.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import (
    Account,
    Amount,
    AssetName,
    Day,
    TimeMs,
    TimeOfDay,
    UtcOffset,
    Weekday,
)
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Role
from p2pledger.primitives.schema.schemas import ASCENDING, Operation, SchemaRecord, limit_raised, since, within

AS_ON_OTHER_DAYS: Final = 1_440
"""The ``settlement_minute`` of a half-day that has no settlement time of its own."""
MAX_OFFSET_CHANGES: Final = 256
"""The maximum number of changes of UTC offset in one calendar: 128 years of daylight saving time."""


class Lateness(IntEnum):
    """How an instruction is treated if it arrives after the cut-off of its settlement date."""

    REFUSE = 0
    MOVE = 1


_Holiday = Annotated[int, fields.Day("holiday")]
_WorkingDay = Annotated[int, fields.Day("working_day")]
_CalendarName = Annotated[str, within(1, 16)]


@dataclass(frozen=True, slots=True)
class HalfDay(SchemaRecord):
    """A day with an earlier cut-off.

    Without its own settlement minute it settles at the usual time. If that is not before its cut-off, it keeps the
    usual interval between settlement and cut-off, but never settles before the market opens.
    """

    day: Day
    """The date."""
    cut_off_minute: TimeOfDay
    """The local time of the cut-off on this day."""
    settlement_minute: Annotated[TimeOfDay, within(0, AS_ON_OTHER_DAYS)] = AS_ON_OTHER_DAYS
    """The local time of settlement on this day. With 24:00 it is derived from the usual settlement time."""


@dataclass(frozen=True, slots=True)
class OffsetChange(SchemaRecord):
    """A change of a market's offset from UTC, such as the start of daylight saving time."""

    time_ms: TimeMs
    """The moment of the change."""
    utc_offset: UtcOffset
    """The new offset from UTC."""


@dataclass(frozen=True, slots=True)
class CashTolerance(SchemaRecord):
    """The amount by which the payments of two sides may differ in one money, and still match."""

    asset: AssetName
    """The money."""
    amount: Amount


_CALENDARS_ARTICLE: Final = ArticleTerms(
    23, "operators, depositories and venues keep calendars", roles=(Role.OPERATOR, Role.DEPOSITORY, Role.VENUE)
)


@dataclass(frozen=True, slots=True)
class SetCalendar(Operation):
    """Creates or amends a calendar. Locked instructions keep their dates and times."""

    code: ClassVar[int] = 60
    rules_version: ClassVar[int] = 1
    article = _CALENDARS_ARTICLE
    command = Command("market calendar set", "Create a calendar, or change its terms.")
    amends = Amends(
        key=("name",),
        own=("by",),
        depends=(("offset_changes", "utc_offset"),),
        lists=("weekend", "holidays", "working_days", "half_days", "cash_tolerances"),
    )

    by: Account
    """An operator, a depository or a venue. Only its creator can amend a calendar."""
    name: _CalendarName
    """The calendar's name, which also names its market."""
    utc_offset: UtcOffset
    """The market's offset from UTC, until the first of the ``offset_changes``. Required without a time zone."""
    weekend: Annotated[tuple[Weekday, ...], within(0, 6), ASCENDING]
    """The weekdays without business. Empty for a market that opens every day."""
    holidays: Annotated[tuple[_Holiday, ...], within(0, 4096), limit_raised(1024, 4), ASCENDING]
    """Other dates without business."""
    opening_minute: TimeOfDay
    """The local time at which the market opens."""
    cut_off_minute: Annotated[TimeOfDay, within(0, 1440)]
    """The local time of the cut-off, including its first second. 24:00 allows the whole day."""
    settlement_minute: TimeOfDay
    """The local time of scheduled settlement, between opening and cut-off."""
    late: Lateness
    """Whether an instruction that misses the cut-off is refused, or moved to the next business day."""
    working_days: Annotated[tuple[_WorkingDay, ...], within(0, 1024), ASCENDING, since(4)] = ()
    """Weekend days that are business days nevertheless."""
    half_days: Annotated[tuple[HalfDay, ...], within(0, 1024), ASCENDING, since(4)] = ()
    """Dates with an earlier cut-off, each with that time and optionally a settlement time."""
    offset_changes: Annotated[tuple[OffsetChange, ...], within(0, MAX_OFFSET_CHANGES), ASCENDING, since(4)] = ()
    """Changes of the offset from UTC, such as for daylight saving time."""
    real_time: Annotated[bool, since(7)] = False
    """Whether a due trade settles as soon as it is matched and covered, from the opening to the cut-off."""
    cash_tolerances: Annotated[tuple[CashTolerance, ...], within(0, 64), ASCENDING, since(8)] = ()
    """The cash tolerance for each money, which clients give to new sides that state none."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class CloseDay(Operation):
    """Closes a business day at short notice. Everything due on it, locked or not, moves to the next business day."""

    code: ClassVar[int] = 62
    rules_version: ClassVar[int] = 4
    article = _CALENDARS_ARTICLE
    command = Command("market calendar close-day", "Close a business day at short notice.")

    by: Account
    """The calendar's creator."""
    calendar: _CalendarName
    """The calendar's name."""
    day: Day
    """The business day to close."""
    reason: Annotated[str, within(1, 100)]
    """The reason, which is recorded in the calendar."""


@dataclass(frozen=True, slots=True)
class ReopenDay(Operation):
    """Reopens a day that was closed at short notice. Business that has already moved keeps its new date."""

    code: ClassVar[int] = 63
    rules_version: ClassVar[int] = 4
    article = _CALENDARS_ARTICLE
    command = Command("market calendar reopen-day", "Reopen a day that was closed at short notice.")

    by: Account
    """The calendar's creator."""
    calendar: _CalendarName
    """The calendar's name."""
    day: Day
    """The closed day to reopen."""


CALENDAR_OPERATIONS: Final = (SetCalendar, CloseDay, ReopenDay)
