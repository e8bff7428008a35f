"""Repos and pledges: a master agreement between two accounts, the trades under it, and their life-cycle events.

Rules: ``market/features/repo/``; codes and schemas: docs/reference/operations.md. The *seller* gives collateral
and owes cash, the *buyer* is secured. That holds for pledges too.
"""

from __future__ import annotations

import hashlib
from enum import IntEnum
from functools import lru_cache
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Day, Rate, Reference, Salt
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Work
from p2pledger.primitives.schema.schemas import ASCENDING, OPTIONAL, Operation, SchemaRecord, since, within, zero_is
from p2pledger.primitives.text.rates import BILLION, NO_RATE


class RepoKind(IntEnum):
    """How collateral secures cash. The numbers are stored in operations and rows."""

    PLEDGE = 0
    """A pledge that secures an existing debt. No cash is paid at the start."""
    PLEDGED_REPO = 1
    """Cash is lent against a pledge, and title stays with the seller."""
    TITLE_TRANSFER = 2
    """Cash is lent against a transfer of title, and the buyer owes equivalent securities."""


class IncomeTo(IntEnum):
    """Who ends up with the income of the collateral."""

    SELLER = 0
    BUYER = 1


class Adjusted(IntEnum):
    """Whether a repricing adjusts a repo's cash or its collateral."""

    CASH = 0
    COLLATERAL = 1


@lru_cache(maxsize=1_024)
def agreement_id(one: bytes, other: bytes, money: bytes) -> bytes:
    """Return the identifier of the master agreement of two accounts in one money.

    There is only one such agreement, so a close-out reaches all their repos in that money.
    """
    return hashlib.sha256(b"p2pledger repo agreement" + min(one, other) + max(one, other) + money).digest()


_REPOS_ARTICLE: Final = ArticleTerms(7, "owners lend and borrow against collateral")


@dataclass(frozen=True, slots=True)
class AgreeRepoTerms(Operation):
    """Creates or amends the master agreement for all repos and pledges of two accounts in one money. Signed by both."""

    code: ClassVar[int] = 104
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo agree-terms", "Make or amend a master agreement; do this first.")
    amends = Amends(key=("by", "other", "money"), lists=("eligible", "publishers"))

    by: Account
    """One side of the agreement."""
    other: Account
    """The other side."""
    money: AssetName
    """The money of all repos under the agreement."""
    eligible: Annotated[tuple[Eligible, ...], within(1, 16)]
    """The securities that count as collateral, each with its haircut."""
    publishers: Annotated[tuple[Account, ...], within(1, 4)]
    """The sources of prices, in order of precedence."""
    greatest_age: Annotated[int, within(0, 10_000)] = 3
    """The number of days after its date for which a published price stays valid."""
    threshold: Amount = 0
    """The margin threshold: a shortfall up to this amount is not called."""
    grace_days: Annotated[int, within(0, 30)] = 1
    """The business days until a margin call or late payment is due, at the cut-off."""
    price_tolerance: Rate = NO_RATE + BILLION // 20
    """How far a price obtained in a close-out may be from the published one."""
    year_days: Annotated[int, within(360, 365)] = 365
    """The day count basis: interest counts actual days over 360 or 365. A new agreement must state it,
    unless its currency is AUD, CAD, CNY, GBP, HKD, JPY, NZD or SGD.
    """
    calendar: Annotated[str, within(0, 16)] = ""
    """The calendar of business days and cut-offs. Empty for UTC days.
    Commands and the library default to the calendar of the collateral's register.
    """
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""

    @property
    def id(self) -> bytes:
        """The identifier of the agreement."""
        return agreement_id(self.by, self.other, self.money)


@dataclass(frozen=True, slots=True)
class OpenRepo(Operation):
    """Enters a repo or a pledge under a master agreement. Signed by both; the ledger settles its start and its end."""

    code: ClassVar[int] = 105
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo open", "Open a repo or a pledge.")
    work = Work(15_000, per_byte=3)  # It reads rows that its bytes do not show.
    retires_as = "repo"
    expects = ("cash",)
    is_market_priced = True

    seller: Account
    """The side that delivers the collateral and owes the cash."""
    buyer: Account
    """The side that lends the cash."""
    salt: Salt
    kind: RepoKind
    """The kind of trade. A pledge secures an existing debt. A repo pays cash against a pledge, or against title."""
    asset: AssetName
    """The collateral."""
    units: Amount
    """The quantity of collateral."""
    money: AssetName
    """The money of the master agreement."""
    cash: Annotated[Amount, zero_is("auto")] = 0
    """The purchase price, or the debt that a pledge secures. ``auto`` is the collateral's value after its haircut."""
    rate: Rate = NO_RATE
    """The annual repo rate. Required except for a pledge."""
    start_day: Annotated[Day, zero_is("today")] = 0
    """The purchase date."""
    end_day: Annotated[Day, zero_is("open")] = 0
    """The repurchase date. An open repo runs until one side gives notice."""
    income: IncomeTo = IncomeTo.SELLER
    """The side that gets the collateral's income. It must be the seller under a transfer of title."""
    largest_piece: Annotated[int, fields.Amount("amount", of="asset", zero="all")] = 0
    """The shaping size: a larger quantity is split into repos that settle one by one."""

    @property
    def id(self) -> bytes:
        """The identifier of the repo, or of its first piece."""
        return object_id(self.code, self.seller, self.salt)


@dataclass(frozen=True, slots=True)
class MoveRepoMargin(Operation):
    """Pledges money or eligible securities as margin under a master agreement, or withdraws excess margin."""

    code: ClassVar[int] = 106
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo margin", "Post or withdraw margin.")
    work = Work(50_000, per_byte=3)
    winds_down = True

    by: Account
    """The side that pledges or withdraws."""
    other: Account
    """The other side of the master agreement."""
    money: AssetName
    """The money of the master agreement."""
    asset: AssetName
    """The margin: that money, or an eligible security."""
    amount: Amount
    withdraw: bool = False
    """Whether margin is withdrawn instead of pledged."""


@dataclass(frozen=True, slots=True)
class RepriceRepo(Operation):
    """Reprices a repo at today's price, by changing its cash or its collateral. Signed by both."""

    code: ClassVar[int] = 107
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo reprice", "Adjust cash or collateral to today's price.")
    work = Work(15_000, per_byte=3)  # It reads rows that its bytes do not show.
    winds_down = True
    expects = ("asset", "amount")
    is_market_priced = True

    repo: Reference
    adjust: Adjusted = Adjusted.CASH
    """Whether the cash or the collateral changes."""
    asset: Annotated[AssetName, OPTIONAL, since(10)] = b""
    """The money or the collateral, whichever changes. Clients fill it in for a draft."""
    amount: Annotated[Amount, since(10)] = 0
    """The repo's cash or collateral afterwards. If it is given, a price that leads to another amount is refused."""


@dataclass(frozen=True, slots=True)
class SubstituteRepo(Operation):
    """Exchanges the collateral of a repo for another eligible security. Signed by both."""

    code: ClassVar[int] = 108
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo substitute", "Substitute the collateral.")
    work = Work(15_000, per_byte=3)  # It reads rows that its bytes do not show.
    winds_down = True
    expects = ("units",)
    is_market_priced = True

    repo: Reference
    asset: AssetName
    """The new collateral."""
    units: Annotated[Amount, zero_is("auto")] = 0
    """The quantity of the new collateral. ``auto`` is the smallest quantity that covers the cash."""


@dataclass(frozen=True, slots=True)
class ChangeRepoRate(Operation):
    """Replaces a repo by one with a new rate from a given day. Signed by both; all interest is paid at the end."""

    code: ClassVar[int] = 109
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo change-rate", "Change the repo rate from a given date.")

    repo: Reference
    rate: Rate
    """The new annual repo rate."""
    day: Annotated[Day, zero_is("today")] = 0
    """The business day from which the new rate applies."""


@dataclass(frozen=True, slots=True)
class RollRepo(Operation):
    """Renews a repo at its end on the same terms. Signed by both; only the interest is paid then."""

    code: ClassVar[int] = 110
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo roll", "Roll a repo over on the same terms.")

    repo: Reference
    end_day: Day
    """The new repurchase date."""


@dataclass(frozen=True, slots=True)
class EndRepo(Operation):
    """Ends a repo early. Signed by both, unless one side gives notice on an open repo or releases a pledge."""

    code: ClassVar[int] = 111
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo end", "Terminate a repo early, or release a pledge.")
    runs_in_stop = True
    winds_down = True

    repo: Reference
    day: Annotated[Day, zero_is("today")] = 0
    """The new repurchase date. Omit it for a notice or a release."""
    by: Annotated[Account, OPTIONAL] = b""
    """The side that acts alone; omit it if both sign. Its notice ends an open repo on the next business day."""
    release: bool = False
    """Whether the buyer frees a plain pledge at once, without collecting anything."""

    def is_allowed_in_market_stop(self) -> bool:
        return bool(self.by) and not self.release  # Only one side's notice is a right.


@dataclass(frozen=True, slots=True)
class DeliverRepoPart(Operation):
    """Settles part of a repo's start or end that is due. Signed by both; the rest becomes a separate repo."""

    code: ClassVar[int] = 112
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo deliver-part", "Settle a part of the opening or closing leg.")
    winds_down = True

    repo: Reference
    salt: Salt
    asset: AssetName
    """The repo's collateral."""
    units: Amount
    """The quantity that settles now."""

    @property
    def id(self) -> bytes:
        """The identifier of the new repo that holds the unsettled remainder."""
        return object_id(self.code, self.repo, self.salt)


@dataclass(frozen=True, slots=True)
class PairOffRepos(Operation):
    """Pairs off two repos that are due on the same day, so that only the differences move. Signed by both."""

    code: ClassVar[int] = 113
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo pair-off", "Settle two repos net.")
    winds_down = True
    refers_to: ClassVar = {"against": "repo"}

    repo: Reference
    against: Reference
    """The other repo."""


@dataclass(frozen=True, slots=True)
class NovatedTerms(SchemaRecord):
    """The terms of a repo that its two sides can change without the central counterparty."""

    asset: AssetName
    """The collateral."""
    units: Amount
    """The quantity of collateral."""
    money: AssetName
    """The money of the master agreement."""
    cash: Amount
    """The purchase price."""
    rate: Rate
    """The annual repo rate."""
    end_day: Annotated[Day, zero_is("open")] = 0
    """The repurchase date."""
    roll_to: Annotated[Day, zero_is("none")] = 0
    """The repurchase date of an agreed roll."""
    rate_day: Annotated[Day, zero_is("none")] = 0
    """The date of an agreed change of the rate."""
    next_rate: Rate = NO_RATE
    """The annual repo rate from the date of the agreed change on."""


@dataclass(frozen=True, slots=True)
class NovateRepo(Operation):
    """Novates a repo into two, with a central counterparty between its sides. Signed by all three."""

    code: ClassVar[int] = 114
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo novate", "Novate a repo to a central counterparty.")
    work = Work(15_000, per_byte=3)  # It reads rows that its bytes do not show.

    repo: Reference
    ccp: Account
    """The central counterparty. It needs a master agreement with each side."""
    terms: Annotated[tuple[NovatedTerms, ...], within(0, 1), since(5)] = ()
    """The terms that the central counterparty accepts. Required if the repo has changed since it was opened."""


@dataclass(frozen=True, slots=True)
class Obtained(SchemaRecord):
    """The price at which a security was sold or replaced: money for one unit, such as ``0.9925``."""

    asset: AssetName
    price: Annotated[str, within(1, 44)]
    """The price of one unit."""


@dataclass(frozen=True, slots=True)
class CloseOutRepos(Operation):
    """Closes out all repos and pledges with a defaulting counterparty, and nets the debts into one sum."""

    code: ClassVar[int] = 115
    rules_version: ClassVar[int] = 4
    article = _REPOS_ARTICLE
    command = Command("repo close-out", "Close out all repos with a defaulted counterparty.")
    work = Work(240_000)
    winds_down = True

    by: Account
    """The side that closes out."""
    other: Account
    """The counterparty in default."""
    money: AssetName
    """The money of the master agreement."""
    prices: Annotated[tuple[Obtained, ...], within(0, 32), ASCENDING] = ()
    """The prices at which securities were sold or replaced. Other securities count at their published price."""
    agreed: bool = False
    """Whether the other side signs too. Then no default is needed, and any price counts."""


REPO_OPERATIONS: Final = (
    AgreeRepoTerms,
    OpenRepo,
    MoveRepoMargin,
    RepriceRepo,
    SubstituteRepo,
    ChangeRepoRate,
    RollRepo,
    EndRepo,
    DeliverRepoPart,
    PairOffRepos,
    NovateRepo,
    CloseOutRepos,
)
"""The operations of repos and pledges, with codes 104 to 115."""
