"""The start and the end of an instruction's wait for its counterpart."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    IsoReason,
    TradeId,
    put_instruction,
    require_instruction,
)
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.unusual import note_change
from p2pledger.market.features.settlement.upgrades.unordered_index import strike
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.frozen_records import replace


def wait_for_counterpart(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, neighbour: tuple[bytes, str] | None
) -> None:
    """Write an instruction that stays unmatched. It and its nearest ``neighbour`` get the reason why they differ."""
    reason = IsoReason.CMIS
    if neighbour is not None:
        other, text = neighbour
        reason = IsoReason(text)
        other_row = require_instruction(books, other)
        note_change(block, other_row)
        books.put(InstructionRow, other, replace(other_row, reason=reason))
    put_instruction(books, identifier, replace(row, reason=reason))


def stop_waiting(books: Books, identifier: bytes, row: InstructionRow) -> None:
    """Remove an unmatched instruction from MATCHING, whichever rules version put it there."""
    statement = statement_of(books, identifier, row)
    strike(books, identifier, statement)
    match_index.remove(books, identifier, statement)
