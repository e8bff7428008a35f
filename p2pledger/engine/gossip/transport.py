"""The sockets of a gossip node, in Trio, and the backpressure between them.

Three kinds of task pass work to the protocol, on the application's loop, and apply its effects: the reader of each
session, the heartbeat, and one task that fetches published messages. A task then waits while a session to which it has
pushed has a full queue. A waiting reader slows its peer down through TCP, so a slow node holds back publishers several
hops away. A task whose own lane is short does not wait, so an origin that fills a queue holds back no other.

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
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from math import inf
from typing import Final, NamedTuple, Protocol

import trio

from p2pledger.engine.gossip.links import BODIES, LEFT, TICK_MS, Push, link_id, to_payloads
from p2pledger.engine.gossip.loops import AsyncioLoop, TrioLoop
from p2pledger.engine.gossip.membership import Resolve
from p2pledger.engine.gossip.outbox import Frame, Outbox
from p2pledger.engine.gossip.streams import WINDOW_BYTES
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.effects import Dial, Disconnect, Send
from p2pledger.engine.network.events import CLIENT, Event, Identity, Received, SessionClosed, SessionOpened, TimerFired
from p2pledger.engine.network.frames import HEADER_BYTES, encode_frame
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.transport.opening import Address
from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.network.transport.sessions import Sessions
from p2pledger.engine.node.effects import Effect
from p2pledger.engine.rpc.background import background_tasks
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.messages import PIECE_BYTES

LOG: Final = logging.getLogger("p2pledger.gossip")
_MIB: Final = 1_048_576
_PUSH_LIMIT_BYTES: Final = 48 * _MIB
_QUEUE_LIMIT_BYTES: Final = (_PUSH_LIMIT_BYTES + WINDOW_BYTES) * 4 // 3
"""A peer that is awaited may also fetch a whole window. A quarter remains for control messages."""
_RECENT_ENVELOPES: Final = 16
type _Lane = tuple[int, bytes]
"""A session's number, and a lane of its outbox."""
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
        self,
        local: LocalIdentity,
        program: TransportCallbacks,
        loop: TrioLoop | AsyncioLoop,
        *,
        waits: bool,
        max_bytes_per_s: int | None,
    ) -> None:
        self._waits = waits
        self._max_bytes_per_s = max_bytes_per_s
        self._paid_until_s: dict[int, float] = {}
        """For each session, the time until which the bytes that it has read use up its rate."""
        self._callbacks = program
        self._loop = loop
        self._sessions = Sessions(
            local,
            NodeCertificate.fresh(),
            admit=self._admit,
            deliver=self._deliver,
            log=_log,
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
        self._outboxes: dict[int, Outbox] = {}
        self._recent_frames: BoundedMap[int, tuple[bytes, Sequence[Frame]]] = BoundedMap(limit=_RECENT_ENVELOPES)
        """By the identity of an envelope: the envelope, which keeps that identity unique, and its frames."""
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
            for number in list(self._outboxes):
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
        if isinstance(events[0], SessionOpened) and (session := self._sessions.get(events[0].session)):
            session.limit_unsent(_SHORT_QUEUE_BYTES)
            session.on_frame_queued = self._to_write.append
            self._outboxes[events[0].session] = Outbox(session, self._nursery, self._to_frames)
        lanes = await self._run_protocol_step(partial(self._callbacks.handle, events))
        match events[0]:
            case Received(number):
                # Two readers that each waited for the session from which they read would deadlock.
                await self._wait_for_room([lane for lane in lanes if lane[0] != number], _READER_LIMIT)
                if self._max_bytes_per_s is not None:
                    await self._limit_rate(number, events, self._max_bytes_per_s)
            case SessionClosed(number):
                self._stalled_sessions.pop(number, None)
                self._progress.pop(number, None)
                self._paid_until_s.pop(number, None)
                self._overflowed_sessions.discard(number)
                self._count_unwritten(number)

    async def _limit_rate(self, number: int, events: Sequence[Event], bytes_per_s: int) -> None:
        """Pause a reader for the bytes that it has read. After a quiet time it may read a second's worth at once."""
        size_bytes = sum(HEADER_BYTES + len(event.payload) for event in events if isinstance(event, Received))
        since_s = max(self._paid_until_s.get(number, -inf), trio.current_time() - 1)
        self._paid_until_s[number] = since_s + size_bytes / bytes_per_s
        await trio.sleep_until(self._paid_until_s[number])

    def _count_unwritten(self, number: int) -> None:
        """Report the frames that an ended session has left in its queue."""
        outbox = self._outboxes.pop(number, None)
        if outbox is not None and (count := outbox.unwritten_frames):
            self.dropped_frames += count
            key = outbox.session.identity.node_key.hex()
            LOG.warning("the session with peer %s ended with %d frames unsent", key, count)

    async def _run_heartbeat(self) -> None:
        while True:
            await trio.sleep(TICK_MS / 1_000)
            await self._run_protocol_step(partial(self._callbacks.handle, [TimerFired()]))
            self._recent_frames.clear()
            for number, outbox in list(self._outboxes.items()):
                self._idle_since_s(number, outbox.session)
                if number in self._overflowed_sessions and 2 * outbox.queued_bytes < _PUSH_LIMIT_BYTES:
                    self._overflowed_sessions.remove(number)
                    link = link_id(outbox.session.identity.node_key, outbox.session.identity.name)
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
            lanes = await self._run_protocol_step(partial(self._callbacks.flush, False))
            if lanes:
                ended_s = trio.current_time()
                pause_end_s = ended_s + min(_PAUSE_FACTOR * (ended_s - began_s), _MAX_PAUSE_S)
            await self._wait_for_room(lanes, _PUBLISHER_LIMIT)
        # A slow peer may need longer for its queue than a confirmation may take.
        for number, outbox in list(self._outboxes.items()) if self._waits else ():
            await self._wait_until_written(number, outbox)
        await self._run_protocol_step(partial(self._callbacks.flush, True))

    async def _pause_until(self, end_s: float) -> None:
        """Wait until a time, or until ``wake`` is called."""
        if trio.current_time() < end_s and not self._urgent_event.is_set():
            with trio.move_on_at(end_s):
                await self._urgent_event.wait()
            await trio.lowlevel.checkpoint()  # A publisher that has woken at the same time goes first.

    async def _end_when_written(self, number: int, outbox: Outbox, sentence: str) -> None:
        await self._wait_while(lambda: outbox.has_unwritten, number, outbox, _PUBLISHER_LIMIT)
        outbox.session.end("stopped", sentence)

    async def _wait_until_written(self, number: int, outbox: Outbox) -> None:
        """Wait until a session has written as much as waits now. More may arrive for it meanwhile."""
        counters = outbox.session.counters
        end = counters.bytes_out + outbox.queued_bytes + outbox.body_bytes
        await self._wait_while(
            lambda: outbox.has_unwritten and counters.bytes_out < end, number, outbox, _PUBLISHER_LIMIT
        )

    async def _run_protocol_step(self, step: Callable[[], list[Effect]]) -> set[_Lane]:
        """Run a step of the protocol and apply its effects. Return the lanes into which it has pushed."""

        def run() -> set[_Lane]:
            effects = step()
            self._effects.extend(effects)
            return {(effect.session, effect.lane) for effect in effects if isinstance(effect, Push)}

        lanes = await self._loop.call(run)
        while self._effects:
            match self._effects.popleft():
                case Push(number, lane, data, stream_id):
                    if not self._push(number, lane, data, stream_id):
                        self.dropped_frames += -(-len(data) // PIECE_BYTES)
                case Send(number, payload, overtakes=False) if outbox := self._outboxes.get(number):
                    outbox.send(payload)
                    if outbox.queued_bytes > _QUEUE_LIMIT_BYTES:
                        outbox.session.end("queue_overflow", "the peer does not read what it is sent")
                case Send(number, payload):
                    self._sessions.send(number, payload)
                case Dial(host, port):
                    self._sessions.dial(host, port)
                case Resolve(seed):
                    self._nursery.start_soon(self._resolve, seed)
                case Disconnect(number, code, sentence) if code == LEFT and number in self._outboxes:
                    self._nursery.start_soon(self._end_when_written, number, self._outboxes[number], sentence)
                case Disconnect(number, code, sentence):
                    self._sessions.end(number, code, sentence)
        while self._to_write:
            self._to_write.pop().write_nowait()
        return lanes

    async def _resolve(self, seed: Address) -> None:
        try:
            entries = await trio.socket.getaddrinfo(*seed, type=trio.socket.SOCK_STREAM)
        except OSError:  # The dial of the same name reports it.
            return
        hosts = sorted({str(address[0]) for *_, address in entries})
        await self._loop.call(partial(self._callbacks.on_resolved, seed, hosts))

    def _to_frames(self, data: bytes) -> Sequence[Frame]:
        """Split an envelope, once for all sessions that get it at about the same time."""
        if id(data) not in self._recent_frames:
            frames = [(payload, encode_frame(payload)) for payload in to_payloads(data)]
            self._recent_frames.put(id(data), (data, frames))
        return self._recent_frames[id(data)][1]

    def _push(self, number: int, lane: bytes, data: bytes, stream_id: bytes) -> bool:
        """Queue an envelope on a session. Return False if the session has ended or its queue is full.

        A full queue takes no more for its long lanes until it is half empty.
        """
        outbox = self._outboxes.get(number)
        if outbox is None or outbox.session.close_reason is not None:
            return False
        if lane == BODIES:
            has_room = outbox.body_bytes <= 2 * WINDOW_BYTES
        else:
            is_awaited = self._waits and number not in self._stalled_sessions
            is_short = outbox.lane_bytes(lane) < _SHORT_QUEUE_BYTES
            if number in self._overflowed_sessions and not is_short:
                return False
            has_room = outbox.queued_bytes + len(data) <= _PUSH_LIMIT_BYTES + WINDOW_BYTES * (is_awaited or is_short)
        if has_room:
            outbox.push(lane, data, stream_id)
        elif number not in self._overflowed_sessions:
            self._overflowed_sessions.add(number)
            LOG.warning("the queue for peer %s is full, so it is left behind", outbox.session.identity.node_key.hex())
        return has_room

    async def _wait_for_room(self, lanes: Iterable[_Lane], limit: _Limit) -> None:
        """Wait until these lanes have room, or their sessions have stalled. The timeouts run concurrently."""
        for number, lane in lanes if self._waits else ():
            outbox = self._outboxes.get(number)
            if outbox is not None and (outbox.queued_bytes or number in self._stalled_sessions):
                await self._wait_while(partial(_is_full, outbox, lane, limit), number, outbox, limit)

    async def _wait_while(self, condition: Callable[[], bool], number: int, outbox: Outbox, limit: _Limit) -> None:
        session = outbox.session
        stalled, counters = self._stalled_sessions, session.counters
        if number in stalled and (
            outbox.queued_bytes < _SHORT_QUEUE_BYTES or counters.bytes_out > stalled[number] + _RECOVERY_BYTES
        ):
            del stalled[number]
        while condition() and session.close_reason is None and number not in stalled:
            sent_bytes, deadline = counters.bytes_out, self._idle_since_s(number, session) + limit.timeout_s
            # The writer gets a turn in any case, since this process may be the one that was paused.
            with trio.move_on_at(max(deadline, trio.current_time() + _WRITER_TURN_S)) as waiting:
                await outbox.wait_for_progress()
            if waiting.cancelled_caught and counters.bytes_out == sent_bytes and number not in stalled:
                stalled[number], key = sent_bytes, session.identity.node_key.hex()
                LOG.warning("peer %s has read nothing for %g s; it may lose messages", key, limit.timeout_s)


def _is_full(outbox: Outbox, lane: bytes, limit: _Limit) -> bool:
    if lane == BODIES:
        return outbox.body_bytes >= WINDOW_BYTES
    return outbox.queued_bytes >= limit.queue_bytes and outbox.lane_bytes(lane) >= _SHORT_QUEUE_BYTES


def _log(level: str, event: str, fields: tuple[tuple[str, str | int], ...]) -> None:
    """Log a transport event. Warnings are lowered to INFO, since peers often come and go in a mesh."""
    LOG.log(logging.ERROR if level == "error" else logging.INFO, "%s %s", event, dict(fields))
