"""Encodes and decodes the response of a view: an array of its version and its fields."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any, Final

from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.schema.schemas import generate_function, reader_of, schema_of

MAX_RESPONSE_BYTES: Final = 1_048_576


def pack(statement: object) -> bytes:
    """Return the canonical bytes of a response."""
    kind: Any = type(statement)
    return _packer(kind)(statement)


@cache
def _packer(kind: Any) -> Callable[[object], bytes]:
    packer: Callable[[object], bytes] = generate_function(kind, "lambda self: _encode((1, {written}))", _encode=encode)
    return packer


def unpack[T](kind: type[T], data: bytes) -> T:
    """Decode a response of this kind. Raises PeerFault if the bytes are invalid."""
    values = decode(data, limit_bytes=MAX_RESPONSE_BYTES, what=kind.__name__)
    if type(values) is not tuple or not values or values[0] != 1:
        raise PeerFault(f"{kind.__name__} is not an array of version 1", code="malformed")
    read: T = reader_of(kind)(Fields(values[1:], what=kind.__name__, count=len(schema_of(kind))))
    return read
