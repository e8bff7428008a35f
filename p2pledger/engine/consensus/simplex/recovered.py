"""The initial state of a Simplex engine."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import BlockRecord, CertificateRecord, Record, VoteRecord
from p2pledger.primitives.chain.votes import Certificate, Vote

_VOTE_KINDS = (1, 2, 3)


@dataclass(frozen=True, slots=True)
class RecoveredState:
    """The engine's initial state: the last final block, and the records stored after it.

    ``votes`` are this validator's own. They must be complete for all views above the final block's, of this epoch and
    of later ones: a validator that may have lost some must start with ``may_vote=False``.
    """

    final: BlockRef
    votes: tuple[Vote, ...] = ()
    certificates: tuple[Certificate, ...] = ()
    blocks: tuple[Block, ...] = ()

    @classmethod
    def at_genesis(cls, genesis: Block) -> RecoveredState:
        """Return the state for a network's first start."""
        return cls(BlockRef.of(genesis.header))

    @classmethod
    def from_records(cls, final: BlockRef, records: Iterable[Record]) -> RecoveredState:
        """Build the state from the records of earlier ``Persist`` effects, in any order. Other records are ignored."""
        votes: list[Vote] = []
        certificates: list[Certificate] = []
        blocks: list[Block] = []
        for record in records:
            if isinstance(record, VoteRecord) and record.kind in _VOTE_KINDS:
                votes.append(Vote.decode(record.data))
            elif isinstance(record, CertificateRecord):
                certificates.append(Certificate.decode(record.data))
            elif isinstance(record, BlockRecord):
                blocks.append(Block.decode(record.data))
        return cls(final, tuple(votes), tuple(certificates), tuple(blocks))

    def from_epoch(self, final: BlockRef, epoch: int) -> RecoveredState:
        """Return the recovered records of ``epoch`` and later epochs, for the engine that starts from ``final``."""
        return RecoveredState(
            final,
            tuple(vote for vote in self.votes if vote.epoch >= epoch),
            tuple(certificate for certificate in self.certificates if certificate.epoch >= epoch),
            tuple(block for block in self.blocks if block.header.epoch >= epoch),
        )
