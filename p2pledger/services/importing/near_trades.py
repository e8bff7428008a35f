"""Finds the trades that a row of both sides may repeat with other terms. Booking it beside them could settle twice.

Two trades are *similar* if they have the same firms, security, direction and trade date, like the ledger's rivals
(``bookings/rivals.py``). They are *near* if they also differ in only one term, like the two sides of a break.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.responses.bookings import FirmTradeLine
from p2pledger.services.importing.booking import ImportedTrade
from p2pledger.services.importing.market import Market


class _Terms(NamedTuple):
    quantity: int
    amount: int
    settle_day: int


class NearTrades:
    """Trades that others have stated, each with the words that name it in a refusal."""

    def __init__(self, market: Market) -> None:
        self._market = market
        self._names: defaultdict[tuple[bytes, bytes, bytes, int], dict[_Terms, str]] = defaultdict(dict)

    def __bool__(self) -> bool:
        return bool(self._names)

    def add(self, stated: ImportedTrade | Instruct | FirmTradeLine, name: str) -> None:
        firm = self._market.firm
        legs = [(firm(leg.giver), firm(leg.taker), leg.asset, leg.amount) for leg in stated.legs]
        for seller, buyer, asset, quantity in legs:
            amount = sum(paid for payer, payee, _, paid in legs if (payer, payee) == (buyer, seller))
            terms = _Terms(quantity, amount, stated.settle_day)
            self._names[seller, buyer, asset, stated.trade_day].setdefault(terms, name)

    def _similar(self, trade: ImportedTrade) -> Iterator[tuple[_Terms, str]]:
        subject = self._market.firm(trade.seller), self._market.firm(trade.buyer), trade.asset, trade.trade_day
        return iter(self._names.get(subject, {}).items())

    def find_similar(self, trade: ImportedTrade) -> str:
        """Return the name of a similar trade, or ""."""
        return next((name for _, name in self._similar(trade)), "")

    def find_near(self, trade: ImportedTrade) -> str:
        """Return the name of a near trade, or ""."""
        own = _Terms(trade.quantity, trade.amount, trade.settle_day)
        return next((name for terms, name in self._similar(trade) if _count_differences(own, terms) <= 1), "")


def _count_differences(one: _Terms, other: _Terms) -> int:
    """Another quantity at the same price is one difference. Each amount may have been rounded."""
    rounding = (one.quantity + other.quantity) * (one.quantity != other.quantity)
    has_same_price = 2 * abs(one.amount * other.quantity - other.amount * one.quantity) <= rounding
    has_other_amount = one.amount != other.amount and not has_same_price
    return (one.quantity != other.quantity) + has_other_amount + (one.settle_day != other.settle_day)
