"""The rules that open and cancel offerings, and enter and withdraw subscriptions."""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import sha256
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.holders import is_newcomer
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.retired import require_not_retired
from p2pledger.market.conditions.trades import UNKNOWN_COUNTERPARTY, Funding, TradeDescription, check_trade, sale_legs
from p2pledger.market.features.offerings import admission
from p2pledger.market.features.offerings.campaigns import put_campaign, require_campaign
from p2pledger.market.features.offerings.pricing import funds_for, rank_of
from p2pledger.market.features.offerings.rows import (
    CampaignRow,
    OfferingOf,
    OfferingRow,
    Status,
    Subscriber,
    Subscription,
    campaign_of,
    change_level,
    involve,
    is_lead,
    level_demand,
    proceed,
    put_offering,
    put_subscription,
    require_offering,
    require_subscription,
    spot_of,
    subscription_of,
    take_out,
    wind_up,
)
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_amount, require_no_overflow
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.allotment import RATE_TICK, bidder_cap
from p2pledger.primitives.market.offerings import (
    MAX_BIDS,
    BidRate,
    CancelOffering,
    Method,
    OpenCampaign,
    OpenOffering,
    RevealSecret,
    Subscribe,
    WithdrawSubscription,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.rates import NO_RATE

REVEAL_MS: Final = 3 * DAY_MS
"""The time that the issuer, and then the witness, has to reveal a lottery's secret."""


class OpenOfferingRule:
    """Opens a public offering.

    who may     the issuer of the security, if it is a registered party, from any of its accounts
    signed by   by, then the witness of a lottery
    needs       a security and a money; a close within 366 days; exactly the terms of its method; a target that the
                offer can reach; the quantity and the over-allotment in free units
    changes     these units move from free to paid in; a new offering, with its close scheduled
    refuses     not_permitted, zero_amount, overflow, unknown_asset, unknown_party, bad_offering, wrong_time,
                related_party, expelled, identifier_used, insufficient_free, inactive, the guards
    """

    def must_sign(self, books: Books, operation: OpenOffering) -> Iterator[bytes]:
        yield from filter(None, (operation.by, operation.witness))

    def execute(self, books: Books, operation: OpenOffering, block: BlockContext) -> None:
        _open(books, block, operation.id, operation, operation.code)


class OpenCampaignRule:
    """Opens a crowdfunding campaign.

    who may     the issuer of the security, if it is a registered party, from any of its accounts
    signed by   by
    needs       as *open_offering*; a target; parts that add up to 100; milestones within ten years after the close,
                more than `voting_days` apart; a lead investor, if any, that is no insider
    changes     the quantity moves from free to paid in; a new campaign, with its close scheduled
    refuses     not_permitted, zero_amount, unknown_asset, unknown_account, unknown_party, bad_offering, wrong_time,
                related_party, identifier_used, insufficient_free, inactive, the guards
    """

    def must_sign(self, books: Books, operation: OpenCampaign) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: OpenCampaign, block: BlockContext) -> None:
        identifier = operation.id
        _open(books, block, identifier, operation.offering(), operation.code)
        admission.require_sound_campaign(books, operation)
        books.put(CampaignRow, CampaignRow.key(identifier), CampaignRow(operation))


def _open(books: Books, block: BlockContext, identifier: bytes, terms: OpenOffering, code: int) -> None:
    permissions.require(books, block, terms.by, code, asset=terms.security, amount=terms.quantity)
    admission.require_sound_offering(books, block, terms)
    if books.row(OfferingRow, OfferingRow.key(identifier)) is not None:
        raise Refused(Reason.IDENTIFIER_USED)
    require_not_retired(books, identifier)
    spot, units = spot_of(identifier), terms.quantity + terms.over_allotment
    move(books, block, Movement(terms.security, terms.by, FREE_SPOT, terms.by, spot, units, Cause.OWNER, code))
    admission.require_issuer_can_deliver(books, block, identifier, terms)
    for account in filter(None, (terms.by, terms.witness)):
        involve(books, identifier, account, True)
    books.put(OfferingOf, OfferingOf.key(terms.security, identifier), OfferingOf())
    proceed(books, identifier, OfferingRow(terms, block.time_ms), Status.OPEN, terms.closes_ms)


def _require_open(block: BlockContext, row: OfferingRow) -> None:
    """Refuse unless the offering is open and its close has not passed, even if that task is still in a backlog."""
    if row.status is not Status.OPEN or block.time_ms >= row.terms.closes_ms:
        raise Refused(Reason.OFFERING_CLOSED)


class SubscribeRule:
    """Subscribes at the fixed price, bids a price, or enters a non-competitive bid.

    who may     a registered party that is no insider, from one account
    signed by   investor
    needs       an open offering; a multiple of the lot, within the party's cap; a price only in a price auction, within
                its range; the required claims; eligibility to hold the security; free money for the highest price that
                the bid can have to pay
    changes     the money moves from free to paid in; the party's subscription grows
    refuses     unknown_offering, not_permitted, offering_closed, zero_amount, unknown_party, related_party,
                bad_subscription, offering_full, ineligible, holder_limit, overflow, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: Subscribe) -> Iterator[bytes]:
        yield operation.investor

    def execute(self, books: Books, operation: Subscribe, block: BlockContext) -> None:
        row = require_offering(books, operation.offering)
        terms, price = row.terms, operation.price
        if price and terms.method is not Method.PRICE_AUCTION:
            raise Refused(Reason.BAD_SUBSCRIPTION, rule="only a price auction takes a price")
        if price and not terms.price <= price <= terms.max_price:
            raise Refused(Reason.BAD_SUBSCRIPTION, rule="the price is outside the auction's range")
        _add_bid(books, block, operation, row, rank_of(terms, price) if price else 0, 0)


class BidRateRule:
    """Bids a yield or a discount rate.

    who may     a registered party that is no insider, from one account
    signed by   investor
    needs       as *subscribe*; an auction by rate; a multiple of 0.001% from 0 to its highest rate; bids within the
                party's cap, less its net long position
    changes     the money moves from free to paid in; the party's subscription grows
    refuses     unknown_offering, not_permitted, offering_closed, zero_amount, unknown_party, related_party,
                bad_subscription, ineligible, holder_limit, overflow, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: BidRate) -> Iterator[bytes]:
        yield operation.investor

    def execute(self, books: Books, operation: BidRate, block: BlockContext) -> None:
        row = require_offering(books, operation.offering)
        if not row.terms.method.is_by_rate:
            raise Refused(Reason.BAD_SUBSCRIPTION, rule="only an auction by rate takes a rate")
        if not NO_RATE <= operation.rate <= row.terms.max_rate or operation.rate % RATE_TICK:
            raise Refused(Reason.BAD_SUBSCRIPTION, rule="the rate is a multiple of 0.001% from 0 to max_rate")
        _add_bid(books, block, operation, row, rank_of(row.terms, operation.rate), operation.net_long)


def _add_bid(
    books: Books, block: BlockContext, operation: Subscribe | BidRate, row: OfferingRow, rank: int, net_long: int
) -> None:
    identifier, account, quantity, terms = operation.offering, operation.investor, operation.quantity, row.terms
    permissions.require(books, block, account, operation.code, asset=terms.security, amount=quantity)
    _require_open(block, row)
    require_amount(quantity)
    campaign, party = campaign_of(books, identifier), holder_of(books, account)
    admission.require_outsider(books, terms, account, is_campaign=campaign is not None)
    number, old = subscription_of(books, identifier, account) or (row.last_number + 1, Subscription(account))
    if old.account != account:
        raise Refused(Reason.BAD_SUBSCRIPTION, rule="the party has subscribed from another account")
    bids = dict(old.bids)
    bids[rank] = bids.get(rank, 0) + quantity
    new = replace(old, bids=tuple(sorted(bids.items())), net_long=max(old.net_long, net_long))
    _require_within_limits(terms, new, quantity)
    if campaign is not None and is_lead(books, campaign, account) and new.quantity < campaign.terms.lead_quantity:
        raise Refused(Reason.BAD_SUBSCRIPTION, rule="the lead investor subscribes at least lead_quantity")
    if terms.method.is_auction and not rank:
        if level_demand(books, identifier, 0) + quantity + terms.lot_units > terms.quantity:
            raise Refused(Reason.OFFERING_FULL, rule="one lot remains for competitive bids")
    if not old.bids:
        if terms.method is Method.LOT_THEN_PRO_RATA and row.subscribers >= terms.quantity // terms.lot_units:
            raise Refused(Reason.OFFERING_FULL, rule="no lot is left for another investor")
        new = replace(new, is_newcomer=is_newcomer(books, terms.security, party, row.newcomers))
        books.put(Subscriber, Subscriber.key(identifier, party), Subscriber(number))
        involve(books, identifier, account, True)
        row = replace(
            row, last_number=number, subscribers=row.subscribers + 1, newcomers=row.newcomers + new.is_newcomer
        )
    require_no_overflow(row.demand, quantity)
    funds = funds_for(books, terms, new.bids)
    require_no_overflow(0, funds)
    legs = sale_legs(UNKNOWN_COUNTERPARTY, account, terms.security, new.quantity, terms.money, funds)
    check_trade(books, block, TradeDescription(legs, {account: operation.code}, Funding.PREFUNDED))
    if more := funds - old.funds:
        spot = spot_of(identifier)
        move(books, block, Movement(terms.money, account, FREE_SPOT, account, spot, more, Cause.OWNER, operation.code))
    admission.require_eligible(books, block, identifier, terms, new, new.quantity)
    change_level(books, identifier, rank, quantity)
    put_subscription(books, identifier, number, replace(new, funds=funds))
    put_offering(books, identifier, replace(row, demand=row.demand + quantity))


def _require_within_limits(terms: OpenOffering, subscription: Subscription, added: int) -> None:
    for is_broken, rule in (
        (added % terms.lot_units, "the quantity is not a multiple of the lot"),
        (len(subscription.bids) > MAX_BIDS, f"a party bids at most {MAX_BIDS} prices or rates"),
        (
            subscription.quantity > bidder_cap(terms.quantity, terms.cap_percent, subscription.net_long),
            f"above the cap of {terms.cap_percent}% for one party",
        ),
        (0 < terms.max_noncompetitive < dict(subscription.bids).get(0, 0), "above max_noncompetitive"),
    ):
        if is_broken:
            raise Refused(Reason.BAD_SUBSCRIPTION, rule=rule)


class WithdrawSubscriptionRule:
    """Withdraws a subscription.

    who may     an investor, except the lead investor of a campaign
    signed by   investor
    needs       an open offering before its cut-off
    changes     the subscription is deleted, and its money is free again
    refuses     unknown_offering, not_subscribed, offering_closed, subscription_binding
    """

    def must_sign(self, books: Books, operation: WithdrawSubscription) -> Iterator[bytes]:
        yield operation.investor

    def execute(self, books: Books, operation: WithdrawSubscription, block: BlockContext) -> None:
        identifier, row = operation.offering, require_offering(books, operation.offering)
        permissions.require(books, block, operation.investor, operation.code, asset=row.terms.security)
        number, subscription = require_subscription(books, identifier, operation.investor)
        _require_open(block, row)
        if block.time_ms >= row.terms.cut_off_ms:
            raise Refused(Reason.SUBSCRIPTION_BINDING, rule="the cut-off has passed")
        if (campaign := campaign_of(books, identifier)) is not None and is_lead(books, campaign, subscription.account):
            raise Refused(Reason.SUBSCRIPTION_BINDING, rule="the lead investor's stake is locked")
        put_subscription(books, identifier, number, None)
        books.put(Subscriber, Subscriber.key(identifier, holder_of(books, subscription.account)), None)
        take_out(books, block, identifier, row.terms.money, subscription, operation.code)
        row = replace(
            row,
            subscribers=row.subscribers - 1,
            newcomers=row.newcomers - subscription.is_newcomer,
            demand=row.demand - subscription.quantity,
        )
        put_offering(books, identifier, row)


class CancelOfferingRule:
    """Cancels an offering, gives up a campaign, or waives the return of a stopped campaign's securities.

    who may     the account that opened it
    signed by   by
    needs       an offering before its close, a funded campaign, or withheld repayments
    changes     the offered units are free; a scheduled task refunds the subscriptions, or pays out the unreleased money
    refuses     unknown_offering, not_permitted, offering_closed
    """

    def must_sign(self, books: Books, operation: CancelOffering) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: CancelOffering, block: BlockContext) -> None:
        row = require_offering(books, operation.offering)
        permissions.require(books, block, operation.by, operation.code, asset=row.terms.security)
        if operation.by != row.terms.by:
            raise Refused(Reason.NOT_PERMITTED, rule="only the issuer cancels")
        if row.status is Status.FUNDED:
            wind_up(books, block, operation.offering, row, Status.STOPPED, "given up by the issuer")
        elif row.status is Status.RETURNING:
            campaign = require_campaign(books, operation.offering)[1]
            put_campaign(books, operation.offering, replace(campaign, takes_back=False))
            proceed(books, operation.offering, row, Status.CLOSING, block.time_ms)
        else:
            _require_open(block, row)
            wind_up(books, block, operation.offering, row, Status.CANCELLED, "cancelled by the issuer", operation.code)


class RevealSecretRule:
    """Reveals one of the two secrets of a lottery.

    who may     first the issuer, then the witness
    signed by   by
    needs       an oversubscribed lottery whose entries are final; the secret of the signer's hash, within three days
    changes     the secret is recorded; after the second one a scheduled task draws and delivers
    refuses     unknown_offering, not_permitted, wrong_time, wrong_secret
    """

    def must_sign(self, books: Books, operation: RevealSecret) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: RevealSecret, block: BlockContext) -> None:
        identifier, row = operation.offering, require_offering(books, operation.offering)
        terms = row.terms
        permissions.require(books, block, operation.by, operation.code, asset=terms.security)
        if operation.by not in (terms.by, terms.witness):
            raise Refused(Reason.NOT_PERMITTED, rule="only the issuer and the witness have a secret")
        if row.status is not Status.DRAWING or block.time_ms >= row.due_ms:
            raise Refused(Reason.WRONG_TIME, rule="the offering awaits no secret")
        if operation.by != row.secret_due_from:
            raise Refused(Reason.WRONG_TIME, rule="the issuer reveals first, then the witness")
        if sha256(operation.secret).digest() != (terms.witness_hash if row.secrets else terms.issuer_hash):
            raise Refused(Reason.WRONG_SECRET)
        status, delay_ms = (Status.RANKING, 0) if row.secrets else (Status.DRAWING, REVEAL_MS)
        row = replace(row, secrets=(*row.secrets, operation.secret))
        proceed(books, identifier, row, status, block.time_ms + delay_ms)
