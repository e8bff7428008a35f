"""The set of nodes of a cluster.

The nodes start concurrently on free ports. Each is then sent its peers' addresses and the active faults, and the start
waits until all are ready. A node that cannot start is skipped if the others are a quorum. A failed node stays down, and
is shown as failed until it is restarted, so that failures are visible.
"""

from __future__ import annotations

import os
import time
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.added_nodes import AddedNode, added_nodes
from p2pledger.client.access.consortium import Consortium, load_node_key, node_directory
from p2pledger.client.access.development import weight_for_finality
from p2pledger.client.access.directory import ClusterState, NodeState, ProcessIdentity
from p2pledger.cluster.faults import Faults
from p2pledger.cluster.node import Node, NodeFailed
from p2pledger.cluster.processes import NodeProcess
from p2pledger.cluster.resume import waits_for
from p2pledger.cluster.seats import external_validators, recorded_validators, refuse_external, with_seats
from p2pledger.cluster.threads import NodeInThread, NodesThread
from p2pledger.engine import system
from p2pledger.engine.directory.config import (
    NETWORK_FILE,
    SERVE_PARTIES_FILE,
    PeerAddress,
    load_config,
    load_manifest,
    write_config,
)
from p2pledger.engine.network.neighbours import neighbours_of
from p2pledger.engine.server.hosting.fork_server import ForkServer
from p2pledger.engine.server.loop.resources import processor_count
from p2pledger.engine.server.safety_stop import require_no_stop
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.key_rings import KeyRing
from p2pledger.primitives.names import suggest_name

HOST: Final = "127.0.0.1"
_POLL_INTERVAL_S: Final = 0.2
_OBSERVER_TIMEOUT_S: Final = 5.0
"""How long a start waits for nodes without a seat, once the validators are ready."""
_NODES_PER_CORE: Final = 8
"""The number of nodes per core beyond which the start timeout grows in proportion, since starting is CPU-bound."""


class Nodes:
    """The nodes of one local cluster. The set is empty until ``gather`` loads them from a directory."""

    def __init__(
        self,
        *,
        trace: bool,
        degree: int,
        ready_within_s: float,
        processes: bool,
        index: bool | str | None = None,
    ) -> None:
        self._trace = trace
        self._index = index
        self._degree = degree
        self._ready_within_s = ready_within_s
        self._thread = None if processes else NodesThread()
        self._fork_servers: list[ForkServer] = []
        self._by_name: dict[str, Node] = {}
        self._saved: ClusterState | None = None
        self.changing = trio.Lock()
        """A lock that is held while a node is started or stopped, since two terminals may ask at once."""
        self.adding = trio.Lock()
        """A lock that is held while a node is added. That takes too long to hold the lock ``changing``."""
        self.adding_step = ""
        """The current step of the task that holds ``adding``, shown to waiting callers."""
        self.added: Mapping[str, AddedNode] = {}
        self.faults = Faults()
        self.ahead_ms = 0
        """How far the clocks of all nodes are ahead of the machine's; negative if they are behind."""
        self.skipped_ms = 0, 0
        """The period (start, end) in ledger time that the clocks have skipped without an outage.

        Tasks in this period run at their due times. It extends from the last jump made without a quorum to the latest
        jump.
        """
        self.is_up = False
        self.is_shaped = False
        """Whether the nodes have a network manifest."""

    def gather(self, directory: Path, consortium: Consortium) -> None:
        """Load the nodes of a directory, without starting them."""
        self.directory, self.consortium = directory, consortium
        self.gather_added()
        if self._index:
            self._index = self.names[0] if self._index is True else self.named(self._index).name

    def gather_added(self) -> None:
        """Load the nodes that were added to the directory, with their keys, and drop the removed ones."""
        added = added_nodes(self.directory)
        if added != self.added:
            stored = Consortium.load(self.directory)
            own = self.consortium.member_keys  # A ring has the same folder, and merging would read all of it.
            member_keys = stored.member_keys if isinstance(own, KeyRing) else {**own, **stored.member_keys}
            self.consortium = replace(self.consortium, node_keys=stored.node_keys, member_keys=member_keys)
        keys = self.consortium.genesis_node_keys | {name: node.key for name, node in added.items()}
        self._by_name = {name: self._by_name.get(name) or self._new_node(name, key) for name, key in keys.items()}
        self.added = added

    def _new_node(self, name: str, key: bytes) -> Node:
        place, thread = node_directory(self.directory, name), self._thread
        return NodeProcess(name, key, place) if thread is None else NodeInThread(name, key, place, thread)

    def __iter__(self) -> Iterator[Node]:
        return iter(self._by_name.values())

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(self._by_name)

    def named(self, name: str) -> Node:
        """Return the node of this name. Raises InvalidInput, with a suggestion, for an unknown name."""
        try:
            return self._by_name[name]
        except KeyError:
            raise InvalidInput(
                f"there is no node {name!r}", hint=suggest_name(name, self.names), code="unknown_node"
            ) from None

    def states(self) -> tuple[NodeState, ...]:
        """Return the current state of every node."""
        return with_seats((node.describe() for node in self), self.validators())

    def validators(self) -> Validators:
        """Return the validators in force."""
        return recorded_validators(self.consortium.genesis, (node.directory for node in self))

    def keys(self) -> dict[str, bytes]:
        """Return the keys of the cluster's nodes and of external validators, by name."""
        own = {node.name: node.key for node in self}
        return own | {seat.name: seat.key for seat in self.external() if seat.name not in own}

    def external(self) -> list[Validator]:
        """Return the validators that the cluster does not run."""
        return external_validators(self.validators(), (node.key for node in self))

    def faults_in_force(self) -> tuple[str, ...]:
        """Return a readable sentence for each active fault."""
        paused = [f"pause {node.name}" for node in self if node.is_paused and node.is_running]
        return (*self.faults.sentences(), *paused)

    async def start(self, names: Sequence[str], *, within_s: float = 0.0) -> None:
        """Start these nodes concurrently, send all nodes the addresses, and wait until the started ones are ready.

        A node that fails is skipped while the others can be a quorum, and ``ps`` shows it. This raises an error if they
        cannot, or if none of these nodes starts. ``within_s`` replaces the usual time limit.
        """
        nodes = [self._by_name[name] for name in names]
        failures: dict[str, P2PLedgerError] = {}

        async def attempt(node: Node, do: Callable[[], Awaitable[object]], together: trio.CancelScope) -> None:
            if node.name in failures:
                return
            try:
                await do()
                return
            except P2PLedgerError as error:
                failure = error
            except OSError as error:
                why, where = error.strerror or str(error), str(error.filename or node.directory)
                failure = NodeFailed(f"node {node.name} cannot be started", where=where, why=why)
            failures[node.name] = failure
            with trio.CancelScope(shield=True):
                await node.fail(failure)
            if too_many():
                together.cancel()

        async def side_by_side(do: Callable[[Node], Awaitable[object]]) -> bool:
            async with trio.open_nursery() as nursery:
                for node in nodes:
                    nursery.start_soon(attempt, node, partial(do, node), nursery.cancel_scope)
            return not too_many()

        async def spawn_all() -> bool:
            fork_server = await self._fork_server_for(nodes)
            try:
                return await side_by_side(partial(self._spawn, fork_server=fork_server))
            finally:
                if fork_server is not None:
                    fork_server.end_start()

        def too_many() -> bool:
            return bool(failures) and (len(failures) == len(nodes) or not self.can_be_a_quorum())

        crowding = max(1.0, len(nodes) / (_NODES_PER_CORE * processor_count()))
        within_s = within_s or self._ready_within_s * crowding
        with trio.move_on_after(within_s) as timeout:
            if await spawn_all() and await side_by_side(Node.wait_listening):
                self.save_state()
                self.send_faults()
                self.send_peers()
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._until_in_vain, nodes, failures, nursery.cancel_scope)
                    await side_by_side(Node.wait_ready)
                    nursery.cancel_scope.cancel()
        self.save_state()
        if too_many():
            raise self._too_many(failures)
        if timeout.cancelled_caught:
            late = [node.name for node in nodes if node.state == "starting"]
            raise P2PLedgerError(
                f"{', '.join(late)} did not get ready within {within_s:g} s",
                where=str(self.directory),
                why=" | ".join(filter(None, (self._by_name[name].log_tail(2) for name in late))),
                hint="The logs are in nodes/NAME/node.log",
                code="timeout",
            )

    async def _until_in_vain(self, nodes: Sequence[Node], failed: Collection[str], waiting: trio.CancelScope) -> None:
        """End the wait for nodes that cannot become ready, because others were killed, paused or cut off meanwhile."""
        while True:
            seats = self.validators()
            seated = {node for node in nodes if seats.signer_index(node.key) is not None}
            late = {node for node in nodes if node.state != "running" and node.name not in failed}
            late = {node for node in late if not self.waits_for(node, seats)}
            if not late:
                waiting.cancel()
            elif seated and not late & seated:
                waiting.deadline = min(waiting.deadline, trio.current_time() + _OBSERVER_TIMEOUT_S)
            await trio.sleep(_POLL_INTERVAL_S)

    async def _fork_server_for(self, nodes: Sequence[Node]) -> ForkServer | None:
        """Return a server that loads the code once for these nodes, or None if each has to be a new interpreter.

        Forked nodes have equal hash seeds and addresses. An application that depends on those would seem deterministic.
        """
        count = sum(isinstance(node, NodeProcess) and not node.is_closed for node in nodes)
        if count < 2 or self.consortium.genesis.application or not system.is_fork_safe():
            return None
        for ended in [each for each in self._fork_servers if each.has_ended]:
            self._fork_servers.remove(ended)
            await ended.aclose()
        self._fork_servers.append(fork_server := ForkServer(self.directory))
        return fork_server

    async def _spawn(self, node: Node, fork_server: ForkServer | None) -> None:
        """Start one node. Raises BadConfiguration if its key or configuration is invalid, or it has a safety stop."""
        require_no_stop(node.directory)
        if node.is_closed:
            await node.spawn(skew_ms=self.ahead_ms, skipped_ms=self.skipped_ms)
            return
        load_node_key(self.directory, Validator(node.key, name=node.name))
        config = load_config(node.directory)
        # Ports are new at every start; those of the last one may belong to somebody else by now. But a node that starts
        # from a peer's snapshot needs its peers before it listens.
        peers = [PeerAddress(key.hex(), *place) for key, place in self._places().items() if config.from_snapshot]
        network = NETWORK_FILE if self.is_shaped else ""
        if network:
            write_durably(node.directory / network, (self.directory / network).read_bytes())
        if node.name in self.added:
            config = replace(config, read_only=self.added[node.name].is_observer)
        has_index = config.index if self._index is None else node.name == self._index
        config = replace(config, network=network, trace=self._trace, degree=self._degree, index=has_index)
        write_config(replace(config, peers=tuple(peers)))
        (node.directory / SERVE_PARTIES_FILE).touch()
        # Nobody would tell an external validator a new port.
        keeps_port = bool(node.port and self.external())
        await node.spawn(
            skew_ms=self.ahead_ms, skipped_ms=self.skipped_ms, keeps_port=keeps_port, fork_server=fork_server
        )
        node.skip_time(*self.skipped_ms)  # Time may have advanced during the launch.

    def waits_for(self, node: Node, validators: Validators | None = None) -> str:
        """Return why a node cannot become ready, or "" if it can. External validators count as running."""
        validators, strangers = validators or self.validators(), self.faults.strangers_of(node.name)
        if validators.signer_index(node.key) is None and node.name not in self.added:  # Added nodes are readers.
            return f"{node.name} was voted out: it runs, but gets blocks only if the network admits it as a reader"
        own, absent = {other.key: other for other in self}, {}
        for seat in validators.members:
            other = own.get(seat.key)
            if other is not None and other is not node and (not other.is_running or other.is_paused):
                absent[seat.name] = other.describe().state
            elif (other or seat).name in strangers:
                absent[seat.name] = "cut off"
        return waits_for(node.name, self.consortium.genesis, absent, validators)

    async def follow(self, node: Node) -> None:
        """Update the cluster's state file when a node becomes ready late, or exits by itself."""
        failure = None
        try:
            if node.state == "starting" and node.is_running:
                await node.wait_ready()
                self.save_state()
        except NodeFailed as error:
            failure = error
        except trio.ClosedResourceError:
            return  # Somebody stops it, and notes that himself.
        await node.wait_ended()
        async with self.changing:
            if node.has_last_words:
                await node.fail(failure or await node.last_words())
                self.save_state()

    def can_be_a_quorum(self) -> bool:
        """Return whether the validators that are running or starting have enough weight for a quorum."""
        validators = self.validators()
        down = {node.key for node in self if node.state not in ("starting", "running") or node.has_ended}
        left = sum(seat.weight for seat in validators.members if seat.key not in down)
        return left >= weight_for_finality(self.consortium.genesis, validators)

    def _too_many(self, failures: Mapping[str, P2PLedgerError]) -> P2PLedgerError:
        if len(failures) == 1:
            return next(iter(failures.values()))
        return NodeFailed(
            f"{', '.join(sorted(failures))} failed, which leaves fewer validators than a quorum",
            where=str(self.directory),
            why=" | ".join(str(failures[name]) for name in sorted(failures)),
        )

    def _places(self) -> dict[bytes, tuple[str, int]]:
        return {node.key: (HOST, node.port) for node in self if node.port and node.is_running}

    def send_peers(self) -> None:
        places, known = self._places(), self._neighbours() if self._degree else None
        for node in self:
            if node.is_running:
                others = {key for key in places if key != node.key} if known is None else known[node.key]
                node.send_peers({key.hex(): places[key] for key in places if key in others})

    def _neighbours(self) -> dict[bytes, set[bytes]]:
        """Return each node's peers in a network with limited connections, by key.

        An added node's peers are founders, because it admits no other node until it has caught up.
        """
        founders = list(self.consortium.genesis_node_keys.values())
        rings = neighbours_of(founders, self._degree, self.consortium.genesis.network_id)
        known = {key: set(others) for key, others in rings.items()}
        for number, node in enumerate(self.added.values()):
            known[node.key] = {founders[(number * self._degree + at) % len(founders)] for at in range(self._degree)}
            for founder in known[node.key]:
                known[founder].add(node.key)
        return known

    async def stop(self) -> None:
        """Stop all nodes gracefully."""
        await self._with_all(lambda node: node.stop())
        await self._end()

    async def kill(self) -> None:
        await self._with_all(lambda node: node.kill())
        await self._end()

    async def _end(self) -> None:
        while self._fork_servers:
            await self._fork_servers.pop().aclose()
        if self._thread is not None:
            self._thread.end()

    async def _with_all(self, do: Callable[[Node], Awaitable[None]]) -> None:
        async with trio.open_nursery() as nursery:
            for node in self:
                nursery.start_soon(do, node)

    def now_ms(self) -> int:
        """Return the time of the nodes' clocks, without injected skews."""
        return time.time_ns() // 1_000_000 + self.ahead_ms

    def in_quorum(self) -> list[Node]:
        """Return the nodes that run and can reach a quorum."""
        seats = self.validators()
        return [node for node in self if node.is_running and not node.is_paused and not self.waits_for(node, seats)]

    def advance(self, by_ms: int) -> None:
        """Move all nodes' clocks forward. The ledger treats the skipped time as an outage if there is no quorum."""
        if by_ms:
            refuse_external(self.external(), "time cannot be advanced, because every validator's clock must move")
        now_ms, has_quorum = self.now_ms(), bool(self.in_quorum())
        # The period includes earlier jumps, whose tasks may not have run yet.
        self.skipped_ms = min(self.skipped_ms[0], now_ms) if has_quorum else now_ms + by_ms, now_ms + by_ms
        self.ahead_ms += by_ms
        for node in self:
            node.skip_time(*self.skipped_ms)
        self.send_faults()

    def send_faults(self) -> None:
        """Send each node its injected faults. A node that has just started knows of none."""
        faults, keys = self.faults, self.keys()
        # A node applies the manifest's cuts itself, but only to the founders.
        manifest = load_manifest(self.directory / NETWORK_FILE) if self.is_shaped and self.added else None
        for node in self:
            name = node.name
            cut_off = [other for other in self.added if manifest is not None and manifest.is_cut(name, other)]
            node.ban([keys[other] for other in (*faults.strangers_of(name), *cut_off) if other in keys])
            node.set_link_faults(
                faults.delays_from(name), faults.bandwidths_mbit.get(name), faults.losses_from(name, keys)
            )
            node.skew(self.ahead_ms + faults.skews_ms.get(name, 0.0))
        self.save_state()

    def save_state(self) -> None:
        """Write the cluster's state file, if the state has changed.

        OSError is raised only while the cluster starts or stops. In between, a full disk must not stop running nodes,
        and the next change writes the file again.
        """
        this = ProcessIdentity.of(os.getpid())
        assert this is not None
        network = self.consortium.genesis.network_id.hex()
        nodes = tuple(node.describe() for node in self)
        state = ClusterState(network, self.consortium.seed, this, nodes, self.faults_in_force(), self.ahead_ms)
        if state != self._saved:
            with suppress(*([OSError] if self.is_up else [])):
                state.save(self.directory)
                self._saved = state
