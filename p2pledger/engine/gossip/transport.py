"""The sockets of a gossip node, in Trio, and the backpressure between them.

Three kinds of task pass work to the protocol, on the application's loop, and apply its effects: the reader of each
session, the heartbeat, and one task that fetches published messages. A task then waits while a session to which it has
pushed has a full queue. A waiting reader slows its peer down through TCP, so a slow node holds back publishers several
hops away.

Readers that wait for each other around a cycle would deadlock. Publishers therefore stop at a shorter queue than
readers do, which leaves room for the messages under way. A session that takes nothing for seconds counts as stalled,
and nobody waits for it until it has recovered. That keeps a frozen peer from stopping the others, and breaks any
deadlock that remains. Frames that do not fit its queue are dropped, and offered again once it has room.

An envelope costs every node far more than a message in it. So the sending task pauses after each step, and the messages
that are published meanwhile share the next envelope. The pause follows the step's duration, which grows when processes
compete for the cores. It counts from the step's end, so that a publisher that is behind always gets time to catch up.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple, Protocol

import trio

from p2pledger.engine.gossip.links import LEFT, TICK_MS, link_id
from p2pledger.engine.gossip.loops import AsyncioLoop, TrioLoop
from p2pledger.engine.gossip.membership import Resolve
from p2pledger.engine.gossip.streams import WINDOW_BYTES
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.effects import Dial, Disconnect, Send
from p2pledger.engine.network.events import CLIENT, Event, Identity, Received, SessionClosed, SessionOpened, TimerFired
from p2pledger.engine.network.frames import encode_frame
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.transport.opening import Address
from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.network.transport.sessions import Sessions
from p2pledger.engine.node.effects import Effect
from p2pledger.engine.rpc.background import background_tasks

LOG: Final = logging.getLogger("p2pledger.gossip")
_MIB: Final = 1_048_576
_PUSH_LIMIT_BYTES: Final = 48 * _MIB
_SHORT_QUEUE_BYTES: Final = 262_144
_WRITER_TURN_S: Final = 0.02
_PAUSE_FACTOR: Final = 4
"""The pause after sending, as a multiple of the time that the sending took."""
_MAX_PAUSE_S: Final = 0.0014
_RECOVERY_BYTES: Final = 8 * _MIB
"""A stalled session has recovered when it has taken this much, or its queue is short."""


class _Limit(NamedTuple):
    """The queue at which a task waits, and for how long the session may take nothing."""

    queue_bytes: int
    timeout_s: float


_READER_LIMIT: Final = _Limit(40 * _MIB, 5.0)
_PUBLISHER_LIMIT: Final = _Limit(24 * _MIB, 10.0)
"""Its timeout exceeds a reader's, so a neighbour that waits for a stalled peer does not count as stalled itself."""


class TransportCallbacks(Protocol):
    """The callbacks through which the transport reaches its gossip node. They run on the application's event loop."""

    def on_listening(self, address: Address) -> None: ...
    def admits(self, key: bytes) -> bool: ...
    def handle(self, events: Sequence[Event]) -> list[Effect]: ...
    def flush(self, is_last: bool) -> list[Effect]: ...
    def on_queue_recovered(self, link: bytes) -> list[Effect]: ...
    def on_resolved(self, seed: Address, hosts: Sequence[str]) -> None: ...
    def on_stopped(self, error: Exception | None) -> None: ...


class Transport:
    """The sessions of one node. The application calls its plain methods through its loop."""

    def __init__(
        self, local: LocalIdentity, program: TransportCallbacks, loop: TrioLoop | AsyncioLoop, *, waits: bool
    ) -> None:
        self._waits = waits
        self._callbacks = program
        self._loop = loop
        self._sessions = Sessions(
            local,
            NodeCertificate.fresh(),
            admit=self._admit,
            deliver=self._deliver,
            log=_log,
            # A peer that is awaited may also fetch a whole window. A session keeps a quarter for other frames.
            queue_limit_bytes=(_PUSH_LIMIT_BYTES + WINDOW_BYTES) * 4 // 3,
        )
        self._effects: deque[Effect] = deque()
        """The pending effects.

        They are queued on the application's loop, so they keep their order and survive a cancelled reader.
        """
        self._stalled_sessions: dict[int, int] = {}
        """For each stalled session, the number of bytes that had been written to it when it stalled."""
        self._progress: dict[int, tuple[int, float]] = {}
        """For each session with a queue, the bytes written to it, and since when that number has stood still."""
        self._overflowed_sessions: set[int] = set()
        self._last_pushed: dict[int, tuple[Session, int]] = {}
        """By number, each session that was sent payloads, and the value of its ``frames_out`` once all are written."""
        self._to_write: list[Session] = []
        """The sessions with new frames. A step writes them itself, which saves a task switch."""
        self._wake_event = trio.Event()
        self._urgent_event = trio.Event()
        self._confirmed = trio.Event()
        self._is_finishing = False
        self._scope = trio.CancelScope()
        self.dropped_frames = 0

    def wake(self) -> None:
        """Signal that the application has work that must not wait."""
        self._urgent_event.set()
        self._wake_event.set()

    def wake_after_pause(self) -> None:
        """Signal that the application has messages to send, which may wait for others."""
        self._wake_event.set()

    def finish(self) -> None:
        """Send the remaining messages, wait for ``mark_confirmed``, and stop."""
        self._is_finishing = True
        self.wake()

    def abort(self) -> None:
        """Stop without sending the remaining messages."""
        self._scope.cancel()

    def mark_confirmed(self) -> None:
        """Signal that all peers have confirmed the last messages, or that the application has stopped waiting."""
        self._confirmed.set()

    async def run(self, address: Address) -> None:
        """Listen until ``finish`` is called, then report the stop and any error to the application."""
        failure = None
        try:
            port = await self._sessions.listen(*address)
            async with background_tasks() as nursery:
                self._nursery = nursery
                await nursery.start(self._sessions.run)
                await self._loop.call(partial(self._callbacks.on_listening, (address[0], port)))
                nursery.start_soon(self._run_heartbeat)
                with self._scope:
                    await self._send_published()
                    await self._confirmed.wait()
                    await self._sessions.stop()
        except Exception as error:
            failure = error
        finally:
            for number in list(self._last_pushed):
                self._count_unwritten(number)
        await self._loop.call(partial(self._callbacks.on_stopped, failure))

    def _admit(self, identity: Identity) -> tuple[str, str] | None:
        try:
            if identity.role != CLIENT and self._loop.call_blocking(partial(self._callbacks.admits, identity.node_key)):
                return None
        except TimeoutError:
            return "handshake_timeout", "the application is busy"
        return "not_admitted", "this key is not admitted"

    async def _deliver(self, events: Sequence[Event]) -> None:
        receivers = await self._run_protocol_step(partial(self._callbacks.handle, events))
        match events[0]:
            case Received(number):
                # Two readers that each waited for the session from which they read would deadlock.
                await self._wait_for_room(receivers - {number}, _READER_LIMIT)
            case SessionOpened(number) if session := self._sessions.get(number):
                session.limit_unsent(_SHORT_QUEUE_BYTES)
                session.on_frame_queued = self._to_write.append
            case SessionClosed(number):
                self._stalled_sessions.pop(number, None)
                self._progress.pop(number, None)
                self._overflowed_sessions.discard(number)
                self._count_unwritten(number)

    def _count_unwritten(self, number: int) -> None:
        """Report the frames that an ended session has left in its queue."""
        session, last = self._last_pushed.pop(number, (None, 0))
        if session is not None and (count := last - session.counters.frames_out) > 0:
            self.dropped_frames += count
            LOG.warning("the session with peer %s ended with %d frames unsent", session.identity.node_key.hex(), count)

    async def _run_heartbeat(self) -> None:
        while True:
            await trio.sleep(TICK_MS / 1_000)
            await self._run_protocol_step(partial(self._callbacks.handle, [TimerFired()]))
            for number, (session, _) in list(self._last_pushed.items()):
                self._idle_since_s(number, session)
                if number in self._overflowed_sessions and 2 * session.queued_bytes < _PUSH_LIMIT_BYTES:
                    self._overflowed_sessions.remove(number)
                    link = link_id(session.identity.node_key, session.identity.name)
                    await self._run_protocol_step(partial(self._callbacks.on_queue_recovered, link))

    def _idle_since_s(self, number: int, session: Session) -> float:
        """Return the time since which a session has taken nothing from its queue."""
        progress = self._progress.get(number)
        if progress is None or progress[0] != session.counters.bytes_out or not session.queued_bytes:
            progress = self._progress[number] = session.counters.bytes_out, trio.current_time()
        return progress[1]

    async def _send_published(self) -> None:
        is_last, pause_end_s = False, 0.0
        while not is_last:
            await self._wake_event.wait()
            await self._pause_until(pause_end_s)
            self._wake_event, self._urgent_event, is_last = trio.Event(), trio.Event(), self._is_finishing
            began_s = trio.current_time()
            receivers = await self._run_protocol_step(partial(self._callbacks.flush, False))
            if receivers:
                ended_s = trio.current_time()
                pause_end_s = ended_s + min(_PAUSE_FACTOR * (ended_s - began_s), _MAX_PAUSE_S)
            await self._wait_for_room(receivers, _PUBLISHER_LIMIT)
        # A slow peer may need longer for its queue than a confirmation may take.
        for number, (session, last) in list(self._last_pushed.items()) if self._waits else ():
            await self._wait_until_written(number, session, last)
        await self._run_protocol_step(partial(self._callbacks.flush, True))

    async def _pause_until(self, end_s: float) -> None:
        """Wait until a time, or until ``wake`` is called."""
        if trio.current_time() < end_s and not self._urgent_event.is_set():
            with trio.move_on_at(end_s):
                await self._urgent_event.wait()
            await trio.lowlevel.checkpoint()  # A publisher that has woken at the same time goes first.

    async def _end_when_written(self, number: int, session: Session, frames: int, sentence: str) -> None:
        await self._wait_until_written(number, session, frames)
        session.end("stopped", sentence)

    async def _wait_until_written(self, number: int, session: Session, frames: int) -> None:
        await self._wait_while(lambda: session.counters.frames_out < frames, number, session, _PUBLISHER_LIMIT)

    async def _run_protocol_step(self, step: Callable[[], list[Effect]]) -> set[int]:
        """Run a step of the protocol and apply its effects. Return the sessions to which it has pushed."""

        def run() -> set[int]:
            effects = step()
            self._effects.extend(effects)
            return {effect.session for effect in effects if isinstance(effect, Send) and effect.bulk}

        receivers = await self._loop.call(run)
        frames: dict[bytes, bytes] = {}
        while self._effects:
            match self._effects.popleft():
                case Send(number, payload, bulk=True):
                    frame = frames.get(payload) or frames.setdefault(payload, encode_frame(payload))
                    if not self._push(number, payload, frame):
                        self.dropped_frames += 1
                case Send(number, payload):
                    self._sessions.send(number, payload)
                case Dial(host, port):
                    self._sessions.dial(host, port)
                case Resolve(seed):
                    self._nursery.start_soon(self._resolve, seed)
                case Disconnect(number, code, sentence) if code == LEFT and number in self._last_pushed:
                    self._nursery.start_soon(self._end_when_written, number, *self._last_pushed[number], sentence)
                case Disconnect(number, code, sentence):
                    self._sessions.end(number, code, sentence)
        while self._to_write:
            self._to_write.pop().write_nowait()
        return receivers

    async def _resolve(self, seed: Address) -> None:
        try:
            entries = await trio.socket.getaddrinfo(*seed, type=trio.socket.SOCK_STREAM)
        except OSError:  # The dial of the same name reports it.
            return
        hosts = sorted({str(address[0]) for *_, address in entries})
        await self._loop.call(partial(self._callbacks.on_resolved, seed, hosts))

    def _push(self, number: int, payload: bytes, frame: bytes) -> bool:
        """Queue a frame of a payload on a session. Return False if the session has ended or its queue is full.

        A full queue takes no more until it is half empty. Otherwise the small first frame of a large payload would
        still fit, and the receiver would reserve space for pieces that never come.
        """
        session = self._sessions.get(number)
        if session is None or session.close_reason is not None or number in self._overflowed_sessions:
            return False
        is_awaited = self._waits and number not in self._stalled_sessions
        has_room = is_awaited or session.queued_bytes + len(frame) <= _PUSH_LIMIT_BYTES
        if has_room and session.send(payload, bulk=True, frame=frame):
            self._last_pushed[number] = session, session.counters.frames_out + session.queued_frames
            return True
        self._overflowed_sessions.add(number)
        LOG.warning("the queue for peer %s is full, so it is left behind", session.identity.node_key.hex())
        return False

    async def _wait_for_room(self, numbers: set[int], limit: _Limit) -> None:
        """Wait until these sessions have room, or have stalled. Their timeouts run concurrently."""
        for number in numbers if self._waits else ():
            session = self._sessions.get(number)
            if session is not None and (session.queued_bytes or number in self._stalled_sessions):
                await self._wait_while(partial(_is_full, session, limit), number, session, limit)

    async def _wait_while(self, condition: Callable[[], bool], number: int, session: Session, limit: _Limit) -> None:
        stalled, counters = self._stalled_sessions, session.counters
        if number in stalled and (
            session.queued_bytes < _SHORT_QUEUE_BYTES or counters.bytes_out > stalled[number] + _RECOVERY_BYTES
        ):
            del stalled[number]
        while condition() and session.close_reason is None and number not in stalled:
            sent_bytes, deadline = counters.bytes_out, self._idle_since_s(number, session) + limit.timeout_s
            # The writer gets a turn in any case, since this process may be the one that was paused.
            with trio.move_on_at(max(deadline, trio.current_time() + _WRITER_TURN_S)) as waiting:
                await session.wait_queued_below(session.queued_bytes)
            if waiting.cancelled_caught and counters.bytes_out == sent_bytes and number not in stalled:
                stalled[number], key = sent_bytes, session.identity.node_key.hex()
                LOG.warning("peer %s has read nothing for %g s; it may lose messages", key, limit.timeout_s)


def _is_full(session: Session, limit: _Limit) -> bool:
    return session.queued_bytes >= limit.queue_bytes


def _log(level: str, event: str, fields: tuple[tuple[str, str | int], ...]) -> None:
    """Log a transport event. Warnings are lowered to INFO, since peers often come and go in a mesh."""
    LOG.log(logging.ERROR if level == "error" else logging.INFO, "%s %s", event, dict(fields))
