"""The response of the index's view of a customer's shares in omnibus accounts."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class ShareVersion:
    """A customer's share of an omnibus account after a block, in smallest units."""

    account: bytes
    asset: bytes
    height: int
    time_ms: int
    amount: int


@dataclass(frozen=True, slots=True)
class ShareHistory:
    """Each share at the opening of a period, and after each block that changed it. ``next`` is the cursor, if any."""

    lines: tuple[ShareVersion, ...]
    next: bytes
