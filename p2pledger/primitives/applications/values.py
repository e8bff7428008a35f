"""The encoding of an application's values: MessagePack with sorted maps, in which equal values have equal bytes.

    extension  value                         bytes
    1          Account                       its 32 bytes
    2          an integer beyond 64 bits     two's complement, in as few bytes as its magnitude and a sign need
    3          Decimal                       its text, without an exponent or trailing zeros
    4          date                          its ordinal, in 4 bytes
    5          datetime                      the microseconds since the year 1 in UTC, in 8 bytes

A record is the map of its fields, and a member of an enumeration is its value. So the bytes can be read without the
application's classes, and what they decode to is called a *plain* value.

A version that is not metered has only the *basic* values of rules version 9, with the first extension and no subclass.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from functools import partial
from typing import Any, Final

import msgpack

from p2pledger.primitives.applications.metering.meter import Meter, active_meter
from p2pledger.primitives.applications.metering.sizes import COLLECTION_STEPS
from p2pledger.primitives.applications.read_only import ReadOnlyDict, ReadOnlyList
from p2pledger.primitives.applications.records import fields_of_record
from p2pledger.primitives.applications.scalars import (
    MAX_INTEGER,
    MIN_INTEGER,
    base_scalar,
    checked_integer,
    decimal_text,
    in_utc,
    is_text_of,
)
from p2pledger.primitives.applications.scalars import Account as Account

MAX_DEPTH: Final = 16
CONVERSION_STEPS: Final = 10
"""The steps for converting a record, or a scalar that MessagePack lacks."""
_MAX_UNCHECKED_BYTES: Final = 128
"""The headers in so few bytes can allocate at most 44 KB."""
_MAX_SMALL_ROW_BYTES: Final = 128
"""The price of so small a row covers its lists and dicts, of which an empty one takes one byte."""
_ACCOUNT, _LARGE_INTEGER, _DECIMAL, _DATE, _DATETIME = range(1, 6)
_YEAR_ONE: Final = datetime(1, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)


def encode_value(value: object, meter: Meter | None = None) -> bytes:
    """Return a value's bytes. Raises TypeError or ValueError for one that an application cannot keep.

    ``meter`` pays for the conversions.
    """
    packed: bytes = msgpack.Packer(buf_size=256).pack(_to_packable(value, MAX_DEPTH, _convert, meter))
    return packed


def encode_basic_value(value: object) -> bytes:
    """Like ``encode_value``, for a version that is not metered."""
    packed: bytes = msgpack.Packer(buf_size=256).pack(_to_packable(value, MAX_DEPTH, _refuse, None))
    return packed


def _to_packable(value: Any, depth: int, convert: Callable[[Any, int, Any], object], meter: Meter | None) -> object:
    """Prepare a basic value for MessagePack. ``convert`` gets every other."""
    kind = type(value)
    if kind is str or kind is bytes or kind is bool or value is None:
        return value
    if kind is int:
        return value if MIN_INTEGER <= value <= MAX_INTEGER else convert(value, depth, meter)
    if kind is Account:
        return tuple.__new__(msgpack.ExtType, (_ACCOUNT, bytes(value)))  # Its own checks are slow.
    if depth and (kind is dict or kind is ReadOnlyDict):
        for name in value:
            if type(name) is not str:
                return convert(value, depth, meter)
        items = {}
        for name in sorted(value):
            each = value[name]
            items[name] = each if type(each) is str else _to_packable(each, depth - 1, convert, meter)
        return items
    if depth and (kind is list or kind is tuple or kind is ReadOnlyList):
        packable = []  # A comprehension would turn the parameters into cells, at a cost for every scalar.
        for each in value:
            packable.append(_to_packable(each, depth - 1, convert, meter))
        return packable
    return convert(value, depth, meter)


def _refuse(value: Any, depth: int, meter: None) -> object:
    if type(value) is int:
        raise ValueError("an integer must fit in 64 bits with a sign")
    _require_depth(depth)
    if type(value) in (dict, ReadOnlyDict):
        raise _key_error(next(name for name in value if type(name) is not str))
    what = "a value must be an int, bool, str, bytes, Account, list, dict or None"
    raise TypeError(f"{what}, not {type(value).__name__}")


def _convert(value: Any, depth: int, meter: Meter | None) -> object:
    if meter is not None:
        meter.spend(CONVERSION_STEPS)
    if extension := _extension_of(value):
        return tuple.__new__(msgpack.ExtType, extension)
    if (fields := fields_of_record(value)) is not None:
        value = fields
    if isinstance(value, dict | frozendict):
        _require_depth(depth)
        items = {base_scalar(name): each for name, each in value.items()}
        for name in items:
            if type(name) is not str:
                raise _key_error(name)
        if len(items) < len(value):
            raise ValueError("two keys of a dict have the same text")
        return _to_packable(items, depth, _convert, meter)
    if isinstance(value, list | tuple):
        _require_depth(depth)
        return _to_packable(list(value), depth, _convert, meter)
    if type(base := base_scalar(value)) in (str, bytes, bool, int, Account, Decimal):
        return _to_packable(base, depth, _convert, meter)
    raise TypeError(f"a value cannot be a {type(value).__name__}")


def _extension_of(value: Any) -> tuple[int, bytes] | None:
    if type(value) is int:
        return _LARGE_INTEGER, checked_integer(value).to_bytes(value.bit_length() // 8 + 1, signed=True)
    if type(value) is Decimal:
        return _DECIMAL, decimal_text(value).encode()
    if isinstance(value, datetime):
        return _DATETIME, microseconds_of(value).to_bytes(8)
    return (_DATE, value.toordinal().to_bytes(4)) if isinstance(value, date) else None


def microseconds_of(time: datetime) -> int:
    """Return the microseconds since the year 1 in UTC. Raises ValueError."""
    return (in_utc(time) - _YEAR_ONE) // _MICROSECOND


def datetime_of(microseconds: int) -> datetime:
    return _YEAR_ONE + microseconds * _MICROSECOND


def _require_depth(depth: int) -> None:
    if not depth:
        raise ValueError(f"a value is nested more than {MAX_DEPTH} deep")


def _key_error(name: object) -> TypeError:
    return TypeError(f"the keys of a dict must be str, not {type(name).__name__}")


def decode_value(data: bytes, *, is_basic: bool = False) -> Any:
    """Return the value of some bytes, or raise ValueError. Check the types of a value that a client has encoded."""
    try:
        if len(data) > _MAX_UNCHECKED_BYTES:
            # Decoding allocates each array by its header. Skipping allocates nothing, and proves that the items exist.
            unpacker = msgpack.Unpacker(max_buffer_size=len(data))
            unpacker.feed(data)
            unpacker.skip()
        return msgpack.unpackb(data, ext_hook=_decode_account if is_basic else _decode_extension)
    except ValueError, TypeError, OverflowError, msgpack.UnpackException:
        pass
    raise ValueError("the bytes are not a value")


def decode_stored(data: bytes) -> Any:
    """Return a value of the store, with read-only dicts and lists. A metered run pays for the conversions."""
    if len(data) <= _MAX_SMALL_ROW_BYTES or (meter := active_meter()) is None:
        return msgpack.unpackb(data, ext_hook=_decode_and_pay, object_hook=ReadOnlyDict, list_hook=ReadOnlyList)
    make_dict, make_list = partial(_make_and_pay, meter, ReadOnlyDict), partial(_make_and_pay, meter, ReadOnlyList)
    return msgpack.unpackb(data, ext_hook=_decode_and_pay, object_hook=make_dict, list_hook=make_list)


def _make_and_pay(meter: Meter, kind: Callable[[Any], object], items: object) -> object:
    meter.spend(COLLECTION_STEPS)
    return kind(items)


def _decode_and_pay(code: int, data: bytes) -> object:
    """The price of a row's bytes covers its accounts, but not scalars that may take only four bytes."""
    if code == _ACCOUNT:
        return bytes.__new__(Account, data)
    if (meter := active_meter()) is not None:
        meter.spend(CONVERSION_STEPS)
    return _decode_extension(code, data)


def _decode_account(code: int, data: bytes) -> Account:
    if code != _ACCOUNT or len(data) != 32:
        raise ValueError("unknown extension")
    return bytes.__new__(Account, data)


def _decode_extension(code: int, data: bytes) -> object:
    if code == _ACCOUNT and len(data) == 32:
        return bytes.__new__(Account, data)
    if code == _LARGE_INTEGER:
        return checked_integer(int.from_bytes(data, signed=True))
    if code == _DECIMAL and is_text_of("Decimal", text := data.decode()):
        return Decimal(text)
    if code == _DATE and len(data) == 4:
        return date.fromordinal(int.from_bytes(data))
    if code == _DATETIME and len(data) == 8:
        return datetime_of(int.from_bytes(data))
    raise ValueError("unknown extension")
