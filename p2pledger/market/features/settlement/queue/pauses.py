"""Paces the parts of one trade, which keeps its rank meanwhile (rules version 9).

Two opposite trades that allow parts could pass one unit back and forth until both are settled. So after its 16th part
a trade pauses for a second, and after each further part for a second longer. Such a pair then makes about a thousand
parts in 20 business days. A pause ends at the cut-off at the latest. After a part at the cut-off, no time is left for
another pause, so only units for the whole rest wake the trade.

A paused trade is listed as a stopped delivery (``stopped.py``) without a time of attempt. The core then leaves any
settlement that takes its units to Python, where a trade with a worse rank waits for the end of the pause.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.queue.listing import (
    clear_entries,
    deliveries_of,
    free_units_needed,
    list_stopped_deliveries,
    rank_in,
    wait_on,
)
from p2pledger.market.features.settlement.queue.rows import (
    PAUSED,
    QueuedTrade,
    StoppedDelivery,
    free_units,
    queued_trade,
)
from p2pledger.market.features.settlement.queue.stopped import debited_holdings, is_short_for_stopped
from p2pledger.market.features.settlement.rows import InstructionRow, TradeId, legs_of, require_instruction
from p2pledger.market.features.settlement.timing.settings import open_day
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.market.holdings.pacing import PAGE_ROWS
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.frozen_records import replace

UNPACED_PARTS: Final = 16
PAUSE_STEP_MS: Final = 1_000


def pause_after_part(books: Books, block: BlockContext, identifier: TradeId) -> None:
    """Put off the next attempt of a failing trade that has just had a part, if it has had many."""
    steps = (books.row(Pieces, Pieces.key(identifier)) or Pieces()).parts - UNPACED_PARTS + 1
    if steps <= 0 or queued_trade(books, identifier) is None:
        return
    row, now = require_instruction(books, identifier), replace(block, time_ms=block.as_of_ms)
    calendar = require_calendar(books, row.calendar)
    if (day := open_day(calendar, now.time_ms)) is None:
        return
    cut_off_ms = calendar.cut_off_ms(day)
    if now.time_ms >= cut_off_ms and _wait_for_whole_rest(books, now, identifier, row):
        return
    end_ms = min(now.time_ms + steps * PAUSE_STEP_MS, cut_off_ms)
    clear_entries(books, identifier, max(end_ms, now.time_ms + 1))
    wait_on(books, now, identifier, row, dict.fromkeys(deliveries_of(legs_of(books, identifier)), 0))
    if now.time_ms < cut_off_ms:
        list_stopped_deliveries(books, identifier, PAUSED)


def _wait_for_whole_rest(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> bool:
    """Have a trade tried again as soon as its first short holding covers all of it. Return False if none is short."""
    for holding, needed in free_units_needed(books, identifier, row).items():
        if free_units(books, holding) < needed:
            clear_entries(books, identifier, block.time_ms)
            wait_on(books, block, identifier, row, {holding: needed})
            return True
    return False


def overtaken_pauses(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, queued: QueuedTrade
) -> dict[bytes, int]:
    """Return the holdings in which this task has taken units that a paused, better-ranked trade needs.

    Each holding is mapped to the time at which its last such pause ends.
    """
    ends = ((each, _pause_ahead_ms(books, block, each, identifier, row, queued)) for each in debited_holdings(books))
    return {holding: end_ms for holding, end_ms in ends if end_ms and is_short_for_stopped(books, block, holding)}


def _pause_ahead_ms(
    books: Books, block: BlockContext, holding: bytes, identifier: TradeId, row: InstructionRow, queued: QueuedTrade
) -> int:
    """Return the end of the last pause among the trades that rank before this one in a holding; 0 if none is paused.

    A pause in another market does not count if it would outlast this trade's cut-off.
    """
    latest_ms = 0
    for _, delivery in islice(books.rows(StoppedDelivery, StoppedDelivery.prefix(holding, PAUSED)), PAGE_ROWS):
        other, calendar = delivery.instruction, require_calendar(books, row.calendar)
        paused = queued_trade(books, other) or QueuedTrade()
        rank = rank_in(holding, other, require_instruction(books, other), paused)
        is_ahead = other != identifier and rank < rank_in(holding, identifier, row, queued)
        if is_ahead and block.as_of_ms < paused.from_ms <= calendar.cut_off_ms(calendar.day_of(block.as_of_ms)):
            latest_ms = max(latest_ms, paused.from_ms)
    return latest_ms
