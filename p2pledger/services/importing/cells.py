"""Turns cells into plain texts: numbers with a point, and dates as 2026-03-02.

Alone, 1.234 and 01/02/2026 each have two meanings. The other cells of the same table decide, or the user does. Without
either, the cell is refused.
"""

from __future__ import annotations

import codecs
import re
from collections import Counter
from collections.abc import Collection
from contextlib import suppress
from functools import lru_cache
from typing import Final, TypeAlias

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.dates import day_of_text, day_text
from p2pledger.primitives.text.saved_tables import decimal_marks, number_in
from p2pledger.primitives.text.typed_text import narrow
from p2pledger.primitives.text.typed_times import read_day
from p2pledger.services.importing.columns import Column

Cell: TypeAlias = str | tuple[str, str]
"""A text, or a typed cell of a workbook: ``("number", "1.234")``, ``("date", "2026-03-02")`` or ``("fault", why)``."""

_MONTHS: Final = (
    *("january", "february", "march", "april", "may", "june"),
    *("july", "august", "september", "october", "november", "december"),
)
_MONTH_NUMBERS: Final = {
    **{name[:length]: number for number, name in enumerate(_MONTHS, start=1) for length in (3, 9)},
    "sept": 9,
}
_TIME: Final = re.compile(r"[T ]+(?:\d\d?:\d\d(?::\d\d(?:\.\d+)?)?(?: ?[AP]M)?|00:00:00(?:\.0+)?(?:Z|[+-]\d\d:?\d\d))$")
"""A time of day that leaves no doubt about the date: one without a zone, or midnight."""
_YEAR_LAST: Final = re.compile(r"(\d\d?)([-/.]) ?(\d\d?)\2 ?(\d{4})", re.ASCII)
_DAY_MONTH: Final = re.compile(r"(?P<day>\d\d?)\.?[- ]?(?P<month>[A-Za-z]+)\.?[- ]?(?P<year>\d{4})", re.ASCII)
_MONTH_DAY: Final = re.compile(r"(?P<month>[A-Za-z]+)\.? (?P<day>\d\d?),? (?P<year>\d{4})", re.ASCII)
_SPREADSHEET_ERROR: Final = re.compile(r"#(N/A|REF!|VALUE!|DIV/0!|NAME\?|NUM!|NULL!|SPILL!|#+)")
_ROUNDED: Final = re.compile(r"\d([.,]\d+)?E\+\d+")
_MAX_DATE_LENGTH: Final = 60
_MARK_NAMES: Final = {".": "point", ",": "comma"}


@dataclass(frozen=True, slots=True)
class Format:
    """How files are written, where they do not show it. Raises InvalidInput for a value that is not known.

    ``decimal``: ``.`` or ``,``. ``dates``: ``dmy`` or ``mdy``. ``encoding``: that of CSV files which are not Unicode,
    such as ``gb18030``. ``ignore``: the names of columns and sheets to leave out.
    """

    decimal: str = ""
    dates: str = ""
    encoding: str = ""
    ignore: Collection[str] = ()

    def __post_init__(self) -> None:
        if self.decimal not in ("", ".", ","):
            raise InvalidInput(f"{self.decimal!r} is no decimal separator", hint="Give '.' or ','", code="usage")
        if self.dates not in ("", "dmy", "mdy"):
            raise InvalidInput(f"{self.dates!r} is no order of dates", hint="Give dmy or mdy", code="usage")
        try:
            "a".encode(codecs.lookup(self.encoding or "utf-8").name)
        except (LookupError, ValueError):
            hint = "For example gb18030, cp1252 or shift_jis"
            raise InvalidInput(f"{self.encoding!r} is no encoding", hint=hint, code="usage") from None


class Spelling:
    """The decimal separator and the order of dates of one table. ``observe`` all its cells before ``plain`` any."""

    def __init__(self, given: Format) -> None:
        self._given = given
        self._marks = Counter[str]()
        self._orders = Counter[str]()

    def observe(self, column: Column, cell: Cell) -> None:
        if not isinstance(cell, str):
            return
        if column.kind == "number" and not cell.isdecimal() and len(marks := decimal_marks(cell)) == 1:
            self._marks[marks[0]] += 1
        elif column.kind == "date" and len(orders := _dates(cell[: _MAX_DATE_LENGTH + 1])) == 1:
            self._orders.update(order for order, _ in orders if order)

    def plain(self, column: Column, cell: Cell) -> str:
        """Return the value of a cell, or raise a ValueError that names the cause."""
        if not isinstance(cell, str):
            kind, cell = cell
            if kind == "fault":
                raise ValueError(cell)
            if kind == column.kind:
                return cell
            if kind == "date":
                raise ValueError(f"the spreadsheet has made it a date, {cell}. Format the column as text")
        if not cell:
            if column.is_required:
                raise ValueError("it is empty")
            return ""
        if _SPREADSHEET_ERROR.fullmatch(cell):
            raise ValueError(f"it is the spreadsheet's error {cell[:20]}")
        if column.kind == "number":
            return self._number(cell)
        if column.kind == "date":
            return self._date(cell)
        return _text(narrow(cell).upper() if column.kind == "code" else cell, column.max_bytes)

    def _number(self, cell: str) -> str:
        mark = self._given.decimal or _commonest(self._marks)
        try:
            number = number_in(cell, mark or ".", is_whole="E" in cell.upper())
        except ValueError as error:
            if decimal_marks(cell):
                raise ValueError(f"it is {cell!r}, but this table has a decimal {_MARK_NAMES[mark]}") from None
            raise ValueError(f"it {error}") from None
        if not mark and "E" not in cell.upper() and (other := number_in(cell, ",")) != number:
            raise ValueError(f"{cell} may mean {number} or {other}. Name the decimal separator with --decimal")
        return number

    def _date(self, cell: str) -> str:
        readings = dict(_dates(cell[: _MAX_DATE_LENGTH + 1]))
        order = self._given.dates or _commonest(self._orders)
        if found := readings.get("") or readings.get(order):
            return found
        if not readings:
            raise ValueError(f"{cell[:_MAX_DATE_LENGTH]!r} is no date with a year of four digits, such as 2026-03-02")
        if order:
            raise ValueError(f"it is {cell}, but this table has the {'day' if order == 'dmy' else 'month'} first")
        if readings["dmy"] != readings["mdy"]:
            raise ValueError(f"{cell} may mean {readings['dmy']} or {readings['mdy']}. Give --dates dmy or mdy")
        return readings["dmy"]


def _commonest(counts: Counter[str]) -> str:
    """If a table shows both spellings, the cells of the rarer one are refused."""
    return max(counts, key=counts.__getitem__, default="")


def _text(text: str, max_bytes: int) -> str:
    if not text.isprintable() and (hidden := [each for each in text if not each.isprintable() and each != "\u3000"]):
        raise ValueError(f"it contains the invisible character U+{ord(hidden[0]):04X}")
    if "\ufffd" in text:
        raise ValueError("it contains U+FFFD: letters were lost when it was saved in another encoding")
    if len(text.encode()) > max_bytes:
        raise ValueError(f"it has more than {max_bytes} bytes")
    if _ROUNDED.fullmatch(text):
        raise ValueError(f"it is {text}, rounded by a spreadsheet. Format the column as text")
    return text


@lru_cache(maxsize=1_024)
def _dates(cell: str) -> tuple[tuple[str, str], ...]:
    """Return the dates that a text may mean, each with the order that it assumes; "" if it assumes none."""
    text = _TIME.sub("", narrow(cell))
    written: dict[str, str] = {}
    if found := _YEAR_LAST.fullmatch(text):
        one, _, other, year = found.groups()
        written = {"dmy": f"{year}-{other:0>2}-{one:0>2}", "mdy": f"{year}-{one:0>2}-{other:0>2}"}
    elif found := _DAY_MONTH.fullmatch(text) or _MONTH_DAY.fullmatch(text):
        written = {"": f"{found['year']}-{_MONTH_NUMBERS.get(found['month'].lower(), 0):02}-{found['day']:0>2}"}
    elif not text.isdecimal() or re.fullmatch(r"(19|20)\d{6}", text):  # Spreadsheets count days from 1900 or 1904.
        with suppress(ValueError):
            written = {"": day_text(read_day(text))}
    readings = []
    for order, date in written.items():
        with suppress(ValueError):
            readings.append((order, day_text(day_of_text(date))))
    return tuple(readings)
