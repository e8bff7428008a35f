"""Canonical MessagePack: one value, one encoding.

Values are unsigned 64-bit integers, bytes, text, arrays (tuples), None and booleans. The encoder writes shortest forms
and the decoder refuses all others, so there is no second way to write anything that is hashed, signed or stored
(docs/reference/protocol/encoding.md). Both run in the core. Their errors are raised again outside the ``except``
clause, so that they do not look like failures of the core. Such a failure stops a node that executes a block
(``market/containment.py``), whereas these errors depend only on the value.

Transactions in batches never come through here: the core scans them (``core.scan_batch``).
"""

from __future__ import annotations

from typing import Any, Final

import msgpack

from p2pledger import core
from p2pledger.primitives.errors import PeerFault

Value = Any
"""A value that the codec can encode: int, bytes, str, a tuple of values, None or bool."""

MAX_DEPTH: Final = 16
U64_MAX: Final = 2**64 - 1


def encode(value: Value) -> bytes:
    """Return the canonical encoding of ``value``. Raises TypeError or ValueError if it is outside the allowed types."""
    try:
        return core.encode_value(value)
    except (TypeError, ValueError) as error:
        fresh = type(error)(*error.args)
    raise fresh


def decode(data: bytes | memoryview, *, limit_bytes: int, what: str) -> Value:
    """Decode canonical MessagePack. Arrays become tuples.

    Raises PeerFault ``too_large`` above ``limit_bytes`` (checked before anything is parsed), and ``malformed`` for
    every encoding that is not canonical. ``what`` names the object in the error.
    """
    if len(data) > limit_bytes:
        raise PeerFault(f"{what} of {len(data)} bytes exceeds the limit of {limit_bytes}", code="too_large")
    try:
        return core.decode_value(data)
    except ValueError as error:
        why = str(error)
    raise PeerFault(f"{what} is not canonical MessagePack", why=why, code="malformed")


def decode_trusted(data: bytes, *, what: str) -> Value:
    """Like ``decode``, for trusted bytes that ``encode`` wrote. It skips the check that they are canonical."""
    try:
        return msgpack.unpackb(data, use_list=False, max_map_len=0, max_ext_len=0)
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        why = str(error) or type(error).__name__
        raise PeerFault(f"{what} is not MessagePack", why=why, code="malformed") from None


def encode_trusted(value: Value) -> bytes:
    """Like ``encode``, for a trusted value of allowed types. It skips the check of each item."""
    packed: bytes = msgpack.Packer().pack(value)
    return packed


def encode_big_integer(number: int) -> bytes:
    """Return a natural number of any size in big-endian bytes, for sums that a 64-bit integer may not hold."""
    return number.to_bytes((number.bit_length() + 7) // 8, "big")


def split_excess(total: int) -> tuple[int, bytes]:
    """Return as much of a number as a 64-bit field holds, and the excess in big-endian bytes."""
    return min(total, U64_MAX), encode_big_integer(max(0, total - U64_MAX))


def join_excess(field: int, excess: bytes) -> int:
    """Return the number that ``split_excess`` has split."""
    return field + int.from_bytes(excess, "big")


class Fields:
    """Reads the fields of one decoded array in order, each with its type and width.

    >>> fields = Fields(decode(data, limit_bytes=100, what="vote"), what="vote", count=3, version=1)
    >>> view, block = fields.integer("view"), fields.binary("block", 32)

    Every mismatch is a PeerFault ``malformed`` (or ``unknown_version``) that names the object and the field.
    """

    __slots__ = ("_next_index", "_record_name", "_values")

    def __init__(self, values: Value, *, what: str, count: int, version: int | None = None) -> None:
        self._record_name = what
        if type(values) is not tuple:
            raise PeerFault(f"{what} is not an array", code="malformed")
        if version is not None:
            if not values or type(values[0]) is not int:
                raise PeerFault(f"{what} does not start with its version", code="malformed")
            if values[0] != version:
                raise PeerFault(
                    f"{what} has version {values[0]}; this release supports {version}", code="unknown_version"
                )
        if len(values) != count:
            raise PeerFault(f"{what} has {len(values)} fields instead of {count}", code="malformed")
        self._values = values
        self._next_index = 0 if version is None else 1

    def value(self) -> Value:
        """Read the next field without checking its type."""
        value = self._values[self._next_index]
        self._next_index += 1
        return value

    def _field_error(self, name: str, expected: str) -> PeerFault:
        return PeerFault(f"field {name} of {self._record_name} is not {expected}", code="malformed")

    def integer(self, name: str, *, least: int = 0, most: int = U64_MAX) -> int:
        value = self.value()
        if type(value) is not int or value > most:
            raise self._field_error(name, f"an integer up to {most}")
        if value < least:
            raise PeerFault(f"field {name} is less than {least}", code="malformed")
        return value

    def binary(self, name: str, width: int | None = None, *, least: int = 0, most: int | None = None) -> bytes:
        value = self.value()
        if type(value) is not bytes or (width is not None and len(value) != width):
            raise self._field_error(name, "bytes" if width is None else f"{width} bytes")
        if most is not None and len(value) > most:
            raise self._field_error(name, f"at most {most} bytes")
        if least and len(value) < least:
            raise PeerFault(f"field {name} has fewer than {least} bytes", code="malformed")
        return value

    def binary_or_nothing(self, name: str, width: int) -> bytes:
        """Read the next field: bytes of exactly this width, or empty."""
        value = self.binary(name, most=width)
        if len(value) not in (0, width):
            raise PeerFault(f"field {name} has {len(value)} bytes, not 0 or {width}", code="malformed")
        return value

    def text(self, name: str, *, least: int = 0, most: int | None = None) -> str:
        value = self.value()
        if type(value) is not str or (most is not None and len(value.encode()) > most):
            raise self._field_error(name, "text" if most is None else f"text of at most {most} bytes")
        if least and len(value.encode()) < least:
            raise PeerFault(f"field {name} has fewer than {least} bytes", code="malformed")
        return value

    def boolean(self, name: str) -> bool:
        value = self.value()
        if type(value) is not bool:
            raise self._field_error(name, "true or false")
        return value

    def array(self, name: str, *, most: int) -> tuple[Value, ...]:
        value = self.value()
        if type(value) is not tuple or len(value) > most:
            raise self._field_error(name, f"an array of at most {most}")
        return value

    def binaries(self, name: str, width: int | None = None, *, most: int) -> tuple[bytes, ...]:
        items = self.array(name, most=most)
        for item in items:
            if type(item) is not bytes or (width is not None and len(item) != width):
                raise self._field_error(name, f"an array of {'' if width is None else f'{width}-byte '}byte strings")
        return items
