"""Carries a peer's batches and consensus messages over a ``Relay``, where the nodes do not form a full mesh."""

from __future__ import annotations

from collections.abc import Callable
from hashlib import sha256
from typing import Final

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.effects import Send
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.relay import HEARTBEAT_MS, Relay
from p2pledger.engine.network.session import PeerSession
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.messages import (
    BatchMessage,
    CertificateMessage,
    Message,
    ProposalMessage,
    VoteMessage,
    decode_message,
)
from p2pledger.primitives.errors import PeerFault

_RELAYED_MESSAGES: Final = (BatchMessage, ProposalMessage, VoteMessage, CertificateMessage)
"""Announced blocks need no relay."""
_UNKNOWN_SENDER: Final = bytes(32)
"""The placeholder for the sender of a relayed payload. A relaying node vouches only for the encoding."""
_FIRST_TOPIC: Final = 0
"""The relay topic of a message's first transmission."""
_RETRANSMISSION_TOPICS: Final = 255
_MAX_PUBLISHED: Final = 1_024
"""The maximum number of this node's own payloads that are remembered, to recognise retransmissions."""


class RelayProtocol(PeerProtocol):
    """``deliver`` gets each relayed message, with its session and the key to blame for it."""

    due_ms: int | None = None
    """The time of the relay's next heartbeat; None while it has no work."""

    def __init__(self, host: Host, degree: int, deliver: Callable[[PeerSession, Message, bytes], None]) -> None:
        self._host, self._deliver = host, deliver
        self._relay = Relay(host.node.keypair.public_key, relays=True, degree=degree)
        self._published: BoundedMap[bytes, None] = BoundedMap(limit=_MAX_PUBLISHED)

    def poll(self) -> None:
        """Run the relay's heartbeat if it is due, and send the relay's output."""
        host, relay = self._host, self._relay
        if self.due_ms is not None and host.now_ms >= self.due_ms:
            relay.heartbeat(host.now_ms)
            self.due_ms = None
        if self.due_ms is None and relay.has_pending_work:
            self.due_ms = host.now_ms + HEARTBEAT_MS
        encoded: dict[int, bytes] = {}
        for outgoing in relay.out:
            session = host.nodes.get(outgoing.key)
            if session is not None:
                payload = encoded.get(id(outgoing.message))
                if payload is None:
                    payload = encoded[id(outgoing.message)] = outgoing.message.encode()
                host.emit(Send(session.number, payload, outgoing.bulk))
        relay.out.clear()

    def on_connect(self, session: PeerSession) -> None:
        self._relay.on_connect(session.key, is_dialled=session.is_dialled)

    def on_disconnect(self, session: PeerSession) -> None:
        self._relay.on_disconnect(session.key)

    def publish(self, message: Message) -> None:
        """Send a message to all nodes.

        The same message may be sent again for nodes that missed it, as during a partition. Relays would drop that as a
        duplicate, so a retransmission is published under a topic derived from the current second.
        """
        data, now_ms = message.encode(), self._host.now_ms
        digest = sha256(data).digest()
        topic = 1 + now_ms // 1_000 % _RETRANSMISSION_TOPICS if digest in self._published else _FIRST_TOPIC
        if topic == _FIRST_TOPIC:
            self._published.put(digest, None)
        self._relay.publish(topic, data, now_ms)

    def receive(self, session: PeerSession, message: Message) -> None:
        """Handle a relayed message as if its author had sent it, except for assigning blame.

        A malformed payload or an unsigned batch is not forwarded, and its sender loses score. A relaying node cannot
        check everything, such as an epoch's validators or a batch's transactions, so nobody is disconnected for it.
        """
        host = self._host
        host.is_dirty = True
        for delivery in self._relay.receive(session.key, message, host.now_ms):
            try:
                inner = decode_message(delivery.data)
                if not isinstance(inner, _RELAYED_MESSAGES):
                    raise PeerFault(f"messages of type {type(inner).__name__} may not be relayed", code="wrong_role")
                may_forward = host.node.may_forward(inner.data) if isinstance(inner, BatchMessage) else True
                if may_forward is False:
                    raise PeerFault("a relayed batch is malformed or unsigned", code="malformed_batch")
                self._deliver(session, inner, _UNKNOWN_SENDER)
            except PeerFault:
                self._relay.reject(delivery)
            else:
                if may_forward:
                    self._relay.accept(delivery)
