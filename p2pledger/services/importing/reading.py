"""Reads CSV files and workbooks into the staging area, and notes each cell that cannot be understood.

A table is recognised by its header, not by the name of its file or sheet. Each input is read once, so a file that is
edited during an import does no harm. A column or sheet that is not known is a problem unless the user ignores it.
"""

from __future__ import annotations

import codecs
import io
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice
from pathlib import Path
from typing import Final, TypeAlias

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import suggestion
from p2pledger.primitives.text.parsers import MAX_ROW_LENGTH
from p2pledger.primitives.text.saved_tables import FURTHEST_HEADER, BadRow, folded, headers, rows_below
from p2pledger.primitives.text.saved_text import encoding_of, plain_spaces
from p2pledger.services.importing import workbook
from p2pledger.services.importing.cells import Cell, Format, Spelling
from p2pledger.services.importing.columns import TABLES, Column
from p2pledger.services.importing.report import Problem
from p2pledger.services.importing.staging import PAGE, Progress, Staging, State

Files: TypeAlias = str | os.PathLike[str] | Iterable[str | os.PathLike[str]]
"""One path or several: of CSV files, of workbooks, or of folders with such files."""
_Rows: TypeAlias = Iterable[tuple[int, Sequence[Cell]]]

_SUFFIXES: Final = (".csv", ".tsv", ".xlsx", ".xlsm", ".xlsb", ".xls", ".ods")
"""Of the files of a folder. The last three cannot be read, which is better said than passed over."""
_KNOWN: Final = {table: {folded(column.name) for column in columns} for table, columns in TABLES.items()}
_NO_HEADER: Final = f"none of its first {FURTHEST_HEADER} rows names the columns of {', '.join(TABLES)}"
_UNDECODED: Final = re.compile("[\0\udc80-\udcff]")


def read_rows(files: Files, format: Format | None = None) -> Iterator[tuple[str, dict[str, str]] | Problem]:
    """Yield each readable row as its table and its cells, and then each problem. No ledger is asked."""
    with Staging() as staging:
        stage(staging, files, format or Format(), lambda *_: None)
        for table, columns in TABLES.items():
            for row in staging.rows(table, State.NEW):
                yield table, {column.name: cell for column, cell in zip(columns, row.data, strict=True)}
        yield from staging.problems()


def stage(staging: Staging, files: Files, format: Format, progress: Progress) -> None:
    """Read all files. Raises InvalidInput if there are none, or if openpyxl is needed and missing."""
    reader = _Reader(staging, format, progress)
    for path in _paths(files):
        reader.read(path)
    for table, columns in TABLES.items():
        for row in staging.rows(table):
            cells: list[str | None] = []
            for column, cell in zip(columns, row.data, strict=True):
                try:
                    cells.append(reader.spellings[row.source].plain(column, cell))
                except ValueError as error:
                    staging.problem(row.source, row.line, column.name, str(error))
                    cells.append(None)
            staging.rewrite(row, cells, State.UNREADABLE if None in cells else State.NEW)


def _paths(files: Files) -> list[Path]:
    found: list[Path] = []
    for path in map(Path, [files] if isinstance(files, str | os.PathLike) else files):
        if path.is_dir():  # A spreadsheet's lock files begin with ~ or a dot.
            inside = [one for one in path.iterdir() if one.suffix.lower() in _SUFFIXES and one.name[0] not in "~."]
            if not inside:
                raise InvalidInput("the folder has no CSV file and no workbook", where=str(path), code="usage")
            found += sorted(inside)
        elif path.is_file():
            found.append(path)
        else:
            what = "this is no regular file" if path.exists() else "there is no such file"
            raise InvalidInput(what, where=str(path), code="usage")
    if not found:
        hint = "Name a workbook, CSV files or their folder. --sample market.xlsx writes an example"
        raise InvalidInput("there is nothing to import", hint=hint, code="usage")
    return found


class _Reader:
    def __init__(self, staging: Staging, format: Format, progress: Progress) -> None:
        self._staging, self._format, self._progress = staging, format, progress
        self._ignored = {folded(name) for name in format.ignore} - {""}
        self._count = 0
        self.spellings: dict[int, Spelling] = {}

    def read(self, path: Path) -> None:
        source = self._staging.add_source(str(path))
        try:
            with path.open("rb") as file:
                beginning = file.read(4_096)
            if beginning.startswith(b"PK\3\4"):
                self._read_workbook(path, source)
            else:
                self._read_csv(path, source, beginning)
        except OSError as error:
            self._staging.problem(source, 0, "", error.strerror or str(error))
        except ValueError as error:
            self._staging.problem(source, error.line if isinstance(error, BadRow) else 0, "", str(error))

    def _read_workbook(self, path: Path, whole: int) -> None:
        is_empty = True
        for name, rows in workbook.sheets(path):
            if folded(name) in self._ignored or not (first := list(islice(rows, FURTHEST_HEADER))):
                continue
            is_empty, source = False, self._staging.add_source(str(path), name)
            at = max(range(len(first)), key=lambda at: _likeness(first[at][1])[0])
            if _likeness(first[at][1])[1]:
                self._check_titles(source, first[:at], first[at][1])
                self._read_table(source, *first[at], chain(first[at + 1 :], rows), is_csv=False)
            else:
                self._staging.problem(source, 0, "", f"{_NO_HEADER}. Leave the sheet out with --ignore")
        if is_empty:
            self._staging.problem(whole, 0, "", "the workbook is empty")

    def _read_csv(self, path: Path, source: int, beginning: bytes) -> None:
        try:
            encoding, mark_bytes = encoding_of(beginning, str(path))
        except InvalidInput as error:
            raise ValueError(f"{error.why}. Save it as xlsx without a password, or as CSV") from None
        if (
            self._format.encoding
            and (encoding, mark_bytes) == ("utf-8", 0)
            and not _is_utf8(path, self._format.encoding)
        ):
            encoding = self._format.encoding
        lines = _lines(path, encoding, mark_bytes)
        first = list(islice(lines, FURTHEST_HEADER))
        if not first:
            raise ValueError("the file is empty")
        line, separator, names = max(headers(first), key=lambda header: _likeness(header[2])[0])
        if not _likeness(names)[1]:
            raise ValueError(_NO_HEADER)
        titles = (
            (at, [cell.strip() for cell in row]) for at, each, row in headers(first[: line - 1]) if each == separator
        )
        self._check_titles(source, titles, names)
        rows = ((at, [cell.strip() for cell in row]) for at, row in rows_below(chain(first, lines), line, separator))
        self._read_table(source, line, [name.strip() for name in names], rows, is_csv=True)

    def _check_titles(self, source: int, titles: _Rows, names: Sequence[Cell]) -> None:
        """Rows above the header are left out, so none may be a table's header or a row of this table."""
        plain, table = _folded(names), _likeness(names)[1]
        required = {folded(column.name): column for column in TABLES[table] if column.is_required}
        for line, row in titles:
            cells = dict(zip(plain, row, strict=False))
            if _is_header(row):
                self._staging.problem(source, line, "", "a second table begins below. Give each its own file or sheet")
            elif all(_could_be(column, cells.get(key, "")) for key, column in required.items()):
                self._staging.problem(source, line, "", f"it looks like a row of {table}, but is above the header")

    def _read_table(self, source: int, header: int, names: Sequence[Cell], rows: _Rows, *, is_csv: bool) -> None:
        table, plain = _likeness(names)[1], _folded(names)
        columns = TABLES[table]
        places = [plain.index(key) if (key := folded(column.name)) in plain else None for column in columns]
        places = [None if at is None or plain[at] in self._ignored else at for at in places]
        for at, name in enumerate(names):
            if name and plain[at] not in self._ignored and at not in places:
                shown = (name if isinstance(name, str) else name[1])[:60]
                known = suggestion(shown, [column.name for column in columns])
                cause = f"{table} have no such column; leave it out with --ignore. {known}"
                self._staging.problem(
                    source, header, shown, "it is there twice" if plain[at] in _KNOWN[table] else cause
                )
        missing = [column for column, at in zip(columns, places, strict=True) if at is None and column.is_required]
        for column in missing:
            self._staging.problem(source, header, column.name, f"{table} need this column")
        if missing:
            return
        spelling = self.spellings[source] = Spelling(self._format)
        width = 1 + max(at for at in places if at is not None)
        for line, row in rows:
            if stray := [at for at, cell in enumerate(row) if cell and not (at < len(names) and names[at])]:
                cause = f"cell {stray[0] + 1} has no name in the header"
                self._staging.problem(source, line, "", cause + ". Is a comma not in quotes?" * is_csv)
            elif is_csv and len(row) < width:
                self._staging.problem(source, line, "", f"the row ends after cell {len(row)} of {width}")
            else:
                cells = ["" if at is None or at >= len(row) else row[at] for at in places]
                for column, cell in zip(columns, cells, strict=True):
                    spelling.observe(column, cell)
                self._staging.add(table, source, line, cells)
            self._count += 1
            if not self._count % PAGE:
                self._progress("reading", self._count, 0)


def _folded(names: Sequence[Cell]) -> list[str]:
    return [folded(name) if isinstance(name, str) else "" for name in names]


def _likeness(names: Sequence[Cell]) -> tuple[int, str]:
    """Return how well a row fits the header of a table, and that table; "" unless it has two of its columns."""
    plain = set(_folded(names))
    table = max(TABLES, key=lambda table: (len(plain & _KNOWN[table]), -len(_KNOWN[table])))
    shared = len(plain & _KNOWN[table])
    return shared, table if shared > 1 else ""


def _is_header(row: Sequence[Cell]) -> bool:
    plain = set(_folded(row))
    return any(all(folded(each.name) in plain for each in columns if each.is_required) for columns in TABLES.values())


def _could_be(column: Column, cell: Cell) -> bool:
    text = cell if isinstance(cell, str) else cell[1]
    return any(map(str.isdecimal, text)) if column.kind in ("number", "date") else bool(text)


def _is_utf8(path: Path, other: str) -> bool:
    """Raises ValueError if the ``other`` encoding fits as well: 茅台 in GB18030 is two other characters in UTF-8."""
    with path.open("rb") as file:
        try:
            widest = max(map(max, codecs.iterdecode(iter(lambda: file.read(65_536), b""), "utf-8")), default="")
        except UnicodeDecodeError:
            return False
    if "\x80" <= widest < "\u0800" and len(widest.encode().decode(other, "ignore")) == 1:
        raise ValueError(f"it could be {other} or UTF-8. Save it as 'CSV UTF-8', which marks the file")
    return True


def _lines(path: Path, encoding: str, mark_bytes: int) -> Iterator[str]:
    """Yield the lines as ``text_of`` would give them. Raises ``BadRow`` at the first that is no text."""
    with path.open("rb") as file:
        file.seek(mark_bytes)
        with io.TextIOWrapper(file, encoding, errors="surrogateescape") as text:
            for number, line in enumerate(iter(lambda: text.readline(MAX_ROW_LENGTH + 1), ""), start=1):
                if len(line) > MAX_ROW_LENGTH:
                    raise BadRow(number, f"a row has more than {MAX_ROW_LENGTH:,} characters")
                if found := _UNDECODED.search(line):
                    hint = "Name the file's encoding, such as --encoding gb18030 or cp1252, or save it as 'CSV UTF-8'"
                    raise BadRow(number, f"byte {ord(found[0]) & 0xFF:02X} is no {encoding.upper()} text. {hint}")
                yield plain_spaces(line.lstrip("\ufeff"))
