"""Tests whether three columns are a quantity, a price and their product. This evidence needs no header's language.

The ratio of an amount to the product shows the notation:

========================  ==========================================================
ratio                     meaning
========================  ==========================================================
1                         a price per unit
1/100                     a price in percent, or in pence
100                       an option's price per share, beside a number of contracts
a column, or its inverse  that column's exchange rate
one for each currency     an exchange rate that the table does not state
========================  ==========================================================

The remaining difference must be the row's charges. A product cannot tell its two factors apart.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from decimal import Decimal
from itertools import combinations, islice
from typing import Final, NamedTuple

from p2pledger.primitives.decimals import QUOTIENT, exactly
from p2pledger.services.importing.profiles import Sample

MAX_FEE: Final = Decimal("0.1")
"""The share of an amount up to which a number without a telling header may be its fee."""
_MIN_FITTING_SHARE: Final = 0.8
_SLACK: Final = Decimal("0.05")
"""The share by which an amount may differ from quantity times price, beyond the row's charges."""
_HALF: Final = Decimal("0.5")
"""The share of an amount that charges may explain. Any small number would otherwise fit."""
_ROUNDING_SHARE: Final = Decimal("0.0005")
"""The share of an amount that a rounded price may explain."""
_DRIFT: Final = Decimal("0.005")
"""The share by which a position's value may differ because it is from another moment than its price or rate."""
_HUNDREDTH: Final = Decimal("0.01")
_CONTRACT_SIZE: Final = Decimal(100)
_SCALES: Final = (Decimal(1), _HUNDREDTH, _CONTRACT_SIZE)
_MAX_UNCONFIRMED_RATE: Final = 50
"""From this ratio on, a single row may as well count contracts or lots."""
EXACT_ROWS: Final = 50
"""The rows that ``is_exact`` and ``find_charges`` read. They are tried on many combinations of columns."""
_MAX_CHARGES: Final = 3
_MAX_CHARGE_CANDIDATES: Final = 12


class _Row(NamedTuple):
    """A priced row's position and amount, the amount's distance from the nearest product, and its charges."""

    at: int
    paid: Decimal
    distance: Decimal
    charges: Decimal

    @property
    def is_exact(self) -> bool:
        return self.paid > 0 and abs(self.distance - self.charges) <= _rounding(self.paid)

    @property
    def is_near(self) -> bool:
        return self.paid > 0 and self.distance <= self.paid * _SLACK + min(self.charges, self.paid * _HALF)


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
        return _are_most([row.is_near or row.is_exact for row in self._compare(quantity, price, amount)])

    @exactly
    def is_exact(self, quantity: int, price: int, amount: int) -> bool:
        """Return whether most amounts are the product with its charges. A price that includes them is not exact."""
        return _are_most([row.is_exact for row in islice(self._compare(quantity, price, amount), EXACT_ROWS)])

    @exactly
    def count_exact(self, quantity: int, price: int, amount: int) -> int:
        return sum(row.is_exact for row in islice(self._compare(quantity, price, amount), EXACT_ROWS))

    @exactly
    def are_all_exact(self, quantity: int, price: int, amount: int) -> bool:
        """Return whether every row's amount is the product with its charges, and none needs a contract size."""
        rows = list(self._compare(quantity, price, amount, scales=(Decimal(1), _HUNDREDTH)))
        return len(rows) == len(self.charges) and all(row.is_exact for row in rows)

    @exactly
    def includes_charges(self, quantity: int, price: int, amount: int) -> bool:
        """Return whether the charges explain an amount better than their absence. A total may count them twice."""
        rows = list(self._compare(quantity, price, amount))
        as_gross = sum(row.distance for row in rows)
        as_net = min(sum(abs(row.distance * times - row.charges) for row in rows) for times in (1, 2))
        return 2 * as_net < as_gross

    @exactly
    def find_charges(self, quantity: int, price: int, amount: int, candidates: Sequence[int]) -> tuple[int, ...]:
        """Return the fewest further columns that explain each amount's distance from the product, to the cent."""
        rows = list(islice(self._compare(quantity, price, amount), EXACT_ROWS))
        is_small = sum(row.distance for row in rows) <= MAX_FEE * sum(row.paid for row in rows)
        if all(row.distance <= row.charges + _HUNDREDTH for row in rows) or not is_small:
            return ()
        columns = {at: self._sample.numbers(at) or () for at in candidates if at not in (quantity, price, amount)}
        parts = [at for at, x in columns.items() if all(abs(x[row.at]) <= row.distance + _HUNDREDTH for row in rows)]
        for size in range(1, _MAX_CHARGES + 1):
            for chosen in combinations(parts[:_MAX_CHARGE_CANDIDATES], size):
                rests = [row.distance - sum(abs(columns[at][row.at]) for at in chosen) for row in rows]
                if all(abs(rest - row.charges) <= _HUNDREDTH for rest, row in zip(rests, rows, strict=True)):
                    return chosen
        return ()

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

    @exactly
    def find_ratios(self, quantity: int, price: int, value: int) -> dict[int, Decimal]:
        """Return each priced row's ratio of value to product. It is 1 if they agree, also in percent or pence."""
        ratios = {}
        columns = (self._sample.numbers(at) or () for at in (quantity, price, value))
        for at, (count, each, worth) in enumerate(zip(*columns, strict=False)):
            if gross := count * each:
                gaps = (worth - gross * x - interest for x in (1, _HUNDREDTH) for interest in (0, self.charges[at]))
                agrees = any(abs(gap) <= _HUNDREDTH + abs(worth) * _DRIFT for gap in gaps)
                ratios[at] = Decimal(1) if agrees else QUOTIENT.divide(worth, gross)
        return ratios

    @exactly
    def size(self, column: int) -> Decimal:
        """Return the sum of a column without signs. A position's value is larger than its change or its income."""
        return sum(map(abs, self._sample.numbers(column) or ()), Decimal(0))

    @exactly
    def are_at_stated_rates(self, ratios: dict[int, Decimal]) -> bool:
        """Return whether each ratio is 1 or its row's exchange rate, with a price per unit or in hundredths."""
        return all(
            any(_are_close(ratio, factor * scale) for factor in self._factors(at) for scale in (1, _HUNDREDTH))
            for at, ratio in ratios.items()
        )

    def _factors(self, row: int) -> list[Decimal]:
        stated = [each[row] for each in self._rates if each[row]]
        return [Decimal(1), *stated, *(QUOTIENT.divide(1, rate) for rate in stated)]

    def _compare(self, quantity: int, price: int, amount: int, scales: Sequence[Decimal] = _SCALES) -> Iterator[_Row]:
        """Yield the rows that have a price. A payment for no units refutes the quantity, as after a final sale."""
        counts, prices, amounts = map(self._sample.numbers, (quantity, price, amount))
        if not (counts and prices and amounts):
            return
        for row, charges in enumerate(self.charges):
            if prices[row] and (counts[row] or amounts[row]):
                gross, paid = abs(counts[row] * prices[row]), abs(amounts[row])
                products = (gross * x * scale for x in self._factors(row) for scale in scales)
                distance = min((abs(paid - x) for x in products), key=lambda each: min(each, abs(each - charges)))
                yield _Row(row, paid if gross else Decimal(0), distance, charges)


@exactly
def are_exchange_rates(ratios: dict[int, Decimal], currencies: Sequence[str], *, shows_several: bool) -> bool:
    """Return whether the rows of each currency share a ratio that is no contract size. ``currencies`` are by row.

    A single row confirms no rate, so the table must at least show several currencies.
    """
    by_currency: defaultdict[str, list[Decimal]] = defaultdict(list)
    for at, ratio in ratios.items():
        by_currency[currencies[at]].append(ratio)
    for currency, (first, *others) in by_currency.items():
        is_round = first > 1 and (first % 1 == 0 or any(_are_close(first, Decimal(10) ** x) for x in range(1, 7)))
        if first <= 0 or is_round or not all(_are_close(first, each) for each in others):
            return False
        if first != 1 and not others and not (shows_several and currency and first < _MAX_UNCONFIRMED_RATE):
            return False
    return True


@exactly
def is_contract_size(ratio: Decimal) -> bool:
    """Return whether a ratio is near an option's multiplier. An option's value is often not at its last price."""
    return abs(ratio - _CONTRACT_SIZE) <= _CONTRACT_SIZE * _HALF


def _are_close(one: Decimal, other: Decimal) -> bool:
    return abs(one - other) <= abs(other) * _DRIFT


def _rounding(amount: Decimal) -> Decimal:
    return _HUNDREDTH + abs(amount) * _ROUNDING_SHARE


def _are_most(rows: Sequence[bool]) -> bool:
    return bool(rows) and sum(rows) >= _MIN_FITTING_SHARE * len(rows)
