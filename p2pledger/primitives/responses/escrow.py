"""The response of the view of a hash lock."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class HashLock:
    """A hash-locked escrow.

    ``status`` is open, claimed, fulfilled, returned or expired. ``preimage`` is recorded from rules version 5 on.
    """

    escrow: bytes
    status: str
    expires_ms: int
    preimage_hash: bytes
    preimage: bytes


@dataclass(frozen=True, slots=True)
class HashLockConditions:
    """What a claim needs besides the secret: a block from ``after_ms`` and ``after_height`` on, and signatures."""

    after_ms: int
    after_height: int
    signers: tuple[bytes, ...]
    threshold: int
    """How many of the ``signers`` must sign the claim."""
