"""Operations on instruments: reference data, status, venues and holder rules.

An asset becomes an *instrument* when its depository describes it. Rules, in ``market/features/instruments/``:
``listing.py`` and ``holder_rules.py``; codes and schemas: docs/reference/operations.md.
"""

from __future__ import annotations

import re
from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Country, Day, TimeMs, Topic
from p2pledger.primitives.schema.properties import OWN_REGISTER_ARTICLE, Amends, ArticleTerms, Command, Role, Work
from p2pledger.primitives.schema.schemas import ASCENDING, Operation, within, zero_is

PARTS_PER_MILLION: Final = 1_000_000
_CFI_PATTERN: Final = re.compile(r"[ECDRFOSHIJKLTM][A-Z]{5}")
_SOVEREIGN_DEBT_PATTERN: Final = re.compile(r"DN....|D[ABCGTWY].[TC]..")
_MIC_PATTERN: Final = re.compile(r"[A-Z0-9]{4}")
_CURRENCY_PATTERN: Final = re.compile(r"[A-Z]{3}")


class Nature(IntEnum):
    """The legal nature of a holding in this register."""

    NATIVE = 0
    """A holding carries legal title, because this is the instrument's own register."""
    MIRROR = 1
    """A holding only reflects one in another register, and never counts towards supply."""


class InstrumentStatus(IntEnum):
    """Whether an instrument is open for new business."""

    SUSPENDED = 0
    ACTIVE = 1


def is_valid_cfi(text: str) -> bool:
    """Check the format of ISO 10962: a category in use, a group, and four attributes, in capital letters."""
    return _CFI_PATTERN.fullmatch(text) is not None


def is_sovereign_debt(cfi: str) -> bool:
    """Return whether a CFI code shows a municipal bond, or debt with a state's (T) or a supranational (C) guarantee.

    The guarantee is the fourth letter, except in structured products, depositary receipts and the group of others.
    """
    return _SOVEREIGN_DEBT_PATTERN.fullmatch(cfi) is not None


def is_valid_mic(text: str) -> bool:
    """Check the format of ISO 10383: four capital letters or digits."""
    return _MIC_PATTERN.fullmatch(text) is not None


def is_valid_currency(text: str) -> bool:
    """Check the format of ISO 4217: three capital letters."""
    return _CURRENCY_PATTERN.fullmatch(text) is not None


_Document = Annotated[bytes, fields.Digest("document")]


@dataclass(frozen=True, slots=True)
class Describe(Operation):
    """Sets the reference data of an asset, and leaves it suspended. Signed by ``by``, its depository, and by its
    issuer.

    ``mic`` is empty if the asset is not listed. The ``issue_size`` `any` is unlimited, and a ``maturity_day`` of 0
    means no maturity. ``documents`` are the hashes of the legal documents.
    """

    code: ClassVar[int] = 37
    rules_version: ClassVar[int] = 1
    article = OWN_REGISTER_ARTICLE
    command = Command("asset describe", "Set an instrument's reference data.")
    amends = Amends(key=("asset",), own=("by",), lists=("documents",))

    by: Account
    """The depository of the asset's register."""
    asset: AssetName
    nature: Nature
    """Whether this register carries title (native), or reflects an external register (mirror)."""
    cfi: Annotated[str, within(6, 6)]
    """The classification code (ISO 10962), such as ESVUFR."""
    mic: Annotated[str, within(0, 4)]
    """The market identifier code (ISO 10383) of the asset's listing. Empty if the asset is not listed."""
    ticker: Annotated[str, within(1, 16)]
    """The ticker symbol."""
    currency: Annotated[str, within(3, 3)]
    """The code of the instrument's currency (ISO 4217)."""
    issue_size: Annotated[Amount, zero_is("any")]
    """The maximum amount outstanding."""
    issue_day: Day
    """The issue date."""
    maturity_day: Annotated[Day, zero_is("none")]
    """The maturity date."""
    governing_law: Annotated[str, within(1, 64)]
    """The law that governs the instrument."""
    documents: Annotated[tuple[_Document, ...], within(0, 16)] = ()
    """The hashes of the instrument's legal documents."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class SetStatus(Operation):
    """Activates an instrument whose issuer is accredited, or suspends it. Signed by ``by``, its depository."""

    code: ClassVar[int] = 38
    rules_version: ClassVar[int] = 1
    article = OWN_REGISTER_ARTICLE
    command = Command("asset set-status", "Activate or suspend an instrument.")
    runs_in_stop = True

    by: Account
    """The depository of the asset's register."""
    asset: AssetName
    status: InstrumentStatus
    """The instrument's new status."""


@dataclass(frozen=True, slots=True)
class Accredit(Operation):
    """Accredits an issuer until a given time. A time in the past ends the accreditation. Signed by ``by``."""

    code: ClassVar[int] = 39
    rules_version: ClassVar[int] = 1
    article = ArticleTerms(
        20,
        "supervisors, operators and depositories accredit issuers",
        roles=(Role.REGULATOR, Role.OPERATOR, Role.DEPOSITORY),
        fixed=True,
    )
    command = Command("party accredit", "Accredit an issuer until a given time.")
    work = Work(800)
    runs_in_stop = True
    amends = Amends(key=("issuer",), own=("by",))

    by: Account
    """A regulator, an operator or a depository."""
    issuer: Account
    """The party to accredit."""
    until_ms: TimeMs
    """The end of the accreditation."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class SetVenue(Operation):
    """Enables or disables a venue for an asset. Signed by ``by``, the asset's depository."""

    code: ClassVar[int] = 40
    rules_version: ClassVar[int] = 1
    article = OWN_REGISTER_ARTICLE
    command = Command("market venue enable", "Enable or disable a venue for an asset.", after="authorise")
    work = Work(800)

    by: Account
    """The depository of the asset's register."""
    asset: AssetName
    venue: Account
    """A party with the role venue."""
    on: bool
    """Whether the venue may instruct in the asset."""


@dataclass(frozen=True, slots=True)
class SetHolderRules(Operation):
    """Restricts who may acquire an asset, and how much of it. Signed by ``by``, the asset's depository.

    A holder needs a claim on every ``required`` topic and on no ``refused`` topic, and must be from one of
    ``countries`` (empty: any). ``most_holders`` limits the number of holders, and ``most_share_ppm`` each holder's
    share in parts per million (0: no limit). The rules end with their last condition.
    """

    code: ClassVar[int] = 41
    rules_version: ClassVar[int] = 1
    article = OWN_REGISTER_ARTICLE
    command = Command("asset set-holder-rules", "Restrict who may hold an asset, and how much.")
    amends = Amends(key=("asset",), own=("by",), lists=("required", "refused", "countries"))

    by: Account
    """The depository of the asset's register."""
    asset: AssetName
    required: Annotated[tuple[Topic, ...], within(0, 8), ASCENDING] = ()
    """The topics on which a holder must have a claim."""
    refused: Annotated[tuple[Topic, ...], within(0, 8), ASCENDING] = ()
    """The topics on which a holder must have no claim."""
    countries: Annotated[tuple[Country, ...], within(0, 256), ASCENDING] = ()
    """The ISO 3166-1 codes of the countries that holders may be from. An empty list allows all."""
    most_holders: int = 0
    """The maximum number of holders. 0 sets no limit."""
    most_share_ppm: Annotated[int, within(0, PARTS_PER_MILLION)] = 0
    """The maximum share of one holder, in parts per million. 0 sets no limit."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


INSTRUMENT_OPERATIONS: Final = (Describe, SetStatus, Accredit, SetVenue, SetHolderRules)
"""The operations on instruments, with codes 37 to 41."""
