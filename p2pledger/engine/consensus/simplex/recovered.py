"""The initial state of a Simplex engine."""

from __future__ import annotations

from dataclasses import dataclass

from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.votes import Certificate, Vote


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

    def from_epoch(self, final: BlockRef, epoch: int) -> RecoveredState:
        """Return the recovered records of ``epoch`` and later epochs, for the engine that starts from ``final``."""
        return RecoveredState(
            final,
            tuple(vote for vote in self.votes if vote.epoch >= epoch),
            tuple(certificate for certificate in self.certificates if certificate.epoch >= epoch),
            tuple(block for block in self.blocks if block.header.epoch >= epoch),
        )
