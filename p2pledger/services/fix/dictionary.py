"""Definitions of messages, and the validation that turns a frame's fields into a ``Message``.

Only a dictionary tells where a repeating group ends, so parsing and validation are one pass. Of several faults, the
Reject names the first one of structure, else the first bad value, else the first missing field.

A *strict* dictionary, as read from a file, refuses every tag that it does not list. A *tolerant* one, as built in,
lists the fields that matter here and passes all others through unchecked. An unlisted tag may repeat, since it may
belong to an unlisted group; its first value is kept.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from p2pledger.services.fix.codec import split
from p2pledger.services.fix.message import (
    ADMIN_TYPES,
    DECIMAL,
    INTEGER,
    TIME,
    Fields,
    Message,
    Reason,
    Reject,
    parse_date,
    parse_timestamp,
)

FIX44: Final = "FIX.4.4"
FIXT11: Final = "FIXT.1.1"
"""The BeginString of FIX 5.0 SP2."""
FIX50SP2: Final = "FIX.5.0SP2"
"""The name of its application messages among the rulebook's definitions."""

_COUNT: Final = re.compile(r"0{0,32}[0-9]{1,18}").fullmatch
_ZONED_TIME: Final = r"([01][0-9]|2[0-3]):[0-5][0-9](:([0-5][0-9]|60)(\.[0-9]{3,12})?)?(Z|[+-][01][0-9](:[0-5][0-9])?)?"
_FORMATS: Final[Mapping[str, Callable[[str], object]]] = {
    "INT": INTEGER.fullmatch,
    **dict.fromkeys(("LENGTH", "NUMINGROUP", "SEQNUM", "TAGNUM"), _COUNT),
    **dict.fromkeys(("FLOAT", "QTY", "PRICE", "PRICEOFFSET", "AMT", "PERCENTAGE"), DECIMAL.fullmatch),
    **dict.fromkeys(("LOCALMKTDATE", "UTCDATEONLY", "UTCDATE"), parse_date),
    **dict.fromkeys(("UTCTIMEONLY", "LOCALMKTTIME"), re.compile(TIME).fullmatch),
    "CHAR": re.compile(r".", re.DOTALL).fullmatch,
    "BOOLEAN": re.compile(r"[YN]").fullmatch,
    "DAYOFMONTH": re.compile(r"0?[1-9]|[12][0-9]|3[01]").fullmatch,
    "MONTHYEAR": re.compile(r"[0-9]{4}(0[1-9]|1[0-2])(0[1-9]|[12][0-9]|3[01]|w[1-5])?").fullmatch,
    "MULTIPLECHARVALUE": re.compile(r"[^ ]( [^ ])*").fullmatch,
    "UTCTIMESTAMP": parse_timestamp,
    "TZTIMEONLY": re.compile(_ZONED_TIME).fullmatch,
    "TZTIMESTAMP": re.compile(r"[0-9]{8}-" + _ZONED_TIME).fullmatch,
}


class Field(NamedTuple):
    """A FIX field's type and allowed values.

    ``format`` parses a text, and returns None if it is malformed. If ``values`` is empty, any value is allowed.
    """

    type: str
    format: Callable[[str], object] | None
    values: frozenset[str]


def define_field(type: str, values: frozenset[str] = frozenset()) -> Field:
    """Return a field of a FIX data type, spelled in capitals. An unknown type is a string."""
    return Field(type, _FORMATS.get(type), values)


class Layout(NamedTuple):
    """The tags of a header, a body or a group entry. A group's count maps to the layout of its entries.

    An entry begins with the first of its ``members``.
    """

    members: Mapping[int, Layout | None]
    required: tuple[int, ...]


_UNLISTED: Final = Layout({}, ())


class Dictionary(NamedTuple):
    """The messages of one FIX version. Session messages may use only ``session_fields``."""

    begin_string: str
    header: Layout
    trailer: Layout
    messages: Mapping[str, Layout]
    fields: Mapping[int, Field]
    session_fields: Mapping[int, Field]
    data_fields: Mapping[int, int]
    is_tolerant: bool = False

    def __repr__(self) -> str:
        return f"<Dictionary {self.begin_string}: {len(self.messages)} messages>"

    def read(self, raw: bytes) -> tuple[Message, Reject | None]:
        """Return the message of a frame from ``Framer``, and its fault if it is not valid.

        An invalid message still has every header field that could be found, for the Reject and its routing.
        """
        pairs, fault = split(raw, self.data_fields)
        message = Message(pairs[2][1])
        if fault is None:
            try:
                fault = _Reader(self, pairs, message).read()
            except Reject as error:
                fault = error
        if fault is not None:
            message.header.values = {tag: value for tag, value in reversed(pairs) if tag in self.header.members}
        return message, fault

    def parse(self, raw: bytes) -> Message:
        """Return the message of a frame, or raise ``Reject``."""
        message, fault = self.read(raw)
        if fault is not None:
            raise fault
        return message


class _Reader:
    """One pass over the fields of one message. The last of them is always CheckSum."""

    def __init__(self, dictionary: Dictionary, pairs: list[tuple[int, str]], message: Message) -> None:
        self._dictionary, self._pairs, self._message = dictionary, pairs, message
        self._fields = dictionary.session_fields if message.type in ADMIN_TYPES else dictionary.fields
        self._at = 0
        self._bad_value: Reject | None = None
        self._missing: list[int] = []

    def read(self) -> Reject | None:
        dictionary, pairs, message = self._dictionary, self._pairs, self._message
        body = dictionary.messages.get(message.type)
        if body is None:
            if not dictionary.is_tolerant or not re.fullmatch(r"[0-9A-Za-z]|[A-E][A-Z]|U[!-~]{1,7}", message.type):
                raise Reject(Reason.INVALID_MESSAGE_TYPE)
            body = _UNLISTED
        header, trailer = dictionary.header, dictionary.trailer
        sections = ((header, message.header), (body, message), (trailer, Fields()))
        reached = 0
        while self._at < len(pairs):
            tag = pairs[self._at][0]
            section = 0 if tag in header.members else 2 if tag in trailer.members else 1
            layout, fields = sections[section]
            if tag not in layout.members:
                self._take_unlisted(fields)
                # A tolerant dictionary cannot tell a counterparty's own header field from a body field.
                continue
            if section < reached:
                raise Reject(Reason.TAG_OUT_OF_REQUIRED_ORDER, tag)
            reached = section
            self._take(layout, fields, (header, body, trailer))
        in_groups = len(self._missing)
        for layout, fields in sections:
            self._require(layout, fields)
        missing = self._missing[in_groups:] or self._missing
        return self._bad_value or (Reject(Reason.REQUIRED_TAG_MISSING, missing[0]) if missing else None)

    def _take(self, layout: Layout, fields: Fields, enclosing: tuple[Layout, ...]) -> None:
        """Read one listed field, or one whole group."""
        tag, value = self._pairs[self._at]
        self._at += 1
        if tag in fields.values:
            raise Reject(Reason.TAG_APPEARS_MORE_THAN_ONCE, tag)
        fields.values[tag] = value
        kind, format, values = self._fields[tag]
        reason = None
        if not value:
            reason = Reason.TAG_SPECIFIED_WITHOUT_A_VALUE
        elif format is not None and format(value) is None:
            reason = Reason.INCORRECT_DATA_FORMAT
        elif values and value not in values:
            is_list = kind.startswith("MULTIPLE") and values.issuperset(value.split(" "))
            if not is_list and not (kind in ("INT", "NUMINGROUP") and str(int(value)) in values):
                reason = Reason.VALUE_IS_INCORRECT
        if reason is not None and self._bad_value is None:
            self._bad_value = Reject(reason, tag)
        if (group := layout.members[tag]) is not None:
            if not _COUNT(value):
                raise Reject(reason or Reason.INCORRECT_DATA_FORMAT, tag)
            fields.values[tag] = entries = self._take_group(group, enclosing)
            if len(entries) != int(value):
                raise Reject(Reason.INCORRECT_GROUP_COUNT, tag)

    def _take_group(self, group: Layout, enclosing: tuple[Layout, ...]) -> tuple[Fields, ...]:
        pairs, members, first = self._pairs, group.members, next(iter(group.members))
        inner = (*enclosing, group)
        entries: list[Fields] = []
        while True:
            tag = pairs[self._at][0]
            if tag == first:
                entries.append(Fields())
            elif tag not in members:
                # Unlisted tags are part of the entry if the group goes on after them.
                end = self._at
                while self._dictionary.is_tolerant and not any(pairs[end][0] in each.members for each in inner):
                    end += 1
                if not entries or pairs[end][0] not in members:
                    break
                while self._at < end:
                    self._take_unlisted(entries[-1])
                continue
            elif not entries or tag in entries[-1].values:
                if any(tag in each.members for each in enclosing):
                    break
                raise Reject(Reason.GROUP_FIELDS_OUT_OF_ORDER, tag)
            self._take(group, entries[-1], inner)
        for entry in entries:
            self._require(group, entry)
        return tuple(entries)

    def _take_unlisted(self, fields: Fields) -> None:
        tag, value = self._pairs[self._at]
        self._at += 1
        if not self._dictionary.is_tolerant and tag in self._fields:
            raise Reject(Reason.TAG_NOT_DEFINED_FOR_THIS_MESSAGE_TYPE, tag)
        if not self._dictionary.is_tolerant or tag <= 0:
            raise Reject(Reason.INVALID_TAG_NUMBER, tag)
        if not value:
            self._bad_value = self._bad_value or Reject(Reason.TAG_SPECIFIED_WITHOUT_A_VALUE, tag)
        fields.values.setdefault(tag, value)

    def _require(self, layout: Layout, fields: Fields) -> None:
        for tag in layout.required:
            if tag not in fields.values:
                self._missing.append(tag)
                return
