"""Wakes a node's index when final blocks are stored and fed, and stores them at once while a reader waits.

Normally a final block waits up to 50 ms for the next vote, and up to 200 ms for the next transfer. That saves syncs.
The index requests each early write separately, so its own pace bounds the extra syncs.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

import trio

from p2pledger.engine.server.loop.driver import Driver
from p2pledger.engine.storage.store import Store

if TYPE_CHECKING:
    from p2pledger.engine.server.feed.index_feed import IndexFeed


class StoredBlockSignal:
    """Tells a node's index when final blocks are stored (the interface ``BlockSignal``). Create it inside Trio."""

    def __init__(self, store: Store, driver: Driver, feed: IndexFeed, node_port: int = 0) -> None:
        self._store, self._driver, self._feed, self.node_port = store, driver, feed, node_port
        self._stored, self._token = trio.Event(), trio.lowlevel.current_trio_token()
        feed.on_written = self._notify_from_thread
        store.on_final_stored(feed.wake)
        feed.wake()

    @property
    def fed_height(self) -> int:
        return self._feed.height

    def _notify_from_thread(self) -> None:
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(self._set_event, idempotent=True)

    def _set_event(self) -> None:
        self._stored.set()

    async def wait(self) -> None:
        await self._stored.wait()
        self._stored = trio.Event()

    def hurry(self) -> None:
        self._store.expedite_final_block()
        self._driver.expedite_final_block()
