"""Wakes a node's index when ``chain.db`` gets final blocks, and stores them at once while a reader waits.

Normally a final block waits up to 50 ms for the next vote, and up to 200 ms for the next transfer. That saves syncs.
The index requests each early write separately, so its own pace bounds the extra syncs.
"""

from __future__ import annotations

from contextlib import suppress

import trio

from p2pledger.engine.server.driver import Driver
from p2pledger.engine.storage.store import Store


class StoredBlockSignal:
    """Tells a node's index when final blocks are stored (the interface ``BlockSignal``). Create it inside Trio."""

    def __init__(self, store: Store, driver: Driver, node_port: int = 0) -> None:
        self._store, self._driver, self.node_port = store, driver, node_port
        self._stored, self._token = trio.Event(), trio.lowlevel.current_trio_token()
        store.on_final_stored(self._notify_from_thread)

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
