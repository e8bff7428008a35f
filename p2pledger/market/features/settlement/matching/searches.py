"""Matches instructions that are both waiting: after a long search, or at an affirmation."""

from __future__ import annotations

from collections.abc import Callable

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.features.settlement.lifecycle.participants import names_defaulter
from p2pledger.market.features.settlement.matching.decision import doubted_trade
from p2pledger.market.features.settlement.matching.pairing import pair
from p2pledger.market.features.settlement.matching.placing import is_being_rekeyed
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    Matched,
    Situation,
    TradeId,
    require_instruction,
)
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.match_index import Search
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.search.terms import MAX_COUNTERPARTS
from p2pledger.market.features.settlement.trade.record import TradeRecord, record_of
from p2pledger.market.features.settlement.trade.trade_keys import subject_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.reasons import Reason

type Join = Callable[[Books, BlockContext, TradeId, InstructionRow, bytes], None]
"""``pair_waiting``, or its frozen predecessor."""


def continue_searches(books: Books, block: BlockContext, parties: bytes, join: Join) -> int:
    """Run one step of two parties' first unfinished search. The cost is the legs, plus an eighth of a page."""
    first = next(books.rows(Search, Search.prefix(parties)), None)
    if first is None:
        return 1
    key, search = first
    identifier = TradeId(search.instruction)
    row = books.row(InstructionRow, identifier)
    rest, cost = None, 1
    if row is not None and row.is_open and row.matched is Matched.UNMATCHED and not row.conflict:
        statement = statement_of(books, identifier, row, with_accounts=block.has(Gate.PLACE_OF_TRADE))
        cost = row.leg_count + MAX_COUNTERPARTS // 8
        found, rest = match_index.next_page(books, statement, search)
        if found is not None and try_to_join(books, block, identifier, row, lambda: found[0][32:], join):
            match_index.remove(books, found[0][32:], found[1])
            match_index.remove(books, identifier, statement)
            rest = None
    books.put(Search, key, rest)
    if any(books.rows(Search, Search.prefix(parties))):
        match_index.schedule_search(books, block, parties)
    return cost


def try_to_join(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    find: Callable[[], bytes | None],
    join: Join,
) -> bool:
    """Match a waiting instruction with the counterpart that ``find`` returns, unless a rule forbids it now.

    Return whether they were matched.
    """
    mark = books.savepoint()
    try:
        require_unexpelled(books, [row.by, row.counterparty])
        if names_defaulter(books, block, identifier, row) or (found := find()) is None:
            return False
        join(books, block, identifier, row, found)
    except Refused:
        books.roll_back_to(mark)
        return False
    return True


def pair_waiting(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, other: bytes) -> None:
    """Match two instructions that have both been waiting."""
    records = record_of(books, identifier, row), record_of(books, other, require_instruction(books, other))
    for record in records:
        require_no_doubt(books, block, record)
    pair(books, block, *records)


def require_no_doubt(books: Books, block: BlockContext, side: TradeRecord) -> None:
    """Refuse to match a waiting side that is, or may be, a booking of a venue's trade."""
    if side.row.venue:
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, "it waits for its venue's report")
    if (key := subject_of(books, side.id, side.row) if side.row.is_side else None) is None:
        return
    if trade := doubted_trade(books, block, side, key):
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, f"it may be trade {trade.hex()[:16]}")
    if side.row.situation is Situation.BEING_REGISTERED or is_being_rekeyed(books, key):
        raise Refused(Reason.NOT_PERMITTED, "accounts are being registered; send it again")
