"""Connects a relay, which knows its neighbours by key, to the events and effects of numbered sessions. No I/O."""

from __future__ import annotations

from collections import Counter
from typing import Final

from p2pledger.engine.network.effects import Disconnect, Effect, Event, Received, Send, SessionClosed, SessionOpened
from p2pledger.engine.network.relay import HEARTBEAT_MS, Delivery, Relay
from p2pledger.primitives.chain.messages import Ping, Pong, decode_message
from p2pledger.primitives.errors import PeerFault

_STILL_READING: Final = Pong(1)
"""An unsolicited pong. It tells a neighbour that awaits the answer to its ping that this node is slow, not frozen."""


class Links:
    """Connects a relay to its sessions. Call ``take_effects`` after each call on this object or on the relay."""

    def __init__(self, relay: Relay) -> None:
        self.relay = relay
        self.sessions: dict[bytes, int] = {}
        """The session of each neighbour's key."""
        self.unanswered: Counter[bytes] = Counter()
        """The number of unanswered pings for each neighbour's key."""
        self.progress_ms = 0
        """The last time that a neighbour with an unanswered ping reported that it is still reading."""
        self.faults: list[PeerFault] = []
        """The faults that ended sessions. The owner empties the list."""
        self.unconfirmed: list[bytes] = []
        """The neighbours that were sent payloads, and left without answering a ping. The owner empties the list."""
        self._served: set[int] = set()
        self._keys: dict[int, bytes] = {}
        self._reported_ms: dict[int, int] = {}
        self._effects: list[Effect] = []

    def handle(self, event: Event, now_ms: int) -> list[Delivery]:
        """Apply an event of the transport, and return the payloads that it completes."""
        match event:
            case Received(number, payload) if number in self._keys:
                try:
                    return self._receive(number, payload, now_ms)
                except PeerFault as fault:
                    self.blame(self._keys[number], fault)
            case SessionOpened(number, identity, is_dialled):
                self.sessions[identity.node_key], self._keys[number] = number, identity.node_key
                self.relay.opened(identity.node_key, is_dialled=is_dialled)
            case SessionClosed(number):
                self._forget(number)
        return []

    def ping(self, key: bytes) -> None:
        """Ask a neighbour to confirm that it has handled everything sent to it so far."""
        self.unanswered[key] += 1
        self._effects += [*self._relay_effects(), Send(self.sessions[key], Ping(0).encode())]

    def blame(self, key: bytes, fault: PeerFault) -> None:
        """Disconnect a neighbour that broke the protocol."""
        self.faults.append(fault)
        self.disconnect(key, fault.code, str(fault))

    def disconnect(self, key: bytes, code: str, sentence: str) -> None:
        number = self.sessions.get(key)
        if number is not None:
            self._effects += [*self._relay_effects(), Disconnect(number, code, sentence)]
            self._forget(number)

    def take_effects(self) -> list[Effect]:
        effects, self._effects = self._effects + self._relay_effects(), []
        return effects

    def _receive(self, number: int, payload: bytes, now_ms: int) -> list[Delivery]:
        key, message = self._keys[number], decode_message(payload)
        if isinstance(message, Ping):
            self._effects.append(Send(number, Pong(message.sent_ms).encode()))
        elif not isinstance(message, Pong):
            if now_ms >= self._reported_ms.setdefault(number, now_ms) + HEARTBEAT_MS:
                self._reported_ms[number] = now_ms
                self._effects.append(Send(number, _STILL_READING.encode()))
            return self.relay.receive(key, message, now_ms)
        elif message != _STILL_READING:
            self.unanswered -= Counter([key])
        elif key in self.unanswered:
            self.progress_ms = now_ms
        return []

    def _forget(self, number: int) -> None:
        key = self._keys.pop(number, None)
        if key is not None:
            del self.sessions[key]
            self._reported_ms.pop(number, None)
            if self.unanswered.pop(key, 0) and number in self._served:
                self.unconfirmed.append(key)
            self._served.discard(number)
            self.relay.closed(key)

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
                    self._served.add(number)
        self.relay.out.clear()
        return effects
