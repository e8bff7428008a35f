"""For relayers: the keys of the rows that a foreign ledger verifies, and their proofs as one operation."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from struct import Struct
from typing import Final

from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.cross_ledger import Checkpoint, VoteRow
from p2pledger.primitives.codec import Fields, decode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.cross_ledger import RelayVotes, TradeVote, VoteProof

STEP: Final = Struct(">H32s")
VOTE_ROWS: Final = {vote: VoteRow(vote).encode() for vote in (TradeVote.EARMARKED, TradeVote.REFUSED)}
_VOTES: Final = {row: vote for vote, row in VOTE_ROWS.items()}


def vote_key(trade: bytes) -> bytes:
    """Return the key in LEDGER_LINKS of a ledger's vote on a trade."""
    return VoteRow.key(trade)


def checkpoint_key(ledger: bytes) -> bytes:
    """Return the key in LEDGER_LINKS of the checkpoint for a foreign ledger."""
    return Checkpoint.key(ledger)


def pack_votes(ledger: bytes, headers: Sequence[bytes], certificate: bytes, rows: Iterable[bytes]) -> RelayVotes:
    """Return the operation for these row proofs of votes and of a checkpoint. Proofs of absence are left out.

    ``ledger`` is the one that gave them. They are not verified. Raises PeerFault if one is of another kind of row.
    """
    votes, tables, checkpoint = [], b"", (0, b"")
    for data in rows:
        table, key, proof = proofs.parse(data)
        if table != Table.LEDGER_LINKS or key[0] not in (VoteRow.kind, Checkpoint.kind):
            raise PeerFault("the proof shows neither a vote nor a checkpoint", code="bad_proof")
        if proof.leaf is None or proof.leaf[0] != key:
            continue
        row, path, tables = proof.leaf[1], b"".join([STEP.pack(*step) for step in proof.path]), b"".join(proof.tables)
        if key[0] == Checkpoint.kind:
            values = decode(row, limit_bytes=16, what="checkpoint")
            checkpoint = Fields(values, what="checkpoint", count=2, version=1).integer("time_ms"), path
        elif row in _VOTES:
            votes.append(VoteProof(key[1:33], _VOTES[row], path))
        else:
            raise PeerFault("the proved row is not a vote", code="malformed")
    return RelayVotes(ledger, tuple(headers), certificate, tables, tuple(votes), *checkpoint)
