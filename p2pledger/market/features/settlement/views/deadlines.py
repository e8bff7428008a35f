"""The deadline of the tasks that keep a trade from settling, such as a break, an affirmation or a hold."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.rows import InstructionRow


def agreement_deadline_ms(books: Books, row: InstructionRow, other_day: int = 0) -> int:
    """Return the cut-off of the settlement date, after which the trade is late; or the expiry, if that is earlier.

    ``other_day`` is the settlement date that the counterparty states, and the earlier date counts. A deadline that has
    passed stays, so that the task is overdue.
    """
    calendar = require_calendar(books, row.calendar)
    day = row.effective_day if row.moved else min(row.settle_day, other_day or row.settle_day)
    cut_off_ms = calendar.cut_off_ms(calendar.business_day_from(day))
    return min(cut_off_ms, row.deadline_ms or cut_off_ms)
