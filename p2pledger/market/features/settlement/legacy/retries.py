"""Up to rules version 7: the task that retries a failing instruction when its units arrive. See ``waiting.py``."""

from __future__ import annotations

from itertools import islice

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.markets import market_of
from p2pledger.market.features.settlement.fails.penalties import note_fail
from p2pledger.market.features.settlement.legacy.queueing import may_settle_gross
from p2pledger.market.features.settlement.legacy.waiting import MAX_SAMPLED, keep_waiting, queue_heads, wait_for_units
from p2pledger.market.features.settlement.rows import InstructionRow, TradeId, legs_of, put_instruction, with_due
from p2pledger.market.features.settlement.settling.finality import settle_instruction
from p2pledger.market.features.settlement.trade.obstacles import short_leg_of
from p2pledger.market.features.settlement.upgrades.retry_lists import Waiting, holding_id
from p2pledger.market.holdings.backlog import backlog_of
from p2pledger.market.holdings.due import DueKind, is_scheduled, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.reasons import Reason


def retry_funded(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: retries one failing instruction that waits for a holding's units, if these have arrived.

    The instruction leaves the holding's waiting list, and so does one whose cut-off has passed. The task then schedules
    itself again for the next instruction.

    The cost is the number of lists examined, plus the legs of a retried instruction.
    """
    heads = list(islice(queue_heads(books, reference), MAX_SAMPLED))
    for cost, (key, waiting) in enumerate(heads, 1):
        at = _as_of(books, block, reference, waiting.until_ms)
        is_outdated = at.as_of_ms > waiting.until_ms
        if is_outdated or waiting.is_funded(books, block):
            books.put(Waiting, key, None)
            schedule(books, at.as_of_ms, DueKind.RETRY_FUNDED, reference)
            if not is_outdated:
                return cost + _retry(books, at, TradeId(waiting.instruction))
            keep_waiting(books, block, waiting)
            return cost
    return max(1, len(heads))


def _as_of(books: Books, block: BlockContext, holding: bytes, until_ms: int) -> BlockContext:
    """Return the block context in which to check the instructions that wait for a holding's units.

    If a backlog has delayed the check past the cut-off, the instructions are checked as of that cut-off. This holds
    until the task that deletes their waiting list has run.
    """
    backlog = backlog_of(books)
    if backlog is None or not backlog.first_ms <= until_ms < block.time_ms:
        return block
    is_valid = is_scheduled(books, until_ms + 1, DueKind.RETRY_FUNDED, holding)
    return replace(block, cut_off_ms=until_ms) if is_valid else block


def _retry(books: Books, block: BlockContext, identifier: TradeId) -> int:
    row = books.row(InstructionRow, identifier)
    if row is None or not row.is_open or row.is_locked or row.due_kind != DueKind.RECYCLE:
        return 0
    legs, market = legs_of(books, identifier), market_of(books, row.calendar)
    if market is None or market.mode is not NettingMode.BOTH:
        # RECYCLE sorts before RETRY_FUNDED, so the attempt precedes the checks that are scheduled here.
        if row.due_ms > block.as_of_ms:
            put_instruction(books, identifier, with_due(books, identifier, row, DueKind.RECYCLE, block.as_of_ms))
    elif may_settle_gross(books, market, {account for leg in legs for account in (leg.giver, leg.taker)}):
        # A RECYCLE task would close a cycle. A gross shortfall blames nobody, since only nets need funding here.
        mark = books.savepoint()
        try:
            settle_instruction(books, block, TradeId(identifier), row, 0)
        except Refused as refusal:
            books.roll_back_to(mark)
            attempted = replace(block, time_ms=block.as_of_ms)
            if (short_leg := short_leg_of(refusal)) is not None:
                wait_for_units(books, attempted, identifier, row, short_leg)
            elif refusal.reason is not Reason.TOO_EARLY:  # Units are no longer the obstacle, and nothing will retry.
                note_fail(books, attempted, identifier, row, None)
    for holding in dict.fromkeys(holding_id(leg.asset, leg.taker) for leg in legs):
        schedule(books, block.as_of_ms, DueKind.RETRY_FUNDED, holding)
    return len(legs)
