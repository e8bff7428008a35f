"""Accepts FIX connections of both versions on one port.

Until its Logon is authenticated, a connection touches no session: it cannot move a sequence number, occupy a session or
make the store grow. A refused connection is closed without an answer, as the specification advises, because a Logout
would use up a sequence number. The log gives the reason, except for a health check, which sends nothing.
"""

from __future__ import annotations

import logging
import socket
import ssl
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import field
from typing import Final

import trio

from p2pledger.engine.network.transport.listening import open_listeners, unmap_ipv4
from p2pledger.engine.network.transport.log_limit import LogLimit
from p2pledger.engine.server.hosting.tls import ServerTls, tls_failure
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, PeerFault
from p2pledger.services.fix.codec import Framer, split
from p2pledger.services.fix.connection import STREAM_ERRORS, WRITE_TIMEOUT_S, close_stream, run_connection
from p2pledger.services.fix.session import LOGON_TIMEOUT_S, LOGOUT_TIMEOUT_S, Session, State
from p2pledger.services.fix.tags import Tag

_MAX_LOGON_BYTES: Final = 8_192
_HANDOVER_S: Final = 0.5
"""How long a Logon waits for the session's previous connection to finish closing."""
_AUTHENTICATION_THREADS: Final = 4

_log: Final = logging.getLogger("p2pledger.fix")


@dataclass(frozen=True, slots=True)
class Credentials:
    """A connection's credentials: Username (553), Password (554), and its verified TLS certificate in DER."""

    username: str
    password: str = field(repr=False)
    certificate: bytes | None


async def listen(host: str, port: int) -> list[trio.SocketListener]:
    """Open a port; 0 picks a free one, which ``listeners[0].socket.getsockname()`` shows. Raises BadConfiguration."""
    try:
        return await open_listeners(host, port)
    except OSError as error:
        why = error.strerror or str(error)
        raise BadConfiguration("the port cannot be opened", where=f"{host}:{port}", why=why) from error


class Acceptor:
    """Serves ``sessions``, each on at most one connection.

    ``authenticate`` says whether credentials may log on to a session; None admits everybody. It runs in a worker
    thread, so it may compute a slow hash but must not use the store.
    """

    def __init__(
        self,
        sessions: Iterable[Session],
        *,
        authenticate: Callable[[Session, Credentials], bool] | None,
        tls: ssl.SSLContext | None = None,
        max_connections: int = 512,
        logon_timeout_s: float = LOGON_TIMEOUT_S,
        write_timeout_s: float = WRITE_TIMEOUT_S,
    ) -> None:
        self._sessions: dict[tuple[str, str, str], Session] = {}
        self._authenticate, self._tls, self.max_connections = authenticate, tls, max_connections
        self._logon_timeout_s, self._write_timeout_s = logon_timeout_s, write_timeout_s
        self._threads = trio.CapacityLimiter(_AUTHENTICATION_THREADS)
        self._turns: dict[Session, trio.Semaphore] = {}
        """A semaphore per session, which limits that session to half of the authentication threads.

        A flood of wrong passwords for one session therefore cannot lock out the others. A session that is removed and
        added again gets a new semaphore, by which a Logon in progress notices that its check is outdated.
        """
        self._strangers: dict[trio.CancelScope, None] = {}
        """The cancel scopes of the connections that have not logged on yet, the oldest first."""
        self._connected: dict[Session, trio.CancelScope] = {}
        self._streams: dict[Session, trio.abc.Stream] = {}
        self._log_limit = LogLimit(lambda kind, count: _log.warning("refused %d more connections: %s", count, kind))
        for session in sessions:
            self.add(session)

    def add(self, session: Session) -> None:
        """Add a session to serve. This may be called while the acceptor is running."""
        settings = session.settings
        key = (settings.begin_string, settings.sender_comp_id, settings.target_comp_id)
        if self._sessions.setdefault(key, session) is not session:
            raise BadConfiguration(f"the FIX session {session.name} is defined twice")
        self._turns.setdefault(session, trio.Semaphore(_AUTHENTICATION_THREADS // 2))

    def remove(self, session: Session, text: str = "The session was removed") -> None:
        """Log a session out, take no further message from it, and refuse its logons, also those in progress."""
        self._sessions = {key: each for key, each in self._sessions.items() if each is not session}
        self._turns.pop(session, None)
        self._disconnect(session, text)

    def replace_tls(self, tls: ServerTls) -> None:
        """Use this context for new connections, and end the open ones whose certificates it does not trust."""
        self._tls = tls
        for session, stream in self._streams.items():
            if not self._trusts(stream):
                self._disconnect(session, "The certificate is no longer trusted")

    def _trusts(self, stream: trio.abc.Stream) -> bool:
        tls = self._tls
        return not (isinstance(tls, ServerTls) and isinstance(stream, trio.SSLStream)) or tls.still_trusts(stream)

    def _disconnect(self, session: Session, text: str) -> None:
        if (scope := self._connected.get(session)) is not None:
            scope.deadline = min(scope.deadline, trio.current_time() + LOGOUT_TIMEOUT_S)
            session.logout(text)
            session.close(text)

    def _log_refusal(self, kind: str, address: str, reason: object) -> None:
        if self._log_limit.take(kind):
            _log.warning("refused a connection from %s: %s", address, reason)

    async def serve(self, listeners: Sequence[trio.SocketListener]) -> None:
        """Serve until cancelled, then log every session out. Raises StorageFailed, in an exception group."""
        async with trio.open_nursery() as connections:
            connections.start_soon(self._log_limit.run)
            try:
                await trio.serve_listeners(self._handle, list(listeners), handler_nursery=connections)
            finally:
                for scope in self._connected.values():
                    scope.deadline = trio.current_time() + LOGOUT_TIMEOUT_S + 1
                with suppress(StorageFailed):  # Reported by the task that met it first.
                    for session in self._connected:
                        session.logout("The gateway is shutting down")

    async def _handle(self, plain: trio.SocketStream) -> None:
        if len(self._strangers) + len(self._connected) >= self.max_connections:
            if not self._strangers:
                self._log_refusal("limit", "a new client", f"the limit of {self.max_connections} is reached")
                return
            # Idle strangers must not lock clients out, so the oldest makes room.
            oldest = next(iter(self._strangers))
            del self._strangers[oldest]
            oldest.cancel()
        stream = plain if self._tls is None else trio.SSLStream(plain, self._tls, server_side=True)
        try:
            await self._serve_connection(plain, stream)
        except Exception as error:
            if ExceptionGroup("", [error]).subgroup(StorageFailed) is not None:
                raise
            _log.exception("a FIX connection failed")  # A fault on one connection must not end the others.

    async def _serve_connection(self, plain: trio.SocketStream, stream: trio.abc.Stream) -> None:
        framer, session, address = Framer(_MAX_LOGON_BYTES), None, "an unknown address"
        first = b""
        with trio.move_on_after(self._logon_timeout_s) as stranger:
            self._strangers[stranger] = None
            try:
                address = unmap_ipv4(plain.socket.getpeername()[0])
                plain.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, True)  # HeartBtInt may be 0.
                if first := bytes(await stream.receive_some(_MAX_LOGON_BYTES)):
                    framer.feed(first)
                    session, logon = await self._admit(stream, framer)
            except PeerFault as fault:
                self._log_refusal(fault.code, address, fault)
            except STREAM_ERRORS as error:
                if first or tls_failure(error):
                    self._log_refusal("broken", address, error.__cause__ or error)
            finally:
                self._strangers.pop(stranger, None)
        if session is None:
            if stranger.cancelled_caught and first:
                self._log_refusal("timeout", address, "no Logon in time")
            return
        framer.max_bytes = session.settings.max_message_bytes
        # Shielded, so that a shutdown can still log out. ``serve`` then sets a deadline.
        with trio.CancelScope(shield=True) as self._connected[session]:
            try:
                self._streams[session] = stream
                session.accept(logon)
                if session.state is State.CLOSING:
                    _log.warning("%s: refused a Logon from %s: %r", session.name, address, session.close_reason)
                await run_connection(session, stream, framer, self._write_timeout_s)
            finally:
                del self._connected[session], self._streams[session]
                if session.state is not State.DISCONNECTED:
                    session.disconnected("the Logon could not be handled")
        await close_stream(stream)

    async def _admit(self, stream: trio.abc.Stream, framer: Framer) -> tuple[Session, bytes]:
        """Read and authenticate the Logon. Return it with its session, which is free. Raises PeerFault."""
        while (logon := framer.next()) is None:
            if not (data := await stream.receive_some(_MAX_LOGON_BYTES)):
                raise PeerFault("it closed before its Logon")
            framer.feed(data)
        if not isinstance(logon, bytes):
            raise PeerFault("its first message is garbled or too large")
        fields = dict(reversed(split(logon)[0]))
        key = (fields[Tag.BeginString], fields.get(Tag.TargetCompID, ""), fields.get(Tag.SenderCompID, ""))
        if fields[Tag.MsgType] != "A":
            raise PeerFault("its first message is not a Logon")
        if (session := self._sessions.get(key)) is None:
            raise PeerFault(f"there is no session {key[0]!r} from {key[2][:64]!r} to {key[1][:64]!r}")
        turn = self._turns[session]
        if self._authenticate is not None:
            certificate = stream.getpeercert(binary_form=True) if isinstance(stream, trio.SSLStream) else None
            credentials = Credentials(fields.get(Tag.Username, ""), fields.get(Tag.Password, ""), certificate)
            async with turn:
                is_admitted = await trio.to_thread.run_sync(
                    self._authenticate, session, credentials, limiter=self._threads, abandon_on_cancel=True
                )
            if not is_admitted:
                raise PeerFault(f"its credentials for {session.name} are wrong", code="wrong_credentials")
        for _ in range(10):
            if session in self._connected:
                await trio.sleep(_HANDOVER_S / 10)
        await trio.lowlevel.checkpoint_if_cancelled()
        if session in self._connected or self._turns.get(session) is not turn or not self._trusts(stream):
            raise PeerFault(f"{session.name} is already connected, or was removed or changed")
        return session, logon
