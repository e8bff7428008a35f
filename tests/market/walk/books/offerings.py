"""Offerings and campaigns, kept from the operations that succeeded and from the movements under their identifiers.

``awards`` is a reference implementation of allotment, which sorts all bids in memory.
"""

from collections import Counter
from dataclasses import dataclass, field, replace
from fractions import Fraction
from hashlib import sha256
from math import ceil, floor, gcd

from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation
from p2pledger.market.features.offerings.rows import OfferingRow, Result, Status, campaign_of, subscriptions
from p2pledger.market.holdings.movement import Cause
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.offerings import (
    BidRate,
    LeaveCampaign,
    Method,
    OpenCampaign,
    OpenOffering,
    ReportMilestone,
    RevealSecret,
    Subscribe,
    Verdict,
    VoteInCampaign,
    WithdrawSubscription,
)
from p2pledger.primitives.market.reorganisations import Elect, ReorganisationKind
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.market_world import DAY_MS
from tests.market.walk.books.outturns import is_mandatory
from tests.market.walk.books.records import scale


def awards(terms, bids, seed=b"", whole=1):
    """Return the awards by number, and the price of one unit. ``bids``: number -> {price, rate or 0: quantity}."""
    lot = terms.lot or 1
    step = gcd(lot, whole) if terms.method in (Method.LOT_THEN_PRO_RATA, Method.LOTTERY) else lot
    left, won, limit = terms.quantity // step * step, Counter(), 0
    if terms.method in (Method.LOT_THEN_PRO_RATA, Method.LOTTERY):
        order = sorted(bids, key=lambda number: sha256(seed + number.to_bytes(8, "big")).digest())
        won.update(dict.fromkeys(order[: left // lot], lot))
        left = (left - won.total()) * (len(won) == len(bids))
        bids = {number: {0: each[0] - lot} for number, each in bids.items()}
    sign = -1 if terms.method is Method.PRICE_AUCTION else 1
    for level in sorted({key for each in bids.values() for key in each}, key=lambda key: (key > 0, sign * key)):
        asked = {number: each[level] for number, each in bids.items() if each.get(level)}
        if left and asked:
            shares, limit = _shares(terms, asked, min(left, sum(asked.values())), step), level
            won.update(shares)
            left = max(0, left - sum(shares.values()))
    return +won, _price(terms, limit)


def _shares(terms, asked, pool, step):
    part = Fraction(pool, sum(asked.values()))
    exact = {number: quantity * part / step for number, quantity in asked.items()}
    if terms.method in (Method.LOT_THEN_PRO_RATA, Method.LOTTERY):
        steps = {number: floor(share + Fraction(1, 2)) for number, share in exact.items()}
    else:
        steps = {number: ceil(Fraction(each * ceil(part * 10_000), 10_000 * step)) for number, each in asked.items()}
    if not (terms.over_allotment and pool <= step * sum(steps.values()) <= pool + terms.over_allotment):
        steps = {number: floor(share) for number, share in exact.items()}
        for number in sorted(exact, key=lambda each: (-(exact[each] % 1), each))[: pool // step - sum(steps.values())]:
            steps[number] += 1
    return {number: step * count for number, count in steps.items()}


def _price(terms, limit):
    if terms.method not in (Method.YIELD_AUCTION, Method.DISCOUNT_AUCTION):
        return Fraction(limit or terms.price, 10**8)
    rate = Fraction((limit or terms.max_rate) - NO_RATE, 10**9)
    value = 1 - rate * terms.term / 360
    if terms.method is Method.YIELD_AUCTION:
        value = Fraction(1)
        for _ in range(2 * terms.term):
            value = (value + Fraction(max(1, floor(rate * 800)), 1_600)) / (1 + rate / 2)
    return Fraction(terms.price * floor(value * 10**8 + Fraction(1, 2)), 10**16)


@dataclass
class _Offering:
    terms: OpenOffering
    campaign: OpenCampaign | None
    numbers: dict = field(default_factory=dict)
    bids: dict = field(default_factory=dict)
    last_number: int = 0
    secrets: bytes = b""
    held: Counter = field(default_factory=Counter)
    delivered: Counter = field(default_factory=Counter)
    paid: Counter = field(default_factory=Counter)
    repaid: Counter = field(default_factory=Counter)
    released: int = 0
    returned: Counter = field(default_factory=Counter)
    left: dict = field(default_factory=dict)
    """The investors that have left, with the percent that was unreleased then."""
    became: dict = field(default_factory=dict)
    """By investor whose securities have changed: the assets that they may have become."""
    waivers: set = field(default_factory=set)
    votes: dict = field(default_factory=dict)
    approved: set = field(default_factory=set)
    """The milestones that the votes so far would approve."""
    milestone: int = 0
    vote_ends_ms: int = 0
    is_decided: bool = True
    is_allotted: bool = False


class Offerings:
    def __init__(self, counts):
        self._counts, self._open, self._electors = counts, {}, set()

    def block(self, block):
        self._moved(block.movements[: block.task_movements])
        for identifier, each in self._open.items():
            row = block.after.row(OfferingRow, OfferingRow.key(identifier))
            each.vote_ends_ms = max(each.vote_ends_ms, row.extended_ms)
            if row.terms.closes_ms != each.terms.closes_ms:
                self._counts["stops: closes of offerings that moved"] += 1
                if not block.may_move(each.terms.closes_ms):
                    yield "the close of an offering has moved without a stop"
                each.terms = replace(each.terms, closes_ms=block.time_ms + DAY_MS)
        for act in block.operations:
            yield from self._enter(block.after, act, block.time_ms)
        self._moved(block.movements[block.task_movements :])
        for key, _, action in block.changed(ActionRow):
            if action and action.status in (ActionStatus.PAYING, ActionStatus.PAID):
                self._replace(action.terms, block.after.row(Reorganisation, Reorganisation.key(key[1:33])))
        for identifier, each in list(self._open.items()):
            row = block.after.row(OfferingRow, OfferingRow.key(identifier))
            if not each.is_allotted and row.status >= Status.FUNDED:
                each.is_allotted = True
                yield from self._allotted(block.after, identifier, each, row)
            if each.campaign and each.paid:
                yield from self._released(each)
            if row.status.has_ended:
                yield from self._ended(block.after, self._open.pop(identifier), row)

    def _replace(self, action, reorganisation):
        """A redemption or a mandatory action changes everybody's securities, a conversion only those of its electors.

        A tender is a sale.
        """
        terms = reorganisation and reorganisation.terms
        if terms.kind is ReorganisationKind.TENDER if terms else action.kind is not ActionKind.REDEMPTION:
            return
        outturns = {terms.money, *(x.asset for x in terms.outturns)} if terms else {action.money}
        for each in self._open.values():
            for who in each.paid:
                assets = each.became.get(who, {each.terms.security})
                if action.asset in assets and (not terms or is_mandatory(terms) or (terms.id, who) in self._electors):
                    each.became[who] = assets | outturns

    def _has_left(self, books, act):
        """Return whether the operation ended a stake, and did not settle a withheld repayment."""
        return any(each.has_left for _, each in subscriptions(books, act.campaign) if each.account == act.investor)

    def _enter(self, books, act, time_ms):
        match act:
            case OpenOffering():
                self._open[act.id] = _Offering(act, None)
            case OpenCampaign():
                self._open[act.id] = _Offering(act.offering(), act)
            case Subscribe() | BidRate():
                each = self._open[act.offering]
                if time_ms >= each.terms.closes_ms or act.investor == each.terms.by:
                    yield "a subscription came late, or from the issuer"
                if act.investor not in each.numbers:
                    each.numbers[act.investor] = each.last_number = each.last_number + 1
                limit = act.rate if isinstance(act, BidRate) else act.price
                each.bids.setdefault(each.numbers[act.investor], Counter())[limit] += act.quantity
            case WithdrawSubscription():
                each = self._open[act.offering]
                if time_ms >= (each.terms.withdraw_until_ms or each.terms.closes_ms):
                    yield "a subscription was withdrawn after the cut-off"
                del each.bids[each.numbers.pop(act.investor)]
            case Elect():
                self._electors.add((act.action, act.by))
            case RevealSecret():
                self._open[act.offering].secrets += act.secret
            case ReportMilestone():
                each = self._open[act.campaign]
                each.votes = {who: vote for who, vote in each.votes.items() if vote is Verdict.STOP}
                each.milestone, each.is_decided = act.milestone, False
                each.vote_ends_ms = time_ms + each.campaign.voting_days * DAY_MS
                each.approved.discard(act.milestone)
            case LeaveCampaign() if not self._has_left(books, act):
                self._counts["withheld repayments that were claimed or waived"] += 1
                self._open[act.campaign].waivers.update([act.investor] * act.keep)
            case VoteInCampaign() | LeaveCampaign():
                each = self._open[act.campaign]
                each.is_decided = each.is_decided or time_ms >= each.vote_ends_ms
                if isinstance(act, VoteInCampaign):
                    each.votes[act.investor] = act.verdict
                else:
                    if each.is_decided:
                        yield "an investor has left while no report was under vote"
                    each.votes.pop(act.investor, None)
                    each.left[act.investor] = 100 - _percent(each, each.approved - {each.milestone})
                    self._counts["investors that left a campaign"] += 1
                if not each.is_decided:
                    (each.approved.add if _approves(each) else each.approved.discard)(each.milestone)
                    each.is_decided = _approves(each) and _is_certain(each)

    def _moved(self, movements):
        for movement in movements:
            if (each := self._open.get(movement.spot.reference)) is None or movement.asset not in (
                each.terms.money,
                each.terms.security,
            ):
                continue
            is_money, issuer = movement.asset == each.terms.money, each.terms.by
            if movement.source_spot.reference not in (b"", movement.spot.reference):  # An outturn of the lead's lock.
                each.held[movement.asset, movement.target] += movement.amount * (movement.spot.bucket is Bucket.PAID_IN)
                continue
            for who, spot, sign in (
                (movement.source, movement.source_spot, -1),
                (movement.target, movement.target_spot, 1),
            ):
                each.held[movement.asset, who] += sign * movement.amount * (spot.bucket is Bucket.PAID_IN)
            if not is_money and movement.source != issuer == movement.target:
                each.returned[movement.source] += movement.amount
            if movement.source_spot.bucket is not Bucket.PAID_IN:
                continue
            if movement.source != movement.target:
                book = each.delivered if not is_money else each.repaid if movement.source == issuer else each.paid
                book[movement.source if book is each.paid else movement.target] += movement.amount
            elif is_money and movement.source == issuer and movement.cause is Cause.RETURN:
                each.released += movement.amount
                self._counts["payouts of campaigns"] += 1

    def _released(self, each):
        """The issuer gets the approved part of each stake, and of the rest only what is waived or set off."""
        unreleased, allowed = 100 - _percent(each, each.approved), 0
        for who, stake in each.paid.items():
            share = Fraction(stake * each.left.get(who, unreleased), 100)
            allowed += stake - (each.repaid[who] if _may_get_less(each, who) else share)
        if each.released > allowed + len(each.left) + len(each.repaid):  # Each share is rounded.
            yield "a campaign has released money that its investors have not approved"

    def _allotted(self, books, identifier, each, row):
        results = {number: entry.result for number, entry in subscriptions(books, identifier)}
        if results.keys() != each.bids.keys():
            yield "an offering has other subscriptions than were made"
        if Result.REFUNDED in results.values() or not row.subscribers:
            if each.delivered or each.paid:
                yield "a refunded offering has delivered"
            return
        terms, seed = each.terms, sha256(b"p2pledger lottery" + identifier + each.secrets).digest()
        bids = {number: bid for number, bid in each.bids.items() if results[number] is not Result.EXCLUDED}
        won, price = awards(terms, bids, seed, 10 ** books.asset(terms.security).decimals)
        due = +Counter({who: won[at] for who, at in each.numbers.items() if results[at] is not Result.FORFEITED})
        value = price * scale(books, terms.security, terms.money)
        if each.delivered != due or each.paid != {who: ceil(quantity * value) for who, quantity in due.items()}:
            yield f"offering {identifier.hex()} delivered {each.delivered} for {each.paid}, not {due} at {price}"
        if ceil(won.total() * value) < terms.target:
            yield "an offering has delivered below its target"
        self._counts[f"allotments by {terms.method.name.lower()}"] += 1

    def _ended(self, books, each, row):
        if any(each.held.values()):
            yield "an offering has ended, and still holds units"
        if not (each.campaign and each.paid):
            return
        self._counts[f"campaigns that were {row.status.name.lower()}"] += 1
        campaign = campaign_of(books, each.campaign.id)
        reached = set(range(1, campaign.reached + 1))
        unreleased = 100 - _percent(each, reached) if campaign.released or not campaign.takes_back else 100
        if not reached <= each.approved or (row.status is Status.COMPLETED) != (
            len(reached) == len(each.campaign.milestones)
        ):
            yield "a campaign's end does not fit its votes"
        for who, stake in each.paid.items():
            missing = Fraction(stake * each.left.get(who, unreleased), 100) - each.repaid[who]
            slack = 2 + len(each.left)  # Each payout and each exit rounds down.
            if missing <= -slack or (missing >= slack and not _may_get_less(each, who)):
                yield "the rest of a campaign was not shared by stake"
            units = each.delivered[who]
            if (who in each.left or campaign.takes_back) and who not in each.became:
                if each.returned[who] + 2 < Fraction(units * (each.repaid[who] - 1), stake):
                    yield "an investor was repaid, and has kept its securities"


def _percent(each, milestones):
    return each.campaign.upfront_percent + sum(each.campaign.milestones[at - 1].percent for at in milestones)


def _may_get_less(each, who):
    """Return whether an investor has waived a repayment, or has received money for its securities, which is set off."""
    return who in each.waivers or each.terms.money in each.became.get(who, ())


def _stakes(each):
    return {who: stake for who, stake in each.paid.items() if who not in each.left}


def _approves(each):
    yes = [each.paid[who] for who, vote in each.votes.items() if vote is Verdict.RELEASE]
    no = [each.paid[who] for who, vote in each.votes.items() if vote in (Verdict.REJECT, Verdict.STOP)]
    has_quorum = 100 * sum(yes + no) >= each.campaign.quorum_percent * sum(_stakes(each).values())
    return has_quorum and sum(yes) > sum(no) and len(yes) > len(no)


def _is_certain(each):
    return all(each.votes.get(who) is Verdict.RELEASE for who in _stakes(each))
