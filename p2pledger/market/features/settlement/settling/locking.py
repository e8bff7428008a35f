"""The lock, which makes a trade irrevocable.

A lock performs all validation, and then reserves every leg. The units move from the deliverer's free units to the
bucket SETTLING, under the trade's identifier, and count toward the receiver's holder limits from then on. Of a charge,
only the part that the payer's proceeds do not cover is reserved (``legs/charges.py``).

Afterwards only a regulatory order or a quarantine can stop the trade. Anything else that expires, is disabled or
changes affects new instructions only. So a locked trade has only one possible receipt, and its forecast is certain.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.conditions.markets import gross_attempt_ms, last_attempt_ms
from p2pledger.market.features.settlement.actions.transformation import with_redemptions
from p2pledger.market.features.settlement.credit.usage import draw_commitments
from p2pledger.market.features.settlement.legs.former_legs import outturn_assets
from p2pledger.market.features.settlement.queue.listing import leave_queue
from p2pledger.market.features.settlement.rows import (
    RULES_VERSION,
    InstructionRow,
    LegRow,
    Moment,
    Settlement,
    TradeId,
    legs_of,
    waiting_reason,
    with_due,
)
from p2pledger.market.features.settlement.settling.movements import move_legs, reserve_legs
from p2pledger.market.features.settlement.settling.validation import require_lockable, validate_senders
from p2pledger.market.features.settlement.timing.closures import moved_on
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.movement import Cause
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace


def lock_instruction(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, operation: int
) -> tuple[InstructionRow, list[LegRow]]:
    """Validate a trade and reserve its units. Return its row, unwritten, and its legs.

    ``operation`` is the code that the movements name; 0 for a scheduled task. After a refusal, discard the writes.
    """
    row = moved_on(books, row)
    calendar, day = require_lockable(books, block, row)
    assert not row.is_locked, "its units would be reserved twice"
    row = with_redemptions(books, block, identifier, row)  # A bond that has matured is delivered as its money.
    legs = legs_of(books, identifier)
    is_guarded = validate_senders(books, block, identifier, row, legs)

    draw_commitments(books, block, identifier, row, operation)
    reserve_legs(books, block, identifier, legs, operation)
    if is_guarded:
        _rehearse_delivery(books, block, identifier, row, legs, operation)
    leave_queue(books, block, identifier)
    row = with_due(books, identifier, row, DueKind.SETTLE, _settlement_ms(books, block, calendar, day))
    locked = replace(
        row,
        settlement=Settlement.PENDING,
        reason=waiting_reason(calendar, replace(row, effective_day=day), block.time_ms),
        rule="",
        effective_day=day,
        settle_from_ms=calendar.opening_ms(day),
        irrevocable=Moment(block.height, block.time_ms),
        rules_version=RULES_VERSION,
        calendar_version=calendar.version,
    )
    return locked, legs


def _rehearse_delivery(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, legs: Sequence[LegRow], operation: int
) -> None:
    """Let the guards check each leg now, and promise the units to their receivers.

    The legs really move, so that each is checked after the earlier ones, as in settlement. That is then undone.
    """
    mark = books.savepoint()
    move_legs(books, block, identifier, legs, Cause.OWNER, operation, outturn_assets(books, identifier, row, legs))
    books.roll_back_to(mark)
    for leg in legs:
        holders.promise(books, leg.asset, leg.taker, leg.amount)


def _settlement_ms(books: Books, block: BlockContext, calendar: CalendarRow, day: int) -> int:
    """Return the time at which the ledger settles a trade that is locked now for this day."""
    if (due_ms := gross_attempt_ms(books, calendar, day, block.time_ms, block.rules_version)) is not None:
        return due_ms
    due_ms = calendar.next_settlement_ms(day, max(block.time_ms, calendar.opening_ms(day)))
    if block.has(Gate.RECORDED_OBSTACLES) and due_ms > calendar.cut_off_ms(day):
        return last_attempt_ms(calendar, day, block.time_ms)
    return due_ms


def as_locked(books: Books, row: InstructionRow, locked_ms: int, irrevocable: Moment) -> InstructionRow:
    """Return an instruction's row with the fields that locking it at ``locked_ms`` would set."""
    calendar = require_calendar(books, row.calendar)
    day = calendar.day_of(locked_ms)
    return replace(
        row,
        effective_day=day,
        settle_from_ms=calendar.opening_ms(day),
        irrevocable=irrevocable,
        rules_version=RULES_VERSION,
        calendar_version=calendar.version,
        due_kind=0,
    )
