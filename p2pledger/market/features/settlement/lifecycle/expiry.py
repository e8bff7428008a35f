"""Limits how long an instruction stays unmatched, however distant its settlement date.

As in T2S, an unmatched instruction expires 20 business days after its settlement date. Its sender chooses that date,
so from rules version 7 on it also times out ``MAX_UNMATCHED_DAYS`` after it was sent. ``expires_ms`` does not change,
because it applies again once the instruction is matched. A venue's instruction is matched on entry, and has the same
time to collect its affirmations.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.rows import (
    MAX_UNMATCHED_DAYS,
    InstructionRow,
    IsoReason,
    Matched,
    Processing,
    TradeId,
    put_instruction,
    with_due,
)
from p2pledger.market.features.settlement.timing.closures import has_more_time
from p2pledger.market.features.settlement.timing.outages import extended, note_delay
from p2pledger.market.holdings.backlog import MIN_PAUSE_MS
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.text.dates import DAY_MS


def timeout_ms(block: BlockContext) -> int:
    return block.time_ms + MAX_UNMATCHED_DAYS * DAY_MS


def with_expiry(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> InstructionRow:
    """Schedule an unmatched instruction's expiry or timeout, whichever is earlier. Return the row, unwritten."""
    if block.has(Gate.UNMATCHED_WAIT_IS_LIMITED) and timeout_ms(block) <= row.expires_ms:
        return with_due(books, identifier, row, DueKind.UNMATCHED_TIMEOUT, timeout_ms(block))
    return with_due(books, identifier, row, DueKind.INSTRUCTION_EXPIRY, row.expires_ms + 1)


def time_out_unaffirmed(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: cancels a venue's instruction that still lacks an affirmation. The cost is the number of legs."""
    identifier = TradeId(reference)
    row = books.row(InstructionRow, identifier)
    if row is None or not row.is_open or row.affirmed == row.participants:
        return 1
    if not 0 < row.entry.time_ms <= block.time_ms - MAX_UNMATCHED_DAYS * DAY_MS:
        return 1  # It reuses the identifier of a retired instruction.
    terminate(books, block, identifier, row, Processing.CANCELLED, IsoReason.CANS, "not affirmed in time")
    return row.leg_count


def time_out_unmatched(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: ends an instruction that has stayed unmatched for too long. The cost is the number of legs."""
    identifier = TradeId(reference)
    row = books.row(InstructionRow, identifier)
    if row is None or not row.is_open or row.matched is Matched.MATCHED:
        return 1
    close_unmatched(books, block, identifier, row)
    return max(1, row.legs_there)


def expire_instruction(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: cancels an instruction that is not matched in time, or rejects one that lacks legs."""
    identifier = TradeId(reference)
    row = books.row(InstructionRow, identifier)
    if row is None or not row.is_open or row.matched is Matched.MATCHED or has_more_time(books, block, identifier, row):
        return 1
    if block.has(Gate.NO_FAULT_NO_PENALTY):
        # A late first run has noted its own delay, which may have been a backlog.
        was_late = row.due_ms - row.expires_ms > MIN_PAUSE_MS
        note_delay(books, block, row.calendar, row.due_ms if was_late else row.expires_ms)
        later = extended(books, row)
        # This block may have been proposed during an outage. Only the time of the next one shows that.
        if later.expires_ms >= block.time_ms or row.due_ms == row.expires_ms + 1:
            due_ms = max(later.expires_ms, block.time_ms) + 1
            put_instruction(books, identifier, with_due(books, identifier, later, DueKind.INSTRUCTION_EXPIRY, due_ms))
            return 1
    close_unmatched(books, block, identifier, row)
    return max(1, row.legs_there) if block.has(Gate.UNMATCHED_WAIT_IS_LIMITED) else 1


def close_unmatched(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """End an instruction whose time to be completed and matched is over."""
    if row.processing is Processing.PENDING:
        terminate(books, block, identifier, row, Processing.REJECTED, IsoReason.LATE)
    else:
        terminate(books, block, identifier, row, Processing.CANCELLED, IsoReason.CANS, "not matched in time")
