"""The rules of the over-the-counter board.

An indication or a request binds nobody. Each dealer that answers it opens a *negotiation* with its author. A
negotiation has one open quote: a counter-offer or a new quote ends the previous one, and releases its reservation. So
neither side is ever bound twice in one negotiation, and the negotiations of a posting are bounded by counting quotes.

A dealer is one of the named accounts, or a registered party if everybody is asked. Anybody can open accounts, so
counting those would let one party take all places.

A quote is a standing offer that only its addressee can take. It is placed and taken by the rules of offers, so their
permissions and guards apply. It stays firm when the indication or request ends.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import party_of, same_party
from p2pledger.market.conditions.postings import (
    Negotiation,
    PostingKind,
    PostingRow,
    add_posting,
    delete_posting,
    listed_posting,
    posting_of,
)
from p2pledger.market.features.offers.rules import TakeOfferRule, end_offer, place_offer, require_offer
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account, require_amount, require_asset
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.board import (
    MAX_DEALERS,
    AcceptQuote,
    DeclinePosting,
    PostIndication,
    Posting,
    RequestQuotes,
    SendQuote,
    WithdrawPosting,
)
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import DAY_MS

MAX_LIFETIME_DAYS: Final = 31


def _require_posting(books: Books, identifier: bytes) -> PostingRow:
    row = posting_of(books, identifier)
    if row is None:
        raise Refused(Reason.UNKNOWN_POSTING)
    return row


def _new_row(
    books: Books, block: BlockContext, posting: Posting, what: PostingKind, addressees: tuple[bytes, ...], price: int
) -> PostingRow:
    """Validate the terms that all postings have."""
    if posting_of(books, posting.id) is not None:
        raise Refused(Reason.IDENTIFIER_USED)
    require_amount(posting.quantity)
    if require_asset(books, posting.security).kind is not AssetKind.SECURITY:
        raise Refused(Reason.BAD_POSTING, "the asset to trade is not a security")
    if require_asset(books, posting.money).kind is not AssetKind.MONEY:
        raise Refused(Reason.BAD_POSTING, "the asset that pays is not money")
    if posting.expires_ms < block.time_ms:
        raise Refused(Reason.WRONG_TIME, "the expiry has passed")
    if posting.expires_ms > block.time_ms + MAX_LIFETIME_DAYS * DAY_MS:
        raise Refused(Reason.WRONG_TIME, f"a posting expires within {MAX_LIFETIME_DAYS} days")
    for account in addressees:
        require_account(books, account)
        if same_party(books, posting.by, account):
            raise Refused(Reason.SELF_TRADE)
    require_unexpelled(books, addressees)
    terms = posting.side, posting.security, posting.quantity, price, posting.money
    return PostingRow(what, posting.by, addressees, *terms, block.time_ms, posting.expires_ms)


def _require_permission(books: Books, block: BlockContext, operation: Posting | AcceptQuote) -> None:
    permissions.require(books, block, operation.by, operation.code, asset=operation.security, amount=operation.quantity)


def _addressee(books: Books, row: PostingRow, account: bytes) -> bytes:
    """Return the addressee of a posting for which an account acts, or refuse with ``not_addressed``.

    Any account of a party may answer a request to that party.
    """
    for each in (account,) if row.is_firm else (account, party_of(books, account)):
        if each is not None and each in row.addressees:
            return each
    raise Refused(Reason.NOT_ADDRESSED)


def _end(books: Books, block: BlockContext, identifier: bytes, row: PostingRow, operation: int) -> None:
    if row.is_firm:
        end_offer(books, block, identifier, require_offer(books, identifier), operation)
    else:
        delete_posting(books, identifier)


class _SignedBy:
    def must_sign(self, books: Books, operation: Any) -> Iterator[bytes]:
        yield operation.by


class PostIndicationRule(_SignedBy):
    """Lists an indication of interest on the board.

    who may     any account owner
    signed by   by
    needs       a security, a money and a quantity; an expiry within 31 days
    changes     a new posting, with its expiry scheduled
    refuses     not_permitted, identifier_used, zero_amount, unknown_asset, bad_posting, wrong_time
    """

    def execute(self, books: Books, operation: PostIndication, block: BlockContext) -> None:
        _require_permission(books, block, operation)
        add_posting(books, operation.id, _new_row(books, block, operation, PostingKind.INDICATION, (), operation.price))


class RequestQuotesRule(_SignedBy):
    """Sends a request for quotes to named dealers, or lists it on the board.

    who may     any account owner
    signed by   by
    needs       a security, a money and a quantity; an expiry within 31 days; dealers of other parties
    changes     a new posting, with its expiry scheduled
    refuses     not_permitted, identifier_used, zero_amount, unknown_asset, bad_posting, wrong_time, unknown_account,
                self_trade, expelled
    """

    def execute(self, books: Books, operation: RequestQuotes, block: BlockContext) -> None:
        _require_permission(books, block, operation)
        add_posting(books, operation.id, _new_row(books, block, operation, PostingKind.REQUEST, operation.dealers, 0))


class SendQuoteRule(_SignedBy):
    """Answers a posting with a standing offer to its author, which replaces the open quote of this negotiation.

    who may     an addressee of the posting; if it has none, any account of a registered party
    signed by   by
    needs       an unexpired posting with the same security and money, on the other side; a quantity of whole lots
                whose value needs no rounding; an expiry within 31 days; enough free units; for a new negotiation,
                fewer than 32 others
    changes     the negotiation's previous quote ends, and its units are free again; the securities or the money move
                from free to escrowed; a new posting and its standing offer
    refuses     not_permitted, unknown_posting, not_addressed, unknown_party, late, identifier_used, zero_amount,
                unknown_asset, bad_posting, wrong_time, self_trade, expelled, too_many_quotes, overflow,
                insufficient_free, the guards
    """

    def execute(self, books: Books, operation: SendQuote, block: BlockContext) -> None:
        _require_permission(books, block, operation)
        answered = _require_posting(books, operation.answers)
        dealer = _addressee(books, answered, operation.by) if answered.addressees else party_of(books, operation.by)
        if dealer is None:
            raise Refused(Reason.UNKNOWN_PARTY, "only registered parties answer postings to everybody")
        if block.time_ms > answered.expires_ms:
            raise Refused(Reason.LATE, "expiry of the posting")
        what = PostingKind.COUNTER_OFFER if answered.is_firm else PostingKind.QUOTE
        row = _new_row(books, block, operation, what, (answered.by,), operation.price)
        if (row.security, row.money) != (answered.security, answered.money):
            raise Refused(Reason.BAD_POSTING, "the answered posting has another security or money")
        if row.side is answered.side:
            raise Refused(Reason.BAD_POSTING, "an answer takes the opposite side")
        if not operation.price:
            raise Refused(Reason.BAD_POSTING, "a quote needs a price")

        decimals = require_asset(books, row.security).decimals
        offer = operation.offer(decimals, require_asset(books, row.money).decimals, answered.by)
        lot = offer.gives_amount if row.side is Side.SELL else offer.takes_amount
        if operation.lot and operation.quantity % operation.lot:
            raise Refused(Reason.BAD_POSTING, "the quantity is not a multiple of the lot")
        if operation.quantity % lot or operation.lot not in (0, lot):
            raise Refused(Reason.BAD_POSTING, f"the value is exact only for multiples of {amount_text(lot, decimals)}")

        origin, dealer = (answered.origin, answered.dealer) if answered.is_firm else (operation.answers, dealer)
        self._make_room(books, block, operation, origin, dealer)
        place_offer(books, block, offer, operation.id, is_quote=True)
        add_posting(books, operation.id, replace(row, lot=lot, origin=origin, dealer=dealer))

    def _make_room(self, books: Books, block: BlockContext, operation: SendQuote, origin: bytes, dealer: bytes) -> None:
        """End a dealer's open quote on a posting. For a new dealer, refuse if the posting has too many negotiations."""
        if (negotiation := books.row(Negotiation, Negotiation.key(origin, dealer))) is not None:
            previous = listed_posting(books, negotiation.quote)
            if operation.by not in (previous.by, *previous.addressees):  # Other keys may control that account.
                raise Refused(Reason.TOO_MANY_QUOTES, "another account of this party is negotiating")
            _end(books, block, negotiation.quote, previous, operation.code)
        elif next(islice(books.rows(Negotiation, Negotiation.prefix(origin)), MAX_DEALERS - 1, None), None):
            raise Refused(Reason.TOO_MANY_QUOTES, f"{MAX_DEALERS} other parties are negotiating")


class AcceptQuoteRule(_SignedBy):
    """Takes a quantity of a quote's standing offer.

    who may     the addressee of the quote
    signed by   by
    needs       an unexpired quote for this security; whole lots, and no more than are left; enough free units
    changes     the securities and the money are exchanged; the quote shrinks or ends, and so does the indication or
                request with which its negotiation began
    refuses     not_permitted, unknown_posting, bad_posting, not_addressed, zero_amount, late, self_trade, expelled,
                insufficient_encumbered, insufficient_free, the guards
    """

    def execute(self, books: Books, operation: AcceptQuote, block: BlockContext) -> None:
        _require_permission(books, block, operation)
        row = _require_posting(books, operation.quote)
        if not row.is_firm:
            raise Refused(Reason.BAD_POSTING, "only a quote can be accepted: answer this with a quote")
        _addressee(books, row, operation.by)
        if operation.security != row.security:
            raise Refused(Reason.BAD_POSTING, "the quote is for another security")
        require_amount(operation.quantity)
        decimals = require_asset(books, row.security).decimals
        if operation.quantity > (left := row.quantity - row.filled):
            raise Refused(Reason.INSUFFICIENT_ENCUMBERED, f"the quote has {amount_text(left, decimals)} left")
        if operation.quantity % row.lot:
            raise Refused(Reason.BAD_POSTING, f"the quote trades in multiples of {amount_text(row.lot, decimals)}")
        TakeOfferRule().execute(books, TakeOffer(operation.quote, operation.by, operation.quantity // row.lot), block)


class DeclinePostingRule(_SignedBy):
    """Declines a quote or a request.

    who may     an addressee of the posting
    signed by   by
    needs       an open posting
    changes     a quote ends, and its units are free again; a request loses this dealer, and ends with its last one
    refuses     not_permitted, unknown_posting, not_addressed
    """

    def execute(self, books: Books, operation: DeclinePosting, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        row = _require_posting(books, operation.posting)
        addressee = _addressee(books, row, operation.by)
        _end(books, block, operation.posting, row, operation.code)
        if others := tuple(each for each in row.addressees if each != addressee):
            add_posting(books, operation.posting, replace(row, addressees=others))


class WithdrawPostingRule(_SignedBy):
    """Withdraws a posting.

    who may     the author of the posting
    signed by   by
    needs       an open posting
    changes     the posting ends; the remaining units of a quote move from escrowed to free
    refuses     not_permitted, unknown_posting
    """

    def execute(self, books: Books, operation: WithdrawPosting, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        row = _require_posting(books, operation.posting)
        if operation.by != row.by:
            raise Refused(Reason.NOT_PERMITTED, "only its author withdraws a posting")
        _end(books, block, operation.posting, row, operation.code)


def expire_posting(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: deletes an expired indication or request."""
    row = posting_of(books, reference)
    if row is None:
        return 1
    delete_posting(books, reference)
    return 1 + len(row.addressees) // 16


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        PostIndication: PostIndicationRule(),
        RequestQuotes: RequestQuotesRule(),
        SendQuote: SendQuoteRule(),
        AcceptQuote: AcceptQuoteRule(),
        DeclinePosting: DeclinePostingRule(),
        WithdrawPosting: WithdrawPostingRule(),
    }
)
