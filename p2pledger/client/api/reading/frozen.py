"""Reads the frozen part of free units."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from p2pledger.client.api.reading.queries import Queries
from p2pledger.primitives.responses.frozen import MAX_ACCOUNTS, FrozenUnits


async def fetch_frozen(client: Queries, accounts: Sequence[bytes], asset: bytes = b"") -> Counter[tuple[bytes, bytes]]:
    """Return the frozen units by account and asset. Without ``asset``, give one account."""
    frozen = Counter[tuple[bytes, bytes]]()
    for at in range(0, len(accounts), MAX_ACCOUNTS):
        answer = await client.view(FrozenUnits, "frozen_units", tuple(accounts[at : at + MAX_ACCOUNTS]), asset)
        frozen.update({(line.account, line.asset): line.amount for line in answer.statement.lines})
    return frozen
