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
A leg may end with `price` or `charge` (``leg_marks.py``).
Where a list has to ascend, it is put in order. In an amendment, the item `without X` removes X (``removals.py``).
A value from Python code or a file may be an integer, bytes, or true and false. An integer whose unit is in doubt is
refused: an amount of an asset with decimals, a rate, a date, or a time other than 13 digits of milliseconds.

A field that is left out is absent where it may be, else the default of its attribute; ``amendments.py`` keeps its
present value instead. One salt serves all fields that ask for one. Every error is an InvalidInput that names the field.
``parser.py`` has the parser.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.descriptions import PlainValue, defaults_of, is_time_record
from p2pledger.primitives.notation.parser import find_asset_of, parse_field
from p2pledger.primitives.notation.quoting import quote_names
from p2pledger.primitives.notation.splitting import split_items, split_record
from p2pledger.primitives.notation.values import (
    Names,
    field_text,
    operation_kind,
)
from p2pledger.primitives.schema.amendments import is_term
from p2pledger.primitives.schema.fields import AssetName, Blob, Field, Salt, Text
from p2pledger.primitives.schema.schemas import ListOf, Operation, Record, Row, SchemaFields

WITHOUT: Final = "without "
"""Begins an item that an amendment removes from its list."""

# From texts -------------------------------------------------------------------------------------------------------


def is_optional_field(kind: type[Operation], field: Field) -> bool:
    """Return whether an operation, or an amendment by it, may be written without this field."""
    return is_term(kind, field) or has_first_value(kind, field)


def has_first_value(kind: type[Operation], field: Field) -> bool:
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
                found.add(parse_field(field, plain, Names()))
        elif isinstance(field, ListOf):
            for item in split_items(field, plain):
                if not str(item).lstrip().startswith(WITHOUT):
                    collect_assets(field.item, item)
        elif isinstance(field, Record | Row) and not is_time_record(field):
            table = split_record(field, plain)
            for part in field.form:
                if part.name in table:
                    collect_assets(part, table[part.name])

    for field in operation_kind(name).form:
        if field.name in fields:
            with suppress(InvalidInput):  # ``parse_operation`` knows the names, and reports the fault if there is one.
                collect_assets(field, fields[field.name])
    return found


def list_items(field: ListOf, plain: PlainValue, names: Names) -> Sequence[PlainValue]:
    """Return the items of a list as they are written. A party's name may contain the separator."""
    is_split = isinstance(plain, str) and not plain.lstrip().startswith("[")
    return split_items(field, quote_names(plain, names.names_within(plain)) if is_split else plain)


def merge_lists(field: ListOf, texts: Sequence[str]) -> PlainValue:
    """Merge several texts of a list field into one list.

    The result stays an unsplit text where possible, because names may contain the separator.
    """
    if len(texts) == 1:
        return texts[0]
    if is_time_record(field.item) or any(text.lstrip().startswith("[") for text in texts):
        return [item for text in texts for item in split_items(field, text)]
    return (";" if isinstance(field.item, Record | Row) else ",").join(filter(str.strip, texts))


# To texts ---------------------------------------------------------------------------------------------------------


def format_operation_fields(operation: Operation, names: Names) -> dict[str, PlainValue]:
    """Return an operation's fields as texts, lists and tables, which ``parse_operation`` reads back."""
    return format_fields(
        operation.form, {field.name: getattr(operation, field.name) for field in operation.form}, names
    )


def format_fields(
    schema: SchemaFields, values: Mapping[str, Any], names: Names, around: bytes = b""
) -> dict[str, PlainValue]:
    """Like ``format_operation_fields``, for any schema. ``around`` is the asset of amounts without an asset field."""
    return {
        field.name: format_value(
            field, values[field.name], names, asset=find_asset_of(schema, field, values, names) or around
        )
        for field in schema
    }


def format_value(field: Field, value: Any, names: Names, *, asset: bytes = b"") -> PlainValue:
    """Format a value for people: a single value as a text, a list as a list, and a record as a table."""
    match field:
        case ListOf():
            return [format_value(field.item, item, names, asset=asset) for item in value]
        case Record() if is_time_record(field):
            defaults = defaults_of(field.kind)
            reported = [part for part in field.form if getattr(value, part.name) != defaults.get(part.name)]
            return " ".join([str(format_value(part, getattr(value, part.name), names)) for part in reported])
        case Record():
            parts = {part.name: getattr(value, part.name) for part in field.form}
            return format_fields(field.form, parts, names, asset)
        case Row():
            parts = {part.name: item for part, item in zip(field.form, value, strict=True)}
            return format_fields(field.form, parts, names, asset)
        case _:
            return field_text(field, value, names, asset)
