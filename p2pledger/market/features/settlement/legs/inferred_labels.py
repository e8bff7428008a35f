"""The labels of instructions that have entered before rules version 10, and may still be open.

Version 9 inferred the charges from the parties. A money leg was a charge

- if a trader paid it to anybody but another trader;
- if the place of trade paid it to a trader.

A buyer that paid no other trader was taken to pay the seller's agent. Only its payments to the place of trade were
charges.

The core infers the same labels (``native/market/charges.c``): keep both in sync.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.legs.charges import charges_of, principal_legs
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, has_defined_price, require_instruction
from p2pledger.market.rule import require_asset
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import AssetKind


def is_bare_exchange(books: Books, legs: Sequence[LegRow]) -> bool:
    """Return whether two accounts exchange two unlabelled legs. Most trades do, and neither leg can be a charge."""
    if len(legs) != 2:
        return False
    one, other = legs
    for leg in legs:
        require_asset(books, leg.asset)  # A closed register must be noticed in either case.
    return one.giver == other.taker != one.taker == other.giver and not (one.is_charge or other.is_charge)


def infer_labels(books: Books, legs: Sequence[LegRow], venue: bytes) -> list[LegRow]:
    """Return an instruction's legs with the labels of rules version 9. ``venue`` is its place of trade, or empty."""
    if is_bare_exchange(books, legs):
        return list(legs)
    is_cash = [require_asset(books, leg.asset).kind is AssetKind.MONEY for leg in legs]
    ends = [(holder_of(books, leg.giver), holder_of(books, leg.taker)) for leg in legs]
    venue_firm = venue and holder_of(books, venue)
    if len({firm for pair, cash in zip(ends, is_cash, strict=True) if not cash for firm in pair}) == 1:
        ends, venue_firm = [(leg.giver, leg.taker) for leg in legs], venue
    deliveries = [pair for pair, cash in zip(ends, is_cash, strict=True) if not cash]
    traders = {end for pair in deliveries for end in pair}
    paying = {payer for payer, payee in ends if payee in traders and payee != payer}
    paying_an_agent = {receiver for _, receiver in deliveries} - paying

    def is_charge(payer: bytes, payee: bytes) -> bool:
        if payer not in traders:
            return payer == venue_firm and payee in traders
        if payee in traders:
            return payee == payer
        return payer not in paying_an_agent or payee == venue_firm

    labels = (cash and is_charge(*pair) for pair, cash in zip(ends, is_cash, strict=True))
    return [replace(leg, is_charge=label) for leg, label in zip(legs, labels, strict=True)]


def has_split_price(books: Books, row: InstructionRow, legs: Sequence[LegRow]) -> bool:
    """Return whether a buyer's charges, apart from the venue's, exceed the principal cash in their money.

    They may well be most of the price, paid to the seller's lender. So they must not become a mere debt. From rules
    version 10 on, such legs are refused unless they are marked, so this concerns only trades with an earlier half.
    """
    if not (charges := charges_of(legs)):
        return False
    halves = (row, require_instruction(books, row.pair)) if row.pair else (row,)
    if all(has_defined_price(books, half) for half in halves):
        return False
    buyers, excess = set[bytes](), Counter[bytes]()
    for leg in principal_legs(legs):
        excess[leg.asset] -= leg.amount
        if require_asset(books, leg.asset).kind is not AssetKind.MONEY:
            buyers.add(holder_of(books, leg.taker))
    venue_firm = row.place_of_trade and holder_of(books, row.place_of_trade)
    for leg in charges:
        if holder_of(books, leg.giver) in buyers and holder_of(books, leg.taker) != venue_firm:
            excess[leg.asset] += leg.amount
    return max(excess.values()) > 0
