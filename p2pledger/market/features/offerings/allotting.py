"""The scheduled task that closes an offering: it allots, pays and refunds, one page at a time.

No step sorts in memory. Bids are summed by level as they come, and remainders and lottery tickets are written as keys,
so the state keeps both in order.

    SCREENING    refund the investors that could not take delivery now, so that the others get their units
    CLEARING     read the levels, best first, up to the marginal one, which sets the price; check the target
    DRAWING      in a lottery with fewer lots than investors: wait for both secrets
    RANKING      queue each subscription by its remainder or its ticket, and sum its shares
    DELIVERING   in the order of the queue: deliver against payment, and free the rest of the money

An offering at a fixed price has one level. Equal remainders go to the earlier subscription.

A lottery's entries are final before the first secret is revealed, and its seed depends on the two committed secrets
alone. So it has one possible result, which nobody can compute before the witness does. A missing secret fails the
offering; any substitute would give the withholder a choice between two results.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.holders import is_newcomer
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.offerings import admission
from p2pledger.market.features.offerings.campaigns import add_backer, begin_milestones
from p2pledger.market.features.offerings.pricing import cost, price_at, step_of
from p2pledger.market.features.offerings.rows import (
    PAGE,
    BidLevel,
    Clearing,
    OfferingRow,
    QueueEntry,
    Result,
    Status,
    Subscription,
    campaign_of,
    extend_after_outage,
    finish,
    free_all,
    involve,
    is_lead,
    lead_spot_of,
    number_key,
    proceed,
    put_subscription,
    require_offering,
    spot_of,
    subscription_numbered,
    subscription_of,
    subscriptions,
    take_out,
    wind_up,
)
from p2pledger.market.features.offerings.rules import REVEAL_MS
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.holdings.stop import is_hit
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market import allotment
from p2pledger.primitives.market.offerings import OpenOffering
from p2pledger.primitives.text.dates import DAY_MS

_DELIVERY_COST: Final = 4
_RETRY_MS: Final = 60_000


def advance_offering(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: does the next page of an offering's present phase."""
    row = require_offering(books, reference)
    return 1 + _PHASES[row.status](books, block, reference, row)


def _close(books: Books, block: BlockContext, identifier: bytes, row: OfferingRow) -> int:
    if is_hit(books, row.terms.closes_ms):
        terms = replace(row.terms, closes_ms=block.time_ms + DAY_MS)
        proceed(books, identifier, replace(row, terms=terms), Status.OPEN, terms.closes_ms)
        return 0
    if require_asset(books, row.terms.security).flags & AssetFlag.CLOSED:
        # A reorganisation waits for running allotments, so new ones must not keep it waiting.
        proceed(books, identifier, row, Status.OPEN, block.time_ms + _RETRY_MS)
        return 0
    try:
        admission.require_issuer_can_deliver(books, block, identifier, row.terms)
    except Refused as refusal:
        wind_up(books, block, identifier, row, Status.FAILED, admission.refusal_text(refusal))
    else:
        proceed(books, identifier, replace(row, newcomers=0), Status.SCREENING, block.time_ms)
    return 0


def _screen(books: Books, block: BlockContext, identifier: bytes, row: OfferingRow) -> int:
    terms, page = row.terms, list(islice(subscriptions(books, identifier, row.cursor), PAGE))
    for number, each in page:
        try:
            admission.require_eligible(books, block, identifier, terms, each, each.quantity)
            is_new = is_newcomer(books, terms.security, holder_of(books, each.account), row.newcomers)
        except Refused as refusal:
            take_out(books, block, identifier, terms.money, each)
            excluded = replace(each, result=Result.EXCLUDED, reason=admission.refusal_text(refusal))
            put_subscription(books, identifier, number, excluded)
            row = replace(row, cursor=number, subscribers=row.subscribers - 1, demand=row.demand - each.quantity)
        else:
            row = replace(row, cursor=number, newcomers=row.newcomers + is_new)
    proceed(books, identifier, row, Status.SCREENING if len(page) == PAGE else Status.CLEARING, block.time_ms)
    return len(page)


def _clear(books: Books, block: BlockContext, identifier: bytes, row: OfferingRow) -> int:
    terms, clearing = row.terms, row.clearing
    supply = terms.quantity - terms.quantity % step_of(books, terms)
    page = list(islice(books.rows(BidLevel, BidLevel.prefix(identifier)), PAGE))
    for key, level in page:
        books.put(BidLevel, key, None)
        if (before := clearing.before + clearing.demand) < supply:
            clearing = Clearing(int.from_bytes(key[33:41], "big"), before, level.demand)
    if len(page) == PAGE:
        proceed(books, identifier, replace(row, clearing=clearing), Status.CLEARING, block.time_ms)
        return len(page) // 4

    clearing = replace(clearing, pool=min(clearing.demand, supply - clearing.before))
    if terms.method.gives_one_lot_first:
        first_lots, lots = row.subscribers * terms.lot_units, terms.quantity // terms.lot_units
        if row.subscribers > lots:
            clearing = Clearing(demand=first_lots, pool=lots * terms.lot_units, is_drawn=True, extras=lots)
        else:
            clearing = Clearing(0, first_lots, clearing.demand - first_lots, clearing.pool - first_lots)
    price, per_hundred = price_at(terms, clearing.rank)
    cleared = replace(row, clearing=clearing, price=price, per_hundred=per_hundred)
    if reason := _shortfall(books, identifier, cleared):
        wind_up(books, block, identifier, row, Status.FAILED, reason)
    elif clearing.is_drawn:
        proceed(books, identifier, cleared, Status.DRAWING, block.time_ms + REVEAL_MS)
    else:
        proceed(books, identifier, cleared, Status.RANKING, block.time_ms)
    return len(page) // 4


def _shortfall(books: Books, identifier: bytes, row: OfferingRow) -> str:
    """Return why a cleared offering fails, or an empty string."""
    if not row.subscribers:
        return "no subscriptions"
    sold = row.clearing.before + row.clearing.pool
    if cost(books, row.terms, [(sold, row.price, row.per_hundred)]) < row.terms.target:
        return "target missed"
    if (campaign := campaign_of(books, identifier)) is not None and campaign.terms.lead:
        lead = subscription_of(books, identifier, campaign.terms.lead)
        if lead is None or lead[1].result is not Result.PENDING:
            return "no lead investor"
    return ""


def _miss_secret(books: Books, block: BlockContext, identifier: bytes, row: OfferingRow) -> int:
    if not extend_after_outage(books, block, identifier, row):
        who = "witness" if row.secrets else "issuer"
        wind_up(books, block, identifier, row, Status.FAILED, f"the {who} withheld its secret")
    return 0


def _shares(row: OfferingRow, subscription: Subscription, step: int) -> tuple[int, int, int, int]:
    """Return the quantities from which a subscription's award is computed.

    The first is the quantity that is filled in full. The others concern its bid at the marginal price: the pro-rata
    share rounded down, the remainder of that division, and the share as it is rounded within an over-allotment.
    """
    terms, clearing = row.terms, row.clearing
    if terms.method.gives_one_lot_first:
        full, requested = terms.lot_units, subscription.quantity - terms.lot_units
    else:
        full = sum(quantity for rank, quantity in subscription.bids if rank < clearing.rank)
        requested = dict(subscription.bids).get(clearing.rank, 0)
    if not requested:
        return full, 0, 0, 0
    pool, demand = clearing.pool, clearing.demand
    if terms.method.gives_one_lot_first:
        rounded = allotment.share_rounded_half_up(requested, pool, demand, step)
    else:
        rounded = allotment.share_rounded_up(requested, allotment.basis_points_filled(pool, demand), step)
    return full, *allotment.share_rounded_down(requested, pool, demand, step), rounded


def _rank(books: Books, block: BlockContext, identifier: bytes, row: OfferingRow) -> int:
    clearing, step = row.clearing, step_of(books, row.terms)
    page = list(islice(subscriptions(books, identifier, row.cursor), PAGE))
    for number, each in page:
        if each.result is not Result.PENDING:
            continue
        if clearing.is_drawn:
            score = allotment.lottery_ticket(allotment.draw_seed(identifier, *row.secrets), number)
        else:
            _, down, remainder, rounded = _shares(row, each, step)
            score = (U64_MAX - remainder).to_bytes(32, "big")
            clearing = replace(clearing, rounded_down=clearing.rounded_down + down, rounded=clearing.rounded + rounded)
        books.put(QueueEntry, QueueEntry.key(identifier, score, number_key(number)), QueueEntry())
    if len(page) == PAGE:
        proceed(books, identifier, replace(row, clearing=clearing, cursor=page[-1][0]), Status.RANKING, block.time_ms)
        return len(page) // 2
    if row.terms.over_allotment and clearing.pool <= clearing.rounded <= clearing.pool + row.terms.over_allotment:
        clearing = replace(clearing, is_rounded=True)
    elif not clearing.is_drawn:
        clearing = replace(clearing, extras=(clearing.pool - clearing.rounded_down) // step)
    proceed(books, identifier, replace(row, clearing=clearing), Status.DELIVERING, block.time_ms)
    return len(page) // 2


def _award(row: OfferingRow, subscription: Subscription, step: int) -> int:
    """Return the quantity that is allotted to the next subscription in the delivery queue."""
    has_extra = row.clearing.extras > 0
    if row.clearing.is_drawn:
        return row.terms.lot_units * has_extra
    full, down, _, rounded = _shares(row, subscription, step)
    return full + (rounded if row.clearing.is_rounded else down + step * has_extra)


def _deliver(books: Books, block: BlockContext, identifier: bytes, row: OfferingRow) -> int:
    terms, step = row.terms, step_of(books, row.terms)
    is_campaign = campaign_of(books, identifier) is not None
    page = [key for key, _ in islice(books.rows(QueueEntry, QueueEntry.prefix(identifier)), PAGE)]
    for key in page:
        books.put(QueueEntry, key, None)
        number = int.from_bytes(key[65:73], "big")
        each = subscription_numbered(books, identifier, number)
        each = replace(each, result=Result.UNSUCCESSFUL, awarded=_award(row, each, step))
        row = replace(row, clearing=replace(row.clearing, extras=max(0, row.clearing.extras - 1)))
        if each.awarded:
            mark, paid = books.savepoint(), cost(books, terms, [(each.awarded, row.price, row.per_hundred)])
            try:
                _exchange(books, block, identifier, terms, each, paid)
            except Refused as refusal:
                books.roll_back_to(mark)
                each = replace(each, result=Result.FORFEITED, reason=admission.refusal_text(refusal))
            else:
                each = replace(each, result=Result.ALLOTTED, paid=paid)
                row = replace(row, sold=row.sold + each.awarded, raised=min(row.raised + paid, U64_MAX))
        put_subscription(books, identifier, number, each)
        involve(books, identifier, each.account, is_campaign and each.paid > 0)
        free_all(books, block, terms.money, each.account, spot_of(identifier))
    if len(page) == PAGE:
        proceed(books, identifier, row, Status.DELIVERING, block.time_ms)
        return _DELIVERY_COST * len(page)
    free_all(books, block, terms.security, terms.by, spot_of(identifier))
    if not row.sold:
        finish(books, block, identifier, replace(row, outcome=Status.FAILED, reason="no award could be delivered"))
    elif is_campaign:
        begin_milestones(books, block, identifier, row)
    else:
        finish(books, block, identifier, replace(row, outcome=Status.ALLOTTED))
    return _DELIVERY_COST * len(page)


def _exchange(
    books: Books, block: BlockContext, identifier: bytes, terms: OpenOffering, subscription: Subscription, paid: int
) -> None:
    """Deliver allotted units against payment, or refuse. The investor's eligibility may have changed since the
    screening.
    """
    account, quantity, spot = subscription.account, subscription.awarded, spot_of(identifier)
    admission.require_issuer_can_deliver(books, block, identifier, terms)
    admission.require_eligible(books, block, identifier, terms, subscription, quantity)
    securities_to = money_to = FREE_SPOT
    if (campaign := campaign_of(books, identifier)) is not None:
        is_locked = is_lead(books, campaign, account)
        securities_to, money_to = lead_spot_of(identifier) if is_locked else FREE_SPOT, spot
        add_backer(books, identifier, campaign, account if is_locked else b"")
    move(books, block, Movement(terms.money, account, spot, terms.by, money_to, paid, Cause.OWNER, 0))
    move(books, block, Movement(terms.security, terms.by, spot, account, securities_to, quantity, Cause.OWNER, 0))


def _refund(books: Books, block: BlockContext, identifier: bytes, row: OfferingRow) -> int:
    terms, page = row.terms, list(islice(subscriptions(books, identifier, row.cursor), PAGE))
    for number, each in page:
        if each.result is Result.PENDING:
            take_out(books, block, identifier, terms.money, each)
            put_subscription(books, identifier, number, replace(each, result=Result.REFUNDED))
    if len(page) == PAGE:
        proceed(books, identifier, replace(row, cursor=page[-1][0]), Status.REFUNDING, block.time_ms)
    else:
        finish(books, block, identifier, row)
    return 2 * len(page)


_PHASES: Final[Mapping[Status, Callable[[Books, BlockContext, bytes, OfferingRow], int]]] = {
    Status.OPEN: _close,
    Status.SCREENING: _screen,
    Status.CLEARING: _clear,
    Status.DRAWING: _miss_secret,
    Status.RANKING: _rank,
    Status.DELIVERING: _deliver,
    Status.REFUNDING: _refund,
}
