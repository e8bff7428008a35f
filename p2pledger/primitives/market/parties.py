"""Operations on parties: registration, account ownership, permissions and claims.

A *party* is an account that has a name and roles. It owns further accounts, which a custodian keeps for it. Permissions
narrow what roles may do; claims say what is known about a party, by issuers whom the network trusts. Rules, in
``market/features/parties/``: ``registration.py``, ``omnibus.py``, ``permissions.py`` and ``claims.py``; codes and
schemas: docs/reference/operations.md.

Moments named ``until_ms`` are inclusive; 0 means no end.
"""

from __future__ import annotations

import re
from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import MAX_PARTY_NAME_BYTES, object_id
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import (
    Account,
    Amount,
    AssetName,
    Country,
    OperationCode,
    RegisterCode,
    Salt,
    TimeMs,
    Topic,
)
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Role, Work
from p2pledger.primitives.schema.schemas import (
    ASCENDING,
    OPTIONAL,
    Operation,
    in_smallest_units,
    limit_raised,
    within,
    zero_is,
)

_LEI_PATTERN: Final = re.compile(r"[0-9A-Z]{18}[0-9]{2}")
_INVALID_CHECK_DIGITS: Final = ("00", "01", "99")
_COUNTRY_PATTERN: Final = re.compile(r"[A-Z]{2}")


class RoleNumber(IntEnum):
    """The roles as numbered in operations. ANYBODY marks a permission that applies to every role."""

    ANYBODY = 0
    DEPOSITORY = 1
    VENUE = 2
    ISSUER = 3
    BANK = 4
    CENTRAL_BANK = 5
    BROKER = 6
    INVESTOR = 7
    REGULATOR = 8
    AUDITOR = 9
    OPERATOR = 10

    @property
    def role(self) -> Role | None:
        """The ``Role`` that this number stands for; None for ANYBODY."""
        return Role(self.name.lower()) if self else None


class Tier(IntEnum):
    """An account's level in the custody chain. A higher tier holds on behalf of a lower one."""

    INVESTOR = 0
    BROKER = 1
    DEPOSITORY = 2


class AccountKind(IntEnum):
    """On whose behalf an account holds units."""

    OWN = 0
    """The account holds units for its owner, who trades for itself."""
    OMNIBUS = 1
    """The account holds units for many customers of its owner. The ledger records each customer's share."""
    SEGREGATED = 2
    """The account holds units for its owner alone, who is a customer of the custodian."""


class Effect(IntEnum):
    """Whether a permission allows or denies."""

    ALLOW = 0
    DENY = 1


def is_valid_lei(text: str, *, strict: bool = True) -> bool:
    """Check an LEI (ISO 17442): 18 letters and digits, then two check digits (ISO 7064 MOD 97-10).

    Valid check digits are 02 to 98. Without ``strict``, 00, 01 and 99 are accepted too, because they leave the same
    remainders as 97, 98 and 02.
    """
    if not _LEI_PATTERN.fullmatch(text) or (strict and text.endswith(_INVALID_CHECK_DIGITS)):
        return False
    return int("".join(str(int(character, 36)) for character in text)) % 97 == 1


def is_valid_country(text: str) -> bool:
    """Check the format of ISO 3166-1 alpha-2: two capital letters."""
    return _COUNTRY_PATTERN.fullmatch(text) is not None


_Role = Annotated[RoleNumber, fields.Choice("role", RoleNumber)]


_PERMISSIONS_ARTICLE: Final = ArticleTerms(
    19, "operators set permissions, depositories in their register", roles=(Role.OPERATOR,), keeper=True, fixed=True
)
_CLAIMS_ARTICLE: Final = ArticleTerms(22, "parties state claims in their own name")


@dataclass(frozen=True, slots=True)
class RegisterParty(Operation):
    """Registers an account as a party with a name and roles, or updates its entry. Signed by the sponsor and the party.

    ``lei`` may be empty if the party's only role is investor.
    """

    code: ClassVar[int] = 32
    rules_version: ClassVar[int] = 1
    article = ArticleTerms(16, "operators and depositories sponsor parties", roles=(Role.OPERATOR, Role.DEPOSITORY))
    command = Command("party register", "Register a party, or change its entry.", after="list")
    work = Work(1_500)
    runs_in_stop = True
    amends = Amends(key=("party",), own=("sponsor",), lists=("roles",))

    sponsor: Account
    """The operator or depository that registers the party."""
    party: Account
    """The account that becomes a party."""
    name: Annotated[str, within(1, MAX_PARTY_NAME_BYTES), limit_raised(64, 4)]
    """The party's name, which must not resemble another party's."""
    lei: Annotated[str, fields.Lei("lei")]
    """The party's legal entity identifier (ISO 17442). Required unless its only role is investor."""
    country: Country
    """The party's ISO 3166-1 country code, such as DE."""
    roles: Annotated[tuple[_Role, ...], within(1, 10), ASCENDING]
    """All of the party's roles."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class RegisterAccount(Operation):
    """Registers the owner and custodian of an account. Signed by the account, its owner and its custodian.

    ``upper`` is the custodian's own account at the next tier of custody. It is absent at the top, where the custodian
    is a depository or bank.
    """

    code: ClassVar[int] = 33
    rules_version: ClassVar[int] = 1
    article = ArticleTerms(
        17, "depositories, brokers and banks keep accounts", roles=(Role.DEPOSITORY, Role.BROKER, Role.BANK)
    )
    command = Command("account register", "Record an account's owner and custodian.", after="open")
    work = Work(15_000, per_byte=3)  # It reads rows that its bytes do not show.

    account: Account
    """The account to register."""
    owner: Account
    """The party that owns the account."""
    custodian: Account
    """The depository, broker or bank that keeps the account."""
    tier: Tier
    """The account's level in the custody chain."""
    kind: AccountKind
    """Whether the account holds the owner's own units, those of many customers, or those of one customer."""
    upper: Annotated[Account, OPTIONAL] = b""
    """The custodian's account at the next tier. Required unless the custodian is a depository or a bank."""


@dataclass(frozen=True, slots=True)
class Allocate(Operation):
    """Moves shares in an omnibus account from one beneficiary to another. Signed by the account's owner.

    An absent beneficiary means the house: the units that the account holds for no customer.
    """

    code: ClassVar[int] = 34
    rules_version: ClassVar[int] = 1
    article = ArticleTerms(
        18, "depositories, brokers and banks allocate to customers", roles=(Role.DEPOSITORY, Role.BROKER, Role.BANK)
    )
    command = Command("account allocate", "Reallocate units within an omnibus account.", after="look-through")
    work = Work(1_500)

    account: Account
    """The omnibus account."""
    source: Annotated[Account, OPTIONAL]
    """The beneficiary whose share decreases. Omit it for the units that are allocated to no customer."""
    target: Annotated[Account, OPTIONAL]
    """The beneficiary whose share increases. Omit it for the units that are allocated to no customer."""
    asset: AssetName
    amount: Amount

    def one_way_deliverer(self) -> bytes | None:
        return None if self.source else self.account


@dataclass(frozen=True, slots=True)
class OpenSubAccount(Operation):
    """Opens a customer's sub-account of an omnibus account. Signed by the account's owner.

    Legs and trading orders name the customer by this account. Its identifier does not reveal the customer.
    """

    code: ClassVar[int] = 149
    rules_version: ClassVar[int] = 7
    article = Allocate.article
    command = Command("account open-sub", "Open a sub-account, to trade for an omnibus customer.", after="allocate")
    work = Work(30_000)

    account: Account
    """The omnibus account."""
    salt: Salt
    customer: Account
    """The party that owns the sub-account's units."""

    @property
    def id(self) -> bytes:
        """The sub-account."""
        return object_id(self.code, self.account, self.salt)


@dataclass(frozen=True, slots=True)
class SetPermission(Operation):
    """Allows or denies operations within a scope. Allowing them to some denies them to all others. Signed by ``by``.

    The scope is the ``operations`` (codes) on assets of ``register`` whose CFI begins with ``instrument_class``. The
    permission applies to ``role`` and ``party``, where given, from ``from_ms`` to ``until_ms``. It allows amounts up to
    ``most_amount``, or denies amounts above it (`any`: every amount).
    """

    code: ClassVar[int] = 35
    rules_version: ClassVar[int] = 1
    article = _PERMISSIONS_ARTICLE
    command = Command("party permissions set", "Allow or deny operations.")
    work = Work(50_000, per_byte=3)
    runs_in_stop = True
    amends = Amends(key=("name",), own=("by",), lists=("operations",))

    by: Account
    """An operator, or the depository of ``register``."""
    name: Annotated[str, within(1, 32)]
    """The permission's name. Using it again amends the permission."""
    effect: Effect
    """Whether the operations are allowed or denied."""
    role: RoleNumber
    """The role to which the permission applies."""
    party: Annotated[Account, OPTIONAL]
    """The only party to which the permission applies. Empty for all parties with the role."""
    operations: Annotated[tuple[OperationCode, ...], within(1, 64), ASCENDING]
    """The operations that the permission covers."""
    instrument_class: Annotated[str, within(0, 6)] = ""
    """Covers only assets whose CFI code has this prefix, such as ``D`` for debt."""
    register: Annotated[RegisterCode, OPTIONAL] = b""
    """Covers only assets of this register."""
    most_amount: Annotated[Amount, in_smallest_units(zero="any")] = 0
    """The largest amount allowed, or the amount above which operations are denied."""
    from_ms: TimeMs = 0
    """The start of the permission's validity. 0 starts it at once."""
    until_ms: Annotated[TimeMs, zero_is("never")] = 0
    """The end of the permission's validity."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class DropPermission(Operation):
    """Removes a permission. Signed by ``by``: the party that set it, or an operator."""

    code: ClassVar[int] = 36
    rules_version: ClassVar[int] = 1
    article = _PERMISSIONS_ARTICLE
    command = Command("party permissions drop", "Remove a permission.")
    work = Work(50_000, per_byte=3)
    runs_in_stop = True

    by: Account
    """The party that set the permission, or an operator."""
    name: Annotated[str, within(1, 32)]
    """The permission's name."""


@dataclass(frozen=True, slots=True)
class TrustIssuer(Operation):
    """Grants or withdraws trust in an issuer's claims on a topic. Signed by ``by``."""

    code: ClassVar[int] = 42
    rules_version: ClassVar[int] = 1
    article = ArticleTerms(
        21,
        "supervisors, operators and depositories say whom to trust",
        roles=(Role.REGULATOR, Role.OPERATOR, Role.DEPOSITORY),
        fixed=True,
    )
    command = Command("party claim trust", "Trust or distrust an issuer of claims.", after="revoke")
    work = Work(800)
    runs_in_stop = True

    by: Account
    """A regulator, an operator or a depository."""
    topic: Topic
    """The topic of the claims, such as ``kyc``."""
    issuer: Account
    """The party that issues the claims."""
    on: bool
    """Whether the issuer is trusted."""


@dataclass(frozen=True, slots=True)
class IssueClaim(Operation):
    """Issues or renews a claim about a party. Signed by ``issuer``."""

    code: ClassVar[int] = 43
    rules_version: ClassVar[int] = 1
    article = _CLAIMS_ARTICLE
    command = Command("party claim issue", "Issue or renew a claim about a party.", after="")
    work = Work(800)
    runs_in_stop = True
    amends = Amends(key=("issuer", "subject", "topic"))

    issuer: Account
    """A party that is trusted on the topic."""
    subject: Account
    """The party or account that the claim is about."""
    topic: Topic
    """The claim's topic, such as ``kyc``."""
    value: Annotated[str, within(0, 64)] = ""
    """The claim's content; for the topic ``country``, a country code."""
    until_ms: Annotated[TimeMs, zero_is("never")] = 0
    """The claim's expiry."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class RevokeClaim(Operation):
    """Revokes a claim. Signed by ``issuer``, who issued it."""

    code: ClassVar[int] = 44
    rules_version: ClassVar[int] = 1
    article = _CLAIMS_ARTICLE
    command = Command("party claim revoke", "Revoke a claim.")
    work = Work(800)
    runs_in_stop = True
    winds_down = True

    issuer: Account
    """The party that issued the claim."""
    subject: Account
    """The party or account that the claim is about."""
    topic: Topic
    """The claim's topic."""


PARTY_OPERATIONS: Final = (
    RegisterParty,
    RegisterAccount,
    Allocate,
    SetPermission,
    DropPermission,
    TrustIssuer,
    IssueClaim,
    RevokeClaim,
    OpenSubAccount,
)
"""The operations on parties, with codes 32 to 36, 42 to 44 and 149. Codes 37 to 41 are operations on instruments."""
