"""Connects a relay, which knows its neighbours by key, to the events and effects of numbered sessions. No I/O."""

from __future__ import annotations

from collections import Counter
from typing import Final

from p2pledger._compat.aliases import add_released_names
from p2pledger.engine.network.effects import Disconnect, Effect, Event, Received, Send, SessionClosed, SessionOpened
from p2pledger.engine.network.relay import HEARTBEAT_MS, Delivery, Relay
from p2pledger.primitives.chain.messages import Ping, Pong, decode_message
from p2pledger.primitives.errors import PeerFault

_KEEPALIVE_PONG: Final = Pong(1)
"""An unsolicited pong. It tells a neighbour that awaits the answer to its ping that this node is slow, not frozen."""


class Links:
    """Connects a relay to its sessions. Call ``take_effects`` after each call on this object or on the relay."""

    def __init__(self, relay: Relay) -> None:
        self.relay = relay
        self.sessions: dict[bytes, int] = {}
        """The session of each neighbour's key."""
        self.unanswered_pings: Counter[bytes] = Counter()
        """The number of unanswered pings for each neighbour's key."""
        self.last_progress_ms = 0
        """The last time that a neighbour with an unanswered ping reported that it is still reading."""
        self.faults: list[PeerFault] = []
        """The faults that ended sessions. The owner empties the list."""
        self.unconfirmed_peers: list[bytes] = []
        """The neighbours that were sent payloads, and left without answering a ping. The owner empties the list."""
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
                self.sessions[identity.node_key], self._keys[number] = number, identity.node_key
                self.relay.on_connect(identity.node_key, is_dialled=is_dialled)
            case SessionClosed(number):
                self._remove_session(number)
        return []

    def ping(self, key: bytes) -> None:
        """Ask a neighbour to confirm that it has handled everything sent to it so far."""
        self.unanswered_pings[key] += 1
        self._effects += [*self._relay_effects(), Send(self.sessions[key], Ping(0).encode())]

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
        effects, self._effects = self._effects + self._relay_effects(), []
        return effects

    def _receive(self, number: int, payload: bytes, now_ms: int) -> list[Delivery]:
        key, message = self._keys[number], decode_message(payload)
        if isinstance(message, Ping):
            self._effects.append(Send(number, Pong(message.sent_ms).encode()))
        elif not isinstance(message, Pong):
            if now_ms >= self._last_keepalive_ms.setdefault(number, now_ms) + HEARTBEAT_MS:
                self._last_keepalive_ms[number] = now_ms
                self._effects.append(Send(number, _KEEPALIVE_PONG.encode()))
            return self.relay.receive(key, message, now_ms)
        elif message != _KEEPALIVE_PONG:
            self.unanswered_pings -= Counter([key])
        elif key in self.unanswered_pings:
            self.last_progress_ms = now_ms
        return []

    def _remove_session(self, number: int) -> None:
        key = self._keys.pop(number, None)
        if key is not None:
            del self.sessions[key]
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
                effects.append(Send(number, payload, outgoing.bulk))
                if outgoing.bulk:
                    self._sessions_sent_to.add(number)
        self.relay.out.clear()
        return effects


add_released_names(__name__)
