"""A thin TLS layer over a non-blocking socket.

OpenSSL works on two buffers in memory, for incoming and for outgoing ciphertext; this file carries bytes between the
buffers and a socket that does not block. So reading costs one system call however many records come with it, writing
one for each 128 KiB, and Trio is asked for one thing only: to wait until the socket can be read, or, where it took less
than was given, until it can be written. ``trio.SSLStream`` does the same behind locks, conflict detectors and retries
that suit any stream and any use of it; each read and each write pays for them. (docs/internals/decisions.md has the
figures, and why OpenSSL does not own the socket.)

One task may read and another one write at the same time, and nothing is locked:

* OpenSSL forbids two *threads* in one connection. All tasks of a Trio run share one thread, and no call into OpenSSL
  waits, since its buffers are in memory: each is over before another task runs.
* Each call's output is taken from the outgoing buffer at once, and kept in order in ``_unsent_ciphertext`` until the
  socket has taken it. A read can produce output too, such as an alert or the reply to a key update. It never waits for
  that to be sent. A peer that leaves 64 KiB of such replies unread is disconnected.

**Cancelling loses nothing.** Bytes taken from the socket are deciphered and returned without a wait in between; bytes
given to ``write`` stay in ``_unsent_plaintext`` and ``_unsent_ciphertext`` when the wait for the socket is cancelled,
and leave before anything else does.

**Nobody is starved.** ``receive_some`` waits for the socket before every read, even if data is ready, so a flooding
peer gets one read of 64 KiB per round of Trio's loop, like any other. ``write`` and ``receive_now`` never wait: a task
that calls them in a loop has to let others run.

**Closing.** The closing side sends TLS ``close_notify`` last. A missing one is not an error: frames carry their length,
so truncation is detected anyway.
"""

from __future__ import annotations

import socket
import ssl
from contextlib import suppress
from typing import Final

import trio

CONNECTION_ERRORS: Final = (trio.BrokenResourceError, trio.ClosedResourceError, trio.BusyResourceError)
"""The errors raised when the connection has broken (see their cause), or was closed locally."""
_READ_BYTES: Final = 65_536
_WRITE_BYTES: Final = 131_072
"""The bytes encrypted and sent at once. More would overflow the processor's caches, or wait as ciphertext."""
_RECORD_BYTES: Final = 16_384
"""The maximum plaintext of a TLS record (RFC 8446, section 5.1). OpenSSL returns one record at a time."""
KEY_LIMIT_BYTES: Final = 2**38
"""The most bytes that one key may encrypt: a little less than 2**24.5 full records, the bound of RFC 8446, section 5.5,
for AES-GCM. The limit counts 16-byte blocks, so a smaller record counts as its bytes plus two blocks."""
_RECORD_KEY_USAGE_BYTES: Final = 32
_DRAIN_LIMIT_BYTES: Final = 4 * 1_048_576
_MAX_REPLY_BYTES: Final = 65_536


class TlsStream:
    """One TLS connection. ``do_handshake`` first; then at most one task reads and at most one writes."""

    __slots__ = (
        "_fault",
        "_has_ended",
        "_incoming",
        "_outgoing",
        "_reply_bytes",
        "_socket",
        "_ssl_object",
        "_unsent_ciphertext",
        "_unsent_plaintext",
        "enciphered_bytes",
        "is_silent",
    )

    def __init__(self, raw: trio.SocketStream, context: ssl.SSLContext, *, server_side: bool) -> None:
        """Take ownership of the connection. ``raw`` is unusable afterwards."""
        kind = raw.socket.family, raw.socket.type, raw.socket.proto
        self._socket = socket.socket(*kind, fileno=raw.socket.detach())
        self._socket.setblocking(False)
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._ssl_object = context.wrap_bio(self._incoming, self._outgoing, server_side=server_side)
        self._unsent_plaintext: memoryview | None = None
        """The plaintext from ``write`` that is not encrypted yet."""
        self._unsent_ciphertext: memoryview | None = None
        """Ciphertext that the socket has not taken yet.

        It is sent first, then the output buffer, then ``_unsent_plaintext``.
        """
        self._fault: ssl.SSLError | None = None
        """The error of the next record, to be raised after the earlier records have been returned."""
        self._has_ended = False
        self._reply_bytes = 0
        """The bytes of TLS replies that reads have queued since the socket was last drained."""
        self.is_silent = True
        """Whether the other end has sent no byte of its handshake."""
        self.enciphered_bytes = 0
        """The bytes encrypted with this direction's key, counted as for ``KEY_LIMIT_BYTES``."""

    @property
    def socket(self) -> socket.socket:
        """The underlying socket, for its options and addresses."""
        return self._socket

    @property
    def peer_certificate(self) -> bytes | None:
        """The other end's certificate in DER; None if it presented none."""
        return self._ssl_object.getpeercert(binary_form=True)

    @property
    def protocol(self) -> str | None:
        """The application protocol that both ends have offered by ALPN."""
        return self._ssl_object.selected_alpn_protocol()

    async def do_handshake(self) -> None:
        while True:
            is_done = True
            try:
                self._ssl_object.do_handshake()
            except ssl.SSLWantReadError:
                is_done = False
            except ssl.SSLError as error:
                with suppress(*CONNECTION_ERRORS):
                    self._encrypt_and_send()  # The alert that says why: as much of it as goes.
                raise trio.BrokenResourceError from error
            if not self._encrypt_and_send():
                await self.flush()
            if is_done:
                return
            if data := await self._receive():
                self.is_silent = False
                self._incoming.write(data)
            else:
                self._incoming.write_eof()

    # --- writing ----------------------------------------------------------------------------------------------------

    def write(self, data: bytes) -> bool:
        """Buffer the data, and send as much as the socket takes now. If it returns False, call ``flush``."""
        if self._unsent_plaintext:  # Somebody gave up waiting for it; it still goes first.
            data = bytes(self._unsent_plaintext) + data
        self._unsent_plaintext = memoryview(data)
        return self._encrypt_and_send()

    async def flush(self) -> None:
        """Wait until the socket has taken all buffered data."""
        while True:
            self._check_is_open()
            await trio.lowlevel.wait_writable(self._socket)
            if self._encrypt_and_send():
                return

    async def send_all(self, data: bytes) -> None:
        await trio.lowlevel.checkpoint()
        if not self.write(data):
            await self.flush()

    def _encrypt_and_send(self) -> bool:
        """Encrypt and send as much as the socket accepts. Return False if data remains."""
        plain, rest = self._unsent_plaintext, self._unsent_ciphertext
        try:
            while True:
                if not rest:
                    if plain:
                        taken_bytes = self._ssl_object.write(plain[:_WRITE_BYTES])
                        plain = plain[taken_bytes:]
                        self.enciphered_bytes += taken_bytes + _RECORD_KEY_USAGE_BYTES * (
                            taken_bytes // _RECORD_BYTES + 1
                        )
                    elif not self._outgoing.pending:
                        plain = rest = None
                        self._reply_bytes = 0
                        return True
                    rest = memoryview(self._outgoing.read())
                rest = rest[self._socket.send(rest) :]
        except BlockingIOError:
            return False
        except ssl.SSLError as error:
            raise trio.BrokenResourceError from error
        except OSError as error:
            raise self._translate_error(error) from error
        finally:
            self._unsent_plaintext, self._unsent_ciphertext = plain, rest

    # --- reading ----------------------------------------------------------------------------------------------------

    async def receive_some(self) -> bytes:
        """Read the socket once, and return the plaintext; empty if the other end has closed."""
        while True:
            if self.has_ended():
                return b""
            if self._incoming.pending:  # It came together with the end of the handshake.
                await trio.lowlevel.checkpoint()
            elif data := await self._receive():
                self._incoming.write(data)
            else:
                self._has_ended = True
                continue
            if data := self._decrypt():
                return data

    def receive_now(self) -> bytes:
        """Read the socket once, without waiting, and return the plaintext of the complete records, which may be none.

        Call ``has_ended`` afterwards: the socket need not become readable again to report the end.
        """
        try:
            if data := self._socket.recv(_READ_BYTES):
                self._incoming.write(data)
            else:
                self._has_ended = True
        except BlockingIOError:
            pass  # Records may have come together with the end of the handshake.
        except OSError as error:
            raise self._translate_error(error) from error
        return self._decrypt()

    def has_ended(self) -> bool:
        """Return whether the other end has hung up. Raises BrokenResourceError if a TLS record was invalid."""
        if self._fault is not None:
            raise trio.BrokenResourceError from self._fault
        return self._has_ended

    async def _receive(self) -> bytes:
        """Wait for ciphertext and take it; empty when no more will come."""
        while True:
            self._check_is_open()
            await trio.lowlevel.wait_readable(self._socket)
            try:
                return self._socket.recv(_READ_BYTES)
            except BlockingIOError:
                continue  # Woken for nothing, as the system may do.
            except OSError as error:
                raise self._translate_error(error) from error

    def _decrypt(self) -> bytes:
        """Decrypt the complete records. An error is deferred until the records before it have been returned."""
        incoming, outgoing = self._incoming, self._outgoing
        before_bytes = outgoing.pending
        parts = []
        try:
            # OpenSSL takes from the buffer only what the record at hand needs: when it is empty, no whole one is left.
            while incoming.pending:
                part = self._ssl_object.read(_RECORD_BYTES)
                if not part:
                    self._has_ended = True
                    break
                parts.append(part)
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            self._fault = error
        if outgoing.pending > before_bytes:
            self._send_tls_replies(outgoing.pending - before_bytes)
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def _send_tls_replies(self, size_bytes: int) -> None:
        """Send the TLS replies that reading has produced, without blocking."""
        self._reply_bytes += size_bytes
        try:
            if not self._encrypt_and_send() and self._reply_bytes > _MAX_REPLY_BYTES:
                self._fault = ssl.SSLError("the other end keeps sending TLS requests without reading the answers")
        except CONNECTION_ERRORS:
            pass  # The next read or write meets it too; what was deciphered is still handed out.

    # --- the end ----------------------------------------------------------------------------------------------------

    async def close_gracefully(self, timeout_s: float) -> None:
        """Close the connection without losing sent data.

        Closing a socket with unread bytes resets the connection. The reset destroys data that the other end has not
        read yet, such as the reason for a refusal. So shut down the sending side, and wait for the other end to do the
        same.
        """
        try:
            with trio.move_on_after(timeout_s):
                if not self._encrypt_and_send():
                    await self.flush()
                with suppress(ssl.SSLError):  # Mostly that the other end has not said goodbye yet.
                    self._ssl_object.unwrap()
                if not self._encrypt_and_send():
                    await self.flush()
                self._socket.shutdown(socket.SHUT_WR)
                drained_bytes = 0
                while drained_bytes < _DRAIN_LIMIT_BYTES and (data := await self._receive()):
                    drained_bytes += len(data)
        except (*CONNECTION_ERRORS, OSError):
            pass  # It is gone already.
        finally:
            self.close()

    def close(self) -> None:
        """Close at once, if still open. Waiting tasks get ClosedResourceError."""
        if self._socket.fileno() >= 0:
            trio.lowlevel.notify_closing(self._socket)
            self._socket.close()

    def _check_is_open(self) -> None:
        if self._socket.fileno() < 0:
            raise trio.ClosedResourceError("this end closed the connection")

    def _translate_error(self, error: OSError) -> Exception:
        self._check_is_open()
        return trio.BrokenResourceError(f"the connection broke: {error}")
