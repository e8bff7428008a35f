"""Reads the sheets of an xls workbook (Excel 97 to 2003) with xlrd, which holds one sheet in memory at a time."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from p2pledger.primitives.text.parsers import MAX_DOCUMENT_BYTES
from p2pledger.services.importing.cells import Cell
from p2pledger.services.importing.workbook import (
    STRUCK_CELL,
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

SIGNATURE: Final = b"\xd0\xcf\x11\xe0"
"""The start of a compound file. An xlsx workbook with a password is one too."""
_HINT: Final = ". Save it as xlsx without a password, or as CSV"
_FIRST_CUSTOM_FORMAT: Final = 164


def sheets(path: Path, *, reads_struck: bool = False) -> Iterator[Worksheet]:
    """Yield each sheet. Raises ValueError for a file that cannot be read."""
    require_openpyxl("xlrd")
    import xlrd

    with translate_errors("xls", _HINT), Path(os.devnull).open("w", encoding="utf-8") as log:
        if path.stat().st_size > MAX_DOCUMENT_BYTES:
            raise ValueError(f"it is larger than {MAX_DOCUMENT_BYTES >> 20} MiB")
        book = xlrd.open_workbook(
            file_contents=path.read_bytes(), logfile=log, formatting_info=True, on_demand=True, ragged_rows=True
        )
        styles = list(_styles(book, reads_struck=reads_struck))
        for at in range(book.nsheets):
            sheet = book.sheet_by_index(at)
            hidden = [range(n, n + 1) for n, column in sheet.colinfo_map.items() if column.hidden or not column.width]
            yield Worksheet(sheet.name, bool(sheet.visibility), _rows(sheet, styles), hidden)
            book.unload_sheet(at)


def _styles(book: Any, *, reads_struck: bool) -> Iterator[Style]:
    from openpyxl.utils.datetime import MAC_EPOCH, WINDOWS_EPOCH

    for each in book.xf_list:
        is_custom = each.format_key >= _FIRST_CUSTOM_FORMAT
        code = book.format_map[each.format_key].format_str if is_custom else None
        is_struck = not reads_struck and _is_struck(book, each.font_index)
        yield parse_style(each.format_key, code, MAC_EPOCH if book.datemode else WINDOWS_EPOCH, is_struck=is_struck)


def _is_struck(book: Any, font: int) -> bool:
    return font < len(book.font_list) and bool(book.font_list[font].struck_out)


def _rows(sheet: Any, styles: Sequence[Style]) -> Iterator[tuple[int, list[Cell], str]]:
    merged: MergedRanges = {}
    for first, end, column, _ in sheet.merged_cells:
        merged.setdefault(first + 1, {})[column] = end
    with translate_errors("xls", _HINT):
        yield from assemble_rows((_stored_row(sheet, index, styles) for index in range(sheet.nrows)), merged)


def _stored_row(sheet: Any, index: int, styles: Sequence[Style]) -> StoredRow:
    import xlrd

    layout = sheet.rowinfo_map.get(index)
    row = StoredRow(index + 1, {}, [], bool(layout and layout.hidden))
    for at, (kind, stored) in enumerate(zip(sheet.row_types(index), sheet.row_values(index), strict=True)):
        if stored == "":
            continue
        value, style = stored, styles[sheet.cell_xf_index(index, at)]
        if kind == xlrd.XL_CELL_BOOLEAN:
            value = bool(stored)
        elif kind == xlrd.XL_CELL_ERROR:
            value = xlrd.error_text_from_code[stored]
        is_partly_struck = any(
            _is_struck(sheet.book, font) for _, font in sheet.rich_text_runlist_map.get((index, at), ())
        )
        if cell := STRUCK_CELL if is_partly_struck else make_cell(value, style):
            row.cells[at] = cell
            if style.is_struck:
                row.struck.append(at)
    return row
