"""The gossip relay: payloads are pushed along a mesh and announced to other neighbours, in pieces if they are large.

In a full mesh a payload is sent once to each node. With fewer sessions, nodes must forward it, and so receive
duplicates. To limit those, a node pushes over a few sessions, the *mesh*, and only announces over the others. The ideas
are from gossipsub 1.1 and 1.2 (Vyzovitis et al. 2020) and Plumtree (Leitao et al. 2007).

A **small** payload (up to 16 KiB) is pushed whole along the mesh by each node that gets it for the first time and finds
it valid (``accept``). Every half second, new payloads are announced to the neighbours that may lack them, which repairs
losses from full queues and broken links.

A **large** payload is pushed only by its origin. Other nodes announce it as soon as they have its *head*, and it is
fetched from the first announcer, so a node receives it once. The head lists the hash of each 64 KiB piece, so pieces
can be verified and forwarded before the payload is complete.

A node keeps about ``degree`` neighbours in its mesh. Below two thirds of that it adds some, and above twice that it
drops the worst. It keeps a third of them outbound, so that a flood of inbound connections cannot take over its mesh. A
neighbour's *score* rises with first deliveries, falls with announced payloads that it fails to deliver, and decays. A
neighbour that sends a piece with a wrong hash is disconnected.

Seen ids, cached payloads, incomplete payloads and answered requests are all bounded, and refusals for lack of room are
counted. The module does no I/O: the caller passes ``now_ms`` and takes messages from ``out``. Randomness is a hash of
the node's key and a counter.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from hashlib import sha256
from math import inf
from typing import Final

from p2pledger.engine.network.rate_limits import TokenBucket
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.messages import (
    MAX_PAYLOAD_BYTES,
    MAX_PAYLOAD_IDS,
    MAX_SMALL_PAYLOAD_BYTES,
    PIECE_BYTES,
    HavePayloads,
    MeshLink,
    Message,
    Payload,
    PayloadHead,
    Piece,
    WantPayload,
    payload_head_id,
    payload_id,
)
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault

HEARTBEAT_MS: Final = 500
_MAX_SEEN_IDS: Final = 65_536
_SEEN_TTL_MS: Final = 120_000
"""How long a payload's id is remembered for detecting duplicates."""
_MAX_KNOWN_IDS: Final = 8_192
"""The most ids that are remembered as held by one neighbour."""
_MAX_CACHE_BYTES: Final = 64 * 1_048_576
_CACHE_TTL_MS: Final = 30_000
_MAX_INCOMPLETE_BYTES: Final = 64 * 1_048_576
_MAX_INCOMPLETE_PER_PEER: Final = 16
_MAX_INCOMPLETE_PER_PEER_BYTES: Final = MAX_PAYLOAD_BYTES
"""One neighbour's share of the buffer: a quarter, so that its unfinished payloads cannot block those of others."""
_MAX_WANTED: Final = 8_192
_MAX_WANTED_PER_PEER: Final = 2_048
_TIMEOUT_MS: Final = 1_000
_MAX_TRIES: Final = 8
_BACKOFF_MS: Final = 10_000
_ANNOUNCE_HEARTBEATS: Final = 2
"""The number of heartbeats at which a new payload is announced, since the first answer may be dropped too."""
_MAX_SCORE: Final = 100
_BROKEN_PROMISE_PENALTY: Final = 5
_BAD_PAYLOAD_PENALTY: Final = 10
_DECAY_HEARTBEATS: Final = 20
_BAN_THRESHOLD: Final = -20


@dataclass(frozen=True, slots=True)
class Delivery:
    """A newly received payload, and the neighbour that sent it."""

    topic: int
    data: bytes
    id: bytes
    source: bytes


@dataclass(frozen=True, slots=True)
class Outgoing:
    """A message for a neighbour. ``bulk`` ones may be dropped where a queue is full: they are asked for again."""

    key: bytes
    message: Message
    bulk: bool


@dataclass(slots=True)
class RelayCounters:
    """The relay's counters since the node started."""

    duplicates: int = 0
    served: int = 0
    asked: int = 0
    broken_promises: int = 0
    refused: int = 0
    """Announcements, heads and requests that were refused for lack of room."""


@dataclass(slots=True)
class Neighbour:
    """The relay's record of one neighbour."""

    is_dialled: bool
    is_linked: bool = False
    """Whether payloads are pushed over this session, in both directions."""
    score: int = 0
    not_before_ms: int = 0
    """The earliest time at which this neighbour may be asked to join the mesh again."""
    owes: int = 0
    """The number of requested payloads that this neighbour has announced and not yet delivered."""
    allowance: TokenBucket = field(default_factory=TokenBucket)
    known: BoundedMap[bytes, None] = field(default_factory=lambda: BoundedMap(limit=_MAX_KNOWN_IDS))

    def mark_known(self, identifier: bytes) -> None:
        self.known.put(identifier, None)


@dataclass(slots=True)
class _CachedPayload:
    """A complete payload, cached to answer requests."""

    messages: tuple[Message, ...]
    size_bytes: int
    until_ms: int


@dataclass(slots=True)
class _IncompletePayload:
    """A large payload that is being received. Its head has arrived."""

    head: PayloadHead
    source: bytes
    due_ms: int
    pieces: dict[int, Piece] = field(default_factory=dict)
    waiting: list[bytes] = field(default_factory=list)
    """The neighbours that have requested this payload. Each piece is forwarded to them as it arrives."""


@dataclass(slots=True)
class _WantedPayload:
    """A requested payload, with the neighbours that were tried (the last is current) and those still to try."""

    requested_from: bytes
    due_ms: int
    fallbacks: list[bytes] = field(default_factory=list)
    tries: int = 1


def split_payload(topic: int, data: bytes) -> tuple[bytes, tuple[Message, ...]]:
    """Return the id of a payload, and the messages that carry it."""
    if len(data) <= MAX_SMALL_PAYLOAD_BYTES:
        return payload_id(topic, data), (Payload(topic, data),)
    parts = [data[at : at + PIECE_BYTES] for at in range(0, len(data), PIECE_BYTES)]
    head = PayloadHead(topic, len(data), b"".join([sha256(part).digest() for part in parts]))
    identifier = payload_head_id(head)
    return identifier, (head, *(Piece(identifier, index, part) for index, part in enumerate(parts)))


class Relay:
    """The relay of one node. The caller must empty ``out`` after each call.

    ``relays`` enables forwarding, which a full mesh does not need. ``degree`` is the number of neighbours that get
    pushes. ``timeout_ms`` is the time that a neighbour has to deliver a requested payload. ``bans`` ignores
    neighbours with a low score. ``max_incomplete_bytes`` bounds the incomplete payloads of all neighbours together;
    each also has its own limit.
    """

    def __init__(
        self,
        key: bytes,
        *,
        relays: bool,
        degree: int = 6,
        timeout_ms: int = _TIMEOUT_MS,
        bans: bool = True,
        max_incomplete_bytes: float = _MAX_INCOMPLETE_BYTES,
    ) -> None:
        self._key = key
        self._is_forwarding = relays
        self._degree = degree
        self._timeout_ms = timeout_ms
        self._ban_threshold = _BAN_THRESHOLD if bans else -inf
        self._max_incomplete_bytes = max_incomplete_bytes
        self._draw_count = 0
        self.neighbours: dict[bytes, Neighbour] = {}
        self.counters = RelayCounters()
        self.out: list[Outgoing] = []
        self.is_caching = True
        """Whether payloads are kept for forwarding and for requests. An owner with its own store turns it off."""
        self._seen: BoundedMap[bytes, int] = BoundedMap(limit=_MAX_SEEN_IDS)
        self._cache: BoundedMap[bytes, _CachedPayload] = BoundedMap()
        self._cache_bytes = 0
        self._incomplete: dict[bytes, _IncompletePayload] = {}
        self._incomplete_bytes = 0
        self._wanted: dict[bytes, _WantedPayload] = {}
        self._to_announce: list[list[bytes]] = [[] for _ in range(_ANNOUNCE_HEARTBEATS)]
        self._heartbeats = 0
        self._now_ms = 0

    # --- neighbours -------------------------------------------------------------------------------------------------

    def on_connect(self, key: bytes, *, is_dialled: bool) -> None:
        """Add a neighbour. Without relaying, every neighbour joins the mesh at once."""
        neighbour = self.neighbours[key] = Neighbour(is_dialled, is_linked=not self._is_forwarding)
        if self._is_forwarding and len(self._mesh_keys()) < self._degree:
            self._add_to_mesh(key, neighbour)

    def on_disconnect(self, key: bytes) -> None:
        """Remove a neighbour, and request the payloads that it owed from others."""
        self.neighbours.pop(key, None)
        for identifier, wanted in list(self._wanted.items()):
            if wanted.requested_from == key:
                self._request_from_next(identifier, wanted)
        for coming in self._incomplete.values():
            if key in coming.waiting:
                coming.waiting.remove(key)
            if coming.source == key:
                coming.due_ms = 0  # at the next heartbeat somebody else is asked for what is missing

    def _mesh_keys(self) -> list[bytes]:
        return [key for key, neighbour in self.neighbours.items() if neighbour.is_linked]

    def _add_to_mesh(self, key: bytes, neighbour: Neighbour) -> None:
        neighbour.is_linked = True
        self._send(key, MeshLink(True))

    def _remove_from_mesh(self, key: bytes, neighbour: Neighbour) -> None:
        neighbour.is_linked = False
        neighbour.not_before_ms = self._now_ms + _BACKOFF_MS
        self._send(key, MeshLink(False))

    def _on_mesh_request(self, key: bytes, neighbour: Neighbour, wanted: bool) -> None:
        if not self._is_forwarding:
            return
        if not wanted:
            neighbour.is_linked = False
            neighbour.not_before_ms = self._now_ms + _BACKOFF_MS
        elif not neighbour.is_linked:
            # Places are left for those that this node called itself, and these are never refused.
            callers = sum(not self.neighbours[other].is_dialled for other in self._mesh_keys())
            is_full = not neighbour.is_dialled and callers >= 2 * self._degree - max(1, self._degree // 3)
            if is_full or neighbour.score < self._ban_threshold:
                self._remove_from_mesh(key, neighbour)
            else:
                neighbour.is_linked = True

    # --- payloads ---------------------------------------------------------------------------------------------------

    def publish(self, topic: int, data: bytes, now_ms: int) -> bytes:
        """Spread one of this node's payloads, and return its id. Raises ValueError if it is empty or too large.

        A payload that was seen before is not spread again.
        """
        if not 0 < len(data) <= MAX_PAYLOAD_BYTES:
            raise ValueError(f"a relayed payload must have 1 to {MAX_PAYLOAD_BYTES} bytes, not {len(data)}")
        self._now_ms = now_ms
        identifier, messages = split_payload(topic, data)
        if self._was_seen(identifier):
            return identifier
        self._cache_payload(identifier, messages, len(data))
        self._to_announce[0].append(identifier)
        for key, neighbour in self.neighbours.items():
            if neighbour.is_linked:
                for message in messages:
                    self._send(key, message, bulk=True)
        return identifier

    def receive(self, key: bytes, message: Message, now_ms: int) -> list[Delivery]:
        """Handle a neighbour's message. Raises PeerFault ``bad_piece`` or ``wrong_role`` for a protocol violation."""
        neighbour = self.neighbours.get(key)
        if neighbour is None:
            return []
        self._now_ms = now_ms
        match message:
            case Payload(topic, data):
                return self._on_small_payload(key, neighbour, topic, data)
            case PayloadHead():
                self._on_head(key, neighbour, message)
            case Piece():
                return self._on_piece(key, neighbour, message)
            case HavePayloads(ids):
                for identifier in ids:
                    neighbour.mark_known(identifier)
                    self._on_announcement(identifier, key, neighbour)
            case WantPayload(identifier, first):
                self._serve_payload(key, neighbour, identifier, first)
            case MeshLink(wanted):
                self._on_mesh_request(key, neighbour, wanted)
            case _:
                raise PeerFault(f"{type(message).__name__} is not a relay message", code="wrong_role")
        return []

    def accept(self, delivery: Delivery) -> None:
        """Mark a delivered payload as valid, and forward it if this node relays."""
        kept = self._cache.get(delivery.id)
        if not self._is_forwarding or kept is None:
            return
        self._to_announce[0].append(delivery.id)
        # The others have heard of a large payload by its head.
        for key in self._mesh_keys() if len(delivery.data) <= MAX_SMALL_PAYLOAD_BYTES else ():
            neighbour = self.neighbours[key]
            if delivery.id not in neighbour.known:
                neighbour.mark_known(delivery.id)
                for message in kept.messages:
                    self._send(key, message, bulk=True)

    def reject(self, delivery: Delivery) -> None:
        """Mark a delivered payload as invalid: do not forward it, and lower its sender's score."""
        kept = self._cache.pop(delivery.id, None)
        if kept is not None:
            self._cache_bytes -= kept.size_bytes
        neighbour = self.neighbours.get(delivery.source)
        if neighbour is not None:
            neighbour.score -= _BAD_PAYLOAD_PENALTY

    def _on_small_payload(self, key: bytes, neighbour: Neighbour, topic: int, data: bytes) -> list[Delivery]:
        identifier = payload_id(topic, data)
        neighbour.mark_known(identifier)
        if self._was_seen(identifier):
            self.counters.duplicates += 1
            return []
        self._cache_payload(identifier, (Payload(topic, data),), len(data))
        self._reward_first_delivery(neighbour)
        return [Delivery(topic, data, identifier, key)]

    def _on_head(self, key: bytes, neighbour: Neighbour, head: PayloadHead) -> None:
        identifier = payload_head_id(head)
        neighbour.mark_known(identifier)
        if self._was_seen(identifier) or identifier in self._incomplete:
            self.counters.duplicates += 1
            if not self._is_forwarding:  # Its pieces follow, and are of use even if the first sender disconnects.
                self._on_announcement(identifier, key, neighbour)
            return
        wanted = self._wanted.get(identifier)
        of_one = [coming.head.size_bytes for coming in self._incomplete.values() if coming.source == key]
        if (
            (neighbour.score < self._ban_threshold and (wanted is None or wanted.requested_from != key))
            or len(of_one) >= _MAX_INCOMPLETE_PER_PEER
            or sum(of_one) + head.size_bytes > _MAX_INCOMPLETE_PER_PEER_BYTES
            or self._incomplete_bytes + head.size_bytes > self._max_incomplete_bytes
        ):
            self.counters.refused += 1
            return
        self._incomplete[identifier] = _IncompletePayload(head, key, self._now_ms + self._timeout_ms)
        self._incomplete_bytes += head.size_bytes
        if wanted is None:
            self._add_wanted(identifier, key, neighbour)
        if self._is_forwarding:
            for other, it in self.neighbours.items():
                if it.is_linked and identifier not in it.known:
                    self._send(other, HavePayloads((identifier,)))

    def _on_piece(self, key: bytes, neighbour: Neighbour, piece: Piece) -> list[Delivery]:
        coming = self._incomplete.get(piece.id)
        if coming is None or piece.index in coming.pieces:
            self.counters.duplicates += 1
            return []
        expected = coming.head.pieces[32 * piece.index : 32 * piece.index + 32]
        # The last one is what is left: of no other length can the whole be what the head says.
        size_bytes = min(PIECE_BYTES, coming.head.size_bytes - PIECE_BYTES * piece.index)
        if len(piece.data) != size_bytes or sha256(piece.data).digest() != expected:
            raise PeerFault("a piece of a relayed payload does not match the payload's announcement", code="bad_piece")
        coming.pieces[piece.index] = piece
        coming.due_ms = self._now_ms + self._timeout_ms
        for other in coming.waiting:
            self._send(other, piece, bulk=True)
        if 32 * len(coming.pieces) < len(coming.head.pieces):
            return []
        pieces = [coming.pieces[index] for index in range(len(coming.pieces))]
        data = b"".join([each.data for each in pieces])
        self._cache_payload(piece.id, (coming.head, *pieces), len(data))
        self._reward_first_delivery(neighbour)
        return [Delivery(coming.head.topic, data, piece.id, key)]

    def _reward_first_delivery(self, neighbour: Neighbour) -> None:
        neighbour.score = min(neighbour.score + 1, _MAX_SCORE)

    def _cache_payload(self, identifier: bytes, messages: tuple[Message, ...], size_bytes: int) -> None:
        """Mark a payload as seen, and cache it to answer requests."""
        self._remove_wanted(identifier)
        self._seen.put_newest(identifier, self._now_ms)
        if not self.is_caching:
            return
        if (before := self._cache.pop(identifier, None)) is not None:
            self._cache_bytes -= before.size_bytes
        self._cache[identifier] = _CachedPayload(messages, size_bytes, self._now_ms + _CACHE_TTL_MS)
        self._cache_bytes += size_bytes
        while self._cache_bytes > _MAX_CACHE_BYTES:
            self._drop_oldest()

    def _drop_oldest(self) -> None:
        self._cache_bytes -= self._cache.pop_oldest().size_bytes

    def _was_seen(self, identifier: bytes) -> bool:
        at_ms = self._seen.get(identifier)
        return at_ms is not None and self._now_ms - at_ms < _SEEN_TTL_MS

    # --- asking and answering ---------------------------------------------------------------------------------------

    def _on_announcement(self, identifier: bytes, key: bytes, neighbour: Neighbour) -> None:
        """Handle an announcement. The first announcer is asked for the payload; later ones are fallbacks."""
        if self._was_seen(identifier) or neighbour.score < self._ban_threshold:
            return
        wanted = self._wanted.get(identifier)
        if wanted is not None:
            if key != wanted.requested_from and key not in wanted.fallbacks:
                wanted.fallbacks.append(key)
        elif len(self._wanted) >= _MAX_WANTED or neighbour.owes >= _MAX_WANTED_PER_PEER:
            self.counters.refused += 1
        else:
            self._add_wanted(identifier, key, neighbour)
            self._request_payload(identifier, key)

    def _add_wanted(self, identifier: bytes, key: bytes, neighbour: Neighbour) -> None:
        self._wanted[identifier] = _WantedPayload(key, self._now_ms + self._timeout_ms)
        neighbour.owes += 1

    def _remove_wanted(self, identifier: bytes) -> None:
        """Stop requesting a payload that has arrived, or that no neighbour delivers."""
        wanted = self._wanted.pop(identifier, None)
        if wanted is not None:
            self._decrement_outstanding(wanted.requested_from)
        coming = self._incomplete.pop(identifier, None)
        if coming is not None:
            self._incomplete_bytes -= coming.head.size_bytes

    def _decrement_outstanding(self, key: bytes) -> None:
        neighbour = self.neighbours.get(key)
        if neighbour is not None:
            neighbour.owes -= 1

    def _request_payload(self, identifier: bytes, key: bytes) -> None:
        """Request the missing parts of a payload."""
        coming, first = self._incomplete.get(identifier), 0
        if coming is not None:
            coming.source = key
            first = 1 + next(index for index in range(len(coming.head.pieces) // 32) if index not in coming.pieces)
        self.counters.asked += 1
        self._send(key, WantPayload(identifier, first))

    def _request_from_next(self, identifier: bytes, wanted: _WantedPayload) -> None:
        """Ask the next announcer after a failed request. If none is left, wait for a new announcement."""
        while wanted.fallbacks:
            key = wanted.fallbacks.pop(0)
            neighbour = self.neighbours.get(key)
            if neighbour is not None:
                self._decrement_outstanding(wanted.requested_from)
                neighbour.owes += 1
                wanted.requested_from, wanted.due_ms = key, self._now_ms + self._timeout_ms
                wanted.tries += 1
                coming = self._incomplete.get(identifier)
                if coming is not None:
                    coming.due_ms = wanted.due_ms
                self._request_payload(identifier, key)
                return
        self._remove_wanted(identifier)

    def _serve_payload(self, key: bytes, neighbour: Neighbour, identifier: bytes, first: int) -> None:
        kept = self._cache.get(identifier)
        coming = self._incomplete.get(identifier)
        if kept is not None:
            messages: Iterable[Message] = kept.messages[first:]
            items = len(kept.messages) - first
        elif coming is not None and self._is_forwarding:
            ready = [coming.pieces[index] for index in sorted(coming.pieces) if index + 1 >= first]
            messages, items = ([coming.head, *ready] if first == 0 else ready), len(coming.head.pieces) // 32
        else:
            return  # it was forgotten, and whoever asks will ask somebody else
        if not neighbour.allowance.take(items, self._now_ms):
            self.counters.refused += 1
            return
        if coming is not None and key not in coming.waiting:
            coming.waiting.append(key)
        neighbour.mark_known(identifier)
        self.counters.served += 1
        for message in messages:
            self._send(key, message, bulk=True)

    @property
    def has_pending_work(self) -> bool:
        """Whether the next heartbeat has work: payloads to request or announce, or too few neighbours in the mesh."""
        short = self._is_forwarding and len(self._mesh_keys()) < min(self._degree, len(self.neighbours))
        return bool(self._wanted) or any(self._to_announce) or short

    # --- time -------------------------------------------------------------------------------------------------------

    def heartbeat(self, now_ms: int) -> None:
        """Announce new payloads, repeat overdue requests and maintain the mesh. Call it every ``HEARTBEAT_MS``."""
        self._now_ms = now_ms
        self._heartbeats += 1
        self._announce()
        for identifier, wanted in list(self._wanted.items()):
            coming = self._incomplete.get(identifier)
            due_ms = wanted.due_ms if coming is None else coming.due_ms
            if self._now_ms >= due_ms:
                self.counters.broken_promises += 1
                neighbour = self.neighbours.get(wanted.requested_from)
                if neighbour is not None:
                    neighbour.score -= _BROKEN_PROMISE_PENALTY
                    if wanted.tries < _MAX_TRIES and wanted.requested_from not in wanted.fallbacks:
                        wanted.fallbacks.append(wanted.requested_from)  # what it sent may have been dropped on the way
                self._request_from_next(identifier, wanted)
        while self._seen and not self._was_seen(self._seen.oldest_key()):
            self._seen.pop_oldest()
        while self._cache and self._cache.oldest_value().until_ms <= self._now_ms:
            self._drop_oldest()
        if self._heartbeats % _DECAY_HEARTBEATS == 0:
            for neighbour in self.neighbours.values():
                neighbour.score -= neighbour.score // 2
        if self._is_forwarding:
            self._maintain_mesh()

    def _announce(self) -> None:
        """Announce recent payloads to the neighbours that are not known to have them."""
        fresh = [identifier for row in self._to_announce for identifier in row]
        self._to_announce = [[], *self._to_announce[:-1]]
        if not fresh:
            return
        for key, neighbour in self.neighbours.items():
            lacking = [identifier for identifier in fresh if identifier not in neighbour.known]
            for at in range(0, len(lacking), MAX_PAYLOAD_IDS):
                self._send(key, HavePayloads(tuple(lacking[at : at + MAX_PAYLOAD_IDS])))

    def _maintain_mesh(self) -> None:
        linked = self._mesh_keys()
        if 3 * len(linked) < 2 * self._degree or len(linked) < min(self._degree, len(self.neighbours)):
            free = [key for key, it in self.neighbours.items() if self._may_join_mesh(it)]
            for key in self._shuffle_keys(free)[: self._degree - len(linked)]:
                self._add_to_mesh(key, self.neighbours[key])
        elif called := self._missing_outbound_links(linked):
            for key in called:
                self._add_to_mesh(key, self.neighbours[key])
        elif len(linked) > 2 * self._degree:
            # The best stay; of those that this node dialled itself a third of the degree at least, whatever they do.
            ranked = sorted(self._shuffle_keys(linked), key=lambda key: -self.neighbours[key].score)
            dialled = [key for key in ranked if self.neighbours[key].is_dialled][: self._degree // 3]
            staying = set([*dialled, *(key for key in ranked if key not in dialled)][: self._degree])
            for key in linked:
                if key not in staying:
                    self._remove_from_mesh(key, self.neighbours[key])
        for key in linked:
            if self.neighbours[key].score < self._ban_threshold:
                self._remove_from_mesh(key, self.neighbours[key])

    def _missing_outbound_links(self, linked: list[bytes]) -> list[bytes]:
        """Return the outbound neighbours to add to the mesh, so that a third of ``degree`` are outbound."""
        lacking = self._degree // 3 - sum(self.neighbours[key].is_dialled for key in linked)
        if lacking <= 0:
            return []
        free = [key for key, it in self.neighbours.items() if it.is_dialled and self._may_join_mesh(it)]
        return self._shuffle_keys(free)[:lacking]

    def _may_join_mesh(self, neighbour: Neighbour) -> bool:
        return (
            not neighbour.is_linked
            and neighbour.not_before_ms <= self._now_ms
            and neighbour.score >= self._ban_threshold
        )

    def _shuffle_keys(self, keys: list[bytes]) -> list[bytes]:
        """Shuffle in an order that peers cannot influence, and that is the same in every replay."""
        self._draw_count += 1
        salt = self._key + self._draw_count.to_bytes(8, "big")
        return sorted(keys, key=lambda key: sha256(salt + key).digest())

    def _send(self, key: bytes, message: Message, *, bulk: bool = False) -> None:
        self.out.append(Outgoing(key, message, bulk))
