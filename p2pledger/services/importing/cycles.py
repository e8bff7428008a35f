"""The standard settlement cycles of shares and ETFs, for files without settlement dates.

A mapping asks for them with ``settlement_date = "standard"``. Each row is then judged alone, so one mapping serves a
broker with several markets, and a file that spans a change. Two pieces of evidence must name the same market:

1. the currency of the price, or without one both that of the payment and the security's own;
2. the exchanges that the row names, or else the security's listing on the ledger, or else the country of its ISIN.

Neither is enough alone. London trades Irish ETFs in dollars, and a broker may state an American share's price in euros.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from p2pledger.services.importing.staging import BadCell
from p2pledger.services.importing.vocabulary import VENUE_CURRENCIES


class _Market(NamedTuple):
    """``cycles`` has the first trade date of each cycle, and its business days. None: a change is announced."""

    name: str
    currencies: str
    countries: str
    cycles: dict[str, int | None]


_MARKETS: Final = (
    # The United States changed on 28 May 2024, and were closed on the day before.
    _Market("North America", "USD CAD MXN", "US CA MX", {"2017-09-05": 2, "2024-05-27": 1}),
    # Most countries changed on 6 October 2014, and Spain two years later.
    _Market(
        "Europe",
        "EUR GBP CHF SEK NOK DKK ISK PLN CZK HUF RON",
        "AT BE BG CH CY CZ DE DK EE ES FI FR GB GG GR HR HU IE IM IS IT JE LI LT LU LV MT NL NO PL PT RO SE SI SK",
        {"2016-10-10": 2, "2027-10-11": None},
    ),
    _Market("India", "INR", "IN", {"2023-01-27": 1}),  # The shares changed in stages during the year before.
    _Market("Japan", "JPY", "JP", {"2019-07-16": 2}),
    _Market("Australia and New Zealand", "AUD NZD", "AU NZ", {"2016-03-07": 2}),
    _Market("Brazil", "BRL", "BR", {"2019-06-01": 2, "2028-02-01": None}),
)
_BY_CURRENCY: Final = {currency: market for market in _MARKETS for currency in market.currencies.split()}
_BY_COUNTRY: Final = {country: market for market in _MARKETS for country in market.countries.split()}
_BY_PLACE: Final = _BY_COUNTRY | {venue: _BY_CURRENCY[currency] for venue, currency in VENUE_CURRENCIES.items()}


class Security(NamedTuple):
    """A security's reference data. The last three are empty if the ledger does not state them."""

    isin: str
    name: str
    cfi: str = ""
    mic: str = ""
    currency: str = ""

    @property
    def is_share_or_etf(self) -> bool:
        """Many ETFs are classed like other funds, as CI or the former EU. Their names then show them.

        A fund of funds (CF) with that word only invests in ETFs.
        """
        if self.cfi.startswith(("C", "EU")):
            return self.cfi.startswith("CE") or (self.cfi[:2] != "CF" and "ETF" in re.findall(r"\w+", self.name))
        return self.cfi.startswith("E")


class Cycle(NamedTuple):
    market: str
    business_days: int

    def __str__(self) -> str:
        return f"T+{self.business_days} in {self.market}"


def find_standard_cycle(
    security: Security, priced_in: str, paid_in: str, places: Iterable[str], trade_date: str
) -> Cycle:
    """Return a trade's cycle, or raise ``BadCell``. ``places`` are the row's place of trade and exchanges."""
    if not security.is_share_or_etf:
        raise _refuse(f"the ledger's CFI code does not show that {security.isin} is a share or an ETF")
    stated = [text.upper() for text in places if text]
    if "OTC" in stated or "XOFF" in stated:
        raise _refuse("the trade was made off the exchange")
    currency = priced_in or paid_in
    if (market := _BY_CURRENCY.get(currency)) is None:
        raise _refuse(f"none is known for prices in {currency}")
    if not priced_in and _BY_CURRENCY.get(security.currency) is not market:
        raise _refuse(f"{security.isin} is described in {security.currency}, and no price is stated in {currency}")
    for evidence, located in _locate(security, stated).items():
        if located is not market:
            raise _refuse(f"{evidence} and a price in {currency} do not show one market")
    first_date = max((each for each in market.cycles if each <= trade_date), default="")
    if not first_date:
        raise _refuse(f"that of {market.name} is known only from {min(market.cycles)}")
    if (days := market.cycles[first_date]) is None:
        raise _refuse(f"that of {market.name} was due to change on {first_date}")
    return Cycle(market.name, days)


def _locate(security: Security, stated: Sequence[str]) -> dict[str, _Market | None]:
    """Return the texts that show a trade's market, each with that market. Raises ``BadCell``."""
    names_exchange = any(each not in _BY_COUNTRY for each in stated)  # A country may be the one that a fund invests in.
    places = [*stated, security.mic] if security.mic and not names_exchange else stated
    if unknown := [each for each in places if each not in _BY_PLACE]:
        raise _refuse(f"none is known for the exchange {unknown[0][:35]!r}")
    located: dict[str, _Market | None] = {each: _BY_PLACE[each] for each in places}
    if not (names_exchange or security.mic):
        located[security.isin] = _BY_COUNTRY.get(security.isin[:2])
    return located


def _refuse(why: str) -> BadCell:
    how = 'Give the row a settlement date, or a default such as "T+2" in a mapping'
    return BadCell("settlement_date", f"no standard cycle applies: {why}. {how}")
