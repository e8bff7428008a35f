"""Builds an engine's initial state from the records of its earlier ``Persist`` effects, in any order."""

from p2pledger.engine.consensus import chain
from p2pledger.engine.consensus.promise import SEAL, SigningPromise
from p2pledger.engine.consensus.simplex.recovered import RecoveredState
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import BlockRecord, CertificateRecord, VoteRecord
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind


def recover_simplex(final, records):
    votes, certificates, blocks = [], [], []
    for record in records:
        if isinstance(record, VoteRecord) and record.kind in list(VoteKind):
            votes.append(Vote.decode(record.data))
        elif isinstance(record, CertificateRecord):
            certificates.append(Certificate.decode(record.data))
        elif isinstance(record, BlockRecord):
            blocks.append(Block.decode(record.data))
    return RecoveredState(final, tuple(votes), tuple(certificates), tuple(blocks))


def recover_chain(final, records):
    promises, blocks = [], {}
    for record in records:
        if isinstance(record, VoteRecord) and record.kind == SEAL:
            promises.append(SigningPromise.decode(record.data))
        elif isinstance(record, BlockRecord) and record.height > final.height:
            blocks.setdefault(record.id, Block.decode(record.data))
    return chain.RecoveredState(final, tuple(promises), tuple(blocks.values()))
