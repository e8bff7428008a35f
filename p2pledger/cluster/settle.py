"""``settle``: the earlier name of ``Client.submit_and_wait``, kept for scripts that call it."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import Outcome


async def settle(client: Client, transactions: Sequence[bytes], *, timeout_s: float = 60.0) -> list[Outcome]:
    return await client.submit_and_wait(transactions, timeout_s=timeout_s)
