"""Parses operations and their fields, in the notation that ``operations.py`` describes.

Each schema is compiled once into a parser for each field. Values that recur, such as assets, dates and choices, are
cached. The caches are bounded, and hold only functions of the text: accounts and decimals come from the caller's
``Names`` every time. ``parse_scalar`` defines all single values; the shortcuts here cover their usual spellings.

A node must be able to decode the result. Decoding costs as much as parsing, so values and records are checked as they
are parsed, and the whole operation is decoded only to explain a fault.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import lru_cache, partial
from typing import Any, Final

from p2pledger.primitives.chain.transactions import Stake
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.frozen_records import generate_constructor, replace
from p2pledger.primitives.names import is_valid_isin
from p2pledger.primitives.notation.descriptions import (
    PlainValue,
    defaults_of,
    describe_expected,
    invalid_value_error,
    is_time_record,
    suggest_closest,
)
from p2pledger.primitives.notation.leg_marks import with_marks_as_labels
from p2pledger.primitives.notation.omissions import require_stated_terms
from p2pledger.primitives.notation.quoting import quote_names
from p2pledger.primitives.notation.splitting import split_items, split_record, split_time_record
from p2pledger.primitives.notation.values import Names, default_salt, operation_kind, parse_scalar
from p2pledger.primitives.schema import schemas
from p2pledger.primitives.schema.fields import (
    Account,
    Amount,
    AssetName,
    Blob,
    Choice,
    Day,
    Digest,
    Field,
    Instrument,
    Number,
    OperationCode,
    PublicKey,
    Reference,
    RegisterCode,
    Salt,
    Switch,
    Text,
    TimeMs,
)
from p2pledger.primitives.schema.schemas import Operation, SchemaFields, operation_name
from p2pledger.primitives.text.typed_text import NoteCallback

_MAX_LAYOUTS: Final = 64
"""The number of sets of given fields that are cached for one schema."""
_MAX_VALUES: Final = 256
"""The number of texts that are cached for one field."""
_MAX_CACHED_LENGTH: Final = 64
_RECURRING: Final = (
    AssetName,
    Choice,
    Day,
    Instrument,
    Number,
    RegisterCode,
    Switch,
    TimeMs,
)
_RATIO_FIELDS: Final = ("kind", "amount", "per", "year_days")
"""The terms of a corporate action that decide whether it needs a rounding or a rate."""
_NO_NAMES: Final = Names()
_COMPOUND: Final = (schemas.ListOf, schemas.Record, schemas.Row)
_ACCOUNT_PREFIX: Final = re.compile(r"\s*[0-9a-fA-F]{4,63}\s*")
_DECIMAL: Final = re.compile(r"([0-9]{1,20})(?:\.([0-9]{1,18}))?")


class _Abbreviated(Exception):
    """An account may be a prefix or a sub-account, and the caller has not looked those up."""


class _Context:
    """The state of one call."""

    __slots__ = ("allows_abbreviations", "echo", "is_decodable", "names", "salt")

    def __init__(self, names: Names, echo: NoteCallback, allows_abbreviations: bool = True) -> None:
        self.names = names
        self.echo = echo
        self.allows_abbreviations = allows_abbreviations
        self.salt = b""
        self.is_decodable = True
        """Whether a node would accept everything that was parsed so far."""


type _Parser = Callable[[PlainValue, _Context, bytes], Any]
"""Its last argument is the asset of an amount."""
type _AssetFinder = Callable[[dict[str, Any], Names], bytes]


def parse_operation(name: str, fields: Mapping[str, PlainValue], names: Names, salt: bytes = b"") -> Operation:
    """Build the named operation from these fields. ``salt`` (16 bytes) fills a salt that no reference gives."""
    return _parse_operation(name, fields, _Context(names, names.echo), salt)


def try_parse_operation(
    name: str, fields: Mapping[str, PlainValue], names: Names, echo: NoteCallback, salt: bytes
) -> Operation | None:
    """Like ``parse_operation``, before abbreviations are looked up: return None for one, and for invalid input.

    ``echo`` gets the notes only after a success, so that a second attempt does not repeat them.
    """
    notes: list[str] = []
    try:
        operation = _parse_operation(name, fields, _Context(names, notes.append, allows_abbreviations=False), salt)
    except _Abbreviated, InvalidInput:
        return None
    for note in notes:
        echo(note)
    return operation


def parse_with_kept(
    kind: type[Any], fields: Mapping[str, PlainValue], names: Names, salt: bytes, kept: Mapping[str, Any]
) -> Any:
    """Build an operation or a governance change. ``kept`` has parsed values, which replace omitted fields' defaults."""
    form, context = schemas.schema_of(kind), _Context(names, names.echo)
    if "legs" in fields:
        fields = with_marks_as_labels(form, fields, names)
    salts = {field.name: salt for field in form if salt and isinstance(field, Salt)}
    values = {**salts, **defaults_of(kind), **kept}
    require_known_fields(tuple(fields), [field.name for field in form])
    for field in form:
        if field.name not in fields and field.name not in values:
            values[field.name] = _value_if_omitted(field)
    for field in _parsing_order(form):
        if field.name in fields:
            find_asset = _asset_finder(form, field)
            asset = find_asset(values, names) if find_asset else b""
            values[field.name] = _field_parser(field)(fields[field.name], context, asset)
    record = kind(**values)
    if isinstance(record, Operation):
        _require_decodable(record)
        if not kept or not fields.keys().isdisjoint(_RATIO_FIELDS):  # A kept rounding was chosen for the kept ratio.
            require_stated_terms(record, fields, names.decimals)
    return record


def parse_field(field: Field, plain: PlainValue, names: Names, *, asset: bytes = b"") -> Any:
    """Parse one field. An amount is in units of ``asset`` or, without one, in smallest units."""
    if not isinstance(field, _COMPOUND):
        return parse_scalar(field, plain, names, asset)
    return _compound_parser(field)(plain, _Context(names, names.echo), asset)


def single_value_parser(field: Field, names: Names) -> Callable[[PlainValue, bytes], Any]:
    """Return a function like ``parse_field``, for many values of one field. Its second argument is ``asset``."""
    parse_value, context = _value_parser(field), _Context(names, names.echo)

    def parse(plain: PlainValue, asset: bytes) -> Any:
        value = parse_value(plain, context, asset)
        if not context.is_decodable:
            raise invalid_value_error(field, plain)
        return value

    return parse


_REFERENCE_FIELDS: Final = ("reference", "terms", "document")
"""The fields that may hold a business reference, from which the salt then follows."""


def _parse_operation(name: str, fields: Mapping[str, PlainValue], context: _Context, salt: bytes) -> Operation:
    kind, parse = _operation_parser(name)
    try:
        if kind is Stake and isinstance(key := fields.get("key"), str) and (node := context.names.find_node(key)):
            fields = {**fields, "key": node}
        if "legs" in fields:
            fields = with_marks_as_labels(kind.form, fields, context.names)
        context.salt = default_salt(fields, salt)
        operation: Operation = parse(fields, context, b"")
        require_stated_terms(operation, fields, context.names.decimals)
    except InvalidInput as error:
        _add_location(error, operation_name(kind))
        raise
    if not context.is_decodable or len(salt) not in (0, Salt.width):
        _require_decodable(operation)
    if salt and hasattr(operation, "salt") and "salt" not in fields and any(map(fields.get, _REFERENCE_FIELDS)):
        from p2pledger.primitives.market.repeats import with_derived_salt  # A transfer loads no market schemas.

        return with_derived_salt(operation)
    return operation


def _add_location(error: InvalidInput, outer: str) -> None:
    error.where = f"{outer}, {error.where}" if error.where else outer


def _require_decodable(operation: Operation) -> None:
    kind = type(operation)
    name = operation_name(kind)
    try:
        values = kind.complete(operation.values())
        kind.read(Fields(values, what=name, count=len(values), version=kind.code))
    except PeerFault as fault:
        raise InvalidInput(f"the arguments of {name} are not valid", why=str(fault), code="bad_field") from None


def _is_decodable(field: Field, value: Any) -> bool:
    try:
        field.read(Fields((field.encode(value),), what=field.name, count=1))
    except PeerFault:
        return False
    return True


@lru_cache(1_024)
def _operation_parser(name: str) -> tuple[type[Operation], _Parser]:
    kind = operation_kind(name)
    return kind, _table_parser(kind.form, kind)


def _table_parser(schema: SchemaFields, kind: type[Any] | None) -> _Parser:
    """Return a parser that turns a table of fields into a record of ``kind``, or without one, into a tuple."""
    order = [field.name for field in schema]
    defaults = defaults_of(kind) if kind else {}
    construct = kind and generate_constructor(kind, ["values"], [f"values[{name!r}]" for name in order], {})
    check = getattr(kind, "check", None)
    all_steps = [(field.name, _field_parser(field), _asset_finder(schema, field)) for field in _parsing_order(schema)]

    @lru_cache(_MAX_LAYOUTS)
    def layout(given: tuple[str, ...], has_salt: bool) -> tuple[dict[str, Any], bool, list[str], list[Any]]:
        """Return the omitted fields' values, whether they are decodable, the salts to fill, and the steps to take."""
        require_known_fields(given, order)
        omitted = {}
        salts = []
        for field in schema:
            if field.name in given:
                continue
            if has_salt and isinstance(field, Salt):
                salts.append(field.name)
            else:
                omitted[field.name] = defaults[field.name] if field.name in defaults else _value_if_omitted(field)
        is_decodable = all(_is_decodable(field, omitted[field.name]) for field in schema if field.name in omitted)
        return omitted, is_decodable, salts, [step for step in all_steps if step[0] in given]

    def parse(table: PlainValue, context: _Context, outer_asset: bytes) -> Any:
        omitted, is_decodable, salts, steps = layout(tuple(table), context.salt != b"")
        if not is_decodable:
            context.is_decodable = False
        values = omitted.copy()
        for name in salts:
            values[name] = context.salt
        for name, parse_value, find_asset in steps:
            asset = find_asset and find_asset(values, context.names)
            values[name] = parse_value(table[name], context, asset or outer_asset)
        record = construct(values) if construct else tuple([values[name] for name in order])
        if check and context.is_decodable:
            try:
                check(record)
            except PeerFault:
                context.is_decodable = False
        return record

    return parse


def require_known_fields(given: tuple[str, ...], known: list[str]) -> None:
    for name in given:
        if name not in known:
            hint = suggest_closest(name, known) or f"The fields are {', '.join(known)}"
            raise InvalidInput(f"there is no field {name!r}", hint=hint, code="unknown_field")


def _asset_finder(schema: SchemaFields, field: Field) -> _AssetFinder | None:
    """Return a function that finds the asset of a field's amounts among the record's values, if it can have one."""
    if not any(isinstance(part, Amount) for part, _ in schemas.walk_fields((field,))):
        return None
    assets = [part.name for part in schema if isinstance(part, AssetName)]
    if len(assets) > 1 or (isinstance(field, Amount) and field.of):
        return partial(find_asset_of, schema, field)
    if assets:
        return lambda values, names: values[assets[0]]
    return None


def find_asset_of(schema: SchemaFields, field: Field, values: Mapping[str, Any], names: Names) -> bytes:
    """Like ``asset_of_amount``, but return no asset for an amount that applies to monies with different decimals."""
    if len({names.decimals.get(each) for each in _cash_leg_assets(field, values)}) > 1:
        return b""  # One count of smallest units applies to all of them.
    return asset_of_amount(schema, field, values)


def _field_parser(field: Field) -> _Parser:
    return _compound_parser(field) if isinstance(field, _COMPOUND) else _value_parser(field)


@lru_cache(1_024)
def _compound_parser(field: Field) -> _Parser:
    """Return the parser of a list or record field. If it fails, it puts known party names in quotes and tries again.

    The order matters: nobody can change the meaning of a valid text by registering a name with separators.
    """
    parse_value = _value_parser(field)

    def parse(plain: PlainValue, context: _Context, asset: bytes) -> Any:
        try:
            return parse_value(plain, context, asset)
        except InvalidInput:
            quoted = _quote_party_names(field, plain, context.names)
            if quoted == plain:
                raise
        return parse_value(quoted, context, asset)

    return parse


def _quote_party_names(field: Field, plain: PlainValue, names: Names) -> PlainValue:
    if isinstance(plain, str):
        return quote_names(plain, names.names_within(plain))
    if (
        isinstance(plain, list)
        and isinstance(field, schemas.ListOf)
        and isinstance(field.item, schemas.Record | schemas.Row)
    ):
        return [_quote_party_names(field.item, item, names) for item in plain]
    return plain


def _value_parser(field: Field) -> _Parser:
    match field:
        case schemas.Record() | schemas.Row():
            return _record_parser(field)
        case schemas.ListOf():
            return partial(_parse_list, field, _value_parser(field.item))
        case Account():
            return partial(_parse_account, field)
        case Amount():
            return partial(_parse_amount, field)
        case Reference() | Digest() | Salt() | PublicKey():
            return partial(_parse_bytes, field)
    if isinstance(field, _RECURRING):
        return _caching_parser(field)
    return partial(_parse_text, field) if type(field) is Text else partial(_parse_any, field)


def _record_parser(field: schemas.Record | schemas.Row) -> _Parser:
    parse_table = _table_parser(field.form, field.kind if isinstance(field, schemas.Record) else None)
    order = [part.name for part in field.form]
    has_only_times = is_time_record(field)

    def parse(plain: PlainValue, context: _Context, asset: bytes) -> Any:
        if has_only_times:
            plain = split_time_record(field, plain)
        if type(plain) is list and len(plain) == len(order) and "" not in plain:
            plain = dict(zip(order, plain, strict=True))
        elif type(plain) is not dict:
            plain = split_record(field, plain)
        return parse_table(plain, context, asset)

    return parse


def _parse_any(field: Field, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    names = context.names
    if names.echo is not context.echo:
        names = replace(names, echo=context.echo)
    value = parse_scalar(field, plain, names, asset)
    is_checked = type(value) in (int, bytes) and not isinstance(field, OperationCode)
    if not (is_checked or _is_decodable(field, value)):
        context.is_decodable = False
    return value


def _caching_parser(field: Field) -> _Parser:
    @lru_cache(_MAX_VALUES)
    def parse_text(text: str) -> tuple[Any, list[str], bool]:
        notes: list[str] = []
        context = _Context(_NO_NAMES, notes.append)
        value = _parse_any(field, text, context, b"")
        return value, notes, context.is_decodable

    def parse(plain: PlainValue, context: _Context, asset: bytes) -> Any:
        if type(plain) is not str or len(plain) > _MAX_CACHED_LENGTH:
            return _parse_any(field, plain, context, asset)
        value, notes, is_decodable = parse_text(plain)
        for note in notes:
            context.echo(note)
        if not is_decodable:
            context.is_decodable = False
        return value

    return parse


def _parse_list(field: schemas.ListOf, parse_item: _Parser, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    written = plain if type(plain) is list else split_items(field, plain)
    items = []
    for item in written:
        try:
            items.append(parse_item(item, context, asset))
        except InvalidInput as error:
            _add_location(error, f"{field.name} {len(items) + 1}")
            raise
    return _check_list(field, items)


def _parse_account(field: Account, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    if not (isinstance(plain, str) and plain):
        return _parse_bytes(field, plain, context, asset)
    if not context.allows_abbreviations and ("/" in plain or _ACCOUNT_PREFIX.fullmatch(plain)):
        raise _Abbreviated
    return context.names.find_account(plain) or _parse_any(field, plain, context, asset)


def _parse_bytes(field: Any, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    return plain if type(plain) is bytes and len(plain) == field.width else _parse_any(field, plain, context, asset)


def _parse_amount(field: Amount, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    decimals = context.names.decimals.get(asset)
    if decimals is not None and type(plain) is str and (found := _DECIMAL.fullmatch(plain)):
        whole, fraction = found.groups("")
        units = int(whole + fraction.ljust(decimals, "0"))
        has_other_meaning = (field.counted and decimals and not fraction) if units else field.zero
        if len(fraction) <= decimals and units <= U64_MAX and not has_other_meaning:
            return units
    return _parse_any(field, plain, context, asset)


def _parse_text(field: Text, plain: PlainValue, context: _Context, asset: bytes) -> Any:
    if type(plain) is str and plain.isprintable() and field.least <= len(plain.encode()) <= field.most:
        return plain
    return _parse_any(field, plain, context, asset)


def _check_list(field: schemas.ListOf, items: list[Any]) -> tuple[Any, ...]:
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


def _parsing_order(schema: SchemaFields) -> list[Field]:
    """Return the assets first and the amounts last, because an amount is written with its asset's decimals."""
    return sorted(schema, key=lambda field: isinstance(field, Amount) - isinstance(field, AssetName))


def asset_of_amount(schema: SchemaFields, field: Field, values: Mapping[str, Any]) -> bytes:
    """Return the asset that an amount field is counted in.

    It comes from the field named by ``field.of``, else from the nearest asset field before the amount, else from the
    first one after it.
    """
    if isinstance(field, Amount) and field.of:
        match next(part for part in schema if part.name == field.of):
            case schemas.ListOf():
                return min(_cash_leg_assets(field, values), default=b"")
            case Instrument():
                register = next(part.name for part in schema if isinstance(part, RegisterCode))
                return bytes(values[field.of] + values[register])
            case _:
                return bytes(values[field.of])
    at = schema.index(field)
    before = [part.name for part in schema[:at] if isinstance(part, AssetName) and values.get(part.name)]
    after = [part.name for part in schema[at:] if isinstance(part, AssetName) and values.get(part.name)]
    return bytes(values[before[-1] if before else after[0]]) if before or after else b""


def _cash_leg_assets(field: Field, values: Mapping[str, Any]) -> set[bytes]:
    """Return the assets of the cash legs, for an amount that refers to legs."""
    legs = values[field.of] if isinstance(field, Amount) and field.of else None
    assets = {leg.asset for leg in legs} if isinstance(legs, tuple) else set()
    return {asset for asset in assets if not _has_isin(asset)}


@lru_cache(1_024)
def _has_isin(asset: bytes) -> bool:
    return is_valid_isin(asset[:12].decode("latin-1"))


def _value_if_omitted(field: Field) -> Any:
    if getattr(field, "optional", False):
        return b""
    if isinstance(field, Text | schemas.ListOf | Blob) and field.least == 0:
        return "" if isinstance(field, Text) else b"" if isinstance(field, Blob) else ()
    raise InvalidInput(
        f"field {field.name} is missing", hint=f"Expected {describe_expected(field)}", code="missing_field"
    )
