"""Joins two matching instructions before rules version 9. ``matching/pairing.py`` has the current rule."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.lifecycle.agreement import is_seller, merge_pair
from p2pledger.market.features.settlement.lifecycle.participants import require_able_to_trade
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, TradeId, legs_of, require_instruction
from p2pledger.market.features.settlement.search.firms import (
    firms_of,
    legs_by_firm,
    require_same_limit,
    require_same_membership,
    restate,
)
from p2pledger.market.features.settlement.search.terms import sorted_numbers
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate


def join(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, other: bytes) -> None:
    """Join two matching instructions: one becomes the principal, and the other follows it."""
    other_row = require_instruction(books, other)
    legs, other_legs = legs_of(books, identifier), legs_of(books, other)
    mine_counts = is_seller(books, row, legs) and not is_seller(books, other_row, other_legs)
    if block.has(Gate.FIRMS_MATCH):
        row, other_row = _exchange_accounts(books, identifier, row, other, other_row)
        require_able_to_trade(books, block, other, other_row)
    last = row.by if row.entry.height >= other_row.entry.height else other_row.by
    if mine_counts:
        merge_pair(books, block, identifier, row, other, other_row, last)
    else:
        merge_pair(books, block, TradeId(other), other_row, identifier, row, last)


def _exchange_accounts(
    books: Books, identifier: TradeId, row: InstructionRow, other: bytes, other_row: InstructionRow
) -> tuple[InstructionRow, InstructionRow]:
    """Give each of two matching instructions the accounts that the other's firm has chosen. Return their rows."""
    if not (row.firms or other_row.firms):
        return row, other_row
    legs, other_legs = legs_of(books, identifier), legs_of(books, other)
    by_firm, their_firm = list(legs_by_firm(row, legs)), firms_of(row)[1]
    for at, other_at in zip(sorted_numbers(by_firm), sorted_numbers(legs_by_firm(other_row, other_legs)), strict=True):
        ours, theirs = legs[at], other_legs[other_at]
        deliverer = theirs.giver if by_firm[at].giver == their_firm else ours.giver
        receiver = theirs.taker if by_firm[at].taker == their_firm else ours.taker
        for named in {ours.giver, theirs.giver} - {deliverer}:
            require_same_membership(books, row.calendar, named, deliverer)
            require_same_limit(books, named, LegRow(deliverer, receiver, ours.asset, ours.amount))
        legs[at] = LegRow(deliverer, receiver, ours.asset, ours.amount)
        other_legs[other_at] = LegRow(deliverer, receiver, theirs.asset, theirs.amount)
    return restate(books, identifier, row, other_row.by, legs), restate(books, other, other_row, row.by, other_legs)
