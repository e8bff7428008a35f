"""Operations of a company's cap table: share classes, option pools, grants, and the import of its earlier history.

A *company* is the account that issues its share classes. Days are UTC days. Rules: ``features/cap_table/``.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final, TypeAlias

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.vesting import MAX_CONDITIONS, Allocation, VestingCondition
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Day, Price
from p2pledger.primitives.schema.forms import OPTIONAL, Operation, within, zero_is
from p2pledger.primitives.schema.properties import ArticleTerms, Command, Work

MAX_CLASSES: Final = 32
MAX_POOLS: Final = 32
"""Of one company."""
MAX_ENTRY_BYTES: Final = 16_384
MAX_IMPORTED: Final = 32
"""The entries, or holdings, of one operation."""

Label: TypeAlias = Annotated[str, f.Text("label", 1, 48)]
"""The name of a certificate or a grant within its company, such as ``CS-12``."""


class GrantKind(IntEnum):
    """What a grant gives. The ledger treats the three kinds of options alike."""

    OPTION = 0
    OPTION_ISO = 1
    """an incentive stock option"""
    OPTION_NSO = 2
    """a non-qualified stock option"""
    RSU = 3
    """restricted stock units, which have no exercise price"""


_CAP_TABLES: Final = ArticleTerms(3, "issuers keep their cap tables")


@dataclass(frozen=True, slots=True)
class SetShareClass(Operation):
    """Makes a security a share class of its issuer, or changes the terms of the class. Signed by the issuer.

    From then on, certificates record every holding of it.
    """

    code: ClassVar[int] = 200
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES
    command = Command("captable class", "Make a security a share class, or change its terms.", after="export")

    asset: AssetName
    name: Annotated[str, within(1, 100)]
    """The name of the class, such as Series A Preferred."""
    prefix: Annotated[str, within(1, 16)]
    """What the labels of new certificates begin with, such as CS."""
    authorised: Annotated[int, f.Amount("authorised", of="asset", zero="any")] = 0
    """The limit of its outstanding shares and options together."""
    preferred: bool = False
    """Whether it is preferred stock rather than common stock."""
    converts_to: Annotated[AssetName, OPTIONAL] = b""
    """The class in which it counts when the cap table is fully diluted."""
    numerator: Annotated[int, within(1, 2**64 - 1)] = 1
    """The shares of that class for `denominator` shares of this one."""
    denominator: Annotated[int, within(1, 2**64 - 1)] = 1
    """The denominator of the conversion ratio."""
    votes_per_share: Annotated[str, within(1, 24)] = "1"
    """A decimal number, for the record."""
    seniority: Annotated[str, within(1, 24)] = "1"
    """A decimal number, for the record. Higher classes are repaid first."""


@dataclass(frozen=True, slots=True)
class SetOptionPool(Operation):
    """Reserves shares of a class for grants, or changes the size of such a pool. Signed by the issuer."""

    code: ClassVar[int] = 201
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES
    command = Command("captable pool", "Create or resize an option pool.")

    asset: AssetName
    name: Annotated[str, within(1, 100)]
    """The name of the pool or plan."""
    reserved: Amount
    """Its whole size, including what has been granted and exercised."""


@dataclass(frozen=True, slots=True)
class GrantOptions(Operation):
    """Grants options on new shares of a class. Signed by the issuer.

    They vest over ``months``, or by ``conditions``, or at once if neither is given.
    """

    code: ClassVar[int] = 202
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES
    command = Command("captable grant", "Grant options.")
    work = Work(10_000, per_byte=6)

    asset: AssetName
    grant: Label
    """A new label, such as EC-1."""
    holder: Account
    """The account that may exercise them, pays, and receives the shares."""
    quantity: Amount
    """The number of shares."""
    price: Price = 0
    """The exercise price of one share."""
    money: Annotated[AssetName, OPTIONAL] = b""
    """The money of the exercise price."""
    pool: Annotated[str, within(0, 100)] = ""
    """The option pool that they come from."""
    kind: GrantKind = GrantKind.OPTION
    """The kind of award."""
    expiry_day: Annotated[Day, zero_is("never")] = 0
    """The last day of exercise."""
    start_day: Annotated[Day, zero_is("none")] = 0
    """The vesting start. Without it `months` count from today, and `conditions` wait until it is recorded."""
    months: Annotated[int, within(0, 1_200)] = 0
    """The months over which they vest in equal instalments."""
    cliff_months: Annotated[int, within(0, 1_200)] = 0
    """The months before which no instalment vests."""
    every_months: Annotated[int, within(1, 1_200)] = 1
    """The months between two instalments."""
    allocation: Allocation = Allocation.CUMULATIVE_ROUND_DOWN
    """How instalments are rounded to whole shares."""
    conditions: Annotated[tuple[VestingCondition, ...], within(0, MAX_CONDITIONS)] = ()
    """Vesting terms of any other shape."""


@dataclass(frozen=True, slots=True)
class RecordVesting(Operation):
    """Records the vesting start or an event of a grant, or vests options ahead of schedule. Signed by the issuer."""

    code: ClassVar[int] = 203
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES
    command = Command("captable vest", "Record a vesting event, or accelerate vesting.")
    work = Work(15_000)
    winds_down = True

    asset: AssetName
    grant: Label
    """The label of the grant."""
    condition: Annotated[str, within(0, 64)] = ""
    """The condition with the trigger `start` or `event` that has been met."""
    day: Annotated[Day, zero_is("today")] = 0
    """The day on which it was met."""
    accelerated: Amount = 0
    """Instead of a condition: the options that vest now. The last instalments shrink by as many."""


@dataclass(frozen=True, slots=True)
class ExerciseOptions(Operation):
    """Pays the exercise price of vested options, and issues the shares in the same step. Signed by the holder."""

    code: ClassVar[int] = 204
    rules_version: ClassVar[int] = 5
    article = ArticleTerms(4, "holders exercise their options")
    command = Command("captable exercise", "Exercise vested options.")
    work = Work(15_000)

    asset: AssetName
    grant: Label
    """The label of the grant."""
    quantity: Amount
    """The number of shares."""
    price: Price = 0
    """The exercise price that the holder expects, if it wants that checked. A split changes the price."""
    money: Annotated[AssetName, OPTIONAL] = b""
    """Another money of the grant's currency. The issuer must then sign too."""


@dataclass(frozen=True, slots=True)
class CancelOptions(Operation):
    """Cancels options, the last to vest first, and returns them to their pool. Signed by the issuer."""

    code: ClassVar[int] = 205
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES
    command = Command("captable cancel", "Cancel options.")
    work = Work(15_000)
    winds_down = True

    asset: AssetName
    grant: Label
    """The label of the grant."""
    quantity: Annotated[Amount, zero_is("all")] = 0
    """The number of options. Without the holder, `all` means the unvested ones."""
    with_holder: bool = False
    """Whether the holder signs too, which cancelling vested options needs."""
    reason: Annotated[str, within(0, 100)] = ""
    """The reason, for the journal."""


@dataclass(frozen=True, slots=True)
class PastEntry:
    """An entry of a company's journal from before it came onto the ledger."""

    day: Day
    """Its own date."""
    event: Annotated[bytes, within(1, MAX_ENTRY_BYTES)]
    """The encoded event."""


@dataclass(frozen=True, slots=True)
class ImportHistory(Operation):
    """Appends entries with their own dates to the journal of a company that is not live yet. It moves no units."""

    code: ClassVar[int] = 206
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES
    command = Command("tx raw import-history", "See 'captable import'.", after="offering")
    work = Work(15_000, per_byte=12)

    company: Account
    """The issuer of the share classes."""
    first: int
    """The number of the first entry, counted from 1, so that no entry enters twice."""
    entries: Annotated[tuple[PastEntry, ...], within(1, MAX_IMPORTED)]
    """The entries, in the order of their dates."""


@dataclass(frozen=True, slots=True)
class ImportedHolding:
    """A holding that imported certificates state."""

    asset: AssetName
    holder: Account
    """The account on the certificates."""


@dataclass(frozen=True, slots=True)
class IssueImported(Operation):
    """Makes a company live, which ends the import of its history, and issues the shares of imported certificates."""

    code: ClassVar[int] = 207
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES
    command = Command("tx raw issue-imported", "See 'captable import'.")
    work = Work(5_000, per_byte=150)

    company: Account
    """The issuer of the share classes."""
    holdings: Annotated[tuple[ImportedHolding, ...], within(0, MAX_IMPORTED)] = ()
    """The holdings whose shares are issued now."""


CAP_TABLE_OPERATIONS: Final = (
    SetShareClass,
    SetOptionPool,
    GrantOptions,
    RecordVesting,
    ExerciseOptions,
    CancelOptions,
    ImportHistory,
    IssueImported,
)
"""Codes 200 to 207."""
