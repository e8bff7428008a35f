"""Reads a caller's table into columns of texts: a dict of columns, a list of records, or a DataFrame.

pandas, Polars and Arrow are recognised by their methods, and never imported.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, Final, Protocol

from p2pledger.client.api.preparing.field_values import normalise_value
from p2pledger.primitives.errors import InvalidInput

type Cell = str | bytes | bool
"""A value as the parser takes it. A missing one is ""."""
type CellInput = str | bytes | int | bool | Decimal | date | None


class DataFrame(Protocol):
    """A table of pandas, Polars or Arrow."""

    @property
    def columns(self) -> Any: ...
    def __getitem__(self, name: Any, /) -> Any: ...


type Table = Mapping[str, Iterable[Any]] | Iterable[Mapping[str, Any]] | DataFrame
_HINT: Final = "Give a dict of columns, a list of dicts, or a DataFrame"
_MISSING_TYPES: Final = ("NoneType", "NAType", "NaTType")


def read_columns(table: Any, constants: Mapping[str, CellInput]) -> dict[str, list[Any]]:
    """Return a table's columns, and one for each constant. All have the same length. Raises InvalidInput."""
    if isinstance(table, Mapping):
        _require_one_index(table)
        columns = {name: _listed(name, values) for name, values in table.items()}
    elif type(table).__name__ == "LazyFrame":
        raise InvalidInput("a LazyFrame has no rows yet", hint="Give table.collect()", code="bad_arguments")
    elif hasattr(table, "columns"):
        names = list(getattr(table, "column_names", table.columns))
        if len(set(names)) < len(names):
            raise InvalidInput("two columns of the table have the same name", code="bad_arguments")
        columns = {name: _listed(name, table[name]) for name in names}
    elif isinstance(table, Iterable) and not isinstance(table, str | bytes):
        columns = _columns_of_records(list(table))
    else:
        raise InvalidInput(f"{repr(table)[:60]} is not a table", hint=_HINT, code="bad_arguments")
    lengths = {len(values) for values in columns.values()} or {0}
    if len(lengths) > 1:
        why = ", ".join(f"{name} has {len(values):,}" for name, values in columns.items())
        raise InvalidInput("the columns differ in length", why=why, code="bad_arguments")
    given = {name: value for name, value in constants.items() if value is not None}
    if twice := sorted(columns.keys() & given):
        raise InvalidInput(f"{twice[0]} is both a column and an argument", code="bad_arguments")
    return columns | {name: [value] * min(lengths) for name, value in given.items()}


def _require_one_index(table: Mapping[str, Any]) -> None:
    """Refuse pandas Series whose rows are in different orders. pandas would pair them by label, and not by position."""
    indexes = [(name, each.index) for name, each in table.items() if hasattr(getattr(each, "index", None), "equals")]
    for name, index in indexes[1:]:
        if not index.equals(indexes[0][1]):
            what = f"the Series {indexes[0][0]} and {name} have different indexes"
            raise InvalidInput(what, hint="Give a DataFrame, which aligns them, or lists", code="bad_arguments")


def _listed(name: str, values: Any) -> list[Any]:
    if isinstance(values, str | bytes | Mapping | set) or not isinstance(values, Iterable):
        hint = "Give a value that all rows share as a keyword argument"
        raise InvalidInput(f"column {name} is not a list", hint=hint, code="bad_arguments")
    if convert := getattr(values, "to_pylist", None) or getattr(values, "tolist", None):
        return list(convert())
    return list(values)


def _columns_of_records(records: Sequence[Any]) -> dict[str, list[Any]]:
    names: dict[str, Any] = {}
    for number, record in enumerate(records, start=1):
        if type(record) is not dict and not isinstance(record, Mapping):
            raise InvalidInput(
                f"{repr(record)[:60]} is not a dict", where=f"row {number}", hint=_HINT, code="bad_arguments"
            )
        if not record:
            raise InvalidInput("the row is empty", where=f"row {number}", code="bad_arguments")
        names.update(record)
    return {name: [record.get(name) for record in records] for name in names}


def read_cells(name: str, values: Sequence[Any]) -> list[Cell]:
    """Convert a column's values. Raises InvalidInput, naming the row, for one that is inexact or has no meaning."""
    if set(map(type, values)) == {str}:
        return [_blank_as_missing(value) for value in values]
    cells: list[Cell] = []
    try:
        for value in values:
            cells.append(_blank_as_missing(value) if type(value) is str else _read_cell(name, value))
    except InvalidInput as error:
        error.where = f"row {len(cells) + 1}"
        raise
    return cells


def _blank_as_missing(text: str) -> str:
    return "" if text.isspace() else text


def _read_cell(name: str, value: Any) -> Cell:
    if type(value) is int and value.bit_length() <= 64:
        return str(value)
    if type(value).__name__ in _MISSING_TYPES or _is_nan(value):
        return ""
    if isinstance(value, datetime):
        if value.time() != time():
            hint = "Give a date, since the day of a time depends on its zone"
            raise InvalidInput(f"field {name} is {value}", hint=hint, code="bad_field")
        value = value.date()
    if isinstance(value, date):
        return value.isoformat()
    cell = normalise_value(name, value)
    if not isinstance(cell, str | bytes | bool):
        raise InvalidInput(f"field {name} is {repr(value)[:60]}", hint="Give a single value", code="bad_field")
    return _blank_as_missing(cell) if isinstance(cell, str) else cell


def _is_nan(value: Any) -> bool:
    return value.is_nan() if isinstance(value, Decimal) else isinstance(value, float) and value != value
