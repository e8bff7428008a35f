"""A FIX client on Trio.

    async with connect("127.0.0.1", port, Settings(FIX44, "CLIENT", "VENUE", reset_on_logon=True)) as client:
        client.send(order)
        report = await client.receive()

A caller that must handle each message in a transaction of the store writes its own ``Application`` and calls
``run_initiator``.
"""

from __future__ import annotations

import ssl
from collections import deque
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from typing import Final

import trio

from p2pledger.primitives.errors import P2PLedgerError, leaf_exceptions
from p2pledger.services.fix.codec import Framer
from p2pledger.services.fix.connection import STREAM_ERRORS, close_stream, run_connection
from p2pledger.services.fix.message import Message
from p2pledger.services.fix.session import LOGON_TIMEOUT_S, Application, Session
from p2pledger.services.fix.settings import Settings
from p2pledger.services.fix.store import Store

_MAX_UNREAD: Final = 100_000


class Disconnected(P2PLedgerError):
    """A FIX connection failed or ended. The code names the step: ``fix_connect``, ``fix_tls`` or ``fix_logon``."""

    code = "fix_disconnected"


async def open_stream(host: str, port: int, tls: ssl.SSLContext | None = None) -> trio.abc.Stream:
    """Connect, and finish the TLS handshake if there is a context. Raises Disconnected."""
    what, code = "the FIX port cannot be reached", "fix_connect"
    try:
        with trio.fail_after(LOGON_TIMEOUT_S):
            plain = await trio.open_tcp_stream(host, port)
            if tls is None:
                return plain
            what, code = "the TLS handshake failed", "fix_tls"
            stream = trio.SSLStream(plain, tls, server_hostname=host.removesuffix("."))
            try:
                await stream.do_handshake()
            except BaseException:
                await trio.aclose_forcefully(plain)
                raise
            return stream
    except (trio.TooSlowError, *STREAM_ERRORS) as error:
        cause = leaf_exceptions(error.__cause__ or error)[0]
        why = "no answer in time" if isinstance(error, trio.TooSlowError) else str(cause)
        raise Disconnected(what, where=f"{host}:{port}", why=why, code=code) from error


async def run_initiator(session: Session, stream: trio.abc.Stream) -> None:
    """Log on, and run the session until the connection ends for ``session.close_reason``. Closes the stream."""
    try:
        session.initiate()
        await run_connection(session, stream, Framer(session.settings.max_message_bytes))
    finally:
        await close_stream(stream)


class Client(Application):
    """A logged-on initiator. ``receive`` returns business messages and rejects, in order."""

    def __init__(self, settings: Settings, store: Store) -> None:
        self.session = Session(settings, store, self)
        self._unread: deque[Message] = deque()
        self._changed = trio.Event()
        self._has_logged_on = self._has_ended = False

    def send(self, message: Message) -> int:
        """Queue a message, and return its MsgSeqNum."""
        return self.session.send(message)

    async def receive(self) -> Message:
        """Return the next message. Raises Disconnected when the connection has ended and none is left."""
        await trio.lowlevel.checkpoint()
        while not self._unread:
            if self._has_ended:
                raise Disconnected("the FIX session has ended", why=self.session.close_reason)
            await self._changed.wait()
        if len(self._unread) == _MAX_UNREAD:
            self._notify()
        return self._unread.popleft()

    async def run(self, stream: trio.abc.Stream) -> None:
        try:
            await run_initiator(self.session, stream)
        finally:
            self._has_ended = True
            self._notify()

    async def logged_on(self) -> None:
        """Wait for the answer to the Logon. Raises Disconnected."""
        while not self._has_logged_on:
            if self._has_ended:
                hint = "Check the FIX version, both CompIDs, the credentials, TLS and the clock"
                raise Disconnected("the FIX logon failed", why=self.session.close_reason, hint=hint, code="fix_logon")
            await self._changed.wait()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    def on_logon(self, session: Session) -> None:
        self._has_logged_on = True
        self._notify()

    def on_message(self, session: Session, message: Message) -> None:
        self._unread.append(message)
        self._notify()

    def on_reject(self, session: Session, reject: Message) -> None:
        self.on_message(session, reject)

    async def ready(self, session: Session) -> None:
        while len(self._unread) >= _MAX_UNREAD:
            await self._changed.wait()


@asynccontextmanager
async def connect(
    host: str, port: int, settings: Settings, *, store: Store | None = None, tls: ssl.SSLContext | None = None
) -> AsyncIterator[Client]:
    """Connect and log on; log out at the end. Raises Disconnected.

    Pass the same ``store`` again to continue the sequence numbers. Without one they begin at 1.
    """
    with ExitStack() as resources:
        client = Client(settings, store or resources.enter_context(Store()))
        stream = await open_stream(host, port, tls)
        failure = None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(client.run, stream)
            try:
                await client.logged_on()
                yield client
            except Exception as error:  # Raised below, outside the nursery's exception group.
                failure = error
            client.session.logout()
        if failure is not None:
            raise failure
