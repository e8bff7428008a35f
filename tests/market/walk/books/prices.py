"""The value of a security that episodes quote in a named money, by the rule of docs/market/prices.md."""

from fractions import Fraction

from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus, income_per_unit
from p2pledger.market.conditions.published import PublishedValue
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


def close_out_price(books, trust, money, day, asset, since_ms, obtained=None):
    """Return a unit's price, with the income of the record dates after ``since_ms`` and without any other."""
    price = price_of(books, trust, money, day, asset) if obtained is None else obtained
    if price is None or asset == money:
        return price
    price_day = day if obtained is not None else _price_day(books, trust, day, asset)
    for _, row in books.rows(ActionRow):
        terms = row.terms
        if (
            row.is_for_vote
            or terms.asset != asset
            or not terms.kind.pays_income
            or row.status is ActionStatus.WITHDRAWN
        ):
            continue
        income = Fraction(*income_per_unit(terms)) * (price_of(books, trust, money, day, terms.money) or 0)
        income *= Fraction(row.paid_in, row.total_due) if row.total else 1
        per_present_unit = records.in_present_units(books, asset, terms.record_day, income)
        price += (per_present_unit or 0) * ((since_ms < row.record_ms) - (price_day < terms.first_ex_day))
    return max(0, price)


def _price_day(books, trust, day, asset):
    if records.redemption(books, asset):
        return day
    for publisher in trust.publishers:
        rows = [row for _, row in books.rows(PublishedValue, PublishedValue.prefix(publisher))]
        days = [row.day for row in rows if row.name.partition("/")[0] == asset_text(asset)]
        if fresh := [each for each in days if day - trust.greatest_age <= each <= day]:
            return max(fresh)
    return day
