"""Fee legs, which a closed network shows only to their two ends and to whoever stated them.

A *fee* is a leg that is labelled as a charge (``labels.py``), or a cash leg to or from a venue that has made the
instruction or is no trader in it. That covers the two prices of a venue that deals, also in the firms' sides. A price
paid to the seller's agent is no fee.

An instruction from before rules version 10 may lack labels. There a leg that looks like a charge is a fee too: cash
for a party that delivers nothing, from a party that also has a leg to another deliverer.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache, partial

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import has_role, holder_of
from p2pledger.market.features.settlement.legs.charges import charge_key, charges_of
from p2pledger.market.features.settlement.legs.inferred_labels import infer_labels
from p2pledger.market.features.settlement.legs.labels import default_labelling, with_labels
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, TradeId, has_defined_price, legs_of
from p2pledger.market.reading.causes import fee_legs, is_money
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import (
    AddLegs,
    CorrectInstruction,
    Instruct,
    Leg,
    Origin,
    legs_digest,
    terms_digest,
)
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.schema.schemas import Operation


def hidden_legs(scope: Reader, books: Books, row: InstructionRow, legs: Sequence[LegRow]) -> set[int]:
    """Return the numbers of the legs that a reader who may see this instruction may not see."""
    if scope.may_read(row.by):
        return set()
    trade = _trade_of(books, row)
    if (
        trade.pair and row.counterparty and scope.may_read(row.counterparty)
    ):  # Both halves of a pair have stated all principal legs.
        fees = {at for at, leg in enumerate(legs) if leg.is_charge}
    else:
        is_complete, is_labelled = len(legs) == row.leg_count, has_defined_price(books, row)
        fees = _fees(books, trade.place_of_trade, legs, is_complete=is_complete, is_labelled=is_labelled)
    return {at for at in fees if not _may_see(scope, books, row, legs[at])}


def visible_legs(scope: Reader, books: Books, identifier: bytes, row: InstructionRow) -> list[LegRow]:
    """Return an instruction's legs without the fees of others."""
    legs = legs_of(books, identifier)
    hidden = hidden_legs(scope, books, row, legs)
    return [leg for index, leg in enumerate(legs) if index not in hidden]


def visible_added_charges(scope: Reader, books: Books, identifier: bytes, row: InstructionRow) -> list[LegRow]:
    """Return the added charges of a principal instruction that the reader pays, receives or has stated."""
    return [each for each in row.added_charges if _may_see(scope, books, row, each, identifier)]


def _trade_of(books: Books, row: InstructionRow) -> InstructionRow:
    return row if row.is_principal else books.row(InstructionRow, row.pair) or row


def _may_see(scope: Reader, books: Books, row: InstructionRow, fee: LegRow, principal: bytes = b"") -> bool:
    """Return whether the reader may read an end of a fee, or has stated this charge in an instruction of the trade."""
    if scope.may_read_any((fee.giver, fee.taker), fee.asset):
        return True
    if not fee.is_charge:
        return False
    stated = charge_key(books, fee)
    for key in (principal if row.is_principal else row.pair, *_trade_of(books, row).followers):
        side = books.row(InstructionRow, key) if key else None
        if side and scope.may_read(side.by) and any(charge_key(books, x) == stated for x in legs_of(books, key)):
            return True
    return False


def digest_for(books: Books, identifier: bytes, row: InstructionRow, account: bytes) -> bytes:
    """Return the digest that an account may affirm without learning other parties' fees, which it leaves out.

    A hidden amount could be found by trying values against the digest of all legs.
    """
    return _digest_without_fees(books, row, legs_of(books, identifier), account)


def is_digest_for(books: Books, identifier: TradeId, row: InstructionRow, account: bytes, digest: bytes) -> bool:
    """Return whether a digest is that of ``digest_for``, or was before the legs had labels."""
    legs = legs_of(books, identifier)
    if digest == _digest_without_fees(books, row, legs, account):
        return True
    if has_defined_price(books, row):
        return False
    unlabelled = [replace(leg, is_charge=False) for leg in legs]
    return bool(charges_of(legs)) and digest == _digest_without_fees(books, row, unlabelled, account)


def _digest_without_fees(books: Books, row: InstructionRow, legs: Sequence[LegRow], account: bytes) -> bytes:
    party = holder_of(books, account)
    venue = row.by if row.origin is Origin.VENUE else b""
    fees = _fees(books, venue, legs, is_complete=True, is_labelled=has_defined_price(books, row))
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
    books, legs = scope.books, [LegRow(x.giver, x.taker, x.asset, x.amount) for x in operation.legs]
    venue, is_complete = b"", isinstance(operation, CorrectInstruction)
    if isinstance(operation, Instruct):
        venue = operation.by if operation.origin is Origin.VENUE else b""
        is_complete = len(legs) == operation.leg_count
    is_labelled = False
    if not isinstance(operation, AddLegs) and all(books.asset(leg.asset) for leg in legs):
        if is_labelled := len(operation.labels) == len(legs):
            legs = with_labels(legs, operation.labels)
        else:
            legs = default_labelling(books, legs) or infer_labels(books, legs, venue or operation.venue)
    fees = (legs[at] for at in _fees(books, venue, legs, is_complete=is_complete, is_labelled=is_labelled))
    return not all(scope.may_read_any((fee.giver, fee.taker), fee.asset) for fee in fees)


def _fees(books: Books, venue: bytes, legs: Sequence[LegRow], *, is_complete: bool, is_labelled: bool) -> set[int]:
    """Return the numbers of the fee legs. While legs are missing, any cash leg may turn out to be a fee."""
    is_cash, firm = partial(is_money, books), cache(partial(holder_of, books))
    payments = {index: leg for index, leg in enumerate(legs) if is_cash(leg.asset)}
    if not is_complete:
        return set(payments)
    charges = {index for index, leg in enumerate(legs) if leg.is_charge}
    if not is_labelled:
        return charges.union(fee_legs(firm, is_cash, venue, legs))
    traders = {firm(end) for at, leg in enumerate(legs) if at not in payments for end in (leg.giver, leg.taker)}

    def is_venue(account: bytes) -> bool:
        if venue and firm(account) == firm(venue):
            return True
        # A side can state its price with a venue that deals, and name no place of trade.
        return bool(traders) and firm(account) not in traders and has_role(books, account, Role.VENUE)

    return charges | {at for at, leg in payments.items() if is_venue(leg.giver) or is_venue(leg.taker)}
