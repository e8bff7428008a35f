"""Streams the sheets of an xlsx workbook with openpyxl, which the extra ``xlsx`` installs.

openpyxl's read-only mode keeps all shared strings, and an element and the attributes of each row that it has read. So
this module walks the XML itself and keeps the strings on disk. openpyxl finds the sheets and decodes styles and cells.

A workbook may show something else than it stores: rows are hidden or struck through, a format adds a unit, a formula's
result is out of date. All of that is passed on with the cells. The format is that of ECMA-376, part 1, section 18.
"""

from __future__ import annotations

import re
import sqlite3
import warnings
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from datetime import date, datetime
from decimal import Decimal
from functools import lru_cache
from importlib.util import find_spec
from pathlib import Path
from typing import IO, Any, Final, NamedTuple

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.parsers import MAX_DOCUMENT_BYTES, MAX_TABLE_BYTES
from p2pledger.primitives.text.saved_text import normalise_spaces
from p2pledger.services.importing.cells import Cell

MAX_ROWS: Final = 1_048_576
MAX_RATIO: Final = 100
"""The maximum ratio of unpacked to packed size, for a workbook that is larger than ``_SMALL_BYTES``."""
_SMALL_BYTES: Final = 4 * 2**20
_MAX_MERGED: Final = 100_000
_MERGED: Final = re.compile(rb"""mergeCell ref=["']([A-Z]{1,3})(\d{1,7}):[A-Z]{1,3}(\d{1,7})["']""")
_NAMESPACE: Final = "{http://schemas.openxmlformats.org/spreadsheetml/2006/main}"
_FORMULA: Final = f"{_NAMESPACE}f"
_STRIKE: Final = f"{_NAMESPACE}strike"
_TEXT: Final = f"{_NAMESPACE}t"
_VALUE: Final = f"{_NAMESPACE}v"
_DIGITS: Final = 15
"""Significant digits that a spreadsheet keeps. Further digits of a float are binary noise."""
_LOCAL_DATE_FORMATS: Final = frozenset((*range(27, 37), *range(50, 59), *range(71, 82)))
"""The built-in dates and times of Chinese, Japanese, Korean and Thai Excel (18.8.30), which openpyxl does not know."""
_FORMAT_PART: Final = re.compile(r'"([^"]*)"|\\(.)|!(.)|\[\$([^\]-]*)[^\]]*\]|\[[^\]]*\]|[_*].|General|E[+-]|(.)', re.I)
_TRUE: Final = ("1", "true")
HIDDEN: Final = "hidden"
_STRUCK: Final = "it is struck through, in whole or in part"
_STRUCK_TEXT: Final = "\0"
"""The placeholder for a shared string with a struck-through part. XML cannot contain this character."""


class Worksheet(NamedTuple):
    """One sheet of a workbook.

    ``rows`` are those that are not empty, each with its number, and with ``hidden`` or ``struck through`` if it is.

    ``hidden_columns`` has their positions, once the first row has been read.
    """

    name: str
    is_hidden: bool
    rows: Iterator[tuple[int, list[Cell], str]]
    hidden_columns: list[range]


class _Book(NamedTuple):
    """The data that all sheets of a workbook share.

    ``labels`` and ``struck`` are keyed by cell style, and ``calculation`` has the attributes of the element calcPr.
    """

    epoch: datetime
    dates: set[int]
    durations: set[int]
    labels: dict[int, str]
    struck: set[int]
    calculation: dict[str, str]


def require_openpyxl() -> None:
    """Raise InvalidInput ``missing_extra`` without openpyxl, or the defusedxml by which it refuses entities."""
    if missing := [name for name in ("openpyxl", "defusedxml") if find_spec(name) is None]:
        hint = "Run pip install 'p2pledger[xlsx]'. CSV files work without it"
        raise InvalidInput(f"a workbook needs {' and '.join(missing)}", hint=hint, code="missing_extra")


def sheets(path: Path, *, reads_struck: bool = False) -> Iterator[Worksheet]:
    """Yield each sheet. Raises ValueError for a file that cannot be read."""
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
            parts = [(sheet, link.target) for sheet, link in reader.parser.find_sheets()]
            book = _book(reader, reads_struck=reads_struck)
        for sheet, target in parts:
            columns: list[range] = []
            rows = _rows(reader.archive, target, book, strings, columns)
            yield Worksheet(sheet.name, sheet.state in ("hidden", "veryHidden"), rows, columns)


def _book(reader: Any, *, reads_struck: bool) -> _Book:
    from openpyxl.styles.numbers import BUILTIN_FORMATS, BUILTIN_FORMATS_MAX_SIZE

    book, labels, struck = reader.wb, {}, set()
    dates = set(book._date_formats)
    for at, style in enumerate(book._cell_styles):
        custom = style.numFmtId - BUILTIN_FORMATS_MAX_SIZE
        if 0 <= custom < len(book._number_formats):
            labels[at] = _label(book._number_formats[custom])
        elif style.numFmtId in _LOCAL_DATE_FORMATS:
            dates.add(at)
        elif "%" in BUILTIN_FORMATS.get(style.numFmtId, ""):  # A built-in currency is that of whoever opens the file.
            labels[at] = "%"
        if not reads_struck and style.fontId < len(book._fonts) and book._fonts[style.fontId].strike:
            struck.add(at)
    with reader.archive.open(reader.parser.workbook_part_name) as source:  # openpyxl adds defaults of its own.
        calculation = {key: value for each in _elements(source, "calcPr") for key, value in each.attrib.items()}
    return _Book(book.epoch, dates, book._timedelta_formats, labels, struck, calculation)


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


class _SharedStrings:
    """A workbook's shared strings, kept in a temporary SQLite file.

    The table can be large, because it has the reference of every trade.
    """

    def __init__(self) -> None:
        self._sql = sqlite3.connect("", check_same_thread=False)
        self._sql.executescript("PRAGMA cache_size = -256; CREATE TABLE strings (id INTEGER PRIMARY KEY, text TEXT)")
        self._cached = lru_cache(1_024)(self._read)

    def load(self, source: IO[bytes]) -> None:
        from openpyxl.cell.text import Text

        def text_of(element: Any) -> str:
            if _has_struck_run(element):
                return _STRUCK_TEXT
            rich: Any = None if (text := _plain_text(element)) else Text.from_tree(element)
            return str(text or rich.content).replace("x005F_", "")  # That is the escape of an underscore.

        self._sql.executemany("INSERT INTO strings VALUES (?, ?)", enumerate(map(text_of, _elements(source, "si"))))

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
    """Turn openpyxl's various errors for a damaged file into ValueError, and silence its irrelevant warnings."""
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
    """Refuse a workbook whose parts declare too large a size. zipfile never unpacks more than a part declares."""
    with zipfile.ZipFile(path) as archive:
        parts = archive.infolist()
    unpacked = sum(part.file_size for part in parts)
    if unpacked > max(_SMALL_BYTES, MAX_RATIO * path.stat().st_size):
        raise ValueError(f"it unpacks to more than {MAX_RATIO} times its size")
    if unpacked > MAX_TABLE_BYTES:
        raise ValueError(f"it unpacks to more than {MAX_TABLE_BYTES >> 30} GiB")
    if sum(part.file_size for part in parts if "worksheets/" not in part.filename) > MAX_DOCUMENT_BYTES:
        raise ValueError(f"it has more than {MAX_DOCUMENT_BYTES >> 20} MiB of shared texts and styles")


def _elements(source: IO[bytes], *names: str) -> Iterator[Any]:
    """Yield each element of these names with its children. Whatever has been read is removed from the tree."""
    from openpyxl.xml.functions import iterparse

    tags, parents, inside = {_NAMESPACE + name for name in names}, [], 0
    for event, element in iterparse(source, ("start", "end")):
        if event == "start":
            parents.append(element)
            inside += element.tag in tags
            continue
        parents.pop()
        if element.tag in tags:
            inside -= 1
            yield element
        if parents and not inside:
            parents[-1].remove(element)


def _has_struck_run(element: Any) -> bool:
    return any(each.get("val", "1") in _TRUE for each in element.iter(_STRIKE))


def _is_hidden(element: Any, size: str) -> bool:
    return element.get("hidden") in _TRUE or float(element.get(size, 1)) == 0


def _rows(
    archive: zipfile.ZipFile, part: str, book: _Book, strings: Any, hidden_columns: list[range]
) -> Iterator[tuple[int, list[Cell], str]]:
    """Yield a sheet's rows, reading a formula as its stored result. openpyxl has no public way to decode one row."""
    from openpyxl.worksheet._reader import WorkSheetParser

    with _translated(), archive.open(part) as source:
        merged, last_rows, previous = _merged(archive, part), dict[int, int](), 0
        formats: dict[str, Any] = {"date_formats": book.dates, "timedelta_formats": book.durations}
        parser = WorkSheetParser(source, strings, data_only=True, epoch=book.epoch, **formats)
        for element in _elements(source, "row", "col"):
            if element.tag.endswith("col"):
                if _is_hidden(element, "width") and len(hidden_columns) < _MAX_MERGED:
                    hidden_columns.append(range(int(element.get("min")) - 1, int(element.get("max"))))
                continue
            _simplify_texts(element)
            number, cells = parser.parse_row(element)
            parser.row_dimensions.clear()
            if number > MAX_ROWS:
                raise ValueError(f"a sheet has more than {MAX_ROWS:,} rows")
            if number <= previous:
                raise ValueError(f"row {number} is out of order")
            row: list[Cell] = [""] * max((cell["column"] for cell in cells), default=0)
            for cell in cells:
                row[cell["column"] - 1] = _cell(cell["value"], book.labels.get(cell["style_id"], ""))
            state = HIDDEN * _is_hidden(element, "ht")
            if next(element.iter(_FORMULA), None) is not None or _has_struck_run(element):
                for cell, child in zip(cells, element, strict=True):
                    if why := _STRUCK * _has_struck_run(child) or _doubt(child, cell, book.calculation):
                        row[cell["column"] - 1] = "fault", why
            if book.struck:
                filled = [cell for cell in cells if row[cell["column"] - 1]]
                struck = [cell["column"] - 1 for cell in filled if cell["style_id"] in book.struck]
                if 2 * len(struck) > len(filled):  # A remark beside it is often left standing.
                    state = "struck through"
                else:
                    row = [("fault", _STRUCK) if at in struck else cell for at, cell in enumerate(row)]
            for above in range(previous, number):  # The file may omit empty rows.
                last_rows.update(merged.get(above, ()))
            previous = number
            if any(row):
                for at in [at for at, last in last_rows.items() if number <= last]:
                    row += [""] * (at + 1 - len(row))
                    row[at] = "fault", "it is merged with the cell above. Give each row its own value"
                yield number, row, state


def _simplify_texts(row: Any) -> None:
    """Store each plain inline text as the value of its cell: openpyxl takes far longer for the inline form."""
    for cell in row:
        if cell.get("t") == "inlineStr" and len(cell) == 1 and (text := _plain_text(cell[0])):
            cell.set("t", "str")
            cell[0].tag, cell[0].text = _VALUE, text


def _plain_text(item: Any) -> str | None:
    """Return the text of a string item, unless it has runs or phonetic hints."""
    return item[0].text if len(item) == 1 and item[0].tag == _TEXT else None


def _doubt(element: Any, cell: dict[str, Any], calculation: dict[str, str]) -> str:
    """Return why a formula's stored result cannot be trusted. Tools that cannot calculate store none, or 0."""
    if element.find(_FORMULA) is None:
        return ""
    is_absent = cell["value"] is None and (cell["data_type"] == "n" or element.find(_VALUE) is None)
    if is_absent or (cell["value"] == 0 and calculation.get("fullCalcOnLoad") in _TRUE):
        return "it is a formula without a stored result. Open and save the workbook in a spreadsheet"
    if calculation.get("calcMode") == "manual" and calculation.get("calcOnSave", "1") not in _TRUE:
        return "it is a formula, and the workbook is saved without calculating. Turn on automatic calculation"
    return ""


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


@lru_cache(1_024, typed=True)
def _cell(value: object, label: str) -> Cell:
    match value:
        case None:
            return ""
        case str():
            return ("fault", _STRUCK) if value == _STRUCK_TEXT else normalise_spaces(value).strip()
        case date():
            return "date", value.isoformat()
        case bool():
            return "flag", str(value).upper()
        case int() if abs(value) < 10**_DIGITS:
            return "number", str(value), label
        case int() | float():
            number = Decimal(f"{value:.{_DIGITS}g}") if abs(value) < 10**_DIGITS else None
            if number is None or (abs(value) >= 10 ** (_DIGITS - 3) and number != Decimal(str(value))):
                return "fault", f"a spreadsheet keeps only {_DIGITS} digits of a number. Format the column as text"
            return "number", f"{number:f}" if number else "0", label
    return "fault", f"it is {str(value)[:40]}, which is not text, a number or a date"
