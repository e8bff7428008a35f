"""The responses of the exchange's views (docs/market/exchange.md).

Prices, quantities (in whole units) and money are exact decimal texts, such as ``1808.08``, and empty where there is
none. Sides, phases and the like are the lower-case names of the enumerations in ``primitives/market/trading.py``.
``next`` starts the next page, and is empty after the last one.
"""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

MAX_LEVELS: Final = 1_000
"""The maximum number of price levels of each side in one response."""
MAX_ACCOUNTS: Final = 256
"""The maximum number of accounts in one query for a ``VenueStanding``."""


@dataclass(frozen=True, slots=True)
class LevelLine:
    """The open quantity at one price, and the number of its orders."""

    price: str
    quantity: str
    count: int


@dataclass(frozen=True, slots=True)
class TickerLine:
    """The best prices, the open quantity of each side, and the trades since the book last opened."""

    best_bid: str
    best_ask: str
    bid_total: str
    ask_total: str
    trades: int
    volume: str
    turnover: str
    first_price: str
    high_price: str
    low_price: str
    last_price: str


@dataclass(frozen=True, slots=True)
class TimetableLine:
    """A phase, and the local time at which it begins."""

    time: str
    phase: str


@dataclass(frozen=True, slots=True)
class BookLine:
    """A book with the terms of ``SetBook``, its phase and its ticker.

    ``lowest`` and ``highest`` are the price limits. ``is_uncrossing`` means that an auction, a large order or the close
    is under way, and new orders wait. ``next_phase_ms`` is the time of the timetable's next entry.
    """

    book: bytes
    symbol: str
    venue: bytes
    security: bytes
    money: bytes
    phase: str
    is_halted: bool
    halt_reason: str
    is_uncrossing: bool
    tick: str
    lot: str
    buy_lot: str
    quoted_per: int
    reference_price: str
    price_limit: str
    lowest: str
    highest: str
    auction_rule: str
    members_only: bool
    calendar: str
    timetable: tuple[TimetableLine, ...]
    next_phase_ms: int
    ticker: TickerLine
    security_decimals: int
    money_decimals: int


@dataclass(frozen=True, slots=True)
class BookList:
    """A page of books."""

    lines: tuple[BookLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class IndicativeLine:
    """The result that an auction would have now. ``price`` is empty if nothing crosses.

    ``surplus`` is the quantity that ``surplus_side`` would have left at that price. ``basis`` is ``screened`` if the
    orders that the auction would cancel are left out. It is ``levels`` if all orders count, because there are too many
    to check or the whole book is blocked.
    """

    price: str
    volume: str
    surplus: str
    surplus_side: str
    basis: str


@dataclass(frozen=True, slots=True)
class BookDepth:
    """A book with the best levels of each side. ``indicative`` is None unless orders wait for an auction."""

    line: BookLine
    bids: tuple[LevelLine, ...]
    asks: tuple[LevelLine, ...]
    indicative: IndicativeLine | None


@dataclass(frozen=True, slots=True)
class TradingOrderLine:
    """A trading order. ``status`` is open, filled, cancelled, expired or replaced.

    ``price`` is its limit or cap. ``filled`` and ``value`` (the money paid or received) include the orders that it
    replaced, and ``remaining`` is 0 once it has ended. ``reason`` and ``rule`` say why the ledger cancelled it.
    """

    order: bytes
    book: bytes
    symbol: str
    venue: bytes
    security: bytes
    money: bytes
    account: bytes
    side: str
    price: str
    quantity: str
    filled: str
    remaining: str
    value: str
    time_in_force: str
    self_trade: str
    reference: str
    replaces: bytes
    is_by_venue: bool
    entered_ms: int
    expires_ms: int
    status: str
    reason: str
    rule: str
    finished_ms: int


@dataclass(frozen=True, slots=True)
class TradingOrders:
    """A page of open trading orders."""

    lines: tuple[TradingOrderLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class Traders:
    """A page of the parties that a venue has admitted to its members-only books."""

    venue: bytes
    lines: tuple[bytes, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class VenueStanding:
    """Whether a venue is expelled, and whether each account that was named has authorised it.

    Each value is ``yes`` or ``no``, or ``hidden`` if the reader may read neither the venue nor that account.
    """

    expelled: str
    authorities: tuple[str, ...]
