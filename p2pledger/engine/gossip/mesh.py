"""The gossip protocol of one node, without I/O: events and times come in, messages and effects go out.

Published messages wait in a queue until ``sign_and_send`` packs them into envelopes, so a burst shares its signatures.
Each envelope is one payload of the relay. A receiver checks it in this order:

    format and signature    a failure disconnects the neighbour, since an honest one relays only what it has checked
    time                    an expired envelope is dropped
    sequence numbers        messages that have arrived before are removed (``duplicates.py``)
    ``validate``            messages that the application rejects are removed

The remaining messages are delivered, and pushed to every neighbour that the origin has not served itself. In a full
mesh a message therefore crosses each of the origin's sessions once, and no other. The relay's announcements repair a
push that was lost.

The application chooses the topology, so all sessions carry pushes and the relay neither builds a mesh nor keeps scores.
Large payloads are pushed too, because a push can wait for a slow neighbour (``transport.py``) and a fetch cannot.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from math import inf
from typing import Final

from p2pledger import core
from p2pledger._compat.aliases import add_released_names
from p2pledger.engine.gossip.duplicates import MAX_RUNS, DuplicateFilter
from p2pledger.engine.gossip.envelope import KEY_PREFIX_BYTES, MAX_ENTRIES, MAX_RECIPIENTS, Envelope
from p2pledger.engine.gossip.links import Links
from p2pledger.engine.network.effects import Dial, DialFailed, Effect, Event, SessionOpened
from p2pledger.engine.network.relay import HEARTBEAT_MS, Delivery, Relay
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import Keypair

_ENVELOPE_BYTES: Final = 60_000
"""Messages share an envelope up to this size, which fits one piece of the relay."""
_ENTRY_BYTES: Final = 8
"""The approximate encoding overhead of one message."""
_RELAY_TIMEOUT_MS: Final = 10_000
"""How long a neighbour may take for a payload. Backpressure can delay an honest one by seconds."""
_BACKOFF_MS: Final = Backoff(100, 3_000)
_FAILURES_BEFORE_WARNING: Final = 4
"""The number of consecutive failed dials before a warning. Nodes that start together need a few attempts."""


@dataclass(frozen=True, slots=True)
class Message:
    """A published message. ``origin`` is the publisher's public key, whose signature has been verified.

    ``run_id`` is new each time the origin starts, and ``sequence`` counts its messages of that run from 0, over all
    topics. With ``origin`` they identify the message.
    """

    topic: str
    data: bytes
    origin: bytes
    run_id: bytes
    sequence: int


@dataclass(slots=True)
class Counters:
    """A node's counts since it started: ``published``, ``received``, and one for each way to lose a message.

    docs/start/gossip.md explains them.
    """

    published: int = 0
    received: int = 0
    duplicates: int = 0
    missed: int = 0
    missing: int = 0
    unsent: int = 0
    dropped_frames: int = 0
    rejected: int = 0
    expired: int = 0
    refused: int = 0
    peer_faults: int = 0
    callback_errors: int = 0


@dataclass(slots=True)
class DialTarget:
    """An address to which the node stays connected. ``failure`` is the error code if the last dial attempt failed."""

    key: bytes = b""
    failure: str = ""
    failures: int = 0
    is_dialling: bool = False
    due_ms: int = 0


class Mesh:
    """The gossip protocol state of one node. ``now_ms`` is monotonic time, and ``wall_ms`` Unix time.

    The callback ``warn`` gets a warning's name and its message. It may use the name to suppress repeats. Rare warnings
    have no name.
    """

    def __init__(
        self,
        network: bytes,
        keypair: Keypair,
        run_id: bytes,
        *,
        validate: Callable[[Message], bool] | None,
        warn: Callable[[str, str], None],
    ) -> None:
        self._network = network
        self._keypair = keypair
        self._run_id = run_id
        self._validate = validate
        self._warn = warn
        # All neighbours may push at once, and a payload refused for lack of shared room would be lost.
        self._relay = Relay(
            keypair.public_key, relays=False, patience_ms=_RELAY_TIMEOUT_MS, shuns=False, max_incomplete_bytes=inf
        )
        self._queue: list[tuple[str, bytes]] = []
        self._next_sequence = 0
        self.queued_bytes = 0
        self.links = Links(self._relay)
        self.duplicate_filter = DuplicateFilter()
        self.targets: dict[tuple[str, int], DialTarget] = {}
        self.counters = Counters()

    def publish(self, topic: str, data: bytes) -> None:
        """Queue a message within the limits of ``envelope.py``."""
        self._queue.append((topic, data))
        self.queued_bytes += len(topic) + len(data) + _ENTRY_BYTES
        self.counters.published += 1

    def sign_and_send(self, now_ms: int, wall_ms: int) -> None:
        """Sign the queued messages, and send them to all neighbours."""
        if not self.links.sessions:
            self.discard_queue("no peer is connected")
        if not self._queue:
            return
        origin = self._keypair.public_key
        recipients = tuple([key[:KEY_PREFIX_BYTES] for key in self.links.sessions][:MAX_RECIPIENTS])
        for entries in _split_into_envelopes(self._queue):
            envelope = Envelope(origin, self._run_id, self._next_sequence, wall_ms, recipients, entries)
            signature = self._keypair.sign(envelope.signed_bytes(self._network))
            self._relay.publish(0, replace(envelope, signature=signature).encode(), now_ms)
            self._next_sequence += len(entries)
        self._queue, self.queued_bytes = [], 0

    def discard_queue(self, why: str) -> None:
        """Drop the queued messages. Their numbers stay used, so that receivers notice the gap."""
        if self._queue:
            self._next_sequence += len(self._queue)
            self.counters.unsent += len(self._queue)
            self._queue, self.queued_bytes = [], 0
            self._warn("unsent", f"messages were not sent, because {why} ({self.counters.unsent} so far)")

    def handle(self, events: Sequence[Event], now_ms: int, wall_ms: int) -> list[Message]:
        """Apply events of the transport, and return the messages to deliver."""
        opened: list[tuple[Delivery, Envelope]] = []
        for event in events:
            for delivery in self.links.handle(event, now_ms):
                try:
                    opened.append((delivery, Envelope.decode(delivery.data)))
                except PeerFault as fault:
                    self._disconnect_sender(delivery, fault)
            if isinstance(event, SessionOpened):
                self.links.ping(event.identity.node_key)  # The answer shows that the other end is ready too.
                if event.called is not None:
                    self._on_connected(event.called, event.identity.node_key, now_ms)
            elif isinstance(event, DialFailed):
                self._on_dial_failed(event, now_ms)
        messages: list[Message] = []
        for (delivery, envelope), is_valid in zip(opened, self._verify([each for _, each in opened]), strict=True):
            if is_valid:
                messages += self._accept(delivery, envelope, now_ms, wall_ms)
            else:
                self._disconnect_sender(
                    delivery, PeerFault("the signature of a gossip envelope is not valid", code="bad_signature")
                )
        while self.links.faults:
            self.counters.peer_faults += 1
            self._warn("peer_faults", f"a peer was disconnected: {self.links.faults.pop()}")
        while self.links.unconfirmed_peers:
            key = self.links.unconfirmed_peers.pop().hex()
            self._warn("unconfirmed", f"peer {key} disconnected before confirming its messages, and may have lost some")
        self.counters.received += len(messages)
        return messages

    def heartbeat(self, now_ms: int) -> None:
        """Run the relay's periodic work. Call this every ``HEARTBEAT_MS``."""
        self._relay.heartbeat(now_ms)

    def leave(self, address: tuple[str, int]) -> None:
        """Stop dialling an address, and end the session with its node."""
        if (target := self.targets.pop(address, None)) is not None:
            self.links.disconnect(target.key, "stopped", "this node has dropped the connection to the peer")

    def take_effects(self, now_ms: int) -> list[Effect]:
        """Return the frames to send, the sessions to end, and the addresses that are due to be dialled."""
        effects = self.links.take_effects()
        for address, target in self.targets.items():
            if target.key not in self.links.sessions and not target.is_dialling and target.due_ms <= now_ms:
                target.is_dialling = True
                effects.append(Dial(*address))
        return effects

    def _verify(self, envelopes: list[Envelope]) -> bytes:
        """Return one flag for each signature."""
        if not envelopes:
            return b""
        keys, signatures = [each.origin for each in envelopes], [each.signature for each in envelopes]
        signed = [each.signed_bytes(self._network) for each in envelopes]
        return core.verify_batch(b"".join(keys), b"".join(signatures), signed)

    def _accept(self, delivery: Delivery, envelope: Envelope, now_ms: int, wall_ms: int) -> list[Message]:
        """Relay and return the messages of a verified envelope that are new and valid."""
        messages = self._select_new_valid(envelope, wall_ms)
        if messages and len(messages) == sum(not isinstance(entry, bytes) for entry in envelope.entries):
            served = {envelope.origin[:KEY_PREFIX_BYTES], *envelope.recipients}
            self._relay.push(delivery, [key for key in self.links.sessions if key[:KEY_PREFIX_BYTES] not in served])
        else:
            self._relay.reject(delivery)
            if messages:
                rest = envelope.redact_except({message.sequence - envelope.first for message in messages})
                self._relay.publish(0, rest.encode(), now_ms)
        return messages

    def _select_new_valid(self, envelope: Envelope, wall_ms: int) -> list[Message]:
        origin, run_id, counters = envelope.origin, envelope.run_id, self.counters
        if run_id == self._run_id and origin == self._keypair.public_key:
            return []
        present = [
            Message(entry[0], entry[1], origin, run_id, sequence)
            for sequence, entry in enumerate(envelope.entries, envelope.first)
            if not isinstance(entry, bytes)
        ]
        if self.duplicate_filter.is_expired(envelope, wall_ms):
            counters.expired += len(present)
            offset_s = abs(envelope.time_ms - wall_ms) // 1_000
            self._warn("expired", f"messages of {origin.hex()} were dropped: their time is {offset_s} s off this clock")
            return []
        run = self.duplicate_filter.find(envelope, wall_ms)
        if run is None:
            counters.refused += len(present)
            self._warn("refused", f"messages of {origin.hex()} were dropped: {MAX_RUNS} other origins are active")
            return []
        new = [message for message in present if run.add(message.sequence)]
        valid = new if self._validate is None else list(filter(self._validate, new))
        counters.duplicates += len(present) - len(new)
        counters.rejected += len(new) - len(valid)
        if valid or run.newest_ms:  # Origins whose messages are all rejected take no room.
            self.duplicate_filter.store_run(envelope, run)
        return valid

    def _disconnect_sender(self, delivery: Delivery, fault: PeerFault) -> None:
        self._relay.reject(delivery)
        self.links.disconnect_for_fault(delivery.source, fault)

    def _on_connected(self, address: tuple[str, int], key: bytes, now_ms: int) -> None:
        target = self.targets.get(address)
        if target is None:
            self.links.disconnect(key, "stopped", "this node has dropped the connection to the peer")
            return
        target.key, target.failure, target.is_dialling = key, "", False
        target.due_ms, target.failures = now_ms + _BACKOFF_MS.first, 0

    def _on_dial_failed(self, event: DialFailed, now_ms: int) -> None:
        target = self.targets.get((event.host, event.port))
        if target is None:
            return
        target.failure, target.is_dialling = event.code, False
        target.due_ms = now_ms + _BACKOFF_MS.nth(target.failures)
        target.failures += 1
        if event.code == "duplicate_session":
            # The peer has called too. Crossing calls may both fail, so the greater key then lets the other call first.
            target.key = event.key
            target.due_ms += 2 * HEARTBEAT_MS * (self._keypair.public_key > event.key)
        elif event.code == "own_key" and not target.key:
            del self.targets[event.host, event.port]
            self._warn("", f"the node at {event.host}:{event.port} has this node's key, and will not be dialled again")
        elif target.failures == _FAILURES_BEFORE_WARNING:
            self._warn("", f"cannot connect to {event.host}:{event.port} ({event.code}); still trying")


def _split_into_envelopes(queue: list[tuple[str, bytes]]) -> Iterator[tuple[tuple[str, bytes], ...]]:
    """Split messages into the entries of envelopes. A large message gets an envelope of its own."""
    start = size_bytes = 0
    for index, (topic, data) in enumerate(queue):
        entry_bytes = len(topic) + len(data) + _ENTRY_BYTES
        if index > start and (size_bytes + entry_bytes > _ENVELOPE_BYTES or index - start == MAX_ENTRIES):
            yield tuple(queue[start:index])
            start, size_bytes = index, 0
        size_bytes += entry_bytes
    yield tuple(queue[start:])


add_released_names(__name__)
