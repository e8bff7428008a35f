"""Proof of authority: known authorities write blocks in turn.

As in Clique (P. Szilagyi, EIP-225, 2017) a block in turn weighs 2 and one out of turn 1. The authority of slot s is
number s modulo n of those that are not excluded. If it is silent, the others may step in within the same slot, each
after a pause that grows with its distance from the turn, the nearest after half the slot:

    |-------- in turn --------|- 1st -|- 2nd -|- 3rd -|
    0                      slot / 2                 slot

The pause can be read from the header's time, so all nodes validate it alike. Nobody makes two out-of-turn blocks in a
row (Clique's rule against one authority that writes everything). Out-of-turn blocks keep the ledger moving but confirm
nothing: finality comes from the ranges in blocks in turn alone (``confirmation.py``), so an authority cannot speed up
finality out of turn. With a single authority every block is in turn and final at once: a central registrar.

The proof is the canonical array ``[confirm_from]``.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from p2pledger.engine.consensus.eligibility import Eligibility, PoaEligibility
from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.engine.consensus.rule import ConfirmingMembers, PastBlock, ProducerTurn, SlotClock
from p2pledger.primitives.chain.blocks import MAX_PROOF_BYTES, Header
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import Keypair

_IN_TURN_WEIGHT: Final = 2
_OUT_OF_TURN_WEIGHT: Final = 1


def poa_proof(confirm_from: int) -> bytes:
    return encode((confirm_from,))


def _decode_proof(proof: bytes) -> int:
    """Decode a proof, and return its ``confirm_from``. Raises PeerFault if it is malformed."""
    return Fields(decode(proof, limit_bytes=MAX_PROOF_BYTES, what="proof"), what="proof", count=1).integer("from")


class PoaRule:
    """The ``Rule`` for proof of authority.

    ``first`` has the genesis authorities, to distinguish removed keys from unknown ones.
    """

    slotted = True
    ranged = True
    rests = True

    def __init__(self, clock: SlotClock, first: Validators) -> None:
        self._clock = clock
        self._genesis_authorities = first

    def form(self, header: Header) -> str | None:
        try:
            confirm_from = _decode_proof(header.proof)
        except PeerFault:
            return "malformed_proof"
        return None if 1 <= confirm_from <= header.height + 1 else "bad_confirm_range"

    def validate(self, header: Header, parent: BlockRef, standing: Eligibility) -> int | str:
        """Return the block's weight, or a fault: ``removed_authority``, ``wrong_proposer``, ``twice_out_of_turn``,
        ``wrong_order`` or ``bad_confirm_range``.
        """
        assert isinstance(standing, PoaEligibility)
        if standing.validators.signer_index(header.proposer) is None:
            return (
                "wrong_proposer"
                if self._genesis_authorities.signer_index(header.proposer) is None
                else "removed_authority"
            )
        distance = self._rotation_distance(standing, header.proposer, header.view)
        if distance == 0:
            return _IN_TURN_WEIGHT
        if parent.proposer == header.proposer:
            return "twice_out_of_turn"
        if header.time_ms < self._clock.start_ms(header.view) + self._out_of_turn_delay_ms(standing, distance):
            return "wrong_order"
        return _OUT_OF_TURN_WEIGHT if _decode_proof(header.proof) == header.height + 1 else "bad_confirm_range"

    def turn(self, standing: Eligibility, parent: BlockRef, key: bytes, slot: int, now_ms: int) -> ProducerTurn | None:
        """Return the key's first turn from ``slot`` on: at the slot's start if in turn, else after its pause."""
        assert isinstance(standing, PoaEligibility)
        if standing.validators.signer_index(key) is None:
            return None
        for later in range(slot, slot + len(standing.validators) + 1):
            distance = self._rotation_distance(standing, key, later)
            if distance == 0 or parent.proposer != key:
                return ProducerTurn(later, self._clock.start_ms(later) + self._out_of_turn_delay_ms(standing, distance))
        return None

    def prove(
        self, standing: Eligibility, turn: ProducerTurn, parent: BlockRef, confirm_from: int, keypair: Keypair
    ) -> bytes:
        return poa_proof(confirm_from)

    def confirms(self, turn: ProducerTurn, standing: Eligibility, key: bytes) -> bool:
        """Return whether the key owns this turn's slot. Only blocks of a slot's owner carry confirmations."""
        assert isinstance(standing, PoaEligibility)
        return self._rotation_distance(standing, key, turn.slot) == 0

    def confirm_from(self, header: Header) -> int:
        return _decode_proof(header.proof)

    def members(self, standing: Eligibility) -> ConfirmingMembers:
        assert isinstance(standing, PoaEligibility)
        return ConfirmingMembers(tuple((member.key, member.weight) for member in standing.validators.members))

    def note(self, header: Header | None, standing: Eligibility, before: Eligibility | None) -> object:
        return self.members(standing)

    def usual_weight(self, note: object) -> int | None:
        return None

    def rival_weight(self, branch: Sequence[Header], past: Sequence[PastBlock], standing: Eligibility) -> int:
        return 0

    def _rotation_distance(self, eligibility: PoaEligibility, key: bytes, slot: int) -> int:
        """Return how many places after the slot's owner the authority comes in the rotation."""
        signer = eligibility.validators.signer_index(key)
        assert signer is not None
        return (signer - eligibility.validators.leader(slot)) % len(eligibility.validators)

    def _out_of_turn_delay_ms(self, eligibility: PoaEligibility, distance: int) -> int:
        count = len(eligibility.validators)
        return 0 if distance == 0 else self._clock.slot_ms * (count + distance - 1) // (2 * count)
