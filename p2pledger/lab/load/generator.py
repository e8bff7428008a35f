"""Open-loop load: every trade has a moment at which it is due, whatever happened to those before it.

The latency of a trade runs from that moment to the moment at which the client that sent it has seen it final. If the
ledger, or this generator, stalls, then trades that fall due meanwhile wait, and their waiting is counted. Nothing is
sent later because something else was slow.

    waiting    not due yet, or not signed yet
    sent       given to a node, outcome unknown
    committed  final, all operations executed
    rejected   final with a reason, or refused at the edge with one that no retry can cure
    given_up   its client stopped waiting after ``max_wait_s``; if it turns out to be on the ledger, it is committed

A gateway is one client with a home node. It sends what is due in groups, because a message costs the same whatever it
carries. *Busy* is not an outcome, nor is ``block_full``, which leaves the trade unexecuted. The gateway then slows down
as the library does (``engine/rpc/send_window.py``): trades wait in its backlog, oldest first, while their clocks run.
One that has used up two thirds of its client's timeout there is not sent any more, and will be given up.
If the gateway's node goes away, it connects to the next one and sends everything again that it has not seen final:
a transaction is executed once, whatever the number of copies, and every session that submitted it is told its outcome.

``Generator`` keeps only the orders that have not ended. ``Load`` also keeps every order and its outcome.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from enum import IntEnum
from functools import partial
from heapq import heappop, heappush
from itertools import repeat, takewhile
from math import inf
from operator import attrgetter
from struct import iter_unpack
from time import perf_counter
from typing import Final, NamedTuple, Protocol, overload

import trio

from p2pledger.engine.rpc.send_window import MIN_WINDOW, SendWindow
from p2pledger.lab.load.direct import DirectSession, read_for
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.timer import SleepUntil
from p2pledger.primitives.chain.messages import Settled
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.reasons import Reason

_SLOT_S: Final = 0.005
"""Trades that fall due within this time share one message. None is sent before it is due."""
_MAX_AT_ONCE: Final = 500
"""Most orders in one message."""
_SIGNED_AHEAD: Final = 100_000
"""Orders that are signed before the window opens; further ones are signed as these are sent."""
_MIN_SIGNED_AHEAD: Final = 1_000
_SIGNING_SLICE_S: Final = 0.0002
"""Time after which signing gives way to sending and listening, unless a fifth of the slot is longer."""
_SIGNING_PAUSE_S: Final = 0.005
_RECONNECT_S: Final = 0.2
"""Pause before a gateway connects again."""
_LEAD_S: Final = 0.1
"""The seconds by which the opening of the window is announced in advance."""
_MAX_BLOCKING_S: Final = 0.025
"""The longest time for which a generator that may block keeps the other tasks of its process waiting."""
_MIN_PAUSE_MS: Final = 5
_USEFUL_SHARE: Final = 2 / 3
"""The share of a client's timeout after which a backlogged order would probably be final too late."""


class State(IntEnum):
    WAITING = 0
    SENT = 1
    COMMITTED = 2
    REJECTED = 3
    GIVEN_UP = 4


# Plain integers and sets, for the loops over single orders: looking up an enum's member costs more than the rest.
_COMMITTED, _REJECTED = int(State.COMMITTED), int(State.REJECTED)
_window_of: Final = attrgetter("window")
_BLOCK_FULL: Final = int(Reason.BLOCK_FULL)
_LATER: Final = frozenset(map(int, (Reason.BUSY, Reason.NOT_READY)))
_ON_ITS_WAY: Final = frozenset(map(int, (Reason.OK, Reason.ALREADY_PENDING, Reason.DUPLICATE)))
"""The admission codes after which the node will report the outcome to this session."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """A transaction's outcome: its height and its code."""

    id: bytes
    height: int
    code: int


class Outcomes(Sequence[Outcome]):
    """The outcomes of many transactions of one height, in the node's column format: ids of 32 bytes, codes of 4.

    As a sequence, it creates each ``Outcome`` on access.
    """

    __slots__ = ("codes", "height", "ids")

    def __init__(self, height: int, ids: bytes, codes: bytes) -> None:
        self.height = height
        self.ids = ids
        self.codes = codes

    def __len__(self) -> int:
        return len(self.ids) // 32

    @overload
    def __getitem__(self, index: int) -> Outcome: ...
    @overload
    def __getitem__(self, index: slice) -> list[Outcome]: ...
    def __getitem__(self, index: int | slice) -> Outcome | list[Outcome]:
        if isinstance(index, slice):
            return [self[at] for at in range(*index.indices(len(self)))]
        at = range(len(self))[index]
        code = int.from_bytes(self.codes[4 * at : 4 * at + 2], "big")
        return Outcome(self.ids[32 * at : 32 * at + 32], self.height, code)


class Session(Protocol):
    """A gateway's client that needs a task for each submission. ``DirectSession`` is the cheaper alternative.

    A lost connection raises P2PLedgerError or trio.BrokenResourceError.
    """

    async def submit(self, transactions: Sequence[bytes]) -> tuple[Sequence[int], int]:
        """Submit transactions.

        Return an admission code for each, and the milliseconds to wait before retrying busy ones.
        """

    async def next_outcomes(self) -> Sequence[Outcome]:
        """Waits for final outcomes of what this session submitted."""


Connect = Callable[[int], AbstractAsyncContextManager[Session | DirectSession]]
"""A function that opens a session with the node of this index. It raises P2PLedgerError or OSError on failure."""


@dataclass(frozen=True, slots=True)
class LoadResult:
    """The result of the window. Latencies are of committed trades, in seconds, unsorted."""

    submitted: int
    committed: int
    rejected: dict[str, int]
    timed_out: int
    unfinished: int
    latencies_s: list[float]
    window_s: float
    last_final_s: float
    """The seconds from the opening of the window to the last outcome."""
    lags_s: list[float]
    """For each message, how late the generator sent its first trade."""

    @property
    def send_lag_s(self) -> float:
        """The longest of ``lags_s``."""
        return max(self.lags_s, default=0.0)


def percentile(ordered: Sequence[float], share: float) -> float:
    """Return the nearest-rank percentile of the samples; 0 if there are none."""
    if not ordered:
        return 0.0
    rank = max(1, -(-len(ordered) * share // 1))
    return ordered[min(len(ordered), int(rank)) - 1]


@dataclass(slots=True)
class Flight:
    """A signed order that has not ended. ``due_s`` counts from the opening of the window."""

    number: int
    order: Order
    due_s: float
    gateway: _Gateway | None = None
    is_given_up: bool = False
    window: SendWindow | None = None
    """The send window for retries in which this order holds a slot, after a full block deferred it; otherwise None."""


class Ended(NamedTuple):
    """Orders that ended together, so many seconds after the opening of the window. Refusals have no ``height``."""

    flights: Sequence[Flight]
    codes: Sequence[int]
    height: int | None
    ended_s: float


class _Backlog:
    """A queue of orders, by number, that wait for room in a send window."""

    def __init__(self, window: SendWindow) -> None:
        self.window = window
        self.numbers: list[int] = []
        """The order numbers, as a heap."""
        self.is_filled = trio.Event()
        self.sheds = False
        """Whether the node has been overloaded.

        Orders that would be too late are then dropped in favour of newer ones.
        """

    def add(self, numbers: Iterable[int], *, sheds: bool = False) -> None:
        self.sheds |= sheds
        for number in numbers:
            heappush(self.numbers, number)
        self.is_filled.set()


class _Gateway:
    """One client: its home node, and the orders that it holds back."""

    def __init__(self, index: int, home: int) -> None:
        self.index = index
        self.node = home
        self.send: Callable[[Sequence[int]], None] | None = None
        """Sends orders by number; None while there is no session. A new session first resends all unfinished orders."""
        self.begin_session()

    def begin_session(self) -> None:
        self.unadmitted = _Backlog(SendWindow())
        self.deferred = _Backlog(SendWindow(MIN_WINDOW))


class Generator:
    """Sends ``count`` orders through ``gateways`` clients, each when it is due, and tracks them to their outcomes.

    ``moments`` has each order's due time, ascending, in seconds after the opening of the window; without ``count`` they
    are all read at once. Orders that fall due within ``slot_s`` share a message; it may be changed at any time. With
    ``tries_again``, orders that meet a busy node or a full block are sent again. ``sleep_until`` waits for the next due
    time. An order is taken from ``orders`` at most ``signed_ahead_s`` before it is due. One that was given up is
    forgotten after ``remembered_s`` more seconds, and passed to ``on_forgotten``.

    ``may_block`` saves processor time by delaying other tasks for up to 25 ms. Use it if none of them measures time.
    """

    def __init__(
        self,
        orders: Iterator[Order],
        *,
        moments: Iterable[float],
        nodes: int,
        gateways: int,
        connect: Connect,
        max_wait_s: float = 30.0,
        slot_s: float = _SLOT_S,
        signed_ahead: int = _SIGNED_AHEAD,
        tries_again: bool = True,
        sleep_until: SleepUntil = trio.sleep_until,
        count: int | None = None,
        signed_ahead_s: float = inf,
        remembered_s: float = inf,
        may_block: bool = False,
    ) -> None:
        if count is None:
            moments = list(moments)
            count = len(moments)
        self._source, self._moments = orders, iter(moments)
        self._connect = connect
        self._nodes = nodes
        self._max_wait_s = max_wait_s
        self.slot_s = slot_s
        self._signed_ahead, self._signed_ahead_s = signed_ahead, signed_ahead_s
        self._remembered_s = remembered_s
        self._tries_again = tries_again
        self._sleep_until = sleep_until
        self._may_block = may_block
        self._direct_sessions: dict[int, DirectSession] = {}
        self._is_signing = False
        self.count = count
        self._waiting: deque[Flight] = deque()
        self._signed = 0
        self.flights: dict[int, Flight] = {}
        """The orders that were sent and have not ended, by number."""
        self._by_id: dict[bytes, Flight] = {}
        self.gateways = [_Gateway(i, i % nodes) for i in range(gateways)]
        self.on_ended: Callable[[Ended], None] = lambda ended: None
        """A callback for ended orders. It gets each once, in groups, to save processor time that the nodes need."""
        self.on_settled: Callable[[Settled], None] = lambda message: None
        """Called with the outcomes that a direct session receives, which also name the rules of refusals."""
        self.on_forgotten: Callable[[Flight], None] = lambda flight: None
        self.on_lag: Callable[[float], None] = lambda lag_s: None
        """Called for each message, with the seconds by which its first order left late."""
        self.on_sent: Callable[[Sequence[float], float], None] = lambda due_s, sent_s: None
        """Called for each message, with its orders' due times and the time at which it left."""
        self.started_s = 0.0
        self.last_final_s = 0.0
        self.last_height = 0
        self.sent = 0
        self.pending = count
        self.opened = trio.Event()
        """Set when the window opens and ``started_s`` is known."""
        self.all_ended = trio.Event()
        self._closing = False
        self._begin_records()
        self._next_due_s = next(self._moments, inf)

    def _begin_records(self) -> None:
        """Start the per-order records. This is a hook for the subclass ``Load``."""

    # --- signing ----------------------------------------------------------------------------------------------------

    async def sign_ahead(self) -> None:
        """Signs the first orders, so that signing does not compete with the ledger while it is measured."""
        while self._signed < self._signed_ahead and self._sign(100, self._signed_ahead_s):
            await trio.lowlevel.checkpoint()

    def _sign(self, count: int, until_s: float) -> list[Flight]:
        """Take at most ``count`` orders that are due by ``until_s``."""
        moments, count = list[float](), min(count, self.count - self._signed)
        while len(moments) < count and self._next_due_s <= until_s:
            moments.append(self._next_due_s)
            self._next_due_s = next(self._moments, inf)
        numbers = range(self._signed, self._signed + len(moments))
        flights = list(map(Flight, numbers, self._source, moments, strict=False))
        assert len(flights) == len(numbers), "there are fewer orders than were announced"
        assert inf not in moments, "there are fewer moments than were announced"
        self._waiting += flights
        self._signed = numbers.stop
        return flights

    async def _sign_the_rest(self) -> None:
        ahead = max(self._signed_ahead, _MIN_SIGNED_AHEAD)
        step = 1
        while self._signed < self.count:
            until_s = trio.current_time() - self.started_s + self._signed_ahead_s
            if (lacking := ahead - len(self._waiting)) > 0:
                began_s = perf_counter()
                signed = len(self._sign(min(step, lacking), until_s))
                slice_s = max(_SIGNING_SLICE_S, self.slot_s / 5)
                step = max(1, min(2 * step, int(signed * slice_s / max(perf_counter() - began_s, 1e-6))))
            self._is_signing = len(self._waiting) < ahead and self._next_due_s <= until_s
            await trio.sleep(0 if self._is_signing else _SIGNING_PAUSE_S)
        self._is_signing = False

    # --- the window -------------------------------------------------------------------------------------------------

    async def run(self, start_s: float | None = None) -> None:
        """Connects all gateways, opens the window, and returns when every trade has ended or was given up.

        ``start_s`` fixes the opening, on Trio's clock. If the gateways connect after it, that counts as lag.
        """
        async with trio.open_nursery() as nursery:
            for gateway in self.gateways:
                await nursery.start(self._run_gateway, gateway)
            self.started_s = trio.current_time() + _LEAD_S if start_s is None else start_s
            nursery.start_soon(self._sign_the_rest)
            if start_s is not None:
                await trio.sleep_until(start_s - _LEAD_S)
            self.opened.set()
            nursery.start_soon(self._give_up)
            await self._send_what_is_due()
            await self.all_ended.wait()
            self._closing = True
            nursery.cancel_scope.cancel()

    async def _send_what_is_due(self) -> None:
        slot, slot_ends_s, waiting = 0, self.started_s, self._waiting
        blocks_until_s = -inf
        while self.sent < self.count:
            while not waiting:  # noqa: ASYNC110
                await trio.sleep(_SIGNING_SLICE_S)
            sends_at_s = max(slot_ends_s, self.started_s + waiting[0].due_s)
            if sends_at_s > blocks_until_s or not self._block_until(sends_at_s):
                await self._sleep_until(sends_at_s)
                blocks_until_s = sends_at_s + _MAX_BLOCKING_S
            now = trio.current_time()
            self.on_lag(now - self.started_s - waiting[0].due_s)
            # A slot's trades go through one gateway, the next slot's through the next.
            gateway, first = self.gateways[slot % len(self.gateways)], self.sent
            # The first of them is due: that is what was waited for, whatever rounding says.
            elapsed_s = max(now - self.started_s, waiting[0].due_s)
            due_s = []
            while waiting and waiting[0].due_s <= elapsed_s:
                flight = waiting.popleft()
                due_s.append(flight.due_s)
                flight.gateway = gateway
                self.flights[flight.number] = self._by_id[flight.order.id] = flight
            self.sent = flight.number + 1
            self._note_state(range(first, self.sent), State.SENT)
            if gateway.send is not None:
                gateway.send(range(first, self.sent))
            self.on_sent(due_s, elapsed_s)
            slot, slot_ends_s = slot + 1, now + self.slot_s

    def _block_until(self, moment_s: float) -> bool:
        """Serve the sessions without Trio until a moment. Return False if a task of the generator has work instead."""
        if not self._may_block or self._is_signing or len(self._direct_sessions) < len(self.gateways):
            return False
        for gateway in self.gateways:
            if gateway.unadmitted.numbers or gateway.deferred.numbers:
                return False
        return read_for(self._direct_sessions, moment_s - trio.current_time())

    def due_by(self, elapsed_s: float) -> int:
        """Return how many signed orders are due by this time, in seconds after the opening of the window."""
        return self.sent + sum(1 for _ in takewhile(lambda flight: flight.due_s <= elapsed_s, self._waiting))

    async def _give_up(self) -> None:
        """Mark orders as given up when their time is over. The connection stays open, so a late outcome is still
        seen.
        """
        oldest = forgotten = 0
        while True:
            await trio.sleep(0.25)
            overdue_s, overdue = trio.current_time() - self.started_s - self._max_wait_s, []
            while oldest < self.sent:
                if (flight := self.flights.get(oldest)) is not None:
                    if flight.due_s >= overdue_s:
                        break
                    flight.is_given_up = True
                    overdue.append(oldest)
                oldest += 1
            self._note_state(overdue, State.GIVEN_UP)
            self._count_ended(len(overdue))
            while forgotten < oldest:
                if (flight := self.flights.get(forgotten)) is not None:
                    if flight.due_s >= overdue_s - self._remembered_s:
                        break
                    self._forget(flight)
                forgotten += 1

    def _forget(self, flight: Flight) -> None:
        del self.flights[flight.number]
        self._by_id.pop(flight.order.id, None)
        if flight.window is not None:
            flight.window.release(1)
        self.on_forgotten(flight)

    def _note_state(self, numbers: Sequence[int], state: State) -> None:
        """Record a change of the orders' state. This is a hook for the subclass ``Load``."""

    def _count_ended(self, count: int) -> None:
        self.pending -= count
        if count and self.pending == 0:
            self.all_ended.set()

    # --- outcomes ---------------------------------------------------------------------------------------------------

    def seen_final(self, outcome: Outcome) -> None:
        """Record that a client has seen a trade final. A repetition changes nothing."""
        self._seen((outcome.id,), (outcome.code,), outcome.height)

    def _seen_all(self, outcomes: Outcomes | Settled) -> None:
        """Record that a client has seen several trades final. A repetition changes nothing."""
        if isinstance(outcomes, Settled):
            self.on_settled(outcomes)
        ids = [identifier for (identifier,) in iter_unpack("32s", outcomes.ids)]
        self._seen(ids, [code for code, _ in iter_unpack(">HH", outcomes.codes)], outcomes.height)

    def _seen(self, ids: Iterable[bytes], codes: Sequence[int], height: int) -> None:
        self.last_height = max(self.last_height, height)
        found = list(map(self._by_id.pop, ids, repeat(None)))
        flights = list(filter(None, found))
        if len(flights) < len(found):
            codes = [code for flight, code in zip(found, codes, strict=True) if flight]
        if self._tries_again and _BLOCK_FULL in codes:
            flights, codes = self._without_deferred(flights, codes)
        if flights:
            self.last_final_s = trio.current_time()
            self._end(Ended(flights, codes, height, self.last_final_s - self.started_s))

    def _without_deferred(self, flights: list[Flight], codes: Sequence[int]) -> tuple[list[Flight], list[int]]:
        """Schedule the orders that a full block deferred for another attempt, and return the others."""
        again: dict[_Gateway, list[int]] = {}
        others, their_codes = [], []
        for flight, code in zip(flights, codes, strict=True):
            if code == _BLOCK_FULL and flight.gateway is not None:
                self._by_id[flight.order.id] = flight
                if flight.window is not None:
                    flight.window.release(1, refused=1)
                    flight.window = None
                again.setdefault(flight.gateway, []).append(flight.number)
            else:
                others.append(flight)
                their_codes.append(code)
        for gateway, numbers in again.items():
            gateway.deferred.add(numbers, sheds=True)
        return others, their_codes

    def _end(self, ended: Ended) -> None:
        flights = self.flights
        self._count_ended([flights.pop(flight.number).is_given_up for flight in ended.flights].count(False))
        for window in filter(None, map(_window_of, ended.flights)):
            window.release(1, accepted=1)
        self.on_ended(ended)

    # --- gateways ---------------------------------------------------------------------------------------------------

    async def _run_gateway(
        self, gateway: _Gateway, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        first = True
        while not self._closing:
            try:
                async with self._connect(gateway.node) as session:
                    if first:
                        first = False
                        task_status.started()
                    await self._converse(gateway, session)
            except* P2PLedgerError, OSError, trio.BrokenResourceError, trio.ClosedResourceError:
                gateway.node = (gateway.node + 1) % self._nodes
            await trio.sleep(_RECONNECT_S)

    async def _converse(self, gateway: _Gateway, session: Session | DirectSession) -> None:
        """Send and listen until the session is lost."""
        gateway.begin_session()
        backlog, flights = gateway.unadmitted, self.flights
        if isinstance(session, DirectSession):
            session.on_answer = partial(self._handle_answer, backlog)
            session.on_settled = self._seen_all

        def submit(numbers: Sequence[int]) -> None:
            backlog.window.acquire(len(numbers))
            transactions = [flights[number].order.data for number in numbers]
            if isinstance(session, DirectSession):
                session.submit_nowait(numbers, transactions)
            else:  # The next group does not wait for the answer.
                nursery.start_soon(self._submit, backlog, session, numbers, transactions)

        def send(numbers: Sequence[int]) -> None:
            if backlog.numbers or len(numbers) > backlog.window.free_slots(_MAX_AT_ONCE):
                backlog.add(numbers)
            elif numbers:
                submit(numbers)

        def send_deferred(numbers: Sequence[int]) -> None:
            window = gateway.deferred.window
            for flight in map(self.flights.__getitem__, numbers):
                if flight.window is not window:
                    flight.window = window
                    window.acquire(1)
            send(numbers)

        async with trio.open_nursery() as nursery:
            gateway.send = send
            try:
                # What was sent to another node may or may not have reached the others: it is sent again.
                send([number for number, flight in self.flights.items() if flight.gateway is gateway])
                nursery.start_soon(self._drain, backlog, submit)
                nursery.start_soon(self._drain, gateway.deferred, send_deferred)
                await (self._watch(session) if isinstance(session, DirectSession) else self._listen(session))
            finally:
                gateway.send = None

    async def _drain(self, backlog: _Backlog, send: Callable[[Sequence[int]], None]) -> None:
        while True:
            await backlog.is_filled.wait()
            await backlog.window.wait()
            room, numbers = backlog.window.free_slots(_MAX_AT_ONCE), list[int]()
            oldest_s = trio.current_time() - self.started_s - _USEFUL_SHARE * self._max_wait_s
            while backlog.numbers and len(numbers) < room:
                if (flight := self.flights.get(heappop(backlog.numbers))) is None:
                    continue
                if flight.due_s >= oldest_s or not backlog.sheds:
                    numbers.append(flight.number)
                elif flight.window is not None:
                    flight.window.release(1)
                    flight.window = None
            if numbers:
                send(numbers)
            if not backlog.numbers:
                backlog.is_filled, backlog.sheds = trio.Event(), False

    async def _submit(
        self, backlog: _Backlog, session: Session, numbers: Sequence[int], transactions: Sequence[bytes]
    ) -> None:
        self._handle_answer(backlog, numbers, *await session.submit(transactions))

    def _handle_answer(
        self, backlog: _Backlog, numbers: Sequence[int], codes: Sequence[int], retry_after_ms: int
    ) -> None:
        """Apply a node's admission codes, and return the orders' slots to the send window."""
        again = self._refused(numbers, codes) if any(codes) else ()
        if again:
            backlog.add(again, sheds=Reason.BUSY in codes)
        accepted, pause_ms = len(numbers) - len(again), max(retry_after_ms, _MIN_PAUSE_MS)
        backlog.window.release(len(numbers), accepted=accepted, refused=len(again), pause_ms=pause_ms)

    def _refused(self, numbers: Sequence[int], codes: Sequence[int]) -> list[int]:
        """Handle a partly refused submission: end the rejected orders, and return those to send again."""
        again = []
        refused: dict[int, int] = {}  # An order that was deferred twice can stand twice in one submission.
        for number, code in zip(numbers, codes, strict=True):
            if self._tries_again and code in _LATER:
                again.append(number)
            elif code not in _ON_ITS_WAY and (flight := self.flights.get(number)) is not None:
                self._by_id.pop(flight.order.id, None)
                refused.setdefault(number, code)
        if refused:
            flights = [self.flights[number] for number in refused]
            self._end(Ended(flights, list(refused.values()), None, trio.current_time() - self.started_s))
        return again

    async def _watch(self, session: DirectSession) -> None:
        self._direct_sessions[session.fd] = session
        try:
            await session.watch()
        finally:
            self._direct_sessions.pop(session.fd, None)

    async def _listen(self, session: Session) -> None:
        while True:
            outcomes = await session.next_outcomes()
            if isinstance(outcomes, Outcomes):
                self._seen_all(outcomes)
            else:
                for outcome in outcomes:
                    self.seen_final(outcome)

    # --- afterwards -------------------------------------------------------------------------------------------------

    async def find_late(self, lookup: Callable[[Sequence[Order]], Awaitable[Sequence[Outcome | None]]]) -> None:
        """After the run, look up the orders that were given up. Those on the ledger count as committed, but late."""
        orders = [flight.order for flight in self.flights.values()]
        for at in range(0, len(orders), _MAX_AT_ONCE):
            for outcome in await lookup(orders[at : at + _MAX_AT_ONCE]):
                if outcome is not None:
                    self.seen_final(outcome)


class Load(Generator):
    """A generator that keeps each order with its state, code, height and latency, by its number."""

    def _begin_records(self) -> None:
        self.moments: Sequence[float] = list(self._moments)
        self._moments = iter(self.moments)
        self.orders: list[Order] = []
        self.states = bytearray(self.count)
        self.codes: dict[int, int] = {}
        self.heights: dict[int, int] = {}
        self.latencies_s: dict[int, float] = {}
        self.number_of: dict[bytes, int] = {}
        self.lags_s: list[float] = []
        self.on_lag = self.lags_s.append
        self.on_final: Callable[[Order, int], None] = lambda order, code: None
        """Called once for each trade that is final on the ledger, with its code."""

    def _sign(self, count: int, until_s: float) -> list[Flight]:
        flights = super()._sign(count, until_s)
        for flight in flights:
            self.number_of[flight.order.id] = flight.number
            self.orders.append(flight.order)
        return flights

    def _note_state(self, numbers: Sequence[int], state: State) -> None:
        for number in numbers:
            self.states[number] = state

    def _end(self, ended: Ended) -> None:
        for flight, code in zip(ended.flights, ended.codes, strict=True):
            number = flight.number
            self.states[number], self.codes[number] = _REJECTED if code else _COMMITTED, code
            if not code:
                self.latencies_s[number] = ended.ended_s - flight.due_s
            if ended.height is not None:
                self.heights[number] = ended.height
                self.on_final(flight.order, code)
        super()._end(ended)

    @property
    def window_s(self) -> float:
        """The seconds of the measurement window: the last order's due time plus one mean gap between orders."""
        return self.moments[-1] * self.count / max(1, self.count - 1) if self.count else 0.0

    def due_s(self, number: int) -> float:
        """Return the time at which a trade is due, on Trio's clock."""
        return self.started_s + self.moments[number]

    def title_of(self, number: int) -> str:
        """Return the name of the reason for which an order was rejected."""
        return Reason(self.codes[number]).title

    def result(self) -> LoadResult:
        """Return the run's counts and latencies. submitted = committed + rejected + timed_out + unfinished."""
        tally = Counter(self.states[: self.sent])
        rejected = Counter(self.title_of(i) for i in range(self.sent) if self.states[i] == State.REJECTED)
        return LoadResult(
            submitted=self.sent,
            committed=tally[State.COMMITTED],
            rejected=dict(sorted(rejected.items())),
            timed_out=tally[State.GIVEN_UP],
            unfinished=tally[State.SENT] + tally[State.WAITING],
            latencies_s=list(self.latencies_s.values()),
            window_s=self.window_s,
            last_final_s=max(0.0, self.last_final_s - self.started_s),
            lags_s=self.lags_s,
        )
