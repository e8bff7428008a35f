"""Paces the parts of one trade, which keeps its rank meanwhile (rules version 9).

Two opposite trades that allow parts could pass one unit back and forth until both are settled. So after its 16th part
a trade pauses for a second, and after each further part for a second longer. Such a pair then makes about a thousand
parts in 20 business days. A pause ends at the cut-off at the latest. After a part at the cut-off, no time is left for
another pause, so only units for the whole rest wake the trade.

A paused trade is listed as a stopped delivery (``stopped.py``) without a time of attempt. The core then leaves any
settlement that takes its units to Python, where a trade with a worse rank waits for the end of the pause.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice, takewhile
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
    WaitByRank,
    free_units,
    is_paused,
    queued_trade,
)
from p2pledger.market.features.settlement.queue.stopped import debited_holdings, is_short_for_stopped
from p2pledger.market.features.settlement.rows import InstructionRow, TradeId, legs_of, require_instruction
from p2pledger.market.features.settlement.timing.settings import open_day
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.market.holdings.pacing import PAGE_ROWS
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace

UNPACED_PARTS: Final = 16
PAUSE_STEP_MS: Final = 1_000
MAX_AHEAD: Final = 256
"""The limit on the better ranks that are searched for a pause."""
UNREAD_PAUSE_MS: Final = 60_000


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

    If more than a page of trades are paused, those that rank ahead are read instead. Beyond ``MAX_AHEAD`` of those,
    an unread one may be paused. This trade then waits for at least ``UNREAD_PAUSE_MS``.
    """
    if not (others := _first_paused(books, holding)):
        return 0
    calendar, own_rank = require_calendar(books, row.calendar), rank_in(holding, identifier, row, queued)
    now_ms, cut_off_ms = block.as_of_ms, calendar.cut_off_ms(calendar.day_of(block.as_of_ms))
    ends_ms = []
    if len(others) > PAGE_ROWS and block.has(Gate.BOUNDS_DECIDE_NOTHING):
        ahead = _ranked_before(books, holding, own_rank)
        later = (each.instruction for each in ahead if now_ms < each.from_ms <= cut_off_ms)
        others = [each for each in later if is_paused(queued_trade(books, each) or QueuedTrade(), now_ms)]
        if len(ahead) > MAX_AHEAD:
            ends_ms.append(min(now_ms + UNREAD_PAUSE_MS, cut_off_ms))
    for other in others[:PAGE_ROWS]:
        paused = queued_trade(books, other) or QueuedTrade()
        if other != identifier and rank_in(holding, other, require_instruction(books, other), paused) < own_rank:
            ends_ms.append(paused.from_ms)
    return max((each for each in ends_ms if now_ms < each <= cut_off_ms), default=0)


def keep_rank_among_pauses(books: Books, block: BlockContext, identifier: TradeId, holdings: Iterable[bytes]) -> None:
    """List a trade as paused if it waits for more pauses than were read. A worse rank's pause may end first."""
    if block.has(Gate.BOUNDS_DECIDE_NOTHING) and any(len(_first_paused(books, each)) > PAGE_ROWS for each in holdings):
        list_stopped_deliveries(books, identifier, PAUSED)


def _first_paused(books: Books, holding: bytes) -> list[bytes]:
    """Return a holding's paused trades, up to one more than a page."""
    rows = islice(books.rows(StoppedDelivery, StoppedDelivery.prefix(holding, PAUSED)), PAGE_ROWS + 1)
    return [delivery.instruction for _, delivery in rows]


def _ranked_before(books: Books, holding: bytes, rank: bytes) -> list[WaitByRank]:
    """Return the entries with a better rank in a holding's queue, up to one more than ``MAX_AHEAD``."""
    entries = (entry for _, entry in books.rows(WaitByRank, WaitByRank.prefix(holding)))
    return list(islice(takewhile(lambda entry: entry.rank < rank, entries), MAX_AHEAD + 1))
