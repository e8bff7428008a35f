"""The price of a call auction, found in one pass that reads only the orders that trade, and the next of each side.

Match the best bids against the best asks until they no longer cross. That gives the greatest volume, and every price
from the last matched ask to the last matched bid achieves it. An unmatched bid or ask inside that range narrows it,
because a price beyond its limit would leave a better order unfilled, and a larger surplus. No limit lies strictly
inside what remains, so two candidates are left, ``low`` and ``high``:

    unmatched bids at low    unmatched asks at high    the price
    yes                      no                        high
    no                       yes                       low
    yes                      yes                       the one with the smaller surplus: offset both, and look again
    no                       no                        by the book's rule

Shanghai's and Xetra's rules differ only in the last line.
"""

from __future__ import annotations

from itertools import takewhile
from typing import NamedTuple

from p2pledger.market.features.exchange.matching import OrderBook
from p2pledger.market.features.exchange.rows import Front, Stage, Uncrossing
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.trading import AuctionRule, Side


def offset(search: Uncrossing) -> Uncrossing:
    """Advance an auction's price search by matching its current bid against its current ask.

    The search is over if neither side ``needs_order`` afterwards.
    """
    bid, ask = search.bid, search.ask
    quantity = min(bid.left, ask.left)
    if quantity and bid.price >= ask.price:
        search = replace(search, low=ask.price, high=bid.price, volume=search.volume + quantity)
    elif search.volume:
        low, high = max(search.low, bid.price), min(search.high, ask.price or search.high)
        search = replace(search, low=low, high=high)
        if not bid.price == low < high == ask.price:
            return search
    else:
        return search
    return replace(search, bid=replace(bid, left=bid.left - quantity), ask=replace(ask, left=ask.left - quantity))


def price_of(search: Uncrossing, book: OrderBook) -> int:
    """Return the price at the end of a search; 0 if nothing crosses."""
    low, high, row = search.low, search.high, book.row
    if low == high or search.bid.price == low:
        return high
    if search.ask.price == high:
        return low
    if row.auction_rule is AuctionRule.SHANGHAI:
        return (low // row.tick + high // row.tick + 1) // 2 * row.tick
    reference = book.ticker.last_price or row.reference_price
    return low if reference and abs(reference - low) < abs(reference - high) else high


class Indicative(NamedTuple):
    """The result that an auction would have now. ``buy_surplus`` is negative if sellers are left over."""

    price: int
    volume: int
    buy_surplus: int


def indicative(book: OrderBook) -> Indicative:
    """Price an auction from the book's levels, as if every order may fill. It reads each level that crosses."""
    search, bids, asks = Uncrossing(Stage.PRICING), book.levels(Side.BUY), book.levels(Side.SELL)
    while search.bid.needs_order or search.ask.needs_order:
        bid, ask = (
            next((Front(b"", price, level.quantity) for price, level in levels), Front(is_at_end=True))
            if front.needs_order
            else front
            for front, levels in ((search.bid, bids), (search.ask, asks))
        )
        search = offset(replace(search, bid=bid, ask=ask))
    return result_at(book, price_of(search, book), search.volume)


def result_at(book: OrderBook, price: int, volume: int) -> Indicative:
    """Return an auction's result from the price and volume of a search, with the surplus at that price."""
    if not price:
        return Indicative(0, 0, 0)
    demand = sum(level.quantity for _, level in takewhile(lambda each: each[0] >= price, book.levels(Side.BUY)))
    supply = sum(level.quantity for _, level in takewhile(lambda each: each[0] <= price, book.levels(Side.SELL)))
    return Indicative(price, volume, demand - supply)
