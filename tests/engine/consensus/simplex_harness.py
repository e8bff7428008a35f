"""One Simplex engine that a test drives event by event."""

from p2pledger.engine.consensus.engine import (
    BlockRef,
    Broadcast,
    CertificateArrived,
    Effect,
    Input,
    Persist,
    Proposal,
    ProposalArrived,
    SetTimer,
    TimerFired,
    VoteArrived,
    WorkChanged,
)
from p2pledger.engine.consensus.simplex.engine import Simplex
from p2pledger.engine.consensus.simplex.recovered import RecoveredState
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import VoteRecord
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.keys import Keypair
from tests.engine.consensus.world import (
    CAP_MS,
    NETWORK,
    TIMEOUT_MS,
    genesis_of,
    keypairs_of,
    make_block,
    make_certificate,
    make_vote,
    validators_of,
)

KEYPAIRS = keypairs_of(4)
VALIDATORS = validators_of(KEYPAIRS)
GENESIS = genesis_of(VALIDATORS)
ROOT = BlockRef.of(GENESIS.header)
NOTARISE, NULLIFY, FINALISE = VoteKind.NOTARISE, VoteKind.NULLIFY, VoteKind.FINALISE
FIRST = make_block(VALIDATORS, 1, ROOT)


class SimplexHarness:
    """One engine and what it said last."""

    def __init__(
        self,
        signer: int = 0,
        *,
        recovered: RecoveredState | None = None,
        keypair: Keypair | None = None,
        may_vote: bool = True,
        observer: bool = False,
        validators: Validators = VALIDATORS,
        last_height: int | None = None,
        allows_passing: bool = False,
    ) -> None:
        self.engine = Simplex(
            network_id=NETWORK,
            validators=validators,
            keypair=None if observer else keypair or KEYPAIRS[signer],
            recovered=recovered or RecoveredState.at_genesis(GENESIS),
            view_timeout_ms=TIMEOUT_MS,
            view_timeout_cap_ms=CAP_MS,
            last_height=last_height,
            may_vote=may_vote,
            allows_passing=allows_passing,
        )
        self.now_ms = 0
        self.timer_ms: int | None = None
        self.effects: tuple[Effect, ...] = ()
        self._take(self.engine.start(0))

    def _take(self, effects: object) -> tuple[Effect, ...]:
        self.effects = tuple(effects)  # type: ignore[arg-type]
        for timer in self.all(SetTimer):
            self.timer_ms = timer.at_ms
        assert sum(isinstance(effect, Persist) for effect in self.effects) <= 1
        if self.all(Persist):
            assert isinstance(self.effects[0], Persist), "records are durable before anything is said"
        return self.effects

    def inject(self, event: Input) -> tuple[Effect, ...]:
        return self._take(self.engine.step(event, self.now_ms))

    def all[E: Effect](self, kind: type[E]) -> list[E]:
        return [effect for effect in self.effects if isinstance(effect, kind)]

    def broadcasts(self) -> list[Proposal | Vote | Certificate]:
        return [effect.message for effect in self.all(Broadcast)]

    def voted(self) -> list[tuple[VoteKind, int]]:
        """Kinds and views of the own votes among what was said; each must be on the disk."""
        votes = [message for message in self.broadcasts() if isinstance(message, Vote)]
        votes += [message.vote for message in self.broadcasts() if isinstance(message, Proposal)]
        recorded = [record.data for persist in self.all(Persist) for record in persist.records]
        for vote in votes:
            assert vote.encode() in recorded, "a vote was sent that is not on the disk"
        return [(vote.kind, vote.view) for vote in votes]

    def vote(self, signer: int, kind: VoteKind, view: int, block: bytes = ZERO_HASH) -> tuple[Effect, ...]:
        return self.inject(VoteArrived(KEYPAIRS[signer].public_key, make_vote(KEYPAIRS, signer, kind, view, block)))

    def certify(self, kind: VoteKind, view: int, block: bytes = ZERO_HASH) -> Certificate:
        certificate = make_certificate(KEYPAIRS, (1, 2, 3), kind, view, block)
        self.inject(CertificateArrived(KEYPAIRS[1].public_key, certificate))
        return certificate

    def propose(self, block: Block) -> tuple[Effect, ...]:
        return self.inject(proposal_of(block))

    def work(self) -> tuple[Effect, ...]:
        return self.inject(WorkChanged(True))

    def wait(self) -> tuple[Effect, ...]:
        """Until the timer fires."""
        assert self.timer_ms is not None
        self.now_ms, self.timer_ms = max(self.now_ms, self.timer_ms), None
        return self.inject(TimerFired())

    def share(self) -> None:
        """Until certificates that nothing newer made needless are passed on."""
        assert self.timer_ms == self.now_ms + TIMEOUT_MS // 20
        self.wait()

    def wait_until(self, at_ms: int) -> list[tuple[int, VoteKind, int]]:
        """Fires all timers up to ``at_ms``; (time, kind, view) of votes that were new."""
        found = []
        while self.timer_ms is not None and self.timer_ms <= at_ms:
            self.wait()
            recorded = [record for persist in self.all(Persist) for record in persist.records]
            found += [
                (self.now_ms, VoteKind(record.kind), record.view)
                for record in recorded
                if isinstance(record, VoteRecord)
            ]
        self.now_ms = max(self.now_ms, at_ms)
        return found


def proposal_of(block: Block, signer: int | None = None) -> ProposalArrived:
    leader = VALIDATORS.leader(block.header.view) if signer is None else signer
    vote = make_vote(KEYPAIRS, leader, NOTARISE, block.header.view, block.id)
    return ProposalArrived(KEYPAIRS[leader].public_key, Proposal(block, vote))
