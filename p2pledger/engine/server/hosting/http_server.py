"""An HTTP/1.1 server for one ASGI application, in which a faulty connection harms only itself.

It serves the HTTP API and every process's monitoring endpoints, so it imports no web framework.

Each connection is one task with its own cancel scope, and reads only when its request asks for more. Every wait for
the client has a deadline. Deadlines alone would let slow clients fill the server, so when connections or memory run
out, the connection that has kept the server waiting longest is dropped.

h11 parses and frames. The size and the deadline of a request's body are checked by the application. Offers to upgrade
the protocol are ignored, as RFC 9110 (section 7.8) allows.
"""

from __future__ import annotations

import logging
import os
import re
import socket
import struct
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import lru_cache
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import unquote
from wsgiref.handlers import format_date_time

import h11
import trio

from p2pledger.engine.network.transport.listening import unmap_ipv4
from p2pledger.engine.server.hosting.tls import ServerTls, tls_failure
from p2pledger.engine.server.observability.monitoring import Metrics, label_set
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Message, Scope, Send

MAX_CONNECTIONS: Final = 512
MAX_HEAD_BYTES: Final = 65_536
"""The maximum size of the request line and the headers."""
MAX_HEADERS: Final = 128
MAX_CHUNKS: Final = 4_096
"""The maximum number of chunks in a request's body. Each costs processor time, however small it is."""
MAX_HELD_BYTES: Final = 64 * 2**20
"""The maximum total size of the bodies and responses of connections that wait for their clients."""
HEAD_WITHIN_S: Final = 10.0
"""The time from the start of a connection, or the previous response, to the end of the headers."""
PROXY_IDLE_S: Final = 120.0
"""How long a trusted proxy's connection may be idle. The proxy must close first, or a request could be lost."""
STALLED_S: Final = 300.0
"""How long the client may take to accept one write of a response."""
_WRITE_BYTES: Final = 65_536
_READ_BYTES: Final = 16_384
_LINGER_S: Final = 5.0
_SHUTDOWN_S: Final = 3.0
_ABSOLUTE_TARGET: Final = re.compile(rb"https?://([^/?@]+)(?:/|(?=\?)|$)(.*)", re.IGNORECASE)
_PHRASES: Final = {status.value: status.phrase for status in HTTPStatus}

_log: Final = logging.getLogger("p2pledger.web")


class Reply(NamedTuple):
    """A whole response. Its headers include Content-Length."""

    status: int
    headers: Sequence[tuple[bytes, bytes]]
    body: bytes

    async def send_to(self, send: Send) -> None:
        await send({"type": "http.response.start", "status": self.status, "headers": self.headers})
        await send({"type": "http.response.body", "body": self.body})


type Refuse = Callable[[P2PLedgerError], Reply]
"""Formats the server's own refusals: ``bad_request``, ``headers_too_large`` and ``busy``."""


class Traffic:
    """The open connections of a server, its TLS context, and its responses by the first digit of their status."""

    def __init__(self, max_connections: int = MAX_CONNECTIONS) -> None:
        self.max_connections = max_connections
        self.connections: set[_Connection] = set()
        self.responses = Counter[int]()
        self.tls: ServerTls | None = None
        self.on_tls_failure: Callable[[str, str], None] = lambda address, reason: None

    def replace_tls(self, tls: ServerTls) -> None:
        """Use this context for new connections, and drop the open ones whose certificates it does not trust."""
        tls.check_replaces(self.tls)
        self.tls = tls
        for connection in list(self.connections):
            if connection.tls and not tls.still_trusts(connection.tls):
                connection.drop()

    def measure(self, metrics: Metrics) -> None:
        metrics.add("web_connections", "Open HTTP connections.", len(self.connections))
        responses = {label_set(status=f"{digit}xx"): self.responses[digit] for digit in range(2, 6)}
        metrics.add("web_responses_total", "HTTP responses by the class of their status.", responses)
        if self.tls:
            self.tls.measure(metrics)


async def serve_http(
    app: ASGIApp,
    refuse: Refuse,
    listener: socket.socket,
    ended: Callable[[], Awaitable[None]],
    is_proxy: Callable[[str], bool] = lambda address: False,
    traffic: Traffic | None = None,
) -> None:
    """Serve until ``ended`` returns, then give open requests three seconds. Closes the listener."""
    server = _Server(app, refuse, is_proxy, traffic or Traffic())
    async with trio.open_nursery() as connections:
        with trio.socket.from_stdlib_socket(listener) as listening:
            async with trio.open_nursery() as accepting:
                accepting.start_soon(server.accept, trio.SocketListener(listening), connections)
                await ended()
                accepting.cancel_scope.cancel()
        server.is_stopping = True
        for connection in list(server.connections):
            if connection.is_idle:
                connection.drop()
        connections.cancel_scope.deadline = trio.current_time() + _SHUTDOWN_S


class _Server:
    def __init__(self, app: ASGIApp, refuse: Refuse, is_proxy: Callable[[str], bool], traffic: Traffic) -> None:
        self.app, self.refuse, self.is_proxy, self.traffic = app, refuse, is_proxy, traffic
        self.connections, self.responses = traffic.connections, traffic.responses
        self.is_stopping = False

    async def accept(self, listener: trio.SocketListener, nursery: trio.Nursery) -> None:
        while True:
            try:
                stream = await listener.accept()
            except OSError:  # No file descriptor is left.
                self._drop_slowest()
                await trio.sleep(0.1)
                continue
            if len(self.connections) >= self.traffic.max_connections and not self._drop_slowest():
                self.responses[5] += 1
                with stream.socket, suppress(OSError):
                    if not self.traffic.tls:
                        await stream.socket.send(_busy(self.refuse))  # The buffer of a new socket takes it at once.
                continue
            connection = _Connection(self, stream)
            self.connections.add(connection)
            nursery.start_soon(connection.run)

    def _drop_slowest(self) -> bool:
        waiting = self._waiting()
        if waiting:
            waiting[0].drop()
        return bool(waiting)

    def limit_memory(self) -> None:
        """Drop the slowest connections that hold memory. The newest stays, however large its response is."""
        holders = [connection for connection in self._waiting() if connection.held_bytes]
        held_bytes = sum(connection.held_bytes for connection in holders)
        for connection in holders[:-1]:
            if held_bytes > MAX_HELD_BYTES:
                held_bytes -= connection.held_bytes
                connection.drop()

    def _waiting(self) -> list[_Connection]:
        """Return the connections that wait for their clients, slowest first."""
        return sorted((one for one in self.connections if one.waits), key=lambda one: one.since_s)


def _busy(refuse: Refuse) -> bytes:
    response = refuse(P2PLedgerError("too many requests are open", hint="Ask again in a second", code="busy"))
    head = b"".join(b"%s: %s\r\n" % header for header in response.headers)
    return b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\n%s\r\n%s" % (head, response.body)


@lru_cache(32)
def _response(status: int, headers: tuple[tuple[bytes, bytes], ...], now_s: int) -> h11.Response:
    """Build a response head. It is cached, since validating headers is costly and many share theirs within a second."""
    dated = [*headers, (b"date", format_date_time(now_s).encode())]
    return h11.Response(status_code=status, headers=dated, reason=_PHRASES.get(status, ""))


def _malformed(why: str) -> InvalidInput:
    return InvalidInput("this is not an HTTP/1.1 request", why=why[:100], hint="Check the client", code="bad_request")


def _head_too_large() -> P2PLedgerError:
    hint = f"A request has at most {MAX_HEADERS} headers, and {MAX_HEAD_BYTES:,} bytes before its body"
    return P2PLedgerError("the headers are too large", hint=hint, code="headers_too_large")


def _origin_form(request: h11.Request) -> tuple[bytes, list[tuple[bytes, bytes]]]:
    """Return the target as a path with its query, and the headers (RFC 9112, section 3.2)."""
    headers = list(request.headers)
    if request.target.startswith(b"/"):
        return request.target, headers
    if (request.method, request.target) == (b"OPTIONS", b"*"):
        return b"/", headers
    if (found := _ABSOLUTE_TARGET.fullmatch(request.target)) is None:
        raise _malformed("its target is neither a path nor an HTTP URL")
    return b"/" + found[2], [(b"host", found[1]), *(each for each in headers if each[0] != b"host")]


class _Connection:
    """One client's connection.

    ``waits`` counts the reads and writes in progress that the client can delay. ``since_s`` is when the present
    head, body or part of a response began: a client cannot renew it by sending or taking single bytes.
    """

    def __init__(self, server: _Server, stream: trio.SocketStream) -> None:
        self._server, self._stream, context = server, stream, server.traffic.tls
        self.tls = trio.SSLStream(stream, context, server_side=True, https_compatible=True) if context else None
        self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=MAX_HEAD_BYTES)
        self._scope = trio.CancelScope()
        self._is_refused = False
        self.waits = 0
        self._addresses: tuple[tuple[str, int], object] | None = None
        self._peer = "-"
        with suppress(OSError):
            self._peer = unmap_ipv4(stream.socket.getpeername()[0])
        self._begin_request()

    def _begin_request(self) -> None:
        self.since_s = trio.current_time()
        self.held_bytes = 0
        self._body = bytearray()
        self._chunks = 0
        self._is_body_delivered = False
        self._is_head_request = False
        self._unsent = b""

    @property
    def is_idle(self) -> bool:
        return self._http.our_state is self._http.their_state is h11.IDLE

    def drop(self) -> None:
        """End the connection now. An unfinished response is reset, so that the kernel does not keep it either."""
        if not self.is_idle:
            with suppress(OSError):
                self._stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self._server.connections.discard(self)
        self._scope.cancel()

    async def run(self) -> None:
        try:
            with self._stream.socket, self._scope:
                while await self._serve_request():
                    self._http.start_next_cycle()
                    self._begin_request()
                await self._linger()
        except Exception:
            _log.exception("a request failed")
        finally:
            self._server.connections.discard(self)

    async def _serve_request(self) -> bool:
        """Serve one request, and return whether another may follow."""
        try:
            scope = await self._read_head()
        except P2PLedgerError as error:
            self._is_refused = True
            await self._server.refuse(error).send_to(self._send)
            return False
        if scope is None:
            return False
        await self._server.app(scope, self._receive, self._send)
        return self._http.our_state is self._http.their_state is h11.DONE and not self._server.is_stopping

    async def _linger(self) -> None:
        """Discard input for a moment: closing with unread input would reset the connection and lose the response."""
        if self.is_idle:
            return
        self.held_bytes, self._body = 0, bytearray()
        with trio.move_on_after(_LINGER_S), suppress(trio.BrokenResourceError), self._waiting_for_client():
            if self.tls:
                with suppress(trio.BrokenResourceError):  # Unread input breaks it, and is discarded below.
                    await self.tls.unwrap()  # Its close_notify shows that the response is complete.
            await self._stream.send_eof()
            while await self._stream.receive_some():
                pass

    @contextmanager
    def _waiting_for_client(self) -> Iterator[None]:
        self.waits += 1
        try:
            if self.held_bytes > _WRITE_BYTES:
                self._server.limit_memory()
            yield
        finally:
            self.waits -= 1

    async def _abandon(self) -> None:
        """Drop the connection and leave the application by cancellation."""
        self.drop()
        await trio.sleep_forever()

    # --- requests -----------------------------------------------------------------------------------------------------

    async def _read(self, max_bytes: int = _READ_BYTES) -> bytes:
        try:
            return bytes(await (self.tls or self._stream).receive_some(max_bytes))
        except trio.BrokenResourceError as error:
            if reason := tls_failure(error):
                self._server.traffic.on_tls_failure(self._peer, reason)
            return b""

    async def _read_head(self) -> Scope | None:
        """Return the next request, or None if the client left or took too long."""
        room_bytes, request = MAX_HEAD_BYTES - len(self._http.trailing_data[0]), None
        may_idle = self._addresses and room_bytes == MAX_HEAD_BYTES and self._server.is_proxy(self._addresses[0][0])
        with trio.move_on_after(PROXY_IDLE_S if may_idle else HEAD_WITHIN_S) as wait, self._waiting_for_client():
            while (request := self._next_event()) is h11.NEED_DATA:
                if room_bytes <= 0:
                    raise _head_too_large()
                if not (data := await self._read(min(room_bytes, _READ_BYTES))):
                    return None
                if may_idle:
                    may_idle, wait.deadline = False, trio.current_time() + HEAD_WITHIN_S
                room_bytes -= len(data)
                self._http.receive_data(data)
        if not isinstance(request, h11.Request):
            return None
        self.since_s, self._is_head_request = trio.current_time(), request.method == b"HEAD"
        target, headers = _origin_form(request)
        if len(headers) > MAX_HEADERS:
            raise _head_too_large()
        if {b"content-length", b"transfer-encoding"} <= {name for name, _ in headers}:
            raise _malformed("it has both Content-Length and Transfer-Encoding")  # A proxy may believe the other one.
        path, _, query = target.partition(b"?")
        try:
            ends = self._stream.socket
            if not self._addresses:
                host, port = ends.getpeername()[:2]
                self._addresses = (unmap_ipv4(host), port), ends.getsockname()[:2]
            client, server = self._addresses
        except OSError:
            return None
        return {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "http_version": request.http_version.decode(),
            "method": request.method.decode().upper(),
            "scheme": "https" if self.tls else "http",
            "path": unquote(path),
            "raw_path": path,
            "query_string": query,
            "root_path": "",
            "headers": headers,
            "client": client,
            "server": server,
        }

    def _next_event(self) -> object:
        try:
            return self._http.next_event()
        except h11.RemoteProtocolError as error:
            raise _malformed(str(error)) from None

    def _parse_body(self) -> None:
        """Collect the part of the body that has arrived."""
        while self._http.their_state is h11.SEND_BODY and (event := self._next_event()) is not h11.NEED_DATA:
            if isinstance(event, h11.Data):
                self._body += event.data
                self.held_bytes += len(event.data)
                self._chunks += event.chunk_start
                if self._chunks > MAX_CHUNKS:
                    hint = f"A body has at most {MAX_CHUNKS:,} chunks"
                    raise P2PLedgerError("the request has too many chunks", hint=hint, code="too_large")

    async def _receive(self) -> Message:
        if self._is_body_delivered:
            # Only the end of the connection is left to report. Pipelined requests are kept, up to a limit.
            while len(self._http.trailing_data[0]) < MAX_HEAD_BYTES and (data := await self._read()):
                self._http.receive_data(data)
            return {"type": "http.disconnect"}
        self._parse_body()
        if self._http.they_are_waiting_for_100_continue:
            await self._write(self._http.send(h11.InformationalResponse(status_code=100, headers=[])))
        with self._waiting_for_client():
            while not self._body and self._http.their_state is h11.SEND_BODY:
                if not (data := await self._read()):
                    await self._abandon()
                self._http.receive_data(data)
                self._parse_body()
        if self._http.their_state is h11.ERROR:
            raise _malformed("its body is damaged")
        body, self._body = bytes(self._body), bytearray()
        self._is_body_delivered = self._http.their_state is not h11.SEND_BODY
        return {"type": "http.request", "body": body, "more_body": not self._is_body_delivered}

    # --- responses ----------------------------------------------------------------------------------------------------

    async def _send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            with suppress(P2PLedgerError):
                self._parse_body()
            self._server.responses[message["status"] // 100] += 1
            headers = list(map(tuple, message["headers"]))
            is_whole = self._http.their_state not in (h11.SEND_BODY, h11.ERROR)
            if not is_whole or self._is_refused or self._server.is_stopping:
                headers.append((b"connection", b"close"))  # The rest of a body is never waited for.
            self._unsent = self._http.send(_response(message["status"], tuple(headers), int(time.time())))
            return
        data, self._unsent = self._unsent, b""
        if message.get("body") and not self._is_head_request:
            data += self._http.send(h11.Data(message["body"]))
        if not message.get("more_body"):
            data += self._http.send(h11.EndOfMessage())
        self.since_s = trio.current_time()
        await self._write(data)

    async def _write(self, data: bytes) -> None:
        with suppress(OSError):  # The socket usually takes a small response at once, which then needs no deadline.
            is_direct = len(data) <= _READ_BYTES and not self.tls
            if is_direct and not (data := data[os.write(self._stream.socket.fileno(), data) :]):
                return
        self.held_bytes += len(data)
        try:
            with self._waiting_for_client():
                for start in range(0, len(data), _WRITE_BYTES):
                    with trio.fail_after(STALLED_S):
                        await (self.tls or self._stream).send_all(data[start : start + _WRITE_BYTES])
        except trio.BrokenResourceError, trio.TooSlowError:
            await self._abandon()
        self.held_bytes -= len(data)
