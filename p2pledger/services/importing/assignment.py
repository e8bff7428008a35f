"""The meanings that a draft has given to the columns of a table so far, and the queries on them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from decimal import Decimal

from p2pledger.primitives.decimals import EXACT
from p2pledger.services.importing import hints
from p2pledger.services.importing.layout import Layout
from p2pledger.services.importing.mapping import UNDECIDED, Format
from p2pledger.services.importing.products import Products
from p2pledger.services.importing.profiles import Kind, Sample
from p2pledger.services.importing.vocabulary import (
    CHARGE,
    CURRENCY_CODES,
    DESCRIBES,
    WORDS,
    key_of,
)


def is_whole(number: Decimal) -> bool:
    return number == EXACT.to_integral_value(number)


class Assignment:
    """A table's columns, read as those of ``table``. ``proposed`` has the meanings that differ from the layout's.

    ``released`` are the columns that cannot have the meaning of their header. ``reasons`` explains proposals.
    ``found_charges`` are the columns that explain the amounts, whatever their headers.
    """

    def __init__(self, names: Sequence[str], sample: Sample, format: Format, table: str) -> None:
        self.sample, self.table = sample, table
        self.words = [hints.words_of(name) for name in names]
        self.layout = Layout(names, replace(format, table=table), table=table)
        self.meanings = [each.meaning for each in self.layout.headings]
        self.proposed: dict[int, str] = {}
        self.released: set[int] = set()
        self.reasons: dict[int, str] = {}
        self.found_charges: tuple[int, ...] = ()

    def having(self, *meanings: str) -> list[int]:
        return [at for at, meaning in enumerate(self.meanings) if meaning in meanings]

    def free(self, *kinds: Kind) -> list[int]:
        """Return the columns of these kinds that have no meaning yet."""
        unused = (at for at in self.having(UNDECIDED, DESCRIBES) if not self.layout.headings[at].is_mapped)
        return [at for at in unused if self.sample.kind(at) in kinds]

    def hinted(self, pattern: re.Pattern[str], columns: Iterable[int]) -> list[int]:
        return [at for at in columns if pattern.search(self.words[at])]

    def is_number(self, at: int) -> bool:
        return self.sample.kind(at) is Kind.NUMBER

    def has_fractions(self, at: int) -> bool:
        """Return whether a column has numbers with decimals, which identify nothing."""
        return not all(map(is_whole, self.sample.numbers(at) or ()))

    def has_words(self, at: int, name: str) -> bool:
        return any(key_of(text) in WORDS[name] for text in self.sample.values(at))

    def single(self, columns: Sequence[int], sample: Sample | None = None) -> int | None:
        """Return the first of several columns that have the same values; None if they differ."""
        sample = sample or self.sample
        values = [sample.numbers(at) or sample.texts(at) for at in columns]
        return columns[0] if values and all(each == values[0] for each in values) else None

    def names_currency(self, number: int, column: int | None = None) -> bool:
        """Return whether a header has a currency code, or another column's name, as ``Price in Account Currency``."""
        if column is not None and " " in self.words[column] and self.words[column] in self.words[number]:
            return True
        return not CURRENCY_CODES.isdisjoint(self.layout.names[number].replace("(", " ").replace(")", " ").split())

    def rates(self) -> list[int]:
        return self.having("exchange_rate") or self.hinted(hints.RATE, self.free(Kind.NUMBER))

    def charges(self) -> list[int]:
        """Return the columns that may be charges or interest."""
        hinted = self.hinted(hints.CHARGE, self.free(Kind.NUMBER))
        return [*self.having(CHARGE, "accrued_interest"), *hinted, *self.found_charges]

    def products(self) -> Products:
        return Products(self.sample, self.charges(), self.rates())

    def may_be_payment(self, at: int) -> bool:
        others = hints.RESULT, hints.CHARGE, hints.RATE, hints.QUANTITY
        return at not in self.found_charges and not any(each.search(self.words[at]) for each in others)

    def find_payments(self) -> list[int]:
        return [at for at in self.hinted(hints.AMOUNT, self.free(Kind.NUMBER)) if self.may_be_payment(at)]

    def release(self, columns: Iterable[int]) -> None:
        for at in list(columns):
            if not self.layout.headings[at].is_mapped:
                self.meanings[at] = UNDECIDED
                self.released.add(at)

    def assign(self, meaning: str, at: int | None) -> None:
        """Give a meaning to one column, and take it from the others. The mapping's own choice stands."""
        rivals = [each for each in self.having(meaning) if each != at]
        if at is None or any(self.layout.headings[each].is_mapped for each in rivals):
            return
        self.release(rivals)
        if self.meanings[at] != meaning:
            self.meanings[at] = self.proposed[at] = meaning
            self.released.discard(at)
