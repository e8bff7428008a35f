"""The response of the view ``key_uses``."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class KeyUse:
    """A successful transaction with an idempotency key, whose fee ``account`` paid.

    ``signer`` is the first half of its lowest signing key. ``objects`` has, for each operation, the identifier of the
    created record or an empty text, as the signers stated it.
    """

    account: bytes
    transaction: bytes
    height: int
    time_ms: int
    signer: bytes
    objects: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class KeyUses:
    """The recent uses of an idempotency key, the earliest first. Without a line the outcome is unknown, not unpaid.

    ``is_enforced`` is false before rules version 7. ``held_by_draft`` is the transaction of a settled draft that has
    used the key, and ``held_by_request`` the approval request that has it. Both are in hexadecimal, or empty.
    """

    is_enforced: bool
    lines: tuple[KeyUse, ...]
    held_by_draft: str = ""
    held_by_request: str = ""
