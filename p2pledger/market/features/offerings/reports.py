"""The entries of offerings and campaigns in tasks, statements, exposure and the cash ladder."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.market.feature import CashFlow, Receivable
from p2pledger.market.features.offerings.campaigns import payout_of, require_campaign
from p2pledger.market.features.offerings.invitations import invitation_tasks
from p2pledger.market.features.offerings.repayment import due_back
from p2pledger.market.features.offerings.rows import (
    CampaignRow,
    OfferingRow,
    Status,
    Subscription,
    campaign_of,
    is_lead,
    require_offering,
    require_subscription,
    subscriptions,
)
from p2pledger.market.features.offerings.views import participations
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.market.reading.days import calendar_of
from p2pledger.market.reading.terms import units_text
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.offerings import Verdict
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.amounts import amount_text


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the decisions that issuers, witnesses and investors must make, and notices for those who have to wait."""
    yield from invitation_tasks(read, accounts)
    for identifier, account in participations(read.books, accounts):
        row, campaign = require_offering(read.books, identifier), campaign_of(read.books, identifier)
        terms, deadline_ms = row.terms, row.due_ms
        what, sentence = "wait", f"it is {row.status.name.lower()}"
        if row.status is Status.DRAWING:
            is_due = account == row.secret_due_from
            what = "reveal_secret" if is_due else "wait"
            sentence = "reveal your secret, or it fails" if is_due else "the lottery awaits a secret"
        elif row.status is Status.FUNDED and campaign is not None:
            what, sentence = _campaign_task(read, identifier, row, campaign, account)
        elif row.status is Status.RETURNING and account == terms.by:
            sentence = "some repayments wait for their securities; cancelling the offering pays them without these"
        elif row.status is Status.RETURNING:
            claim = require_subscription(read.books, identifier, account)[1]
            what, sentence = "leave_campaign", _claim_task(read, row, claim)
        elif row.status is Status.OPEN and account in (terms.by, terms.witness):
            sentence = f"{amount_text(row.demand, read.decimals(terms.security))} subscribed so far"
        elif row.status is Status.OPEN:
            funds = units_text(read, require_subscription(read.books, identifier, account)[1].funds, terms.money)
            sentence = f"your subscription of {funds} is binding"
            if read.block.time_ms < terms.cut_off_ms and not (campaign and is_lead(read.books, campaign, account)):
                what, deadline_ms = "withdraw_subscription", terms.cut_off_ms
                sentence = f"you may still withdraw your subscription of {funds}"
        subject = (
            f"{'campaign' if campaign else 'offering'} {identifier.hex()[:8]} of {read.labels.asset(terms.security)}"
        )
        yield TaskLine(what, identifier, account, deadline_ms, f"{subject}: {sentence}")


def _claim_task(read: Reading, row: OfferingRow, claim: Subscription) -> str:
    dues, money = due_back(read.books, row, claim, claim.unreturned), row.terms.money
    if dues.is_pending:
        return f"claim your repayment of {units_text(read, claim.withheld, money)} once your bonds are redeemed"
    set_off = min(dues.assets.pop(money, 0), claim.withheld)
    items = [units_text(read, units, asset) for asset, units in dues.assets.items()]
    items += ["your claim to the unpaid redemption"] * bool(dues.debts)
    given = " and ".join(items) if items and set_off < claim.withheld else "nothing"
    less = f" (less {units_text(read, set_off, money)} paid for the securities)" * bool(set_off)
    return f"return {given} for your repayment of {units_text(read, claim.withheld, money)}{less}, or waive it"


def _campaign_task(
    read: Reading, identifier: bytes, row: OfferingRow, campaign: CampaignRow, account: bytes
) -> tuple[str, str]:
    number, report = campaign.reached + 1, campaign.open_report
    payout = units_text(read, payout_of(row, campaign, number), row.terms.money)
    milestone = f"milestone {number} ({campaign.terms.milestones[campaign.reached].title})"
    if account == row.terms.by:
        if report is None:
            return "report_milestone", f"report {milestone} to release {payout}, or the campaign stops"
        return "wait", f"the investors are voting on {milestone}"
    verdict = campaign.verdict_of(require_subscription(read.books, identifier, account)[1])
    if verdict is not Verdict.ABSTAIN:
        option = "; you may leave until the vote ends" * bool(report and account != campaign.lead_account)
        return "wait", f"you have voted to {verdict.name.lower()} at {milestone}{option}"
    if report is None:
        return "wait", f"the report on {milestone} is due; you may vote to stop"
    return "vote_in_campaign", f"vote on releasing {payout} for {milestone}, report {report.document.hex()}"


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    identifier = movement.spot.reference
    row = block.row(OfferingRow, OfferingRow.key(identifier))
    assert row is not None, "units move under an offering that does not exist"
    terms = row.terms
    if movement.source != movement.target:
        cause = BusinessCause.CAMPAIGN_REPAYMENT if movement.cause is Cause.SETTLEMENT else BusinessCause.ALLOTMENT
    elif movement.cause is not Cause.RETURN:
        cause = BusinessCause.OFFERING_RESERVATION
    elif (account, movement.asset, movement.source_spot.bucket) == (terms.by, terms.money, Bucket.PAID_IN):
        cause = BusinessCause.CAMPAIGN_PAYOUT
    else:
        cause = BusinessCause.OFFERING_RELEASE
    issuer = None if movement.source != movement.target else b"" if account == terms.by else terms.by
    return Explanation(cause, terms.registration, f"offering of {asset_text(terms.security)}", identifier, issuer)


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield each investor's share of a campaign's unreleased money, as a loan that this money secures."""
    books = read.books
    parts = (
        participations(books, read.subjects) if read.subjects else ((k[1:33], b"") for k, _ in books.rows(CampaignRow))
    )
    for identifier, account in parts:
        if require_offering(books, identifier).status not in (Status.FUNDED, Status.RETURNING):
            continue
        row, campaign = require_campaign(books, identifier)
        terms = row.terms
        stakes: Iterator[tuple[int, Subscription]] = subscriptions(books, identifier)
        if account not in (b"", terms.by):
            stakes = iter([require_subscription(books, identifier, account)])
        for _, each in stakes:
            is_funded = row.status is Status.FUNDED
            share = each.stake * campaign.rest(row) // campaign.stakes(row) if is_funded else each.withheld
            if share and read.scope.may_read_any((each.account, terms.by)):
                yield Receivable(each.account, terms.by, terms.money, "loans", share)
                yield Receivable(each.account, terms.by, terms.money, "secured", share)


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow]:
    """Yield an issuer's milestones at their deadlines.

    They depend on a vote, so they are left out of the expected balance.
    """
    for identifier, account in participations(read.books, accounts):
        row = require_offering(read.books, identifier)
        if row.status is Status.FUNDED and account == row.terms.by:
            campaign, calendar = require_campaign(read.books, identifier)[1], calendar_of(read.version)
            for number, each in list(enumerate(campaign.terms.milestones, 1))[campaign.reached :]:
                payout = payout_of(row, campaign, number)
                yield CashFlow(row.terms.money, calendar.day_of(each.due_ms), payout, "campaign", is_agreed=False)
