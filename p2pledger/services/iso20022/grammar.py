"""The notation of the element tables, and the validation of a document against such a table.

A table is a tree of ``Part``. It covers only as much of a schema as the gateway needs: the inside of an element without
``content`` is not validated.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal
from math import inf
from typing import Final, Literal
from xml.etree.ElementTree import Element

_INSTANCE: Final = "{http://www.w3.org/2001/XMLSchema-instance}"
_DAY: Final = r"\d{4}-\d\d-\d\d"
_ZONE: Final = r"(Z|[+-](0\d|1[0-4]):[0-5]\d)?"
_LEXICAL: Final = {
    "boolean": ("true|false|1|0", "true or false"),
    "decimal": (r"[+-]?(\d+\.?\d*|\.\d+)", "a number such as 5012.50"),
    "date": (_DAY + _ZONE, "a date such as 2026-03-02"),
    "dateTime": (rf"{_DAY}T\d\d:\d\d:\d\d(\.\d+)?{_ZONE}", "a time such as 2026-03-02T10:00:00Z"),
}
_OCCURRENCES: Final = {"": (1, 1), "?": (0, 1), "*": (0, inf)}

type Use = Literal["honoured", "descriptive", "refused"]


@dataclass(frozen=True, slots=True)
class Value:
    """A simple type of XML Schema with its facets. ``has_currency``: it needs the attribute ``Ccy``."""

    base: str = "string"
    max_length: float = inf
    pattern: str = ""
    codes: tuple[str, ...] = ()
    digits: int = 0
    decimals: int = 0
    is_signed: bool = False
    has_currency: bool = False


@dataclass(frozen=True, slots=True)
class Group:
    """A sequence or a choice. An open group may also have elements that it does not list."""

    parts: tuple[Part, ...]
    is_choice: bool = False
    is_open: bool = False
    by_name: dict[str, Part] = field(init=False, repr=False, compare=False)
    positions: dict[str, int] = field(init=False, repr=False, compare=False)
    required: frozenset[str] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        required = () if self.is_choice else (part.name for part in self.parts if part.min_occurs)
        object.__setattr__(self, "by_name", {part.name: part for part in self.parts})
        object.__setattr__(self, "positions", {name: position for position, name in enumerate(self.by_name)})
        object.__setattr__(self, "required", frozenset(required))


@dataclass(frozen=True, slots=True)
class Part:
    """The definition of one XML element in an element table.

    An element whose ``use`` is refused is still allowed with a value in ``accepted``. For any other value, ``code`` is
    the rejection reason.
    """

    name: str
    min_occurs: int
    max_occurs: float
    use: Use
    content: Value | Group | None = None
    why: str = ""
    code: str = ""
    accepted: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Refusal:
    """A refused element. ``element`` is its path, followed by its value if other values are accepted."""

    element: str
    why: str
    code: str


BOOLEAN: Final = Value("boolean")
DATE: Final = Value("date")
TIME: Final = Value("dateTime")
NUMBER: Final = Value("decimal", digits=18, decimals=17, is_signed=True)
FACE_AMOUNT: Final = Value("decimal", digits=18, decimals=5)
AMOUNT: Final = Value("decimal", digits=18, decimals=5, has_currency=True)
BIC: Final = Value(pattern="[A-Z0-9]{4}[A-Z]{2}[A-Z0-9]{2}([A-Z0-9]{3})?")
ISIN: Final = Value(pattern="[A-Z]{2}[A-Z0-9]{9}[0-9]")
_CURRENCY: Final = Value(pattern="[A-Z]{3}")
_NO_ELEMENTS: Final = Group(())


def text(max_length: int) -> Value:
    return Value(max_length=max_length)


def codes(names: str) -> Value:
    return Value(codes=tuple(names.split()))


def sequence(*parts: Part | list[Part], is_open: bool = False) -> Group:
    return Group(tuple(each for part in parts for each in (part if isinstance(part, list) else [part])), False, is_open)


def choice(*parts: Part | list[Part]) -> Group:
    return Group(sequence(*parts).parts, is_choice=True)


def _occurring(name: str) -> tuple[str, int, float]:
    """Parse an element's name and occurrence. ``Name`` is mandatory, ``Name?`` optional and ``Name*`` repeatable."""
    bare = name.rstrip("?*")
    return bare, *_OCCURRENCES[name[len(bare) :]]


def honoured(name: str, content: Value | Group) -> Part:
    """Define an element that the gateway acts on."""
    return Part(*_occurring(name), "honoured", content)


def informational_elements(names: str) -> list[Part]:
    """Define elements that have no effect on settlement."""
    return [Part(*_occurring(name), "descriptive") for name in names.split()]


def refused(names: str, why: str, code: str = "OTHR") -> list[Part]:
    """Define elements that are refused, because they ask for something that the ledger cannot do."""
    return [Part(*_occurring(name), "refused", None, why, code) for name in names.split()]


def only(name: str, content: Value, accepted: str, why: str, code: str = "OTHR") -> Part:
    """Define an element that is refused unless it has one of the accepted values."""
    return Part(*_occurring(name), "refused", content, why, code, tuple(accepted.split()))


def faults(element: Element, content: Value | Group | None, path: str, namespace: str) -> Iterator[str]:
    """Yield each violation of a table, with the path of its element. ``namespace`` includes its braces."""
    if content is None:
        return
    attributes = {name: value for name, value in element.items() if not name.startswith(_INSTANCE)}
    if isinstance(content, Value):
        yield from _value_faults(path, element.text or "", content)
        if content.has_currency and "Ccy" not in attributes:
            yield f"{path}/@Ccy is missing"
        elif content.has_currency:
            yield from _value_faults(f"{path}@Ccy", attributes.pop("Ccy"), _CURRENCY)
        content = _NO_ELEMENTS
    elif "".join([element.text or "", *[child.tail or "" for child in element]]).strip():
        yield f"{path} has text where elements belong"
    for name in attributes:
        yield f"{path} may not have the attribute {name[:60]}"
    if content is _NO_ELEMENTS and not len(element):
        return
    parts, positions = content.by_name, content.positions
    names = [each.tag.removeprefix(namespace) if each.tag[0] == "{" else f"{{}}{each.tag}" for each in element]
    present, reached = set(names), 0
    if len(present) < len(names) or not content.required <= present:
        for name, part in parts.items():
            if name in content.required and name not in present:
                yield f"{path}/{name} is missing"
            elif (count := names.count(name)) > part.max_occurs:
                yield f"{path}/{name} occurs {count} times, and may occur {part.max_occurs}"
    if content.is_choice and len(present) != 1:
        yield f"{path} needs exactly one of {', '.join(parts)}"
    for name, child in zip(names, element, strict=True):
        if name not in parts:
            if not content.is_open:
                yield f"{path}/{name[:100]} is not in the schema"
            continue
        if positions[name] < reached:
            yield f"{path}/{name} must come before {[*parts][reached]}"
        reached = positions[name]
        yield from faults(child, parts[name].content, f"{path}/{name}", namespace)


def refusals(element: Element, group: Group, path: str = "") -> Iterator[Refusal]:
    """Yield the refused descendants of an element, which must have passed ``faults``."""
    for child in element:
        part, value = group.by_name[child.tag.rpartition("}")[2]], (child.text or "").strip()
        if isinstance(part.content, Group):
            yield from refusals(child, part.content, f"{path}{part.name}/")
        elif part.use == "refused" and value not in part.accepted:
            yield Refusal(f"{path}{part.name}{f' {value}' if part.accepted else ''}", part.why, part.code)


def descriptions(element: Element, group: Group, path: str = "") -> Iterator[str]:
    """Yield the paths of the descriptive descendants of an element, which must have passed ``faults``."""
    for child in element:
        part = group.by_name[child.tag.rpartition("}")[2]]
        if isinstance(part.content, Group):
            yield from descriptions(child, part.content, f"{path}{part.name}/")
        elif part.use == "descriptive":
            yield f"{path}{part.name}"


def _value_faults(path: str, given: str, value: Value) -> Iterator[str]:
    if demand := _demand(given, value):
        yield f"{path} is {given[:60]!r}, and must {demand}"


def _demand(given: str, value: Value) -> str:
    """Return the requirement that a text violates; empty if it is valid."""
    if value.codes:
        return "" if given in value.codes else f"be one of {', '.join(value.codes)}"
    if value.pattern:
        return "" if re.fullmatch(value.pattern, given) else f"match {value.pattern}"
    if value.base == "string":
        return "" if 1 <= len(given) <= value.max_length else f"have 1 to {value.max_length} characters"
    (form, words), given = _LEXICAL[value.base], given.strip(" \t\r\n")
    if not re.fullmatch(form, given, re.ASCII):
        return f"be {words}"
    if value.base == "decimal":
        whole, _, fraction = given.lstrip("+-").partition(".")
        fraction = fraction.rstrip("0")
        if len(fraction) > value.decimals:
            return f"have at most {value.decimals} decimals"
        if len(whole.lstrip("0") + fraction) > value.digits:
            return f"have at most {value.digits} digits"
        if not value.is_signed and Decimal(given) < 0:
            return "be at least 0"
    elif value.base != "boolean":
        try:
            date.fromisoformat(given[:10])
            if "T" in given:
                datetime.fromisoformat(given.replace("T24:00:00", "T00:00:00"))
        except ValueError:
            return f"be {words}"
    return ""
