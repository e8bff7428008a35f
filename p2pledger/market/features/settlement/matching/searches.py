"""Scheduled searches for counterparts: long ones, and those of instructions from before the ordered index."""

from __future__ import annotations

from collections.abc import Callable

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.features.settlement.agreement import (
    join,
    names_defaulter,
    statement_of,
)
from p2pledger.market.features.settlement.legacy import unordered_index
from p2pledger.market.features.settlement.matching import match_index
from p2pledger.market.features.settlement.matching.match_index import Search
from p2pledger.market.features.settlement.matching.terms import MOST_COUNTERPARTS
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    Matched,
    require_instruction,
)
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.primitives.chain.versions import Gate


def schedule_reindexing(books: Books, place: BlockContext) -> None:
    """Schedule ``reindex_unmatched`` ahead of other tasks while rows of an earlier rules version are in MATCHING."""
    if place.has(Gate.ORDERED_MATCHING) and match_index.first_unindexed(books) is not None:
        schedule(books, 0, DueKind.REINDEX_UNMATCHED, bytes(32))


def reindex_unmatched(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: matches one instruction that waited at the upgrade, or moves it into the ordered index.

    If the reference is the digest of two parties, it continues their unfinished searches instead.
    """
    if any(reference):
        return _continue_search(books, place, reference)
    if (first := match_index.first_unindexed(books)) is None:
        return 1
    identifier, statement = first[0][32:], first[1]
    row = require_instruction(books, identifier)
    unordered_index.strike(books, identifier, statement)
    if not _join_waiting(
        books, place, identifier, row, lambda: match_index.take_counterpart(books, place, identifier, statement)
    ):
        match_index.add(books, identifier, statement)
    schedule_reindexing(books, place)
    return row.leg_count


def _continue_search(books: Books, place: BlockContext, parties: bytes) -> int:
    """Run one step of two parties' first unfinished search. The cost is the legs, plus an eighth of a page."""
    first = next(books.rows(Search, Search.prefix(parties)), None)
    if first is None:
        return 1
    key, search = first
    identifier, row = search.instruction, books.row(InstructionRow, search.instruction)
    rest, cost = None, 1
    if row is not None and row.is_open and row.matched is Matched.UNMATCHED and not row.conflict:
        statement, cost = statement_of(books, identifier, row), row.leg_count + MOST_COUNTERPARTS // 8
        found, rest = match_index.next_page(books, statement, search)
        if found is not None and _join_waiting(books, place, identifier, row, lambda: found[0][32:]):
            match_index.remove(books, found[0][32:], found[1])
            match_index.remove(books, identifier, statement)
            rest = None
    books.put(Search, key, rest)
    if any(books.rows(Search, Search.prefix(parties))):
        match_index.schedule_search(books, place, parties)
    return cost


def _join_waiting(
    books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, find: Callable[[], bytes | None]
) -> bool:
    """Match a waiting instruction with the counterpart that ``find`` returns, unless a rule forbids it now.

    Return whether they were matched.
    """
    mark = books.savepoint()
    try:
        require_unexpelled(books, [row.by, row.counterparty])
        if names_defaulter(books, place, identifier, row) or (found := find()) is None:
            return False
        join(books, place, identifier, row, found)
    except Refused:
        books.roll_back_to(mark)
        return False
    return True
