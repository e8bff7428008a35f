"""One node of a cluster, in a process or in a thread.

The node reports over one pipe when it listens and when it is ready; its log is not parsed for that. A second pipe sends
it commands, such as its peers' addresses (``server/hosting/control_pipe.py``). The node stops when the last writer
of that pipe closes it, for whatever reason.

``processes.py`` gives each node a process of its own, ``threads.py`` runs all of them in this one.
"""

from __future__ import annotations

import json
import os
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import trio

from p2pledger.client.access.directory import NodeState, ProcessIdentity
from p2pledger.engine.directory.config import LOG_FILE
from p2pledger.engine.server.hosting.fork_server import ForkServer
from p2pledger.engine.server.running import ChainStatus
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.text.parsers import parse_json

_GRACE_S = 10.0
"""The time that a node gets to stop cleanly. It may be writing a snapshot."""


def last_error_in(log: Path) -> str:
    """Return the last critical message in a node's log since its last start; empty if there is none."""
    try:
        with log.open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - 65_536))
            lines = file.read().decode("utf-8", "replace").splitlines()
    except OSError:
        return ""
    found = ""
    for line in lines:
        try:
            values = parse_json(line)
            level, event = values["level"], values["event"]
        except ValueError, KeyError, TypeError:
            continue  # cut at the beginning of the tail, or by a full disk
        if event == "starting":
            found = ""
        elif level == "critical":
            found = str(values.get("sentence") or values.get("traceback", event)).strip().splitlines()[-1]
    return found


class NodeFailed(P2PLedgerError):
    """Raised if a node has exited unexpectedly or failed to start. The error includes the end of its log."""

    code = "node_failed"
    exit_code = 1


@dataclass(frozen=True, slots=True)
class NodeStats:
    """A node's resource usage since its process started, and its traffic in frame bytes since it was opened."""

    cpu_s: float = 0.0
    bytes_in: int = 0
    bytes_out: int = 0
    height: int = 0
    """The height of the node's newest final block."""


class Node(ABC):
    """The cluster's handle on one node: it starts and stops the node, reads its reports and sends it commands."""

    def __init__(self, name: str, key: bytes, directory: Path) -> None:
        self.name = name
        self.key = key
        self.directory = directory
        self.port = 0
        self.height = 0
        self.state = "starting"
        self.votes: bool | None = None
        """Whether the node votes while it has a seat; None until it is ready."""
        self.failure = ""
        """The reason for the node's failure."""
        self.is_paused = False
        self.is_closed = False
        """Whether the node is still alive but has closed its sockets and files, for a snapshot or a restore."""
        self.identity: ProcessIdentity | None = None
        """The process in which the node runs."""
        self._control = -1
        self._ready: trio.lowlevel.FdStream | None = None
        self._unread = bytearray()
        self._asking = trio.Lock()

    @property
    def log(self) -> Path:
        """The node's log file, with one JSON object a line."""
        return self.directory / LOG_FILE

    @property
    def output(self) -> Path:
        """The file that gets the interpreter's stdout and stderr."""
        return self.directory / "output.log"

    @property
    @abstractmethod
    def is_running(self) -> bool: ...

    @property
    def is_ready(self) -> bool:
        """Whether the node has caught up since its start, and answers."""
        return self.state == "running" and self.is_running and not self.is_paused

    @property
    @abstractmethod
    def has_ended(self) -> bool:
        """Whether the node was started and has ended."""

    @abstractmethod
    async def _launch(self, reports: int, orders: int, is_closed: bool, fork_server: ForkServer | None) -> None:
        """Start the node with its ends of the report and control pipes, and set ``identity``.

        The caller closes both file descriptors when this returns.
        """

    @abstractmethod
    async def wait_ended(self) -> None:
        """Wait until the node has ended, for any reason. Return at once if it was never started."""

    @abstractmethod
    def _ending(self) -> tuple[str, bool]:
        """Return a description of how the node ended, and whether a signal ended it."""

    @abstractmethod
    async def _insist(self) -> None:
        """Force the node to end after it has failed to stop in time."""

    @abstractmethod
    def pause(self) -> None:
        """Suspend the node, with its sockets open. Raises NodeFailed if it is not running."""

    @abstractmethod
    def resume(self) -> None:
        """Resume the node if it is paused."""

    @abstractmethod
    def strike(self) -> None:
        """Kill the node without waiting for its end. Waiting tasks are notified. Does nothing if it is not running."""

    async def kill(self) -> None:
        """Kill the node, and wait until it has ended."""
        self.strike()
        await self.wait_ended()
        self.state = "killed"
        await self._close_pipes()

    async def spawn(
        self,
        *,
        skew_ms: float = 0.0,
        skipped_ms: tuple[int, int] = (0, 0),
        keeps_port: bool = False,
        fork_server: ForkServer | None = None,
    ) -> None:
        """Start the node from the configuration in ``directory``. It is listening once ``wait_listening`` returns.

        Its clock starts with the given skew, and it runs the tasks that are left of the period ``skipped_ms``. A closed
        node is reopened. It keeps its port if that is free, as does any node with ``keeps_port``. A process is a new
        interpreter, unless there is a ``fork_server``.
        """
        # A clock that is to be ahead can be set after the start.
        waits = self.is_closed or keeps_port or skew_ms < 0
        if not self.is_closed:
            await self._start(waits, fork_server)
        clock = {"skip_ms": skipped_ms, "skew_ms": skew_ms}  # One command: a jump alone would count as an outage.
        if waits:
            self._order({"open": self.port if self.is_closed or keeps_port else 0, **clock})
        elif skew_ms or any(skipped_ms):
            self._order(clock)
        self.state, self.port, self.votes, self.failure = "starting", 0, None, ""
        self.is_paused = self.is_closed = False

    async def _start(self, is_closed: bool, fork_server: ForkServer | None) -> None:
        assert not self.is_running
        ready_read, ready_write = os.pipe()
        control_read, self._control = os.pipe()
        try:
            await self._launch(ready_write, control_read, is_closed, fork_server)
        except BaseException:
            os.close(ready_read)
            os.close(self._control)
            self._control = -1
            raise
        finally:
            os.close(ready_write)
            os.close(control_read)
        self._ready = trio.lowlevel.FdStream(ready_read)
        self._unread.clear()

    async def wait_listening(self) -> int:
        """Wait until the node listens, and return its port. Raises NodeFailed if it ends first."""
        while not self.port:
            report = await self._next_report()
            self.port = int(report.get("port", 0))
        return self.port

    async def wait_ready(self) -> int:
        """Wait until the node is connected and has caught up, and return its height.

        Raises NodeFailed if it ends first.
        """
        while self.state != "running":
            report = await self._next_report()
            if report.get("ready"):
                self.height = int(report.get("height", 0))
                self.votes = bool(report.get("votes") or report.get("may_vote"))
                self.state = "running"
        return self.height

    async def _next_report(self) -> Mapping[str, Any]:
        """Read the node's next JSON report. Raises NodeFailed if the node has ended or reports an error."""
        assert self._ready is not None
        while b"\n" not in self._unread:
            chunk = await self._ready.receive_some()
            if not chunk:
                raise await self._failure()
            self._unread += chunk
        line, _, rest = bytes(self._unread).partition(b"\n")
        self._unread[:] = rest
        report = parse_json(line)
        if not isinstance(report, dict):
            raise NodeFailed(f"node {self.name} reported {line!r}", where=str(self.log))
        if "error" in report:
            with trio.move_on_after(2):
                await self.wait_ended()
            self.state = "failed"
            raise NodeFailed(f"node {self.name} stopped", why=str(report["error"]), where=str(self.log))
        return report

    async def fail(self, error: P2PLedgerError) -> None:
        """Mark the node as failed, and stop it if it still runs."""
        self.state, self.failure = "failed", str(error)
        await self.stop()

    @property
    def has_last_words(self) -> bool:
        """Whether the node has exited by itself, and its final error report has not been read yet."""
        return self.has_ended and self._ready is not None

    async def last_words(self) -> NodeFailed:
        """Return why the process ended by itself, from its report or else from its log."""
        try:
            while True:
                await self._next_report()
        except NodeFailed as error:
            return error

    async def stats(self) -> NodeStats:
        """Return the node's resource usage and traffic. Raises NodeFailed if it is not running."""
        values = await self._query("stats")
        return NodeStats(float(values["cpu_s"]), int(values["bytes_in"]), int(values["bytes_out"]), values["height"])

    async def standing(self) -> ChainStatus:
        """Return the node's final block, and whether it is idle. Raises NodeFailed if it is not running."""
        return ChainStatus(**await self._query("standing"))

    async def sessions(self) -> dict[bytes, str]:
        """Return the names of the nodes that are connected to it, by key. NodeFailed if it is not running."""
        return {bytes.fromhex(key): name for key, name in (await self._query("sessions")).items()}

    async def close(self) -> ChainStatus:
        """Make the node close its sockets and files until the next ``spawn``, and return its final block.

        The node must be running, and have reported that it is ready. Raises NodeFailed if it ends instead.
        """
        standing = ChainStatus(**await self._query("close", "closed"))
        self.is_closed = True
        return standing

    async def _query(self, order: str, answer: str = "") -> Any:
        async with self._asking:
            if self._control < 0 or self.is_paused or self.is_closed:
                raise NodeFailed(f"node {self.name} is not running", where=str(self.log))
            self._order({order: True})
            while (answer or order) not in (report := await self._next_report()):
                pass
        return report[answer or order]

    def _order(self, order: Mapping[str, Any]) -> None:
        """Write one command to the control pipe. The pipe's buffer is much larger, so this never blocks."""
        try:
            os.write(self._control, json.dumps(order).encode() + b"\n")
        except BrokenPipeError:
            pass  # it has just died; its reports will say so

    async def _failure(self) -> NodeFailed:
        with trio.move_on_after(2):
            await self.wait_ended()
        how, by_signal = self._ending() if self.has_ended else ("closed its report", False)
        when = "" if self.state == "running" else " before it was ready"
        self.state = "failed"
        why = self.last_error() or ("" if by_signal else self.log_tail())
        return NodeFailed(f"node {self.name} {how}{when}", why=why, where=str(self.log))

    def last_error(self) -> str:
        """Return the last critical message in the node's log since its last start; empty if there is none."""
        return last_error_in(self.log)

    def log_tail(self, lines: int = 4) -> str:
        """Return the last lines of the process's output, joined into one."""
        for path in (self.output, self.log):
            try:
                with path.open("rb") as file:
                    file.seek(0, os.SEEK_END)
                    file.seek(max(0, file.tell() - 8192))
                    tail = file.read().decode("utf-8", "replace").strip().splitlines()[-lines:]
            except OSError:
                continue
            if tail:
                return " | ".join(tail)
        return ""

    def send_peers(self, peers: Mapping[str, tuple[str, int]]) -> None:
        """Send the node its peers' addresses, as a mapping from hexadecimal key to (host, port).

        Nothing happens if the node has just died.
        """
        if self._control >= 0:
            self._order({"peers": {key: list(place) for key, place in peers.items()}})

    def ban(self, keys: Sequence[bytes]) -> None:
        """Make the node refuse sessions with these keys until the next call. A restart clears the list."""
        if self._control >= 0:
            self._order({"shun": [key.hex() for key in keys]})

    def set_link_faults(
        self, delays_ms: Mapping[str, float], bandwidth_mbit: float | None, losses: Mapping[str, float] | None = None
    ) -> None:
        """Replace the node's injected faults: extra latency and loss to the named nodes, and its uplink bandwidth."""
        if self._control >= 0:
            order: dict[str, Any] = {"delays_ms": dict(delays_ms), "losses": dict(losses or {})}
            if bandwidth_mbit is not None:
                order["bandwidth_mbit"] = bandwidth_mbit
            self._order({"trouble": order})

    def skew(self, skew_ms: float) -> None:
        """Offset the node's clock from the machine's time; negative means behind."""
        if self._control >= 0:
            self._order({"skew_ms": skew_ms})

    def skip_time(self, start_ms: int, end_ms: int) -> None:
        """Tell the node that its clock skips a period, so that it runs that period's tasks at their due times."""
        if self._control >= 0:
            self._order({"skip_ms": [start_ms, end_ms]})

    async def stop(self, grace_s: float = _GRACE_S) -> None:
        """Ask the node to stop by closing its pipe, and force it after ``grace_s``."""
        self.resume()
        if self._control >= 0:
            os.close(self._control)
            self._control = -1
        with trio.move_on_after(grace_s):
            await self.wait_ended()
        if self.is_running:
            await self._insist()
        if self.state not in ("killed", "failed"):
            self.state = "stopped"
        await self._close_pipes()

    async def _close_pipes(self) -> None:
        self.is_closed = False
        if self._control >= 0:
            os.close(self._control)
            self._control = -1
        if self._ready is not None:
            await self._ready.aclose()
            self._ready = None

    def describe(self) -> NodeState:
        """Return the node's current state. This also detects a process that has exited."""
        if self.state in ("starting", "running") and self.has_ended:
            self.state = "failed"
        if self.state == "failed" and not self.failure:
            self.failure = self.last_error() or self.log_tail()
        identity = self.identity if self.is_running else None
        votes = self.votes if self.is_running else None
        failure = self.failure if self.state == "failed" else ""
        state = "paused" if self.is_paused and self.is_running else self.state
        return NodeState(self.name, self.key.hex(), state, self.port, identity, str(self.log), votes, failure)
