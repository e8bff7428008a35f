"""Finds the column of a position's value, by which the import checks its quantity, for the draft of a mapping."""

from __future__ import annotations

import re
from decimal import Decimal

from p2pledger.services.importing import hints
from p2pledger.services.importing.assignment import Assignment
from p2pledger.services.importing.products import are_exchange_rates, is_contract_size
from p2pledger.services.importing.profiles import Kind
from p2pledger.services.importing.vocabulary import CURRENCY_CODES


def propose_market_value(columns: Assignment, quantity: int, price: int) -> None:
    """Let the import check each quantity by a value. That is left out only if the draft can explain every row.

    A value that merely fails to fit must not be ignored: its rows may count contracts or lots, or be short.
    """
    products, named = columns.products(), find_value(columns)
    others = [] if columns.having("market_value") else columns.free(Kind.NUMBER)
    values = [at for at in others if products.fits(quantity, price, at)]
    values += [] if named is None else [named]
    ratios = {at: products.find_ratios(quantity, price, at) for at in values}
    ranks = {
        at: (sum(each != 1 for each in found.values()), not products.is_exact(quantity, price, at), at != named)
        for at, found in ratios.items()
        if any(found.values())
    }
    if (best := min(ranks, key=ranks.__getitem__, default=None)) is None:
        return
    if ranks[best][0] and (reason := _explain_ratios(columns, ratios[best], quantity, best)):
        columns.reasons[best] = reason
        columns.release([best])
    else:
        columns.assign("market_value", best)


def _explain_ratios(columns: Assignment, ratios: dict[int, Decimal], quantity: int, value: int) -> str:
    """Return why a column of values differs from quantity times price, although the quantities are right."""
    codes = next((columns.sample.texts(at) for at in columns.having("instrument")), None)
    options = {at for at in ratios if codes and hints.OPTION_NAME.search(codes[at]) and is_contract_size(ratios[at])}
    ratios = {at: ratio for at, ratio in ratios.items() if at not in options}
    if all(ratio == 1 for ratio in ratios.values()):
        return "it confirms the quantities, but those of options at 100 shares for each contract"
    products = columns.products()
    prices = (at for at in columns.free(Kind.NUMBER) if at != value)
    if any(set(products.find_ratios(quantity, at, value).values()) == {1} for at in prices):
        return "it is the quantity times another price"
    stated = [*columns.having("currency", "price_currency"), *columns.free(Kind.CURRENCY)]
    currencies = [columns.sample.texts(at) for at in stated] or [[""] * len(columns.sample.rows)]
    shown = CURRENCY_CODES.intersection(re.findall(r"\w+", columns.layout.names[value]))
    shows_several = len(shown.union(*map(columns.sample.values, stated))) > 1
    has_rates = any(are_exchange_rates(ratios, each, shows_several=shows_several) for each in currencies)
    if has_rates or products.are_at_stated_rates(ratios):
        return "it is quantity times price in another currency"
    return ""


def find_value(columns: Assignment) -> int | None:
    """Return the largest of the columns that are named like a position's present value."""
    values = [at for at in columns.find_payments() if not hints.COST.search(columns.words[at])]
    return max(columns.having("market_value") or values, key=columns.products().size, default=None)
