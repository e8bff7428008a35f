"""Waits until the ledger of a development cluster has reached the time to which its clocks were advanced."""

from __future__ import annotations

from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.holdings.due import DueItem
from p2pledger.primitives.chain.blocks import Block

_POLL_S: Final = 0.02


async def wait_for_ledger(client: Client, time_ms: int, *, has_application: bool) -> None:
    """Wait until the node has a final block of this time or later, and has run every task that was due by then.

    Return early if the node was voted out as a validator, since it gets no further blocks.
    """
    while True:
        tasks = await client.rows(Table.DUE, limit=1)
        if not tasks.lines or DueItem.of(tasks.lines[0][0]).time_ms > time_ms:
            height = tasks.height
            if height and Block.decode((await client.block(height)).block).header.time_ms >= time_ms:
                if not has_application or not await _has_due_wake_ups(client, time_ms):
                    return
        if (mark := (await client.standing()).mark) is not None and mark.reason == "unseated":
            return
        await trio.sleep(_POLL_S)


async def _has_due_wake_ups(client: Client, time_ms: int) -> bool:
    return 0 < (await client.application_status()).statement.next_wake_up_ms <= time_ms
