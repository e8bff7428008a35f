"""Formats responses for terminals and notebooks: bytes as names or digits, records as tables.

Names, references and reasons are untrusted input. They are escaped, so that they cannot add markup, change the text
direction or break a line.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import fields, is_dataclass
from typing import Any, Final

from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import day_text, time_text

_DECIMALS_FIELD: Final = "decimals"
"""The suffix of fields that give the decimals of the amounts after them. These fields are not shown."""
_COUNT_FIELDS: Final = frozenset({"holders"})
"""The names of integer fields that are counts, and so are not formatted with the decimals of their record's amounts."""


def to_json_value(item: Any) -> Any:
    """Convert a record for JSON: fields by name, bytes in hexadecimal, and assets by their names."""
    if is_dataclass(item):
        return {field.name: to_json_value(getattr(item, field.name)) for field in fields(item)}
    if isinstance(item, Mapping):
        return {name: to_json_value(value) for name, value in item.items()}
    if isinstance(item, tuple):
        return [to_json_value(entry) for entry in item]
    if isinstance(item, bytes):
        if len(item) == 16:
            return asset_text(item)
        name = item.rstrip(b"\0")
        return name.decode() if len(item) in (4, 12) and (name.isalnum() or not name) else item.hex()
    return item


def html_of(item: Any) -> str:
    """Return HTML: a table of a record's fields, a table with a row for each record of a list, or else text.

    Amounts are in units of their asset if an earlier field of the record gives its decimals.
    """
    return _value_html(to_json_value(item), "", None)


def html_table(rows: Iterable[Sequence[str]]) -> str:
    """Return an HTML table of rows of texts. The first text of each row is its heading."""
    return _wrap_in_table(
        [
            f"<th>{_escape_html(title)}</th>{''.join(f'<td>{_escape_html(cell)}</td>' for cell in cells)}"
            for title, *cells in rows
        ]
    )


def _value_html(plain: Any, name: str, decimals: int | None) -> str:
    """Format one value as HTML. The field's ``name`` says whether a number is a time, a date, a count or an amount.

    ``decimals`` applies to amounts.
    """
    if isinstance(plain, Mapping):
        return _wrap_in_table(
            [f"<th>{_escape_html(field)}</th><td>{cell}</td>" for field, cell in _record_cells(plain, decimals)]
        )
    if isinstance(plain, list) and plain and isinstance(plain[0], Mapping):
        head = "".join(f"<th>{_escape_html(field)}</th>" for field in plain[0] if not field.endswith(_DECIMALS_FIELD))
        lines = ["".join(f"<td>{cell}</td>" for _, cell in _record_cells(line, decimals)) for line in plain]
        return _wrap_in_table([head, *lines])
    if isinstance(plain, list):
        return "<br>".join(_value_html(one, name, decimals) for one in plain)
    if type(plain) is int:
        if name.endswith(("_ms", "day")):
            return "" if not plain else time_text(plain) if name.endswith("_ms") else day_text(plain)
        return amount_text(plain, 0 if name in _COUNT_FIELDS else decimals or 0)
    return _escape_html(str(plain))


def _record_cells(record: Mapping[str, Any], decimals: int | None) -> list[tuple[str, str]]:
    cells = []
    for field, value in record.items():
        if field.endswith(_DECIMALS_FIELD):
            decimals = value
        else:
            cells.append((field, _value_html(value, field, decimals)))
    return cells


def _wrap_in_table(lines: Iterable[str]) -> str:
    return f"<table>{''.join(f'<tr>{line}</tr>' for line in lines)}</table>"


def _escape_html(text: str) -> str:
    from html import escape  # Only notebooks and reports need it.

    return escape(escape_invisible(text))


def escape_invisible(text: str) -> str:
    """Escape invisible characters, such as line ends and marks that change the text direction."""
    return text if text.isprintable() else "".join(one if one.isprintable() else ascii(one)[1:-1] for one in text)
