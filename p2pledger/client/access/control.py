"""Sends control requests to the process that runs a cluster.

A Unix socket in the cluster's directory (which only its owner can enter) takes one JSON line, such as ``{"do": "kill",
"node": "VENUE-A"}``, and answers with one: ``{"ok": true}``, with a ``note`` where there is more to say, or ``{"error":
{...}}``. Lines such as ``{"progress": "..."}`` may come before the answer. Only requests that need the running process
use the socket; the state of the cluster is read from cluster.json and the process table, so that it can be seen after
a crash, too.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.directory import ClusterState, require_not_institution
from p2pledger.engine import system
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.parsers import parse_json

SOCKET_FILE: Final = "control.sock"
_MAX_LINE_BYTES: Final = 65_536


@contextmanager
def socket_path(directory: Path) -> Iterator[str]:
    """Yield a path to the directory's control socket that is short enough for a Unix socket."""
    with system.short_socket_path(directory, SOCKET_FILE) as path:
        yield path


async def read_line(stream: trio.abc.ReceiveStream, unread: bytearray | None = None) -> dict[str, Any]:
    """Read one line as a JSON object, or raise ValueError. ``unread`` buffers further bytes for the next call."""
    data = bytearray() if unread is None else unread
    while (end := data.find(b"\n")) < 0:
        chunk = await stream.receive_some(4096)
        if not chunk or len(data) > _MAX_LINE_BYTES:
            raise ValueError("the message is not a complete line")
        data += chunk
    values = parse_json(data[:end])
    del data[: end + 1]
    if not isinstance(values, dict):
        raise ValueError("the message is not a JSON object")
    return values


def running_state(directory: Path) -> ClusterState:
    """Return the running cluster's state. Raises InvalidInput ``not_running``, naming any leftover nodes."""
    require_not_institution(directory)
    state = ClusterState.load(directory)
    if state is None or not state.supervisor.is_alive:
        left = (
            [f"{node.name} (process {node.process.pid})" for node in state.orphaned_nodes if node.process]
            if state
            else []
        )
        raise InvalidInput(
            "no cluster is running here",
            where=str(directory),
            why=f"left behind: {', '.join(left)}" if left else "",
            hint=f"Start it with: p2pledger cluster up --detach --directory {directory}",
            code="not_running",
        )
    return state


async def request(
    directory: Path,
    do: str,
    node: str = "",
    *,
    timeout_s: float = 90.0,
    details: Mapping[str, object] | None = None,
    on_progress: Callable[[str], object] = lambda sentence: None,
) -> str:
    """Send a request to the process that runs the cluster, wait until it is done, and return the answer's note.

    ``details`` has the request's further fields: groups, other, amount.
    """
    running_state(directory)
    sock = trio.socket.socket(trio.socket.AF_UNIX, trio.socket.SOCK_STREAM)
    try:
        with trio.move_on_after(timeout_s) as timeout:
            with socket_path(directory) as name:
                await sock.connect(name)
            stream = trio.SocketStream(sock)
            await stream.send_all(json.dumps({"do": do, "node": node, **(details or {})}).encode() + b"\n")
            unread = bytearray()
            while "progress" in (answer := await read_line(stream, unread)):
                on_progress(str(answer["progress"]))
    except (OSError, ValueError, trio.BrokenResourceError) as error:
        raise InvalidInput(
            "the process that runs the cluster does not answer",
            where=str(directory / SOCKET_FILE),
            why=str(error),
            hint="If an application runs it with Cluster or run_node, control it from that application",
            code="not_running",
        ) from None
    finally:
        sock.close()
    if timeout.cancelled_caught:
        raise InvalidInput(f"{do} {node} took longer than {timeout_s:g} s", where=str(directory), code="timeout")
    if "error" in answer:
        reported = answer["error"]
        raise InvalidInput(
            reported["what"], where=reported["where"], why=reported["why"], hint=reported["hint"], code=reported["code"]
        )
    return str(answer.get("note", ""))
