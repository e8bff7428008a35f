"""Streams the sheets of an xlsx workbook (ECMA-376, part 1, section 18).

openpyxl finds the sheets, and knows dates and number formats. This module walks the rows itself, because openpyxl's
read-only mode keeps all shared strings in memory, builds a row of any size, and shows no hidden or merged cells.
"""

from __future__ import annotations

import re
import sqlite3
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack, closing
from datetime import datetime
from functools import lru_cache
from pathlib import Path
from typing import IO, Any, Final, NamedTuple

from p2pledger.primitives.text.parsers import MAX_DEPTH, MAX_DOCUMENT_BYTES, MAX_ROW_LENGTH, MAX_TABLE_BYTES
from p2pledger.services.importing.cells import Cell, error_cell
from p2pledger.services.importing.workbook import (
    STALE_CELL,
    STRUCK_CELL,
    UNCALCULATED_CELL,
    MergedRanges,
    StoredRow,
    Style,
    Worksheet,
    assemble_rows,
    make_cell,
    parse_style,
    require_openpyxl,
    translate_errors,
)

SIGNATURE: Final = b"PK\3\4"
MAX_COLUMNS: Final = 16_384
MAX_ROWS: Final = 1_048_576
MAX_RATIO: Final = 100
"""The maximum ratio of unpacked to packed size, for a workbook that is larger than ``_SMALL_BYTES``."""
_SMALL_BYTES: Final = 4 * 2**20
_MAX_MERGED: Final = 100_000
_MERGED: Final = re.compile(rb"""mergeCell ref=["']([A-Z]{1,3})(\d{1,7}):[A-Z]{1,3}(\d{1,7})["']""")
_NAMESPACE: Final = "{http://schemas.openxmlformats.org/spreadsheetml/2006/main}"
_STRICT: Final = b"//purl.oclc.org/ooxml/"
"""The beginning of the namespaces of a strict workbook (ISO 29500), which openpyxl does not know."""
_FORMULA: Final = f"{_NAMESPACE}f"
_STRIKE: Final = f"{_NAMESPACE}strike"
_TEXT: Final = f"{_NAMESPACE}t"
_VALUE: Final = f"{_NAMESPACE}v"
_RUN: Final = f"{_NAMESPACE}r"
_CELL: Final = f"{_NAMESPACE}c"
_INLINE_TEXT: Final = f"{_NAMESPACE}is"
_MAX_ELEMENTS: Final = {"row": 8 * MAX_COLUMNS, "fonts": 2**20, "cellXfs": 2**19}
"""The maximum number of XML elements within one of these. A row's limit holds for any other."""
_MAX_ROW_BYTES: Final = 8 * 2**20
"""The maximum size of the XML of one row or shared string. A spreadsheet's cell has at most 32,767 characters."""
_TRUE: Final = ("1", "true")
_PLAIN_STYLE: Final = Style()
_STRUCK_TEXT: Final = "\0"
"""The placeholder for a text with a struck-through part. XML cannot contain this character."""


class _Book(NamedTuple):
    """The data that all sheets of a workbook share. ``calculation`` has the attributes of the element calcPr."""

    archive: zipfile.ZipFile
    strings: _SharedStrings
    styles: dict[int, Style]
    calculation: dict[str, str]


def sheets(path: Path, *, reads_struck: bool = False) -> Iterator[Worksheet]:
    """Yield each sheet. Raises ValueError for a file that cannot be read."""
    require_openpyxl()
    from openpyxl.reader.excel import ExcelReader
    from openpyxl.xml.constants import ARC_ROOT_RELS, ARC_STYLE, SHARED_STRINGS, STYLES_TYPE

    with ExitStack() as stack:
        with translate_errors("xlsx"):
            _check_sizes(path)
            file = stack.enter_context(path.open("rb"))  # Given a path, openpyxl insists on the file name's extension.
            reader: Any = ExcelReader(file, read_only=True, keep_links=False)
            reader.read_manifest()
            if ARC_ROOT_RELS in reader.valid_files and _STRICT in reader.archive.read(ARC_ROOT_RELS):
                raise ValueError("it is in the format Strict Open XML. Save it as an ordinary Excel workbook")
            reader.read_workbook()
            book = _Book(reader.archive, stack.enter_context(closing(_SharedStrings())), {}, {})
            if part := reader.package.find(SHARED_STRINGS):
                book.strings.load(stack.enter_context(book.archive.open(part.PartName[1:])))
            declared = [each.PartName[1:] for each in reader.package.findall(STYLES_TYPE)]  # A part may have any name.
            if name := next((each for each in (*declared, ARC_STYLE) if each in reader.valid_files), None):
                source = stack.enter_context(book.archive.open(name))
                book.styles.update(enumerate(_styles(source, reader.wb.epoch, reads_struck=reads_struck)))
            source = stack.enter_context(book.archive.open(reader.parser.workbook_part_name))
            for element in _elements(source, "calcPr"):  # openpyxl would add defaults of its own.
                book.calculation.update(element.attrib)
            parts = [(sheet, link.target) for sheet, link in reader.parser.find_sheets()]
        for sheet, target in parts:
            columns: list[range] = []
            yield Worksheet(sheet.name, sheet.state in ("hidden", "veryHidden"), _rows(book, target, columns), columns)


def _styles(source: IO[bytes], epoch: datetime, *, reads_struck: bool) -> Iterator[Style]:
    elements = _elements(source, "numFmts", "fonts", "cellXfs", max_bytes=MAX_DOCUMENT_BYTES)
    lists = {each.tag.removeprefix(_NAMESPACE): each for each in elements}
    codes = {int(each.get("numFmtId")): each.get("formatCode") for each in lists.get("numFmts", ())}
    struck = {at for at, font in enumerate(lists.get("fonts", ())) if not reads_struck and _has_struck_run(font)}
    for each in lists.get("cellXfs", ()):
        number = int(each.get("numFmtId", 0))
        yield parse_style(number, codes.get(number), epoch, is_struck=int(each.get("fontId", 0)) in struck)


class _SharedStrings:
    """A workbook's shared strings, kept in a temporary SQLite file.

    The table can be large, because it has the reference of every trade.
    """

    def __init__(self) -> None:
        self._sql = sqlite3.connect("", check_same_thread=False)
        self._sql.executescript("PRAGMA cache_size = -256; CREATE TABLE strings (id INTEGER PRIMARY KEY, text TEXT)")
        self._cached = lru_cache(1_024)(self._read)

    def load(self, source: IO[bytes]) -> None:
        texts = (_text(item).replace("x005F_", "") for item in _elements(source, "si"))  # That escapes an underscore.
        self._sql.executemany("INSERT INTO strings VALUES (?, ?)", enumerate(texts))

    def __getitem__(self, index: int) -> str:
        return self._cached(index)

    def _read(self, index: int) -> str:
        if found := self._sql.execute("SELECT text FROM strings WHERE id = ?", (index,)).fetchone():
            return str(found[0])
        raise ValueError(f"there is no shared string {index}")

    def close(self) -> None:
        self._sql.close()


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


class _MeteredSource:
    """Bounds the bytes that the parser reads for one element, since it reports a text only once it has all of it."""

    def __init__(self, source: IO[bytes], max_bytes: int) -> None:
        self._source, self._max_bytes = source, max_bytes
        self.read_bytes = 0

    def read(self, size: int) -> bytes:
        if self.read_bytes > self._max_bytes:
            raise ValueError(f"a cell or a row has more than {self._max_bytes >> 20} MiB")
        self.read_bytes += size
        return self._source.read(size)


def _elements(source: IO[bytes], *names: str, max_bytes: int = _MAX_ROW_BYTES) -> Iterator[Any]:
    """Yield each element of these names with its children. Whatever has been read is removed from the tree."""
    from defusedxml.ElementTree import iterparse

    limits = {_NAMESPACE + name: _MAX_ELEMENTS.get(name, _MAX_ELEMENTS["row"]) for name in names}
    parents: list[Any] = []
    wanted, room = None, 0
    metered = _MeteredSource(source, max_bytes)
    for event, element in iterparse(metered, ("start", "end")):
        if wanted is not None and element is not wanted:
            if (room := room - 1) < 0:
                raise ValueError(f"a {wanted.tag.removeprefix(_NAMESPACE)} element is larger than a spreadsheet allows")
        elif event == "start":
            parents.append(element)
            if len(parents) > MAX_DEPTH:
                raise ValueError(f"it is nested more than {MAX_DEPTH} levels deep")
            if element.tag in limits:
                wanted, room = element, 2 * limits[element.tag]  # An element has two events.
        else:
            metered.read_bytes = 0
            if parents.pop() is wanted:
                wanted = None
                yield element
            if parents:
                parents[-1].remove(element)


def _has_struck_run(element: Any) -> bool:
    return any(each.get("val", "1") in _TRUE for each in element.iter(_STRIKE))


def _is_hidden(element: Any, size: str) -> bool:
    return element.get("hidden") in _TRUE or float(element.get(size, 1)) == 0


def _rows(book: _Book, part: str, hidden_columns: list[range]) -> Iterator[tuple[int, list[Cell], str]]:
    with translate_errors("xlsx"), book.archive.open(part) as source:
        yield from assemble_rows(_stored_rows(book, source, hidden_columns), _merged(book.archive, part))


def _stored_rows(book: _Book, source: IO[bytes], hidden_columns: list[range]) -> Iterator[StoredRow]:
    from openpyxl.utils import column_index_from_string

    number = 0
    for element in _elements(source, "row", "col"):
        if element.tag.endswith("col"):
            if _is_hidden(element, "width") and len(hidden_columns) < _MAX_MERGED:
                hidden_columns.append(range(int(element.get("min")) - 1, int(element.get("max"))))
            continue
        previous, number = number, int(float(element.get("r", number + 1)))
        if number > MAX_ROWS:
            raise ValueError(f"a sheet has more than {MAX_ROWS:,} rows")
        if number <= previous:
            raise ValueError(f"row {number} is out of order")
        row, at = StoredRow(number, {}, [], _is_hidden(element, "ht")), -1
        for child in element.findall(_CELL):
            at = column_index_from_string(name.rstrip("0123456789")) - 1 if (name := child.get("r")) else at + 1
            if at >= MAX_COLUMNS:
                raise ValueError(f"row {number} has more than {MAX_COLUMNS:,} cells")
            style = book.styles.get(int(child.get("s") or 0), _PLAIN_STYLE)
            if cell := _read_cell(book, child, style):
                row.cells[at] = cell
                if style.is_struck:
                    row.struck.append(at)
        yield row


def _read_cell(book: _Book, element: Any, style: Style) -> Cell:
    """Decode a cell by its type (18.18.11). A formula is read as its stored result."""
    kind, value = element.get("t", "n"), element.findtext(_VALUE) or None
    if kind == "inlineStr":
        value = None if (item := element.find(_INLINE_TEXT)) is None else _text(item)
    elif value is None:
        pass
    elif kind == "e":
        return error_cell(value)
    elif kind == "s":
        value = book.strings[int(value)]
    elif kind == "n":
        value = int(value) if value.isdecimal() else float(value)
    elif kind == "b":
        value = value.strip() in _TRUE
    elif kind == "d":
        from openpyxl.utils.datetime import from_ISO8601

        value = from_ISO8601(value)
    if isinstance(value, str) and len(value) > MAX_ROW_LENGTH:
        raise ValueError(f"a cell has more than {MAX_ROW_LENGTH:,} characters")
    if element.find(_FORMULA) is not None:  # Tools that cannot calculate store no result, or 0.
        is_absent = value is None and (kind == "n" or element.find(_VALUE) is None)
        if is_absent or (value == 0 and book.calculation.get("fullCalcOnLoad") in _TRUE):
            return UNCALCULATED_CELL
        if book.calculation.get("calcMode") == "manual" and book.calculation.get("calcOnSave", "1") not in _TRUE:
            return STALE_CELL
    return STRUCK_CELL if value == _STRUCK_TEXT else make_cell(value, style)


def _text(item: Any) -> str:
    """Return the text of a string item and its runs, without phonetic hints."""
    if len(item) == 1 and item[0].tag == _TEXT:
        return item[0].text or ""
    if _has_struck_run(item):
        return _STRUCK_TEXT
    return "".join(part.findtext(_TEXT, "") for part in (item, *item.findall(_RUN)))


def _merged(archive: zipfile.ZipFile, part: str) -> MergedRanges:
    """Return a sheet's merged ranges. They follow the rows in the file, so they take a pass of their own."""
    from openpyxl.utils import column_index_from_string

    merged: MergedRanges = {}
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
