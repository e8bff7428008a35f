"""The rows of offerings and campaigns, and the life of an offering.

    OPEN -> SCREENING -> CLEARING -> (DRAWING) -> RANKING -> DELIVERING -> ALLOTTED
      |         |           |            |                       '-> FUNDED -> CLOSING -> COMPLETED, STOPPED
      '---------'-----------'------------'-> REFUNDING -> FAILED, CANCELLED        '-> RETURNING -> STOPPED

An offering that has not ended has exactly one scheduled task, at ``due_ms``, unless it is RETURNING. All that it holds
is in the bucket PAID_IN under its identifier: the securities in the issuer's account, each subscription's money in the
investor's account, and a campaign's unreleased money in the issuer's account. Only the lead investor's securities are
PLEDGED.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions import debts
from p2pledger.market.conditions.parties import holder_of, same_party
from p2pledger.market.conditions.retired import missing
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.holdings.stop import stopped_ms
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.offerings import OpenCampaign, OpenOffering, Verdict
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import SchemaRecord, since
from p2pledger.primitives.text.dates import DAY_MS

PAGE: Final = 32
"""The number of subscriptions or price levels that one run of a task reads."""
_OUTAGE_MS: Final = 3_600_000


class Status(IntEnum):
    """The phase of an offering. The numbers are stored."""

    OPEN = 0
    SCREENING = 1
    CLEARING = 2
    DRAWING = 3
    RANKING = 4
    DELIVERING = 5
    REFUNDING = 6
    FUNDED = 7
    CLOSING = 8
    RETURNING = 9
    """The campaign has stopped, and some repayments wait for their securities."""
    ALLOTTED = 10
    COMPLETED = 11
    STOPPED = 12
    FAILED = 13
    CANCELLED = 14

    @property
    def has_ended(self) -> bool:
        return self >= Status.ALLOTTED

    @property
    def holds_securities(self) -> bool:
        return self < Status.REFUNDING

    @property
    def is_allotting(self) -> bool:
        return self in (Status.SCREENING, Status.CLEARING, Status.RANKING, Status.DELIVERING)

    @property
    def task(self) -> DueKind:
        return DueKind.OFFERING if self < Status.FUNDED else DueKind.CAMPAIGN


class Result(IntEnum):
    """The result of a subscription. The numbers are stored."""

    PENDING = 0
    ALLOTTED = 1
    UNSUCCESSFUL = 2
    EXCLUDED = 3
    """The subscription could not take delivery at the close, and took no part in the allotment."""
    FORFEITED = 4
    """The subscription won an award, which then could not be delivered."""
    REFUNDED = 5


@dataclass(frozen=True, slots=True)
class Clearing:
    """The allotment at the marginal price: bids for ``demand`` units share ``pool`` units, after better bids took
    ``before``.

    ``rounded_down`` and ``rounded`` are the sums of their shares by both roundings. ``extras`` is the number of steps,
    or of a lottery's lots, that remain for the next subscriptions in the queue.
    """

    rank: int = 0
    before: int = 0
    demand: int = 0
    pool: int = 0
    is_drawn: bool = False
    rounded_down: int = 0
    rounded: int = 0
    is_rounded: bool = False
    extras: int = 0


@dataclass(frozen=True, slots=True)
class OfferingRow(PartRow):
    """An offering, keyed by its identifier.

    ``subscribers`` and ``demand`` count the subscriptions that take part; ``newcomers`` those whose party would be a
    new holder under a limit on holders. ``cursor`` is the last number that a pass has read. ``price`` is that of one
    unit and ``per_hundred`` the part of it that is paid (``allotment.PAR`` is all); both are 0 until it is cleared.
    ``outcome`` is the status in which it ends, and ``reason`` says why, unless it succeeds. ``extended_ms`` is the
    last deadline that an outage has caused.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 0

    terms: OpenOffering
    opened_ms: int
    status: Status = Status.OPEN
    due_ms: int = 0
    last_number: int = 0
    subscribers: int = 0
    newcomers: int = 0
    demand: int = 0
    cursor: int = 0
    clearing: Clearing = Clearing()
    price: int = 0
    per_hundred: int = 0
    secrets: tuple[bytes, ...] = ()
    sold: int = 0
    raised: int = 0
    outcome: Status = Status.OPEN
    reason: str = ""
    ended_ms: int = 0
    extended_ms: int = 0

    @property
    def secret_due_from(self) -> bytes:
        """The account whose secret a lottery awaits; empty if there is none."""
        if self.status is not Status.DRAWING:
            return b""
        return self.terms.witness if self.secrets else self.terms.by


@dataclass(frozen=True, slots=True)
class Proceeds(SchemaRecord):
    """An amount of an asset that an investor got by an election, in the units after the reorganisations up to
    ``since_ms``.
    """

    asset: bytes
    amount: int
    since_ms: int


@dataclass(frozen=True, slots=True)
class Subscription(PartRow):
    """One party's subscription, keyed by its offering and its number.

    ``bids`` are (rank, quantity), ascending. ``funds`` is the money that it set aside. ``paid`` is its *stake* in a
    campaign, and ``repaid`` the money that it has got back. ``verdict`` was cast when the campaign had ``round``
    reports. ``withheld`` is a further repayment, which waits for ``unreturned`` of the allotted units. Once the
    investor has elected for units that it may have to return, ``elected_for`` allotted units have become ``proceeds``.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 1

    account: bytes
    bids: tuple[tuple[int, int], ...] = ()
    funds: int = 0
    net_long: int = 0
    is_newcomer: bool = False
    result: Result = Result.PENDING
    reason: str = ""
    awarded: int = 0
    paid: int = 0
    repaid: int = 0
    verdict: Verdict = Verdict.ABSTAIN
    round: int = 0
    has_left: bool = False
    withheld: int = 0
    unreturned: int = 0
    elected_for: Annotated[int, since(6)] = 0
    proceeds: Annotated[tuple[Proceeds, ...], since(6)] = ()

    @property
    def stake(self) -> int:
        return 0 if self.has_left else self.paid

    @property
    def quantity(self) -> int:
        return sum(quantity for _, quantity in self.bids)


@dataclass(frozen=True, slots=True)
class Subscriber(PartRow):
    """The number of a party's subscription to an offering, keyed by offering and party."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 2

    number: int


@dataclass(frozen=True, slots=True)
class Participant(PartRow):
    """The index of offerings by account, while the account takes part as issuer, witness or investor."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 3


@dataclass(frozen=True, slots=True)
class BidLevel(PartRow):
    """The total quantity bid at one price, keyed by offering and rank. Key order puts the best price first."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 4

    demand: int


@dataclass(frozen=True, slots=True)
class QueueEntry(PartRow):
    """A subscription's place in the delivery queue, keyed by offering, a 32-byte score and the subscription's
    number.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 5


@dataclass(frozen=True, slots=True)
class OfferingOf(PartRow):
    """The index of offerings and campaigns by a security that they hold or may still hold."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 6


@dataclass(frozen=True, slots=True)
class LeadAsset(PartRow):
    """Marks an asset as the lead investor's locked securities or one of their outturns, keyed by campaign and asset."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 8


@dataclass(frozen=True, slots=True)
class Allotting(PartRow):
    """Marks an offering whose allotment is under way. The key is the security and the offering."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 9


@dataclass(frozen=True, slots=True)
class Electing(PartRow):
    """The progress of applying an investor's election to its campaigns, if that takes several scheduled tasks.

    The key is the identifier of the reorganisation.

    ``after`` is the last ``Participant`` key that is done, and ``claimed`` the units that the campaigns so far claim.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 10

    after: bytes = b""
    claimed: int = 0


@dataclass(frozen=True, slots=True)
class Tally:
    """The votes for one verdict: the sum of the voters' stakes, and the number of voters."""

    stake: int = 0
    voters: int = 0

    def plus(self, stake: int, voters: int) -> Tally:
        return Tally(self.stake + stake, self.voters + voters)


@dataclass(frozen=True, slots=True)
class Report:
    """A report on a milestone (from 1). ``against`` includes the votes to stop once the vote has ended."""

    milestone: int
    document: bytes
    filed_ms: int
    in_favour: Tally = Tally()
    against: Tally = Tally()
    decided_ms: int = 0
    is_approved: bool = False
    payout: int = 0


@dataclass(frozen=True, slots=True)
class CampaignRow(PartRow):
    """A campaign, keyed by the identifier of its offering.

    ``backers`` counts the stakes, and ``reached`` the approved milestones. ``served`` is the sum of the stakes that
    have got their share of the rest. ``takes_back``: a stop also returns the securities, because the investors have
    voted for it or rejected the last report, or because the allotment is undone. ``left`` is the sum of the stakes that
    have left early, and ``left_with`` that of their shares. ``waived`` is the part of all shares that went to the
    issuer, because the investor kept the securities or their proceeds. ``claims`` counts the withheld repayments.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 7

    terms: OpenCampaign
    backers: int = 0
    reached: int = 0
    released: int = 0
    served: int = 0
    reports: tuple[Report, ...] = ()
    to_stop: Tally = Tally()
    lead_account: bytes = b""
    takes_back: bool = False
    left: int = 0
    left_with: int = 0
    waived: int = 0
    claims: int = 0

    def stakes(self, row: OfferingRow) -> int:
        """Return the money paid by the investors who have not left the campaign."""
        return row.raised - self.left

    def rest(self, row: OfferingRow) -> int:
        """Return the unreleased money of the investors who have not left, before a stop shares it out."""
        return row.raised - self.left_with - self.released

    @property
    def open_report(self) -> Report | None:
        """The report that is being voted on, if any."""
        return self.reports[-1] if self.reports and not self.reports[-1].decided_ms else None

    def verdict_of(self, subscription: Subscription) -> Verdict:
        """Return an investor's present vote. A vote on a report ends with that report."""
        is_current = self.open_report is not None and subscription.round == len(self.reports)
        return subscription.verdict if is_current or subscription.verdict is Verdict.STOP else Verdict.ABSTAIN


def number_key(number: int) -> bytes:
    return number.to_bytes(8, "big")


def spot_of(identifier: bytes) -> Spot:
    return Spot(Bucket.PAID_IN, identifier)


def lead_spot_of(identifier: bytes) -> Spot:
    return Spot(Bucket.PLEDGED, identifier)


def require_offering(books: Books, identifier: bytes) -> OfferingRow:
    row = books.row(OfferingRow, OfferingRow.key(identifier))
    if row is None:
        raise missing(books, identifier, Reason.UNKNOWN_OFFERING)
    return row


def campaign_of(books: Books, identifier: bytes) -> CampaignRow | None:
    return books.row(CampaignRow, CampaignRow.key(identifier))


def is_lead(books: Books, campaign: CampaignRow, account: bytes) -> bool:
    return bool(campaign.terms.lead) and same_party(books, campaign.terms.lead, account)


def subscription_numbered(books: Books, identifier: bytes, number: int) -> Subscription:
    row = books.row(Subscription, Subscription.key(identifier, number_key(number)))
    assert row is not None, "the state is broken: a subscription is missing"
    return row


def subscription_of(books: Books, identifier: bytes, account: bytes) -> tuple[int, Subscription] | None:
    """Return the subscription of an account's party, with its number."""
    entry = books.row(Subscriber, Subscriber.key(identifier, holder_of(books, account)))
    return None if entry is None else (entry.number, subscription_numbered(books, identifier, entry.number))


def require_subscription(books: Books, identifier: bytes, account: bytes) -> tuple[int, Subscription]:
    """Return the subscription that an account or its party's main account may act on, or refuse.

    The party's other accounts may not, because their keys may be a custodian's.
    """
    found = subscription_of(books, identifier, account)
    if found is None or account not in (found[1].account, holder_of(books, account)):
        raise Refused(Reason.NOT_SUBSCRIBED)
    return found


def subscriptions(books: Books, identifier: bytes, after: int = 0) -> Iterator[tuple[int, Subscription]]:
    """Yield the subscriptions after a number, with their numbers."""
    start = Subscription.key(identifier, number_key(after))
    for key, row in books.rows(Subscription, Subscription.prefix(identifier), start):
        yield int.from_bytes(key[33:41], "big"), row


def put_subscription(books: Books, identifier: bytes, number: int, row: Subscription | None) -> None:
    books.put(Subscription, Subscription.key(identifier, number_key(number)), row)


def involve(books: Books, identifier: bytes, account: bytes, is_involved: bool) -> None:
    books.put(Participant, Participant.key(account, identifier), Participant() if is_involved else None)


def level_demand(books: Books, identifier: bytes, rank: int) -> int:
    return (books.row(BidLevel, BidLevel.key(identifier, number_key(rank))) or BidLevel(0)).demand


def change_level(books: Books, identifier: bytes, rank: int, change: int) -> None:
    """Add ``change`` to the total quantity bid at a rank. A level without a positive total has no row."""
    demand = level_demand(books, identifier, rank) + change
    books.put(BidLevel, BidLevel.key(identifier, number_key(rank)), BidLevel(demand) if demand > 0 else None)


def free(
    books: Books, block: BlockContext, asset: bytes, account: bytes, spot: Spot, amount: int, operation: int = 0
) -> None:
    """Move units from a spot back to their account's free units. No guard can refuse this."""
    if amount:
        move(books, block, Movement(asset, account, spot, account, FREE_SPOT, amount, Cause.RETURN, operation))
        debts.reserve(books, account, asset, amount)  # A debtor must not pass them on before they are collected.


def free_all(books: Books, block: BlockContext, asset: bytes, account: bytes, spot: Spot, operation: int = 0) -> None:
    free(books, block, asset, account, spot, amount_in(books, asset, account, spot), operation)


def take_out(
    books: Books, block: BlockContext, identifier: bytes, money: bytes, subscription: Subscription, operation: int = 0
) -> None:
    """Remove a subscription's bids from the levels, and free its money."""
    for rank, quantity in subscription.bids:
        change_level(books, identifier, rank, -quantity)
    involve(books, identifier, subscription.account, False)
    free_all(books, block, money, subscription.account, spot_of(identifier), operation)


def put_offering(books: Books, identifier: bytes, row: OfferingRow) -> None:
    books.put(OfferingRow, OfferingRow.key(identifier), row)
    key = Allotting.key(row.terms.security, identifier)
    if row.status.is_allotting or books.row(Allotting, key) is not None:
        books.put(Allotting, key, Allotting() if row.status.is_allotting else None)


def proceed(books: Books, identifier: bytes, row: OfferingRow, status: Status, due_ms: int) -> None:
    """Store an offering in a phase, and move its task. A new phase starts with the first subscription."""
    unschedule(books, row.due_ms, row.status.task, identifier)
    cursor = row.cursor if status is row.status else 0
    put_offering(books, identifier, replace(row, status=status, due_ms=due_ms, cursor=cursor))
    schedule(books, due_ms, status.task, identifier)


def extend_after_outage(books: Books, block: BlockContext, identifier: bytes, row: OfferingRow) -> bool:
    """Move a deadline by a day, once, if it passed while nobody could act. Return whether it has moved."""
    is_extended = block.time_ms > row.due_ms + _OUTAGE_MS and row.due_ms != row.extended_ms
    is_extended = is_extended or stopped_ms(books, block, row.due_ms) > 0
    if is_extended:
        due_ms = block.time_ms + DAY_MS
        proceed(books, identifier, replace(row, extended_ms=due_ms), row.status, due_ms)
    return is_extended


def wind_up(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    row: OfferingRow,
    outcome: Status,
    reason: str = "",
    operation: int = 0,
) -> None:
    """Begin to return all money and securities that an offering or a funded campaign holds."""
    status = Status.REFUNDING if row.status.holds_securities else Status.CLOSING
    proceed(books, identifier, replace(row, outcome=outcome, reason=reason), status, block.time_ms)
    if status is Status.REFUNDING:
        free_all(books, block, row.terms.security, row.terms.by, spot_of(identifier), operation)


def finish(books: Books, block: BlockContext, identifier: bytes, row: OfferingRow) -> None:
    """Mark an offering as ended, once it holds no units. Call this only from the offering's scheduled task."""
    for account in filter(None, (row.terms.by, row.terms.witness)):
        involve(books, identifier, account, False)
    books.put(OfferingOf, OfferingOf.key(row.terms.security, identifier), None)
    put_offering(books, identifier, replace(row, status=row.outcome, due_ms=0, cursor=0, ended_ms=block.time_ms))
