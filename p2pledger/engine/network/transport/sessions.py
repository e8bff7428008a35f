"""All sessions of one node: it listens, dials its peers, and passes the events of ``events.py`` to one receiver.

Of two nodes, the one with the smaller key dials, so that their dials do not cross. The other dials too if there is no
session after a second, since the first may lack its address. A second session with the same key is refused
(``duplicate_session``). A failed dial is retried after 0.1 s, doubling up to 3 s, and at once if the address changes.
``dial`` tries once, and accepts any key: it is for addresses from ``discovery.py``. At most 1,024 sessions are open.
The last 64 are reserved for outbound ones, so that a flood of callers cannot isolate the node. One address gets only a
share of the sessions and handshakes (``callers.py``), and so do guests (``guests.py``).

One task writes for all sessions, so a broadcast costs one task switch rather than one per peer. The first frame in an
empty queue wakes it. It runs after the sending task yields, and does one non-blocking write for each session with new
frames. A session's own writer wakes only for the remainder: a full socket, a long queue or a modelled link.

With ``poll_with`` a node needs neither that task nor the readers. Its driver reads all sockets through one ``Poller``,
and calls ``flush`` for each session that it has sent to.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from itertools import count
from operator import methodcaller
from typing import Final

import trio

from p2pledger.engine.forking import release_after_fork
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import (
    CLIENT,
    DialFailed,
    Event,
    Identity,
    Received,
    SessionClosed,
    SessionOpened,
    TimedReceived,
)
from p2pledger.engine.network.handshake import Admission, LocalIdentity, Refused
from p2pledger.engine.network.shaping import Link
from p2pledger.engine.network.transport.callers import MAX_SESSIONS_PER_ADDRESS, Caller, Callers
from p2pledger.engine.network.transport.guests import GUEST_QUEUE_BYTES, GuestLimits
from p2pledger.engine.network.transport.listening import open_listeners
from p2pledger.engine.network.transport.log_limit import LogLimit
from p2pledger.engine.network.transport.opening import Address, CannotConnect, LogLine, connect, open_session
from p2pledger.engine.network.transport.poller import Poller
from p2pledger.engine.network.transport.session import (
    CLOSE_TIMEOUT_S,
    QUEUE_LIMIT_BYTES,
    CloseReason,
    Counters,
    Session,
)
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.messages import Submit
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

LinkFactory = Callable[[Identity], Link | None]
"""Returns the modelled link to a peer, or None if it is not shaped."""

_DIAL_GRACE_S: Final = 1.0
"""How long the node with the greater key waits for the other node to dial."""
_BACKOFF_S: Final = Backoff(0.1, 3.0)
"""The pauses between attempts to dial a peer."""
_BANNED_REFUSAL: Final = ("shunned", "this node is configured to block that peer")
"""The code and the message with which a shunned node is refused."""
MAX_HANDSHAKES: Final = 64
"""The maximum number of concurrent inbound handshakes. Further connections wait."""
_HANDSHAKE_SLOT_TIMEOUT_S: Final = 10.0
"""The longest wait for a handshake slot. By then a calling node or client has given up."""
MAX_SESSIONS: Final = 1_024
"""The maximum number of open sessions."""
_RESERVED_OUTBOUND_SESSIONS: Final = 64
"""The number of sessions that are reserved for outbound connections."""
_STREAM_SUBMISSIONS: Final = 32
"""The number of submissions without another message after which a client's session is deferrable (``poller.py``)."""
_is_submission: Final = methodcaller("startswith", bytes((0x93, Submit.type)))  # A MessagePack array of three.


@dataclass(slots=True)
class _DialTarget:
    """A peer that this node dials. ``changed`` is set, and replaced, when the address changes."""

    address: Address | None = None
    changed: trio.Event = field(default_factory=trio.Event)


class Sessions:
    """Listens, dials, and passes the sessions' events to ``deliver`` (see the module's docstring).

    ``deliver`` takes events in order and may wait: then nothing more is read from that peer. For each session it gets
    SessionOpened, any number of Received, SessionClosed; when the node stops, the rest may be missing.
    """

    def __init__(
        self,
        local: LocalIdentity,
        certificate: NodeCertificate,
        *,
        admit: Admission,
        deliver: Callable[[Sequence[Event]], Awaitable[None]],
        log: LogLine,
        queue_limit_bytes: int = QUEUE_LIMIT_BYTES,
        clock_us: Callable[[], int] | None = None,
        max_sessions: int = MAX_SESSIONS,
        max_sessions_per_address: int = MAX_SESSIONS_PER_ADDRESS,
        guest_of: Callable[[Identity], bytes] = lambda identity: b"",
    ) -> None:
        """Set up a node's sessions.

        With ``clock_us``, frames are delivered as ``TimedReceived``, with their arrival times. ``guest_of`` returns the
        party of an admitted guest.
        """
        self._local = local
        self._certificate = certificate
        self._admit = admit
        self._guest_of, self._guests = guest_of, GuestLimits(max_sessions)
        self._deliver = deliver
        self._log = log
        self._log_limit = LogLimit(lambda kind, count: log("warning", "omitted", (("kind", kind), ("count", count))))
        self._queue_limit_bytes = queue_limit_bytes
        self._clock_us = clock_us
        self._max_sessions = max_sessions
        self._link_of: LinkFactory | None = None
        self._numbers = count(1)
        self._sessions: dict[int, Session] = {}
        self._connected_keys: set[bytes] = set()
        self._banned: frozenset[bytes] = frozenset()
        self._dial_targets: dict[bytes, _DialTarget] = {}
        self._listeners: list[trio.SocketListener] = []
        self._callers = Callers(max_sessions_per_address, MAX_HANDSHAKES)
        self._pending_handshakes = 0
        self._accept_waiters = trio.lowlevel.ParkingLot()
        self._nursery: trio.Nursery | None = None
        self._polled: tuple[Poller, Callable[[Sequence[Received]], None]] | None = None
        self._to_flush: list[Session] = []
        self._idle_writer = trio.lowlevel.ParkingLot()
        self._session_ended = trio.Event()
        self._is_stopping = False
        self._ended_counters = Counters()
        self.on_refusal: Callable[[str], None] = lambda code: None
        """Called with the code whenever another node refuses this one in a handshake."""

    @property
    def open_count(self) -> int:
        return len(self._sessions)

    @property
    def counters(self) -> Counters:
        """The traffic counters summed over all sessions, including those that have ended."""
        total = Counters()
        total.add(self._ended_counters)
        for session in self._sessions.values():
            total.add(session.counters)
        return total

    def poll_with(self, poller: Poller, take: Callable[[Sequence[Received]], None]) -> None:
        """Leave reading and writing to the owner of a poller. Call it before ``run``.

        Frames then go to ``take`` instead of ``deliver``, and queued frames wait for ``flush``.
        """
        self._polled = poller, take

    async def listen(self, host: str, port: int) -> int:
        """Bind, and return the port; 0 picks a free one.

        Raises InvalidInput ``cannot_listen``. Accepting starts with ``run``.
        """
        try:
            listeners = await open_listeners(host, port)
        except OSError as error:
            raise InvalidInput(
                f"cannot listen on {host}:{port}",
                why=error.strerror or str(error),
                hint="Choose another port, or 0 for a free one",
                code="cannot_listen",
            ) from None
        # A name may stand for several addresses; with port 0 each would get another port.
        for extra in listeners[1:] if port == 0 else []:
            await extra.aclose()
        self._listeners += listeners[:1] if port == 0 else listeners
        for listener in self._listeners:
            release_after_fork(listener.socket)
        return int(listeners[0].socket.getsockname()[1])

    def set_peers(self, addresses: Mapping[bytes, Address]) -> None:
        """Replace the peers' addresses, by node key. Unchanged peers are not affected."""
        own_key = self._local.keypair.public_key
        for key in {*addresses, *self._dial_targets}:
            if key == own_key:
                continue
            called = self._dial_targets.get(key)
            if called is None:
                called = self._dial_targets[key] = _DialTarget()
                if self._nursery is not None and not self._is_stopping:
                    self._nursery.start_soon(self._dial, key, called)
            if called.address != addresses.get(key):
                called.address = addresses.get(key)
                called.changed.set()
                called.changed = trio.Event()

    def set_banned(self, keys: Iterable[bytes]) -> None:
        """Replace the set of refused node keys, and end their sessions. This simulates a partition.

        Nodes that are no longer refused are dialled at once.
        """
        before, self._banned = self._banned, frozenset(keys)
        for session in self._sessions.values():
            if session.identity.node_key in self._banned:
                session.end(*_BANNED_REFUSAL)
        for key, called in self._dial_targets.items():
            if (key in before) != (key in self._banned):
                called.changed.set()
                called.changed = trio.Event()

    def shape_links(self, link_of: LinkFactory | None) -> None:
        """Apply these modelled links to all open and new sessions. None disables shaping."""
        self._link_of = link_of
        for session in self._sessions.values():
            self._shape_session(session)

    def _shape_session(self, session: Session) -> None:
        session.set_link(None if self._link_of is None else self._link_of(session.identity))

    def get(self, number: int) -> Session | None:
        """Return a session, or None if it has ended."""
        return self._sessions.get(number)

    def send(self, number: int, payload: bytes, *, bulk: bool = False) -> bool:
        """Queue a frame like ``Session.send``. Also return False if the session has ended."""
        session = self._sessions.get(number)
        if session is None:
            return False
        is_queued = session.send(payload, bulk=bulk)
        if bulk and not is_queued and session.close_reason is None:
            dropped = session.counters.dropped_frames
            if dropped & (dropped - 1) == 0:  # 1, 2, 4, 8, ...: said, but not a million times.
                fields = (("session", number), ("name", session.identity.name), ("dropped_frames", dropped))
                self._log("warning", "frames_dropped", (*fields, ("dropped_bytes", session.counters.dropped_bytes)))
        return is_queued

    def flush(self, number: int) -> None:
        """Write the queued frames of a session, as far as its socket takes them now; its writer sends the rest."""
        session = self._sessions.get(number)
        if session is not None:
            session.write_nowait()

    def end(self, number: int, code: str, sentence: str) -> None:
        """End a session, unless it has ended already."""
        session = self._sessions.get(number)
        if session is not None:
            session.end(code, sentence)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Accept inbound connections and dial the peers, until ``stop`` is called."""
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                for listener in self._listeners:
                    nursery.start_soon(self._accept, listener)
                for key, called in self._dial_targets.items():
                    nursery.start_soon(self._dial, key, called)
                nursery.start_soon(self._flush_loop)
                nursery.start_soon(self._log_limit.run)
                task_status.started()
        finally:
            self._nursery = None
            for listener in self._listeners:
                listener.socket.close()

    async def stop(self) -> None:
        """Send the queued frames for at most a second, close all sessions, and let ``run`` return."""
        self._is_stopping = True
        for session in self._sessions.values():
            session.end("stopped", "this node stops")
        with trio.move_on_after(2 * CLOSE_TIMEOUT_S + 0.5):
            while self._sessions:
                await self._session_ended.wait()
        if self._nursery is not None:
            self._nursery.cancel_scope.cancel()

    def _schedule_flush(self, session: Session) -> None:
        if not self._to_flush:
            self._idle_writer.unpark_all()
        self._to_flush.append(session)

    async def _flush_loop(self) -> None:
        """Flush all sessions that have newly queued frames (see the module's docstring)."""
        while True:
            for session in self._to_flush:
                session.write_nowait()
            self._to_flush.clear()
            await self._idle_writer.park()

    async def _accept(self, listener: trio.SocketListener) -> None:
        assert self._nursery is not None
        while True:
            # Waiting callers use the file descriptors that sessions leave. Further ones wait in the kernel's queue.
            while self._pending_handshakes >= max(MAX_HANDSHAKES, MAX_SESSIONS - len(self._sessions)):
                await self._accept_waiters.park()
            try:
                raw = await listener.accept()
            except OSError as error:  # No file descriptor left, most likely: those that close will give some back.
                self._log("error", "accept_failed", (("sentence", str(error)),))
                await trio.sleep(_BACKOFF_S.first)
                continue
            release_after_fork(raw.socket)
            self._pending_handshakes += 1
            self._nursery.start_soon(self._handle_inbound, raw)

    async def _handle_inbound(self, raw: trio.SocketStream) -> None:
        # The errors of a handshake are in the log.
        with (
            raw.socket,
            self._callers.track_connection(raw) as caller,
            ExitStack() as pending,
            suppress(P2PLedgerError),
        ):
            pending.callback(self._release_pending_slot)
            if caller.pending >= caller.limit:
                caller.refused += 1
                if caller.refused.bit_count() == 1:  # 1, 2, 4, 8, ...: a flood fills no log.
                    self._log("warning", "too_many_connections", (("address", caller.group), ("count", caller.refused)))
                return
            with trio.move_on_after(_HANDSHAKE_SLOT_TIMEOUT_S) as waiting:
                await self._callers.begin_handshake(caller, pending)
            if not waiting.cancelled_caught:
                await self._run_connection(raw, is_server=True, expected_key=None, caller=caller, opened=pending.close)

    def _log_inbound_failure(self, level: str, event: str, fields: tuple[tuple[str, str | int], ...]) -> None:
        if level == "debug" or self._log_limit.take(event):
            self._log(level, event, fields)

    def _release_pending_slot(self) -> None:
        self._pending_handshakes -= 1
        self._accept_waiters.unpark_all()

    async def _dial(self, key: bytes, target: _DialTarget) -> None:
        retry_s, last_code = _BACKOFF_S.first, ""
        while not self._is_stopping:
            changed, address = target.changed, target.address
            if address is None or key in self._banned:
                await changed.wait()
                continue
            if key < self._local.keypair.public_key:
                # That one dials, if it knows this node's address.
                await trio.sleep(_DIAL_GRACE_S)
            if key in self._connected_keys:
                with trio.move_on_after(_DIAL_GRACE_S):
                    await self._session_ended.wait()
                continue
            try:
                raw = await connect(address)
                await self._run_connection(raw, is_server=False, expected_key=key, called=address)
                retry_s, last_code = _BACKOFF_S.first, ""
            except CannotConnect as error:
                # Once for each row of failures: a peer that is down for a day fills no log.
                if last_code != error.code:
                    self._log("warning", "dial_failed", (("key", key.hex()), ("sentence", str(error))))
                last_code = error.code
            except P2PLedgerError as error:
                last_code = error.code
            with trio.move_on_after(retry_s):
                await changed.wait()
            retry_s = _BACKOFF_S.first if changed.is_set() else _BACKOFF_S.after(retry_s)

    def dial(self, host: str, port: int) -> None:
        """Dial an address once, accepting any key. ``deliver`` gets SessionOpened, with ``called``, or DialFailed."""
        if self._nursery is not None and not self._is_stopping:
            self._nursery.start_soon(self._dial_once, (host, port))

    async def _dial_once(self, address: Address) -> None:
        met: list[bytes] = []
        try:
            raw = await connect(address)
            await self._run_connection(raw, is_server=False, expected_key=None, called=address, met=met)
        except P2PLedgerError as error:
            if not self._is_stopping:
                await self._deliver([DialFailed(*address, error.code, met[0] if met else b"")])

    async def _run_connection(
        self,
        raw: trio.SocketStream,
        *,
        is_server: bool,
        expected_key: bytes | None,
        called: Address | None = None,
        met: list[bytes] | None = None,
        caller: Caller | None = None,
        opened: Callable[[], None] | None = None,
    ) -> None:
        """Run one session from its handshake to its end. Raises the errors of ``open_session``.

        ``met`` gets the node key of the other end as soon as it is proved, whether there will be a session or not.
        Where nodes share keys, its name follows. ``opened`` is called when the handshake has succeeded.
        """
        held: list[bytes] = []
        counted: list[Caller] = []
        guest, guest_slot = b"", ExitStack()

        def admit(identity: Identity) -> tuple[str, str] | None:
            nonlocal guest
            key = identity.node_key + identity.name.encode() if self._local.shares_keys else identity.node_key
            if met is not None:
                met.append(key)
            kept = min(_RESERVED_OUTBOUND_SESSIONS, self._max_sessions // 4) if is_server else 0
            if len(self._sessions) >= self._max_sessions - kept:
                return "too_many_sessions", f"{len(self._sessions)} sessions are open here"
            if caller is not None and caller.sessions >= caller.limit:
                return "too_many_sessions", f"{caller.sessions} sessions from {caller.group} are open here"
            if identity.node_key in self._banned:
                return _BANNED_REFUSAL
            is_node = identity.role != CLIENT
            if is_node and key in self._connected_keys:
                return "duplicate_session", "a session with this node key is open"
            refusal = self._admit(identity)
            if refusal is None and caller is not None and (guest := self._guest_of(identity)):
                if refusal := self._guests.refusal(guest, caller):
                    return refusal
                guest_slot.enter_context(self._guests.track_session(guest, caller))
            if refusal is None and is_node:
                self._connected_keys.add(key)
                held.append(key)
            if refusal is None and caller is not None:
                caller.sessions += 1
                counted.append(caller)
            return refusal

        try:
            session = await open_session(
                raw,
                self._local,
                self._certificate,
                is_server=is_server,
                admit=admit,
                expected_key=expected_key,
                log=self._log_inbound_failure if is_server else self._log,
                queue_limit_bytes=self._queue_limit_bytes,
            )
            if opened is not None:
                opened()
            number = next(self._numbers)
            self._sessions[number] = session
            session.clock_us = self._clock_us
            session.on_frame_queued = self._schedule_flush if self._polled is None else None
            if self._link_of is not None:
                self._shape_session(session)
            try:
                if self._is_stopping:
                    session.end("stopped", "this node stops")
                elif session.identity.node_key in self._banned:
                    session.end(*_BANNED_REFUSAL)
                who = (("session", number), ("name", session.identity.name), ("key", session.identity.node_key.hex()))
                self._log("info", "session_opened", (*who, ("address", session.address)))
                host, _, port = session.address.rpartition(":")
                numbers = (host, int(port)) if port.isdecimal() else ("", 0)
                await self._deliver([SessionOpened(number, session.identity, not is_server, *numbers, called)])
                ending = await self._run_session(number, session, guest)
            finally:
                session.close()
                del self._sessions[number]
                self._ended_counters.add(session.counters)
                self._session_ended.set()
                self._session_ended = trio.Event()
            counters = session.counters
            is_fault = ending.code not in ("closed", "stopped", "tested", "introduced", "renewed")
            fields: list[tuple[str, str | int]] = [*who, ("code", ending.code), ("sentence", ending.sentence)]
            fields += [("bytes_in", counters.bytes_in), ("bytes_out", counters.bytes_out)]
            fields += [("dropped_frames", counters.dropped_frames), ("dropped_bytes", counters.dropped_bytes)]
            self._log("warning" if is_fault else "info", "session_closed", tuple(fields))
            await self._deliver([SessionClosed(number)])
        except Refused as refusal:
            self.on_refusal(refusal.code)
            raise
        finally:
            guest_slot.close()
            self._connected_keys.difference_update(held)
            for one in counted:
                one.sessions -= 1

    async def _run_session(self, number: int, session: Session, guest: bytes) -> CloseReason:
        clock_us = self._clock_us

        def events_of(payloads: list[bytes]) -> Sequence[Received]:
            if clock_us is None:
                return [Received(number, payload) for payload in payloads]
            now_us, begun = clock_us(), zip(payloads, session.first_byte_times_us, strict=True)
            return [TimedReceived(number, payload, begun_us, now_us) for payload, begun_us in begun]

        async def deliver_paced(payloads: list[bytes]) -> None:
            for event in events_of(payloads):
                await session.wait_queued_below(GUEST_QUEUE_BYTES // 4)
                await self._guests.pace(guest, len(event.payload))
                await self._deliver([event])

        if guest:
            session.limit_queue(GUEST_QUEUE_BYTES)
            return await session.run(deliver_paced)
        if self._polled is None:
            return await session.run(lambda payloads: self._deliver(events_of(payloads)))
        poller, take = self._polled
        submissions_in_a_row = 0

        def take_from_client(payloads: list[bytes]) -> None:
            nonlocal submissions_in_a_row
            only_submits = all(map(_is_submission, payloads))
            submissions_in_a_row = submissions_in_a_row + len(payloads) if only_submits else 0
            session.set_deferrable(is_deferrable=submissions_in_a_row >= _STREAM_SUBMISSIONS)
            take(events_of(payloads))

        if session.identity.role == CLIENT:
            return await session.run_polled(poller, take_from_client)
        return await session.run_polled(poller, lambda payloads: take(events_of(payloads)))
