"""Trades that fail in a market that nets cash alone: whose obstacle it is, and the wait for room (rules version 9).

A payer's *room* is the lesser of its cap and its cover's value, less its net debit in the open cycle.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.markets import MarketRow, market_of, member_of
from p2pledger.market.features.netting.admission import deliver_on_credit, has_room, may_use_credit, try_delivery
from p2pledger.market.features.netting.cycles import Cycle
from p2pledger.market.features.netting.novation import PrincipalTrade
from p2pledger.market.features.settlement.queue.listing import enqueue
from p2pledger.market.features.settlement.queue.rows import WaitForRoom
from p2pledger.market.features.settlement.rows import InstructionRow, TradeId, legs_of, require_instruction
from p2pledger.market.features.settlement.settling.attempts import attempt_gross
from p2pledger.market.features.settlement.settling.waking import as_of_pass
from p2pledger.market.features.settlement.trade.obstacles import OVER_CAP, CapRefused, short_leg_of
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.pacing import advance_pass, pass_of, request_urgent_pass
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.names import AssetKind


def attempt_with_credit(
    market: MarketRow, books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow
) -> Refused | None:
    """Try to settle a trade gross, or else against the caps. On failure, write nothing and return its real obstacle.

    A payer with room needs no free money. If its trade fails, the delivery is at fault.
    """
    refusal = attempt_gross(books, block, identifier, row)
    if refusal is None or (number := short_leg_of(refusal)) is None:
        return refusal
    trade = PrincipalTrade(identifier, row, legs_of(books, identifier))
    if trade.legs[number].asset != market.money:
        return refusal
    cycle, rule = Cycle(books, block, market), ""
    if may_use_credit(cycle, trade):
        return deliver_on_credit(cycle, trade)
    if not has_room(cycle, trade):
        rule = OVER_CAP if member_of(books, market, trade.legs[number].giver) else ""
    elif (stopped := try_delivery(cycle, trade)) is not None:  # The trade must settle gross, as under an order.
        return stopped
    return CapRefused(Refused(refusal.reason, rule), number, AssetKind.MONEY)


def requeue_capped_page(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: requeues those of a page of trades that now have room. The cost is their legs.

    With a cut-off as its reference, it makes a pending pass urgent. So room from the day's last block still counts.
    """
    if (under_way := pass_of(books, DueKind.REQUEUE_CAPPED)) is None:
        return 1
    if any(reference):
        request_urgent_pass(books, block, DueKind.REQUEUE_CAPPED, int.from_bytes(reference))
        return 1

    def visit(_: bytes, entry: WaitForRoom) -> int:
        row = require_instruction(books, entry.instruction)
        now = as_of_pass(books, block, row.calendar, under_way)
        trade, market = (
            PrincipalTrade(TradeId(entry.instruction), row, legs_of(books, entry.instruction)),
            market_of(books, row.calendar),
        )
        if market is not None and has_room(Cycle(books, now, market), trade):
            enqueue(books, now, TradeId(entry.instruction), row)
        return row.leg_count

    return advance_pass(books, block, DueKind.REQUEUE_CAPPED, WaitForRoom, visit)
