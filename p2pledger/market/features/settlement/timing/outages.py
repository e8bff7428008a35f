"""Outages: business days on which nobody could cure a fail, because the network made no blocks before the cut-off.

A running network makes a block as soon as a task is due, so a task that runs late proves an outage, unless it waited
in a backlog (``holdings/backlog.py``). A punctual task proves nothing alone: a block proposed during an outage can
become final much later, with its old time. But its child is proposed only after that, so the next task is late.

While a penalty or an expiry depends on a day, a *watch* therefore runs every 15 minutes of the day's last hour, and
once more in the block after the cut-off. A lost day bears no penalty, and counts toward neither expiry nor buy-in.

From rules version 8 on, a late match can cost a penalty for a day on which the ledger knew nothing of the trade. A
market with rules for fails is therefore watched on every business day. A day that a calendar change makes too late to
watch is lost.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import CalendarRow, calendar_key, require_calendar
from p2pledger.market.features.settlement.rows import EXPIRY_BUSINESS_DAYS, InstructionRow
from p2pledger.market.features.settlement.timing.settings import FailRulesRow, fail_rules_of, fail_rules_row, open_day
from p2pledger.market.holdings.backlog import MIN_PAUSE_MS, backlog_of, pauses_since
from p2pledger.market.holdings.due import DueItem, DueKind, is_scheduled, schedule, unschedule
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.schema.schemas import SchemaRecord
from p2pledger.primitives.text.dates import DAY_MS

_MINUTE_MS: Final = 60_000
MAX_DELAY_MS: Final = 15 * _MINUTE_MS
"""The longest pause between blocks, while a task is due, that does not count as an outage."""
WATCHED_MS: Final = 60 * _MINUTE_MS
_CURE_MS: Final = WATCHED_MS - MAX_DELAY_MS
"""A day counts only if the network is known to have run for this long before its cut-off."""
_MAX_OUTAGES: Final = 32
_MAX_REOPENED_AGE_DAYS: Final = 366
_MAX_CALENDARS: Final = 256
_MAX_CLOSED_MS: Final = 14 * DAY_MS


@dataclass(frozen=True, slots=True)
class Outage(SchemaRecord):
    first_day: int
    last_day: int


@dataclass(frozen=True, slots=True)
class Outages(PartRow):
    """A calendar's latest outages, ascending and disjoint, keyed by calendar."""

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 9

    periods: tuple[Outage, ...] = ()


@dataclass(frozen=True, slots=True)
class Watch(PartRow):
    """The schedule of the checks for an outage before one day's cut-off, keyed by calendar and day (16 bytes each).

    ``is_last`` means that the next check is the one after the cut-off. ``was_queued`` means that the previous check
    waited in a backlog, so blocks were made between the cut-off and ``due_ms``.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 10

    calendar: str
    day: int
    due_ms: int
    is_last: bool = False
    was_queued: bool = False


def _outages_of(books: Books, calendar: CalendarRow) -> tuple[Outage, ...]:
    row = books.row(Outages, Outages.key(calendar_key(calendar.name)))
    return () if row is None else row.periods


def is_lost(books: Books, calendar: CalendarRow, day: int) -> bool:
    return any(each.first_day <= day <= each.last_day for each in _outages_of(books, calendar))


def resumes_after(books: Books, block: BlockContext, time_ms: int) -> bool:
    """Return whether the latest outage of any calendar may have postponed its trades to a time after ``time_ms``.

    A calendar that is not read is taken to have had an outage just now, and to stay closed for ``_MAX_CLOSED_MS``.
    """
    for count, (key, row) in enumerate(books.rows(Outages)):
        if count == _MAX_CALENDARS:
            return block.has(Gate.BOUNDS_DECIDE_NOTHING) and time_ms < block.time_ms + _MAX_CLOSED_MS
        calendar = require_calendar(books, key[1:17].rstrip(b"\0").decode())
        if calendar.settlement_ms(calendar.business_day_from(row.periods[-1].last_day + 1)) > time_ms:
            return True
    return False


def running_days_after(books: Books, calendar: CalendarRow, day: int, count: int) -> int:
    """Return the day ``count`` business days after ``day``, skipping the days lost to outages."""
    outages = _outages_of(books, calendar)
    for _ in range(count + 1):
        found = calendar.business_day_from(day)
        for each in outages:
            if each.first_day <= found <= each.last_day:
                found = calendar.business_day_from(each.last_day + 1)
        day = found + 1
    return day - 1


def extended(books: Books, row: InstructionRow) -> InstructionRow:
    """Return the row with one more business day to settle for each day lost since its settlement date."""
    calendar = require_calendar(books, row.calendar)
    outages = _outages_of(books, calendar)
    if not outages or outages[-1].last_day < row.effective_day:
        return row
    last_day = running_days_after(books, calendar, row.effective_day, EXPIRY_BUSINESS_DAYS)
    return replace(row, expires_ms=max(row.expires_ms, min(calendar.cut_off_ms(last_day), U64_MAX - 1)))


def with_another_day(calendar: CalendarRow, block: BlockContext, row: InstructionRow) -> InstructionRow:
    """Return an instruction whose expiry is no earlier than the next business day's cut-off.

    This is for an instruction that missed an attempt to settle because of a backlog.
    """
    day = calendar.business_day_from(calendar.day_of(block.time_ms) + 1)
    return replace(row, expires_ms=max(row.expires_ms, min(calendar.cut_off_ms(day), U64_MAX - 1)))


def as_of_cut_off(books: Books, block: BlockContext, name: str, due_ms: int) -> BlockContext:
    """Return the block context for a settlement task that was due at ``due_ms``.

    If the task has missed a cut-off through no fault of the sides, the context has it evaluated as of that cut-off.
    The last block before a cut-off can only schedule its attempts. They run before the next block's transactions, and
    thus on the state at the cut-off. A longer or earlier pause than this allows is an outage (``note_delay``).
    """
    if block.has(Gate.PENALTIES_BY_DATE) and due_ms < block.time_ms <= due_ms + MAX_DELAY_MS:
        calendar = require_calendar(books, name)
        cut_off_ms = calendar.cut_off_ms(calendar.day_of(due_ms))
        is_last = cut_off_ms - MIN_PAUSE_MS < due_ms <= cut_off_ms < block.time_ms
        retries = block.has(Gate.RECORDED_OBSTACLES) or calendar.real_time or fail_rules_of(books, name)
        if is_last and open_day(calendar, due_ms) is not None and retries:
            return replace(block, cut_off_ms=cut_off_ms)
    return after_backlog(books, block, name, due_ms)


def after_backlog(books: Books, block: BlockContext, name: str, due_ms: int) -> BlockContext:
    """Like ``as_of_cut_off``, but only for a task that a backlog has delayed.

    Anybody can cause a backlog, so it must not decide who pays a penalty. Without penalties the cut-off stays strict.
    """
    if (backlog := backlog_of(books)) is not None and fail_rules_of(books, name) is not None:
        calendar = require_calendar(books, name)
        if (day := open_day(calendar, due_ms)) is not None:
            cut_off_ms = calendar.cut_off_ms(day)
            if backlog.first_ms <= cut_off_ms < block.time_ms:
                return replace(block, cut_off_ms=cut_off_ms)
    return block


def note_delay(books: Books, block: BlockContext, name: str, due_ms: int) -> bool:
    """Record the days that a calendar lost, if blocks paused since ``due_ms``. Return whether it lost any.

    Even a short pause counts if it spans the cut-off, because the delayed task might have delivered the units that
    another trade needed that day.
    """
    if not block.has(Gate.NO_FAULT_NO_PENALTY) or block.time_ms - due_ms <= MIN_PAUSE_MS:
        return False
    calendar, has_lost = require_calendar(books, name), False
    cut_off_ms = calendar.cut_off_ms(calendar.day_of(due_ms))
    for pause in pauses_since(books, block, due_ms, MIN_PAUSE_MS):
        if pause.end_ms - pause.start_ms > MAX_DELAY_MS or pause.start_ms + MIN_PAUSE_MS <= cut_off_ms < pause.end_ms:
            first, last = calendar.day_of(pause.start_ms), calendar.day_of(pause.end_ms)
            if pause.end_ms <= calendar.cut_off_ms(last) - _CURE_MS:
                last -= 1
            if first <= last:
                _add_outage(books, calendar, first, last)
                has_lost = True
    return has_lost


def _add_outage(books: Books, calendar: CalendarRow, first: int, last: int) -> None:
    kept = []
    for each in _outages_of(books, calendar):
        if each.first_day > last + 1 or each.last_day < first - 1:
            kept.append(each)
        else:
            first, last = min(first, each.first_day), max(last, each.last_day)
    periods = sorted([*kept, Outage(max(0, first), max(0, last))], key=lambda each: each.first_day)
    books.put(Outages, Outages.key(calendar_key(calendar.name)), Outages(tuple(periods[-_MAX_OUTAGES:])))


def _watch_id(calendar: CalendarRow, day: int) -> bytes:
    return calendar_key(calendar.name) + day.to_bytes(16, "big")


def start_watch(books: Books, block: BlockContext, calendar: CalendarRow, day: int) -> None:
    """Schedule the checks for an outage in the last hour before a day's cut-off, unless they are scheduled already."""
    identifier = _watch_id(calendar, day)
    if (watch := books.row(Watch, Watch.key(identifier))) is None:
        _schedule_watch(books, block, calendar, Watch(calendar.name, day, 0))
    elif _is_overtaken(block, calendar, watch):
        unschedule(books, watch.due_ms, DueKind.WATCH_CUT_OFF, identifier)
        _schedule_watch(books, block, calendar, watch)


def _is_overtaken(block: BlockContext, calendar: CalendarRow, watch: Watch) -> bool:
    """Return whether a change of the calendar has moved the cut-off before the next check."""
    return block.has(Gate.PENALTIES_BY_DATE) and not watch.is_last and watch.due_ms > calendar.cut_off_ms(watch.day)


def watch_daily(books: Books, block: BlockContext, row: FailRulesRow) -> None:
    """Write a market's rules, and have it watched on every business day from now on."""
    calendar = require_calendar(books, row.terms.calendar)
    if block.has(Gate.PENALTIES_BY_DATE):
        row = replace(row, watched_from_ms=row.watched_from_ms or block.time_ms)
        start_watch(books, block, calendar, calendar.open_day_from(0, block.time_ms))
    books.put(FailRulesRow, FailRulesRow.key(calendar_key(calendar.name)), row)


def watch_earlier_markets(books: Books, block: BlockContext) -> None:
    """Begin to watch the markets that have their rules from before version 8."""
    for _, row in list(islice(books.rows(FailRulesRow), _MAX_CALENDARS)):
        if not row.watched_from_ms:
            watch_daily(books, block, row)


def has_unwatched_rules(books: Books) -> bool:
    """Return whether the rules for fails were written before version 8, and so lack a daily watch.

    Only the first market's rules are read, since the upgrade changes those in any case.
    """
    return any(not row.watched_from_ms for _, row in islice(books.rows(FailRulesRow), 1))


def first_watched_day(books: Books, calendar: CalendarRow, rules: FailRulesRow, day: int) -> int:
    """Return the first business day from ``day`` on for which the ledger would know of an outage."""
    if len(outages := _outages_of(books, calendar)) == _MAX_OUTAGES:
        day = max(day, outages[0].first_day)
    return calendar.open_day_from(day, rules.watched_from_ms + _CURE_MS)


def watch_changed_calendar(books: Books, block: BlockContext, before: CalendarRow, calendar: CalendarRow) -> None:
    """Move a market's daily watch to its next cut-off, and record the days that it is too late to watch as lost."""
    rules = fail_rules_row(books, calendar.name) if block.has(Gate.PENALTIES_BY_DATE) else None
    if rules is None or not rules.watched_from_ms:
        return
    first_day = max(calendar.day_of(rules.watched_from_ms), calendar.day_of(block.time_ms) - _MAX_REOPENED_AGE_DAYS)
    watchable_day = calendar.open_day_from(0, block.time_ms + _CURE_MS)
    unwatched_day = before.open_day_from(0, block.time_ms + WATCHED_MS + 1)
    days = filter(calendar.is_business_day, range(first_day, watchable_day))
    missed = [day for day in days if day >= unwatched_day or not before.is_business_day(day)]
    for day in missed[-_MAX_OUTAGES:]:
        _add_outage(books, calendar, day, day)
    day = calendar.open_day_from(0, block.time_ms)
    if (due_ms := watch_due_ms(books, calendar, day)) is not None and due_ms > block.time_ms:  # No delay is forgotten.
        unschedule(books, due_ms, DueKind.WATCH_CUT_OFF, _watch_id(calendar, day))
        books.put(Watch, Watch.key(_watch_id(calendar, day)), None)
    start_watch(books, block, calendar, day)


def without_routine_watches(tasks: Sequence[DueItem]) -> list[DueItem]:
    """Drop the checks for an outage from a list of upcoming tasks, unless the list has a failing trade's task.

    A test clock jumps from one task to the next. It need not stop for checks that can affect no trade.
    """
    has_fail = any(each.kind in (DueKind.RECYCLE, DueKind.ASSESS_PENALTIES) for each in tasks)
    return [each for each in tasks if has_fail or each.kind is not DueKind.WATCH_CUT_OFF]


def watch_due_ms(books: Books, calendar: CalendarRow, day: int) -> int | None:
    """Return the time of a day's next check for an outage; None if the checks have ended."""
    identifier = _watch_id(calendar, day)
    watch = books.row(Watch, Watch.key(identifier))
    return watch.due_ms if watch and is_scheduled(books, watch.due_ms, DueKind.WATCH_CUT_OFF, identifier) else None


def _schedule_watch(books: Books, block: BlockContext, calendar: CalendarRow, watch: Watch) -> None:
    identifier, cut_off_ms = _watch_id(calendar, watch.day), calendar.cut_off_ms(watch.day)
    times = range(cut_off_ms - WATCHED_MS, cut_off_ms + 1, MAX_DELAY_MS)
    due_ms = next((each for each in times if each > block.time_ms), block.time_ms + 1)
    books.put(Watch, Watch.key(identifier), replace(watch, due_ms=due_ms, is_last=due_ms > cut_off_ms))
    schedule(books, due_ms, DueKind.WATCH_CUT_OFF, identifier)


def watch_cut_off(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: checks whether blocks have paused before a day's cut-off, and schedules the next check."""
    watch = books.row(Watch, Watch.key(reference))
    if watch is None:
        return 1
    calendar = require_calendar(books, watch.calendar)
    is_overtaken = _is_overtaken(block, calendar, watch)
    since_ms = watch.due_ms if watch.was_queued or is_overtaken else min(watch.due_ms, calendar.cut_off_ms(watch.day))
    if note_delay(books, block, watch.calendar, since_ms) or watch.is_last or is_overtaken:
        books.put(Watch, Watch.key(reference), None)
        if (rules := fail_rules_row(books, watch.calendar)) is not None and rules.watched_from_ms:
            start_watch(books, block, calendar, calendar.open_day_from(watch.day + 1, block.time_ms))
    else:
        _schedule_watch(books, block, calendar, replace(watch, was_queued=backlog_of(books) is not None))
    return 1
