"""The entries of netting in exposure and the cash ladder."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.ledger.market.conditions.calendars import require_calendar
from p2pledger.ledger.market.conditions.markets import MarketRow, next_cycle_ms
from p2pledger.ledger.market.feature import (
    CashFlow,
    Receivable,
)
from p2pledger.ledger.market.features.netting.cycles import Net, cycle_id
from p2pledger.ledger.market.features.netting.records import entries_of
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.primitives.market.netting import NettingMode


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the payments that wait for the cycle to close, in markets that net cash alone."""
    for _, market in read.books.rows(MarketRow):
        if market.mode is NettingMode.CASH:
            for _, entry in entries_of(read, cycle_id(market, market.cycle), read.subjects):
                for leg in entry.legs:
                    if read.scope.may_read_any((leg.giver, leg.taker), leg.asset):
                        yield Receivable(leg.taker, leg.giver, leg.asset, "trades", leg.amount)


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow]:
    """Yield the nets that are paid when the cycle closes, in markets that net cash alone.

    Where both legs are netted, the instructions stay open until then, and settlement lists them.
    """
    books = read.books
    for _, market in books.rows(MarketRow):
        if market.mode is not NettingMode.CASH:
            continue
        calendar = require_calendar(books, market.name)
        day = calendar.day_of(next_cycle_ms(books, calendar, 0, read.place.time_ms + 1))
        for account in accounts:
            net = books.row(Net, Net.key(cycle_id(market, market.cycle), market.money, account))
            if net is not None:
                amount = net.outstanding if net.net > 0 else net.paid_in - net.outstanding
                yield CashFlow(market.money, day, amount, "netting")
