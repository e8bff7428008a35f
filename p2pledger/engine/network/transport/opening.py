"""From an address to an open session: the connection, TLS, and the handshake (``handshake.py``) over it.

Until the handshake is done the other end is unauthenticated, so frame sizes and time are tightly limited. Handshakes
are not shaped.
"""

from __future__ import annotations

import os
import socket
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio

from p2pledger.engine.forking import release_after_fork
from p2pledger.engine.network.certificates import DELEGATION_PROTOCOL, NodeCertificate
from p2pledger.engine.network.frames import HANDSHAKE_LIMIT_BYTES, MESSAGE_LIMIT_BYTES, FrameReader, encode_frame
from p2pledger.engine.network.handshake import Admission, Handshake, LocalIdentity, Refused
from p2pledger.engine.network.transport.listening import unmap_ipv4
from p2pledger.engine.network.transport.liveness import enable_keep_alive
from p2pledger.engine.network.transport.session import CLOSE_TIMEOUT_S, QUEUE_LIMIT_BYTES, Session, describe_error
from p2pledger.engine.network.transport.tls import CONNECTION_ERRORS, TlsStream
from p2pledger.primitives.errors import P2PLedgerError, PeerFault, SignerFailed, leaf_exceptions

Address = tuple[str, int]
"""Host and port."""
LogLine = Callable[[str, str, tuple[tuple[str, str | int], ...]], None]
"""A logging function. It takes the level, event and fields of the effect ``Log``."""

HANDSHAKE_TIMEOUT_S: Final = 5.0
"""The time allowed from opening a connection to the end of its handshake."""
CONNECT_TIMEOUT_S: Final = 5.0
"""The timeout for opening a TCP connection."""


class CannotConnect(P2PLedgerError):
    """Nobody answers at an address, or the connection broke before the handshake was done."""

    code = "cannot_connect"
    exit_code = 4


def _log_fields(handshake: Handshake | None) -> tuple[tuple[str, str | int], ...]:
    claimed = None if handshake is None else handshake.claimed
    return () if claimed is None else (("name", claimed.name), ("key", claimed.node_key.hex()))


async def open_session(
    raw: trio.SocketStream,
    local: LocalIdentity,
    certificate: NodeCertificate,
    *,
    is_server: bool,
    admit: Admission,
    expected_key: bytes | None = None,
    log: LogLine | None = None,
    queue_limit_bytes: int = QUEUE_LIMIT_BYTES,
    frame_limit_bytes: int = MESSAGE_LIMIT_BYTES,
    greets_second: bool | None = None,
) -> Session:
    """Run TLS and the handshake on a new connection, within 5 s and with frames of at most 4 KiB.

    Raises PeerFault if this end refused the other and told it why, Refused if the other end refused, and CannotConnect
    if it disconnected. Each error is logged, and closes the connection. With ``greets_second`` this end reveals its
    identity only after the other end has greeted it and been admitted.
    """
    context = certificate.server_context if is_server else certificate.client_context
    stream = TlsStream(raw, context, server_side=is_server)
    address = _address_of(stream.socket)
    handshake: Handshake | None = None

    def log_failure(event: str, error: P2PLedgerError) -> None:
        if log is not None:
            sentence = error.what + (f": {error.why}" if error.why else "")
            fields = (("address", address), ("code", error.code), ("sentence", sentence), *_log_fields(handshake))
            is_health_check = is_server and stream.is_silent
            # Two nodes that dial each other at once refuse one of the connections.
            level = "debug" if is_health_check else "info" if error.code == "duplicate_session" else "warning"
            log(level, event, fields)

    try:
        enable_keep_alive(stream.socket)
        with trio.fail_after(HANDSHAKE_TIMEOUT_S):
            await stream.do_handshake()
            peer_certificate = stream.peer_certificate
            assert peer_certificate, "TLS let somebody in without a certificate"
            may_delegate = stream.protocol == DELEGATION_PROTOCOL
            handshake = Handshake(
                local,
                certificate=certificate.der,
                peer_certificate=peer_certificate,
                admit=admit,
                expected_key=expected_key,
                unix_ms=int(time.time() * 1_000) if may_delegate else None,
                session_key=local.keypair.session_key() if may_delegate else None,
            )
            reader = FrameReader(HANDSHAKE_LIMIT_BYTES)
            if greets_second is None:
                # The whole node waits for an external signer, so only an admitted caller may cause a signature.
                greets_second = is_server and local.keypair.is_external
            if not greets_second:
                await stream.send_all(encode_frame(handshake.hello()))
            while handshake.identity is None:
                while (payload := reader.next_payload()) is None:
                    data = await stream.receive_some()
                    if not data:
                        raise CannotConnect("the other end closed the connection during the handshake", where=address)
                    reader.feed(data)
                answer = handshake.receive(payload)
                if answer is not None:
                    if greets_second:
                        await stream.send_all(encode_frame(handshake.hello()))
                    await stream.send_all(encode_frame(answer))
        reader.limit_bytes = frame_limit_bytes
        return Session(stream, reader, handshake.identity, address, queue_limit_bytes=queue_limit_bytes)
    except PeerFault as fault:
        log_failure("session_refused", fault)
        try:
            with trio.move_on_after(CLOSE_TIMEOUT_S), suppress(*CONNECTION_ERRORS):
                await stream.send_all(encode_frame(Handshake.encode_refusal(fault)))
            await stream.close_gracefully(CLOSE_TIMEOUT_S)
        finally:
            stream.close()  # Also when this is cancelled while the refusal waits to be sent.
        raise
    except Refused as refused:
        log_failure("session_refused_by_peer", refused)
        stream.close()
        raise
    except trio.TooSlowError:
        slow = PeerFault(f"the handshake took longer than {HANDSHAKE_TIMEOUT_S:g} s", code="handshake_timeout")
        log_failure("session_refused", slow)
        stream.close()
        raise slow from None
    except (CannotConnect, SignerFailed) as gone:
        log_failure("handshake_failed", gone)
        stream.close()
        raise
    except (*CONNECTION_ERRORS, OSError) as broken:
        code = "tls_failed" if isinstance(broken.__cause__, ssl.SSLError) else None
        error = CannotConnect("the handshake was interrupted", where=address, why=describe_error(broken), code=code)
        log_failure("handshake_failed", error)
        stream.close()
        raise error from None
    except BaseException:
        stream.close()
        raise


def _address_of(sock: socket.socket) -> str:
    try:
        host, port = sock.getpeername()[:2]
    except OSError:
        return "unknown"
    return f"{unmap_ipv4(host)}:{port}"


def _os_error_message(error: OSError) -> str:
    """Return the operating system's error message. Trio wraps it, and groups the attempts at several addresses."""
    inner = leaf_exceptions(error.__cause__ or error)[0]
    if isinstance(inner, OSError) and not isinstance(inner, socket.gaierror) and inner.errno:
        return os.strerror(inner.errno)
    return str(inner)


async def connect(address: Address) -> trio.SocketStream:
    """Open a TCP connection. Raises CannotConnect with the operating system's reason."""
    host, port = address
    try:
        with trio.fail_after(CONNECT_TIMEOUT_S):
            stream = await trio.open_tcp_stream(host, port)
            release_after_fork(stream.socket)
            return stream
    except trio.TooSlowError:
        why = f"no answer within {CONNECT_TIMEOUT_S:g} s"
    except OSError as error:
        why = _os_error_message(error)
    raise CannotConnect("cannot connect to the node", where=f"{host}:{port}", why=why, hint="Check that it runs")
