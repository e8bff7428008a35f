"""Starts several nodes from one process, which imports the code once for all of them.

The server is a new interpreter. Until its last fork it has one thread and no Trio run, and it reads no file of a
node. So a node inherits the code and nothing else, and draws its own keys and salts. The nodes do share the
seeds of their hash tables.

A server serves one start. A later start therefore loads the code that is then on the disk. The server stays as its
nodes' parent to report their exit codes, and ends with the last of them or with its own parent.

Its standard input is a socket with one message for each node: the node's directory and options in JSON, with four
descriptors. The first gets the node's process id, and later its exit code. The others are the node's output file, and
its report and control pipes. The message ``null`` ends the start.
"""

from __future__ import annotations

import json
import os
import signal
import socket
import sys
import weakref
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine.forking import release_after_fork
from p2pledger.engine.server.hosting.children import end_child, end_with_parent, module_command, open_child

_MAX_MESSAGE_BYTES: Final = 65_536
_UNKNOWN_EXIT_CODE: Final = 255
"""The exit code of a node whose server was killed."""


def _socket_pair() -> tuple[socket.socket, socket.socket]:
    return socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)


def node_arguments(directory: Path | str, reports: int, orders: int, is_closed: bool) -> list[str]:
    """Return the arguments of ``process.py`` for a node that its parent controls through these pipes."""
    return [str(directory), "--ready-fd", str(reports), "--control-fd", str(orders), *["--closed"] * is_closed]


class ForkedProcess:
    """A child of a fork server, with the methods of ``trio.Process`` that a cluster uses."""

    def __init__(self, pid: int, status: socket.socket) -> None:
        self.pid = pid
        self._status = status
        self._close = weakref.finalize(self, status.close)
        self._exit_code: int | None = None
        self._waiting = trio.Lock()

    def poll(self) -> int | None:
        if self._exit_code is None:
            with suppress(BlockingIOError):  # The message stays in the socket, so that it also wakes ``wait``.
                message = self._status.recv(_MAX_MESSAGE_BYTES, socket.MSG_PEEK | socket.MSG_DONTWAIT)
                self._exit_code = int(message or _UNKNOWN_EXIT_CODE)
        return self._exit_code

    async def wait(self) -> None:
        async with self._waiting:
            while self.poll() is None:
                await trio.lowlevel.wait_readable(self._status)
            self._close()

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)


class ForkServer:
    """The parent's handle on a server, which starts with the first ``fork``.

    ``directory`` appears in the command line that the server and its nodes share, so that ``ps`` shows their cluster.
    """

    def __init__(self, directory: Path) -> None:
        self._command = module_command("p2pledger.server", "--fork-server", str(directory))
        self._starting = trio.Lock()
        self._process: trio.Process | None = None
        self._requests: socket.socket | None = None
        self.output: Path | None = None
        """The file with the server's own output: that of its first node."""

    async def fork(self, directory: Path, output: Path, reports: int, orders: int, is_closed: bool) -> ForkedProcess:
        """Start a node. Raises ConnectionError if the server has ended, or another OSError."""
        async with self._starting:
            if self._requests is None:
                self._requests, requests = _socket_pair()
                release_after_fork(self._requests)
                with requests:
                    self.output, self._process = output, await open_child(self._command, output, stdin=requests)
            await trio.lowlevel.wait_writable(self._requests)
            status, theirs = _socket_pair()
            try:
                with theirs, output.open("ab") as log:
                    request = json.dumps([str(directory), is_closed]).encode()
                    socket.send_fds(self._requests, [request], [theirs.fileno(), log.fileno(), reports, orders])
                await trio.lowlevel.wait_readable(status)
                if not (pid := status.recv(_MAX_MESSAGE_BYTES)):
                    raise ConnectionError("the fork server has ended")
            except BaseException:
                status.close()
                raise
        return ForkedProcess(int(pid), status)

    def end_start(self) -> None:
        """Announce that no further node follows. Only then does the server report exit codes."""
        if self._requests is not None:
            with suppress(ConnectionError):
                self._requests.send(b"null")

    @property
    def has_ended(self) -> bool:
        return self._process is not None and self._process.poll() is not None

    async def aclose(self) -> None:
        """End the server. Its nodes stop if they still run."""
        if self._requests is not None:
            self._requests.close()
        if self._process is not None:
            await end_child(self._process)


def serve(run_node: Callable[[Sequence[str]], int]) -> int:
    """Run the server. In each forked process, call ``run_node`` with a node's arguments and return its exit code."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # If the parent ignores it, ``os.wait`` would report no node's end.
    statuses: dict[int, int] = {}
    with socket.socket(fileno=os.dup(sys.stdin.fileno())) as requests:
        while True:
            message, descriptors, _, _ = socket.recv_fds(requests, _MAX_MESSAGE_BYTES, 4)
            if not message or (request := json.loads(message)) is None:
                break
            (directory, is_closed), (status, output, reports, orders) = request, descriptors
            if not (pid := os.fork()):
                requests.close()
                for each in statuses.values():
                    os.close(each)
                _detach(output, descriptors)
                return run_node(node_arguments(directory, reports, orders, is_closed))
            for each in (output, reports, orders):
                os.close(each)
            statuses[pid] = status
            _report(status, pid)
    end_with_parent()
    while statuses:
        pid, result = os.wait()
        _report(status := statuses.pop(pid), os.waitstatus_to_exitcode(result))
        os.close(status)
    os._exit(0)  # Nothing is left to clean up, and unloading the modules takes long.


def _report(status: int, number: int) -> None:
    with suppress(ConnectionError):  # The parent has given up this node.
        os.write(status, b"%d" % number)


def _detach(output: int, descriptors: Sequence[int]) -> None:
    """Give a forked node its own session and standard streams.

    It keeps its status socket open, so the socket's end means that the node has ended even if the server was killed.
    """
    os.setsid()
    for each in descriptors:
        os.set_inheritable(each, False)
    with open(os.devnull, "rb") as nothing:
        for number, source in enumerate((nothing.fileno(), output, output)):
            os.dup2(source, number)
    os.close(output)
