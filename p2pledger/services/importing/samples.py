"""Writes empty templates and a filled sample, as a workbook or as a folder of CSV files."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, date, datetime, timedelta
from io import BytesIO
from pathlib import Path
from random import Random
from typing import Final

from p2pledger.engine.storage.files import write_new_outputs
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.parties import is_valid_lei
from p2pledger.primitives.names import is_valid_isin
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.csv_writer import csv_lines
from p2pledger.services.importing.columns import TABLES
from p2pledger.services.importing.workbook import require_openpyxl

_FIRMS: Final = (
    ("Alder Securities", "broker", "GB"),
    ("Birchgate Capital", "broker", "GB"),
    ("Cedar Point Markets", "broker", "US"),
    ("Dunlin, Egret & Co.", "broker", "IE"),
    ("Elmshore Brokers", "broker", "SG"),
    ("Föhrenwald Wertpapier AG", "broker", "DE"),
    ("青桐证券", "broker", "CN"),
    ("白榆资本", "broker", "CN"),
    ("Gorsefield Bank", "bank broker", "GB"),
    ("Hazelmoor Savings Bank", "bank", "NL"),
    ("Ironwood Pension Fund", "investor", "CA"),
    ("Juniper Bay Insurance", "investor", "HK"),
    ("Kestrel Hill Fund", "investor", "LU"),
    ("Larchmere Endowment", "investor", "US"),
    ("Mélèze Gestion", "investor", "FR"),
    ("Nettlebrook Asset Management", "investor", "AU"),
    ("银杉基金", "investor", "CN"),
    ("Osier Rail", "issuer", "CN"),
    ("Pinecrag Energy", "issuer", "CN"),
    ("Quince Harbour Foods", "issuer", "HK"),
)
_SECURITIES: Final = (
    ("CCDC", "Osier Rail 2.8% 2031", "Osier Rail", 10_125),
    ("CCDC", "Pinecrag Energy 3.1% 2034", "Pinecrag Energy", 9_870),
    ("CSDC", "Osier Rail share", "Osier Rail", 1_245),
    ("CSDC", "Pinecrag Energy share", "Pinecrag Energy", 3_618),
    ("CSDC", "Quince Harbour Foods share", "Quince Harbour Foods", 789),
)
"""The sample securities: register, name, issuer, and price in fen (0.01 CNY)."""
_MONEY: Final = "CNY@ICBC"
_UNITS: Final = 50_000
_FEN: Final = 2_000_000_000
_FORMATS: Final = {"number": "General", "date": "yyyy-mm-dd"}


def write_template(path: str | Path) -> None:
    """Write the four headers to a workbook (``.xlsx``), or to CSV files in a folder. Nothing is overwritten."""
    _write(Path(path), dict.fromkeys(TABLES, ()))


def write_sample(path: str | Path, trades: int = 200) -> None:
    """Write 20 invented firms, 5 securities, their holdings and trades for a local cluster, as ``write_template`` does.

    The trades are of the last days, at T+2. The last tenth of them settle in the future.
    """
    codes = (f"XS99{number:07}" for number in range(1, len(_SECURITIES) + 1))
    isins = [next(filter(is_valid_isin, (f"{code}{digit}" for digit in range(10)))) for code in codes]
    holdings = [
        (name, code, amount_of(_FEN, 2) if code == _MONEY else _UNITS)
        for name, _, _ in _FIRMS
        for code in (_MONEY, *isins)
    ]
    tables: dict[str, Iterable[Sequence[object]]] = {
        "parties": [(*firm, _lei(number), "", "") for number, firm in enumerate(_FIRMS, start=1)],
        "instruments": [(isin, *security[:3], 0) for isin, security in zip(isins, _SECURITIES, strict=True)],
        "holdings": holdings,
        "trades": _trades(trades, isins),
    }
    _write(Path(path), tables)


def _lei(number: int) -> str:
    return next(filter(is_valid_lei, (f"000000SAMPLE{number:06}{digits:02}" for digits in range(2, 99))))


def _trades(count: int, isins: Sequence[str]) -> Iterator[Sequence[object]]:
    """Yield random sample trades, each of which can settle after those before it."""
    random, today = Random(1), datetime.now(UTC).date()
    names, gained, number = [name for name, _, _ in _FIRMS], Counter[tuple[str, str]](), 0
    while number < count:
        (seller, buyer), at = random.sample(names, 2), random.randrange(len(isins))
        isin, quantity = isins[at], 10 * random.randint(1, 150)
        fen = quantity * round(_SECURITIES[at][3] * random.uniform(0.98, 1.02))
        if quantity > _UNITS + gained[seller, isin] or fen > _FEN + gained[buyer, _MONEY]:
            continue
        gained.update(
            {(seller, isin): -quantity, (buyer, isin): quantity, (buyer, _MONEY): -fen, (seller, _MONEY): fen}
        )
        traded = today - timedelta(days=(4, 4, 4, 3, 3, 3, 2, 2, 2, 0)[10 * number // count])
        number += 1
        dates, amount = (traded, traded + timedelta(days=2)), amount_of(fen, 2)
        yield f"T-{number:04}", *dates, seller, buyer, isin, quantity, amount, _MONEY, ""


def _write(path: Path, tables: Mapping[str, Iterable[Sequence[object]]]) -> None:
    is_workbook = path.suffix.lower() == ".xlsx"
    for target in [path] if is_workbook else [path / f"{table}.csv" for table in tables]:
        if target.exists():
            raise InvalidInput("the file exists", where=str(target), hint="Choose another name", code="usage")
    if is_workbook:
        _write_workbook(path, tables)
        return
    path.mkdir(parents=True, exist_ok=True)
    write_new_outputs({path / f"{table}.csv": _encode_csv(table, rows) for table, rows in tables.items()})


def _encode_csv(table: str, rows: Iterable[Sequence[object]]) -> bytes:
    cells = ([str(cell) if isinstance(cell, date) else cell for cell in row] for row in rows)
    with BytesIO() as file:
        file.writelines(line.encode() for line in csv_lines([column.name for column in TABLES[table]], cells))
        return file.getvalue()


def _write_workbook(path: Path, tables: Mapping[str, Iterable[Sequence[object]]]) -> None:
    require_openpyxl()
    from openpyxl import Workbook
    from openpyxl.utils import get_column_letter

    with BytesIO() as file:
        book = Workbook(write_only=True)
        for table, rows in tables.items():
            sheet = book.create_sheet(table)
            sheet.freeze_panes = "A2"
            for number, column in enumerate(TABLES[table], start=1):
                dimension = sheet.column_dimensions[get_column_letter(number)]
                dimension.width = 28 if column.kind == "text" else 22
                dimension.number_format = _FORMATS.get(column.kind, "@")
            sheet.append([column.name for column in TABLES[table]])
            for row in rows:
                sheet.append([None if cell == "" else cell for cell in row])
        book.save(file)
        write_new_outputs({path: file.getvalue()})
