"""The views of offerings and campaigns. Terms, totals and draws are public; subscriptions are not."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from heapq import merge
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.offerings.campaigns import payout_of
from p2pledger.market.features.offerings.pricing import limit_of
from p2pledger.market.features.offerings.rows import (
    CampaignRow,
    OfferingRow,
    Participant,
    Report,
    Result,
    Status,
    Subscription,
    Tally,
    campaign_of,
    number_key,
    spot_of,
    subscription_of,
    subscriptions,
)
from p2pledger.market.holdings.buckets import amount_in
from p2pledger.market.reading.access import NoView, Reading, optional
from p2pledger.market.reading.budget import Pager, cursor_of, page_of
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.allotment import basis_points_filled, bid_to_cover, coupon_for
from p2pledger.primitives.market.offerings import Method, OpenOffering, Verdict
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.offerings import (
    BidLine,
    Campaign,
    Draw,
    EntryLine,
    MilestoneLine,
    OfferingLine,
    Offerings,
    ReportLine,
    SubscriptionLine,
    Subscriptions,
)
from p2pledger.primitives.text.amounts import decimal_text
from p2pledger.primitives.text.prices import PRICE_DECIMALS, PRICE_SCALE, price_text
from p2pledger.primitives.text.rates import NO_RATE, rate_text

PAGE: Final = 250
DRAW_PAGE: Final = 5_000


def _row(read: Reading, identifier: bytes) -> OfferingRow:
    row = read.books.row(OfferingRow, OfferingRow.key(identifier))
    if row is None:
        raise NoView("unknown_offering", f"there is no offering {identifier.hex()}")
    return row


def _price(read: Reading, terms: OpenOffering, price: int) -> str:
    return price_text(price, PRICE_SCALE // 10 ** read.decimals(terms.money)) if price else ""


def offerings(read: Reading, fields: Fields) -> Offerings:
    """A page of all offerings and campaigns, or of those of one security, by identifier."""
    security, after = optional(fields, "security", 16), optional(fields, "after")
    if security and read.books.asset(security) is None:
        raise NoView("unknown_asset", f"there is no asset {asset_text(security)}")
    pager = Pager(read, depth=33, max_rows=PAGE)
    rows = pager.rows(read.books.rows(OfferingRow, after=OfferingRow.key(after) if after else None))
    lines = tuple(line_of(read, key[1:33], row) for key, row in rows if security in (b"", row.terms.security))
    return Offerings(lines, pager.next[1:33])


def offering(read: Reading, fields: Fields) -> OfferingLine:
    """The terms and results of an offering or a campaign."""
    identifier = fields.binary("offering", 32)
    return line_of(read, identifier, _row(read, identifier))


def line_of(read: Reading, identifier: bytes, row: OfferingRow) -> OfferingLine:
    terms, clearing = row.terms, row.clearing
    decimals, money_decimals = read.decimals(terms.security), read.decimals(terms.money)
    has_rate = bool(row.price) and terms.method.is_by_rate
    high_rate = limit_of(terms, clearing.rank)
    final_price = _price(read, terms, row.price)
    if has_rate:
        final_price = decimal_text(row.price * row.per_hundred, 2 * PRICE_DECIMALS).rstrip("0").rstrip(".")
    filled = basis_points_filled(clearing.pool, clearing.demand) if clearing.demand else 10_000
    return OfferingLine(
        offering=identifier,
        is_campaign=campaign_of(read.books, identifier) is not None,
        by=terms.by,
        security=terms.security,
        money=terms.money,
        method=terms.method.name.lower(),
        registration=terms.registration,
        prospectus=terms.prospectus,
        required=terms.required,
        insiders=terms.insiders,
        witness=terms.witness,
        quantity=decimal_text(terms.quantity, decimals),
        lot=decimal_text(terms.lot_units, decimals),
        over_allotment=decimal_text(terms.over_allotment, decimals) if terms.over_allotment else "",
        cap_percent=terms.cap_percent,
        max_noncompetitive=decimal_text(terms.max_noncompetitive, decimals) if terms.max_noncompetitive else "",
        price=_price(read, terms, terms.price),
        max_price=_price(read, terms, terms.max_price),
        max_rate=rate_text(terms.max_rate) if terms.method.is_by_rate else "",
        term=terms.term,
        target=decimal_text(terms.target, money_decimals) if terms.target else "",
        opened_ms=row.opened_ms,
        withdraw_until_ms=terms.cut_off_ms,
        closes_ms=terms.closes_ms,
        status=row.status.name.lower(),
        reason=row.reason,
        next_ms=row.due_ms,
        secret_due_from=row.secret_due_from,
        secret_hash=row.secret_due_from and (terms.witness_hash if row.secrets else terms.issuer_hash),
        ended_ms=row.ended_ms,
        subscribers=row.subscribers,
        demand=decimal_text(row.demand, decimals),
        sold=decimal_text(row.sold, decimals),
        raised=decimal_text(row.raised, money_decimals),
        final_price=final_price,
        high_rate=rate_text(high_rate) if has_rate else "",
        coupon=rate_text(NO_RATE + coupon_for(high_rate - NO_RATE)) * (terms.method is Method.YIELD_AUCTION) * has_rate,
        price_per_100=decimal_text(row.per_hundred, 6) if has_rate else "",
        percent_filled=decimal_text(filled, 2) if row.price else "",
        bid_to_cover=decimal_text(bid_to_cover(row.demand, row.sold), 2) if row.sold else "",
    )


def campaign(read: Reading, fields: Fields) -> Campaign:
    """A campaign with its money, milestones and votes."""
    identifier = fields.binary("campaign", 32)
    found = campaign_of(read.books, identifier)
    if found is None:
        raise NoView("unknown_campaign", f"there is no campaign {identifier.hex()}")
    row, terms = _row(read, identifier), found.terms
    decimals = read.decimals(terms.money)
    unreleased = amount_in(read.books, terms.money, terms.by, spot_of(identifier))
    return Campaign(
        line_of(read, identifier, row),
        terms.upfront_percent,
        terms.voting_days,
        terms.quorum_percent,
        terms.lead,
        decimal_text(terms.lead_quantity, read.decimals(terms.security)) if terms.lead else "",
        found.backers,
        decimal_text(found.released + found.waived, decimals),
        decimal_text(row.raised - found.released - found.waived - unreleased, decimals),
        decimal_text(unreleased, decimals),
        decimal_text(found.to_stop.stake, decimals),
        found.to_stop.voters,
        tuple(_milestones(row, found, decimals)),
        tuple(_report(row, found, each, decimals) for each in found.reports),
    )


def _milestones(row: OfferingRow, found: CampaignRow, decimals: int) -> Iterator[MilestoneLine]:
    for number, each in enumerate(found.terms.milestones, 1):
        if number <= found.reached:
            status = "released"
        elif row.outcome is not Status.OPEN:
            status = "forfeited"
        else:
            status = "voting" if number == found.reached + 1 and found.open_report else "pending"
        payout = payout_of(row, found, number)
        text = decimal_text(payout, decimals) if row.raised else ""
        yield MilestoneLine(number, each.title, each.percent, text, each.due_ms, status)


def _report(row: OfferingRow, found: CampaignRow, report: Report, decimals: int) -> ReportLine:
    to_stop = Tally() if report.decided_ms else found.to_stop
    against = report.against.plus(to_stop.stake, to_stop.voters)
    return ReportLine(
        report.milestone,
        report.document,
        report.filed_ms,
        report.decided_ms or row.due_ms,
        "approved" if report.is_approved else "rejected" if report.decided_ms else "voting",
        decimal_text(report.in_favour.stake, decimals),
        report.in_favour.voters,
        decimal_text(against.stake, decimals),
        against.voters,
    )


def participations(books: Books, accounts: Iterable[bytes], after: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
    """Yield (offering, account) for the offerings in which these accounts still have a part, by identifier."""

    def of(account: bytes) -> Iterator[tuple[bytes, bytes]]:
        start = Participant.key(account, after[:32]) if after else None
        return ((key[33:65], account) for key, _ in books.rows(Participant, Participant.prefix(account), start))

    return merge(*map(of, accounts))


def subscription_list(read: Reading, fields: Fields) -> Subscriptions:
    """A page of the subscriptions to an offering; or those of a party, to one offering or to all that are running."""
    identifier, party, after = optional(fields, "offering"), optional(fields, "investor"), cursor_of(fields)
    books = read.books
    found: Iterable[tuple[bytes, int, Subscription]]
    if party:
        accounts = read.accounts_for("the subscriptions of", party)
        pairs = [(identifier, each) for each in accounts] if identifier else participations(books, accounts, after)
        found = (
            (each, *entry)
            for each, account in pairs
            if (entry := subscription_of(books, each, account)) is not None and entry[1].account == account
        )
        if identifier:
            _row(read, identifier)
    elif identifier:
        terms = _row(read, identifier).terms
        read.scope.require("the subscriptions to an offering of", [terms.by], terms.security)
        found = ((identifier, *entry) for entry in subscriptions(books, identifier, int.from_bytes(after[32:40])))
    else:
        raise NoView("bad_arguments", "name an offering, a party, or both")
    lines = (_subscription(read, *each) for each in found)
    return Subscriptions(*page_of(lines, lambda line: line.offering + number_key(line.number), after, PAGE))


def _subscription(read: Reading, identifier: bytes, number: int, row: Subscription) -> SubscriptionLine:
    terms, found = _row(read, identifier).terms, campaign_of(read.books, identifier)
    decimals, money_decimals = read.decimals(terms.security), read.decimals(terms.money)
    verdict = Verdict.ABSTAIN if found is None else found.verdict_of(row)

    def bid(rank: int) -> str:
        limit = limit_of(terms, rank)
        return rate_text(limit) if terms.method.is_by_rate else _price(read, terms, limit)

    return SubscriptionLine(
        identifier,
        number,
        row.account,
        terms.security,
        terms.money,
        decimal_text(row.quantity, decimals),
        tuple(BidLine(decimal_text(quantity, decimals), bid(rank) if rank else "") for rank, quantity in row.bids),
        decimal_text(row.funds, money_decimals),
        row.result.name.lower(),
        row.reason,
        decimal_text(row.awarded * (row.result is Result.ALLOTTED), decimals),
        decimal_text(row.paid, money_decimals),
        decimal_text(row.repaid, money_decimals),
        "left" if row.has_left else verdict.name.lower() if verdict else "",
        decimal_text(row.withheld, money_decimals),
    )


def draw(read: Reading, fields: Fields) -> Draw:
    """The inputs of a finished lottery, and a page of its entries and winners."""
    identifier, after = fields.binary("offering", 32), cursor_of(fields)
    row = _row(read, identifier)
    if not row.secrets[1:] or not row.status.has_ended or row.status is Status.CANCELLED:
        raise NoView(
            "no_draw", f"offering {identifier.hex()[:16]} has had no lottery draw: it is {row.status.name.lower()}"
        )
    terms, found = row.terms, subscriptions(read.books, identifier, int.from_bytes(after[:8]))
    lines = (EntryLine(number, each.awarded > 0) for number, each in found if each.result is not Result.EXCLUDED)
    page, cursor = page_of(lines, lambda line: number_key(line.number), after, DRAW_PAGE)
    hashes = terms.issuer_hash, terms.witness_hash
    return Draw(identifier, terms.quantity, terms.lot_units, *hashes, row.secrets[0], row.secrets[1], page, cursor)
