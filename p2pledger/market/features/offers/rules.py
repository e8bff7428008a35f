"""Standing offers: an exchange that settles at once with any account that takes it.

The offered units are reserved at placement (bucket ESCROWED, under the offer's identifier), so they cannot be promised
twice and a taker can rely on them. Taking moves both sides atomically, and guards validate both then. Untaken units
return on withdrawal or expiry. ``ended.py`` keeps a maker from replacing an offer under its identifier.

The core places offers by the same rule (``native/market/offers.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Annotated, Any, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table, TableRow
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import same_party
from p2pledger.market.conditions.postings import delete_posting, fill_quote
from p2pledger.market.conditions.trades import (
    UNKNOWN_COUNTERPARTY,
    TradeDescription,
    TradeLeg,
    check_trade,
    ex_actions,
    note_ex_claims,
    require_current_price,
    sale_legs,
)
from p2pledger.market.features.offers.ended import EndedOffer, remember_terms, require_same_terms
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import (
    BlockContext,
    Refused,
    Rule,
    require_account,
    require_amount,
    require_asset,
    require_no_overflow,
)
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer, WithdrawOffer
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation, since


@dataclass(frozen=True, slots=True)
class OfferRow(TableRow):
    """An open standing offer. Amounts are for one lot, and ``lots`` are left. The row is deleted with the last lot."""

    table: ClassVar[Table] = Table.OFFERS

    by: bytes
    gives: bytes
    gives_amount: int
    takes: bytes
    takes_amount: int
    lots: int
    expires_ms: int
    taker: bytes
    placed_height: int
    placed_ms: int
    is_quote: Annotated[bool, since(5)] = False
    """Whether the offer is also a posting of the board.

    The core leaves such a row to these rules, which update both.
    """


def require_offer(books: Books, identifier: bytes) -> OfferRow:
    row = books.row(OfferRow, identifier)
    if row is None:
        raise Refused(Reason.UNKNOWN_OFFER)
    return row


class PlaceOfferRule:
    """Offers lots of one asset for another, and escrows the offered units.

    who may     any account owner
    signed by   by
    needs       the salt of no open offer and, from rules version 5 on, of none with other assets or amounts that ended
                today or yesterday (UTC); two different assets; a future expiry; enough free units for all lots
    changes     the offered units move from free to escrowed; a new offer, with its expiry scheduled
    refuses     overflow, not_permitted, identifier_used, zero_amount, unknown_asset, unknown_account, self_trade, late,
                insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: PlaceOffer) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: PlaceOffer, block: BlockContext) -> None:
        place_offer(books, block, operation, operation.id)


def place_offer(
    books: Books, block: BlockContext, operation: PlaceOffer, identifier: bytes, *, is_quote: bool = False
) -> None:
    """Validate an offer, reserve its units, and write it under an identifier."""
    require_no_overflow(0, operation.gives_amount * operation.lots)
    given = operation.gives_amount * operation.lots
    permissions.require(books, block, operation.by, operation.code, asset=operation.gives, amount=given)
    if books.row(OfferRow, identifier) is not None:
        raise Refused(Reason.IDENTIFIER_USED)
    require_same_terms(books, block, identifier, _lot_terms(operation))
    require_amount(operation.gives_amount)
    require_amount(operation.takes_amount)
    require_no_overflow(0, operation.takes_amount * operation.lots)
    require_asset(books, operation.takes)
    if operation.gives == operation.takes:
        raise Refused(Reason.SELF_TRADE)
    if operation.taker:
        require_account(books, operation.taker)
        if same_party(books, operation.by, operation.taker):
            raise Refused(Reason.SELF_TRADE)
    if block.time_ms > operation.expires_ms:
        raise Refused(Reason.LATE, "expiry of the offer")
    legs = _legs_of(operation, UNKNOWN_COUNTERPARTY, operation.lots)
    check_trade(books, block, TradeDescription(legs, {operation.by: operation.code}))
    spot = Spot(Bucket.ESCROWED, identifier)
    move(
        books,
        block,
        Movement(operation.gives, operation.by, FREE_SPOT, operation.by, spot, given, Cause.OWNER, operation.code),
    )
    row = OfferRow(
        operation.by,
        operation.gives,
        operation.gives_amount,
        operation.takes,
        operation.takes_amount,
        operation.lots,
        operation.expires_ms,
        operation.taker,
        block.height,
        block.time_ms,
        is_quote,
    )
    books.put(OfferRow, identifier, row)
    schedule(books, _expiry_ms(row), DueKind.OFFER_EXPIRY, identifier)


def _legs_of(offer: PlaceOffer | OfferRow, taker: bytes, lots: int) -> tuple[TradeLeg, ...]:
    return sale_legs(offer.by, taker, offer.gives, offer.gives_amount * lots, offer.takes, offer.takes_amount * lots)


def _expiry_ms(row: OfferRow) -> int:
    return min(row.expires_ms + 1, U64_MAX)


def _lot_terms(offer: PlaceOffer | OfferRow) -> EndedOffer:
    return EndedOffer(offer.gives, offer.gives_amount, offer.takes, offer.takes_amount)


def _delete_offer(books: Books, block: BlockContext, identifier: bytes, row: OfferRow) -> None:
    books.put(OfferRow, identifier, None)
    unschedule(books, _expiry_ms(row), DueKind.OFFER_EXPIRY, identifier)
    if not row.is_quote:  # The identifier of a quote covers its terms.
        remember_terms(books, block, identifier, _lot_terms(row))


def _require_expected(operation: TakeOffer, row: OfferRow) -> None:
    """Refuse a taker that states other terms than the offer's, or only some of them."""
    stated = operation.pays, operation.pays_amount, operation.gets, operation.gets_amount
    actual = row.takes, row.takes_amount * operation.lots, row.gives, row.gives_amount * operation.lots
    if any(stated) and stated != actual:
        names = zip(("pays", "pays_amount", "gets", "gets_amount"), stated, actual, strict=True)
        raise Refused(Reason.TERMS_DIFFER, ", ".join(name for name, one, other in names if one != other))


class TakeOfferRule:
    """Takes lots of an offer. Both assets are exchanged atomically.

    who may     any account owner, or only the counterparty that the offer names
    signed by   by
    needs       another party's unexpired offer with enough lots left; exactly the stated terms, if any are stated;
                enough free units to pay the price; from rules version 8 on, no ex-date of the asset that the maker
                buys since the offer was placed; with cum_only, an offered asset that is not ex
    changes     the maker receives the price, and the taker the offered units; the offer shrinks or ends
    refuses     unknown_offer, not_permitted, late, not_a_participant, self_trade, expelled, insufficient_encumbered,
                terms_differ, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: TakeOffer) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: TakeOffer, block: BlockContext) -> None:
        row = require_offer(books, operation.offer)
        # Missing lots are refused below, which also covers a product beyond 64 bits.
        price = min(row.takes_amount * operation.lots, U64_MAX)
        permissions.require(books, block, operation.by, operation.code, asset=row.takes, amount=price)
        if block.time_ms > row.expires_ms:
            raise Refused(Reason.LATE, "expiry of the offer")
        if row.taker and operation.by != row.taker:
            raise Refused(Reason.NOT_A_PARTICIPANT)
        if same_party(books, operation.by, row.by):
            raise Refused(Reason.SELF_TRADE)
        require_unexpelled(books, [row.by])
        if operation.lots > row.lots:
            raise Refused(Reason.INSUFFICIENT_ENCUMBERED, f"{row.lots} lots are left")
        _require_expected(operation, row)
        require_current_price(books, block, row.takes, row.placed_ms)
        if operation.cum_only and any(ex_actions(books, block, row.gives)):
            raise Refused(Reason.LATE, f"{asset_text(row.gives)} is ex")
        consents = {operation.by: operation.code, row.by: PlaceOffer.code}
        trade = TradeDescription(_legs_of(row, operation.by, operation.lots), consents)
        check_trade(books, block, trade)
        given = row.gives_amount * operation.lots
        spot, code = Spot(Bucket.ESCROWED, operation.offer), operation.code
        move(books, block, Movement(row.takes, operation.by, FREE_SPOT, row.by, FREE_SPOT, price, Cause.OWNER, code))
        move(books, block, Movement(row.gives, row.by, spot, operation.by, FREE_SPOT, given, Cause.OWNER, code))
        note_ex_claims(books, block, trade)
        if row.is_quote:
            fill_quote(books, operation.offer, operation.lots)
        if operation.lots < row.lots:
            books.put(OfferRow, operation.offer, replace(row, lots=row.lots - operation.lots))
        else:
            _delete_offer(books, block, operation.offer, row)


class WithdrawOfferRule:
    """Withdraws the remaining lots of an offer.

    who may     the maker of the offer
    signed by   by
    needs       an open offer
    changes     the remaining units move from escrowed to free; the offer ends
    refuses     not_permitted, unknown_offer, not_a_participant
    """

    def must_sign(self, books: Books, operation: WithdrawOffer) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: WithdrawOffer, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        row = require_offer(books, operation.offer)
        if operation.by != row.by:
            raise Refused(Reason.NOT_A_PARTICIPANT)
        end_offer(books, block, operation.offer, row, operation.code)


def end_offer(books: Books, block: BlockContext, identifier: bytes, row: OfferRow, operation: int) -> None:
    """Delete an offer, and return its remaining units to its maker's free units."""
    spot, left = Spot(Bucket.ESCROWED, identifier), row.gives_amount * row.lots
    move(books, block, Movement(row.gives, row.by, spot, row.by, FREE_SPOT, left, Cause.RETURN, operation))
    _delete_offer(books, block, identifier, row)
    if row.is_quote:
        delete_posting(books, identifier)


def withdraw_for_order(books: Books, block: BlockContext, identifier: bytes) -> None:
    """Withdraw an offer from which a regulatory order takes units. All of them become the maker's free units."""
    end_offer(books, block, identifier, require_offer(books, identifier), Order.code)


def expire_offer(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: returns an expired offer's units. No regulatory order forbids a return to the owner."""
    row = books.row(OfferRow, reference)
    if row is not None:
        end_offer(books, block, reference, row, 0)
    return 1


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {PlaceOffer: PlaceOfferRule(), TakeOffer: TakeOfferRule(), WithdrawOffer: WithdrawOfferRule()}
)
