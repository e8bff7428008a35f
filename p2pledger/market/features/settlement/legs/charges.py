"""Tells a trade's charges from its principal legs (docs/reference/protocol/settlement.md#charges).

An instruction lists legs without labels. They are labelled once, when the last one has arrived. The *traders* are the
firms at the ends of its security legs, or the accounts if all those legs stay within one firm. A money leg is a charge

- if a trader pays it to anybody but another trader: a fee, a tax or a commission;
- if the place of trade pays it to a trader: a rebate.

A trader that receives securities and pays no other trader pays the price to the seller's agent. Only its payments to
the place of trade are charges.

In gross settlement the principal legs move first, and then the charges in their order. A charge is paid from the
*proceeds*: the money that the same account has received in the trade so far. Only the rest needs free money.

The core labels and funds the same legs (``native/market/charges.c``): keep both in sync.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.market.rule import require_asset
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import AssetKind


def principal_legs(legs: Iterable[LegRow]) -> list[LegRow]:
    return [leg for leg in legs if not leg.is_charge]


def charges_of(legs: Iterable[LegRow]) -> list[LegRow]:
    return [leg for leg in legs if leg.is_charge]


def firm_route(books: Books, leg: LegRow) -> tuple[bytes, bytes, bytes]:
    """Return the payer's firm, the payee's firm and the money, which identify a charge within its trade."""
    return holder_of(books, leg.giver), holder_of(books, leg.taker), leg.asset


def in_settlement_order(legs: Iterable[LegRow]) -> list[tuple[int, LegRow]]:
    """Return the legs with their numbers: first the principal legs, then the charges."""
    return sorted(enumerate(legs), key=lambda each: each[1].is_charge)


def legs_to_fund(legs: Iterable[LegRow]) -> dict[int, LegRow]:
    """Return the legs of one trade by number, in settlement order, with the amounts that the deliverers must have.

    A charge is reduced by the proceeds that pay it, and left out if they pay all of it.
    """
    funded, proceeds = {}, Counter[tuple[bytes, bytes]]()
    for number, leg in in_settlement_order(legs):
        covered = min(leg.amount, proceeds[leg.giver, leg.asset]) if leg.is_charge else 0
        if not covered:
            funded[number] = leg
        elif covered < leg.amount:
            funded[number] = replace(leg, amount=leg.amount - covered)
        proceeds[leg.giver, leg.asset] -= covered
        proceeds[leg.taker, leg.asset] += leg.amount
    return funded


def paid_from_proceeds(legs: Sequence[LegRow]) -> list[int]:
    """Return, for each leg of a trade, the amount that its proceeds pay."""
    funded = legs_to_fund(legs)
    return [leg.amount - (funded[number].amount if number in funded else 0) for number, leg in enumerate(legs)]


def has_split_price(books: Books, legs: Sequence[LegRow], venue: bytes) -> bool:
    """Return whether a buyer's charges, apart from the venue's, exceed the principal cash in their money.

    They may well be most of the price, paid to the seller's lender. So they must not become a mere debt.
    """
    if not (charges := charges_of(legs)):
        return False
    buyers, excess = set[bytes](), Counter[bytes]()
    for leg in principal_legs(legs):
        excess[leg.asset] -= leg.amount
        if require_asset(books, leg.asset).kind is not AssetKind.MONEY:
            buyers.add(holder_of(books, leg.taker))
    venue_firm = venue and holder_of(books, venue)
    for leg in charges:
        if holder_of(books, leg.giver) in buyers and holder_of(books, leg.taker) != venue_firm:
            excess[leg.asset] += leg.amount
    return max(excess.values()) > 0


def _is_bare_exchange(books: Books, legs: Sequence[LegRow]) -> bool:
    """Return whether two accounts exchange two unlabelled legs. Most trades do, and neither leg can be a charge."""
    if len(legs) != 2:
        return False
    one, other = legs
    for leg in legs:
        require_asset(books, leg.asset)  # A closed register must be noticed in either case.
    return one.giver == other.taker != one.taker == other.giver and not (one.is_charge or other.is_charge)


def label_charges(books: Books, legs: Sequence[LegRow], venue: bytes) -> list[LegRow]:
    """Return an instruction's legs with their labels. ``venue`` is its place of trade, or empty."""
    if _is_bare_exchange(books, legs):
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
