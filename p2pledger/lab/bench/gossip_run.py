"""One measured run of gossip between nodes, over real sockets.

N nodes run in one process. Each has a key, a port, mutual TLS 1.3 sessions with the others, and the product's relay
(``network/relay.py``); only the ledger is left out. The nodes take turns to publish random payloads of a given size.
Arrivals are open-loop: latency counts from the time at which a payload was due. A payload is delivered when *all* other
nodes have it unchanged (compared by hash), and its latency is that of the last node.

The single process limits the result: it does the work of N nodes, and encrypts and decrypts every byte for each.
Without a manifest, the links have no distance and no loss.
"""

from __future__ import annotations

import gc
import random
import time
from base64 import b64encode
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from hashlib import sha256
from math import isfinite
from resource import RLIM_INFINITY, RLIMIT_NOFILE, getrlimit
from typing import Any, Final

import trio
import trio.lowlevel

from p2pledger.engine.gossip.links import Links
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.effects import Disconnect, Send
from p2pledger.engine.network.events import VALIDATOR, Event
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.relay import HEARTBEAT_MS, Relay
from p2pledger.engine.network.topology import NodeLinks, Topology
from p2pledger.engine.network.transport.sessions import Sessions
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.predict.placement import placed
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.load.arrivals import Arrivals
from p2pledger.lab.load.generator import percentile
from p2pledger.primitives.chain.messages import MAX_PAYLOAD_BYTES
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair

_NUMBER_BYTES: Final = 8
_CONNECT_WITHIN_S: Final = 60.0
_REST_S: Final = 1.0
_SAMPLE_S: Final = 0.25
_MAX_RING_ATTEMPTS: Final = 5_000
_NETWORK: Final = sha256(b"p2pledger bench gossip").digest()


@dataclass(frozen=True, slots=True)
class SpreadPlan:
    """The plan of a run. ``degree`` is the number of neighbours per node; 0 means a full mesh, without relaying."""

    nodes: int = 8
    degree: int = 0
    size_bytes: int = 1_000
    arrivals: str = "fixed:200"
    seconds: float = 10.0
    warmup_s: float = 1.0
    limit_s: float = 10.0
    seed: int = 1
    network: str = ""
    """The text of a manifest of links, whose places the nodes take in proportion."""

    def check(self) -> SpreadPlan:
        """Return the plan if it can be run. Raises InvalidInput."""
        if not _NUMBER_BYTES < self.size_bytes <= MAX_PAYLOAD_BYTES:
            raise InvalidInput(f"a payload must have {_NUMBER_BYTES + 1} to {MAX_PAYLOAD_BYTES:,} bytes", code="usage")
        if self.nodes < 2 or not (self.degree == 0 or 2 <= self.degree < self.nodes) or self.degree % 2:
            raise InvalidInput(
                "at least 2 nodes are required; the degree must be even and below their number, or 0 for all",
                code="usage",
            )
        if not 0 <= self.warmup_s < self.seconds or self.limit_s <= 0:
            raise InvalidInput(
                "the window (--seconds) must be longer than the warm-up, and --limit must be positive", code="usage"
            )
        if not isfinite(self.seconds) or not isfinite(self.limit_s):
            raise InvalidInput("--seconds and --limit must be finite", code="usage")
        if max(self.moments()) < self.warmup_s:
            raise InvalidInput(f"{self.arrivals} schedules no arrival after the warm-up", code="usage")
        if any(link.cut for link in Topology.parse(self.network).overrides):
            raise InvalidInput("gossip cannot be measured over cut links", hint="Use --degree", code="usage")
        # All nodes share one process, which holds both ends of every session.
        sockets, allowed = self.nodes * ((self.degree or self.nodes - 1) + 1), getrlimit(RLIMIT_NOFILE)[0]
        if sockets > allowed != RLIM_INFINITY:
            raise InvalidInput(
                f"{self.nodes:,} nodes need {sockets:,} sockets, and a process may open {allowed:,}",
                hint="Lower --nodes or --degree, or raise ulimit -n",
                code="usage",
            )
        return self

    def moments(self) -> list[float]:
        """Return the due times of the payloads, in seconds. Raises InvalidInput for an invalid arrival pattern."""
        return list(Arrivals.parse(self.arrivals).due_s(self.seconds, self.seed)) or [0.0]

    def edges(self) -> list[tuple[int, int]]:
        """Return the pairs of connected nodes: a full mesh, or a ring with random chords that give each node its
        degree.
        """
        count = self.nodes
        if not self.degree:
            return [(i, j) for i in range(count) for j in range(i + 1, count)]
        chance = random.Random(self.seed)
        found: set[tuple[int, int]] = set()
        for _ in range(self.degree // 2):
            for _attempt in range(_MAX_RING_ATTEMPTS):
                order = chance.sample(range(count), count)
                ring = {(min(a, b), max(a, b)) for a, b in zip(order, [*order[1:], order[0]], strict=True)}
                if not ring & found:
                    break
            else:  # A dense graph may leave no room for another ring: connect each node to its nearest ones instead.
                near = ((a, (a + step) % count) for a in range(count) for step in range(1, self.degree // 2 + 1))
                return sorted((min(pair), max(pair)) for pair in near)
            found |= ring
        return sorted(found)


@dataclass(frozen=True, slots=True)
class SpreadRun:
    """The result of a run. ``latencies`` are those of the last receiver, for payloads due after the warm-up."""

    plan: SpreadPlan
    submitted: int
    delivered: int
    """The payloads that reached all nodes."""
    deliveries: int
    """The deliveries to single nodes; ``submitted * (nodes - 1)`` if none is missing."""
    latencies: Histogram
    lag_p99_ms: float
    offered_per_s: float
    delivered_per_s: float
    wire_in: float
    """Bytes that the average node received for each byte of payload that it should get; TLS adds about 1 %."""
    wire_out_max: float
    """Bytes that the busiest node sent for each byte that an average node published."""
    dropped_frames: int
    refused: int
    duplicates: int
    asked: int
    backlog: tuple[int, ...]
    """Payloads due and not delivered to all, every quarter of a second."""
    cpu_s: float
    faults: tuple[str, ...]
    wall_s: float = 0.0
    """The time in which ``cpu_s`` was used: the window, and the wait for the last payloads."""

    def values(self) -> dict[str, Any]:
        plain = {name: getattr(self, name) for name in self.__dataclass_fields__}
        latencies = b64encode(self.latencies.encode()).decode()
        return {**plain, "plan": asdict(self.plan), "latencies": latencies}


class _Node:
    """One node of the measurement: sessions and a relay, and no ledger."""

    def __init__(self, number: int, plan: SpreadPlan, board: _Board) -> None:
        self.number = number
        self.keypair = Keypair.from_seed(sha256(_NETWORK + number.to_bytes(4, "big")).digest())
        self.relay = Relay(self.keypair.public_key, relays=bool(plan.degree), degree=plan.degree or plan.nodes)
        self.links = Links(self.relay)
        self.board = board
        self.sessions = Sessions(
            LocalIdentity(_NETWORK, self.keypair, VALIDATOR, f"node-{number}"),
            NodeCertificate.fresh(),
            admit=lambda identity: None,
            deliver=self.deliver,
            log=lambda level, event, fields: None,
        )
        self.changed = trio.Event()

    def shape_links(self, links: NodeLinks) -> None:
        self.sessions.shape_links(lambda identity: links.make_link(identity.name))

    async def deliver(self, events: Sequence[Event]) -> None:
        now_ms = _now_ms()
        for event in events:
            for delivery in self.links.handle(event, now_ms):
                self.board.arrived(self.number, delivery.data)
                self.relay.accept(delivery)
        self.changed.set()
        self.flush()

    async def wait_sessions(self, count: int) -> None:
        """Wait until ``count`` sessions are open."""
        while len(self.links.sessions) < count:
            self.changed = trio.Event()
            await self.changed.wait()

    def flush(self) -> None:
        for effect in self.links.take_effects():
            if isinstance(effect, Send):
                self.sessions.send(effect.session, effect.payload, bulk=effect.bulk)
            elif isinstance(effect, Disconnect):
                self.board.faults.add(effect.sentence)
                self.sessions.end(effect.session, effect.code, effect.sentence)

    async def beat(self) -> None:
        while True:
            await trio.sleep(HEARTBEAT_MS / 1000)
            self.relay.heartbeat(_now_ms())
            self.flush()


class _Board:
    """Tracks each payload: its hash, how many nodes have it, and when the last one got it."""

    def __init__(self, payloads: Sequence[bytes], others: int) -> None:
        self.hashes = [sha256(payload).digest() for payload in payloads]
        self.others = others
        self.who = [0] * len(payloads)
        """For each payload, a bit mask of the nodes that have it."""
        self.done_s = [0.0] * len(payloads)
        self.deliveries = 0
        self.delivered = 0
        self.faults: set[str] = set()
        self.all_done = trio.Event()

    def arrived(self, node: int, data: bytes) -> None:
        number = int.from_bytes(data[:_NUMBER_BYTES], "big")
        if number >= len(self.hashes) or sha256(data).digest() != self.hashes[number]:
            self.faults.add(f"node {node} got a payload that nobody published")
            return
        if self.who[number] >> node & 1 or node == number % (self.others + 1):
            self.faults.add(f"payload {number} was delivered to a node twice")
            return
        self.deliveries += 1
        self.who[number] |= 1 << node
        if self.who[number].bit_count() == self.others:
            self.done_s[number] = trio.current_time()
            self.delivered += 1
            if self.delivered == len(self.hashes):
                self.all_done.set()


def _now_ms() -> int:
    return int(trio.current_time() * 1000)


async def run_spread(plan: SpreadPlan, progress: Progress) -> SpreadRun:
    """Run a plan. Raises P2PLedgerError if the nodes cannot connect."""
    plan.check()
    moments = plan.moments()
    first = sum(moment < plan.warmup_s for moment in moments)
    progress.echo(f"making {len(moments):,} payloads of {plan.size_bytes:,} bytes")
    payloads = _Payloads(len(moments), plan.size_bytes, plan.seed)
    board = _Board(payloads, plan.nodes - 1)
    nodes = [_Node(number, plan, board) for number in range(plan.nodes)]
    if plan.network:
        topology = placed(Topology.parse(plan.network), [f"node-{node.number}" for node in nodes])
        for node in nodes:
            node.shape_links(NodeLinks(topology, f"node-{node.number}", random.Random(plan.seed + node.number)))
    async with trio.open_nursery() as nursery:
        progress.echo(f"connecting {plan.nodes} nodes")
        await _connect(nodes, plan.edges(), nursery)
        await trio.sleep(_REST_S)
        gc.collect()
        began_cpu_s, began_s = time.process_time(), time.monotonic()
        before = [node.sessions.counters for node in nodes]
        progress.echo(f"{plan.size_bytes:,} bytes, {plan.arrivals}, {plan.nodes} nodes, for {plan.seconds:g} s")
        started_s = trio.current_time() + 0.05
        backlog: list[int] = []
        nursery.start_soon(_sample, plan, moments, board, started_s, backlog, progress)
        lags_s = await _publish(nodes, payloads, moments, started_s)
        with trio.move_on_after(plan.limit_s):
            await board.all_done.wait()
        cpu_s, wall_s = time.process_time() - began_cpu_s, time.monotonic() - began_s
        after = [node.sessions.counters for node in nodes]
        for node in nodes:
            nursery.start_soon(node.sessions.stop)
        await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()
    latencies = Histogram(round(1_000_000 * plan.limit_s))
    for number in range(first, len(moments)):
        if board.done_s[number]:
            latencies.add(round(1_000_000 * (board.done_s[number] - started_s - moments[number])))
        else:
            latencies.add_missing()
    window_s = plan.seconds - plan.warmup_s
    ends = (done_s - started_s for done_s in board.done_s if done_s)
    in_window = sum(plan.warmup_s <= end_s < plan.seconds for end_s in ends)
    payload_bytes = len(moments) * plan.size_bytes
    received = [new.bytes_in - old.bytes_in for new, old in zip(after, before, strict=True)]
    sent = [new.bytes_out - old.bytes_out for new, old in zip(after, before, strict=True)]
    return SpreadRun(
        plan=plan,
        submitted=len(moments) - first,
        delivered=sum(bool(done_s) for done_s in board.done_s[first:]),
        deliveries=board.deliveries,
        latencies=latencies,
        lag_p99_ms=round(1000 * percentile(sorted(lags_s), 0.99), 3),
        offered_per_s=round((len(moments) - first) / window_s, 2),
        delivered_per_s=round(in_window / window_s, 2),
        wire_in=round(sum(received) / (payload_bytes * (plan.nodes - 1)), 3),
        wire_out_max=round(max(sent) / (payload_bytes / plan.nodes), 3),
        dropped_frames=sum(new.dropped_frames - old.dropped_frames for new, old in zip(after, before, strict=True)),
        refused=sum(node.relay.counters.refused for node in nodes),
        duplicates=sum(node.relay.counters.duplicates for node in nodes),
        asked=sum(node.relay.counters.asked for node in nodes),
        backlog=tuple(backlog),
        cpu_s=round(cpu_s, 2),
        faults=tuple(sorted(board.faults)),
        wall_s=round(wall_s, 3),
    )


class _Payloads(Sequence[bytes]):
    """Random payloads, built on demand to save memory.

    Each is its number followed by a slice of shared random bytes.
    """

    def __init__(self, count: int, size_bytes: int, seed: int) -> None:
        self._count = count
        self._rest_bytes = size_bytes - _NUMBER_BYTES
        self._noise = random.Random(seed).randbytes(2 * self._rest_bytes + 4_096)

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, number: Any) -> Any:
        if not 0 <= number < self._count:
            raise IndexError(number)
        at = number * 7 % (self._rest_bytes + 4_096)
        return number.to_bytes(_NUMBER_BYTES, "big") + self._noise[at : at + self._rest_bytes]


async def _connect(nodes: Sequence[_Node], edges: Sequence[tuple[int, int]], nursery: trio.Nursery) -> None:
    """Start all nodes, dial the sessions of the graph, and wait until they are open."""
    ports = [await node.sessions.listen("127.0.0.1", 0) for node in nodes]
    neighbours: list[dict[bytes, tuple[str, int]]] = [{} for _ in nodes]
    for one, other in edges:
        neighbours[one][nodes[other].keypair.public_key] = ("127.0.0.1", ports[other])
        neighbours[other][nodes[one].keypair.public_key] = ("127.0.0.1", ports[one])
    for node, addresses in zip(nodes, neighbours, strict=True):
        await nursery.start(node.sessions.run)
        node.sessions.set_peers(addresses)
        nursery.start_soon(node.beat)
    with trio.move_on_after(_CONNECT_WITHIN_S):
        for node, addresses in zip(nodes, neighbours, strict=True):
            await node.wait_sessions(len(addresses))
        return
    raise P2PLedgerError("the nodes did not find each other", why=f"within {_CONNECT_WITHIN_S:g} s", code="timeout")


async def _publish(
    nodes: Sequence[_Node], payloads: Sequence[bytes], moments: Sequence[float], started_s: float
) -> list[float]:
    """Publish each payload on schedule, rotating through the nodes. Return how late each one was."""
    lags_s: list[float] = []
    while len(lags_s) < len(moments):
        await trio.sleep_until(started_s + moments[len(lags_s)])
        now_s = trio.current_time() - started_s
        publishers = set()
        while len(lags_s) < len(moments) and moments[len(lags_s)] <= now_s:
            number = len(lags_s)
            lags_s.append(now_s - moments[number])
            node = nodes[number % len(nodes)]
            node.relay.publish(0, payloads[number], _now_ms())
            publishers.add(node)
        for node in publishers:
            node.flush()
    return lags_s


async def _sample(
    plan: SpreadPlan, moments: Sequence[float], board: _Board, started_s: float, backlog: list[int], progress: Progress
) -> None:
    due = 0
    while True:
        await trio.sleep(_SAMPLE_S)
        elapsed_s = trio.current_time() - started_s
        while due < len(moments) and moments[due] <= elapsed_s:
            due += 1
        if elapsed_s <= plan.seconds:
            backlog.append(due - board.delivered)
        progress.show(elapsed_s, plan.seconds, board.delivered)
