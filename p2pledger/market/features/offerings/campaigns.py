"""A funded campaign: reports, votes, the release of its money, and its end.

An investor's *stake* is the money that it paid. The vote and the share of the rest belong to the stake and not to the
securities, so no issue, sale or reorganisation of these changes either, and insiders never have one.

A release needs the quorum, a majority of the stakes that voted, and a majority of the voters. No count can exclude the
undeclared allies of an issuer, so each investor may leave with its own unreleased money until a vote ends, and only a
unanimous vote ends early. More than half of all stakes can stop the campaign at any time. That favours nobody, because
the rest is shared by stake.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.features.offerings.admission import require_outsider
from p2pledger.market.features.offerings.repayment import repay, with_claim
from p2pledger.market.features.offerings.rows import (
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
    put_offering,
    put_subscription,
    require_offering,
    require_subscription,
    spot_of,
    subscriptions,
    wind_up,
)
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.rule import BlockContext, Refused, require_account
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.offerings import MAX_REPORTS, LeaveCampaign, ReportMilestone, Verdict, VoteInCampaign
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS


def put_campaign(books: Books, identifier: bytes, campaign: CampaignRow) -> None:
    books.put(CampaignRow, CampaignRow.key(identifier), campaign)


def require_campaign(books: Books, identifier: bytes) -> tuple[OfferingRow, CampaignRow]:
    row, campaign = require_offering(books, identifier), campaign_of(books, identifier)
    if campaign is None:
        raise Refused(Reason.UNKNOWN_OFFERING, rule="the offering is not a campaign")
    return row, campaign


def _require_running(block: BlockContext, row: OfferingRow) -> None:
    """Refuse unless the campaign is funded and its deadline has not passed, even if that task is still in a backlog."""
    if row.status is not Status.FUNDED:
        raise Refused(Reason.OFFERING_CLOSED, rule=f"the campaign is {row.status.name.lower()}, not funded")
    if block.time_ms >= row.due_ms:
        raise Refused(Reason.WRONG_TIME, rule="the deadline has passed")


def released_after(row: OfferingRow, campaign: CampaignRow, milestones: int) -> int:
    """Return the total released once this many milestones are reached. The last milestone takes the remainders."""
    percent = campaign.terms.upfront_percent + sum(each.percent for each in campaign.terms.milestones[:milestones])
    return max(campaign.released, campaign.stakes(row) * percent // 100 + campaign.left - campaign.left_with)


def payout_of(row: OfferingRow, campaign: CampaignRow, milestone: int) -> int:
    """Return the money that a milestone (from 1) has released, or would release for the present stakes."""
    if milestone <= campaign.reached:
        return next(each.payout for each in campaign.reports if each.is_approved and each.milestone == milestone)
    before = campaign.released if milestone == campaign.reached + 1 else released_after(row, campaign, milestone - 1)
    return released_after(row, campaign, milestone) - before


def note_locked(books: Books, identifier: bytes, asset: bytes, is_locked: bool) -> None:
    """Record whether an asset may be among the lead investor's locked securities."""
    books.put(LeadAsset, LeadAsset.key(identifier, asset), LeadAsset() if is_locked else None)
    books.put(OfferingOf, OfferingOf.key(asset, identifier), OfferingOf() if is_locked else None)


def add_backer(books: Books, identifier: bytes, campaign: CampaignRow, lead_account: bytes) -> None:
    """Count a new stake. ``lead_account`` is empty unless it is the lead investor's."""
    if lead_account:
        campaign = replace(campaign, lead_account=lead_account)
        note_locked(books, identifier, campaign.terms.security, True)
    put_campaign(books, identifier, replace(campaign, backers=campaign.backers + 1))


def begin_milestones(books: Books, block: BlockContext, identifier: bytes, row: OfferingRow) -> None:
    """Release the upfront part of an allotted campaign's money.

    If failed deliveries have left the campaign below its target or without its lead investor, stop it and undo the
    allotment instead.
    """
    campaign = require_campaign(books, identifier)[1]
    has_lead = bool(campaign.lead_account) or not campaign.terms.lead
    if has_lead and row.raised >= row.terms.target:
        _release(books, block, identifier, row, campaign, 0)
        return
    put_campaign(books, identifier, replace(campaign, takes_back=True))
    reason = "target missed at delivery" if has_lead else "no lead investor at delivery"
    proceed(books, identifier, replace(row, outcome=Status.STOPPED, reason=reason), Status.CLOSING, block.time_ms)


def _release(
    books: Books, block: BlockContext, identifier: bytes, row: OfferingRow, campaign: CampaignRow, operation: int
) -> None:
    """Release the money of the milestones reached, and await the next one."""
    terms, released = campaign.terms, released_after(row, campaign, campaign.reached)
    put_campaign(books, identifier, replace(campaign, released=released))
    if campaign.reached == len(terms.milestones):
        wind_up(books, block, identifier, row, Status.COMPLETED)
    else:
        due_ms = terms.milestones[campaign.reached].due_ms  # Only an outage or a backlog can have passed it.
        proceed(books, identifier, row, Status.FUNDED, due_ms if due_ms > block.time_ms else block.time_ms + DAY_MS)
    free(books, block, terms.money, terms.by, spot_of(identifier), released - campaign.released, operation)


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

    def execute(self, books: Books, operation: ReportMilestone, block: BlockContext) -> None:
        identifier, (row, campaign) = operation.campaign, require_campaign(books, operation.campaign)
        permissions.require(books, block, operation.by, operation.code, asset=row.terms.money)
        if operation.by != row.terms.by:
            raise Refused(Reason.NOT_PERMITTED, rule="only the issuer reports")
        _require_running(block, row)
        if campaign.open_report is not None:
            raise Refused(Reason.BAD_MILESTONE, rule="a report is under vote")
        if operation.milestone != campaign.reached + 1:
            raise Refused(Reason.BAD_MILESTONE, rule=f"the next milestone is {campaign.reached + 1}")
        if any(each.document == operation.report for each in campaign.reports):
            raise Refused(Reason.BAD_MILESTONE, rule="this report was filed before")
        report = Report(operation.milestone, operation.report, block.time_ms)
        put_campaign(books, identifier, replace(campaign, reports=(*campaign.reports, report)))
        proceed(books, identifier, row, Status.FUNDED, block.time_ms + campaign.terms.voting_days * DAY_MS)


class VoteInCampaignRule:
    """Casts or replaces an investor's vote.

    who may     a party that paid for an allotment in the campaign, whether or not it still holds the securities
    signed by   investor
    needs       a funded campaign; to release or reject, the report under vote
    changes     the tallies; with more than half of all stakes to stop, a scheduled task shares the unreleased money;
                with all stakes to release, the milestone's money is free
    refuses     unknown_offering, unknown_party, related_party, not_subscribed, offering_closed, wrong_time,
                bad_milestone
    """

    def must_sign(self, books: Books, operation: VoteInCampaign) -> Iterator[bytes]:
        yield operation.investor

    def execute(self, books: Books, operation: VoteInCampaign, block: BlockContext) -> None:
        identifier, (row, campaign) = operation.campaign, require_campaign(books, operation.campaign)
        permissions.require(books, block, operation.investor, operation.code, asset=row.terms.money)
        # Sponsors and custodians were checked at the subscription. A later change must not cost an investor its vote.
        require_outsider(books, row.terms, operation.investor, is_campaign=False)
        number, subscription = require_subscription(books, identifier, operation.investor)
        _require_running(block, row)
        _require_stake(subscription)
        if operation.report or operation.verdict in (Verdict.RELEASE, Verdict.REJECT):
            if campaign.open_report is None:
                raise Refused(Reason.BAD_MILESTONE, rule="no report is under vote")
            if operation.report != campaign.open_report.document:
                raise Refused(Reason.BAD_MILESTONE, rule="name the report that is under vote")
        campaign = _counted(campaign, campaign.verdict_of(subscription), -subscription.paid, -1)
        campaign = _counted(campaign, operation.verdict, subscription.paid, 1)
        voted = replace(subscription, verdict=operation.verdict, round=len(campaign.reports))
        put_subscription(books, identifier, number, voted)
        _store_votes(books, block, identifier, row, campaign, operation.code)


class LeaveCampaignRule:
    """Repays one investor against its securities, or lets it keep them and waive a withheld repayment.

    who may     a party that paid for an allotment in the campaign; the lead investor only after a stop
    signed by   investor
    needs       a report under vote, and all the securities that are due; or a withheld repayment, and some of them
    changes     the securities go to the issuer, and the investor gets its share of the unreleased money for them; its
                stake and vote end. With `keep` the withheld repayment goes to the issuer
    refuses     unknown_offering, not_subscribed, offering_closed, wrong_time, bad_milestone, subscription_binding,
                insufficient_free, not_permitted
    """

    def must_sign(self, books: Books, operation: LeaveCampaign) -> Iterator[bytes]:
        yield operation.investor

    def execute(self, books: Books, operation: LeaveCampaign, block: BlockContext) -> None:
        identifier, (row, campaign) = operation.campaign, require_campaign(books, operation.campaign)
        permissions.require(books, block, operation.investor, operation.code, asset=row.terms.money)
        number, stake = require_subscription(books, identifier, operation.investor)
        if row.status is Status.RETURNING:
            _settle_claim(books, block, operation, row, campaign, number, stake)
            return
        _require_running(block, row)
        _require_stake(stake)
        if operation.keep:
            raise Refused(Reason.NOT_SUBSCRIBED, rule="no repayment is withheld")
        if campaign.open_report is None:
            raise Refused(Reason.BAD_MILESTONE, rule="no report is under vote")
        if stake.account == campaign.lead_account:
            raise Refused(Reason.SUBSCRIPTION_BINDING, rule="the lead investor's stake is locked")
        claim = with_claim(row, campaign, stake, stake.paid * campaign.rest(row) // campaign.stakes(row))
        campaign, repaid = repay(books, block, identifier, row, campaign, claim, operation.code)
        if repaid.withheld:
            raise Refused(Reason.INSUFFICIENT_FREE, rule="the securities to return are not all free")
        put_subscription(books, identifier, number, replace(repaid, has_left=True, verdict=Verdict.ABSTAIN))
        involve(books, identifier, stake.account, False)
        campaign = _counted(campaign, campaign.verdict_of(stake), -stake.paid, -1)
        left, left_with = campaign.left + stake.paid, campaign.left_with + claim.withheld
        campaign = replace(campaign, backers=campaign.backers - 1, left=left, left_with=left_with)
        _store_votes(books, block, identifier, row, campaign, operation.code)


def _settle_claim(
    books: Books,
    block: BlockContext,
    operation: LeaveCampaign,
    row: OfferingRow,
    campaign: CampaignRow,
    number: int,
    claim: Subscription,
) -> None:
    identifier, terms = operation.campaign, row.terms
    if not claim.withheld:
        raise Refused(Reason.NOT_SUBSCRIBED, rule="no repayment is withheld")
    if operation.keep:
        if require_account(books, claim.account).flags & AccountFlag.ORDERED:
            raise Refused(Reason.NOT_PERMITTED, rule="an account under a regulatory order cannot waive a repayment")
        free(books, block, terms.money, terms.by, spot_of(identifier), claim.withheld, operation.code)
        campaign = replace(campaign, waived=campaign.waived + claim.withheld)
        repaid = replace(claim, withheld=0, unreturned=0)
    else:
        campaign, repaid = repay(books, block, identifier, row, campaign, claim, operation.code)
        if repaid.withheld == claim.withheld:
            raise Refused(Reason.INSUFFICIENT_FREE, rule="none of the securities to return are free")
    put_subscription(books, identifier, number, repaid)
    involve(books, identifier, claim.account, bool(repaid.withheld))
    campaign = replace(campaign, claims=campaign.claims - (not repaid.withheld))
    put_campaign(books, identifier, campaign)
    if not campaign.claims:
        finish(books, block, identifier, row)


def _require_stake(subscription: Subscription) -> None:
    if not subscription.stake:
        rule = "the investor has left" if subscription.has_left else "the subscription got no allotment"
        raise Refused(Reason.NOT_SUBSCRIBED, rule=rule)


def _store_votes(
    books: Books, block: BlockContext, identifier: bytes, row: OfferingRow, campaign: CampaignRow, operation: int
) -> None:
    """Store changed tallies, and carry out a stop or a unanimous release."""
    put_campaign(books, identifier, campaign)
    if not campaign.backers or 2 * campaign.to_stop.stake > campaign.stakes(row):
        put_campaign(books, identifier, replace(campaign, takes_back=True))
        wind_up(books, block, identifier, row, Status.STOPPED, "stopped by the investors")
    elif (report := campaign.open_report) is not None and report.in_favour.voters == campaign.backers:
        _decide(books, block, identifier, row, campaign, operation)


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
    has_quorum = 100 * (in_favour.stake + against.stake) >= campaign.terms.quorum_percent * campaign.stakes(row)
    return has_quorum and in_favour.stake > against.stake and in_favour.voters > against.voters


def _end_vote(block: BlockContext, row: OfferingRow, campaign: CampaignRow, is_approved: bool) -> CampaignRow:
    *earlier, report = campaign.reports
    against = report.against.plus(campaign.to_stop.stake, campaign.to_stop.voters)
    payout = payout_of(row, campaign, report.milestone) * is_approved
    report = replace(report, against=against, decided_ms=block.time_ms, is_approved=is_approved, payout=payout)
    return replace(campaign, reports=(*earlier, report), reached=campaign.reached + is_approved)


def _decide(
    books: Books, block: BlockContext, identifier: bytes, row: OfferingRow, campaign: CampaignRow, operation: int
) -> None:
    milestone = campaign.reached + 1
    campaign = _end_vote(block, row, campaign, _is_approved(row, campaign, campaign.reports[-1]))
    campaign = replace(campaign, takes_back=campaign.reached != milestone)
    if campaign.reached == milestone:
        _release(books, block, identifier, row, campaign, operation)
        return
    put_campaign(books, identifier, campaign)
    due_ms = campaign.terms.milestones[campaign.reached].due_ms
    planned_end_ms = campaign.reports[-1].filed_ms + campaign.terms.voting_days * DAY_MS
    if row.due_ms == row.extended_ms and planned_end_ms < due_ms:  # The extension has used the time for a new report.
        due_ms = max(due_ms, block.time_ms + DAY_MS)
    if block.time_ms >= due_ms or sum(each.milestone == milestone for each in campaign.reports) == MAX_REPORTS:
        wind_up(books, block, identifier, row, Status.STOPPED, f"milestone {milestone} not approved")
    else:
        proceed(books, identifier, row, Status.FUNDED, due_ms)


def advance_campaign(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: ends a vote, stops a campaign that has missed a milestone, or does a page of its closing."""
    row, campaign = require_campaign(books, reference)
    if row.status is Status.CLOSING:
        return _close(books, block, reference, row, campaign)
    if extend_after_outage(books, block, reference, row):
        return 1
    if campaign.open_report is not None:
        _decide(books, block, reference, row, campaign, 0)
    else:
        wind_up(books, block, reference, row, Status.STOPPED, f"milestone {campaign.reached + 1} missed")
    return 2


def _close(books: Books, block: BlockContext, identifier: bytes, row: OfferingRow, campaign: CampaignRow) -> int:
    """Share the unreleased money. Rounding the running sum makes the shares add up to it exactly.

    It runs a second time if the issuer waives the return of the securities, and then pays the withheld shares.
    """
    rest, stakes = campaign.rest(row), campaign.stakes(row)
    if campaign.open_report is not None:
        campaign = _end_vote(block, row, campaign, False)
    page = list(islice(subscriptions(books, identifier, row.cursor), PAGE))
    for number, each in page:
        if each.stake and (served := campaign.served) < stakes:
            each = with_claim(row, campaign, each, (served + each.stake) * rest // stakes - served * rest // stakes)
            campaign = replace(campaign, served=served + each.stake, claims=campaign.claims + bool(each.withheld))
        if each.withheld:
            each = each if campaign.takes_back else replace(each, unreturned=0)
            campaign, each = repay(books, block, identifier, row, campaign, each, 0)
            campaign = replace(campaign, claims=campaign.claims - (not each.withheld))
            put_subscription(books, identifier, number, each)
        involve(books, identifier, each.account, bool(each.withheld))
    put_campaign(books, identifier, campaign)
    locked = (
        [] if page else [key[33:49] for key, _ in islice(books.rows(LeadAsset, LeadAsset.prefix(identifier)), PAGE)]
    )
    for asset in locked:
        free_all(books, block, asset, campaign.lead_account, lead_spot_of(identifier))
        note_locked(books, identifier, asset, False)
    if page or locked:
        proceed(books, identifier, replace(row, cursor=page[-1][0]) if page else row, Status.CLOSING, block.time_ms)
    elif campaign.claims:
        put_offering(books, identifier, replace(row, status=Status.RETURNING, due_ms=0, cursor=0))
    else:
        finish(books, block, identifier, row)
    return 1 + (2 + 4 * campaign.takes_back) * len(page) + len(locked)
