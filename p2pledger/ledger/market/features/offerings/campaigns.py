"""A funded campaign: reports, votes, the release of its money, and its end.

An investor's *stake* is the money that it paid. The vote and the share of the rest belong to the stake and not to the
securities, so no issue, sale or reorganisation of these changes either, and insiders never have one.

A release needs the quorum, a majority of the stakes that voted, and a majority of the voters. The last condition keeps
an undeclared ally of the issuer from voting the money of the others out with one large stake. More than half of all
stakes can stop the campaign at any time. That favours nobody, because the rest is shared by stake.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions import permissions
from p2pledger.ledger.market.conditions.held import disposable
from p2pledger.ledger.market.conditions.reorganisations import outturn_since
from p2pledger.ledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.ledger.market.features.offerings.admission import require_outsider
from p2pledger.ledger.market.features.offerings.rows import (
    PAGE,
    CampaignRow,
    LeadAsset,
    OfferingOf,
    OfferingRow,
    Report,
    Status,
    Subscription,
    campaign_of,
    extend_after_outage,
    finish,
    free,
    free_all,
    involve,
    lead_spot_of,
    proceed,
    put_subscription,
    require_offering,
    require_subscription,
    spot_of,
    subscriptions,
    wind_up,
)
from p2pledger.ledger.market.holdings.buckets import FREE_SPOT
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.market.move import move
from p2pledger.ledger.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.offerings import MAX_REPORTS, ReportMilestone, Verdict, VoteInCampaign
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS


def put_campaign(books: Books, identifier: bytes, campaign: CampaignRow) -> None:
    books.put(CampaignRow, CampaignRow.key(identifier), campaign)


def require_campaign(books: Books, identifier: bytes) -> tuple[OfferingRow, CampaignRow]:
    row, campaign = require_offering(books, identifier), campaign_of(books, identifier)
    if campaign is None:
        raise Refused(Reason.UNKNOWN_OFFERING, rule="the offering is not a campaign")
    return row, campaign


def _require_running(place: BlockContext, row: OfferingRow) -> None:
    """The time decides, because the task of a deadline may wait in a backlog."""
    if row.status is not Status.FUNDED:
        raise Refused(Reason.OFFERING_CLOSED, rule=f"the campaign is {row.status.name.lower()}, not funded")
    if place.time_ms >= row.due_ms:
        raise Refused(Reason.WRONG_TIME, rule="the deadline has passed")


def released_after(row: OfferingRow, campaign: CampaignRow, milestones: int) -> int:
    """Return all money that is released with the first milestones. The last one takes the remainders."""
    percent = campaign.terms.upfront_percent + sum(each.percent for each in campaign.terms.milestones[:milestones])
    return row.raised * percent // 100


def note_locked(books: Books, identifier: bytes, asset: bytes, is_locked: bool) -> None:
    """Record whether the lead investor's lock may hold an asset."""
    books.put(LeadAsset, LeadAsset.key(identifier, asset), LeadAsset() if is_locked else None)
    books.put(OfferingOf, OfferingOf.key(asset, identifier), OfferingOf() if is_locked else None)


def add_backer(books: Books, identifier: bytes, campaign: CampaignRow, lead_account: bytes) -> None:
    """Count a new stake. ``lead_account`` is empty unless it is the lead investor's."""
    if lead_account:
        campaign = replace(campaign, lead_account=lead_account)
        note_locked(books, identifier, campaign.terms.security, True)
    put_campaign(books, identifier, replace(campaign, backers=campaign.backers + 1))


def begin_milestones(books: Books, place: BlockContext, identifier: bytes, row: OfferingRow) -> None:
    """Release the upfront part of an allotted campaign, or undo an allotment that forfeits have broken."""
    campaign = require_campaign(books, identifier)[1]
    has_lead = bool(campaign.lead_account) or not campaign.terms.lead
    if has_lead and row.raised >= row.terms.target:
        _release(books, place, identifier, row, campaign, 0)
        return
    put_campaign(books, identifier, replace(campaign, takes_back=True))
    reason = "target missed at delivery" if has_lead else "no lead investor at delivery"
    proceed(books, identifier, replace(row, outcome=Status.STOPPED, reason=reason), Status.CLOSING, place.time_ms)


def _release(
    books: Books, place: BlockContext, identifier: bytes, row: OfferingRow, campaign: CampaignRow, operation: int
) -> None:
    """Release the money of the milestones reached, and await the next one."""
    terms, released = campaign.terms, released_after(row, campaign, campaign.reached)
    put_campaign(books, identifier, replace(campaign, released=released))
    if campaign.reached == len(terms.milestones):
        wind_up(books, place, identifier, row, Status.COMPLETED)
    else:
        due_ms = terms.milestones[campaign.reached].due_ms  # Only an outage or a backlog can have passed it.
        proceed(books, identifier, row, Status.FUNDED, due_ms if due_ms > place.time_ms else place.time_ms + DAY_MS)
    free(books, place, terms.money, terms.by, spot_of(identifier), released - campaign.released, operation)


class ReportMilestoneRule:
    """Files the report on a campaign's next milestone.

    who may     the account that opened the campaign
    signed by   by
    needs       a funded campaign without an open vote; its next milestone, before the deadline; a new report
    changes     the investors' vote opens, and ends after `voting_days`
    refuses     unknown_offering, not_permitted, offering_closed, wrong_time, bad_milestone
    """

    def must_sign(self, books: Books, operation: ReportMilestone) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ReportMilestone, place: BlockContext) -> None:
        identifier, (row, campaign) = operation.campaign, require_campaign(books, operation.campaign)
        permissions.require(books, place, operation.by, operation.code, asset=row.terms.money)
        if operation.by != row.terms.by:
            raise Refused(Reason.NOT_PERMITTED, rule="only the issuer reports")
        _require_running(place, row)
        if campaign.open_report is not None:
            raise Refused(Reason.BAD_MILESTONE, rule="a report is under vote")
        if operation.milestone != campaign.reached + 1:
            raise Refused(Reason.BAD_MILESTONE, rule=f"the next milestone is {campaign.reached + 1}")
        if any(each.document == operation.report for each in campaign.reports):
            raise Refused(Reason.BAD_MILESTONE, rule="this report was filed before")
        report = Report(operation.milestone, operation.report, place.time_ms)
        put_campaign(books, identifier, replace(campaign, reports=(*campaign.reports, report)))
        proceed(books, identifier, row, Status.FUNDED, place.time_ms + campaign.terms.voting_days * DAY_MS)


class VoteInCampaignRule:
    """Casts or replaces an investor's vote.

    who may     a party that paid for an allotment in the campaign, whether or not it still holds the securities
    signed by   investor
    needs       a funded campaign; to release or reject, the report under vote
    changes     the tallies; with more than half of all stakes to stop, a scheduled task shares the unreleased money;
                with the quorum and more than half of all stakes and all investors to release, the milestone's money is
                free
    refuses     unknown_offering, unknown_party, related_party, not_subscribed, offering_closed, wrong_time,
                bad_milestone
    """

    def must_sign(self, books: Books, operation: VoteInCampaign) -> Iterator[bytes]:
        yield operation.investor

    def execute(self, books: Books, operation: VoteInCampaign, place: BlockContext) -> None:
        identifier, (row, campaign) = operation.campaign, require_campaign(books, operation.campaign)
        permissions.require(books, place, operation.investor, operation.code, asset=row.terms.money)
        # Sponsors and custodians were checked at the subscription. A later change must not cost an investor its vote.
        require_outsider(books, row.terms, operation.investor, is_campaign=False)
        number, subscription = require_subscription(books, identifier, operation.investor)
        _require_running(place, row)
        if not subscription.paid:
            raise Refused(Reason.NOT_SUBSCRIBED, rule="the subscription got no allotment")
        if operation.report or operation.verdict in (Verdict.RELEASE, Verdict.REJECT):
            if campaign.open_report is None:
                raise Refused(Reason.BAD_MILESTONE, rule="no report is under vote")
            if operation.report != campaign.open_report.document:
                raise Refused(Reason.BAD_MILESTONE, rule="name the report that is under vote")
        campaign = _counted(campaign, campaign.verdict_of(subscription), -subscription.paid, -1)
        campaign = _counted(campaign, operation.verdict, subscription.paid, 1)
        voted = replace(subscription, verdict=operation.verdict, round=len(campaign.reports))
        put_subscription(books, identifier, number, voted)
        put_campaign(books, identifier, campaign)
        if 2 * campaign.to_stop.stake > row.raised:
            put_campaign(books, identifier, replace(campaign, takes_back=True))
            wind_up(books, place, identifier, row, Status.STOPPED, "stopped by the investors")
        elif (report := campaign.open_report) is not None and _is_approved(row, campaign, report):
            if 2 * report.in_favour.stake > row.raised and 2 * report.in_favour.voters > campaign.backers:
                _decide(books, place, identifier, row, campaign, operation.code)


def _counted(campaign: CampaignRow, verdict: Verdict, stake: int, voters: int) -> CampaignRow:
    if verdict is Verdict.ABSTAIN:
        return campaign
    if verdict is Verdict.STOP:
        return replace(campaign, to_stop=campaign.to_stop.plus(stake, voters))
    *earlier, report = campaign.reports
    if verdict is Verdict.RELEASE:
        report = replace(report, in_favour=report.in_favour.plus(stake, voters))
    else:
        report = replace(report, against=report.against.plus(stake, voters))
    return replace(campaign, reports=(*earlier, report))


def _is_approved(row: OfferingRow, campaign: CampaignRow, report: Report) -> bool:
    """Return whether the report would be approved if its vote ended now."""
    in_favour, against = report.in_favour, report.against.plus(campaign.to_stop.stake, campaign.to_stop.voters)
    has_quorum = 100 * (in_favour.stake + against.stake) >= campaign.terms.quorum_percent * row.raised
    return has_quorum and in_favour.stake > against.stake and in_favour.voters > against.voters


def _end_vote(place: BlockContext, campaign: CampaignRow, is_approved: bool) -> CampaignRow:
    *earlier, report = campaign.reports
    against = report.against.plus(campaign.to_stop.stake, campaign.to_stop.voters)
    report = replace(report, against=against, decided_ms=place.time_ms, is_approved=is_approved)
    return replace(campaign, reports=(*earlier, report), reached=campaign.reached + is_approved)


def _decide(
    books: Books, place: BlockContext, identifier: bytes, row: OfferingRow, campaign: CampaignRow, operation: int
) -> None:
    milestone = campaign.reached + 1
    campaign = _end_vote(place, campaign, _is_approved(row, campaign, campaign.reports[-1]))
    campaign = replace(campaign, takes_back=campaign.reached != milestone)
    if campaign.reached == milestone:
        _release(books, place, identifier, row, campaign, operation)
        return
    put_campaign(books, identifier, campaign)
    due_ms = campaign.terms.milestones[campaign.reached].due_ms
    if place.time_ms >= due_ms or sum(each.milestone == milestone for each in campaign.reports) == MAX_REPORTS:
        wind_up(books, place, identifier, row, Status.STOPPED, f"milestone {milestone} not approved")
    else:
        proceed(books, identifier, row, Status.FUNDED, due_ms)


def advance_campaign(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: ends a vote, stops a campaign that has missed a milestone, or does a page of its closing."""
    row, campaign = require_campaign(books, reference)
    if row.status is Status.CLOSING:
        return _close(books, place, reference, row, campaign)
    if extend_after_outage(books, place, reference, row):
        return 1
    if campaign.open_report is not None:
        _decide(books, place, reference, row, campaign, 0)
    else:
        wind_up(books, place, reference, row, Status.STOPPED, f"milestone {campaign.reached + 1} missed")
    return 2


def _close(books: Books, place: BlockContext, identifier: bytes, row: OfferingRow, campaign: CampaignRow) -> int:
    """Share the unreleased money. Rounding the running sum makes the shares add up to it exactly."""
    terms, rest, served = campaign.terms, row.raised - campaign.released, campaign.served
    if campaign.open_report is not None:
        campaign = _end_vote(place, campaign, False)
    page = list(islice(subscriptions(books, identifier, row.cursor), PAGE))
    for number, each in page:
        involve(books, identifier, each.account, False)
        if share := (served + each.paid) * rest // row.raised - served * rest // row.raised:
            put_subscription(books, identifier, number, replace(each, repaid=share))
            route = terms.by, spot_of(identifier), each.account, FREE_SPOT
            move(books, place, Movement(terms.money, *route, share, Cause.SETTLEMENT, 0))
            if campaign.takes_back:
                _take_back(books, place, identifier, row, campaign, each)
        served += each.paid
    put_campaign(books, identifier, replace(campaign, served=served))
    locked = (
        [] if page else [key[33:49] for key, _ in islice(books.rows(LeadAsset, LeadAsset.prefix(identifier)), PAGE)]
    )
    for asset in locked:
        free_all(books, place, asset, campaign.lead_account, lead_spot_of(identifier))
        note_locked(books, identifier, asset, False)
    if page or locked:
        proceed(books, identifier, replace(row, cursor=page[-1][0]) if page else row, Status.CLOSING, place.time_ms)
    else:
        finish(books, place, identifier, row)
    return 1 + (2 + 4 * campaign.takes_back) * len(page) + len(locked)


def _take_back(
    books: Books, place: BlockContext, identifier: bytes, row: OfferingRow, campaign: CampaignRow, stake: Subscription
) -> None:
    """Return to the issuer the securities whose price is repaid, or else a majority could take them for nothing.

    What the investor cannot deliver is a debt. It is not withheld from the repayment, because a founder who had bought
    the securities would then get unreleased money. Money from a reorganisation stays with the investor.
    """
    terms, account, spot = row.terms, stake.account, spot_of(identifier)
    units = stake.awarded * (row.raised - campaign.released) // row.raised
    for asset, due in outturn_since(books, terms.security, units, row.opened_ms).items():
        if require_asset(books, asset).kind is not AssetKind.SECURITY:
            continue
        if account == campaign.lead_account:
            free_all(books, place, asset, account, lead_spot_of(identifier))
        if delivered := min(due, disposable(books, place, asset, account)):
            move(books, place, Movement(asset, account, FREE_SPOT, terms.by, spot, delivered, Cause.SETTLEMENT, 0))
            free_all(books, place, asset, terms.by, spot)
        owe(books, place, account, terms.by, asset, due - delivered, DebtCause.CAMPAIGN, identifier)
