"""The open postings of the board and the trades from them, kept from the operations that succeeded."""

from collections import Counter
from dataclasses import dataclass
from fractions import Fraction

from p2pledger.market.conditions.parties import party_of
from p2pledger.market.conditions.postings import PostingRow
from p2pledger.market.holdings.buckets import Spot, amount_in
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
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.market.trading import Side
from tests.market.walk.books.records import scale


@dataclass
class _Open:
    terms: PostIndication | RequestQuotes | SendQuote
    addressees: set[bytes]
    left: int
    negotiation: tuple[bytes, bytes] | None = None


class Board:
    def __init__(self, counts):
        self._counts, self._open = counts, {}

    def block(self, block):
        due, old = Counter(), set(self._open)
        for act in block.operations:
            yield from self._enter(block.after, act, due)
        moved = Counter((each.asset, each.source, each.target, each.amount) for each in block.movements)
        if due - moved:
            yield f"accepted quotes did not settle at their prices: {due - moved}"
        seized = {each.source_spot.reference for each in block.movements if each.operation == Order.code}
        rows = {key[1:33]: row for key, row in block.after.rows(PostingRow)}
        for identifier in rows.keys() - self._open.keys():
            yield f"posting {identifier.hex()} should have ended"
        for identifier, posting in list(self._open.items()):
            terms, row = posting.terms, rows.get(identifier)
            if row is None:
                is_cancelled = identifier in seized or terms.security in block.cancelled
                if terms.expires_ms >= block.time_ms and not is_cancelled:
                    yield f"posting {identifier.hex()} has vanished"
                self._counts["postings that expired or were seized"] += 1
                del self._open[identifier]
            elif identifier in old and any(each.terms.asset == terms.security for each in block.converted):
                yield f"posting {identifier.hex()} has outlived its units"
            elif terms.expires_ms + 1 < block.time_ms and not block.has_backlog:
                yield f"posting {identifier.hex()} has outlived its expiry"
            elif (row.quantity - row.filled, set(row.addressees)) != (posting.left, posting.addressees):
                yield f"posting {identifier.hex()} has another quantity or other addressees"
            elif posting.negotiation:
                asset, amount = _legs(block.after, terms, posting.left)[0]
                if amount_in(block.after, asset, terms.by, Spot(Bucket.ESCROWED, identifier)) != amount:
                    yield f"quote {identifier.hex()} is not covered exactly"

    def _enter(self, books, act, due):
        match act:
            case PostIndication() | RequestQuotes():
                self._open[act.id] = _Open(act, set(getattr(act, "dealers", ())), act.quantity)
            case SendQuote():
                answered = self._open[act.answers]
                dealer = act.by if act.by in answered.addressees else party_of(books, act.by)
                if (answered.addressees and dealer not in answered.addressees) or act.side is answered.terms.side:
                    yield "a quote was sent by an outsider, or on the wrong side"
                negotiation = answered.negotiation or (act.answers, dealer)
                self._open = {key: each for key, each in self._open.items() if each.negotiation != negotiation}
                self._open[act.id] = _Open(act, {answered.terms.by}, act.quantity, negotiation)
                self._counts["counter-offers"] += bool(answered.negotiation)
            case AcceptQuote() | TakeOffer() if act.offer in self._open:
                quote = self._open[act.offer]
                quantity = act.quantity if isinstance(act, AcceptQuote) else act.lots * _lot(books, quote.terms)
                if act.by not in quote.addressees or quantity > quote.left or quantity % _lot(books, quote.terms):
                    yield "a quote was accepted by an outsider, or for a wrong quantity"
                (gives, given), (takes, taken) = _legs(books, quote.terms, quantity)
                due.update([(gives, quote.terms.by, act.by, given), (takes, act.by, quote.terms.by, taken)])
                self._counts["accepted quotes"] += 1
                for each in self._open.keys() & {act.offer, quote.negotiation[0]}:
                    self._open[each].left -= quantity
                    if self._open[each].left <= 0:
                        del self._open[each]
            case DeclinePosting():
                addressees = self._open[act.posting].addressees
                addressees.remove(act.by if act.by in addressees else party_of(books, act.by))
                if not addressees:
                    del self._open[act.posting]
            case WithdrawPosting():
                if self._open.pop(act.posting).terms.by != act.by:
                    yield "a posting was withdrawn by an outsider"
            case WithdrawOffer():
                self._open.pop(act.offer, None)


def _unit_value(books, quote):
    return Fraction(quote.price, 10**8) * scale(books, quote.security, quote.money)


def _lot(books, quote):
    return quote.lot or _unit_value(books, quote).denominator


def _legs(books, quote, quantity):
    """The value is a fraction, so a rounded payment would differ from it."""
    legs = (quote.security, quantity), (quote.money, quantity * _unit_value(books, quote))
    return legs if quote.side is Side.SELL else legs[::-1]
