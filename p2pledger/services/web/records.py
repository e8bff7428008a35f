"""Records as JSON, and the schema of that JSON: both from one walk over the annotated fields of a dataclass.

    an int after ``decimals``      an amount in units of its asset, as a text: "5012.50"
    ``..._ms``                     a time in ISO 8601, UTC, under a name in _at (``time_ms``: time); null is none
    ``...day``                     a date
    bytes                          hexadecimal digits; assets, registers and instruments by their names
    a party, market or asset       a second field in _name (for a list: _names); for a party's other accounts, in _owner
    a customer's sub-account       also a field in _label, if the reader may know the customer
    an enumeration                 the name of its member, in lower case

Responses of views follow these rules already, so a new one needs nothing here.
"""

from __future__ import annotations

import types
from collections.abc import Callable, Mapping
from dataclasses import dataclass, fields, is_dataclass
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, Final, Protocol, Union, get_args, get_origin, get_type_hints

from p2pledger.primitives.frozen_records import cache_per_class
from p2pledger.primitives.notation.quoting import party_label
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.dates import day_text, time_text
from p2pledger.primitives.text.display import to_json_value

type Schema = dict[str, Any]
_COUNTS: Final = frozenset({"holders", "height", "count", "open_count", "greatest_age", "closed_out", "unpriced"})
"""Integer fields that are not amounts, in records that have amounts."""
_AMOUNTS: Final = frozenset({"amount", "quantity"})
"""Integer fields that are amounts if the record has an asset but no decimals."""
_REFERENCE: Final = "#/components/schemas/"
_TIME: Final[Schema] = {"type": ["string", "null"], "format": "date-time"}
_NUMBER: Final = r"^-?[0-9]+(\.[0-9]+)?$"
_HEX: Final[Schema] = {"type": "string"}


class NameSource(Protocol):
    """A source of the names and decimals that a record does not contain."""

    def called(self, account: bytes) -> str:
        """Return the name of the party, market or asset with this identifier; empty if there is none."""
        ...

    def owner_name(self, account: bytes) -> str:
        """Return the name of an account's party; empty if it has none, or the reader may not know it."""
        ...

    def sub_account_label(self, account: bytes) -> str:
        """Return ``BROKER/CUSTOMER``; empty unless the reader may know the customer of this sub-account."""
        ...

    def decimals(self, asset: bytes) -> int: ...


class _NoNames:
    def called(self, account: bytes) -> str:
        return ""

    owner_name = sub_account_label = called

    def decimals(self, asset: bytes) -> int:
        raise LookupError("formatting an amount needs a ledger state, to look up the asset's decimals")


NO_NAMES: Final[NameSource] = _NoNames()
"""A ``NameSource`` that knows no names, for records that are written without a state."""
type _Write = Callable[[Any, NameSource, int], Any]
"""A function that converts a value to JSON, given the source of names and the decimals that apply to amounts."""


@dataclass(frozen=True, slots=True)
class _Shape:
    schema: Schema
    write: _Write


def json_of(record: Any, name_source: NameSource) -> dict[str, Any]:
    """Return a record as a JSON object."""
    written: dict[str, Any] = _record(type(record), False).write(record, name_source, 0)
    return written


def schema_of(kind: type[Any]) -> Schema:
    """Return the JSON schema of ``json_of`` for this dataclass, with references to ``components``."""
    return _record(kind, False).schema


def components(kind: type[Any]) -> dict[str, Schema]:
    """Return the JSON schemas of all dataclasses nested in this one, by name."""
    found: dict[str, Schema] = {}

    def gather(hint: Any, scoped: bool) -> None:
        hint = _bare(hint)
        if is_dataclass(hint) and isinstance(hint, type):
            name = _named(hint, scoped)
            if name not in found:
                found[name] = _record(hint, scoped).schema
                for inner, is_scoped in _parts(hint, scoped):
                    gather(inner, is_scoped)
        else:
            for inner in get_args(hint):
                gather(inner, scoped)

    for inner, is_scoped in _parts(kind, False):
        gather(inner, is_scoped)
    return found


def _bare(hint: Any) -> Any:
    return get_args(hint)[0] if get_origin(hint) is Annotated else hint


def _named(kind: type[Any], scoped: bool) -> str:
    """Return the name of a dataclass's JSON schema.

    The name ends in ``InUnits`` if the record's integers are amounts that use the decimals of an enclosing record.
    """
    needs = scoped and any(_bare(hint) is int for hint in get_type_hints(kind).values()) and not _has_decimals(kind)
    return f"{kind.__name__}InUnits" if needs else kind.__name__


def _has_decimals(kind: type[Any]) -> bool:
    return any(field.name == "decimals" for field in fields(kind))


def _parts(kind: type[Any], scoped: bool) -> list[tuple[Any, bool]]:
    """Return the type hints of a record's fields, each with whether a ``decimals`` field applies to its integers."""
    hints, found = get_type_hints(kind), []
    for field in fields(kind):
        scoped = scoped or field.name.endswith("decimals")
        found.append((hints[field.name], scoped))
    return found


@cache_per_class
def _record(kind: type[Any], scoped: bool) -> _Shape:
    """Return the JSON shape of a dataclass."""
    properties: Schema = {}
    named: Schema = {}
    writers: list[tuple[str, str, bool, _Write]] = []
    of_asset = False
    for field, (hint, is_scoped) in zip(fields(kind), _parts(kind, scoped), strict=True):
        hint = _bare(hint)
        shape = _shape(hint, field.name, is_scoped or (of_asset and field.name in _AMOUNTS))
        name = _json_name(field.name, hint)
        properties[name] = shape.schema
        may_be_named = name != "next" and hint in (bytes, tuple[bytes, ...])
        if may_be_named and hint is bytes:
            named[f"{name}_name"] = {"type": "string", "description": "The name of the party, market or asset."}
            named[f"{name}_owner"] = {"type": "string", "description": f"The party that owns the account {name}."}
            named[f"{name}_label"] = {"type": "string", "description": "A sub-account's name, as BROKER/CUSTOMER."}
        elif may_be_named:
            named[f"{name}_names"] = {"type": "array", "items": {"type": "string"}}
        writers.append((field.name, name, may_be_named, shape.write))
        of_asset = of_asset or (field.name == "asset" and not is_scoped)

    def write(record: Any, name_source: NameSource, decimals: int) -> dict[str, Any]:
        values: dict[str, Any] = {}
        for attribute, name, is_named, written in writers:
            value = getattr(record, attribute)
            if attribute.endswith("decimals"):
                decimals = value
            elif of_asset and attribute == "asset" and value and type(value) is bytes:  # Events name it by a text.
                decimals = name_source.decimals(value)
            values[name] = written(value, name_source, decimals)
            if is_named and value:
                _name_beside(values, name, value, name_source)
        return values

    schema = {"type": "object", "properties": {**named, **properties}, "required": list(properties)}
    if kind.__doc__ and not kind.__doc__.startswith(f"{kind.__name__}("):
        schema["description"] = " ".join(kind.__doc__.replace("``", "").split())
    return _Shape(schema, write)


def _name_beside(reported: dict[str, Any], name: str, value: Any, name_source: NameSource) -> None:
    """Add the ``_name``, ``_owner`` or ``_names`` field for a value. A record's own field of that name overrides it."""
    if type(value) is bytes:
        if len(value) in (16, 32) and (called := name_source.called(value)):
            reported.setdefault(f"{name}_name", called)
            if len(value) == 32 and (label := party_label(called)) != called:
                reported.setdefault(f"{name}_label", label)
        elif len(value) == 32 and (owner := name_source.owner_name(value)):
            reported.setdefault(f"{name}_owner", owner)
            if label := name_source.sub_account_label(value):
                reported.setdefault(f"{name}_label", label)
    elif any(names := [name_source.called(one) if len(one) == 32 else "" for one in value]):
        reported.setdefault(f"{name}_names", names)


def _json_name(name: str, hint: Any) -> str:
    if hint is not int or not name.endswith("_ms"):
        return name
    return "time" if name == "time_ms" else f"{name.removesuffix('_ms')}_at"


def _shape(hint: Any, name: str, scoped: bool) -> _Shape:
    hint = _bare(hint)
    origin, inside = get_origin(hint), get_args(hint)
    if origin in (Union, types.UnionType) and types.NoneType not in inside:
        return _one_of(inside, scoped)
    if origin in (Union, types.UnionType):
        item = _shape(inside[0], name, scoped)
        return _Shape(
            {"anyOf": [item.schema, {"type": "null"}]},
            lambda value, name_source, decimals: None if value is None else item.write(value, name_source, decimals),
        )
    if origin is tuple and inside[-1] is Ellipsis:
        item = _shape(inside[0], name, scoped)
        return _Shape(
            {"type": "array", "items": item.schema},
            lambda value, name_source, decimals: [item.write(one, name_source, decimals) for one in value],
        )
    if origin is tuple:
        row = [_shape(one, name, scoped) for one in inside]
        return _Shape(
            {"type": "array", "prefixItems": [one.schema for one in row], "minItems": len(row), "maxItems": len(row)},
            lambda value, name_source, decimals: [
                one.write(part, name_source, decimals) for one, part in zip(row, value, strict=True)
            ],
        )
    if origin is not None and issubclass(origin, Mapping):
        item = _shape(inside[1], name, scoped)
        return _Shape(
            {"type": "object", "additionalProperties": item.schema},
            lambda value, name_source, decimals: {
                key: item.write(one, name_source, decimals) for key, one in value.items()
            },
        )
    if is_dataclass(hint) and isinstance(hint, type):
        # Resolved at write time, because a record may contain its own type.
        return _Shape(
            {"$ref": _REFERENCE + _named(hint, scoped)},
            lambda value, name_source, decimals: _record(hint, scoped).write(value, name_source, decimals),
        )
    if isinstance(hint, type) and issubclass(hint, Enum):
        members = [member.name.lower() for member in hint]
        return _Shape({"type": "string", "enum": members}, lambda value, name_source, decimals: value.name.lower())
    return _plain(hint, name, scoped)


def _one_of(kinds: tuple[Any, ...], scoped: bool) -> _Shape:
    """Return the JSON shape of a union of records, which the field ``event`` tells apart."""
    schemas = [
        {
            "allOf": [{"$ref": _REFERENCE + _named(kind, scoped)}],
            "properties": {"event": {"const": kind.__name__.lower()}},
            "required": ["event"],
        }
        for kind in kinds
    ]
    return _Shape(
        {"anyOf": schemas},
        lambda value, name_source, decimals: {
            "event": type(value).__name__.lower(),
            **_record(type(value), scoped).write(value, name_source, decimals),
        },
    )


def _plain(hint: Any, name: str, scoped: bool) -> _Shape:
    if hint is bytes:
        return _Shape(_HEX, lambda value, name_source, decimals: to_json_value(value))
    if hint is int and name.endswith("_ms"):
        return _Shape(_TIME, lambda value, name_source, decimals: moment(value))
    if hint is int and name.endswith("day"):
        return _Shape(
            {"type": ["string", "null"], "format": "date"},
            lambda value, name_source, decimals: day_text(value) if value else None,
        )
    if hint is int and scoped and not name.endswith("decimals") and name not in _COUNTS:
        return _Shape(
            {"type": "string", "pattern": _NUMBER},
            lambda value, name_source, decimals: f"{amount_of(value, decimals):f}",
        )
    if hint is Decimal:
        return _Shape({"type": "string", "pattern": _NUMBER}, lambda value, name_source, decimals: f"{value:f}")
    kinds = {int: "integer", float: "number", str: "string", bool: "boolean"}
    return _Shape({"type": kinds[hint]} if hint in kinds else {}, lambda value, name_source, decimals: value)


def moment(time_ms: int) -> str | None:
    """Return ISO 8601, always with milliseconds so that it sorts as text; None for 0 and after the year 9999."""
    text = time_text(time_ms)
    if text.isdecimal():
        return None
    return text if "." in text else f"{text[:-1]}.000Z"
