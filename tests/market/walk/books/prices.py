"""The value of a security that episodes quote in a named money, by the rule of docs/market/prices.md."""

from p2pledger.primitives.names import asset_text
from tests.market.walk.books import records

FOREIGN = "HKD@ICBC"


def price_of(books, trust, money, day, asset):
    """Return the price of a smallest unit. The walk publishes each security under one name."""
    if (plain := records.price_of(books, trust, money, day, asset)) is not None:
        return plain
    per_money = {asset_text(money): 1, FOREIGN: records.published(books, trust, f"{asset_text(money)}/{FOREIGN}", day)}
    for name, rate in per_money.items():
        price = records.published(books, trust, f"{asset_text(asset)}/{name}", day, asset)
        if price is not None and rate:
            return price / rate * records.scale(books, asset, money)
    return None
