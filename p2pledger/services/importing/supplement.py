"""Reads the CSV file in which a firm adds its own fields to a transaction report."""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import date
from decimal import Decimal
from typing import Final

from p2pledger.oversight.reports.transaction_formats import DATES, DECIMALS, INDICATORS, NO_PRICE, demand, rounded
from p2pledger.oversight.reports.transaction_report import FIELDS
from p2pledger.oversight.reports.transaction_supplement import EXCLUDE, Supplement
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.csv_writer import unescape_cell
from p2pledger.primitives.text.dates import time_text
from p2pledger.primitives.text.typed_times import read_time
from p2pledger.services.importing.saved_tables import Table

_WRONG: Final = "this file is not a supplement to a transaction report"
_NO_FIELDS: Final = ("", "trade", "comment", "comments", "note", "notes", "remark", "remarks")
_PRICES: Final = (33, 51)
"""The numbers of the price fields.

Prices often have three decimals, so in these fields 99.125 is not rejected as a possible thousands separator.
"""


def read_supplement(text: str, where: str) -> Supplement:
    """Read a supplement. Raises InvalidInput ``bad_table``, naming the line and the column."""
    table = Table(text, where, ("trade",), wrong=_WRONG, allows_empty=True, words=NO_PRICE)
    numbers: dict[str, int] = {}
    for name in table.header():
        found = re.fullmatch(r"[fF]?([1-9][0-9]?)([_ ].*)?", name)
        number = int(found[1]) if found else EXCLUDE if name.lower() == "exclude" else -1
        if name.lower() in _NO_FIELDS:
            continue
        if number in (-1, 2, 41, *numbers.values()) or number > len(FIELDS):
            hint = "Name each field once, as f29 or 29. Fields 2 and 41 come from the ledger"
            raise InvalidInput(_WRONG, where=where, why=f"it has a column {name[:60]!r}", hint=hint, code=table.code)
        numbers[name] = number
    rows: dict[str, dict[int, str]] = {}
    places, decimals = {}, [name for name, number in numbers.items() if number in DECIMALS]
    amounts = [name for name in decimals if numbers[name] not in _PRICES]
    for line in replace(table, columns=("trade", *numbers), decimals=decimals, doubtful=amounts):
        key = unescape_cell(line.cells["trade"])
        if key in rows:
            raise table.line_error(line.number, f"{key[:60] or 'the row for all trades'} appears twice")
        if re.fullmatch(r"\d[.,]\d+E\+\d+", key):
            raise table.line_error(line.number, f"trade {key[:60]} was rounded by a spreadsheet", "Format it as text")
        rows[key], places[key] = {}, f"{where}, line {line.number}"
        for name, number in numbers.items():
            if cell := unescape_cell(line.cells[name]):
                try:
                    rows[key][number] = _standard(number, cell)
                except ValueError as error:
                    why = f"column {name} is {cell[:60]!r}, and must be {error}"
                    raise table.line_error(line.number, why) from None
    return Supplement(rows, places=places)


def _standard(number: int, cell: str) -> str:
    """Normalise a CSV cell to the format of its RTS 22 field. Raises ValueError, stating the format, if invalid."""
    if number in DECIMALS and cell not in NO_PRICE:
        return f"{rounded(number, Decimal(cell)):f}"
    if number == EXCLUDE or number in INDICATORS:
        number, cell = INDICATORS[0], cell.lower()
    try:
        if number in DATES and (found := re.fullmatch(r"(\d{4})[-/.](\d\d?)[-/.](\d\d?)", cell, re.ASCII)):
            cell = date(*map(int, found.groups())).isoformat()  # Dates of birth may be before 1970.
        elif number == 28 and not cell.isdecimal():
            # The ledger's times end at milliseconds, and an offset from UTC leaves the fraction as it is.
            parts = re.fullmatch(r"(.*:\d\d:\d\d)(\.\d{1,6})0*(\D.*)", cell, re.ASCII)
            whole, fraction = (parts[1] + parts[3], parts[2]) if parts else (cell, "")
            cell = time_text(read_time(whole)).replace("Z", f"{fraction}Z")
    except ValueError as error:
        raise ValueError(f"{demand(number, '')}: {str(error)[:200]}") from None
    if words := demand(number, cell):
        raise ValueError(words)
    return cell
