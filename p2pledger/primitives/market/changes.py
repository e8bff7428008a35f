"""The changes that a proposal can make (docs/operating/governance.md).

A change is the canonical array `[code, field, ...]`. None refers to a block, so no vote can undo a final result. None
moves a holding, except that ``ForceVotes`` decides open trades with a ledger whose link is closed.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.cross_ledger import TradeVote
from p2pledger.primitives.market.governance import MAX_CHANGE_BYTES, Propose
from p2pledger.primitives.market.parties import Effect, RoleNumber
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import (
    Account,
    Amount,
    AssetName,
    Digest,
    OperationCode,
    PublicKey,
    Reference,
    RegisterCode,
    TimeMs,
)
from p2pledger.primitives.schema.properties import Amends
from p2pledger.primitives.schema.schemas import (
    ASCENDING,
    OPTIONAL,
    SchemaRecord,
    in_smallest_units,
    min_rules_version_of,
    reader_of,
    schema_history_of,
    schema_of,
    values_of,
    within,
    zero_is,
)

_DAY_S: Final = 86_400


class Question(IntEnum):
    """The categories of governance decision. Each has its own voting rule."""

    MEMBERS = 0
    VALIDATORS = 1
    PARAMETERS = 2
    PERMISSIONS = 3
    RULES = 4
    GOVERNANCE = 5


CONSTITUTIONAL_CATEGORIES: Final = frozenset({Question.VALIDATORS, Question.RULES, Question.GOVERNANCE})
"""The categories of decision that can take over or stop the network. They need a majority, and no operator may decree
them.
"""


class Method(IntEnum):
    """How votes are counted."""

    THRESHOLD = 0
    SEAT = 1
    STAKE = 2
    RANKED = 3


class Default(IntEnum):
    """The outcome if the deadline passes without a decision."""

    REJECT = 0
    ACCEPT = 1


_Name = Annotated[str, within(1, 64)]
_Role = Annotated[RoleNumber, fields.Choice("role", RoleNumber)]
_Roles = Annotated[tuple[_Role, ...], within(1, 10), ASCENDING]
_Percent = Annotated[int, within(0, 99)]


class Change:
    """Base class of the changes that a proposal can make. ``asks`` lists the categories of decision whose voting rules
    apply to every change of the class.

    A change gains fields in the same way as an operation. A class that is newer than the operation ``propose`` states
    its ``rules_version``.
    """

    __slots__ = ()
    code: ClassVar[int]
    asks: ClassVar[tuple[Question, ...]]
    rules_version: ClassVar[int] = Propose.rules_version
    amends: ClassVar[Amends | None] = None

    def encode(self) -> bytes:
        return encode(
            schema_history_of(type(self)).strip_defaults((self.code, *values_of(schema_of(type(self)), self)))
        )

    @classmethod
    def exists_in(cls, rules_version: int) -> bool:
        """Return whether this rules version has the change, at least with its first schema."""
        return cls.rules_version <= rules_version

    def min_rules_version(self) -> int:
        """Return the first rules version that knows this change."""
        return max(self.rules_version, min_rules_version_of(self))


@dataclass(frozen=True, slots=True)
class SetParameter(Change):
    code = 1
    asks = (Question.PARAMETERS,)
    name: _Name
    value: int


@dataclass(frozen=True, slots=True)
class AdmitMember(Change):
    code = 2
    asks = (Question.MEMBERS,)
    name: _Name
    key: PublicKey
    roles: _Roles


@dataclass(frozen=True, slots=True)
class SetRoles(Change):
    code = 3
    asks = (Question.MEMBERS,)
    amends = Amends(key=("member",), lists=("roles",))
    member: Account
    roles: _Roles
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class ExpelMember(Change):
    code = 4
    asks = (Question.MEMBERS, Question.VALIDATORS)
    member: Account


@dataclass(frozen=True, slots=True)
class ReinstateMember(Change):
    code = 5
    asks = (Question.MEMBERS, Question.VALIDATORS)
    member: Account


@dataclass(frozen=True, slots=True)
class AdmitReader(Change):
    code = 6
    asks = (Question.MEMBERS,)
    name: _Name
    key: PublicKey


@dataclass(frozen=True, slots=True)
class DropReader(Change):
    code = 7
    asks = (Question.MEMBERS,)
    name: _Name


@dataclass(frozen=True, slots=True)
class SeatValidator(Change):
    code = 8
    asks = (Question.VALIDATORS,)
    amends = Amends(key=("name",))
    name: _Name
    key: PublicKey
    weight: Annotated[int, within(1, 2**32 - 1)] = 1
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class UnseatValidator(Change):
    code = 9
    asks = (Question.VALIDATORS,)
    name: _Name


@dataclass(frozen=True, slots=True)
class SetPermission(Change):
    """Sets a permission. It has the fields of the operation ``set_permission``, without the signer."""

    code = 10
    asks = (Question.PERMISSIONS,)
    amends = Amends(key=("name",), lists=("operations",))
    name: Annotated[str, within(1, 32)]
    effect: Effect
    role: RoleNumber
    party: Annotated[Account, OPTIONAL]
    operations: Annotated[tuple[OperationCode, ...], within(1, 64), ASCENDING]
    instrument_class: Annotated[str, within(0, 6)] = ""
    register: Annotated[RegisterCode, OPTIONAL] = b""
    most_amount: Annotated[Amount, in_smallest_units(zero="any")] = 0
    from_ms: TimeMs = 0
    until_ms: Annotated[TimeMs, zero_is("never")] = 0
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class DropPermission(Change):
    code = 11
    asks = (Question.PERMISSIONS,)
    name: Annotated[str, within(1, 32)]


@dataclass(frozen=True, slots=True)
class SetArticle(Change):
    code = 12
    asks = (Question.PERMISSIONS,)
    amends = Amends(key=("name",), lists=("roles",))
    name: _Name
    roles: _Roles
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class SetBylaw(Change):
    code = 13
    asks = (Question.GOVERNANCE,)
    amends = Amends(key=("name",))
    name: _Name
    text: Annotated[str, within(0, 4_000)] = ""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class ActivateRules(Change):
    """Activates a rules version from ``epoch``, or from the earliest epoch that is still possible if that is later."""

    code = 14
    asks = (Question.RULES,)
    version: Annotated[int, within(1, 2**32 - 1)]
    epoch: Annotated[int, within(0, 2**32 - 1)] = 0


@dataclass(frozen=True, slots=True)
class SetVotingRule(Change):
    """Sets the voting rule for a category of decision.

    More than ``threshold`` per cent must be in favour, and more than ``quorum`` per cent must vote.
    """

    code = 15
    asks = (Question.GOVERNANCE,)
    amends = Amends(key=("question",))
    question: Question
    method: Method
    threshold: _Percent = 66
    quorum: _Percent = 50
    deadline_s: Annotated[int, within(60, 90 * _DAY_S)] = 7 * _DAY_S
    time_lock_s: Annotated[int, within(0, 90 * _DAY_S)] = 0
    default: Default = Default.REJECT
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class DesignateOperator(Change):
    code = 16
    asks = (Question.GOVERNANCE,)
    member: Account
    powers: Annotated[tuple[Question, ...], within(1, 6), ASCENDING]
    until_ms: TimeMs


@dataclass(frozen=True, slots=True)
class RemoveOperator(Change):
    code = 17
    asks = (Question.GOVERNANCE,)


@dataclass(frozen=True, slots=True)
class CancelProposal(Change):
    code = 18
    asks = (Question.GOVERNANCE,)
    number: int


@dataclass(frozen=True, slots=True)
class OpenRegister(Change):
    code = 19
    asks = (Question.MEMBERS, Question.GOVERNANCE)
    rules_version = 5
    register: RegisterCode
    keeper: Account
    title: Annotated[str, within(0, 200)] = ""


@dataclass(frozen=True, slots=True)
class NameSuccessor(Change):
    """Names a successor that takes over an expelled member's functions, but neither its holdings nor its debts."""

    code = 20
    asks = (Question.MEMBERS, Question.GOVERNANCE)
    rules_version = 5
    member: Account
    successor: Account


@dataclass(frozen=True, slots=True)
class IssueNativeMoney(Change):
    """Creates native money, in which fees are paid. Under pos and dpos, the voting rule for validators applies too."""

    code = 21
    asks = (Question.GOVERNANCE,)
    rules_version = 5
    account: Account
    amount: Annotated[int, within(1, 2**62)]


@dataclass(frozen=True, slots=True)
class AssetCap(SchemaRecord):
    """The most units of an asset that may be earmarked for trades with one ledger."""

    asset: AssetName
    amount: Amount


@dataclass(frozen=True, slots=True)
class LinkLedger(Change):
    """Admits another ledger by its founding genesis hash, or renews its link. The trust period starts again.

    ``validators`` are the other ledger's validators in ``epoch``. Set ``next_epoch_too`` if a restart has fixed them
    for the following epoch as well. If they are omitted, a link that is neither frozen nor closed keeps the validators
    that it knows. ``restarts`` is the number of the ledger's restarts. With ``caps``, no other assets may be earmarked.
    """

    code = 22
    asks = (Question.MEMBERS, Question.GOVERNANCE)
    rules_version = 5
    amends = Amends(key=("ledger",), own=("validators", "epoch", "next_epoch_too"), lists=("caps",))
    name: Annotated[str, within(1, 32)]
    ledger: Digest
    epoch_blocks: Annotated[int, within(1, 2**62)]
    validators: Annotated[tuple[Validator, ...], within(0, 100)] = ()
    epoch: Annotated[int, within(0, 2**48)] = 0
    trust_period_s: Annotated[int, within(60, 366 * _DAY_S)] = 14 * _DAY_S
    max_open: Annotated[int, within(0, 100_000)] = 10_000
    max_per_party: Annotated[int, within(1, 100_000)] = 1_000
    caps: Annotated[tuple[AssetCap, ...], within(0, 32), ASCENDING] = ()
    restarts: Annotated[int, within(0, 256)] = 0
    next_epoch_too: bool = False
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class UnlinkLedger(Change):
    """Closes the link to another ledger. Open trades with that ledger then wait for ``ForceVotes``."""

    code = 23
    asks = (Question.MEMBERS, Question.GOVERNANCE)
    rules_version = 5
    ledger: Digest


@dataclass(frozen=True, slots=True)
class ForceVotes(Change):
    """Decides open trades in place of a ledger whose link is closed.

    If ``vote`` differs from that ledger's real vote, a trade can settle on one ledger and not on the other.
    """

    code = 24
    asks = (Question.MEMBERS, Question.GOVERNANCE)
    rules_version = 5
    ledger: Digest
    vote: TradeVote
    trades: Annotated[tuple[Reference, ...], within(1, 100), ASCENDING]


@dataclass(frozen=True, slots=True)
class UpgradeApplication(Change):
    """Switches the network's application to the class ``name`` in the code with the SHA-256 ``digest``.

    A node that has not installed that code waits for it when the upgrade takes effect.
    """

    code = 25
    asks = (Question.RULES,)
    rules_version = 9
    name: _Name
    digest: Digest


@dataclass(frozen=True, slots=True)
class SetPython(Change):
    """Names the minor versions of Python, such as ``3.15``, in which validators may run the network's application.

    One of them must be in force already. While there are two, the nodes move from one to the other.
    """

    code = 26
    asks = (Question.RULES,)
    rules_version = 10
    versions: Annotated[tuple[Annotated[str, within(4, 4)], ...], within(1, 2)]


_CHANGE_TYPES: Final[tuple[type[Change], ...]] = (
    SetParameter,
    AdmitMember,
    SetRoles,
    ExpelMember,
    ReinstateMember,
    AdmitReader,
    DropReader,
    SeatValidator,
    UnseatValidator,
    SetPermission,
    DropPermission,
    SetArticle,
    SetBylaw,
    ActivateRules,
    SetVotingRule,
    DesignateOperator,
    RemoveOperator,
    CancelProposal,
    OpenRegister,
    NameSuccessor,
    IssueNativeMoney,
    LinkLedger,
    UnlinkLedger,
    ForceVotes,
    UpgradeApplication,
    SetPython,
)
CHANGES: Final[Mapping[int, type[Change]]] = {kind.code: kind for kind in _CHANGE_TYPES}
"""The kinds of change, by code."""


def change_name(kind: type[Change]) -> str:
    """Return the name of a change in proposal files, such as ``set_parameter``."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", kind.__name__).lower()


def setting_of(change: Change) -> str:
    """Return the name of the single value that a change overwrites without a guard, or "" if there is none."""
    match change:
        case SetParameter(name):
            return name
        case DesignateOperator() | RemoveOperator():
            return "the operator"
        case ActivateRules(version):
            return f"the epoch of rules version {version}"
    return ""


def decode_change(data: bytes) -> Change:
    """Decode a change. Raises PeerFault if the bytes are invalid."""
    values = decode(data, limit_bytes=MAX_CHANGE_BYTES, what="change")
    if type(values) is not tuple or not values or type(values[0]) is not int or values[0] not in CHANGES:
        raise PeerFault("a proposal's change must be an array that starts with a known code", code="malformed")
    kind = CHANGES[values[0]]
    values = schema_history_of(kind).fill_defaults(values, change_name(kind), skip=1)
    change: Change = reader_of(kind)(Fields(values[1:], what=change_name(kind), count=len(schema_of(kind))))
    return change
