"""Prices of assets in a money of the reader's choice, each with its source, for reports that add different assets."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.conditions.published import Published, assets_named
from p2pledger.market.conditions.quotes import PAR, Quote, Quotes
from p2pledger.market.features.exchange.rows import BookOfSecurity, BookRow, Ticker
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.days import calendar_of
from p2pledger.oversight.reports.names import party_text
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.text.amounts import amount_of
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


class Prices:
    """Looks up prices on the day of a reading. It uses the first publisher whose value is recent enough."""

    def __init__(self, read: Reading, money: bytes, publishers: Sequence[bytes], max_age_days: int) -> None:
        self._read, self._publishers, self._max_age_days = read, publishers, max_age_days
        self._day = calendar_of(read.version).day_of(read.block.time_ms)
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
        unusable = None
        for quote in self._quotes(asset):
            price = self._describe(asset, quote)
            if price.price is not None:
                return price, quote.value
            unusable = unusable or price
        name = f"{asset_text(asset)}/{asset_text(self.money)}"
        why = f"no usable value of {name}" if self._publishers else "no publisher was named"
        return unusable or Price(asset, "missing", None, why), None

    def _quotes(self, asset: bytes) -> Iterator[Quote]:
        """Yield the fresh quotes, then par for a money of the same currency, and then the stale quotes."""
        books = self._read.books
        for age in (self._max_age_days, _ANY_AGE):
            if asset != self.money:
                published = Published(books=books, publishers=tuple(self._publishers), greatest_age=age)
                quotes = Quotes(books, published, self.money, self._day, monies=tuple(self._monies))
                yield from (each for each in quotes.of(asset) if each.value >= 0)
            if asset[:12] == self.money[:12]:
                yield PAR

    def _describe(self, asset: bytes, quote: Quote) -> Price:
        texts, fault = [], ""
        for each in quote.sources:
            row, publisher = each.row, party_text(self._read.known, each.publisher)
            texts.append(f"{row.name} {row.value} of {day_text(row.day)} by {publisher}")
            if book := self._misquoted_book(row.name, each.publisher, each.value):
                fault = "misquoted"
                texts[-1] += f", whose book {book.symbol} quotes per {book.quoted_per:,}; publish one unit's price"
            elif row.day + self._max_age_days < self._day:
                fault = fault or "stale"
            if row.superseded:
                texts[-1] += f" (corrected from {row.superseded[-1].value})"
        source = "; ".join(texts) or "the same currency"
        if fault:
            return Price(asset, fault, None, source)
        shown = amount_of(round(quote.value * 10**_DECIMALS), _DECIMALS).normalize(EXACT)
        return Price(asset, "current" if texts else "par", shown, source)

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
