"""A program's interface: its functions and events, the units of their values, and the lines of its source.

The file is a JSON object. ``abi`` is the standard contract ABI, whose parameters may also have a ``unit``. ``lines``
and ``constructor_lines`` list position, line, position, line ... for the code and the creation code. A bare ABI, which
is a list, is accepted too. Anybody can publish such a file, so all of it is validated.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from p2pledger import core
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import suggestion
from p2pledger.primitives.text.parsers import parse_json

CONSTRUCTOR: Final = "__init__"
_NAME: Final = re.compile(r"[A-Za-z_$][\w$]{0,127}", re.ASCII)
_UNIT: Final = re.compile(r"[\w@]{0,128}", re.ASCII)
_BASE_TYPES: Final = frozenset(
    {"address", "bool", "string", "bytes", "tuple"}
    | {f"bytes{size}" for size in range(1, 33)}
    | {f"{sign}int{bits}" for sign in ("", "u") for bits in range(8, 257, 8)}
)
_ARRAY: Final = re.compile(r"(.*)\[([1-9][0-9]{0,8})?\]")
_MAX_DEPTH: Final = 8
_MAX_DECODED_VALUES: Final = 32_768
"""Items of nested arrays can share their bytes, so the size of the data alone does not bound the work of decoding."""


@dataclass(frozen=True, slots=True)
class Parameter:
    """An argument, a result or a field. An array has an ``item``, and a ``length`` unless it is dynamic."""

    name: str
    type: str
    """As it stands in a signature."""
    unit: str = ""
    item: Parameter | None = None
    length: int = 0
    members: tuple[Parameter, ...] = ()
    is_indexed: bool = False

    @property
    def is_word(self) -> bool:
        return self.item is None and not self.members and self.type not in ("string", "bytes")

    def max_values(self, words: int) -> int:
        if self.item is not None:
            return (self.length or words) * self.item.max_values(words)
        return sum(each.max_values(words) for each in self.members) or 1


@dataclass(frozen=True, slots=True)
class Entry:
    """A function, an event or the constructor. ``digest`` is an event's first topic, and begins with the selector."""

    name: str
    inputs: tuple[Parameter, ...] = ()
    outputs: tuple[Parameter, ...] = ()
    is_view: bool = False
    digest: bytes = b""

    @property
    def selector(self) -> bytes:
        return self.digest[:4]


@dataclass(frozen=True, slots=True)
class Interface:
    """The empty interface is that of a program without a published ABI."""

    constructor: Entry = Entry(CONSTRUCTOR)
    functions: tuple[Entry, ...] = ()
    events: tuple[Entry, ...] = ()
    lines: tuple[int, ...] = ()
    constructor_lines: tuple[int, ...] = ()

    @classmethod
    def decode(cls, file: bytes) -> Interface:
        """Parse an ABI file. Raises InvalidInput ``bad_abi``."""
        try:
            found = parse_json(file)
            found = {"abi": found} if isinstance(found, list) else found
            entries = [(each.get("type", "function"), each) for each in found["abi"]]
            constructors = [_entry({**each, "name": CONSTRUCTOR}) for kind, each in entries if kind == "constructor"]
            return cls(
                replace(constructors[0], digest=b"") if constructors else Entry(CONSTRUCTOR),
                tuple(_entry(each) for kind, each in entries if kind == "function"),
                tuple(_entry(each) for kind, each in entries if kind == "event" and not each.get("anonymous")),
                _lines(found.get("lines", [])),
                _lines(found.get("constructor_lines", [])),
            )
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            raise InvalidInput("the program's ABI is not valid", why=ascii(error)[:200], code="bad_abi") from None

    def function(self, name: str, count: int) -> Entry:
        """Return the function of this name; of several, the one with so many parameters."""
        found = [each for each in self.functions if each.name == name]
        if not found:
            hint = suggestion(name, [each.name for each in self.functions])
            hint = hint or "Its ABI is not published. 'p2pledger program publish' does that from the source"
            raise InvalidInput(f"the program has no function {name!r}", hint=hint, code="unknown_function")
        return next((each for each in found if len(each.inputs) == count), found[-1])

    def called(self, data: bytes) -> Entry | None:
        return next((each for each in self.functions if each.selector == data[:4]), None)

    @property
    def getters(self) -> list[Entry]:
        """The functions that show the program's state without an argument."""
        return [each for each in self.functions if each.is_view and each.outputs and not each.inputs]

    @property
    def asset_getters(self) -> list[Entry]:
        """The getters that name the asset of an amount."""
        entries = self.constructor, *self.functions, *self.events
        units = {unit for entry in entries for each in (*entry.inputs, *entry.outputs) for unit in _units(each)}
        return [each for each in self.getters if each.name in units and each.outputs[0].type == "bytes16"]

    def line_at(self, pc: int, *, in_constructor: bool = False) -> int:
        """Return the source line of a position in the code, or 0."""
        lines = self.constructor_lines if in_constructor else self.lines
        index = bisect_right(range(0, len(lines), 2), pc, key=lines.__getitem__)
        return lines[2 * index - 1] if index else 0


def encode_values(parameters: Sequence[Parameter], values: Sequence[Any]) -> bytes:
    """Return the ABI coding of values that fit their parameters."""
    from eth_abi.abi import encode  # It loads slowly.

    return encode([each.type for each in parameters], values)


def decode_values(parameters: Sequence[Parameter], data: bytes) -> tuple[Any, ...] | None:
    """Return the values of which ``data`` is the exact coding, or None. So no other value can hide in the bytes."""
    from eth_abi.abi import decode
    from eth_abi.exceptions import DecodingError

    if sum(each.max_values(len(data) // 32) for each in parameters) > _MAX_DECODED_VALUES:
        return None
    try:
        values = decode([each.type for each in parameters], data)
    except (DecodingError, ValueError, OverflowError):
        return None
    return values if encode_values(parameters, values) == data else None


def _units(parameter: Parameter) -> list[str]:
    inner = parameter.members if parameter.item is None else (parameter.item,)
    return [parameter.unit, *(unit for each in inner for unit in _units(each))]


def _entry(given: dict[str, Any]) -> Entry:
    name = _matching(_NAME, given["name"])
    inputs, outputs = (_parameters(given.get(side, []), 0) for side in ("inputs", "outputs"))
    digest = core.keccak256(f"{name}({','.join(each.type for each in inputs)})".encode())
    return Entry(name, inputs, outputs, given.get("stateMutability") in ("view", "pure"), digest)


def _parameters(given: list[dict[str, Any]], depth: int) -> tuple[Parameter, ...]:
    """A name loses its last underscore, which only sets a parameter apart from an immutable."""
    names = [_matching(_NAME, each.get("name") or f"arg{at}") for at, each in enumerate(given)]
    if len({name.removesuffix("_") for name in names}) == len(names):
        names = [name.removesuffix("_") or name for name in names]
    elif len(set(names)) < len(names):
        raise ValueError("two parameters have one name")
    return tuple(_parameter(name, each["type"], each, depth) for name, each in zip(names, given, strict=True))


def _parameter(name: str, kind: str, given: dict[str, Any], depth: int) -> Parameter:
    unit, is_indexed = _matching(_UNIT, given.get("unit", "")), given.get("indexed") is True
    if depth > _MAX_DEPTH:
        raise ValueError("a type is nested too deeply")
    if array := _ARRAY.fullmatch(kind):
        item = _parameter(name, array[1], given, depth + 1)
        return Parameter(name, f"{item.type}[{array[2] or ''}]", unit, item, int(array[2] or 0), (), is_indexed)
    if kind not in _BASE_TYPES:
        raise ValueError(f"{kind[:40]} is not a type")
    if kind != "tuple":
        return Parameter(name, kind, unit, is_indexed=is_indexed)
    if not (members := _parameters(given["components"], depth + 1)):
        raise ValueError("a struct is empty")
    return Parameter(name, f"({','.join(each.type for each in members)})", members=members, is_indexed=is_indexed)


def _matching(pattern: re.Pattern[str], text: str) -> str:
    if not pattern.fullmatch(text):
        raise ValueError(f"{text[:40]} is not a name")
    return text


def _lines(given: list[int]) -> tuple[int, ...]:
    if len(given) % 2 or not all(type(each) is int and 0 <= each < 2**32 for each in given):
        raise ValueError("the lines are not pairs of numbers")
    return tuple(given)
