"""The gossip protocol of one node, without I/O: events and times come in, messages and effects go out.

Published messages wait in a queue until ``sign_and_send`` packs them into envelopes, so a burst shares its signatures.
Each envelope is one payload of the relay. A receiver checks it in this order:

    format and signature    a failure disconnects the neighbour, since an honest one relays only what it has checked
    time                    an expired envelope is dropped
    sequence numbers        messages that have arrived before are removed (``duplicates.py``)
    ``validate``            messages that the application rejects are removed

The remaining messages are passed on (``broadcast.py``) and delivered (``ordering.py``). The notice of a large message
is passed on likewise, and ``validate`` sees the message where its body arrives (``bodies.py``).
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from math import inf
from typing import Final

from p2pledger import core
from p2pledger.engine.gossip.bodies import Bodies
from p2pledger.engine.gossip.broadcast import Broadcast
from p2pledger.engine.gossip.confirming import Confirmations
from p2pledger.engine.gossip.control import BodyAnswer, Drain, Drained, Fetch, Goodbye, WantBodies
from p2pledger.engine.gossip.dialling import Address, FixedLinks
from p2pledger.engine.gossip.draining import Draining
from p2pledger.engine.gossip.duplicates import (
    MAX_AGE_MS,
    MAX_RUNS,
    MIN_GAPS,
    DuplicateFilter,
    ReceivedSequences,
    to_ranges,
)
from p2pledger.engine.gossip.envelope import (
    ENTRY_BYTES,
    KEY_PREFIX_BYTES,
    LARGE_MESSAGE_BYTES,
    MAX_RECIPIENTS,
    Envelope,
    Message,
    split_into_envelopes,
)
from p2pledger.engine.gossip.links import KEY_BYTES, LEFT, Links, link_id
from p2pledger.engine.gossip.membership import Membership
from p2pledger.engine.gossip.ordering import Ordering
from p2pledger.engine.gossip.streams import LONG_AGO_MS, WINDOW_MS, Stream, Streams
from p2pledger.engine.network.effects import Dial
from p2pledger.engine.network.events import DialFailed, Event, SessionOpened
from p2pledger.engine.network.relay import HEARTBEAT_MS, Delivery, Relay
from p2pledger.engine.node.effects import Effect
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import Keypair

_RELAY_TIMEOUT_MS: Final = 10_000
"""How long a neighbour may take for a payload. Backpressure can delay an honest one by seconds."""
_BACKLOG_PAUSE_MS: Final = 15_000
"""Envelopes that follow each other on a link within this time count as one backlog."""


@dataclass(slots=True)
class Counters:
    """A node's counts since it started: ``published``, ``received``, and one for each way to lose a message.

    docs/reference/gossip-nodes.md explains them.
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
    late: int = 0
    withheld: int = 0


@dataclass(frozen=True, slots=True)
class PeerEvent:
    """A direct peer has connected or disconnected. Workers that share a ``key`` cause an event each."""

    key: bytes
    is_connected: bool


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
        is_subscribed: Callable[[str], bool],
        warn: Callable[[str, str], None],
        now_ms: int = 0,
        is_ordered: bool = True,
    ) -> None:
        self._network = network
        self._keypair = keypair
        self._run_id = run_id
        self._validate = validate
        self._warn = warn
        # All neighbours may push at once, and a payload refused for lack of shared room would be lost.
        self._relay = Relay(
            keypair.public_key, relays=False, timeout_ms=_RELAY_TIMEOUT_MS, bans=False, max_incomplete_bytes=inf
        )
        self._relay.is_caching = False
        self._is_ordered = is_ordered
        self._queue: list[tuple[str, bytes]] = []
        self._started_ms = self._heartbeat_ms = now_ms
        self._backlogs: dict[bytes, tuple[int, int]] = {}
        """For each link, the newest time of its envelopes, and when the last one arrived."""
        self.queued_bytes = 0
        self.links = Links(self._relay, keypair.public_key + run_id)
        self.duplicate_filter = DuplicateFilter()
        self.streams = Streams(keypair.public_key + run_id, self.duplicate_filter, now_ms)
        self.bodies = Bodies(self.links, self.streams, is_subscribed, warn)
        self.broadcast = Broadcast(self.links, self.streams, self.bodies, warn, now_ms)
        self.draining = Draining(self.links, self.streams, self.broadcast, self.bodies, warn)
        self.fixed = FixedLinks(self.links, link_id(keypair.public_key, run_id.hex()), warn)
        self.membership: Membership | None = None
        self.peers: set[bytes] = set()
        """The links that are ready for messages."""
        self.peer_events: list[PeerEvent] = []
        """The changes of ``peers``. The owner empties the list."""
        self.ordering = Ordering(self.links, self.broadcast, self.bodies, warn)
        self.confirmations = Confirmations(self.links, self.broadcast, self.streams.own, self.peers)
        self.counters = Counters()

    def discover(self, address: Address, seeds: Iterable[Address]) -> None:
        """Start to find peers, and to let them find this node at its listening address."""
        self.membership = Membership(self.links, address, seeds, self.fixed.includes, self._warn)

    def copy_counters(self) -> Counters:
        unsent = self.counters.unsent - self.broadcast.sent_late
        return replace(
            self.counters,
            missing=self.streams.missing_count + self.bodies.missing_count,
            unsent=unsent,
            late=self.ordering.late_count,
            withheld=self.streams.withheld_count + self.bodies.withheld_count,
        )

    def publish(self, topic: str, data: bytes) -> None:
        """Queue a message within the limits of ``envelope.py``."""
        self._queue.append((topic, data))
        self.queued_bytes += len(topic) + len(data) + ENTRY_BYTES
        self.counters.published += 1

    def sign_and_send(self, now_ms: int, wall_ms: int) -> None:
        """Sign and send the queued messages. Without a peer they wait in the window."""
        if not self._queue:
            return
        own, receivers = self.streams.own, self.broadcast.choose_recipients()
        recipients = tuple(link[:KEY_PREFIX_BYTES] for link in receivers[:MAX_RECIPIENTS])
        for entries in split_into_envelopes(self._queue):
            envelope = Envelope(self._keypair.public_key, self._run_id, own.end, wall_ms, recipients, entries)
            if len(entries[0][1]) >= LARGE_MESSAGE_BYTES:
                envelope = self._store_bodies(envelope, entries, now_ms)
            data = envelope.sign_and_encode(self._network, self._keypair)
            own.grow(own.end, own.end + len(entries), now_ms)
            if not receivers:
                self.streams.unsent_ends.add(own.end)
            self.broadcast.spread(own, (range(envelope.first, own.end), own.end, now_ms, data), b"", ())
        if not receivers:
            self.counters.unsent += len(self._queue)
            self._warn("alone", f"no peer is connected, so published messages wait for up to {WINDOW_MS // 1_000} s")
        self._queue, self.queued_bytes = [], 0

    def _store_bodies(self, envelope: Envelope, entries: Sequence[tuple[str, bytes]], now_ms: int) -> Envelope:
        """Sign and store the bodies of own large messages, and return their notice."""
        own, end = self.streams.own, envelope.first + len(entries)
        for number, entry in enumerate(entries, envelope.first):
            body = replace(envelope, first=number, entries=(entry,)).sign_and_encode(self._network, self._keypair)
            self.streams.store_body(own, number, body, now_ms)
            self.draining.on_published(end, len(body))
        own.notice_sources[end] = b""
        return replace(envelope, entries=tuple((topic, len(data)) for topic, data in entries))

    def discard_queue(self) -> None:
        """Drop the queued messages of a node that has stopped, and report all that it has never sent."""
        self.counters.unsent += len(self._queue)
        self._queue, self.queued_bytes = [], 0
        if unsent := self.counters.unsent - self.broadcast.sent_late:
            self._warn("", f"the node has stopped, and {unsent} of its messages were not sent")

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
                self._on_opened(event, now_ms)
            elif isinstance(event, DialFailed):
                self.fixed.on_dial_failed(event, now_ms)
                if self.membership is not None:
                    self.membership.on_dial_failed(event, now_ms)
            self._forget_closed()
        messages: list[Message] = []
        for (delivery, envelope), is_valid in zip(opened, self._verify([each for _, each in opened]), strict=True):
            if is_valid:
                messages += self._accept(delivery, envelope, now_ms, wall_ms)
            else:
                self._disconnect_sender(
                    delivery, PeerFault("the signature of a gossip envelope is not valid", code="bad_signature")
                )
        self._handle_control(now_ms)  # It comes last, because an offer or answer refers to the envelopes before it.
        while self.links.faults:
            self.counters.peer_faults += 1
            self._warn("peer_faults", f"a peer was disconnected: {self.links.faults.pop()}")
        while self.links.unconfirmed_peers:
            link = self.links.unconfirmed_peers.pop()
            if self.broadcast.is_stopping:
                what = f"peer {link[:KEY_BYTES].hex()} disconnected before confirming its messages"
                self._warn("unconfirmed", f"{what}, and may have lost some")
        while self.bodies.given_up:
            stream, number = self.bodies.given_up.pop()
            messages += self._pass_over(stream, number, stream.last_notice_source)
        if self.ordering.held_bytes:
            messages += self.ordering.release()
        messages = [message for message in messages if message.topic]
        self.counters.received += len(messages)
        return messages

    def release_held(self) -> Iterator[Message]:
        """Yield the messages that gaps still hold back in a node that has stopped."""
        for message in self.ordering.release_all():
            if message.topic:
                self.counters.received += 1
                yield message

    def tick(self, now_ms: int) -> None:
        """Run the periodic work. Call this every ``TICK_MS``, and then ``handle``."""
        self.links.tick()
        self.broadcast.tick(now_ms)
        self.bodies.tick()
        self.draining.tick()
        self.ordering.tick()
        if now_ms >= self._heartbeat_ms + HEARTBEAT_MS:
            self._heartbeat_ms = now_ms
            self._relay.heartbeat(now_ms)

    def leave(self, address: Address, now_ms: int) -> None:
        """Stop dialling an address, and end the session with its node."""
        seed = None if self.membership is None else self.membership.seeds.pop(address, None)
        if (target := self.fixed.targets.pop(address, seed)) is not None:
            self.broadcast.push_recent(target.link, now_ms)
            self.broadcast.push_bodies(target.link, self.draining.drained_end(target.link), LONG_AGO_MS)
            self._disconnect(target.link, LEFT)

    def disconnect(self, key: bytes) -> None:
        """End all sessions with a key."""
        for link in [each for each in self.links.sessions if each[:KEY_BYTES] == key]:
            self._disconnect(link)

    def stop(self, now_ms: int) -> None:
        """Stop dialling, and ask all peers to confirm their messages."""
        self.fixed.targets.clear()
        self.links.send_to_all(Goodbye(b"", b""))
        self.membership = None
        self.broadcast.stop(now_ms)
        self.draining.stop()

    def take_effects(self, now_ms: int) -> list[Effect]:
        """Return the frames to send, the sessions to end, and the addresses that are due to be dialled."""
        self.broadcast.flush(now_ms, lambda link: self.membership is not None and self.membership.is_discovered(link))
        self.confirmations.poll(now_ms)
        self.draining.poll(now_ms)
        self.bodies.flush()
        dials: list[Effect] = [Dial(*address) for address in self.fixed.poll(now_ms)]
        if self.membership is not None:
            dials += self.membership.poll(now_ms)
        return [*self.links.take_effects(), *dict.fromkeys(dials)]

    def _on_opened(self, event: SessionOpened, now_ms: int) -> None:
        link = link_id(event.identity.node_key, event.identity.name)
        if event.called is not None:
            is_discovered = self.membership is not None and self.membership.on_dialled(event.called, link)
            if not self.fixed.on_dialled(event.called, link, now_ms) and not is_discovered:
                self._disconnect(link)
                return
        self.links.ping(link)  # The peer must know the revision before it answers the status.
        self.broadcast.on_opened(link, now_ms)
        if self.membership is not None:
            self.membership.on_opened(link, event)
        self.links.ping(link)  # The answer shows that the other end is ready too.

    def _handle_control(self, now_ms: int) -> None:
        received, self.links.control = self.links.control, []
        for link, message in received:
            if link in self.links.sessions:
                try:
                    self.broadcast.receive(link, message, now_ms)
                    self._add_peer(link)
                    self.ordering.receive(link, message)
                    if isinstance(message, Fetch):
                        self.confirmations.on_fetch(link, message)
                    elif isinstance(message, WantBodies | BodyAnswer):
                        self.bodies.receive(link, message)
                    elif isinstance(message, Drain | Drained):
                        self.draining.receive(link, message)
                    if self.membership is not None:
                        self.membership.receive(link, message, now_ms)
                except PeerFault as fault:
                    self.links.disconnect_for_fault(link, fault)
                self._forget_closed()

    def _add_peer(self, link: bytes) -> None:
        if link not in self.peers:
            self.peers.add(link)
            self.peer_events.append(PeerEvent(link[:KEY_BYTES], True))

    def _disconnect(self, link: bytes, code: str = "stopped") -> None:
        self.links.disconnect(link, code, "this node has dropped the connection to the peer")
        self._forget_closed()

    def _forget_closed(self) -> None:
        while self.links.closed:
            link = self.links.closed.pop()
            self._backlogs.pop(link, None)
            self.broadcast.on_closed(link)
            self.bodies.on_closed(link)
            self.draining.on_closed(link)
            self.confirmations.on_closed(link)
            if self.membership is not None:
                self.membership.on_closed(link)
            if link in self.peers:
                self.peers.remove(link)
                self.peer_events.append(PeerEvent(link[:KEY_BYTES], False))

    def _verify(self, envelopes: list[Envelope]) -> bytes:
        """Return one flag for each signature."""
        if not envelopes:
            return b""
        keys, signatures = [each.origin for each in envelopes], [each.signature for each in envelopes]
        signed = [each.signed_bytes(self._network) for each in envelopes]
        return core.verify_batch(b"".join(keys), b"".join(signatures), signed)

    def _accept(self, delivery: Delivery, envelope: Envelope, now_ms: int, wall_ms: int) -> list[Message]:
        """Relay the new and valid messages of a verified envelope, and return those to deliver now."""
        known, is_notice = self.streams.by_id.get(envelope.origin + envelope.run_id), envelope.is_notice
        if known and len(envelope.entries) == 1 and not is_notice and self.bodies.lacks(known, envelope.first):
            return self._accept_body(delivery, envelope, known, now_ms, wall_ms)
        messages = self._select_new_valid(delivery.source, envelope, now_ms, wall_ms)
        if not messages:
            return []
        data = delivery.data
        if len(messages) < sum(not isinstance(entry, bytes) for entry in envelope.entries):
            data = envelope.redact_except({message.sequence - envelope.first for message in messages}).encode()
        numbers: Sequence[int] = range(messages[0].sequence, messages[-1].sequence + 1)
        if len(numbers) > len(messages):
            numbers = array("Q", (message.sequence for message in messages))
        stream = self.streams.by_id[envelope.origin + envelope.run_id]
        end = numbers[-1] + 1
        if is_notice:
            stream.notice_sources[end] = stream.last_notice_source = delivery.source
        self.broadcast.spread(stream, (numbers, end, now_ms, data), delivery.source, envelope.recipients)
        if is_notice:
            return self._take_notice(stream, messages, delivery.source)
        return [] if end <= stream.start else self._order(stream, messages, delivery.source)

    def _take_notice(self, stream: Stream, announced: list[Message], link: bytes) -> list[Message]:
        """Ask for the announced messages that a subscription wants, and pass over the others."""
        messages, is_owed = [], announced[-1].sequence >= stream.start
        for each in announced:
            if not self.bodies.on_notice(stream, each.sequence, each.topic, is_owed=is_owed) and is_owed:
                self.counters.received += 1
                messages += self._pass_over(stream, each.sequence, link)
        return messages

    def _accept_body(
        self, delivery: Delivery, envelope: Envelope, stream: Stream, now_ms: int, wall_ms: int
    ) -> list[Message]:
        """Handle a large message whose notice has passed the checks of time and number."""
        present, link = _messages_of(envelope), delivery.source
        if not present or envelope.time_ms > wall_ms + MAX_AGE_MS:  # Its run could not be forgotten before that time.
            return []
        if not self._has_room(envelope, len(present), wall_ms):
            return []
        number, is_valid = envelope.first, self._validate is None or self._validate(present[0])
        self.counters.rejected += not is_valid
        if is_valid:
            self.duplicate_filter.store_run(envelope, stream.received)
        if not self.bodies.on_body(link, stream, number, delivery.data if is_valid else None, now_ms):
            return []
        return self._order(stream, present, link) if is_valid else self._pass_over(stream, number, link)

    def _pass_over(self, stream: Stream, number: int, link: bytes) -> list[Message]:
        return self._order(stream, [Message("", b"", stream.id[:KEY_BYTES], stream.id[KEY_BYTES:], number)], link)

    def _order(self, stream: Stream, messages: list[Message], link: bytes) -> list[Message]:
        return self.ordering.add(stream, messages, link) if self._is_ordered else messages

    def _has_room(self, envelope: Envelope, count: int, wall_ms: int) -> bool:
        if self.duplicate_filter.make_room(envelope, wall_ms):
            return True
        self.counters.refused += count
        self._warn("refused", f"messages of {envelope.origin.hex()} were dropped: {MAX_RUNS} other origins are active")
        return False

    def _is_expired(self, link: bytes, envelope: Envelope, now_ms: int, wall_ms: int) -> bool:
        """A slow node may need minutes for a peer's queue, so a backlog's age is judged from its newest envelope."""
        newest_ms, arrived_ms = self._backlogs.get(link, (0, -inf))
        backlog_ms = max(wall_ms - newest_ms, 0) if now_ms - arrived_ms < _BACKLOG_PAUSE_MS else 0
        if self.duplicate_filter.is_expired(envelope, wall_ms, backlog_ms):
            return True
        if link in self.links.sessions:
            self._backlogs[link] = max(newest_ms, envelope.time_ms), now_ms
        return False

    def _select_new_valid(self, link: bytes, envelope: Envelope, now_ms: int, wall_ms: int) -> list[Message]:
        origin, run_id, counters = envelope.origin, envelope.run_id, self.counters
        if run_id == self._run_id and origin == self._keypair.public_key:
            return []
        present, is_notice = _messages_of(envelope), envelope.is_notice
        if not present:
            return []
        if self._is_expired(link, envelope, now_ms, wall_ms):
            counters.expired += len(present)
            offset_s = abs(envelope.time_ms - wall_ms) // 1_000
            self._warn("expired", f"messages of {origin.hex()} were dropped: their time is {offset_s} s off this clock")
            return []
        if not self._has_room(envelope, len(present), wall_ms):
            return []
        start, end = present[0].sequence, present[-1].sequence + 1
        stream = self.streams.open(origin + run_id, start, now_ms)
        stream.grow(start, end, now_ms)
        # An envelope is only relayed if both its signed time and the peers' extents place it before this node's start.
        if end > stream.earlier or wall_ms - envelope.time_ms <= now_ms - self._started_ms:
            stream.start = min(stream.start, start)
        run = stream.received
        new = _record_new(run, present)
        valid = new if self._validate is None or is_notice else list(filter(self._validate, new))
        counters.duplicates += len(present) - len(new)
        counters.rejected += len(new) - len(valid)
        if len(valid) < len(new):
            rejected = {message.sequence for message in new} - {message.sequence for message in valid}
            self.broadcast.reject(stream, to_ranges(sorted(rejected)), now_ms, is_own=True)
        if len(present) < len(envelope.entries):  # A digest stands for a message that a relay has rejected.
            removed = [number for number, entry in enumerate(envelope.entries, envelope.first) if type(entry) is bytes]
            self.broadcast.reject(stream, to_ranges(removed), now_ms, is_own=False)
        if (valid and not is_notice) or run.newest_ms:  # An origin takes room only for accepted data.
            self.duplicate_filter.store_run(envelope, run)
        else:
            run.limit_gaps(MIN_GAPS)
        return valid

    def _disconnect_sender(self, delivery: Delivery, fault: PeerFault) -> None:
        self.links.disconnect_for_fault(delivery.source, fault)
        self._forget_closed()


def _messages_of(envelope: Envelope) -> list[Message]:
    """Return an envelope's messages. Those of a notice have no data."""
    origin, run_id, is_notice = envelope.origin, envelope.run_id, envelope.is_notice
    return [
        Message(entry[0], b"" if is_notice else entry[1], origin, run_id, sequence)  # type: ignore[arg-type]
        for sequence, entry in enumerate(envelope.entries, envelope.first)
        if not isinstance(entry, bytes)
    ]


def _record_new(run: ReceivedSequences, messages: list[Message]) -> list[Message]:
    """Record the numbers of an envelope's messages, and return the messages that have not arrived before."""
    start, end = messages[0].sequence, messages[-1].sequence + 1
    if start >= run.end and end - start == len(messages):
        run.add_range(start, end)
        return messages
    return [message for message in messages if run.add(message.sequence)]
