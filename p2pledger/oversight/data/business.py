"""The rows of the tables ``postings``, ``trades`` and ``finished_trades``: the ledger in the terms of a back office."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cache
from itertools import chain, groupby, repeat, zip_longest
from operator import itemgetter
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.rows import LegRow, legs_of, price_height
from p2pledger.market.features.settlement.views.firm_sides import (
    OriginalOf,
    firm_references,
    former_reference,
)
from p2pledger.market.features.settlement.views.fulfilment import Fulfilment, fulfilment_of
from p2pledger.market.features.settlement.views.successors import Found
from p2pledger.market.index.executions import may_read_execution, may_read_trade, trades_at
from p2pledger.market.reading.days import calendar_of
from p2pledger.oversight.data.columns import Row
from p2pledger.oversight.data.selected import OPEN_TRADE_COST, select
from p2pledger.oversight.data.source import Source, pages
from p2pledger.oversight.reports import workload
from p2pledger.oversight.reports.instructions import Instructions
from p2pledger.oversight.reports.pairing import Deal, Pairing, has_sales, legs_of_sale, price_of, total_by_asset
from p2pledger.oversight.reports.period import reading_at
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.responses.executions import BookLabel, ExecutionEntry, trade_id
from p2pledger.primitives.text.amounts import amount_of, decimal_text
from p2pledger.primitives.text.dates import day_of_text

BUCKETS: Final = {int(bucket): bucket.name.lower() for bucket in Bucket}
LAST_DAY: Final = day_of_text("9999-12-31")
_TRADES_AT_ONCE: Final = 256
"""Few enough that their objects stay in the processor's cache between the steps."""
_TOO_LARGE: Final = [10 ** (20 + decimals) for decimals in range(19)]
"""By an asset's decimals, the least number of units that an amount column cannot hold."""


def postings(source: Source) -> Iterator[Row]:
    """Yield each movement once for each of its accounts, in the order of height, account and execution."""
    selection, scope = source.selection, source.scope
    if not source.index.has_causes(selection.first, selection.last):
        why = f"it is being migrated, and has reached height {source.index.explained_height}"
        hint = "Start the node, and wait for its index"
        raise InvalidInput(
            "this index does not yet record the business cause of each movement",
            why=why,
            hint=hint,
            code="index_behind",
        )
    for height, accounts in groupby(source.entries(explained=True), itemgetter(0)):
        ids = source.index.receipts(height)[0]
        entries: Iterator[tuple[bytes, Any]] = ((account, each) for _, account, own in accounts for each in own)
        shown = (each for each in entries if each[1][1] == 0 and source.shows(height, each[1][2], each[0]))
        for page in pages(shown):
            owners = source.owners((side for account, entry in page for side in (account, entry[-1])))
            for account, (
                number,
                _,
                asset,
                amount,
                deliverer,
                left,
                _,
                receiver,
                came,
                *_,
                cause,
                own,
                detail,
                key,
                other,
            ) in page:
                if scope and not scope.may_read(account):  # The reader may see only this asset of the account.
                    own, detail, key, other = "", "", b"", b""
                name, decimals = source.asset(asset)
                change = amount * ((account == receiver) - (account == deliverer))
                yield (
                    height, *((number - 1, ids[32 * number - 32 : 32 * number].hex()) if number else (None, None)),
                    account.hex(), owners.name(account, height, asset), name,
                    decimal_text(amount, decimals), decimal_text(change, decimals),
                    BUCKETS[left] if deliverer else None, BUCKETS[came] if receiver else None,
                    cause or None, own or None, detail or None, key.hex() or None,
                    other.hex() or None, owners.name(other, height) if other else None,
                )  # fmt: skip


def open_trades(source: Source) -> Iterator[Row]:
    """Yield the trades that are open at the end of the period, in the order of their first open instructions.

    Each row ends with the identifier of that instruction.
    """
    found, height = _Trades(source), source.selection.last
    positions, among = dict[bytes, bytes](), source.instructions
    scanned = workload.open_trades(found.read)
    if among is None and (selected := select(source, found.instructions, scanned, OPEN_TRADE_COST)):
        among = sorted(selected.instructions)

    def still_open() -> Iterator[Fulfilment]:
        for piece, trade in found.of_pieces(found.instructions.open(among), height):
            if piece != trade.trade.key:
                positions[trade.trade.key] = piece
            if trade.is_open:
                yield trade

    for row in _Block(source, height, found).instructed(still_open()):
        yield *row, positions.get(identifier := bytes.fromhex(row[1]), identifier).hex()


def finished_trades(source: Source) -> Iterator[Row]:
    """Yield each trade at the block in which its last part settled or was cancelled.

    A row therefore never changes once it has been exported.
    """
    found, after = _Trades(source), max(0, source.selection.first - 1)
    if selected := select(source, found.instructions, workload.transactions(source.past, after, source.selection.last)):
        ends = selected.ends
        blocks = found.instructions.prefetched((at, sorted(ends[at])) for at in sorted(ends) if at > after)
    else:
        blocks = found.instructions.blocks(after)
    for height, changes in blocks:
        fills = list(trades_at(source.index, height))
        if not changes and not fills and not source.index.receipts(height)[0] and not has_sales(source.past, height):
            continue
        block = _Block(source, height, found)
        yield from block.instructed(found.ended(dict.fromkeys([each.key for each in changes if each.is_end]), height))
        yield from block.transacted(selected.transactions.get(height, ()) if selected else None)
        yield from block.filled(fills)


class _Trades:
    """Finds the trades settled by instructions that pass an export's filters and that its reader may see."""

    def __init__(self, source: Source) -> None:
        past, self._source = source.past, source
        self.scope = source.scope or past.reader(past.node_key)
        self.read = reading_at(past, source.selection.last, self.scope)
        self.instructions = Instructions(past, self.read)
        self.price_height = price_height(self.read.books)
        self.original_of: OriginalOf | None = None if source.is_whole else self._original_of
        """With filters, or for one reader, a row may be that of an allocation or a novated side."""

    def _original_of(self, piece: Found) -> Found | None:
        whole = self.instructions.whole_of(piece)
        return whole and (self.instructions.latest(whole.key, whole.height, piece.height) or whole)

    def ended(self, keys: Collection[bytes], height: int) -> Iterator[Fulfilment]:
        """Yield the trades whose last open pieces are among these instructions, which have ended in a block."""
        for _, trade in self.of_pieces(map(self.instructions.at, keys, repeat(height)), height):
            has_ended = False
            for piece in trade.pieces:
                if piece.row.is_open:
                    break
                has_ended = has_ended or piece.key in keys
            else:
                if has_ended:
                    yield trade

    def of_pieces(self, pieces: Iterable[Found], height: int) -> Iterator[tuple[bytes, Fulfilment]]:
        """Yield each trade once, with the first of its instructions among ``pieces``.

        Instructions that not all sides have agreed to are skipped.
        """
        seen: set[bytes] = set()
        for piece in pieces:
            if not piece.row.is_agreed:
                continue
            trade = self.instructions.trade_of(piece, self.shows)
            if trade is None or trade.key in seen:
                continue
            found = fulfilment_of(self.instructions, trade, height, self)
            seen.add(trade.key)
            yield piece.key, found

    def shows(self, found: Found) -> bool:
        if self._source.is_whole:
            return True
        legs = legs_of(found.books, found.key) if self._source.selection.party else []
        return self._is_selected(legs, found.height) and self.instructions.may_read(found)

    def shows_side(self, legs: list[LegRow], height: int) -> bool:
        may_read = (self.scope.may_read_any((leg.giver, leg.taker), leg.asset) for leg in legs)
        return self._is_selected(legs, height) and any(may_read)

    def _is_selected(self, legs: list[LegRow], height: int) -> bool:
        selection = self._source.selection
        sides = [side for leg in legs for side in (leg.giver, leg.taker)]
        assets = [selection.asset, *(leg.asset for leg in legs)]
        return not selection.party or self._source.selects(height, assets, sides)


class _Block:
    def __init__(self, source: Source, height: int, trades: _Trades) -> None:
        self._source, self._height, self._owners, state = source, height, source.owners(), source.index.at(height)
        self._party = cache(lambda account: self._owners.party(account, height))
        self._today = cache(lambda register: calendar_of(state, register).day_of(source.time_at(height) or 0))
        self._pairing = Pairing(
            Books(state), trades.scope, self._party, self._owners.fetch, trades.price_height, source.selection.party
        )
        self._trades, self._has_own_references = trades, 0 < trades.price_height <= height

    def instructed(self, found: Iterable[Fulfilment]) -> Iterator[Row]:
        for page in pages(found, _TRADES_AT_ONCE):
            self._owners.fetch([side for each in page for leg in each.legs for side in (leg.giver, leg.taker)])
            for each in page:
                trade = each.trade
                yield from self._rows(trade.key, self._pairing.of_legs(trade.row, each.legs), each)

    def transacted(self, only: Collection[int] | None) -> Iterator[Row]:
        place = self._source.past, self._height
        for identifier, deals in chain(self._pairing.of_transactions(*place, only), self._pairing.of_sales(*place)):
            yield from self._rows(identifier, deals, None)

    def filled(self, fills: Iterable[tuple[ExecutionEntry, ExecutionEntry, BookLabel]]) -> Iterator[Row]:
        """Yield the rows of order-book trades.

        Each side's reference is shown only to that side's readers and the venue's.
        """
        source, height, scope = self._source, self._height, self._source.scope
        shown = (
            (sale, purchase, book)
            for sale, purchase, book in fills
            if source.selects(height, (book.security, book.money), (sale.account, purchase.account))
            and (scope is None or may_read_trade(scope, sale, book))
        )
        for page in pages(shown):
            named = (each for sale, _, book in page for each in (sale.account, sale.counterparty, book.venue))
            owners = source.owners(named)
            for sale, purchase, book in page:
                delivery, payment = legs_of_sale(sale, book)
                sides = [
                    (side.hex(), owners.name(side, height, book.security)) for side in (sale.account, purchase.account)
                ]
                references = [
                    side.reference if scope is None or may_read_execution(scope, side, book) else ""
                    for side in (sale, purchase)
                ]
                (asset, quantity), (currency, amount) = self._amount(delivery), self._amount(payment)
                yield (
                    height, trade_id(height, sale.trade), 1, "book", owners.name(book.venue, height),
                    *sides[0], *sides[1],
                    asset, quantity, quantity, self._price(delivery, payment), currency, amount, amount,
                    *(each or None for each in references),
                    *(day if day <= LAST_DAY else None for day in (self._today(book.security[12:]),) * 2), "settled",
                )  # fmt: skip

    def _rows(self, identifier: bytes, deals: Sequence[Deal], done: Fulfilment | None) -> list[Row]:
        """Return the rows of an instruction or a transaction. The first row of a basket has its whole payment."""
        source, height, name, number = self._source, self._height, self._owners.name, 0
        found, status = (done.trade, done.status) if done else (None, "settled")
        venue = name(place, height) if found and (place := found.row.place_of_trade) else None
        rows = []
        for way, deliveries, paid in deals:
            payments = total_by_asset(paid)
            has_price = len(deliveries) == len(payments) == 1
            for delivery, payment in zip_longest(deliveries, payments):
                number += 1
                first = delivery or deliveries[0]
                seller, buyer = first.giver, first.taker
                if not source.is_whole and not self._shows(found, (seller, buyer), delivery, payment):
                    continue
                (asset, quantity), (currency, amount) = self._amount(delivery), self._amount(payment)
                settled_quantity, settled_amount = quantity, amount
                if done and status != "settled":
                    settled_quantity = self._settled(done, delivery, [first])
                    settled_amount = self._settled(done, payment, paid)
                days = (found.row.trade_day, found.row.settle_day) if found else (self._today(first.asset[12:]),) * 2
                rows.append((
                    height, identifier.hex(), number, way, venue,
                    seller.hex(), name(seller, height, first.asset), buyer.hex(), name(buyer, height, first.asset),
                    asset, quantity, settled_quantity, self._price(delivery, payment) if has_price else None,
                    currency, amount, settled_amount, *self._references(found, seller, buyer),
                    days[0] if days[0] <= LAST_DAY else None, days[1] if days[1] <= LAST_DAY else None, status,
                ))  # fmt: skip
        return rows

    def _shows(self, found: Found | None, sides: Sequence[bytes], *both: LegRow | None) -> bool:
        """Return whether the filters keep a row, and the reader may see it. An instruction has been checked before."""
        legs, scope = [leg for leg in both if leg], self._source.scope
        if not self._source.selects(self._height, (leg.asset for leg in legs), sides):
            return False
        return bool(found) or not scope or any(scope.may_read_any((leg.giver, leg.taker), leg.asset) for leg in legs)

    def _settled(self, done: Fulfilment, total: LegRow | None, legs: Sequence[LegRow]) -> str | None:
        """Return the settled amount of the legs in the asset of their total, or None if it is unknown."""
        if total is None:
            return None
        if done.settled.count(0) == len(done.legs):
            return decimal_text(0, self._source.asset(total.asset)[1])
        settled = dict(zip(done.legs, done.settled, strict=True))
        amounts = [settled[leg] for leg in legs if leg.asset == total.asset]
        return None if None in amounts else self._amount(replace(total, amount=sum(filter(None, amounts))))[1]

    def _amount(self, leg: LegRow | None) -> tuple[str | None, str | None]:
        if leg is None:
            return None, None
        asset, decimals = self._source.asset(leg.asset)
        return asset, decimal_text(leg.amount, decimals) if leg.amount < _TOO_LARGE[decimals] else None

    def _price(self, delivery: LegRow, payment: LegRow) -> str | None:
        asset = self._source.asset
        value = amount_of(payment.amount, asset(payment.asset)[1])
        price = price_of(value, amount_of(delivery.amount, asset(delivery.asset)[1]))
        return f"{price:f}" if price < _TOO_LARGE[0] else None

    def _references(self, found: Found | None, *sides: bytes) -> Sequence[str | None]:
        """Return the two firms' references. Only readers of a side's account get its own."""
        if found is None:
            return None, None
        row, scope = found.row, self._source.scope
        if self._has_own_references:
            references = firm_references(found, sides, self._party, self._trades.original_of)
            is_private = row.pair or row.links or row.own_reference
        else:
            references, is_private = [former_reference(found.books, row, x, self._party) for x in sides], row.pair
        if scope and is_private:
            return [(scope.may_read(side) and each) or None for side, each in zip(sides, references, strict=True)]
        return references[0] or None, references[1] or None
