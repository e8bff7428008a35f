"""The validation of an offering's terms, and of its investors."""

from __future__ import annotations

from itertools import pairwise
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.claims import claim_of
from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.money import require_usable
from p2pledger.market.conditions.orders import attached_to, name_of
from p2pledger.market.conditions.parties import Owner, has_role, holder_of, require_party, same_party
from p2pledger.market.conditions.trades import TradeDescription, check_trade, sale_legs
from p2pledger.market.features.offerings.pricing import cost, price_at
from p2pledger.market.features.offerings.rows import Subscription, campaign_of, spot_of
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import validate_with_guards
from p2pledger.market.rule import (
    BlockContext,
    Refused,
    require_account,
    require_amount,
    require_asset,
    require_no_overflow,
)
from p2pledger.primitives.market.allotment import RATE_TICK, bidder_cap
from p2pledger.primitives.market.offerings import BidRate, Method, OpenCampaign, OpenOffering, Subscribe
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.rates import NO_RATE

MAX_OPEN_MS: Final = 366 * DAY_MS
MAX_CAMPAIGN_MS: Final = 3_660 * DAY_MS
MAX_NOTE_YEARS: Final = 50
WITNESS_ROLES: Final = (Role.AUDITOR, Role.REGULATOR, Role.DEPOSITORY, Role.VENUE, Role.OPERATOR)


def _require(condition: object, rule: str) -> None:
    if not condition:
        raise Refused(Reason.BAD_OFFERING, rule=rule)


def require_sound_offering(books: Books, block: BlockContext, terms: OpenOffering) -> None:
    require_amount(terms.quantity)
    require_no_overflow(terms.quantity, terms.over_allotment)
    security, money = require_asset(books, terms.security), require_asset(books, terms.money)
    _require(security.kind is AssetKind.SECURITY, "security is not a security")
    _require(money.kind is AssetKind.MONEY, "money is not money")
    if not same_party(books, terms.by, security.issuer):
        raise Refused(Reason.NOT_PERMITTED, rule="only the issuer offers a security")
    if not block.time_ms < terms.closes_ms <= block.time_ms + MAX_OPEN_MS:
        raise Refused(Reason.WRONG_TIME, rule="the close is within 366 days")
    if terms.cut_off_ms > terms.closes_ms:
        raise Refused(Reason.WRONG_TIME, rule="the cut-off for withdrawals is after the close")
    _require(terms.price, "price")
    _require(terms.lot_units <= bidder_cap(terms.quantity, terms.cap_percent), "the lot exceeds the cap of a party")
    for insider in (terms.by, *terms.insiders):
        require_party(books, insider)
    _require_sound_method(terms)
    if terms.witness:
        if not any(has_role(books, terms.witness, role) for role in WITNESS_ROLES):
            raise Refused(Reason.BAD_OFFERING, rule="witness: auditor, regulator, depository, venue or operator")
        if any(same_party(books, terms.witness, each) for each in (terms.by, *terms.insiders)):
            raise Refused(Reason.RELATED_PARTY, rule="the witness is an insider")
        require_unexpelled(books, [terms.witness])
    sellable = terms.quantity - terms.quantity % terms.lot_units
    best = price_at(terms, int(terms.method.is_auction))
    _require(terms.target <= cost(books, terms, [(sellable, *best)]), "the target exceeds the value on offer")


def _require_sound_method(terms: OpenOffering) -> None:
    method = terms.method
    for name, is_given, is_needed in (
        ("max_price", terms.max_price, method is Method.PRICE_AUCTION),
        ("max_rate", terms.max_rate != NO_RATE, method.is_by_rate),
        ("term", terms.term, method.is_by_rate),
        ("witness", terms.witness, method is Method.LOTTERY),
        ("issuer_hash", terms.issuer_hash, method is Method.LOTTERY),
        ("witness_hash", terms.witness_hash, method is Method.LOTTERY),
    ):
        _require(bool(is_given) is is_needed, f"{method.name.lower()} {'needs' if is_needed else 'has no'} {name}")
    _require(method.is_auction or not terms.max_noncompetitive, "only an auction has max_noncompetitive")
    _require(not terms.max_price or terms.max_price >= terms.price, "max_price is below price")
    _require(not terms.witness or terms.issuer_hash != terms.witness_hash, "the two secrets are the same")
    if method.is_by_rate:
        _require(terms.max_rate > NO_RATE and not terms.max_rate % RATE_TICK, "max_rate is a multiple of 0.001%")
        _require(method is Method.DISCOUNT_AUCTION or terms.term <= MAX_NOTE_YEARS, "term is at most 50 years")
        _require(price_at(terms, 0)[1] > 0, "max_rate leaves no price")


def require_sound_campaign(books: Books, terms: OpenCampaign) -> None:
    _require(terms.target, "a campaign needs a target")
    _require(terms.upfront_percent + sum(each.percent for each in terms.milestones) == 100, "parts add up to 100")
    deadlines = [each.due_ms for each in terms.milestones]
    if not terms.closes_ms < deadlines[0] or deadlines[-1] > terms.closes_ms + MAX_CAMPAIGN_MS:
        raise Refused(Reason.WRONG_TIME, rule="milestones are due within ten years after the close")
    # Otherwise a milestone could be missed while the investors still vote on the one before.
    if any(later <= earlier + terms.voting_days * DAY_MS for earlier, later in pairwise(deadlines)):
        raise Refused(Reason.WRONG_TIME, rule="milestones are more than voting_days apart")
    _require(bool(terms.lead) is bool(terms.lead_quantity), "lead and lead_quantity go together")
    if terms.lead:
        require_outsider(books, terms.offering(), terms.lead, is_campaign=True)
        cap = bidder_cap(terms.quantity, terms.cap_percent)
        _require(not terms.lead_quantity % (terms.lot or 1), "lead_quantity is a multiple of the lot")
        _require(terms.lead_quantity <= cap, "lead_quantity exceeds the cap of a party")


def require_outsider(books: Books, terms: OpenOffering, account: bytes, *, is_campaign: bool) -> None:
    """Refuse an insider, and an account without a party, which could be an insider's.

    A campaign also refuses the accounts that an insider keeps as custodian, and the parties that one has sponsored.
    """
    require_account(books, account)
    party = require_party(books, account)
    insiders = {holder_of(books, each) for each in (terms.by, terms.witness, *terms.insiders) if each}
    if holder_of(books, account) in insiders:
        raise Refused(Reason.RELATED_PARTY, rule="an insider of the offering")
    if is_campaign:
        owner = books.row(Owner, account)
        if party.sponsor in insiders or (owner is not None and owner.custodian in insiders):
            raise Refused(Reason.RELATED_PARTY, rule="its sponsor or custodian is an insider")


def _require_unordered(books: Books, block: BlockContext, identifier: bytes, asset: bytes, account: bytes) -> None:
    """Refuse if a regulatory order holds or waits for the units that an account has set aside for an offering.

    Otherwise the offering's prior right to these units would bypass the order.
    """
    spot = spot_of(identifier)
    if held := holds_on(books, block, asset, account, spot):
        raise Refused(Reason.ORDER_STOPS, rule=name_of(held[0].order))
    if spot in attached_to(books, asset, account):
        raise Refused(Reason.ORDER_STOPS)


def require_issuer_can_deliver(books: Books, block: BlockContext, identifier: bytes, terms: OpenOffering) -> None:
    require_unexpelled(books, [terms.by])
    if require_asset(books, terms.security).flags & (AssetFlag.INACTIVE | AssetFlag.MATURED):
        raise Refused(Reason.INACTIVE, rule=f"status of {asset_text(terms.security)}")
    require_usable(books, terms.money)
    _require_unordered(books, block, identifier, terms.security, terms.by)


def require_eligible(
    books: Books, block: BlockContext, identifier: bytes, terms: OpenOffering, subscription: Subscription, quantity: int
) -> None:
    """Refuse an investor, whose money is set aside, unless it could receive this quantity and pay for it now."""
    account = subscription.account
    require_unexpelled(books, [account])
    for topic in terms.required:
        if claim_of(books, block, holder_of(books, account), topic) is None:
            raise Refused(Reason.INELIGIBLE, rule=f"offering: {topic}")
    _require_unordered(books, block, identifier, terms.money, account)
    has_rate = terms.method.is_by_rate and any(rank for rank, _ in subscription.bids)
    opened_by = OpenOffering if campaign_of(books, identifier) is None else OpenCampaign
    consents = {account: (BidRate if has_rate else Subscribe).code, terms.by: opened_by.code}
    # The amounts were checked with each bid, which binds the investor.
    check_trade(
        books, block, TradeDescription(sale_legs(terms.by, account, terms.security, 0, terms.money, 0), consents)
    )
    delivery = Movement(terms.security, terms.by, spot_of(identifier), account, FREE_SPOT, quantity, Cause.OWNER, 0)
    for side in (terms.by, account):
        validate_with_guards(books, block, delivery, side)


def refusal_text(refusal: Refused) -> str:
    """Return a refusal as a row records it, such as ``ineligible (offering: kyc)``."""
    return f"{refusal.reason.title} ({refusal.rule})" if refusal.rule else refusal.reason.title
