"""Serves a probe over HTTP: ``/live``, ``/ready``, ``/health`` and ``/metrics``.

The service's own event loop answers, so one that hangs does not look alive. No response contains account or trade data.
"""

from __future__ import annotations

import json
import logging
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING, Final

import trio

from p2pledger.engine.directory.contacts import host_and_port
from p2pledger.engine.network.transport.listening import open_listeners
from p2pledger.engine.server.hosting.http_server import Reply, Traffic, serve_http
from p2pledger.engine.server.observability.monitoring import Probe
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

if TYPE_CHECKING:
    from starlette.types import Receive, Scope, Send

_MAX_CONNECTIONS: Final = 32
"""Few, because they use the file descriptors of the service itself."""

_log: Final = logging.getLogger("p2pledger.monitoring")


@asynccontextmanager
async def open_probe_server(address: str, probe: Probe) -> AsyncIterator[None]:
    """Serve one request per connection during the ``with`` block. Raises InvalidInput ``cannot_listen``.

    Exceptions of the block are not wrapped in groups.
    """
    host, port = host_and_port(address, "the metrics address")
    try:
        listeners = await open_listeners(host, port)
    except OSError as error:
        why, hint = error.strerror or str(error), "Change --metrics, or a node's setting metrics in config.json"
        raise InvalidInput(f"cannot listen on {address}", why=why, hint=hint, code="cannot_listen") from None

    async def answer(scope: Scope, receive: Receive, send: Send) -> None:
        try:
            reply = await _build_reply(scope["method"], scope["path"], probe)
        except Exception:
            _log.exception("the status could not be determined")  # Monitoring must not end the service.
            reply = _reply(500, "The log of the service gives the cause.\n")
        await reply.send_to(send)

    serve = partial(serve_http, answer, _refuse, ended=trio.sleep_forever, traffic=Traffic(_MAX_CONNECTIONS))
    failure: Exception | None = None
    async with trio.open_nursery() as nursery:
        for listener in listeners:
            nursery.start_soon(serve, socket.socket(fileno=listener.socket.detach()))
        try:
            yield
        except Exception as error:  # Raised again below, outside of the nursery, which would wrap it.
            failure = error
        nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure


async def serve_probe(address: str, probe: Probe, *, task_status: trio.TaskStatus[None]) -> None:
    """Like ``open_probe_server``, as a task that runs until it is cancelled."""
    async with open_probe_server(address, probe):
        task_status.started()
        await trio.sleep_forever()


def _reply(status: int, text: str, kind: str = "text/plain") -> Reply:
    body = text.encode()
    headers = {"content-type": kind, "content-length": str(len(body)), "connection": "close", "allow": "GET, HEAD"}
    return Reply(status, [(name.encode(), value.encode()) for name, value in headers.items()], body)


def _refuse(error: P2PLedgerError) -> Reply:
    return _reply(503 if error.code == "busy" else 400, f"{error.what}\n")


async def _build_reply(method: str, path: str, probe: Probe) -> Reply:
    if method not in ("GET", "HEAD"):
        return _reply(405, "The methods are GET and HEAD.\n")
    if path == "/live":
        return _reply(503, f"{probe.hang}\n") if probe.hang else _reply(200, "live\n")
    if path == "/metrics":
        page = await trio.to_thread.run_sync(str, await probe.metrics())  # The first page imports its library.
        return _reply(200, page, "text/plain; version=0.0.4; charset=utf-8")
    if path not in ("/ready", "/health"):
        return _reply(404, "The endpoints are /live, /ready, /health and /metrics.\n")
    status = await probe.status()
    values = {"schema": "p2pledger.health/1", "ok": status.is_healthy, "ready": status.is_ready, "service": probe.name}
    values |= {"state": status.state, "sentence": status.sentence, **status.details}
    is_ok = status.is_ready if path == "/ready" else status.is_healthy
    return _reply(200 if is_ok else 503, json.dumps(values) + "\n", "application/json")
