"""Byzantine nodes that impersonate others, forge their transactions, replay their messages, or vote in stale views."""

from __future__ import annotations

import random
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import validators_in_force
from p2pledger.engine.network.effects import Send
from p2pledger.engine.network.events import Received
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.node.effects import Effect
from p2pledger.lab.sim.byzantine.base import ByzantineNode
from p2pledger.lab.sim.machine import PeerLike
from p2pledger.primitives.chain.blocks import Block, sign_batch
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import (
    BatchForLeader,
    BatchMessage,
    CertificateMessage,
    Message,
    ProposalMessage,
    VoteMessage,
    decode_message,
)
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.votes import VoteKind
from p2pledger.primitives.codec import decode, encode
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.keys import Keypair

_KEPT_FRAMES: Final = 256
_KEPT_VIEWS: Final = 64
_KINDS: Final = (VoteKind.NOTARISE, VoteKind.FINALISE)


class Impersonator(ByzantineNode):
    """Forges votes and certificates in the names of other validators.

    It sends votes for others with its own signature or an invalid one. It sends certificates that repeat its own
    signature, or name validators who never signed. Its replayed handshakes are in ``p2pledger.lab.sim.impostor``.
    """

    def add(self, received: Received) -> Iterable[Effect]:
        known = self.heard_of(received)
        if known is None or self.chance.randrange(6):
            return ()
        view, block = known
        kind = VoteKind.NULLIFY if block == ZERO_HASH else self.chance.choice(_KINDS)
        message: Message
        match self.chance.randrange(4):
            case 0:
                signer = self.chance.randrange(len(self.seats) + 1)
                message = VoteMessage(self.vote(view, kind, block, signer=signer).encode())
            case 1:
                signer = self.chance.randrange(len(self.seats))
                forged = replace(self.vote(view, kind, block, signer=signer), signature=self.chance.randbytes(64))
                message = VoteMessage(forged.encode())
            case 2:
                message = self._certificate(view, kind, block, [self.signer] * self.seats.quorum)
            case _:
                message = self._certificate(view, kind, block, list(range(len(self.seats)))[: self.seats.quorum])
        return self.send_to_all(message)

    def _certificate(self, view: int, kind: VoteKind, block: bytes, signers: list[int]) -> Message:
        signature = self.vote(view, kind, block).signature
        pairs = tuple((signer, signature) for signer in signers)
        return CertificateMessage(encode((1, self.epoch, view, int(kind), block, pairs)))


class Forger(ByzantineNode):
    """A leader that repeats a client's transaction without its consent, and proposes a block with that copy.

    The copy has a new salt and the original's signatures. Its batch and block are valid in every other respect.
    """

    def __init__(self, inner: PeerLike, genesis: Genesis, keypair: Keypair, chance: random.Random) -> None:
        super().__init__(inner, genesis, keypair, chance)
        self._copy = b""

    def add(self, received: Received) -> Iterable[Effect]:
        message = decode_message(received.payload)
        if isinstance(message, BatchMessage | BatchForLeader):
            batch, _ = decode(message.data, limit_bytes=len(message.data), what="batch")
            original = SignedTransaction.decode(encode(batch[-1][0]))
            self._copy = replace(original.transaction, salt=self.chance.randbytes(16)).signed(dict(original.signatures))
        return ()

    def answer(self, send: Send) -> Iterable[Effect]:
        message = decode_message(send.payload)
        if not self._copy or not isinstance(message, ProposalMessage):
            return (send,)
        block = Block.decode(message.block)
        header, own = block.header, self.keypair.public_key
        if header.proposer != own:
            return (send,)
        self.epoch = header.epoch
        batch = core.encode_batch(header.network_id, own, header.epoch, header.view, [self._copy])
        digests = (*block.digests, core.batch_digest(batch))
        forged = Block(replace(header, batches_root=core.merkle_root(digests)), digests)
        proposal = ProposalMessage(forged.encode(), self.vote(header.view, VoteKind.NOTARISE, forged.id).encode())
        return [Send(send.session, each.encode()) for each in (proposal, BatchMessage(sign_batch(batch, self.keypair)))]


class Replayer(ByzantineNode):
    """Records the votes, proposals, blocks, batches and requests of others, and replays them to any node at any
    time.
    """

    def __init__(self, inner: PeerLike, genesis: Genesis, keypair: Keypair, chance: random.Random) -> None:
        super().__init__(inner, genesis, keypair, chance)
        self._kept: deque[bytes] = deque(maxlen=_KEPT_FRAMES)

    def add(self, received: Received) -> Iterable[Effect]:
        self._kept.append(received.payload)
        if self.chance.randrange(5):
            return
        for _ in range(1 + self.chance.randrange(3)):
            yield Send(self.chance.choice(list(self.sessions)), self.chance.choice(self._kept))


class RetiredVoter(ByzantineNode):
    """Is honest while its key has the seat, and then votes in its successor's place, for and against every block."""

    def __init__(
        self,
        inner: Peer,
        genesis: Genesis,
        keypair: Keypair,
        chance: random.Random,
        successor: bytes,
        reached: Counter[str],
    ) -> None:
        super().__init__(inner, genesis, keypair, chance)
        self._node = inner.node
        self._successor = successor
        self._reached = reached
        self._voted = (0, 0)

    def add(self, received: Received) -> Iterator[Effect]:
        node = self._node
        self.epoch = max(self.epoch, node.validators.epoch)
        view, block = self.heard_of(received) or (node.final_block.header.view + 1, node.final_block.id)
        signer = validators_in_force(self.final_version, self.epoch).signer_index(self._successor)
        if signer is None or block == ZERO_HASH or (self.epoch, view) <= self._voted:
            return
        self._voted = self.epoch, view
        self._reached["fault: vote by a replaced key"] += 1
        for kind in self.chance.sample(list(VoteKind), len(VoteKind)):
            vote = self.vote(view, kind, ZERO_HASH if kind is VoteKind.NULLIFY else block, signer=signer)
            yield from self.send_to_all(VoteMessage(vote.encode()))


class StaleVoter(ByzantineNode):
    """Votes in long-past views, far-future views and other epochs, and for blocks that have lost."""

    def __init__(self, inner: PeerLike, genesis: Genesis, keypair: Keypair, chance: random.Random) -> None:
        super().__init__(inner, genesis, keypair, chance)
        self._past: deque[tuple[int, bytes]] = deque(maxlen=_KEPT_VIEWS)

    def add(self, received: Received) -> Iterable[Effect]:
        known = self.heard_of(received)
        if known is None:
            return ()
        if known not in self._past:
            self._past.append(known)
        if self.chance.randrange(4):
            return ()
        (view, block), (_, other) = self.chance.choice(self._past), self.chance.choice(self._past)
        if not self.chance.randrange(3):
            block = other
        if not self.chance.randrange(6):
            view += self.chance.choice((1, 7, 1_000))
        kind = VoteKind.NULLIFY if block == ZERO_HASH else self.chance.choice(_KINDS)
        vote = self.vote(view, kind, block)
        if not self.chance.randrange(6):
            elsewhere, self.epoch = self.epoch, self.epoch + self.chance.choice((1, 2))
            vote, self.epoch = self.vote(view, kind, block), elsewhere
        return self.send_to_all(VoteMessage(vote.encode()))
