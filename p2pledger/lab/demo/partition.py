"""Partitions the nodes into two halves, and later heals the network.

The partition is real: every node ends its sessions with the other half and refuses new ones. Under simplex both halves
halt, for lack of a quorum. Under pow, pos, dpos and poa, each half builds its own chain. After healing, the engine's
fork choice picks one, and trades that were only on the other go back to *pending* and are applied again.
"""

from __future__ import annotations

from dataclasses import dataclass

import trio

from p2pledger.cluster.local import Cluster
from p2pledger.lab.demo.live import View
from p2pledger.primitives.responses.queries import ForkLine, HeadAnswer

_MEET_WITHIN_S = 30.0
_QUERY_AGAIN_S = 0.1
_LAST_WORDS_S = 1.0
"""The time after which all messages that were in flight across a cut have arrived."""


@dataclass(frozen=True, slots=True)
class Half:
    """One half of a partition: its chain's height before and at the end of the cut, its final height one second into
    the cut and at its end, and whether its chain was kept.
    """

    nodes: tuple[str, ...]
    height_before: int
    height: int
    final_before: int
    final_height: int
    won: bool


@dataclass(frozen=True, slots=True)
class Partition:
    """The result of a partition."""

    seconds: float
    halves: tuple[Half, Half]
    forked: bool
    """Whether the halves had different chains when they met."""
    met_after_s: float
    """The seconds from the end of the cut until all nodes had one head, or until the timeout."""
    depth: int
    """The number of blocks that the losing half abandoned; 0 if none."""
    reason: str
    """The reason for the reorganisation, as a node of the losing half reports it."""


async def cut_and_heal(cluster: Cluster, seconds: float, view: View) -> Partition:
    """Cuts the cluster into halves for more than a second, and waits until all nodes follow one chain again."""
    middle = (len(cluster.nodes) + 1) // 2
    names = tuple(cluster.nodes[:middle]), tuple(cluster.nodes[middle:])
    before = [await _head(cluster, half[0]) for half in names]
    cluster.cut(*names)
    view.echo(f"cut: {', '.join(names[0])} | {', '.join(names[1])}")
    await trio.sleep(_LAST_WORDS_S)
    alone = [await _head(cluster, half[0]) for half in names]
    await trio.sleep(seconds - _LAST_WORDS_S)
    known = [set(await _forks(cluster, half[0])) for half in names]
    apart = [await _head(cluster, half[0]) for half in names]
    cluster.heal()
    view.echo(f"healed: the halves are at heights {apart[0].height} and {apart[1].height}")
    healed_s = trio.current_time()
    forked = apart[0].block != apart[1].block
    new: list[list[ForkLine]] = [[], []]
    with trio.move_on_after(_MEET_WITHIN_S):
        while True:
            new = [
                [fork for fork in await _forks(cluster, half[0]) if fork not in known[i]]
                for i, half in enumerate(names)
            ]
            together = [await _head(cluster, half[0]) for half in names]
            if together[0].block == together[1].block and (not forked or any(new) or not _may_leave(cluster)):
                break
            await trio.sleep(_QUERY_AGAIN_S)
    met_after_s = trio.current_time() - healed_s
    # The half that lost has given up the most.
    deepest = [max(forks, key=lambda fork: fork.depth, default=None) for forks in new]
    depths = [0 if fork is None else fork.depth for fork in deepest]
    lost = depths.index(max(depths))
    fork = deepest[lost]
    halves = [
        Half(
            names[i],
            before[i].height,
            apart[i].height,
            alone[i].final_height,
            apart[i].final_height,
            won=fork is not None and i != lost,
        )
        for i in range(2)
    ]
    if fork is not None:
        winner = ", ".join(halves[1 - lost].nodes)
        view.echo(f"one chain again after {met_after_s:.1f} s, that of {winner}: {fork.reason}")
    reason = "" if fork is None else fork.reason
    return Partition(seconds, (halves[0], halves[1]), forked, round(met_after_s, 2), max(depths), reason)


def _may_leave(cluster: Cluster) -> bool:
    """Return whether a node may abandon a chain. Under simplex it cannot, since at most one chain can grow."""
    return cluster.genesis.engine != "simplex"


async def _head(cluster: Cluster, name: str) -> HeadAnswer:
    async with cluster.connect(node=name) as client:
        return await client.head()


async def _forks(cluster: Cluster, name: str) -> tuple[ForkLine, ...]:
    async with cluster.connect(node=name) as client:
        return await client.forks()
