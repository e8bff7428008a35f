"""Spreads a flood of fails over time. A fail costs far more than a settlement, and would hold up the funded trades.

While many tasks are due, a first attempt that cannot succeed is put off. The delay grows with the number that its firm
has had put off already, so one firm's flood does not delay another's few fails. The trade is listed under the holding
that it lacks: it keeps its rank, and a credit brings its attempt forward.

The core does the same on the same rows (``native/market/queue.c``): keep both in sync.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.credit.usage import committed_to
from p2pledger.market.features.settlement.fails.parts import may_allow_parts
from p2pledger.market.features.settlement.queue.listing import add_entries, clear_entries, rank_in, wait_entries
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
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of, with_due
from p2pledger.market.holdings.backlog import backlog_of
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.frozen_records import replace

FLOOD_TASKS: Final = 32
FLOOD_STEP_MS: Final = 1_000
FLOOD_SPREAD_MS: Final = 60_000


def defer_in_flood(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow) -> bool:
    """Put off a first attempt that is part of a flood of fails. Return whether it was."""
    if row.due_kind != DueKind.SETTLE or row.is_locked or not _is_busy(books, place) or queued_trade(books, identifier):
        return False
    calendar = require_calendar(books, row.calendar)
    if place.time_ms + 2 * FLOOD_SPREAD_MS > calendar.cut_off_ms(calendar.day_of(row.due_ms)):
        return False
    if not row.is_agreed:
        spread_ms = FLOOD_SPREAD_MS
    elif row.holds:
        spread_ms = _count_for_firm(books, place, identifier, row.by)
    elif (short := _short_leg(books, identifier, row)) is not None:
        spread_ms = _count_for_firm(books, place, identifier, short.giver)
        _list_under_holding(books, place, identifier, row, short)
    else:
        return False
    due_ms = place.time_ms + 1 + int.from_bytes(identifier[:2]) % max(1, spread_ms)
    books.put(InstructionRow, identifier, with_due(books, identifier, row, DueKind.RECYCLE, due_ms))
    return True


def _is_busy(books: Books, place: BlockContext) -> bool:
    if backlog_of(books) is not None:
        return True
    tasks = books.scan_stored(Table.DUE, b"", None, FLOOD_TASKS)
    return len(tasks) == FLOOD_TASKS and int.from_bytes(tasks[-1][0][:8]) <= place.time_ms


def _short_leg(books: Books, identifier: bytes, row: InstructionRow) -> LegRow | None:
    short = next((x for x in legs_of(books, identifier) if free_units(books, x.asset + x.giver) < x.amount), None)
    return None if short is None or committed_to(books, identifier, row) else short


def _count_for_firm(books: Books, place: BlockContext, identifier: bytes, account: bytes) -> int:
    """Add a trade to the deferred attempts of an account's firm. Return the period over which those are spread."""
    firm = holder_of(books, account)
    earlier = books.scan_stored(Table.FAILS, DeferredAttempt.prefix(firm), None, FLOOD_SPREAD_MS // FLOOD_STEP_MS)
    clear_entries(books, identifier, place.time_ms)
    add_entries(books, identifier, {DeferredAttempt.key(firm, identifier): DeferredAttempt()})
    return len(earlier) * FLOOD_STEP_MS


def _list_under_holding(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, leg: LegRow) -> None:
    """List a trade under a short leg's holding. If a part may be covered, the end of the block gives that a turn."""
    holding, needed = leg.asset + leg.giver, 1 if may_allow_parts(books, leg.giver) else leg.amount
    entry = WaitByRank(rank_in(holding, identifier, row, QueuedTrade()), needed, row.calendar, place.time_ms)
    add_entries(books, identifier, wait_entries(holding, entry))
    queue = queue_of(books, holding) or HoldingQueue()
    put_queue(books, holding, replace(queue, threshold=min(queue.threshold, needed - 1), calendar=row.calendar))
