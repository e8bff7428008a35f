"""A seeded flow of trading orders and cancellations, and a recount that shares no code with the ledger.

The mix is that of a liquid share at the Shanghai Stock Exchange: three messages in four are new limit orders, one is a
cancellation, and there are about 0.3 trades for each message. The ledger may execute messages in another sequence than
they were sent, so the flow is built to be valid in any sequence:

- Half of the messages are orders near the middle price. They trade with each other.
- A quarter are orders beyond the reach of those. A quarter cancel the oldest such order, which is long final.
- In each book half of the brokers buy and the others sell, so nobody meets an order of its own.
"""

from __future__ import annotations

import random
from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count
from typing import Final

from p2pledger.lab.load.trades import Trade
from p2pledger.primitives.market.trading import CancelTradingOrder, EnterTradingOrder, Side
from p2pledger.primitives.text.prices import PRICE_SCALE

TICK: Final = PRICE_SCALE // 100
"""The price step: the smallest unit of a currency with two decimals."""
LOT: Final = 100
_NEAR_TICKS: Final = 5
_FAR_TICKS: Final = 200
_LOTS: Final = (1,) * 17 + (2, 2, 5)


class OrderFlow:
    """Generates trading orders and cancellations by ``accounts`` in ``books``. Equal seeds give equal messages.

    ``sides`` names the buyers and the sellers of a book, instead of halves of ``accounts``.
    """

    def __init__(
        self,
        books: Sequence[bytes],
        accounts: Sequence[bytes],
        seed: int,
        sides: Mapping[bytes, Mapping[Side, Sequence[bytes]]] | None = None,
    ) -> None:
        self._random = random.Random(f"p2pledger order flow {seed}")
        self._books: list[tuple[bytes, int, Mapping[Side, Sequence[bytes]]]] = []
        for book in books:
            middle, shuffled = self._random.randint(500, 20_000), self._random.sample(accounts, len(accounts))
            self._books.append((book, middle, sides[book] if sides else {side: shuffled[side::2] for side in Side}))
        self._salts = count()
        self._far: deque[tuple[bytes, bytes]] = deque()

    def opening(self, orders: int) -> list[EnterTradingOrder]:
        """Return the orders that rest in the books before the flow begins.

        The flow always cancels its oldest resting order, starting with these. An order is therefore cancelled only
        after about ``orders`` newer resting orders have been sent.
        """
        return [self._order(is_far=True) for _ in range(orders)]

    def messages(self) -> Iterator[EnterTradingOrder | CancelTradingOrder]:
        kinds = ["near", "near", "far", "cancel"]
        while True:
            self._random.shuffle(kinds)
            for kind in kinds:
                yield CancelTradingOrder(*self._far.popleft()) if kind == "cancel" else self._order(kind == "far")

    def _order(self, is_far: bool) -> EnterTradingOrder:
        choice, between = self._random.choice, self._random.randint
        (book, middle, accounts), side = choice(self._books), choice((Side.BUY, Side.SELL))
        behind = between(_NEAR_TICKS + 1, _FAR_TICKS) if is_far else between(-_NEAR_TICKS, 0)
        price = middle - behind if side is Side.BUY else middle + behind
        salt = next(self._salts).to_bytes(16, "big")
        order = EnterTradingOrder(choice(accounts[side]), salt, book, side, choice(_LOTS) * LOT, price * TICK)
        if is_far:
            self._far.append((order.by, order.id))
        return order


@dataclass(slots=True)
class _Resting:
    id: bytes
    broker: str
    price: int
    quantity: int


class Recount:
    """Matches limit orders by price and time. ``open_units`` is by security and side."""

    def __init__(self, money: str) -> None:
        self._money = money
        self._queues: defaultdict[tuple[str, Side], list[tuple[int, int, _Resting]]] = defaultdict(list)
        self._open: dict[bytes, tuple[str, Side, _Resting]] = {}
        self._sequence = count()
        self.open_units: Counter[tuple[str, Side]] = Counter()

    def enter(self, order: EnterTradingOrder, broker: str, security: str) -> list[Trade]:
        """Match a new order, add any unfilled quantity to the book, and return the resulting trades."""
        side, trades = order.side, []
        new, sign = _Resting(order.id, broker, order.price // TICK, order.quantity), -1 if side is Side.BUY else 1
        opposite = self._queues[security, side.opposite]
        while new.quantity and opposite and sign * (old := opposite[0][2]).price >= sign * new.price:
            if quantity := min(new.quantity, old.quantity):
                seller, buyer = (old.broker, broker) if side is Side.BUY else (broker, old.broker)
                trades.append(Trade.plain(seller, buyer, security, quantity, self._money, price=quantity * old.price))
                new.quantity, old.quantity = new.quantity - quantity, old.quantity - quantity
                self.open_units[security, side.opposite] -= quantity
            if not old.quantity:
                self._open.pop(heappop(opposite)[2].id, None)
        if new.quantity:
            heappush(self._queues[security, side], (sign * new.price, next(self._sequence), new))
            self._open[new.id] = security, side, new
            self.open_units[security, side] += new.quantity
        return trades

    def cancel(self, identifier: bytes) -> bool:
        """Cancel an order, and return whether it was open."""
        if identifier not in self._open:
            return False
        security, side, order = self._open.pop(identifier)
        self.open_units[security, side] -= order.quantity
        order.quantity = 0
        return True
