"""Reads the sheets of an xls workbook (Excel 97 to 2003) with xlrd, which holds one sheet in memory at a time.

xlrd does not tell a formula from its stored result, so formulas are found in the workbook's BIFF records.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Any, Final

from p2pledger.primitives.text.parsers import MAX_DOCUMENT_BYTES
from p2pledger.services.importing.cells import Cell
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

SIGNATURE: Final = b"\xd0\xcf\x11\xe0"
"""The start of a compound file. An xlsx workbook with a password is one too."""
_HINT: Final = ". Save it as xlsx without a password, or as CSV"
_FIRST_CUSTOM_FORMAT: Final = 164
_UNKNOWN_TO_XLRD: Final = "#GETTING_DATA"
"""The one error value of MS-XLS, 2.5.10, for which xlrd has no text."""
_FORMULA, _EOF, _CALC_MODE, _UNCALCED, _SAVE_RECALC, _SHEET, _RECALC_ID = 0x06, 0x0A, 0x0D, 0x5E, 0x5F, 0x85, 0x1C1
"""Record types."""

type _Faults = dict[tuple[int, int], Cell]
"""The cells that cannot be trusted, by row and column."""


def sheets(path: Path, *, reads_struck: bool = False) -> Iterator[Worksheet]:
    """Yield each sheet. Raises ValueError for a file that cannot be read."""
    require_openpyxl("xlrd")
    import xlrd

    with translate_errors("xls", _HINT), Path(os.devnull).open("w", encoding="utf-8") as log:
        if path.stat().st_size > MAX_DOCUMENT_BYTES:
            raise ValueError(f"it is larger than {MAX_DOCUMENT_BYTES >> 20} MiB")
        stream = _read_stream(path.read_bytes(), log)
        book = xlrd.open_workbook(
            file_contents=stream, logfile=log, formatting_info=True, on_demand=True, ragged_rows=True
        )
        styles = list(_styles(book, reads_struck=reads_struck))
        for at, faults in zip(range(book.nsheets), _check_formulas(stream), strict=True):
            sheet = book.sheet_by_index(at)
            hidden = [range(n, n + 1) for n, column in sheet.colinfo_map.items() if column.hidden or not column.width]
            yield Worksheet(sheet.name, bool(sheet.visibility), _rows(sheet, styles, faults), hidden)
            book.unload_sheet(at)


def _read_stream(data: bytes, log: IO[str]) -> bytes:
    """Return the BIFF stream of a compound file."""
    from xlrd.compdoc import CompDoc

    document: Any = CompDoc(data, logfile=log)
    for entry in document.dirlist:
        if entry.name.lower() in ("workbook", "book") and entry.tot_size < document.min_size_std_stream:
            sector, seen = entry.first_SID, set()
            while sector >= 0:  # xlrd would follow a loop until memory runs out.
                if sector in seen:
                    raise ValueError("its sectors form a loop")
                seen.add(sector)
                sector = document.SSAT[sector]
    for name in ("Workbook", "Book"):
        memory, start, size = document.locate_named_stream(name)
        if memory and (stream := bytes(memory[start : start + size])).startswith(b"\x09"):  # A BOF record.
            return stream
    raise ValueError("it has no workbook stream")


def _records(stream: bytes, at: int) -> Iterator[tuple[int, bytes]]:
    """Yield the type and data of each record, from an offset to the next EOF record."""
    kind = None
    while kind != _EOF:
        kind, size = struct.unpack_from("<HH", stream, at)
        at += 4 + size
        yield kind, stream[at - size : at]


def _check_formulas(stream: bytes) -> Iterator[_Faults]:
    """Yield each worksheet's formulas whose results cannot be trusted.

    Tools that cannot calculate store 0 or an empty text. So these results count only if the workbook names the engine
    that calculated it, or the sheet has other results too.
    """
    has_engine = any(kind == _RECALC_ID for kind, _ in _records(stream, 0))
    starts = [data[:4] for kind, data in _records(stream, 0) if kind == _SHEET and data[5] == 0]
    for start in starts:
        is_blank, settings = dict[tuple[int, int], bool](), dict[int, bool]()
        for kind, data in _records(stream, int.from_bytes(start, "little")):
            if kind == _FORMULA:
                row, column, result = struct.unpack_from("<HH2x8s", data)
                is_blank[row, column] = not any(result) or (result[0] == 3 and result.endswith(b"\xff\xff"))
            elif kind in (_CALC_MODE, _SAVE_RECALC, _UNCALCED):
                settings[kind] = any(data)
        if not (settings.get(_CALC_MODE, True) or settings.get(_SAVE_RECALC, True)):
            yield dict.fromkeys(is_blank, STALE_CELL)
        elif _UNCALCED in settings or (not has_engine and all(is_blank.values())):
            yield {place: UNCALCULATED_CELL for place in is_blank if is_blank[place]}
        else:
            yield {}


def _styles(book: Any, *, reads_struck: bool) -> Iterator[Style]:
    from openpyxl.utils.datetime import MAC_EPOCH, WINDOWS_EPOCH

    for each in book.xf_list:
        is_custom = each.format_key >= _FIRST_CUSTOM_FORMAT
        code = book.format_map[each.format_key].format_str if is_custom else None
        is_struck = not reads_struck and _is_struck(book, each.font_index)
        yield parse_style(each.format_key, code, MAC_EPOCH if book.datemode else WINDOWS_EPOCH, is_struck=is_struck)


def _is_struck(book: Any, font: int) -> bool:
    return font < len(book.font_list) and bool(book.font_list[font].struck_out)


def _rows(sheet: Any, styles: Sequence[Style], faults: _Faults) -> Iterator[tuple[int, list[Cell], str]]:
    merged: MergedRanges = {}
    for first, end, column, _ in sheet.merged_cells:
        merged.setdefault(first + 1, {})[column] = end
    with translate_errors("xls", _HINT):
        yield from assemble_rows((_stored_row(sheet, index, styles, faults) for index in range(sheet.nrows)), merged)


def _stored_row(sheet: Any, index: int, styles: Sequence[Style], faults: _Faults) -> StoredRow:
    import xlrd

    layout = sheet.rowinfo_map.get(index)
    row = StoredRow(index + 1, {}, [], bool(layout and layout.hidden))
    for at, (kind, stored) in enumerate(zip(sheet.row_types(index), sheet.row_values(index), strict=True)):
        if stored == "" and (index, at) not in faults:
            continue
        value, style = stored, styles[sheet.cell_xf_index(index, at)]
        if kind == xlrd.XL_CELL_BOOLEAN:
            value = bool(stored)
        elif kind == xlrd.XL_CELL_ERROR:
            value = xlrd.error_text_from_code.get(stored, _UNKNOWN_TO_XLRD)
        is_partly_struck = any(
            _is_struck(sheet.book, font) for _, font in sheet.rich_text_runlist_map.get((index, at), ())
        )
        if cell := STRUCK_CELL if is_partly_struck else faults.get((index, at)) or make_cell(value, style):
            row.cells[at] = cell
            if style.is_struck:
                row.struck.append(at)
    return row
