"""The consolidated feed: every settled trade, whichever venue it came from.

A trade is a delivery of securities against money that goes the other way. It settles in one of three ways: by an
instruction, by transfers in one transaction, or by taking a standing offer. Where several deliveries share their
payments (a basket), the ledger does not know the price of each, and the line has none.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import cache, lru_cache, partial
from typing import Final

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.parties import holder_of
from p2pledger.ledger.market.features.offers.rules import OfferRow
from p2pledger.ledger.market.features.settlement.fees import hidden_legs
from p2pledger.ledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    Moment,
    legs_of,
    require_instruction,
)
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.ledger.rule import require_asset
from p2pledger.primitives.chain.transactions import SignedTransaction, Transfer
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.names import AssetKind
from p2pledger.reports.blocks import block_at
from p2pledger.reports.instructions import Change, Found, Instructions
from p2pledger.reports.names import amount_of, party_text
from p2pledger.reports.successors import agreed_legs
from p2pledger.server.index.past import Past

__all__ = ["Trade", "trades"]

_PRICE_DECIMALS: Final = 8
_MOST_REMEMBERED: Final = 65_536


@dataclass(frozen=True, slots=True)
class Trade:
    """One settled delivery against payment. ``venue`` is empty where the parties dealt directly.

    ``price`` is ``value`` for one unit, rounded to 8 decimals. ``way`` is instruction, transfer or offer. ``id`` names
    the instruction or the transaction, and ``part`` counts its trades from 1. Only instructions have a ``trade_day``.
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


def trades(
    past: Past,
    read: Reading,
    after: int = 0,
    *,
    asset: bytes = b"",
    venue: bytes = b"",
    party: bytes = b"",
    newest_first: bool = False,
) -> Iterator[Trade]:
    """The trades that settled above height ``after``, block by block. ``asset``: 16 bytes, or the 12 of an ISIN."""
    instructions, pricing = Instructions(past, read), _Pricing(read)
    wanted_party, wanted_venue = (party_text(read.known, each) if each else "" for each in (party, venue))

    def is_told(found: Found) -> bool:
        legs = legs_of(found.books, found.key) if wanted_party else ()
        names = (pricing.name(side, leg.asset) for leg in legs for side in (leg.giver, leg.taker))
        return instructions.may_read(found) and (not wanted_party or wanted_party in names)

    for height, changes in instructions.blocks(after, newest_first=newest_first):
        found = [
            trade
            for each, moment in _first_settled(instructions, changes, is_told)
            for trade in pricing.of_instruction(each.key, moment, each.books)
        ]
        if not venue:
            read.version.get(InstructionRow.table, bytes(32))  # A state with a time limit ends a long search here.
            found += pricing.of_transactions(past, height)
        for trade in reversed(found) if newest_first else found:
            is_wanted = wanted_venue in ("", trade.venue) and wanted_party in ("", trade.seller, trade.buyer)
            if is_wanted and trade.security.startswith(asset):
                yield trade


def _first_settled(
    instructions: Instructions, changes: Sequence[Change], is_told: Callable[[Found], bool]
) -> list[tuple[Found, Moment]]:
    """Return the instructions that stand for a trade whose first piece settled in a block, with that moment.

    A party that is no side of the whole trade, such as the central counterparty, gets its own pieces instead.
    """
    first: dict[bytes, tuple[Found, Moment]] = {}
    for change in changes:
        if not (change.is_end and change.after.startswith("settled")):
            continue
        settled = instructions.at(change.key, change.height)
        trade, piece = None, settled if settled.row.is_principal else None
        while piece is not None:
            trade = piece if is_told(piece) else trade
            piece = instructions.whole_of(piece)
        if trade is not None and instructions.first_settled(trade) == change.height:
            first[trade.key] = trade, settled.row.final
    return [first[key] for key in sorted(first)]


class _Pricing:
    """Pairs deliveries with their payments."""

    def __init__(self, read: Reading) -> None:
        self._read = read
        self._asset = cache(partial(require_asset, read.books))
        self._holder = lru_cache(_MOST_REMEMBERED)(partial(holder_of, read.books))
        self.name = lru_cache(_MOST_REMEMBERED)(self._name)

    def _name(self, account: bytes, asset: bytes | None = None) -> str:
        return party_text(Books(self._read.scope.known(self._read.version, asset)), account)

    def of_instruction(self, key: bytes, settled: Moment, books: Books | None = None) -> Iterator[Trade]:
        """Yield the trades of an instruction that the reader may see. ``books``: an earlier state that has it."""
        books = books or self._read.books
        row = require_instruction(books, key)
        venue = self.name(row.by) if row.origin is Origin.VENUE else ""
        what = row.reference, row.trade_day, "instruction", key
        legs, scope = agreed_legs(books, key), self._read.scope
        hidden = hidden_legs(scope, self._read.books, replace(row, leg_count=len(legs)), legs)
        for part, pair in enumerate(self._paired([leg for at, leg in enumerate(legs) if at not in hidden]), 1):
            values = *self._terms(*pair), *what, part
            yield Trade(settled.time_ms, settled.height, venue, *values)

    def of_transactions(self, past: Past, height: int) -> Iterator[Trade]:
        ids, codes, _ = past.index.receipts(height)
        if not ids:
            return
        block, batches = block_at(past, height)
        before, placed = Books(past.index.at(height - 1)), dict[bytes, PlaceOffer]()
        for index, data in enumerate(batch.transaction(at) for batch in batches for at in range(batch.count)):
            if any(codes[4 * index : 4 * index + 2]):
                continue
            signed = SignedTransaction.decode(data, limit_bytes=len(data), known_id=ids[32 * index : 32 * index + 32])
            transfers, found = [], []
            for each in signed.transaction.operations:
                if isinstance(each, Transfer):
                    transfers.append(LegRow(each.source, each.target, each.asset, each.amount))
                elif isinstance(each, PlaceOffer):
                    placed[each.id] = each
                elif isinstance(each, TakeOffer):
                    offer = placed.get(each.offer) or before.row(OfferRow, each.offer)
                    assert offer is not None, "an offer was taken that was never placed"
                    given = LegRow(offer.by, each.by, offer.gives, offer.gives_amount * each.lots)
                    taken = LegRow(each.by, offer.by, offer.takes, offer.takes_amount * each.lots)
                    found += [("offer", pair) for pair in self._paired((given, taken))]
            found += [("transfer", pair) for pair in self._paired(transfers)]
            for part, (way, pair) in enumerate(found, 1):
                if any(self._read.scope.may_read_any((leg.giver, leg.taker), leg.asset) for leg in pair if leg):
                    yield Trade(block.header.time_ms, height, "", *self._terms(*pair), "", 0, way, signed.id, part)

    def _paired(self, legs: Sequence[LegRow]) -> Iterator[tuple[LegRow, LegRow | None]]:
        """Each delivery that its buyer pays for, with the payment if it is for this delivery alone."""
        sides: defaultdict[tuple[bytes, bytes], tuple[list[LegRow], list[LegRow]]] = defaultdict(lambda: ([], []))
        for leg in legs:
            giver, taker = self._holder(leg.giver), self._holder(leg.taker)
            if giver == taker:
                continue
            if self._asset(leg.asset).kind is AssetKind.SECURITY:
                sides[giver, taker][0].append(leg)
            else:
                sides[taker, giver][1].append(leg)
        for deliveries, payments in sides.values():
            if len(deliveries) == len({leg.asset for leg in payments}) == 1:
                first = payments[0]
                yield deliveries[0], LegRow(first.giver, first.taker, first.asset, sum(leg.amount for leg in payments))
            elif payments:
                yield from ((delivery, None) for delivery in deliveries)

    def _terms(
        self, delivery: LegRow, payment: LegRow | None
    ) -> tuple[bytes, Decimal, Decimal | None, Decimal | None, bytes, str, str]:
        quantity = amount_of(delivery.amount, self._asset(delivery.asset).decimals)
        parties = self.name(delivery.giver, delivery.asset), self.name(delivery.taker, delivery.asset)
        if payment is None:
            return delivery.asset, quantity, None, None, b"", *parties
        value = amount_of(payment.amount, self._asset(payment.asset).decimals)
        price = value / quantity
        rounded = Decimal(f"{price:.{_PRICE_DECIMALS}f}")
        return delivery.asset, quantity, price if price == rounded else rounded, value, payment.asset, *parties
