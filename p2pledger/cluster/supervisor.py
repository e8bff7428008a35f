"""Serves the requests that other terminals send, through ``control.py``, to the process that runs a cluster."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

import trio

from p2pledger.client.access.control import SOCKET_FILE, read_line, socket_path
from p2pledger.cluster.local import Cluster
from p2pledger.engine.server.hosting.runner import STOP_SIGNALS, receive_signals
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

_LINE_TIMEOUT_S: Final = 5.0


async def supervise(cluster: Cluster, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> str:
    """Serve the cluster's control socket until the request ``down`` or a signal arrives. Return which it was."""
    ending = trio.Event()
    reason = ""

    async def serve(stream: trio.SocketStream) -> None:
        nonlocal reason
        async with stream:
            try:
                with trio.fail_after(_LINE_TIMEOUT_S):
                    requested = await read_line(stream)
                answer, is_last = await _execute_request(cluster, requested, partial(_report_progress, stream))
                await stream.send_all(json.dumps(answer).encode() + b"\n")
            except trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError, ValueError:
                return  # whoever asked is gone, or speaks something else
        if is_last:
            reason = "down"
            ending.set()

    def end_at(number: signal.Signals) -> None:
        nonlocal reason
        reason = number.name
        ending.set()

    listener = trio.socket.socket(trio.socket.AF_UNIX, trio.socket.SOCK_STREAM)
    path = cluster.directory / SOCKET_FILE
    path.unlink(missing_ok=True)
    with socket_path(cluster.directory) as name:
        await listener.bind(name)
    listener.listen(16)
    try:
        async with trio.open_nursery() as nursery:
            await nursery.start(receive_signals, (*STOP_SIGNALS, signal.SIGHUP), end_at)
            nursery.start_soon(trio.serve_listeners, serve, [trio.SocketListener(listener)])
            task_status.started()
            await ending.wait()
            nursery.cancel_scope.cancel()
    finally:
        path.unlink(missing_ok=True)
    return reason


def _report_progress(stream: trio.SocketStream, sentence: str) -> None:
    """Send a progress message to the requesting terminal without blocking. A terminal that has left is ignored."""
    with suppress(OSError):
        os.write(stream.socket.fileno(), json.dumps({"progress": sentence}).encode() + b"\n")


async def _execute_request(
    cluster: Cluster, requested: dict[str, Any], on_progress: Callable[[str], None]
) -> tuple[dict[str, Any], bool]:
    """Execute one request. Return its answer, and whether it is the last request."""
    try:
        node = str(requested.get("node", ""))
        match requested.get("do"):
            case "add":
                observer, roles = bool(requested["observer"]), [str(role) for role in requested["roles"]]
                timeout_s = float(requested["timeout_s"])
                await cluster.add(node, observer=observer, roles=roles, timeout_s=timeout_s, on_progress=on_progress)
            case "kill":
                await cluster.kill(node)
            case "restart":
                return {"ok": True, "note": await cluster.restart(node)}, False
            case "stop":
                await cluster.stop(node)
            case "partition":
                cluster.cut(*[[str(name) for name in group] for group in requested["groups"]])
            case "delay":
                cluster.delay(node, str(requested["other"]), float(requested["amount"]))
            case "loss":
                cluster.loss(node, float(requested["amount"]), to=str(requested["other"]))
            case "bandwidth":
                cluster.bandwidth(node, float(requested["amount"]))
            case "skew":
                cluster.skew(node, float(requested["amount"]))
            case "pause":
                cluster.pause(node)
            case "snapshot":
                await cluster.snapshot(node)
            case "restore":
                await cluster.restore(node)
            case "advance":
                time_ms = await cluster.fast_forward(str(requested["when"]), timeout_s=float(requested["timeout_s"]))
                return {"ok": True, "note": str(time_ms)}, False
            case "heal":
                cluster.heal()
            case "down":
                return {"ok": True}, True
            case unknown:
                raise InvalidInput(f"request {unknown!r} is unknown", code="unknown_request")
    except P2PLedgerError as error:
        values = {"code": error.code, "what": error.what, "where": error.where, "why": error.why, "hint": error.hint}
        return {"error": values}, False
    except OSError as error:  # A full disk must not end the nodes that still run.
        where, why = str(error.filename or ""), error.strerror or str(error)
        values = {"code": "disk", "what": "a file cannot be used", "where": where, "why": why, "hint": ""}
        return {"error": values}, False
    except (KeyError, TypeError, ValueError) as error:
        values = {
            "code": "bad_request",
            "what": "the request is malformed",
            "where": "",
            "why": repr(error),
            "hint": "",
        }
        return {"error": values}, False
    return {"ok": True}, False
