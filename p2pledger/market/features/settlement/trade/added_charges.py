"""Charges that cannot stop their trade: they are *paid or owed*.

The payer pays as much as it can, and the rest becomes an obligation. This applies to the charges of a netted trade,
and to *added charges*. Those are stated by an instruction that joins a trade, and are not among the trade's own legs.

Added charges fall due once, when their trade ends, in proportion to the quantity that has settled. They stay in the
trade's record with their whole amounts, so that a further instruction does not add them again.

The successors of a trade take over the rest. Each allocation gets its share, as of a leg. So it does not matter whether
a charge was stated before or after the allocation, for the block or for each allocation, or in both ways. After a
novation, the side of the charge's payer gets all of the rest.

Before rules version 10, a block pays none itself, and any other trade pays them in full if it is novated, or ends after
a part.

The core pays the charges of a netted trade in the same way, if it can pay them in full (``native/market/netting.c``).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from fractions import Fraction
from functools import partial
from itertools import product
from math import floor
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders, permissions
from p2pledger.market.conditions.gridlock import usable_units
from p2pledger.market.conditions.parties import holder_of, signer_of
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.features.settlement.legs.charges import charges_of, firm_route, principal_legs
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    Settlement,
    Situation,
    TradeId,
    accounts_in,
    legs_of,
    require_instruction,
)
from p2pledger.market.features.settlement.trade.parts import Pieces, open_share
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move, validate_with_guards
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.netting import side_id

_MAX_SHARES: Final = 256
"""The most allocations among which one operation shares charges. Only allocations of allocations can exceed it."""

type _Settle = Callable[[Books, BlockContext, bytes, Iterable[LegRow]], None]
"""``pay_or_owe_charges`` or ``_owe_charges``."""


def add_charges(books: Books, block: BlockContext, identifier: TradeId, charges: Sequence[LegRow]) -> None:
    """Add charges to the principal instruction ``identifier``, and pay or owe them if they have fallen due.

    It writes the instruction's row, so the caller must read that again. The payers must have agreed.
    """
    if charges:
        added = [replace(each, is_charge=True) for each in charges]
        _add(books, block, identifier, added, pay_or_owe_charges)
        if _pieces_of(books, identifier).shares:
            _share_out(books, block, identifier)


def require_permitted_charges(
    books: Books, block: BlockContext, sender: bytes, legs: Sequence[LegRow], charges: Iterable[LegRow]
) -> None:
    """Refuse an instruction whose sender lacks the permission to instruct the money of its charges.

    As in settlement, the amount is the total of all legs in that money. The check cannot wait for settlement: added
    charges are not checked there, and a refused leg would stop a trade that binds another firm.
    """
    for money in dict.fromkeys(charge.asset for charge in charges):
        total = sum(leg.amount for leg in legs if leg.asset == money)
        permissions.require(books, block, sender, Instruct.code, asset=money, amount=total)


def collect_added_charges(books: Books, block: BlockContext, identifier: TradeId) -> None:
    """Pay or owe the due part of the added charges of a trade that has just been cancelled or replaced.

    A block shares out the rest. Novated sides have got it from ``novate``.
    """
    if charges := require_instruction(books, identifier).added_charges:
        pay_or_owe_charges(books, block, identifier, _scaled(charges, _due_share(books, block, identifier)))
        if _pieces_of(books, identifier).shares:
            _share_out(books, block, identifier)


def unsettled_charges(books: Books, identifier: bytes, charges: Iterable[LegRow]) -> list[LegRow]:
    """Return what a trade's successors take over of its added charges: the amounts that its parts have not earned."""
    settled = 1 - open_share(books, identifier)
    return [replace(each, amount=rest) for each in charges if (rest := each.amount - floor(each.amount * settled))]


def side_with_charge(books: Books, charge: LegRow, legs: Iterable[LegRow]) -> bytes:
    """Return the account whose novated side takes a charge: its payer, its payee, or an account of their firms."""
    accounts = accounts_in(principal_legs(legs))
    for same in (bytes, partial(holder_of, books)):
        for end, account in product((charge.giver, charge.taker), accounts):
            if same(end) == same(account):
                return account
    return accounts[0]


def note_replacements(books: Books, block: BlockContext, block_trade: TradeId, trades: Mapping[bytes, bytes]) -> None:
    """Record the firms' own trades that replace allocations of a block, by allocation. They take over its shares."""
    if trades:
        replacements = tuple(allocation + trade for allocation, trade in trades.items())
        books.put(Pieces, Pieces.key(block_trade), replace(_pieces_of(books, block_trade), replacements=replacements))
        if require_instruction(books, block_trade).added_charges:
            _share_out(books, block, block_trade)


def _add(books: Books, block: BlockContext, identifier: bytes, charges: Sequence[LegRow], settle: _Settle) -> None:
    """Append charges to a trade, and ``settle`` their due part. If it was novated, pass the rest to its sides."""
    row = require_instruction(books, identifier)
    books.put(InstructionRow, identifier, replace(row, added_charges=(*row.added_charges, *charges)))
    settle(books, block, identifier, _scaled(charges, _due_share(books, block, identifier)))
    if row.situation is not Situation.NOVATED or not block.has(Gate.DEFINED_PRICE):
        return
    for charge in unsettled_charges(books, identifier, charges):
        side = side_id(identifier, side_with_charge(books, charge, legs_of(books, identifier)))
        if books.row(InstructionRow, side):
            _add(books, block, side, [charge], settle)
        else:  # It has retired.
            settle(books, block, identifier, [charge])


def _pieces_of(books: Books, identifier: bytes) -> Pieces:
    return books.row(Pieces, Pieces.key(identifier)) or Pieces()


def _due_share(books: Books, block: BlockContext, identifier: bytes) -> Fraction:
    """Return the share of its added charges that a trade has to pay itself by now."""
    row, pieces = require_instruction(books, identifier), _pieces_of(books, identifier)
    if row.is_open:
        return Fraction(0)
    is_undivided_block = row.situation is Situation.ALLOCATED and not pieces.shares  # From before rules version 9.
    if row.settlement is Settlement.SETTLED or is_undivided_block:
        return Fraction(1)
    if block.has(Gate.DEFINED_PRICE):
        return 1 - open_share(books, identifier)
    return Fraction(not pieces.shares and (row.is_replaced or pieces.parts > 0))


def _scaled(charges: Iterable[LegRow], share: Fraction) -> list[LegRow]:
    """Return a share of each charge, rounded down, unless that is nothing."""
    return [replace(each, amount=amount) for each in charges if (amount := floor(each.amount * share))]


def _share_out(books: Books, block: BlockContext, block_trade: TradeId) -> None:
    """Add to each allocation of a block what it lacks of its share of the block's charges.

    The shares that are due already become obligations, since there may be many, and their collection is paced.
    """
    blocks, room = [block_trade], _MAX_SHARES - len(_pieces_of(books, block_trade).shares)
    for each in blocks:
        for trade, shares in _shares_of(books, block, each):
            if books.row(InstructionRow, trade) is None or not (lacking := _lacking(books, trade, shares)):
                continue
            _add(books, block, trade, lacking, _owe_charges)
            if 0 < (count := len(_pieces_of(books, trade).shares)) <= room:
                blocks.append(TradeId(trade))
                room -= count
            elif count:
                _owe_charges(books, block, trade, _to_share(books, block, trade, lacking))


def _to_share(books: Books, block: BlockContext, block_trade: bytes, added: Sequence[LegRow]) -> Sequence[LegRow]:
    """Return the part of a block's added charges that falls to its allocations."""
    return unsettled_charges(books, block_trade, added) if block.has(Gate.DEFINED_PRICE) else added


def _shares_of(books: Books, block: BlockContext, block_trade: bytes) -> Iterator[tuple[bytes, list[LegRow]]]:
    """Yield each allocation, or the trade that replaces it, with its share of all charges of its block.

    The shares are rounded as those of legs are (``parts.py``).
    """
    pieces = _pieces_of(books, block_trade)
    own = charges_of(legs_of(books, block_trade))
    rest = [*own, *_to_share(books, block, block_trade, require_instruction(books, block_trade).added_charges)]
    quantity = sum(each.quantity for each in pieces.shares)
    replacements = {each[:32]: each[32:] for each in pieces.replacements}
    for number, allocation in enumerate(pieces.shares, pieces.parts + 1):
        # An account with other keys has signed for the block's legs, but not for what is added to them.
        has_same_keys, shares = signer_of(books, allocation.account) == signer_of(books, pieces.allocated_by), []
        for at, charge in enumerate(rest):
            heirs = {pieces.allocated_by: allocation.account} if has_same_keys or at < len(own) else {}
            share = charge.amount * allocation.quantity // quantity
            rest[at] = replace(charge, amount=charge.amount - share)
            payer, payee = (heirs.get(end, end) for end in (charge.giver, charge.taker))
            shares.append(replace(charge, giver=payer, taker=payee, amount=share))
        quantity -= allocation.quantity
        piece = part_id(block_trade, number)
        yield replacements.get(piece, piece), shares


def _lacking(books: Books, trade: bytes, charges: Iterable[LegRow]) -> list[LegRow]:
    """Return the part of these charges that a trade does not have in its legs, its parts or its added charges."""
    parts = (part_id(trade, number + 1) for number in range(_pieces_of(books, trade).parts))
    own = charges_of(leg for each in (trade, *parts) for leg in legs_of(books, each))
    present, lacking = Counter[tuple[bytes, bytes, bytes]](), []
    for charge in (*own, *require_instruction(books, trade).added_charges):
        present[firm_route(books, charge)] += charge.amount
    for charge in charges:
        route = firm_route(books, charge)
        found = min(present[route], charge.amount)
        present[route] -= found
        if found < charge.amount and charge.giver != charge.taker:
            lacking.append(replace(charge, amount=charge.amount - found))
    return lacking


def pay_or_owe_charges(books: Books, block: BlockContext, identifier: bytes, charges: Iterable[LegRow]) -> None:
    """Pay a trade's charges in order, as far as their payers' free units and the guards allow, and owe the rest."""
    for charge in charges:
        owe_charge(books, block, identifier, charge, charge.amount - _pay_charge(books, block, identifier, charge))


def _owe_charges(books: Books, block: BlockContext, identifier: bytes, charges: Iterable[LegRow]) -> None:
    for charge in charges:
        owe_charge(books, block, identifier, charge, charge.amount)


def owe_charge(books: Books, block: BlockContext, identifier: bytes, charge: LegRow, amount: int) -> None:
    """Record the unpaid part of a trade's charge as an obligation."""
    owe(books, block, charge.giver, charge.taker, charge.asset, amount, DebtCause.CHARGE, identifier)


def _pay_charge(books: Books, block: BlockContext, identifier: bytes, charge: LegRow) -> int:
    """Pay as much of a charge as possible, and return that amount.

    The money passes through the bucket SETTLING under the trade's identifier, so that statements can name the trade.
    """
    payer, payee, money = charge.giver, charge.taker, charge.asset
    amount = min(charge.amount, usable_units(books, block, payer, money))
    if not amount or payer == payee:
        return 0
    spot, mark = Spot(Bucket.SETTLING, identifier), books.savepoint()
    payment = Movement(money, payer, spot, payee, FREE_SPOT, amount, Cause.OWNER, 0)
    try:
        move(books, block, Movement(money, payer, FREE_SPOT, payer, spot, amount, Cause.OWNER, 0))
        validate_with_guards(books, block, payment, payee)
        holders.promise(books, money, payee, amount)
        move(books, block, replace(payment, cause=Cause.SETTLEMENT))
    except Refused:
        books.roll_back_to(mark)
        return 0
    return amount
