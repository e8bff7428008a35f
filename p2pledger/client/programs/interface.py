"""A program's interface: its functions and events, the units of their values, and the lines of its source.

The file is a JSON object. ``abi`` is the standard contract ABI. Its parameters may also have a ``unit``, the names of
their ``flags``, and ``limits``: the greatest length of each dynamic level, the innermost first. ``lines`` and
``constructor_lines`` list position, line, position, line ... for the code and the creation code. A bare ABI, which is a
list, is accepted too. Anybody can publish such a file, so all of it is validated.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, replace
from operator import index
from typing import Any, Final

from p2pledger import core
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.text.parsers import parse_json

CONSTRUCTOR: Final = "__init__"
_NAME_PATTERN: Final = re.compile(r"[A-Za-z_$][\w$]{0,127}", re.ASCII)
_UNIT_PATTERN: Final = re.compile(r"[\w@]{0,128}", re.ASCII)
_BASE_TYPES: Final = frozenset(
    {"address", "bool", "string", "bytes", "function"}
    | {f"bytes{size}" for size in range(1, 33)}
    | {f"{sign}int{bits}" for sign in ("", "u") for bits in range(8, 257, 8)}
)
_ENCODING_TYPES: Final = {"string": "bytes", "function": "bytes24"}
"""Types that are coded as other types. A string is coded as bytes, since it need not be UTF-8."""
_FIXED_POINT_PATTERN: Final = re.compile(r"(u?)fixed([0-9]{1,3})x([1-7]?[1-9]|[1-8]0)")
_ARRAY_PATTERN: Final = re.compile(r"(.*)\[([1-9][0-9]{0,8})?\]")
_VYPER_DECIMAL_PLACES: Final = 10
MAX_DEPTH: Final = 32


@dataclass(frozen=True, slots=True)
class Parameter:
    """An argument, a result or a field. An array has an ``item``, and a ``length`` unless it is dynamic."""

    name: str
    type: str
    """The type as it is written in a signature."""
    coded_as: str
    """The type with integers for fixed-point numbers, and bytes for strings."""
    size: int = 32
    """The size of the parameter's ABI encoding in bytes; 0 if it is dynamic."""
    unit: str = ""
    item: Parameter | None = None
    length: int = 0
    members: tuple[Parameter, ...] = ()
    is_indexed: bool = False
    places: int = 0
    """The decimal places of a fixed-point number."""
    flags: tuple[str, ...] = ()
    """The member names of a flag type, the lowest bit first."""
    limit: int = 0
    """The most items or bytes that the program takes, if that is known."""

    @property
    def is_word(self) -> bool:
        return self.item is None and not self.members and self.type not in ("string", "bytes")


@dataclass(frozen=True, slots=True)
class AbiEntry:
    """A function, an event, an error or the constructor.

    ``digest`` begins with the selector, and is an event's first topic. An anonymous event has none.
    """

    name: str
    inputs: tuple[Parameter, ...] = ()
    outputs: tuple[Parameter, ...] = ()
    is_view: bool = False
    digest: bytes = b""

    @property
    def selector(self) -> bytes:
        return self.digest[:4]

    @property
    def signature(self) -> str:
        return f"{self.name}({','.join(each.type for each in self.inputs)})"


@dataclass(frozen=True, slots=True)
class Interface:
    """A program's ABI. It is empty for a program without a published one."""

    constructor: AbiEntry = AbiEntry(CONSTRUCTOR)
    functions: tuple[AbiEntry, ...] = ()
    events: tuple[AbiEntry, ...] = ()
    lines: tuple[int, ...] = ()
    constructor_lines: tuple[int, ...] = ()
    errors: tuple[AbiEntry, ...] = ()

    @classmethod
    def decode(cls, file: bytes) -> Interface:
        """Parse an ABI file. Raises InvalidInput ``bad_abi``."""
        try:
            found = parse_json(file)
            found = {"abi": found} if isinstance(found, list) else found
            entries = [(each.get("type", "function"), each) for each in found["abi"]]
            constructors = [
                _parse_entry({**each, "name": CONSTRUCTOR}) for kind, each in entries if kind == "constructor"
            ]
            return cls(
                replace(constructors[0], digest=b"") if constructors else AbiEntry(CONSTRUCTOR),
                tuple(_parse_entry(each) for kind, each in entries if kind == "function"),
                tuple(_parse_entry(each) for kind, each in entries if kind == "event"),
                _parse_source_map(found.get("lines", [])),
                _parse_source_map(found.get("constructor_lines", [])),
                tuple(_parse_entry(each) for kind, each in entries if kind == "error"),
            )
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            raise InvalidInput("the program's ABI is not valid", why=ascii(error)[:200], code="bad_abi") from None

    def overloads(self, name: str) -> list[AbiEntry]:
        """Return the functions with this name or signature. Raises InvalidInput ``unknown_function``."""
        found = [each for each in self.functions if name in (each.name, each.signature)]
        if not found:
            hint = suggest_name(name, [each.signature if "(" in name else each.name for each in self.functions])
            hint = hint or "Its ABI is not published. 'p2pledger program publish' does that from the source"
            raise InvalidInput(f"the program has no function {name!r}", hint=hint, code="unknown_function")
        return found

    def function(self, name: str, count: int) -> AbiEntry:
        """Return the function with this name. Among overloads, prefer the first that has ``count`` parameters."""
        found = self.overloads(name)
        return next((each for each in found if len(each.inputs) == count), found[-1])

    def function_for_calldata(self, data: bytes) -> AbiEntry | None:
        return next((each for each in self.functions if each.selector == data[:4]), None)

    @property
    def getters(self) -> list[AbiEntry]:
        """The functions that show the program's state without an argument."""
        return [each for each in self.functions if each.is_view and each.outputs and not each.inputs]

    @property
    def asset_getters(self) -> list[AbiEntry]:
        """The getters that name the asset of an amount."""
        entries = self.constructor, *self.functions, *self.events, *self.errors
        units = {
            unit for entry in entries for each in (*entry.inputs, *entry.outputs) for unit in _declared_units(each)
        }
        return [each for each in self.getters if each.name in units and each.outputs[0].type == "bytes16"]

    def line_at(self, pc: int, *, in_constructor: bool = False) -> int:
        """Return the source line of a position in the code, or 0."""
        lines = self.constructor_lines if in_constructor else self.lines
        count = bisect_right(range(0, len(lines), 2), pc, key=lines.__getitem__)
        return lines[2 * count - 1] if count else 0


def encode_values(parameters: Sequence[Parameter], values: Sequence[Any]) -> bytes:
    """Return the ABI encoding of values that fit their parameters."""
    from eth_abi.abi import encode  # It loads slowly.

    return encode([each.coded_as for each in parameters], values)


def decode_values(parameters: Sequence[Parameter], data: bytes) -> tuple[Any, ...] | None:
    """Decode ABI data, or return None unless it is the canonical encoding.

    The check keeps extra data from hiding in the bytes.
    """
    from eth_abi.abi import decode
    from eth_abi.exceptions import DecodingError

    try:
        if _encoding_end(parameters, data, 0) != len(data):
            return None
        values = decode([each.coded_as for each in parameters], data)
    except DecodingError, ValueError, OverflowError:
        return None
    return values if encode_values(parameters, values) == data else None


def _encoding_end(parameters: Sequence[Parameter], data: bytes, start: int) -> int:
    """Return where the coding of a tuple ends. Raises ValueError unless each dynamic part follows the one before.

    Parts that shared their bytes could make a decoder's work grow exponentially with their depth.
    """
    head, tail = start, start + sum(each.size or 32 for each in parameters)
    for each in parameters:
        if not each.size:
            if start + int.from_bytes(data[head : head + 32], "big") != tail or tail >= len(data):
                raise ValueError("an offset in the ABI-encoded data is not valid")
            count = each.length
            if not each.members and not count:
                count, tail = int.from_bytes(data[tail : tail + 32], "big"), tail + 32
            if each.item is not None and 32 * count > len(data) - tail:
                raise ValueError("a list's length exceeds the ABI-encoded data")
            parts = each.members if each.item is None else (each.item,) * count
            tail = _encoding_end(parts, data, tail) if parts else tail + count + -count % 32
        head += each.size or 32
    return tail


def _declared_units(parameter: Parameter) -> list[str]:
    inner = parameter.members if parameter.item is None else (parameter.item,)
    return [parameter.unit, *(unit for each in inner for unit in _declared_units(each))]


def _parse_entry(given: dict[str, Any]) -> AbiEntry:
    name = _require_match(_NAME_PATTERN, given["name"])
    inputs, outputs = (_parse_parameters(given.get(side, []), 0) for side in ("inputs", "outputs"))
    entry = AbiEntry(name, inputs, outputs, given.get("stateMutability") in ("view", "pure"))
    return entry if given.get("anonymous") else replace(entry, digest=core.keccak256(entry.signature.encode()))


def _parse_parameters(given: list[dict[str, Any]], depth: int) -> tuple[Parameter, ...]:
    """Parse ABI parameters. A trailing underscore, which only distinguishes a name from an immutable, is dropped."""
    names = [_require_match(_NAME_PATTERN, each.get("name") or f"arg{at}") for at, each in enumerate(given)]
    if len({name.removesuffix("_") for name in names}) == len(names):
        names = [name.removesuffix("_") or name for name in names]
    elif len(set(names)) < len(names):
        raise ValueError("two parameters have the same name")
    return tuple(_parse_parameter(name, each["type"], each, depth) for name, each in zip(names, given, strict=True))


def _parse_parameter(name: str, kind: str, given: dict[str, Any], depth: int) -> Parameter:
    if depth > MAX_DEPTH:
        raise ValueError("a type is nested too deeply")
    unit, array = _require_match(_UNIT_PATTERN, given.get("unit", "")), _ARRAY_PATTERN.fullmatch(kind)
    found, limits = (
        Parameter(name, kind, kind, unit=unit, is_indexed=given.get("indexed") is True),
        [*given.get("limits", ())],
    )
    if kind in ("string", "bytes") or kind.endswith("[]"):
        found = replace(found, size=0, limit=index(limits.pop()) if limits else 0)
    if array:
        item, length = _parse_parameter(name, array[1], {**given, "limits": limits}, depth + 1), int(array[2] or 0)
        kind, coded_as = (f"{each}[{length or ''}]" for each in (item.type, item.coded_as))
        return replace(found, type=kind, coded_as=coded_as, size=length * item.size, item=item, length=length)
    if kind == "tuple":
        if not (members := _parse_parameters(given["components"], depth + 1)):
            raise ValueError("a struct is empty")
        kinds, coded, sizes = zip(*((each.type, each.coded_as, each.size) for each in members), strict=True)
        kind, coded_as = f"({','.join(kinds)})", f"({','.join(coded)})"
        return replace(found, type=kind, coded_as=coded_as, size=sum(sizes) * all(sizes), unit="", members=members)
    places = _VYPER_DECIMAL_PLACES if kind == "int168" and given.get("internalType") == "decimal" else 0
    if fixed := _FIXED_POINT_PATTERN.fullmatch(kind):
        kind, places = f"{fixed[1]}int{fixed[2]}", int(fixed[3])
    if kind not in _BASE_TYPES:
        raise ValueError(f"{found.type[:40]} is not a type")
    flags = tuple(_require_match(_NAME_PATTERN, each) for each in given.get("flags", ())) if kind == "uint256" else ()
    return replace(found, coded_as=_ENCODING_TYPES.get(kind, kind), places=places, flags=flags)


def _require_match(pattern: re.Pattern[str], text: str) -> str:
    if not pattern.fullmatch(text):
        raise ValueError(f"{text[:40]} is not a name")
    return text


def _parse_source_map(given: list[int]) -> tuple[int, ...]:
    if len(given) % 2 or not all(type(each) is int and 0 <= each < 2**32 for each in given):
        raise ValueError("the table of source lines is not a list of pairs of numbers")
    return tuple(given)
