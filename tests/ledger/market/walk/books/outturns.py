"""What a reorganisation gives for so many units, from its terms and docs/reference/protocol/corporate-actions.md."""

from collections import Counter
from dataclasses import dataclass
from fractions import Fraction
from math import ceil, floor

from p2pledger.ledger.books import Books
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.ledger.market.walk.books.records import scale


def is_mandatory(terms: AnnounceReorganisation) -> bool:
    return terms.kind is not Kind.TENDER and (terms.kind is not Kind.CONVERSION or terms.default > 0)


def drawn(seen: int, units: int, part: int, whole: int, start: int = 0) -> int:
    """Of ``whole`` numbered units, ``part`` are taken at equal distances. Count those among the next ``units``."""
    return ((seen + units) * part + start) // whole - (seen * part + start) // whole


@dataclass(frozen=True)
class Outturns:
    """``books`` supply only the decimals of the assets. ``supply`` is the number of old units."""

    terms: AnnounceReorganisation
    books: Books
    supply: int

    def exchanged(self, units: int, option: int = 0) -> Counter[bytes]:
        """Return the gain in each asset, or the loss, when units are exchanged. Option 0 is the default."""
        terms = self.terms
        option = option or terms.default or int(terms.kind is not Kind.EXERCISE)
        gains = Counter({terms.asset: 0 if terms.kind in (Kind.STOCK_DIVIDEND, Kind.SPIN_OFF) else -units})
        for each in terms.outturns:
            if each.option == option:
                exact = units * Fraction(each.new, 10**8 * each.old) * scale(self.books, terms.asset, each.asset)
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

    def _price(self, quoted: int, asset: bytes) -> Fraction:
        return Fraction(quoted, 10**8) * scale(self.books, asset, self.terms.money)
