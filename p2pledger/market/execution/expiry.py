"""Deletes the rows of expired transactions from REPLAY. Their ``valid_until`` alone refuses them from then on."""

from __future__ import annotations

from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.validity import MIN_DEADLINE_MS
from p2pledger.primitives.chain.versions import Gate

_LAST_HEIGHT_KEY: Final = (MIN_DEADLINE_MS - 1).to_bytes(8) + b"\xff" * 32
_MIN_PREFIX_BYTES: Final = 3
"""A deadline differs from every height within this many bytes."""


def forget_expired(branch: core.Branch, block: BlockContext, limit: int | None) -> None:
    """Delete up to ``limit`` rows that have expired by height, and as many by time, the oldest first."""
    branch.delete_below(Table.REPLAY, block.height.to_bytes(8), limit)
    if not block.has(Gate.DEADLINES):
        return
    now = block.time_ms.to_bytes(8)
    while limit and (rows := branch.scan(Table.REPLAY, b"", _LAST_HEIGHT_KEY, 1)) and (oldest := rows[0][0][:8]) < now:
        # All keys that share the first differing byte have expired, so few rounds delete any number of deadlines.
        length = next(at for at in range(_MIN_PREFIX_BYTES, 9) if oldest[:at] != now[:at])
        limit -= branch.delete_prefix(Table.REPLAY, oldest[:length], limit)
