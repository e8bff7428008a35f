"""Moves the instructions that waited before rules version 5 into the ordered index."""

from __future__ import annotations

from functools import partial

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.rows import TradeId, require_instruction
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.features.settlement.upgrades.unordered_index import strike
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext
lazy from p2pledger.market.features.settlement.matching.searches import Join, try_to_join


def schedule_reindexing(books: Books, block: BlockContext) -> None:
    """Schedule ``reindex_unmatched`` ahead of other tasks while rows of an earlier rules version are in MATCHING."""
    if _first_unindexed(books) is not None:
        schedule(books, 0, DueKind.REINDEX_UNMATCHED, bytes(32))


def reindex_unmatched(books: Books, block: BlockContext, join: Join) -> int:
    """Match one instruction that waited at the upgrade, or move it into the ordered index. Return the cost."""
    if (first := _first_unindexed(books)) is None:
        return 1
    identifier, statement = TradeId(first[0][32:]), first[1]
    row = require_instruction(books, identifier)
    strike(books, identifier, statement)
    find = partial(match_index.take_counterpart, books, block, identifier, statement)
    if not try_to_join(books, block, identifier, row, find, join):
        match_index.add(books, identifier, statement)
    schedule_reindexing(books, block)
    return row.leg_count


def _first_unindexed(books: Books) -> tuple[bytes, Statement] | None:
    """Return the first row that an earlier rules version wrote, if one is left."""
    first = None if books.is_empty(Statement.table) else next(books.rows(Statement), None)
    return None if first is None or first[0].startswith(match_index.MARKER) else first
