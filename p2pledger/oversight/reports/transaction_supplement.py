"""Completes a transaction report with the fields that only the firm knows, from a CSV file.

The column ``trade`` says which trades a row is for: all (empty), those in an ISIN, those with a reference, or the one
with this field 2. In that order, later rows override earlier ones and the ledger's values.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, fields, make_dataclass, replace
from datetime import date, datetime
from decimal import Decimal
from itertools import tee
from typing import Any, Final

from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.trades import Trade
from p2pledger.oversight.reports.transaction_report import FIELDS, ReportedTrade, is_debt, is_listed, transaction_report
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.dates import time_text
from p2pledger.primitives.text.saved_tables import Table
from p2pledger.primitives.text.typed_times import read_time

_LEI: Final = "[A-Z0-9]{18}[0-9]{2}"
_DAY: Final = r"\d{4}-(0[1-9]|1[0-2])-(0[1-9]|[12]\d|3[01])"
_DATES: Final = (11, 15, 20, 24, 54, 55)
_NUMBERS: Final = (30, 33, 35, 38, 46, 51)
_FORMATS: Final = {
    number: (re.compile(pattern, re.ASCII), words)
    for numbers, pattern, words in (
        (range(1, 66), ".{1,350}", "one line of at most 350 characters"),
        ((1,), "NEWT|CANC", "NEWT or CANC"),
        ((4, 6, 26, 27), _LEI, "an LEI"),
        ((5, 25, 64, 65), "(?i:true|false)", "true or false"),
        ((7, 12, 16, 21, 57, 59), "[A-Z0-9#]{1,50}", "a code in capitals and digits"),
        ((8, 17, 37, 58, 60), "[A-Z]{2}", "a country code"),
        (_DATES, _DAY, "a date such as 2026-03-02"),
        ((28,), rf"{_DAY}T\d\d:\d\d:\d\d(\.\d{{1,6}})?Z", "a time in UTC such as 2026-03-02T10:00:00Z"),
        ((29,), "DEAL|MTCH|AOTC", "DEAL, MTCH or AOTC"),
        (_NUMBERS, r"-?\d{1,18}(\.\d{1,17})?", "a number such as 5012.50"),
        ((31, 34, 39, 44, 45, 52), "[A-Z]{3}", "a currency code"),
        ((36,), "[A-Z0-9]{4}", "a MIC, XOFF or XXXX"),
        ((43,), "[A-Z]{6}", "a CFI code"),
        ((62,), "SESH|SSEX|SELL|UNDI", "SESH, SSEX, SELL or UNDI"),
    )
    for number in numbers
}
_ALWAYS_NEEDED: Final = frozenset({5, 6, 25, 29, 59, 65})
_EXCLUDE: Final = 0
"""Stands for the column ``exclude`` among the numbers of fields."""
_OF_LEDGER: Final = {
    int(found[1]): each.name for each in fields(ReportedTrade) if (found := re.match(r"f(\d+)_", each.name))
}
_COLUMNS: Final = [
    _OF_LEDGER.get(each.number) or f"f{each.number}_{re.sub('[^a-z0-9]+', '_', each.name.lower())}" for each in FIELDS
]
CompletedTrade: Final[Any] = make_dataclass(
    "CompletedTrade", [*_COLUMNS, "buyer", "seller", "venue", "missing"], frozen=True, slots=True
)
"""Like ``ReportedTrade``, with all 65 fields."""


@dataclass(frozen=True, slots=True)
class Supplement:
    """``rows``: the values by field number, under the key of their row. ``used``: the keys that have met a trade."""

    rows: Mapping[str, Mapping[int, str]]
    used: set[str] = field(default_factory=set)

    @classmethod
    def read(cls, text: str, where: str) -> Supplement:
        """InvalidInput ``bad_table`` names the line and the column of a fault."""
        table = Table(text, where, ("trade",), wrong="this is no supplement to a transaction report")
        numbers: dict[str, int] = {}
        for name in table.header():
            found = re.fullmatch(r"[fF]?([1-9][0-9]?)([_ ].*)?", name)
            number = int(found[1]) if found else _EXCLUDE if name.lower() == "exclude" else -1
            if name.lower() in ("", "trade"):
                continue
            if number in (-1, 2, 41, *numbers.values()) or number > len(FIELDS):
                hint = "Name each field once, as f29 or 29. Fields 2 and 41 come from the ledger"
                raise InvalidInput(
                    table.wrong, where=where, why=f"it has a column {name[:60]!r}", hint=hint, code=table.code
                )
            numbers[name] = number
        rows: dict[str, dict[int, str]] = {}
        decimals = [name for name, number in numbers.items() if number in _NUMBERS]
        for line in replace(table, columns=("trade", *numbers), decimals=decimals, allows_empty=True):
            key = line.cells["trade"]
            if key in rows:
                raise table.fault(line.number, f"{key[:60] or 'the row for all trades'} is there twice")
            row = rows[key] = {}
            for name, number in numbers.items():
                pattern, words = _FORMATS.get(number, _FORMATS[5])
                if cell := line.cells[name]:
                    try:
                        cell = _standard(number, cell)
                    except ValueError as error:
                        raise table.fault(line.number, f"column {name} must be {words}: {str(error)[:200]}") from None
                    if not pattern.fullmatch(cell):
                        raise table.fault(line.number, f"column {name} is {cell[:60]!r}, and must be {words}")
                    row[number] = cell.lower() if words == _FORMATS[5][1] else cell
        return cls(rows)

    def values_for(self, *keys: str) -> dict[int, str]:
        self.used.update(key for key in keys if key in self.rows)
        return {number: value for key in dict.fromkeys(keys) for number, value in self.rows.get(key, {}).items()}


def _standard(number: int, cell: str) -> str:
    """Return a date or time as the report writes it. ValueError if it is ambiguous or does not exist."""
    if number in _DATES and (found := re.fullmatch(r"(\d{4})[-/.](\d\d?)[-/.](\d\d?)", cell, re.ASCII)):
        return date(*map(int, found.groups())).isoformat()  # Dates of birth may be before 1970.
    if number == 28:
        if not _FORMATS[28][0].fullmatch(cell):
            return cell if cell.isdecimal() else time_text(read_time(cell))
        datetime.fromisoformat(cell)
    return cell


def completed_report(
    read: Reading, settled: Iterable[Trade], supplement: Supplement, *, party: bytes, mics: Mapping[str, str]
) -> Iterator[Any]:
    """Yield a ``CompletedTrade`` for each trade that the supplement does not exclude."""
    trades, reported = tee(settled)
    for trade, line in zip(trades, transaction_report(read, reported, party=party, mics=mics), strict=True):
        given = supplement.values_for("", line.f41_instrument, trade.reference, line.f2_reference)
        if given.get(_EXCLUDE) == "true":
            continue
        if line.f36_venue and 36 not in supplement.values_for(*filter(None, (trade.reference, line.f2_reference))):
            given.pop(36, None)  # A default such as XOFF is not for trades of a venue whose MIC is known.
        values = {number: getattr(line, name) for number, name in _OF_LEDGER.items()}
        values |= {number: Decimal(value) if number in _NUMBERS else value for number, value in given.items()}
        missing = {*line.missing, *_ALWAYS_NEEDED} - given.keys()
        if (debt := is_debt(trade, values[43])) is False:
            values[35], missing = None, missing - {35, 54}
        elif debt:
            values[35] = values[35] if 35 in given else trade.value
            missing = missing | {35} if values[35] is None else missing - {35}
        if is_listed(values[36]):
            missing -= set(range(42, 57))
        columns = (values.get(each.number, "") for each in FIELDS)
        yield CompletedTrade(*columns, line.buyer, line.seller, line.venue, tuple(sorted(missing)))
