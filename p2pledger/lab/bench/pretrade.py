"""Pre-trade checks at one node, while the workload *credit* settles against the same limits.

Calls fall due at fixed moments, whether or not earlier ones are answered. A call's latency runs from its moment to its
answer, so a client that is late counts against the result. Some checks ask for too much; every verdict is verified.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, field
from math import ceil
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.cluster.local import Cluster
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.venue import VENUE
from p2pledger.lab.load.timer import alarm
from p2pledger.lab.load.trades import World
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.primitives.responses.credit import MAX_CHECKS

_DIFFERENT_CALLS: Final = 16
_TOO_MUCH: Final = 2**63
_Columns = tuple[list[bytes], list[bytes], list[int]]


@dataclass
class Checker:
    """Makes and times pre-trade checks.

    Pass ``run`` to ``run_plan`` as ``meanwhile``. Only calls due after the warm-up are timed.
    """

    plan: Plan
    checks_per_s: int = 20_000
    call_size: int = MAX_CHECKS
    latencies_s: list[float] = field(default_factory=list)
    heights: set[int] = field(default_factory=set)
    """The block heights at which the node answered the checks."""
    wrong_calls: int = 0

    async def run(self, cluster: Cluster, world: World, task_status: trio.TaskStatus[None]) -> None:
        rng, size = random.Random(self.plan.seed), self.call_size
        accounts, assets = list(map(genesis_account_id, world.brokers)), list(map(asset_id, world.opening))
        amounts = [100, 200, 500, 1_000, 5_000, _TOO_MUCH]
        calls = [
            (rng.choices(accounts, k=size), rng.choices(assets, k=size), rng.choices(amounts, k=size))
            for _ in range(_DIFFERENT_CALLS)
        ]
        every_s = size / self.checks_per_s
        async with cluster.connect(VENUE.name, cluster.nodes[0]) as client, alarm() as sleep_until:
            task_status.started()
            opened_s = trio.current_time()
            async with trio.open_nursery() as nursery:
                for number in range(ceil(self.plan.seconds / every_s)):
                    due_s, counts = opened_s + number * every_s, (number + 1) * every_s > self.plan.warmup_s
                    await sleep_until(due_s)
                    nursery.start_soon(self._call, client, calls[number % len(calls)], due_s, counts)

    async def _call(self, client: Client, columns: _Columns, due_s: float, counts: bool) -> None:
        answer = await client.check_trades(genesis_account_id(VENUE.name), *columns)
        if counts:
            self.latencies_s.append(trio.current_time() - due_s)
            self.heights.add(answer.height)
        self.wrong_calls += list(map(bool, answer.verdicts)) != [amount == _TOO_MUCH for amount in columns[2]]
