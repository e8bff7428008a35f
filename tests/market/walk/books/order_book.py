"""A plain model of one order book, written from docs/market/exchange.md. It sorts and adds up by brute force."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from fractions import Fraction
from math import floor

from p2pledger.primitives.market.trading import AuctionRule, BookPhase, EnterTradingOrder, SetBook, Side
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.rates import BILLION, NO_RATE

_HALF = Fraction(1, 2)
SHUT = (BookPhase.CLOSED, BookPhase.DELISTED)
CALLS = (BookPhase.CALL, BookPhase.LOCKED_CALL)


@dataclass(eq=False)
class Order:
    """``turn`` is its place in time. ``value`` is the money that its fills have paid or brought.

    ``close_ms`` is the end of a day order's session, if a timetable without a calendar tells it.
    """

    id: bytes
    terms: EnterTradingOrder
    price: int
    turn: int
    entered_ms: int
    filled: int = 0
    value: int = 0
    close_ms: int = 0

    @property
    def account(self) -> bytes:
        return self.terms.account or self.terms.by

    @property
    def is_bid(self) -> bool:
        return self.terms.side is Side.BUY

    @property
    def rest(self) -> int:
        return self.terms.quantity - self.filled

    def accepts(self, price: int) -> bool:
        return price <= self.price if self.is_bid else price >= self.price

    def has_expired(self, time_ms: int) -> bool:
        return 0 < self.terms.expires_ms < time_ms


@dataclass
class Uncrossing:
    """The work that a crossed book is owed: an auction, or the rest of a large order.

    ``price`` is that of the auction's last fill. ``has_changed``: an order has ended that the auction may have counted.
    """

    is_auction: bool
    size: int
    price: int = 0
    has_changed: bool = False


@dataclass
class OrderBook:
    """``unit`` is the money for one smallest unit at a price of 1.

    ``is_closing`` and ``was_halted`` last until the book is idle. ``phase_set_ms``: when the venue last set the phase.
    ``was_busy``: the phase began while the work of the one before it went on.
    """

    terms: SetBook
    unit: Fraction
    reference: int = 0
    last_price: int = 0
    phase: BookPhase = BookPhase.CLOSED
    phase_set_ms: int = -1
    is_halted: bool = False
    was_halted: bool = False
    was_busy: bool = False
    is_closing: bool = False
    uncrossing: Uncrossing | None = None
    busy_blocks: int = 0
    orders: dict[bytes, Order] = field(default_factory=dict)

    def best(self, side: Side) -> Order | None:
        orders, sign = (each for each in self.orders.values() if each.terms.side is side), 1 if side else -1
        return min(orders, key=lambda order: (sign * order.price, order.turn), default=None)

    def crossing(self) -> tuple[Order, Order] | None:
        """Return the best bid and the best ask, if they can trade."""
        bid, ask = self.best(Side.BUY), self.best(Side.SELL)
        return (bid, ask) if bid and ask and bid.price >= ask.price else None

    def reserve(self, order: Order) -> tuple[bytes, Fraction]:
        if order.is_bid:
            return self.terms.money, order.rest * order.price * self.unit
        return self.terms.security, Fraction(order.rest)

    def limits(self) -> tuple[int, int]:
        tick, rate = self.terms.tick, Fraction(self.terms.price_limit - NO_RATE, BILLION)
        greatest = (2**64 - 1) // tick * tick
        if not rate:
            return tick, greatest
        low, high = (floor(self.reference * (1 + sign * rate) / tick + _HALF) * tick for sign in (-1, 1))
        return min(max(tick, low), greatest), min(max(tick, high), greatest)

    def close_after(self, time_ms: int) -> int:
        """Return the next close of a timetable that has no calendar, or 0."""
        minutes = [each.minute for each in self.terms.timetable if each.phase is BookPhase.CLOSED]
        times = [(time_ms // DAY_MS + day) * DAY_MS + minute * 60_000 for day in (0, 1) for minute in minutes]
        return 0 if self.terms.calendar else min((each for each in times if each > time_ms), default=0)

    def split(self, ratio: Fraction) -> None:
        """Divide the prices, and round them half up to at least one tick."""
        tick = self.terms.tick
        self.reference, self.last_price = (
            each
            if ratio == 1 or not each
            else min(max(1, floor(each / ratio / tick + _HALF)), (2**64 - 1) // tick) * tick
            for each in (self.reference, self.last_price)
        )

    def change_phase(self, phase: BookPhase, *, is_busy: bool = False) -> None:
        if phase is self.phase:
            return
        self.take_closing_price()
        if self.phase in SHUT and phase not in SHUT:
            self.last_price = 0
            self.is_closing &= is_busy  # A trade of the new session is not the closing price of the last one.
        has_collected, self.phase = self.phase in (*CALLS, BookPhase.BATCH), phase
        self.is_closing |= phase in SHUT
        self.was_busy = is_busy or (self.was_busy and phase in CALLS)
        if is_busy and phase is not BookPhase.DELISTED:
            return
        if phase in CALLS or phase is BookPhase.DELISTED:
            self.uncrossing = None
        elif has_collected or phase is not BookPhase.CLOSED:
            self.begin_auction()

    def take_closing_price(self) -> None:
        if self.is_closing:
            self.reference = self.last_price or self.reference

    def begin_auction(self) -> None:
        if self.crossing() and not self.is_halted:
            self.uncrossing = Uncrossing(True, len(self.orders))

    def auction_price(self) -> int:
        return auction_price(self.orders.values(), self.terms, self.last_price or self.reference)


def auction_price(orders: Iterable[Order], terms: SetBook, reference: int) -> int:
    """Try every limit in the book, by Shanghai's Trading Rules 3.5.2 or Xetra's Market Model Equities, release 14."""
    orders = list(orders)

    def quantity(is_bid: bool, price: int) -> int:
        return sum(order.rest for order in orders if order.is_bid is is_bid and order.accepts(price))

    sides = {price: (quantity(True, price), quantity(False, price)) for price in {order.price for order in orders}}
    volume = max(map(min, sides.values()))
    surplus = {price: demand - supply for price, (demand, supply) in sides.items() if min(demand, supply) == volume}
    if terms.auction_rule is AuctionRule.SHANGHAI:  # All better bids and asks must fill completely.
        surplus = {p: n for p, n in surplus.items() if max(quantity(True, p + 1), quantity(False, p - 1)) <= volume}
    least = min(map(abs, surplus.values()))
    prices = sorted(price for price in surplus if abs(surplus[price]) == least)
    if terms.auction_rule is AuctionRule.SHANGHAI:
        return floor(Fraction(prices[0] + prices[-1], 2 * terms.tick) + _HALF) * terms.tick
    if least:
        prices = [p for p in prices if surplus[p] > 0][-1:] + [p for p in prices if surplus[p] < 0][:1]
    return max(prices, key=lambda price: (-abs(price - reference) if reference else 0, price))
