"""Typed tables: the keys of an application's store that begin with one name, with declared types of key and row."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from types import GenericAlias, ModuleType
from typing import TYPE_CHECKING, Any, Protocol, overload

from p2pledger.primitives.applications.annotations import type_of
from p2pledger.primitives.applications.isolation import ledger_entry
from p2pledger.primitives.applications.keys import KeyPart
from p2pledger.primitives.applications.value_types import (
    Nullable,
    Record,
    SetType,
    TupleType,
    TypeMismatch,
    ValueType,
    is_scalar,
)


class Context(Protocol):
    """The part of a method's ``ctx`` that a table uses."""

    @property
    def store(self) -> Any: ...


class Table[KeyT, RowT]:
    """Rows of one type under keys of one type. Declare it at the top level of a module:

        SEATS = Table[str, Seat]("seat")

    A key is a scalar or a tuple of scalars. The rows are in ``ctx.store``, under the name and the parts of the key.
    The classes in a row must be frozen. A key or a row that does not fit raises ValueError, also when it is read.
    """

    __slots__ = ("_exact_key", "_exact_parts", "_key_parts", "_only_part", "_row", "name")

    name: str
    """The first part of its keys in the store."""
    _key_parts: tuple[ValueType, ...]
    _only_part: ValueType | None
    _exact_key: type | None
    """The class of the keys that need no conversion. Testing for it saves a call."""
    _exact_parts: tuple[type | None, ...]
    _row: ValueType

    def __init__(self, name: str) -> None:
        raise TypeError(f"a table needs the types of its key and row, as in Table[str, int]({name!r})")

    if not TYPE_CHECKING:

        def __class_getitem__(cls, types: object) -> GenericAlias:
            return _TableOfTypes(cls, types)

    def key(self, key: KeyT) -> tuple[KeyPart, ...]:
        """Return the key in the store, as ``LightClient.application_value`` takes it."""
        if self._only_part is not None:
            return (self.name, key) if type(key) is self._exact_key else self._prefix((key,))  # type: ignore[return-value]
        if not isinstance(key, tuple) or len(key) != len(self._key_parts):
            raise ValueError(f"a key of the table {self.name} must be a tuple of {len(self._key_parts)} parts")
        return (self.name, *key) if (*map(type, key),) == self._exact_parts else self._prefix(key)

    def _prefix(self, parts: tuple[Any, ...]) -> tuple[KeyPart, ...]:
        plain: tuple[Any, ...] = (self.name,)
        for wanted, part in zip(self._key_parts, parts, strict=False):
            try:
                plain += (part if type(part) is wanted.exact else wanted.to_plain(part),)
            except TypeMismatch as mismatch:
                raise mismatch.within(f"part {len(plain)} of a key of the table {self.name}", wanted) from None
        return plain

    def decode(self, value: object) -> RowT:
        """Return the row for a plain value of the store, such as a proved one."""
        try:
            row: RowT = self._row.from_plain(value)
        except TypeMismatch as mismatch:
            raise mismatch.within(f"the stored {self.name}", self._row) from None
        return row

    @overload
    def get(self, ctx: Context, key: KeyT) -> RowT | None: ...
    @overload
    def get[DefaultT](self, ctx: Context, key: KeyT, default: DefaultT) -> RowT | DefaultT: ...
    def get(self, ctx: Context, key: KeyT, default: Any = None) -> Any:
        """Return the row under a key, or ``default`` if there is none."""
        value = ctx.store.get((self.name, key) if type(key) is self._exact_key else self.key(key))
        return default if value is None else self.decode(value)

    def has(self, ctx: Context, key: KeyT) -> bool:
        """Return whether there is a row under a key."""
        return self.key(key) in ctx.store

    @ledger_entry  # It runs no constructor, and the ledger's code is faster than the application's.
    def put(self, ctx: Context, key: KeyT, row: RowT) -> None:
        """Write a row."""
        try:
            value = self._row.to_plain(row)
        except TypeMismatch as mismatch:
            raise mismatch.within(self.name, self._row) from None
        ctx.store._assign((self.name, key) if type(key) is self._exact_key else self.key(key), value)

    def delete(self, ctx: Context, key: KeyT) -> None:
        """Delete a row. It need not exist."""
        del ctx.store[self.key(key)]

    def scan(
        self,
        ctx: Context,
        *prefix: KeyPart,
        after: KeyT | None = None,
        limit: int | None = None,
        reverse: bool = False,
    ) -> Iterator[tuple[KeyT, RowT]]:
        """Yield (key, row) for the keys that begin with these parts, as ``Store.scan`` does."""
        if len(prefix) > len(self._key_parts):
            raise ValueError(f"a key of the table {self.name} has only {len(self._key_parts)} parts")
        start = None if after is None else self.key(after)
        rows = ctx.store.scan(*self._prefix(prefix), after=start, limit=limit, reverse=reverse)
        return (self.decode_entry(key, value) for key, value in rows)

    def decode_entry(self, key: tuple[Any, ...], value: object) -> tuple[KeyT, RowT]:
        try:
            if len(key) != 1 + len(self._key_parts):
                raise TypeMismatch
            parts: Any = tuple([wanted.from_plain(part) for wanted, part in zip(self._key_parts, key[1:], strict=True)])
        except TypeMismatch:
            raise ValueError(f"a stored key does not fit the table {self.name}") from None
        return parts if self._only_part is None else parts[0], self.decode(value)


class _TableOfTypes(GenericAlias):
    """The value of ``Table[Key, Row]``. It is also an annotation."""

    def __call__(self, name: str) -> Table[Any, Any]:
        if type(name) is not str or len(self.__args__) != 2:
            raise TypeError('write Table[Key, Row]("name")')
        key, row = map(type_of, self.__args__)
        table: Table[Any, Any] = object.__new__(Table)
        table.name, table._row, table._exact_key = name, row, key.exact
        table._key_parts, table._only_part = (tuple(key.parts), None) if isinstance(key, TupleType) else ((key,), key)
        table._exact_parts = tuple([each.exact for each in table._key_parts])
        if not all(map(is_scalar, table._key_parts)):
            raise TypeError(f"the key of the table {name} must be a scalar, or a tuple of scalars")
        if isinstance(row, Nullable):
            raise TypeError(f"a row of the table {name} cannot be None")
        _require_frozen(row)
        return table


def _require_frozen(row: ValueType) -> None:
    """Refuse a type whose values could be edited in place, which would not change the store."""
    if isinstance(row, SetType) and row.kind is set:
        raise TypeError("a row is read-only, so use frozenset in place of set")
    if isinstance(row, Record) and row.source is not None and not row.source.is_frozen:
        raise TypeError(f"a row is read-only, so declare {row.name} with frozen=True")
    for part in row.parts:
        _require_frozen(part)


def tables_in(modules: Iterable[ModuleType]) -> list[Table[Any, Any]]:
    """Return the tables that these modules and their classes declare."""
    values = [value for module in modules for value in vars(module).values()]
    values += [member for each in values if isinstance(each, type) for member in vars(each).values()]
    return list({id(each): each for each in values if isinstance(each, Table)}.values())
