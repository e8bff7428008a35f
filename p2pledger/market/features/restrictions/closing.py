"""The scheduled task of a sale: deadlines, allotment, delivery against payment, and the release of reserves.

**Allotment.** Each side divides the quantity by weight, and nobody gets more than its demand. Participants come in the
order of their demand per weight, so one pass suffices: while a demand is within its proportion it is filled, which
raises the proportion of the others. These share the rest, with their running total rounded up. So each is within one
unit of its proportion, and the seller, who is last, gains nothing by selling in slices.

**Delivery** pairs the first seller with the first buyer, at the difference of the rounded running totals of the price.
A participant whom a guard stops drops out. Principals come last, and make up for those who did.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import islice
from types import MappingProxyType
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.reorganisations import Closure
from p2pledger.market.conditions.restrictions import put_restriction, restriction_of
from p2pledger.market.conditions.trades import TradeDescription, note_cum_claims, note_ex_claims, sale_legs
from p2pledger.market.features.restrictions.rows import (
    FIRST,
    LAST,
    Outcome,
    Participant,
    Phase,
    Queued,
    SaleRow,
    ending,
    participant_of,
    participants,
    put_sale,
    release,
    require_sale,
    spot_of,
    value_of,
)
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.holdings.stop import stopped_ms
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_asset, truncate_rule_name
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.restrictions import AcceptSale
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

PAGE: Final = 16
"""The number of participants that one run of the task processes."""
_OUTAGE_MS: Final = 3_600_000
"""The delay beyond which a deadline may have passed during an outage.

The phase is then extended, so that silence does not waive a right.
"""
_RECEIVERS_FAULT: Final = (Reason.INELIGIBLE, Reason.HOLDER_LIMIT, Reason.OVERFLOW)


def advance_sale(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: ends the phase of a sale, or does the next page of its closing."""
    row = require_sale(books, reference)
    is_waiver = row.phase in (Phase.COMPANY_DECIDES, Phase.INVESTORS_DECIDE)
    # Reading the asset postpones the task until the register has reopened, when the closure can no longer be seen.
    if is_waiver and block.has(Gate.WAITING_ACTIONS_STAY_LOCAL):
        is_closed = books.row(Closure, Closure.key(row.asset)) is not None
    else:
        is_closed = bool(require_asset(books, row.asset).flags & AssetFlag.CLOSED)
    is_late = row.extended is not row.phase and block.time_ms > row.due_ms + _OUTAGE_MS
    is_late = is_late or stopped_ms(books, block, row.due_ms) > 0
    if is_waiver and (is_late or is_closed):
        put_sale(books, reference, replace(row, due_ms=block.time_ms + DAY_MS, extended=row.phase))
        return 1
    put_sale(books, reference, _STEPS[row.phase](books, block, reference, row))
    return PAGE if row.phase >= Phase.ALLOTTING else 1


def after_company(row: SaleRow, block: BlockContext) -> SaleRow:
    """Return a sale in the phase that follows the company's decision."""
    if row.investor_refusal or row.tag_along:
        return replace(row, phase=Phase.INVESTORS_DECIDE, due_ms=block.time_ms + row.investor_days * DAY_MS)
    return _allotting(row, block)


def _allotting(row: SaleRow, block: BlockContext) -> SaleRow:
    return replace(row, phase=Phase.ALLOTTING, due_ms=block.time_ms, pool=row.quantity)


def _allot(books: Books, block: BlockContext, identifier: bytes, row: SaleRow) -> SaleRow:
    page = list(islice(participants(books, identifier, after=row.cursor), PAGE))
    for reference, each in page:
        key = each.queue_key(reference)
        if not row.cursor.startswith(Queued.prefix(identifier, bytes((each.side,)))):
            row = replace(row, pool=row.quantity, served_weight=0)
        total = row.weight_of(each.side) + row.seller_shares * (each.side is Side.SELL)
        is_filled = not row.served_weight and each.quantity * total <= row.pool * each.weight
        if each.rank == LAST:
            pass
        elif each.rank == FIRST or is_filled:
            row = replace(row, pool=max(0, row.pool - each.quantity))
            row = row.with_weight(each.side, row.weight_of(each.side) - each.weight)
        else:
            before, after = (-(-row.pool * (row.served_weight + more) // total) for more in (0, each.weight))
            allotted = replace(each, quantity=min(each.quantity, after - before))
            books.put(Participant, Participant.key(reference), allotted)
            row = replace(row, served_weight=row.served_weight + each.weight)
        row = replace(row, cursor=key)
    return replace(row, due_ms=block.time_ms, phase=Phase.ALLOTTING if len(page) == PAGE else Phase.DELIVERING)


def _deliver(books: Books, block: BlockContext, identifier: bytes, row: SaleRow) -> SaleRow:
    for _ in range(PAGE):
        seller, buyer = (next(participants(books, identifier, side), None) for side in (Side.SELL, Side.BUY))
        if row.done >= row.quantity:
            return ending(row, block, Outcome.COMPLETED)
        if seller is None or buyer is None:
            return ending(row, block, Outcome.FAILED)
        quantity, leaving = min(seller[1].quantity, buyer[1].quantity, row.quantity - row.done), None
        if quantity:
            leaving, note = _exchange(books, block, row, seller, buyer, quantity)
            row = replace(row, note=note) if leaving is not None else replace(row, done=row.done + quantity)
        if quantity and leaving is None and row.is_by_founder and seller[1].rank == buyer[1].rank == LAST:
            _add_founder(books, row)
        for reference, _ in (seller, buyer):
            # An order that catches credits may have ended a participant during the exchange.
            if (each := participant_of(books, reference)) is not None:
                rest = each.quantity - (quantity if leaving is None else 0)
                if rest and each.side is not leaving:
                    books.put(Participant, Participant.key(reference), replace(each, quantity=rest))
                else:
                    release(books, block, row, reference, each)
    return replace(row, due_ms=block.time_ms)


def _exchange(
    books: Books,
    block: BlockContext,
    row: SaleRow,
    seller: tuple[bytes, Participant],
    buyer: tuple[bytes, Participant],
    quantity: int,
) -> tuple[Side | None, str]:
    """Deliver shares against payment, and return (None, "").

    If a guard refuses, move nothing and return the side that must drop out, with the reason.
    """
    payment = value_of(books, row, row.done + quantity) - value_of(books, row, row.done)
    mark = books.savepoint()
    for asset, amount, (reference, source), (_, target) in (
        (row.asset, quantity, seller, buyer),
        (row.money, payment, buyer, seller),
    ):
        route = source.account, spot_of(reference), target.account, FREE_SPOT
        try:
            if amount:
                move(books, block, Movement(asset, *route, amount, Cause.OWNER, 0, Purpose(row, source.sale)))
        except Refused as refusal:
            books.roll_back_to(mark)
            if refusal.reason in _RECEIVERS_FAULT:
                side = target.side
            else:  # An obstacle for all must not remove only the investors, who come before the founder.
                side = source.side if refusal.reason is Reason.ORDER_STOPS else Side.BUY
            return side, truncate_rule_name(refusal.rule or refusal.reason.title)
    legs = sale_legs(seller[1].account, buyer[1].account, row.asset, quantity, row.money, payment)
    trade = TradeDescription(legs, {buyer[1].account: AcceptSale.code}, priced_ms=row.priced_ms)
    try:
        note_cum_claims(books, block, trade)
    except Refused as refusal:
        books.roll_back_to(mark)
        return Side.BUY, refusal.rule
    note_ex_claims(books, block, trade)
    return None, ""


def _add_founder(books: Books, row: SaleRow) -> None:
    """Add the buyer of a founder's shares to the founders, so that the tag-along binds it.

    Otherwise a nominee could buy cheaply, and then sell on alone.
    """
    restriction, holder = restriction_of(books, row.asset), holder_of(books, row.buyer)
    if restriction is not None and holder not in (row.company, *restriction.terms.founders):
        terms = replace(restriction.terms, founders=tuple(sorted((*restriction.terms.founders, holder))))
        put_restriction(books, replace(restriction, terms=terms, version=restriction.version + 1))


def _release(books: Books, block: BlockContext, identifier: bytes, row: SaleRow) -> SaleRow:
    page = list(islice(participants(books, identifier), PAGE))
    for reference, each in page:
        release(books, block, row, reference, each)
    return replace(row, due_ms=block.time_ms, phase=Phase.RELEASING if len(page) == PAGE else Phase.ENDED)


def withdraw_participant(books: Books, block: BlockContext, reference: bytes) -> None:
    """End a participation for a regulatory order that takes its reserve."""
    each = participant_of(books, reference)
    assert each is not None, "units are reserved for a participant that has no row"
    row = require_sale(books, each.sale)
    if row.phase < Phase.ALLOTTING:
        if each.rank == LAST:
            row = ending(row, block, Outcome.FAILED, "a regulatory order")
        else:
            row = row.with_weight(each.side, row.weight_of(each.side) - each.weight)
        put_sale(books, each.sale, row)
    release(books, block, row, reference, each)


_STEPS: Final[Mapping[Phase, Callable[[Books, BlockContext, bytes, SaleRow], SaleRow]]] = MappingProxyType(
    {
        Phase.OFFERED: lambda books, block, _, row: ending(row, block, Outcome.EXPIRED),
        Phase.COMPANY_DECIDES: lambda books, block, _, row: after_company(row, block),
        Phase.INVESTORS_DECIDE: lambda books, block, _, row: _allotting(row, block),
        Phase.HOLDERS_CONSENT: lambda books, block, _, row: ending(row, block, Outcome.EXPIRED),
        Phase.ALLOTTING: _allot,
        Phase.DELIVERING: _deliver,
        Phase.RELEASING: _release,
    }
)
