"""How long a distant validator takes to make up an absence, while the other three keep trading.

    python benchmarks/bench_catch_up.py
    python benchmarks/bench_catch_up.py --real

The three are near each other, and have a new network's pace or ``--interval``. The fourth has caught up once it lacks
no block that was final at the first validator a second earlier.

By default the network is that of ``bench sim predict`` with free processors and syncs of 1 ms, so only the links and
the protocol count, and the figures repeat. ``--charge-cpu`` gives each validator one core of this machine's speed.
``--real`` runs a local cluster of processes with delayed links. Its time includes the start of the process.

Exit code 1 if the validator does not catch up within ``--limit`` seconds.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count, cycle
from math import inf
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.consortium import BANK
from p2pledger.cluster.local import Cluster
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.predict.placement import names_of
from p2pledger.lab.bench.predict.trial import Setup, Silent, Trial
from p2pledger.lab.bench.workloads import BROKERS
from p2pledger.lab.load.cluster_queries import open_world
from p2pledger.lab.load.orders import OrderDesk
from p2pledger.lab.load.trades import generated_trades, generated_world
from p2pledger.lab.sim.timed import Costs, TimedNetwork
from p2pledger.primitives.chain.pace import NEW_NETWORK_INTERVAL_MS
from p2pledger.primitives.errors import P2PLedgerError

_POLLS_PER_S: Final = 10
_SPAN_S: Final = 3.0
"""The simulated load is offered in spans of this length."""


@dataclass(frozen=True, slots=True)
class Plan:
    away_s: float = 180.0
    round_trip_ms: float = 200.0
    rate: float = 50.0
    limit_s: float = 120.0
    interval_ms: int = NEW_NETWORK_INTERVAL_MS

    @property
    def parameters(self) -> dict[str, int]:
        return {"block_interval_ms": self.interval_ms}


def simulate(
    plan: Plan, *, charges_cpu: bool = False, on_return: Callable[[TimedNetwork], None] = lambda network: None
) -> tuple[int, float]:
    """Return the missed blocks, and the seconds that the validator took to catch up; infinite if it did not."""
    *near, far = names_of(4)
    links = (f'[[links]]\nbetween = ["{name}", "{far}"]\nlatency_ms = {plan.round_trip_ms / 2}\n' for name in near)
    setup = Setup(4, Topology.parse("[network]\nlatency_ms = 0.5\n" + "".join(links)), plan.parameters)
    meter_ns = time.thread_time_ns if charges_cpu else lambda: 0
    trial = Trial(setup, Costs(sync_waits_us=(1_000,)), Silent(), meter_ns=meter_ns)
    network = trial.network
    first, *_, absent = network.validators
    network.run_until(network.now_us + 2_000_000)
    back_us = network.now_us + round(1e6 * plan.away_s)
    absent.disconnect(back_us - network.now_us)
    heights, missed, took_s = deque[int](maxlen=_POLLS_PER_S + 1), 0, inf

    def poll() -> None:
        nonlocal missed, took_s
        if not heights:
            missed = first.peer.final_height - absent.peer.final_height
            on_return(network)
        heights.append(first.peer.final_height)
        if absent.peer.final_height >= heights[0]:
            took_s = (network.now_us - back_us) / 1e6
        else:
            network.after(1_000_000 // _POLLS_PER_S, poll)

    network.at(back_us, poll)
    while took_s == inf and network.now_us < back_us + 1e6 * plan.limit_s:
        trial.offer(plan.rate, _SPAN_S, 0, limit_s=0, origins=len(near))
    return missed, took_s


async def run_processes(plan: Plan, directory: Path) -> tuple[int, float]:
    """Like ``simulate``, on a local cluster."""
    world = generated_world(BANK, BROKERS[:8])
    heights, took_s = deque[int](maxlen=_POLLS_PER_S + 1), inf
    async with Cluster(
        4, directory=directory, overrides=plan.parameters, opening=False, index=False, ready_within_s=600
    ) as cluster:
        *near, far = cluster.nodes
        await open_world(cluster, world, timeout_s=600)
        clients = [await cluster.client(BROKERS[0], name) for name in near]
        heights.append(left_at := await clients[0].final_height())

        async def trade() -> None:
            desk, began_s = OrderDesk(cluster.consortium, 1), trio.current_time()
            for number, client, each in zip(count(), cycle(clients), generated_trades(world, 1, 2**62)):
                await trio.sleep_until(began_s + number / plan.rate)
                nursery.start_soon(client.submit, [desk.sign(each, heights[-1] + 5_000).data])

        async def follow_height() -> None:
            while True:
                await trio.sleep(1 / _POLLS_PER_S)
                heights.append((await clients[0].status()).final_height)

        await cluster.stop(far)
        for name in near:
            cluster.delay(far, name, plan.round_trip_ms / 2)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trade)
            nursery.start_soon(follow_height)
            await trio.sleep(plan.away_s)
            missed, back_s = heights[-1] - left_at, trio.current_time()
            with trio.move_on_after(plan.limit_s):
                await cluster.restart(far)
                async with cluster.connect(BROKERS[0], far) as returned:
                    while (await returned.status()).final_height < heights[0]:  # noqa: ASYNC110
                        await trio.sleep(1 / _POLLS_PER_S)
                took_s = trio.current_time() - back_s
            nursery.cancel_scope.cancel()
    return missed, took_s


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add, usual = parser.add_argument, Plan()
    add("--away", type=float, default=usual.away_s, help="seconds")
    add("--round-trip", type=float, default=usual.round_trip_ms, help="milliseconds")
    add("--rate", type=float, default=usual.rate, help="trades a second")
    add("--limit", type=float, default=usual.limit_s, help="seconds")
    add("--interval", type=int, default=usual.interval_ms, help="block_interval_ms")
    modes = parser.add_mutually_exclusive_group()
    modes.add_argument("--charge-cpu", action="store_true")
    modes.add_argument("--real", action="store_true")
    options = parser.parse_args()
    numbers = options.away, options.round_trip, options.rate, options.limit, options.interval
    if not all(0 < number < inf for number in numbers):
        parser.error("the numbers must be positive")
    try:
        if options.real:
            with tempfile.TemporaryDirectory() as folder:
                missed, took_s = trio.run(run_processes, Plan(*numbers), Path(folder))
        else:
            missed, took_s = simulate(Plan(*numbers), charges_cpu=options.charge_cpu)
    except P2PLedgerError as error:
        sys.exit(f"bench_catch_up: {error}")
    result = f"not caught up after {options.limit:g} s" if took_s == inf else f"caught up in {took_s:.1f} s"
    print(f"{missed:,} blocks behind after {options.away:g} s; {result}")
    return int(took_s == inf)


if __name__ == "__main__":
    run_script(main)
