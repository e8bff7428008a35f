"""Converts between a program's values and those of people.

    in the program                 people write                            and get
    address                        a party's name, or an account           the name, else 0x and the address
    bytes16                        an asset, such as CNY@ICBC              the same
    integer with an asset as unit  1050.25                                 an Amount, which is a Decimal
    integer with unit price        99.5                                    a Decimal; the program counts 10^-18
    integer with unit rate         80%                                     a Rate, which is the Decimal 0.8
    integer with unit time         2027-03-02, a time, or 30d from now     a datetime; the program counts seconds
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
from typing import Any, Final, TypeAlias

from p2pledger.client.programs.interface import Entry, Interface, Parameter, decode_values, encode_values
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.programs import ADDRESS_BYTES, Allowance, address_of
from p2pledger.primitives.names import asset_id, asset_text, suggestion
from p2pledger.primitives.notation.quoting import split, unquoted
from p2pledger.primitives.notation.values import Names, field_value
from p2pledger.primitives.responses.programs import ProgramEvent
from p2pledger.primitives.schema.forms import Account, Switch
from p2pledger.primitives.text.amounts import units_of
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.display import visible
from p2pledger.primitives.text.parsers import parse_json
from p2pledger.primitives.text.typed_text import plain_number
from p2pledger.primitives.text.typed_times import read_day, read_time

SCALED_UNITS: Final = ("price", "rate", "time")
"""The units that are no assets."""
Arguments: TypeAlias = Mapping[str, Any] | Sequence[Any]
"""By name, or in the order of the parameters."""

_ONE_DIGITS: Final = 18
_SPAN: Final = re.compile(r"([0-9]{1,7}) ?([smhd])")
_SECONDS: Final = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}
_TODAY: Final = re.compile(r"today(?:\+([0-9]{1,5}))?")
_MAX_TIME: Final = 253_402_300_799
"""The end of the year 9999."""


class Amount(Decimal):
    """A Decimal that knows its asset."""

    asset: str = ""


class Rate(Decimal):
    """A Decimal that is shown in per cent."""


@dataclass(frozen=True, slots=True)
class Event:
    """An event of a program. One that its ABI does not describe has no ``name``, and its topics and data as fields."""

    name: str
    fields: Mapping[str, Any]

    def __str__(self) -> str:
        return call_text(self.name or "unknown event", self.fields)


@dataclass(frozen=True, slots=True)
class Coder:
    """Codes the values of one program. ``assets`` has the results of its ``asset_getters``, by their names."""

    interface: Interface
    names: Names
    assets: Mapping[str, bytes] = field(default_factory=dict)
    now_ms: int = 0
    accounts_at: Callable[[bytes], Sequence[bytes]] | None = None
    """Finds the accounts with an address; by default among ``names``."""
    _by_address: dict[bytes, list[bytes]] = field(default_factory=dict, repr=False)

    def encode(self, entry: Entry, arguments: Arguments) -> bytes:
        """Return the data of a call, or a constructor's arguments. Raises InvalidInput, naming the wrong argument."""
        try:
            return entry.selector + encode_values(entry.inputs, self._record(entry.inputs, arguments))
        except InvalidInput as error:
            error.where = ", ".join(filter(None, (signature_text(entry), error.where)))
            raise

    def arguments(self, entry: Entry, data: bytes) -> dict[str, Any] | None:
        """Return the arguments in the data after the selector; None if it does not fit the ABI."""
        values = decode_values(entry.inputs, data)
        return None if values is None else self._shown_record(entry.inputs, values)

    def result(self, entry: Entry, data: bytes, output: bytes) -> Any:
        """Return what a call has returned: nothing, a value or a tuple. Output that does not fit stays bytes."""
        values = decode_values(entry.outputs, output)
        if values is None:
            return output
        shown = tuple(self.beside_arguments(entry, data[4:])._shown_record(entry.outputs, values).values())
        return shown if len(shown) > 1 else shown[0] if shown else None

    def call_text(self, data: bytes) -> str:
        """Describe the data of a call, such as ``rule(award=60.00 CNY@ICBC)``."""
        entry = self.interface.called(data)
        arguments = None if entry is None else self.arguments(entry, data[4:])
        return f"0x{data.hex()}" if entry is None or arguments is None else call_text(entry.name, arguments)

    def event(self, event: ProgramEvent) -> Event:
        for entry in (each for each in self.interface.events if (each.digest,) == event.topics[:1]):
            # The topic of a long value is its hash.
            inputs = [
                Parameter(each.name, "bytes32", is_indexed=True) if each.is_indexed and not each.is_word else each
                for each in entry.inputs
            ]
            topics = decode_values([each for each in inputs if each.is_indexed], b"".join(event.topics[1:]))
            data = decode_values([each for each in inputs if not each.is_indexed], event.data)
            if topics is not None and data is not None:
                sources = iter(data), iter(topics)
                return Event(entry.name, self._shown_record(inputs, [next(sources[one.is_indexed]) for one in inputs]))
        return Event("", {"topics": list(event.topics), "data": event.data})

    def beside_arguments(self, entry: Entry, data: bytes) -> Coder:
        """Return a coder that also knows the assets among these arguments."""
        return self._beside(entry.inputs, decode_values(entry.inputs, data))

    def _beside(self, parameters: Sequence[Parameter], values: Sequence[Any] | None) -> Coder:
        found = {each.name: one for each, one in zip(parameters, values or (), strict=False) if each.type == "bytes16"}
        return replace(self, assets={**self.assets, **found}) if found else self

    def _asset(self, unit: str) -> bytes:
        with suppress(InvalidInput):
            return self.assets.get(unit) or asset_id(unit)
        return b""

    # --- from people --------------------------------------------------------------------------------------------------

    def _record(self, parameters: Sequence[Parameter], given: Arguments) -> list[Any]:
        known = [each.name for each in parameters]
        if not isinstance(given, Mapping):
            if isinstance(given, str | bytes) or not isinstance(given, Sequence):
                raise InvalidInput(f"{given!r:.80} is not a list or a dict of values", code="bad_field")
            if len(given) > len(known):
                raise InvalidInput(f"it takes {len(known)} values, not {len(given)}", code="bad_field")
            given = dict(zip(known, given, strict=False))
        for name in (each for each in given if each not in known):
            raise InvalidInput(f"there is no {name!r}", hint=suggestion(str(name), known), code="unknown_field")
        if missing := [name for name in known if name not in given]:
            raise InvalidInput(f"missing: {', '.join(missing)}", code="missing_field")
        assets = [each for each in parameters if each.type == "bytes16"]
        coder = self._beside(assets, [self._named(each, given[each.name]) for each in assets])
        return [coder._named(each, given[each.name]) for each in parameters]

    def _named(self, parameter: Parameter, given: Any) -> Any:
        try:
            return self._value(parameter, given)
        except InvalidInput as error:
            error.where = ", ".join(filter(None, (parameter.name, error.where)))
            raise
        except (ValueError, OverflowError) as error:
            what = f"{given!r:.80} is not a valid {type_text(parameter)}"
            raise InvalidInput(what, where=parameter.name, why=visible(str(error))[:200], code="bad_field") from None

    def _value(self, parameter: Parameter, given: Any) -> Any:
        kind = parameter.type
        if parameter.item is not None:
            items = _parts(given, "," if parameter.item.item is None and not parameter.item.members else ";")
            if not isinstance(items, list | tuple) or parameter.length not in (0, len(items)):
                raise ValueError(f"it is a list of {parameter.length or 'any number of'} items")
            return [self._value(parameter.item, each) for each in items]
        if parameter.members:
            return self._record(parameter.members, _parts(given, ","))
        if kind == "bool":
            return field_value(Switch(parameter.name), given, self.names)
        if "int" in kind:
            number, bits = self._number(parameter.unit, given), int(kind.partition("int")[2])
            if not (0 <= number < 2**bits if kind[0] == "u" else -(2 ** (bits - 1)) <= number < 2 ** (bits - 1)):
                raise ValueError(f"it is out of the range of {kind}")
            return number
        if kind == "string":
            if not isinstance(given, str):
                raise ValueError("it is a text")
            return given.encode().decode()  # It refuses surrogates.
        if isinstance(given, str) and given.startswith("0x"):
            given = bytes.fromhex(given[2:])
        elif isinstance(given, str) and kind == "address":
            given = address_of(field_value(Account(parameter.name), given, self.names))
        elif isinstance(given, str) and kind == "bytes16":
            given = known_asset(given, self.names)
        size = ADDRESS_BYTES if kind == "address" else int(kind[5:] or 0)
        if not isinstance(given, bytes) or size not in (0, len(given)):
            raise ValueError(f"it is {size or 'any number of'} bytes, written as 0x and hexadecimal digits")
        return given

    def _number(self, unit: str, given: Any) -> int:
        if unit == "time" and isinstance(given, date | str):
            return self._time(given if isinstance(given, str) else given.isoformat())
        if isinstance(given, bool) or not isinstance(given, int | str | Decimal):
            raise ValueError("use a string, an int or a Decimal; a float is not exact")
        if isinstance(given, Decimal) and not (given.is_finite() and abs(given.adjusted()) < 100):
            raise ValueError("it is out of range")
        text = f"{given:f}" if isinstance(given, Decimal) else str(given)
        if unit == "rate" and not isinstance(given, Decimal):
            if not text.endswith("%"):
                raise ValueError("a rate ends in %")
            return _scaled(text[:-1], _ONE_DIGITS - 2)
        if unit in ("", *SCALED_UNITS):
            return _scaled(text, _ONE_DIGITS if unit in ("price", "rate") else 0)
        asset = self._asset(unit)
        if asset not in self.names.decimals:
            raise InvalidInput(f"the amount is of {unit}, which names no known asset", code="unknown_asset")
        return units_of(text.removesuffix(f" {asset_text(asset)}"), self.names.decimals[asset], asset_text(asset))

    def _time(self, text: str) -> int:
        if span := _SPAN.fullmatch(text):
            return self.now_ms // 1_000 + int(span[1]) * _SECONDS[span[2]]
        if today := _TODAY.fullmatch(text):
            return (self.now_ms // DAY_MS + int(today[1] or 0)) * _SECONDS["d"]
        if text.isdecimal():
            raise ValueError("write a date, a time with its offset, today+30, or a duration such as 8h")
        if ":" in text:
            return read_time(re.sub(r"(?<=:\d\d)\.\d+", "", text)) // 1_000
        return read_day(text) * _SECONDS["d"]

    # --- for people ---------------------------------------------------------------------------------------------------

    def _named_accounts_at(self, address: bytes) -> Sequence[bytes]:
        for account in () if self._by_address else set(self.names.accounts.values()):
            self._by_address.setdefault(address_of(account), []).append(account)
        return self._by_address.get(address, ())

    def _shown_record(self, parameters: Sequence[Parameter], values: Sequence[Any]) -> dict[str, Any]:
        coder = self._beside(parameters, values)
        return {each.name: coder._shown(each, value) for each, value in zip(parameters, values, strict=True)}

    def _shown(self, parameter: Parameter, value: Any) -> Any:
        unit = parameter.unit
        if parameter.item is not None:
            return [self._shown(parameter.item, each) for each in value]
        if parameter.members:
            return self._shown_record(parameter.members, value)
        if parameter.type == "address":
            address = bytes.fromhex(value[2:])
            found = (self.accounts_at or self._named_accounts_at)(address)
            return (self.names.name_of(found[0]) if len(found) == 1 else "") or f"0x{address.hex()}"
        if parameter.type == "bytes16" and value in self.names.decimals:
            return asset_text(value)
        if type(value) is not int or not unit:
            return value
        if unit == "time":
            return datetime.fromtimestamp(value, UTC) if 0 < value <= _MAX_TIME else value
        if unit in SCALED_UNITS:
            text = f"{Decimal(f'{value}e-{_ONE_DIGITS}'):f}".rstrip("0").rstrip(".")
            return Rate(text) if unit == "rate" else Decimal(text)
        return amount_of(value, self._asset(unit), self.names)


def amount_of(units: int, asset: bytes, names: Names) -> Amount:
    """Return an amount of an asset; in smallest units if the asset is unknown."""
    is_known = bool(asset) and asset in names.decimals
    amount = Amount(f"{units}e-{names.decimals[asset] if is_known else 0}")
    amount.asset = asset_text(asset) if is_known else "units"
    return amount


def known_asset(text: str, names: Names) -> bytes:
    if (asset := asset_id(text)) not in names.decimals:
        hint = suggestion(text, list(map(asset_text, names.decimals)))
        raise InvalidInput(f"there is no asset {text}", hint=hint, code="unknown_asset")
    return asset


def allowances_of(given: str | Sequence[str], names: Names) -> tuple[Allowance, ...]:
    """Parse allowances such as ``5012.50 CNY@ICBC``."""
    found = []
    for text in given if isinstance(given, list | tuple | Set) else [given]:
        amount, _, name = text.strip().rpartition(" ") if isinstance(text, str) else ("", "", "")
        if not amount or "@" not in name:
            hint = "Write the amount and the asset, such as '5012.50 CNY@ICBC'"
            raise InvalidInput(f"{text!r} is not an allowance", hint=hint, code="bad_field")
        asset = known_asset(name, names)
        found.append(Allowance(asset, units_of(amount, names.decimals[asset], name)))
    return tuple(found)


def _parts(given: Any, separator: str) -> Any:
    if not isinstance(given, str):
        return given
    if given.lstrip().startswith(("[", "{")):
        return parse_json(given)
    parts = split(given, separator) if given.strip() else []
    return parts if separator == ";" else [unquoted(each) for each in parts]


def _scaled(text: str, digits: int) -> int:
    whole, _, fraction = plain_number(text).partition(".")
    if len(fraction := fraction.rstrip("0")) > digits:
        raise ValueError(f"it has more than {digits} decimals" if digits else "the program declares no unit for it")
    return int(whole + fraction.ljust(digits, "0"))


def value_text(value: Any) -> str:
    """Return a value as one line, in which a program's own texts are harmless."""
    match value:
        case Amount():
            return f"{value:,f} {value.asset}"
        case Mapping():
            return f"({', '.join(f'{name}={value_text(each)}' for name, each in value.items())})"
        case list() | tuple():
            return f"[{', '.join(map(value_text, value))}]"
        case str() if not re.fullmatch(r"[\w@.-]+( [\w@.-]+)*", value):
            return '"' + visible(value.replace("\\", "\\\\").replace('"', '\\"')) + '"'
        case bool():
            return str(value).lower()
        case _:
            return str(plain_value(value))


def plain_value(value: Any) -> Any:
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
            return {name: plain_value(each) for name, each in value.items()}
        case list() | tuple():
            return list(map(plain_value, value))
        case _:
            return str(value) if type(value) is int else value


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
    return {"address": "party", "bytes16": "asset"}.get(parameter.type, parameter.type)


def signature_text(entry: Entry) -> str:
    inputs = ", ".join(f"{each.name}: {type_text(each)}" for each in entry.inputs)
    return f"{entry.name}({inputs})" + (f" -> {', '.join(map(type_text, entry.outputs))}" if entry.outputs else "")
