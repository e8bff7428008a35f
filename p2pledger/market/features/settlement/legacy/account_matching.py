"""Matching by account, before rules version 8. ``matching/placing.py`` has the current rule."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.legacy import unordered_index
from p2pledger.market.features.settlement.legacy.joining import join
from p2pledger.market.features.settlement.lifecycle.waiting import wait_for_counterpart
from p2pledger.market.features.settlement.rows import InstructionRow, TradeId
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.upgrades.unordered_index import nearest
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate


def match_by_account(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """Match a new instruction with its counterpart, or let it wait for one."""
    statement = statement_of(books, identifier, row)
    is_ordered = block.has(Gate.ORDERED_MATCHING)
    if is_ordered:
        found = match_index.take_counterpart(books, block, identifier, statement)
    elif (found := unordered_index.find(books, statement)) is not None:
        unordered_index.strike_counterpart(books, found, statement)
    if found is not None:
        join(books, block, identifier, row, found)
        return
    (match_index.add if is_ordered else unordered_index.wait)(books, identifier, statement)
    if is_ordered:
        neighbour = match_index.nearest(books, statement, ends_at_large=block.has(Gate.SIMPLE_DEALINGS))
    else:
        neighbour = nearest(books, statement)
    wait_for_counterpart(books, block, identifier, row, neighbour)
