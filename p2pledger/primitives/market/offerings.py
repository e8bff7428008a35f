"""The operations of public offerings and crowdfunding campaigns. Guide: docs/market/offerings.md.

A *campaign* is an offering whose proceeds stay set aside, and are released by milestones. Investors subscribe to both
with the same operations.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.field_types import (
    Account,
    Amount,
    AssetName,
    Digest,
    Price,
    Rate,
    Reference,
    Salt,
    TimeMs,
    Topic,
)
from p2pledger.primitives.schema.properties import ArticleTerms, Command
from p2pledger.primitives.schema.schemas import ASCENDING, OPTIONAL, Operation, within
from p2pledger.primitives.text.rates import NO_RATE

MAX_BIDS: Final = 16
"""The maximum number of different prices or rates at which one party may bid in an auction."""
MAX_REPORTS: Final = 3
"""The maximum number of reports on one milestone. If the last one is rejected, the campaign stops."""


class Method(IntEnum):
    """How an offering is allotted."""

    PRO_RATA = 0
    LOT_THEN_PRO_RATA = 1
    LOTTERY = 2
    PRICE_AUCTION = 3
    YIELD_AUCTION = 4
    DISCOUNT_AUCTION = 5

    @property
    def is_auction(self) -> bool:
        return self >= Method.PRICE_AUCTION

    @property
    def is_by_rate(self) -> bool:
        return self in (Method.YIELD_AUCTION, Method.DISCOUNT_AUCTION)

    @property
    def gives_one_lot_first(self) -> bool:
        return self in (Method.LOT_THEN_PRO_RATA, Method.LOTTERY)


class Verdict(IntEnum):
    """An investor's vote in a campaign."""

    ABSTAIN = 0
    RELEASE = 1
    REJECT = 2
    STOP = 3


_FUNDRAISING_ARTICLE: Final = ArticleTerms(46, "issuers raise money, and investors subscribe")
_AGREED_TERMS_ARTICLE: Final = ArticleTerms(47, "offerings and campaigns run as agreed", fixed=True)


@dataclass(frozen=True, slots=True)
class OpenOffering(Operation):
    """Offers an issuer's securities to the public, and sets them aside. The ledger allots them at the close."""

    code: ClassVar[int] = 178
    rules_version: ClassVar[int] = 5
    article = _FUNDRAISING_ARTICLE
    command = Command("company offering open", "As an issuer, open an offering or an auction.", after="subscriptions")
    retires_as = "offering"

    by: Account
    """The issuer's account that holds the securities and receives the proceeds."""
    salt: Salt
    security: AssetName
    """The security on offer."""
    quantity: Amount
    """The quantity on offer."""
    price: Price
    """The price of one unit. In a price auction it is the lowest allowed bid, and in an auction by rate the face
    value.
    """
    money: AssetName
    """The money in which investors pay."""
    closes_ms: TimeMs
    """The close of subscriptions, within 366 days."""
    registration: Annotated[str, within(1, 64)]
    """The reference under which the offering is registered with its supervisor."""
    method: Method = Method.PRO_RATA
    """The method of allotment."""
    lot: Annotated[int, f.Amount("lot", of="security", zero="any")] = 0
    """Subscriptions are multiples of this quantity."""
    prospectus: Annotated[Digest, OPTIONAL] = b""
    """The SHA-256 hash of the prospectus."""
    required: Annotated[tuple[Topic, ...], within(0, 8), ASCENDING] = ()
    """The topics in which each investor needs a claim, in addition to the security's holder rules."""
    insiders: Annotated[tuple[Account, ...], within(0, 32), ASCENDING] = ()
    """Parties that may not subscribe, in addition to the issuer."""
    target: Annotated[int, f.Amount("target", of="money", zero="none")] = 0
    """The minimum proceeds. If less is raised, everybody is refunded."""
    withdraw_until_ms: Annotated[int, f.TimeMs("withdraw_until_ms", zero="close")] = 0
    """The cut-off for withdrawing a subscription."""
    over_allotment: Annotated[int, f.Amount("over_allotment", of="security", zero="none")] = 0
    """A further quantity that is set aside, so that allotments can be rounded up."""
    cap_percent: Annotated[int, within(1, 100)] = 100
    """The largest subscription of one party, in percent of the quantity on offer."""
    max_price: Price = 0
    """In a price auction: the highest price that may be bid."""
    max_rate: Rate = NO_RATE
    """In an auction by rate: the highest rate that may be bid."""
    term: Annotated[int, within(0, 366)] = 0
    """The time to maturity: years in a yield auction, days in a discount auction."""
    max_noncompetitive: Annotated[int, f.Amount("max_noncompetitive", of="security", zero="any")] = 0
    """In an auction: the largest bid of one party without a price or rate."""
    witness: Annotated[Account, OPTIONAL] = b""
    """In a lottery: an independent auditor, regulator, depository, venue or operator, who also signs."""
    issuer_hash: Annotated[Digest, OPTIONAL] = b""
    """In a lottery: the SHA-256 hash of the issuer's secret."""
    witness_hash: Annotated[Digest, OPTIONAL] = b""
    """In a lottery: the SHA-256 hash of the witness's secret."""

    @property
    def id(self) -> bytes:
        """The identifier of the offering. It covers all terms, so a subscription is an agreement to exactly these."""
        return object_id(self.code, self.by, encode(self.values()))

    @property
    def lot_units(self) -> int:
        """The lot in smallest units, which is 1 if any quantity is allowed."""
        return self.lot or 1

    @property
    def cut_off_ms(self) -> int:
        """The first moment at which a subscription is binding."""
        return self.withdraw_until_ms or self.closes_ms


@dataclass(frozen=True, slots=True)
class Milestone:
    """A stage of a campaign."""

    title: Annotated[str, within(1, 64)]
    """The result that the issuer promises."""
    percent: Annotated[int, within(1, 100)]
    """The percentage of the proceeds that the milestone releases."""
    due_ms: TimeMs
    """The deadline for the issuer's report on the milestone."""


@dataclass(frozen=True, slots=True)
class OpenCampaign(Operation):
    """Opens a crowdfunding campaign: an offering, allotted pro rata, whose proceeds investors release by milestones."""

    code: ClassVar[int] = 179
    rules_version: ClassVar[int] = 5
    article = _FUNDRAISING_ARTICLE
    command = Command("company campaign open", "As an issuer, open a crowdfunding campaign.", after="show")
    retires_as = "offering"

    by: Account
    """The issuer's account that holds the securities and receives the proceeds."""
    salt: Salt
    security: AssetName
    """The security on offer."""
    quantity: Amount
    """The quantity on offer."""
    price: Price
    """The price of one unit."""
    money: AssetName
    """The money in which investors pay."""
    target: Amount
    """The minimum proceeds. If less is raised, everybody is refunded."""
    withdraw_until_ms: TimeMs
    """The cut-off for withdrawing a subscription."""
    closes_ms: TimeMs
    """The close of subscriptions, within 366 days."""
    registration: Annotated[str, within(1, 64)]
    """The reference under which the campaign is registered with its supervisor."""
    upfront_percent: Annotated[int, within(0, 99)]
    """The part of the proceeds that is released at the close."""
    milestones: Annotated[tuple[Milestone, ...], within(1, 16)]
    """The stages in order. With `upfront_percent` their parts add up to 100."""
    voting_days: Annotated[int, within(1, 90)] = 7
    """The number of days for which investors can vote on a milestone report."""
    quorum_percent: Annotated[int, within(1, 100)] = 50
    """The part of all stakes that must vote for a release to be valid."""
    lead: Annotated[Account, OPTIONAL] = b""
    """The lead investor. It cannot withdraw, and its securities are locked until the campaign ends."""
    lead_quantity: Annotated[int, f.Amount("lead_quantity", of="security", zero="none")] = 0
    """The minimum subscription of the lead investor, without which the campaign fails."""
    lot: Annotated[int, f.Amount("lot", of="security", zero="any")] = 0
    """Subscriptions are multiples of this quantity."""
    prospectus: Annotated[Digest, OPTIONAL] = b""
    """The SHA-256 hash of the offering statement."""
    required: Annotated[tuple[Topic, ...], within(0, 8), ASCENDING] = ()
    """The topics in which each investor needs a claim, in addition to the security's holder rules."""
    insiders: Annotated[tuple[Account, ...], within(0, 32), ASCENDING] = ()
    """Founders and other parties that may neither subscribe nor vote, in addition to the issuer."""
    cap_percent: Annotated[int, within(1, 100)] = 100
    """The largest subscription of one party, in percent of the quantity on offer."""

    @property
    def id(self) -> bytes:
        """The identifier of the campaign and of its offering. It covers all terms."""
        return object_id(self.code, self.by, encode(self.values()))

    def offering(self) -> OpenOffering:
        """Return the terms of the offering by which this campaign raises its money."""
        shared = {field.name for field in OpenOffering.form} & {field.name for field in self.form}
        return OpenOffering(**{name: getattr(self, name) for name in shared})


@dataclass(frozen=True, slots=True)
class Subscribe(Operation):
    """Subscribes to an offering or a campaign, or adds to a subscription, and sets the money aside."""

    code: ClassVar[int] = 180
    rules_version: ClassVar[int] = 5
    article = _FUNDRAISING_ARTICLE
    command = Command("tx raw offering subscribe", "See 'company offering subscribe'.")

    investor: Account
    """The account that pays, and receives the securities."""
    offering: Reference
    quantity: Annotated[int, f.Quantity("quantity")]
    """The quantity of the security: a multiple of the lot."""
    price: Price = 0
    """In a price auction: the highest price that the investor pays. Without it a bid in any auction is
    non-competitive: it is filled first, at the auction's price."""


@dataclass(frozen=True, slots=True)
class BidRate(Operation):
    """Enters a competitive bid in an auction by yield or discount rate, and sets the money aside."""

    code: ClassVar[int] = 181
    rules_version: ClassVar[int] = 5
    article = _FUNDRAISING_ARTICLE
    command = Command("tx raw offering bid-rate", "See 'company offering bid'.")

    investor: Account
    """The account that pays, and receives the securities."""
    offering: Reference
    quantity: Annotated[int, f.Quantity("quantity")]
    """The quantity of the security: a multiple of the lot."""
    rate: Rate
    """The lowest yield or discount rate that the investor accepts, in steps of 0.001%."""
    net_long: Annotated[int, f.Quantity("net_long")] = 0
    """The bidder's net long position in the security, which lowers its maximum award. If it reports several, the
    largest counts.
    """


@dataclass(frozen=True, slots=True)
class WithdrawSubscription(Operation):
    """Withdraws a subscription with all its bids before the cut-off, and frees its money."""

    code: ClassVar[int] = 182
    rules_version: ClassVar[int] = 5
    article = _AGREED_TERMS_ARTICLE
    command = Command("tx raw offering withdraw-subscription", "See 'company offering withdraw'.")
    runs_in_stop = True
    winds_down = True

    investor: Account
    """The account that subscribed, or its party."""
    offering: Reference


@dataclass(frozen=True, slots=True)
class CancelOffering(Operation):
    """Cancels an offering before its close, or gives up a funded campaign. The investors are refunded.

    After a campaign has stopped, this pays out the withheld repayments although the investors have not returned their
    securities.
    """

    code: ClassVar[int] = 183
    rules_version: ClassVar[int] = 5
    article = _FUNDRAISING_ARTICLE
    command = Command("company offering cancel", "Cancel an offering, or give up a campaign.", after="withdraw")
    winds_down = True

    by: Account
    """The account that opened the offering or campaign."""
    offering: Reference


@dataclass(frozen=True, slots=True)
class RevealSecret(Operation):
    """Reveals a secret of a lottery after the close: first the issuer's, then the witness's."""

    code: ClassVar[int] = 184
    rules_version: ClassVar[int] = 5
    article = _AGREED_TERMS_ARTICLE
    command = Command("tx raw offering reveal-secret", "See 'company offering reveal'.")
    winds_down = True

    by: Account
    """The issuer's account, or the witness."""
    offering: Reference
    secret: Annotated[bytes, within(32, 32)]
    """The 32 bytes whose SHA-256 hash is in the offering's terms."""


@dataclass(frozen=True, slots=True)
class ReportMilestone(Operation):
    """Reports that a campaign's next milestone is reached, which opens the investors' vote."""

    code: ClassVar[int] = 185
    rules_version: ClassVar[int] = 5
    article = _AGREED_TERMS_ARTICLE
    command = Command("tx raw offering report-milestone", "See 'company campaign report'.")
    winds_down = True

    by: Account
    """The account that opened the campaign."""
    campaign: Reference
    milestone: Annotated[int, within(1, 16)]
    """The number of the milestone, from 1."""
    report: Digest
    """The SHA-256 hash of the report."""


@dataclass(frozen=True, slots=True)
class VoteInCampaign(Operation):
    """Votes on a milestone's report, or to stop a campaign. It replaces the investor's earlier vote."""

    code: ClassVar[int] = 186
    rules_version: ClassVar[int] = 5
    article = _AGREED_TERMS_ARTICLE
    command = Command("tx raw offering vote-in-campaign", "See 'company campaign vote'.")
    winds_down = True

    investor: Account
    """The account that subscribed, or its party."""
    campaign: Reference
    verdict: Verdict
    """The investor's vote. A vote to stop needs no report, stands until it is replaced, and counts against every
    release.
    """
    report: Annotated[Digest, OPTIONAL] = b""
    """The SHA-256 hash of the report under vote. Needed to release or reject."""


@dataclass(frozen=True, slots=True)
class LeaveCampaign(Operation):
    """Returns an investor's securities for its share of the unreleased money, during a vote or after a stop."""

    code: ClassVar[int] = 187
    rules_version: ClassVar[int] = 5
    article = _AGREED_TERMS_ARTICLE
    command = Command("tx raw offering leave-campaign", "See 'company campaign leave'.")
    winds_down = True

    investor: Account
    """The account that subscribed, or its party."""
    campaign: Reference
    keep: bool = False
    """After a stop: return no securities, and waive the withheld repayment in favour of the issuer."""


OFFERING_OPERATIONS: Final[tuple[type[Operation], ...]] = (
    OpenOffering, OpenCampaign, Subscribe, BidRate, WithdrawSubscription, CancelOffering, RevealSecret,
    ReportMilestone, VoteInCampaign, LeaveCampaign,
)  # fmt: skip
