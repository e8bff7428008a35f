"""Whole values in canonical MessagePack, for primitives/codec.py (docs/reference/protocol/encoding.md).

The encoder is msgpack's, which writes shortest forms. The decoder refuses whatever does not encode back to the same
bytes. The compiled core handles good values itself and passes bad ones here, so both raise the same errors.
"""

from itertools import pairwise
from typing import Any, Final

import msgpack

from p2pledger._reference.operation_schemas import Shape
from p2pledger._reference.values import UINT64_MAX, Flags

MAX_DEPTH: Final = 16
_SMALL_BYTES: Final = 1_024
_PLAIN: Final = frozenset({bytes, Flags, str, bool, type(None)})
"""The types whose values can all be encoded, and so need no further check."""


def encode_value(value: Any) -> bytes:
    """Return the canonical encoding of a value. Raises TypeError or ValueError if the encoding does not allow it."""
    _check(value, 0)
    # A packer for each value, because threads must not share one. (``packb`` does the same in twice the time.)
    packed: bytes = msgpack.Packer().pack(value)
    return packed


def decode_value(data: bytes | memoryview) -> Any:
    """Decode canonical bytes; arrays become tuples. Raises ValueError for any other bytes."""
    try:
        if len(data) > _SMALL_BYTES:
            _skip(data)
        # A length beyond the end of ``data`` is refused before it is allocated: that is the unpacker's default.
        value = msgpack.unpackb(data, use_list=False, max_map_len=0, max_ext_len=0)
        is_canonical = encode_value(value) == data
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise ValueError(str(error) or type(error).__name__) from None
    if not is_canonical:
        raise ValueError("a shorter form exists")
    return value


def has_shape(value: Any, shape: Shape) -> bool:
    """Return whether a decoded value matches a shape: a nested description of numbers, bytes, records and lists.

    Shapes come from schema/fields.py.
    """
    match shape:
        case ("number", least, most):
            return type(value) is int and bool(least <= value <= most)
        case ("bytes", least, most):
            return type(value) is bytes and bool(least <= len(value) <= most)
        case ("record", *fields):
            return (
                type(value) is tuple and len(value) == len(fields) and all(map(has_shape, value, fields, strict=False))
            )
        case ("list", least, most, ascending, item):
            return (
                type(value) is tuple
                and least <= len(value) <= most
                and all(has_shape(one, item) for one in value)
                and (not ascending or all(one < other for one, other in pairwise(map(_first, value))))
            )
    raise ValueError(f"shape {shape[0]!r} is not supported")


def _first(value: Any) -> Any:
    """Return the sort key of a list item: the item itself, or its first field."""
    while type(value) is tuple:
        value = value[0]
    return value


def _skip(data: bytes | memoryview) -> None:
    """Skip a value without allocating it. Raises a msgpack error if it is truncated.

    The unpacker allocates a whole array on reading its header, and nests up to a thousand. Each may claim as many items
    as ``data`` has bytes, so a truncated value could exhaust memory. In a complete value each item takes at least one
    byte. Small inputs are harmless, and skip this check.
    """
    unpacker = msgpack.Unpacker(None, max_buffer_size=len(data), read_size=len(data))
    unpacker.feed(data)
    unpacker.skip()


def _check(value: Any, depth: int) -> None:
    kind = type(value)
    if kind is tuple or kind is list:
        if depth == MAX_DEPTH:
            raise ValueError(f"nested deeper than {MAX_DEPTH}")
        for item in value:
            # Most items are plain or small numbers: no call for those.
            inner = type(item)
            if inner not in _PLAIN and (inner is not int or not 0 <= item <= UINT64_MAX):
                _check(item, depth + 1)
    elif kind is int:
        if not 0 <= value <= UINT64_MAX:
            raise ValueError("an integer is outside 0 .. 2^64 - 1")
    elif kind not in _PLAIN:
        raise TypeError(f"{kind.__name__} is not an allowed type")
