"""Calls between the transport, which needs Trio, and the application's event loop, on which the protocol runs.

In a Trio application both share one loop. In an asyncio application the transport gets a thread, and one hand-over
carries all frames of a read, or all messages that were published since the last.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import Future
from contextlib import asynccontextmanager, suppress
from contextvars import copy_context

import trio
from anyio.from_thread import start_blocking_portal

from p2pledger.engine.network.transport.opening import HANDSHAKE_TIMEOUT_S
from p2pledger.engine.rpc.background import background_tasks


class TrioLoop:
    """The event loop of a Trio application."""

    def __init__(self) -> None:
        self._token = trio.lowlevel.current_trio_token()

    def is_current(self) -> bool:
        """Return whether the caller runs on this loop."""
        try:
            return trio.lowlevel.current_trio_token() is self._token
        except RuntimeError:
            return False

    @asynccontextmanager
    async def run_transport(self, transport: Callable[[], Awaitable[None]]) -> AsyncIterator[None]:
        """Run the transport during the block, and cancel it at the end."""
        async with background_tasks() as nursery:
            nursery.start_soon(transport)
            yield

    def notify(self, function: Callable[[], object]) -> None:
        """Schedule a function of the transport, from the application's loop."""
        function()

    async def call[T](self, function: Callable[[], T]) -> T:
        """Call a function on the application's loop, from the transport. It runs even if the wait is cancelled."""
        return function()

    def call_blocking[T](self, function: Callable[[], T]) -> T:
        """Like ``call``, for a handshake, which cannot await.

        Raises TimeoutError if the application's loop is blocked.
        """
        return function()


class AsyncioLoop:
    """The event loop of an asyncio application, with the methods of ``TrioLoop``."""

    _token: trio.lowlevel.TrioToken

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._context = copy_context()

    def is_current(self) -> bool:
        try:
            return asyncio.get_running_loop() is self._loop
        except RuntimeError:
            return False

    @asynccontextmanager
    async def run_transport(self, transport: Callable[[], Awaitable[None]]) -> AsyncIterator[None]:
        scope = trio.CancelScope()

        async def run() -> None:
            with scope:
                await transport()

        with start_blocking_portal("trio") as portal:
            self._token = portal.call(trio.lowlevel.current_trio_token)
            ended = portal.start_task_soon(run)
            try:
                yield
            finally:
                self.notify(scope.cancel)
                await asyncio.wrap_future(ended)

    def notify(self, function: Callable[[], object]) -> None:
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(function)

    async def call[T](self, function: Callable[[], T]) -> T:
        future, done = self._start(function), trio.Event()
        future.add_done_callback(lambda _: self.notify(done.set))
        await done.wait()
        return future.result()

    def call_blocking[T](self, function: Callable[[], T]) -> T:
        return self._start(function).result(HANDSHAKE_TIMEOUT_S)

    def _start[T](self, function: Callable[[], T]) -> Future[T]:
        future: Future[T] = Future()

        def run() -> None:
            try:
                future.set_result(function())
            except Exception as error:
                future.set_exception(error)

        self._loop.call_soon_threadsafe(run, context=self._context)
        return future


def current_loop() -> TrioLoop | AsyncioLoop:
    try:
        trio.lowlevel.current_task()
    except RuntimeError:
        return AsyncioLoop()
    return TrioLoop()
