"""What netting adds to exposure and the cash ladder."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.ledger.market.conditions.markets import MarketRow
from p2pledger.ledger.market.feature import (
    Receivable,
)
from p2pledger.ledger.market.features.netting.cycles import Entry, cycle_id
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.primitives.market.netting import NettingMode


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the payments that wait for the cycle to close, in markets that net cash alone."""
    for _, market in read.books.rows(MarketRow):
        if market.mode is NettingMode.CASH:
            for _, entry in read.books.rows(Entry, Entry.prefix(cycle_id(market, market.cycle))):
                for leg in entry.legs:
                    if read.scope.may_read_any((leg.giver, leg.taker), leg.asset):
                        yield Receivable(leg.taker, leg.giver, leg.asset, "trades", leg.amount)
