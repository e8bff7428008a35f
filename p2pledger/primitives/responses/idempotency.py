"""The responses of the views ``key_uses`` and ``key_holder``."""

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

    ``is_enforced`` is false before rules version 7.
    """

    is_enforced: bool
    lines: tuple[KeyUse, ...]


@dataclass(frozen=True, slots=True)
class KeyHolder:
    """The transaction of a settled draft that has used an idempotency key, or the approval request that has it.

    Both are in hexadecimal, or empty.
    """

    draft: str
    request: str
