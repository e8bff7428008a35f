"""Tests whether three columns are a quantity, a price and their product. This evidence needs no header's language.

A product cannot tell its two factors apart, so one of them still needs a header.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from decimal import Decimal
from itertools import islice
from typing import Final, NamedTuple

from p2pledger.primitives.decimals import QUOTIENT, exactly
from p2pledger.services.importing.profiles import Sample

_MIN_FITTING_SHARE: Final = 0.8
_SLACK: Final = Decimal("0.05")
"""The share by which an amount may differ from quantity times price, beyond the row's charges."""
_HALF: Final = Decimal("0.5")
"""The share of an amount that charges may explain. Any small number would otherwise fit."""
_ROUNDING_SHARE: Final = Decimal("0.0005")
"""The share of an amount that a rounded price may explain."""
_HUNDREDTH: Final = Decimal("0.01")
"""The factor of a price in percent or in pence."""
_EXACT_ROWS: Final = 50
"""The rows that ``is_exact`` reads. It is tried on many combinations of columns."""


class _Row(NamedTuple):
    """A priced row's amount, its distance from the nearest product, and its charges."""

    paid: Decimal
    distance: Decimal
    charges: Decimal


class Products:
    """``charges`` are the columns that may be charges or interest, and ``rates`` those of exchange rates."""

    @exactly
    def __init__(self, sample: Sample, charges: Sequence[int], rates: Sequence[int]) -> None:
        self._sample = sample
        self._rates = [*filter(None, map(sample.numbers, rates))]
        numbers = [[Decimal(0)] * len(sample.rows), *filter(None, map(sample.numbers, charges))]
        self.charges = [sum(map(abs, row), Decimal(0)) for row in zip(*numbers, strict=True)]
        """The sum of each row's charges."""

    @exactly
    def fits(self, quantity: int, price: int, amount: int) -> bool:
        """Return whether most amounts are near the product. A price may be stale, and a fee may not be shown."""
        rows = self._compare(quantity, price, amount)
        return _are_most([x.paid > 0 and x.distance <= x.paid * _SLACK + min(x.charges, x.paid * _HALF) for x in rows])

    @exactly
    def is_exact(self, quantity: int, price: int, amount: int) -> bool:
        """Return whether most amounts are the product with its charges. A price that includes them is not exact."""
        rows = islice(self._compare(quantity, price, amount), _EXACT_ROWS)
        return _are_most([x.paid > 0 and abs(x.distance - x.charges) <= _rounding(x.paid) for x in rows])

    @exactly
    def includes_charges(self, quantity: int, price: int, amount: int) -> bool:
        """Return whether the charges explain an amount better than their absence. A total may count them twice."""
        rows = list(self._compare(quantity, price, amount))
        as_gross = sum(row.distance for row in rows)
        as_net = min(sum(abs(row.distance * times - row.charges) for row in rows) for times in (1, 2))
        return 2 * as_net < as_gross

    @exactly
    def is_unconverted(self, quantity: int | None, price: int | None, amount: int | None) -> bool:
        """Return whether each amount is the product, with or without its charges, at no rate."""
        counts, prices, amounts = map(self._sample.numbers, (quantity, price, amount))
        if not (counts and prices and amounts):
            return False
        for count, each, paid, charges in zip(counts, prices, amounts, self.charges, strict=True):
            distance = abs(abs(paid) - abs(count * each))
            if min(distance, abs(distance - charges)) > _rounding(paid):
                return False
        return any(amounts)

    def is_converted(self, quantity: int, price: int, amount: int) -> bool:
        """Return whether the amounts fit only at the table's exchange rates."""
        has_rates = any(each not in (0, 1) for rates in self._rates for each in rates)
        return has_rates and self.fits(quantity, price, amount) and not self.is_unconverted(quantity, price, amount)

    def _compare(self, quantity: int, price: int, amount: int) -> Iterator[_Row]:
        counts, prices, amounts = map(self._sample.numbers, (quantity, price, amount))
        if not (counts and prices and amounts):
            return
        for row, charges in enumerate(self.charges):
            if gross := abs(counts[row] * prices[row]):
                stated = [each[row] for each in self._rates if each[row]]
                factors = [Decimal(1), *stated, *(QUOTIENT.divide(1, rate) for rate in stated)]
                products = [gross * factor * scale for factor in factors for scale in (1, _HUNDREDTH)]
                paid = abs(amounts[row])
                yield _Row(paid, min(abs(paid - product) for product in products), charges)


def _rounding(amount: Decimal) -> Decimal:
    return _HUNDREDTH + abs(amount) * _ROUNDING_SHARE


def _are_most(rows: Sequence[bool]) -> bool:
    return bool(rows) and sum(rows) >= _MIN_FITTING_SHARE * len(rows)
