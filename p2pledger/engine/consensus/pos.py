"""Proof of stake by coin-age: older stake is more likely to win a slot, and winning resets its age.

S. King and S. Nadal, "PPCoin: Peer-to-Peer Crypto-Currency with Proof-of-Stake", 2012. The *coin-age* of a stake row is
its amount times the heights since it was made or last won, capped (hoarding beyond ``coin_age_cap`` heights gains
nothing). In each slot each row has one draw:

    kernel = H("p2pl.kn1" || modifier || stake id (32) || slot (8))          wins if kernel <= base_target * coin-age

The modifier was fixed ``modifier_depth`` blocks before, so nothing that the producer chooses now, neither the content
of its block nor its time within the slot, changes its luck; and there is no mining, since a row has one draw per slot.
*Grinding* remains possible: a slot's winner may leave it empty and thereby choose between modifiers for
``modifier_depth`` blocks later, one bit for each block that it forgoes. Producing consumes the coin-age: the row starts
again at this height. A chain's weight is the coin-age consumed in it.

Exact integers throughout: amounts below 2^64 times at most ``coin_age_cap`` heights fit 128 bits, the product with the
target is capped at 2^256 - 1.

**What a chain of headers proves.** Little: old keys, sold or stolen, can sign a chain from far back at no cost (the
*long-range attack*). Therefore a node never follows a chain that omits its last final block, ``finality_depth`` blocks
deep. A node that was away for longer, or is new, needs the identifier of a recent block from somebody it trusts (a
checkpoint). If honest stake has built such a chain during a partition, the node stops: see ``pos_rivals.py``.

The proof is the stake's identifier (32 bytes).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from p2pledger.engine.consensus.eligibility import Eligibility, PosEligibility, Stake
from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.engine.consensus.pos_rivals import PosBlockSummary
from p2pledger.engine.consensus.rule import ConfirmingMembers, PastBlock, ProducerTurn, SlotClock
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.hashing import KERNEL_TAG, MODIFIER_TAG, ZERO_HASH, tagged_hash
from p2pledger.primitives.keys import Keypair

_MAX_TARGET: Final = (1 << 256) - 1
_MAX_SEARCHED_SLOTS: Final = 16


def kernel_hash(modifier: bytes, stake_id: bytes, slot: int) -> bytes:
    """Return the lottery draw (32 bytes) of a stake row in a slot."""
    return tagged_hash(KERNEL_TAG, modifier + stake_id + slot.to_bytes(8, "big"))


def coin_age(stake: Stake, height: int, cap: int) -> int:
    """Return a row's coin-age at ``height``: its amount times its age in blocks, which is capped at ``cap``."""
    return stake.amount * min(max(0, height - stake.since_height), cap)


def kernel_wins(lot: bytes, base_target: int, age: int) -> bool:
    return int.from_bytes(lot, "big") <= min(_MAX_TARGET, base_target * age)


def next_modifier(modifier: bytes, lot: bytes) -> bytes:
    """Return the modifier that follows a block whose winning draw (its kernel) was ``lot``."""
    return tagged_hash(MODIFIER_TAG, modifier + lot)


class PosRule:
    """The ``Rule`` for proof of stake by coin-age."""

    slotted = True
    ranged = False
    rests = False

    def __init__(self, clock: SlotClock) -> None:
        self._clock = clock

    def form(self, header: Header) -> str | None:
        return None if len(header.proof) == 32 else "malformed_proof"

    def validate(self, header: Header, parent: BlockRef, standing: Eligibility) -> int | str:
        """Return the coin-age consumed, or a fault: ``unknown_stake``, ``wrong_proposer``, ``no_coin_age`` or
        ``bad_stake_proof``.
        """
        assert isinstance(standing, PosEligibility)
        stake = standing.stake(header.proof)
        if stake is None:
            return "unknown_stake"
        if stake.key != header.proposer:
            return "wrong_proposer"
        age = coin_age(stake, header.height, standing.coin_age_cap)
        if age == 0:
            return "no_coin_age"
        lot = kernel_hash(standing.modifier, header.proof, header.view)
        return age if kernel_wins(lot, standing.base_target, age) else "bad_stake_proof"

    def turn(self, standing: Eligibility, parent: BlockRef, key: bytes, slot: int, now_ms: int) -> ProducerTurn | None:
        """Return the first upcoming slot that one of the key's rows wins, using the row with the most coin-age."""
        assert isinstance(standing, PosEligibility)
        rows = [
            (coin_age(stake, parent.height + 1, standing.coin_age_cap), stake_id)
            for stake_id, stake in standing.stakes_of(key)
        ]
        rows = sorted(((age, stake_id) for age, stake_id in rows if age), reverse=True)
        for later in range(slot, slot + _MAX_SEARCHED_SLOTS):
            for age, stake_id in rows:
                if kernel_wins(kernel_hash(standing.modifier, stake_id, later), standing.base_target, age):
                    return ProducerTurn(later, self._clock.start_ms(later), stake_id)
        return None

    def prove(
        self, standing: Eligibility, turn: ProducerTurn, parent: BlockRef, confirm_from: int, keypair: Keypair
    ) -> bytes:
        return turn.proof

    def confirms(self, turn: ProducerTurn, standing: Eligibility, key: bytes) -> bool:
        return False

    def confirm_from(self, header: Header) -> int:
        return header.height + 1

    def members(self, standing: Eligibility) -> ConfirmingMembers:
        return ConfirmingMembers(())

    def note(self, header: Header | None, standing: Eligibility, before: Eligibility | None) -> object:
        assert isinstance(standing, PosEligibility)
        stake_id, stake = ZERO_HASH, None
        if header is not None and isinstance(before, PosEligibility):
            stake_id, stake = header.proof, before.stake(header.proof)
        return PosBlockSummary(standing.base_target, standing.modifier, standing.coin_age_cap, stake_id, stake)

    def usual_weight(self, note: object) -> int | None:
        return None

    def rival_weight(self, branch: Sequence[Header], past: Sequence[PastBlock], standing: Eligibility) -> int:
        """Return no weight: a minority can inflate coin-age, so ``pos_rivals.py`` compares stake instead."""
        return 0
