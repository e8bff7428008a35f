"""Invariants of offerings: each holds exactly what its rows say, and its sums are those of its subscriptions."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.features.offerings.rows import (
    Allotting,
    BidLevel,
    CampaignRow,
    LeadAsset,
    OfferingOf,
    OfferingRow,
    Participant,
    QueueEntry,
    Result,
    Status,
    Subscription,
    Tally,
    campaign_of,
    subscription_of,
    subscriptions,
)
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import is_scheduled
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.offerings import Verdict


def check_offerings(state: Readable) -> Iterator[str]:
    books = Books(state)
    offerings = {key[1:33]: row for key, row in books.rows(OfferingRow)}
    held: defaultdict[bytes, Counter[tuple[bytes, bytes]]] = defaultdict(Counter)
    for key, units in books.rows(Encumbrance) if offerings else ():
        if key[48:] in offerings and units.bucket is Bucket.PAID_IN:
            held[key[48:]][key[:16], key[16:48]] = units.amount
    for identifier, row in offerings.items():
        for finding in _check(books, identifier, row, held[identifier]):
            yield f"offering {identifier.hex()}: {finding}"
    for kind, start in (
        (Participant, 33),
        (OfferingOf, 17),
        (Allotting, 17),
        (LeadAsset, 1),
        (BidLevel, 1),
        (QueueEntry, 1),
    ):
        for key, _ in books.rows(kind):
            if (found := offerings.get(key[start : start + 32])) is None or found.status.has_ended:
                yield f"a row {kind.__name__} outlives offering {key[start : start + 32].hex()}"


def _check(books: Books, identifier: bytes, row: OfferingRow, held: Counter[tuple[bytes, bytes]]) -> Iterator[str]:
    terms, numbered = row.terms, list(subscriptions(books, identifier))
    every, campaign = [each for _, each in numbered], campaign_of(books, identifier)
    pending = [each for each in every if each.result is Result.PENDING]
    expected = Counter({(terms.money, each.account): each.funds for each in pending})
    if row.status.holds_securities:
        expected[terms.security, terms.by] = terms.quantity + terms.over_allotment - row.sold
    if campaign is not None and not row.status.has_ended:
        repaid = sum(each.repaid for each in every)
        expected[terms.money, terms.by] = row.raised - campaign.released - campaign.waived - repaid
        withheld = [each.withheld for each in every if each.withheld]
        is_short = row.status is Status.RETURNING and sum(withheld) != held[terms.money, terms.by]
        if is_short or len(withheld) != campaign.claims:
            yield "its claims are not the withheld repayments"
    if held != expected:
        yield "the units that it holds are not those of its rows"
    if any(subscription_of(books, identifier, each.account) != (number, each) for number, each in numbered):
        yield "a subscription is not listed under its party"
    if row.status.has_ended:
        return  # Its subscriptions may be retiring.
    if row.status is not Status.RETURNING and not is_scheduled(books, row.due_ms, row.status.task, identifier):
        yield "it has no task"
    if row.sold != sum(each.awarded for each in every if each.result is Result.ALLOTTED):
        yield "the quantity sold is not that of its allotments"
    if row.status in (Status.OPEN, Status.SCREENING):
        levels = Counter[int]()
        for each in pending:
            levels.update(dict(each.bids))
        rows = books.rows(BidLevel, BidLevel.prefix(identifier))
        stored = Counter({int.from_bytes(key[33:41]): level.demand for key, level in rows})
        if (stored, row.demand, row.subscribers) != (levels, levels.total(), len(pending)):
            yield "its demand is not that of its subscriptions"
    if campaign is not None and row.status is Status.FUNDED and not _has_right_tallies(row, campaign, every):
        yield "its tallies are not the votes of its stakes"


def _has_right_tallies(row: OfferingRow, campaign: CampaignRow, every: list[Subscription]) -> bool:
    def tally(*verdicts: Verdict) -> Tally:
        stakes = [each.paid for each in every if each.stake and campaign.verdict_of(each) in verdicts]
        return Tally(sum(stakes), len(stakes))

    report = campaign.open_report
    votes = (Tally(), Tally()) if report is None else (report.in_favour, report.against)
    stored = Tally(campaign.stakes(row), campaign.backers), campaign.to_stop, *votes
    return stored == (tally(*Verdict), tally(Verdict.STOP), tally(Verdict.RELEASE), tally(Verdict.REJECT))
