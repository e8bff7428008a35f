"""Converts between a program's ABI values and the values that users read and write.

    in the program                 people write                            and get
    address                        a party's name, or an account           the name, else 0x and the address
    bytes16                        an asset, such as CNY@ICBC              the same
    integer with an asset as unit  1050.25                                 an Amount, which is a Decimal
    integer with unit price        99.5                                    a Decimal; the program counts 10^-18
    integer with unit rate         80%                                     a Rate, which is the Decimal 0.8
    integer with unit time         2027-03-02, a time, or 30d from now     a datetime; the program counts seconds
    decimal                        5.25                                    a Decimal; the program counts 10^-10
    flag                           BUY|SELL                                Flags, which is an int
    array, struct                  a list or dict; or a,b and a,1;b,2      a list, a dict

A unit that names an asset is a ``bytes16`` beside the amount, else a getter of the program, else the asset itself.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, date, datetime
from decimal import Decimal
from json import JSONDecodeError
from operator import length_hint
from typing import Any, Final

from p2pledger import core
from p2pledger.client.programs.interface import AbiEntry, Interface, Parameter, decode_values, encode_values
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.conversions import convert_argument
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.programs import ADDRESS_BYTES, Allowance, address_of
from p2pledger.primitives.names import asset_id, asset_text, suggest_name
from p2pledger.primitives.notation.quoting import split, unquote_name
from p2pledger.primitives.notation.values import Names, parse_scalar
from p2pledger.primitives.responses.programs import ProgramEvent
from p2pledger.primitives.schema.fields import Account, Switch
from p2pledger.primitives.text.amounts import number_text, parse_amount
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.parsers import parse_json, reject_duplicate_keys
from p2pledger.primitives.text.typed_text import normalise_characters, normalise_number
from p2pledger.primitives.text.typed_times import read_day, read_time

SCALED_UNITS: Final = ("price", "rate", "time")
"""The units that are not assets."""
type Arguments = Mapping[str, Any] | Sequence[Any]
"""A function's arguments: a mapping by name, or a sequence in the order of the parameters."""

_FIXED_POINT_DECIMALS: Final = 18
_DURATION_PATTERN: Final = re.compile(r"([0-9]{1,7}) ?([smhd])")
_SECONDS_PER_UNIT: Final = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}
_TODAY_PATTERN: Final = re.compile(r"today(?:\+([0-9]{1,5}))?")
_MAX_TIME: Final = 253_402_300_799
"""The last second of the year 9999, in Unix time."""
_GROUPED_NUMBER_PATTERN: Final = re.compile(r"(?<![\w.])[0-9]{1,3},(0[0-9]{2}(?![0-9])|[0-9]{3}\.[0-9])")
"""Matches a comma in a list of numbers that is probably a thousands separator."""
_ERROR_ABI: Final = AbiEntry("Error", (Parameter("reason", "string", "bytes", 0),), digest=bytes.fromhex("08c379a0"))
_PANIC_ABI: Final = AbiEntry("Panic", (Parameter("code", "uint256", "uint256"),), digest=bytes.fromhex("4e487b71"))
_PANIC_MESSAGES: Final = {
    0x00: "a fault in code that the compiler has added",
    0x01: "an assertion has failed",
    0x11: "arithmetic overflow or underflow",
    0x12: "division by zero",
    0x21: "the value is not in the enumeration",
    0x22: "a byte array in storage is malformed",
    0x31: "pop from an empty array",
    0x32: "index out of range",
    0x41: "too much memory",
    0x51: "call of a function variable that is not set",
}
"""The descriptions of Solidity's panic codes."""


class Amount(Decimal):
    """A Decimal that knows its asset."""

    asset: str = ""

    def __reduce__(self) -> Any:
        return type(self), (str(self),), vars(self)  # Decimal's own would drop the asset.


class Rate(Decimal):
    """A Decimal that is shown in per cent."""


class Flags(int):
    """A value of a Vyper flag, with the names of the members that are set."""

    names: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Event:
    """An event or an error. An event that the ABI lacks has no ``name``, and its topics and data as fields."""

    name: str
    fields: Mapping[str, Any]

    def __str__(self) -> str:
        return call_text(self.name or "unknown event", self.fields)


@dataclass(frozen=True, slots=True)
class AbiCoder:
    """Encodes and decodes one program's ABI values. ``assets`` has the results of its ``asset_getters``, by name."""

    interface: Interface
    names: Names
    assets: Mapping[str, bytes] = field(default_factory=dict)
    now_ms: int = 0
    accounts_at: Callable[[bytes], Sequence[bytes]] | None = None
    """A callback that returns the accounts with a given address. By default the accounts in ``names`` are searched."""

    def encode(self, entry: AbiEntry, arguments: Arguments) -> bytes:
        """Return the data of a call, or a constructor's arguments. Raises InvalidInput, naming the wrong argument."""
        try:
            return entry.selector + encode_values(entry.inputs, self._parse_record(entry.inputs, arguments))
        except InvalidInput as error:
            error.where = ", ".join(filter(None, (signature_text(entry), error.where)))
            raise

    def encode_call(
        self, function: str, arguments: Any, arrange: Callable[[AbiEntry, Any], Arguments] = lambda _, given: given
    ) -> tuple[AbiEntry, bytes]:
        """Return the one function of this name or signature that the arguments fit, and the data of the call."""
        fitting, errors = [], list[tuple[bool, int, int, InvalidInput]]()
        for entry in self.interface.overloads(function):
            try:
                fitting.append((entry, self.encode(entry, arrange(entry, arguments))))
            except InvalidInput as error:
                distance = abs(len(entry.inputs) - length_hint(arguments))
                errors.append((error.code == "unknown_field", distance, len(errors), error))
        if not fitting:
            raise min(errors)[-1]
        if len(signatures := sorted({entry.signature for entry, _ in fitting})) > 1:
            hint = f"Name one: {' or '.join(signatures)}"
            raise InvalidInput(f"the arguments match several functions named {function}", hint=hint, code="ambiguous")
        return fitting[0]

    def decode_arguments(self, entry: AbiEntry, data: bytes) -> dict[str, Any] | None:
        """Return the arguments in the data after the selector; None if it does not fit the ABI."""
        values = decode_values(entry.inputs, data)
        return None if values is None else self._display_record(entry.inputs, values)

    def decode_result(self, entry: AbiEntry, data: bytes, output: bytes) -> Any:
        """Return what a call has returned: nothing, a value or a tuple. Output that does not fit stays bytes."""
        values = decode_values(entry.outputs, output)
        if values is None:
            return output
        shown = tuple(self.with_argument_assets(entry, data[4:])._display_record(entry.outputs, values).values())
        return shown if len(shown) > 1 else shown[0] if shown else None

    def call_text(self, data: bytes) -> str:
        """Describe the data of a call, such as ``rule(award=60.00 CNY@ICBC)``."""
        entry = self.interface.function_for_calldata(data)
        arguments = None if entry is None else self.decode_arguments(entry, data[4:])
        return f"0x{data.hex()}" if entry is None or arguments is None else call_text(entry.name, arguments)

    def decode_event(self, event: ProgramEvent) -> Event:
        found = []
        for entry in (each for each in self.interface.events if not each.digest or (each.digest,) == event.topics[:1]):
            # The topic of a long value is its hash.
            inputs = [
                Parameter(each.name, "bytes32", "bytes32", is_indexed=True)
                if each.is_indexed and not each.is_word
                else each
                for each in entry.inputs
            ]
            indexed = b"".join(event.topics[bool(entry.digest) :])
            topics = decode_values([each for each in inputs if each.is_indexed], indexed)
            data = decode_values([each for each in inputs if not each.is_indexed], event.data)
            if topics is not None and data is not None:
                sources = iter(data), iter(topics)
                fields = self._display_record(inputs, [next(sources[one.is_indexed]) for one in inputs])
                if entry.digest:
                    return Event(entry.name, fields)
                found.append(Event(entry.name, fields))
        # Only its form identifies an anonymous event.
        return found[0] if len(found) == 1 else Event("", {"topics": list(event.topics), "data": event.data})

    def decode_error(self, output: bytes) -> Event | None:
        """Return the error in the output of a run that has reverted: Error, Panic, or one of the ABI."""
        for entry in (each for each in (_ERROR_ABI, _PANIC_ABI, *self.interface.errors) if each.selector == output[:4]):
            if (fields := self.decode_arguments(entry, output[4:])) is not None:
                return Event(entry.name, fields)
        return None

    def describe_failure(self, output: bytes, stated: str) -> str:
        """Describe a failure by its output. ``stated`` is the ledger's short description."""
        error, stated = self.decode_error(output), escape_invisible(stated)
        if output[:4] == _ERROR_ABI.selector:
            text = error and error.fields.get("reason")
            return escape_invisible(text) if text and isinstance(text, str) else stated
        if error is None:
            return f"unknown error 0x{output[:100].hex()}{'...' * (len(output) > 100)}" if output else stated
        if output[:4] == _PANIC_ABI.selector and (code := error.fields.get("code")) is not None:
            return f"panic {code:#04x}: {_PANIC_MESSAGES.get(code, 'unknown code')}"
        return str(error)

    def with_argument_assets(self, entry: AbiEntry, data: bytes) -> AbiCoder:
        """Return a coder that also knows the assets among a call's arguments, which amounts may use as units."""
        return self._with_assets_from(entry.inputs, decode_values(entry.inputs, data))

    def _with_assets_from(self, parameters: Sequence[Parameter], values: Sequence[Any] | None) -> AbiCoder:
        found = {each.name: one for each, one in zip(parameters, values or (), strict=False) if each.type == "bytes16"}
        return replace(self, assets={**self.assets, **found}) if found else self

    def _asset_of_unit(self, unit: str) -> bytes:
        with suppress(InvalidInput):
            return self.assets.get(unit) or asset_id(unit)
        return b""

    # --- from people --------------------------------------------------------------------------------------------------

    def _parse_record(self, parameters: Sequence[Parameter], given: Arguments) -> list[Any]:
        known = [each.name for each in parameters]
        if not isinstance(given, Mapping):
            if isinstance(given, str | bytes) or not isinstance(given, Sequence):
                raise InvalidInput(f"{given!r:.80} is not a list or a dict of values", code="bad_field")
            if len(given) > len(known):
                raise InvalidInput(f"it takes {len(known)} values, not {len(given)}", code="bad_field")
            given = dict(zip(known, given, strict=False))
        for name in (each for each in given if each not in known):
            raise InvalidInput(
                f"there is no parameter or field {name!r}", hint=suggest_name(str(name), known), code="unknown_field"
            )
        if missing := [name for name in known if name not in given]:
            raise InvalidInput(f"missing: {', '.join(missing)}", code="missing_field")
        assets = [each for each in parameters if each.type == "bytes16"]
        coder = self._with_assets_from(assets, [self._parse_argument(each, given[each.name]) for each in assets])
        return [coder._parse_argument(each, given[each.name]) for each in parameters]

    def _parse_argument(self, parameter: Parameter, given: Any) -> Any:
        try:
            return self._parse_value(parameter, given)
        except InvalidInput as error:
            error.where = ", ".join(filter(None, (parameter.name, error.where)))
            raise
        except (ValueError, OverflowError) as error:
            what = f"{given!r:.80} is not a valid {type_text(parameter)}"
            raise InvalidInput(
                what, where=parameter.name, why=escape_invisible(str(error))[:200], code="bad_field"
            ) from None

    def _parse_value(self, parameter: Parameter, given: Any) -> Any:
        kind = parameter.coded_as
        if parameter.item is not None:
            return [self._parse_value(parameter.item, each) for each in _array_items(parameter, parameter.item, given)]
        given = convert_argument(given)
        if parameter.members:
            return self._parse_record(parameter.members, _split_parts(given, ","))
        if kind == "bool":
            return parse_scalar(Switch(parameter.name), given, self.names)
        if parameter.flags:
            return _parse_flags(parameter.flags, given)
        if "int" in kind:
            number, bits = self._parse_number(parameter, given), int(kind.partition("int")[2])
            if not (0 <= number < 2**bits if kind[0] == "u" else -(2 ** (bits - 1)) <= number < 2 ** (bits - 1)):
                raise ValueError(f"it is out of the range of {_type_name(parameter)}")
            return number
        if parameter.type == "string":
            if not isinstance(given, str):
                raise ValueError("it must be a string; in JSON, put it in double quotes")
            given = given.encode()  # It refuses surrogates.
        elif isinstance(given, str) and given.startswith("0x"):
            given = _parse_address(given[2:]) if kind == "address" else bytes.fromhex(given[2:])
        elif isinstance(given, str) and kind == "address":
            given = address_of(parse_scalar(Account(parameter.name), given, self.names))
        elif isinstance(given, str) and kind == "bytes16":
            given = resolve_asset(given, self.names)
        size = ADDRESS_BYTES if kind == "address" else int(kind[5:] or 0)
        if not isinstance(given, bytes) or size not in (0, len(given)):
            raise ValueError(f"it must be {size or 'any number of'} bytes, written as 0x and hexadecimal digits")
        if 0 < parameter.limit < len(given):
            raise ValueError(f"it has {len(given):,} bytes, and the program takes at most {parameter.limit:,}")
        return given

    def _parse_number(self, parameter: Parameter, given: Any) -> int:
        unit = parameter.unit
        if parameter.places and unit not in ("", "price", "rate"):
            raise ValueError(f"a decimal cannot have the unit {unit}")
        if unit == "time" and isinstance(given, date | str):
            return self._parse_time(given if isinstance(given, str) else given.isoformat())
        if isinstance(given, bool) or not isinstance(given, int | str | Decimal):
            raise ValueError("use a string, an int or a Decimal; a float is not exact")
        if isinstance(given, Decimal) and not (given.is_finite() and abs(given.adjusted()) < 100):
            raise ValueError("it is out of range")
        text = number_text(given)
        if unit == "rate" and not isinstance(given, Decimal):
            if not text.endswith("%"):
                raise ValueError("a rate must end in %")
            return _parse_fixed_point(text[:-1], _decimal_places(parameter), shift=2)
        if unit in ("", *SCALED_UNITS):
            return _parse_fixed_point(text, _decimal_places(parameter))
        asset = self._asset_of_unit(unit)
        if asset not in self.names.decimals:
            raise InvalidInput(
                f"the amount's asset is given by {unit}, which does not name a known asset", code="unknown_asset"
            )
        name, decimals = asset_text(asset), self.names.decimals[asset]
        if isinstance(given, Amount) and given.asset not in ("", name):
            raise ValueError(f"it is an amount of {given.asset}, not of {name}")
        text = normalise_characters(text.removesuffix(f" {name}"))
        with suppress(ValueError):  # Unlike a holding, a program's amount may exceed 64 bits, or be negative.
            if abs(units := _parse_fixed_point(text, decimals)) > U64_MAX:
                return units
        return parse_amount(text.removeprefix("-"), decimals, name) * (-1 if text.startswith("-") else 1)

    def _parse_time(self, text: str) -> int:
        if span := _DURATION_PATTERN.fullmatch(text):
            return self.now_ms // 1_000 + int(span[1]) * _SECONDS_PER_UNIT[span[2]]
        if today := _TODAY_PATTERN.fullmatch(text):
            return (self.now_ms // DAY_MS + int(today[1] or 0)) * _SECONDS_PER_UNIT["d"]
        if text == "0":  # No time, as it is shown.
            return 0
        if text.isdecimal():
            raise ValueError("write a date, a time with its offset, today+30, or a duration such as 8h")
        if ":" in text:
            return read_time(re.sub(r"(?<=:\d\d)\.\d+", "", text)) // 1_000
        return read_day(text) * _SECONDS_PER_UNIT["d"]

    # --- for people ---------------------------------------------------------------------------------------------------

    def _display_record(self, parameters: Sequence[Parameter], values: Sequence[Any]) -> dict[str, Any]:
        coder = self._with_assets_from(parameters, values)
        return {each.name: coder._display_value(each, value) for each, value in zip(parameters, values, strict=True)}

    def _display_value(self, parameter: Parameter, value: Any) -> Any:
        unit = parameter.unit
        if parameter.item is not None:
            return [self._display_value(parameter.item, each) for each in value]
        if parameter.members:
            return self._display_record(parameter.members, value)
        if parameter.type == "address":
            address = bytes.fromhex(value[2:])
            found = (self.accounts_at or self.names.parties_at)(address)
            return (self.names.name_of(found[0]) if len(found) == 1 else "") or f"0x{address.hex()}"
        if parameter.type == "bytes16" and value in self.names.decimals:
            return asset_text(value)
        if parameter.type == "string":
            with suppress(UnicodeDecodeError):
                return value.decode()
        if parameter.flags and not value >> len(parameter.flags):
            flags = Flags(value)
            flags.names = tuple(name for bit, name in enumerate(parameter.flags) if value >> bit & 1)
            return flags
        if type(value) is int and (places := _decimal_places(parameter)):
            text = f"{Decimal(f'{value}e-{places}'):f}".rstrip("0").rstrip(".")
            return Rate(text) if unit == "rate" else Decimal(text)
        if type(value) is not int or not unit:
            return value
        if unit == "time":
            return datetime.fromtimestamp(value, UTC) if 0 < value <= _MAX_TIME else value
        return amount_of(value, self._asset_of_unit(unit), self.names)


def amount_of(units: int, asset: bytes, names: Names) -> Amount:
    """Return an amount of an asset; in smallest units if the asset is unknown."""
    is_known = bool(asset) and asset in names.decimals
    amount = Amount(f"{units}e-{names.decimals[asset] if is_known else 0}")
    amount.asset = asset_text(asset) if is_known else "units"
    return amount


def resolve_asset(text: str, names: Names) -> bytes:
    if (asset := asset_id(text)) not in names.decimals:
        hint = suggest_name(text, list(map(asset_text, names.decimals)))
        raise InvalidInput(f"there is no asset {text}", hint=hint, code="unknown_asset")
    return asset


def parse_allowances(given: str | Sequence[str], names: Names) -> tuple[Allowance, ...]:
    """Parse allowances such as ``5012.50 CNY@ICBC``."""
    found = []
    for text in given if isinstance(given, list | tuple | Set) else [given]:
        amount, _, name = text.strip().rpartition(" ") if isinstance(text, str) else ("", "", "")
        if not amount or "@" not in name:
            hint = "Write the amount and the asset, such as '5012.50 CNY@ICBC'"
            raise InvalidInput(f"{text!r} is not an allowance", hint=hint, code="bad_field")
        asset = resolve_asset(name, names)
        found.append(Allowance(asset, parse_amount(amount, names.decimals[asset], name)))
    return tuple(found)


def _array_items(array: Parameter, item: Parameter, given: Any) -> Sequence[Any]:
    is_flat = item.item is None and not item.members
    text = re.sub(r'"[^"]*"', '""', given) if isinstance(given, str) and not given.lstrip().startswith("[") else ""
    if is_flat and "int" in item.coded_as and not array.length and _GROUPED_NUMBER_PATTERN.search(text):
        raise ValueError("a comma may separate thousands or items; put a space after each comma between items")
    items = _split_parts(given, "," if is_flat else ";")
    if not isinstance(items, list | tuple) or array.length not in (0, len(items)):
        raise ValueError(f"it must be a list of {array.length or 'any number of'} items")
    if 0 < array.limit < len(items):
        raise ValueError(f"it has {len(items):,} items, and the program takes at most {array.limit:,}")
    return items


def _split_parts(given: Any, separator: str) -> Any:
    if not isinstance(given, str):
        return given
    if given.lstrip().startswith(("[", "{")):
        try:
            return parse_json(given, make_object=reject_duplicate_keys, decimal=str)
        except JSONDecodeError as error:
            raise ValueError(f"a value that begins with a bracket is read as JSON: {error}") from None
    parts = split(given, separator) if given.strip() else []
    return parts if separator == ";" else [unquote_name(each) for each in parts]


def _decimal_places(parameter: Parameter) -> int:
    return parameter.places or (_FIXED_POINT_DECIMALS if parameter.unit in ("price", "rate") else 0)


def _parse_fixed_point(text: str, places: int, shift: int = 0) -> int:
    """Return a number times 10^(places - shift), which must be whole."""
    whole, _, fraction = normalise_number(text).partition(".")
    number, rest = divmod(int(whole + fraction) * 10**places, 10 ** (len(fraction) + shift))
    if rest:
        most = max(places - shift, 0)
        raise ValueError(f"it has more than {most} decimals" if places else "the program declares no unit for it")
    return int(number)


def _parse_flags(flags: tuple[str, ...], given: Any) -> int:
    """Return the value of a flag from its number or the names of its members."""
    if isinstance(given, str):
        given = int(given) if given.isdecimal() else [each.strip() for each in given.split("|") if given]
    if isinstance(given, list | tuple | Set) and all(each in flags for each in given):
        return sum(1 << bit for bit, name in enumerate(flags) if name in given)
    if isinstance(given, bool) or not isinstance(given, int) or given >> len(flags):
        raise ValueError(f"it must be one or more of {', '.join(flags)}, joined by |")
    return int(given)


def _parse_address(digits: str) -> bytes:
    """Parse an address, and verify its checksum if it is in mixed case (EIP-55)."""
    digest = core.keccak256(digits.lower().encode()).hex()
    checked = "".join(each.upper() if at >= "8" else each for each, at in zip(digits.lower(), digest, strict=False))
    if len(digits) == 2 * ADDRESS_BYTES and digits not in (digits.lower(), digits.upper(), checked):
        raise ValueError("its capitals do not match its checksum, so a digit is probably wrong")
    return bytes.fromhex(digits)


def value_text(value: Any) -> str:
    """Format a value as one line. Texts that come from a program are escaped, so that they are safe to print."""
    match value:
        case Amount():
            return f"{value:,f} {value.asset}"
        case Mapping():
            return f"({', '.join(f'{name}={value_text(each)}' for name, each in value.items())})"
        case list() | tuple():
            return f"[{', '.join(map(value_text, value))}]"
        case str() if not re.fullmatch(r"[\w@.-]+( [\w@.-]+)*", value):
            return '"' + escape_invisible(value.replace("\\", "\\\\").replace('"', '\\"')) + '"'
        case Flags() if value:
            return "|".join(value.names)
        case bool():
            return str(value).lower()
        case _:
            return str(to_json_value(value))


def to_json_value(value: Any) -> Any:
    """Return a value for JSON. Numbers are texts, since they exceed what most parsers read exactly."""
    match value:
        case Rate():
            sign, digits, exponent = value.as_tuple()
            return f"{Decimal((sign, digits, int(exponent) + 2)):f}%"
        case Decimal():
            return f"{value:f}"
        case datetime():
            return value.strftime("%Y-%m-%dT%H:%M:%SZ").removesuffix("T00:00:00Z")
        case bytes():
            return f"0x{value.hex()}"
        case Mapping():
            return {name: to_json_value(each) for name, each in value.items()}
        case list() | tuple():
            return list(map(to_json_value, value))
        case _:
            return str(value) if type(value) in (int, Flags) else value


def call_text(name: str, arguments: Mapping[str, Any]) -> str:
    return name + value_text(arguments)


def type_text(parameter: Parameter) -> str:
    """Describe what a parameter takes, such as ``amount of money``."""
    if parameter.item is not None:
        return f"list of {type_text(parameter.item)}"
    if parameter.members:
        return f"({', '.join(f'{each.name}: {type_text(each)}' for each in parameter.members)})"
    if parameter.unit:
        return parameter.unit if parameter.unit in SCALED_UNITS else f"amount of {parameter.unit}"
    return "|".join(parameter.flags) or _type_name(parameter)


def _type_name(parameter: Parameter) -> str:
    if parameter.places and parameter.type == "int168":
        return "decimal"
    return {"address": "party", "bytes16": "asset"}.get(parameter.type, parameter.type)


def signature_text(entry: AbiEntry) -> str:
    inputs = ", ".join(f"{each.name}: {type_text(each)}" for each in entry.inputs)
    return f"{entry.name}({inputs})" + (f" -> {', '.join(map(type_text, entry.outputs))}" if entry.outputs else "")
