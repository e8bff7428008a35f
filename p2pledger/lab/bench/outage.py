"""A run of ``settlement_run.py`` during which one validator is down."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import trio

from p2pledger.cluster.local import Cluster
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.settlement_run import Plan, Run, run_plan
from p2pledger.lab.load.trades import World

_DRAIN_S: Final = 2.0


def most_central(names: Sequence[str], topology: Topology) -> str:
    """Return the validator that is nearest to the others. The first one is spared, since it may keep the index."""
    return min(names[:0:-1], key=lambda a: sum(topology.link_shape(a, b).latency_us for b in names if b != a))


async def run_with_outage(plan: Plan, progress: Progress, *, rules: int | None = None) -> Run:
    """Kill the most central validator before the window. It returns afterwards, and must agree with the others."""

    async def kill_and_restart(cluster: Cluster, world: World, *, task_status: trio.TaskStatus[None]) -> None:
        name = most_central(cluster.nodes, Topology.parse(plan.network))
        await cluster.kill(name)
        task_status.started()
        await trio.sleep(plan.seconds + _DRAIN_S)
        await cluster.restart(name)

    return await run_plan(plan, progress, kill_and_restart, rules=rules)
