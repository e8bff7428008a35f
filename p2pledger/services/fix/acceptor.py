"""Accepts FIX connections of both versions on one port.

Until its Logon is authenticated, a connection touches no session: it cannot move a sequence number, occupy a session or
make the store grow. A refused connection is closed without an answer, as the specification advises, because a Logout
would use up a sequence number. The log gives the reason.
"""

from __future__ import annotations

import logging
import socket
import ssl
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import field
from pathlib import Path
from typing import Final
from weakref import WeakKeyDictionary

import trio

from p2pledger.engine.network.transport.listening import open_listeners, unmap_ipv4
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


def server_tls(certificate: Path, key: Path, client_authority: Path | None = None) -> ssl.SSLContext:
    """Return a context for TLS 1.2 or newer from PEM files. With ``client_authority``, clients need a certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    where = f"{certificate}, {key}"
    try:
        context.load_cert_chain(certificate, key, password=b"")
        if client_authority is not None:
            where = str(client_authority)
            context.load_verify_locations(client_authority)
            context.verify_mode = ssl.CERT_REQUIRED
    except OSError as error:
        raise BadConfiguration("a TLS certificate or key cannot be used", where=where, why=str(error)) from error
    return context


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
        self._authenticate, self._tls, self._max_connections = authenticate, tls, max_connections
        self._logon_timeout_s, self._write_timeout_s = logon_timeout_s, write_timeout_s
        self._threads = trio.CapacityLimiter(_AUTHENTICATION_THREADS)
        self._turns: WeakKeyDictionary[Session, trio.Semaphore] = WeakKeyDictionary()
        """A semaphore per session, which limits that session to half of the authentication threads.

        A flood of wrong passwords for one session therefore cannot lock out the others.
        """
        self._strangers: dict[trio.CancelScope, None] = {}
        """The cancel scopes of the connections that have not logged on yet, the oldest first."""
        self._connected: dict[Session, trio.CancelScope] = {}
        for session in sessions:
            self.add(session)

    def add(self, session: Session) -> None:
        """Add a session to serve. This may be called while the acceptor is running."""
        settings = session.settings
        key = (settings.begin_string, settings.sender_comp_id, settings.target_comp_id)
        if self._sessions.setdefault(key, session) is not session:
            raise BadConfiguration(f"the FIX session {session.name} is defined twice")
        self._turns.setdefault(session, trio.Semaphore(_AUTHENTICATION_THREADS // 2))

    def remove(self, session: Session) -> None:
        """Log a session out, and refuse its further logons."""
        self._sessions = {key: each for key, each in self._sessions.items() if each is not session}
        session.logout("The session was removed")

    async def serve(self, listeners: Sequence[trio.SocketListener]) -> None:
        """Serve until cancelled, then log every session out. Raises StorageFailed, in an exception group."""
        async with trio.open_nursery() as connections:
            try:
                await trio.serve_listeners(self._handle, list(listeners), handler_nursery=connections)
            finally:
                for scope in self._connected.values():
                    scope.deadline = trio.current_time() + LOGOUT_TIMEOUT_S + 1
                with suppress(StorageFailed):  # Reported by the task that met it first.
                    for session in self._connected:
                        session.logout("The gateway is shutting down")

    async def _handle(self, plain: trio.SocketStream) -> None:
        if len(self._strangers) + len(self._connected) >= self._max_connections:
            if not self._strangers:
                _log.warning("refused a connection: the limit of %d is reached", self._max_connections)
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
        with trio.move_on_after(self._logon_timeout_s) as stranger:
            self._strangers[stranger] = None
            try:
                address = unmap_ipv4(plain.socket.getpeername()[0])
                plain.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, True)  # HeartBtInt may be 0.
                session, logon = await self._admit(stream, framer)
            except (PeerFault, *STREAM_ERRORS) as error:
                _log.warning("refused a connection from %s: %s", address, error.__cause__ or error)
            finally:
                self._strangers.pop(stranger, None)
        if session is None:
            if stranger.cancelled_caught:
                _log.warning("refused a connection from %s: no Logon in time", address)
            return
        framer.max_bytes = session.settings.max_message_bytes
        # Shielded, so that a shutdown can still log out. ``serve`` then sets a deadline.
        with trio.CancelScope(shield=True) as self._connected[session]:
            try:
                session.accept(logon)
                if session.state is State.CLOSING:
                    _log.warning("%s: refused a Logon from %s: %r", session.name, address, session.close_reason)
                await run_connection(session, stream, framer, self._write_timeout_s)
            finally:
                del self._connected[session]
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
        if self._authenticate is not None:
            certificate = stream.getpeercert(binary_form=True) if isinstance(stream, trio.SSLStream) else None
            credentials = Credentials(fields.get(Tag.Username, ""), fields.get(Tag.Password, ""), certificate)
            async with self._turns[session]:
                is_admitted = await trio.to_thread.run_sync(
                    self._authenticate, session, credentials, limiter=self._threads, abandon_on_cancel=True
                )
            if not is_admitted:
                raise PeerFault(f"its credentials for {session.name} are wrong")
        for _ in range(10):
            if session in self._connected:
                await trio.sleep(_HANDOVER_S / 10)
        await trio.lowlevel.checkpoint_if_cancelled()
        if session in self._connected or self._sessions.get(key) is not session:
            raise PeerFault(f"{session.name} is already connected, or was removed")
        return session, logon
