"""Streams the sheets of an xlsx workbook with openpyxl, which the extra ``xlsx`` installs.

openpyxl's read-only mode keeps all shared strings, and an element and the attributes of each row that it has read. So
this module walks the XML itself and keeps the strings on disk. openpyxl finds the sheets and decodes styles and cells.
"""

from __future__ import annotations

import re
import sqlite3
import warnings
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from datetime import date
from decimal import Decimal
from functools import lru_cache
from importlib.util import find_spec
from pathlib import Path
from typing import IO, Any, Final

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.parsers import MAX_DOCUMENT_BYTES, MAX_TABLE_BYTES
from p2pledger.primitives.text.saved_text import plain_spaces
from p2pledger.services.importing.cells import Cell

MAX_ROWS: Final = 1_048_576
MAX_RATIO: Final = 100
"""By how much a workbook may grow when it is unpacked, once it is above ``_SMALL_BYTES``."""
_SMALL_BYTES: Final = 4 * 2**20
_MAX_MERGED: Final = 100_000
_MERGED: Final = re.compile(rb"""mergeCell ref=["']([A-Z]{1,3})(\d{1,7}):[A-Z]{1,3}(\d{1,7})["']""")
_NAMESPACE: Final = "{http://schemas.openxmlformats.org/spreadsheetml/2006/main}"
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
    from openpyxl.reader.excel import ExcelReader
    from openpyxl.styles.stylesheet import apply_stylesheet
    from openpyxl.xml.constants import SHARED_STRINGS

    with ExitStack() as stack:
        with _translated():
            _check_sizes(path)
            file = stack.enter_context(path.open("rb"))  # Given a path, openpyxl insists on the file name's extension.
            reader: Any = ExcelReader(file, read_only=True, keep_links=False)
            reader.read_manifest()
            reader.read_workbook()
            apply_stylesheet(reader.archive, reader.wb)
            strings = stack.enter_context(closing(_SharedStrings()))
            if part := reader.package.find(SHARED_STRINGS):
                strings.load(stack.enter_context(reader.archive.open(part.PartName[1:])))
            parts = [(sheet.name, link.target) for sheet, link in reader.parser.find_sheets()]
        for name, target in parts:
            yield name, _rows(reader.archive, target, reader.wb, strings)


class _SharedStrings:
    """A workbook's table of texts, in a temporary SQLite file. Spreadsheets put each trade's reference there."""

    def __init__(self) -> None:
        self._sql = sqlite3.connect("", check_same_thread=False)
        self._sql.executescript("PRAGMA cache_size = -256; CREATE TABLE strings (id INTEGER PRIMARY KEY, text TEXT)")
        self._cached = lru_cache(1_024)(self._read)

    def load(self, source: IO[bytes]) -> None:
        from openpyxl.cell.text import Text

        items: Iterator[Any] = map(Text.from_tree, _elements(source, "si"))
        texts = (item.content.replace("x005F_", "") for item in items)  # That is the escape of an underscore.
        self._sql.executemany("INSERT INTO strings VALUES (?, ?)", enumerate(texts))

    def __getitem__(self, index: int) -> str:
        return self._cached(index)

    def _read(self, index: int) -> str:
        if found := self._sql.execute("SELECT text FROM strings WHERE id = ?", (index,)).fetchone():
            return str(found[0])
        raise ValueError(f"there is no shared string {index}")

    def close(self) -> None:
        self._sql.close()


@contextmanager
def _translated() -> Iterator[None]:
    """openpyxl raises whatever a damaged file leads to, and warns of features that do not concern the cells."""
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", module="openpyxl")
            yield
    except sqlite3.OperationalError:
        raise  # The temporary file failed, not the workbook. ``Staging`` reports that.
    except Exception as error:
        cause = error.__cause__ or error
        raise ValueError(f"it cannot be read as an xlsx workbook: {str(cause)[:200] or type(cause).__name__}") from None


def _check_sizes(path: Path) -> None:
    """zipfile never unpacks more than a part declares. Of the parts that are no sheets, most are read whole."""
    with zipfile.ZipFile(path) as archive:
        parts = archive.infolist()
    unpacked = sum(part.file_size for part in parts)
    if unpacked > max(_SMALL_BYTES, MAX_RATIO * path.stat().st_size):
        raise ValueError(f"it unpacks to more than {MAX_RATIO} times its size")
    if unpacked > MAX_TABLE_BYTES:
        raise ValueError(f"it unpacks to more than {MAX_TABLE_BYTES >> 30} GiB")
    if sum(part.file_size for part in parts if "worksheets/" not in part.filename) > MAX_DOCUMENT_BYTES:
        raise ValueError(f"it has more than {MAX_DOCUMENT_BYTES >> 20} MiB of shared texts and styles")


def _elements(source: IO[bytes], name: str) -> Iterator[Any]:
    """Yield each element of this name with its children. Whatever has been read is removed from the tree."""
    from openpyxl.xml.functions import iterparse

    tag, parents, inside = _NAMESPACE + name, [], 0
    for event, element in iterparse(source, ("start", "end")):
        if event == "start":
            parents.append(element)
            inside += element.tag == tag
            continue
        parents.pop()
        if element.tag == tag:
            inside -= 1
            yield element
        if parents and not inside:
            parents[-1].remove(element)


def _rows(archive: zipfile.ZipFile, part: str, book: Any, strings: Any) -> Iterator[tuple[int, list[Cell]]]:
    """A formula is read as its stored result. openpyxl has no public way to decode one row."""
    from openpyxl.worksheet._reader import WorkSheetParser

    with _translated(), archive.open(part) as source:
        merged, last_rows, previous = _merged(archive, part), dict[int, int](), 0
        formats = {"date_formats": book._date_formats, "timedelta_formats": book._timedelta_formats}
        parser = WorkSheetParser(source, strings, data_only=True, epoch=book.epoch, **formats)
        for element in _elements(source, "row"):
            number, cells = parser.parse_row(element)
            parser.row_dimensions.clear()
            if number > MAX_ROWS:
                raise ValueError(f"a sheet has more than {MAX_ROWS:,} rows")
            if number <= previous:
                raise ValueError(f"row {number} is out of order")
            row: list[Cell] = [""] * max((cell["column"] for cell in cells), default=0)
            for cell, child in zip(cells, element, strict=True):
                row[cell["column"] - 1] = _cell(cell["value"])
                if cell["value"] is None and cell["data_type"] == "n" and child.find(f"{_NAMESPACE}f") is not None:
                    why = "it is a formula without a stored result. Open and save the workbook in a spreadsheet"
                    row[cell["column"] - 1] = "fault", why
            for above in range(previous, number):  # The file may omit empty rows.
                last_rows.update(merged.get(above, ()))
            previous = number
            if any(row):
                for at in [at for at, last in last_rows.items() if number <= last]:
                    row += [""] * (at + 1 - len(row))
                    row[at] = "fault", "it is merged with the cell above. Give each row its own value"
                yield number, row


def _merged(archive: zipfile.ZipFile, part: str) -> dict[int, dict[int, int]]:
    """Return the last row of each merged range, by its first row and column. Its other cells look empty.

    The ranges follow the rows in the file, so they take a pass of their own.
    """
    from openpyxl.utils import column_index_from_string

    merged: dict[int, dict[int, int]] = {}
    count, tail = 0, b""
    with archive.open(part) as source:
        while chunk := source.read(2**16):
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
