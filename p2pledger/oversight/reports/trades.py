"""The consolidated feed: every settled trade, whichever venue it came from.

A trade is a delivery of securities against money that goes the other way. It settles by an instruction, by
transfers in one transaction, by taking a standing offer, in an order book, by a private sale of restricted shares, or
by an allotment in an offering. Drag-alongs and tenders are corporate actions. Where several deliveries share their
payments (a basket), the ledger does not know the price of each, and the line has none.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, fields
from decimal import Decimal
from functools import cache, lru_cache, partial
from typing import Any, Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import customer_of, holder_of, sub_accounts_of
from p2pledger.market.features.offerings.rows import OfferingRow
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.restrictions.reports import PRIVATE_SALE
from p2pledger.market.features.restrictions.rows import SaleRow
from p2pledger.market.features.settlement.fees import hidden_legs
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    Moment,
    legs_of,
    require_instruction,
)
from p2pledger.market.index.executions import may_read_trade, trades_at
from p2pledger.market.index.past import Past
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.readers import Reader
from p2pledger.market.rule import require_asset
from p2pledger.oversight.reports.blocks import block_at
from p2pledger.oversight.reports.instructions import Change, Found, Instructions
from p2pledger.oversight.reports.names import party_text
from p2pledger.oversight.reports.successors import agreed_legs
from p2pledger.primitives.chain.transactions import SignedTransaction, Transfer
from p2pledger.primitives.decimals import exactly
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.board import AcceptQuote, SendQuote
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.executions import BookLabel, ExecutionEntry, trade_id
from p2pledger.primitives.text.amounts import amount_of

_PRICE_DECIMALS: Final = 8
_MAX_CACHED: Final = 65_536
_SALE_CAUSES: Final = BusinessCause.TRADE_SALE, BusinessCause.TRADE_PURCHASE
"""The business causes that mark a sale.

Only under these is a movement's detail trusted. Under others a user may have chosen it, as with a program's name.
"""


@dataclass(frozen=True, slots=True)
class SettledTrade:
    """One settled delivery against payment. ``venue`` is empty where the parties dealt directly.

    ``price`` is ``value`` for one unit, rounded to 8 decimals. ``way`` is instruction, transfer, offer, book, sale or
    allotment. ``id`` names the instruction, the transaction or, for the last three, the block; ``part`` counts its
    trades from 1. ``reference`` identifies the trade in a book, the sale or the offering. Only instructions have a
    ``trade_day``.
    """

    time_ms: int
    height: int
    venue: str
    security: bytes
    quantity: Decimal
    price: Decimal | None
    value: Decimal | None
    money: bytes
    seller: str
    buyer: str
    reference: str
    trade_day: int
    way: str
    id: bytes
    part: int


@dataclass(frozen=True, slots=True)
class LabelledTrade(SettledTrade):
    """A settled trade. A sub-account's label is ``BROKER/CUSTOMER`` if the reader may know its customer."""

    seller_label: str
    buyer_label: str


def trades(
    past: Past,
    read: Reading,
    after: int = 0,
    *,
    asset: bytes = b"",
    venue: bytes = b"",
    party: bytes = b"",
    newest_first: bool = False,
    has_labels: bool = False,
) -> Iterator[SettledTrade]:
    """Yield the trades that settled above the height ``after``, block by block.

    ``asset`` limits them to one asset (16 bytes) or one ISIN (12 bytes). A sub-account counts for its broker, except in
    its customer's own feed, if the reader may look through it. With ``has_labels``, each is a ``LabelledTrade``.
    """
    instructions, pricing = Instructions(past, read), _Pricing(read, party, has_labels=has_labels)
    wanted_party, wanted_venue = (party_text(read.known, each) if each else "" for each in (party, venue))

    def is_told(found: Found) -> bool:
        legs = legs_of(found.books, found.key) if wanted_party else ()
        names = (pricing.name(side, leg.asset) for leg in legs for side in (leg.giver, leg.taker))
        return instructions.may_read(found) and (not wanted_party or wanted_party in names)

    for height, changes in instructions.blocks(after, newest_first=newest_first):
        found = [
            trade
            for each, moment in first_settled(instructions, changes, is_told)
            for trade in pricing.of_instruction(each.key, moment, each.books)
        ]
        read.version.get(InstructionRow.table, bytes(32))  # A state with a time limit ends a long search here.
        if not venue:
            found += pricing.of_transactions(past, height)
        found += pricing.of_books(past, height)
        if not venue:
            found += pricing.of_sales(past, height)
        for trade in reversed(found) if newest_first else found:
            is_wanted = wanted_venue in ("", trade.venue) and wanted_party in ("", trade.seller, trade.buyer)
            if is_wanted and trade.security.startswith(asset):
                yield trade


def first_settled(
    instructions: Instructions, changes: Sequence[Change], is_told: Callable[[Found], bool]
) -> list[tuple[Found, Moment]]:
    """Return the trades whose first piece settled in a block, with the time of that settlement.

    A party that is not a side of the whole trade, such as the central counterparty, gets its own pieces instead.
    """
    first: dict[bytes, tuple[Found, Moment]] = {}
    for change in changes:
        if not (change.is_end and change.after.startswith("settled")):
            continue
        settled = instructions.at(change.key, change.height)
        trade = instructions.trade_of(settled, is_told)
        if trade is not None and instructions.first_settled(trade) == change.height:
            first[trade.key] = trade, settled.row.final
    return [first[key] for key in sorted(first)]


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


class _Pricing:
    """Turns deals into lines of the feed, with the names that the reader may know."""

    def __init__(self, read: Reading, customer: bytes = b"", *, has_labels: bool = False) -> None:
        self._label_of = lru_cache(_MAX_CACHED)(read.labels.sub_account) if has_labels else None
        self._read, self._pairing = read, Pairing(read.books, read.scope)
        at_brokers = sub_accounts_of(read.books, customer) if customer else ()
        self._customers = dict.fromkeys(filter(read.scope.looks_through, at_brokers), customer)
        self.name = lru_cache(_MAX_CACHED)(self._name)

    def _name(self, account: bytes, asset: bytes | None = None) -> str:
        account = self._customers.get(account, account)
        return party_text(Books(self._read.scope.known(self._read.version, asset)), account)

    def of_instruction(self, key: bytes, settled: Moment, books: Books | None = None) -> Iterator[SettledTrade]:
        """Yield an instruction's trades as feed lines, without the fees that the reader may not see.

        If the instruction has retired, pass an earlier state that has it as ``books``.
        """
        books = books or self._read.books
        row = require_instruction(books, key)
        venue = self.name(row.place_of_trade) if row.place_of_trade else ""
        for part, (way, delivery, payment) in enumerate(_lines(self._pairing.of_instruction(books, key)), 1):
            terms = self._terms(delivery, payment)
            trade = SettledTrade(
                settled.time_ms, settled.height, venue, *terms, row.reference, row.trade_day, way, key, part
            )
            yield self._label(trade, delivery)

    def of_transactions(self, past: Past, height: int) -> Iterator[SettledTrade]:
        time_ms, scope = past.index.time_at(height) or 0, self._read.scope
        for identifier, deals in self._pairing.of_transactions(past, height):
            for part, (way, delivery, payment) in enumerate(_lines(deals), 1):
                if any(scope.may_read_any((leg.giver, leg.taker), leg.asset) for leg in (delivery, payment) if leg):
                    yield self._label(
                        SettledTrade(
                            time_ms, height, "", *self._terms(delivery, payment), "", 0, way, identifier, part
                        ),
                        delivery,
                    )

    def of_books(self, past: Past, height: int) -> Iterator[SettledTrade]:
        if found := [each for each in trades_at(past.index, height) if may_read_trade(self._read.scope, *each[1:])]:
            time_ms, block = past.index.time_at(height) or 0, past.index.block_at(height) or b""
        for sale, _, book in found:
            delivery, payment = legs_of_sale(sale, book)
            terms, name = self._terms(delivery, payment), trade_id(height, sale.trade)
            yield self._label(
                SettledTrade(time_ms, height, self.name(book.venue), *terms, name, 0, "book", block, sale.trade),
                delivery,
            )

    def of_sales(self, past: Past, height: int) -> Iterator[SettledTrade]:
        lines = [(sale, *line) for sale, deals in self._pairing.of_sales(past, height) for line in _lines(deals)]
        if not lines:
            return
        time_ms, block = past.index.time_at(height) or 0, past.index.block_at(height) or b""
        first = 1 + max((each.trade for each, _, _ in trades_at(past.index, height)), default=0)
        for part, (sale, way, delivery, payment) in enumerate(lines, first):
            if any(
                self._read.scope.may_read_any((leg.giver, leg.taker), leg.asset) for leg in (delivery, payment) if leg
            ):
                yield self._label(
                    SettledTrade(time_ms, height, "", *self._terms(delivery, payment), sale.hex(), 0, way, block, part),
                    delivery,
                )

    def _label(self, trade: SettledTrade, delivery: LegRow) -> SettledTrade:
        if self._label_of is None:
            return trade
        values = {each.name: getattr(trade, each.name) for each in fields(SettledTrade)}
        seller, buyer = self._label_of(delivery.giver), self._label_of(delivery.taker)
        return LabelledTrade(**values, seller_label=seller, buyer_label=buyer)

    def _terms(
        self, delivery: LegRow, payment: LegRow | None
    ) -> tuple[bytes, Decimal, Decimal | None, Decimal | None, bytes, str, str]:
        quantity = amount_of(delivery.amount, self._pairing.asset(delivery.asset).decimals)
        parties = self.name(delivery.giver, delivery.asset), self.name(delivery.taker, delivery.asset)
        if payment is None:
            return delivery.asset, quantity, None, None, b"", *parties
        value = amount_of(payment.amount, self._pairing.asset(payment.asset).decimals)
        return delivery.asset, quantity, price_of(value, quantity), value, payment.asset, *parties


def _lines(deals: Iterable[Deal]) -> Iterator[tuple[str, LegRow, LegRow | None]]:
    """Yield each delivery, with the payment if it is for this delivery alone."""
    for way, deliveries, payments in deals:
        totals = total_by_asset(payments)
        for delivery in deliveries:
            yield way, delivery, totals[0] if len(deliveries) == len(totals) == 1 else None
