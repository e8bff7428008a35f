"""A chain of certified headers whose validators change between epochs."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from p2pledger import core
from p2pledger.engine.ledger.finality import FinalityProof, ValidatorSetProof, build_validator_proof
from p2pledger.engine.ledger.tables import Table, ValidatorsRow, validators_key
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.chain.versions import FIRST_RULES
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.keys import Keypair

KEYS = sorted(
    (Keypair.from_seed(bytes([number]) * 32) for number in range(1, 7)), key=lambda keypair: keypair.public_key
)
EPOCH_BLOCKS = 3
MEMBERS = {0: (0, 1, 2, 3), 2: (0, 1, 2, 3, 4), 4: (1, 3, 4)}
"""Epoch -> seats, where they change."""


def seats(numbers: Iterable[int]) -> tuple[Validator, ...]:
    return tuple(Validator(KEYS[number].public_key, 1, f"bank {number}") for number in numbers)


def set_of(epoch: int) -> Validators:
    return Validators(epoch, seats(MEMBERS[max(at for at in MEMBERS if at <= epoch)]))


def genesis_of(engine: str = "simplex") -> Genesis:
    parameters = Parameters(epoch_blocks=EPOCH_BLOCKS)
    return Genesis("proofs", 1, seats(MEMBERS[0]), (), (), parameters, engine=engine, rules=FIRST_RULES)


GENESIS = genesis_of()


@dataclass
class Chain:
    """Headers of a ledger whose state holds only validators; the row of an epoch is written two epochs before."""

    headers: list[Header]
    states: list[core.Version]
    """After each height."""

    @classmethod
    def of(cls, heights: int) -> Chain:
        chain = cls([GENESIS.block.header], [genesis_state(GENESIS)])
        for height in range(1, heights + 1):
            chain.headers.append(chain.above(chain.headers[-1], (height - 1) // EPOCH_BLOCKS))
            branch = chain.states[-1].branch()
            changes = (height - 1) // EPOCH_BLOCKS + 2
            if changes in MEMBERS and height % EPOCH_BLOCKS == 2:
                branch.put(Table.VALIDATORS, validators_key(changes), ValidatorsRow(set_of(changes).members).encode())
            chain.states.append(branch.commit())
        return chain

    def above(self, parent: Header, epoch: int) -> Header:
        validators, view = set_of(epoch), parent.view + 2
        proposer = validators.members[validators.leader(view)].key
        state = self.states[min(parent.height, len(self.states) - 1)]
        return Header(
            GENESIS.network_id, epoch, view, parent.height + 1, parent.id, parent.time_ms + 1, proposer,
            core.merkle_root([]), state.root(), ZERO_HASH, validators.hash, protocol_version=FIRST_RULES,
        )  # fmt: skip

    def turn(self, height: int, *, up_to: int = 0) -> ValidatorSetProof:
        """From a block (and its descendants up to another height) of one epoch, to the next epoch."""
        headers = self.headers[height : max(height, up_to) + 1]
        return build_validator_proof(self.states[height - 1], headers, finalisation(headers[-1]))

    def proof(
        self, height: int, *, certified: int = 0, turns: Sequence[ValidatorSetProof] | None = None
    ) -> FinalityProof:
        headers = self.headers[height : max(height, certified) + 1]
        epochs = range(1, headers[-1].epoch)
        found = tuple(self.turn(epoch * EPOCH_BLOCKS + 1) for epoch in epochs) if turns is None else tuple(turns)
        return FinalityProof(
            GENESIS.encode(), found, tuple(header.encode() for header in headers), finalisation(headers[-1]).encode()
        )


def finalisation(
    header: Header,
    signers: Iterable[int] | None = None,
    *,
    validators: Validators | None = None,
    kind: VoteKind = VoteKind.FINALISE,
    signed_view: int | None = None,
) -> Certificate:
    """Of a header by a quorum of its epoch (or by these indices of other validators)."""
    validators = validators or set_of(header.epoch)
    keys = {key.public_key: key for key in KEYS}
    view = header.view if signed_view is None else signed_view
    votes = {
        signer: Vote.make(GENESIS.network_id, header.epoch, view, kind, header.id, signer,
                          keys[validators.members[signer].key])
        for signer in (range(validators.quorum) if signers is None else signers)
    }  # fmt: skip
    return replace(Certificate.of(votes), view=header.view)


CHAIN = Chain.of(18)
