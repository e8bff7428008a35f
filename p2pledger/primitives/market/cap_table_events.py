"""The events in a company's journal, from which its cap table at any date follows.

An event is one of ten operations, with its defaults filled in, or one of the four records here. The records are encoded
like operations, but no transaction holds them, so their codes are their own.
"""

from __future__ import annotations

from enum import IntEnum
from hashlib import sha256
from typing import Annotated, ClassVar, Final, get_args

from p2pledger.primitives.codec import U64_MAX, Fields, decode, encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.cap_table import (
    AddRecord,
    CancelOptions,
    EndRecord,
    ExerciseOptions,
    GrantOptions,
    Label,
    PastEntry,
    RecordLeaver,
    RecordVesting,
    SetOptionPool,
    SetShareClass,
    VestRecord,
)
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName
from p2pledger.primitives.schema.schemas import Operation, operation_name, within

MAX_CERTIFICATES: Final = 64
"""The maximum number of live certificates for one holding; further shares are consolidated. It bounds the work of a
movement.
"""
MAX_PAST_CERTIFICATES: Final = 512
"""The maximum number of live certificates for one holding while a company's history is imported."""

_RatioTerm = Annotated[int, within(1, U64_MAX)]


class Occasion(IntEnum):
    """Why certificates end or are issued."""

    ISSUE = 0
    EXERCISE = 1
    TRANSFER = 2
    REISSUE = 3
    SPLIT = 4
    CONVERSION = 5
    REPURCHASE = 6
    CANCELLATION = 7
    RETRACTION = 8


@dataclass(frozen=True, slots=True)
class Company(Operation):
    """A journal event with the company's name, country and date of formation, from an imported history."""

    code: ClassVar[int] = 1
    name: Annotated[str, within(1, 200)]
    country: Annotated[str, within(2, 2)]
    formed: Annotated[str, within(10, 10)]
    """The company's date of formation in ISO 8601. It is a text because it may be before 1970."""
    has_uncounted_rights: bool = False
    """Whether the company has issued rights to shares that the ledger does not track, such as warrants."""


@dataclass(frozen=True, slots=True)
class NewCertificate:
    """A share certificate that a journal event issues.

    ``balance_of`` is the label of the ended certificate whose remaining shares it holds, if any. ``price`` is the price
    per share, such as ``0.01 USD``.
    """

    label: Label
    asset: AssetName
    holder: Account
    quantity: Amount
    balance_of: Annotated[str, within(0, 48)] = ""
    price: Annotated[str, within(0, 48)] = ""


@dataclass(frozen=True, slots=True)
class Certificates(Operation):
    """A journal event that ends certificates and issues their successors. ``price`` is per share, for a repurchase."""

    code: ClassVar[int] = 2
    occasion: Occasion
    ended: Annotated[tuple[Label, ...], within(0, MAX_CERTIFICATES)]
    issued: Annotated[tuple[NewCertificate, ...], within(0, 2 * MAX_CERTIFICATES)]
    note: Annotated[str, within(0, 100)] = ""
    price: Annotated[str, within(0, 48)] = ""


@dataclass(frozen=True, slots=True)
class Split(Operation):
    """A journal event that splits a class into ``numerator`` new shares for ``denominator`` old ones. It scales the
    option pools. Certificates and grants are adjusted by separate events.
    """

    code: ClassVar[int] = 3
    asset: AssetName
    numerator: _RatioTerm
    denominator: _RatioTerm


@dataclass(frozen=True, slots=True)
class GrantSplit(Operation):
    """A journal event that adjusts a grant for a split. Quantities round down, and the exercise price rounds up."""

    code: ClassVar[int] = 4
    asset: AssetName
    grant: Label
    numerator: _RatioTerm
    denominator: _RatioTerm


Event = (
    Company
    | Certificates
    | Split
    | GrantSplit
    | SetShareClass
    | SetOptionPool
    | GrantOptions
    | RecordVesting
    | ExerciseOptions
    | CancelOptions
    | RecordLeaver
    | AddRecord
    | VestRecord
    | EndRecord
)
_EVENTS_BY_CODE: Final[dict[object, type[Event]]] = {kind.code: kind for kind in get_args(Event)}


def encode_event(event: Event) -> bytes:
    return encode(event.values())


def decode_event(data: bytes) -> Event:
    """Decode a journal event. Raises PeerFault ``malformed`` if the bytes are invalid."""
    values = decode(data, limit_bytes=len(data), what="event")
    if type(values) is not tuple or not values or type(values[0]) is not int or values[0] not in _EVENTS_BY_CODE:
        raise PeerFault("a cap table event must be an array that starts with a known code", code="malformed")
    kind = _EVENTS_BY_CODE[values[0]]
    values = kind.complete(values)
    return kind.read(Fields(values, what=operation_name(kind), count=1 + len(kind.form), version=kind.code))


def extend_history_hash(digest: bytes, entry: PastEntry) -> bytes:
    """Return the running hash of an imported history after one more entry.

    A resumed import uses it to recognise the entries that it has already sent.
    """
    return sha256(encode((digest, entry.day, entry.event))).digest()
