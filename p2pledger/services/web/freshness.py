"""Decides whether responses are current: the node must be, and its index must keep up with it."""

from __future__ import annotations

from contextlib import suppress
from math import inf
from typing import Final

import trio

from p2pledger.engine.rpc.failover import SILENCE_S, NodeStanding
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.responses.freshness import Staleness
from p2pledger.services.web.node_files import Shelf
from p2pledger.services.web.node_session import Desk

STALE_HEADER: Final = "P2PLedger-Stale"
_VALID_S: Final = 1.0
"""Time for which one verdict serves all requests."""
_MAX_LAG_S: Final = 4.0
"""The index must have every block that its node had this long ago."""
_INDEX_WITHIN_S: Final = 2.0
_LOOK_S: Final = 0.02


class Watch:
    """Asks the node when somebody wants to know, and at most once a second."""

    def __init__(self, shelf: Shelf, desk: Desk) -> None:
        self._shelf, self._desk = shelf, desk
        self._asking = trio.Lock()
        self._mark: Staleness | None = None
        self._valid_until_s = -inf
        self._samples: list[tuple[float, int]] = []
        """Recent times, each with the node's final height then."""

    async def mark(self) -> Staleness | None:
        """Return why the newest state of the index may be out of date; None if it is current."""
        if trio.current_time() < self._valid_until_s or (self._mark is not None and self._asking.locked()):
            return self._mark
        async with self._asking:
            if (asked_s := trio.current_time()) >= self._valid_until_s:
                self._mark = await self._judge(asked_s)
                self._valid_until_s = (asked_s if self._mark is None else trio.current_time()) + _VALID_S
            return self._mark

    async def _judge(self, asked_s: float) -> Staleness | None:
        name, standing = self._shelf.config.name, await self._standing()
        height = await self._index_height()
        if standing is None:
            return Staleness(name, "unreachable", max(0, height))
        if standing.mark is not None:
            return standing.mark
        self._samples = [each for each in self._samples if asked_s - each[0] <= _MAX_LAG_S]
        self._samples.append((asked_s, standing.height))
        with trio.move_on_after(_INDEX_WITHIN_S if self._mark is None or self._mark.reason != "index_behind" else 0.1):
            while all(height < needed for _, needed in self._samples):
                await trio.sleep(_LOOK_S)
                height = await self._index_height()
            return None
        return Staleness(name, "index_behind", max(0, height))

    async def _standing(self) -> NodeStanding | None:
        with trio.move_on_after(SILENCE_S), suppress(P2PLedgerError):
            if (client := await self._desk.client_if_running()) is not None:
                return await client.standing()
        return None

    async def _index_height(self) -> int:
        return await trio.to_thread.run_sync(self._shelf.height)
