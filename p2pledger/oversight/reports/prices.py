"""Prices of assets in a money of the reader's choice, each with its source, for reports that add different assets."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.conditions.instruments import instrument_of
from p2pledger.market.conditions.published import Published, assets_named
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.features.exchange.rows import BookOfSecurity, BookRow, Ticker
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.days import calendar_of
from p2pledger.oversight.reports.names import party_text
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.prices import PRICE_SCALE

MAX_AGE_DAYS: Final = 5
_ANY_AGE: Final = 2**32
_DECIMALS: Final = 12
_MAX_BOOKS: Final = 16


@dataclass(frozen=True, slots=True)
class Price:
    """The price of one whole unit of an asset, in whole units of the report's money.

    ``status`` is "current" or "par", or else "stale", "misquoted" or "missing", and ``price`` is then None. ``source``
    names each published value, with its day and publisher.
    """

    asset: bytes
    status: str
    price: Decimal | None
    source: str


@dataclass(frozen=True, slots=True)
class _Quote:
    value: Fraction
    fault: str = ""
    sources: tuple[str, ...] = ()

    def times(self, other: _Quote) -> _Quote:
        return _Quote(self.value * other.value, self.fault or other.fault, self.sources + other.sources)


class Prices:
    """Looks up prices on the day of a reading. It uses the first publisher whose value is recent enough."""

    def __init__(self, read: Reading, money: bytes, publishers: Sequence[bytes], max_age_days: int) -> None:
        self._read, self._publishers, self._max_age_days = read, publishers, max_age_days
        self._day = calendar_of(read.version).day_of(read.place.time_ms)
        self._monies = [asset for asset, row in read.books.rows(Asset) if row.kind is AssetKind.MONEY]
        if money not in self._monies:
            hint = f"Name one of {', '.join(map(asset_text, self._monies[:8]))}" if self._monies else ""
            raise InvalidInput(
                "a valuation needs a currency with its register, such as CNY@ICBC", hint=hint, code="wrong_money"
            )
        for publisher in publishers:
            if not read.scope.may_read(publisher):
                what = f"this network does not show you the prices of {party_text(read.known, publisher)}"
                raise InvalidInput(what, code="not_entitled")
        self.money = money
        self._found: dict[bytes, tuple[Price, Fraction | None]] = {}

    @property
    def used(self) -> tuple[Price, ...]:
        """The prices that have been looked up so far, sorted by asset."""
        return tuple([self._found[asset][0] for asset in sorted(self._found)])

    def of(self, asset: bytes) -> Fraction | None:
        """Return the exact price of a whole unit; None without a usable one."""
        if asset not in self._found:
            self._found[asset] = self._look_up(asset)
        return self._found[asset][1]

    def _look_up(self, asset: bytes) -> tuple[Price, Fraction | None]:
        quote = _best(self._quotes(asset))
        if quote is None:
            name = f"{asset_text(asset)}/{asset_text(self.money)}"
            why = f"no usable value of {name}" if self._publishers else "no publisher was named"
            return Price(asset, "missing", None, why), None
        source = "; ".join(quote.sources) or "the same currency"
        if quote.fault:
            return Price(asset, quote.fault, None, source), None
        shown = Decimal(f"{round(quote.value * 10**_DECIMALS)}e-{_DECIMALS}").normalize()
        return Price(asset, "current" if quote.sources else "par", shown, source), quote.value

    def _quotes(self, asset: bytes) -> Iterator[_Quote]:
        """Yield the possible quotes for an asset's price, the most direct first."""
        if asset in self._monies:
            yield from self._rates(asset)
            return
        for money in sorted(self._monies, key=lambda each: (each != self.money, each[:12] != self.money[:12])):
            yield from self._converted(f"{asset_text(asset)}/{asset_text(money)}", money)
        # A name without a money is in the instrument's currency. Guessing among several would give a wrong value.
        described = instrument_of(self._read.books, asset)
        monies = [each for each in self._monies if not described or _currency(each) == described.currency]
        if len({_currency(each) for each in monies}) == 1:
            yield from self._converted(asset_text(asset), self.money if self.money in monies else monies[0])

    def _converted(self, name: str, money: bytes) -> Iterator[_Quote]:
        for quote in self._published(name):
            if (rate := _best(self._rates(money))) is not None:
                yield quote.times(rate)

    def _rates(self, money: bytes) -> Iterator[_Quote]:
        """Yield exchange rates. Another bank's money in the same currency is at par, unless that pair is published."""
        if money != self.money:
            yield from self._pair(money, self.money)
        if money[:12] == self.money[:12]:
            yield _Quote(Fraction(1))
            return
        for one in (each for each in self._monies if each[:12] == money[:12]):
            for other in (each for each in self._monies if each[:12] == self.money[:12]):
                yield from self._pair(one, other)

    def _pair(self, one: bytes, other: bytes) -> Iterator[_Quote]:
        yield from self._published(f"{asset_text(one)}/{asset_text(other)}")
        for each in self._published(f"{asset_text(other)}/{asset_text(one)}"):
            if each.value:
                yield _Quote(1 / each.value, each.fault, each.sources)

    def _published(self, name: str) -> Iterator[_Quote]:
        for publisher in self._publishers:
            told = Published(books=self._read.books, publishers=(publisher,), greatest_age=_ANY_AGE)
            row, value = told.newest(name, self._day), told.restated(name, self._day)
            if row is not None and value is not None and value >= 0:
                source = f"{name} {row.value} of {day_text(row.day)} by {party_text(self._read.known, publisher)}"
                fault = "stale" if row.day + self._max_age_days < self._day else ""
                if book := self._misquoted_book(name, publisher, value / ONE):
                    fault = "misquoted"
                    source += f", whose book {book.symbol} quotes per {book.quoted_per:,}; publish one unit's price"
                yield _Quote(value / ONE, fault, (source,))

    def _misquoted_book(self, name: str, publisher: bytes, value: Fraction) -> BookRow | None:
        """Return the publisher's book if a value looks like that book's quote for many units, rather than a unit price.

        Such a value is flagged and not rescaled, because the ledger values collateral and penalties at the published
        figure. Other venues' books are ignored, because otherwise any venue could discredit any price.
        """
        books, (asset, *money) = self._read.books, assets_named(name)
        for key, _ in islice(books.rows(BookOfSecurity, BookOfSecurity.prefix(asset, publisher)), _MAX_BOOKS):
            book, ticker = books.row(BookRow, BookRow.key(key[49:81])), books.row(Ticker, Ticker.key(key[49:81]))
            if book is None or book.quoted_per < 10 or book.money[:12] != (money[0] if money else book.money)[:12]:
                continue
            quote = Fraction((ticker.last_price if ticker else 0) or book.reference_price, PRICE_SCALE)
            if quote and value**2 * book.quoted_per > quote**2:  # Above the geometric mean of the two.
                return book
        return None


def _currency(money: bytes) -> str:
    return asset_text(money).partition("@")[0]


def _best(quotes: Iterator[_Quote]) -> _Quote | None:
    """Return the first current quote, or else the first unusable one."""
    unusable = None
    for quote in quotes:
        if not quote.fault:
            return quote
        unusable = unusable or quote
    return unusable
