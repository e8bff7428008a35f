"""A Byzantine node that sends conflicting messages to two halves of the network.

It proposes different blocks for one view. It votes for any block that a node notarises, sends that node a finalise
vote, and sends the others a nullify vote for the same view. Partitions do not affect it.
"""

from __future__ import annotations

import random
from dataclasses import replace

from p2pledger.engine.network.effects import Send
from p2pledger.engine.network.events import Received
from p2pledger.engine.node.effects import Effect
from p2pledger.lab.sim.byzantine.base import ByzantineNode
from p2pledger.lab.sim.machine import PeerLike
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import (
    CertificateMessage,
    Chain,
    ProposalMessage,
    Status,
    VoteMessage,
    decode_message,
)
from p2pledger.primitives.chain.votes import Certificate, VoteKind
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.keys import Keypair


class Equivocator(ByzantineNode):
    """Makes two proposals for one view, and sends each to half of the validators, alternating in key order."""

    def __init__(self, inner: PeerLike, genesis: Genesis, keypair: Keypair, chance: random.Random) -> None:
        super().__init__(inner, genesis, keypair, chance)
        self._others: dict[bytes, Block] = {}
        self._supported: set[tuple[int, bytes, int]] = set()

    def _hears_other_story(self, session: int) -> bool:
        signer = self.seats.signer_index(self.sessions[session])
        return signer is not None and signer % 2 == 1

    def answer(self, send: Send) -> list[Effect]:
        """Send the peer's message unchanged to one half, and a second proposal instead of the first to the other.

        Each half is denied the messages that support the other's proposal.
        """
        if not self._hears_other_story(send.session):
            return [send]
        message = decode_message(send.payload)
        if isinstance(message, Chain | Status):
            return []
        if isinstance(message, CertificateMessage):
            return [send] if Certificate.decode(message.certificate).kind is VoteKind.NULLIFY else []
        if not isinstance(message, ProposalMessage):
            return [send]
        block = Block.decode(message.block)
        if block.header.proposer != self.keypair.public_key:
            return [send]
        other = self._others.get(block.id)
        if other is None:
            header = replace(block.header, time_ms=block.header.time_ms + 1)
            other = self._others[block.id] = Block(header, block.digests)
        vote = self.vote(other.header.view, VoteKind.NOTARISE, other.id)
        return [Send(send.session, ProposalMessage(other.encode(), vote.encode()).encode())]

    def add(self, received: Received) -> list[Effect]:
        """Return the extra votes to send when a validator shows support for a block.

        That validator gets notarise and finalise votes for the block. One time in four, all others get a nullify vote
        for the same view.
        """
        known = self.heard_of(received)
        if known is None:
            return []
        view, block = known
        if block == ZERO_HASH or (view, block, received.session) in self._supported:
            return []
        self._supported.add((view, block, received.session))
        lies: list[Effect] = [
            Send(received.session, VoteMessage(self.vote(view, kind, block).encode()).encode())
            for kind in (VoteKind.NOTARISE, VoteKind.FINALISE)
        ]
        if not self.chance.randrange(4):
            for session in self.sessions:
                if session != received.session:
                    lies.append(Send(session, self.nullify(view).encode()))
        return lies
