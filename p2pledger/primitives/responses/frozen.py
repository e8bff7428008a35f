"""The response about frozen units."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

MAX_ACCOUNTS: Final = 1_000
"""The limit on accounts in one query."""


@dataclass(frozen=True, slots=True)
class FrozenLine:
    """The part of a holding's free bucket that regulatory orders keep in place."""

    account: bytes
    asset: bytes
    amount: int


@dataclass(frozen=True, slots=True)
class FrozenUnits:
    """The holdings that have frozen units, and that the reader may read."""

    lines: tuple[FrozenLine, ...]
