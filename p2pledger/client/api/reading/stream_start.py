"""Finds the height after which a stream from ``now`` begins.

The node is asked as soon as the stream is opened. A blocking caller waits for the answer, which is then exact. An event
loop cannot wait there, and may be busy or cut off while a payment becomes final. So the answer moves back to the last
block that was final at the node before the opening. That compares only durations, so no wrong clock can hide a payment.

Block times decide if the node does not remember that block. They date proposals, not finality, so the stream then
starts early: it may show an older payment, rather than miss a newer one.

A late answer may follow an outage, through which any number of blocks have waited for finality. They look like the last
blocks of an idle network, so the stream then goes back to the last block that the client knew. The library reads one
when it connects. A low-level client that knew none must not replay the whole history, and goes back a margin before the
outage instead.
"""

from __future__ import annotations

import time
from contextlib import suppress
from math import ceil
from typing import Final

import trio

from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.failover import FAILOVER_TIMEOUT_S
from p2pledger.engine.rpc.queries import decode_reply
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.responses.queries import BLOCK_AGES_QUERY, BlockAgesAnswer
from p2pledger.primitives.responses.releases import RELEASE_QUERY, NodeRelease

_MAX_READINGS: Final = 3
"""A block that came within a round trip of the opening counts as later, unless a quicker reading tells."""
_PROMPT_MS: Final = 1_000
_MARGIN_MS: Final = 60_000
"""How long a block may take to become final, plus how far its leader's clock may be behind the node's."""


class StreamStart:
    """The moment at which a stream was opened. Any thread may create it."""

    def __init__(self, client: Queries) -> None:
        self._client = client
        self._opened_s, self._known_height = time.monotonic(), client._known_height
        self._seen_height = self._known_height or 0
        self._height: int | None = None
        self._lock = trio.Lock()
        client.start_task_soon(self._find_early)

    async def pin(self) -> None:
        """Take the present final height, for a caller that waits. Without a current node it gives up after a while."""
        with trio.move_on_after(FAILOVER_TIMEOUT_S), suppress(P2PLedgerError):
            async with self._lock:
                self._height = await self._client.final_height()

    async def height(self) -> int:
        """Return the last height that the stream skips."""
        async with self._lock:
            if self._height is None:
                await self._client.reconnect()
                self._height = await self._find_height()
            return self._height

    async def _find_early(self) -> None:
        with trio.move_on_after(FAILOVER_TIMEOUT_S), suppress(P2PLedgerError):  # The first read asks again, and raises.
            await self.height()

    async def _find_height(self) -> int:
        if not self._client._trusts_node and self._known_height is not None:
            return self._seen_height  # Nobody can confirm the ages of its blocks, and false ones could hide a payment.
        height = await self._client.final_height()
        is_late = self._elapsed_ms() > _PROMPT_MS
        earlier: list[int] = []
        for _ in range(_MAX_READINGS):
            asked_ms = self._elapsed_ms()
            ages_ms = await self._read_ages()
            answered_ms = self._elapsed_ms()
            earlier += [each for each, age_ms in ages_ms.items() if age_ms > answered_ms]
            if not any(asked_ms <= age_ms <= answered_ms for age_ms in ages_ms.values()):
                break
        if earlier:
            return max(min(max(earlier), height), self._seen_height)
        if is_late and self._known_height is not None:
            return self._seen_height
        opened_ms = await self._read_node_time_ms() - self._elapsed_ms()
        last_old = await self._last_block_by(opened_ms - _MARGIN_MS, height)
        if is_late and (outage_ms := await self._read_block_time_ms(last_old)):
            last_old = await self._last_block_by(outage_ms - _MARGIN_MS, last_old)
        # The last old block may have waited through an outage. On an idle network it is empty.
        return max(min([last_old - 1, *ages_ms]), self._seen_height)

    async def _read_ages(self) -> dict[int, int]:
        """Return, by height, how long the node's last blocks have been final there."""
        answer = await self._client.query(BLOCK_AGES_QUERY)
        return dict(decode_reply(BlockAgesAnswer, BLOCK_AGES_QUERY, answer).lines)

    async def _read_node_time_ms(self) -> int:
        """Return the node's Unix time."""
        return NodeRelease.decode(await self._client.query(RELEASE_QUERY)).time_ms or 0

    def _elapsed_ms(self) -> int:
        return ceil(1_000 * (time.monotonic() - self._opened_s))

    async def _last_block_by(self, time_ms: int, height: int) -> int:
        """Bisect the blocks up to ``height`` that the client had not seen at the opening, trying the last one first."""
        low, high, probe = self._seen_height, height, height
        while low < high:
            if await self._read_block_time_ms(probe) > time_ms:
                high = probe - 1
            else:
                low = probe
            probe = (low + high + 1) // 2
        return low

    async def _read_block_time_ms(self, height: int) -> int:
        """Return the time of a block, or 0 if the node has pruned it."""
        try:
            return Block.decode((await self._client.block(height)).block).header.time_ms
        except RequestFailed as refusal:
            if refusal.code != "pruned":
                raise
        return 0
