"""Validates the tables of every kind of TOML file, so that one mistake has one wording, and writes TOML values.

``saved_text.parse_toml_file`` parses the text. The expected type of a value is given as an annotation: ``int``,
``list[str]`` or ``dict[str, str | int]``. A boolean is never a number, and ``float`` also accepts whole numbers. Errors
about a type do not repeat the value, which may be a secret.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from types import UnionType
from typing import Any, Final, NoReturn, Self, cast, get_args, get_origin

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import suggest_name

_TYPE_NAMES: Final[Mapping[type, tuple[str, str]]] = {
    str: ("a string in quotes", "strings"),
    int: ("a whole number", "whole numbers"),
    float: ("a number", "numbers"),
    bool: ("true or false", "booleans"),
    list: ("a list", "lists"),
    dict: ("a table", "tables"),
}
"""The singular and the plural."""


@dataclass(frozen=True, slots=True)
class TomlTable:
    """A parsed table. A mistake raises ``error`` with ``where`` and ``code``, in a message that ``label`` prefixes."""

    values: Mapping[str, Any]
    where: str = ""
    label: str = ""
    error: type[InvalidInput] = InvalidInput
    code: str | None = None

    def __contains__(self, key: str) -> bool:
        return key in self.values

    def refuse(self, what: str, hint: str = "") -> NoReturn:
        raise self.error(f"{self.label}: {what}" if self.label else what, where=self.where, hint=hint, code=self.code)

    def check_keys(self, known: Collection[str]) -> Self:
        """Refuse an unknown key, and suggest the nearest known one."""
        for key in self.values:
            if key not in known:
                self.refuse(f"there is no setting {key!r}", suggest_name(key, list(known)))
        return self

    def check_types(self, types: Mapping[str, Any]) -> Self:
        """Refuse a key that ``types`` lacks, and a value of another type than it gives. No key is required."""
        self.check_keys(types)
        for key in self.values:
            self.get(key, types[key])
        return self

    def get[T](self, key: str, kind: type[T], default: T | None = None) -> T:
        """Return a value of this type. A key without a default is required."""
        value = self.values.get(key, default)
        if value is None:
            self.refuse(f"{key} is missing")
        if not _has_type(value, kind):
            self.refuse(f"{key} must be {_type_name(kind)}", _header_hint(key, kind))
        return cast("T", value)

    def number[Number: (int, float)](
        self, key: str, default: Number | None, minimum: Number, maximum: Number
    ) -> Number:
        """Return a number within inclusive bounds. It must be whole if ``maximum`` is an ``int``."""
        kind = type(maximum)
        if not minimum <= (value := self.get(key, kind, default)) <= maximum:  # This refuses NaN too.
            self.refuse(f"{key} must be from {minimum:.15g} to {maximum:.15g}")
        return kind(value)


def _has_type(value: Any, kind: Any) -> bool:
    if isinstance(kind, UnionType):
        return any(_has_type(value, each) for each in get_args(kind))
    if container := get_origin(kind):
        items = value.values() if isinstance(value, dict) else value
        return type(value) is container and all(_has_type(item, get_args(kind)[-1]) for item in items)
    return kind is Any or type(value) is kind or (kind is float and type(value) is int)


def _type_name(kind: Any, *, plural: bool = False) -> str:
    inner = get_args(kind)
    if isinstance(kind, UnionType):
        return " or ".join(_type_name(each, plural=plural) for each in inner)
    name = _TYPE_NAMES[get_origin(kind) or kind][plural]
    return f"{name} of {_type_name(inner[-1], plural=True)}" if inner and inner[-1] is not Any else name


def _header_hint(key: str, kind: Any) -> str:
    """Return how to write a list or a table of tables; empty for other types."""
    if not any(get_origin(each) is dict for each in get_args(kind)):
        return ""
    return "Begin each with a header " + ("in [[double brackets]]" if get_origin(kind) is list else f"[{key}.NAME]")


def toml_value(value: object) -> str:
    """Format a string, an integer, a boolean or a list of them. JSON writes these alike, but leaves DEL unescaped."""
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
