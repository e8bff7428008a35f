"""Spreads a flood of fails over time. A fail costs far more than a settlement, and would hold up the funded trades.

While many tasks are due, a first attempt that cannot succeed is put off. The delay grows with the number that its firm
has had put off already, so one firm's flood does not delay another's few fails. The trade is listed under the holding
that it lacks: it keeps its rank, and a credit brings its attempt forward.

Only an attempt shows that a rule stops a funded trade. It then gives way too, and keeps its rank as a stopped trade.
Guessing from earlier stops would be cheaper, but one barred firm would then delay the business of all its partners.

The core does the same on the same rows, where it is certain of the obstacle (``native/market/floods.c``): keep both in
sync.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.markets import is_netted
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.credit.usage import committed_to
from p2pledger.market.features.settlement.legs.charges import legs_to_fund
from p2pledger.market.features.settlement.queue.listing import (
    add_entries,
    clear_entries,
    rank_in,
    wait_entries,
    wait_for_rule,
)
from p2pledger.market.features.settlement.queue.rows import (
    DeferredAttempt,
    HoldingQueue,
    QueuedTrade,
    WaitByRank,
    free_units,
    queue_of,
    queued_trade,
)
from p2pledger.market.features.settlement.queue.turns import put_queue
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, TradeId, legs_of, with_due
from p2pledger.market.features.settlement.timing.settings import open_day
from p2pledger.market.features.settlement.trade.parts import may_allow_parts
from p2pledger.market.holdings.backlog import backlog_of
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.reasons import Reason

FLOOD_TASKS: Final = 32
FLOOD_STEP_MS: Final = 1_000
FLOOD_SPREAD_MS: Final = 60_000
FLOOD_SLOT_MS: Final = 250
"""The attempts of a small flood share slots, since a block for each costs about as much as the attempt."""


def defer_in_flood(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> bool:
    """In a flood, put off the first attempt of a trade that is short, held or not agreed. Return whether it was."""
    if not _may_give_way(books, block, identifier, row):
        return False
    if not row.is_agreed:
        spread_ms = FLOOD_SPREAD_MS
    elif row.holds:
        spread_ms = _count_for_firm(books, block, identifier, row.by)
    elif (short := _short_leg(books, identifier, row)) is not None:
        spread_ms = _count_for_firm(books, block, identifier, short.giver)
        _list_under_holding(books, block, identifier, row, short)
    else:
        return False
    _reschedule(books, block, identifier, row, spread_ms)
    return True


def defer_refused(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    reason: Reason,
    unfunded_leg: int | None,
) -> bool:
    """In a flood, put off a first attempt that a rule has just refused. Return whether it was.

    ``unfunded_leg`` is the leg that further units may cure.
    """
    if not block.has(Gate.SETTLEMENT_QUEUE) or not _may_give_way(books, block, identifier, row):
        return False
    is_open = open_day(require_calendar(books, row.calendar), block.time_ms) is not None
    if not is_open or reason in (Reason.TOO_EARLY, Reason.LATE) or is_netted(books, row.calendar):
        return False
    if unfunded_leg is None:
        spread_ms = _count_for_firm(books, block, identifier, row.by)
    elif committed_to(books, identifier, row):
        return False
    else:
        legs = legs_of(books, identifier)
        leg = legs_to_fund(legs).get(unfunded_leg, legs[unfunded_leg])
        spread_ms = _count_for_firm(books, block, identifier, leg.giver)
        _list_under_holding(books, block, identifier, row, leg, is_frozen=reason is Reason.ORDER_STOPS)
    wait_for_rule(books, block, identifier, row)
    _reschedule(books, block, identifier, row, spread_ms)
    return True


def _may_give_way(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> bool:
    if row.due_kind != DueKind.SETTLE or row.is_locked or not _is_busy(books, block) or queued_trade(books, identifier):
        return False
    calendar = require_calendar(books, row.calendar)
    return block.time_ms + 2 * FLOOD_SPREAD_MS <= calendar.cut_off_ms(calendar.day_of(row.due_ms))


def _reschedule(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, spread_ms: int) -> None:
    delay_ms = int.from_bytes(identifier[:2]) % max(1, spread_ms)
    if spread_ms < FLOOD_SPREAD_MS:
        delay_ms -= delay_ms % FLOOD_SLOT_MS
    due_ms = block.time_ms + 1 + delay_ms
    books.put(InstructionRow, identifier, with_due(books, identifier, row, DueKind.RECYCLE, due_ms))


def _is_busy(books: Books, block: BlockContext) -> bool:
    if backlog_of(books) is not None:
        return True
    tasks = books.scan_stored(Table.DUE, b"", None, FLOOD_TASKS)
    return len(tasks) == FLOOD_TASKS and int.from_bytes(tasks[-1][0][:8]) <= block.time_ms


def _short_leg(books: Books, identifier: TradeId, row: InstructionRow) -> LegRow | None:
    legs = legs_to_fund(legs_of(books, identifier)).values()
    short = next((x for x in legs if free_units(books, x.asset + x.giver) < x.amount), None)
    return None if short is None or committed_to(books, identifier, row) else short


def _count_for_firm(books: Books, block: BlockContext, identifier: TradeId, account: bytes) -> int:
    """Add a trade to the deferred attempts of an account's firm. Return the period over which those are spread."""
    firm = holder_of(books, account)
    earlier = books.scan_stored(Table.FAILS, DeferredAttempt.prefix(firm), None, FLOOD_SPREAD_MS // FLOOD_STEP_MS)
    clear_entries(books, identifier, block.time_ms)
    add_entries(books, identifier, {DeferredAttempt.key(firm, identifier): DeferredAttempt()})
    return len(earlier) * FLOOD_STEP_MS


def _list_under_holding(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, leg: LegRow, *, is_frozen: bool = False
) -> None:
    """List a trade under a short leg's holding. If a part may be covered, the end of the block gives that a turn."""
    holding = leg.asset + leg.giver
    if not is_frozen and may_allow_parts(books, leg.giver):
        needed = 1
    else:
        needed = max(leg.amount, min(free_units(books, holding) + 1, U64_MAX))
    entry = WaitByRank(rank_in(holding, identifier, row, QueuedTrade()), needed, row.calendar, block.time_ms)
    add_entries(books, identifier, wait_entries(holding, entry))
    queue = queue_of(books, holding) or HoldingQueue()
    put_queue(books, holding, replace(queue, threshold=min(queue.threshold, needed - 1), calendar=row.calendar))
