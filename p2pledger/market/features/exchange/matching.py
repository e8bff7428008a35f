"""Price-time matching in one book. A fill is its own settlement: both legs move at once, from the orders' reserves.

Each open order has four rows: ``OpenOrder``, ``Queued``, its share of a ``Level``, and an encumbrance (bucket ESCROWED)
under its identifier. A *match* takes a bid and an ask that cross, and ends at least one of them:

    1  an expired order ends
    2  if both are one party's, the newer one's policy cancels one of them
    3  an order that may not fill is cancelled with the name of the rule; the older one is checked first
    4  they trade the smaller rest, and the bid gets back what it had reserved above the price

Statements derive executions from the movements, so their sequence is fixed: the security, the money, and that refund,
all under the code of ``EnterTradingOrder``. An order that ends unfilled returns its reserve under the code of
``CancelTradingOrder``.

The core matches by the same rules (``native/exchange/``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import same_party
from p2pledger.market.conditions.retired import day_key
from p2pledger.market.conditions.trades import note_ex_claims
from p2pledger.market.features.exchange.checks import delivery, describe_fill, require_may_fill
from p2pledger.market.features.exchange.rows import (
    BookRow,
    FinishedOrder,
    Level,
    OpenOrder,
    Queued,
    Ticker,
    TradingOrder,
    open_order,
    position_of,
    price_in,
    rank_of,
    require_book,
    side_key,
    ticker_of,
)
from p2pledger.market.features.settlement.unusual import note_fill, note_order
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_no_overflow
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.trading import (
    CancelTradingOrder,
    EnterTradingOrder,
    SelfTradePolicy,
    Side,
    TradingOrderStatus,
)
from p2pledger.primitives.reasons import Reason


class Resting(NamedTuple):
    """An open order with its identifier."""

    id: bytes
    order: TradingOrder


class Depth(NamedTuple):
    """The open units at one price, which may exceed 64 bits, and the number of their orders."""

    quantity: int
    orders: int


class OrderBook:
    """One book, as a transaction or a scheduled task sees it. Every change is written to ``books`` at once."""

    def __init__(self, books: Books, block: BlockContext, identifier: bytes) -> None:
        self.books, self.block, self.id = books, block, identifier
        self.row = require_book(books, identifier)

    def store(self, row: BookRow) -> None:
        self.row = row
        self.books.put(BookRow, BookRow.key(self.id), row)

    @property
    def ticker(self) -> Ticker:
        return ticker_of(self.books, self.id)

    def store_ticker(self, ticker: Ticker) -> None:
        self.books.put(Ticker, Ticker.key(self.id), ticker)

    def queue(self, side: Side, after: bytes = b"") -> Iterator[Resting]:
        """Yield the orders of a side by priority, after a position. Each is read when its turn comes."""
        prefix = side_key(self.id, side)
        for _, queued in self.books.rows(Queued, Queued.prefix(prefix), Queued.key(prefix, after) if after else None):
            order = open_order(self.books, queued.order)
            assert order is not None, "the state is broken: a queue lists an order that is not open"
            yield Resting(queued.order, order)

    def best(self, side: Side, after: bytes = b"") -> Resting | None:
        return next(self.queue(side, after), None)

    def levels(self, side: Side) -> Iterator[tuple[int, Depth]]:
        """Yield each price of a side with its depth, the best first."""
        rows = self.books.rows(Level, Level.prefix(side_key(self.id, side)))
        return ((price_in(key), Depth(row.lots * self.row.lot, row.count)) for key, row in rows)

    def is_crossed(self) -> bool:
        bid, ask = (next(self.levels(side), None) for side in Side)
        return bid is not None and ask is not None and bid[0] >= ask[0]

    def note_order(self, account: bytes, side: Side) -> None:
        """Report an order that is entered, cancelled or met, for the transaction's surcharge."""
        money, security = self.row.money, self.row.security
        reserved, wanted = (money, security) if side is Side.BUY else (security, money)
        note_order(self.books, self.block, account, reserved, wanted)

    def add(self, identifier: bytes, order: TradingOrder) -> None:
        """Reserve the money or the units of a new order, and queue it."""
        books, account = self.books, order.account
        asset, amount = self.row.reserve_for(order)
        require_no_overflow(0, amount)
        spot, code = Spot(Bucket.ESCROWED, identifier), EnterTradingOrder.code
        move(books, self.block, Movement(asset, account, FREE_SPOT, account, spot, amount, Cause.OWNER, code))
        self._count(order, order.remaining, 1)
        books.put(OpenOrder, OpenOrder.key(identifier), OpenOrder(order))
        books.put(Queued, Queued.key(side_key(self.id, order.side), position_of(order)), Queued(identifier))
        if order.expires_ms:
            schedule(books, order.expires_ms + 1, DueKind.TRADING_ORDER_EXPIRY, identifier)

    def finish(self, resting: Resting, status: TradingOrderStatus, reason: Reason = Reason.OK, rule: str = "") -> None:
        """Take an order out of the book, and release the reserve for its unfilled quantity."""
        books, (identifier, order) = self.books, resting
        if order.remaining:
            self._release(resting, *self.row.reserve_for(order), CancelTradingOrder.code)
        self._count(order, -order.remaining, -1)
        books.put(OpenOrder, OpenOrder.key(identifier), None)
        books.put(Queued, Queued.key(side_key(self.id, order.side), position_of(order)), None)
        if order.expires_ms:
            unschedule(books, order.expires_ms + 1, DueKind.TRADING_ORDER_EXPIRY, identifier)
        finished = FinishedOrder(order, status, int(reason), rule, self.block.time_ms)
        books.put(FinishedOrder, FinishedOrder.key(day_key(self.block.time_ms), identifier), finished)

    def cancel(self, resting: Resting, refusal: Refused) -> None:
        """Cancel an order that a rule refuses. If the refusal only defers the transaction, raise it again instead."""
        if refusal.reason is Reason.BLOCK_FULL:
            raise refusal
        self.finish(resting, TradingOrderStatus.CANCELLED, refusal.reason, refusal.rule)

    def expire(self, resting: Resting) -> bool:
        """End an order whose time has passed, even if its task is still in a backlog. Return whether it has."""
        is_expired = 0 < resting.order.expires_ms < self.block.time_ms
        if is_expired:
            self.finish(resting, TradingOrderStatus.EXPIRED)
        return is_expired

    def match(self, one: Resting, other: Resting, auction_price: int = 0) -> None:
        """Match two orders that cross, at the price of an auction or else of the older one."""
        older, newer = (one, other) if one.order.sequence < other.order.sequence else (other, one)
        if self.expire(older) or self.expire(newer):
            return
        if same_party(self.books, older.order.account, newer.order.account):
            loser = older if newer.order.self_trade is SelfTradePolicy.CANCEL_RESTING else newer
            self.cancel(loser, Refused(Reason.SELF_TRADE))
            return
        quantity, price = min(older.order.remaining, newer.order.remaining), auction_price or older.order.price
        for own, opposite in (older, newer), (newer, older):
            try:
                require_may_fill(self.books, self.block, self.row, *own, quantity, price, opposite.order.account)
            except Refused as refusal:
                self.block.effort.note(SlowPath.FILL_REFUSED)
                self.cancel(own, refusal)
                return
        self._fill(*((older, newer) if older.order.side is Side.BUY else (newer, older)), quantity, price)

    def _fill(self, bid: Resting, ask: Resting, quantity: int, price: int) -> None:
        books, row, buyer, seller = self.books, self.row, bid.order.account, ask.order.account
        value = row.value_of(quantity, price)
        note_fill(books, self.block, buyer, seller, (row.security, row.money))
        move(books, self.block, delivery(ask.id, row.security, seller, buyer, quantity))
        move(books, self.block, delivery(bid.id, row.money, buyer, seller, value))
        note_ex_claims(books, self.block, describe_fill(row, seller, buyer, quantity, price))
        if bid.order.price > price:
            self._release(bid, row.money, row.value_of(quantity, bid.order.price) - value, EnterTradingOrder.code)
        for identifier, before in bid, ask:
            order = replace(before, filled=before.filled + quantity, value=min(before.value + value, U64_MAX))
            self._count(order, -quantity, 0)
            if order.remaining:
                books.put(OpenOrder, OpenOrder.key(identifier), OpenOrder(order))
            else:
                self.finish(Resting(identifier, order), TradingOrderStatus.FILLED)
        ticker = self.ticker
        self.store_ticker(
            replace(
                ticker,
                trades=ticker.trades + 1,
                volume=min(ticker.volume + quantity, U64_MAX),
                turnover=min(ticker.turnover + value, U64_MAX),
                first_price=ticker.first_price or price,
                high_price=max(ticker.high_price, price),
                low_price=min(ticker.low_price or price, price),
                last_price=price,
            )
        )

    def _release(self, resting: Resting, asset: bytes, amount: int, code: int) -> None:
        account, spot = resting.order.account, Spot(Bucket.ESCROWED, resting.id)
        move(self.books, self.block, Movement(asset, account, spot, account, FREE_SPOT, amount, Cause.RETURN, code))

    def _count(self, order: TradingOrder, quantity: int, count: int) -> None:
        """Add a quantity and a number of orders to an order's price level, and the quantity to the total of its
        side.
        """
        ticker, lots = self.ticker, quantity // self.row.lot
        if order.side is Side.BUY:
            self.store_ticker(replace(ticker, bid_lots=ticker.bid_lots + lots))
        else:
            self.store_ticker(replace(ticker, ask_lots=ticker.ask_lots + lots))
        key = Level.key(side_key(self.id, order.side), rank_of(order.side, order.price))
        before = self.books.row(Level, key) or Level(0, 0)
        level = Level(before.lots + lots, before.count + count)
        self.books.put(Level, key, level if level.count else None)


def expire_order(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: ends an order whose time has passed."""
    if (order := open_order(books, reference)) is not None:
        OrderBook(books, block, order.book).expire(Resting(reference, order))
    return 1


def withdraw_for_order(books: Books, block: BlockContext, identifier: bytes) -> None:
    """Cancel a trading order from whose reserve a regulatory order takes units."""
    order = open_order(books, identifier)
    assert order is not None, "units are reserved for a trading order that is not open"
    OrderBook(books, block, order.book).cancel(Resting(identifier, order), Refused(Reason.ORDER_STOPS, "seizure"))
