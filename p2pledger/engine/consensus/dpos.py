"""Delegated proof of stake: stake elects delegates, who write blocks in an order that is shuffled each round.

D. Larimer, "Delegated Proof-of-Stake" (BitShares, 2014); confirmations as in EOS. The election, the penalties and the
shuffle are the ledger's (``ledger/elections/dpos.py``); this module checks a block's proof. Slot s belongs to one
delegate, ``producer(s)`` in the state after the parent: nobody else may use it, so a silent delegate costs a slot and
no more. Each block weighs 1; a higher justified block takes precedence over weight (``confirmation.py``).

**Nobody knows the order of a round early.** The proof is the canonical array ``[confirm_from, commitment, reveal]``.
With its block in a round a delegate commits to a secret, ``H("p2pl.cm1" || secret)``, and opens what it committed to
two rounds before; the secrets opened in a round seed the order of the next. When the first secret of a round is opened
all commitments are final or nearly so, and no delegate knows the others' secrets when it commits. The last one to open
knows all other secrets and chooses between two orders: with its secret, or without. So each delegate that withholds its
secret gains at most one bit, and it can only withhold by leaving its slot empty, which the ledger punishes: a block
that owes a secret and does not open it is refused.

The secrets are derived from the delegate's key and the slot in which they are committed to, so a crash loses none:
``secret = H("p2pl.cm1" || key seed || network || slot)``; nobody without the key can tell them from random bytes.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.consensus.eligibility import DposEligibility, Eligibility
from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.engine.consensus.rule import ConfirmingMembers, PastBlock, ProducerTurn, SlotClock
from p2pledger.primitives.chain.blocks import MAX_PROOF_BYTES, Header
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import COMMITMENT_TAG, tagged_hash
from p2pledger.primitives.keys import Keypair

_MAX_SEARCHED_SLOTS: Final = 4_096
"""The most slots that a delegate searches backwards for its commitment. Fewer than three rounds are needed."""


def commitment_to(secret: bytes) -> bytes:
    """Return the commitment that a delegate publishes two rounds before it reveals its 32-byte secret."""
    return tagged_hash(COMMITMENT_TAG, secret)


@dataclass(frozen=True, slots=True)
class DposProof:
    """A delegate's block proof.

    ``commitment`` has 32 bytes, and so has ``reveal``, which is empty if no secret is due.
    """

    confirm_from: int
    commitment: bytes
    reveal: bytes = b""

    def encode(self) -> bytes:
        return encode((self.confirm_from, self.commitment, self.reveal))

    @classmethod
    def decode(cls, data: bytes) -> DposProof:
        """Decode a proof. Raises PeerFault if it is malformed."""
        fields = Fields(decode(data, limit_bytes=MAX_PROOF_BYTES, what="proof"), what="proof", count=3)
        proof = cls(fields.integer("confirm_from"), fields.binary("commitment"), fields.binary("reveal"))
        if len(proof.commitment) not in (0, 32) or len(proof.reveal) not in (0, 32):
            raise PeerFault("a delegate's commitment or reveal must be empty or 32 bytes long", code="malformed")
        return proof


class DposRule:
    """The ``Rule`` for delegated proof of stake."""

    slotted = True
    ranged = True
    rests = False

    def __init__(self, clock: SlotClock, network_id: bytes) -> None:
        self._clock = clock
        self._network_id = network_id

    def form(self, header: Header) -> str | None:
        try:
            proof = DposProof.decode(header.proof)
        except PeerFault:
            return "malformed_proof"
        if not proof.commitment:
            return "bad_commitment"
        return None if 1 <= proof.confirm_from <= header.height + 1 else "bad_confirm_range"

    def validate(self, header: Header, parent: BlockRef, standing: Eligibility) -> int | str:
        """Return weight 1, or a fault: ``wrong_order``, ``wrong_proposer``, ``reveal_missing``, ``reveal_not_due`` or
        ``bad_reveal``.
        """
        assert isinstance(standing, DposEligibility)
        if standing.producer(header.view) != header.proposer:
            return "wrong_order" if header.proposer in standing.delegates else "wrong_proposer"
        due = standing.reveal_due(header.proposer, header.view)
        reveal = DposProof.decode(header.proof).reveal
        if due is None:
            return "reveal_not_due" if reveal else 1
        if not reveal:
            return "reveal_missing"
        return 1 if commitment_to(reveal) == due else "bad_reveal"

    def turn(self, standing: Eligibility, parent: BlockRef, key: bytes, slot: int, now_ms: int) -> ProducerTurn | None:
        """Return the delegate's next turn within two rounds, or None."""
        assert isinstance(standing, DposEligibility)
        for later in range(slot, slot + 2 * len(standing.delegates)):
            if standing.producer(later) == key:
                return ProducerTurn(later, self._clock.start_ms(later))
        return None

    def prove(
        self, standing: Eligibility, turn: ProducerTurn, parent: BlockRef, confirm_from: int, keypair: Keypair
    ) -> bytes:
        assert isinstance(standing, DposEligibility)
        due = standing.reveal_due(keypair.public_key, turn.slot)
        reveal = b"" if due is None else self._find_committed_secret(due, turn.slot, keypair)
        return DposProof(confirm_from, commitment_to(self._derive_secret(turn.slot, keypair)), reveal).encode()

    def confirms(self, turn: ProducerTurn, standing: Eligibility, key: bytes) -> bool:
        return True

    def confirm_from(self, header: Header) -> int:
        return DposProof.decode(header.proof).confirm_from

    def members(self, standing: Eligibility) -> ConfirmingMembers:
        assert isinstance(standing, DposEligibility)
        return ConfirmingMembers(tuple((key, 1) for key in standing.delegates))

    def note(self, header: Header | None, standing: Eligibility, before: Eligibility | None) -> object:
        return self.members(standing)

    def usual_weight(self, note: object) -> int | None:
        return None

    def rival_weight(self, branch: Sequence[Header], past: Sequence[PastBlock], standing: Eligibility) -> int:
        return 0

    def _derive_secret(self, slot: int, keypair: Keypair) -> bytes:
        return tagged_hash(COMMITMENT_TAG, keypair.seed + self._network_id + slot.to_bytes(8, "big"))

    def _find_committed_secret(self, commitment: bytes, slot: int, keypair: Keypair) -> bytes:
        """Return the secret that opens ``commitment``; empty if it is not found, which loses the slot."""
        for earlier in range(slot - 1, max(-1, slot - 1 - _MAX_SEARCHED_SLOTS), -1):
            secret = self._derive_secret(earlier, keypair)
            if commitment_to(secret) == commitment:
                return secret
        return b""
