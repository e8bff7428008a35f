"""Records, once in each epoch, the proof of the next validator set (``ledger/finality.py``).

The proof needs the state at that block, which is discarded one block later. With all these proofs a node can prove its
newest state from the genesis on, even after it has pruned the blocks in between.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger import core
from p2pledger.engine.ledger.finality import NO_VALIDATOR_PROOF, build_validator_proof, restarted_epochs
from p2pledger.engine.node.archive import Archive
from p2pledger.engine.node.family import ConsensusFamily
from p2pledger.engine.node.retention import retention_of
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.records import ValidatorProofRecord
from p2pledger.primitives.chain.votes import Certificate


class ValidatorProofRecorder:
    """Records validator-set proofs, each from the epoch's first block whose finalisation the node holds.

    Peers supply the missing ones.
    """

    def __init__(self, archive: Archive, family: ConsensusFamily) -> None:
        self._is_enabled = retention_of(archive).keeps_validator_proofs
        self._family = family
        self._epoch = 0
        self.synced_finalisation: Certificate | None = None
        """The finalisation of the last piece of the chain that was executed."""
        self.pending_finalisations: dict[int, Certificate] = {}
        """The finalisations of the unexecuted pieces of the chain that peers have sent, by their last heights."""

    def restart_records(self, genesis: Genesis, height: int) -> tuple[ValidatorProofRecord, ...]:
        """Return the placeholder validator-set proofs to store with a restart block.

        They do not replace stored proofs.
        """
        restart = genesis.restart_at(height) if self._is_enabled and genesis.restarts else None
        epochs = () if restart is None else restarted_epochs(restart, genesis)
        return tuple(ValidatorProofRecord(epoch, NO_VALIDATOR_PROOF.encode()) for epoch in epochs if epoch > 1)

    def build_records(self, header: Header, before: core.Version) -> tuple[ValidatorProofRecord, ...]:
        """Return the validator-set proofs to store with a newly final block.

        ``before`` is the state after its parent.
        """
        self.synced_finalisation = self.pending_finalisations.pop(header.height, self.synced_finalisation)
        if not self._is_enabled or header.epoch <= self._epoch:
            return ()
        for certificate in (self._family.newest_finalisation, self.synced_finalisation):
            if certificate is not None and certificate.block == header.id:
                return self._build_record([header], certificate, before)
        newest = self._family.newest_finalisation
        if (
            newest is not None
            and newest.epoch == header.epoch
            and (above := self._family.epoch_closing_proof(header.height))
        ):
            return self._build_record([header, *(Block.decode(block).header for block in above[0])], newest, before)
        return ()

    def _build_record(
        self, headers: Sequence[Header], certificate: Certificate, before: core.Version
    ) -> tuple[ValidatorProofRecord]:
        self._epoch = certificate.epoch
        return (ValidatorProofRecord(self._epoch + 1, build_validator_proof(before, headers, certificate).encode()),)
