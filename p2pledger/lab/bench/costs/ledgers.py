"""Runs the workload of the cost comparison on a cluster of real processes.

The trades of each business day run in two parts. The first tenth arrives at a fixed rate, and gives the latencies. The
rest arrives at once, and gives the throughput. After each day the books of every node are reconciled.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from itertools import groupby
from math import ceil
from pathlib import Path
from typing import Final

from p2pledger.cluster.local import Cluster
from p2pledger.lab.bench.costs import injections
from p2pledger.lab.bench.costs.findings import Findings, Phase, bond_totals, unreconciled
from p2pledger.lab.load.chain import wait_agreement
from p2pledger.lab.load.cluster_queries import holdings_of, open_world
from p2pledger.lab.load.direct import DirectSession
from p2pledger.lab.load.generator import Load
from p2pledger.lab.load.orders import OrderDesk
from p2pledger.lab.load.trades import Instrument, Trade, World
from p2pledger.lab.sim.baseline import BONDS, BROKERS, CASH, REGISTERS, Holdings, Sale, opening_holdings
from p2pledger.primitives.errors import P2PLedgerError

PACED_SHARE: Final = 0.1
_GATEWAYS: Final = 4
_TIMEOUT_S: Final = 120.0
_TIMEOUT_PER_EXECUTION_S: Final = 0.005
"""The waiting time to allow per trade and node, in seconds.

The last trade of a burst waits until every node has executed all the others, on shared cores.
"""
_ONE_EPOCH: Final = {"epoch_blocks": 10_000_000, "replay_window": 1_000_000}
"""One long epoch, so that proofs need no validator-set proofs and trades signed in advance do not expire."""
_WORLD: Final = World(
    BROKERS,
    tuple(Instrument(isin, "Government bond", REGISTERS) for isin in BONDS),
    ((CASH, 2, "Renminbi"),),
    {asset: units for (asset, _), units in opening_holdings().items()},
)


async def settle_on_ledger(
    trades: Sequence[Sale],
    validators: int,
    seed: int,
    rate_per_s: float,
    overrides: Mapping[str, int] | None = None,
    network: Path | None = None,
) -> Findings:
    overrides = {**(overrides or {}), **_ONE_EPOCH}
    async with Cluster(
        validators, seed=seed, brokers=len(BROKERS), opening=False, overrides=overrides, network=network
    ) as cluster:
        await open_world(cluster, _WORLD, timeout_s=_TIMEOUT_S)
        desk, paced, burst = OrderDesk(cluster.consortium, seed), Phase(), Phase()
        latencies_s: list[float] = []
        holdings: list[Holdings] = []
        reconciliations = breaks = 0
        for _, of_day in groupby(trades, lambda sale: sale.time_s // 86_400):  # Market hours lie within one UTC day.
            day = list(of_day)
            first = ceil(PACED_SHARE * len(day))
            load, paced = await _run(cluster, desk, day[:first], 1 / rate_per_s, paced)
            latencies_s += load.latencies_s.values()
            if day[first:]:
                _, burst = await _run(cluster, desk, day[first:], 0.0, burst)
            holdings = await _holdings_by_node(cluster)
            reconciliations += len(BONDS)
            breaks += len(set().union(*(unreconciled(bond_totals(each)) for each in holdings)))
        if any(each != holdings[0] for each in holdings):
            raise P2PLedgerError("the nodes report different holdings at one height", code="holdings_differ")
        async with cluster.connect() as client:
            disputes = await injections.stage_disputes(client, cluster.consortium)
            injected = await injections.inject_false_statements(client, cluster.consortium)
            rule_steps = await injections.count_rule_steps(client, cluster.consortium)
        return Findings(
            is_measured=True,
            systems=len(cluster.nodes),
            latencies_s=tuple(latencies_s),
            unsettled=len(trades) - paced.settled - burst.settled,
            holdings=holdings[0],
            reconciliations=reconciliations,
            breaks=breaks,
            injections=injected,
            disputes=disputes,
            paced=paced,
            burst=burst,
            outage_steps=await injections.count_outage_steps(cluster),
            rule_steps=rule_steps,
        )


def _trade(sale: Sale) -> Trade:
    source, target = f"{sale.isin}@{sale.source}", f"{sale.isin}@{sale.target}"
    return Trade(sale.number, sale.seller, sale.buyer, source, target, sale.quantity, CASH, sale.price)


async def _run(
    cluster: Cluster, desk: OrderDesk, sales: Sequence[Sale], interval_s: float, before: Phase
) -> tuple[Load, Phase]:
    """Settle trades that arrive at this interval, and add their cost to a phase. Signing is not measured."""

    @asynccontextmanager
    async def connect(index: int) -> AsyncIterator[DirectSession]:
        async with cluster.connect(BROKERS[index % len(BROKERS)], cluster.nodes[index]) as client:
            yield DirectSession(client)

    async def used() -> tuple[float, int]:
        stats = [await cluster.node(name).stats() for name in cluster.nodes]
        return sum(each.cpu_s for each in stats), sum(each.bytes_in for each in stats)

    load = Load(
        (desk.sign(_trade(sale), _ONE_EPOCH["replay_window"]) for sale in sales),
        moments=[number * interval_s for number in range(len(sales))],
        nodes=len(cluster.nodes),
        gateways=_GATEWAYS,
        connect=connect,
        max_wait_s=_TIMEOUT_S + len(sales) * len(cluster.nodes) * _TIMEOUT_PER_EXECUTION_S,
        signed_ahead=len(sales),
    )
    await load.sign_ahead()
    begun = await used()
    await load.run()
    result = load.result()
    await wait_agreement(cluster, _TIMEOUT_S, load.last_height)  # The work of the slowest node counts too.
    ended = await used()
    return load, Phase(
        before.settled + result.committed,
        before.seconds + result.last_final_s,
        before.cpu_s + ended[0] - begun[0],
        before.bytes_in + ended[1] - begun[1],
    )


async def _holdings_by_node(cluster: Cluster) -> list[Holdings]:
    found: list[Holdings] = []
    for name in cluster.nodes:
        async with cluster.connect(node=name) as client:
            found.append(await holdings_of(client, BROKERS, list(_WORLD.opening)))
    return found
