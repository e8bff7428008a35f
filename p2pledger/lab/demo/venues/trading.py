"""Plays the day, and the three days after it, on a cluster of processes. The nodes' clocks jump from event to event."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.directory import is_cluster
from p2pledger.client.access.remote import table_rows
from p2pledger.client.api.client import Client
from p2pledger.cluster.local import Cluster
from p2pledger.engine.ledger.tables import Table
from p2pledger.lab.demo.explorer import explored
from p2pledger.lab.demo.live import View
from p2pledger.lab.demo.recount import recount
from p2pledger.lab.demo.venues import opening, plan
from p2pledger.lab.demo.venues.opening import BANK, DEPOSITORY, Act
from p2pledger.lab.demo.venues.plan import MONEY, SHARE, VENUES, WAYS, Way
from p2pledger.lab.demo.venues.results import Failures, Sent, result_of
from p2pledger.lab.load.chain import wait_agreement
from p2pledger.market.holdings.due import DueItem
from p2pledger.oversight.reports.liquidity import Figures, ObservedTrade
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import Instruct, Origin, Settle
from p2pledger.primitives.market.netting import DeclareDefault
from p2pledger.primitives.names import asset_text, genesis_account_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS

_TIMEOUT_S: Final = 60.0
_POLL_AGAIN_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class Report:
    """The day's report.

    ``ways`` and ``failures`` are by settlement model. Amounts are in smallest units of the currency.
    """

    trades: int
    currency: str
    decimals: int
    ways: dict[str, Figures]
    failures: dict[str, Failures]
    state_roots_equal: bool
    supply_conserved: bool
    findings: tuple[str, ...]
    height: int
    seconds: float

    @property
    def passed(self) -> bool:
        return self.state_roots_equal and not self.findings


@asynccontextmanager
async def played(
    view: View, *, validators: int, seed: int, directory: Path | None, explorer: bool
) -> AsyncIterator[Report]:
    """Play the scenario, and yield its report while the cluster and its explorer still run."""
    if directory is not None and is_cluster(directory):
        hint = "The scenario needs a new one: choose another with --directory"
        raise InvalidInput("the directory holds a ledger already", where=str(directory), hint=hint, code="usage")
    began_s = time.monotonic()
    view.echo(
        f"One share, {len(VENUES)} venues, {len(plan.BROKERS)} brokers and {len(plan.BROKER_OF)} funds, seed {seed}"
    )
    view.echo(f"Each trade is made in four markets: {', '.join(way.name for way in WAYS)}. Times are in UTC.")
    cluster = Cluster(
        validators, seed=seed, directory=directory, brokers=0, members=opening.MEMBERS, opening=False, index=explorer
    )
    async with cluster, explored(cluster, view, is_wanted=explorer):
        days = _Days(cluster, await cluster.client(oversees=True), view, seed)
        await days.play()
        yield await days.report(began_s)


class _Days:
    """Runs the trading day and the following days on the cluster.

    All transactions go through one session, so that they stay in order. Under gross settlement the traders hold only
    just enough, so another order could make a trade fail.
    """

    def __init__(self, cluster: Cluster, client: Client, view: View, seed: int) -> None:
        self._cluster, self._client, self._view, self._seed = cluster, client, view, seed
        self._trade_day = self._now_ms() // DAY_MS + 1
        self._trades = {way: way.trades(seed) for way in WAYS}
        self._sent: dict[Way, list[Sent]] = {way: [] for way in WAYS}
        self._reported_cycles = dict.fromkeys(WAYS, 0)
        self._clock = ""

    async def play(self) -> None:
        await self._go_to(0, plan.OPENING)
        for stage in opening.stages(self._seed):
            await self._send(stage)
        self._report("the depository keeps the brokers, the brokers keep the funds, and all have credit lines")
        closes = {close for way in WAYS for close in way.closes}
        for minute in sorted({*plan.ROUNDS, plan.NOON, *closes}):
            await self._go_to(0, minute)
            if minute == plan.NOON:
                await self._default()
            if minute in plan.ROUNDS:
                await self._trade(minute)
        for day in range(1, WAYS[-1].days + 2):
            await self._go_to(day, plan.OPENING)
            await self._return_shares([way for way in WAYS if way.days + 1 == day])
            for minute in sorted(closes):
                await self._go_to(day, minute)

    def _now_ms(self) -> int:
        return time.time_ns() // 1_000_000 + self._cluster.ahead_ms

    def _report(self, sentence: str) -> None:
        self._view.echo(f"{self._clock}  {sentence}")

    async def _go_to(self, day: int, minute: int) -> None:
        """Set the clocks, and report the cycles that close as a result."""
        self._clock = f"T+{day} {minute // 60:02}:{minute % 60:02}"
        time_ms = (self._trade_day + day) * DAY_MS + 60_000 * minute
        self._cluster.advance(timedelta(milliseconds=max(0, time_ms - self._now_ms())))
        await self._wait_for_scheduled_tasks()
        for way in (way for way in WAYS if minute in way.closes):
            for cycle in (await self._client.netting(way.market)).statement.cycles:
                if cycle.closed_ms and cycle.number > self._reported_cycles[way]:
                    self._reported_cycles[way] = cycle.number
                    self._report(
                        f"{way.name}: cycle {cycle.number} settles {cycle.settled} and removes {cycle.removed}"
                    )

    async def _wait_for_scheduled_tasks(self) -> None:
        """Wait until no scheduled task is due."""
        with trio.move_on_after(_TIMEOUT_S):
            while True:
                first = (await self._client.rows(Table.DUE, limit=1)).lines
                due_ms = DueItem.of(first[0][0]).time_ms if first else U64_MAX
                if due_ms > self._now_ms():
                    return
                await trio.sleep(_POLL_AGAIN_S)
        raise P2PLedgerError(f"the tasks due at {self._clock} did not finish within {_TIMEOUT_S:g} s", code="timeout")

    async def _send(self, acts: Sequence[Act]) -> int:
        """Send transactions, and return the milliseconds until all were final."""
        signed = []
        for signers, operations in acts:
            draft = await self._client.draft(operations, genesis_account_id(signers[0]))
            signed.append(draft.sign(map(self._cluster.consortium.keypair, signers)))
        begun_s = time.monotonic()
        for act, outcome in zip(acts, await self._client.submit_and_wait(signed, timeout_s=_TIMEOUT_S), strict=True):
            if outcome.code:
                what = f"a transaction of {act.signers[0]} was refused at {self._clock}"
                raise P2PLedgerError(what, why=outcome.rule, code=Reason(outcome.code).title)
        return round(1_000 * (time.monotonic() - begun_s))

    async def _trade(self, minute: int) -> None:
        """Run each venue's pre-trade checks on both sides of its trades, and enter the trades that pass."""
        numbers = [number for number, trade in enumerate(self._trades[WAYS[0]]) if trade.minute == minute]
        stopped: set[tuple[Way, int]] = set()
        for venue in VENUES:
            requested = [(way, number) for way in WAYS for number in numbers if _venue_of(number) == venue]
            legs = [leg for way, number in requested for leg in self._trades[way][number].legs]
            columns = [leg.giver for leg in legs], [leg.asset for leg in legs], [leg.amount for leg in legs]
            answer = await self._client.check_trades(genesis_account_id(venue), *columns)
            stopped.update(requested[at // 2] for at, verdict in enumerate(answer.verdicts) if verdict)
        acts, entered = [], []
        for way, number in ((way, number) for way in WAYS for number in numbers if (way, number) not in stopped):
            trade = self._trades[way][number]
            instruct = self._instruct(way, number, trade)
            waits = way.closes or trade.seller == way.account(plan.LATE)
            acts.append(
                Act((_venue_of(number),), [instruct] if waits else [instruct, Settle(instruct.id, instruct.by)])
            )
            entered.append((way, trade, instruct.id))
        took_ms = await self._send(acts)
        for way, trade, identifier in entered:
            self._sent[way].append(Sent(trade, identifier, took_ms))
        checks = f"; pre-trade checks stop {len({number for _, number in stopped})}" if stopped else ""
        self._report(f"{len(numbers)} trades near {plan.price_at(minute) / 100:.2f}{checks}")

    def _instruct(self, way: Way, number: int, trade: ObservedTrade) -> Instruct:
        venue, reference = genesis_account_id(_venue_of(number)), f"{way.market}-{number + 1}"
        salt, days = reference.encode().ljust(16), (self._trade_day, self._trade_day + way.days)
        return Instruct(venue, salt, Origin.VENUE, b"", reference, *days, way.market, 0, 2, trade.legs)

    async def _default(self) -> None:
        price = plan.price_at(plan.NOON) / 100
        operations: list[Operation] = [PublishValue(DEPOSITORY, asset_text(SHARE), self._trade_day, f"{price:g}")]
        for way in WAYS:
            broker = way.account(plan.FAILING)
            operations += [SetLimit(BANK, broker, LimitKind.CREDIT, asset, 0) for asset in (MONEY, SHARE)]
            operations.append(DeclareDefault(broker, way.market))
        await self._send([Act(("CSDC", "ICBC"), operations)])
        await self._wait_for_scheduled_tasks()
        self._report(f"{plan.FAILING} fails: its credit is cut, and its open trades are closed out at {price:.2f}")

    async def _return_shares(self, ways: Sequence[Way]) -> None:
        late = [self._trades[way][-1] for way in ways]
        await self._send([Act(("CSDC",), [Transfer(DEPOSITORY, each.seller, SHARE, each.quantity) for each in late])])
        self._report(f"{' and '.join(way.name for way in ways)}: {plan.LATE} has the shares that it sold, one day late")

    async def report(self, began_s: float) -> Report:
        client, cluster = self._client, self._cluster
        height, tables = await table_rows(client, (Table.INSTRUCTIONS,))
        rows = tables[Table.INSTRUCTIONS]
        results = {way.name: await result_of(client, way, self._seed, self._sent[way], rows) for way in WAYS}
        standings = await wait_agreement(cluster, _TIMEOUT_S, height)
        supply = [*(await client.supply()).findings, *(await recount(client))[1]]
        return Report(
            trades=len(self._trades[WAYS[0]]),
            currency=asset_text(MONEY)[:3],
            decimals=plan.DECIMALS,
            ways={name: result.figures for name, result in results.items()},
            failures={name: result.failures for name, result in results.items()},
            state_roots_equal=len(standings) == len(cluster.nodes) and len(set(standings.values())) == 1,
            supply_conserved=not supply,
            findings=(*supply, *(finding for result in results.values() for finding in result.findings)),
            height=height,
            seconds=round(time.monotonic() - began_s, 2),
        )


def _venue_of(number: int) -> str:
    return VENUES[number % len(VENUES)]
