"""Moves the instructions that waited before rules version 5 into the ordered index."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.rows import require_instruction
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.features.settlement.upgrades.unordered_index import strike
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
lazy from p2pledger.market.features.settlement.matching.searches import continue_searches, try_to_join


def schedule_reindexing(books: Books, block: BlockContext) -> None:
    """Schedule ``reindex_unmatched`` ahead of other tasks while rows of an earlier rules version are in MATCHING."""
    if block.has(Gate.ORDERED_MATCHING) and _first_unindexed(books) is not None:
        schedule(books, 0, DueKind.REINDEX_UNMATCHED, bytes(32))


def reindex_unmatched(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: matches one instruction that waited at the upgrade, or moves it into the ordered index.

    If the reference is the digest of two parties, it continues their unfinished searches instead.
    """
    if any(reference):
        return continue_searches(books, block, reference)
    if (first := _first_unindexed(books)) is None:
        return 1
    identifier, statement = first[0][32:], first[1]
    row = require_instruction(books, identifier)
    strike(books, identifier, statement)
    if not try_to_join(
        books, block, identifier, row, lambda: match_index.take_counterpart(books, block, identifier, statement)
    ):
        match_index.add(books, identifier, statement)
    schedule_reindexing(books, block)
    return row.leg_count


def _first_unindexed(books: Books) -> tuple[bytes, Statement] | None:
    """Return the first row that an earlier rules version wrote, if one is left."""
    first = None if books.is_empty(Statement.table) else next(books.rows(Statement), None)
    return None if first is None or first[0].startswith(match_index.MARKER) else first
