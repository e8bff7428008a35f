"""The scalars of an application's values: their ranges, their canonical forms and their texts."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any, Final, Self
from uuid import UUID

from p2pledger.primitives.names import account_of_key, genesis_account_id

MIN_INTEGER: Final = -(2**63)
MAX_INTEGER: Final = 2**63 - 1
"""The range of the ledger's own integers, and of all those of a version that is not metered."""
INTEGER_BOUND: Final = 2**256
"""The magnitude of an application's integer is below this."""
MAX_DIGITS: Final = 78
"""The limit on a Decimal's digits before the point, and on those after it."""
_HEXADECIMAL: Final = "(?:[0-9a-fA-F]{2})*"
TEXT_PATTERNS: Final[Mapping[str, str]] = {
    "int": rf"-?[0-9]{{1,{MAX_DIGITS}}}",
    "bytes": _HEXADECIMAL,
    "Account": "[0-9a-fA-F]{64}",
    "Decimal": rf"-?[0-9]{{1,{MAX_DIGITS}}}(?:\.[0-9]{{1,{MAX_DIGITS}}})?",
    "date": "[0-9]{4}-[0-9]{2}-[0-9]{2}",
    "datetime": r"[0-9]{4}-[0-9]{2}-[0-9]{2}T(?:[01][0-9]|2[0-3]):[0-9]{2}:[0-9]{2}(?:\.[0-9]{1,6})?"
    "(?:Z|[+-][0-9]{2}:[0-5][0-9])",
    "UUID": "[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}",
}
"""The texts that stand for a scalar. Python's own parsers take more, and what they take depends on its version."""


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

    @classmethod
    def __get_pydantic_core_schema__(cls, source: object, handler: object) -> Any:
        """Let a pydantic model have an account. In JSON it is 64 hexadecimal digits."""
        from pydantic_core import core_schema

        return core_schema.no_info_plain_validator_function(
            lambda value: cls(scalar_from_text("Account", value)),
            serialization=core_schema.plain_serializer_function_ser_schema(bytes.hex, when_used="json"),
        )

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: object, handler: object) -> dict[str, str]:
        return {"type": "string", "pattern": f"^{TEXT_PATTERNS['Account']}$"}


def checked_integer(number: int) -> int:
    if not -INTEGER_BOUND < number < INTEGER_BOUND:
        raise ValueError("an integer must fit in 256 bits")
    return number


def decimal_text(number: Decimal) -> str:
    """Return the one text of all equal Decimals: without an exponent, trailing zeros or a negative zero."""
    if not number.is_finite():
        raise ValueError("a Decimal must be finite")
    if not number:
        return "0"
    if -MAX_DIGITS <= number.adjusted() < MAX_DIGITS:  # Otherwise the text could be huge.
        whole, _, fraction = f"{number:f}".partition(".")
        if len(fraction := fraction.rstrip("0")) <= MAX_DIGITS:
            return f"{whole}.{fraction}" if fraction else whole
    raise ValueError(f"a Decimal may have {MAX_DIGITS} digits on each side of the point")


def in_utc(time: datetime) -> datetime:
    """Return the same instant in UTC. Raises ValueError for a naive time, whose meaning depends on the machine."""
    if (offset := time.utcoffset()) is None:
        raise ValueError("a datetime needs a time zone")
    try:
        return time if time.tzinfo is UTC else time.replace(tzinfo=UTC, fold=0) - offset
    except OverflowError:
        raise ValueError("a datetime must be in the years 1 to 9999, in UTC") from None


def base_scalar(value: Any) -> Any:
    """Return the value of an enumeration's member, a UUID's text, or a subclass's scalar. Others stay as they are."""
    if isinstance(value, Enum):
        value = value._value_
    if isinstance(value, str):
        return str.__str__(value)
    if isinstance(value, int):
        return value if type(value) is bool else int.__int__(value)
    if isinstance(value, bytes):
        return bytes.__new__(Account if isinstance(value, Account) else bytes, value)
    if isinstance(value, Decimal):
        return Decimal(value)
    return str(value) if isinstance(value, UUID) else value


def scalar_text(value: object) -> str:
    """Return the canonical text of a scalar, as JSON and the keys of maps have it."""
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, Decimal):
        return decimal_text(value)
    if isinstance(value, datetime):
        return in_utc(value).isoformat().replace("+00:00", "Z")
    return str(value)


_PARSERS: Final[Mapping[str, Callable[[str], object]]] = {
    "int": int,
    "bytes": bytes.fromhex,
    "Account": lambda text: Account(bytes.fromhex(text)),
    "Decimal": Decimal,
    "date": date.fromisoformat,
    "datetime": datetime.fromisoformat,
    "UUID": str.lower,
}
_MATCHERS: Final = {name: re.compile(pattern).fullmatch for name, pattern in TEXT_PATTERNS.items()}


def scalar_from_text(wanted: str, value: object) -> Any:
    """Return the scalar of this type that a text stands for, or else the value itself."""
    if type(value) is str and wanted in _MATCHERS and _MATCHERS[wanted](value):
        try:
            return _PARSERS[wanted](value)
        except ValueError:  # Such as 30 February.
            pass
    return value


def is_text_of(wanted: str, text: str) -> bool:
    return _MATCHERS[wanted](text) is not None
