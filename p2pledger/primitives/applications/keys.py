"""The encoding of the keys of an application's store.

A key is a sequence of parts, each with a tag. The bytes of keys sort as their tuples do, and the bytes of a shorter
tuple are a prefix of those that extend it. No tag is zero, so the zeros that pad a key end it.

    01     bytes             its bytes, then 00. Inside it, 00 is written 01 01, and 01 is written 01 02
    02     str               the same, of its UTF-8, which never has the byte ff
    02 ff  int below -2^63   the number plus 2^256, in 32 bytes
    03     int of 64 bits    the number plus 2^63, in 8 bytes
    04     Account           its 32 bytes
    05     int from 2^63     the number, in 32 bytes
    06     bool              00 or 01
    07     date              its ordinal, in 3 bytes
    08     datetime          the microseconds since the year 1 in UTC, in 8 bytes
    09     Decimal below 0   as 0b for its magnitude, with each byte inverted
    0a     Decimal 0         nothing
    0b     Decimal above 0   the exponent of its first digit plus 128, its digits without trailing zeros, and 00

A version that is not metered has only the *basic* keys of rules version 9, with the first bytes 01 to 04.
"""

from __future__ import annotations

from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any, Final
from uuid import UUID

from p2pledger.primitives.applications.scalars import (
    INTEGER_BOUND,
    MAX_INTEGER,
    MIN_INTEGER,
    Account,
    base_scalar,
    checked_integer,
    decimal_text,
)
from p2pledger.primitives.applications.values import datetime_of, microseconds_of

MAX_KEY_BYTES: Final = 256
MAX_BASIC_KEY_BYTES: Final = 80
_BYTES, _TEXT, _INTEGER, _ACCOUNT, _LARGE, _BOOL, _DATE, _DATETIME, _NEGATIVE, _ZERO, _POSITIVE = range(1, 12)
_INVERTED: Final = bytes(reversed(range(256)))

KeyPart = str | bytes | int | Decimal | date | UUID | Enum
Key = KeyPart | tuple[KeyPart, ...]


def encode_key(key: Key, is_basic: bool = False) -> bytes:
    """Return the bytes of a key or a prefix, without padding. Raises TypeError or ValueError."""
    data = b""
    part: Any
    for part in key if type(key) is tuple or (not is_basic and isinstance(key, tuple)) else (key,):
        kind = type(part)
        if kind is str and part.isprintable():  # It has nothing to escape.
            data += f"\2{part}\0".encode()
        elif kind is Account:
            data += b"\4" + part
        elif kind is int and MIN_INTEGER <= part <= MAX_INTEGER:
            data += b"\3" + (part - MIN_INTEGER).to_bytes(8)
        elif kind is str or kind is bytes:
            tag, plain = (b"\2", part.encode()) if kind is str else (b"\1", part)
            data += tag + plain.replace(b"\1", b"\1\2").replace(b"\0", b"\1\1") + b"\0"
        elif not is_basic:
            data += _encode_part(base_scalar(part))
        elif kind is int:
            raise ValueError("an integer must fit in 64 bits with a sign")
        else:
            raise TypeError(f"a part of a key must be a str, bytes, int or Account, not {kind.__name__}")
    if len(data) > (limit := MAX_BASIC_KEY_BYTES if is_basic else MAX_KEY_BYTES):
        raise ValueError(f"a key has {len(data)} bytes, and the limit is {limit}")
    return data


def _encode_part(part: Any) -> bytes:
    if type(part) is int and checked_integer(part) > MAX_INTEGER:
        return b"\5" + part.to_bytes(32)
    if type(part) is int and part < MIN_INTEGER:
        return b"\2\xff" + (part + INTEGER_BOUND).to_bytes(32)
    if type(part) in (str, bytes, int, Account):
        return encode_key(part)
    if type(part) is bool:
        return bytes((_BOOL, part))
    if isinstance(part, datetime):
        return bytes((_DATETIME,)) + microseconds_of(part).to_bytes(8)
    if isinstance(part, date):
        return bytes((_DATE,)) + part.toordinal().to_bytes(3)
    if type(part) is not Decimal:
        raise TypeError(f"a part of a key cannot be a {type(part).__name__}")
    if not (digits := decimal_text(part).replace(".", "").strip("-0")):
        return bytes((_ZERO,))
    magnitude = bytes((part.adjusted() + 128,)) + digits.encode() + b"\0"
    return bytes((_NEGATIVE,)) + magnitude.translate(_INVERTED) if part < 0 else bytes((_POSITIVE,)) + magnitude


def decode_key(data: bytes) -> tuple[Any, ...]:
    """Return the parts of a key that ``encode_key`` has written. It may be padded with zeros."""
    parts: list[object] = []
    at = 0
    while at < len(data) and (tag := data[at]):
        if tag == _INTEGER:
            parts.append(int.from_bytes(data[at + 1 : at + 9]) + MIN_INTEGER)
            at += 9
        elif tag == _ACCOUNT:
            parts.append(Account(data[at + 1 : at + 33]))
            at += 33
        elif tag == _BYTES or (tag == _TEXT and data[at + 1] != 0xFF):
            end = data.index(0, at)
            plain = data[at + 1 : end].replace(b"\1\1", b"\0").replace(b"\1\2", b"\1")
            parts.append(plain.decode() if tag == _TEXT else plain)
            at = end + 1
        else:
            part, size = _decode_part(tag, data[at + 1 :])
            parts.append(part)
            at += 1 + size
    return tuple(parts)


def is_whole_key(data: bytes) -> bool:
    """Return whether padded bytes are a key, and no mere piece of a long one."""
    try:
        return encode_key(decode_key(data)).ljust(len(data), b"\0") == data
    except ValueError, LookupError, ArithmeticError:
        return False


def _decode_part(tag: int, rest: bytes) -> tuple[object, int]:
    """Return a part that is not basic, and the number of its bytes after the tag."""
    if tag == _TEXT:
        return int.from_bytes(rest[1:33]) - INTEGER_BOUND, 33
    if tag == _LARGE:
        return int.from_bytes(rest[:32]), 32
    if tag == _BOOL:
        return bool(rest[0]), 1
    if tag == _DATE:
        return date.fromordinal(int.from_bytes(rest[:3])), 3
    if tag == _DATETIME:
        return datetime_of(int.from_bytes(rest[:8])), 8
    if tag == _ZERO:
        return Decimal(0), 0
    magnitude = (rest.translate(_INVERTED) if tag == _NEGATIVE else rest).partition(b"\0")[0]
    number = Decimal(f"{'-' * (tag == _NEGATIVE)}0.{magnitude[1:].decode()}e{magnitude[0] - 127}")
    return Decimal(decimal_text(number)), len(magnitude) + 1
