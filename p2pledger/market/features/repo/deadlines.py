"""Deadlines for a late side, and retry times."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.features.contracts.terms import RETRY_MS
from p2pledger.market.features.repo.rows import (
    Delay,
    require_agreement,
)
from p2pledger.market.rule import (
    BlockContext,
)
from p2pledger.primitives.frozen_records import replace


def delayed(books: Books, block: BlockContext, agreement: bytes, before: Delay, failure: Delay) -> Delay:
    """Return a repo's ``Delay`` after another failed attempt. A side that was not short before gets the whole grace
    period.
    """
    deadline_ms = before.deadline_ms
    if not deadline_ms or any(account not in before.short for account in failure.short):
        terms = require_agreement(books, agreement).terms
        calendar = require_calendar(books, terms.calendar)
        last_day = calendar.business_days_after(calendar.day_of(block.time_ms), terms.grace_days)
        deadline_ms = max(calendar.cut_off_ms(last_day), block.time_ms + RETRY_MS)
    return replace(failure, deadline_ms=deadline_ms, is_overdue=block.time_ms >= deadline_ms)


def retry_ms(calendar: CalendarRow, block: BlockContext, delay: Delay) -> int:
    """Return the next retry time: hourly while the market is open, at the deadline, and then once a business day."""
    today = calendar.day_of(block.time_ms)
    if delay.is_overdue or not calendar.is_business_day(today):
        return calendar.next_settlement_ms(0, block.time_ms + 1)
    time_ms = block.time_ms + RETRY_MS
    if time_ms > calendar.cut_off_ms(today):
        time_ms = max(block.time_ms + 1, calendar.opening_ms(calendar.business_day_from(today + 1)))
    return min(time_ms, delay.deadline_ms) if delay.deadline_ms > block.time_ms else time_ms
