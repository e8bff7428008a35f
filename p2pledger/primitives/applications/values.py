"""The encodings of an application's values and keys.

A value is MessagePack with sorted maps, and an account is extension type 1. So equal values have equal bytes.

A key is a sequence of parts, each with a tag. The bytes of keys sort as their tuples do, and the bytes of a shorter
tuple are a prefix of those that extend it. No tag is zero, so the zeros that pad a key end it.

    01  bytes     its bytes, then 00. Inside it, 00 is written 01 01, and 01 is written 01 02
    02  str       the same, of its UTF-8
    03  int       the number plus 2^63, in 8 bytes
    04  Account   its 32 bytes
"""

from __future__ import annotations

from typing import Any, Final, Self, TypeAlias

import msgpack

from p2pledger.primitives.applications.read_only import ReadOnlyDict, ReadOnlyList
from p2pledger.primitives.names import account_of_key, genesis_account_id

MAX_KEY_BYTES: Final = 80
MAX_DEPTH: Final = 16
MIN_INTEGER: Final = -(2**63)
MAX_INTEGER: Final = 2**63 - 1
_MAX_UNCHECKED_BYTES: Final = 128
"""The headers in so few bytes can allocate at most 44 KB."""
_ACCOUNT_EXTENSION: Final = 1
_TEXT, _INTEGER, _ACCOUNT = 2, 3, 4


class Account(bytes):
    """The 32-byte identifier of an account. ``str`` gives its hexadecimal digits."""

    __slots__ = ()

    def __new__(cls, identifier: bytes) -> Self:
        given: object = identifier
        if not isinstance(given, bytes) or len(given) != 32:
            raise ValueError("an account has 32 bytes; for a name, use Account.of_member")
        return super().__new__(cls, identifier)

    @classmethod
    def of_member(cls, name: str) -> Self:
        """Return the account of the member that was founded or admitted under this name. It may not exist."""
        return cls(genesis_account_id(name))

    @classmethod
    def of_key(cls, public_key: bytes) -> Self:
        """Return the account of a caller that signs with a key of its own, where anyone may call."""
        return cls(account_of_key(public_key))

    def __str__(self) -> str:
        return self.hex()

    def __repr__(self) -> str:
        return f"<Account {self.hex()[:16]}>"


KeyPart: TypeAlias = str | bytes | int
Key: TypeAlias = KeyPart | tuple[KeyPart, ...]


def encode_value(value: object) -> bytes:
    """Return a value's bytes. Raises TypeError or ValueError for one that an application cannot keep."""
    packed: bytes = msgpack.Packer(buf_size=256).pack(_to_packable(value, MAX_DEPTH))
    return packed


def _to_packable(value: Any, depth: int) -> object:
    kind = type(value)
    if kind is str or kind is bytes or kind is bool or value is None:
        return value
    if kind is int:
        return _checked_integer(value)
    if kind is Account:
        return tuple.__new__(msgpack.ExtType, (_ACCOUNT_EXTENSION, bytes(value)))  # Its own checks are slow.
    if not depth:
        raise ValueError(f"a value is nested more than {MAX_DEPTH} deep")
    if kind is dict or kind is ReadOnlyDict:
        for name in value:
            if type(name) is not str:
                raise TypeError(f"the keys of a dict must be str, not {type(name).__name__}")
        return {name: _to_packable(value[name], depth - 1) for name in sorted(value)}
    if kind is list or kind is tuple or kind is ReadOnlyList:
        return [_to_packable(each, depth - 1) for each in value]
    raise TypeError(f"a value must be an int, bool, str, bytes, Account, list, dict or None, not {kind.__name__}")


def _checked_integer(number: int) -> int:
    if not MIN_INTEGER <= number <= MAX_INTEGER:
        raise ValueError("an integer must fit in 64 bits with a sign")
    return number


def decode_value(data: bytes) -> Any:
    """Return the value of some bytes, or raise ValueError. Check the types of a value that a client has encoded."""
    try:
        if len(data) > _MAX_UNCHECKED_BYTES:
            # Decoding allocates each array by its header. Skipping allocates nothing, and proves that the items exist.
            unpacker = msgpack.Unpacker(max_buffer_size=len(data))
            unpacker.feed(data)
            unpacker.skip()
        return msgpack.unpackb(data, ext_hook=_decode_extension)
    except (ValueError, TypeError, OverflowError, msgpack.UnpackException):
        pass
    raise ValueError("the bytes are not a value")


def decode_stored(data: bytes) -> Any:
    """Return a value of the store, with read-only dicts and lists."""
    return msgpack.unpackb(data, ext_hook=_decode_extension, object_hook=ReadOnlyDict, list_hook=ReadOnlyList)


def _decode_extension(code: int, data: bytes) -> Account:
    if code != _ACCOUNT_EXTENSION or len(data) != 32:
        raise ValueError("unknown extension")
    return bytes.__new__(Account, data)


def encode_key(key: Key) -> bytes:
    """Return the bytes of a key or a prefix, without padding. Raises TypeError or ValueError."""
    data = b""
    part: Any
    for part in key if type(key) is tuple else (key,):
        kind = type(part)
        if kind is str:
            data += b"\2" + part.encode().replace(b"\1", b"\1\2").replace(b"\0", b"\1\1") + b"\0"
        elif kind is Account:
            data += b"\4" + part
        elif kind is int:
            data += b"\3" + (_checked_integer(part) - MIN_INTEGER).to_bytes(8)
        elif kind is bytes:
            data += b"\1" + part.replace(b"\1", b"\1\2").replace(b"\0", b"\1\1") + b"\0"
        else:
            raise TypeError(f"a part of a key must be a str, bytes, int or Account, not {kind.__name__}")
    if len(data) > MAX_KEY_BYTES:
        raise ValueError(f"a key has {len(data)} bytes, and the limit is {MAX_KEY_BYTES}")
    return data


def decode_key(data: bytes) -> tuple[Any, ...]:
    """Return the parts of a key that ``encode_key`` has written. It may be padded with zeros."""
    parts: list[KeyPart] = []
    at = 0
    while at < len(data) and (tag := data[at]):
        if tag == _INTEGER:
            parts.append(int.from_bytes(data[at + 1 : at + 9]) + MIN_INTEGER)
            at += 9
        elif tag == _ACCOUNT:
            parts.append(Account(data[at + 1 : at + 33]))
            at += 33
        else:
            end = data.index(0, at)
            plain = data[at + 1 : end].replace(b"\1\1", b"\0").replace(b"\1\2", b"\1")
            parts.append(plain.decode() if tag == _TEXT else plain)
            at = end + 1
    return tuple(parts)
