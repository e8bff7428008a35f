"""Runs the node of one directory in a thread of its own, inside a host application (``embedded.py``).

The thread has its own Trio run, so the host's event loop and the node never wait for each other's tasks, and Ctrl-C
reaches only the host. Unlike ``engine/server/hosting/process.py`` it changes no process-wide settings. The host learns
everything through futures, which threads, Trio and asyncio can all wait for.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import trio

from p2pledger.client.access.connecting import connect
from p2pledger.client.access.consortium import Consortium, node_directory
from p2pledger.client.access.directory import (
    ClusterState,
    NodeState,
    ProcessIdentity,
    clocks_ahead_ms,
    is_cluster,
    is_institution,
)
from p2pledger.client.access.institution import Institution
from p2pledger.client.api.ledger import Ledger
from p2pledger.cluster.snapshots import finish
from p2pledger.engine.directory.applications import Applications, install_applications
from p2pledger.engine.directory.config import LOG_FILE, load_config, load_keypair
from p2pledger.engine.network.transport.listening import local_host
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.engine.rpc.health import Health
from p2pledger.engine.server.running import RunningServer
from p2pledger.engine.server.serve import serve
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.primitives.errors import InvalidInput, NodeStopped, leaf_exceptions


class HostedNode:
    """A node that starts at once, and runs until ``stop`` or its failure. Its methods are thread-safe.

    ``started`` is done when the node is ready, or has ended before. ``ended`` is done when the node has closed its
    sockets and files, and holds its error.
    """

    def __init__(
        self,
        directory: str | Path,
        member: str,
        outbox: str | Path,
        ready_within_s: float,
        application: Applications = None,
    ) -> None:
        if not ready_within_s > 0:
            raise InvalidInput(f"ready_within_s must be positive, not {ready_within_s!r}", code="usage")
        self._directory = directory = Path(directory).absolute()
        self._cluster, self._ahead_ms = _lone_validator(directory), 0
        if self._cluster is None:
            institution = Institution.load(directory)
            self.genesis, self.config = institution.node_genesis(), load_config(institution.node_folder)
        else:
            self.genesis, self._ahead_ms = self._cluster.genesis, clocks_ahead_ms(directory)
            self.config = replace(load_config(node_directory(directory, self._cluster.validators[0])), peers=())
        install_applications(self.config.directory, self.genesis, application)
        self.host, self.port = local_host(self.config.listen_host), 0
        self.started: Future[None] = Future()
        self.ended: Future[None] = Future()
        self._stopping: Future[None] = Future()
        self._member, self._outbox, self._ready_within_s = member, outbox, ready_within_s
        self._pid = os.getpid()
        self._server: RunningServer | None = None
        self._token: trio.lowlevel.TrioToken
        # A daemon: a host that exits without stopping it must not hang. To the node that is a crash, which it survives.
        self._thread = threading.Thread(target=self._work, name=f"node {self.config.name}", daemon=True)
        self._thread.start()

    @property
    def is_inherited(self) -> bool:
        """Whether this is a forked child, in which the node's thread does not exist."""
        return self._pid != os.getpid()

    def require_own_process(self) -> None:
        if self.is_inherited:
            hint = "In a forked child, connect to its directory"
            raise InvalidInput("the node runs in the parent process", hint=hint, code="forked")

    def stop(self) -> None:
        """Ask the node to store its records, disconnect and end. This returns at once."""
        with suppress(InvalidStateError):  # It was stopped before, perhaps by another thread at this moment.
            self._stopping.set_result(None)

    def join(self) -> None:
        """Wait for the end of the thread, and raise the node's error if it had one."""
        self._thread.join()
        self.ended.result()

    def require_running(self) -> None:
        """Raise the node's error if it has failed, or InvalidInput ``closed`` if it was stopped."""
        self.require_own_process()
        if self.ended.done():
            self.ended.result()
        if self._stopping.done():
            raise InvalidInput("the node is not running", hint="Use it inside of its with block", code="closed")

    def health(self) -> Future[Health]:
        """Return a future for the health of a node that has finished starting.

        Raises the node's error if it has failed, or InvalidInput ``closed`` if it was stopped.
        """
        answer: Future[Health] = Future()

        def query() -> None:
            assert self._server is not None
            answer.set_result(self._server.health())

        self.require_running()
        try:
            self._token.run_sync_soon(query)
        except trio.RunFinishedError:
            self._thread.join()
            self.require_running()
        return answer

    @asynccontextmanager
    async def ledger(self) -> AsyncIterator[Ledger]:
        """Yield a ``Ledger`` connected to the node, which must have finished starting.

        If the node fails, the ``async with`` block is cancelled and raises the node's error.
        """
        with trio.CancelScope() as scope:
            self.ended.add_done_callback(in_this_run(partial(self._cancel_if_failed, scope)))
            async with connect(self._directory, member=self._member, outbox=self._outbox) as ledger:
                yield ledger
        if scope.cancel_called:
            self.ended.result()

    def _cancel_if_failed(self, scope: trio.CancelScope) -> None:
        if self.ended.exception() is not None:
            scope.cancel()

    def _announce(self, held: ExitStack) -> None:
        """List a cluster's node in ``cluster.json`` until ``held`` closes, so that ``connect`` finds it."""
        if self._cluster is None:
            return
        this = ProcessIdentity.of(os.getpid())
        assert this is not None
        key, log = load_keypair(self.config.directory).public_key.hex(), str(self.config.directory / LOG_FILE)
        node = NodeState(self.config.name, key, "running", self.port, this, log, votes=True)
        before = ClusterState.load(self._directory) or ClusterState(
            self.genesis.network_id.hex(), None, ProcessIdentity(0, 0), ()
        )
        replace(before, supervisor=this, nodes=(node,), faults=()).save(self._directory)

        @held.callback
        def withdraw() -> None:
            with suppress(OSError):  # A full disk must not hide the node's own error.
                before.save(self._directory)

    def _work(self) -> None:
        try:
            with ExitStack() as held:
                if self._cluster is not None:
                    held.callback(DirectoryLock(self._directory, "run_node").release)
                    finish(self._directory, [self.config.name])  # A restore may have been interrupted.
                trio.run(self._run, held)
        except BaseException as error:
            first, *others = leaf_exceptions(error)
            self.ended.set_exception(error if others else first)
        else:
            self.ended.set_result(None)
        self._server = None  # The host may keep its handle, which must not keep the state in memory.
        if not self.started.done():
            self.started.set_result(None)

    async def _run(self, held: ExitStack) -> None:
        self._token = trio.lowlevel.current_trio_token()
        why_late = ""
        async with trio.open_nursery() as nursery:

            def stop() -> None:
                nursery.cancel_scope.cancel() if self._server is None else self._server.stop()

            async def run(*, task_status: trio.TaskStatus[RunningServer]) -> None:
                await serve(self.config, unix_time=self._unix_time, task_status=task_status)
                nursery.cancel_scope.cancel()

            self._stopping.add_done_callback(in_this_run(stop))
            with trio.move_on_after(self._ready_within_s) as timeout:
                self._server = server = await nursery.start(run)
                self.port = server.port
                await server.wait_ready()
                self._announce(held)
                self.started.set_result(None)
            if timeout.cancelled_caught:
                why_late = "it is still loading its state" if self._server is None else self._server.health().sentence
                stop()
        name, where = self.config.name, str(self.config.directory)
        if why_late:
            what = f"node {name} did not get ready within {self._ready_within_s:g} s"
            raise TimedOut(what, where=where, why=why_late, hint="Start the other validators, or raise ready_within_s")
        if not self._stopping.done():
            raise NodeStopped(f"node {name} has ended", where=where)

    def _unix_time(self) -> float:
        return time.time() + self._ahead_ms / 1_000


def in_this_run(function: Callable[[], object]) -> Callable[[Future[Any]], None]:
    """Return a done-callback for a future that calls ``function`` in the current Trio run, if that still runs."""
    token = trio.lowlevel.current_trio_token()

    def callback(_: Future[Any]) -> None:
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(function)

    return callback


def _lone_validator(directory: Path) -> Consortium | None:
    """Return the genesis and keys of a local cluster with one node, or None if the directory is not a cluster's.

    Raises InvalidInput for a cluster with several nodes.
    """
    if is_institution(directory) or not is_cluster(directory):
        return None
    cluster = Consortium.load(directory)
    if len(cluster.validators) > 1 or len(list(directory.glob("nodes/*/"))) > 1:
        raise InvalidInput(
            "this is a local cluster of several nodes",
            where=str(directory),
            hint="Run it with Cluster(directory=..., processes=False)",
            code="usage",
        )
    return cluster
