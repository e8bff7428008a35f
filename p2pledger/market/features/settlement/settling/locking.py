"""Settlement: an instruction becomes irrevocable, then final.

**Lock** performs all validation: the instruction is matched, affirmed and not on hold; the calendar; the permissions of
its makers and deliverers; the venue; each asset's holder conditions. If all pass, every leg is reserved gross (delivery
versus payment, model 1): the units move from the deliverer's free units to the bucket SETTLING, under the instruction's
identifier, and count toward the receiver's holder limits from then on. The calendar's times and the rules version are
stored in the instruction. Of a charge, only the part that the payer's proceeds do not cover is reserved
(``charges.py``).

**Settle** moves only reserved units, all legs or none, subject only to regulatory orders. Anything that expires, is
disabled or changes between lock and settlement affects new instructions only. Hence *simulate equals execute*: an
unlocked instruction gets the receipt of the block in which it executes, and a locked one has only one possible receipt.

Settling an unlocked instruction does both in one step, and writes nothing if either fails.

**Settlement is automatic**: each matched instruction has a scheduled task (``holdings/due.py``) at the settlement time
of its settlement date. If it cannot settle, it is *failing*, with a reason. It is retried when its obstacle goes
(``obstacles.py``), and cancelled after 20 business days. A locked instruction that an order stops stays *pending* and
is retried every business day until it settles; if an order seized its reserved units, the rest is returned. A
quarantine may hold it likewise. If a side is short and all consent, the ledger settles the largest possible part. See
``fails/`` for parts, penalties and outages, ``queue/`` for retries, and ``conditions/markets.py`` for the first attempt
of a trade that matches late or in a real-time market.

The core settles unlocked instructions that pass validation, on the same rows (``native/market/settlement.c``): keep
both in sync.

The cut-off is enforced by block time: an automatic attempt after the day's cut-off is late like any other. From rules
version 5 on, in a market with rules for fails, an attempt that only waited in a backlog is evaluated as of that cut-off
(``BlockContext.as_of_ms``). From version 6 on, so is one that any delay would carry past a reorganisation, and from
version 8 on, one that the last block before the cut-off has scheduled. From version 9 on, the reorganisation may also
be that of rights on which the trade brings a market claim.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.calendars import require_calendar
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
    books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, operation: int
) -> tuple[InstructionRow, list[LegRow]]:
    """Validate and reserve, or raise Refused. Return the new row, for the caller to write, and its legs."""
    row = moved_on(books, row)
    calendar, day = require_lockable(books, block, row)
    row = with_redemptions(books, block, identifier, row)
    legs = legs_of(books, identifier)
    guarded = validate_senders(books, block, identifier, row, legs)
    draw_commitments(books, block, identifier, row, operation)
    reserve_legs(books, block, identifier, legs, operation)
    if guarded:
        # The guards check each leg after the earlier legs have moved, as in settlement; then all is undone.
        mark = books.savepoint()
        move_legs(books, block, identifier, legs, Cause.OWNER, operation, outturn_assets(books, identifier, row, legs))
        books.roll_back_to(mark)
        for leg in legs:
            holders.promise(books, leg.asset, leg.taker, leg.amount)
    leave_queue(books, block, identifier)
    settle_from_ms = calendar.opening_ms(day)
    if (due_ms := gross_attempt_ms(books, calendar, day, block.time_ms, block.rules_version)) is None:
        due_ms = calendar.next_settlement_ms(day, max(block.time_ms, settle_from_ms))
        if block.has(Gate.RECORDED_OBSTACLES) and due_ms > calendar.cut_off_ms(day):
            due_ms = last_attempt_ms(calendar, day, block.time_ms)
    row = with_due(books, identifier, row, DueKind.SETTLE, due_ms)
    locked = replace(
        row,
        settlement=Settlement.PENDING,
        reason=waiting_reason(calendar, replace(row, effective_day=day), block.time_ms),
        rule="",
        effective_day=day,
        settle_from_ms=settle_from_ms,
        irrevocable=Moment(block.height, block.time_ms),
        rules_version=RULES_VERSION,
        calendar_version=calendar.version,
    )
    return locked, legs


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
