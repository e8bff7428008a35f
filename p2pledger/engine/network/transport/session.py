"""One session: a finished handshake, a queue of frames, one task that reads and one that writes. Nothing is locked.

* The reader takes what the socket has, up to 64 KiB at a time, and hands over all frames of one read at once. It reads
  no more until the receiver takes them, so TCP slows the peer down. With ``run_polled`` the owner of a ``Poller`` does
  this reading for all its sessions, and no task of the session wakes for a frame.
* ``send`` never waits: it puts a frame into the queue. Queued frames are joined into one write, since a write costs
  about the same whatever its size. The queue holds at most 16 MiB. *Bulk* frames (batches) may use three quarters of
  it. Beyond that they are dropped and counted, and the peer requests them again. If other frames do not fit, the peer
  has stopped reading, and the session ends.
* The owner of many sessions may write for them (``write_nowait``). A session's own writer then wakes only for the
  remainder. A write that has begun is finished before another one begins, whichever of the two does it.

A session may be *shaped* (``shaping.py``): then its writer puts the frames on a modelled link, in chunks of 64 KiB, and
gives each piece to the socket when it would have arrived. An unshaped session pays only one check for this.

A session sends no keep-alive frames. Dead machines are noticed with the kernel's help (``liveness.py``).

A key may encrypt only a limited amount (RFC 8446, section 5.5), and Python cannot request a key update from OpenSSL. So
a session closes cleanly before that limit, and the dialling node reconnects.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial
from math import inf
from typing import Final

import trio

from p2pledger.engine import system
from p2pledger.engine.network.events import (
    Identity,
)
from p2pledger.engine.network.frames import HEADER_BYTES, FrameReader, encode_frame
from p2pledger.engine.network.shaping import QUANTUM_BYTES, Link
from p2pledger.engine.network.transport import tls
from p2pledger.engine.network.transport.liveness import POLL_INTERVAL_S, silent_ms
from p2pledger.engine.network.transport.poller import Poller
from p2pledger.engine.network.transport.tls import CONNECTION_ERRORS, TlsStream
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault

CLOSE_TIMEOUT_S: Final = 1.0
"""How long an ending session may take to send what is queued, and to see that the other end got it."""
QUEUE_LIMIT_BYTES: Final = 16 * 1_048_576
"""The maximum bytes that may wait in a session's send queue."""
_WRITE_BYTES: Final = 262_144
"""The size at which no further frames are joined into one socket write."""
_MAX_EARLY_ARRIVAL_US: Final = 500
"""How early a frame may arrive over a modelled link. Sleeps end up to 1 ms late, so it is on time on average."""
_HANG_UP_MESSAGE: Final = "the other end closed the session"


@dataclass(slots=True)
class Counters:
    """Traffic counters of sessions, in bytes of frames (TLS adds about 1 %)."""

    bytes_in: int = 0
    bytes_out: int = 0
    frames_in: int = 0
    frames_out: int = 0
    dropped_frames: int = 0
    dropped_bytes: int = 0

    def add(self, other: Counters) -> None:
        self.bytes_in += other.bytes_in
        self.bytes_out += other.bytes_out
        self.frames_in += other.frames_in
        self.frames_out += other.frames_out
        self.dropped_frames += other.dropped_frames
        self.dropped_bytes += other.dropped_bytes


@dataclass(frozen=True, slots=True)
class CloseReason:
    """Why a session ended, as a stable code and a message. The code ``closed`` means that the other end hung up."""

    code: str
    sentence: str


class Session:
    """One open session. ``run`` it once; ``send`` and ``end`` from any task of the same Trio run."""

    def __init__(
        self,
        stream: TlsStream,
        reader: FrameReader,
        identity: Identity,
        address: str,
        *,
        queue_limit_bytes: int = QUEUE_LIMIT_BYTES,
    ) -> None:
        """Wrap a connection whose handshake is complete. Callers use ``open_session`` instead."""
        self._stream = stream
        self._reader = reader
        self._queue: deque[bytes | memoryview] = deque()
        self._queued_bytes = 0
        self._queue_limit_bytes = queue_limit_bytes
        self._bulk_limit_bytes = queue_limit_bytes * 3 // 4
        self._idle_writer = trio.lowlevel.ParkingLot()
        """Where the writer task waits while it is idle."""
        self._partial_write: tuple[int, int] | None = None
        """The frames and bytes of a write that the socket has accepted only in part."""
        self._queue_shrank: trio.Event | None = None
        """Set when the queue shrinks. It exists only while a task waits for that."""
        self._read_scope = trio.CancelScope()
        self._write_scope = trio.CancelScope()
        self._liveness_scope = trio.CancelScope()
        self._link: Link | None = None
        self._in_flight: deque[tuple[int, bytes | memoryview, int]] = deque()
        """The chunks in flight on the modelled link, in order: (arrival time, bytes, number of frames that they end).
        """
        self._departed_us = 0
        """When the last bytes put on the link have departed, and the next may start."""
        self.on_frame_queued: Callable[[Session], None] | None = Session._wake_writer
        """Called when a frame enters an empty queue. It, or else the sender, must have ``write_nowait`` called soon."""
        self.clock_us: Callable[[], int] | None = None
        """The clock for arrival times, when tracing."""
        self.first_byte_times_us: list[int] = []
        """The arrival time of the first bytes of each payload being delivered; empty without a clock."""
        self._partial_frame_began_us = 0
        """When the first bytes of the incomplete frame came."""
        self._poller: Poller | None = None
        """Set while a poller watches the socket."""
        self.identity = identity
        self.address = address
        self.counters = Counters()
        self.close_reason: CloseReason | None = None

    @property
    def queued_bytes(self) -> int:
        return self._queued_bytes

    @property
    def queued_frames(self) -> int:
        """The number of frames not yet written to the socket, excluding those in flight on a modelled link."""
        return len(self._queue) + (self._partial_write[0] if self._partial_write else 0)

    def send(self, payload: bytes, *, bulk: bool = False, frame: bytes = b"") -> bool:
        """Queue one frame. Return False if it was dropped, because the queue is full or the session is ending.

        ``frame`` is the payload as ``encode_frame`` returns it, if many queues should share its memory.
        """
        size_bytes = HEADER_BYTES + len(payload)
        if self.close_reason is not None:
            return False
        if self._queued_bytes + size_bytes > (self._bulk_limit_bytes if bulk else self._queue_limit_bytes):
            self.counters.dropped_frames += 1
            self.counters.dropped_bytes += size_bytes
            if not bulk:
                self.end(
                    "queue_overflow", f"{self._queued_bytes} bytes wait to be sent and the peer does not read them"
                )
                self._write_scope.cancel()
            return False
        self._queue.append(frame or encode_frame(payload))
        self._queued_bytes += size_bytes
        if self.on_frame_queued is not None and len(self._queue) == 1:
            self.on_frame_queued(self)
        return True

    def limit_queue(self, size_bytes: int) -> None:
        """Lower the limit of the send queue."""
        self._queue_limit_bytes = min(self._queue_limit_bytes, size_bytes)
        self._bulk_limit_bytes = min(self._bulk_limit_bytes, size_bytes)

    def limit_unsent(self, size_bytes: int) -> None:
        """Limit the kernel's buffer of unsent bytes, so that the queue reflects a slow peer's progress."""
        system.limit_unsent(self._stream.socket, size_bytes)

    def set_link(self, link: Link | None) -> None:
        """Send future frames over a modelled link, or over none. Frames in flight are not affected."""
        self._link = link
        self._departed_us = _now_us()
        self._wake_writer()

    def end(self, code: str, sentence: str) -> None:
        """End the session: stop reading, and send the queued frames for at most 1 s more.

        If it is called several times, the first reason is kept.
        """
        if self.close_reason is None:
            self.close_reason = CloseReason(code, sentence)
            self._read_scope.cancel()
            self._leave_poller()
            self._write_scope.deadline = min(self._write_scope.deadline, trio.current_time() + CLOSE_TIMEOUT_S)
            self._wake_writer()
            self._notify_queue_shrank()

    async def wait_queued_below(self, limit_bytes: int) -> None:
        """Wait until the queue is below a size, or the session is ending. It lets a sender avoid an overflow."""
        while self._queued_bytes >= limit_bytes and self.close_reason is None:
            if self._queue_shrank is None:
                self._queue_shrank = trio.Event()
            await self._queue_shrank.wait()

    async def run(self, deliver: Callable[[list[bytes]], Awaitable[None]]) -> CloseReason:
        """Send and receive frames until the session ends, and return why. ``deliver`` gets each read's payloads."""
        return await self._run(partial(self._read, deliver))

    async def run_polled(self, poller: Poller, take: Callable[[list[bytes]], None]) -> CloseReason:
        """Like ``run``, but the socket is read by ``poller.poll``, which passes the payloads to ``take``."""
        return await self._run(partial(self._read_by_poller, poller, take))

    async def _run(self, read: Callable[[], Awaitable[None]]) -> CloseReason:
        self._partial_frame_began_us = 0 if self.clock_us is None else self.clock_us()
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._write)
                nursery.start_soon(self._watch_liveness)
                with self._read_scope:
                    await read()
                self._liveness_scope.cancel()
            if not self._write_scope.cancel_called:  # Else nobody is there, or nobody who reads.
                await self._stream.close_gracefully(CLOSE_TIMEOUT_S)
        finally:
            self._stream.close()
        assert self.close_reason is not None
        return self.close_reason

    def close(self) -> None:
        """Close the connection of a session that was never run, at once. ``run`` itself leaves nothing to close."""
        self._leave_poller()
        self._stream.close()

    async def _read(self, deliver: Callable[[list[bytes]], Awaitable[None]]) -> None:
        try:
            data = b""  # The first frames may have come in the last read of the handshake.
            while True:
                if payloads := self._split_frames(data):
                    await deliver(payloads)
                data = await self._stream.receive_some()
                if not data:
                    self._on_hang_up(_HANG_UP_MESSAGE)
                    return
        except PeerFault as fault:
            self.end(fault.code, str(fault))
        except CONNECTION_ERRORS as error:
            self._on_hang_up(describe_error(error))

    def fileno(self) -> int:
        return self._stream.socket.fileno()

    def read_nowait(self, take: Callable[[list[bytes]], None]) -> None:
        """Read the socket once, and pass the payloads of the complete frames to ``take``."""
        try:
            if payloads := self._split_frames(self._stream.receive_now()):
                take(payloads)
            if self._stream.has_ended():
                self._on_hang_up(_HANG_UP_MESSAGE)
        except PeerFault as fault:
            self.end(fault.code, str(fault))
        except CONNECTION_ERRORS as error:
            self._on_hang_up(describe_error(error))

    async def _read_by_poller(self, poller: Poller, take: Callable[[list[bytes]], None]) -> None:
        read = partial(self.read_nowait, take)
        if self.close_reason is not None:
            return
        poller.watch(self.fileno(), read)
        self._poller = poller
        try:
            read()  # The first frames may have come in the last read of the handshake.
            poller.wake()
            await trio.sleep_forever()
        finally:
            self._leave_poller()

    def set_deferrable(self, *, is_deferrable: bool) -> None:
        """Set whether the poller's owner may put off reading this session (``Poller.set_deferring``)."""
        if self._poller is not None:
            self._poller.set_deferrable(self._stream.socket.fileno(), is_deferrable=is_deferrable)

    def _leave_poller(self) -> None:
        if self._poller is not None:
            self._poller.unwatch(self._stream.socket.fileno())
            self._poller = None

    def _split_frames(self, data: bytes) -> list[bytes]:
        """Return the payloads of the frames that these bytes complete, and count and time them."""
        came_us = 0
        if self.clock_us is not None:
            came_us = self.clock_us()
            if not self._reader.buffered_bytes:
                self._partial_frame_began_us = came_us
        payloads = self._reader.payloads(data)
        if payloads:
            self.counters.frames_in += len(payloads)
            self.counters.bytes_in += HEADER_BYTES * len(payloads) + sum(map(len, payloads))
            if self.clock_us is not None:
                # The first may have begun with an earlier read; what is left in the reader began with this one.
                self.first_byte_times_us = [self._partial_frame_began_us, *(came_us for _ in payloads[1:])]
                self._partial_frame_began_us = came_us
        return payloads

    async def _watch_liveness(self) -> None:
        """End the session when the machine at the other end is gone."""
        with self._liveness_scope:
            while True:
                # All sessions of a process look at the same moments, which costs one wake-up.
                await trio.sleep_until((trio.current_time() // POLL_INTERVAL_S + 1) * POLL_INTERVAL_S)
                if silence_ms := silent_ms(self._stream.socket):
                    self._on_hang_up(f"the other machine has not responded for {silence_ms // 1_000} s")

    def _on_hang_up(self, message: str) -> None:
        self.end("closed", message)
        self._write_scope.cancel()

    async def _write(self) -> None:
        try:
            with self._write_scope:
                while not self._is_all_sent:
                    if self._link is None and not self._in_flight:
                        await self._write_unshaped()
                    else:
                        await self._write_shaped()
        except CONNECTION_ERRORS as error:
            self._on_hang_up(describe_error(error))

    @property
    def _is_all_sent(self) -> bool:
        return self.close_reason is not None and not self._queue and not self._in_flight and self._partial_write is None

    def _wake_writer(self) -> None:
        self._idle_writer.unpark_all()

    def write_nowait(self) -> None:
        """Do one write of queued frames, as far as the socket takes them now. The writer task sends the rest."""
        if self._link is None and not self._in_flight and self._partial_write is None and self._queue:
            try:
                self._write_queued()
            except CONNECTION_ERRORS as error:
                self._on_hang_up(describe_error(error))
                return
        if self._queue or self._partial_write is not None:
            self._wake_writer()

    async def _write_unshaped(self) -> None:
        """Write frames without delay until the session ends or becomes shaped."""
        while self._link is None:
            if self._partial_write is not None:
                await self._finish_write()
            elif self._queue:
                if self._write_queued():
                    await trio.lowlevel.checkpoint()
            elif self.close_reason is not None:
                return
            else:
                await self._idle_writer.park()

    def _write_queued(self) -> bool:
        """Start a write with frames from the queue. Return False if the socket took only part of them."""
        queue = self._queue
        frames: list[bytes | memoryview] = []
        size_bytes = 0
        while queue and size_bytes < _WRITE_BYTES:
            part = queue.popleft()
            frames.append(part)
            size_bytes += len(part)
        return self._begin_write(frames, len(frames), size_bytes)

    async def _write_shaped(self) -> None:
        """Write frames at their modelled arrival times, until the session ends, or is unshaped and has none in flight.

        It wakes when the first chunk in flight arrives, or when the link is free for the next queued one.
        """
        queue, under_way = self._queue, self._in_flight
        was_waiting = False
        while under_way or self._partial_write is not None or (self._link is not None and not self._is_all_sent):
            now_us = _now_us() + _MAX_EARLY_ARRIVAL_US
            if self._partial_write is not None:
                await self._finish_write()
            elif under_way and under_way[0][0] <= now_us:
                frames: list[bytes | memoryview] = []
                count = size_bytes = 0
                while under_way and under_way[0][0] <= now_us and size_bytes < _WRITE_BYTES:
                    _, part, ends = under_way.popleft()
                    frames.append(part)
                    count += ends
                    size_bytes += len(part)
                if self._begin_write(frames, count, size_bytes):
                    await trio.lowlevel.checkpoint()
            elif queue and self._link is not None and self._departed_us <= now_us:
                # Whoever had to wait for its turn takes it when it came, however late this task woke up.
                start_us = self._departed_us if was_waiting else now_us - _MAX_EARLY_ARRIVAL_US
                part, ends = self._dequeue_quantum()
                self._departed_us, arrival_us = self._link.send(start_us, len(part))
                under_way.append((arrival_us, part, ends))
                was_waiting = bool(queue)
            else:
                was_waiting = bool(queue)
                due_us = [under_way[0][0]] if under_way else []
                if queue and self._link is not None:
                    due_us.append(self._departed_us)
                with trio.move_on_at((min(due_us) - _MAX_EARLY_ARRIVAL_US) / 1_000_000 if due_us else inf):
                    await self._idle_writer.park()

    def _dequeue_quantum(self) -> tuple[bytes | memoryview, int]:
        """Take up to ``QUANTUM_BYTES`` from the queue, splitting a large frame.

        Return the bytes and how many frames they end.
        """
        queue = self._queue
        part = queue.popleft()
        if len(part) > QUANTUM_BYTES:
            whole = memoryview(part)
            queue.appendleft(whole[QUANTUM_BYTES:])
            return whole[:QUANTUM_BYTES], 0
        parts, size_bytes = [part], len(part)
        while queue and size_bytes + len(queue[0]) <= QUANTUM_BYTES:
            parts.append(queue.popleft())
            size_bytes += len(parts[-1])
        return b"".join(parts), len(parts)

    def _begin_write(self, parts: list[bytes | memoryview], frames: int, size_bytes: int) -> bool:
        """Pass bytes to the kernel. Return False if it took only some; ``_finish_write`` must then come next.

        Until then all the bytes count as queued, so the queue of a peer that does not read stays full.
        """
        assert self._partial_write is None, "one write at a time"
        self._partial_write = frames, size_bytes
        is_done = self._stream.write(b"".join(parts))
        if is_done:
            self._count_write()
        return is_done

    async def _finish_write(self) -> None:
        await self._stream.flush()
        self._count_write()

    def _count_write(self) -> None:
        assert self._partial_write is not None
        frames, size_bytes = self._partial_write
        self._partial_write = None
        self._queued_bytes -= size_bytes
        self.counters.frames_out += frames
        self.counters.bytes_out += size_bytes
        self._notify_queue_shrank()
        if self._stream.enciphered_bytes > tls.KEY_LIMIT_BYTES:
            self.end("renewed", "the session key has reached its usage limit; the next session gets a new one")

    def _notify_queue_shrank(self) -> None:
        if self._queue_shrank is not None:
            self._queue_shrank.set()
            self._queue_shrank = None


def _now_us() -> int:
    """Return the time in microseconds, rounded so that a deadline that has come does not seem a microsecond away."""
    return round(trio.current_time() * 1_000_000)


def describe_error(error: BaseException) -> str:
    """Return the underlying error's description of why a connection broke."""
    cause = error.__cause__ or error
    return str(cause) or type(cause).__name__
