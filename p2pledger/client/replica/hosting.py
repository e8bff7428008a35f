"""Runs a replica in a task of its own, so that any task or thread may open and close it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, ExitStack, asynccontextmanager

import anyio

from p2pledger.client.api.ledger import Ledger
from p2pledger.client.replica.entries import ReplicaStopped
from p2pledger.client.replica.replica import LoopBridge, Replica, closed_error
from p2pledger.client.replica.state import StateMachine
from p2pledger.engine.rpc.connection import ConnectionLost


def closing_bridge(ledger: Ledger) -> LoopBridge:
    """Return the bridge of a replica in the ledger's thread. Closing the ledger closes the replica, without failure."""

    async def call_directly[T](call: Callable[[], Awaitable[T]]) -> T:
        try:
            return await call()
        except ConnectionLost:
            if ledger.client.is_closed:
                raise closed_error() from None
            raise

    return call_directly


class ReplicaHost[MachineT: StateMachine]:
    """``run`` holds the replica's block open until ``stop``. Create and use it on the replica's event loop."""

    def __init__(self, opening: AbstractAsyncContextManager[Replica[MachineT]]) -> None:
        self._opening, self._scope = opening, anyio.CancelScope()
        self._started, self._stopping, self._ended = anyio.Event(), anyio.Event(), anyio.Event()
        self._replica: Replica[MachineT] | None = None
        self._failure: Exception | None = None

    async def run(self) -> None:
        try:
            with self._scope:
                async with self._opening as self._replica:
                    self._started.set()
                    await self._stopping.wait()
        except Exception as error:
            if isinstance(error, ReplicaStopped) and error.code == "closed":
                return
            self._failure = error
            if self._started.is_set():  # It may be long until a call raises it.
                logging.getLogger("p2pledger").error("a replica has stopped: %s", error)
        finally:
            self._started.set()
            self._ended.set()

    async def wait_started(self) -> Replica[MachineT]:
        await self._started.wait()
        if self._replica is None:
            raise self._failure or closed_error()
        self._replica._require_running()
        return self._replica

    async def stop(self) -> None:
        """Wait until the replica has saved its state and released its directory."""
        self._stopping.set()
        if self._replica is None:
            self._scope.cancel()
        with anyio.CancelScope(shield=True):
            await self._ended.wait()

    def raise_failure(self) -> None:
        if self._failure is not None:
            raise self._failure


@asynccontextmanager
async def host_in_asyncio[MachineT: StateMachine](
    opening: AbstractAsyncContextManager[Replica[MachineT]], bridge: LoopBridge
) -> AsyncIterator[Replica[MachineT]]:
    """Run a replica on this loop. A failure cancels the block, unless the task that entered it has ended."""
    await bridge(anyio.lowlevel.checkpoint)  # Outside asyncio, it raises ``wrong_loop``.
    host, opener = ReplicaHost(opening), asyncio.current_task()
    _running = asyncio.create_task(host.run())  # noqa: RUF006 (``stop`` waits for it)
    try:
        replica = await host.wait_started()
        with ExitStack() as entered:
            block = entered.enter_context(anyio.CancelScope())
            replica._on_failure = lambda: block.cancel() if opener and not opener.done() else None
            try:
                yield replica
            finally:
                replica._on_failure = lambda: None
                if asyncio.current_task() is not opener:  # Only its own task can leave a cancel scope.
                    entered.pop_all()
    finally:
        await host.stop()
    host.raise_failure()
