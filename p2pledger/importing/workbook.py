"""Streams the sheets of an xlsx workbook with openpyxl, which the extra ``xlsx`` installs."""

from __future__ import annotations

import re
import warnings
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from datetime import date
from decimal import Decimal
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

from p2pledger.importing.cells import Cell
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.parsers import MAX_DOCUMENT_BYTES, MAX_TABLE_BYTES
from p2pledger.primitives.text.saved_text import plain_spaces

MAX_ROWS: Final = 1_048_576
MAX_RATIO: Final = 100
"""By how much a workbook may grow when it is unpacked, once it is above ``_SMALL_BYTES``."""
_SMALL_BYTES: Final = 4 * 2**20
_MAX_MERGED: Final = 100_000
_MERGED: Final = re.compile(rb"""mergeCell ref=["']([A-Z]{1,3})(\d{1,7}):[A-Z]{1,3}(\d{1,7})["']""")
_DIGITS: Final = 15
"""Significant digits that a spreadsheet keeps. Further digits of a float are binary noise."""


def require_openpyxl() -> None:
    """Raises InvalidInput ``missing_extra``. openpyxl refuses XML entities only if defusedxml is there."""
    if missing := [name for name in ("openpyxl", "defusedxml") if find_spec(name) is None]:
        hint = "Run pip install '.[xlsx]' in the clone. CSV files work without it"
        raise InvalidInput(f"a workbook needs {' and '.join(missing)}", hint=hint, code="missing_extra")


def sheets(path: Path) -> Iterator[tuple[str, Iterator[tuple[int, list[Cell]]]]]:
    """Yield each sheet's name and its rows that are not empty. Raises ValueError for a file that cannot be read."""
    require_openpyxl()
    with ExitStack() as stack:
        with _translated():
            _check_sizes(path)
            book = _open(stack, path, results=False)
        for sheet in book.worksheets:
            yield sheet.title, _rows(path, sheet)


@contextmanager
def _translated() -> Iterator[None]:
    """openpyxl raises whatever a damaged file leads to, and warns of features that do not concern the cells."""
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", module="openpyxl")
            yield
    except Exception as error:
        cause = error.__cause__ or error
        raise ValueError(f"it cannot be read as an xlsx workbook: {str(cause)[:200] or type(cause).__name__}") from None


def _check_sizes(path: Path) -> None:
    """zipfile never unpacks more than a part declares. All parts but the sheets are held in memory."""
    with zipfile.ZipFile(path) as archive:
        parts = archive.infolist()
    unpacked = sum(part.file_size for part in parts)
    if unpacked > max(_SMALL_BYTES, MAX_RATIO * path.stat().st_size):
        raise ValueError(f"it unpacks to more than {MAX_RATIO} times its size")
    if unpacked > MAX_TABLE_BYTES:
        raise ValueError(f"it unpacks to more than {MAX_TABLE_BYTES >> 30} GiB")
    if sum(part.file_size for part in parts if "worksheets/" not in part.filename) > MAX_DOCUMENT_BYTES:
        raise ValueError(f"it has more than {MAX_DOCUMENT_BYTES >> 20} MiB of shared texts and styles")


def _open(stack: ExitStack, path: Path, *, results: bool) -> Any:
    from openpyxl import load_workbook

    file = stack.enter_context(path.open("rb"))  # Given a path, openpyxl insists on the file name's extension.
    book = stack.enter_context(closing(load_workbook(file, read_only=True, data_only=results, keep_links=False)))
    for sheet in book.worksheets:
        sheet.reset_dimensions()  # Some programs state too few rows.
    return book


def _rows(path: Path, sheet: Any) -> Iterator[tuple[int, list[Cell]]]:
    """openpyxl gives either formulas or their stored results, and a missing result looks like an empty cell.

    So from the first formula on, a second reader follows with the results.
    """
    results: Iterator[tuple[int, Any]] | None = None
    with ExitStack() as stack, _translated():
        merged, last_rows = _merged(sheet), dict[int, int]()
        for number, cells in enumerate(sheet.iter_rows(), start=1):
            if number > MAX_ROWS:
                raise ValueError(f"a sheet has more than {MAX_ROWS:,} rows")
            row = [_cell(cell.value) for cell in cells]
            if formulas := [at for at, cell in enumerate(cells) if cell.data_type == "f"]:
                results = results or enumerate(_open(stack, path, results=True)[sheet.title].iter_rows(), start=1)
                stored = next(found for at, found in results if at == number)
                for at in formulas:
                    is_missing = stored[at].value is None and stored[at].data_type == "n"
                    why = "it is a formula without a stored result. Open and save the workbook in a spreadsheet"
                    row[at] = ("fault", why) if is_missing else _cell(stored[at].value)
            if any(row):
                for at in [at for at, last in last_rows.items() if number <= last]:
                    row += [""] * (at + 1 - len(row))
                    row[at] = "fault", "it is merged with the cell above. Give each row its own value"
                yield number, row
            last_rows.update(merged.get(number, ()))


def _merged(sheet: Any) -> dict[int, dict[int, int]]:
    """Return the last row of each merged range, by its first row and column. Its other cells look empty.

    The ranges follow the rows in the file, and openpyxl's streaming reader does not report them.
    """
    from openpyxl.utils import column_index_from_string

    merged: dict[int, dict[int, int]] = {}
    count, tail = 0, b""
    with sheet._get_source() as source:
        while chunk := source.read(2**20):
            for column, first, last in _MERGED.findall(tail + chunk):
                if int(last) > int(first):
                    merged.setdefault(int(first), {})[column_index_from_string(column.decode()) - 1] = int(last)
                    count += 1
            if count > _MAX_MERGED:
                raise ValueError(f"a sheet has more than {_MAX_MERGED:,} merged ranges")
            tail = chunk[-64:]
    return merged


def _cell(value: object) -> Cell:
    match value:
        case None:
            return ""
        case str():
            return plain_spaces(value).strip()
        case date():
            return "date", value.isoformat()[:10]
        case int() | float() if not isinstance(value, bool):
            number = Decimal(f"{value:.{_DIGITS}g}") if abs(value) < 10**_DIGITS else None
            if number is None or (abs(value) >= 10 ** (_DIGITS - 3) and number != Decimal(str(value))):
                return "fault", f"a spreadsheet keeps only {_DIGITS} digits of a number. Format the column as text"
            return "number", f"{number:f}"
    return "fault", f"it is {str(value)[:40]}, which is no text, number or date"
