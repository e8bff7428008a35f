"""Byzantine nodes that omit work: they stay silent, nullify every view, or withhold data."""

from __future__ import annotations

import random
from collections.abc import Iterable
from typing import Final

from p2pledger.engine.network.effects import Send
from p2pledger.engine.network.events import Received
from p2pledger.engine.node.effects import Effect
from p2pledger.lab.sim.byzantine.base import ByzantineNode
from p2pledger.lab.sim.machine import PeerLike
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import (
    BatchForLeader,
    BatchMessage,
    BlockMessage,
    Branch,
    CertificateMessage,
    Chain,
    ProposalMessage,
    VoteMessage,
    decode_message,
)
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.keys import Keypair


class Silent(ByzantineNode):
    """Receives everything, and sends nothing to other validators."""

    def answer(self, send: Send) -> Iterable[Effect]:
        return ()


class Withholder(ByzantineNode):
    """Votes and proposes, but withholds its data and answers no request for any."""

    _KEPT: Final = (BatchMessage, BatchForLeader, Chain, Branch)

    def answer(self, send: Send) -> Iterable[Effect]:
        message = decode_message(send.payload)
        if isinstance(message, self._KEPT) or (isinstance(message, BlockMessage) and self.genesis.engine == "simplex"):
            return ()
        return (send,)


class Nuller(ByzantineNode):
    """Tries to end every view without a block: it proposes nothing, supports nothing, and nullifies at once."""

    def __init__(self, inner: PeerLike, genesis: Genesis, keypair: Keypair, chance: random.Random) -> None:
        super().__init__(inner, genesis, keypair, chance)
        self._nullified = 0

    def answer(self, send: Send) -> Iterable[Effect]:
        match decode_message(send.payload):
            case ProposalMessage() | Chain():
                return ()
            case CertificateMessage(data) if Certificate.decode(data).kind is not VoteKind.NULLIFY:
                return ()  # It may hold the vote of the peer inside.
            case VoteMessage(data) if Vote.decode(data).kind is not VoteKind.NULLIFY:
                return ()
            case _:
                return (send,)

    def add(self, received: Received) -> Iterable[Effect]:
        known = self.heard_of(received)
        if known is None or known[0] <= self._nullified:
            return ()
        self._nullified = known[0]
        return self.send_to_all(self.nullify(known[0]))
