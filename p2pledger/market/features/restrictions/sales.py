"""The rules of a sale of restricted shares, up to the moment at which all rights are exercised or waived.

    offered -> company decides -> investors decide -> allotting -> delivering -> releasing -> ended

A phase in which nobody has a right is skipped, and silence waives a right at the end of its phase. From acceptance on,
seller and buyer are bound: the shares and the whole price are reserved, and only the company's rejection ends the sale.

A tag-along covers the whole quantity, whoever buys it. If it covered only the part that first refusals leave, a founder
could have the company or a nominee exercise one with the buyer's money.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders, permissions
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.parties import holder_of, same_party
from p2pledger.market.conditions.restrictions import RestrictionRow, require_restriction, restriction_of
from p2pledger.market.conditions.retired import require_not_retired
from p2pledger.market.features.restrictions.closing import after_company
from p2pledger.market.features.restrictions.rows import (
    FIRST,
    LAST,
    Outcome,
    Participant,
    Phase,
    SaleBy,
    SaleRow,
    ending,
    join,
    participants,
    put_sale,
    rank_of,
    require_sale,
    sale_of,
    value_of,
)
from p2pledger.market.rule import (
    BlockContext,
    Refused,
    require_account,
    require_amount,
    require_asset,
    require_no_overflow,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.restrictions import (
    MAX_FOUNDERS,
    MAX_PERIOD_DAYS,
    AcceptSale,
    ApproveSale,
    CancelSale,
    ExerciseFirstRefusal,
    OfferSale,
    ProposeDrag,
    TagAlong,
)
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS


class SignedBy:
    def must_sign(self, books: Books, operation: Any) -> Iterator[bytes]:
        yield operation.by


def own_shares(books: Books, asset: bytes, account: bytes) -> int:
    """Return an account's holding without the shares of its customers."""
    return books.holding(asset, account).total - allocated(books, account, asset)


def require_unlocked(block: BlockContext, restriction: RestrictionRow, *, is_founder: bool) -> None:
    if block.time_ms < restriction.terms.locked_until_ms:
        raise Refused(Reason.LOCKED_UP, "lock-up of all holders")
    if is_founder and block.time_ms < restriction.terms.founders_locked_until_ms:
        raise Refused(Reason.LOCKED_UP, "lock-up of the founders")


def require_new(books: Books, block: BlockContext, operation: OfferSale | ProposeDrag) -> None:
    """Validate the identifier and the expiry of a new sale or drag-along."""
    if sale_of(books, operation.id) is not None:
        raise Refused(Reason.IDENTIFIER_USED)
    require_not_retired(books, operation.id)
    if not block.time_ms <= operation.expires_ms <= block.time_ms + MAX_PERIOD_DAYS * DAY_MS:
        raise Refused(Reason.WRONG_TIME, f"the expiry is within the next {MAX_PERIOD_DAYS} days")
    if books.row(SaleBy, SaleBy.key(holder_of(books, operation.by), operation.asset)) is not None:
        raise Refused(Reason.BAD_SALE, "the holder has another open sale of this share")


def require_open(books: Books, block: BlockContext, operation: Any, *phases: Phase) -> SaleRow:
    """Return the sale that an operation answers, if the phase and its deadline allow that."""
    row = require_sale(books, operation.sale, *phases)
    require_asset(books, row.asset)  # So that a closed register refuses it.
    if block.time_ms >= row.due_ms:  # Its scheduled task may wait in a backlog.
        raise Refused(Reason.WRONG_SALE_PHASE, "the deadline has passed")
    if getattr(operation, "asset", b"") not in (b"", row.asset):
        raise Refused(Reason.BAD_SALE, "the sale is of another share")
    amount = getattr(operation, "quantity", 0) or row.quantity
    permissions.require(books, block, operation.by, operation.code, asset=row.asset, amount=amount)
    return row


def _require_may_buy(books: Books, block: BlockContext, row: SaleRow, account: bytes, quantity: int) -> None:
    holders.validate(books, block, row.asset, holder_of(books, account), quantity, holder_of(books, row.seller))


def _investor_weight(books: Books, row: SaleRow, account: bytes) -> int:
    """Return the shares that an investor's account holds, which are its weight in the allotment."""
    restriction, holder = restriction_of(books, row.asset), holder_of(books, account)
    if holder == row.company or (restriction is not None and holder in restriction.terms.founders):
        raise Refused(Reason.NO_SUCH_RIGHT, "founders and the company are no investors")
    if not (weight := own_shares(books, row.asset, account)):
        raise Refused(Reason.NO_SUCH_RIGHT, "the account holds no shares")
    return weight


class OfferSaleRule(SignedBy):
    """Offers restricted shares to a named buyer.

    who may     any holder except the company, which delivers directly
    signed by   by
    needs       no lock-up; a buyer of another party, who may hold the shares; an expiry within 90 days; no other open
                sale of this share by the holder; enough free shares
    changes     the shares move from free to escrowed; a new sale, with its expiry scheduled
    refuses     unknown_asset, not_restricted, not_permitted, zero_amount, unknown_account, self_trade, bad_sale,
                identifier_used, wrong_time, locked_up, overflow, ineligible, holder_limit, insufficient_free, the
                guards
    """

    def execute(self, books: Books, operation: OfferSale, block: BlockContext) -> None:
        seller, buyer, asset, quantity = operation.by, operation.buyer, operation.asset, operation.quantity
        restriction, holder = require_restriction(books, asset), holder_of(books, seller)
        permissions.require(books, block, seller, operation.code, asset=asset, amount=quantity)
        require_amount(quantity)
        require_account(books, buyer)
        if same_party(books, seller, buyer):
            raise Refused(Reason.SELF_TRADE)
        if holder == restriction.company:
            raise Refused(Reason.BAD_SALE, "the company delivers its shares directly")
        require_new(books, block, operation)
        require_unlocked(block, restriction, is_founder=holder in restriction.terms.founders)
        terms = restriction.company, asset, restriction.terms.money, quantity, operation.price
        row = SaleRow(holder, seller, buyer, *terms, Phase.OFFERED, operation.expires_ms + 1)
        require_no_overflow(0, value_of(books, row, quantity, rounds_up=True))
        _require_may_buy(books, block, row, buyer, quantity)
        participant = Participant(operation.id, seller, Side.SELL, LAST, quantity)
        put_sale(books, operation.id, join(books, block, row, participant, operation.code))


class AcceptSaleRule(SignedBy):
    """Accepts a sale, which binds seller and buyer.

    who may     the named buyer
    signed by   by
    needs       an offered sale in the money of the present terms; no lock-up; a buyer who may hold the shares, and has
                the whole price; from a founder, room for one more founder
    changes     the price moves from free to escrowed; the sale takes its rights from the terms, and enters its next
                phase
    refuses     unknown_sale, wrong_sale_phase, not_permitted, not_restricted, bad_sale, locked_up, ineligible,
                holder_limit, insufficient_free, the guards
    """

    def execute(self, books: Books, operation: AcceptSale, block: BlockContext) -> None:
        row = require_open(books, block, operation, Phase.OFFERED)
        if operation.by != row.buyer:
            raise Refused(Reason.NOT_PERMITTED, "the named buyer accepts")
        restriction = require_restriction(books, row.asset)
        terms, is_founder = restriction.terms, row.holder in restriction.terms.founders
        if terms.money != row.money:
            raise Refused(Reason.BAD_SALE, "the terms name another money now")
        require_unlocked(block, restriction, is_founder=is_founder)
        is_newcomer = holder_of(books, row.buyer) not in (row.company, *terms.founders)
        if is_founder and is_newcomer and len(terms.founders) >= MAX_FOUNDERS:
            raise Refused(Reason.BAD_SALE, f"the terms have {MAX_FOUNDERS} founders already")
        _require_may_buy(books, block, row, row.buyer, row.quantity)
        row = replace(
            row,
            phase=Phase.COMPANY_DECIDES,
            due_ms=block.time_ms + terms.company_days * DAY_MS,
            is_by_founder=is_founder,
            needs_approval=terms.needs_approval,
            company_refusal=terms.company_refusal,
            investor_refusal=terms.investor_refusal,
            tag_along=terms.tag_along and is_founder,
            investor_days=terms.investor_days,
            priced_ms=block.time_ms if block.has(Gate.PRICES_KEEP_THEIR_DATE) else 0,
            seller_shares=own_shares(books, row.asset, row.seller),
        )
        buyer = Participant(operation.sale, row.buyer, Side.BUY, LAST, row.quantity)
        row = join(books, block, row, buyer, operation.code)
        put_sale(books, operation.sale, row if row.needs_approval or row.company_refusal else after_company(row, block))


class ApproveSaleRule(SignedBy):
    """Approves a sale, and waives the company's right of first refusal.

    who may     the company
    signed by   by
    needs       a sale on which the company is to decide
    changes     the sale enters its next phase
    refuses     unknown_sale, wrong_sale_phase, not_permitted
    """

    def execute(self, books: Books, operation: ApproveSale, block: BlockContext) -> None:
        row = require_open(books, block, operation, Phase.COMPANY_DECIDES)
        if holder_of(books, operation.by) != row.company:
            raise Refused(Reason.NOT_PERMITTED, "the company approves")
        put_sale(books, operation.sale, after_company(row, block))


class CancelSaleRule(SignedBy):
    """Ends a sale or a drag-along without a delivery.

    who may     seller or buyer before acceptance; the company while a sale awaits its approval; the buyer of a
                drag-along before the majority has consented
    signed by   by
    needs       a sale in such a phase
    changes     a scheduled task releases all reserves
    refuses     unknown_sale, wrong_sale_phase, not_permitted
    """

    def execute(self, books: Books, operation: CancelSale, block: BlockContext) -> None:
        row = require_open(books, block, operation, Phase.OFFERED, Phase.COMPANY_DECIDES, Phase.HOLDERS_CONSENT)
        if row.phase is not Phase.COMPANY_DECIDES:
            if operation.by not in (row.seller, row.buyer):
                raise Refused(Reason.NOT_PERMITTED, "the seller or the buyer cancels")
        elif not row.needs_approval or holder_of(books, operation.by) != row.company:
            raise Refused(Reason.NOT_PERMITTED, "an accepted sale binds, unless the company may reject it")
        outcome = Outcome.REJECTED if row.phase is Phase.COMPANY_DECIDES else Outcome.CANCELLED
        put_sale(books, operation.sale, ending(row, block, outcome))


class ExerciseFirstRefusalRule(SignedBy):
    """Joins the buyers of a sale. For the company it also approves the sale.

    who may     the company, then each investor once, if the terms give them the right
    signed by   by
    needs       the phase of that right; at most the quantity that the company has left; a buyer who may hold it, and
                has its price
    changes     the price moves from free to escrowed; after the company, the sale enters its next phase
    refuses     unknown_sale, wrong_sale_phase, bad_sale, not_permitted, no_such_right, zero_amount, ineligible,
                holder_limit, insufficient_free, the guards
    """

    def execute(self, books: Books, operation: ExerciseFirstRefusal, block: BlockContext) -> None:
        account, sale = operation.by, operation.sale
        is_company = holder_of(books, account) == require_sale(books, sale).company
        row = require_open(books, block, operation, Phase.COMPANY_DECIDES if is_company else Phase.INVESTORS_DECIDE)
        if not (row.company_refusal if is_company else row.investor_refusal):
            raise Refused(Reason.NO_SUCH_RIGHT, "no right of first refusal")
        left = left_by_company(books, sale, row)
        if (quantity := operation.quantity or left) > left:
            raise Refused(Reason.BAD_SALE, "more shares than are on offer")
        require_amount(quantity)  # A reverse split may have left nothing.
        weight = 0 if is_company else _investor_weight(books, row, account)
        _require_may_buy(books, block, row, account, quantity)
        rank = FIRST if is_company else rank_of(quantity, weight)
        row = join(books, block, row, Participant(sale, account, Side.BUY, rank, quantity, weight), operation.code)
        if is_company:
            row = after_company(replace(row, investor_refusal=row.investor_refusal and quantity < row.quantity), block)
        put_sale(books, sale, row)


def left_by_company(books: Books, identifier: bytes, row: SaleRow) -> int:
    """Return the shares of a sale that the company does not buy by its first refusal."""
    _, first = next(participants(books, identifier, Side.BUY), (b"", None))
    return row.quantity - (first.quantity if first is not None and first.rank == FIRST else 0)


class TagAlongRule(SignedBy):
    """Joins the sellers of a founder's sale.

    who may     each investor once, if the terms have a tag-along
    signed by   by
    needs       the investors' phase; enough free shares
    changes     the most shares that the investor can be allotted move from free to escrowed
    refuses     unknown_sale, wrong_sale_phase, bad_sale, not_permitted, no_such_right, insufficient_free, the guards
    """

    def execute(self, books: Books, operation: TagAlong, block: BlockContext) -> None:
        account, row = operation.by, require_open(books, block, operation, Phase.INVESTORS_DECIDE)
        if not row.tag_along:
            raise Refused(Reason.NO_SUCH_RIGHT, "no tag-along on this sale")
        weight = _investor_weight(books, row, account)
        # Its part is largest if nobody else sells. Reserving no more leaves the rest free for other sales.
        largest = -(-row.quantity * weight // (row.seller_shares + weight))
        quantity = min(largest, operation.quantity or disposable(books, block, row.asset, account) or weight)
        participant = Participant(operation.sale, account, Side.SELL, rank_of(quantity, weight), quantity, weight)
        put_sale(books, operation.sale, join(books, block, row, participant, operation.code))
