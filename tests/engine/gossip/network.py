"""Gossip nodes in memory, on links with delays. Nodes can be killed, suspended and silently partitioned.

Every delivery is checked for its order.
"""

import random
from collections import Counter
from heapq import heappop, heappush
from itertools import count

from p2pledger.engine.gossip.dialling import DialTarget
from p2pledger.engine.gossip.links import TICK_MS, Push, link_id, to_payloads
from p2pledger.engine.gossip.membership import Resolve
from p2pledger.engine.gossip.mesh import Mesh
from p2pledger.engine.network.effects import Dial, Disconnect, Send
from p2pledger.engine.network.events import (
    OBSERVER,
    DialFailed,
    Identity,
    Received,
    SessionClosed,
    SessionOpened,
    TimerFired,
)
from p2pledger.engine.network.frames import HEADER_BYTES
from p2pledger.primitives.keys import Keypair

WALL_MS = 1_800_000_000_000


class Node:
    def __init__(self, network, address, validate, is_ordered):
        keypair, run_id = Keypair.from_seed(network.random.randbytes(32)), network.random.randbytes(8)
        self.address, self.identity = address, Identity(keypair.public_key, OBSERVER, run_id.hex())
        self.link, self.warnings = link_id(keypair.public_key, run_id.hex()), []
        self.topics, self.numbers = {"t"}, {}
        self.mesh = Mesh(
            bytes(32),
            keypair,
            run_id,
            validate=validate,
            is_subscribed=lambda topic: topic in self.topics,
            warn=self.warn,
            now_ms=network.now_ms,
            is_ordered=is_ordered,
        )
        self.sessions, self.arrivals_ms, self.delivered = {}, {}, Counter()
        self.received_bytes = self.pushed_frames = self.side = 0
        self.is_running, self.is_ordered, self.last_numbers = True, is_ordered, {}
        self.has_held = self.is_queue_full = False

    def warn(self, _, text):
        self.warnings.append(text)

    @property
    def counters(self):
        return self.mesh.copy_counters()


class Network:
    def __init__(self, seed=0, delay_ms=(1, 20)):
        self.random, self.delay_ms = random.Random(seed), delay_ms
        self.now_ms, self.nodes, self.balancers = 0, {}, {}
        self.names = {}
        self._queue, self._held, self._numbers = [], [], count(1)

    def add(self, *, seeds=None, peers=(), address=None, validate=None, is_ordered=True):
        """Start a node. With a list of ``seeds`` it discovers."""
        node = Node(self, address or ("10.0.0.1", 1 + len(self.nodes)), validate, is_ordered)
        self.nodes[node.address] = node
        if seeds is not None:
            node.mesh.discover(node.address, seeds)
        node.mesh.fixed.targets.update({peer.address: DialTarget() for peer in peers})
        self._after(self.random.randrange(TICK_MS), self._tick, node)
        return node

    def publish(self, node, *payloads, topic="t"):
        for data in payloads:
            node.numbers[data] = node.mesh.counters.published
            node.mesh.publish(topic, data)
        node.mesh.sign_and_send(self.now_ms, WALL_MS + self.now_ms)
        self._apply_effects(node)

    def stop(self, node):
        node.mesh.stop(self.now_ms)
        self._apply_effects(node)
        self.kill(node)

    def kill(self, node):
        node.is_running = False
        for session in list(node.sessions):
            self._close(node, session)

    def split(self, nodes, *, resets=False):
        """Hold all frames between these nodes and the others. With ``resets`` their sessions end, and lose them."""
        for node in nodes:
            node.side = 1
        for node in self.nodes.values() if resets else ():
            for session, (other, _) in list(node.sessions.items()):
                if other.side != node.side:
                    self._deliver(node, node, [SessionClosed(session)])

    def heal(self):
        for node in self.nodes.values():
            node.side = 0
        held, self._held = self._held, []
        for delivery in held:
            self._deliver(*delivery)

    def run(self, seconds):
        end_ms = self.now_ms + round(1_000 * seconds)
        while self._queue and self._queue[0][0] <= end_ms:
            self.now_ms, _, function, arguments = heappop(self._queue)
            function(*arguments)
        self.now_ms = end_ms

    def _after(self, delay_ms, function, *arguments):
        heappush(self._queue, (self.now_ms + delay_ms, next(self._numbers), function, arguments))

    def _tick(self, node):
        if node.is_running:
            node.mesh.tick(self.now_ms)
            self._deliver(node, node, [TimerFired()])
            self._after(TICK_MS, self._tick, node)

    def _deliver(self, sender, node, events):
        if sender.side != node.side:
            self._held.append((sender, node, events))
        elif node.is_running:
            if isinstance(events[0], SessionClosed):
                node.sessions.pop(events[0].session, None)
            elif isinstance(events[0], Received):
                node.received_bytes += sum(HEADER_BYTES + len(event.payload) for event in events)
            for message in node.mesh.handle(events, self.now_ms, WALL_MS + self.now_ms):
                stream = message.origin, message.run_id
                assert not node.is_ordered or message.sequence > node.last_numbers.get(stream, -1)
                node.last_numbers[stream] = message.sequence
                if message.topic in node.topics:
                    node.delivered[message.data] += 1
                    node.arrivals_ms[message.data] = self.now_ms
            node.has_held |= bool(node.mesh.ordering.held_bytes)
            self._apply_effects(node)

    def _apply_effects(self, node):
        frames = {}

        def send(session, payloads):
            if session not in frames:
                other, delay_ms = node.sessions[session]
                self._after(delay_ms, self._deliver, node, other, frames.setdefault(session, []))
            frames[session] += [Received(session, payload) for payload in payloads]

        for effect in node.mesh.take_effects(self.now_ms):
            match effect:
                case Send(session, payload) if session in node.sessions:
                    send(session, [payload])
                case Push(session, _, data) if session in node.sessions and not node.is_queue_full:
                    send(session, payloads := to_payloads(data))
                    node.pushed_frames += len(payloads)
                case Disconnect(session):
                    self._close(node, session)
                case Resolve(seed):
                    node.mesh.membership.on_resolved(seed, self.names[seed[0]])
                case Dial(host, port):
                    delay_ms = self.random.randint(*self.delay_ms)
                    self._after(6 * delay_ms, self._connect, node, (host, port), delay_ms)

    def _close(self, node, session):
        other, delay_ms = node.sessions.pop(session)
        self._after(delay_ms, self._deliver, node, other, [SessionClosed(session)])

    def _connect(self, node, address, delay_ms):
        other = self.random.choice(self.balancers[address]) if address in self.balancers else self.nodes.get(address)
        if other is None or not (other.is_running and node.is_running):
            self._deliver(node, node, [DialFailed(*address, "cannot_connect")])
        elif other.side != node.side:
            self._after(5_000, self._deliver, node, node, [DialFailed(*address, "cannot_connect")])
        elif other is node:
            self._deliver(node, node, [DialFailed(*address, "own_key")])
        elif other.link in node.mesh.links.sessions or node.link in other.mesh.links.sessions:
            self._deliver(node, node, [DialFailed(*address, "duplicate_session", other.link)])
        else:
            session = next(self._numbers)
            node.sessions[session], other.sessions[session] = (other, delay_ms), (node, delay_ms)
            remote = other.address if address[0] in self.names else address
            self._deliver(node, node, [SessionOpened(session, other.identity, True, *remote, address)])
            self._deliver(other, other, [SessionOpened(session, node.identity, False, node.address[0], 50_000)])


def inject(network, sender, node, *messages):
    session = node.mesh.links.sessions[sender.link]
    network._deliver(node, node, [Received(session, message.encode()) for message in messages])


def discovered(network, count):
    seed = network.add(seeds=[])
    nodes = [seed, *(network.add(seeds=[seed.address]) for _ in range(count - 1))]
    network.run(2)
    return nodes


def linked(network, count, reach):
    """Nodes of which each has joined the ``reach`` ones before it."""
    nodes = []
    for _ in range(count):
        nodes.append(network.add(peers=nodes[-reach:]))
    network.run(1)
    return nodes


def publish(network, origins, pause_s=0.02):
    """Publish 1 KB at each origin, and return the origin and time of each payload."""
    published = {}
    for origin in origins:
        published[data := network.random.randbytes(1_000)] = origin, network.now_ms
        network.publish(origin, data)
        network.run(pause_s)
    return published


def assert_delivered_once(nodes, published):
    for node in nodes:
        assert [node.delivered[data] for data in published] == [origin is not node for origin, _ in published.values()]
        assert (node.counters.missing, node.counters.unsent, node.counters.peer_faults) == (0, 0, 0)
