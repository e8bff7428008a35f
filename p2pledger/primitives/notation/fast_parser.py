"""Parses operations faster than ``parse_operation``, which remains the definition of the notation.

The schema is read once for each set of given fields. That yields the defaults, the order of the fields, and a parser
for each. Values that recur, such as assets, dates and choices, are parsed by ``parse_scalar`` and cached. The caches
are bounded, and hold only functions of the text: accounts and decimals come from the caller's ``Names`` every time.

The fast parser reports no errors. It declines invalid input, possible prefixes and sub-accounts, and lists or records
that are written as text. The caller then uses ``parse_operation``.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import lru_cache, partial
from operator import itemgetter
from typing import Any, Final, TypeAlias

from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.frozen_records import generate_constructor, replace
from p2pledger.primitives.notation.descriptions import PlainValue, defaults_of
from p2pledger.primitives.notation.operations import asset_of_amount, check_list, parsing_order, value_if_omitted
from p2pledger.primitives.notation.values import Names, default_salt, operation_kind, parse_scalar
from p2pledger.primitives.schema import forms
from p2pledger.primitives.schema.forms import Field, Operation, SchemaFields
from p2pledger.primitives.text.typed_text import NoteCallback

_MAX_LAYOUTS: Final = 64
"""The number of sets of given fields that are cached for one schema."""
_MAX_VALUES: Final = 256
"""The number of texts that are cached for one field."""
_MAX_CACHED_LENGTH: Final = 64
_RECURRING: Final = (
    forms.AssetName,
    forms.Choice,
    forms.Day,
    forms.Instrument,
    forms.Number,
    forms.RegisterCode,
    forms.Switch,
    forms.TimeMs,
)
_ACCOUNT_PREFIX: Final = re.compile(r"\s*[0-9a-fA-F]{4,63}\s*")
_DECIMAL: Final = re.compile(r"([0-9]{1,20})(?:\.([0-9]{1,18}))?")


class _Declined(Exception):
    pass


class _Context:
    """The inputs of one call. Its notes are held back, so that a declined call does not report them twice."""

    __slots__ = ("names", "notes", "salt")

    def __init__(self, names: Names, salt: bytes) -> None:
        self.names, self.salt = names, salt
        self.notes: list[str] = []


_Parser: TypeAlias = Callable[[PlainValue, _Context, bytes], Any]
"""Its last argument is the asset of an amount."""


def try_parse_operation(
    name: str, fields: Mapping[str, PlainValue], names: Names, say: NoteCallback, salt: bytes
) -> Operation | None:
    """Return the result of ``parse_operation``, or None to decline. ``say`` gets the notes."""
    if names.whole_units or len(salt) != forms.Salt.width:
        return None
    context = _Context(names, default_salt(fields, salt))
    try:
        operation: Operation = _operation_parser(name)(fields, context, b"")
    except (_Declined, InvalidInput, PeerFault):
        return None
    for note in context.notes:
        say(note)
    return operation


@lru_cache(1_024)
def _operation_parser(name: str) -> _Parser:
    kind = operation_kind(name)
    return _record_parser(kind.form, kind)


def _record_parser(form: SchemaFields, kind: type[Any] | None) -> _Parser:
    """Return the parser of a record of ``kind``, or without one, of a tuple."""
    order = [field.name for field in form]
    defaults = defaults_of(kind) if kind else {}
    construct = kind and generate_constructor(kind, ["values"], [f"values[{name!r}]" for name in order], {})
    check = getattr(kind, "check", None)
    all_steps = [(field.name, _field_parser(field), _asset_finder(form, field)) for field in parsing_order(form)]

    @lru_cache(_MAX_LAYOUTS)
    def layout(given: tuple[str, ...]) -> tuple[dict[str, Any], list[str], list[Any]]:
        if not set(given) <= set(order):
            raise _Declined
        salts = [field.name for field in form if isinstance(field, forms.Salt) and field.name not in given]
        omitted = {
            field.name: _validate(field, defaults[field.name] if field.name in defaults else value_if_omitted(field))
            for field in form
            if field.name not in (*given, *salts)
        }
        return omitted, salts, [step for step in all_steps if step[0] in given]

    def parse(plain: PlainValue, context: _Context, around: bytes) -> Any:
        if type(plain) is not dict:
            if type(plain) is not list or len(plain) != len(order) or "" in plain:
                raise _Declined
            plain = dict(zip(order, plain, strict=True))
        omitted, salts, steps = layout(tuple(plain))
        values = omitted.copy()
        for name in salts:
            values[name] = context.salt
        for name, parse_field, find_asset in steps:
            values[name] = parse_field(plain[name], context, (find_asset and find_asset(values)) or around)
        record = construct(values) if construct else tuple([values[name] for name in order])
        if check:
            check(record)
        return record

    return parse


def _asset_finder(form: SchemaFields, field: Field) -> Callable[[dict[str, Any]], bytes] | None:
    """Return a function that finds the asset of a field's amounts among the record's values, if it can have one."""
    if not any(isinstance(part, forms.Amount) for part, _ in forms.walk_fields((field,))):
        return None
    assets = [part.name for part in form if isinstance(part, forms.AssetName)]
    if len(assets) > 1 or (isinstance(field, forms.Amount) and field.of):
        return partial(asset_of_amount, form, field)
    return itemgetter(*assets) if assets else None


def _field_parser(field: Field) -> _Parser:
    match field:
        case forms.Record():
            return _record_parser(field.form, field.kind)
        case forms.Row():
            return _record_parser(field.form, None)
        case forms.ListOf():
            return partial(_parse_list, field, _field_parser(field.item))
        case forms.Account():
            return partial(_parse_account, field)
        case forms.Amount():
            return partial(_parse_amount, field)
        case forms.Reference() | forms.Digest() | forms.Salt():
            return partial(_parse_bytes, field)
        case forms.PublicKey():
            return partial(_parse_key, field)
    if isinstance(field, _RECURRING):
        return _caching_parser(field)
    return partial(_parse_text, field) if type(field) is forms.Text else partial(_parse_any, field)


def _validate(field: Field, value: Any) -> Any:
    """Decode a value as a node would, and return it. Raises PeerFault."""
    field.read(Fields((field.encode(value),), what=field.name, count=1))
    return value


def _parse_any(field: Field, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    value = parse_scalar(field, plain, replace(context.names, say=context.notes.append), asset)
    is_checked = type(value) in (int, bytes) and not isinstance(field, forms.OperationCode)
    return value if is_checked else _validate(field, value)


def _caching_parser(field: Field) -> _Parser:
    no_names = Names()

    @lru_cache(_MAX_VALUES)
    def parse_text(text: str) -> tuple[Any, list[str]]:
        context = _Context(no_names, b"")
        return _parse_any(field, text, context, b""), context.notes

    def parse(plain: PlainValue, context: _Context, asset: bytes) -> Any:
        if type(plain) is not str or len(plain) > _MAX_CACHED_LENGTH:
            return _parse_any(field, plain, context, asset)
        value, notes = parse_text(plain)
        context.notes += notes
        return value

    return parse


def _parse_list(field: forms.ListOf, parse_item: _Parser, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    if type(plain) is not list:
        raise _Declined
    return check_list(field, [parse_item(item, context, asset) for item in plain])


def _parse_account(field: forms.Account, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    if not (isinstance(plain, str) and plain):
        return _parse_bytes(field, plain, context, asset)
    if "/" in plain or _ACCOUNT_PREFIX.fullmatch(plain) or not (account := context.names.find_account(plain)):
        raise _Declined
    return account


def _parse_key(field: forms.PublicKey, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    if isinstance(plain, str) and context.names.find_node(plain):
        raise _Declined
    return _parse_bytes(field, plain, context, asset)


def _parse_bytes(field: Any, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    return plain if type(plain) is bytes and len(plain) == field.width else _parse_any(field, plain, context, asset)


def _parse_amount(field: forms.Amount, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    decimals = context.names.decimals.get(asset)
    if decimals is not None and type(plain) is str and (found := _DECIMAL.fullmatch(plain)):
        whole, fraction = found.groups("")
        units = int(whole + fraction.ljust(decimals, "0"))
        has_other_meaning = (field.counted and decimals and not fraction) if units else field.zero
        if len(fraction) <= decimals and units <= U64_MAX and not has_other_meaning:
            return units
    return _parse_any(field, plain, context, asset)


def _parse_text(field: forms.Text, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    if type(plain) is str and plain.isprintable() and field.least <= len(plain.encode()) <= field.most:
        return plain
    return _parse_any(field, plain, context, asset)
