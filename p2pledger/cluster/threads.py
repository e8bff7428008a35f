"""All nodes of a cluster in this process: in one Trio run, which has a thread of its own.

The nodes use real files, sockets and TLS, but save the second that a new process needs to start Python and import
everything. The thread isolates them from the caller's mock clocks, Ctrl-C and blocking code. Actions that need a
process are refused (``pause``) or less abrupt (``kill``).
"""

from __future__ import annotations

import os
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

import trio

from p2pledger.client.access.directory import ProcessIdentity
from p2pledger.cluster.node import Node
from p2pledger.engine.directory.config import load_config
from p2pledger.engine.server.hosting.control_pipe import Reporter, run_controlled_node
from p2pledger.engine.server.hosting.fork_server import ForkServer
from p2pledger.engine.server.hosting.open_files import raise_open_file_limit
from p2pledger.primitives.errors import InvalidInput, leaf_exceptions


class NodesThread:
    """The thread with the nodes' Trio run. It starts with the first node, and stops on ``end``."""

    def __init__(self) -> None:
        self._thread: threading.Thread | None = None
        self._token: trio.lowlevel.TrioToken
        self._nursery: trio.Nursery

    def start_soon(self, function: Callable[[], Awaitable[object]], name: str) -> None:
        if self._thread is None:
            raise_open_file_limit()
            is_up = threading.Event()
            self._thread = threading.Thread(target=trio.run, args=(self._run, is_up), name="nodes", daemon=True)
            self._thread.start()
            is_up.wait()
        self.call_soon(lambda: self._nursery.start_soon(function, name=name))

    def call_soon(self, function: Callable[[], object]) -> None:
        self._token.run_sync_soon(function)

    async def _run(self, is_up: threading.Event) -> None:
        async with trio.open_nursery() as self._nursery:
            self._token = trio.lowlevel.current_trio_token()
            is_up.set()
            await trio.sleep_forever()

    def end(self) -> None:
        """Cancel all nodes that still run, and end the thread."""
        if self._thread is not None:
            self.call_soon(lambda: self._nursery.cancel_scope.cancel())
            self._thread.join()
            self._thread = None


class NodeInThread(Node):
    """A node that shares the process, and a thread, with the others."""

    def __init__(self, name: str, key: bytes, directory: Path, thread: NodesThread) -> None:
        super().__init__(name, key, directory)
        self._thread = thread
        self._ended: trio.Event | None = None
        self._scope = trio.CancelScope()

    @property
    def is_running(self) -> bool:
        return self._ended is not None and not self._ended.is_set()

    @property
    def has_ended(self) -> bool:
        return self._ended is not None and self._ended.is_set()

    async def _launch(self, reports: int, orders: int, is_closed: bool, fork_server: ForkServer | None) -> None:
        reports, orders = os.dup(reports), os.dup(orders)
        ended, scope, home = trio.Event(), trio.CancelScope(), trio.lowlevel.current_trio_token()

        async def run() -> None:
            reporter = Reporter(reports)
            try:
                with scope:
                    async with trio.lowlevel.FdStream(orders) as stream:
                        config = load_config(self.directory)
                        await run_controlled_node(config, reporter, stream, trio.Event(), is_closed=is_closed)
            except Exception as error:  # It ends this node alone. A bug is in its log, with the traceback.
                reason = leaf_exceptions(error)[0]
                reporter.report(error=str(reason) or repr(reason), code=getattr(reason, "code", "crashed"))
            finally:
                os.close(reports)
                with suppress(trio.RunFinishedError):
                    home.run_sync_soon(ended.set)

        self._ended, self._scope = ended, scope
        self._thread.start_soon(run, f"node {self.name}")
        self.identity = ProcessIdentity.of(os.getpid())

    async def wait_ended(self) -> None:
        if self._ended is not None:
            await self._ended.wait()

    def _ending(self) -> tuple[str, bool]:
        return "ended", False

    async def _insist(self) -> None:
        self.strike()
        await self.wait_ended()

    def pause(self) -> None:
        """Raise InvalidInput: only a whole process can be paused."""
        raise InvalidInput(
            f"{self.name} cannot be paused: it runs as a thread in this process",
            hint="Cut it off from the others, or start the cluster with processes=True",
            code="no_process",
        )

    def resume(self) -> None:
        """Do nothing: a node in a thread is never paused."""

    def strike(self) -> None:
        """Cancel the node, so that it loses its unstored records.

        Unlike in a power cut, its files and sockets are closed cleanly.
        """
        if self.is_running:
            self._thread.call_soon(self._scope.cancel)
