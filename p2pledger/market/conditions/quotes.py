"""Finds the price of an asset in a money, among the names under which it may be published.

    ASSET/MONEY    a price in that money. Between two monies it is an exchange rate, which also serves inverted
    ASSET          a price in the currency that ``implied_currency`` gives. If there is none, it values nothing

The first publisher with a usable price counts. Of its prices the newest wins, and on one day the most direct. A price
in another currency is usable only with a fresh rate from the same list of publishers. Rates are never chained.

Series are keyed by the hash of their name, so a ``PublishedPairs`` row lists the pairs to try. It keeps the work
independent of the number of monies, and lets an audit trail prove the search with single rows.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from fractions import Fraction
from itertools import product
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.instruments import instrument_of
from p2pledger.market.conditions.published import Published, PublishedValue, not_observed
from p2pledger.market.contracts.decimals import ONE
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id, asset_text

MAX_PAIRS: Final = 8
_MAX_SEEKS: Final = 256
_CURRENCY: Final = re.compile(rb"[A-Z]{3}\0{9}")
_MONEY_NAME: Final = re.compile(r"[A-Z]{3}(@[A-Z0-9]{1,4})?")


@dataclass(frozen=True, slots=True)
class PublishedPairs(PartRow):
    """The pairs that a publisher has most recently added for a security, or between two currencies.

    Each is an asset followed by a money. A pair that is not listed serves only a reader of exactly that pair.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 172

    pairs: tuple[bytes, ...] = ()


def currency_of(asset: bytes) -> str:
    """Return the currency code of a money, and "" for a security, whose code is an ISIN."""
    return asset[:3].decode() if _CURRENCY.match(asset) else ""


def _pairs_key(publisher: bytes, asset: bytes, money: bytes) -> bytes:
    return PublishedPairs.key(publisher, *(sorted((asset[:12], money[:12])) if currency_of(asset) else (asset,)))


def list_pair(books: Books, publisher: bytes, asset: bytes, money: bytes) -> None:
    """Record that a publisher quotes an asset in a money."""
    if currency_of(money) and currency_of(asset) != currency_of(money):
        key = _pairs_key(publisher, asset, money)
        pairs = (books.row(PublishedPairs, key) or PublishedPairs()).pairs
        if asset + money not in pairs:
            books.put(PublishedPairs, key, PublishedPairs((*pairs, asset + money)[-MAX_PAIRS:]))


def implied_currency(books: Books, asset: bytes, assumed: str = "") -> str:
    """Return the currency of a price whose name is only an asset's; "" if that is ambiguous.

    It is a security's described currency, else ``assumed``, else the ledger's only currency.
    """
    if not currency_of(asset) and (described := instrument_of(books, asset)) is not None:
        return described.currency
    if assumed:
        return assumed
    found, after = {currency_of(key) for table, key in books.written_keys() if table is Table.ASSETS} | {""}, None
    for _ in range(_MAX_SEEKS):
        if len(found) > 2:
            break
        if not (page := books.scan_stored(Table.ASSETS, b"", after, 1)):
            return max(found)
        found.add(currency_of(key := page[0][0]))
        # A money sorts before the ISINs that begin with its code, and no code ends in a digit.
        after = key[:2] + max(key[2:3], b"9") + b"\xff" * 13
    return ""


def price_name(books: Books, asset: bytes, money: bytes, assumed: str = "") -> str:
    """Return the shortest name under which a publisher can give an asset's price in a money."""
    is_implied = implied_currency(books, asset, assumed) == currency_of(money)
    return asset_text(asset) if is_implied else f"{asset_text(asset)}/{asset_text(money)}"


@dataclass(frozen=True, slots=True)
class Source:
    """A published value behind a quote. ``value`` is restated for reorganisations."""

    publisher: bytes
    row: PublishedValue
    value: Fraction


@dataclass(frozen=True, slots=True)
class Quote:
    """The price of a whole unit, in whole units of a money. The sources are the price and any exchange rate."""

    value: Fraction
    sources: tuple[Source, ...] = ()


PAR: Final = Quote(Fraction(1))


@dataclass(frozen=True, slots=True)
class Quotes:
    """The prices of one day in one money."""

    books: Books
    published: Published
    money: bytes
    day: int
    basis_ms: int = 0
    """See ``Published.adjust``."""
    assumed_currency: str = ""
    """The currency of prices that have no other, if the business itself defines one."""
    monies: tuple[bytes, ...] = ()
    """Further monies to try. With them a report also finds the unlisted pairs of rules versions before 7."""

    def best(self, asset: bytes) -> Quote:
        """Return an asset's price, or raise InvalidInput ``not_observed`` with a name that would supply it."""
        for quote in self.of(asset):
            return quote
        raise not_observed(price_name(self.books, asset, self.money, self.assumed_currency), self.day, "a valuation")

    def has_pairs(self, asset: bytes) -> bool:
        """Return whether one of the publishers has quoted an asset in a named money."""
        keys = (_pairs_key(each, asset, self.money) for each in self.published.publishers)
        return any(self.books.row(PublishedPairs, key) is not None for key in keys)

    def of(self, asset: bytes) -> Iterator[Quote]:
        """Yield an asset's usable prices, in order of precedence."""
        for publisher in self.published.publishers:
            names = {"/".join(map(asset_text, assets)): assets for assets in self._candidates(publisher, asset)}
            kept = [name for name in names if not self.published.has_retired(publisher, name, self.day)]
            rows = [row for name in kept if (row := self.published.fresh(publisher, name, self.day))]
            for row in sorted(rows, key=lambda each: -each.day):
                if (quote := self._convert(publisher, row, names[row.name])) is not None:
                    yield quote
            if len(kept) < len(names):
                return  # This publisher may have had a price, so the next one must not answer.

    def _candidates(self, publisher: bytes, asset: bytes) -> list[tuple[bytes, ...]]:
        """Return the assets of each name that may give a price, the most direct first."""
        money, currency = self.money, currency_of(asset)
        listed = self.books.row(PublishedPairs, _pairs_key(publisher, asset, money)) or PublishedPairs()
        pairs = [(each[:16], each[16:]) for each in listed.pairs]
        if not currency:
            pairs += [(asset, each) for each in self.monies]
            return [(asset, money), (asset,), *sorted(pairs, key=lambda pair: pair[1][:12] != money[:12])]
        if currency != currency_of(money):
            ones, others = ([each for each in self.monies if each[:12] == side[:12]] for side in (asset, money))
            pairs += [*product(ones, others), *product(others, ones)]
        return [(asset, money), (money, asset), (asset,), *pairs]

    def _convert(self, publisher: bytes, row: PublishedValue, assets: tuple[bytes, ...]) -> Quote | None:
        """Return a published price in ``money``; None if it is void, ambiguous or without an exchange rate."""
        try:
            value = self.published.adjust(row, assets, self.day, "a valuation", self.basis_ms) / ONE
        except InvalidInput:
            return None
        asset, quoted_in, sources = assets[0], assets[-1], (Source(publisher, row, value),)
        if len(assets) == 1:
            if not (currency := row.currency or implied_currency(self.books, asset, self.assumed_currency)):
                return None
            quoted_in = currency.encode().ljust(12, b"\0") + self.money[12:]
        is_same_currency = quoted_in[:12] == self.money[:12]
        if currency_of(asset):
            if is_same_currency and asset != self.money:
                return Quote(value, sources)
            return Quote(1 / value, sources) if len(assets) == 2 and value > 0 else None
        rates = () if quoted_in == self.money else self.of(quoted_in)
        pairs = (each for each in rates if each.value > 0 and "/" in each.sources[0].row.name)
        rate = next(pairs, PAR if is_same_currency else None)
        return None if rate is None else Quote(value * rate.value, sources + rate.sources)


@dataclass(frozen=True, slots=True)
class ConvertedPrices(Published):
    """A contract's published values, with an underlying asset priced in the contract's currency."""

    def quote(self, assets: list[bytes], day: int, term: str, basis_ms: int) -> Fraction:
        if len(assets) > 1 or term != "contractStructure" or not _MONEY_NAME.fullmatch(self.money):
            return Published.quote(self, assets, day, term, basis_ms)
        # A currency of account has no register. Any will do, because pairs are matched by currency.
        money = asset_id(self.money if "@" in self.money else f"{self.money}@ANY")
        return Quotes(self._books, self, money, day, basis_ms, currency_of(money)).best(assets[0]).value * ONE
