"""Fee legs, which a closed network shows only to their two ends and to whoever instructed them.

The ledger does not label legs. A *fee* is a cash leg to or from the venue that made the instruction, or to a party that
delivers nothing in it, from a party that also has a leg to another deliverer. So a price paid to the seller's agent is
no fee.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache, partial

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of
from p2pledger.market.reading.causes import fee_legs, is_money
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.market.instructions import (
    AddLegs,
    CorrectInstruction,
    Instruct,
    Leg,
    Origin,
    legs_digest,
    terms_digest,
)
from p2pledger.primitives.schema.forms import Operation


def hidden_legs(scope: Reader, books: Books, row: InstructionRow, legs: Sequence[LegRow]) -> set[int]:
    """Return the numbers of the legs that a reader who may see this instruction may not see."""
    if scope.may_read(row.by):
        return set()
    trade = row if row.is_principal else books.row(InstructionRow, row.pair) or row
    if trade.pair and scope.may_read(row.counterparty):  # Both halves of a pair have stated all legs.
        return set()
    venue = trade.by if trade.origin is Origin.VENUE else b""
    return _hidden(scope, books, venue, legs, is_complete=len(legs) == row.leg_count)


def visible_legs(scope: Reader, books: Books, identifier: bytes, row: InstructionRow) -> list[LegRow]:
    """Return an instruction's legs without the fees of others."""
    legs = legs_of(books, identifier)
    hidden = hidden_legs(scope, books, row, legs)
    return [leg for index, leg in enumerate(legs) if index not in hidden]


def digest_for(books: Books, identifier: bytes, row: InstructionRow, account: bytes) -> bytes:
    """Return the digest that an account may affirm without learning other parties' fees, which it leaves out.

    A hidden amount could be found by trying values against the digest of all legs.
    """
    legs, party = legs_of(books, identifier), holder_of(books, account)
    fees = _fees(books, row.by if row.origin is Origin.VENUE else b"", legs, is_complete=True)
    known = (
        Leg(leg.giver, leg.taker, leg.asset, leg.amount)
        for index, leg in enumerate(legs)
        if index not in fees or party in (holder_of(books, leg.giver), holder_of(books, leg.taker))
    )
    return legs_digest(known, terms_digest(row.trade_day, row.settle_day, row.calendar))


def reveals_fees(scope: Reader, operation: Operation) -> bool:
    """Return whether an operation holds a fee that the reader may not see."""
    if not isinstance(operation, Instruct | AddLegs | CorrectInstruction) or scope.may_read(operation.by):
        return False
    if not isinstance(operation, Instruct):
        return bool(_hidden(scope, scope.books, b"", operation.legs, is_complete=not isinstance(operation, AddLegs)))
    venue = operation.by if operation.origin is Origin.VENUE else b""
    is_complete = len(operation.legs) == operation.leg_count
    return bool(_hidden(scope, scope.books, venue, operation.legs, is_complete=is_complete))


def _hidden(scope: Reader, books: Books, venue: bytes, legs: Sequence[LegRow | Leg], *, is_complete: bool) -> set[int]:
    fees = _fees(books, venue, legs, is_complete=is_complete)
    return {at for at in fees if not scope.may_read_any((legs[at].giver, legs[at].taker), legs[at].asset)}


def _fees(books: Books, venue: bytes, legs: Sequence[LegRow | Leg], *, is_complete: bool) -> set[int]:
    """Return the numbers of the fee legs. While legs are missing, any cash leg may turn out to be a fee."""
    is_cash = partial(is_money, books)
    if not is_complete:
        return {index for index, leg in enumerate(legs) if is_cash(leg.asset)}
    return set(fee_legs(cache(partial(holder_of, books)), is_cash, venue, legs))
