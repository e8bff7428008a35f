"""A Byzantine leader that abuses early proposals and passed turns (Simplex)."""

from __future__ import annotations

import random
from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from p2pledger.engine.network.effects import Send
from p2pledger.engine.network.events import Received
from p2pledger.engine.node.effects import Effect
from p2pledger.lab.sim.byzantine.base import ByzantineNode
from p2pledger.lab.sim.machine import PeerLike
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import ProposalMessage, QuorumDistance, VoteMessage, decode_message
from p2pledger.primitives.chain.votes import Vote, VoteKind
from p2pledger.primitives.keys import Keypair

_MAX_VIEWS_AHEAD: Final = 80
"""Beyond the range in which honest validators follow a pass."""


class Saboteur(ByzantineNode):
    """Shows some proposals only to the next leader, who builds on them in vain.

    It also passes turns, but tells only some validators and then proposes anyway, and it lies about its distance.
    """

    def __init__(self, inner: PeerLike, genesis: Genesis, keypair: Keypair, chance: random.Random) -> None:
        super().__init__(inner, genesis, keypair, chance)
        self._is_bait: defaultdict[int, bool] = defaultdict(lambda: not chance.randrange(6))
        self._passed_views: set[int] = set()
        self._newest_view = 0

    def answer(self, send: Send) -> Iterable[Effect]:
        match decode_message(send.payload):
            case ProposalMessage(_, data) if (vote := Vote.decode(data)).signer == self.signer:
                is_successor = self.seats.signer_index(self.sessions[send.session]) == self.seats.leader(vote.view + 1)
                return (send,) if is_successor or not self._is_bait[vote.view] else ()
            case VoteMessage(data) if (vote := Vote.decode(data)).kind is VoteKind.FINALISE:
                return () if vote.view in self._passed_views else (send,)  # Evidence would cost it its seat.
            case QuorumDistance():
                return (Send(send.session, QuorumDistance(self.chance.choice((0, 1, 10_000))).encode()),)
            case _:
                return (send,)

    def add(self, received: Received) -> Iterable[Effect]:
        known = self.heard_of(received)
        if known is None or not any(known[1]) or known[0] <= self._newest_view:
            return ()
        self._newest_view = known[0]
        view = self._newest_view + self.chance.randrange(self.chance.choice((4, _MAX_VIEWS_AHEAD)))
        if self.seats.leader(view) != self.signer or self.chance.randrange(2):
            return ()
        self._passed_views.add(view)
        return [send for send in self.send_to_all(self.nullify(view)) if self.chance.randrange(4)]
