"""A surge: more trades than blocks can hold, and a vote that raises the capacity while they keep coming.

The nodes are processes, and none is restarted. Proposal and votes overtake the queued trades. Latency runs from the
moment a trade was due, and a trade belongs to the phase in which it became final.
"""

from __future__ import annotations

import sys
from bisect import bisect_right
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.consortium import BANK
from p2pledger.cluster.local import Cluster
from p2pledger.lab.bench.capacity_vote import vote
from p2pledger.lab.bench.workloads import BROKERS, workload
from p2pledger.lab.load.cluster_queries import open_world
from p2pledger.lab.load.direct import DirectSession
from p2pledger.lab.load.generator import Load, percentile
from p2pledger.lab.load.orders import OrderDesk
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.errors import InvalidInput

_VALIDATORS: Final = 4
_FACTOR: Final = 4
_INTERVAL_MS: Final = 200
"""The minimum block interval. It makes block capacity the bottleneck, rather than the machine."""
_TRADE_BYTES: Final = 457
_OVERLOAD: Final = 1.3
"""The offered load, as a multiple of the initial block capacity."""
_VOTE_AT: Final = 0.2
"""The share of the run after which the proposal is made."""
_TIMEOUT_S: Final = 120.0


@dataclass(frozen=True, slots=True)
class Phase:
    """One phase of a surge.

    ``queue`` counts the trades that were due and not final at its end. ``fullest_block`` is the most trades in one
    block.
    """

    what: str
    block_bytes: int
    seconds: float
    trades_per_s: float
    fullest_block: int
    queue: int
    p50_ms: int
    p99_ms: int


@dataclass(frozen=True, slots=True)
class Surge:
    """The result of a surge. ``vote_s`` runs from the proposal until the new capacity was in force."""

    offered_per_s: float
    submitted: int
    committed: int
    vote_s: float
    phases: tuple[Phase, ...]


async def measure(
    block_bytes: int,
    seconds: float,
    echo: Callable[[str], None],
    vote_at: float = _VOTE_AT,
    *,
    overrides: Mapping[str, int] | None = None,
    network: Path | None = None,
    keep: Callable[[tuple[Phase, ...]], None] = lambda phases: None,
) -> Surge:
    """Run a surge on a new cluster. Phases for which the load ended too early are left out.

    ``keep`` gets the phases even if the load is interrupted.
    """
    if not 1 <= seconds <= 600:
        raise InvalidInput("a surge must last from 1 to 600 seconds", code="usage")
    rate = _OVERLOAD * block_bytes / _TRADE_BYTES * 1_000 / _INTERVAL_MS
    moments = [number / rate for number in range(round(rate * seconds))]
    source = workload("dvp", len(moments), 1, money_register=BANK)
    parameters = replace(
        Parameters().with_overrides(overrides or {}),
        block_bytes=block_bytes,
        max_batch_bytes=block_bytes // 8,
        max_transaction_bytes=block_bytes // 10,
        block_interval_ms=_INTERVAL_MS,
        batch_delay_ms=_INTERVAL_MS,
        view_timeout_ms=4_000,
    )
    echo(f"starting {_VALIDATORS} validators")
    async with Cluster(
        _VALIDATORS, seed=1, brokers=len(BROKERS), parameters=parameters, opening=False, network=network
    ) as cluster:
        await open_world(cluster, source.world, timeout_s=_TIMEOUT_S)

        @asynccontextmanager
        async def gateway(index: int) -> AsyncIterator[DirectSession]:
            async with cluster.connect(BROKERS[index], cluster.nodes[index]) as client:
                yield DirectSession(client)

        desk = OrderDesk(cluster.consortium, 1)
        orders = (desk.sign(trade, parameters.replay_window) for trade in source.trades)
        load = Load(
            orders, moments=moments, nodes=_VALIDATORS, gateways=_VALIDATORS, connect=gateway, max_wait_s=_TIMEOUT_S,
            slot_s=0.02,
        )  # fmt: skip
        await load.sign_ahead()
        echo(f"{rate:,.0f} trades a second for {seconds:g} s")
        height = sys.maxsize
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(load.run)
                await load.opened.wait()
                await trio.sleep_until(load.started_s + vote_at * seconds)
                echo(f"voting for blocks of {_FACTOR * block_bytes:,} bytes")
                height = await vote(cluster, {"block_bytes": _FACTOR * block_bytes})
        finally:
            keep(phases := _phases(load, height, block_bytes, seconds))
    return Surge(rate, load.count, load.result().committed, phases[0].seconds - vote_at * seconds, phases)


def _phases(load: Load, last_old: int, block_bytes: int, seconds: float) -> tuple[Phase, ...]:
    """Return three phases: before the change, while the larger blocks are at least half full, and
    until the load ends.
    """
    blocks: dict[int, list[int]] = {}
    for number in sorted(load.latencies_s.keys() & load.heights, key=load.heights.__getitem__):
        blocks.setdefault(load.heights[number], []).append(number)
    final_s = {height: max(load.moments[at] + load.latencies_s[at] for at in each) for height, each in blocks.items()}
    half = _FACTOR * block_bytes // _TRADE_BYTES // 2
    drained = next((height - 1 for height in blocks if height > last_old and len(blocks[height]) < half), sys.maxsize)
    phases, begun_s, done = [], 0.0, 0
    for what, factor, heights in (
        ("before", 1, [height for height in blocks if height <= last_old]),
        ("catching up", _FACTOR, [height for height in blocks if last_old < height <= drained]),
        ("after", _FACTOR, [height for height in blocks if height > drained and final_s[height] <= seconds]),
    ):
        if heights:
            latencies = sorted(load.latencies_s[number] for height in heights for number in blocks[height])
            end_s, done = final_s[heights[-1]], done + len(latencies)
            took_s = max(end_s - begun_s, 0.001)
            fullest, queue = max(len(blocks[height]) for height in heights), bisect_right(load.moments, end_s) - done
            p50_ms, p99_ms = (round(1_000 * percentile(latencies, share)) for share in (0.5, 0.99))
            phases.append(
                Phase(what, factor * block_bytes, took_s, len(latencies) / took_s, fullest, queue, p50_ms, p99_ms)
            )
            begun_s = end_s
    return tuple(phases)
