"""The consolidated feed: every settled trade, whichever venue it came from.

A trade is a delivery of securities against money that goes the other way. It settles by an instruction, by
transfers in one transaction, by taking a standing offer, in an order book, by a private sale of restricted shares, or
by an allotment in an offering. Drag-alongs and tenders are corporate actions. Where several deliveries share their
payments (a basket), the ledger does not know the price of each, and the line has none.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, fields
from decimal import Decimal
from functools import lru_cache
from itertools import chain
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import sub_accounts_of
from p2pledger.market.features.settlement.rows import (
    LegRow,
    Moment,
    legs_of,
    require_instruction,
)
from p2pledger.market.features.settlement.views.successors import Found
from p2pledger.market.index.executions import may_read_trade, trades_at
from p2pledger.market.index.past import Past
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.instructions import Change, Instructions
from p2pledger.oversight.reports.names import party_text
from p2pledger.oversight.reports.pairing import Deal, Pairing, legs_of_sale, price_of, total_by_asset
from p2pledger.oversight.reports.selection import select_trades
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.board import AcceptQuote
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.responses.executions import trade_id
from p2pledger.primitives.text.amounts import amount_of

_MAX_CACHED: Final = 65_536
_OPERATION: Final = -1
"""The position of ``MovementEntry.operation`` in a stored entry."""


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

    selection = select_trades(past.index, read, after, party, asset)
    for height, changes, movements in instructions.selected_blocks(after, selection, newest_first=newest_first):
        instructions.check_time()
        settled = first_settled(instructions, changes, is_told)
        sources = [pricing.of_instruction(each.key, moment, each.books) for each, moment in settled]
        if not venue:
            sources.append(pricing.of_transactions(past, height, trading_positions(movements)))
        if movements is None or movements:
            sources.append(pricing.of_books(past, height))
            sources += () if venue else [pricing.of_sales(past, height)]
        # The sources are lazy, so a page that ends within a block does not price the rest of it.
        ordered = (reversed(list(each)) for each in reversed(sources)) if newest_first else sources
        for trade in chain.from_iterable(ordered):
            is_wanted = wanted_venue in ("", trade.venue) and wanted_party in ("", trade.seller, trade.buyer)
            if is_wanted and trade.security.startswith(asset):
                yield trade


def trading_positions(movements: Sequence[Any] | None) -> set[int] | None:
    """Return the positions of the transactions that may trade by these movements; None for all of their block.

    An offer that is taken may have been placed by any earlier one.
    """
    if movements is None or any(entry[_OPERATION] in (TakeOffer.code, AcceptQuote.code) for entry in movements):
        return None
    return {entry[0] - 1 for entry in movements if entry[_OPERATION] == Transfer.code}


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


class _Pricing:
    """Turns deals into lines of the feed, with the names that the reader may know."""

    def __init__(self, read: Reading, customer: bytes = b"", *, has_labels: bool = False) -> None:
        self._label_of = lru_cache(_MAX_CACHED)(read.labels.sub_account) if has_labels else None
        self._read, self._pairing = read, Pairing(read.books, read.scope, party=customer)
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

    def of_transactions(self, past: Past, height: int, only: set[int] | None) -> Iterator[SettledTrade]:
        time_ms, scope = past.index.time_at(height) or 0, self._read.scope
        for identifier, deals in self._pairing.of_transactions(past, height, only):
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
