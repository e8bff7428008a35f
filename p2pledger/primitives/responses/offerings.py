"""The responses of the views of offerings and campaigns.

Quantities, prices and money are exact decimal texts in whole units, and rates are texts such as ``3.665%``. A text is
empty where a term does not apply, or a result is not known yet.
"""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class OfferingLine:
    """An offering or, if ``is_campaign``, a campaign: its terms, as in ``open_offering``, and then its results.

    ``status`` is open; screening, clearing, drawing, ranking, delivering or refunding after the close; funded,
    closing or returning for a campaign; and at last allotted, completed, stopped, failed or cancelled. ``reason``
    explains the last three. ``next_ms`` is the time of its next step, and ``secret_due_from`` the account for which a
    lottery waits. ``secret_hash`` is the hash of the secret that is due.
    ``percent_filled`` is the part that the marginal bids get. Quantities and prices are not restated after a split.
    """

    offering: bytes
    is_campaign: bool
    by: bytes
    security: bytes
    money: bytes
    method: str
    registration: str
    prospectus: bytes
    required: tuple[str, ...]
    insiders: tuple[bytes, ...]
    witness: bytes
    quantity: str
    lot: str
    over_allotment: str
    cap_percent: int
    max_noncompetitive: str
    price: str
    max_price: str
    max_rate: str
    term: int
    target: str
    opened_ms: int
    withdraw_until_ms: int
    closes_ms: int
    status: str
    reason: str
    next_ms: int
    secret_due_from: bytes
    secret_hash: bytes
    ended_ms: int
    subscribers: int
    demand: str
    sold: str
    raised: str
    final_price: str
    high_rate: str
    coupon: str
    price_per_100: str
    percent_filled: str
    bid_to_cover: str


@dataclass(frozen=True, slots=True)
class Offerings:
    """A page of offerings and campaigns. ``next`` starts the next page, and is empty after the last one."""

    lines: tuple[OfferingLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class MilestoneLine:
    """A campaign's milestone.

    ``status`` is pending, voting, released or forfeited. ``payout`` is its money, once the campaign is funded.
    """

    number: int
    title: str
    percent: int
    payout: str
    due_ms: int
    status: str


@dataclass(frozen=True, slots=True)
class ReportLine:
    """A campaign's milestone report and the investors' vote on it, which ends at ``ends_ms``. ``status`` is voting,
    approved or rejected.

    The votes against include the votes to stop the campaign.
    """

    milestone: int
    document: bytes
    filed_ms: int
    ends_ms: int
    status: str
    stake_for: str
    voters_for: int
    stake_against: str
    voters_against: int


@dataclass(frozen=True, slots=True)
class Campaign:
    """A campaign. The money raised is ``released`` to the issuer, ``repaid`` to the investors, or ``unreleased``."""

    offering: OfferingLine
    upfront_percent: int
    voting_days: int
    quorum_percent: int
    lead: bytes
    lead_quantity: str
    backers: int
    released: str
    repaid: str
    unreleased: str
    stake_to_stop: str
    voters_to_stop: int
    milestones: tuple[MilestoneLine, ...]
    reports: tuple[ReportLine, ...]


@dataclass(frozen=True, slots=True)
class BidLine:
    """A bid in a subscription.

    ``bid`` is a price or a rate; it is empty at a fixed price and for a non-competitive bid.
    """

    quantity: str
    bid: str


@dataclass(frozen=True, slots=True)
class SubscriptionLine:
    """One party's subscription. ``number`` identifies it in a lottery.

    ``result`` is pending, allotted, unsuccessful, refunded, excluded (at the close) or forfeited (at delivery), and
    ``reason`` explains the last two. ``funds`` is the money that was set aside, and ``paid`` the part of it that was
    not refunded. In a campaign ``repaid`` is the unreleased money that the investor got back, ``withheld`` a repayment
    that waits until it returns its securities, and ``verdict`` its current vote, or ``left`` if it has left.
    """

    offering: bytes
    number: int
    investor: bytes
    security: bytes
    money: bytes
    quantity: str
    bids: tuple[BidLine, ...]
    funds: str
    result: str
    reason: str
    allotted: str
    paid: str
    repaid: str
    verdict: str
    withheld: str


@dataclass(frozen=True, slots=True)
class Subscriptions:
    """A page of subscriptions. ``next`` starts the next page, and is empty after the last one."""

    lines: tuple[SubscriptionLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class EntryLine:
    """A subscription in a lottery, by its number."""

    number: int
    has_won: bool


@dataclass(frozen=True, slots=True)
class Draw:
    """The inputs and the result of a lottery, without names. ``offered`` and ``lot`` are smallest units.

    ``lines`` is a page of its entries. ``next`` starts the next page, and is empty after the last one.
    """

    offering: bytes
    offered: int
    lot: int
    issuer_hash: bytes
    witness_hash: bytes
    issuer_secret: bytes
    witness_secret: bytes
    lines: tuple[EntryLine, ...]
    next: bytes
