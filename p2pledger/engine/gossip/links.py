"""Connects a relay and the gossip protocol to the events and effects of numbered sessions. No I/O.

A *link* is identified by its peer's key, followed by the name in its handshake. A gossip node's name is its ``run_id``,
so workers that share a key have links of their own.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from hashlib import sha256
from typing import Final

from p2pledger.engine.gossip.control import CONTROL_TYPES, Evict, Goodbye
from p2pledger.engine.gossip.streams import WINDOW_MS
from p2pledger.engine.network.effects import Disconnect, Send
from p2pledger.engine.network.events import Event, Received, SessionClosed, SessionOpened
from p2pledger.engine.network.relay import HEARTBEAT_MS, Delivery, Outgoing, Relay, split_payload
from p2pledger.engine.node.effects import Effect
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.messages import (
    MAX_SMALL_PAYLOAD_BYTES,
    HavePayloads,
    MeshLink,
    Message,
    Payload,
    PayloadHead,
    Piece,
    Ping,
    Pong,
    WantPayload,
    decode_message,
)
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault

KEY_BYTES: Final = 32
TICK_MS: Final = 100
LEFT: Final = "left"
"""The code of a disconnection that waits until the queued payloads are written."""
_TYPES: Final = CONTROL_TYPES | {
    kind.type: kind for kind in (Ping, Pong, Payload, PayloadHead, Piece, HavePayloads, WantPayload, MeshLink)
}
BODIES: Final = b"bodies"
"""The lane of the bodies that peers have asked for. Each stream's id is a lane too."""
_REVISION: Final = 3
"""The value of a ping. Nodes of 0.7.0 have revision 2, and know no notices."""
_MAX_LOST_LINKS: Final = 1_024
_KEEPALIVE_PONG: Final = Pong(1)
"""An unsolicited pong. It tells a neighbour that awaits the answer to its ping that this node is slow, not frozen."""


@dataclass(frozen=True, slots=True)
class Push(Effect):
    """An envelope for one session. It may be dropped if the queue is full. ``outbox.py`` explains the lanes."""

    session: int
    lane: bytes
    data: bytes
    stream_id: bytes


def to_payloads(data: bytes) -> list[bytes]:
    """Return the encoded messages of the relay that carry an envelope."""
    is_small = len(data) <= MAX_SMALL_PAYLOAD_BYTES  # This saves the hash for an id.
    return [message.encode() for message in ((Payload(0, data),) if is_small else split_payload(0, data)[1])]


def link_id(key: bytes, name: str) -> bytes:
    return key + name.encode()


class Links:
    """Connects a relay to its sessions. Call ``take_effects`` after each call on this object or on the relay."""

    def __init__(self, relay: Relay, seed: bytes = b"") -> None:
        self.relay = relay
        self.sessions: dict[bytes, int] = {}
        """The session of each link."""
        self.unanswered_pings: Counter[bytes] = Counter()
        """The number of unanswered pings for each link."""
        self.pong_counts: Counter[bytes] = Counter()
        """The number of answered pings for each link."""
        self.last_progress_ms = 0
        """The last time that a neighbour with an unanswered ping reported that it is still reading."""
        self.faults: list[PeerFault] = []
        """The faults that ended sessions. The owner empties the list."""
        self.unconfirmed_peers: list[bytes] = []
        """The neighbours that were sent payloads, and left without answering a ping. The owner empties the list."""
        self.control: list[tuple[bytes, Message]] = []
        """The control messages that have arrived, with their links. The owner empties the list."""
        self.closed: list[bytes] = []
        """The links that have ended. The owner empties the list."""
        self.silent_ticks: dict[bytes, int] = {}
        """For each link, the ticks since its last frame."""
        self.revisions: dict[bytes, int] = {}
        """For each link, the revision of the protocol that its first ping has stated."""
        self.has_peer_without_notices = False
        self.piece_sources: set[bytes] = set()
        """The links that have brought a later piece of a large message. The owner empties the set."""
        self._parting: set[bytes] = set()
        """The links whose peers have announced their end."""
        self._lost_ms: BoundedMap[bytes, int] = BoundedMap(limit=_MAX_LOST_LINKS)
        """When each link ended without such an announcement, unless it is back."""
        self._random = int.from_bytes(sha256(seed).digest()[:8], "big")
        self._pongs: list[Effect] = []
        """They are sent last, after any request that the frames before their pings have caused."""
        self._sessions_sent_to: set[int] = set()
        self._keys: dict[int, bytes] = {}
        self._last_keepalive_ms: dict[int, int] = {}
        self._effects: list[Effect] = []

    def handle(self, event: Event, now_ms: int) -> list[Delivery]:
        """Apply an event of the transport, and return the payloads that it completes."""
        match event:
            case Received(number, payload) if number in self._keys:
                try:
                    return self._receive(number, payload, now_ms)
                except PeerFault as fault:
                    self.disconnect_for_fault(self._keys[number], fault)
            case SessionOpened(number, identity, is_dialled):
                key = link_id(identity.node_key, identity.name)
                self.sessions[key], self._keys[number], self.silent_ticks[key] = number, key, 0
                self.relay.on_connect(key, is_dialled=is_dialled)
                self._lost_ms.pop(key, None)
            case SessionClosed(number):
                if number in self._keys and self._keys[number] not in self._parting:
                    self._lost_ms.put_newest(self._keys[number], now_ms)
                self._remove_session(number)
        return []

    def tick(self) -> None:
        self.silent_ticks = {link: ticks + 1 for link, ticks in self.silent_ticks.items()}

    def send(self, link: bytes, message: Message) -> None:
        self.relay.out.append(Outgoing(link, message, False))

    def send_to_all(self, message: Message) -> None:
        for link in sorted(self.sessions):
            self.send(link, message)

    def send_first(self, link: bytes, message: Message) -> None:
        """Send a message that need not follow the envelopes in the link's queue."""
        if link in self.sessions:
            self._effects.append(Send(self.sessions[link], message.encode(), overtakes=True))

    def push(self, link: bytes, stream_id: bytes, data: bytes, *, lane: bytes = b"") -> None:
        """Send an envelope. A full queue drops it."""
        if (number := self.sessions.get(link)) is not None:
            if self.relay.out:
                self._effects += self._relay_effects()
            self._effects.append(Push(number, lane or stream_id, data, stream_id))
            self._sessions_sent_to.add(number)

    def push_body(self, link: bytes, stream_id: bytes, data: bytes) -> None:
        """Send a body. A peer without notices needs it in its stream's order."""
        self.push(link, stream_id, data, lane=BODIES if self.takes_notices(link) else stream_id)

    def takes_notices(self, link: bytes) -> bool:
        return self.revisions.get(link, 0) >= _REVISION

    def absent_since_ms(self, silent_links: Iterable[bytes], now_ms: int) -> int | None:
        """Return when the first of these links fell silent, or a link was lost within the window, if there is one."""
        lost_ms = [at_ms for at_ms in self._lost_ms.values() if at_ms > now_ms - WINDOW_MS]
        return min([*lost_ms, *(now_ms - self.silent_ticks[link] * TICK_MS for link in silent_links)], default=None)

    def random_below(self, limit: int) -> int:
        """Return a pseudorandom number, which depends only on the seed. The generator is Knuth's for MMIX."""
        self._random = (self._random * 6364136223846793005 + 1442695040888963407) % 2**64
        return self._random * limit >> 64

    def shuffle[T](self, items: Iterable[T]) -> list[T]:
        return sorted(items, key=lambda _: self.random_below(2**30))

    def ping(self, key: bytes) -> None:
        """Ask a neighbour to confirm that it has handled everything sent to it so far."""
        self.unanswered_pings[key] += 1
        self._effects += [*self._relay_effects(), Send(self.sessions[key], Ping(_REVISION).encode())]

    def disconnect_for_fault(self, key: bytes, fault: PeerFault) -> None:
        """Disconnect a neighbour that broke the protocol."""
        self.faults.append(fault)
        self.disconnect(key, fault.code, str(fault))

    def disconnect(self, key: bytes, code: str, sentence: str) -> None:
        number = self.sessions.get(key)
        if number is not None:
            self._effects += [*self._relay_effects(), Disconnect(number, code, sentence)]
            self._remove_session(number)

    def take_effects(self) -> list[Effect]:
        effects, self._effects, self._pongs = self._effects + self._relay_effects() + self._pongs, [], []
        return effects

    def _receive(self, number: int, payload: bytes, now_ms: int) -> list[Delivery]:
        key, message = self._keys[number], decode_message(payload, _TYPES)
        self.silent_ticks[key] = 0
        if message.type in CONTROL_TYPES:
            self.control.append((key, message))
            if isinstance(message, Evict) or (isinstance(message, Goodbye) and not message.link):
                self._parting.add(key)
        elif isinstance(message, Ping):
            if key not in self.revisions:
                self.revisions[key] = message.sent_ms
                self.has_peer_without_notices |= not self.takes_notices(key)
            self._pongs.append(Send(number, Pong(message.sent_ms).encode()))
        elif not isinstance(message, Pong):
            if now_ms >= self._last_keepalive_ms.setdefault(number, now_ms) + HEARTBEAT_MS:
                self._last_keepalive_ms[number] = now_ms
                self._effects.append(Send(number, _KEEPALIVE_PONG.encode()))
            if isinstance(message, Piece) and message.index:
                self.piece_sources.add(key)
            return self.relay.receive(key, message, now_ms)
        elif message != _KEEPALIVE_PONG:
            self.unanswered_pings -= Counter([key])
            self.pong_counts[key] += 1
        elif key in self.unanswered_pings:
            self.last_progress_ms = now_ms
        return []

    def _remove_session(self, number: int) -> None:
        key = self._keys.pop(number, None)
        if key is not None:
            del self.sessions[key], self.silent_ticks[key]
            self.pong_counts.pop(key, None)
            self._parting.discard(key)
            self.piece_sources.discard(key)
            self.revisions.pop(key, None)
            self.has_peer_without_notices = not all(map(self.takes_notices, self.revisions))
            self.closed.append(key)
            self._last_keepalive_ms.pop(number, None)
            if self.unanswered_pings.pop(key, 0) and number in self._sessions_sent_to:
                self.unconfirmed_peers.append(key)
            self._sessions_sent_to.discard(number)
            self.relay.on_disconnect(key)

    def _relay_effects(self) -> list[Effect]:
        """Empty the relay's output. A message for several neighbours is encoded once."""
        effects: list[Effect] = []
        encoded: dict[int, bytes] = {}
        for outgoing in self.relay.out:
            number = self.sessions.get(outgoing.key)
            if number is not None:
                payload = encoded.get(id(outgoing.message))
                if payload is None:
                    payload = encoded[id(outgoing.message)] = outgoing.message.encode()
                effects.append(Send(number, payload))
        self.relay.out.clear()
        return effects
