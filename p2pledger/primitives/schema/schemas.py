"""The schema of a record, defined once by its annotated fields, in order.

    @dataclass(frozen=True, slots=True)
    class SetHold(Operation):
        code: ClassVar[int] = 53
        instruction: Reference
        party: Account
        on: bool

To a type checker these are bytes, bytes and a boolean. All further properties of a field are in its
annotation: `Annotated[str, within(1, 64)]` is a text of so many bytes, `Annotated[tuple[Leg, ...], within(0, 600)]`
a list of so many legs, `Annotated[Account, OPTIONAL]` an account or none; the common ones have names
(``field_types.py``). A plain type is a field without limits of its own, and a dataclass is an array of its
fields. `Annotated` with a kind of field (``fields.py``) is that kind.

All that is hashed, signed, stored or sent by name is such a record: operations (the array `[code, field, ...]`),
messages, rows of the state, responses. The schema gives the encoder and decoders (here), and for operations also
the schema check of both cores (``native/generated/operation_schemas.h`` and ``_reference/operation_schemas.py``,
written by ``make generate``), texts for people (``notation/operations.py``) and docs/reference/operations.md.

There are two decoders. ``reader_of`` validates untrusted input. ``trusted_decoder_of`` reads data that this node wrote
or that a certified root proves, and checks only the number of fields. Both are generated once for each record, as
straight-line source without a loop over the fields.

A record may *grow* in any number of later rules versions, and keeps the bytes that it had:

    memo: Annotated[str, within(0, 64), since(5)] = ""                 a field added at the end (``growth.py``)
    name: Annotated[str, within(1, 500), beyond(64, 4), beyond(200, 5)]    a limit raised, here twice
    @added_in(5, "AUCTION") above an enumeration                       members added at its end (``fields.py``)

A record nested in an operation may raise its limits but gains no fields: add them to the operation.

A field that may be absent is zero bytes long; a list is a tuple, and where it ascends, no two of its items are alike
(records: in their first field). In operations lists and records nest at most three deep.
"""

from __future__ import annotations

import re
import types
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import fields, is_dataclass, replace
from enum import Enum, IntEnum, StrEnum
from functools import partial
from itertools import pairwise
from typing import (
    Annotated,
    Any,
    ClassVar,
    Final,
    Self,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

from p2pledger import core
from p2pledger.primitives.accelerators import accelerate, layout_of
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.deferred import dataclass, defer
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.frozen_records import cache_per_class, generate_constructor
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.fields import (
    ANY_SIZE,
    Anything,
    Blob,
    Choice,
    Field,
    Number,
    Shape,
    SigningPolicy,
    Switch,
    Text,
    Weight,
    Word,
)
from p2pledger.primitives.schema.growth import SchemaHistory
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Work

MAX_DEPTH: Final = 4

# Fields that hold fields ----------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Record(Field):
    """A field that holds a frozen dataclass of type ``kind``, encoded as an array of its fields."""

    kind: type[Any]

    @property
    def form(self) -> SchemaFields:
        return schema_of(self.kind)

    @property
    def shape(self) -> Shape:
        return ("record", *[field.shape for field in self.form])

    def shape_in(self, rules_version: int) -> Shape:
        if schema_history_of(self.kind).defaults:
            raise TypeError(f"{self.kind.__name__} is nested in an operation, so it cannot gain fields")
        return ("record", *[field.shape_in(rules_version) for field in self.form])

    def min_rules_version(self, value: Any) -> int:
        return min_rules_version_of(value)

    def encode(self, value: Any) -> Value:
        return schema_history_of(self.kind).strip_defaults(values_of(self.form, value))

    def read(self, fields: Fields) -> Any:
        count = len(self.form)
        values = fields.array(self.name, most=count)
        if (growth := schema_history_of(self.kind)).defaults:
            values = growth.fill_defaults(values, self.name)
        return reader_of(self.kind)(Fields(values, what=self.name, count=count))


@dataclass(frozen=True, slots=True)
class Row(Field):
    """A few fields that are encoded as an array and held as a tuple, because they need no class of their own."""

    form: tuple[Field, ...]

    @property
    def shape(self) -> Shape:
        return ("record", *[field.shape for field in self.form])

    def shape_in(self, rules_version: int) -> Shape:
        return ("record", *[field.shape_in(rules_version) for field in self.form])

    def min_rules_version(self, value: Any) -> int:
        return max([field.min_rules_version(item) for field, item in zip(self.form, value, strict=True)])

    def encode(self, value: Any) -> Value:
        return tuple([field.encode(item) for field, item in zip(self.form, value, strict=True)])

    def read(self, fields: Fields) -> tuple[Any, ...]:
        row = fields.array(self.name, most=len(self.form))
        return tuple(read_fields(self.form, Fields(row, what=self.name, count=len(self.form))))


@dataclass(frozen=True, slots=True)
class ListOf(Field):
    """A list of ``least`` to ``most`` items of one kind, optionally in strictly ascending order.

    Exceeding a nonzero ``first_most`` needs rules version ``more_since``.
    """

    item: Field
    least: int = 0
    most: int = 256
    ascending: bool = False
    first_most: int = 0
    more_since: int = 1

    @property
    def shape(self) -> Shape:
        return ("list", self.least, self.most, self.ascending, self.item.shape)

    @property
    def former_limits(self) -> tuple[tuple[int, int], ...]:
        return self.raised or (((self.first_most, self.more_since),) if self.first_most else ())

    def shape_in(self, rules_version: int) -> Shape:
        return (*Field.shape_in(self, rules_version)[:-1], self.item.shape_in(rules_version))

    def min_rules_version(self, value: Any) -> int:
        items = map(self.item.min_rules_version, value) if schema_versions((self.item,)) != {1} else ()
        return max([Field.min_rules_version(self, value), *items])

    def encode(self, value: Any) -> Value:
        return tuple([self.item.encode(item) for item in value])

    def read(self, fields: Fields) -> tuple[Any, ...]:
        rows = fields.array(self.name, most=self.most)
        if len(rows) < self.least:
            raise PeerFault(f"field {self.name} has fewer than {self.least} items", code="malformed")
        items = rows
        if not _are_valid_scalars(self.item, rows):
            within = Fields(rows, what=self.name, count=len(rows))
            items = tuple([self.item.read(within) for _ in rows])
        if self.ascending:
            keys = [_sort_key(row) for row in rows]
            if any(one >= other for one, other in pairwise(keys)):
                raise PeerFault(f"field {self.name} is not in ascending order", code="malformed")
        return items


def _are_valid_scalars(item: Field, values: tuple[Value, ...]) -> bool:
    """Check a list of bytes or numbers in one fast pass. Return True if all are valid and need no conversion.

    Otherwise the caller reads each value separately, so that an error names the invalid one.
    """
    if type(item).read is not Field.read:
        return type(item) is Anything
    kind, *limits = item.shape
    if kind == "bytes":
        sizes = set(map(len, values)) if set(map(type, values)) <= {bytes} else {-1}
    elif kind == "number":
        sizes = set(values) if set(map(type, values)) <= {int} else {-1}
    else:
        return False
    return not sizes or (limits[0] <= min(sizes) and max(sizes) <= limits[1])


def _sort_key(value: Value) -> Value:
    """Return an item's sort key: the item itself, or its first field."""
    while type(value) is tuple:
        value = value[0]
    return value


@dataclass(frozen=True, slots=True)
class Maybe(Field):
    """A value or nil. Operations do not use it: their absent fields are empty bytes."""

    item: Field

    def encode(self, value: Any) -> Value:
        return None if value is None else self.item.encode(value)

    def read(self, fields: Fields) -> Any:
        value = fields.value()
        return None if value is None else self.item.read(Fields((value,), what=self.name, count=1))


SchemaFields = tuple[Field, ...]


def values_of(schema: SchemaFields, record: Any) -> tuple[Value, ...]:
    """Return a record's attributes as the array that is encoded."""
    return tuple([field.encode(getattr(record, field.name)) for field in schema])


def read_fields(schema: SchemaFields, fields: Fields) -> list[Any]:
    """Read the values of all fields of a schema, in order."""
    return [field.read(fields) for field in schema]


def plain_shapes(schema: SchemaFields) -> tuple[Shape, ...] | None:
    """Return the shapes for ``core.has_shape`` if all fields are numbers, bytes or lists of these; otherwise None."""
    for field, _ in walk_fields(schema):
        is_scalar = type(field).read is Field.read and field.shape[0] in ("number", "bytes")
        if not is_scalar and type(field) is not ListOf:
            return None
    return tuple([field.shape for field in schema])


def walk_fields(schema: SchemaFields, depth: int = 0) -> Iterator[tuple[Field, int]]:
    """Yield all fields of a schema, including nested ones, each with its nesting depth."""
    for field in schema:
        yield field, depth
        if isinstance(field, ListOf | Maybe):
            yield from walk_fields((field.item,), depth + 1)
        if isinstance(field, Record | Row):
            yield from walk_fields(field.form, depth + 1)


def schema_versions(schema: SchemaFields) -> set[int]:
    """Return version 1 and the rules versions that added a field or raised a limit, at any depth of a schema."""
    inside = [field for field, _ in walk_fields(schema)]
    return {1, *[field.since for field in inside], *[version for one in inside for _, version in one.former_limits]}


@cache_per_class
def schema_history_of(kind: type[Any]) -> SchemaHistory:
    """Return the successive schemas of a record type. Raises TypeError if an added field would change old encodings."""
    return SchemaHistory.of(kind, schema_of(kind), kind.rules_version if issubclass(kind, Operation) else 1)


@cache_per_class
def _changed_fields(kind: type[Any]) -> SchemaFields:
    return tuple([field for field in schema_of(kind) if schema_versions((field,)) != {1}])


def min_rules_version_of(record: Any) -> int:
    """Return the first rules version whose fields and limits hold the values of a record."""
    needed = 1
    for field in _changed_fields(type(record)):
        value = getattr(record, field.name)
        needed = max(needed, field.since if value else 1, field.min_rules_version(value))
    return needed


# From annotations -----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _FieldOptions:
    """Extra attributes that an annotation sets on its field, with their values."""

    attributes: tuple[tuple[str, Any], ...]


OPTIONAL: Final = _FieldOptions((("optional", True),))
"""Marks a bytes field that may be empty, which means absent."""
ASCENDING: Final = _FieldOptions((("ascending", True),))
"""Marks a list whose items must be in strictly ascending order."""


def within(least: int, most: int) -> _FieldOptions:
    """Limit a number, the length of a text or bytes, or the items of a list, to the range ``least`` to ``most``."""
    return _FieldOptions((("least", least), ("most", most)))


def since(rules_version: int) -> _FieldOptions:
    """Mark a field as added to its record by this rules version. The field needs a default that is zero or empty."""
    return _FieldOptions((("since", rules_version),))


def limit_raised(first_most: int, rules_version: int) -> _FieldOptions:
    """Mark a raised limit: a value or length above ``first_most`` needs this rules version.

    A field may have several such marks.
    """
    return _FieldOptions((("raised", (first_most, rules_version)),))


def up_to(last: IntEnum) -> _FieldOptions:
    """Allow only an enumeration's members up to this one."""
    return _FieldOptions((("last", int(last)),))


def in_smallest_units(*, of: str = "", zero: str = "") -> _FieldOptions:
    """Mark an amount in which a plain integer could be meant as smallest units, and is refused.

    ``of`` names the field that gives its asset, and ``zero`` is the word that users write for 0 (see
    ``fields.Amount``).
    """
    return _FieldOptions((("of", of), ("counted", True), ("zero", zero)))


def zero_is(word: str) -> _FieldOptions:
    """Name the word that users write for 0 in an amount, date or time, such as `never`."""
    return _FieldOptions((("zero", word),))


@cache_per_class
def schema_of(kind: type[Any]) -> SchemaFields:
    """Return the schema of a dataclass: its declared ``form``, or otherwise the one in its annotations."""
    declared = vars(kind).get("form")
    if isinstance(declared, tuple):
        return declared
    hints = get_type_hints(kind, include_extras=True)
    return tuple([_field_from_annotation(hints[one.name], one.name) for one in fields(kind) if one.init])


def _field_from_annotation(hint: Any, name: str, *, is_item: bool = False) -> Field:
    """Return the field that an annotation declares. List items are named after their kind, if it has a name."""
    marks: list[Any] = []
    if get_origin(hint) is Annotated:
        hint, *marks = get_args(hint)
    given = next((mark for mark in marks if isinstance(mark, Field)), None)
    if given is None:
        field = _plain_field(hint, _item_name(hint) if is_item else name)
    else:
        field = replace(given, name=given.name if is_item else name)
    stated = [pair for mark in marks if isinstance(mark, _FieldOptions) for pair in mark.attributes]
    attributes = dict(stated)
    if raised := sorted([value for name, value in stated if name == "raised"]):
        attributes["raised"] = (*field.raised, *raised)
        if isinstance(field, Text | ListOf):
            attributes["first_most"], attributes["more_since"] = raised[0]
    return replace(field, **attributes)


def _item_name(hint: Any) -> str:
    is_named = isinstance(hint, type) and (is_dataclass(hint) or issubclass(hint, Enum))
    return hint.__name__.lower() if is_named else "item"


def _plain_field(hint: Any, name: str) -> Field:
    """Return the schema field for a plain Python type, with no limits of its own."""
    origin, inside = get_origin(hint), get_args(hint)
    if origin is tuple and inside[-1] is Ellipsis:
        return ListOf(name, _field_from_annotation(inside[0], name, is_item=True), 0, ANY_SIZE)
    if origin is tuple:
        return Row(name, tuple([_field_from_annotation(part, name, is_item=True) for part in inside]))
    if origin in (Union, types.UnionType) and inside[1:] == (types.NoneType,):
        return Maybe(name, _field_from_annotation(inside[0], name))
    if hint is Any:
        return Anything(name)
    if hint is Policy:
        return SigningPolicy(name)
    if is_dataclass(hint) and isinstance(hint, type):
        return Record(name, hint)
    if isinstance(hint, type) and issubclass(hint, IntEnum):
        return Choice(name, hint)
    if isinstance(hint, type) and issubclass(hint, StrEnum):
        return Word(name, hint)
    if hint not in _FIELDS_BY_TYPE:
        raise TypeError(f"field {name}: no encoding is known for {hint}")
    return _FIELDS_BY_TYPE[hint](name)


_FIELDS_BY_TYPE: Final[dict[type, Callable[[str], Field]]] = {
    bool: Switch,
    int: Number,
    bytes: lambda name: Blob(name, 0, ANY_SIZE),
    str: lambda name: Text(name, 0, ANY_SIZE),
}


# Functions made for a record ------------------------------------------------------------------------------------------


def generate_function(kind: type[Any], source: str, **names: Any) -> Any:
    """Generate a function for the records of a kind from one Python expression, ``source``.

    It may use three placeholders. `{written}` is the encoded fields of the record `self`, each followed by a comma.
    `{first}` is the same without the fields that later rules added. `{numbered}` is the array of the earliest schema
    that holds the record: its number, counted from 1, and its fields. ``names`` are the other names that ``source``
    uses.
    """
    schema = schema_of(kind)
    if "{numbered}" in source:
        counts = schema_history_of(kind).counts
        array = f"(1, {_encode_fields_source(schema[: counts[0]], 'self', names)})"
        for number, (start, end) in enumerate(pairwise(counts), 2):
            is_set = [f"self.{one.name}{' is not None' * isinstance(one, Maybe)}" for one in schema[start:end]]
            encoded = _encode_fields_source(schema[:end], "self", names)
            array = f"({number}, {encoded}) if {' or '.join(is_set)} else {array}"
        source = source.replace("{numbered}", array)
    if "{first}" in source:
        first = tuple([part for part in schema if part.since == 1])
        source = source.replace("{first}", _encode_fields_source(first, "self", names))
    if "{written}" in source:
        source = source.replace("{written}", _encode_fields_source(schema, "self", names))
    return eval(source, names)


@cache_per_class
def reader_of(kind: type[Any]) -> Callable[[Fields], Any]:
    """Return a reader of untrusted records, which raises PeerFault ``malformed`` unless they match the schema.

    It also calls the record's ``check`` method, if there is one, for conditions that span fields.
    """
    names: dict[str, Any] = {}
    read = generate_constructor(kind, ["fields"], [_read_source(part, names) for part in schema_of(kind)], names)
    return partial(_read_and_check, read) if hasattr(kind, "check") else read


def _read_and_check(read: Callable[[Fields], Any], fields: Fields) -> Any:
    record = read(fields)
    record.check()
    return record


@cache_per_class
def trusted_decoder_of(kind: type[Any]) -> Callable[..., Any]:
    """Return a function that builds a record from trusted encoded values, in any of its schemas."""
    names: dict[str, Any] = {}
    schema = schema_of(kind)
    given = [f"_{at}" for at in range(len(schema))]
    values = [_decode_source(field, name, names) for field, name in zip(schema, given, strict=True)]
    for at, default in enumerate(schema_history_of(kind).defaults, schema_history_of(kind).counts[0]):
        given[at] += f"={default!r}"
    return accelerate("restore", conversion_of(kind))(generate_constructor(kind, given, values, names))


@cache_per_class
def conversion_of(kind: type[Any]) -> core.Conversion | None:
    """Describe a record's schema to the compiled core; None if the core cannot construct such records."""
    form, layout, history = schema_of(kind), layout_of(kind), schema_history_of(kind)
    if layout is None or [one.name for one in form] != [one.name for one in fields(kind)]:
        return None
    parts = tuple(map(_field_conversion, form))
    return core.Conversion("record", parts, layout=layout, counts=history.counts, defaults=history.defaults)


def _field_conversion(field: Field) -> core.Conversion:
    """Return the core's counterpart of ``_encode_source`` and ``_decode_source``."""
    unsupported = core.Conversion("unsupported", ())
    match field:
        case Choice() | Word():
            return core.Conversion("enumeration", (), members=_EnumLookup(field.kind))
        case Record():
            return conversion_of(field.kind) or unsupported
        case ListOf():
            return core.Conversion("list", (_field_conversion(field.item),))
        case Row():
            return core.Conversion("tuple", tuple(map(_field_conversion, field.form)))
        case Maybe():
            return core.Conversion("optional", (_field_conversion(field.item),))
        case SigningPolicy():
            return conversion_of(Policy) or unsupported
    return core.Conversion("plain", ()) if type(field).encode is Field.encode else unsupported


def _bind_name(thing: Any, names: dict[str, Any]) -> str:
    """Add an object to ``names``, and return the name by which generated source refers to it."""
    name = f"_given{len(names)}"
    names[name] = thing
    return name


def _encode_fields_source(schema: SchemaFields, of: str, names: dict[str, Any]) -> str:
    """Return source code that encodes the fields of the record ``of``, each followed by a comma."""
    return "".join([_encode_source(part, f"{of}.{part.name}", names) + ", " for part in schema])


def _encode_source(field: Field, of: str, names: dict[str, Any]) -> str:
    """Return source code that encodes the value ``of``; just ``of`` if it needs no conversion."""
    match field:
        # The plain number or text of a member of an enumeration, in a third of the time that int and str take.
        case Choice():
            return f"+{of}"
        case Word():
            return f"'' + {of}"
        case Record():
            whole, growth = f"({_encode_fields_source(field.form, of, names)})", schema_history_of(field.kind)
            return f"{_bind_name(growth.strip_defaults, names)}({whole})" if growth.defaults else whole
        case ListOf():
            item = _encode_source(field.item, "item", names)
            return of if item == "item" else f"tuple([{item} for item in {of}])"
        case Row():
            parts = [_encode_source(part, f"{of}[{at}]", names) for at, part in enumerate(field.form)]
            return of if parts == [f"{of}[{at}]" for at in range(len(parts))] else f"({', '.join(parts)},)"
    return of if type(field).encode is Field.encode else f"{_bind_name(field.encode, names)}({of})"


def _read_source(field: Field, names: dict[str, Any]) -> str:
    """Return source code that reads the next field of ``fields``."""
    if type(field).read is not Field.read:
        return f"{_bind_name(field.read, names)}(fields)"
    method, limits = field.reader_spec
    return f"fields.{method}({', '.join([repr(field.name), *[f'{name}={limit}' for name, limit in limits.items()]])})"


def _decode_source(field: Field, of: str, names: dict[str, Any]) -> str:
    """Return source code that decodes the encoded value ``of``; just ``of`` if it needs no conversion."""
    match field:
        case Choice() | Word():
            return f"{_bind_name(_EnumLookup(field.kind), names)}[{of}]"
        case Record():
            return f"{_bind_name(trusted_decoder_of(field.kind), names)}(*{of})"
        case ListOf():
            item = _decode_source(field.item, "item", names)
            return of if item == "item" else f"tuple([{item} for item in {of}])"
        case Row():
            parts = [_decode_source(part, f"{of}[{at}]", names) for at, part in enumerate(field.form)]
            return of if parts == [f"{of}[{at}]" for at in range(len(parts))] else f"({', '.join(parts)},)"
        case Maybe():
            return f"(None if {of} is None else {_decode_source(field.item, of, names)})"
        case SigningPolicy():
            return f"{_bind_name(Policy, names)}(*{of})"
        case Weight():
            return f"int({of})"
    return of


class _EnumLookup(dict[Any, Enum]):
    """An enumeration's members by value. This lookup is four times as fast as calling the enumeration."""

    def __init__(self, kind: type[Enum]) -> None:
        super().__init__({member.value: member for member in kind})
        self.kind = kind

    def __missing__(self, value: Any) -> Enum:
        raise AssertionError(f"the state is broken: {value!r} is not a valid {self.kind.__name__}")


@cache_per_class
def _methods_of(kind: type[SchemaRecord]) -> Mapping[str, Any]:
    return kind.generate_methods()


def _method_of(name: str, kind: type[SchemaRecord]) -> Any:
    return _methods_of(kind)[name]


class SchemaRecord:
    """Base of frozen slotted dataclasses with methods that are generated from their ``form``."""

    __slots__ = ()
    form: ClassVar[SchemaFields]

    def __init_subclass__(cls) -> None:
        # ``dataclass(slots=True)`` makes each class twice. The second one has its fields, and is the one that stays.
        if "__dataclass_fields__" not in vars(cls):
            return
        if "form" not in vars(cls):
            defer(cls, "form", schema_of)
        # A process uses few of its classes, so each gets its methods at their first use.
        for name in cls._generated_names():
            defer(cls, name, partial(_method_of, name))

    @classmethod
    def _generated_names(cls) -> Iterable[str]:
        """Return the names of the methods that ``generate_methods`` generates.

        A subclass may list them, to save work at import.
        """
        return _methods_of(cls).keys()

    @classmethod
    def generate_methods(cls) -> Mapping[str, Any]:
        """Generate the methods of one class, by name. It is called once for each class."""
        return {}


@dataclass(frozen=True, slots=True)
class Operation(SchemaRecord):
    """Base of the operations. ``code`` is the first field of the encoded array, and ``form`` describes the others.

    ``rules_version`` is the first version of the rules that has the operation, and ``grown`` the version that last
    changed its schema. Each operation of the ledger states its own ``rules_version``, or ``OPERATIONS`` refuses it; the
    inherited value only serves subclasses in users' code.

    An operation assigns its further properties in its class. Only ``article`` and ``command`` have no default. Its
    article, its work and the effects of a stop and an expulsion are part of the rules, and fixed once released.
    """

    code: ClassVar[int]
    rules_version: ClassVar[int] = 1
    grown: ClassVar[int]

    article: ClassVar[ArticleTerms]
    """The article of the rulebook that says who may send the operation."""
    command: ClassVar[Command]
    work: ClassVar[Work] = Work(5_000, per_byte=3)
    """The work that the operation is charged against a block's capacity.

    It must also cover reading state whose size does not follow from the operation's size.
    """
    revised_work: ClassVar[Mapping[Gate, Work]] = {}
    """Revised work charges, oldest first. Each replaces ``work`` from the rules version of its gate on."""
    runs_in_stop: ClassVar[bool] = False
    """Whether the operation is accepted during a market-wide stop (``features/orders/stop.py`` says which may be)."""
    winds_down: ClassVar[bool] = False
    """Whether the operation only serves or ends earlier business, so that an expelled member may still sign it."""
    is_urgent: ClassVar[bool] = False
    """Whether nodes let the operation overtake queued trades (``engine/node/priority.py``), as governance must."""
    amends: ClassVar[Amends | None] = None
    """Set if sending the operation again replaces several terms of a record (``amendments.py``)."""
    expects: ClassVar[tuple[str, ...]] = ()
    """The optional fields that state the price of an existing record. Clients fill them in if all are omitted."""
    is_market_priced: ClassVar[bool] = False
    """Whether omitting those fields means today's published price. Clients then fill them in only for later signers."""
    refers_to: ClassVar[Mapping[str, str]] = {}
    """The kind of record that each ``Reference`` field identifies, where the field's name is not that kind. Clients use
    it to complete abbreviated identifiers. If the kind is empty, the identifier must be given in full.
    """
    retires_as: ClassVar[str] = ""
    """The kind of record that the operation creates. It is set if a prefix of ``id`` should still find the record after
    retention has removed it from the state.
    """

    def is_allowed_in_market_stop(self) -> bool:
        """Return whether this operation is accepted during a market-wide stop. The default is ``runs_in_stop``."""
        return self.runs_in_stop

    def is_allowed_for_expelled(self, signer: bytes) -> bool:
        """Return whether ``signer`` may sign this operation although it is expelled. The default is ``winds_down``."""
        return self.winds_down

    def one_way_deliverer(self) -> bytes | None:
        """Return the account that gives its own units away, if the operation is a one-way delivery or payment.

        An expelled member may sign such an operation, but not as a leg of a trade.
        """
        return None

    @classmethod
    def _generated_names(cls) -> Iterable[str]:
        return ("values", "read", "complete", "grown") if hasattr(cls, "code") else ()

    @classmethod
    def generate_methods(cls) -> Mapping[str, Any]:
        if not hasattr(cls, "code"):
            return {}
        write = generate_function(cls, "lambda self: (_code, {written})", _code=cls.code)
        stated = {"values": write, "read": staticmethod(reader_of(cls)), "complete": staticmethod(Operation.complete)}
        growth = schema_history_of(cls)
        if growth.defaults:
            stated["values"] = lambda self: growth.strip_defaults(write(self))
            stated["complete"] = staticmethod(partial(growth.fill_defaults, what=operation_name(cls), skip=1))
        return {**stated, "grown": max(cls.rules_version, *schema_versions(cls.form))}

    def values(self) -> tuple[Value, ...]:
        """Return the operation as the array that is encoded: its code, then its fields."""
        return (self.code, *values_of(self.form, self))

    @staticmethod
    def complete(values: tuple[Value, ...]) -> tuple[Value, ...]:
        """Return an encoded array with its omitted trailing fields filled in."""
        return values

    @classmethod
    def exists_in(cls, rules_version: int) -> bool:
        """Return whether this rules version has the operation, at least with its first schema."""
        return cls.rules_version <= rules_version

    def min_rules_version(self) -> int:
        """Return the lowest rules version under which a block may contain this operation with these values."""
        if self.grown == self.rules_version:
            return self.rules_version
        return max(self.rules_version, min_rules_version_of(self))

    @classmethod
    def read(cls, fields: Fields) -> Self:
        """Read the fields after the code. Raises PeerFault ``malformed`` unless they match the schema."""
        return cls(*read_fields(cls.form, fields))


@dataclass(frozen=True, slots=True)
class OperationEncoding:
    """One valid encoding of an operation, from ``rules_version`` on.

    Its last ``added`` fields were added together by a later rules version. At least one of them must be nonzero or
    nonempty.
    """

    rules_version: int
    shapes: tuple[Shape, ...]
    added: int


def encodings_of(kind: type[Operation]) -> tuple[OperationEncoding, ...]:
    """Return all valid encodings of an operation, for the batch scanners.

    The first schema that fits an encoded operation gives the rules version that it needs.
    """
    form, counts = schema_of(kind), schema_history_of(kind).counts
    found: dict[tuple[Shape, ...], OperationEncoding] = {}
    for version in sorted({max(version, kind.rules_version) for version in schema_versions(form)}):
        for before, count in pairwise((counts[0], *counts)):
            if all(field.since <= version for field in form[:count]):
                shapes = tuple([field.shape_in(version) for field in form[:count]])
                found.setdefault(shapes, OperationEncoding(version, shapes, count - before))
    return tuple(found.values())


@cache_per_class
def operation_name(kind: type[Operation]) -> str:
    """Return an operation's name in snake case, such as ``set_hold``."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", kind.__name__).lower()
