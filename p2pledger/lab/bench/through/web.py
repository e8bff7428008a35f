"""Posts signed transactions to a web process, one in each request, over connections that stay open."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from functools import partial
from http import HTTPStatus
from typing import Final

import h11
import trio

from p2pledger.cluster.local import Cluster
from p2pledger.lab.bench.through.calls import HOST, Interface, serving
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.reasons import Reason

_CONNECTIONS: Final = 256
_AGAIN_AFTER_S: Final = 1.0
_CODES: Final = {reason.title: int(reason) for reason in Reason}
_LATER: Final = (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE)
_Connection = tuple[trio.SocketStream, h11.Connection]


class _Poster:
    def __init__(self, port: int) -> None:
        self._port = port
        self.idle: list[_Connection] = []

    async def submit(self, data: bytes) -> tuple[int, int]:
        """Post until there is an outcome. The same bytes are never executed twice."""
        while True:
            status, body = await self._post(data)
            if status in _LATER:
                await trio.sleep(_AGAIN_AFTER_S)
                continue
            answer = json.loads(body)
            if "state" not in answer:
                raise P2PLedgerError(f"the web process answered {status}", why=str(answer), code="run_failed")
            if answer["state"] != "pending":
                return answer["height"], _CODES[answer["code"]]

    async def _post(self, data: bytes) -> tuple[int, bytes]:
        while True:
            is_new = not self.idle
            try:
                if is_new:
                    self.idle.append((await trio.open_tcp_stream(HOST, self._port), h11.Connection(h11.CLIENT)))
                return await self._exchange(self.idle.pop(), data)
            except (OSError, trio.BrokenResourceError, h11.RemoteProtocolError) as error:
                if is_new:  # An older connection may just have been closed as idle.
                    raise P2PLedgerError("the web process does not answer", why=str(error), code="run_failed") from None

    async def _exchange(self, connection: _Connection, data: bytes) -> tuple[int, bytes]:
        stream, protocol = connection
        headers = [("Host", HOST), ("Content-Type", "application/octet-stream"), ("Content-Length", str(len(data)))]
        request = h11.Request(method="POST", target="/api/v1/transactions", headers=headers)
        status, body = 0, b""
        try:
            await stream.send_all(
                protocol.send(request) + protocol.send(h11.Data(data)) + protocol.send(h11.EndOfMessage())
            )
            while not isinstance(event := protocol.next_event(), h11.EndOfMessage):
                if event is h11.NEED_DATA:
                    protocol.receive_data(await stream.receive_some())
                elif isinstance(event, h11.Response):
                    status = event.status_code
                elif isinstance(event, h11.Data):
                    body += event.data
        finally:
            if protocol.our_state is protocol.their_state is h11.DONE:
                protocol.start_next_cycle()
                self.idle.append(connection)
            else:
                stream.socket.close()
        return status, body


@asynccontextmanager
async def web(cluster: Cluster, parties: Mapping[bytes, str], books: Mapping[bytes, str]) -> AsyncIterator[Interface]:
    """Start ``p2pledger node web`` beside the node with the index. Signed transactions need no names."""
    words = "node", "web", "--host", HOST, "--port", "0", "--directory", str(cluster.directory)
    async with serving(cluster.directory.parent / "web.log", *words) as (pid, port):
        poster = _Poster(port)
        try:
            yield Interface(lambda order: partial(poster.submit, order.data), _CONNECTIONS, pid)
        finally:
            for stream, _ in poster.idle:
                stream.socket.close()
