"""The cost of a day's trades under one settlement model: funding, liquidity, credit, margin and time.

A *batch* settles at once: one trade in gross settlement, a whole cycle in net settlement. The figures follow from each
trade's batch and its time. Only margin is modelled. Definitions: docs/market/gross-and-net.md.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from math import sqrt
from operator import attrgetter
from typing import Final, NamedTuple

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.text.dates import DAY_MS

type Position = tuple[bytes, bytes]
"""The key of a position: (asset, account)."""

_DAILY_VOLATILITY: Final = 0.02
_NORMAL_QUANTILE_99: Final = 2.33


class ObservedTrade(NamedTuple):
    """A trade of the day. ``minute`` counts from midnight. ``cash`` pays for the whole quantity, in smallest units."""

    minute: int
    seller: bytes
    buyer: bytes
    security: bytes
    quantity: int
    money: bytes
    cash: int

    @property
    def legs(self) -> tuple[Leg, Leg]:
        delivery = Leg(self.seller, self.buyer, self.security, self.quantity)
        return delivery, Leg(self.buyer, self.seller, self.money, self.cash)


class Ended(NamedTuple):
    """A trade that has settled or was closed out. ``batch`` numbers the group that settled together, in order."""

    trade: ObservedTrade
    entered_ms: int
    ended_ms: int
    batch: int
    is_settled: bool = True


@dataclass(frozen=True, slots=True)
class Credit:
    """The totals of all credit lines in one money. ``peak`` is the sum of each line's own peak usage."""

    used: int
    freed: int
    peak: int


@dataclass(frozen=True, slots=True)
class Figures:
    """The cost figures of one day's trades under a settlement model.

    Amounts are in smallest units of one money. Securities are valued at their average price of the day.
    """

    settled: int
    closed_out: int
    value: int
    cash_moved: int
    cash_cut: float
    securities_moved: int
    securities_cut: float
    cash_funding: int
    securities_funding: int
    peak_liquidity: int
    credit: Credit
    peak_open_positions: int
    modelled_margin: int
    finality_p50_ms: int
    finality_p99_ms: int


def nets_of(trades: Iterable[ObservedTrade]) -> dict[Position, int]:
    """Return the net change of each position; negative for a delivery."""
    nets: dict[Position, int] = defaultdict(int)
    for _, seller, buyer, security, quantity, money, cash in trades:
        nets[security, seller] -= quantity
        nets[security, buyer] += quantity
        nets[money, buyer] -= cash
        nets[money, seller] += cash
    return nets


class _Flows(NamedTuple):
    deepest: dict[Position, int]
    """The largest cumulative net debit that each position reached."""
    moved: dict[bytes, int]
    peak: int
    """The peak, over time, of the sum of all accounts' cumulative debits in the money."""


def _flows(batches: Iterable[Iterable[ObservedTrade]], money: bytes = b"") -> _Flows:
    debits: dict[Position, int] = defaultdict(int)
    deepest: dict[Position, int] = {}
    moved: dict[bytes, int] = defaultdict(int)
    drawn = peak = 0
    for batch in batches:
        for position, net in nets_of(batch).items():
            before = debits[position]
            debits[position] = debit = before - net
            if net < 0:
                moved[position[0]] -= net
                if debit > deepest.get(position, 0):
                    deepest[position] = debit
            if position[0] == money:
                drawn += max(debit, 0) - max(before, 0)
        peak = max(peak, drawn)
    return _Flows(deepest, moved, peak)


def funding_for(batches: Iterable[Iterable[ObservedTrade]]) -> dict[Position, int]:
    """Return the smallest opening holdings, by position, with which these batches can settle in this order."""
    return _flows(batches).deepest


def figures_of(ended: Sequence[Ended], money: bytes, credit: Credit) -> Figures:
    """Compute a day's figures in one money, in which at least one trade must have settled.

    Trades in another money are counted, but add to no amount.
    """
    waits_ms = sorted(each.ended_ms - each.entered_ms for each in ended if each.is_settled)
    median_ms = waits_ms[len(waits_ms) // 2]
    valued = [each for each in ended if each.trade.money == money]
    prices = _average_prices(each.trade for each in valued)
    flows = _flows(_batches(valued), money)
    settled = [each.trade for each in valued if each.is_settled]
    value = sum(trade.cash for trade in settled)
    sold = sum(trade.quantity * prices[trade.security] for trade in settled)
    delivered = sum(flows.moved[security] * price for security, price in prices.items())
    open_positions = _peak_open_positions(valued, prices)
    return Figures(
        settled=len(waits_ms),
        closed_out=len(ended) - len(waits_ms),
        value=value,
        cash_moved=flows.moved[money],
        cash_cut=round(1 - flows.moved[money] / value, 6),
        securities_moved=round(delivered),
        securities_cut=round(max(0.0, 1 - delivered / sold), 6),
        cash_funding=sum(units for (asset, _), units in flows.deepest.items() if asset == money),
        securities_funding=round(sum(units * prices.get(asset, 0) for (asset, _), units in flows.deepest.items())),
        peak_liquidity=flows.peak,
        credit=credit,
        peak_open_positions=open_positions,
        modelled_margin=round(open_positions * _NORMAL_QUANTILE_99 * _DAILY_VOLATILITY * sqrt(median_ms / DAY_MS)),
        finality_p50_ms=median_ms,
        finality_p99_ms=waits_ms[len(waits_ms) * 99 // 100],
    )


def _batches(ended: Iterable[Ended]) -> Iterator[list[ObservedTrade]]:
    for _, batch in groupby(sorted(ended, key=attrgetter("batch")), attrgetter("batch")):
        yield [each.trade for each in batch if each.is_settled]


def _average_prices(trades: Iterable[ObservedTrade]) -> dict[bytes, float]:
    cash: dict[bytes, int] = defaultdict(int)
    units: dict[bytes, int] = defaultdict(int)
    for trade in trades:
        cash[trade.security] += trade.cash
        units[trade.security] += trade.quantity
    return {security: cash[security] / units[security] for security in units}


def _peak_open_positions(ended: Sequence[Ended], prices: Mapping[bytes, float]) -> int:
    """Return the peak value of all unsettled net positions, long and short.

    All trades of a batch count as ended when its first trade ends.
    """
    opened: dict[int, list[ObservedTrade]] = defaultdict(list)
    closed: dict[int, list[ObservedTrade]] = defaultdict(list)
    ends_ms: dict[int, int] = {}
    for each in sorted(ended, key=attrgetter("ended_ms")):
        if each.ended_ms > each.entered_ms:
            opened[each.entered_ms].append(each.trade)
            closed[ends_ms.setdefault(each.batch, each.ended_ms)].append(each.trade)
    units: dict[Position, int] = defaultdict(int)
    value = peak = 0.0
    for time_ms in sorted(opened.keys() | closed.keys()):
        for sign, trades in ((1, opened[time_ms]), (-1, closed[time_ms])):
            for position, net in nets_of(trades).items():
                before = units[position]
                units[position] = after = before + sign * net
                value += (abs(after) - abs(before)) * prices.get(position[0], 0)
        peak = max(peak, value)
    return round(peak)
