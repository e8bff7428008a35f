"""Charges that cannot stop their trade: they are *paid or owed*.

The payer pays as much as it can, and the rest becomes an obligation. This applies to the charges of a netted trade,
and to *added charges*. Those are stated by an instruction that joins a trade, and are not among the trade's own legs.

Added charges fall due once: when the trade settles, is replaced by allocations or by novation, or ends after a part
has settled. They stay in the trade's record afterwards, so that a further instruction does not add them again.
The accounts of a block's allocations share them as they share its legs, so the order of arrival does not decide who
pays.

The core pays the charges of a netted trade in the same way, if it can pay them in full (``native/market/netting.c``).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.gridlock import usable_units
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.features.settlement.fails.parts import Pieces
from p2pledger.market.features.settlement.rows import (
    REPLACED,
    InstructionRow,
    LegRow,
    Settlement,
    require_instruction,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, Bucket, Spot
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import ask_guards, move
from p2pledger.primitives.frozen_records import replace


def add_charges(books: Books, place: BlockContext, identifier: bytes, charges: Sequence[LegRow]) -> None:
    """Add charges to the principal instruction ``identifier``, and pay or owe them if they have fallen due.

    It writes the instruction's row, so the caller must read that again. The payers must have agreed.
    """
    if not charges:
        return
    row, added = require_instruction(books, identifier), [replace(each, is_charge=True) for each in charges]
    books.put(InstructionRow, identifier, replace(row, added_charges=(*row.added_charges, *added)))
    if _have_fallen_due(books, identifier, row):
        _collect(books, place, identifier, added)


def collect_added_charges(books: Books, place: BlockContext, identifier: bytes) -> None:
    """Pay or owe the added charges of a trade that has just been cancelled or replaced, unless nothing came of it."""
    row = require_instruction(books, identifier)
    if row.added_charges and _have_fallen_due(books, identifier, row):
        _collect(books, place, identifier, row.added_charges)


def _have_fallen_due(books: Books, identifier: bytes, row: InstructionRow) -> bool:
    if row.is_open:
        return False
    has_pieces = books.row(Pieces, Pieces.key(identifier)) is not None
    return row.settlement is Settlement.SETTLED or row.rule in REPLACED or has_pieces


def _collect(books: Books, place: BlockContext, identifier: bytes, charges: Sequence[LegRow]) -> None:
    pieces = books.row(Pieces, Pieces.key(identifier)) or Pieces()
    for charge in charges:
        if pieces.allocated_by in (charge.giver, charge.taker):
            # There may be many shares. As obligations, they are collected by paced tasks, from this block on.
            for share in _shares_of(charge, pieces):
                owe_charge(books, place, identifier, share, share.amount)
        else:
            pay_or_owe_charges(books, place, identifier, [charge])


def _shares_of(charge: LegRow, block: Pieces) -> Iterator[LegRow]:
    """Yield each allocation's share of a charge, rounded as that of a leg (``fails/parts.py``)."""
    amount, quantity = charge.amount, sum(each.quantity for each in block.shares)
    for each in block.shares:
        share = amount * each.quantity // quantity
        amount, quantity = amount - share, quantity - each.quantity
        payer, payee = (each.account if end == block.allocated_by else end for end in (charge.giver, charge.taker))
        yield replace(charge, giver=payer, taker=payee, amount=share)


def pay_or_owe_charges(books: Books, place: BlockContext, identifier: bytes, charges: Iterable[LegRow]) -> None:
    """Pay a trade's charges in order, as far as their payers' free units and the guards allow, and owe the rest."""
    for charge in charges:
        owe_charge(books, place, identifier, charge, charge.amount - _pay_charge(books, place, identifier, charge))


def owe_charge(books: Books, place: BlockContext, identifier: bytes, charge: LegRow, amount: int) -> None:
    """Record the unpaid part of a trade's charge as an obligation."""
    owe(books, place, charge.giver, charge.taker, charge.asset, amount, DebtCause.CHARGE, identifier)


def _pay_charge(books: Books, place: BlockContext, identifier: bytes, charge: LegRow) -> int:
    """Pay as much of a charge as possible, and return that amount.

    The money passes through the bucket SETTLING under the trade's identifier, so that statements can name the trade.
    """
    payer, payee, money = charge.giver, charge.taker, charge.asset
    amount = min(charge.amount, usable_units(books, place, payer, money))
    if not amount or payer == payee:
        return 0
    spot, mark = Spot(Bucket.SETTLING, identifier), books.savepoint()
    payment = Movement(money, payer, spot, payee, FREE_SPOT, amount, Cause.OWNER, 0)
    try:
        move(books, place, Movement(money, payer, FREE_SPOT, payer, spot, amount, Cause.OWNER, 0))
        ask_guards(books, place, payment, payee)
        holders.promise(books, money, payee, amount)
        move(books, place, replace(payment, cause=Cause.SETTLEMENT))
    except Refused:
        books.roll_back_to(mark)
        return 0
    return amount
