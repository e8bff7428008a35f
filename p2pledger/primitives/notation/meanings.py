"""Explains the fields of an operation for help texts and the reference: meaning, format, default and placeholder.

A field's meaning is the docstring below it in its dataclass. Python discards these, so they are read from the source,
one module at a time and only on demand. A docstring that begins with ``Required:`` marks a field that has a default in
the released schema although the ledger always refuses that default.
"""

from __future__ import annotations

import ast
import inspect
import sys
from collections.abc import Mapping
from functools import cache
from itertools import pairwise
from typing import Any, Final

from p2pledger.primitives.notation.descriptions import PlainValue, defaults_of, describe_expected, is_time_record
from p2pledger.primitives.notation.operations import format_value
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema import schemas
from p2pledger.primitives.schema.amendments import GUARD_FIELDS

_PLACEHOLDERS: Final[Mapping[type[f.Field], str]] = {
    f.Account: "PARTY",
    f.Amount: "AMOUNT",
    f.AssetName: "ASSET",
    f.Choice: "CHOICE",
    f.Day: "DATE",
    f.Digest: "HASH",
    f.Instrument: "ISIN",
    f.Lei: "LEI",
    f.Number: "NUMBER",
    f.OperationCode: "OPERATION",
    f.Price: "PRICE",
    f.PublicKey: "KEY",
    f.Quantity: "AMOUNT",
    f.Rate: "RATE",
    f.Reference: "ID",
    f.RegisterCode: "REGISTER",
    f.SigningPolicy: "POLICY",
    f.Switch: "on|off",
    f.Text: "TEXT",
    f.TimeMs: "TIME",
    f.TimeOfDay: "HH:MM",
    f.UtcOffset: "OFFSET",
    f.Weekday: "WEEKDAY",
}
_UNLIMITED: Final = 2**32 - 1
"""A field's maximum at or above this value is only a limit of the encoding, so help texts omit it."""


def field_docstring(kind: type[Any], name: str) -> str:
    """Return the docstring of a dataclass's field as one line, or an empty string."""
    return _docstrings(kind.__module__).get((kind.__name__, name)) or GUARD_FIELDS.get(name, "")


@cache
def _docstrings(module: str) -> dict[tuple[str, str], str]:
    """Return the field docstrings of a module by class and field; none if it is installed without source."""
    try:
        tree = ast.parse(inspect.getsource(sys.modules[module]))
    except OSError:
        return {}
    found = {}
    for kind in (node for node in tree.body if isinstance(node, ast.ClassDef)):
        for pair in pairwise(kind.body):
            match pair:
                case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(text))):
                    found[kind.name, name] = " ".join(text.split())
    return found


def placeholder(field: f.Field) -> str:
    """Return the word that stands for a field's value in a command's help, such as PARTY."""
    if isinstance(field, schemas.ListOf):
        return "LIST" if isinstance(field.item, schemas.Record | schemas.Row) else f"{placeholder(field.item)},..."
    return next((_PLACEHOLDERS[kind] for kind in type(field).__mro__ if kind in _PLACEHOLDERS), "HEX")


def default_text(kind: type[Any], field: f.Field) -> str:
    """Return a field's default as a user would write it.

    The result is empty if there is none, it means "not set", or it is the 0 of a field that can be required.
    """
    value = defaults_of(kind).get(field.name)
    is_unset = isinstance(field, f.TimeMs | f.Day) and not value and not field.zero
    if value is None or is_unset or (isinstance(value, bytes) and not any(value)):
        return ""
    if type(value) is int and not value and "Required" in field_docstring(kind, field.name):
        return ""
    return _join_values(format_value(field, value, Names()))


def _join_values(plain: PlainValue) -> str:
    if isinstance(plain, Mapping):
        return ",".join(map(_join_values, plain.values()))
    if isinstance(plain, list):
        return ("; " if plain and isinstance(plain[0], Mapping) else ",").join(map(_join_values, plain))
    return str(plain)


def note_on_omitted_terms(kind: type[schemas.Operation]) -> str:
    """Return the help's sentences on the omitted terms of an amendment; empty for other operations."""
    if kind.amends is None:
        return ""
    note = "An amendment keeps the terms that are not given. To remove a term, give it an empty value or 0."
    return f"{note} To remove one item of a list, give 'without ITEM'." if kind.amends.lists else note


def field_help(kind: type[Any], field: f.Field, form: str = "") -> str:
    """Return a field's meaning, format and default as sentences. ``form`` replaces the format."""
    meant, default = field_docstring(kind, field.name), default_text(kind, field)
    form = form or (_short_format(field) if meant else describe_expected(field))
    if form == f"may be '{default}'":
        form = ""
    sentences = (meant, form and f"{form[0].upper()}{form[1:]}.", default and f"Default: {default}.")
    return " ".join(filter(None, sentences))


def _short_format(field: f.Field) -> str:
    """Return the part of a field's format that its placeholder does not convey."""
    match field:
        case schemas.ListOf(item=schemas.Record() | schemas.Row() as item):
            if is_time_record(item):
                return f"items {describe_expected(item)}, separated by commas"
            return f"each is {','.join(part.name for part in item.form)}; separate them with semicolons"
        case schemas.ListOf():
            return f"each is {form}" if (form := _short_format(field.item)) else ""
        case f.Amount() if field.counted and not field.of:
            return describe_expected(field)
        case f.Amount() | f.TimeMs() | f.Day():
            return f"may be '{field.zero}'" if field.zero else ""
        case f.Account() | f.AssetName() | f.Instrument() | f.Lei() | f.Switch() | f.TimeOfDay() | f.Blob():
            return ""
        case f.Salt():  # Its docstring says what it defaults to.
            return f"{2 * field.width} hexadecimal digits"
        case f.RegisterCode():
            return "a code such as CSDC"
        case f.Number() if type(field) is f.Number:
            least = f"at least {field.least:,}" if field.least else ""
            return f"range: {field.least:,} to {field.most:,}" if field.most < _UNLIMITED else least
        case f.Text():
            return "" if field.least == field.most else f"at most {field.most:,} bytes"
        case _:
            return describe_expected(field).removesuffix(", or nothing")
