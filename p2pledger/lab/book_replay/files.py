"""Reads a file of trading orders, and lists of its rows. A bad cell is an InvalidInput with its line and column."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Final, Literal

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.trading import Side, TimeInForce
from p2pledger.primitives.text.prices import read_price
from p2pledger.primitives.text.saved_text import decode_text
from p2pledger.primitives.text.typed_text import normalise_column_name
from p2pledger.services.importing.saved_tables import Line, Table

Action = Literal["new", "cancel", "call", "uncross"]

MAX_FILE_BYTES: Final = 512 * 2**20
_NEEDED: Final = ("action", "order", "side", "price", "quantity")
_OPTIONAL: Final = ("row", "time_in_force")
_ACTIONS: Final[Mapping[str, Action]] = {"new": "new", "cancel": "cancel", "call": "call", "uncross": "uncross"}
_SIDES: Final = {"buy": Side.BUY, "sell": Side.SELL, "b": Side.BUY, "s": Side.SELL}
_TIMES_IN_FORCE: Final = {each.name.lower(): each for each in TimeInForce}
_QUANTITY: Final = re.compile(r"\d{1,11}(\.\d{1,8}0*)?", re.ASCII)
"""The pattern of a quantity, limited so that it fits 64 bits with all its decimals."""
_RANGE: Final = re.compile(r"(\d{1,18})(?:-(\d{1,18}))?", re.ASCII)


@dataclass(frozen=True, slots=True)
class Row:
    """One row of the order file.

    For a cancellation, ``quantity`` is the unfilled rest that the file expects, or None.
    """

    number: int
    action: Action
    order: str = ""
    side: Side = Side.BUY
    price: int = 0
    quantity: Decimal | None = None
    time_in_force: TimeInForce = TimeInForce.DAY


@dataclass(frozen=True, slots=True)
class OrderFile:
    rows: tuple[Row, ...]
    unused_columns: tuple[str, ...]


def _text(path: Path) -> str:
    with path.open("rb") as file:
        data = file.read(MAX_FILE_BYTES + 1)
    if len(data) > MAX_FILE_BYTES:
        raise InvalidInput(f"the file has more than {MAX_FILE_BYTES:,} bytes", where=str(path), code="too_large")
    return decode_text(data, str(path))


def read_orders(path: Path) -> OrderFile:
    """Read all rows. Without a column ``row`` they are numbered from 1."""
    text, wrong = _text(path), "this is not a row of trading orders"
    header = Table(text, str(path), _NEEDED, wrong=wrong).header()
    columns = (
        *_NEEDED,
        *(name for name in _OPTIONAL if normalise_column_name(name) in map(normalise_column_name, header)),
    )
    wholes = ("row",) if "row" in columns else ()
    table = Table(text, str(path), columns, ("price", "quantity"), wholes, wrong, allows_empty=True)
    reader = _Reader(table)
    rows = tuple(map(reader.row, table))
    if not rows:
        raise InvalidInput("the file has no rows", where=str(path), code="bad_table")
    return OrderFile(
        rows,
        tuple(
            name for name in header if name and normalise_column_name(name) not in map(normalise_column_name, columns)
        ),
    )


class _Reader:
    def __init__(self, table: Table) -> None:
        self._table = table
        self._entered: dict[str, Row] = {}
        self._number = -1 if "row" in table.columns else 0
        self._is_call = False

    def row(self, line: Line) -> Row:
        cells, given = line.cells, line.cells.get("row", str(self._number + 1))
        if not given.isdecimal() or int(given) <= self._number:
            raise self._fault(line, "row", "but the numbers must ascend")
        self._number = int(given)
        action = self._choice(line, "action", _ACTIONS)
        if action in ("call", "uncross"):
            if self._is_call == (action == "call"):
                raise self._fault(line, "action", f"but {'a' if self._is_call else 'no'} call auction is in progress")
            if filled := next((name for name in _NEEDED[1:] if cells[name]), ""):
                raise self._fault(line, filled, f"but it must be empty for {action}")
            self._is_call = action == "call"
            return Row(self._number, action)
        if not cells["order"] or not cells["order"].isprintable():
            raise self._fault(line, "order", "but it must name the order")
        return self._new(line) if action == "new" else self._cancel(line)

    def _new(self, line: Line) -> Row:
        cells = line.cells
        if earlier := self._entered.get(cells["order"]):
            raise self._fault(line, "order", f"which row {earlier.number} has entered already")
        side, quantity = self._choice(line, "side", _SIDES), self._quantity(line)
        in_force = (
            self._choice(line, "time_in_force", _TIMES_IN_FORCE) if cells.get("time_in_force") else TimeInForce.DAY
        )
        try:
            price = read_price(cells["price"]) if cells["price"] else 0
        except ValueError as error:
            raise self._fault(line, "price", f"but {error}") from None
        if not price and (cells["price"] or in_force not in (TimeInForce.IOC, TimeInForce.FOK)):
            raise self._fault(
                line, "price", "but a limit price must be above zero, and a market order (no price) must be ioc or fok"
            )
        row = self._entered[cells["order"]] = Row(self._number, "new", cells["order"], side, price, quantity, in_force)
        return row

    def _cancel(self, line: Line) -> Row:
        """Parse a cancellation. An order that no row has entered is left to the ledger, which refuses it by name."""
        entered = self._entered.get(line.cells["order"])
        if entered and line.cells["side"] and self._choice(line, "side", _SIDES) is not entered.side:
            raise self._fault(line, "side", f"but row {entered.number} has entered the order on the other side")
        rest = self._quantity(line) if line.cells["quantity"] else None
        return Row(self._number, "cancel", line.cells["order"], entered.side if entered else Side.BUY, 0, rest)

    def _quantity(self, line: Line) -> Decimal:
        if not _QUANTITY.fullmatch(line.cells["quantity"]):
            raise self._fault(
                line, "quantity", "but a quantity must have at most 11 digits and 8 decimals, and no sign"
            )
        return Decimal(line.cells["quantity"])

    def _choice[T](self, line: Line, column: str, choices: Mapping[str, T]) -> T:
        if (found := choices.get(line.cells[column].lower())) is None:
            raise self._fault(line, column, f"but must be one of {', '.join(choices)}")
        return found

    def _fault(self, line: Line, column: str, why: str) -> InvalidInput:
        cell = line.cells[column]
        error = self._table.line_error(line.number, f"column {column} is {repr(cell[:40]) if cell else 'empty'}, {why}")
        if column != "row":
            error.where += f" (row {self._number})"
        return error


def rows_named(text: str, rows: Sequence[Row]) -> list[int]:
    """Return the rows of a list such as ``139,200-210``, or those in the column ``after_row`` of a CSV file."""
    known, parts = {row.number for row in rows}, [_RANGE.fullmatch(part.strip()) for part in text.split(",")]
    if all(parts):
        ranges = [(int(part[1]), int(part[2] or part[1])) for part in parts if part]
    else:
        table = Table(_text(Path(text)), text, ("after_row",), wholes=("after_row",))
        ranges = [(int(line.cells["after_row"]),) * 2 for line in table]
    named: list[int] = []
    for first, last in ranges:
        if first > last or not {first, last} <= known:
            shown = first if first == last else f"{first}-{last}"
            raise InvalidInput(f"the file of orders has no row {shown}", where=text[:80], code="usage")
        named += [first] if first == last else sorted(each for each in known if first <= each <= last)
    return named
