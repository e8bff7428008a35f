"""Queries about the chain after a run: where all nodes agree, who produced its blocks, and its reorganisations.

Simplex and poa stop when idle, so all nodes end at one height. Under the other engines the chain keeps growing. There,
all nodes are asked for the highest final block that all of them have; its header has the root of the state before it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.cluster.local import Cluster
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.responses.queries import ForkLine, NodeStatus

UNREACHABLE: Final = (P2PLedgerError, OSError, trio.BrokenResourceError, trio.ClosedResourceError)
"""The errors of a request to a node that is down, or goes down meanwhile."""
RESTING: Final = ("simplex", "poa")
"""Engines under which the chain stands still when nothing is left to do."""
_QUERY_AGAIN_S: Final = 0.2


@dataclass(frozen=True, slots=True)
class Standing:
    """A node's position in the chain: a final height, the block at that height, and the state root after it."""

    height: int
    block: bytes
    state_root: bytes


async def wait_agreement(cluster: Cluster, within_s: float, least_height: int = 0) -> dict[str, Standing]:
    """Wait until all nodes are idle at the same block beyond ``least_height``, and return each node's position.

    After ``within_s``, return the positions known so far. An unreachable node is left out.
    """
    standings: dict[str, Standing] = {}
    with trio.move_on_after(within_s):
        while True:
            statuses = {name: status for name in cluster.nodes if (status := await _status(cluster, name)) is not None}
            standings = await _standings(cluster, statuses)
            is_busy = any(status.mempool_bytes or status.held_batches for status in statuses.values())
            agreed = len(set(standings.values())) == 1 and len(standings) == len(cluster.nodes)
            if agreed and not is_busy and min(each.height for each in standings.values()) >= least_height:
                break
            await trio.sleep(_QUERY_AGAIN_S)
    return standings


async def _status(cluster: Cluster, name: str) -> NodeStatus | None:
    try:
        async with cluster.connect(node=name) as client:
            return await client.status()
    except UNREACHABLE:
        return None


async def _standings(cluster: Cluster, statuses: Mapping[str, NodeStatus]) -> dict[str, Standing]:
    if cluster.genesis.engine in RESTING:
        return {
            name: Standing(status.final_height, status.final_block, status.state_root)
            for name, status in statuses.items()
        }
    common = min((status.final_height for status in statuses.values()), default=0)
    standings = {}
    for name in statuses:
        try:
            async with cluster.connect(node=name) as client:
                header = await _header(client, common)
                standings[name] = Standing(common - 1, header.parent, header.parent_state_root)
        except UNREACHABLE:
            continue
    return standings


async def _header(client: Client, height: int) -> Header:
    return Block.decode((await client.block(height)).block).header


async def proposers(client: Client, names: Mapping[bytes, str], first: int, last: int) -> dict[str, int]:
    """Count the final blocks from height ``first`` to ``last``, by their producer's name."""
    counts: Counter[str] = Counter(dict.fromkeys(names.values(), 0))
    for height in range(first, last + 1):
        proposer = (await _header(client, height)).proposer
        counts[names.get(proposer, proposer.hex())] += 1
    return dict(counts)


async def forks_of(cluster: Cluster) -> dict[str, tuple[ForkLine, ...]]:
    """Return the last reorganisations of each node that answers."""
    forks = {}
    for name in cluster.nodes:
        try:
            async with cluster.connect(node=name) as client:
                forks[name] = await client.forks()
        except UNREACHABLE:
            continue
    return forks
