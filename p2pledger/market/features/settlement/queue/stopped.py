"""Trades that a rule stops keep their rank in their holdings.

Only an attempt shows whether a change of the rules has freed a trade, and the pass that makes these attempts is paced.
So a settlement that leaves a holding too few units for its stopped trades is undone, unless they were all tried after
the last change. They return to the queue, and the queue decides. Other holdings, and amply funded ones, never wait.

The core leaves such a settlement to Python (``native/market/queue.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice, takewhile
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.gridlock import usable_units
from p2pledger.market.features.settlement.queue.listing import MAX_HOLDINGS, enqueue
from p2pledger.market.features.settlement.queue.rows import (
    PAUSED,
    StoppedDelivery,
    entry_key,
    queued_trade,
    stopped_units,
)
from p2pledger.market.features.settlement.rows import TradeId, require_instruction
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.holdings.pacing import PAGE_ROWS, pass_of
from p2pledger.market.rule import BlockContext

RECHECK_MS: Final = 60_000
"""A rule may also end by time alone, so the start of each minute counts as a change."""


def recheck_before_ms(books: Books, block: BlockContext, identifier: TradeId) -> int:
    """Return a time. Stopped trades that were last tried before it get another attempt before this trade takes units.

    A rule that stopped an older trade may have changed since. The time is therefore that of the last change of the
    rules, or the start of this minute if that is later. A trade that has given way keeps its first answer, because
    continual changes could otherwise hold it up for ever.
    """
    if (queued := queued_trade(books, identifier)) is not None and queued.recheck_ms:
        return queued.recheck_ms
    under_way = pass_of(books, DueKind.REQUEUE_BLOCKED)
    changed_ms = 0 if under_way is None else min(under_way.requested_ms + 1, block.as_of_ms)
    return max(changed_ms, block.as_of_ms // RECHECK_MS * RECHECK_MS)


def overtaken_holdings(books: Books, block: BlockContext, before_ms: int) -> list[bytes]:
    """Return the holdings in which this task may have taken the units of a trade that a rule had stopped.

    Such a holding no longer covers its stopped trades, and one of them was last tried before ``before_ms``.
    """
    untried = (holding for holding in debited_holdings(books) if _untried(books, holding, before_ms, 1))
    return [holding for holding in untried if is_short_for_stopped(books, block, holding)][:MAX_HOLDINGS]


def debited_holdings(books: Books) -> list[bytes]:
    """Return the holdings whose free units this task has taken."""
    movements = (each for each in books.report_entries if isinstance(each, Movement))
    return list(dict.fromkeys(x.asset + x.source for x in movements if x.source and x.source_spot == FREE_SPOT))


def is_short_for_stopped(books: Books, block: BlockContext, holding: bytes) -> bool:
    return usable_units(books, block, holding[16:], holding[:16]) < stopped_units(books, holding)


def requeue_untried(books: Books, block: BlockContext, holdings: Sequence[bytes], before_ms: int) -> int:
    """Requeue a page of these holdings' stopped trades. Return the cost, which is their legs."""
    cost = 0
    for holding in holdings:
        for identifier in _untried(books, holding, before_ms, PAGE_ROWS):
            row = require_instruction(books, identifier)
            enqueue(books, block, TradeId(identifier), row)
            cost += row.leg_count
            if cost >= 2 * PAGE_ROWS:
                return cost
    return cost


def _untried(books: Books, holding: bytes, before_ms: int, limit: int) -> list[bytes]:
    after_paused = entry_key(StoppedDelivery, holding, PAUSED + b"\xff" * 32)
    rows = islice(books.rows(StoppedDelivery, StoppedDelivery.prefix(holding), after_paused), limit)
    return [row.instruction for _, row in takewhile(lambda each: int.from_bytes(each[0][49:57]) < before_ms, rows)]
