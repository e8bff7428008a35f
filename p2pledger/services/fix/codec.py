"""The tag=value encoding: frames out of a byte stream, fields out of a frame, and messages into bytes.

A frame is ``8=BeginString|9=BodyLength|35=MsgType|...|10=CheckSum|``. The session protocol calls anything else
*garbled*: it is skipped, and the gap in sequence numbers brings it back. A frame with a right length and checksum
arrived as it was sent, so a fault inside it gets a Reject instead; asking for it again would never end.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from operator import add
from typing import Final, NamedTuple
from zlib import adler32

from p2pledger.primitives.errors import InvalidInput
from p2pledger.services.fix.message import Fields, Message, Reason, Reject

MAX_MESSAGE_BYTES: Final = 262_144
"""The default limit of BodyLength."""

DATA_FIELDS: Final[Mapping[int, int]] = {
    89: 93,
    **{
        length + 1: length
        for length in (90, 95, 212, *range(348, 366, 2), 445, 618, 621, 1184, 1277, 1280, 1282, 1397, 1401, 1403, 1468)
    },
    **{length + 1: length for length in (1578, 1733, 2351, 2715)},
}
"""Maps each standard data field, which may hold any byte, to the length field that precedes it."""

_START: Final = b"8=FIX"
_HEAD: Final = re.compile(rb"8=FIX[^\x01]{1,8}\x019=([0-9]{1,20})\x01(?=35=)")
_MAX_HEAD_BYTES: Final = 40
_TRAILER: Final = re.compile(rb"\x0110=([0-9]{3})\x01")
_TRAILER_BYTES: Final = 7
_SEQUENCE_NUMBER: Final = re.compile(rb"\x0135=([^\x01]{1,8})\x01(?:[^\x01]*\x01)*?34=([0-9]{1,18})\x01")
_MAX_HEADER_BYTES: Final = 512
_TAG: Final = re.compile(r"-?[1-9][0-9]{0,8}|0")
_COMMON_TAGS: Final = {str(tag): tag for tag in range(1, 1_500)}
_PREFIXES: Final = {tag: f"{name}=" for name, tag in _COMMON_TAGS.items()}


class Garbled(NamedTuple):
    """A notice that bytes were skipped because they were not a valid frame."""

    why: str


class Oversized(NamedTuple):
    """A notice that a frame's declared length exceeds the limit.

    If the header does not show them, the message type is empty and the sequence number is 0.
    """

    body_bytes: int
    type: str
    sequence_number: int


def _checksum(data: bytes) -> int:
    # The low half of Adler-32 is the sum of the bytes modulo 65,521, which 256 bytes cannot reach.
    if len(data) <= 512:
        return (adler32(data[:256], 0) + adler32(data[256:], 0)) & 0xFF
    return sum(adler32(data[at : at + 256], 0) for at in range(0, len(data), 256)) & 0xFF


class Framer:
    """Cuts a byte stream into frames. It holds at most one frame of ``max_bytes``, besides the bytes last fed."""

    def __init__(self, max_bytes: int = MAX_MESSAGE_BYTES) -> None:
        self.max_bytes = max_bytes
        self._buffer = bytearray()
        self._is_skipping = False

    def feed(self, data: bytes | bytearray) -> None:
        self._buffer += data

    def next(self) -> bytes | Garbled | Oversized | None:
        """Return the next frame or fault, or None if more bytes are needed."""
        buffer = self._buffer
        if self._is_skipping:
            start = buffer.find(_START)
            del buffer[: start if start >= 0 else 1 - len(_START)]
            if start < 0:
                return None
            self._is_skipping = False
        head = _HEAD.match(buffer)
        if head is None:
            may_grow = len(buffer) < _MAX_HEAD_BYTES and _START.startswith(buffer[: len(_START)])
            if may_grow and buffer.count(1) < 3:
                return None
            return self._skip(1, Garbled("the message does not begin with tags 8, 9 and 35"))
        body_bytes = int(head[1])
        if body_bytes > self.max_bytes:
            found = _SEQUENCE_NUMBER.search(bytes(buffer[:_MAX_HEADER_BYTES]))
            if found:
                return self._skip(1, Oversized(body_bytes, found[1].decode("latin-1"), int(found[2])))
            return self._skip(1, Oversized(body_bytes, "", 0)) if len(buffer) >= _MAX_HEADER_BYTES else None
        end = head.end() + body_bytes
        if len(buffer) < end + _TRAILER_BYTES:
            return None
        trailer = _TRAILER.match(buffer, end - 1)
        if trailer is None:
            return self._skip(end, Garbled("BodyLength does not lead to a CheckSum"))
        raw = bytes(buffer[: end + _TRAILER_BYTES])
        if int(trailer[1]) != _checksum(raw[:end]):
            return self._skip(end, Garbled("CheckSum is wrong"))
        del buffer[: len(raw)]
        return raw

    def _skip(self, count: int, fault: Garbled | Oversized) -> Garbled | Oversized:
        del self._buffer[:count]
        self._is_skipping = True
        return fault


def split(raw: bytes, data_fields: Mapping[int, int] = DATA_FIELDS) -> tuple[list[tuple[int, str]], Reject | None]:
    """Return the fields of a frame, and its first fault of syntax.

    Fields after a fault are still read, because the Reject needs the sequence number.
    """
    pairs: list[tuple[int, str]] = []
    fault = None
    text = raw.decode("latin-1")
    pieces = iter(text[: -_TRAILER_BYTES - 1].split("\x01"))
    for piece in pieces:
        name, equals, value = piece.partition("=")
        tag = _COMMON_TAGS.get(name)
        if not equals:
            fault = fault or Reject(Reason.VALUE_INCLUDES_FIELD_DELIMITER, pairs[-1][0] if pairs else None)
            continue
        if tag is None:
            if not _TAG.fullmatch(name):
                fault = fault or Reject(Reason.INVALID_TAG_NUMBER)
                continue
            tag = int(name)
        if tag in data_fields:
            length_tag = data_fields[tag]
            stated = pairs[-1][1] if pairs[-1][0] == length_tag else ""
            length = int(stated) if len(stated) < 10 and stated.isascii() and stated.isdigit() else -1
            parts, size = [value], len(value)
            while size < length <= len(text) and (part := next(pieces, None)) is not None:
                parts.append(part)
                size += len(part) + 1
            value = "\x01".join(parts)
            if size != length:
                reason = Reason.VALUE_IS_INCORRECT if stated else Reason.REQUIRED_TAG_MISSING
                fault = fault or Reject(reason, length_tag)
        pairs.append((tag, value))
    pairs.append((10, text[-4:-1]))
    return pairs, fault


class EncodedGroup(tuple[Fields, ...]):
    """A repeating group that is encoded once and shared by many messages.

    The stored encoding is reused when the group is a message's last field. Its entries must not change, nor have data
    fields.
    """

    def __init__(self, entries: Iterable[Fields]) -> None:
        parts = [f"{len(self)}\x01"]
        for entry in self:
            _write(entry, {}, parts)
        self._text = "".join(parts)[:-1]
        self.delimiters = self._text.count("\x01")

    def __radd__(self, prefix: str) -> str:
        return prefix + self._text


def _write(fields: Fields, lengths: Mapping[int, int], parts: list[str]) -> None:
    values = fields.values
    if lengths.keys().isdisjoint(values.keys()):
        try:  # Most messages have only common tags and no group.
            text = "\x01".join(map(add, map(_PREFIXES.__getitem__, values), values.values(), strict=False)) + "\x01"
        except KeyError, TypeError:
            text = ""
        extra = text.count("\x01") - len(values)
        if not extra or (
            type(last := next(reversed(values.values()), "")) is EncodedGroup and extra == last.delimiters
        ):
            parts.append(text)
            return
    computed = [lengths[tag] for tag in values if tag in lengths]
    for tag, value in values.items():
        if not isinstance(value, str):
            parts.append(f"{tag}={len(value)}\x01")
            for entry in value:
                _write(entry, lengths, parts)
        elif tag in lengths:
            parts.append(f"{lengths[tag]}={len(value.encode('latin-1', 'backslashreplace'))}\x01{tag}={value}\x01")
        elif "\x01" in value:
            raise InvalidInput(f"the value of FIX tag {tag} contains the field delimiter")
        elif tag not in computed:
            parts.append(f"{tag}={value}\x01")


def frame(begin_string: str, body: bytes) -> bytes:
    """Put BeginString, BodyLength and CheckSum around encoded fields."""
    raw = b"8=%b\x019=%d\x01%b" % (begin_string.encode("latin-1"), len(body), body)
    return b"%b10=%03d\x01" % (raw, _checksum(raw))


def encode(begin_string: str, message: Message, stamp: str = "", data_fields: Mapping[int, int] = DATA_FIELDS) -> bytes:
    """Return a message's frame. ``stamp`` holds encoded header fields to put right after MsgType.

    The lengths of data fields are computed. Characters outside ISO 8859-1 become backslash escapes. Raises InvalidInput
    if a value would inject a field.
    """
    parts = [f"35={message.type}\x01", stamp]
    if message.header.values:
        _write(message.header, data_fields, parts)
    _write(message, data_fields, parts)
    return frame(begin_string, "".join(parts).encode("latin-1", "backslashreplace"))
