"""Operations of a company's cap table: share classes, option pools, grants, records, and its imported history.

A *company* is the account that issues its share classes. Days are UTC days. Rules: ``features/cap_table/``.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.vesting import MAX_CONDITIONS, Allocation, VestingCondition
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Day, Price
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Work
from p2pledger.primitives.schema.schemas import ASCENDING, OPTIONAL, Operation, since, within, zero_is

MAX_CLASSES: Final = 32
MAX_POOLS: Final = 32
"""The maximum number of option pools of one company."""
MAX_ENTRY_BYTES: Final = 16_384
MAX_TERMS_BYTES: Final = 1_000
MAX_DETAILS_BYTES: Final = 12_000
MAX_IMPORTED: Final = 32
"""The maximum number of entries, or holdings, in one import operation."""

Label = Annotated[str, f.Text("label", 1, 48)]
"""The name of a certificate or a grant within its company, such as ``CS-12``."""


class GrantKind(IntEnum):
    """The kind of equity award in a grant. The ledger treats the three kinds of options alike."""

    OPTION = 0
    OPTION_ISO = 1
    """An incentive stock option."""
    OPTION_NSO = 2
    """A non-qualified stock option."""
    RSU = 3
    """Restricted stock units, which have no exercise price."""


class LeavingReason(IntEnum):
    """Why a holder has left the company, as the Open Cap Table Format distinguishes it."""

    ANY = 0
    """Any reason for leaving that has no exercise window of its own."""
    VOLUNTARY_OTHER = 1
    VOLUNTARY_GOOD_CAUSE = 2
    VOLUNTARY_RETIREMENT = 3
    INVOLUNTARY_OTHER = 4
    INVOLUNTARY_DEATH = 5
    INVOLUNTARY_DISABILITY = 6
    INVOLUNTARY_WITH_CAUSE = 7


class PeriodUnit(IntEnum):
    """The unit of an exercise window."""

    DAYS = 0
    MONTHS = 1
    YEARS = 2


@dataclass(frozen=True, slots=True)
class ExerciseWindow:
    """How long a holder can exercise vested options after leaving."""

    reason: LeavingReason
    """The reason for leaving to which the window applies."""
    period: Annotated[int, within(0, 36_600)]
    """The window's length. With 0 the window ends on the day of leaving."""
    unit: PeriodUnit
    """The unit of the window's length."""


class RecordKind(IntEnum):
    """The kind of a cap table record: an agreement that the ledger shows but does not enforce."""

    SAFE = 0
    """A simple agreement for future equity."""
    NOTE = 1
    """A convertible note."""
    CONVERTIBLE = 2
    """A convertible security other than a SAFE or a note."""
    WARRANT = 3
    STOCK_VESTING = 4
    """The vesting of issued shares, such as those of a founder."""


class RecordEnding(IntEnum):
    """Why a cap table record, such as a SAFE or a warrant, ends."""

    CANCELLATION = 0
    """The agreement is repaid, waived or no longer applies."""
    CONVERSION = 1
    """The agreement is converted or exercised."""
    TRANSFER = 2
    RETRACTION = 3
    """The record was entered by mistake."""


_CAP_TABLES_ARTICLE: Final = ArticleTerms(3, "issuers keep their cap tables")


@dataclass(frozen=True, slots=True)
class SetShareClass(Operation):
    """Makes a security a share class of its issuer, or changes the terms of the class. Signed by the issuer.

    From then on, certificates record every holding of it.
    """

    code: ClassVar[int] = 200
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES_ARTICLE
    command = Command("captable class", "Make a security a share class, or change its terms.", after="export")
    amends = Amends(key=("asset",))

    asset: AssetName
    name: Annotated[str, within(1, 100)]
    """The name of the class, such as Series A Preferred."""
    prefix: Annotated[str, within(1, 16)]
    """The prefix of the labels of new certificates, such as CS."""
    authorised: Annotated[int, f.Amount("authorised", of="asset", zero="any")] = 0
    """The maximum of the class's outstanding shares and options together."""
    preferred: bool = False
    """Whether the class is preferred stock rather than common stock."""
    converts_to: Annotated[AssetName, OPTIONAL] = b""
    """The class into which this class converts when the cap table is fully diluted."""
    numerator: Annotated[int, within(1, 2**64 - 1)] = 1
    """The number of `converts_to` shares that `denominator` shares of this class convert into."""
    denominator: Annotated[int, within(1, 2**64 - 1)] = 1
    """The denominator of the conversion ratio."""
    votes_per_share: Annotated[str, within(1, 24)] = "1"
    """The votes of one share, as a decimal number. It is only recorded."""
    seniority: Annotated[str, within(1, 24)] = "1"
    """The rank in a liquidation, as a decimal number; higher classes are repaid first. It is only recorded."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class SetOptionPool(Operation):
    """Reserves shares of a class for grants, or changes the size of such a pool. Signed by the issuer."""

    code: ClassVar[int] = 201
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES_ARTICLE
    command = Command("captable pool", "Create or resize an option pool.")
    amends = Amends(key=("asset", "name"))

    asset: AssetName
    name: Annotated[str, within(1, 100)]
    """The name of the pool or plan."""
    reserved: Amount
    """The pool's total size in shares, including those already granted or exercised."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class GrantOptions(Operation):
    """Grants options on new shares of a class. Signed by the issuer.

    They vest over ``months``, or by ``conditions``, or at once if ``months`` is 0.
    """

    code: ClassVar[int] = 202
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES_ARTICLE
    command = Command("captable grant", "Grant options.")
    work = Work(10_000, per_byte=6)

    asset: AssetName
    grant: Label
    """A new label, such as EC-1."""
    holder: Account
    """The account that may exercise the options, pays for them, and receives the shares."""
    quantity: Amount
    """The number of shares."""
    price: Price = 0
    """The exercise price of one share. Required for options; 0 makes the shares free."""
    money: Annotated[AssetName, OPTIONAL] = b""
    """The money of the exercise price."""
    pool: Annotated[str, within(0, 100)] = ""
    """The option pool that the options come from."""
    kind: GrantKind = GrantKind.OPTION
    """The kind of award."""
    expiry_day: Annotated[Day, zero_is("never")] = 0
    """The last day of exercise."""
    start_day: Annotated[Day, zero_is("none")] = 0
    """The vesting start. Without it `months` count from today, and `conditions` wait until it is recorded."""
    months: Annotated[int, within(0, 1_200)] = 0
    """The number of months over which the options vest in equal instalments, or 0. Required without conditions."""
    cliff_months: Annotated[int, within(0, 1_200)] = 0
    """The length of the cliff in months. No instalment vests before its end."""
    every_months: Annotated[int, within(1, 1_200)] = 1
    """The months between two instalments."""
    allocation: Allocation = Allocation.CUMULATIVE_ROUND_DOWN
    """How instalments are rounded to whole shares."""
    conditions: Annotated[tuple[VestingCondition, ...], within(0, MAX_CONDITIONS)] = ()
    """The vesting conditions, for a schedule other than equal instalments with a cliff."""
    windows: Annotated[tuple[ExerciseWindow, ...], within(0, len(LeavingReason)), ASCENDING, since(6)] = ()
    """The exercise windows after the holder leaves, such as `any,90,days`."""


@dataclass(frozen=True, slots=True)
class RecordVesting(Operation):
    """Records the vesting start or an event of a grant, or vests options ahead of schedule. Signed by the issuer."""

    code: ClassVar[int] = 203
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES_ARTICLE
    command = Command("captable vest", "Record a vesting event, or accelerate vesting.")
    work = Work(15_000)
    winds_down = True

    asset: AssetName
    grant: Label
    """The label of the grant."""
    condition: Annotated[str, within(0, 64)] = ""
    """The condition with the trigger `start` or `event` that has been met."""
    day: Annotated[Day, zero_is("today")] = 0
    """The day on which the condition was met."""
    accelerated: Amount = 0
    """The number of options that vest now, given instead of a condition. The last instalments shrink by as many."""


@dataclass(frozen=True, slots=True)
class ExerciseOptions(Operation):
    """Pays the exercise price of vested options, and issues the shares in the same step. Signed by the holder."""

    code: ClassVar[int] = 204
    rules_version: ClassVar[int] = 5
    article = ArticleTerms(4, "holders exercise their options")
    command = Command("captable exercise", "Exercise vested options.")
    expects = ("price",)
    work = Work(15_000)

    asset: AssetName
    grant: Label
    """The label of the grant."""
    quantity: Amount
    """The number of shares."""
    price: Price = 0
    """The exercise price that the holder expects, which a split changes. Clients fill in the present one."""
    money: Annotated[AssetName, OPTIONAL] = b""
    """The money to pay in, if it is another money of the grant's currency. The issuer must then sign too."""


@dataclass(frozen=True, slots=True)
class CancelOptions(Operation):
    """Cancels options, the last to vest first, and returns them to their pool. Signed by the issuer."""

    code: ClassVar[int] = 205
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES_ARTICLE
    command = Command("captable cancel", "Cancel options.")
    work = Work(15_000)
    winds_down = True

    asset: AssetName
    grant: Label
    """The label of the grant."""
    quantity: Annotated[Amount, zero_is("all")] = 0
    """Required: the number of options. Unless the holder signs too, `all` means all unvested options."""
    with_holder: bool = False
    """Whether the holder signs too. Required to cancel vested options."""
    reason: Annotated[str, within(0, 100)] = ""
    """The reason, for the journal."""


@dataclass(frozen=True, slots=True)
class RecordLeaver(Operation):
    """Cancels the unvested options of a holder who leaves today, and starts the exercise window of the vested ones.

    Signed by the issuer.
    """

    code: ClassVar[int] = 208
    rules_version: ClassVar[int] = 6
    article = _CAP_TABLES_ARTICLE
    command = Command("captable leave", "Stop a leaver's vesting, and start the exercise window.")
    work = Work(30_000)
    winds_down = True

    asset: AssetName
    grant: Label
    """The label of the grant."""
    reason: LeavingReason
    """The reason for leaving, which selects the grant's window."""
    last_day: Annotated[Day, zero_is("window")] = 0
    """The last day of exercise, instead of the end of the grant's window."""
    with_holder: bool = False
    """Whether the holder signs too. Required if the last day is earlier than the grant's terms allow."""


@dataclass(frozen=True, slots=True)
class AddRecord(Operation):
    """Adds a SAFE, a note, a warrant or the vesting of issued shares to a cap table. Signed by the company.

    The ledger shows and exports a record, but does not enforce it.
    """

    code: ClassVar[int] = 209
    rules_version: ClassVar[int] = 6
    article = _CAP_TABLES_ARTICLE
    command = Command("captable record", "Record a SAFE, a note, a warrant or a founder's vesting.")
    work = Work(10_000, per_byte=6)

    company: Account
    """The issuer of the share classes."""
    label: Label
    """A label that no open record has. For vesting shares, use the label of their certificate."""
    kind: RecordKind
    """The kind of record."""
    holder: Account
    """The investor, or the holder of the certificate."""
    asset: Annotated[AssetName, OPTIONAL] = b""
    """The class of the shares, if it exists yet."""
    quantity: Amount = 0
    """The shares of a warrant or a certificate."""
    paid: Annotated[str, within(0, 48)] = ""
    """The investment, or the purchase price of a warrant, such as `250000 USD`."""
    exercise_price: Annotated[str, within(0, 48)] = ""
    """The price of one share under a warrant, such as `1.25 USD`."""
    expiry_day: Annotated[Day, zero_is("never")] = 0
    """The last day of a warrant."""
    terms: Annotated[str, within(0, MAX_TERMS_BYTES)] = ""
    """The terms of conversion in words, such as the valuation cap and the discount."""
    start_day: Annotated[Day, zero_is("none")] = 0
    """The vesting start. Without it `months` count from today, and `conditions` wait until it is recorded."""
    months: Annotated[int, within(0, 1_200)] = 0
    """The months over which the shares vest in equal instalments."""
    cliff_months: Annotated[int, within(0, 1_200)] = 0
    """The length of the cliff in months. No instalment vests before its end."""
    every_months: Annotated[int, within(1, 1_200)] = 1
    """The months between two instalments."""
    allocation: Allocation = Allocation.CUMULATIVE_ROUND_DOWN
    """How instalments are rounded to whole shares."""
    conditions: Annotated[tuple[VestingCondition, ...], within(0, MAX_CONDITIONS)] = ()
    """The vesting conditions, for a schedule other than equal instalments with a cliff."""
    details: Annotated[str, within(0, MAX_DETAILS_BYTES)] = ""
    """The full terms of an imported record: a JSON object with fields of the Open Cap Table Format."""


@dataclass(frozen=True, slots=True)
class VestRecord(Operation):
    """Records a vesting start, an event or an acceleration of a record, or stops its vesting. Signed by the company."""

    code: ClassVar[int] = 210
    rules_version: ClassVar[int] = 6
    article = _CAP_TABLES_ARTICLE
    command = Command("captable vest-record", "Advance or stop the vesting of a record.")
    work = Work(15_000)
    winds_down = True

    company: Account
    """The issuer of the share classes."""
    label: Label
    """The label of the record."""
    condition: Annotated[str, within(0, 64)] = ""
    """The condition with the trigger `start` or `event` that has been met."""
    day: Annotated[Day, zero_is("today")] = 0
    """The day on which the condition was met."""
    asset: Annotated[AssetName, OPTIONAL] = b""
    """The record's share class. An acceleration must name it."""
    accelerated: Amount = 0
    """The number of shares that vest now, given instead of a condition."""
    stop: bool = False
    """Whether vesting stops today because the holder leaves. Use it instead of a condition or an acceleration."""


@dataclass(frozen=True, slots=True)
class EndRecord(Operation):
    """Ends a cap table record, such as a SAFE. It issues nothing, so the resulting certificates or records must exist
    already. Signed by the company.
    """

    code: ClassVar[int] = 211
    rules_version: ClassVar[int] = 6
    article = _CAP_TABLES_ARTICLE
    command = Command("captable end-record", "End a record, such as a SAFE that has converted.")
    work = Work(10_000, per_byte=50)
    winds_down = True

    company: Account
    """The issuer of the share classes."""
    label: Label
    """The label of the record."""
    ending: RecordEnding = RecordEnding.CANCELLATION
    """Why the record ends."""
    successors: Annotated[tuple[Label, ...], within(0, 32)] = ()
    """The certificates that result from a conversion, or the records that result from a transfer."""
    balance: Annotated[str, within(0, 48)] = ""
    """The label of the record for the part that remains with the holder."""
    trigger: Annotated[str, within(0, 100)] = ""
    """The trigger of a conversion, by its identifier in the record's details."""
    reason: Annotated[str, within(0, 100)] = ""
    """The reason, for the journal."""


@dataclass(frozen=True, slots=True)
class PastEntry:
    """An entry of a company's journal from before it came onto the ledger."""

    day: Day
    """The date on which the event happened."""
    event: Annotated[bytes, within(1, MAX_ENTRY_BYTES)]
    """The encoded event."""


@dataclass(frozen=True, slots=True)
class ImportHistory(Operation):
    """Appends past entries, with their dates, to the journal of a company whose import is not finished. It moves no
    units.
    """

    code: ClassVar[int] = 206
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES_ARTICLE
    command = Command("tx raw import-history", "See 'captable import'.", after="offering")
    work = Work(15_000, per_byte=12)

    company: Account
    """The issuer of the share classes."""
    first: int
    """The journal number of the first of these entries, counted from 1. It prevents importing an entry twice."""
    entries: Annotated[tuple[PastEntry, ...], within(1, MAX_IMPORTED)]
    """The entries, in the order of their dates."""


@dataclass(frozen=True, slots=True)
class ImportedHolding:
    """An account's holding of one share class, according to imported certificates."""

    asset: AssetName
    holder: Account
    """The account on the certificates."""


@dataclass(frozen=True, slots=True)
class IssueImported(Operation):
    """Makes a company live, which ends the import of its history, and issues the shares of imported certificates."""

    code: ClassVar[int] = 207
    rules_version: ClassVar[int] = 5
    article = _CAP_TABLES_ARTICLE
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
    RecordLeaver,
    AddRecord,
    VestRecord,
    EndRecord,
)
"""The operations of cap tables, with codes 200 to 211."""
