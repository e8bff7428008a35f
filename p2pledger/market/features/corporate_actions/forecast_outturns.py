"""Forecasts the outturns of announced reorganisations, each applied to the units that earlier ones leave."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator

from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import CashFlow
from p2pledger.market.features.corporate_actions.forecast_units import UnitsForecast, follows_redemption
from p2pledger.market.features.corporate_actions.reorganisation_views import (
    amounts_of,
    announced_reorganisations,
    expected_outturns,
    kind_of,
    needs_of,
    paid_in,
)
from p2pledger.market.reading import days
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.responses.reorganisations import OutturnLine, Outturns
from p2pledger.primitives.text.amounts import decimal_text


def outturns(read: Reading, fields: Fields) -> Outturns:
    """A page of the outturns that a party's accounts would get from announced reorganisations."""
    accounts = read.accounts_for("the outturns of", fields.binary("party", 32))
    lines = (
        OutturnLine(
            account, terms.id, kind_of(terms), terms.asset, action.record_ms, option,
            decimal_text(units, read.decimals(terms.asset)), amounts_of(read, found),
        )
        for action, row in announced_reorganisations(read)
        if not follows_redemption(read.books, action)
        for terms, forecast in [(row.terms, UnitsForecast(read, action))]
        for account in accounts
        for option, units, found in expected_outturns(read, terms, account, forecast.held(account))
    )  # fmt: skip
    return Outturns(*page_of(sorted(lines, key=_position), _position, cursor_of(fields)))


def _position(line: OutturnLine) -> bytes:
    return line.effective_ms.to_bytes(8, "big") + line.action + line.account + bytes((line.option,))


def cash_flows(read: Reading, accounts: Collection[bytes]) -> Iterator[CashFlow]:
    """Yield the expected outturns as cash flows. Those of a tender with limits are marked as not agreed.

    Subscription money is no outflow here, because it has already left the free balance.
    """
    for action, row in announced_reorganisations(read):
        if follows_redemption(read.books, action):
            continue
        terms, day = row.terms, days.calendar_of(read.version).day_of(action.record_ms)
        is_agreed = terms.kind is not ReorganisationKind.TENDER or not (terms.units or terms.min_units)
        forecast = UnitsForecast(read, action)
        for account in accounts:
            for _, _, found in expected_outturns(read, terms, account, forecast.held(account)):
                for asset, amount in (+found).items():
                    yield CashFlow(asset, day, amount, "income", is_agreed)
        if terms.by in accounts:
            supply, spared = circulating(read.books, terms.asset), Counter[bytes]()
            if terms.is_mandatory:  # An earlier conversion ends some units.
                spared.update(Change(read.books, terms, supply).outturn(max(supply - forecast.supply(), 0)))
            for asset, need in needs_of(read, row).items():
                yield CashFlow(asset, day, paid_in(read, terms, asset) - need + spared[asset], "issuer")
