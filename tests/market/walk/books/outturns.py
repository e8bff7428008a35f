"""What a reorganisation gives for so many units, from its terms and docs/reference/protocol/corporate-actions.md."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from fractions import Fraction
from math import ceil, floor

from p2pledger.engine.ledger.books import Books
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind


def is_mandatory(terms: AnnounceReorganisation) -> bool:
    return terms.kind is not Kind.TENDER and (terms.kind is not Kind.CONVERSION or terms.default > 0)


def is_ex(terms: AnnounceReorganisation, day: int) -> bool:
    """Return whether the trades and prices of a day are without a bonus whose record date need not have ended."""
    return 0 < terms.ex_day <= min(day, terms.record_day)


def drawn(seen: int, units: int, part: int, whole: int, start: int = 0) -> int:
    """Of ``whole`` numbered units, ``part`` are taken at equal distances. Count those among the next ``units``."""
    return ((seen + units) * part + start) // whole - (seen * part + start) // whole


@dataclass(frozen=True)
class Outturns:
    """``supply`` is the number of old units."""

    terms: AnnounceReorganisation
    decimals: Mapping[bytes, int]
    supply: int

    @classmethod
    def of(cls, terms: AnnounceReorganisation, books: Books, supply: int = 0) -> Outturns:
        named = {terms.asset, terms.money, *(each.asset for each in terms.outturns)} - {b""}
        return cls(terms, {asset: books.asset(asset).decimals for asset in named}, supply)

    @property
    def ratio(self) -> Fraction | None:
        """The new units for an old one, if only their size changes."""
        first, kind = self.terms.outturns[0], self.terms.kind
        is_rescaled = kind in (Kind.SPLIT, Kind.STOCK_DIVIDEND)
        return Fraction(first.new, 10**8 * first.old) + (kind is Kind.STOCK_DIVIDEND) if is_rescaled else None

    def exchanged(self, units: int, option: int = 0) -> Counter[bytes]:
        """Return the gain in each asset, or the loss, when units are exchanged. Option 0 is the default."""
        terms = self.terms
        option = option or terms.default or int(terms.kind is not Kind.EXERCISE)
        gains = Counter({terms.asset: 0 if terms.kind in (Kind.STOCK_DIVIDEND, Kind.SPIN_OFF) else -units})
        for each in terms.outturns:
            if each.option == option:
                exact = units * Fraction(each.new, 10**8 * each.old) * self._scale(terms.asset, each.asset)
                gains[each.asset] += floor(exact)
                if each.fraction_price:
                    gains[terms.money] += floor(exact % 1 * self._price(each.fraction_price, each.asset))
        return gains

    def subscription(self, units: int) -> int:
        new = self.terms.outturns[0].asset
        return ceil(self.exchanged(units, 1)[new] * self._price(self.terms.price, new)) if self.terms.price else 0

    def of_claim(self, units: int) -> Counter[bytes]:
        """Return the gains of a creditor of so many units. A call takes its share, rounded to the nearest unit."""
        if self.terms.kind is Kind.PARTIAL_CALL:
            units = floor(Fraction(units * self.terms.units, self.supply) + Fraction(1, 2))
        return self.exchanged(units)

    @property
    def is_free_exercise(self) -> bool:
        return self.terms.kind is Kind.EXERCISE and not self.terms.price and not self.terms.default

    def of_debt(self, units: int, rules_version: int) -> Counter[bytes]:
        """As ``of_claim``, if the debtor could have exercised the units. No depository prices them in the walk."""
        if rules_version >= 6 and self.terms.price:
            return Counter()
        return self.exchanged(units, 1) if rules_version >= 6 and self.is_free_exercise else self.of_claim(units)

    def replacing(self, units: int) -> Counter[bytes]:
        """Return all that such a creditor is owed afterwards."""
        owed = self.of_claim(units)
        owed[self.terms.asset] += units
        return +owed

    def rounding(self) -> Counter[bytes]:
        """Return the most that one old unit, and the rounding of one position, can amount to."""
        most = Counter({asset: abs(gain) + 1 for asset, gain in self.exchanged(1).items()})
        for each in self.terms.outturns:
            if each.fraction_price:
                most[self.terms.money] += ceil(self._price(each.fraction_price, each.asset))
        return most

    def _price(self, quoted: int, asset: bytes) -> Fraction:
        return Fraction(quoted, 10**8) * self._scale(asset, self.terms.money)

    def _scale(self, old: bytes, new: bytes) -> Fraction:
        return Fraction(10 ** self.decimals[new], 10 ** self.decimals[old])
