"""Verifies legs in batches, and remembers the verdicts.

A leg repeats the keys and commitments that its proofs are about, so its verdict depends on its bytes alone; the rule
compares them with the state. The cache therefore changes no result. It only lets a block verify all its legs in one
batch (``verify_ahead`` in ``legs.py``), and the rule verifies whatever is missing.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256
from typing import Final

from p2pledger import core
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.market.confidential import NewNote, NoteLeg
from p2pledger.primitives.reasons import Reason

MAX_VERDICTS: Final = 16_384

_verdicts: Final[dict[bytes, tuple[Reason, tuple[bytes, ...]]]] = {}
"""The cache of verdicts, by digest. Threads share it, so each access is a single call."""


def scalar(number: int) -> bytes:
    """Encode an integer modulo the group order."""
    return (number % core.GROUP_ORDER).to_bytes(32, "little")


def number_of(encoded: bytes) -> int:
    return int.from_bytes(encoded, "little")


def commit(amount: int, blinder: bytes) -> bytes | None:
    """Return amount G + blinder H, or None if the blinder is not reduced."""
    is_reduced = number_of(blinder) < core.GROUP_ORDER
    return core.ristretto_multiply(b"", b"", scalar(amount) + blinder) if is_reduced else None


def joined(note: NewNote, part: int = 0) -> bytes:
    """Combine the two halves of a verified note into one group element, as ``low + 2^32 * high``.

    ``part`` selects the commitments (0), the regulator's decryption handles (1) or the keeper's (2).
    """
    at = slice(32 * part, 32 * part + 32)
    return core.ristretto_multiply(scalar(1) + scalar(2**32), note.low[at] + note.high[at])


def verify_legs(legs: Sequence[tuple[NoteLeg, int]]) -> list[Reason]:
    """Verify (leg, units entering the pool less units leaving it) pairs. Return OK or the reason for refusal for
    each.
    """
    return [reason for reason, _ in verdicts_of(legs)]


def verdicts_of(legs: Sequence[tuple[NoteLeg, int]]) -> list[tuple[Reason, tuple[bytes, ...]]]:
    """Verify legs as ``verify_legs`` does, and also return the commitments of each valid leg's new notes."""
    proofs = [_proofs_of(leg) for leg, _ in legs]
    digests = [_digest(each, *leg) for each, leg in zip(proofs, legs, strict=True)]
    found = {digest: verdict for digest in digests if (verdict := _verdicts.get(digest))}
    if missing := {digest: at for at, digest in enumerate(digests) if digest not in found}:
        flags = core.verify_proofs([proof for at in missing.values() for proof in proofs[at]])
        for number, (digest, at) in enumerate(missing.items()):
            is_proved = all(flags[3 * number : 3 * number + 3])
            found[digest] = _balance(*legs[at]) if is_proved else (Reason.INVALID_PROOF, ())
        if len(_verdicts) + len(found) > MAX_VERDICTS:
            _verdicts.clear()
        _verdicts.update(found)
    return [found[digest] for digest in digests]


def _proofs_of(leg: NoteLeg) -> list[tuple[int, bytes]]:
    halves = b"".join([note.low[:32] + note.high[:32] for note in leg.outputs])
    keys = leg.regulator_key + leg.keeper_key
    return [
        (core.ProofKind.RANGE, core.range_statement(halves) + leg.range_proof),
        *[
            (core.ProofKind.VALIDITY, keys + note.low + note.high + proof)
            for note, proof in zip(leg.outputs, leg.validity_proofs, strict=True)
        ],
    ]


def _digest(proofs: list[tuple[int, bytes]], leg: NoteLeg, net_units: int) -> bytes:
    """Hash every input of a verdict. The schema fixes the length of each part, and the leg's inputs come last."""
    inputs = [each.commitment for each in leg.inputs]
    return sha256(b"".join([*[data for _, data in proofs], leg.offset, scalar(net_units), *inputs])).digest()


def _balance(leg: NoteLeg, net_units: int) -> tuple[Reason, tuple[bytes, ...]]:
    if ZERO_HASH in [joined(note, 1) for note in leg.outputs]:
        return Reason.BAD_LEG, ()  # A blinder of 0 admits no proof of the amount, so nobody could seize the note.
    outputs, inputs = tuple(map(joined, leg.outputs)), b"".join([each.commitment for each in leg.inputs])
    try:
        difference = core.ristretto_sum(b"".join(outputs), inputs)
    except ValueError:  # An input is no point.
        return Reason.UNBALANCED_LEG, ()
    return (Reason.OK, outputs) if difference == commit(net_units, leg.offset) else (Reason.UNBALANCED_LEG, ())
