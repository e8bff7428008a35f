"""The web process: serves the application on a socket until it is stopped."""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine import system
from p2pledger.engine.server.application_workers import application_workers
from p2pledger.engine.server.hosting.http_server import Reply, Traffic, serve_http
from p2pledger.engine.server.observability.monitoring import Probe, Status, blocked_status, serving_status
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.services.web.access_log import AccessLog
from p2pledger.services.web.app import application
from p2pledger.services.web.draft_store import Tray
from p2pledger.services.web.freshness import Watch
from p2pledger.services.web.guard import Reach
from p2pledger.services.web.live import Live
from p2pledger.services.web.node_files import Shelf
from p2pledger.services.web.node_session import Desk
from p2pledger.services.web.problems import response_to

DRAFTS_FOLDER: Final = "drafts"
_AT_ONCE: Final = 4
_NICENESS: Final = 10
_INDEX_WITHIN_S: Final = 60.0
"""How long the start waits for a new node to create its index."""
_CAUGHT_UP_WITHIN_S: Final = 10.0
"""How long the start waits for the index to reach the node's height. After that, responses come from a lower one."""


async def serve(
    directory: Path,
    listener: socket.socket,
    listening: Callable[[str], None],
    ended: Callable[[], Awaitable[None]],
    reach: Reach | None = None,
    probe: Probe | None = None,
    traffic: Traffic | None = None,
) -> None:
    """Serve a node's HTTP API.

    ``directory`` is the node's. ``listening`` gets the URL. The server shuts down cleanly when ``ended`` returns.
    """
    reach, traffic, probe = reach or Reach(), traffic or Traffic(), probe or Probe("web")
    try:
        shelf = await _opened(directory, reach)
    except BaseException:
        listener.close()
        raise
    await trio.to_thread.run_sync(shelf.catch_up, _CAUGHT_UP_WITHIN_S)
    desk = Desk(directory)
    live = Live(shelf, Watch(shelf, desk))
    tray = Tray(directory / DRAFTS_FOLDER)
    app = AccessLog(application(shelf, desk, tray, live, reach, at_once=_AT_ONCE), reach.client_of)
    traffic.on_tls_failure = app.refuse_tls

    async def trigger() -> None:
        await ended()
        live.end()

    async def check() -> Status:
        if (mark := await live.mark()) is not None:
            return blocked_status(str(mark))
        return serving_status(probe.reload_fault, traffic.tls.fault if traffic.tls else "")

    probe.set_callbacks(check, traffic.measure)
    scheme = "https" if traffic.tls else "http"
    host, port = listener.getsockname()[:2]
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_keep_workers, shelf.network_id)
            nursery.start_soon(live.run)
            nursery.start_soon(desk.run)
            for limit in app.limits:
                nursery.start_soon(limit.run)
            listening(f"{scheme}://{f'[{host}]' if ':' in host else host}:{port}{reach.prefix}")
            await serve_http(app, refuse, listener, trigger, reach.is_proxy, traffic)
            nursery.cancel_scope.cancel()
    finally:
        shelf.close()


async def _keep_workers(network_id: bytes) -> None:
    with application_workers(network_id):
        await trio.sleep_forever()


def refuse(error: P2PLedgerError) -> Reply:
    """Return the problem details for a request that does not reach the application."""
    response = response_to(error)
    return Reply(response.status_code, response.raw_headers, bytes(response.body))


def give_way() -> None:
    """Lower the priority of this process, so that the node gets the processor first."""
    system.lower_priority(_NICENESS)


async def _opened(directory: Path, reach: Reach) -> Shelf:
    until = trio.current_time() + _INDEX_WITHIN_S
    while True:
        try:
            return await trio.to_thread.run_sync(lambda: Shelf(directory, members_only=reach.members_only))
        except StorageFailed as error:
            if error.code != "no_index" or trio.current_time() > until:
                raise
            await trio.sleep(0.2)
