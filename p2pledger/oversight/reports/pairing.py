"""Pairs deliveries of securities with their payments, for the feed of trades and for the exported tables."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from functools import cache, lru_cache, partial
from typing import Any, Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import customer_of, holder_of
from p2pledger.market.features.offerings.rows import OfferingRow
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.restrictions.reports import PRIVATE_SALE
from p2pledger.market.features.restrictions.rows import SaleRow
from p2pledger.market.features.settlement.fees import hidden_legs
from p2pledger.market.features.settlement.rows import (
    LegRow,
    require_instruction,
)
from p2pledger.market.index.past import Past
from p2pledger.market.reading.readers import Reader
from p2pledger.market.rule import require_asset
from p2pledger.oversight.reports.blocks import block_at
from p2pledger.oversight.reports.successors import agreed_legs
from p2pledger.primitives.chain.transactions import SignedTransaction, Transfer
from p2pledger.primitives.decimals import exactly
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.board import AcceptQuote, SendQuote
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.executions import BookLabel, ExecutionEntry

_PRICE_DECIMALS: Final = 8
_MAX_CACHED: Final = 65_536
_SALE_CAUSES: Final = BusinessCause.TRADE_SALE, BusinessCause.TRADE_PURCHASE
"""The business causes that mark a sale.

Only under these is a movement's detail trusted. Under others a user may have chosen it, as with a program's name.
"""


class Deal(NamedTuple):
    """The securities that one party delivers to another, and the payments for them. Neither list is empty."""

    way: str
    deliveries: list[LegRow]
    payments: list[LegRow]


class Pairing:
    """Pairs the deliveries of securities in a trade with their payments, party by party, as of the state ``books``."""

    def __init__(self, books: Books, scope: Reader) -> None:
        self._books, self._scope = books, scope
        self.asset = cache(partial(require_asset, books))
        self._holder = lru_cache(_MAX_CACHED)(partial(holder_of, books))

    def of_instruction(self, books: Books, key: bytes) -> Iterator[Deal]:
        """Yield the deals of an instruction as agreed, without hidden fees. ``books`` is a state that has it."""
        row, legs = require_instruction(books, key), agreed_legs(books, key)
        hidden = hidden_legs(self._scope, self._books, replace(row, leg_count=len(legs)), legs)
        return self._deals("instruction", [leg for at, leg in enumerate(legs) if at not in hidden])

    def of_transactions(self, past: Past, height: int) -> Iterator[tuple[bytes, list[Deal]]]:
        """Yield the identifier and the deals of each transaction that trades by transfers or takes an offer."""
        ids, codes, _ = past.index.receipts(height)
        if not ids:
            return
        _, batches = block_at(past, height)
        before, placed = Books(past.index.at(height - 1)), dict[bytes, PlaceOffer]()
        for index, data in enumerate(batch.transaction(at) for batch in batches for at in range(batch.count)):
            if any(codes[4 * index : 4 * index + 2]):
                continue
            signed = SignedTransaction.decode(data, limit_bytes=len(data), known_id=ids[32 * index : 32 * index + 32])
            transfers, found = list[LegRow](), list[Deal]()
            for each in signed.transaction.operations:
                if isinstance(each, Transfer):
                    transfers.append(LegRow(each.source, each.target, each.asset, each.amount))
                elif isinstance(each, PlaceOffer):
                    placed[each.id] = each
                elif isinstance(each, SendQuote):
                    placed[each.id] = each.offer(self.asset(each.security).decimals, self.asset(each.money).decimals)
                elif isinstance(each, TakeOffer | AcceptQuote):
                    offer = placed.get(each.offer) or before.row(OfferRow, each.offer)
                    assert offer is not None, "an offer was taken that was never placed"
                    lots = each.lots if isinstance(each, TakeOffer) else each.lots_of(offer)
                    given = LegRow(offer.by, each.by, offer.gives, offer.gives_amount * lots)
                    taken = LegRow(each.by, offer.by, offer.takes, offer.takes_amount * lots)
                    found += self._deals("offer", (given, taken))
            if found := [*found, *self._deals("transfer", transfers)]:
                yield signed.id, found

    def of_sales(self, past: Past, height: int) -> Iterator[tuple[bytes, list[Deal]]]:
        """Yield the identifier and the deals of each private sale or offering that has delivered in a block."""
        if not has_sales(past, height):
            return
        legs: defaultdict[tuple[bytes, str], list[LegRow]] = defaultdict(list)
        for _, account, own in past.index.entries_between(height, height, explained=True):
            entries: Iterable[Any] = own
            movements = (each for each in entries if not each[1])
            for _, _, asset, amount, deliverer, _, _, receiver, *_, cause, _, detail, subject, _ in movements:
                way = (
                    "allotment"
                    if cause == BusinessCause.ALLOTMENT
                    else "sale"
                    if (cause in _SALE_CAUSES and detail == PRIVATE_SALE)
                    else ""
                )
                if way and account == deliverer:
                    legs[subject, way].append(LegRow(deliverer, receiver, asset, amount))
        for subject, way in sorted(legs):
            if found := list(self._deals(way, legs[subject, way])):
                yield subject, found

    def _deals(self, way: str, legs: Sequence[LegRow]) -> Iterator[Deal]:
        sides: defaultdict[tuple[bytes, bytes], Deal] = defaultdict(lambda: Deal(way, [], []))
        for leg in legs:
            deliverer, receiver = self._holder(leg.giver), self._holder(leg.taker)
            if deliverer == receiver:  # A broker's customers trade with it, and with each other.
                deliverer, receiver = (
                    x if customer_of(self._books, x) else self._holder(x) for x in (leg.giver, leg.taker)
                )
            if deliverer == receiver:
                continue
            if self.asset(leg.asset).kind is AssetKind.SECURITY:
                sides[deliverer, receiver].deliveries.append(leg)
            else:
                sides[receiver, deliverer].payments.append(leg)
        return (deal for deal in sides.values() if deal.deliveries and deal.payments)


def has_sales(past: Past, height: int) -> bool:
    """Return whether a private sale or an offering has changed in a block."""
    kinds = SaleRow, OfferingRow
    return any(any(past.index.rows_between(kind.table, height, height, kind.prefix())) for kind in kinds)


def legs_of_sale(sale: ExecutionEntry, book: BookLabel) -> tuple[LegRow, LegRow]:
    """Return the delivery and the payment of a trade in an order book, from the seller's fill."""
    return (
        LegRow(sale.account, sale.counterparty, book.security, sale.fill_quantity),
        LegRow(sale.counterparty, sale.account, book.money, sale.fill_value),
    )


def total_by_asset(legs: Sequence[LegRow]) -> list[LegRow]:
    """Return the first leg of each asset, with the amount of all its legs."""
    totals: dict[bytes, LegRow] = {}
    for leg in legs:
        earlier = totals.get(leg.asset)
        totals[leg.asset] = leg if earlier is None else replace(earlier, amount=earlier.amount + leg.amount)
    return list(totals.values())


@exactly
def price_of(value: Decimal, quantity: Decimal) -> Decimal:
    """Return the price of one unit, rounded to 8 decimals."""
    price = value / quantity
    rounded = Decimal(f"{price:.{_PRICE_DECIMALS}f}")
    return price if price == rounded else rounded
