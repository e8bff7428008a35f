"""``run_node`` for Trio, asyncio and threads: each waits for a ``HostedNode`` in its own way, and always stops it."""

from __future__ import annotations

import asyncio
import atexit
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent import futures
from contextlib import AbstractAsyncContextManager, AbstractContextManager, ExitStack, asynccontextmanager, suppress
from contextvars import copy_context
from pathlib import Path
from typing import Any, Self

import trio

from p2pledger.client.api.ledger import Ledger
from p2pledger.cluster.hosted_node import HostedNode, in_this_run
from p2pledger.engine.directory.applications import Applications
from p2pledger.engine.rpc.background import require_trio
from p2pledger.engine.rpc.health import Health
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import InvalidInput

type _OpenLedger[LedgerT] = Callable[[AbstractAsyncContextManager[Ledger]], AbstractContextManager[LedgerT]]


class _Handle[LedgerT]:
    def __init__(self, node: HostedNode, ledger: LedgerT) -> None:
        self._node = node
        self._ledger = ledger

    @property
    def ledger(self) -> LedgerT:
        """A ``Ledger`` that is connected to this node and signs with the keys in its directory."""
        return self._ledger

    @property
    def name(self) -> str:
        """The node's name."""
        return self._node.config.name

    @property
    def address(self) -> tuple[str, int]:
        """The host and port at which processes on this machine reach the node."""
        return self._node.host, self._node.port

    @property
    def genesis(self) -> Genesis:
        """The genesis of the node's network."""
        return self._node.genesis


class Node[LedgerT](_Handle[LedgerT]):
    """A node that runs in this process, as ``run_node`` yields it under Trio or asyncio.

    The type parameter is the type of its ``ledger``.
    """

    def __init__(
        self, node: HostedNode, ledger: LedgerT, wait: Callable[[futures.Future[Any]], Awaitable[None]]
    ) -> None:
        super().__init__(node, ledger)
        self._wait = wait

    async def status(self) -> Health:
        """Return the node's ``state``, ``height`` and ``state_root``, as ``p2pledger node status`` shows them."""
        await self._wait(answer := self._node.health())
        return answer.result()


class BlockingNode[LedgerT](_Handle[LedgerT]):
    """A node that runs in this process, from ``sync.run_node``, until the end of its ``with`` block or ``close``."""

    def __init__(self, node: HostedNode, open_ledger: _OpenLedger[LedgerT]) -> None:
        with ExitStack() as opened:
            opened.callback(node.join)
            opened.callback(node.stop)
            node.started.result()
            node.require_running()
            super().__init__(node, opened.enter_context(open_ledger(node.ledger())))
            self._opened = opened.pop_all()
        atexit.register(self.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stop the node, and raise its error if it has failed. Closing twice is harmless."""
        atexit.unregister(self.close)
        if not self._node.is_inherited:
            self._opened.close()

    def status(self) -> Health:
        """Return the node's ``state``, ``height`` and ``state_root``. Raises the node's error if it has failed."""
        return self._node.health().result()

    def wait(self, timeout_s: float | None = None) -> None:
        """Block until the node is closed or the time has passed. Raises the node's error as soon as it fails."""
        self._node.require_own_process()
        if futures.wait([self._node.ended], timeout_s).done:
            self._node.ended.result()


@asynccontextmanager
async def run_node(
    directory: str | Path,
    *,
    member: str = "",
    outbox: str | Path = "",
    ready_within_s: float = 60.0,
    application: Applications = None,
) -> AsyncIterator[Node[Ledger]]:
    """Run the node of an institution's ``directory`` inside this process, as ``p2pledger node run`` does.

    The ``async with`` block begins once the node has reached a quorum and caught up. The node stops when the block ends
    or is cancelled. If the node fails, the block is cancelled and raises the node's error, such as NodeStopped.
    ``member`` and ``outbox`` are those of ``connect``. The directory of a stopped local cluster with one validator is
    accepted too. ``application`` installs one or several versions of the network's application, as "FILE:CLASS".

    Raises BadConfiguration, InvalidInput ``directory_in_use`` or ``cannot_listen``, and TimedOut after
    ``ready_within_s`` seconds.
    """
    require_trio()
    await trio.lowlevel.checkpoint()
    node = HostedNode(directory, member, outbox, ready_within_s, application)
    try:
        await _wait_in_trio(node.started)
        node.require_running()
        async with node.ledger() as ledger:
            yield Node(node, ledger, _wait_in_trio)
    finally:
        node.stop()
        with trio.CancelScope(shield=True):
            await _wait_in_trio(node.ended)
        node.join()


@asynccontextmanager
async def run_in_asyncio[BlockingT, LedgerT](
    host: Callable[[], HostedNode], open_ledger: _OpenLedger[BlockingT], awaited: Callable[[BlockingT], LedgerT]
) -> AsyncIterator[Node[LedgerT]]:
    """Run a node in this process for an ``async with`` block under asyncio, and yield its handle.

    Worker threads open and close the blocking node. ``awaited`` wraps its blocking ledger in an asyncio one.
    """
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        hint = "Under Trio, use p2pledger.run_node"
        raise InvalidInput(
            "p2pledger.aio must be used inside a running asyncio event loop", hint=hint, code="wrong_loop"
        ) from None

    async def cancel_on_failure(block: asyncio.Timeout) -> None:
        await _wait_in_asyncio(node.ended)
        block.reschedule(0)

    def close() -> None:
        if not opening.done():
            node.stop()
        if opening.exception() is None:
            opening.result().close()

    node = host()
    with futures.ThreadPoolExecutor(2) as threads:
        opening = threads.submit(copy_context().run, lambda: BlockingNode(node, open_ledger))
        try:
            await _wait_in_asyncio(opening)
            # A timeout is asyncio's cancel scope. ``close`` replaces its TimeoutError with the node's error.
            async with asyncio.timeout(None) as block:
                handle = Node(node, awaited(opening.result().ledger), _wait_in_asyncio)
                watcher = asyncio.create_task(cancel_on_failure(block))
                try:
                    yield handle
                finally:
                    watcher.cancel()
        finally:
            closing, cancelled = threads.submit(close), None
            while not closing.done():  # Even a repeated cancellation must not leave the directory locked.
                try:
                    await _wait_in_asyncio(closing)
                except asyncio.CancelledError as error:
                    cancelled = error
            closing.result()
            if cancelled is not None:
                raise cancelled


async def _wait_in_trio(future: futures.Future[Any]) -> None:
    done = trio.Event()
    future.add_done_callback(in_this_run(done.set))
    await done.wait()


async def _wait_in_asyncio(future: futures.Future[Any]) -> None:
    """Wait for a future.

    Unlike ``asyncio.wrap_future``, this neither raises its error nor passes a cancellation on to it.
    """
    loop, done = asyncio.get_running_loop(), asyncio.Event()

    def report(_: futures.Future[Any]) -> None:
        with suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(done.set)

    future.add_done_callback(report)
    await done.wait()
