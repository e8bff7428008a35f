"""Completes a transaction report with the fields that only the firm knows (``importing/supplement.py`` reads them).

The column ``trade`` says which trades a row is for: all (empty), those in an ISIN or an asset, those with a reference,
or the one with this field 2. In that order, later rows override earlier ones and the ledger's values.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, fields, make_dataclass
from decimal import Decimal
from itertools import tee
from typing import Any, Final

from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.trades import SettledTrade
from p2pledger.oversight.reports.transaction_formats import (
    DECIMALS,
    INDICATORS,
    MONEY_DECIMALS,
    NO_PRICE,
    is_person,
    valid_number,
)
from p2pledger.oversight.reports.transaction_report import FIELDS, ReportedTrade, is_debt, is_listed, transaction_report
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text

_ALWAYS_NEEDED: Final = frozenset({5, 6, 25, 29, 59, 65})
_PERSONS: Final = (7, 12, 16, 21)
"""The fields that may name a natural person, whose names and date of birth must then be in the next fields."""
_CURRENCY_OF: Final = {38: 39, 51: 52}
EXCLUDE: Final = 0
"""The placeholder field number of the column ``exclude``, which is not an RTS 22 field."""
_OF_LEDGER: Final = {
    int(found[1]): each.name for each in fields(ReportedTrade) if (found := re.match(r"f(\d+)_", each.name))
}
_COLUMNS: Final = [
    _OF_LEDGER.get(each.number) or f"f{each.number}_{re.sub('[^a-z0-9]+', '_', each.name.lower())}" for each in FIELDS
]
CompletedTrade: Final[Any] = make_dataclass(
    "CompletedTrade", [*_COLUMNS, "buyer", "seller", "venue", "missing"], frozen=True, slots=True
)
"""The dataclass of a full report line: all 65 RTS 22 fields, each valid or empty, and the parties' names."""
INDICATOR_COLUMNS: Final = tuple(_COLUMNS[number - 1] for number in INDICATORS)


@dataclass(frozen=True, slots=True)
class Supplement:
    """A firm's additions to a transaction report.

    ``rows`` maps each row's key to its values by field number. ``used`` has the keys that have matched a trade.

    ``not_debt`` has the references (field 2) of the trades whose net amount (field 35) was dropped because the security
    is not debt. ``places`` has each row's file and line.
    """

    rows: Mapping[str, Mapping[int, str]]
    used: set[str] = field(default_factory=set)
    not_debt: set[str] = field(default_factory=set)
    places: Mapping[str, str] = field(default_factory=dict)

    @property
    def unused(self) -> list[str]:
        """The keys of the rows that matched no trade, for example because it did not settle in the period."""
        return [key for key in self.rows if key and key not in self.used]

    def values_for(self, *keys: str) -> dict[int, str]:
        self.used.update(key for key in keys if key in self.rows)
        return {number: value for key in dict.fromkeys(keys) for number, value in self.rows.get(key, {}).items()}

    def fault(self, key: str, why: str, hint: str) -> InvalidInput:
        """Return the error about a row that does not fit the trades."""
        what = "the supplement does not match the trades"
        return InvalidInput(what, where=self.places.get(key, ""), why=why, hint=hint, code="bad_table")


def _resaved(key: str) -> str:
    """Normalise a key against changes by spreadsheets and people: letter case, spaces and leading zeros."""
    return "".join(key.split()).casefold().lstrip("0")


def completed_report(
    read: Reading, settled: Iterable[SettledTrade], supplement: Supplement, *, party: bytes, mics: Mapping[str, str]
) -> Iterator[Any]:
    """Yield a ``CompletedTrade`` for each trade that the supplement does not exclude.

    Raises InvalidInput ``bad_table`` for a row that does not fit the trades, possibly after the last trade was yielded.
    """
    trades, reported = tee(settled)
    spellings, misspelt = set(map(_resaved, supplement.rows)), dict[str, str]()
    first_met: dict[tuple[str, int], object] = {}
    assets = {asset_text(asset) for asset, _ in read.books.rows(Asset)}
    assets |= {name.partition("@")[0] for name in assets}
    for trade, line in zip(trades, transaction_report(read, reported, party=party, mics=mics), strict=True):
        # A party chooses the reference, and must not claim the row of a security by it.
        own = [key for key in (trade.reference, line.f2_reference) if key and key not in assets]
        keys = "", line.f41_instrument, asset_text(trade.security), *own
        for key in keys:
            if key and key not in supplement.rows and _resaved(key) in spellings:
                misspelt[_resaved(key)] = key
        given = supplement.values_for(*keys)
        if given.get(EXCLUDE) == "true":
            continue
        # Trades may share a reference, as a basket's deliveries do, and a value in which the ledger sees no difference.
        amounts = {30: trade.quantity, 33: trade.price, 35: trade.value}
        for number in (
            supplement.rows.get(trade.reference, {}).keys() & {28, *amounts} if trade.reference in own else ()
        ):
            known = trade.trade_day, number != 28 and (trade.security, amounts[number])
            if first_met.setdefault((trade.reference, number), known) != known:
                why = (
                    f"several trades have the reference {trade.reference}, but the row's field {number} can apply to "
                    "only one"
                )
                raise supplement.fault(trade.reference, why, "Name each trade by its field 2")
        if line.f36_venue and 36 not in supplement.values_for(*own):
            given.pop(36, None)  # A default such as XOFF is not for trades of a venue whose MIC is known.
        if _changes_currency(trade, given) and 33 not in given:
            key = [key for key in keys if 34 in supplement.rows.get(key, {})][-1]
            why = f"field 34 is {given[34]}, but {line.f2_reference} was paid in {asset_text(trade.money)}"
            raise supplement.fault(key, why, "Give the price in that currency as field 33")
        if trade.price and given.get(33, "NOAP") not in NO_PRICE and not _changes_currency(trade, given):
            low, high = (EXACT.multiply(factor, Decimal(given[33])) for factor in (900, 1_100))
            if low < trade.price < high:  # A thousands point was misread.
                key = [key for key in keys if 33 in supplement.rows.get(key, {})][-1]
                why = f"field 33 is {given[33]}, a thousandth of the price of {line.f2_reference}"
                raise supplement.fault(key, why, "Write the price without a thousands separator")
        yield _completed(trade, line, given, supplement)
    for key in supplement.unused:
        if meant := misspelt.get(_resaved(key)):
            raise supplement.fault(key, f"{key[:60]!r} matches no trade, but resembles {meant!r}", "Write it exactly")


def _changes_currency(trade: SettledTrade, given: Mapping[int, str]) -> bool:
    """Return whether the supplement's price currency (field 34) differs from the currency in which a trade was paid.

    A money such as USDC counts as the currency that its name contains.
    """
    money = asset_text(trade.money).partition("@")[0].replace("CNH", "CNY")  # ISO 4217 has no offshore renminbi.
    return bool(money) and given.get(34, money) not in money


def _completed(trade: SettledTrade, line: ReportedTrade, given: Mapping[int, str], supplement: Supplement) -> Any:
    values = {number: getattr(line, name) for number, name in _OF_LEDGER.items()}
    if 28 in line.missing:
        values[28] = ""  # A trade date is no time.
    values |= {n: Decimal(text) if n in DECIMALS and text not in NO_PRICE else text for n, text in given.items()}
    needed = {*line.missing, *_ALWAYS_NEEDED, 30}
    if 31 in given:
        values[30] = valid_number(30, values[30], MONEY_DECIMALS)
    if values[33] in NO_PRICE:
        needed.discard(34)
        values[34] = values[34] if values[33] == "PNDG" else ""
    if (debt := is_debt(trade, values[43])) is False:
        values[35], needed = None, needed - {35, 54}
        if 35 in given:
            supplement.not_debt.add(line.f2_reference)
    elif debt:
        needed.add(35)
        if 35 not in given:
            values[35] = None if _changes_currency(trade, given) else valid_number(35, trade.value)
    if is_listed(values[36]):
        needed -= set(range(42, 57))
    for number in (each for each in _PERSONS if is_person(given.get(each, ""))):
        first = number + 2 if number in (7, 16) else number + 1  # These two have their branch's country in between.
        needed.update(range(first, first + 3))
    needed.update(currency for amount, currency in _CURRENCY_OF.items() if isinstance(values.get(amount), Decimal))
    missing = tuple(sorted(number for number in needed if values.get(number) in (None, "")))
    columns = (values.get(each.number, "") for each in FIELDS)
    return CompletedTrade(*columns, line.buyer, line.seller, line.venue, missing)
