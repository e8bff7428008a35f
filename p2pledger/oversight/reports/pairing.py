"""Pairs deliveries of securities with their payments, for the feed of trades and for the exported tables."""

from __future__ import annotations

import struct
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from decimal import Decimal
from functools import cache, lru_cache, partial
from typing import Any, Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import customer_of, holder_of, same_party
from p2pledger.market.features.offerings.rows import OfferingRow
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.restrictions.reports import PRIVATE_SALE
from p2pledger.market.features.restrictions.rows import SaleRow
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.legs.fees import hidden_legs
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    price_height,
    require_instruction,
)
from p2pledger.market.features.settlement.views.firm_legs import price_legs
from p2pledger.market.features.settlement.views.successors import agreed_legs
from p2pledger.market.index.past import Past
from p2pledger.market.reading.readers import Reader
from p2pledger.market.rule import require_asset
from p2pledger.oversight.reports.blocks import block_at
from p2pledger.primitives.chain.transactions import SignedTransaction, Transfer, decode_scanned
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.board import AcceptQuote, SendQuote
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.executions import BookLabel, ExecutionEntry

_PRICE_STEP: Final = Decimal("1E-8")
_SECURITY: Final = AssetKind.SECURITY
_SUCCESS: Final = bytes(2)
_TRADING: Final = {Transfer.code: 1, PlaceOffer.code: 2, SendQuote.code: 2, TakeOffer.code: 2, AcceptQuote.code: 2}
_WEIGHTS: Final = b"".join(struct.pack(">II", _TRADING.get(code, 0), 0) for code in range(256))
"""A table of costs with which the core finds the transactions that may trade: they weigh more than 1."""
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

    def __init__(
        self,
        books: Books,
        scope: Reader,
        holder: Callable[[bytes], bytes] | None = None,
        fetch: Callable[[Iterable[bytes]], None] = lambda accounts: None,
        priced_from: int | None = None,
        party: bytes = b"",
    ) -> None:
        """A caller that knows accounts' holders in bulk gives ``holder``. ``fetch`` tells it which will be needed.

        One that reads many blocks gives the ``price_height`` as ``priced_from``. If a third party passes on
        another amount than it gets, a deal has the price of ``party`` if that sells, and otherwise the buyer's.
        """
        self._party = party
        self._priced_from = price_height(books) if priced_from is None else priced_from
        self._books, self._scope, self._fetch = books, scope, fetch
        self.asset = cache(partial(require_asset, books))
        self._holder = holder or lru_cache(_MAX_CACHED)(partial(holder_of, books))

    def of_instruction(self, books: Books, key: bytes) -> list[Deal]:
        """Return the deals of an instruction as agreed, without hidden fees. ``books`` is a state that has it."""
        return self.of_legs(require_instruction(books, key), agreed_legs(books, key))

    def of_legs(self, row: InstructionRow, legs: Sequence[LegRow]) -> list[Deal]:
        """Like ``of_instruction``, for a caller that has the instruction's row and its agreed legs."""
        if not self._scope.reads_all:
            hidden = hidden_legs(self._scope, self._books, replace(row, leg_count=len(legs)), legs)
            legs = [leg for at, leg in enumerate(legs) if at not in hidden]
        if not 0 < self._priced_from <= row.entry.height:  # Stored exports have these rows of earlier trades.
            return self._deals("instruction", legs)
        principal = principal_legs(legs)
        if len(principal) > 2:
            return self._with_paying_agent(principal) or self._deals("instruction", principal)
        return self._deals("instruction", principal) or self._with_paying_agent(principal)

    def _with_paying_agent(self, legs: Sequence[LegRow]) -> list[Deal]:
        """Pair one account's deliveries to another with their whole price, whoever pays or receives it."""
        deliveries = [leg for leg in legs if self.asset(leg.asset).kind is _SECURITY]
        if len(deliveries) == len(legs) or len(ends := {(leg.giver, leg.taker) for leg in deliveries}) != 1:
            return []
        [(seller, buyer)] = ends
        if same_party(self._books, seller, buyer):
            return []
        price = price_legs(self._books, legs, seller if self._is_party(seller) and not self._is_party(buyer) else buyer)
        payments = [leg for leg in price if not same_party(self._books, leg.giver, seller)]
        return [Deal("instruction", deliveries, payments)] if payments else []

    def _is_party(self, account: bytes) -> bool:
        return self._party in (account, self._holder(account), customer_of(self._books, account))

    def of_transactions(
        self, past: Past, height: int, only: Collection[int] | None = None
    ) -> Iterator[tuple[bytes, list[Deal]]]:
        """Yield the identifier and the deals of each transaction that trades by transfers or takes an offer.

        ``only`` limits them to these positions in the block. It must include the offers that are placed and taken.
        """
        before, placed, exchanges = Books(past.index.at(height - 1)), dict[bytes, PlaceOffer](), []
        for signed in _trading_transactions(past, height, only):
            transfers, offers = list[LegRow](), list[Sequence[LegRow]]()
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
                    offers.append((given, taken))
            exchanges.append((signed.id, offers, transfers))
        self._fetch(_accounts(legs for _, offers, transfers in exchanges for legs in (*offers, transfers)))
        for identifier, offers, transfers in exchanges:
            found = [deal for legs in offers for deal in self._deals("offer", legs)]
            if found := found + self._deals("transfer", transfers):
                yield identifier, found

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
        self._fetch(_accounts(legs.values()))
        for subject, way in sorted(legs):
            if found := self._deals(way, legs[subject, way]):
                yield subject, found

    def _deals(self, way: str, legs: Sequence[LegRow]) -> list[Deal]:
        sides: dict[tuple[bytes, bytes], Deal] = {}
        for leg in legs:
            deliverer, receiver = self._holder(leg.giver), self._holder(leg.taker)
            if deliverer == receiver:  # A broker's customers trade with it, and with each other.
                deliverer, receiver = (
                    x if customer_of(self._books, x) else self._holder(x) for x in (leg.giver, leg.taker)
                )
            if deliverer == receiver:
                continue
            is_delivery = self.asset(leg.asset).kind is _SECURITY
            parties = (deliverer, receiver) if is_delivery else (receiver, deliverer)
            if (deal := sides.get(parties)) is None:
                deal = sides[parties] = Deal(way, [], [])
            (deal.deliveries if is_delivery else deal.payments).append(leg)
        return [deal for deal in sides.values() if deal.deliveries and deal.payments]


def _trading_transactions(past: Past, height: int, only: Collection[int] | None) -> Iterator[SignedTransaction]:
    """Yield a block's successful transactions with several transfers, or with an operation on an offer."""
    ids, codes, _ = past.index.receipts(height)
    first = 0
    for batch in block_at(past, height)[1] if ids and (only is None or only) else ():
        for index, weight in enumerate(batch.work(_WEIGHTS), first):
            if weight > 1 and codes[4 * index : 4 * index + 2] == _SUCCESS and (only is None or index in only):
                yield decode_scanned(batch.transaction(index - first), ids[32 * index : 32 * index + 32])
        first += batch.count


def _accounts(exchanges: Iterable[Sequence[LegRow]]) -> list[bytes]:
    return [side for legs in exchanges for leg in legs for side in (leg.giver, leg.taker)]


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
    if len(legs) == 1:
        return [*legs]
    totals: dict[bytes, LegRow] = {}
    for leg in legs:
        earlier = totals.get(leg.asset)
        totals[leg.asset] = leg if earlier is None else replace(earlier, amount=earlier.amount + leg.amount)
    return list(totals.values())


def price_of(value: Decimal, quantity: Decimal) -> Decimal:
    """Return the price of one unit, rounded to 8 decimals."""
    price = EXACT.divide(value, quantity)
    rounded = EXACT.quantize(price, _PRICE_STEP)
    return price if price == rounded else rounded
