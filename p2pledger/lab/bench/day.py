"""One day of a real tape, settled by the ledger twice: gross, and net in cycles.

The tape names no parties, so seller and buyer are drawn from the members with equal chances. Each member has a credit
line, and opens with exactly the least that it needs. Each trade is a transaction of a venue, in a block of its minute.
The ledger runs alone: no signatures are checked, and there is no consensus and no disk.
"""

from __future__ import annotations

import random
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from operator import attrgetter
from pathlib import Path
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.lab.bench.chain import START_MS, Chain
from p2pledger.lab.load.tape import Bar, bars_of, expand
from p2pledger.market.conditions.limits import LimitRow, limit_prefix
from p2pledger.market.features.settlement.rows import InstructionRow, Settlement
from p2pledger.oversight.reports.liquidity import (
    Credit,
    Ended,
    Figures,
    ObservedTrade,
    Position,
    figures_of,
    funding_for,
    nets_of,
)
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.calendars import Lateness, SetCalendar
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct, Origin, Settle
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.names import AssetKind, asset_id, asset_text, genesis_account_id
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS, NO_OFFSET

_VENUE, _DEPOSITORY, _BANK = (genesis_account_id(name) for name in ("venue", "csdc", "icbc"))
_MARKET: Final = "TAPE"
_DAY: Final = START_MS // DAY_MS
_LAST_MINUTE: Final = 1_439
_MID_MINUTE_MS: Final = 30_000
"""The offset in its minute at which a trade is entered: after any cycle that closes on that minute."""
_PER_BLOCK: Final = 2_000


@dataclass(frozen=True, slots=True)
class Cost:
    """The cost of the blocks that enter and settle the trades. ``elapsed_s`` includes building their transactions."""

    blocks: int
    processor_s: float
    elapsed_s: float


@dataclass(frozen=True, slots=True)
class Day:
    """The results of settling one trading day.

    ``ways`` has the figures by settlement method. The ledger ran the methods in ``costs``; the others are modelled.
    """

    members: int
    trades: int
    without_a_unit: int
    in_other_money: int
    securities: int
    currency: str
    decimals: int
    cycle_minutes: tuple[int, ...]
    ways: dict[str, Figures]
    costs: dict[str, Cost]


def measure(
    folder: Path, members: Sequence[int], *, every_minutes: int, limit: int, seed: int, echo: Callable[[str], None]
) -> Iterator[Day]:
    """Yield the day's results for each number of members.

    Raises InvalidInput if the tape has no trades, or spans several days.
    """
    bars, without_a_unit = bars_of(folder, limit)
    decimals = max((bar.decimals for bar in bars), default=0)
    for count in members:
        names = [f"member-{number + 1}" for number in range(count)]
        trades = sorted(_trades(bars, names, decimals, seed)[:limit], key=attrgetter("minute"))
        if not trades:
            raise InvalidInput("nothing was traded on this tape", where=str(folder), code="no_trades")
        yield _day(names, trades, every_minutes, decimals, without_a_unit, echo)


def _day(
    names: list[str],
    trades: list[ObservedTrade],
    every_minutes: int,
    decimals: int,
    without_a_unit: int,
    echo: Callable[[str], None],
) -> Day:
    [(money, in_money)] = Counter(trade.money for trade in trades).most_common(1)
    cycles: dict[int, list[ObservedTrade]] = {}
    for trade in trades:
        close = trade.minute + every_minutes - (trade.minute - trades[0].minute) % every_minutes
        cycles.setdefault(min(close, _LAST_MINUTE), []).append(trade)

    ways, costs = {}, {}
    for way in ("gross", "net"):
        echo(f"settling {len(trades):,} trades of {len(names)} members {way}")
        run = _Run(names, trades, cycles, decimals, is_net=way == "net")
        costs[way] = run.settle()
        ways[way] = figures_of(run.ended(), money, run.credit(money))
    value = ways["gross"].value
    for days in (1, 2):
        due_ms = _time_ms(max(cycles)) + days * DAY_MS
        ended = [Ended(trade, _time_ms(trade.minute) + _MID_MINUTE_MS, due_ms, 0) for trade in trades]
        ways[f"T+{days}"] = figures_of(ended, money, Credit(value, value, value))
    counts = (len(trades), without_a_unit, len(trades) - in_money, len({trade.security for trade in trades}))
    return Day(len(names), *counts, asset_text(money)[:3], decimals, tuple(cycles), ways, costs)


def _trades(bars: Sequence[Bar], names: Sequence[str], decimals: int, seed: int) -> list[ObservedTrade]:
    """Return the tape's trades. Their quantities and prices do not depend on the number of members."""
    if len(days := sorted({bar.time.partition(" ")[0] for bar in bars})) > 1:
        hint = "Give a folder with the files of one day"
        raise InvalidInput(f"the tape runs from {days[0]} to {days[-1]}", hint=hint, code="bad_tape")
    accounts, sizes, sides = (
        [genesis_account_id(name) for name in names],
        random.Random(seed),
        random.Random(f"sides {seed}"),
    )
    trades = []
    for bar in bars:
        minute, security, money = _minute(bar), asset_id(f"{bar.isin}@CSDC"), asset_id(f"{bar.currency}@ICBC")
        for quantity, price in expand(bar.to_decimals(decimals), sizes):
            seller, buyer = sides.sample(accounts, 2)
            trades.append(ObservedTrade(minute, seller, buyer, security, quantity, money, quantity * price))
    return trades


def _minute(bar: Bar) -> int:
    """Return a bar's minute. Trades of 23:59 count for 23:58, so that a cycle can close after them."""
    try:
        clock = time.strptime(":".join(bar.time.partition(" ")[2].split(":")[:2]), "%H:%M")
    except ValueError:
        what = f"{bar.time!r} is not a day with a time such as 09:30"
        raise InvalidInput(what, where=f"a bar of {bar.isin}", code="bad_tape") from None
    return min(60 * clock.tm_hour + clock.tm_min, _LAST_MINUTE - 1)


def _time_ms(minute: int) -> int:
    return START_MS + 60_000 * minute


class _Run:
    """A separate ledger for one settlement method. ``cycles`` maps the minute of each close to its trades."""

    def __init__(
        self,
        names: list[str],
        trades: list[ObservedTrade],
        cycles: dict[int, list[ObservedTrade]],
        decimals: int,
        *,
        is_net: bool,
    ) -> None:
        self._names, self._trades, self._cycles, self._is_net = names, trades, cycles, is_net
        self._identifiers: list[bytes] = []
        self._opening: dict[Position, int] = funding_for(cycles.values() if is_net else zip(trades))
        roles = {"csdc": ("depository", "issuer"), "icbc": ("bank",), "venue": ("venue",)}
        self._chain = chain = Chain(roles | dict.fromkeys(names, ("broker",)))
        moneys, turnover = dict.fromkeys(trade.money for trade in trades), sum(trade.cash for trade in trades)
        market: list[Operation] = [
            SetCalendar(_VENUE, _MARKET, NO_OFFSET, (), (), 0, 1_440, max(cycles), Lateness.REFUSE),
            *(Define(money, AssetKind.MONEY, decimals, _BANK, asset_text(money)) for money in moneys),
        ]
        if is_net:
            market.append(SetNetting(_VENUE, _MARKET, NettingMode.BOTH, tuple(cycles)))
        for security in dict.fromkeys(trade.security for trade in trades):
            market.append(Define(security, AssetKind.SECURITY, 0, _DEPOSITORY, asset_text(security)))
            market.append(SetVenue(_DEPOSITORY, security, _VENUE, True))
        self._send(START_MS, (chain.signed(each, *roles) for each in market))
        issues = [Issue(*position, units) for position, units in self._opening.items()]
        self._send(START_MS, (chain.signed_all(issues[at : at + 200], *roles) for at in range(0, len(issues), 200)))
        for name in names:
            account = genesis_account_id(name)
            lines = [SetLimit(_BANK, account, LimitKind.CREDIT, money, turnover) for money in moneys]
            self._send(START_MS, [chain.signed_all([AuthoriseVenue(account, _VENUE, True), *lines], name, "icbc")])

    def _send(self, time_ms: int, transactions: Iterable[bytes]) -> list[float]:
        signed = list(transactions)
        return [self._chain.block(time_ms, signed[at : at + _PER_BLOCK])[1] for at in range(0, len(signed), _PER_BLOCK)]

    def _transaction(self, trade: ObservedTrade) -> bytes:
        salt = len(self._identifiers).to_bytes(16, "big")
        instruct = Instruct(_VENUE, salt, Origin.VENUE, b"", "", _DAY, _DAY, _MARKET, 0, 2, trade.legs)
        self._identifiers.append(identifier := instruct.id)
        return self._chain.signed_all([instruct] if self._is_net else [instruct, Settle(identifier, _VENUE)], "venue")

    def settle(self) -> Cost:
        begun_s, seconds = time.monotonic(), []
        for close, trades in self._cycles.items():
            for minute, of_minute in groupby(trades, attrgetter("minute")):
                seconds += self._send(_time_ms(minute) + _MID_MINUTE_MS, map(self._transaction, of_minute))
            while (block := self._chain.block(_time_ms(close)))[0].due.cost:
                seconds.append(block[1])
        return Cost(len(seconds), round(sum(seconds), 3), round(time.monotonic() - begun_s, 3))

    def ended(self) -> list[Ended]:
        """Return the ledger's outcome of each trade, and check that the holdings match the trades."""
        books, ended = Books(self._chain.version), []
        for position, net in nets_of(self._trades).items():
            assert books.holding(*position).free == self._opening.get(position, 0) + net, "a holding is wrong"
        for number, (trade, identifier) in enumerate(zip(self._trades, self._identifiers, strict=True)):
            row = InstructionRow.decode(self._chain.version.get(InstructionRow.table, identifier) or b"")
            assert row.settlement is Settlement.SETTLED, "a funded trade has not settled"
            batch = row.irrevocable.height if self._is_net else number
            ended.append(Ended(trade, row.entry.time_ms, row.final.time_ms, batch))
        return ended

    def credit(self, money: bytes) -> Credit:
        books = Books(self._chain.version)
        prefixes = [limit_prefix(LimitKind.CREDIT, genesis_account_id(name)) + money for name in self._names]
        lines = [line for prefix in prefixes for _, line in books.rows(LimitRow, prefix)]
        freed = sum(line.freed for line in lines)
        return Credit(freed + sum(line.used for line in lines), freed, sum(line.peak for line in lines))
