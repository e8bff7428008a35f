"""Open-loop load: every trade has a moment at which it is due, whatever happened to those before it.

The latency of a trade runs from that moment to the moment at which the client that sent it has seen it final. If the
ledger, or this generator, stalls, then trades that fall due meanwhile wait, and their waiting is counted. Nothing is
sent later because something else was slow.

    waiting    not due yet, or not signed yet
    sent       given to a node, outcome unknown
    committed  final, all operations executed
    rejected   final with a reason, or refused at the edge with one that no retry can cure
    given_up   its client stopped waiting after ``patience_s``; if it turns out to be on the ledger, it is committed

A gateway is one client with a home node. It sends what is due in groups, because a message costs the same whatever it
carries. *Busy* is not an outcome: the trade is sent again after the time that the node named, and its clock runs on.
If the gateway's node goes away, it connects to the next one and sends everything again that it has not seen final:
a transaction is executed once, whatever the number of copies, and every session that submitted it is told its outcome.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from enum import IntEnum
from heapq import heappop, heappush
from struct import iter_unpack
from typing import Final, Protocol, overload

import trio

from p2pledger.load.orders import Order
from p2pledger.load.timer import SleepUntil
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.reasons import Reason

__all__ = ["Load", "LoadResult", "Outcome", "Outcomes", "Session", "State", "percentile"]

_SLOT_S: Final = 0.005
"""Time within which trades fall due that travel in one message; nothing is sent before it is due."""
_MOST_AT_ONCE: Final = 500
"""Most orders in one message."""
_SIGNED_AHEAD: Final = 100_000
"""Orders that are signed before the window opens; further ones are signed while it is open."""
_RECONNECT_S: Final = 0.2
"""Pause before a gateway connects again."""
_RETRY_STEP_S: Final = 0.01
"""Time between two looks whether an order is to be sent again."""


class State(IntEnum):
    WAITING = 0
    SENT = 1
    COMMITTED = 2
    REJECTED = 3
    GIVEN_UP = 4


# Plain integers and sets, for the loops over single orders: looking up an enum's member costs more than the rest.
_SENT, _COMMITTED, _REJECTED, _GIVEN_UP = map(int, (State.SENT, State.COMMITTED, State.REJECTED, State.GIVEN_UP))
_ENDED: Final = frozenset({_COMMITTED, _REJECTED})
_LATER: Final = frozenset(map(int, (Reason.BUSY, Reason.NOT_READY)))
_ON_ITS_WAY: Final = frozenset(map(int, (Reason.OK, Reason.ALREADY_PENDING, Reason.DUPLICATE)))
"""Answers after which the node will tell this session the outcome."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """What became of a transaction: at which height, with which code."""

    id: bytes
    height: int
    code: int


class Outcomes(Sequence[Outcome]):
    """What became of many transactions of one height, in columns: ids of 32 bytes, codes of 4, as a node tells them.

    Whoever reads it as a sequence has each made when it is looked at.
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
    """What a gateway needs of a client. A lost connection is a P2PLedgerError or trio.BrokenResourceError."""

    async def submit(self, transactions: Sequence[bytes]) -> tuple[Sequence[int], int]:
        """One code per transaction, and after how many milliseconds to retry those that are busy."""

    async def next_outcomes(self) -> Sequence[Outcome]:
        """Waits for final outcomes of what this session submitted."""


Connect = Callable[[int], AbstractAsyncContextManager[Session]]
"""Opens a session with the node of an index; P2PLedgerError or OSError if it cannot be had now."""


@dataclass(frozen=True, slots=True)
class LoadResult:
    """How the window went. Latencies in seconds, of committed trades, unsorted."""

    submitted: int
    committed: int
    rejected: dict[str, int]
    timed_out: int
    unfinished: int
    latencies_s: list[float]
    window_s: float
    last_final_s: float
    """From the opening of the window to the last outcome."""
    lags_s: list[float]
    """By how much this generator itself was late, for each message, by the first trade in it."""

    @property
    def send_lag_s(self) -> float:
        """The longest of them."""
        return max(self.lags_s, default=0.0)


def percentile(ordered: Sequence[float], share: float) -> float:
    """The smallest sample that at least this share of all samples does not exceed (nearest rank); 0 for none."""
    if not ordered:
        return 0.0
    rank = max(1, -(-len(ordered) * share // 1))
    return ordered[min(len(ordered), int(rank)) - 1]


class _Gateway:
    """One client: its home node, and what it was given to send."""

    def __init__(self, index: int, home: int) -> None:
        self.index = index
        self.node = home
        self.retries: list[tuple[float, list[int]]] = []
        self.given: list[range] = []
        """All numbers that it was ever given to send."""
        self.send: Callable[[Sequence[int]], None] | None = None
        """None while there is no session. The next session begins with everything given that has not ended."""
        self.is_refused = trio.Event()
        """There is something to send again."""

    def give(self, numbers: range) -> None:
        self.given.append(numbers)
        if self.send is not None:
            self.send(numbers)


class Load:
    """Sends ``orders`` through ``gateways`` clients, each when it is due, and follows them to their ends.

    ``moments``: seconds after the opening of the window, ascending, one for each order. ``slot_s``: what fell due
    within it travels in one message; it may be changed at any time. ``tries_again``: whether what a node is too busy
    for is sent again. ``sleep_until``: how it waits for the next moment.
    """

    def __init__(
        self,
        orders: Iterator[Order],
        *,
        moments: Sequence[float],
        nodes: int,
        gateways: int,
        connect: Connect,
        patience_s: float = 30.0,
        slot_s: float = _SLOT_S,
        signed_ahead: int = _SIGNED_AHEAD,
        tries_again: bool = True,
        sleep_until: SleepUntil = trio.sleep_until,
    ) -> None:
        self._source = orders
        self._connect = connect
        self._nodes = nodes
        self._patience_s = patience_s
        self.slot_s = slot_s
        self._signed_ahead = signed_ahead
        self._tries_again = tries_again
        self._sleep_until = sleep_until
        self.moments = moments
        self.count = count = len(moments)
        self.orders: list[Order] = []
        self.states = bytearray(count)
        self.codes: dict[int, int] = {}
        self.heights: dict[int, int] = {}
        self.latencies_s: dict[int, float] = {}
        self.number_of: dict[bytes, int] = {}
        self.gateways = [_Gateway(i, i % nodes) for i in range(gateways)]
        self.on_final: Callable[[Order, int], None] = lambda order, code: None
        """Called once for each trade that is final on the ledger, with its code."""
        self.started_s = 0.0
        self.last_final_s = 0.0
        self.lags_s: list[float] = []
        self.sent = 0
        self.pending = count
        self.opened = trio.Event()
        """The window is open: ``started_s`` is known."""
        self.all_ended = trio.Event()
        self._closing = False

    # --- before the window ------------------------------------------------------------------------------------------

    async def sign_ahead(self) -> None:
        """Signs the first orders, so that signing does not compete with the ledger while it is measured."""
        while len(self.orders) < min(self.count, self._signed_ahead):
            self._sign_some(100)
            await trio.lowlevel.checkpoint()

    def _sign_some(self, most: int) -> None:
        for _ in range(min(most, self.count - len(self.orders))):
            order = next(self._source)
            self.number_of[order.id] = len(self.orders)
            self.orders.append(order)

    # --- the window -------------------------------------------------------------------------------------------------

    @property
    def window_s(self) -> float:
        """From the first moment to the one at which another order would fall due, at the rate of those that did."""
        return self.moments[-1] * self.count / max(1, self.count - 1) if self.count else 0.0

    def due_s(self, number: int) -> float:
        """When a trade is due, on Trio's clock."""
        return self.started_s + self.moments[number]

    async def run(self) -> None:
        """Connects all gateways, opens the window, and returns when every trade has ended or was given up."""
        async with trio.open_nursery() as nursery:
            for gateway in self.gateways:
                await nursery.start(self._run_gateway, gateway)
            self.started_s = trio.current_time() + 0.1
            self.opened.set()
            nursery.start_soon(self._sign_the_rest)
            nursery.start_soon(self._give_up)
            await self._send_what_is_due()
            await self.all_ended.wait()
            self._closing = True
            nursery.cancel_scope.cancel()

    async def _sign_the_rest(self) -> None:
        while len(self.orders) < self.count:
            ahead = len(self.orders) - self.sent
            self._sign_some(20 if ahead > 1_000 else 100)
            await trio.sleep(0.002 if ahead > 1_000 else 0)

    async def _send_what_is_due(self) -> None:
        slot, slot_ends_s = 0, self.started_s
        while self.sent < self.count:
            await self._sleep_until(max(slot_ends_s, self.due_s(self.sent)))
            while self.sent >= len(self.orders):
                await trio.lowlevel.checkpoint()
            now = trio.current_time()
            self.lags_s.append(now - self.due_s(self.sent))
            # The first of them is due: that is what was waited for, whatever rounding says.
            end = bisect_right(self.moments, now - self.started_s, self.sent + 1, len(self.orders))
            due = range(self.sent, end)
            self.states[due.start : due.stop] = bytes((_SENT,)) * len(due)
            # A slot's trades go through one gateway, the next slot's through the next.
            self.gateways[slot % len(self.gateways)].give(due)
            self.sent = due.stop
            slot, slot_ends_s = slot + 1, now + self.slot_s

    async def _give_up(self) -> None:
        """Clients stop waiting; the connection stays, so a late outcome is still heard."""
        oldest = 0
        while True:
            await trio.sleep(0.25)
            now = trio.current_time()
            end = bisect_left(self.moments, now - self.started_s - self._patience_s, oldest, self.sent)
            overdue = self.states[oldest:end]
            self.states[oldest:end] = overdue.replace(bytes((_SENT,)), bytes((_GIVEN_UP,)))
            self._count_ended(overdue.count(_SENT))
            oldest = end

    def _count_ended(self, count: int) -> None:
        self.pending -= count
        if count and self.pending == 0:
            self.all_ended.set()

    # --- outcomes ---------------------------------------------------------------------------------------------------

    def seen_final(self, outcome: Outcome) -> None:
        """A client has seen that a trade is final. Seeing it again changes nothing."""
        self._seen((outcome.id,), (outcome.code,), outcome.height)

    def _seen_all(self, outcomes: Outcomes) -> None:
        """The same for many at once."""
        ids = [identifier for (identifier,) in iter_unpack("32s", outcomes.ids)]
        self._seen(ids, [code for code, _ in iter_unpack(">HH", outcomes.codes)], outcomes.height)

    def _seen(self, ids: Iterable[bytes], codes: Iterable[int], height: int) -> None:
        now, states, awaited = trio.current_time(), self.states, 0
        elapsed_s = now - self.started_s
        for number, code in zip(map(self.number_of.get, ids), codes, strict=True):
            if number is None or (before := states[number]) in _ENDED:
                continue
            self.codes[number], self.heights[number] = code, height
            if code == 0:
                states[number] = _COMMITTED
                self.latencies_s[number] = elapsed_s - self.moments[number]
            else:
                states[number] = _REJECTED
            self.last_final_s = now
            self.on_final(self.orders[number], code)
            awaited += before != _GIVEN_UP
        self._count_ended(awaited)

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
            except* (P2PLedgerError, OSError, trio.BrokenResourceError, trio.ClosedResourceError):
                gateway.node = (gateway.node + 1) % self._nodes
            await trio.sleep(_RECONNECT_S)

    async def _converse(self, gateway: _Gateway, session: Session) -> None:
        """Send and listen until the session is lost."""
        async with trio.open_nursery() as nursery:
            # Not awaited: the next group does not wait for the answer to this one.
            gateway.send = lambda numbers: nursery.start_soon(self._submit, gateway, session, nursery, numbers)
            try:
                # What was sent to another node may or may not have reached the others: it is sent again.
                gateway.retries.clear()
                gateway.send([number for given in gateway.given for number in given])
                nursery.start_soon(self._retry, gateway)
                await self._listen(session)
            finally:
                gateway.send = None

    async def _submit(self, gateway: _Gateway, session: Session, nursery: trio.Nursery, given: Sequence[int]) -> None:
        """Submit the orders that have not ended, in their order."""
        states, orders = self.states, self.orders
        numbers = [number for number in given if states[number] not in _ENDED]
        if len(numbers) > _MOST_AT_ONCE:
            for at in range(0, len(numbers), _MOST_AT_ONCE):
                nursery.start_soon(self._submit, gateway, session, nursery, numbers[at : at + _MOST_AT_ONCE])
                await trio.lowlevel.checkpoint()
        elif numbers:
            codes, retry_after_ms = await session.submit([orders[number].data for number in numbers])
            if any(codes):
                self._refused(gateway, numbers, codes, retry_after_ms)

    def _refused(self, gateway: _Gateway, numbers: Sequence[int], codes: Sequence[int], retry_after_ms: int) -> None:
        """A node did not take all of a submission. Each refused order is sent again later, or ends as rejected."""
        states, again, awaited = self.states, [], 0
        for number, code in zip(numbers, codes, strict=True):
            if self._tries_again and code in _LATER:
                again.append(number)
            elif code not in _ON_ITS_WAY and (before := states[number]) not in _ENDED:
                states[number], self.codes[number] = _REJECTED, code
                awaited += before != _GIVEN_UP
        self._count_ended(awaited)
        if again:
            heappush(gateway.retries, (trio.current_time() + max(retry_after_ms, 5) / 1000, again))
            gateway.is_refused.set()

    async def _retry(self, gateway: _Gateway) -> None:
        while True:
            await gateway.is_refused.wait()
            while gateway.retries:
                await trio.sleep(_RETRY_STEP_S)
                due: list[int] = []
                while gateway.retries and gateway.retries[0][0] <= trio.current_time():
                    due += heappop(gateway.retries)[1]
                if due and gateway.send is not None:
                    gateway.send(due)
            gateway.is_refused = trio.Event()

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
        """At the end: what clients gave up may be on the ledger after all. Then it is committed, and late."""
        numbers = [i for i in range(self.sent) if self.states[i] in (State.GIVEN_UP, State.SENT)]
        for at in range(0, len(numbers), _MOST_AT_ONCE):
            found = await lookup([self.orders[number] for number in numbers[at : at + _MOST_AT_ONCE]])
            for outcome in found:
                if outcome is not None:
                    self.seen_final(outcome)

    settle_late = find_late  # its earlier name

    def title_of(self, number: int) -> str:
        """Why an order was rejected."""
        return Reason(self.codes[number]).title

    def result(self) -> LoadResult:
        """The tally. submitted = committed + rejected + timed_out + unfinished."""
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
