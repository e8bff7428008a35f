"""Decides whether responses are current. That requires a current node, and an index that keeps up with it."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from math import inf
from typing import Final

import trio

from p2pledger.engine.rpc.failover import SILENCE_TIMEOUT_S, NodeFreshness
from p2pledger.market.index.node_access import NO_LIMIT, AccessLimit, NodeAccess
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.responses.freshness import Staleness
from p2pledger.services.web.node_files import Shelf
from p2pledger.services.web.node_session import Desk
from p2pledger.services.web.read_context import NO_KEY
from p2pledger.services.web.tokens import Token

STALE_HEADER: Final = "P2PLedger-Stale"
MIN_HEIGHT_HEADER: Final = "P2PLedger-Min-Height"
REACH_WITHIN_S: Final = 5.0
"""How long a request waits for the index to get a block."""
_VALID_S: Final = 1.0
"""How long one freshness check is cached for all requests."""
_MAX_LAG_S: Final = 4.0
"""The maximum lag of the index: it is stale unless it has every block that its node had this long ago."""
_INDEX_WITHIN_S: Final = 2.0
_POLL_S: Final = 0.02


class Watch:
    """Checks on demand whether the node and its index are current. It asks the node at most once a second."""

    def __init__(self, shelf: Shelf, desk: Desk) -> None:
        self._shelf, self._desk = shelf, desk
        self._access = NodeAccess(desk.client_if_running)
        self._asking = trio.Lock()
        self._mark: Staleness | None = None
        self._valid_until_s = -inf
        self._samples: list[tuple[float, int]] = []
        """Recent samples of the node's final height, each with the time at which it was taken."""
        self._needed_height = 0
        self._height = -1
        """The index's height, as last seen by a waiting request."""
        self._next_block: trio.Event | None = None
        """An event that exists while one request waits for the index's next block on behalf of all."""

    async def mark(self) -> Staleness | None:
        """Return why the newest state of the index may be out of date; None if it is current."""
        if trio.current_time() < self._valid_until_s or (self._mark is not None and self._asking.locked()):
            return self._mark
        async with self._asking:
            if (asked_s := trio.current_time()) >= self._valid_until_s:
                self._mark = await self._validate(asked_s)
                self._valid_until_s = (asked_s if self._mark is None else trio.current_time()) + _VALID_S
            return self._mark

    async def limit_of(self, token: Token | None) -> AccessLimit:
        """Return the most that the node grants a reader. It is not asked if it is away, or the index is current."""
        if self._mark is None and trio.current_time() < self._valid_until_s:
            return NO_LIMIT
        limit = NO_LIMIT
        if self._mark is None or self._mark.reason != "unreachable":
            limit = await self._access.limit_of(*((token.key, token.name) if token else (NO_KEY, "")))
        return replace(limit, needed_height=self._needed_height if self._mark else 0)

    async def reach(self, height: int, seen: int) -> int:
        """Wait a few seconds at most for the index to reach ``height``, and return the height that it has.

        ``seen`` is the index's height as the caller last saw it.
        """
        self._height = seen if self._next_block is None else max(seen, self._height)  # A restore lowers it.
        with trio.move_on_after(REACH_WITHIN_S):
            while self._height < height:
                if self._next_block is not None:
                    await self._next_block.wait()
                    continue
                self._next_block = arrived = trio.Event()
                try:
                    self._height = await self._height_after(self._height)
                finally:
                    self._next_block = None
                    arrived.set()
        return self._height

    async def _height_after(self, height: int) -> int:
        """Return the index's height when it has grown, or after a short time. Without a session, poll its file."""
        if (pushed := await self._desk.index_height_after(height)) is not None:
            return pushed
        await trio.sleep(_POLL_S)
        return await self._index_height()

    async def _validate(self, asked_s: float) -> Staleness | None:
        name, standing = self._shelf.config.name, await self._standing()
        height = await self._index_height()
        if standing is None or standing.mark is not None:
            self._needed_height = await trio.to_thread.run_sync(self._shelf.final_height)
            return Staleness(name, "unreachable", max(0, height)) if standing is None else standing.mark
        self._samples = [each for each in self._samples if asked_s - each[0] <= _MAX_LAG_S]
        self._samples.append((asked_s, standing.height))
        with trio.move_on_after(_INDEX_WITHIN_S if self._mark is None or self._mark.reason != "index_behind" else 0.1):
            needed = min(final for _, final in self._samples)
            while height < needed:
                height = await self._height_after(height)
            return None
        self._needed_height = needed
        return Staleness(name, "index_behind", max(0, height))

    async def _standing(self) -> NodeFreshness | None:
        with trio.move_on_after(SILENCE_TIMEOUT_S), suppress(P2PLedgerError):
            if (client := await self._desk.client_if_running()) is not None:
                return await client.standing()
        return None

    async def _index_height(self) -> int:
        return await trio.to_thread.run_sync(self._shelf.height)
