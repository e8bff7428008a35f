"""The rows of the exchange, all in ORDER_BOOKS. The core reads and writes them too: keep both in sync.

Nothing here has an ``Index``: these rows change with every order, and comparing them would put Python on the hot path.
An account's open orders are found by its encumbrances.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.retired import day_key
from p2pledger.market.rule import Refused
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.trading import (
    MAX_SYMBOL_BYTES,
    AuctionRule,
    BookPhase,
    PhaseChange,
    SelfTradePolicy,
    Side,
    TimeInForce,
    TradingOrderStatus,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import SchemaRecord, since

AUCTION_GRACE_MS: Final = 3_600_000
"""The time after a session's close during which a delayed closing auction, or matching that has begun, may still
trade.
"""


@dataclass(frozen=True, slots=True)
class TradingOrder(SchemaRecord):
    """A trading order, with the fields of ``EnterTradingOrder``. ``price`` is its limit or cap, never 0.

    ``filled`` and ``value`` (the money paid or received) include those of the orders that it replaced. ``sequence`` is
    its priority at its price. ``is_by_venue``: the book's venue signed it for the account.
    """

    book: bytes
    account: bytes
    side: Side
    price: int
    quantity: int
    filled: int
    value: int
    sequence: int
    time_in_force: TimeInForce
    expires_ms: int
    self_trade: SelfTradePolicy
    entered_ms: int
    is_by_venue: bool
    reference: str
    replaces: bytes

    @property
    def remaining(self) -> int:
        return self.quantity - self.filled


@dataclass(frozen=True, slots=True)
class FinishedOrder(PartRow):
    """An order that has ended, keyed by the UTC day of its end and its identifier. It stays for that day and the next.

    ``reason`` and ``rule`` say why the ledger cancelled it. This row kind has the lowest number in its table, so old
    days are one range of keys.
    """

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 0

    order: TradingOrder
    status: TradingOrderStatus
    reason: int
    rule: str
    time_ms: int


@dataclass(frozen=True, slots=True)
class OpenOrder(PartRow):
    """An open order, keyed by identifier.

    The encumbrance with the same identifier reserves exactly the units or money that the unfilled quantity needs at the
    limit price.
    """

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 1

    order: TradingOrder


@dataclass(frozen=True, slots=True)
class Queued(PartRow):
    """An order's place in the queue, keyed by book, side, price rank and sequence number, and so sorted by priority."""

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 2

    order: bytes


@dataclass(frozen=True, slots=True)
class Level(PartRow):
    """One price level of a book: its open lots and its number of orders, keyed by book, side and price rank."""

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 3

    lots: int
    count: int


@dataclass(frozen=True, slots=True)
class BookRow(PartRow):
    """An order book, keyed by identifier: the fields of ``SetBook``, and the phase.

    ``tick_value`` is the money for one lot at one tick. Prices lie from ``lowest`` to ``highest``. ``must_close``: the
    book has closed, and the sweep of its orders has not begun. The timetable's next entry is number ``next_entry`` of
    ``next_day``, and its task is at ``next_ms``; 0 without one. A delisted book is deleted on ``next_day``, which is 0
    until its orders have ended.

    ``closes_ms`` is the end of the present session, or of the last one while the book is closed; 0 if none is known.
    It binds even while the timetable's task is late.
    """

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 4

    venue: bytes
    security: bytes
    money: bytes
    tick: int
    lot: int
    buy_lot: int
    tick_value: int
    lowest: int
    highest: int
    reference_price: int
    auction_rule: AuctionRule
    members_only: bool
    phase: BookPhase
    is_halted: bool
    must_close: bool
    price_limit: int
    quoted_per: int
    symbol: str
    halt_reason: str
    calendar: str
    timetable: tuple[PhaseChange, ...]
    next_day: int = 0
    next_entry: int = 0
    next_ms: int = 0
    closes_ms: Annotated[int, since(6)] = 0

    def is_past_close(self, time_ms: int) -> bool:
        return 0 < self.closes_ms <= time_ms

    def value_of(self, quantity: int, price: int) -> int:
        """Return the money for a quantity at a price. Both are whole multiples, so nothing is rounded."""
        return (quantity // self.lot) * (price // self.tick) * self.tick_value

    def reserve_for(self, order: TradingOrder) -> tuple[bytes, int]:
        """Return the asset and amount to reserve for an order's unfilled quantity."""
        if order.side is Side.SELL:
            return self.security, order.remaining
        return self.money, self.value_of(order.remaining, order.price)


@dataclass(frozen=True, slots=True)
class Ticker(PartRow):
    """A book's running totals: the last sequence number, the open lots of each side, and the trades since it last
    opened.

    Each open lot reserves at least one smallest unit of an asset, so a sum of lots fits 64 bits; the units of all bids
    need not. ``volume`` and ``turnover`` stop at 2^64 - 1.
    """

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 5

    sequence: int = 0
    bid_lots: int = 0
    ask_lots: int = 0
    trades: int = 0
    volume: int = 0
    turnover: int = 0
    first_price: int = 0
    high_price: int = 0
    low_price: int = 0
    last_price: int = 0


class Stage(IntEnum):
    """The stages of a book's auction, matching or close (``uncrossing.py``)."""

    MATCHING = 0
    PRICING = 1
    FILLING = 2
    CLEARING = 3
    CLOSING = 4


@dataclass(frozen=True, slots=True)
class Front(SchemaRecord):
    """One side of an auction's price search: the price and the unmatched rest of the last order that it has read.

    ``after`` is that order's position in its side. At the end of the side, ``price`` is 0 and ``is_at_end`` is set.
    """

    after: bytes = b""
    price: int = 0
    left: int = 0
    is_at_end: bool = False

    @property
    def needs_order(self) -> bool:
        return not self.left and not self.is_at_end


@dataclass(frozen=True, slots=True)
class Uncrossing(PartRow):
    """A book's unfinished auction, matching or close. While it exists, the book's orders and cancellations wait.

    ``round`` counts the price searches from 1. The auction price lies from ``low`` to ``high``; while it fills, both
    are that price. ``newcomers``: the buyers read so far that would be new holders under a limit on their number.
    """

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 6

    stage: Stage
    round: int = 1
    bid: Front = Front()
    ask: Front = Front()
    low: int = 0
    high: int = 0
    volume: int = 0
    newcomers: int = 0


@dataclass(frozen=True, slots=True)
class Interest(PartRow):
    """A party's orders that an auction's price search has read, keyed by book and party.

    It has the best bid and ask prices (0 for none), and the quantity of the bids, capped at 2^64 - 1.
    """

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 7

    round: int
    bid_price: int = 0
    ask_price: int = 0
    bid_quantity: int = 0


@dataclass(frozen=True, slots=True)
class Immediate(PartRow):
    """Marks an immediate-or-cancel order that ends with its book's next uncrossing. The key is book and order."""

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 8


@dataclass(frozen=True, slots=True)
class Trader(PartRow):
    """Marks a party that a venue has admitted. The key is the venue and the party."""

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 9


@dataclass(frozen=True, slots=True)
class BookOfSecurity(PartRow):
    """The index of books that are not delisted, by security and venue."""

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 10


@dataclass(frozen=True, slots=True)
class BookOfSymbol(PartRow):
    """The index of books by symbol (``symbol_key``)."""

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 11


@dataclass(frozen=True, slots=True)
class BookOfVenue(PartRow):
    """The index of books by venue."""

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 12


def symbol_key(symbol: str) -> bytes:
    return symbol.encode().ljust(MAX_SYMBOL_BYTES, b"\0")


def side_key(book: bytes, side: Side) -> bytes:
    return book + bytes((side,))


def rank_of(side: Side, price: int) -> bytes:
    """Return 8 bytes by which the better price sorts first."""
    return (U64_MAX - price if side is Side.BUY else price).to_bytes(8, "big")


def price_in(key: bytes) -> int:
    """Return the price in the key of a ``Level`` or a ``Queued``."""
    rank = int.from_bytes(key[34:42], "big")
    return U64_MAX - rank if key[33] == Side.BUY else rank


def position_of(order: TradingOrder) -> bytes:
    """Return an order's 16-byte sort key in the queue of its side: price rank, then sequence number."""
    return rank_of(order.side, order.price) + order.sequence.to_bytes(8, "big")


def require_book(books: Books, identifier: bytes) -> BookRow:
    row = books.row(BookRow, BookRow.key(identifier))
    if row is None:
        raise Refused(Reason.UNKNOWN_BOOK)
    return row


def ticker_of(books: Books, book: bytes) -> Ticker:
    return books.row(Ticker, Ticker.key(book)) or Ticker()


def open_order(books: Books, identifier: bytes) -> TradingOrder | None:
    row = books.row(OpenOrder, OpenOrder.key(identifier))
    return None if row is None else row.order


def finished_order(books: Books, time_ms: int, identifier: bytes) -> FinishedOrder | None:
    """Return an order that ended on the UTC day of this time, or on the day before."""
    keys = (FinishedOrder.key(day_key(time_ms, days_before), identifier) for days_before in (0, 1))
    return next(filter(None, (books.row(FinishedOrder, key) for key in keys)), None)
