"""Tells what a column holds from its values. The import's checks and the draft of a mapping both rely on it.

A header is only a claim: ``Valuta`` is the value date in German, and the currency in Swedish. So a column is refused if
its values are plainly of another kind than its meaning. A column that is left out still counts as evidence against a
mapping's default.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from enum import StrEnum
from functools import cached_property
from statistics import median_low
from typing import Final, NamedTuple

from p2pledger.primitives.names import is_valid_isin
from p2pledger.services.importing.cells import Cell, Spelling, is_date, is_empty, text_in, unwrapped
from p2pledger.services.importing.columns import COLUMNS
from p2pledger.services.importing.hints import DIRECTION, OTHER_CURRENCY, OTHER_SECURITY, SECURITY_CODE, SIDE, words_of
from p2pledger.services.importing.layout import Layout
from p2pledger.services.importing.mapping import IGNORE, Format
from p2pledger.services.importing.skips import SkipRules
from p2pledger.services.importing.vocabulary import (
    CURRENCY_CODES,
    CURRENCY_NAMES,
    DESCRIBES,
    HEADERS,
    TOTAL,
    WORDS,
    key_of,
)

_MIN_SHARE: Final = 0.8
"""The share of a column's filled cells that decides its kind. The others may be typing errors."""
_TIME: Final = re.compile(r"\d\d?:\d\d(:\d\d([.,]\d+)?)?( ?[AP]M)?( [A-Z]{2,4})?")
_NOT_AVAILABLE: Final = re.compile(r"n/?a|none|null", re.IGNORECASE)
_DIRECTIONS: Final = {
    **dict.fromkeys(("long", "l", "buy", "多", "多头", "買建"), "long"),
    **dict.fromkeys(("short", "s", "sell", "空", "空头", "売建"), "short"),
}


class Kind(StrEnum):
    """The kind of a column's values, in the words of a message."""

    NOTHING = "no values"
    CURRENCY = "currency codes"
    ISIN = "ISINs"
    SIDE = "words for buying and selling"
    TIME = "times of day"
    DATE = "dates"
    NUMBER = "numbers"
    TEXT = "texts"


def read_currency(text: str) -> str:
    """Return the currency code that a text is, without its register; "" if it is none."""
    code = text.partition("@")[0]
    code = CURRENCY_NAMES.get(code, code)
    return code if code in CURRENCY_CODES else ""


def read_isin(text: str) -> str:
    code = text.partition("@")[0]
    return code if is_valid_isin(code) else ""


def read_side(text: str) -> str:
    return WORDS["side"].get(key_of(text), "")


def _is_time(text: str) -> bool:
    return _TIME.fullmatch(text) is not None


_TESTS: Final[dict[Kind, Callable[[str], object]]] = {
    Kind.CURRENCY: read_currency,
    Kind.ISIN: read_isin,
    Kind.SIDE: read_side,
    Kind.TIME: _is_time,
    Kind.DATE: is_date,
}
_EXCLUDED: Final = {
    "date": (Kind.CURRENCY, Kind.ISIN, Kind.SIDE, Kind.TIME),
    "number": (Kind.CURRENCY, Kind.ISIN, Kind.SIDE, Kind.TIME),
    "reference": (Kind.CURRENCY,),
    "asset": (Kind.TIME,),
}
"""For each kind of import column, the kinds of values that it cannot have."""


def is_blank(text: str) -> bool:
    return is_empty(text) or _NOT_AVAILABLE.fullmatch(text) is not None


class Sample:
    """Some rows of a table, by column. Each property of a column is computed when it is first needed.

    ``short_rows`` have too few cells to count among the ``rows``, as a note has. ``lines`` are all that were given.
    """

    def __init__(self, rows: Sequence[Sequence[Cell]], format: Format) -> None:
        self.rows, self._format = rows, format
        self.short_rows: Sequence[Sequence[Cell]] = ()
        self.lines = rows
        self._kinds: dict[int, Kind] = {}
        self._numbers: dict[int, list[Decimal] | None] = {}

    @classmethod
    def of_body(cls, rows: Iterable[Sequence[Cell]], layout: Layout, format: Format) -> Sample:
        """Return a sample without totals, notes, repeated headers and the rows that the mapping skips."""
        body, short_rows = list[Sequence[Cell]](), list[Sequence[Cell]]()
        min_filled, rules = 2 if len(layout.names) < 5 else 3, SkipRules(layout, format)
        for row in (lines := list(rows)):
            texts = [text for cell in row if (text := text_in(cell))]
            if len(texts) > 1 and not TOTAL.fullmatch(texts[0].rstrip(":：")):
                if not (_repeats_header(row, layout) or rules.match(row)):
                    (body if len(texts) >= min_filled else short_rows).append(row)
        half_width = median_low(map(len, body)) / 2 if body else 0  # A narrower row belongs to a summary.
        sample = cls([row for row in body if len(row) > half_width], format)
        sample.short_rows = [*short_rows, *(row for row in body if len(row) <= half_width)]
        sample.lines = lines
        return sample

    def select(self, are_kept: Iterable[object]) -> Sample:
        return Sample([row for row, is_kept in zip(self.rows, are_kept, strict=True) if is_kept], self._format)

    def cells(self, at: int) -> list[Cell]:
        return [row[at] if at < len(row) else "" for row in self.rows]

    def texts(self, at: int) -> list[str]:
        return [unwrapped(text_in(cell)) for cell in self.cells(at)]

    def values(self, at: int) -> set[str]:
        """Return a column's distinct texts, without blanks and zeros."""
        return {text for text in set(self.texts(at)) if not is_blank(text)}

    def is_empty(self, at: int) -> bool:
        """Return whether a mapping may call a column ``empty``."""
        return all(map(is_empty, self.cells(at)))

    def has_kind(self, at: int, kind: Kind) -> bool:
        """Return whether most of a column's values are currency codes, ISINs, sides, times or dates."""
        counts = Counter(text for text in self.texts(at) if not is_blank(text))
        allowed_misses = counts.total() * (1 - _MIN_SHARE)
        for text, count in counts.items():
            if not _TESTS[kind](text) and (allowed_misses := allowed_misses - count) < 0:
                return False
        return bool(counts)

    def kind(self, at: int) -> Kind:
        if at not in self._kinds:
            found = next((kind for kind in _TESTS if self.has_kind(at, kind)), None)
            self._kinds[at] = found or (
                Kind.NOTHING if not self.values(at) else Kind.TEXT if self.numbers(at) is None else Kind.NUMBER
            )
        return self._kinds[at]

    @property
    def decimal_mark(self) -> str:
        """The decimal separator that the mapping states or most numbers prove; "" if none does."""
        return self._observed.mark

    @property
    def is_mark_tied(self) -> bool:
        return self._observed.is_mark_tied

    @cached_property
    def _observed(self) -> Spelling:
        spelling = Spelling(self._format, has_dotted_days=True)
        texts = (cell for row in self.rows for cell in row if isinstance(cell, str) and not is_date(cell))
        for cell in dict.fromkeys(texts):  # The first separator wins a tie, so the order must be the file's.
            spelling.observe_number(cell)
        spelling.decide()
        return spelling

    @cached_property
    def spelling(self) -> Spelling:
        spelling = Spelling(replace(self._format, decimal=self.decimal_mark or "."), has_dotted_days=True)
        spelling.decide()
        return spelling

    def numbers(self, at: int | None) -> list[Decimal] | None:
        """Return a column's numbers, with 0 for a blank cell. None if it has any other text."""
        if at is None or not self.rows:
            return None
        if at not in self._numbers:
            try:
                self._numbers[at] = [
                    Decimal(0 if isinstance(cell, str) and is_blank(cell) else self.spelling.number(cell)[0] or 0)
                    for cell in self.cells(at)
                ]
            except ValueError:
                self._numbers[at] = None
        return self._numbers[at]


def _repeats_header(row: Sequence[Cell], layout: Layout) -> bool:
    """Return whether a row has most of the header's names, as the header of a further section does."""
    same = sum(bool(name) and cell == name for cell, name in zip(row, layout.names, strict=False))
    return 2 * same > sum(map(bool, layout.names))


def find_contradictions(layout: Layout, table: str, sample: Sample) -> dict[int, Kind]:
    """Return the columns whose values cannot have their meaning, each with the kind that they have instead."""
    found = {}
    for at, heading in enumerate(layout.headings):
        if column := COLUMNS[table].get(heading.meaning):
            for kind in _EXCLUDED.get(column.kind, ()):
                if sample.has_kind(at, kind):
                    found[at] = kind
    return found


class Witness(NamedTuple):
    """A column that is left out, but seems to state the column ``name``, which a setting gives instead.

    ``default`` is that setting's value. It is "" for a trade's side or a position's direction, which follow from the
    sign of the column ``quantity_at``.
    """

    at: int
    name: str
    default: str
    read: Callable[[str], str]
    quantity_at: int = 0

    def object_to(self, row: Sequence[Cell]) -> str:
        """Return the cause for which a row contradicts the setting, or ""."""
        if not (stated := self.read(_text_at(row, self.at))):
            return ""
        is_negative = re.search("[-(\u2212]", _text_at(row, self.quantity_at).partition("E")[0])
        if self.name == "direction":
            cause = "the position is short, but its quantity is not negative. Give it a sign, or skip it in a mapping"
            return cause if stated == "short" and not is_negative else ""
        if self.default:
            assumed, source = self.default, f"the default {self.name} is"
        else:
            assumed, source = "sell" if is_negative else "buy", "the quantity's sign means"
        if stated == assumed:
            return ""
        how = ", or as price_currency if only the price is in it" * (self.name == "currency")
        return f"it says {stated}, but {source} {assumed}. Name the column as {self.name} in a mapping{how}"


def find_witnesses(layout: Layout, format: Format, sample: Sample) -> Iterator[Witness]:
    """Yield the left-out columns with which each row's settings must agree. A header may say that it means another."""
    left_out = [at for at, each in enumerate(layout.headings) if each.meaning in (DESCRIBES, IGNORE)]
    if layout.table == "holdings" and "quantity" in layout.places:
        for at in left_out:
            if DIRECTION.search(words_of(layout.names[at])) and _may_have_directions(sample.values(at)):
                yield Witness(at, "direction", "", _read_direction, layout.places["quantity"])
    for name, kind, read, unrelated in (
        ("currency", Kind.CURRENCY, read_currency, (OTHER_CURRENCY, SECURITY_CODE)),
        ("instrument", Kind.ISIN, read_isin, (OTHER_SECURITY,)),
        ("side", Kind.SIDE, read_side, (SECURITY_CODE,)),
    ):
        is_used = layout.table == "trades" or (layout.table, name) == ("holdings", "instrument")
        if not is_used or name in layout.places:
            continue
        default = read(format.defaults.get(name, ""))
        if name == "currency" and default and find_shown_currencies(layout, sample)[:1] == (default,):
            continue  # The amounts confirm the default, so the column's currency is another one.
        is_signed = name == "side" and format.signed and "seller" not in layout.places and "quantity" in layout.places
        for at in left_out if default or is_signed else ():
            words = words_of(layout.names[at])
            if any(pattern.search(words) for pattern in unrelated):
                continue
            is_side_header = SIDE.search(words) or HEADERS["trades"].get(key_of(words), ("",))[0] == "side"
            read_cell = _read_spelt_side if name == "side" and not is_side_header else read
            if sample.has_kind(at, kind) or not sample.values(at):
                yield Witness(at, name, default, read_cell, layout.places.get("quantity", 0))


def find_shown_currencies(layout: Layout, sample: Sample, name: str = "amount") -> tuple[str, ...]:
    """Return the currencies of the unit that a column's header or all its cells show, as in ``Unit``."""
    if (at := layout.places.get(name)) is None:
        return ()
    if currencies := layout.headings[at].unit.currencies:
        return currencies
    if sample.numbers(at) is None:
        return ()
    cells = (cell for cell in sample.cells(at) if not is_blank(text_in(cell)))
    shown = {sample.spelling.number(cell)[1].currencies for cell in cells}
    return shown.pop() if len(shown) == 1 else ()


def _read_direction(text: str) -> str:
    return _DIRECTIONS.get(read_side(text) or key_of(text), "")


def _may_have_directions(values: set[str]) -> bool:
    """Return whether a column may say long or short. A single letter among other texts may be a name."""
    return any(len(text) > 1 and _read_direction(text) for text in values) or all(map(_read_direction, values))


def _read_spelt_side(text: str) -> str:
    """Read a side under another header, where a single letter may be a rating or somebody's initial."""
    return "" if len(text) == 1 and text.isascii() else read_side(text)


def _text_at(row: Sequence[Cell], at: int) -> str:
    return unwrapped(text_in(row[at])) if at < len(row) else ""
