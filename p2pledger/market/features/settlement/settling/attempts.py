"""The automatic attempt, which each matched trade has as a scheduled task on its settlement date.

    1. try to settle the whole trade
    2. if that fails and the task has run late, try again as of the time that it has missed
    3. if a side is short and all sides allow parts, settle the largest part that is covered
    4. record the rest as failing (``failing.py``)

The cut-off is enforced by block time, so an attempt after it is late. Step 2 keeps the network's own delays from
making a trade fail. It evaluates an attempt as of its cut-off (``BlockContext.as_of_ms``) in these cases:

- in a market with rules for fails, the attempt has only waited in a backlog, or the last block before the cut-off has
  scheduled it (``timing/outages.py``);
- the delay would carry the trade past a reorganisation of its security, or of rights on which it brings a market claim.

``conditions/markets.py`` has the time of the first attempt.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.conditions.reorganisations import Closure, Involved
from p2pledger.market.features.settlement.actions.market_claims import claimed_rights
from p2pledger.market.features.settlement.actions.transformation import with_redemptions
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.queue.floods import defer_refused
from p2pledger.market.features.settlement.queue.pauses import pause_after_part
from p2pledger.market.features.settlement.rows import InstructionRow, TradeId, legs_of, require_instruction
from p2pledger.market.features.settlement.settling.failing import RecordFailure, mark_failing
from p2pledger.market.features.settlement.settling.finality import settle_instruction, settle_part
from p2pledger.market.features.settlement.timing.closures import is_postponed, moved_on, without_closed_days
from p2pledger.market.features.settlement.timing.outages import as_of_cut_off, extended, note_delay, with_another_day
from p2pledger.market.features.settlement.trade.obstacles import Obstacle, short_leg_of, unfunded_leg_of
from p2pledger.market.features.settlement.trade.parts import greatest_part, may_allow_parts, trade_of
from p2pledger.market.holdings.backlog import backlog_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace

type Attempt = Callable[[Books, BlockContext, TradeId, InstructionRow], Refused | None]
"""Tries to settle an instruction. On failure it writes nothing, and returns the refusal."""


def attempt_gross(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> Refused | None:
    """Try to settle an instruction. On failure, write nothing and return the refusal."""
    mark = books.savepoint()
    try:
        settle_instruction(books, block, identifier, row, 0)
    except Refused as refusal:
        books.roll_back_to(mark)
        # Its tracebacks would form a cycle with the caller's frame, which keeps this block's whole state in memory.
        refusal.__context__ = None
        return refusal.with_traceback(None)
    return None


def settle_due(
    books: Books, block: BlockContext, reference: bytes, record: RecordFailure, attempt: Attempt = attempt_gross
) -> int:
    """Scheduled task: one settlement attempt. The cost is the number of legs, and as many again for a part."""
    identifier = TradeId(reference)
    stored = books.row(InstructionRow, identifier)
    if stored is None or not stored.is_open or not stored.is_principal:
        return 1
    if is_postponed(books, block, identifier, stored):
        return 1

    row = moved_on(books, with_redemptions(books, block, identifier, stored))
    if (refusal := attempt(books, block, identifier, row)) is None:
        return row.leg_count
    is_unchanged = row is stored
    if is_unchanged and defer_refused(books, block, identifier, row, refusal.reason, unfunded_leg_of(refusal)):
        return 1  # It gives way in a flood of fails, and is tried again soon.
    return _retry_or_fail(books, block, identifier, row, refusal, record, attempt)


def _retry_or_fail(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    refusal: Refused,
    record: RecordFailure,
    attempt: Attempt,
) -> int:
    """Take steps 2 to 4 after a refused attempt. Return the cost of the whole task."""
    # Delays are noted only after a failure, because the core settles without noting them.
    note_delay(books, block, row.calendar, row.due_ms)

    # Step 2, if a delay has carried the task past the cut-off or the trade's expiry.
    if not row.is_locked:
        block = as_of_cut_off(books, block, row.calendar, row.due_ms)
    extended_row = _with_lost_time(books, block, row)
    has_more_time = row.expires_ms < block.time_ms <= extended_row.expires_ms
    if block.cut_off_ms or has_more_time:
        row = extended_row
        if (second_refusal := attempt(books, block, identifier, row)) is None:
            return row.leg_count
        refusal = second_refusal

    # Step 2, if the delay would carry the trade past a reorganisation. A part may then settle as of that time too.
    cost = row.leg_count
    rest = replace(row, due_kind=0, due_ms=0)  # This task has left the queue.
    if (in_time := as_of_cut_off_before_closure(books, block, identifier, row)) is not None:
        if (refusal_in_time := attempt(books, in_time, identifier, row)) is None:
            return cost
        was_only_short = short_leg_of(refusal) is None and short_leg_of(refusal_in_time) is not None
        may_settle_part = was_only_short and not row.is_locked and block.has(Gate.DELAYED_RIGHTS_PASS_ON)
        if may_settle_part and settle_greatest_part(books, in_time, identifier, rest):
            cost += row.leg_count
            rest = require_instruction(books, identifier)

    # Steps 3 and 4.
    return cost + fail_after_part(books, block, identifier, rest, refusal, record, attempt)


def _with_lost_time(books: Books, block: BlockContext, row: InstructionRow) -> InstructionRow:
    """Return a trade's row with a later expiry for lost days, and for a last attempt that a backlog has cost."""
    later = without_closed_days(books, block, extended(books, row))
    has_expired_in_wait = row.due_ms <= later.expires_ms < block.as_of_ms
    if has_expired_in_wait and not row.is_locked and backlog_of(books) is not None:
        return with_another_day(require_calendar(books, row.calendar), block, later)
    return later


def as_of_cut_off_before_closure(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow
) -> BlockContext | None:
    """Return the context of a delayed trade's own cut-off, if the delay would carry the trade past a reorganisation.

    By the next business day, traded rights would have lapsed, and the buyer would have missed the deadline for
    elections. Rights that the seller must pass on would have lapsed too, and the seller would owe their value.
    """
    calendar = require_calendar(books, row.calendar)
    cut_off_ms = calendar.cut_off_ms(calendar.day_of(row.due_ms))
    has_missed_cut_off = row.due_ms <= cut_off_ms < block.as_of_ms
    if not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) or not has_missed_cut_off:
        return None
    legs, next_ms = legs_of(books, identifier), calendar.next_settlement_ms(0, block.time_ms)
    assets = [leg.asset for leg in legs]
    if block.has(Gate.DELAYED_RIGHTS_PASS_ON):
        assets += claimed_rights(books, identifier, row, legs, next_ms)
    closes_ms = (each for asset in dict.fromkeys(assets) for each in _closing_times(books, asset))
    is_overtaken = any(row.due_ms <= each <= next_ms for each in closes_ms)
    return replace(block, cut_off_ms=cut_off_ms) if is_overtaken else None


def _closing_times(books: Books, asset: bytes) -> Iterator[int]:
    """Yield the times at which an asset's register has closed, or will close, for a reorganisation."""
    if (closure := books.row(Closure, Closure.key(asset))) is not None:
        yield closure.record_ms
    actions = (require_action(books, key[17:49]) for key, _ in books.rows(Involved, Involved.prefix(asset)))
    yield from (x.record_ms for x in actions if x.terms.asset == asset and x.status is ActionStatus.ANNOUNCED)


def fail_after_part(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    refusal: Refused,
    record: RecordFailure,
    attempt: Attempt = attempt_gross,
    removal: Obstacle | None = None,
) -> int:
    """Settle the covered part gross if the sides allow it, and mark any rest as failing. Return the added cost."""
    if row.is_locked or short_leg_of(refusal) is None or not settle_greatest_part(books, block, identifier, row):
        mark_failing(books, block, identifier, row, refusal, record, removal)
        return 0
    # The rest is tried at once, to learn who is short of it. That need not be the same side.
    rest = require_instruction(books, identifier)
    if (short := attempt(books, block, identifier, rest)) is not None:
        mark_failing(books, block, identifier, rest, short, record, removal)
        if block.has(Gate.RECORDED_OBSTACLES):
            pause_after_part(books, block, identifier)
    return row.leg_count


def settle_greatest_part(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> bool:
    """Settle the largest part that is covered and allowed, and return whether there was one."""
    if books.is_empty(Table.FAILS):
        return False
    if block.has(Gate.SETTLEMENT_QUEUE) and not may_allow_parts(books, _first_deliverer(books, identifier)):
        return False
    mark = books.savepoint()
    try:
        trade = trade_of(books, identifier, row)
        settle_part(books, block, identifier, row, trade, greatest_part(books, identifier, row, trade, block), 0)
    except Refused:
        books.roll_back_to(mark)
        return False
    return True


def _first_deliverer(books: Books, identifier: TradeId) -> bytes:
    return principal_legs(legs_of(books, identifier))[0].giver
