"""Latency and throughput of trades across two clusters, beside local trades in the same run.

Both earmarks of a trade are signed beforehand and submitted at the same scheduled time, whether or not earlier trades
have finished. A trade's latency runs from then until a client has seen it settled on both ledgers; about five trades a
second are watched, since watching all would load the nodes. A local trade's latency runs until its receipt. The relayer
has a process of its own.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random
from statistics import median
from typing import Final

import trio

from p2pledger.client.access.directory import usage_of
from p2pledger.client.api.client import Client
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.lab.bench.two_ledgers.sales import BOND, BROKERS, MONEY, balances, discrepancies, sale
from p2pledger.lab.bench.two_ledgers.worker import RELAY, Worker
from p2pledger.primitives.chain.transactions import Transaction, Transfer
from p2pledger.primitives.market.cross_ledger import CrossTerms
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.services.relay.clusters import CASH, SECURITIES, LinkedClusters, linked_clusters
from p2pledger.services.relay.views import hash_of, links_of, trade_on

MAX_RATIO: Final = 8.0
"""The target for the median latency, as a multiple of a local trade's."""
_LIGHT_RATE: Final = 5.0
_LOCAL_RATE: Final = 5.0
_TICK_S: Final = 0.02
_DRAIN_S: Final = 120.0


@dataclass(frozen=True, slots=True)
class Phase:
    """The result of one load.

    ``settled_per_s`` counts from the first submission to the last finish. ``cpu_ms`` is per trade.
    """

    offered_per_s: float
    trades: int
    settled_per_s: float
    median_ms: float
    p90_ms: float
    local_median_ms: float
    ratio: float
    nodes_cpu_ms: float
    relayer_cpu_ms: float
    clients_cpu_ms: float
    findings: tuple[str, ...]


async def measure(
    rate_per_s: float,
    seconds: float,
    *,
    validators: int,
    seed: int,
    report: Callable[[str], None],
    overrides: Mapping[str, int] | None = None,
    network: Path | None = None,
    keep: Callable[[Phase], None] = lambda phase: None,
) -> list[Phase]:
    """Run a light load and then the given one, each for ``seconds``."""
    report(f"starting two networks of {validators} validators")
    overrides = {"replay_window": 10_000 + round(250 * seconds), **(overrides or {})}
    async with linked_clusters(
        seed=seed, relay=False, validators=validators, overrides=overrides, network=network
    ) as pair:
        relayer, random, phases = Worker(pair.directory, RELAY), Random(seed), []
        await relayer.start()
        try:
            for rate in sorted({min(_LIGHT_RATE, rate_per_s), rate_per_s}):
                report(f"{rate:g} trades a second")
                phases.append(await _Run(pair, relayer, random).run(rate, seconds))
                keep(phases[-1])
        finally:
            await relayer.kill()
    return phases


class _Run:
    def __init__(self, pair: LinkedClusters, relayer: Worker, random: Random) -> None:
        self._pair, self._relayer, self._random = pair, relayer, random
        self._clients = {on: ledger.client for on, ledger in pair.ledgers.ledgers.items()}
        self._earmarked: dict[str, dict[bytes, trio.Event]] = {}
        self._finished_s: dict[str, dict[bytes, float]] = {on: {} for on in self._clients}
        self._local_s: list[float] = []

    async def run(self, rate_per_s: float, seconds: float) -> Phase:
        linked, count = self._pair.ledgers, max(1, round(rate_per_s * seconds))
        opening, deadline_ms = await balances(linked), await linked[CASH].clock_ms() + 86_400_000
        trades = [sale(self._random, linked, deadline_ms) for _ in range(count)]
        signed = {on: [self._earmark(on, terms) for terms in trades] for on in self._clients}
        local = [data for _ in range(max(1, round(_LOCAL_RATE * seconds / 2))) for data in self._local_trades()]
        ids, submitted_s = [terms.id for terms in trades], list[float]()
        watched = sorted({*range(0, count, max(1, round(rate_per_s / _LIGHT_RATE))), count - 1})
        self._earmarked = {on: {trade: trio.Event() for trade in ids} for on in self._clients}
        cpu_before, began_s = self._cpu_s(), trio.current_time()
        with trio.move_on_after(seconds + _DRAIN_S) as timeout:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._trade_locally, local, began_s, nursery)
                for on in self._clients:
                    nursery.start_soon(self._observe, on, [ids[number] for number in watched])
                while (first := len(submitted_s)) < count:
                    await trio.sleep_until(due_s := began_s + first / rate_per_s)
                    last = min(count, first + max(1, round(rate_per_s * _TICK_S)))
                    submitted_s += [due_s] * (last - first)
                    for on in self._clients:
                        nursery.start_soon(self._submit, on, ids[first:last], signed[on][first:last])
        if timeout.cancelled_caught:
            raise TimedOut(f"the trades were not finished {_DRAIN_S:g} s after the last one")
        cpu_ms = [1_000 * (after - before) / count for before, after in zip(cpu_before, self._cpu_s(), strict=True)]
        ends_s = {number: max(each[ids[number]] for each in self._finished_s.values()) for number in watched}
        took_ms = sorted(1_000 * (end_s - submitted_s[number]) for number, end_s in ends_s.items())
        local_ms, rate = 1_000 * median(self._local_s), count / max(seconds, trio.current_time() - began_s)
        latencies = median(took_ms), took_ms[len(took_ms) * 9 // 10], local_ms, median(took_ms) / local_ms
        findings = tuple(await discrepancies(linked, opening, trades))
        return Phase(rate_per_s, count, rate, *latencies, cpu_ms[0], cpu_ms[1], cpu_ms[2], findings)

    def _earmark(self, on: str, terms: CrossTerms) -> bytes:
        earmark = terms.earmark(hash_of(self._clients[on]))
        return self._signed(on, [earmark], [earmark.legs[0].deliverer])

    def _local_trades(self) -> list[bytes]:
        """Return a sale and its reversal, which leave the balances as they were."""
        pair = self._random.sample(list(BROKERS), 2)
        return [
            self._signed(SECURITIES, [Transfer(seller, buyer, BOND, 1), Transfer(buyer, seller, MONEY, 10_000)], pair)
            for seller, buyer in (pair, pair[::-1])
        ]

    def _signed(self, on: str, operations: Sequence[Operation], signers: Sequence[bytes]) -> bytes:
        cluster, salt = self._pair.clusters[on], os.urandom(16)
        valid_until = self._clients[on].seen_height + cluster.genesis.parameters.replay_window
        transaction = Transaction(cluster.genesis.network_id, valid_until, salt, signers[0], tuple(operations), 0)
        return transaction.sign(cluster.consortium.member_keys[BROKERS[signer]] for signer in signers)

    async def _submit(self, on: str, trades: Sequence[bytes], signed: Sequence[bytes]) -> None:
        outcomes = await self._clients[on].submit_and_wait(signed, timeout_s=_DRAIN_S)
        for trade, outcome in zip(trades, outcomes, strict=True):
            outcome.check()
            self._earmarked[on][trade].set()

    async def _trade_locally(self, signed: Sequence[bytes], began_s: float, nursery: trio.Nursery) -> None:
        async def trade(client: Client, data: bytes, due_s: float) -> None:
            (await client.submit_and_wait([data], timeout_s=_DRAIN_S))[0].check()
            self._local_s.append(trio.current_time() - due_s)

        for number, data in enumerate(signed):
            await trio.sleep_until(due_s := began_s + (number + self._random.random()) / _LOCAL_RATE)
            nursery.start_soon(trade, self._clients[SECURITIES], data, due_s)

    async def _observe(self, on: str, watched: Sequence[bytes]) -> None:
        """Watch these trades in order, and then wait until no earmark is open."""
        client = self._clients[on]
        for trade in watched:
            await self._earmarked[on][trade].wait()
            while not (answer := await trade_on(client, trade)).statement.finished_ms:
                await client.next_block(answer.height)
            self._finished_s[on][trade] = trio.current_time()
        while (links := await links_of(client)).statement.lines[0].open:
            await client.next_block(links.height)

    def _cpu_s(self) -> tuple[float, float, float]:
        nodes = [node.process for cluster in self._pair.clusters.values() for node in cluster.ps()]
        nodes_s = sum(usage_of(process.pid).cpu_s for process in nodes if process)
        return nodes_s, usage_of(self._relayer.process.pid).cpu_s, time.process_time()
