"""Offerings and campaigns in the walks: what is drawn, and the ways on which they move units."""

from hashlib import sha256

from p2pledger.market.features.offerings.repayment import due_back
from p2pledger.market.features.offerings.rows import OfferingRow, Status, campaign_of, subscriptions
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.offerings import (
    BidRate,
    CancelOffering,
    LeaveCampaign,
    Method,
    Milestone,
    OpenCampaign,
    OpenOffering,
    ReportMilestone,
    RevealSecret,
    Subscribe,
    Verdict,
    VoteInCampaign,
    WithdrawSubscription,
)
from p2pledger.primitives.text.rates import read_rate
from tests.market.market_world import BOND, CASH, DAY_MS, HOUR_MS, SHARE, account

ISSUER, WITNESS = account("issuer"), account("auditor")
SECRETS = (b"i" * 32, b"w" * 32)
_CENT = 10**6
_NEEDS = {RevealSecret: Status.DRAWING, ReportMilestone: Status.FUNDED, VoteInCampaign: Status.FUNDED}
_NEEDS[LeaveCampaign] = Status.FUNDED


def draw(room, kind):
    """A transaction with an operation of this kind. It opens an offering if none is in the right phase."""
    there = [(key[1:33], row) for key, row in room.books.rows(OfferingRow) if not row.status.has_ended]
    phases = (Status.OPEN, Status.FUNDED) if kind is CancelOffering else (_NEEDS.get(kind, Status.OPEN),)
    phases += (Status.RETURNING,) * (kind in (CancelOffering, LeaveCampaign))
    fitting = [each for each in there if each[1].status in phases]
    fitting = [each for each in fitting if kind is not BidRate or each[1].terms.method.is_by_rate]
    if kind in (OpenOffering, OpenCampaign):
        drawn = opening(room, room.pick(tuple(Method)) if kind is OpenOffering else None)
    elif fitting or (there and room.one_in(6)):
        identifier, row = room.pick(fitting or there)
        drawn = _act(room, kind, identifier, row.terms, row)
    elif kind in _NEEDS:
        drawn = opening(room, Method.LOTTERY if kind is RevealSecret else None, 1_500)
    else:
        drawn = opening(room, room.pick(tuple(Method)[4 if kind is BidRate else 0 :]))
        drawn += _act(room, kind, drawn[1].id, drawn[1])
    if room.one_in(10):
        at = room.pick((-1, -1, 1)) if len(drawn) > 1 else 0
        drawn = [*drawn[: at % len(drawn)], room.spoilt(drawn[at])]
    return drawn


def opening(room, method, open_ms=0):
    """Issue units, offer them, and subscribe. Without a method it is a campaign."""
    security, lot, price = (
        room.pick((SHARE, BOND)),
        room.pick((0, 2, 3)),
        room.pick((7, 100, 133)) * _CENT + room.pick((0, 9)),
    )
    quantity = (lot or 1) * (2 if method is Method.LOTTERY and (open_ms or room.one_in(2)) else 7) + room.pick(
        (0, 1)
    ) * (lot > 0)
    closes_ms = room.now_ms + (open_ms or room.pick((3_000, 60_000, HOUR_MS, DAY_MS)))
    cut_off_ms, head = room.pick((closes_ms, room.now_ms)), (ISSUER, room.salt(), security, quantity, price, CASH)
    people = [account(name) for name in ("alice", "bob", "carol")]
    if method is None:
        first_ms = closes_ms + room.pick((HOUR_MS, 2 * DAY_MS, 20 * DAY_MS))
        stages = (Milestone("prototype", 35, first_ms), Milestone("launch", 45, first_ms + 2 * DAY_MS))
        lead = {"lead": people[0], "lead_quantity": lot or 1} if room.one_in(2) else {}
        target = room.pick((1, 1, 1, 7 * (lot or 1) * price // _CENT))
        made = OpenCampaign(*head, target, cut_off_ms, closes_ms, "C-1", 20, stages, 1, lot=lot, **lead)
    else:
        terms = {"over_allotment": room.pick((0, 0, 3)), "withdraw_until_ms": cut_off_ms}
        if method is Method.LOTTERY:
            hashes = [sha256(each).digest() for each in SECRETS]
            terms |= {"witness": WITNESS, "issuer_hash": hashes[0], "witness_hash": hashes[1]}
        elif method is Method.PRICE_AUCTION:
            terms |= {"max_price": price + 2 * _CENT}
        elif method.is_by_rate:
            terms |= {"max_rate": read_rate("9%"), "term": 3}
        made = OpenOffering(*head, closes_ms, "S-1", method, lot, **terms)
    bids = [_bid(room, who, made.id, made.offering() if method is None else made) for who in people]
    return [Issue(security, ISSUER, quantity + 3), made, *bids[: 3 if open_ms else room.dice.below(4)]]


def _bid(room, who, identifier, terms, is_by_rate=True):
    quantity = terms.lot_units * room.pick((1, 2) if terms.method is Method.LOTTERY else (1, 2, 3, 5))
    if terms.method.is_by_rate and is_by_rate:
        return BidRate(who, identifier, quantity, read_rate(room.pick(("0.1%", "3.665%", "3.665%", "8%"))))
    is_priced = terms.method is Method.PRICE_AUCTION and not room.one_in(5)
    return Subscribe(who, identifier, quantity, (terms.price + room.dice.below(3) * _CENT) * is_priced)


def _act(room, kind, identifier, terms, row=None):
    investors = [each.account for _, each in subscriptions(room.books, identifier) if each.account in room.signs]
    who = (
        room.pick(investors) if investors and not room.one_in(6) else room.pick((room.person(), room.person(), ISSUER))
    )
    campaign = campaign_of(room.books, identifier)
    if kind in (Subscribe, BidRate):
        return [_bid(room, room.person(), identifier, terms, kind is BidRate)]
    if kind is WithdrawSubscription:
        return [*([] if investors else [_bid(room, who, identifier, terms)]), kind(who, identifier)]
    if kind is CancelOffering:
        return [kind(ISSUER, identifier)]
    if kind is RevealSecret:
        turn = len(row.secrets) % 2
        return [kind((ISSUER, WITNESS)[turn], identifier, SECRETS[turn ^ room.one_in(5)])]
    report = ReportMilestone(ISSUER, identifier, 1 + (campaign.reached if campaign else 0), room.salt() * 2)
    if kind is ReportMilestone:
        return [report]
    document = campaign.open_report.document if campaign and campaign.open_report else report.report
    if kind is LeaveCampaign:
        is_claim = row.status is Status.RETURNING
        filed = [report] * (document == report.report and not is_claim)
        return [*filed, kind(who, identifier, room.one_in(2 if is_claim else 10))]
    verdict = room.pick((*Verdict, *[Verdict.RELEASE] * 5))
    voters = investors if investors and room.one_in(3) else [who]
    return [*[report] * (document == report.report), *(kind(each, identifier, verdict, document) for each in voters)]


def add_ways(ways, before, after, acts, due):
    """Units move by an offering's operations and tasks. The books check the amounts."""
    identifiers = {item.reference for item in due if item.kind in (DueKind.OFFERING, DueKind.CAMPAIGN)}
    for act in acts:
        if isinstance(act, OpenOffering | OpenCampaign):
            units = act.quantity + getattr(act, "over_allotment", 0)
            ways.set_aside(act.security, act.by, Bucket.PAID_IN, units, act.id)
        elif isinstance(act, Subscribe | BidRate | WithdrawSubscription):
            terms = after.row(OfferingRow, OfferingRow.key(act.offering)).terms
            for books in (before, after):
                for _, each in subscriptions(books, act.offering):
                    if isinstance(act, WithdrawSubscription):
                        ways.leave(terms.money, each.account, Bucket.PAID_IN, each.funds, act.offering)
                    elif each.account == act.investor:
                        ways.set_aside(terms.money, each.account, Bucket.PAID_IN, each.funds, act.offering)
        elif isinstance(act, CancelOffering):
            terms = after.row(OfferingRow, OfferingRow.key(act.offering)).terms
            ways.leave(terms.security, terms.by, Bucket.PAID_IN, terms.quantity + terms.over_allotment, act.offering)
        elif isinstance(act, VoteInCampaign):
            row = after.row(OfferingRow, OfferingRow.key(act.campaign))
            ways.leave(row.terms.money, row.terms.by, Bucket.PAID_IN, row.raised, act.campaign)
        elif isinstance(act, LeaveCampaign):
            identifiers.add(act.campaign)
    for identifier in identifiers:
        row = after.row(OfferingRow, OfferingRow.key(identifier))
        terms = row.terms
        ways.leave(terms.security, terms.by, Bucket.PAID_IN, terms.quantity + terms.over_allotment, identifier)
        ways.leave(terms.money, terms.by, Bucket.PAID_IN, row.raised, identifier)
        ways.enter(terms.money, terms.by, Bucket.PAID_IN, row.raised, identifier)
        ways.gains.add((terms.money, terms.by))
        for _, each in subscriptions(after, identifier):
            ways.leave(terms.money, each.account, Bucket.PAID_IN, each.funds, identifier)
            ways.enter(terms.security, each.account, Bucket.PLEDGED, each.awarded, identifier)
            ways.gains |= {(asset, each.account) for asset in (terms.security, terms.money) if each.paid}
            if each.paid and campaign_of(after, identifier):
                for asset, amount in due_back(after, row, each, each.awarded).assets.items():
                    ways.leave(asset, each.account, Bucket.FREE, amount)
                    ways.gains.add((asset, terms.by))
        if row.status.has_ended or row.status in (Status.CLOSING, Status.RETURNING):
            for key, held in before.rows(Encumbrance):
                if key[48:] == identifier and held.bucket is Bucket.PLEDGED:
                    ways.leave(key[:16], key[16:48], Bucket.PLEDGED, held.amount, identifier)
