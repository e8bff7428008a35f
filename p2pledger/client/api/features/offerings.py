"""Reads offerings and campaigns with party names and decimal amounts, and recomputes lotteries to check them."""

from __future__ import annotations

from dataclasses import replace
from decimal import Decimal
from functools import partial
from hashlib import sha256

from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.preparing.book_names import resolve_account
from p2pledger.client.api.preparing.references import resolve_identifier
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.allotment import draw_seed, draw_winners
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses import offerings as lines


@dataclass(frozen=True, slots=True)
class Offering:
    """An offering or a campaign. ``client.offering`` has all its terms, and explains ``status`` and ``reason``.

    ``final_price`` is that of one unit, and None before the allotment. Rates are texts such as ``3.665%``.
    """

    id: str
    is_campaign: bool
    by: str
    security: str
    money: str
    method: str
    registration: str
    quantity: Decimal
    lot: Decimal
    price: Decimal
    withdraw_until_ms: int
    closes_ms: int
    status: str
    reason: str
    subscribers: int
    demand: Decimal
    sold: Decimal
    raised: Decimal
    final_price: Decimal | None
    high_rate: str
    coupon: str


@dataclass(frozen=True, slots=True)
class Milestone:
    """A campaign's milestone.

    ``status`` is pending, voting, released or forfeited. ``report`` is the hash of its latest report, if any.
    """

    number: int
    title: str
    payout: Decimal
    due_ms: int
    status: str
    report: str


@dataclass(frozen=True, slots=True)
class Campaign:
    """A campaign's money, and its milestones. ``client.campaign`` also has the count of each vote."""

    offering: Offering
    released: Decimal
    repaid: Decimal
    unreleased: Decimal
    stake_to_stop: Decimal
    milestones: tuple[Milestone, ...]


@dataclass(frozen=True, slots=True)
class Subscription:
    """One party's subscription. ``result`` is pending, allotted, unsuccessful, refunded, excluded or forfeited."""

    offering: str
    number: int
    investor: str
    quantity: Decimal
    funds: Decimal
    result: str
    reason: str
    allotted: Decimal
    paid: Decimal
    repaid: Decimal
    verdict: str
    withheld: Decimal


@dataclass(frozen=True, slots=True)
class CheckedDraw:
    """A lottery as the client has recomputed it. ``winners`` are the numbers of the subscriptions that must win.

    ``is_valid`` is true if both secrets match their committed hashes, and the ledger awarded the lots to exactly these
    winners.
    """

    seed: str
    entries: int
    winners: tuple[int, ...]
    is_valid: bool


async def resolve_offering(client: Queries, offering: str | bytes) -> Viewed[lines.OfferingLine]:
    return await client.offering(await resolve_identifier(client, "offering", offering))


async def resolve_campaign(client: Queries, campaign: str | bytes) -> Viewed[lines.Campaign]:
    return await client.campaign(await resolve_identifier(client, "campaign", campaign))


async def fetch_offerings(client: Queries, security: str = "") -> Viewed[lines.Offerings]:
    """Return all offerings and campaigns, or those of one security, the latest close first."""
    answer = await fetch_all_pages(partial(client.offerings, asset_id(security) if security else b""))
    latest_first = sorted(answer.statement.lines, key=lambda line: -line.closes_ms)
    return replace(answer, statement=replace(answer.statement, lines=tuple(latest_first)))


async def fetch_subscriptions(
    client: Queries, names: Names, offering: str | bytes, who: str
) -> Viewed[lines.Subscriptions]:
    """Return an offering's subscriptions; or a party's, to that offering or to all that are running."""
    if not (offering or who):
        raise InvalidInput("name an offering, a party, or both", code="usage")
    identifier = await resolve_identifier(client, "offering", offering) if offering else b""
    return await fetch_all_pages(partial(client.subscriptions, identifier, resolve_account(names, who) if who else b""))


async def recompute_lottery(client: Queries, offering: str | bytes) -> CheckedDraw:
    """Recompute a finished lottery from its secrets and entries."""
    identifier = await resolve_identifier(client, "offering", offering)
    page = (await fetch_all_pages(partial(client.lottery, identifier))).statement
    entries, awarded = [each.number for each in page.lines], [each.number for each in page.lines if each.has_won]
    secrets = page.issuer_secret, page.witness_secret
    seed = draw_seed(identifier, *secrets)
    winners = draw_winners(seed, entries, page.offered, page.lot)
    are_committed = [sha256(each).digest() for each in secrets] == [page.issuer_hash, page.witness_hash]
    return CheckedDraw(seed.hex(), len(entries), tuple(winners), are_committed and winners == awarded)


def to_offering(line: lines.OfferingLine, names: Names) -> Offering:
    return Offering(
        line.offering.hex(),
        line.is_campaign,
        names.name_of(line.by) or line.by.hex(),
        asset_text(line.security),
        asset_text(line.money),
        line.method,
        line.registration,
        Decimal(line.quantity),
        Decimal(line.lot),
        Decimal(line.price),
        line.withdraw_until_ms,
        line.closes_ms,
        line.status,
        line.reason,
        line.subscribers,
        Decimal(line.demand),
        Decimal(line.sold),
        Decimal(line.raised),
        Decimal(line.final_price) if line.final_price else None,
        line.high_rate,
        line.coupon,
    )


def to_campaign(found: lines.Campaign, names: Names) -> Campaign:
    reports = {each.milestone: each.document.hex() for each in found.reports}
    milestones = tuple(
        Milestone(one.number, one.title, Decimal(one.payout or 0), one.due_ms, one.status, reports.get(one.number, ""))
        for one in found.milestones
    )
    released, repaid, unreleased = map(Decimal, (found.released, found.repaid, found.unreleased))
    offering = to_offering(found.offering, names)
    return Campaign(offering, released, repaid, unreleased, Decimal(found.stake_to_stop), milestones)


def to_subscription(line: lines.SubscriptionLine, names: Names) -> Subscription:
    return Subscription(
        line.offering.hex(),
        line.number,
        names.name_of(line.investor) or line.investor.hex(),
        Decimal(line.quantity),
        Decimal(line.funds),
        line.result,
        line.reason,
        Decimal(line.allotted),
        Decimal(line.paid),
        Decimal(line.repaid),
        line.verdict,
        Decimal(line.withheld),
    )


class OfferingCalls(LedgerBase):
    """The methods of ``Ledger`` for offerings and campaigns."""

    @checks_arguments
    async def offerings(self, security: str = "") -> list[Offering]:
        """Return the offerings and campaigns, the latest close first. ``market.subscribe`` subscribes to one."""
        answer = await self._read_with_retry(lambda: fetch_offerings(self.client, security))
        return await self._display(lambda names: [to_offering(line, names) for line in answer.statement.lines])

    @checks_arguments
    async def offering(self, offering: str | bytes) -> Offering:
        """Return the terms and results of an offering or a campaign."""
        answer = await self._read_with_retry(lambda: resolve_offering(self.client, offering))
        return await self._display(lambda names: to_offering(answer.statement, names))

    @checks_arguments
    async def campaign(self, campaign: str | bytes) -> Campaign:
        """Return a campaign with its money and milestones."""
        answer = await self._read_with_retry(lambda: resolve_campaign(self.client, campaign))
        return await self._display(lambda names: to_campaign(answer.statement, names))

    @checks_arguments
    async def subscriptions(self, offering: str | bytes = "", who: str = "") -> list[Subscription]:
        """Return an offering's subscriptions; or a party's, to that offering or to all that are running."""
        party = (await self._resolve_party(who)).hex() if who else ""
        answer = await self._read_with_names(lambda names: fetch_subscriptions(self.client, names, offering, party))
        return await self._display(lambda names: [to_subscription(line, names) for line in answer.statement.lines])

    @checks_arguments
    async def check_draw(self, offering: str | bytes) -> CheckedDraw:
        """Recompute a finished lottery on this machine, and compare the result with the ledger's."""
        return await self._read_with_retry(lambda: recompute_lottery(self.client, offering))
