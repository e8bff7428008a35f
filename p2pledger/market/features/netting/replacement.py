"""The cost of replacing a trade at the newest prices, with the income that its buyer has missed."""

from __future__ import annotations

from fractions import Fraction

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.close_out_values import Entitlement
from p2pledger.market.features.netting.cover import Prices
from p2pledger.market.features.netting.novation import PrincipalTrade
from p2pledger.market.features.settlement.legs.former_legs import FormerLeg, former_legs
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.primitives.codec import U64_MAX

ValuedLegs = list[tuple[LegRow, Fraction]]
"""Legs, each with the value of one unit."""


def value_legs(
    books: Books, prices: Prices, trade: PrincipalTrade, account: bytes, record_ms: int = 0
) -> ValuedLegs | None:
    """Value an account's principal legs; return None if an asset never had a price.

    With ``record_ms``, value the legs as they were before the transformation at that time. Legs from before that are
    worth only their income.
    """
    row, last_ms = trade.row, record_ms or U64_MAX
    periods = [FormerLeg(leg, row.transformed_ms, U64_MAX) for leg in trade.legs]
    if record_ms or prices.counts_income:
        periods += former_legs(books, trade.identifier, row)
    valued = []
    for each in periods:
        leg, entitlement = each.leg, Entitlement(each.from_ms, each.until_ms, row.trade_day, row.settle_day)
        if leg.is_charge or account not in (leg.giver, leg.taker):
            continue
        if each.until_ms == last_ms:
            if (value := prices.unit_value(leg.asset, entitlement, record_ms)) is None:
                return None
            valued.append((leg, value))
        elif each.until_ms < last_ms and prices.counts_income:
            valued.append((leg, prices.unit_income(leg.asset, entitlement)))
    return valued


def value_any_legs(books: Books, prices: Prices, trade: PrincipalTrade, account: bytes) -> ValuedLegs | None:
    """Value an account's legs or, if a reorganisation has replaced them by outturns without a price, former ones."""
    former = former_legs(books, trade.identifier, trade.row)
    for record_ms in (0, *sorted({each.until_ms for each in former}, reverse=True)):
        if (valued := value_legs(books, prices, trade, account, record_ms)) is not None:
            return valued
    return None


def replacement_cost(books: Books, prices: Prices, trade: PrincipalTrade, account: bytes) -> int | None:
    """Return the value of an account's deliveries less its receipts; None if an asset never had a price."""
    if (valued := value_legs(books, prices, trade, account)) is None:
        return None
    return int(sum(value * (leg.amount if leg.giver == account else -leg.amount) for leg, value in valued))
