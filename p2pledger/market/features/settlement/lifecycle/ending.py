"""Ends an instruction that will not settle: it frees its limits, and leaves the queue, the indexes and its task.

``entry/cancelling.py`` decides who may cancel an instruction. A locked one can only be ended by a regulatory order.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.retired import list_cancellation
from p2pledger.market.features.settlement.credit.usage import free_credit
from p2pledger.market.features.settlement.fails.penalties import keep_past_penalties
from p2pledger.market.features.settlement.legs.former_legs import forget_former_legs
from p2pledger.market.features.settlement.lifecycle.holds import take_back_holds
from p2pledger.market.features.settlement.lifecycle.participants import read_converting_assets
from p2pledger.market.features.settlement.lifecycle.waiting import stop_waiting
from p2pledger.market.features.settlement.queue.listing import leave_queue
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    IsoReason,
    Matched,
    Processing,
    Situation,
    TradeId,
    put_instruction,
    with_due,
)
from p2pledger.market.features.settlement.trade.added_charges import collect_added_charges
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.market.features.settlement.trade.trade_keys import unlist
from p2pledger.market.features.settlement.upgrades.retry_lists import forget_blocked
from p2pledger.market.rule import BlockContext, truncate_rule_name
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace


def terminate(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    processing: Processing,
    reason: IsoReason,
    why: Situation | str = Situation.OTHER,
) -> None:
    """Cancel or reject an instruction for good, and start its retention period.

    ``why`` is a ``Situation`` if later rules depend on it, and otherwise a text for users.

    A conflicting side's hold on its trade ends too, unless the side is only rejected. Otherwise the other firm could
    lift the hold. It then ends with the rejection (``rejections.py``).
    """
    if block.has(Gate.SIDES_CAN_BE_WITHDRAWN) and why is not Situation.REJECTED_BY_PARTICIPANT:
        take_back_holds(books, block, identifier, row.conflict)
    if block.has(Gate.FIRMS_MATCH) and books.row(Pieces, Pieces.key(identifier)) is None:
        unlist(books, identifier, row)
    end_fail(books, block, identifier, row)
    close(books, identifier, row, processing, reason, why)
    list_cancellation(books, block, identifier, row.trade_day)
    collect_added_charges(books, block, identifier)


def end_fail(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """Take a trade out of the queue before it is cancelled or replaced. The penalties of its past days stand."""
    if block.has(Gate.PENALTIES_BY_DATE):
        keep_past_penalties(books, block, identifier, row)
    leave_queue(books, block, identifier)


def close(
    books: Books,
    identifier: TradeId,
    row: InstructionRow,
    processing: Processing,
    reason: IsoReason,
    why: Situation | str = Situation.OTHER,
) -> None:
    """End an instruction that holds no units, and remove it from the task queue and the matching index.

    Rules call ``terminate``, because the retention sweep finds only the cancellations that are listed.
    """
    read_converting_assets(books, identifier)
    free_credit(books, identifier, row)
    forget_former_legs(books, identifier, row)
    forget_blocked(books, identifier)
    if row.processing is Processing.ACCEPTED and row.matched is Matched.UNMATCHED and row.counterparty:
        stop_waiting(books, identifier, row)
    row = with_due(books, identifier, row, None, 0)
    rule = why.value if isinstance(why, Situation) else truncate_rule_name(why)
    put_instruction(books, identifier, replace(row, processing=processing, reason=reason, rule=rule))
