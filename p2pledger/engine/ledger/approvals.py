"""Counts the validators' approvals of a change to the validators or the rules."""

from __future__ import annotations

from typing import Final

from p2pledger import core
from p2pledger.primitives.chain.validators import Validators

EPOCHS_AHEAD: Final = 2
"""The offset from the current epoch to the first one whose validators are not fixed yet."""


def approving_weight(approvals: tuple[tuple[bytes, bytes], ...], message: bytes, present: Validators) -> int:
    """Return the total weight of the current validators whose approval is valid. Other approvals are ignored."""
    signers = [present.signer_index(key) for key in approving_keys(approvals, message, present)]
    return present.weight_of(signer for signer in signers if signer is not None)


def approving_keys(approvals: tuple[tuple[bytes, bytes], ...], message: bytes, present: Validators) -> list[bytes]:
    """Return the keys of the present validators whose approval is valid."""
    known = [(key, signature) for key, signature in approvals if present.signer_index(key) is not None]
    keys, signatures = b"".join(key for key, _ in known), b"".join(signature for _, signature in known)
    flags = core.verify_batch(keys, signatures, [message] * len(known))
    return [key for (key, _), valid in zip(known, flags, strict=True) if valid]
