"""FIX messages as applications see them, and the two ways to refuse one.

    order = Message("D", {Tag.ClOrdID: "A1", Tag.Price: Decimal("10.50"), Tag.NoPartyIDs: [{Tag.PartyID: "BANK"}]})
    order[Tag.ClOrdID], order.decimal(Tag.Price), order.group(Tag.NoPartyIDs)[0][Tag.PartyID]

Values are kept as their text on the wire (ISO 8859-1), so ``002000.00`` survives a round trip. Fields keep the order
in which they were given. Give the fields of a group entry in the specification's order: other engines check it.
"""

from __future__ import annotations

import re
from collections.abc import ItemsView, Mapping, Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import IntEnum
from functools import lru_cache
from typing import Any, Final

from p2pledger.primitives.errors import PeerFault
from p2pledger.services.fix.tags import Tag

ADMIN_TYPES: Final = frozenset("012345A")
"""The message types of the session protocol. All others are business messages."""

INTEGER: Final = re.compile(r"-?0{0,32}[0-9]{1,18}")
DECIMAL: Final = re.compile(r"-?(?:[0-9]{1,32}(?:\.[0-9]{0,32})?|\.[0-9]{1,32})")
TIME: Final = r"([01][0-9]|2[0-3]):([0-5][0-9]):([0-5][0-9]|60)(?:\.((?:[0-9]{3}){1,4}))?"
_TIMESTAMP: Final = re.compile(r"([0-9]{8})-" + TIME)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)

type Value = str | int | Decimal | bytes | date | Sequence[Fields | Mapping[int, Value]] | None
"""A value that can be assigned to a field.

``bool`` becomes Y or N, ``datetime`` a UTC timestamp, and a list a repeating group. None and "" omit the field.
"""


class Reason(IntEnum):
    """The values of SessionRejectReason (373)."""

    INVALID_TAG_NUMBER = 0
    REQUIRED_TAG_MISSING = 1
    TAG_NOT_DEFINED_FOR_THIS_MESSAGE_TYPE = 2
    UNDEFINED_TAG = 3
    TAG_SPECIFIED_WITHOUT_A_VALUE = 4
    VALUE_IS_INCORRECT = 5
    INCORRECT_DATA_FORMAT = 6
    DECRYPTION_PROBLEM = 7
    SIGNATURE_PROBLEM = 8
    COMPID_PROBLEM = 9
    SENDING_TIME_ACCURACY_PROBLEM = 10
    INVALID_MESSAGE_TYPE = 11
    XML_VALIDATION_ERROR = 12
    TAG_APPEARS_MORE_THAN_ONCE = 13
    TAG_OUT_OF_REQUIRED_ORDER = 14
    GROUP_FIELDS_OUT_OF_ORDER = 15
    INCORRECT_GROUP_COUNT = 16
    VALUE_INCLUDES_FIELD_DELIMITER = 17
    UNSUPPORTED_APPLICATION_VERSION = 18
    OTHER = 99


class BusinessReason(IntEnum):
    """The values of BusinessRejectReason (380)."""

    OTHER = 0
    UNKNOWN_ID = 1
    UNKNOWN_SECURITY = 2
    UNSUPPORTED_MESSAGE_TYPE = 3
    APPLICATION_NOT_AVAILABLE = 4
    CONDITIONALLY_REQUIRED_FIELD_MISSING = 5
    NOT_AUTHORIZED = 6


def _words(reason: IntEnum) -> str:
    return reason.name.replace("_", " ").capitalize()


class Reject(PeerFault):
    """A message breaks a rule of the session protocol or the dictionary. The session answers with a Reject (3)."""

    code = "fix_reject"

    def __init__(self, reason: Reason, tag: int | None = None, text: str = "") -> None:
        self.reason, self.tag = reason, tag
        self.text = text or _words(reason) + ("" if tag is None else f" ({tag:d})")
        super().__init__(self.text)


class BusinessReject(PeerFault):
    """The application refuses a valid message. The session answers with a BusinessMessageReject (j)."""

    code = "fix_business_reject"

    def __init__(self, reason: BusinessReason, text: str = "", reference: str = "") -> None:
        self.reason, self.text, self.reference = reason, text or _words(reason), reference
        super().__init__(self.text)

    def answer(self, refused: Message) -> Message:
        """Return the BusinessMessageReject for a received message."""
        body: dict[int, Value] = {
            Tag.RefSeqNum: refused.sequence_number,
            Tag.RefMsgType: refused.type,
            Tag.BusinessRejectRefID: self.reference,
            Tag.BusinessRejectReason: self.reason,
            Tag.Text: self.text.replace("\x01", " "),
        }
        return Message("j", body, refused.reply_header())


@lru_cache(maxsize=64)
def parse_date(text: str) -> date | None:
    """Return the date of ``YYYYMMDD``, or None if it is malformed."""
    try:
        is_digits = len(text) == 8 and text.isascii() and text.isdigit()
        return date(int(text[:4]), int(text[4:6]), int(text[6:])) if is_digits else None
    except ValueError:
        return None


@lru_cache(maxsize=16)
def parse_timestamp(text: str) -> int | None:
    """Return a UTCTimestamp in milliseconds since 1970, or None if it is malformed."""
    found = _TIMESTAMP.fullmatch(text)
    if found is None or (day := parse_date(found[1])) is None:
        return None
    seconds = (day.toordinal() - 719_163) * 86_400 + int(found[2]) * 3_600 + int(found[3]) * 60 + int(found[4])
    return seconds * 1_000 + int((found[5] or "0")[:3])


@lru_cache(maxsize=16)
def _format_second(seconds: int) -> str:
    moment = _EPOCH + timedelta(seconds=seconds)
    return f"{moment.year:04}{moment:%m%d-%H:%M:%S}"


@lru_cache(maxsize=16)
def format_timestamp(time_ms: int) -> str:
    """Return milliseconds since 1970 as a UTCTimestamp."""
    return f"{_format_second(time_ms // 1_000)}.{time_ms % 1_000:03}"


def _wire_value(value: Value) -> str | tuple[Fields, ...]:
    match value:
        case str():
            return value
        case None:
            return ""
        case bool():
            return "Y" if value else "N"
        case int():
            return f"{value:d}"
        case Decimal() if value.is_finite():
            return f"{value:f}"
        case bytes():
            return value.decode("latin-1")
        case datetime():
            return format_timestamp((value - _EPOCH) // timedelta(milliseconds=1))
        case date():
            return f"{value.year:04}{value:%m%d}"
        case list() | tuple():
            return tuple(entry if isinstance(entry, Fields) else Fields(entry) for entry in value)
    raise TypeError(f"{value!r} cannot be the value of a FIX field")


class Fields:
    """The fields of a header, a body or one entry of a repeating group.

    The typed readers raise ``Reject`` if the field is absent or malformed, so an application need not check first.
    """

    __slots__ = ("values",)

    def __init__(self, values: Mapping[int, Value] | Fields | None = None) -> None:
        self.values: dict[int, str | tuple[Fields, ...]] = {}
        if isinstance(values, Fields):
            self.values.update(values.values)
        elif values:
            self.update(values)

    def update(self, values: Mapping[int, Value]) -> None:
        """Set or remove these fields."""
        own = self.values
        for tag, value in values.items():
            if type(value) is str and value:
                own[+tag] = value
            else:
                self[tag] = value

    def __setitem__(self, tag: int, value: Value) -> None:
        if (converted := value if type(value) is str else _wire_value(value)) == "":
            self.values.pop(tag, None)
        else:
            self.values[int(tag)] = converted

    def __getitem__(self, tag: int) -> str:
        if (value := self.values.get(tag)) is None:
            raise Reject(Reason.REQUIRED_TAG_MISSING, tag)
        return value if isinstance(value, str) else str(len(value))

    def __contains__(self, tag: int) -> bool:
        return tag in self.values

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Fields) and self.values == other.values

    def __repr__(self) -> str:
        """Return the fields as on the wire, without passwords."""
        secret = (Tag.Password, Tag.NewPassword, Tag.RawData)
        return "|".join(
            f"{tag}={'***' if tag in secret else self.get(tag)}"
            + ("" if isinstance(value, str) else "".join(f"|{entry!r}" for entry in value))
            for tag, value in self.values.items()
        )

    def items(self) -> ItemsView[int, str | tuple[Fields, ...]]:
        return self.values.items()

    def get(self, tag: int, default: str = "") -> str:
        """Return a field's text, or ``default`` if it is absent. The text of a group is its count."""
        value = self.values.get(tag, default)
        return value if isinstance(value, str) else str(len(value))

    def group(self, tag: int) -> tuple[Fields, ...]:
        """Return the entries of the group that ``tag`` counts; none if it is absent."""
        value = self.values.get(tag, ())
        return () if isinstance(value, str) else value

    def flag(self, tag: int) -> bool:
        """Return whether the field is present and Y."""
        return self.values.get(tag) == "Y"

    def integer(self, tag: int) -> int:
        if not INTEGER.fullmatch(text := self[tag]):
            raise Reject(Reason.INCORRECT_DATA_FORMAT, tag)
        return int(text)

    def decimal(self, tag: int) -> Decimal:
        """Return a price, quantity or amount exactly. It has at most 32 digits on each side of the point."""
        if not DECIMAL.fullmatch(text := self[tag]):
            raise Reject(Reason.INCORRECT_DATA_FORMAT, tag)
        return Decimal(text)

    def timestamp_ms(self, tag: int) -> int:
        if (time_ms := parse_timestamp(self[tag])) is None:
            raise Reject(Reason.INCORRECT_DATA_FORMAT, tag)
        return time_ms

    def day(self, tag: int) -> date:
        if (day := parse_date(self[tag])) is None:
            raise Reject(Reason.INCORRECT_DATA_FORMAT, tag)
        return day

    def data(self, tag: int) -> bytes:
        return self[tag].encode("latin-1")


class Message(Fields):
    """A message: its MsgType, the fields of its body, and its ``header``.

    To send, give only optional header fields, such as PossResend or DeliverToCompID. The session adds the rest.
    """

    __slots__ = ("header", "type")

    def __init__(
        self,
        type: str,
        body: Mapping[int, Value] | Fields | None = None,
        header: Mapping[int, Value] | Fields | None = None,
    ) -> None:
        super().__init__(body)
        self.type, self.header = type, Fields(header)

    @staticmethod
    def of(type: str, body: dict[int, Any], header: dict[int, Any]) -> Message:
        """Build a message that uses these dictionaries of tags and texts as they are, without copying or converting."""
        message, fields = object.__new__(Message), object.__new__(Fields)
        message.type, message.values, message.header, fields.values = type, body, fields, header
        return message

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Message) and (self.type, self.values) == (other.type, other.values)

    def __repr__(self) -> str:
        return f"<Message {self.type} {self.header!r} / {super().__repr__()}>"

    @property
    def sequence_number(self) -> int:
        """MsgSeqNum of a received message."""
        return self.header.integer(Tag.MsgSeqNum)

    @property
    def is_routed(self) -> bool:
        """Whether the header names a third party or a part of a firm."""
        return not _ROUTING.isdisjoint(self.header.values)

    def reply_header(self) -> dict[int, Value]:
        """Return the header fields that route an answer back to the third party that sent this message."""
        return {back: self.header.get(tag) for pair in _ROUTES for tag, back in (pair, pair[::-1])}


_ROUTES: Final = (
    (Tag.OnBehalfOfCompID, Tag.DeliverToCompID),
    (Tag.OnBehalfOfSubID, Tag.DeliverToSubID),
    (Tag.OnBehalfOfLocationID, Tag.DeliverToLocationID),
    (Tag.SenderSubID, Tag.TargetSubID),
    (Tag.SenderLocationID, Tag.TargetLocationID),
)
ROUTING_TAGS: Final = tuple(tag for pair in _ROUTES for tag in pair)
_ROUTING: Final = frozenset(map(int, ROUTING_TAGS))
