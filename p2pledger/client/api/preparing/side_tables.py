"""Builds a firm's sides from a table, for ``Ledger.enter_sides``.

A row means the same as an ``instruct`` with the same values, and its cells go through the same parser. But each
distinct text of a column is parsed once, and each name, market and key is read once for the whole table.
A bare number never means smallest units or days since 1970 here, as it can in ``instruct``.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import date
from functools import cache, partial
from typing import Any, Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.own_sides import SideDefaults
from p2pledger.client.api.preparing.places import require_one_place
from p2pledger.client.api.preparing.prefixes import is_prefix
from p2pledger.client.api.preparing.references import names_with_accounts
from p2pledger.client.api.preparing.resolver import Resolver
from p2pledger.client.api.preparing.tables import Cell, read_cells
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.calendars import CashTolerance
from p2pledger.primitives.market.instructions import Instruct, Leg, normalise_reference
from p2pledger.primitives.market.sides import build_side
from p2pledger.primitives.notation.descriptions import suggest_closest
from p2pledger.primitives.notation.parser import single_value_parser
from p2pledger.primitives.notation.values import Names

_OF_LEG: Final = {
    "seller": "giver",
    "buyer": "taker",
    "security": "asset",
    "quantity": "amount",
    "amount": "amount",
    "money": "asset",
}
"""The field of ``Leg`` that each of these columns is parsed as. The other columns are fields of ``Instruct``."""
_REQUIRED: Final = (
    "by",
    "own_reference",
    "seller",
    "buyer",
    "security",
    "quantity",
    "amount",
    "trade_day",
    "settle_day",
)
_IF_EMPTY: Final[Mapping[str, object]] = {
    "money": b"",
    "counterparty": b"",
    "reference": "",
    "calendar": None,
    "tolerance": None,
    "venue": b"",
    "otc": False,
}
_COLUMNS: Final = (*_REQUIRED, *_IF_EMPTY)
_ACCOUNTS: Final = ("by", "seller", "buyer", "counterparty", "venue")
_ASSET_OF: Final = {"quantity": "security", "amount": "money", "tolerance": "money"}
_DATES: Final = ("trade_day", "settle_day")
_ZERO: Final = re.compile(r"0+(\.0+)?")
_ROWS_AT_ONCE: Final = 1_024
"""The most rows that are parsed without yielding to the event loop."""


class SideTable:
    """Raises InvalidInput, naming the row, for anything that cannot become a signed side."""

    def __init__(self, columns: Mapping[str, list[Any]], client: Client, resolver: Resolver) -> None:
        self._client, self._resolver = client, resolver
        self.count = max(map(len, columns.values()), default=0)
        for name in columns:
            if name not in _COLUMNS:
                hint = suggest_closest(str(name), _COLUMNS) or f"The columns are {', '.join(_COLUMNS)}"
                raise InvalidInput(f"there is no column {name!r}", hint=hint, code="unknown_field")
        self._cells = {name: read_cells(name, values) for name, values in columns.items()}
        for name in _REQUIRED if self.count else ():
            if name not in columns or "" in self._cells[name]:
                where = f"row {self._cells[name].index('') + 1}" if name in columns else ""
                hint = "Write 0 for a delivery free of payment" if name == "amount" else ""
                raise InvalidInput(f"field {name} is missing", where=where, hint=hint, code="missing_field")
        self._texts = {x for name in _ACCOUNTS for x in set(self._cells.get(name, ())) if x and type(x) is str}
        self._values: dict[str, list[Any]] = {}
        self._markets: dict[tuple[bytes, bytes, str | None], tuple[str, bytes, list[CashTolerance]]] = {}
        """The calendar, the money and the tolerances, by a row's security, paid money and stated calendar."""
        self._keys: dict[bytes, list[Keypair]] = {}

    async def prepare(self) -> None:
        """Parse and check every row, and read all that ``build`` needs. It only reads, and may be repeated."""
        if self.count:
            await self._resolver.run(self._prepare, self._texts, to_sign=True)

    def build(self, rows: range) -> list[TransactionIntent]:
        """Return a transaction for each of some rows. This cannot fail, so it runs while earlier rows travel."""
        return [
            TransactionIntent((side,), side.by, self._keys[side.by], item=at)
            for at, side in zip(rows, self._build_sides(rows), strict=True)
        ]

    async def _prepare(self, names: Names) -> None:
        names = await names_with_accounts(self._client, names, [x for x in self._texts if is_prefix(x.strip())])
        names = replace(names, whole_units=True)
        parsers = {name: _column_parser(name, names) for name in self._cells}
        values: dict[str, list[Any]] = {name: [] for name in _COLUMNS}
        self._values = values
        for start in range(0, self.count, _ROWS_AT_ONCE):
            for name, parsed in self._parse(parsers, range(start, min(start + _ROWS_AT_ONCE, self.count))).items():
                values[name] += parsed
            await trio.lowlevel.checkpoint()
        self._require_counterparties()
        await self._read_markets()
        self._require_distinct_references()
        await self._require_places()
        self._keys = await self._find_keys(values["by"], names)

    def _parse(self, parsers: Mapping[str, Callable[[Cell, bytes], Any]], rows: range) -> dict[str, list[Any]]:
        """Return the values of some rows, by column. Amounts come last, since they need their assets."""
        values: dict[str, list[Any]] = {name: [empty] * len(rows) for name, empty in _IF_EMPTY.items()}
        for name in sorted(self._cells, key=_ASSET_OF.__contains__):
            assets = values[_ASSET_OF[name]] if name in _ASSET_OF else [b""] * len(rows)
            parsed: list[Any] = []
            try:
                parsed.extend(map(parsers[name], self._cells[name][rows.start : rows.stop], assets, strict=False))
            except InvalidInput as error:
                error.where = f"row {rows[len(parsed)] + 1}, {name}"
                raise
            values[name] = parsed
        return values

    def _rows(self, *columns: str) -> Iterator[tuple[Any, ...]]:
        return zip(*(self._values[name] for name in columns), strict=True)

    def _require_counterparties(self) -> None:
        for at, (counterparty, by, seller, buyer) in enumerate(self._rows("counterparty", "by", "seller", "buyer")):
            if not (counterparty or by in (seller, buyer)):
                where, why = f"row {at + 1}", "by is neither the seller nor the buyer"
                hint = "For a customer's trade, give its sub-account as by too, or name the counterparty"
                raise InvalidInput(
                    "field counterparty is missing", where=where, why=why, hint=hint, code="missing_field"
                )

    def _require_distinct_references(self) -> None:
        """The ledger would refuse the second row as a repeat, which a caller takes for "it has entered"."""
        first_rows: dict[tuple[bytes, str], int] = {}
        for at, (by, reference) in enumerate(self._rows("by", "own_reference")):
            if (first := first_rows.setdefault((by, normalise_reference(reference)), at)) != at:
                what, hint = f"row {first + 1} has the same own reference", "Give each booking its own"
                why = "letter case and a number's leading zeros do not count"
                raise InvalidInput(what, where=f"row {at + 1}", why=why, hint=hint, code="usage")

    async def _require_places(self) -> None:
        """Check the first row that states a place of trade, and the first that states two."""
        counts = [bool(venue) + otc for venue, otc in self._rows("venue", "otc")]
        for at in sorted(counts.index(count) for count in (1, 2) if count in counts):
            try:
                require_one_place(next(self._build_sides(range(at, at + 1))))
            except InvalidInput as error:
                error.where = f"row {at + 1}"
                raise

    async def _read_markets(self) -> None:
        defaults, rows = SideDefaults(), self._rows("security", "amount", "money", "calendar")
        for key in dict.fromkeys((security, money if amount else b"", name) for security, amount, money, name in rows):
            security, money, stated = key
            calendar, cash = await defaults.read_market(self._client, filter(None, (security, money)), stated)
            self._markets[key] = calendar, cash, await defaults.read_tolerances(self._client, calendar)

    def _build_sides(self, rows: range) -> Iterator[Instruct]:
        for row in zip(*(self._values[name][rows.start : rows.stop] for name in _COLUMNS), strict=True):
            by, own_reference, seller, buyer, security, quantity, amount, trade_day, settle_day = row[:9]
            money, counterparty, reference, calendar, tolerance, venue, otc = row[9:]
            legs = [Leg(seller, buyer, security, quantity)]
            if amount:
                legs.append(Leg(buyer, seller, money, amount))
            calendar, cash, tolerances = self._markets[security, money if amount else b"", calendar]
            yield build_side(
                by,
                counterparty or (buyer if by == seller else seller),
                legs,
                own_reference=own_reference,
                common_reference=reference,
                trade_day=trade_day,
                settle_day=settle_day,
                calendar=calendar,
                money=cash,
                market_tolerances=tolerances,
                tolerance=tolerance,
                venue=venue,
                otc=otc,
            )

    async def _find_keys(self, senders: list[bytes], names: Names) -> dict[bytes, list[Keypair]]:
        keys = await self._resolver.find_keys(accounts := dict.fromkeys(senders))
        for account in accounts:
            try:
                keys[account] = await self._resolver.keys([account], names, keys)
            except InvalidInput as error:
                error.where = f"row {senders.index(account) + 1}, by"
                raise
        return keys


def _column_parser(name: str, names: Names) -> Callable[[Cell, bytes], Any]:
    """Return a function that parses a cell of a column. Its second argument is the asset of an amount."""
    form = Leg.form if name in _OF_LEG else Instruct.form
    field = next(each for each in form if each.name == _OF_LEG.get(name, name))
    parse = partial(_parse_cell, name, single_value_parser(field, names))
    return parse if name in ("own_reference", "reference") else cache(parse)


def _parse_cell(name: str, parse: Callable[[Cell, bytes], Any], cell: Cell, asset: bytes) -> Any:
    if cell == "":
        return _IF_EMPTY[name]
    if name in _ASSET_OF and not asset:
        if isinstance(cell, str) and _ZERO.fullmatch(cell):
            return 0
        raise InvalidInput("field money is missing", code="missing_field")
    if name in _DATES and isinstance(cell, str) and cell.strip().isnumeric():
        cell = _parse_compact_date(cell.strip()).isoformat()
    return parse(cell, asset)


def _parse_compact_date(number: str) -> date:
    """Parse a date such as 20270106, and refuse any other number."""
    if len(number) == len("YYYYMMDD"):
        with suppress(ValueError):
            return date.fromisoformat(number)
    why = "spreadsheets and programs count days from different dates"
    raise InvalidInput(f"{number[:40]} is not a date", why=why, hint="Write it as 2027-01-06", code="bad_field")
