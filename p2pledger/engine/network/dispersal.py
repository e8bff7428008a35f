"""Sends a busy validator's large batches in pieces through the other validators (Simplex, full mesh).

A maker that sends a batch to N peers needs N times the bandwidth of its trades, while the peers' uplinks idle. So it
sends everybody only a *head*, with the hash of each piece, and gives each piece to one *relay*, who forwards it to
everybody. The relays rotate. Every validator then sends about one byte for each byte of trades, at the price of one
more message delay. This is the two-level tree of SplitStream (Castro et al., 2003), with the pieces of ``relay.py``.

A head needs no signature, since it comes over the session with its maker, whose key is part of its id. A piece names
that id, and a relay verifies it before forwarding it. So a piece that does not match is its sender's fault, and a maker
cannot frame a relay. The assembled batch is validated like one that the maker sent whole.

| event | response |
|---|---|
| no session with a piece's relay | the piece is requested from the maker at once |
| a piece is missing half a view timeout after its head | it is requested from the maker |
| over a third of the validators request the same piece | the maker suspends its relay, for twice as long each time |
| a block names a batch that is under way | the fetch (``fetch.py``) waits, but only once |
| the maker does not answer | the batch is dropped, and fetched if a block names it |
| every node resends old batches during a stall | it sends only heads, or one hung leader would fill all uplinks |

There is no erasure code. Tolerating a third of the relays that way would cost half as many bytes again, and a message
from every validator for every batch, also while nothing fails.

A maker's batches reach the node in the order in which they were sent, whole or in pieces. Pieces travel over the
same sessions as whole batches, so only nodes that may read them get them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import field
from hashlib import sha256
from math import ceil
from typing import Final

from p2pledger.engine.consensus.engine import Offence
from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.effects import Send
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.node.archive import read_if_intact
from p2pledger.engine.node.batches import peek_digest
from p2pledger.engine.node.effects import Log
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.messages import (
    PIECE_BYTES,
    RELAY_NAME_BYTES,
    BatchForLeader,
    BatchHead,
    BatchMessage,
    Message,
    Piece,
    WantPieces,
    batch_head_id,
)
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault

_MIN_RELAYS: Final = 6
_MIN_BATCH_BYTES: Final = 4_096
_MAX_DIRECT_BYTES: Final = 262_144
"""Batches are sent whole while all copies of this node's pending batches fit in this size.

That saves a message delay.
"""
_MAX_DIRECT_FACTOR: Final = 3
"""Batches are also sent whole while their copies total at most this multiple of all makers' pending batches.

In that case the makers already share the load between their uplinks.
"""
_PIECE_FANOUT_BYTES: Final = 262_144
"""The total size of all copies of one piece: 21 ms at 100 Mbit/s.

Smaller pieces would arrive sooner, but cost more CPU.
"""
_MAX_PIECES: Final = 8
"""The maximum number of pieces in a batch. Larger batches get larger pieces, so the cost per trade falls under load."""
_NO_RELAY: Final = bytes(RELAY_NAME_BYTES)
_SUSPENSION_MS: Final = 30_000
_MAX_SUSPENSION_MS: Final = 32 * _SUSPENSION_MS
_GIVE_UP_TIMEOUTS: Final = 4
"""How many view timeouts to wait for the maker's answer, which may be in a long queue."""
_MAX_SENT_BATCHES: Final = 1_024
_MAX_QUEUED_BATCHES: Final = 512
"""The maximum number of queued batches per maker, incomplete or waiting for an earlier one.

Their total size is limited to ``lane_bytes``.
"""
_MAX_EARLY_PIECES: Final = 32
"""The maximum number of pieces kept per relay while their heads have not arrived."""


@dataclass(slots=True)
class _SentBatch:
    """A batch whose head this node has sent. ``requesters``: by piece, the validators that have requested it."""

    head: BatchHead
    relays: list[bytes]
    sent_ms: int
    requesters: dict[int, set[bytes]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class _Suspension:
    since_ms: int = -1
    until_ms: int = 0


_NEVER_SUSPENDED: Final = _Suspension()


@dataclass(slots=True)
class _Assembly:
    """A batch whose head has arrived. At ``due_ms`` its missing pieces are requested, or it is dropped."""

    id: bytes
    maker: PeerSession
    head: BatchHead
    due_ms: int
    is_overdue: bool = False
    pieces: dict[int, bytes] = field(default_factory=dict)
    requested: set[int] = field(default_factory=set)

    def is_valid_piece(self, index: int, data: bytes) -> bool:
        head, piece_bytes = self.head, self.head.piece_bytes
        return (
            len(data) == min(piece_bytes, head.size_bytes - index * piece_bytes)
            and sha256(data).digest() == head.hashes[32 * index : 32 * index + 32]
        )


_WholeBatch = BatchMessage | BatchForLeader


@dataclass(slots=True)
class _MakerQueue:
    """One maker's undelivered batches by digest, in sending order.

    The first one is incomplete, and holds up the rest.
    """

    batches: dict[bytes, _Assembly | _WholeBatch] = field(default_factory=dict)
    size_bytes: int = 0


class Dispersal(PeerProtocol):
    """One node as maker, relay and receiver. ``deliver`` gets each batch with its sender's key and its digest."""

    due_ms: int | None = None

    def __init__(self, host: Host, deliver: Callable[[_WholeBatch, bytes, bytes], None], *, is_enabled: bool) -> None:
        self._host = host
        self._node = host.node
        self._key = host.node.keypair.public_key
        self._deliver = deliver
        self.is_enabled = is_enabled
        self._relay_rotation = 0
        self._sent: BoundedMap[bytes, _SentBatch] = BoundedMap(limit=_MAX_SENT_BATCHES)
        self._suspensions: dict[bytes, _Suspension] = {}
        self._queues: dict[bytes, _MakerQueue] = {}
        self._assemblies: dict[bytes, _Assembly] = {}
        self._early_pieces: dict[bytes, BoundedMap[tuple[bytes, int], bytes]] = {}
        self._dropped = 0
        self.batches_sent = 0
        """New batches that this node has sent in pieces."""

    def _is_validator(self, key: bytes) -> bool:
        return self._node.validators.signer_index(key) is not None

    def on_message(self, session: PeerSession, message: Message) -> None:
        """Handle a head, a piece or a request. Raise PeerFault for one that no honest node sends."""
        match message:
            case Piece():
                self._on_piece(session, message)
            case BatchHead():
                self._on_head(session, message)
            case WantPieces():
                self._serve_pieces(session, message)

    # --- the maker --------------------------------------------------------------------------------------------------

    def try_disperse(self, digest: bytes, data: bytes, *, is_new: bool) -> bool:
        """Send a batch to all peers and return True, or return False if it should go whole.

        Most peers already have a batch that is resent. So they get only a head without relays, and request any pieces
        that they lack.
        """
        if len(data) < _MIN_BATCH_BYTES or len(self._node.validators) <= _MIN_RELAYS:
            return False
        host, pool = self._host, self._node.pool
        receivers = dict(host.nodes) if self.is_enabled else {}
        able = [member.key for member in self._node.validators.members if member.key in receivers]
        direct_bytes = pool.lane_bytes(self._key) * len(able)
        is_light = is_new and direct_bytes <= max(_MAX_DIRECT_BYTES, _MAX_DIRECT_FACTOR * pool.open_bytes)
        if is_light or len(able) < _MIN_RELAYS or not self._is_validator(self._key):
            return False
        count = max(min(ceil(len(data) * len(able) / _PIECE_FANOUT_BYTES), _MAX_PIECES), ceil(len(data) / PIECE_BYTES))
        piece_bytes = ceil(len(data) / count)
        pieces = [data[at : at + piece_bytes] for at in range(0, len(data), piece_bytes)]
        relays = self._choose_relays(able, len(pieces)) if is_new else []
        names = b"".join([relay[:RELAY_NAME_BYTES] for relay in relays]) or _NO_RELAY * len(pieces)
        head = BatchHead(digest, len(data), names, b"".join([sha256(piece).digest() for piece in pieces]))
        identifier, announcement = batch_head_id(self._key, head), head.encode()
        self._sent.put_newest(identifier, _SentBatch(head, relays, host.now_ms))
        self.batches_sent += is_new
        # The relays come first, since their pieces have the longer way.
        host.emit(*[Send(receivers[key].number, announcement, True) for key in dict.fromkeys((*relays, *receivers))])
        for index, relay in enumerate(relays):
            host.send(receivers[relay], Piece(identifier, index, pieces[index]), bulk=True)
        if older := [session for key, session in host.nodes.items() if key not in receivers]:
            whole = BatchMessage(data).encode()
            host.emit(*[Send(session.number, whole, True) for session in older])
        return True

    def _choose_relays(self, candidates: list[bytes], count: int) -> list[bytes]:
        """Choose relays in rotation, skipping suspended ones.

        At most half are skipped: if more fail, the fault is elsewhere.
        """
        if self._suspensions:
            until_ms = {key: self._suspensions.get(key, _NEVER_SUSPENDED).until_ms for key in candidates}
            bound_ms = max(self._host.now_ms, sorted(until_ms.values())[len(candidates) // 2])
            candidates = [key for key in candidates if until_ms[key] <= bound_ms]
        self._relay_rotation += count
        return [
            candidates[turn % len(candidates)] for turn in range(self._relay_rotation - count, self._relay_rotation)
        ]

    def _serve_pieces(self, session: PeerSession, request: WantPieces) -> None:
        """Answer a request for pieces. If the batch is too old there is no answer, and the requester fetches it
        whole.
        """
        sent, validators = self._sent.get(request.id), self._node.validators
        if not self._host.allow_request(session, len(request.indexes)) or sent is None:
            return
        if any(index >= sent.head.pieces_count for index in request.indexes):
            raise PeerFault("the peer requested a piece that the batch's announcement does not list", code="bad_piece")
        data, piece_bytes = read_if_intact(self._node.batch, sent.head.digest), sent.head.piece_bytes
        if data is None:
            return
        for index in request.indexes:
            piece = data[index * piece_bytes : (index + 1) * piece_bytes]
            self._host.send(session, Piece(request.id, index, piece), bulk=True)
            if sent.relays and self._is_validator(session.key):
                askers = sent.requesters.setdefault(index, set())
                askers.add(session.key)
                if 3 * len(askers) > len(validators):
                    self._suspend(sent.relays[index], sent.sent_ms)

    def _suspend(self, relay: bytes, sent_ms: int) -> None:
        last, now_ms = self._suspensions.get(relay, _NEVER_SUSPENDED), self._host.now_ms
        if sent_ms <= last.since_ms:
            return  # This piece was under way when the relay was suspended.
        self._suspensions = {
            key: it for key, it in self._suspensions.items() if now_ms < it.until_ms + _MAX_SUSPENSION_MS
        }
        is_repeated = relay in self._suspensions
        duration_ms = min(2 * (last.until_ms - last.since_ms), _MAX_SUSPENSION_MS) if is_repeated else _SUSPENSION_MS
        self._suspensions[relay] = _Suspension(now_ms, now_ms + duration_ms)
        self._host.emit(
            Log("warning", "relay_suspended", (("peer", relay.hex()[:16]), ("seconds", duration_ms // 1_000)))
        )

    # --- relays and receivers ---------------------------------------------------------------------------------------

    def _on_head(self, session: PeerSession, head: BatchHead) -> None:
        host, parameters = self._host, self._node.parameters
        if head.size_bytes > parameters.max_batch_bytes:
            raise PeerFault(
                f"the peer announced a batch of {head.size_bytes} bytes, which exceeds max_batch_bytes",
                code="too_large",
            )
        if not self._is_validator(session.key):  # It may be one in an epoch that this node has not reached.
            self._report_drop(session.key, "unknown_maker")
            return
        if head.relay_name(0) == _NO_RELAY and self._node.pool.batch_bytes(head.digest) is not None:
            return
        queue = self._queues.setdefault(session.key, _MakerQueue())
        if head.digest in queue.batches:
            return
        due_ms = host.now_ms + parameters.view_timeout_ms // 2
        assembly = _Assembly(batch_head_id(session.key, head), session, head, due_ms)
        self._assemblies[assembly.id] = queue.batches[head.digest] = assembly
        queue.size_bytes += head.size_bytes
        if self.due_ms is None or due_ms < self.due_ms:
            self.due_ms, host.is_dirty = due_ms, True
            self.is_idle = False
        connected = {key[:RELAY_NAME_BYTES]: key for key in (*host.nodes, self._key)}
        unreachable, offenders = [], []
        for index in range(head.pieces_count):
            relay = connected.get(head.relay_name(index))
            if relay is None:
                unreachable.append(index)
            elif (
                relay in self._early_pieces
                and (data := self._early_pieces[relay].pop((assembly.id, index), None)) is not None
            ):
                if assembly.is_valid_piece(index, data):
                    assembly.pieces[index] = data
                else:
                    offenders.append(relay)
        self._request_pieces(assembly, unreachable)
        self._assemble(assembly)
        self._deliver_complete_batches(session.key)
        host.apply_effects([Offence(relay, "bad_piece") for relay in dict.fromkeys(offenders)])

    def _on_piece(self, session: PeerSession, piece: Piece) -> None:
        assembly, index = self._assemblies.get(piece.id), piece.index
        if assembly is None:
            self._buffer_early_piece(session, piece)
        elif not assembly.is_valid_piece(index, piece.data):
            raise PeerFault("a piece of a batch does not match the batch's announcement", code="bad_piece")
        elif index not in assembly.pieces:
            assembly.pieces[index] = piece.data
            if session is assembly.maker and self._key.startswith(assembly.head.relay_name(index)):
                self._forward(session, piece)
            if self._assemble(assembly):
                self._deliver_complete_batches(assembly.maker.key)

    def _buffer_early_piece(self, session: PeerSession, piece: Piece) -> None:
        """Keep a piece that has no head yet, or is a late copy. If it is evicted too soon, it is requested again."""
        if self._is_validator(session.key):
            if session.key not in self._early_pieces:
                self._early_pieces[session.key] = BoundedMap(limit=_MAX_EARLY_PIECES)
            self._early_pieces[session.key].put((piece.id, piece.index), piece.data)

    def _forward(self, maker: PeerSession, piece: Piece) -> None:
        host = self._host
        numbers = [each.number for each in host.nodes.values() if each is not maker]
        if host.allow_request(maker, len(numbers) * len(piece.data) // PIECE_BYTES):
            payload = piece.encode()
            host.emit(*[Send(number, payload, True) for number in numbers])

    def _request_pieces(self, assembly: _Assembly, indexes: Iterable[int]) -> None:
        missing = tuple(index for index in indexes if index not in assembly.pieces and index not in assembly.requested)
        if missing:
            assembly.requested.update(missing)
            self._host.send(assembly.maker, WantPieces(assembly.id, missing))

    def _assemble(self, assembly: _Assembly) -> bool:
        """Put the whole batch in its place in the queue, if all pieces are here."""
        head, count = assembly.head, len(assembly.pieces)
        if count < head.pieces_count:
            return False
        del self._assemblies[assembly.id]
        data = b"".join([assembly.pieces[index] for index in range(count)])
        self._queues[assembly.maker.key].batches[head.digest] = BatchMessage(data)
        if peek_digest(data) != head.digest:
            self._host.apply_effects([Offence(assembly.maker.key, "bad_head")])
        return True

    # --- the order of a maker's batches -----------------------------------------------------------------------------

    def queue_if_blocked(self, message: _WholeBatch, sender: bytes, digest: bytes) -> bool:
        """Return whether a whole batch has to wait for an earlier one of its sender. It is then delivered later."""
        queue = self._queues.get(sender)
        if queue is None or digest in queue.batches:
            return False
        queue.batches[digest] = message
        queue.size_bytes += len(message.data)
        self._deliver_complete_batches(sender)
        return True

    def _deliver_complete_batches(self, maker: bytes) -> None:
        """Deliver the complete batches at the front of a queue. Drop incomplete ones there while it is too long."""
        while (queue := self._queues.get(maker)) is not None:  # A delivery can end the maker's session.
            if not queue.batches:
                del self._queues[maker]
                return
            digest, first = next(iter(queue.batches.items()))
            if not isinstance(first, _Assembly):
                del queue.batches[digest]
                queue.size_bytes -= len(first.data)
                self._deliver(first, maker, digest)
            elif len(queue.batches) > _MAX_QUEUED_BATCHES or queue.size_bytes > self._node.parameters.lane_bytes:
                self._drop(first, "lane_full")
            else:
                return

    def _drop(self, assembly: _Assembly, code: str) -> None:
        queue = self._queues[assembly.maker.key]
        del self._assemblies[assembly.id], queue.batches[assembly.head.digest]
        queue.size_bytes -= assembly.head.size_bytes
        self._report_drop(assembly.maker.key, code)

    def _report_drop(self, maker: bytes, code: str) -> None:
        self._dropped += 1
        if self._dropped & (self._dropped - 1) == 0:
            fields = (("maker", maker.hex()[:16]), ("code", code), ("dropped", self._dropped))
            self._host.emit(Log("warning", "pieces_dropped", fields))

    # --- time and sessions ------------------------------------------------------------------------------------------

    def fetch_due_ms(self, digest: bytes, hints: tuple[bytes, ...]) -> int:
        """Return when to fetch a batch that a block names; 0 means now. ``hints`` are the peers to ask first.

        If the batch is already arriving in pieces, the fetch waits a quarter of a view timeout, since the other nodes
        get it only a little after the leader. It waits three quarters if the first hint is the batch's maker. If all
        nodes fetched at once, the leader's uplink would carry every copy.
        """
        makers = [maker for maker, queue in self._queues.items() if digest in queue.batches]
        if not makers:
            return 0
        quarters = 3 if hints and hints[0] in makers else 1
        return self._host.now_ms + quarters * self._node.parameters.view_timeout_ms // 4

    def poll(self) -> None:
        """Request overdue pieces, and drop the batches whose makers have not answered."""
        now_ms = self._host.now_ms
        self.is_idle = self.due_ms is None
        if self.due_ms is None or now_ms < self.due_ms:
            return
        for assembly in [each for each in self._assemblies.values() if each.due_ms <= now_ms]:
            if assembly.is_overdue:
                self._drop(assembly, "no_answer")
            else:
                assembly.is_overdue = True
                assembly.due_ms = now_ms + _GIVE_UP_TIMEOUTS * self._node.parameters.view_timeout_ms
                self._request_pieces(assembly, range(assembly.head.pieces_count))
        for maker in list(self._queues):
            self._deliver_complete_batches(maker)
        self.due_ms = min((assembly.due_ms for assembly in self._assemblies.values()), default=None)

    def on_disconnect(self, session: PeerSession) -> None:
        """Forget a peer's batches, which it sends again in its next session, and request the pieces that it owed."""
        key = session.key
        self._early_pieces.pop(key, None)
        self._queues.pop(key, None)
        for assembly in list(self._assemblies.values()):
            head = assembly.head
            if assembly.maker.key == key:
                del self._assemblies[assembly.id]
            else:
                self._request_pieces(
                    assembly, (at for at in range(head.pieces_count) if key.startswith(head.relay_name(at)))
                )
