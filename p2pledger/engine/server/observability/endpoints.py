"""Serves a probe over HTTP: ``/live``, ``/ready``, ``/health`` and ``/metrics``.

The service's own event loop answers, so one that hangs does not look alive. No response contains account or trade data.
"""

from __future__ import annotations

import json
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

import h11
import trio

from p2pledger.engine.directory.contacts import host_and_port
from p2pledger.engine.network.transport.listening import open_listeners
from p2pledger.engine.server.observability.monitoring import Probe
from p2pledger.primitives.errors import InvalidInput

_MAX_CONNECTIONS: Final = 16
_MAX_REQUEST_BYTES: Final = 8_192
_TIMEOUT_S: Final = 5.0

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
    places = trio.Semaphore(_MAX_CONNECTIONS)

    async def answer(stream: trio.SocketStream) -> None:
        with stream.socket, trio.move_on_after(_TIMEOUT_S), suppress(trio.BrokenResourceError, h11.ProtocolError):
            await _answer(stream, probe)
        places.release()

    async def accept(listener: trio.SocketListener) -> None:
        with listener.socket:
            while True:
                await places.acquire()  # Further callers wait in the kernel's queue.
                try:
                    nursery.start_soon(answer, await listener.accept())
                except OSError:  # No file descriptor is left.
                    places.release()
                    await trio.sleep(0.1)

    failure: Exception | None = None
    async with trio.open_nursery() as nursery:
        for listener in listeners:
            nursery.start_soon(accept, listener)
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


async def _answer(stream: trio.SocketStream, probe: Probe) -> None:
    connection = h11.Connection(h11.SERVER, max_incomplete_event_size=_MAX_REQUEST_BYTES)
    while (request := connection.next_event()) is h11.NEED_DATA:
        connection.receive_data(await stream.receive_some(_MAX_REQUEST_BYTES))
    if not isinstance(request, h11.Request):
        return
    try:
        code, kind, text = await _build_response(request, probe)
    except Exception:
        _log.exception("the status could not be determined")  # Monitoring must not end the service.
        code, kind, text = 500, "text/plain", "The log of the service gives the cause.\n"
    body = text.encode()
    headers = {"content-type": kind, "content-length": str(len(body)), "connection": "close", "allow": "GET, HEAD"}
    head = connection.send(h11.Response(status_code=code, headers=list(headers.items())))
    await stream.send_all(head if request.method == b"HEAD" else head + body)


async def _build_response(request: h11.Request, probe: Probe) -> tuple[int, str, str]:
    """Return the status code, the content type and the body."""
    path = request.target.partition(b"?")[0]
    if request.method not in (b"GET", b"HEAD"):
        return 405, "text/plain", "The methods are GET and HEAD.\n"
    if path == b"/live":
        return 200, "text/plain", "live\n"
    if path == b"/metrics":
        return 200, "text/plain; version=0.0.4; charset=utf-8", str(await probe.metrics())
    if path not in (b"/ready", b"/health"):
        return 404, "text/plain", "The endpoints are /live, /ready, /health and /metrics.\n"
    status = await probe.status()
    values = {"schema": "p2pledger.health/1", "ok": status.is_healthy, "ready": status.is_ready, "service": probe.name}
    values |= {"state": status.state, "sentence": status.sentence, **status.details}
    is_ok = status.is_ready if path == b"/ready" else status.is_healthy
    return 200 if is_ok else 503, "application/json", json.dumps(values) + "\n"
