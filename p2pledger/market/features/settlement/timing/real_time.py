"""Brings an instruction's next settlement attempt forward, when its last obstacle may have gone.

Real-time settlement has no path of its own. The instruction's ordinary task is due at once
(``conditions/markets.py``), so the next block runs it, in the core and within the budget of all tasks.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.markets import (
    LAST_ATTEMPT_MS,
    first_attempt_ms,
    gross_attempt_ms,
    is_netted,
)
from p2pledger.market.features.settlement.rows import InstructionRow, Settlement, TradeId, put_instruction, with_due
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate


def with_earlier_attempt(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> InstructionRow:
    """Schedule an agreed gross trade without a hold as if it had just matched, if that is earlier. Return its row."""
    if not row.is_agreed or row.holds or row.due_kind not in (DueKind.SETTLE, DueKind.RECYCLE):
        return row
    calendar = require_calendar(books, row.calendar)
    due_ms = gross_attempt_ms(books, calendar, row.effective_day, block.time_ms, block.rules_version)
    if due_ms is None or due_ms >= row.due_ms:
        return row
    return with_due(books, identifier, row, DueKind(row.due_kind), due_ms)


def with_agreed_attempt(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> InstructionRow:
    """Bring a matched trade's attempt forward after an affirmation. Return its row.

    One that has been tried already is tried again as if it had just matched, also on hold: that attempt records the
    holder's obstacle. Where both legs are netted, that is its next cycle.
    """
    if not block.has(Gate.RECORDED_OBSTACLES) or not row.is_agreed or row.due_kind != DueKind.RECYCLE:
        return with_earlier_attempt(books, block, identifier, row)
    calendar, day = require_calendar(books, row.calendar), row.effective_day
    due_ms = first_attempt_ms(books, calendar, day, block.time_ms, block.rules_version, is_ready=not row.holds)
    return with_due(books, identifier, row, DueKind.RECYCLE, due_ms) if due_ms < row.due_ms else row


def with_held_attempt(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> InstructionRow:
    """Put off a held real-time trade's first attempt to a gross market's time. Return its row.

    The time is limited, so that renewed holds cannot push the attempt past the cut-off and avoid a penalty.
    """
    if not row.holds or row.due_kind != DueKind.SETTLE:
        return row
    if not (calendar := require_calendar(books, row.calendar)).real_time:
        return row
    day = calendar.day_of(row.due_ms)
    due_ms = calendar.settlement_ms(day)
    if due_ms < block.time_ms:
        due_ms = calendar.cut_off_ms(day) - LAST_ATTEMPT_MS
    return with_due(books, identifier, row, DueKind.SETTLE, due_ms) if due_ms > row.due_ms else row


def retry_in_real_time(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """Have an instruction tried as soon as its market is open, if that market settles in real time."""
    if require_calendar(books, row.calendar).real_time:
        if (earlier := with_earlier_attempt(books, block, identifier, row)) is not row:
            put_instruction(books, identifier, earlier)


def has_settled_early(books: Books, block: BlockContext, row: InstructionRow) -> bool:
    """Return whether a request to lock or settle has nothing left to do. Its sender cannot outrun the ledger.

    Released programs expect a late match or a fail to stay open until the next settlement time, so these count too.
    """
    if row.settlement is not Settlement.SETTLED or not block.has(Gate.REAL_TIME_SETTLEMENT):
        return False
    calendar, final_ms = require_calendar(books, row.calendar), row.final.time_ms
    if calendar.real_time:
        return True
    if block.time_ms >= calendar.next_settlement_ms(0, final_ms):
        return False
    is_late = final_ms >= calendar.cut_off_ms(calendar.day_of(final_ms)) - LAST_ATTEMPT_MS
    if not block.has(Gate.RECORDED_OBSTACLES):
        return is_late and not is_netted(books, row.calendar)
    first_ms = first_attempt_ms(books, calendar, row.settle_day, row.entry.time_ms, block.rules_version)
    return is_late or first_ms < final_ms
