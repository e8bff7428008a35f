"""Parses and formats operations as text, field by field according to their schemas.

The command line, scenario files and views all use this module, so that a value is written the same way everywhere:

    account        a party's name, `node NAME`, or 64 hexadecimal digits
    asset          CNY@ICBC                 register    CSDC            instrument   DE0005140008
    amount         1,050.25 of the asset beside it, or 105025 units of the smallest size; these where there is none
    number         18                       switch      on, off         choice       lower-case name
    day            2026-03-02               time        2026-03-02T10:00:00+08:00
    time of day    09:00                    weekday     sat             offset from UTC           +08:00
    identifiers, hashes, keys, signatures, bytes                        hexadecimal digits
    policy         2 of KEY, KEY:3 version 4 (weights and versions of 1 may be left out; KEY may name a key file)
    operation      its name, such as set_hold

A list is a list, or a text whose items are separated by commas (records: by semicolons). A record is a table of its
fields, a list of them in order, or a text: `giver=alice,taker=bob,...` or `alice,bob,...`. Records of days and times
alone are written as such, with blanks inside them and commas between them: `2026-12-24 12:30, 2026-12-31 12:30`; what
has a default may be missing at their end. A name in double quotes stays whole. Lists and tables may be JSON.
Where a list has to ascend, it is put in order.
A value from Python code may be an integer (of smallest units, milliseconds, days since 1970-01-01), bytes, or true and
false. Where people may have meant another thing by such a number, ``Names.say`` reports how it was read.

A field that is left out is absent where it may be, else the default of its attribute; one salt serves all fields that
ask for one. Every error is an InvalidInput that names the field.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any

from p2pledger._compat.aliases import add_released_names
from p2pledger.primitives.chain.transactions import Stake
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.names import is_valid_isin
from p2pledger.primitives.notation.descriptions import PlainValue as PlainValue
from p2pledger.primitives.notation.descriptions import defaults_of, invalid_value_error, is_time_record, suggest_closest
from p2pledger.primitives.notation.descriptions import describe_expected as describe_expected
from p2pledger.primitives.notation.quoting import quote_names, split
from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME as OPERATIONS_BY_NAME
from p2pledger.primitives.notation.values import (
    Names,
    dates_to_iso_text,
    default_salt,
    field_text,
    operation_kind,
    parse_scalar,
)
from p2pledger.primitives.schema.forms import (
    Amount,
    AssetName,
    Blob,
    Day,
    Field,
    Instrument,
    ListOf,
    Operation,
    Record,
    RegisterCode,
    Row,
    Salt,
    SchemaFields,
    Text,
    operation_name,
)
from p2pledger.primitives.text.parsers import parse_json, reject_duplicate_keys

__all__ = ["Names", "operation_kind"]

# From texts -------------------------------------------------------------------------------------------------------


def parse_operation(name: str, fields: Mapping[str, PlainValue], names: Names, salt: bytes = b"") -> Operation:
    """Build the named operation from these fields. ``salt`` (16 bytes) fills any salt field that is not given."""
    kind = operation_kind(name)
    try:
        if kind is Stake and isinstance(key := fields.get("key"), str) and (node := names.find_node(key)):
            fields = {**fields, "key": node}
        operation: Operation = _parse_record(kind, kind.form, fields, names, default_salt(fields, salt), b"")
    except InvalidInput as error:
        error.where = operation_name(kind) if not error.where else f"{operation_name(kind)}, {error.where}"
        raise
    # Decode it as a node would, to find faults that span fields, such as a policy that nobody can satisfy.
    try:
        values = kind.complete(operation.values())
        kind.read(Fields(values, what=operation_name(kind), count=len(values), version=kind.code))
    except PeerFault as fault:
        raise InvalidInput(
            f"the arguments of {operation_name(kind)} are not valid", why=str(fault), code="bad_field"
        ) from None
    return operation


def is_optional_field(kind: type[Operation], field: Field) -> bool:
    """Return whether ``parse_operation`` accepts an operation without this field."""
    may_be_empty = isinstance(field, Text | ListOf | Blob) and field.least == 0
    return (
        field.name in defaults_of(kind) or isinstance(field, Salt) or getattr(field, "optional", False) or may_be_empty
    )


def referenced_assets(name: str, fields: Mapping[str, PlainValue]) -> set[bytes]:
    """Return the assets that the fields name, whose decimals must be looked up before ``parse_operation``."""
    found: set[bytes] = set()

    def collect_assets(field: Field, plain: PlainValue) -> None:
        if isinstance(field, AssetName):
            if plain not in ("", b""):
                found.add(_parse_value(field, plain, Names(), b"", b""))
        elif isinstance(field, ListOf):
            for item in _split_items(field, plain):
                collect_assets(field.item, item)
        elif isinstance(field, Record | Row) and not is_time_record(field):
            table = _split_record(field, plain)
            for part in field.form:
                if part.name in table:
                    collect_assets(part, table[part.name])

    for field in operation_kind(name).form:
        if field.name in fields:
            with suppress(InvalidInput):  # ``parse_operation`` knows the names, and reports the fault if there is one.
                collect_assets(field, fields[field.name])
    return found


def parse_field(field: Field, plain: PlainValue, names: Names, *, asset: bytes = b"") -> Any:
    """Parse one field. An amount is in units of ``asset`` or, without one, in smallest units."""
    return _parse_with_quote_fallback(field, plain, names, b"", asset)


def _parse_record(
    kind: type[Any], form: SchemaFields, given: Mapping[str, PlainValue], names: Names, salt: bytes, around: bytes
) -> Any:
    """Build a dataclass from its fields as a user wrote them. ``around`` is the asset of the enclosing record."""
    values = _parse_fields(form, given, names, salt, around, defaults_of(kind))
    return kind(**values)


def _parse_fields(
    form: SchemaFields,
    given: Mapping[str, PlainValue],
    names: Names,
    salt: bytes,
    around: bytes,
    defaults: Mapping[str, Any],
) -> dict[str, Any]:
    """Parse the given fields of a schema, and return all values by name."""
    for name in given:
        if name not in {field.name for field in form}:
            raise InvalidInput(
                f"there is no field {name!r}",
                hint=suggest_closest(name, [field.name for field in form])
                or f"The fields are {', '.join(f.name for f in form)}",
                code="unknown_field",
            )
    values: dict[str, Any] = {}
    for field in form:
        if field.name not in given:
            if isinstance(field, Salt) and salt:
                values[field.name] = salt
            else:
                values[field.name] = defaults[field.name] if field.name in defaults else value_if_omitted(field)
    for field in parsing_order(form):
        if field.name in given:
            asset = asset_of_amount(form, field, values) or around
            if names.whole_units and len({names.decimals.get(each) for each in _cash_leg_assets(field, values)}) > 1:
                asset = b""  # One count of smallest units applies to all of them.
            values[field.name] = _parse_with_quote_fallback(field, given[field.name], names, salt, asset)
    return values


def parsing_order(form: SchemaFields) -> list[Field]:
    """Return the assets first and the amounts last, because an amount is written with its asset's decimals."""
    return sorted(form, key=lambda field: isinstance(field, Amount) - isinstance(field, AssetName))


def asset_of_amount(form: SchemaFields, field: Field, values: Mapping[str, Any]) -> bytes:
    """Return the asset that an amount field is counted in.

    It comes from the field named by ``field.of``, else from the nearest asset field before the amount, else from the
    first one after it.
    """
    if isinstance(field, Amount) and field.of:
        match next(part for part in form if part.name == field.of):
            case ListOf():
                return min(_cash_leg_assets(field, values), default=b"")
            case Instrument():
                register = next(part.name for part in form if isinstance(part, RegisterCode))
                return bytes(values[field.of] + values[register])
            case _:
                return bytes(values[field.of])
    at = form.index(field)
    before = [part.name for part in form[:at] if isinstance(part, AssetName) and values.get(part.name)]
    after = [part.name for part in form[at:] if isinstance(part, AssetName) and values.get(part.name)]
    return bytes(values[before[-1] if before else after[0]]) if before or after else b""


def _cash_leg_assets(field: Field, values: Mapping[str, Any]) -> set[bytes]:
    """Return the assets of the cash legs, for an amount that refers to legs."""
    legs = values[field.of] if isinstance(field, Amount) and field.of else None
    assets = {leg.asset for leg in legs} if isinstance(legs, tuple) else set()
    return {asset for asset in assets if not _has_isin(asset)}


@lru_cache(1_024)
def _has_isin(asset: bytes) -> bool:
    return is_valid_isin(asset[:12].decode("latin-1"))


def value_if_omitted(field: Field) -> Any:
    if getattr(field, "optional", False):
        return b""
    if isinstance(field, Text | ListOf | Blob) and field.least == 0:
        return "" if isinstance(field, Text) else b"" if isinstance(field, Blob) else ()
    raise InvalidInput(
        f"field {field.name} is missing", hint=f"Expected {describe_expected(field)}", code="missing_field"
    )


def _parse_with_quote_fallback(field: Field, plain: PlainValue, names: Names, salt: bytes, asset: bytes) -> Any:
    """Parse a field. If that fails, put known party names in quotes and try again.

    The order matters: nobody can change the meaning of a valid text by registering a name with separators.
    """
    try:
        return _parse_value(field, plain, names, salt, asset)
    except InvalidInput:
        if not isinstance(field, ListOf | Record | Row):
            raise
        if isinstance(plain, str):
            again: PlainValue = quote_names(plain, names.names_within(plain))
        elif isinstance(plain, list) and isinstance(field, ListOf) and isinstance(field.item, Record | Row):
            again = [quote_names(item, names.names_within(item)) if isinstance(item, str) else item for item in plain]
        else:
            raise
        if again == plain:
            raise
    return _parse_value(field, again, names, salt, asset)


def _parse_value(field: Field, plain: PlainValue, names: Names, salt: bytes, asset: bytes) -> Any:
    """Parse the value of a field of any kind: a record, a list or a single value."""
    match field:
        case Record() | Row():
            defaults = defaults_of(field.kind) if isinstance(field, Record) else {}
            if is_time_record(field):
                plain = _split_time_record(field, plain)
            values = _parse_fields(field.form, _split_record(field, plain), names, salt, asset, defaults)
            return (
                field.kind(**values) if isinstance(field, Record) else tuple(values[part.name] for part in field.form)
            )
        case ListOf():
            return _parse_list(field, plain, names, salt, asset)
        case _:
            return parse_scalar(field, plain, names, asset)


def _parse_json_field(name: str, text: str) -> PlainValue:
    try:
        return parse_json(text, make_object=reject_duplicate_keys)
    except ValueError as error:
        raise InvalidInput(f"field {name} is not JSON", why=str(error), code="bad_field") from None


def list_items(field: ListOf, plain: PlainValue, names: Names) -> Sequence[PlainValue]:
    """Return the items of a list as they are written. A party's name may contain the separator."""
    is_split = isinstance(plain, str) and not plain.lstrip().startswith("[")
    return _split_items(field, quote_names(plain, names.names_within(plain)) if is_split else plain)


def merge_lists(field: ListOf, texts: Sequence[str]) -> PlainValue:
    """Merge several texts of a list field into one list.

    The result stays an unsplit text where possible, because names may contain the separator.
    """
    if len(texts) == 1:
        return texts[0]
    if is_time_record(field.item) or any(text.lstrip().startswith("[") for text in texts):
        return [item for text in texts for item in _split_items(field, text)]
    return (";" if isinstance(field.item, Record | Row) else ",").join(filter(str.strip, texts))


def _split_items(field: ListOf, plain: PlainValue) -> Sequence[PlainValue]:
    if isinstance(plain, str):
        if plain.lstrip().startswith("["):
            plain = _parse_json_field(field.name, plain)
        else:
            apart = ";" if isinstance(field.item, Record | Row) else ","
            if is_time_record(field.item) and all(" " in part.strip() for part in plain.split(",")):
                apart = "," if ";" not in plain else ";"
            plain = split(plain, apart) if plain.strip() else []
    if not isinstance(plain, Sequence) or isinstance(plain, bytes | str):
        raise invalid_value_error(field, plain)
    return plain


def _split_record(field: Record | Row, plain: PlainValue) -> Mapping[str, PlainValue]:
    """Split a record's text or list into its parts by name.

    If its class has ``min_parts``, parts beyond that number may be missing or empty.
    """
    name, form = field.name, field.form
    least = getattr(field.kind, "min_parts", len(form)) if isinstance(field, Record) else len(form)
    if isinstance(plain, str):
        if plain.lstrip().startswith(("{", "[")):
            plain = _parse_json_field(name, plain)
        else:
            plain = split(plain, ",")
            if all("=" in part.partition('"')[0] for part in plain):
                try:
                    plain = reject_duplicate_keys(
                        [(key, text) for key, _, text in (part.partition("=") for part in plain)]
                    )
                except ValueError as error:
                    raise InvalidInput(f"field {name} is not valid", why=str(error), code="bad_field") from None
    if isinstance(plain, Mapping):
        return plain
    if not isinstance(plain, Sequence) or isinstance(plain, bytes) or not least <= len(plain) <= len(form):
        listed = isinstance(plain, Sequence) and not isinstance(plain, bytes | str)
        shown = ",".join(str(part) for part in plain) if listed else str(plain)
        why = "commas separate its fields, so write amounts without commas" if listed and len(plain) > len(form) else ""
        hint = f"Its fields are {', '.join(part.name for part in form)}"
        raise InvalidInput(f"{shown[:80]!r} is not a valid {name}", why=why, hint=hint, code="bad_field")
    parts = enumerate(zip(form, plain, strict=False))
    return {part.name: value for at, (part, value) in parts if at < least or value != ""}


def _split_time_record(field: Record | Row, plain: PlainValue) -> PlainValue:
    """Split a record of dates and times into its named parts, given a blank-separated text or a file's timestamp."""
    plain = plain.isoformat(" ") if hasattr(plain, "hour") else dates_to_iso_text(plain)
    if not isinstance(plain, str) or "," in plain or "=" in plain or plain.lstrip().startswith("{"):
        return plain
    parts = plain.replace("T", " ").split() if type(field.form[0]) is Day else plain.split()
    if len(parts) > len(field.form):
        raise invalid_value_error(field, plain)
    return {part.name: text for part, text in zip(field.form, parts, strict=False)}


def _parse_list(field: ListOf, plain: PlainValue, names: Names, salt: bytes, asset: bytes) -> tuple[Any, ...]:
    items = []
    for number, item in enumerate(_split_items(field, plain), start=1):
        try:
            items.append(_parse_value(field.item, item, names, salt, asset))
        except InvalidInput as error:
            error.where = f"{field.name} {number}" + (f", {error.where}" if error.where else "")
            raise
    return check_list(field, items)


def check_list(field: ListOf, items: list[Any]) -> tuple[Any, ...]:
    """Return a list's parsed items, sorted if it must ascend. Raises InvalidInput for a wrong count or a repeat."""
    if not field.least <= len(items) <= field.most:
        raise InvalidInput(
            f"field {field.name} has {len(items):,} items, not {field.least} to {field.most:,}", code="bad_field"
        )
    if field.ascending:
        items.sort(key=lambda item: _sort_key(field.item.encode(item)))
        keys = [_sort_key(field.item.encode(item)) for item in items]
        if len(set(keys)) != len(keys):
            raise InvalidInput(f"field {field.name} contains a duplicate", code="bad_field")
    return tuple(items)


def _sort_key(value: Any) -> Any:
    while isinstance(value, tuple):
        value = value[0]
    return value


# To texts ---------------------------------------------------------------------------------------------------------


def format_operation_fields(operation: Operation, names: Names) -> dict[str, PlainValue]:
    """Return an operation's fields as texts, lists and tables, which ``parse_operation`` reads back."""
    return format_fields(
        operation.form, {field.name: getattr(operation, field.name) for field in operation.form}, names
    )


def format_fields(
    form: SchemaFields, values: Mapping[str, Any], names: Names, around: bytes = b""
) -> dict[str, PlainValue]:
    """Like ``format_operation_fields``, for any schema. ``around`` is the asset of amounts without an asset field."""
    return {
        field.name: format_value(field, values[field.name], names, asset=asset_of_amount(form, field, values) or around)
        for field in form
    }


def format_value(field: Field, value: Any, names: Names, *, asset: bytes = b"") -> PlainValue:
    """Format a value for people: a single value as a text, a list as a list, and a record as a table."""
    match field:
        case ListOf():
            return [format_value(field.item, item, names, asset=asset) for item in value]
        case Record() if is_time_record(field):
            defaults = defaults_of(field.kind)
            told = [part for part in field.form if getattr(value, part.name) != defaults.get(part.name)]
            return " ".join([str(format_value(part, getattr(value, part.name), names)) for part in told])
        case Record():
            parts = {part.name: getattr(value, part.name) for part in field.form}
            return format_fields(field.form, parts, names, asset)
        case Row():
            parts = {part.name: item for part, item in zip(field.form, value, strict=True)}
            return format_fields(field.form, parts, names, asset)
        case _:
            return field_text(field, value, names, asset)


add_released_names(__name__)
