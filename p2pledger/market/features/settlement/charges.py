"""Tells a trade's charges from its principal legs (docs/reference/protocol/trade-record.md).

An instruction lists legs without labels. They are labelled once, when the last one has arrived. The *traders* are the
firms at the ends of its security legs, or the accounts if all those legs stay within one firm. A money leg is a charge

- if a trader pays it to anybody but another trader: a fee, a tax or a commission;
- if the place of trade pays it to a trader: a rebate.

A trader that receives securities and pays no other trader pays the price to the seller's agent. Only its payments to
the place of trade are charges.

The core labels the same legs (``native/market/charges.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import require_asset
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import AssetKind


def principal_legs(legs: Iterable[LegRow]) -> list[LegRow]:
    return [leg for leg in legs if not leg.is_charge]


def charges_of(legs: Iterable[LegRow]) -> list[LegRow]:
    return [leg for leg in legs if leg.is_charge]


def label_charges(books: Books, legs: Sequence[LegRow], venue: bytes) -> list[LegRow]:
    """Return an instruction's legs with their labels. ``venue`` is its place of trade, or empty."""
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
