"""Unplanned closures: instructions due on a closed day move to the next business day, locked or not.

*close_day* only writes the day into the calendar, however many instructions are due. Each moves lazily: when its
scheduled task runs on the old day, or when it is entered, matched, locked or settled. So ten thousand instructions cost
a block no more than ``due_per_block`` allows, and a day reopened in time moves nothing.

    settlement date closed    it settles on the next business day, and records the original date and the reason
    retry day closed          it waits for the next business day, keeps its shortfall as the reason, and gets one more
                              day to settle
    last day closed           the same

No task is scheduled for a day that is known to be closed. So each failed attempt also counts the trade's days again.

A postponement is not a settlement fail: the instruction stays *pending*.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    IsoReason,
    TradeId,
    expiry_ms,
    put_instruction,
    with_due,
)
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, truncate_rule_name
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace


def moved_on(books: Books, row: InstructionRow) -> InstructionRow:
    """Return the row moved to the next business day, if its settlement date was closed. Nothing is written."""
    calendar = require_calendar(books, row.calendar)
    if not calendar.closed_days:
        return row
    day, moved = calendar.moved_on(row.effective_day, row.moved)
    if day == row.effective_day:
        return row
    return replace(
        row,
        effective_day=day,
        settle_from_ms=calendar.opening_ms(day),
        expires_ms=max(row.expires_ms, expiry_ms(calendar, day)),
        moved=moved,
    )


def without_closed_days(books: Books, block: BlockContext, row: InstructionRow) -> InstructionRow:
    """Return a failing trade's row with one more day to settle for each closed one. Nothing is written."""
    calendar = require_calendar(books, row.calendar)
    if not calendar.closed_days or row.is_locked or not block.has(Gate.CLOSURES_EXTEND_FAILS):
        return row
    return replace(row, expires_ms=max(row.expires_ms, expiry_ms(calendar, row.effective_day)))


def is_postponed(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> bool:
    """If a matched instruction is due on a closed day, reschedule it for the next business day and return True.

    Its present task has already left the queue.
    """
    later = foreseen(books, row)
    if later.due_ms == row.due_ms or later.due_ms <= block.time_ms:
        return False
    schedule(books, later.due_ms, DueKind(later.due_kind), identifier)
    put_instruction(books, identifier, later)
    return True


def foreseen(books: Books, row: InstructionRow) -> InstructionRow:
    """Return the row as a closure will change it: an open instruction due on a closed day shows its next attempt.

    Nothing is written.
    """
    calendar = require_calendar(books, row.calendar)
    if not calendar.closed_days or not row.is_open:
        return row
    later = moved_on(books, row)
    closed = calendar.closed_day(calendar.day_of(row.due_ms))
    if closed is None or row.due_kind not in (DueKind.SETTLE, DueKind.RECYCLE):
        return later
    if later is row:
        later = replace(row, expires_ms=max(row.expires_ms, expiry_ms(calendar, row.effective_day)))
    waits = row.reason in (IsoReason.FUTU, IsoReason.CYCL)
    day = calendar.business_day_from(closed.day)
    return replace(
        later,
        due_ms=calendar.opening_ms(day) if calendar.real_time else calendar.settlement_ms(day),
        reason=IsoReason.FUTU if waits else row.reason,
        rule=truncate_rule_name(closed.title) if waits else row.rule,
    )


def has_more_time(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> bool:
    """If an unmatched instruction's last day is closed, postpone its expiry and return True."""
    calendar = require_calendar(books, row.calendar)
    if not calendar.closed_days:
        return False
    last = calendar.day_of(row.expires_ms)
    if calendar.closed_day(last) is not None:
        row = replace(row, expires_ms=calendar.cut_off_ms(calendar.business_day_from(last)))
    if row.expires_ms < block.time_ms:
        return False
    row = with_due(books, identifier, row, DueKind.INSTRUCTION_EXPIRY, row.expires_ms + 1)
    put_instruction(books, identifier, row)
    return True
