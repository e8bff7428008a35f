"""Describes the values that a field accepts, for help texts, error messages and the operations reference."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.schema.fields import (
    Account,
    Amount,
    AssetName,
    Blob,
    Choice,
    Day,
    Digest,
    Field,
    Instrument,
    Number,
    OperationCode,
    Price,
    PublicKey,
    Quantity,
    Rate,
    Reference,
    RegisterCode,
    Salt,
    Signature,
    SigningPolicy,
    Switch,
    Text,
    TimeMs,
    TimeOfDay,
    UtcOffset,
    Weekday,
)
from p2pledger.primitives.schema.schemas import ListOf, Record, Row, SchemaFields
from p2pledger.primitives.text.dates import WEEKDAYS

type PlainValue = Any
"""A str, int, bool or bytes, a sequence of such values, or a mapping from field names to them."""

_EXAMPLES: Final[Mapping[type[Field], str]] = {
    Day: "2026-12-24",
    TimeOfDay: "12:30",
    TimeMs: "2026-03-29T01:00:00Z",
    UtcOffset: "+02:00",
}


def is_time_record(field: Field) -> bool:
    """Return whether a field is a record of only dates and times, whose texts contain no spaces or commas."""
    return isinstance(field, Record | Row) and all(type(part) in _EXAMPLES for part in field.form)


def _required_fields(field: Record | Row) -> SchemaFields:
    """Return the fields that have no default."""
    defaults = defaults_of(field.kind) if isinstance(field, Record) else {}
    return tuple([part for part in field.form if part.name not in defaults])


def defaults_of(kind: type[Any]) -> dict[str, Any]:
    """Return the default values of a dataclass's fields, by name."""
    return {field.name: field.default for field in dataclasses.fields(kind) if field.default is not dataclasses.MISSING}


def describe_expected(field: Field) -> str:
    """Describe the values that a field accepts, for help texts and errors."""
    if getattr(field, "optional", False):
        return f"{describe_expected(replace(field, optional=False))}, or nothing"  # type: ignore[call-arg]
    if isinstance(field, Amount | TimeMs | Day) and field.zero:
        return f"{describe_expected(replace(field, zero=''))}, or {field.zero}"
    match field:
        case Account():
            return "an account: a name, or 64 hexadecimal digits"
        case AssetName():
            return "an asset such as DE0005140008@CSDC or CNY@ICBC"
        case RegisterCode():
            return "the code of a register, such as CSDC"
        case Instrument():
            return "an instrument such as DE0005140008"
        case Salt():
            return f"{2 * field.width} hexadecimal digits; random if omitted"
        case Reference() | Digest() | PublicKey() | Signature():
            return f"{2 * field.width} hexadecimal digits"
        case Blob() if field.least == field.most:
            return f"{2 * field.most} hexadecimal digits"
        case Blob():
            return f"{field.least} to {field.most:,} bytes in hexadecimal digits"
        case OperationCode():
            return "the name of an operation, such as transfer"
        case Weekday():
            return f"a weekday ({', '.join(WEEKDAYS)})"
        case TimeOfDay():
            return "a time of day such as 09:00" + (", up to 24:00" if field.most == 1_440 else "")
        case UtcOffset():
            return "an offset from UTC such as +08:00"
        case Rate():
            return "a rate such as 3.125% or -0.2%"
        case Price():
            return "a price such as 1808.08"
        case Quantity():
            return "a quantity such as 100 or 2.5"
        case Number():
            return f"an integer from {field.least} to {field.most}"
        case Amount():
            words = "a number of smallest units such as '105025 units'" if field.counted and not field.of else ""
            return words or f"an amount such as {'5.00' if field.counted else '100 or 1050.25'}"
        case TimeMs():
            return "a time such as 2026-03-02T10:00:00+08:00"
        case Day():
            return "a date such as 2026-03-02"
        case Choice():
            return f"one of {', '.join(member.name.lower() for member in field.members)}"
        case Switch():
            return "on or off"
        case Text():
            return f"a text of {field.most if field.least == field.most else f'{field.least} to {field.most}'} bytes"
        case SigningPolicy():
            return "a policy such as '2 of KEY, KEY, KEY'"
        case Record() | Row() if is_time_record(field):
            return f"such as '{' '.join(_EXAMPLES[type(part)] for part in _required_fields(field))}'"
        case Record() | Row():
            return f"a record of {', '.join(part.name for part in field.form)}"
        case ListOf():
            apart = (
                "semicolons" if isinstance(field.item, Record | Row) and not is_time_record(field.item) else "commas"
            )
            return (
                f"a list of {field.least} to {field.most:,}, separated by {apart}, each {describe_expected(field.item)}"
            )
        case _:
            raise NotImplementedError(field)


def suggest_closest(name: str, known: Sequence[str] | Mapping[str, Any]) -> str:
    """Suggest the closest known name as a question, or return an empty string."""
    from difflib import get_close_matches

    folded = {one.casefold(): one for one in known}
    near = get_close_matches(name.casefold(), folded, 1)
    return f"Did you mean {folded[near[0]]}?" if near else ""


def invalid_value_error(field: Field, plain: PlainValue) -> InvalidInput:
    """Return the error for a value that a field does not accept."""
    shown = plain.hex() if isinstance(plain, bytes) else str(plain)
    return InvalidInput(
        f"{shown[:80]!r} is not valid for field {field.name}",
        hint=f"Expected {describe_expected(field)}",
        code="bad_field",
    )
