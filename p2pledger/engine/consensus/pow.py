"""Proof of work: whoever finds a header whose hash is small enough writes the next block.

S. Nakamoto, "Bitcoin: A Peer-to-Peer Electronic Cash System", 2008. The *work hash* of a header is the double SHA-256
of its canonical bytes, read as a big-endian number; the header's last eight bytes are the nonce, so a miner hashes the
same prefix with one nonce after another. A block is good if its work hash is at most the target that the state after
its parent names (LWMA-1, ``ledger/elections/pow.py``). A target T is met by one of 2^256 / (T + 1) hashes on average:
that is the block's weight, and the chain with the greatest sum wins, which is not always the longest one.

Nobody is elected and nobody votes: a block is final when ``finality_depth`` blocks follow it. With a share q of the
work an attacker catches up from z blocks behind with probability (q / (1 - q))^z; with q >= 1/2 always. A miner that
keeps blocks to itself earns more than its share from q = 1/3 on, and from less if it also wins races (I. Eyal and E. G.
Sirer, 2014). A partition that is longer than finality_depth blocks ends with a safety stop: see ``rival_weight``.

The header's view is its height: there are no slots, and two blocks of one key at one height are no offence.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256
from math import isqrt
from typing import Final

from p2pledger.engine.consensus.eligibility import Eligibility, PowEligibility
from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.engine.consensus.rule import ConfirmingMembers, PastBlock, ProducerTurn, walk_with_depths
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.keys import Keypair

NONCE_BYTES: Final = 8
_MIN_SAMPLES: Final = 64
"""The fewest hashes from which a rival's work is estimated at a harder target. Fewer could be a minority's luck."""


def work_hash(header: Header) -> int:
    """Return the double SHA-256 of the header's canonical bytes, as a number."""
    return int.from_bytes(sha256(sha256(header.encode()).digest()).digest(), "big")


def search_prefix(header: Header) -> bytes:
    """Return the header's canonical bytes before the nonce. The proof must have the length of a nonce."""
    assert len(header.proof) == NONCE_BYTES, "a template without a place for the nonce"
    return header.encode()[:-NONCE_BYTES]


def weight_of_target(target: int) -> int:
    """Return the expected number of hashes that are needed to meet a target once."""
    return (1 << 256) // (target + 1)


class PowRule:
    """The ``Rule`` for proof of work."""

    slotted = False
    ranged = False
    rests = False

    def __init__(self, finality_depth: int = 0) -> None:
        self._min_samples = max(_MIN_SAMPLES, 2 * finality_depth)

    def form(self, header: Header) -> str | None:
        return None if len(header.proof) == NONCE_BYTES else "malformed_proof"

    def validate(self, header: Header, parent: BlockRef, standing: Eligibility) -> int | str:
        """Return the weight of the target that was met, or ``not_enough_work``."""
        assert isinstance(standing, PowEligibility)
        return weight_of_target(standing.target) if work_hash(header) <= standing.target else "not_enough_work"

    def turn(self, standing: Eligibility, parent: BlockRef, key: bytes, slot: int, now_ms: int) -> ProducerTurn | None:
        """Return an immediate turn: any key may mine at any time."""
        return ProducerTurn(parent.height + 1, now_ms, bytes(NONCE_BYTES))

    def prove(
        self, standing: Eligibility, turn: ProducerTurn, parent: BlockRef, confirm_from: int, keypair: Keypair
    ) -> bytes:
        """Return a placeholder for the nonce."""
        return turn.proof

    def confirms(self, turn: ProducerTurn, standing: Eligibility, key: bytes) -> bool:
        return False

    def confirm_from(self, header: Header) -> int:
        return header.height + 1

    def members(self, standing: Eligibility) -> ConfirmingMembers:
        return ConfirmingMembers(())

    def note(self, header: Header | None, standing: Eligibility, before: Eligibility | None) -> object:
        """Return the next block's target."""
        assert isinstance(standing, PowEligibility)
        return standing.target

    def usual_weight(self, note: object) -> int | None:
        assert isinstance(note, int)
        return weight_of_target(note)

    def rival_weight(self, branch: Sequence[Header], past: Sequence[PastBlock], standing: Eligibility) -> int:
        """Return a lower estimate of a rival's work: only hashes that meet the target at the fork count, each with its
        weight.

        The targets on the branch are not known without its states. If they are easier, every hash still meets the
        harder one with the same luck, so the sum is right on average. Nobody gets it without that work. If they are
        harder, as in a young network, the sum is too small. So the count is repeated at half the target, for as long as
        many hashes meet it, and the greatest sum is taken. These counts are lowered by three standard deviations, or
        a large minority would sooner or later be lucky at one of the targets.
        """
        target = past[0].note
        assert isinstance(target, int)
        path: list[int] = []  # For each header, how many of the targets its hash meets.
        counts = [0] * 256  # For each target, how many hashes of the path meet it.
        best = 0
        for depth, header in walk_with_depths(branch):
            while len(path) > depth:
                for halvings in range(path.pop()):
                    counts[halvings] -= 1
            work, halvings = work_hash(header), 0
            while (harder := target >> halvings) and work <= harder:
                counts[halvings] = count = counts[halvings] + 1
                if halvings == 0:
                    best = max(best, weight_of_target(target) * count)
                elif count >= self._min_samples:
                    best = max(best, weight_of_target(harder) * (count - 3 * isqrt(count)))
                halvings += 1
            path.append(halvings)
        return best
