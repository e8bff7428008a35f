"""Recognises a table by its header: each column's position and unit, and the missing or doubtful columns."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from difflib import get_close_matches
from functools import lru_cache
from typing import Final, NamedTuple

from p2pledger.primitives.text.typed_text import normalise_characters
from p2pledger.services.importing.cells import Cell, text_in, unwrapped
from p2pledger.services.importing.columns import COLUMNS, TABLES
from p2pledger.services.importing.mapping import IGNORE, UNDECIDED, Format
from p2pledger.services.importing.vocabulary import (
    CHARGE,
    DESCRIBES,
    HEADERS,
    LOTS,
    NO_UNIT,
    UTC_OFFSETS,
    Unit,
    key_of,
    unit_of,
)

_SUFFIXED: Final = (
    re.compile(r"(.+?) ?[(\[](.+)[)\]]", re.DOTALL),
    re.compile(r"(.+?) (in .+)", re.DOTALL),
    re.compile(r"(.+?)[\n/](.+)", re.DOTALL),
    re.compile(r"(.+?)[ _]?([%€£$¥]|'000s?)"),
    re.compile(r"(.+)[ _](.+)", re.DOTALL),
    re.compile(r"([^ -~]+) ?([ -~]+)"),
)
"""Patterns that split a header into a name and a suffix, as in ``Amount (EUR)``.

The suffix is a unit, a note on the column's dates, or the same name in another language.
"""
_MAX_SPLIT_LENGTH: Final = 100
_ORDERS: Final = (("dmy", "(dd|tt)m+[yj]+"), ("mdy", "m+dd[yj]+"), ("ymd", "[yj]+mm(dd|tt)"))


class Heading(NamedTuple):
    """The interpretation of one header cell.

    ``meaning`` is the import column that it names, or a marker such as ``describes``. ``note`` is the date order or
    time zone that it states.
    """

    meaning: str
    is_first_choice: bool = True
    unit: Unit = NO_UNIT
    note: str = ""
    states_unit: bool = False


class Layout:
    """A row read as the header of the import table that it fits best.

    ``table`` is "" unless the row names at least two of that table's columns.
    """

    def __init__(self, row: Sequence[Cell], format: Format) -> None:
        self._format = format
        self.names = [unwrapped(text_in(cell)) for cell in row]
        ignored = {key_of(name) for name in format.ignore}
        mapped = {key_of(header): meaning for header, meaning in format.columns.items() if meaning != UNDECIDED}
        mapped |= dict.fromkeys(ignored, IGNORE)
        readings = {table: [self._heading(table, name, mapped) for name in self.names] for table in TABLES}

        def fit(table: str) -> tuple[bool, int, int]:
            found = _columns(table, readings[table])
            return len(found) > 1, len(found) - len(self._missing(table, readings[table])), -len(TABLES[table])

        table = max(TABLES, key=fit)
        self.headings = _without_second_choices(readings[table])
        is_net = any(each.meaning == "amount" and each.is_first_choice for each in self.headings)
        if is_net:  # It is paid, in whichever currency the price was agreed.
            self.headings = [Heading(DESCRIBES) if each.meaning == "price_currency" else each for each in self.headings]
        self.places = _columns(table, self.headings)
        """The position of each column in a row."""
        self.table = table if len(self.places) > 1 else ""
        self.missing = self._missing(table, self.headings)
        self.charges = [at for at, each in enumerate(self.headings) if each.meaning == CHARGE and not is_net]
        """The positions of the columns of fees and interest. It is empty if the amount is net, and so includes them."""

    def meanings(self) -> dict[str, str]:
        """Return the meaning of each header, as a report shows it."""
        shown = {name: each.meaning for name, each in zip(self.names, self.headings, strict=True) if name}
        charged = {self.names[at] for at in self.charges}
        return {name: DESCRIBES if each == CHARGE and name not in charged else each for name, each in shown.items()}

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield a column and a cause for each header that is unknown, repeated or missing."""
        for at, (name, heading) in enumerate(zip(self.names, self.headings, strict=True)):
            if name and heading.meaning == UNDECIDED:
                known = _misspelt(name[:60], COLUMNS[self.table])
                how = "leave it out with --ignore, or name it in a mapping"
                yield name[:60], f"{self.table} have no such column; {how}. {known}"
            elif (first := self.places.get(heading.meaning, at)) != at:
                cause = f"{self.names[first][:60]} gives the {heading.meaning} too. Leave one out with --ignore"
                yield name[:60], "the column appears twice" if key_of(self.names[first]) == key_of(name) else cause
            elif heading.meaning == "quantity" and LOTS.search(name) and "quantity" not in self._format.scale:
                yield name[:60], "the quantity is in lots. Give the lot size in a mapping, under [scale]"
        hints = {
            "party": ", or --party NAME, to know who buys from or sells to the counterparty",
            "amount": ", or price_per in a mapping" * ("price" in self.places),
        }
        for name in self.missing:
            yield name, f"{self.table} need this column{hints.get(name, '') * (self.table == 'trades')}"

    def _heading(self, table: str, name: str, mapped: Mapping[str, str]) -> Heading:
        meaning = mapped.get(key_of(name)) if name else IGNORE
        if meaning == IGNORE:
            return Heading(IGNORE)
        if meaning is not None and meaning in COLUMNS[table]:
            found = (_with_suffix(table, Heading(meaning), suffix) for _, suffix in _splits(name))
            return next(filter(None, found), Heading(meaning))
        return _known_heading(table, name)

    def _missing(self, table: str, headings: Sequence[Heading]) -> list[str]:
        format, there = self._format, {*_columns(table, headings), *self._format.defaults}
        needed = [each.name for each in TABLES[table] if each.is_required]
        if table == "trades":
            if "counterparty" in there and there.isdisjoint(("seller", "buyer")):
                needed = [each for each in needed if each not in ("seller", "buyer")]
                needed += ["party"] if format.signed else ["party", "side"]
            if format.price_per and "price" in there:
                there.add("amount")
            if any(each.meaning == "amount" and any(each.unit.currencies[:1]) for each in headings):
                there.add("currency")
        return [name for name in needed if name not in there]


def _misspelt(header: str, columns: Collection[str]) -> str:
    """Suggest a column only for a typing error. A looser match would mislead: ``Dealer`` is not ``seller``."""
    near = get_close_matches(header.casefold(), columns, n=1, cutoff=0.8)
    return f"Did you mean {near[0]}?" if near else f"Known: {', '.join(columns)}"


def _columns(table: str, headings: Sequence[Heading]) -> dict[str, int]:
    places: dict[str, int] = {}
    for at, heading in enumerate(headings):
        if heading.meaning in COLUMNS[table]:
            places.setdefault(heading.meaning, at)
    return places


def _without_second_choices(headings: Sequence[Heading]) -> list[Heading]:
    chosen = {each.meaning for each in headings if each.is_first_choice}
    return [Heading(DESCRIBES) if each.meaning in chosen and not each.is_first_choice else each for each in headings]


@lru_cache(maxsize=4_096)
def _known_heading(table: str, name: str) -> Heading:
    """Look up a header. Suffixes are tried first, since ``Amount (€)`` and ``Amount`` have the same key."""
    known, splits = HEADERS[table], list(_splits(name))
    whole = known.get(key_of(name))
    if whole and not any(key_of(stem) == key_of(name) for stem, _ in splits):
        return Heading(*whole)
    for stem, suffix in splits:
        if key_of(stem) in known and (heading := _with_suffix(table, Heading(*known[key_of(stem)]), suffix)):
            return heading
    return Heading(*whole) if whole and "%" not in name else Heading(UNDECIDED)


def _splits(name: str) -> Iterator[tuple[str, str]]:
    for pattern in _SUFFIXED if len(name) <= _MAX_SPLIT_LENGTH else ():
        if found := pattern.fullmatch(normalise_characters(name)):
            yield found[1], found[2].strip()


def _with_suffix(table: str, heading: Heading, suffix: str) -> Heading | None:
    """Apply a header's suffix to its meaning. Return None if the suffix may change it in an unknown way."""
    meaning, column = heading.meaning, COLUMNS[table].get(heading.meaning)
    if (other := HEADERS[table].get(key_of(suffix))) and other[0] == meaning:
        return Heading(meaning, heading.is_first_choice or other[1])
    if column is not None and column.kind == "date":
        order = next((order for order, pattern in _ORDERS if re.fullmatch(pattern, key_of(suffix))), "")
        return heading._replace(note=order or suffix) if order or suffix in UTC_OFFSETS else None
    if meaning in ("price", CHARGE, DESCRIBES) and suffix in ("%", "in %"):
        return heading
    if (column is None or column.kind == "number") and (unit := unit_of(suffix)) is not None:
        return heading._replace(unit=unit, states_unit=True)
    return None
