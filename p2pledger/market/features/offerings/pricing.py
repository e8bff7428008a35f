"""The ranks of bids, and the money that they set aside and pay.

A bid's *rank* orders it: a lower rank is a better bid. Rank 0 is a subscription at the fixed price, or a
non-competitive bid. Amounts of money are rounded up once for each subscription.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import gcd

from p2pledger.engine.ledger.books import Books
from p2pledger.market.rule import require_asset
from p2pledger.primitives.market.allotment import COUPON_STEP, PAR, bill_price, divide_round_up, note_price
from p2pledger.primitives.market.offerings import Method, OpenOffering
from p2pledger.primitives.text.prices import PRICE_SCALE
from p2pledger.primitives.text.rates import NO_RATE


def rank_of(terms: OpenOffering, limit: int) -> int:
    """Return the rank of a competitive bid at a price or an encoded rate."""
    return limit - NO_RATE + 1 if terms.method.is_by_rate else terms.max_price - limit + 1


def limit_of(terms: OpenOffering, rank: int) -> int:
    """Return the price or encoded rate that a bid's rank stands for. For rank 0 it is the worst that the issuer
    accepts.
    """
    if terms.method.is_by_rate:
        return rank - 1 + NO_RATE if rank else terms.max_rate
    return terms.max_price - rank + 1 if rank else terms.price


def price_at(terms: OpenOffering, rank: int) -> tuple[int, int]:
    """Return (unit price, fraction of it that is paid) if the offering clears at this rank. ``PAR`` is 100 %."""
    if not terms.method.is_by_rate:
        return limit_of(terms, rank), PAR
    per_hundred = note_price if terms.method is Method.YIELD_AUCTION else bill_price
    return terms.price, per_hundred(limit_of(terms, rank) - NO_RATE, terms.term)


def _highest_price(terms: OpenOffering, rank: int) -> tuple[int, int]:
    """Return the highest price that a bid of this rank may have to pay, in the form of ``price_at``.

    In a yield auction the coupon rises in steps with the clearing yield, so even a bid at a high yield may have to pay
    par.
    """
    rank = max(rank, int(terms.method.is_auction))
    if terms.method is Method.YIELD_AUCTION and rank > COUPON_STEP:
        return terms.price, PAR
    return price_at(terms, rank)


def cost(books: Books, terms: OpenOffering, parts: Iterable[tuple[int, int, int]]) -> int:
    """Return the money due for (quantity, unit price, fraction of the price paid) triples, rounded up once."""
    value = sum(quantity * price * per_hundred for quantity, price, per_hundred in parts)
    security, money = require_asset(books, terms.security), require_asset(books, terms.money)
    return divide_round_up(value * 10**money.decimals, PRICE_SCALE * PAR * 10**security.decimals)


def funds_for(books: Books, terms: OpenOffering, bids: Iterable[tuple[int, int]]) -> int:
    """Return the money that covers (rank, quantity) bids at every price at which they can win."""
    return cost(books, terms, ((quantity, *_highest_price(terms, rank)) for rank, quantity in bids))


def step_of(books: Books, terms: OpenOffering) -> int:
    """Return the multiple to which pro-rata allotments are rounded.

    It is the lot, unless each investor first gets one lot: then it is the greatest common divisor of the lot and a
    whole unit.
    """
    whole = 10 ** require_asset(books, terms.security).decimals
    return gcd(terms.lot_units, whole) if terms.method.gives_one_lot_first else terms.lot_units
