"""Pre-trade credit: limits on open trades, and units that are set aside for a venue.

Rules: ``credit/rules.py``; the manual: docs/market/credit-limits.md.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Work
from p2pledger.primitives.schema.schemas import Operation, within, zero_is


class LimitKind(IntEnum):
    """The kind of limit. The numbers are stored in operations and keys, and never change their meaning."""

    CREDIT = 0
    """A broker's credit line. It limits the account's debts in all open trades, less the units set aside for them."""
    VENUE = 1
    """Limits the account's debts in the open trades of one venue."""
    COUNTERPARTY = 2
    """Limits the account's debts to the grantor in open trades."""
    TRUST = 3
    """Limits the account's own holding of an issuer's asset, including receipts from open trades."""

    @property
    def title(self) -> str:
        """The display name of this kind of limit."""
        return "credit line" if self is LimitKind.CREDIT else f"{self.name.lower()} limit"


_LIMITS_ARTICLE: Final = ArticleTerms(13, "grantors set limits, holders commit, venues reserve")


@dataclass(frozen=True, slots=True)
class SetLimit(Operation):
    """Sets or changes a credit line, a venue limit, a counterparty limit or a trust limit."""

    code: ClassVar[int] = 116
    rules_version: ClassVar[int] = 4
    article = _LIMITS_ARTICLE
    command = Command("market credit set-limit", "Set or change a credit line or a limit.")
    work = Work(800)
    amends = Amends(key=("grantor", "account", "kind", "asset"))

    grantor: Account
    """The broker, venue or counterparty; for a trust limit the account itself."""
    account: Account
    """The account that is limited."""
    kind: LimitKind
    """The type of limit."""
    asset: AssetName
    limit: Amount
    """The most that the account may owe in open trades or, for a trust limit, hold. 0 stops new trades."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class EndLimit(Operation):
    """Ends a limit: new trades no longer count against it."""

    code: ClassVar[int] = 117
    rules_version: ClassVar[int] = 4
    article = _LIMITS_ARTICLE
    command = Command("market credit end-limit", "End a credit line or a limit.")
    work = Work(800)
    winds_down = True

    by: Account
    """The grantor. A customer may also end a credit line that is not in use."""
    account: Account
    """The account that is limited."""
    kind: LimitKind
    """The type of limit."""
    asset: AssetName


@dataclass(frozen=True, slots=True)
class CommitUnits(Operation):
    """Commits units to a venue until the end of the day. The venue can settle against these units only."""

    code: ClassVar[int] = 118
    rules_version: ClassVar[int] = 4
    article = _LIMITS_ARTICLE
    command = Command("market credit commit", "Commit units to a venue for the day.")
    work = Work(1_500)

    account: Account
    """The account that owns the units."""
    venue: Account
    """The venue that may settle against the units."""
    asset: AssetName
    amount: Amount
    calendar: Annotated[str, within(0, 16)] = ""
    """The calendar whose midnight ends the day. Empty for UTC. Commands and the library default to the calendar
    of the asset's register.
    """


@dataclass(frozen=True, slots=True)
class ReserveUnits(Operation):
    """Reserves an account's units for a venue's next trades. The holder cannot withdraw them before the day ends."""

    code: ClassVar[int] = 119
    rules_version: ClassVar[int] = 4
    article = _LIMITS_ARTICLE
    command = Command("market credit reserve", "As a venue, reserve an account's units.")
    work = Work(1_500)

    venue: Account
    """The venue that reserves the units."""
    account: Account
    """The account that owns the units."""
    asset: AssetName
    amount: Amount
    calendar: Annotated[str, within(0, 16)] = ""
    """The calendar whose midnight ends the day. Empty for UTC. Commands and the library default to the calendar
    of the asset's register.
    """


@dataclass(frozen=True, slots=True)
class ReleaseUnits(Operation):
    """Releases unused committed units, or a venue's reservation."""

    code: ClassVar[int] = 120
    rules_version: ClassVar[int] = 4
    article = _LIMITS_ARTICLE
    command = Command("market credit release", "Release committed or reserved units.")
    work = Work(1_500)
    winds_down = True

    by: Account
    """The account, to release unused units, or the venue, to release its reservation."""
    account: Account
    """The account that owns the units."""
    venue: Account
    """The venue to which the units are committed."""
    asset: AssetName
    amount: Annotated[Amount, zero_is("all")] = 0
    """The amount to release. `all` releases as much as possible."""


CREDIT_OPERATIONS: Final = (SetLimit, EndLimit, CommitUnits, ReserveUnits, ReleaseUnits)
"""The operations of credit limits and committed positions, with codes 116 to 120."""
