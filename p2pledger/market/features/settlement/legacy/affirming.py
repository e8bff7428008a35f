"""A counterparty's affirmation before rules version 9. ``matching/bare_affirmation.py`` has the current rule."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.legacy.former_keys import list_from_former_keys
from p2pledger.market.features.settlement.legacy.joining import join
from p2pledger.market.features.settlement.lifecycle.agreement import match_instruction
from p2pledger.market.features.settlement.lifecycle.waiting import stop_waiting
from p2pledger.market.features.settlement.matching.bare_affirmation import (
    require_affirmable,
    require_same_trade,
    require_unbooked,
    supersede,
)
from p2pledger.market.features.settlement.matching.near_matches import differing_fields, find_own_side, record_affirmed
from p2pledger.market.features.settlement.rows import InstructionRow, TradeId
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.trade.trade_keys import key_of
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate


def match_affirmed(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, is_separate: bool
) -> None:
    """Match an instruction that its counterparty has affirmed, with the counterparty's own side if that waits."""
    if block.has(Gate.FIRMS_MATCH):
        require_affirmable(books, identifier, row)
        if row.is_side and not is_separate and (key := key_of(books, identifier, row)):
            list_from_former_keys(books, block, key)
            require_unbooked(books, block, key, identifier, row)
    stop_waiting(books, identifier, row)
    if block.has(Gate.TRADES_SETTLE_ONCE):
        statement = statement_of(books, identifier, row)
        own = None if is_separate else find_own_side(books, block, identifier, row, statement)
        differing = set(differing_fields(statement, own[1])) if own else set()
        if own and block.has(Gate.FIRMS_MATCH):
            require_same_trade(books, identifier, row, own[0], differing)
        if own and differing - {"reference"}:
            row = supersede(books, block, identifier, row, own[0])
        elif own:
            match_index.remove(books, *own)
            join(books, block, identifier, row, own[0])
            return
        record_affirmed(books, identifier, row, statement)
    match_instruction(books, block, identifier, row, row.counterparty)
