"""The entries of netting in exposure and the cash ladder."""

from __future__ import annotations

from collections.abc import Iterator, Set

from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.markets import MarketRow, Member, member_of, next_cycle_ms, operator_of
from p2pledger.market.feature import (
    CashFlow,
    Receivable,
    direction,
)
from p2pledger.market.features.netting.cover import Prices, haircuts_of
from p2pledger.market.features.netting.cycles import Cycle, Phase, cycle_id
from p2pledger.market.features.netting.records import entries_of, nets_of
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.market.holdings.buckets import amount_in
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.market.netting import NettingMode


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the members' cover, and the payments that wait for the cycle to close in markets that net cash alone."""
    for _, market in read.books.rows(MarketRow):
        operator, assets = operator_of(read.books, market), haircuts_of(read.books, market)
        for key, _member in read.books.rows(Member, Member.prefix(market.id)):
            account = key[1 + len(market.id) :][:32]
            for asset in assets:
                if read.scope.may_read_any((account, operator), asset):
                    cover = amount_in(read.books, asset, account, market.cover_spot)
                    yield Receivable(operator, account, asset, "conditional", cover)
        if market.mode is NettingMode.CASH:
            for _, entry in entries_of(read, cycle_id(market, market.cycle), read.subjects):
                for leg in entry.legs:
                    if read.scope.may_read_any((leg.giver, leg.taker), leg.asset):
                        yield Receivable(leg.taker, leg.giver, leg.asset, "trades", leg.amount)
        for leg in _deferred_charges(Cycle(read.books, read.block, market), read.subjects):
            if read.scope.may_read_any((leg.giver, leg.taker), leg.asset):
                yield Receivable(leg.taker, leg.giver, leg.asset, "trades", leg.amount)


def _deferred_charges(cycle: Cycle, accounts: Set[bytes]) -> Iterator[LegRow]:
    """Yield each deferred charge that one of these accounts pays or receives once; without accounts, all."""
    for subject in sorted(accounts) or [b""]:
        for key, row in cycle.deferred_charges(subject):
            yield from (x for x in row.charges if x.giver == key[17:49] or (accounts and x.giver not in accounts))


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow]:
    """Yield the nets that are paid when a cycle closes, and calls for cover, which need not be met in money.

    Where both legs are netted, settlement lists the instructions until a closing cycle takes them.
    """
    books = read.books
    for _, market in books.rows(MarketRow):
        prices = Prices.at(books, read.block, market)
        for account in accounts:
            member = member_of(books, market, account)
            if member is not None and (missing := member.cap - prices.cover_value(account)) > 0:
                yield CashFlow(market.money, 0, -missing, "margin", is_agreed=False)
        cycle, calendar = Cycle(books, read.block, market), require_calendar(books, market.name)
        day = 0 if cycle.is_closing else calendar.day_of(next_cycle_ms(books, calendar, 0, read.block.time_ms + 1))
        for key, net in nets_of(read.version, cycle.id, accounts):
            yield CashFlow(key[21:37], day, net.paid_in + (1 if net.net > 0 else -1) * net.outstanding, "netting")
        for leg in _deferred_charges(cycle, accounts) if accounts else ():
            yield CashFlow(leg.asset, day, direction(accounts, leg.taker, leg.giver) * leg.amount, "instruction")
        if cycle.is_closing and cycle.row.removed:
            returned = cycle.row.cursor if cycle.row.phase is Phase.CONFIRMING else None
            for _, entry in entries_of(read, cycle.id, accounts, returned or None):
                for leg in entry.legs if entry.is_removed else ():
                    yield CashFlow(leg.asset, 0, direction(accounts, leg.taker, leg.giver) * leg.amount, "instruction")
