"""Builds a type from an annotation, or from its text.

Nodes send the texts, so a client checks and converts arguments without the application's code. A text is an annotation
that names no class of the application. An enumeration is written as a ``Literal``, and a record as its fields:

    list[{id: str, stage: Literal['new', 'sold'], note: NotRequired[str]}] | None
"""

from __future__ import annotations

import ast
import typing
from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from datetime import datetime
from enum import Enum, Flag
from functools import cache, lru_cache
from types import ModuleType, NoneType, UnionType
from typing import Annotated, Any, Final, Literal, TypeAliasType, TypeVar

from p2pledger.primitives.applications.records import is_record_class, read_record_class
from p2pledger.primitives.applications.scalars import Account
from p2pledger.primitives.applications.value_types import (
    ANY,
    BASIC_SCALARS,
    SCALARS,
    Choice,
    DictType,
    ListType,
    Nullable,
    Record,
    SetType,
    TupleType,
    ValueType,
)
from p2pledger.primitives.applications.values import MAX_DEPTH

MAX_TYPE_CHARACTERS: Final = 16_384
_UNIONS: Final = (UnionType, typing.Union)
_CONSTRAINT_PACKAGES: Final = ("annotated_types", "pydantic")


class Dialect(Enum):
    """The scalars that the names in a text stand for."""

    FULL = "all scalars"
    BASIC = "those of rules version 9"
    NAMED_ACCOUNTS = "all scalars, with texts in place of accounts"

    __hash__ = object.__hash__  # That of ``Enum`` is a Python function, and every argument needs it.


_NAMES: Final[Mapping[Dialect, Mapping[str, ValueType]]] = {
    Dialect.FULL: (_full := {each.text: each for each in (ANY, *SCALARS.values())}),
    Dialect.BASIC: {each.text: each for each in BASIC_SCALARS.values()},
    Dialect.NAMED_ACCOUNTS: _full | {Account.__name__: SCALARS[str]},
}


def is_basic(annotation: object) -> bool:
    """Return whether a parameter could have this annotation under rules version 9."""
    origin, inner = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is list and len(inner) == 1:
        return is_basic(inner[0])
    if origin is dict and len(inner) == 2 and inner[0] is str:
        return is_basic(inner[1])
    if origin in _UNIONS and len(inner) == 2 and NoneType in inner:
        return is_basic(inner[inner[0] is NoneType])
    return any(kind is annotation for kind in BASIC_SCALARS)


def type_of(annotation: object) -> ValueType:
    """Return the type of an annotation. Raises TypeError, with the reason."""
    return _type_of(annotation, (), applies_constraints=False)


def _type_of(annotation: Any, outer: tuple[type, ...], *, applies_constraints: bool) -> ValueType:
    """``outer`` has the records that contain the annotation. The innermost one may apply pydantic's constraints."""

    def part(inner: object) -> ValueType:
        return _type_of(inner, outer, applies_constraints=applies_constraints)

    origin, inner = typing.get_origin(annotation), typing.get_args(annotation)
    if annotation is Any:
        return ANY
    if isinstance(annotation, typing.NewType):
        return part(annotation.__supertype__)
    if isinstance(annotation, TypeAliasType):
        if any(each is annotation for each in _parts_of(annotation)):
            raise TypeError(f"{annotation.__name__} contains itself")
        return part(_value_of(annotation))
    if isinstance(annotation, TypeVar) or isinstance(origin, TypeAliasType) or (inner and _is_record(origin)):
        raise TypeError(f"{annotation!r:.80} is generic, so write a class or an alias for each type")
    if origin is Annotated:
        if not applies_constraints and any(type(each).__module__.startswith(_CONSTRAINT_PACKAGES) for each in inner):
            raise TypeError("a constraint applies only inside a pydantic model")
        return part(inner[0])
    if origin is Literal:
        choice = Choice(each for each in inner if each is not None)
        return Nullable(choice) if None in inner else choice
    if origin in _UNIONS and len(inner) == 2 and NoneType in inner:
        item = part(inner[inner[0] is NoneType])
        return item if isinstance(item, Nullable) else Nullable(item)
    if origin in (list, Sequence) and len(inner) == 1:
        return ListType(part(inner[0]))
    if origin in (set, frozenset, AbstractSet) and len(inner) == 1:
        return SetType(part(inner[0]), set if origin is set else frozenset)
    if origin in (dict, Mapping) and len(inner) == 2:
        return DictType(part(inner[0]), part(inner[1]))
    if origin is tuple and inner:
        return ListType(part(inner[0]), tuple) if inner[1:] == (...,) else TupleType(tuple(map(part, inner)))
    if origin is None and isinstance(annotation, type):
        return _type_of_class(annotation, outer)
    raise TypeError("the only union is T | None" if origin in _UNIONS else f"{annotation!r:.80} is not supported")


def _value_of(alias: TypeAliasType) -> object:
    try:
        return alias.__value__
    except Exception as error:  # Python evaluates it only now.
        raise TypeError(f"the alias {alias.__name__} cannot be read: {error}") from None


def _parts_of(annotation: object) -> Iterator[object]:
    """Yield the annotations inside one, at any depth and through aliases. Each alias is entered once."""
    waiting, entered = [annotation], set()
    parts: tuple[object, ...]
    while waiting:
        if isinstance(each := waiting.pop(), TypeAliasType):
            parts = () if each in entered else (_value_of(each),)
            entered.add(each)
        else:
            parts = (origin, *typing.get_args(each)) if (origin := typing.get_origin(each)) else ()
        yield from parts
        waiting += parts


def _is_record(kind: object) -> bool:
    return isinstance(kind, type) and is_record_class(kind)


def _type_of_class(kind: type, outer: tuple[type, ...]) -> ValueType:
    if kind in SCALARS:
        return SCALARS[kind]
    if (kind.__module__, kind.__name__) == ("pydantic.types", "AwareDatetime"):
        return SCALARS[datetime]
    if issubclass(kind, Enum) and not issubclass(kind, Flag):
        return Choice(kind)
    if not is_record_class(kind):
        raise TypeError(f"{kind.__name__} is not supported" + ", so use Decimal" * (kind is float))
    if kind in outer or len(outer) == MAX_DEPTH - 1:
        raise TypeError(f"{kind.__name__} contains itself, or is nested too deep")
    try:
        source = read_record_class(kind)
    except NameError as error:
        raise TypeError(f"the annotations of {kind.__name__} cannot be read: {error}") from None
    fields = {}
    for name, annotation in source.annotations.items():
        try:
            fields[name] = _type_of(annotation, (*outer, kind), applies_constraints=source.applies_constraints)
        except TypeError as error:
            raise TypeError(f"in {kind.__name__}.{name}, {error}") from None
    record = Record(fields, source.optional, kind, source)
    if len(record.text) > MAX_TYPE_CHARACTERS:
        raise TypeError(f"{kind.__name__} has too many fields")
    return record


def result_type_of(annotation: object) -> ValueType:
    """Like ``type_of``, but an unsupported annotation that promises no record or enumeration means any value."""
    try:
        return type_of(annotation)
    except TypeError:
        if any(map(_promises_class, (annotation, *_parts_of(annotation)))):
            raise
        return ANY


def _promises_class(kind: object) -> bool:
    return isinstance(kind, type) and (issubclass(kind, Enum) or (is_record_class(kind) and not issubclass(kind, dict)))


@cache
def record_type_of(kind: type) -> Record:
    """Return the type of a record's class. Raises TypeError."""
    if not isinstance(found := type_of(kind), Record):
        raise TypeError(f"{kind!r:.80} is not the class of a record")
    return found


def record_types_in(modules: Iterable[ModuleType]) -> dict[type, Record | str]:
    """Return the type of each record's class that these modules have at their top level, or why it has none."""
    found: dict[type, Record | str] = {}
    for module in modules:
        for kind in list(vars(module).values()):
            if isinstance(kind, type) and kind.__module__ == module.__name__ and is_record_class(kind):
                try:
                    found[kind] = record_type_of(kind)
                except Exception as error:  # The class may be a mere helper, with any annotations.
                    found[kind] = str(error)
    return found


@lru_cache(maxsize=1_024)
def parse_type(text: str, dialect: Dialect = Dialect.FULL) -> ValueType:
    """Return the type that has this text. Raises ValueError, since the text may come from a faulty node."""
    try:
        return _parse(ast.parse(text[: 2 * MAX_TYPE_CHARACTERS], mode="eval").body, _NAMES[dialect])
    except SyntaxError, ValueError, TypeError, KeyError, RecursionError, MemoryError:
        raise ValueError(f"the type {text!a:.80} is unknown") from None


def _parse(node: ast.expr | None, names: Mapping[str, ValueType]) -> ValueType:
    match node:
        case ast.Name(name):
            return names[name]
        case ast.BinOp(item, ast.BitOr(), ast.Constant(None)):
            return Nullable(_parse(item, names))
        case ast.Subscript(ast.Name("list"), item):
            return ListType(_parse(item, names))
        case ast.Subscript(ast.Name("set"), item):
            return SetType(_parse(item, names))
        case ast.Subscript(ast.Name("dict"), ast.Tuple([key, item])):
            return DictType(_parse(key, names), _parse(item, names))
        case ast.Subscript(ast.Name("tuple"), ast.Tuple([item, ast.Constant(end)])) if end is ...:
            return ListType(_parse(item, names), tuple)
        case ast.Subscript(ast.Name("tuple"), inner):
            return TupleType([_parse(each, names) for each in _items_of(inner)])
        case ast.Subscript(ast.Name("Literal"), inner):
            return Choice(map(ast.literal_eval, _items_of(inner)))
        case ast.Dict(keys, values):
            return _parse_record(zip(keys, values, strict=True), names)
    raise ValueError


def _items_of(node: ast.expr) -> Sequence[ast.expr]:
    return node.elts if isinstance(node, ast.Tuple) else [node]


def _parse_record(items: Iterable[tuple[Any, ast.expr]], names: Mapping[str, ValueType]) -> Record:
    fields, optional = {}, set()
    for key, node in items:
        name = key.id if isinstance(key, ast.Name) else str(ast.literal_eval(key))
        match node:
            case ast.Subscript(ast.Name("NotRequired"), inner):
                fields[name] = _parse(inner, names)
                optional.add(name)
            case _:
                fields[name] = _parse(node, names)
    return Record(fields, frozenset(optional))
