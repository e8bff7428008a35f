"""The over-the-counter board in the walks: what is drawn, and the ways on which quotes move units."""

from p2pledger.market.conditions.postings import PostingRow
from p2pledger.primitives.market.board import (
    AcceptQuote,
    DeclinePosting,
    PostIndication,
    RequestQuotes,
    SendQuote,
    WithdrawPosting,
)
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.offers import TakeOffer, WithdrawOffer
from p2pledger.primitives.market.trading import Side
from tests.market.market_world import BOND, CASH, DAY_MS, HOUR_MS, SHARE

_PRICES = (100_000_000, 50_000_000, 2_500_000, 1_000_000, 1_500_000, 12_345)
"""From 1.00 down to prices at which only an even quantity, or hardly any, has an exact value."""


def draw(room, kind):
    """A transaction that ends with an operation of this kind. It first makes a posting to act on, if there is none."""
    there = [(key[1:33], row) for key, row in room.books.rows(PostingRow) if row.by in room.signs]
    needs_quote = room.one_in(2) or (kind is AcceptQuote and not room.one_in(8))
    wanted = [each for each in there if each[1].is_firm or not needs_quote]
    if kind in (PostIndication, RequestQuotes):
        drawn = [_notice(room, kind)]
    elif wanted and not room.one_in(5):
        identifier, row = room.pick(wanted)
        drawn = [_act(room, kind, identifier, row, row.addressees, row.quantity - row.filled, row.is_firm)]
    else:
        notice = _notice(room, room.pick((PostIndication, RequestQuotes)))
        drawn = [notice, _act(room, SendQuote, notice.id, notice, getattr(notice, "dealers", ()), notice.quantity)]
        if kind is not SendQuote or needs_quote:
            drawn.append(_act(room, kind, drawn[1].id, drawn[1], (notice.by,), drawn[1].quantity, True))
    if room.one_in(10):
        drawn[-1] = room.spoilt(drawn[-1])
    return drawn


def _expiry(room):
    return room.now_ms + room.pick((5_000, 60_000, HOUR_MS, HOUR_MS, DAY_MS, DAY_MS, 3 * DAY_MS))


def _notice(room, kind):
    by = room.person()
    terms = by, room.salt(), room.pick(tuple(Side)), room.pick((BOND, SHARE)), room.pick((2, 4, 12)), CASH
    if kind is PostIndication:
        return kind(*terms, _expiry(room), room.pick((0, *_PRICES)))
    return kind(*terms, _expiry(room), tuple(sorted({room.other(by) for _ in range(room.dice.below(4))})))


def _act(room, kind, identifier, posting, addressees, left, is_firm=False):
    """An operation on a posting, which is given as its row or its operation."""
    by = room.pick(addressees) if addressees and not room.one_in(8) else room.other(posting.by)
    if kind is SendQuote:
        side, quantity = posting.side.opposite, room.pick((left, left, 2, 6))
        terms = side, posting.security, quantity, room.pick(_PRICES), posting.money, _expiry(room)
        return SendQuote(by, room.salt(), identifier, *terms, room.pick((0, 0, 0, 2, quantity)))
    is_plain = is_firm and room.one_in(5)  # A quote is also a standing offer.
    if kind is AcceptQuote:
        quantity = room.pick((left, left, 2, 1, left + 2))
        return TakeOffer(identifier, by, 1) if is_plain else AcceptQuote(by, identifier, posting.security, quantity)
    if kind is DeclinePosting:
        return DeclinePosting(by, identifier)
    return WithdrawOffer(identifier, posting.by) if is_plain else WithdrawPosting(posting.by, identifier)


def offer_of(books, quote):
    return quote.offer(books.asset(quote.security).decimals, books.asset(quote.money).decimals)


def add_ways(ways, before, after, acts):
    """A quote is set aside from its author's free units, and goes to its addressee or back."""
    quotes = {key[1:33]: row for key, row in before.rows(PostingRow) if row.is_firm}
    for act in acts:
        ended = []
        if isinstance(act, SendQuote):
            # The books check which of these quotes ends.
            ended = [
                each for each, quote in quotes.items() if (quote.security, quote.money) == (act.security, act.money)
            ]
            quotes[act.id] = act
            asset, amount = _legs(after, act, act.quantity)[0]
            ways.set_aside(asset, act.by, Bucket.ESCROWED, amount, act.id)
        elif isinstance(act, AcceptQuote):
            quote = quotes[act.quote]
            (gives, given), (takes, taken) = _legs(after, quote, act.quantity)
            ways.leave(gives, quote.by, Bucket.ESCROWED, given, act.quote)
            ways.leave(takes, act.by, Bucket.FREE, taken)
            ways.gains |= {(gives, act.by), (takes, quote.by)}
        elif isinstance(act, DeclinePosting | WithdrawPosting) and act.posting in quotes:
            ended = [act.posting]
        for each in ended:
            asset, amount = _legs(after, quotes[each], quotes[each].quantity)[0]
            ways.leave(asset, quotes[each].by, Bucket.ESCROWED, amount, each)


def _legs(books, quote, quantity):
    """Return what the author of a quote gives for a quantity, and what it takes."""
    value = quantity * quote.price * 10 ** books.asset(quote.money).decimals
    legs = (quote.security, quantity), (quote.money, value // 10 ** (8 + books.asset(quote.security).decimals))
    return legs if quote.side is Side.SELL else legs[::-1]
