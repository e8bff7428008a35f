"""Repos and pledges: a master agreement between two accounts, the trades under it, and their life-cycle events.

Rules: ``ledger/market/features/repo/``; codes and schemas: docs/reference/operations.md. The *seller* gives collateral
and owes cash, the *buyer* is secured. That holds for pledges too.
"""

from __future__ import annotations

import hashlib
from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Day, Rate, Reference, Salt
from p2pledger.primitives.schema.forms import ASCENDING, OPTIONAL, Formed, Operation, within, zero_is
from p2pledger.primitives.text.rates import BILLION, NO_RATE

__all__ = [
    "REPO_OPERATIONS",
    "Adjusted",
    "AgreeRepoTerms",
    "ChangeRepoRate",
    "CloseOutRepos",
    "DeliverRepoPart",
    "EndRepo",
    "IncomeTo",
    "MoveRepoMargin",
    "NovateRepo",
    "Obtained",
    "OpenRepo",
    "PairOffRepos",
    "RepoKind",
    "RepriceRepo",
    "RollRepo",
    "SubstituteRepo",
    "agreement_id",
]


class RepoKind(IntEnum):
    """How collateral secures cash. The numbers are stored in operations and rows."""

    PLEDGE = 0
    """secures a debt that exists already: no cash is paid at the start"""
    PLEDGED_REPO = 1
    """cash against a pledge: title stays with the seller"""
    TITLE_TRANSFER = 2
    """cash against title: the buyer owes equivalent securities"""


class IncomeTo(IntEnum):
    """Who ends up with the income of the collateral."""

    SELLER = 0
    BUYER = 1


class Adjusted(IntEnum):
    """The side of a repo that a repricing adjusts."""

    CASH = 0
    COLLATERAL = 1


def agreement_id(one: bytes, other: bytes, money: bytes) -> bytes:
    """Two accounts have one master agreement in each money, so a close-out reaches all their repos in it."""
    return hashlib.sha256(b"p2pledger repo agreement" + min(one, other) + max(one, other) + money).digest()


@dataclass(frozen=True, slots=True)
class AgreeRepoTerms(Operation):
    """Creates or amends the master agreement for all repos and pledges of two accounts in one money. Signed by both."""

    code: ClassVar[int] = 104
    rules_version: ClassVar[int] = 4
    by: Account
    other: Account
    money: AssetName
    eligible: Annotated[tuple[Eligible, ...], within(1, 16)]
    """The securities that count as collateral, each with its haircut."""
    publishers: Annotated[tuple[Account, ...], within(1, 4)]
    """The sources of prices, in order of precedence."""
    greatest_age: Annotated[int, within(0, 10_000)] = 3
    """Days after its own date for which a published price stays valid."""
    threshold: Amount = 0
    """A shortfall up to this amount is not called."""
    grace_days: Annotated[int, within(0, 30)] = 1
    """A margin call or late payment is due at the cut-off this many business days later."""
    price_tolerance: Rate = NO_RATE + BILLION // 20
    """How far a price obtained in a close-out may be from the published one."""
    year_days: Annotated[int, within(360, 365)] = 365
    """Interest counts actual days over 360 or 365."""
    calendar: Annotated[str, within(0, 16)] = ""

    @property
    def id(self) -> bytes:
        """The identifier of the agreement."""
        return agreement_id(self.by, self.other, self.money)


@dataclass(frozen=True, slots=True)
class OpenRepo(Operation):
    """Enters a repo or a pledge under a master agreement. Signed by both; the ledger settles its start and its end."""

    code: ClassVar[int] = 105
    rules_version: ClassVar[int] = 4
    seller: Account
    """Delivers the collateral and owes the cash."""
    buyer: Account
    salt: Salt
    kind: RepoKind
    asset: AssetName
    units: Amount
    money: AssetName
    cash: Annotated[Amount, zero_is("auto")] = 0
    """0: what the collateral is worth after its haircut."""
    rate: Rate = NO_RATE
    start_day: Annotated[Day, zero_is("today")] = 0
    end_day: Annotated[Day, zero_is("open")] = 0
    """0: until one side gives notice."""
    income: IncomeTo = IncomeTo.SELLER
    largest_piece: Annotated[int, fields.Amount("amount", of="asset", zero="all")] = 0
    """Shaping: more units than this are split into repos that settle one by one."""

    @property
    def id(self) -> bytes:
        """The identifier of the repo, or of its first piece."""
        return object_id(self.code, self.seller, self.salt)


@dataclass(frozen=True, slots=True)
class MoveRepoMargin(Operation):
    """Pledges money or eligible securities as margin under a master agreement, or withdraws excess margin."""

    code: ClassVar[int] = 106
    rules_version: ClassVar[int] = 4
    by: Account
    other: Account
    money: AssetName
    asset: AssetName
    amount: Amount
    withdraw: bool = False


@dataclass(frozen=True, slots=True)
class RepriceRepo(Operation):
    """Reprices a repo at today's price, by changing its cash or its collateral. Signed by both."""

    code: ClassVar[int] = 107
    rules_version: ClassVar[int] = 4
    repo: Reference
    adjust: Adjusted = Adjusted.CASH


@dataclass(frozen=True, slots=True)
class SubstituteRepo(Operation):
    """Exchanges the collateral of a repo for another eligible security. Signed by both."""

    code: ClassVar[int] = 108
    rules_version: ClassVar[int] = 4
    repo: Reference
    asset: AssetName
    units: Annotated[Amount, zero_is("auto")] = 0
    """0: the fewest that cover the cash."""


@dataclass(frozen=True, slots=True)
class ChangeRepoRate(Operation):
    """Replaces a repo by one with a new rate from a given day. Signed by both; all interest is paid at the end."""

    code: ClassVar[int] = 109
    rules_version: ClassVar[int] = 4
    repo: Reference
    rate: Rate
    day: Annotated[Day, zero_is("today")] = 0


@dataclass(frozen=True, slots=True)
class RollRepo(Operation):
    """Renews a repo at its end on the same terms. Signed by both; only the interest is paid then."""

    code: ClassVar[int] = 110
    rules_version: ClassVar[int] = 4
    repo: Reference
    end_day: Day


@dataclass(frozen=True, slots=True)
class EndRepo(Operation):
    """Ends a repo early. Signed by both, unless one side gives notice on an open repo or releases a pledge."""

    code: ClassVar[int] = 111
    rules_version: ClassVar[int] = 4
    repo: Reference
    day: Annotated[Day, zero_is("today")] = 0
    by: Annotated[Account, OPTIONAL] = b""
    """The side that acts alone. Its notice ends an open repo on the next business day."""
    release: bool = False
    """The buyer frees a pledge at once, and the ledger collects nothing."""


@dataclass(frozen=True, slots=True)
class DeliverRepoPart(Operation):
    """Settles part of a repo's start or end that is due. Signed by both; the rest becomes a separate repo."""

    code: ClassVar[int] = 112
    rules_version: ClassVar[int] = 4
    repo: Reference
    salt: Salt
    asset: AssetName
    units: Amount

    @property
    def id(self) -> bytes:
        """The identifier of the rest."""
        return object_id(self.code, self.repo, self.salt)


@dataclass(frozen=True, slots=True)
class PairOffRepos(Operation):
    """Pairs off two repos that are due on the same day, so that only the differences move. Signed by both."""

    code: ClassVar[int] = 113
    rules_version: ClassVar[int] = 4
    repo: Reference
    against: Reference


@dataclass(frozen=True, slots=True)
class NovateRepo(Operation):
    """Novates a repo into two, with a central counterparty between its sides. Signed by all three."""

    code: ClassVar[int] = 114
    rules_version: ClassVar[int] = 4
    repo: Reference
    ccp: Account


@dataclass(frozen=True, slots=True)
class Obtained(Formed):
    """The price at which a security was sold or replaced: money for one unit, such as ``0.9925``."""

    asset: AssetName
    price: Annotated[str, within(1, 44)]


@dataclass(frozen=True, slots=True)
class CloseOutRepos(Operation):
    """Closes out all repos and pledges with a defaulting counterparty, and nets the debts into one sum."""

    code: ClassVar[int] = 115
    rules_version: ClassVar[int] = 4
    by: Account
    other: Account
    money: AssetName
    prices: Annotated[tuple[Obtained, ...], within(0, 32), ASCENDING] = ()
    """Securities that are not named count at their published price."""
    agreed: bool = False
    """The other side signs too. Then no default is needed, and any price counts."""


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
"""Codes 104 to 115."""
