"""The sheets, rows and cells of a workbook, whatever its file format. ``xlsx.py`` and ``xls.py`` read the files.

A workbook may show something else than it stores: rows are hidden or struck through, a format adds a unit, a formula's
result is out of date. All of that is passed on with the cells. Number formats are those of ECMA-376, part 1, 18.8.
"""

from __future__ import annotations

import re
import sqlite3
import warnings
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from datetime import date, datetime
from decimal import Decimal
from functools import lru_cache
from importlib.util import find_spec
from typing import Final, NamedTuple

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.saved_text import normalise_spaces
from p2pledger.services.importing.cells import Cell

_DIGITS: Final = 15
"""Significant digits that a spreadsheet keeps. Further digits of a float are binary noise."""
_LOCAL_DATE_FORMATS: Final = frozenset((*range(27, 37), *range(50, 59), *range(71, 82)))
"""The built-in dates and times of Chinese, Japanese, Korean and Thai Excel (18.8.30)."""
_FORMAT_PART: Final = re.compile(r'"([^"]*)"|\\(.)|!(.)|\[\$([^\]-]*)[^\]]*\]|\[[^\]]*\]|[_*].|General|E[+-]|(.)', re.I)
HIDDEN: Final = "hidden"
STRUCK_CELL: Final = "fault", "it is struck through, in whole or in part"
UNCALCULATED_CELL: Final = (
    "fault",
    "it is a formula without a stored result. Open and save the workbook in a spreadsheet",
)
STALE_CELL: Final = (
    "fault",
    "it is a formula, and the workbook is saved without calculating. Turn on automatic calculation",
)

type MergedRanges = dict[int, dict[int, int]]
"""The last row of each merged range, by its first row and column. Rows count from 1, and columns from 0."""


class Worksheet(NamedTuple):
    """One sheet of a workbook.

    ``rows`` are those that are not empty, each with its number, and with ``hidden`` or ``struck through`` if it is.

    ``hidden_columns`` has their positions, once the first row has been read.
    """

    name: str
    is_hidden: bool
    rows: Iterator[tuple[int, list[Cell], str]]
    hidden_columns: list[range]


class Style(NamedTuple):
    """How a cell is shown. ``label`` is the text beside a number, and only a date or duration has an ``epoch``."""

    label: str = ""
    epoch: datetime | None = None
    is_duration: bool = False
    is_struck: bool = False


class StoredRow(NamedTuple):
    """A row's non-empty cells by position, and the positions whose font is struck through."""

    number: int
    cells: dict[int, Cell]
    struck: list[int]
    is_hidden: bool


def require_openpyxl(*others: str) -> None:
    """Raise InvalidInput ``missing_extra`` without openpyxl, defusedxml or one of the ``others``."""
    if missing := [name for name in ("openpyxl", "defusedxml", *others) if find_spec(name) is None]:
        hint = "Run pip install 'p2pledger[xlsx]'. CSV files work without it"
        raise InvalidInput(f"a workbook needs {' and '.join(missing)}", hint=hint, code="missing_extra")


@contextmanager
def translate_errors(kind: str, hint: str = "") -> Iterator[None]:
    """Turn a reader's various errors for a damaged file into ValueError, and silence its irrelevant warnings."""
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", module="openpyxl")
            yield
    except sqlite3.OperationalError:
        raise  # The temporary file failed, not the workbook. ``Staging`` reports that.
    except Exception as error:
        cause = error.__cause__ or error
        why = str(cause)[:200] or type(cause).__name__
        raise ValueError(f"it cannot be read as an {kind} workbook: {why}{hint}") from None


def parse_style(format_id: int, code: str | None, epoch: datetime, *, is_struck: bool) -> Style:
    """Return the style of a number format. ``code`` is None for a built-in format that the file does not spell out."""
    from openpyxl.styles.numbers import BUILTIN_FORMATS, is_date_format, is_timedelta_format

    is_local_date = code is None and format_id in _LOCAL_DATE_FORMATS
    code = BUILTIN_FORMATS.get(format_id, "") if code is None else code
    if is_local_date or is_date_format(code):
        return Style("", epoch, is_timedelta_format(code), is_struck)
    is_built_in = code in BUILTIN_FORMATS.values()  # Its currency is that of whoever opens the file.
    return Style("%" * ("%" in code) if is_built_in else _label(code), is_struck=is_struck)


def _label(code: str) -> str:
    """Return the text that a number format shows beside a positive number, such as ``€``, ``万`` or ``%``.

    Return "" for a format that scales the number for display, such as ``0.0,,"m"``, since its text is not the unit of
    the stored value.
    """
    shown = digits = ""
    for part in _FORMAT_PART.finditer(code):
        if part[5] == ";":
            break
        if part[5] and part[5] in "0#?.,/@":
            digits += part[5]
        else:
            shown += part[1] or part[2] or part[3] or part[4] or part[5] or ""
    is_scaled = digits.endswith(",") or ",." in digits or (shown.startswith(".") and "." not in digits)
    return "" if is_scaled else normalise_spaces(shown).strip(" +',")


@lru_cache(1_024, typed=True)
def make_cell(value: object, style: Style) -> Cell:
    """Return the cell that shows a stored value in a style."""
    if style.epoch and isinstance(value, int | float) and not isinstance(value, bool):
        from openpyxl.utils.datetime import from_excel

        try:
            value = from_excel(value, style.epoch, timedelta=style.is_duration)
        except OverflowError, ValueError:
            return "fault", "it is formatted as a date, but lies outside the range of dates"
    match value:
        case None:
            return ""
        case str():
            return normalise_spaces(value).strip()
        case date():
            return "date", value.isoformat()
        case bool():
            return "flag", str(value).upper()
        case int() if abs(value) < 10**_DIGITS:
            return "number", str(value), style.label
        case int() | float():
            number = Decimal(f"{value:.{_DIGITS}g}") if abs(value) < 10**_DIGITS else None
            if number is None or (abs(value) >= 10 ** (_DIGITS - 3) and number != Decimal(str(value))):
                return "fault", f"a spreadsheet keeps only {_DIGITS} digits of a number. Format the column as text"
            return "number", f"{number:f}" if number else "0", style.label
    return "fault", f"it is {str(value)[:40]}, which is not text, a number or a date"


def assemble_rows(rows: Iterable[StoredRow], merged: MergedRanges) -> Iterator[tuple[int, list[Cell], str]]:
    """Yield the rows of a ``Worksheet``. Each ends with its last value, however far its formatting extends."""
    last_rows, previous = dict[int, int](), 0
    for number, cells, struck, is_hidden in rows:
        state = HIDDEN * is_hidden
        if 2 * len(struck) > len(cells):  # A remark beside it is often left standing.
            state = "struck through"
        elif struck:
            cells.update(dict.fromkeys(struck, STRUCK_CELL))
        for above in range(previous, number):  # The file may omit empty rows.
            last_rows.update(merged.get(above, ()))
        previous = number
        if cells:
            for at, last in last_rows.items():
                if number <= last:
                    cells[at] = "fault", "it is merged with the cell above. Give each row its own value"
            yield number, [cells.get(at, "") for at in range(max(cells) + 1)], state
