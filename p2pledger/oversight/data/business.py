"""The rows of the tables ``postings``, ``trades`` and ``finished_trades``: the ledger in the terms of a back office."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cache, lru_cache, partial
from itertools import chain, groupby, zip_longest
from operator import itemgetter
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of, reference_of_side
from p2pledger.market.features.settlement.views.causes import given_reference
from p2pledger.market.index.executions import may_read_execution, may_read_trade, trades_at
from p2pledger.market.reading.days import calendar_of
from p2pledger.oversight.data.columns import Row
from p2pledger.oversight.data.source import Owners, Source, pages
from p2pledger.oversight.reports.fulfilment import Fulfilment, fulfilment_of
from p2pledger.oversight.reports.instructions import Found, Instructions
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
    found = source.index.entries_between(selection.first, selection.last, source.accounts or None, explained=True)
    for height, accounts in groupby(found, itemgetter(0)):
        ids = source.index.receipts(height)[0]
        entries: Iterator[tuple[bytes, Any]] = ((account, each) for _, account, own in accounts for each in own)
        shown = (each for each in entries if each[1][1] == 0 and source.shows(height, each[1][2], each[0]))
        for page in pages(shown):
            owners = Owners(source, (side for account, entry in page for side in (account, entry[-1])))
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


def trades(source: Source) -> Iterator[Row]:
    """Yield the trades that ended in the period, then those that are open at its end."""
    yield from finished_trades(source)
    found, height = _Trades(source), source.selection.last
    still_open = (each for each in found.of_pieces(found.instructions.open(), height) if each.is_open)
    yield from _Block(source, height).instructed(still_open)


def finished_trades(source: Source) -> Iterator[Row]:
    """Yield each trade at the block in which its last part settled or was cancelled.

    A row therefore never changes once it has been exported.
    """
    found = _Trades(source)
    for height, changes in found.instructions.blocks(max(0, source.selection.first - 1)):
        fills = list(trades_at(source.index, height))
        if not changes and not fills and not source.index.receipts(height)[0] and not has_sales(source.past, height):
            continue
        block, ended = _Block(source, height), dict.fromkeys(each.key for each in changes if each.is_end)
        touched = found.of_pieces((found.instructions.at(key, height) for key in ended), height)
        yield from block.instructed(
            each for each in touched if not each.is_open and any(piece.key in ended for piece in each.pieces)
        )
        yield from block.transacted()
        yield from block.filled(fills)


class _Trades:
    """Finds the trades settled by instructions that pass an export's filters and that its reader may see."""

    def __init__(self, source: Source) -> None:
        past, self._source = source.past, source
        self._scope = source.scope or past.reader(past.node_key)
        self.instructions = Instructions(past, reading_at(past, source.selection.last, self._scope))

    def of_pieces(self, pieces: Iterable[Found], height: int) -> Iterator[Fulfilment]:
        """Yield each instruction's trade once. Instructions that not all sides have agreed to are skipped."""
        seen: set[bytes] = set()
        for piece in pieces:
            if not piece.row.is_agreed:
                continue
            trade = self.instructions.trade_of(piece, self.shows)
            if trade is None or trade.key in seen:
                continue
            found = fulfilment_of(self.instructions, trade, height, self)
            seen.add(trade.key)
            yield found

    def shows(self, found: Found) -> bool:
        legs = legs_of(found.books, found.key) if self._source.selection.party else []
        return self._is_selected(legs, found.height) and self.instructions.may_read(found)

    def shows_side(self, legs: list[LegRow], height: int) -> bool:
        may_read = (self._scope.may_read_any((leg.giver, leg.taker), leg.asset) for leg in legs)
        return self._is_selected(legs, height) and any(may_read)

    def _is_selected(self, legs: list[LegRow], height: int) -> bool:
        selection = self._source.selection
        sides = [side for leg in legs for side in (leg.giver, leg.taker)]
        assets = [selection.asset, *(leg.asset for leg in legs)]
        return not selection.party or self._source.selects(height, assets, sides)


def _sides(deals: Sequence[Deal]) -> Iterator[bytes]:
    return (side for deal in deals for leg in deal.deliveries for side in (leg.giver, leg.taker))


class _Block:
    def __init__(self, source: Source, height: int) -> None:
        self._source, self._height, state = source, height, source.index.at(height)
        self.books = Books(state)
        self._party = lru_cache(4_096)(partial(holder_of, self.books))
        self._today = cache(lambda register: calendar_of(state, register).day_of(source.time_at(height) or 0))
        self._pairing = Pairing(self.books, source.scope or source.past.reader(source.past.node_key))

    def instructed(self, found: Iterable[Fulfilment]) -> Iterator[Row]:
        for page in pages(found):
            deals = [(each, list(self._pairing.of_instruction(each.trade.books, each.trade.key))) for each in page]
            accounts = [*_sides([deal for _, own in deals for deal in own]), *(each.trade.row.by for each in page)]
            owners = Owners(self._source, accounts)
            for each, own in deals:
                yield from self._rows(owners, each.trade.key, own, each)

    def transacted(self) -> Iterator[Row]:
        place = self._source.past, self._height
        for transactions in pages(chain(self._pairing.of_transactions(*place), self._pairing.of_sales(*place))):
            owners = Owners(self._source, _sides([each for _, own in transactions for each in own]))
            for identifier, own in transactions:
                yield from self._rows(owners, identifier, own, None)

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
            owners = Owners(source, named)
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

    def _rows(self, owners: Owners, identifier: bytes, deals: Sequence[Deal], done: Fulfilment | None) -> Iterator[Row]:
        """Yield the rows of an instruction or a transaction. The first row of a basket has its whole payment."""
        source, height, number = self._source, self._height, 0
        found, status = (done.trade, done.status) if done else (None, "settled")

        def settled(total: LegRow | None, legs: Sequence[LegRow]) -> str | None:
            """Return the settled amount of the legs in the asset of their total, or None if it is unknown."""
            if total is None or done is None or status == "settled":
                return self._amount(total)[1]
            amounts = [done.settled[leg] for leg in legs if leg.asset == total.asset]
            return None if None in amounts else self._amount(replace(total, amount=sum(filter(None, amounts))))[1]

        venue = owners.name(found.row.place_of_trade, height) if found and found.row.place_of_trade else None
        for deal in deals:
            payments = total_by_asset(deal.payments)
            has_price = len(deal.deliveries) == len(payments) == 1
            for delivery, payment in zip_longest(deal.deliveries, payments):
                number += 1
                first, legs = delivery or deal.deliveries[0], [leg for leg in (delivery, payment) if leg]
                sides = first.giver, first.taker
                if not source.selects(height, (leg.asset for leg in legs), sides):
                    continue
                if (
                    not found
                    and source.scope
                    and not any(source.scope.may_read_any((leg.giver, leg.taker), leg.asset) for leg in legs)
                ):
                    continue
                days = (found.row.trade_day, found.row.settle_day) if found else (self._today(first.asset[12:]),) * 2
                yield (
                    height, identifier.hex(), number, deal.way, venue,
                    *(each for side in sides for each in (side.hex(), owners.name(side, height, first.asset))),
                    *self._amount(delivery), settled(delivery, [first]),
                    self._price(delivery, payment) if has_price else None,
                    *self._amount(payment), settled(payment, deal.payments),
                    *(self._reference(found, side) for side in sides),
                    *(day if day <= LAST_DAY else None for day in days), status,
                )  # fmt: skip

    def _amount(self, leg: LegRow | None) -> tuple[str | None, str | None]:
        if leg is None:
            return None, None
        asset, decimals = self._source.asset(leg.asset)
        return asset, decimal_text(leg.amount, decimals) if leg.amount < 10 ** (20 + decimals) else None

    def _price(self, delivery: LegRow, payment: LegRow) -> str | None:
        price = price_of(*(amount_of(leg.amount, self._source.asset(leg.asset)[1]) for leg in (payment, delivery)))
        return f"{price:f}" if price < 10**20 else None

    def _reference(self, found: Found | None, account: bytes) -> str | None:
        """Return one side's reference. In a matched pair, only readers of that side's account get it."""
        if found is None:
            return None
        pair, scope = found.books.row(InstructionRow, found.row.pair) if found.row.pair else None, self._source.scope
        if pair and scope and not scope.may_read(account):
            return None
        return given_reference(found.books, reference_of_side(found.row, pair, account, self._party)) or None
