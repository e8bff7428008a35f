"""The base of all Byzantine nodes: the wrapped honest peer, the identity behind each session, and signing."""

from __future__ import annotations

import random
from collections.abc import Iterable

from p2pledger import core
from p2pledger.engine.network.effects import Send
from p2pledger.engine.network.events import CLIENT, Event, Identity, Received, SessionClosed, SessionOpened
from p2pledger.engine.node.effects import Effect
from p2pledger.lab.sim.machine import PeerLike
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import (
    CertificateMessage,
    Message,
    ProposalMessage,
    VoteMessage,
    decode_message,
)
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.keys import Keypair


class ByzantineNode:
    """A Byzantine wrapper around an honest peer. ``answer`` may alter the peer's messages, and ``add`` sends more."""

    def __init__(self, inner: PeerLike, genesis: Genesis, keypair: Keypair, chance: random.Random) -> None:
        self.inner = inner
        self.genesis = genesis
        self.keypair = keypair
        self.chance = chance
        self.seats = genesis.validator_set
        self.sessions: dict[int, bytes] = {}
        """The node key of each other validator, by session."""
        self.epoch = 0
        """The newest epoch in any message so far."""
        self.deviations = 0
        """How often this node has withheld, changed or added messages."""

    @property
    def final_height(self) -> int:
        return self.inner.final_height

    @property
    def final_version(self) -> core.Version:
        return self.inner.final_version

    def admit(self, identity: Identity) -> tuple[str, str] | None:
        return self.inner.admit(identity)

    def step(self, event: Event, now_ms: int, *, more: bool = False) -> list[Effect]:
        match event:
            case SessionOpened(session, identity) if identity.role != CLIENT:
                self.sessions[session] = identity.node_key
            case SessionClosed(session):
                self.sessions.pop(session, None)
        effects: list[Effect] = []
        for effect in self.inner.step(event, now_ms, more=more):
            if isinstance(effect, Send) and effect.session in self.sessions:
                sent = list(self.answer(effect))
                self.deviations += sent != [effect]
                effects += sent
            else:
                effects.append(effect)
        if isinstance(event, Received) and event.session in self.sessions:
            added = list(self.add(event))
            self.deviations += bool(added)
            effects += added
        return effects

    def answer(self, send: Send) -> Iterable[Effect]:
        """Return the messages to send to another validator instead of this one."""
        return (send,)

    def add(self, received: Received) -> Iterable[Effect]:
        """Return the extra messages to send on receiving this one from another validator."""
        return ()

    # Tools

    @property
    def signer(self) -> int:
        signer = self.seats.signer_index(self.keypair.public_key)
        assert signer is not None, "a Byzantine node is a validator"
        return signer

    def vote(self, view: int, kind: VoteKind, block: bytes, *, signer: int | None = None) -> Vote:
        """Return a vote that is signed with this node's key, even if ``signer`` names another validator."""
        who = self.signer if signer is None else signer
        return Vote.make(self.genesis.network_id, self.epoch, view, kind, block, who, self.keypair)

    def nullify(self, view: int) -> Message:
        return VoteMessage(self.vote(view, VoteKind.NULLIFY, ZERO_HASH).encode())

    def heard_of(self, received: Received) -> tuple[int, bytes] | None:
        """Return the view and block (zero for none) of a consensus message; None for other messages."""
        known = said(received.payload)
        if known is None:
            return None
        self.epoch = max(self.epoch, known[0])
        return known[1], known[2]

    def send_to_all(self, message: Message) -> list[Effect]:
        payload = message.encode()
        return [Send(session, payload) for session in self.sessions]


def said(payload: bytes) -> tuple[int, int, bytes] | None:
    """Return the epoch, view and block of a proposal, vote or certificate; None for any other payload."""
    try:
        message = decode_message(payload)
        match message:
            case VoteMessage(data) | ProposalMessage(_, data):
                vote = Vote.decode(data)
                return vote.epoch, vote.view, vote.block
            case CertificateMessage(data):
                certificate = Certificate.decode(data)
                return certificate.epoch, certificate.view, certificate.block
            case _:
                return None
    except PeerFault:
        return None
