"""Saves and restores a running cluster: blocks, votes, clocks, faults, and the state of its clients.

All nodes are closed at one final height, and opened again, in the same processes, on the files that they had or on
those of a snapshot (``snapshots.py``). A single node is never restored on its own.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence, Set
from contextlib import suppress
from typing import Final

import trio

from p2pledger.client.access.added_nodes import added_nodes
from p2pledger.client.access.consortium import load_node_key
from p2pledger.client.api.client import Client
from p2pledger.cluster.node import Node, NodeFailed
from p2pledger.cluster.nodes import Nodes
from p2pledger.cluster.seats import refuse_external
from p2pledger.cluster.snapshots import (
    Snapshot,
    World,
    folder_of,
    nodes_to_restore,
    prepare,
    put_back,
    refuse_name,
    take,
    unnamed,
    world_of,
)
from p2pledger.engine.server.running import ChainStatus
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

_REST_S: Final = 60.0
"""The time limit for the nodes to become idle."""
_POLL_S: Final = 0.005
"""The polling interval while waiting for the nodes to become idle."""
_CLOSE_S: Final = 10.0
"""The seconds that a node gets to close its files before it is killed."""


class Worlds:
    """Takes and restores snapshots of a whole running cluster.

    ``clients`` are notified of each restore. ``follow`` is called with each restarted node, to monitor it.
    """

    def __init__(self, nodes: Nodes, clients: Set[Client], follow: Callable[[Node], None]) -> None:
        self._nodes = nodes
        self._clients = clients
        self._follow = follow
        self._common_heights: dict[str, int] = {}
        """For each snapshot, the height up to which its chain equals the current one.

        When the snapshot is restored, clients keep their cached data up to that height.
        """

    async def keep(self, name: str) -> Snapshot:
        """Pause all nodes at one final height, save their stores as a snapshot, and resume them."""
        nodes, directory = self._nodes, self._nodes.directory
        with trio.CancelScope(shield=True):
            async with nodes.changing:
                self._refuse_absent("no snapshot can be taken, because it must include every validator")
                if name:
                    refuse_name(directory, name)
                else:
                    name = unnamed(directory)
                observers: list[Node] = []
                try:
                    standing = await self._close_at_rest()
                    observers = [node for node in nodes if node.is_running and not node.is_closed]
                    await _of_all(observers, _close)
                    world = World(standing.height, standing.block, nodes.ahead_ms, nodes.faults)
                    taken = await trio.to_thread.run_sync(take, directory, nodes.names, name, world)
                finally:
                    await self._open([node for node in nodes if node.is_closed or node in observers])
        self._common_heights[name] = taken.height
        return taken

    async def go_back(self, name: str) -> Snapshot:
        """Reset all nodes' stores, clocks and injected faults to the snapshot with this name, and return it."""
        nodes, directory = self._nodes, self._nodes.directory
        found, world = world_of(directory, name)
        with trio.CancelScope(shield=True):
            async with nodes.changing:
                self._refuse_absent("the snapshot cannot be restored, because every validator must be reset")
                await self._refuse_external_nodes()
                added = added_nodes(folder_of(directory, name))
                if added == nodes.added and await self._is_now(world):  # Whoever only looked has changed nothing.
                    await self._notify_clients(name)
                    return found
                names = await trio.to_thread.run_sync(nodes_to_restore, directory, name, nodes.consortium.genesis)
                await trio.to_thread.run_sync(prepare, directory, names, name)
                await _of_all(nodes, _close)
                await _of_all((node for node in nodes if added.get(node.name) != nodes.added.get(node.name)), Node.stop)
                try:
                    await trio.to_thread.run_sync(put_back, directory, names, name)
                except P2PLedgerError:
                    await self._open(nodes)
                    raise
                nodes.gather_added()
                await self._notify_clients(name)
                nodes.ahead_ms, nodes.faults, nodes.skipped_ms = world.ahead_ms, world.faults, (0, 0)
                await self._open(nodes)
        return found

    def _refuse_absent(self, what: str) -> None:
        """Raise InvalidInput if a node is being added, or if the cluster does not run all validators.

        A validator that runs elsewhere would not be restored, and would keep the blocks that a restore undoes.
        """
        nodes = self._nodes
        if nodes.adding.locked():
            raise InvalidInput("a node is being added", hint="Try again when that has ended", code="busy")
        for node in nodes:
            load_node_key(nodes.directory, Validator(node.key, name=node.name))
        refuse_external(nodes.external(), what)

    async def _refuse_external_nodes(self) -> None:
        """Refuse a restore if a node that the cluster does not run is connected.

        Even an observer would send the undone blocks back to the validators.
        """
        connected: dict[bytes, str] = {}

        async def query(node: Node) -> None:
            with trio.move_on_after(_CLOSE_S), suppress(NodeFailed):
                connected.update(await node.sessions())

        await _of_all((node for node in self._nodes if node.is_ready), query)
        if external := connected.keys() - {node.key for node in self._nodes}:
            raise InvalidInput(
                "the snapshot cannot be restored, because every connected node must be reset",
                why=f"the cluster does not run these nodes: {', '.join(sorted(connected[key] for key in external))}",
                hint="Stop them, and delete their blocks before they run again",
                code="external_node",
            )

    async def _is_now(self, world: World) -> bool:
        nodes = self._nodes
        if (nodes.ahead_ms, nodes.faults) != (world.ahead_ms, world.faults) or not all(node.is_ready for node in nodes):
            return False
        with suppress(NodeFailed):
            return _one_of(await _of_all(nodes, Node.standing)) == ChainStatus(world.height, world.block, at_rest=True)
        return False

    async def _close_at_rest(self) -> ChainStatus:
        """Close all validators at the same final height, with no transactions in flight.

        An engine that always produces blocks is never idle. Its nodes are closed together, and the lowest height
        counts. A node without a seat may be behind or down, since it has cast no votes that others could contradict.
        """
        seats = self._nodes.validators()
        nodes = [node for node in self._nodes if seats.signer_index(node.key) is not None]
        for node in self._nodes:
            if (node.is_paused and node.is_running) or (node in nodes and not node.is_ready):
                raise InvalidInput(
                    f"{node.name} is {node.describe().state}: all nodes must run and reach the same height",
                    hint=f"First: p2pledger cluster restart {node.name}",
                    code="node_down",
                )
        rests = self._nodes.consortium.genesis.engine == "simplex"
        with trio.move_on_after(_REST_S):
            while True:
                if rests and _one_of(await _of_all(nodes, Node.standing)) is None:
                    await trio.sleep(_POLL_S)
                    continue
                standings = await _of_all(nodes, Node.close)
                if not rests or _one_of(standings):
                    return min(standings, key=lambda standing: standing.height)
                await self._nodes.start([node.name for node in nodes])  # A transaction came in between.
        raise P2PLedgerError(
            f"the nodes did not become idle within {_REST_S:g} s",
            why="transactions keep arriving, or the network is partitioned",
            hint="Stop sending transactions, heal the network, and try again",
            code="timeout",
        )

    async def _notify_clients(self, name: str) -> None:
        common = self._common_heights.get(name, 0)
        self._common_heights = {one: min(common, height) for one, height in self._common_heights.items()}
        for client in tuple(self._clients):
            await client.roll_back(common)

    async def _open(self, nodes: Iterable[Node]) -> None:
        """Start the closed or ended nodes. Clients reconnect on demand, since there may be many."""
        for client in self._clients:
            client.suspend_session()
        was_closed = {node: node.is_closed for node in nodes}
        await self._nodes.start([node.name for node in was_closed])
        for node, is_followed in was_closed.items():
            if not is_followed or node.state == "starting":
                self._follow(node)


def _one_of(standings: Sequence[ChainStatus]) -> ChainStatus | None:
    """Return the nodes' common final block if all are idle at the same one, else None."""
    return standings[0] if standings[0].at_rest and len(set(standings)) == 1 else None


async def _close(node: Node) -> None:
    """Make a node close its files and sockets. If that fails, kill it, which may lose its unstored records."""
    if node.is_ready:
        with trio.move_on_after(_CLOSE_S), suppress(NodeFailed):
            await node.close()
    if not node.is_closed:
        await node.kill()


async def _of_all[T](nodes: Iterable[Node], query: Callable[[Node], Awaitable[T]]) -> list[T]:
    """Ask all nodes concurrently, and return their answers. Raise the first NodeFailed after all have finished."""
    found: list[T] = []
    failures: list[NodeFailed] = []

    async def report(node: Node) -> None:
        try:
            found.append(await query(node))
        except NodeFailed as failure:
            failures.append(failure)

    async with trio.open_nursery() as nursery:
        for node in nodes:
            nursery.start_soon(report, node)
    if failures:
        raise failures[0]
    return found
