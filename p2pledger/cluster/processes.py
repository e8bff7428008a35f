"""One node as a process of its own.

Each node has its own session and process group, so that Ctrl-C at the terminal reaches only the process that runs the
cluster, which then stops its nodes in order. If that process dies, the pipes close and the nodes stop.
"""

from __future__ import annotations

import signal
import subprocess
from pathlib import Path

import trio

from p2pledger.client.access.directory import ProcessIdentity
from p2pledger.cluster.node import Node, NodeFailed
from p2pledger.engine.server.hosting.children import module_command, open_child
from p2pledger.engine.server.hosting.fork_server import ForkedProcess, ForkServer, node_arguments


class NodeProcess(Node):
    """A cluster node that runs in its own operating-system process."""

    def __init__(self, name: str, key: bytes, directory: Path) -> None:
        super().__init__(name, key, directory)
        self._process: trio.Process | ForkedProcess | None = None

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def has_ended(self) -> bool:
        """Whether the process was started and has ended."""
        return self._process is not None and not self.is_running

    async def _launch(self, reports: int, orders: int, is_closed: bool, fork_server: ForkServer | None) -> None:
        if fork_server is None:
            command = module_command("p2pledger.server", *node_arguments(self.directory, reports, orders, is_closed))
            self._process = await open_child(command, self.output, stdin=subprocess.DEVNULL, pass_fds=(reports, orders))
        else:
            try:
                self._process = await fork_server.fork(self.directory, self.output, reports, orders, is_closed)
            except ConnectionError:
                what, why = f"node {self.name} cannot be started", "the process that loads its code has ended"
                raise NodeFailed(what, why=self.log_tail() or why, where=str(fork_server.output)) from None
        self.identity = ProcessIdentity.of(self._process.pid)

    async def wait_ended(self) -> None:
        """Wait until the process has ended, for any reason. Return at once if there is none."""
        if self._process is not None:
            await self._process.wait()

    def _ending(self) -> tuple[str, bool]:
        assert self._process is not None
        status = self._process.poll()
        if status is not None and status < 0:
            return f"was ended by {signal.Signals(-status).name}", True
        return f"ended with status {status}", False

    async def _insist(self) -> None:
        assert self._process is not None
        for number in (signal.SIGTERM, signal.SIGKILL):
            self._process.send_signal(number)
            with trio.move_on_after(2):
                await self._process.wait()
                return

    def pause(self) -> None:
        """Suspend the process with SIGSTOP. Its sockets stay open. Raises NodeFailed if it is not running."""
        if self._process is None or not self.is_running:
            raise NodeFailed(f"node {self.name} is not running", where=str(self.log))
        self._process.send_signal(signal.SIGSTOP)
        self.is_paused = True

    def resume(self) -> None:
        """Resume a paused process with SIGCONT."""
        if self._process is not None and self.is_running and self.is_paused:
            self._process.send_signal(signal.SIGCONT)
        self.is_paused = False

    def strike(self) -> None:
        """Send SIGKILL to the process, if it is running."""
        if self._process is not None and self._process.poll() is None:
            self._process.send_signal(signal.SIGKILL)
