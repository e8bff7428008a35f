"""Shows staged rows: as cells, and as sentences by which a user can check how a file was understood."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from decimal import Decimal
from typing import Final

from p2pledger.primitives.text.dates import day_text
from p2pledger.services.importing.arithmetic import NO_FACE_VALUE, StatedAmounts
from p2pledger.services.importing.booking import ImportedTrade
from p2pledger.services.importing.cells import plain_reference
from p2pledger.services.importing.columns import TABLES
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.quantities import Quotation, resolve_trade
from p2pledger.services.importing.report import Sheet
from p2pledger.services.importing.rows import StagedTrade
from p2pledger.services.importing.staging import BadCell, Row, Staging
from p2pledger.services.importing.vocabulary import FACE

CYCLE_REASON: Final = "defaults.settlement_date"
_PREVIEW_ROWS: Final = 3


def cells_of(table: str, row: Row, format: Format) -> dict[str, str]:
    """Return the cells of a row that has been read, but not checked against the ledger. Raises ``BadCell``."""
    columns = TABLES[table]
    cells = {column.name: cell for column, cell in zip(columns, row.data, strict=False)}
    further = {}
    if table == "trades":
        staged = StagedTrade._make(row.data)
        cells |= _show_legs(StatedAmounts(*staged.amounts), format) if staged.amounts else {}
        cells["reference"] = plain_reference(cells["reference"])
        further = {"action": staged.action, "replaces": plain_reference(staged.replaces)}
        further["common_reference"] = staged.common_reference
        further["place_of_trade"] = " / ".join(staged.place[0]) if staged.place else ""
    elif table == "instruments":
        face_value, quoted_in, _, description = row.data[len(columns) :]
        further = {"face_value": face_value, "quoted_in": quoted_in, **description}
    elif table == "parties":
        further = {"broker": row.data[len(columns)]}
    return cells | {name: cell for name, cell in further.items() if cell}


def _show_legs(amounts: StatedAmounts, format: Format) -> dict[str, str]:
    """Return a trade's quantity and amount, as far as they are known without the ledger. Raises ``BadCell``."""
    legs = resolve_trade(amounts, format, Quotation())
    if legs.doubt and legs.doubt != NO_FACE_VALUE:
        raise BadCell(*legs.doubt)
    is_face = legs.is_face_amount and (amounts.price is not None or amounts.quantity_type == FACE)
    return {"quantity": legs.quantity, "amount": legs.amount, **({"quantity_type": FACE} if is_face else {})}


def choose_shown_cells(staging: Staging, source: int, table: str, format: Format) -> dict[int, dict[str, str]]:
    """Return the cells of three rows, by line. Names that a wrong encoding could have changed come first."""
    has_names = table in ("parties", "instruments")
    rows = []
    for row in staging.first_rows(source, 1_000 if has_names else 10 * _PREVIEW_ROWS):
        with suppress(BadCell):
            rows.append((row.line, cells_of(table, row, format)))
    if has_names:
        rows.sort(key=lambda row: _describe_cells(table, row[1], str).isascii())
    return dict(rows[:_PREVIEW_ROWS])


def preview_cells(table: str, rows: Mapping[int, dict[str, str]], label: Callable[[str], str] = str) -> tuple[str, ...]:
    """Describe rows as the file has them. ``label`` names the security of a code."""
    return tuple(f"row {line}: {_describe_cells(table, cells, label)}" for line, cells in rows.items())


def _describe_cells(table: str, cells: dict[str, str], label: Callable[[str], str]) -> str:
    if table == "parties":
        return f"{cells['name']} is {cells['roles'].lower()} in {cells['country']}"
    if table == "instruments":
        return f"{cells['instrument']} in {cells['register']} is {cells['name']}"
    face = "a face amount of " * ("quantity_type" in cells)
    delivery = f"{face}{Decimal(cells['quantity']):,f} {label(cells['instrument'])}"
    if table == "holdings":
        return f"{cells['party']} holds {delivery}"
    payment = f"{Decimal(cells['amount']):,f} {cells['currency']}"
    days = cells["trade_date"], cells["settlement_date"]
    return _describe_trade(cells.get("action", ""), cells["seller"], delivery, cells["buyer"], payment, *days)


def _describe_trade(action: str, seller: str, delivery: str, buyer: str, payment: str, traded: str, due: str) -> str:
    terms = f"{seller} sells {delivery} to {buyer} for {payment}, traded {traded}, settling {due}"
    return f"{action}: {terms}" if action else terms


def preview_bookings(staging: Staging, market: Market) -> Iterator[Sheet]:
    """Yield the sheets, with the ledger's names in their previews. Checked rows are shown in its units too."""
    for sheet in staging.sheets:
        if sheet.table not in ("holdings", "trades"):
            yield sheet
            continue
        source = staging.find_source(sheet.file, sheet.sheet)
        checked = (row for row in staging.first_rows(source, _PREVIEW_ROWS) if isinstance(row.data, tuple))
        lines = tuple(f"row {row.line}: {_describe_booking(sheet.table, row, market)}" for row in checked)
        lines = lines or preview_cells(sheet.table, staging.shown_cells.get(source, {}), market.code_label)
        yield replace(
            sheet, preview=lines, reasons={**sheet.reasons, **_explain_cycles(staging.cycles.get(source, ()))}
        )


def _explain_cycles(cycles: Collection[str]) -> dict[str, str]:
    """Return the reason for the standard cycle, if every row that could be checked has one."""
    if not cycles or not all(cycles):
        return {}
    return {CYCLE_REASON: f"the file has none, and its shares or ETFs settle {', '.join(sorted(cycles))}"}


def _describe_booking(table: str, row: Row, market: Market) -> str:
    if table == "holdings":
        account, asset, units = row.data
        return f"{market.name(account)} holds {market.amount(asset, units)}"
    trade = ImportedTrade(*row.data)
    delivery, payment = market.amount(trade.asset, trade.quantity), market.amount(trade.money, trade.amount)
    days = day_text(trade.trade_day), day_text(trade.settle_day)
    return _describe_trade(trade.action, market.name(trade.seller), delivery, market.name(trade.buyer), payment, *days)
