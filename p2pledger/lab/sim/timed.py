"""A network of real peers in which work takes time. Predictions run on it.

A validator follows the server's driver. It wakes, steps through the queued events in one turn, and looks around. It
commits once, and writes each session once: after the commit if one of its frames follows a vote, otherwise before it.
Events that arrive meanwhile wait for the next turn. Small jobs run inside the turn. Large jobs, and the transfer of the
record log to the databases, run in other threads.

A turn or a job takes the processor time that the real code has just used, so nothing here knows the protocol's messages
or their costs. Sockets and the disk are not real: ``Costs`` has their prices. Because the charges are measured, two
runs differ slightly, unlike those of the seeded world.

Nothing fails, unless a validator is given a fault (``set_fault``) or a filter for what it sends (``tamper``).
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.network.effects import Disconnect, Send, SetTimer
from p2pledger.engine.network.events import (
    CLIENT,
    SHARED_CORE_INLINE_US,
    VALIDATOR,
    Computed,
    Event,
    Identity,
    InlineBudgetSet,
    Received,
    SessionClosed,
    SessionOpened,
    SignerAvailable,
    SpareCoresSet,
    Started,
    TimerFired,
)
from p2pledger.engine.network.frames import HEADER_BYTES
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.network.shaping import Link
from p2pledger.engine.network.topology import NodeLinks, Topology
from p2pledger.engine.node.effects import Compute, Effect, Halt, Persist
from p2pledger.lab.sim.disk import Disk
from p2pledger.lab.sim.machine import INLINE_US
from p2pledger.lab.sim.random_streams import stream
from p2pledger.lab.sim.schedule import Schedule
from p2pledger.lab.sim.signer import SimulatedSigner
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import Settled, Submit, Submitted, decode_message
from p2pledger.primitives.chain.records import LAZY_WRITE_DELAY_MS, BatchRecord, Record, must_be_durable
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.reasons import Reason

COLD_US: Final = 1_000
"""The first part of the work after a wake-up, which runs with cold caches."""
_TURN_US: Final = 5_000
_WORKERS: Final = 2
"""The number of workers. It and ``_TURN_US`` mirror the limits of ``server/loop/driver.py``."""
_SLICE_US: Final = 3_000
"""The time slice in microseconds: how long a thread keeps a core that another thread wants."""
_MAX_DEFERRAL_US: Final = 100_000
_TRANSFER_EVERY_US: Final = 200_000
_TIMER_RESOLUTION_US: Final = 100
_REDIAL_US: Final = 1_000_000
_CLIENT_SESSION: Final = 1
_MAX_SUBMITTED: Final = 500

_Action = Callable[[], None]
_Thread = Iterator[Callable[[_Action], None]]
"""A simulated thread. It yields each wait as a function that takes the continuation."""


@dataclass(frozen=True, slots=True)
class Costs:
    """The prices of everything around the peer. By default all of it is free."""

    socket_us: float = 0.0
    """Processor time of one read or one write of a TLS session."""
    socket_byte_ns: float = 0.0
    shaping_us: float = 0.0
    """Processor time to hold one write back for a shaped link. Only a local cluster pays it."""
    commit_us: float = 0.0
    """Processor time of one durable write."""
    commit_byte_ns: float = 0.0
    sync_waits_us: tuple[int, ...] = (0,)
    """Samples of the time for which a durable write waits for the disk."""
    sync_byte_ns: float = 0.0
    transfer_us: float = 0.0
    """Processor time in which the records of one durable write later move to the databases."""
    transfer_byte_ns: float = 0.0
    cold_factor: float = 1.0
    """The first ``COLD_US`` of work after a wake-up take this many times as long."""


@dataclass(slots=True)
class Usage:
    """The totals of one validator."""

    work_us: float = 0.0
    """Processor time with warm caches."""
    cold_us: float = 0.0
    """The part of ``work_us`` to which the cold factor applied."""
    sync_us: float = 0.0
    commits_us: float = 0.0
    """The fixed cost of all commits, in microseconds: the part of ``work_us`` and ``sync_us`` independent of size."""
    sent_bytes: float = 0.0
    """The bytes sent to other validators."""
    batches: float = 0.0
    """The number of batches stored, whichever validator made them."""


class Cores:
    """Processor cores that threads share in round robin."""

    def __init__(self, schedule: Schedule, count: int) -> None:
        self._schedule = schedule
        self._free = count
        self._waiting: deque[_Action] = deque()

    @property
    def is_contended(self) -> bool:
        return bool(self._waiting)

    def acquire(self, then: _Action) -> None:
        if self._free:
            self._free -= 1
            then()
        else:
            self._waiting.append(then)

    def release(self) -> None:
        if self._waiting:
            self._schedule.after(0, self._waiting.popleft())
        else:
            self._free += 1

    def spend(self, duration_us: float) -> _Thread:
        """Use a core for ``duration_us``, letting other threads run after each time slice.

        The calling thread must hold a core, and holds one again afterwards.
        """
        left_us = round(duration_us)
        while left_us > _SLICE_US:
            yield partial(self._schedule.after, _SLICE_US)
            left_us -= _SLICE_US
            self.release()
            yield self.acquire
        yield partial(self._schedule.after, left_us)


def resume(thread: _Thread) -> None:
    """Run a thread up to its next wait, and again when that is over."""
    wait = next(thread, None)
    if wait is not None:
        wait(partial(resume, thread))


@dataclass(frozen=True, slots=True)
class _Route:
    """One direction of a session. Without a link, frames arrive at once."""

    deliver: Callable[[Sequence[bytes]], None]
    link: Link | None = None
    peer: TimedValidator | None = None


class TimedValidator:
    """One server process around a peer."""

    def __init__(self, network: TimedNetwork, name: str, keypair: Keypair, cores: Cores) -> None:
        self.name = name
        self.identity = Identity(keypair.public_key, VALIDATOR, name)
        self.usage = Usage()
        self.tamper: Callable[[bytes], bytes | None] | None = None
        """An optional filter that makes this validator faulty.

        It returns each outgoing payload's replacement, or None to drop it.
        """
        self.on_commit: Callable[[Sequence[Record]], None] = lambda records: None
        self._network = network
        self._cores = cores
        self._chance = stream(network.seed, "disk", name)
        self._disk = Disk()
        self._signer = SimulatedSigner()
        self._slow_sync_us = self._slow_execution_us = self._slow_line_us = 0
        self._is_hung = False
        self.peer = Peer(network.genesis, self._signer.wrap(keypair), name=name, archive=self._disk)
        self._routes: dict[int, _Route] = {}
        self._closed: set[int] = set()
        self._inbox: deque[Event] = deque([Started()])
        self._jobs: deque[Compute] = deque()
        self._workers = 0
        self._is_awake = False
        self._last_turn_us = 0
        self._cold_left_us = 0.0
        self._timer_ms: int | None = None
        self._records: list[Record] = []
        self._has_vote = False
        self._commit_by_us = 0
        self._to_transfer_us = 0.0
        self._before_vote: dict[int, list[bytes]] = {}
        self._after_vote: dict[int, list[bytes]] = {}
        self._delayed: deque[_Action] = deque()
        """Writes that a shaped link has held back until now."""

    def open(self, session: int, identity: Identity, route: _Route, *, is_dialled: bool = False) -> None:
        self._routes[session] = route
        self._closed.discard(session)
        self._inbox.append(SessionOpened(session, identity, is_dialled))
        self._network.after(0, self._wake)

    def set_fault(self, kind: str, delay_ms: int = 0, *, is_active: bool = True) -> None:
        """Begin or end a fault. Raises ValueError for an unknown kind.

        ``dead`` closes all sessions with validators, and ``cut`` the first. ``hung`` handles no events, ``observing``
        casts no votes, and ``no-signer`` cannot sign. ``delay_ms`` applies to each sync (``disk``), signature
        (``signer``), executed block (``lagging``) or message in either direction (``line``).
        """
        network, delay_us = self._network, 1_000 * delay_ms * is_active
        ends = [
            (end, session, route, route.peer)
            for end in network.validators
            for session, route in end._routes.items()
            if route.peer is not None and self in (end, route.peer)
        ]
        match kind:
            case "dead" | "cut":
                first = next(each for each in network.validators if each is not self)
                for end, session, route, other in ends:
                    if kind == "cut" and first not in (end, other):
                        continue
                    if is_active:
                        end._inbox.append(SessionClosed(session))
                        network.after(0, end._wake)
                    else:
                        end.open(session, other.identity, route, is_dialled=end is self)
            case "line":
                more_us, self._slow_line_us = delay_us - self._slow_line_us, delay_us
                for _, _, route, _ in ends:
                    if (link := route.link) is None:
                        raise ValueError("a slow line needs a topology with latency")
                    link.shape = replace(link.shape, latency_us=link.shape.latency_us + more_us)
            case "hung":
                self._is_hung = is_active
            case "disk":
                self._slow_sync_us = delay_us
            case "lagging":
                self._slow_execution_us = delay_us
                self.peer.configure(InlineBudgetSet(0))  # Only a thread's job can be delayed.
            case "signer":
                self._signer.delay_us = delay_us
            case "no-signer":
                self._signer.is_away = is_active
                if not is_active:
                    self._inbox.append(SignerAvailable())
            case "observing" if is_active:
                self.peer.node.withhold_votes()
            case "observing":
                self.peer.apply_effects(self.peer.node.release_votes(self.peer.now_ms))
                self._inbox.append(TimerFired())
            case _:
                raise ValueError(f"no fault is called {kind!r}")
        network.after(0, self._wake)

    def disconnect(self, duration_us: int) -> None:
        """Close the sessions with all other validators for a time."""
        for route in self._routes.values():
            if route.peer is not None:
                self._hang_up(route.peer, duration_us)
                route.peer._hang_up(self, duration_us)

    def _hang_up(self, other: TimedValidator, duration_us: int = _REDIAL_US) -> None:
        """Close this end of the session with another validator, and open it again later."""
        session, route = next((number, route) for number, route in self._routes.items() if route.peer is other)
        if session not in self._closed:
            self._closed.add(session)
            self._inbox.append(SessionClosed(session))
            self._network.after(0, self._wake)
            self._network.after(duration_us, partial(self.open, session, other.identity, route))

    def receive(self, session: int, payloads: Sequence[bytes]) -> None:
        self._inbox.extend(Received(session, payload) for payload in payloads)
        if session == _CLIENT_SESSION and self.peer.node.holds_submissions:
            self._network.after(_MAX_DEFERRAL_US, self._wake_unless_holding)
        else:
            self._wake()

    def _wake_unless_holding(self) -> None:
        is_overdue = self._network.now_us >= self._last_turn_us + _MAX_DEFERRAL_US
        if is_overdue or not self.peer.node.holds_submissions:
            self._wake()

    def _wake(self) -> None:
        if not self._is_awake and self._has_work:
            self._is_awake = True
            resume(self._main_thread())

    @property
    def _has_work(self) -> bool:
        return not self._is_hung and (bool(self._inbox or self._delayed) or self._is_commit_due)

    @property
    def _is_commit_due(self) -> bool:
        return self._has_vote or (bool(self._records) and self._network.now_us >= self._commit_by_us)

    def _main_thread(self) -> _Thread:
        yield self._cores.acquire
        self._cold_left_us = COLD_US
        while self._has_work:
            while self._delayed:
                yield from self._work(self._network.costs.shaping_us)
                self._network.after(0, self._delayed.popleft())
            if self._inbox:
                yield from self._work(self._turn())
            if self._signer.waited_us:
                yield partial(self._network.after, self._signer.waited_us)
                self._signer.waited_us = 0
            while self._jobs and self._workers < _WORKERS:
                self._workers += 1
                resume(self._worker_thread(self._jobs.popleft()))
            yield from self._write(self._before_vote)
            if self._is_commit_due:
                yield from self._commit()
            yield from self._write(self._after_vote)
            if self._cores.is_contended and self._inbox:
                self._cores.release()
                yield self._cores.acquire
                self._cold_left_us = COLD_US
        self._cores.release()
        self._is_awake = False

    def _worker_thread(self, job: Compute) -> _Thread:
        yield self._cores.acquire
        began_ns = self._network.meter_ns()
        result = job.run()
        used_us = (self._network.meter_ns() - began_ns) / 1_000
        self.usage.work_us += used_us
        yield from self._cores.spend(used_us)
        self._cores.release()
        self._workers -= 1
        if self._slow_execution_us and isinstance(result, Outcome):
            yield partial(self._network.after, self._slow_execution_us)
        self._inbox.append(Computed(job.job, result))
        self._wake()

    def _transfer_thread(self) -> _Thread:
        yield partial(self._network.after, _TRANSFER_EVERY_US)
        yield self._cores.acquire
        used_us, self._to_transfer_us = self._to_transfer_us, 0.0
        self.usage.work_us += used_us
        yield from self._cores.spend(used_us)
        self._cores.release()

    def _work(self, warm_us: float) -> _Thread:
        cold_us = min(warm_us, self._cold_left_us)
        self._cold_left_us -= cold_us
        self.usage.work_us += warm_us
        self.usage.cold_us += cold_us
        return self._cores.spend(warm_us + cold_us * (self._network.costs.cold_factor - 1))

    def _turn(self) -> float:
        """Step through the queued events. Return the processor time in microseconds, with that of reading them."""
        network, inbox, meter_ns = self._network, self._inbox, self._network.meter_ns
        sessions: set[int] = set()
        read_bytes = used_ns = 0
        self._last_turn_us = network.now_us
        now_ms, began_ns = network.genesis.time_ms + network.now_us // 1_000, meter_ns()
        while inbox and used_ns < 1_000 * _TURN_US:
            while inbox and used_ns < 1_000 * _TURN_US:
                event = inbox.popleft()
                if isinstance(event, Received):
                    sessions.add(event.session)
                    read_bytes += len(event.payload)
                self._apply_effects(self.peer.step(event, now_ms, more=True))
                used_ns = meter_ns() - began_ns
            self._apply_effects(self.peer.poll(now_ms))
            used_ns = meter_ns() - began_ns
        return (used_ns + read_bytes * network.costs.socket_byte_ns) / 1_000 + len(sessions) * network.costs.socket_us

    def _apply_effects(self, effects: Sequence[Effect]) -> None:
        network = self._network
        for effect in effects:
            match effect:
                case Send(session, payload):
                    if self.tamper is not None and session != _CLIENT_SESSION:
                        if (tampered := self.tamper(payload)) is None:
                            continue
                        payload = tampered
                    if self._has_vote and session not in self._after_vote:
                        self._after_vote[session] = self._before_vote.pop(session, [])
                    (self._after_vote if self._has_vote else self._before_vote).setdefault(session, []).append(payload)
                case Persist(records):
                    if not self._records:
                        self._commit_by_us = network.now_us + 1_000 * LAZY_WRITE_DELAY_MS
                        network.at(self._commit_by_us, self._wake)
                    self._records += records
                    self._has_vote |= must_be_durable(records)
                case Compute() if effect.cost_us < INLINE_US and not self._slow_execution_us:
                    self._inbox.append(Computed(effect.job, effect.run()))
                case Compute():
                    self._jobs.append(effect)
                case SetTimer(at_ms):
                    self._timer_ms = at_ms
                    if at_ms is not None:
                        due_us = max(1_000 * (at_ms - network.genesis.time_ms), network.now_us + _TIMER_RESOLUTION_US)
                        network.at(due_us, partial(self._fire, at_ms))
                case Disconnect(session) if (other := self._routes[session].peer) and other.tamper is not None:
                    self._hang_up(other)
                    other._hang_up(self)
                case Halt() | Disconnect():
                    what = f"the simulated validator {self.name} stopped or closed a session"
                    raise P2PLedgerError(what, why=effect.sentence, code="prediction_failed")

    def _fire(self, at_ms: int) -> None:
        if self._timer_ms == at_ms:
            self._timer_ms = None
            self._inbox.appendleft(TimerFired())
            self._wake()

    def _commit(self) -> _Thread:
        costs, records = self._network.costs, self._records
        self._records, self._has_vote = [], False
        size_bytes = sum(len(getattr(record, "data", b"")) for record in records)
        self.usage.batches += sum(isinstance(record, BatchRecord) for record in records)
        self.on_commit(records)
        self._disk.write(records)
        self._disk.begin_sync()
        self._disk.end_sync()
        if not self._to_transfer_us:
            resume(self._transfer_thread())
        self._to_transfer_us += costs.transfer_us + size_bytes * costs.transfer_byte_ns / 1_000
        yield from self._work(costs.commit_us + size_bytes * costs.commit_byte_ns / 1_000)
        self._cores.release()
        wait_us = self._slow_sync_us or self._chance.choice(costs.sync_waits_us)
        self.usage.commits_us += costs.commit_us + costs.transfer_us + wait_us
        wait_us += round(size_bytes * costs.sync_byte_ns / 1_000)
        self.usage.sync_us += wait_us
        yield partial(self._network.after, wait_us)
        yield self._cores.acquire

    def _write(self, waiting: dict[int, list[bytes]]) -> _Thread:
        """Make one write for each session, one after another."""
        network, costs = self._network, self._network.costs
        for session, payloads in waiting.items():
            route, size_bytes = self._routes[session], sum(map(len, payloads)) + HEADER_BYTES * len(payloads)
            yield from self._work(costs.socket_us + size_bytes * costs.socket_byte_ns / 1_000)
            if session != _CLIENT_SESSION:
                self.usage.sent_bytes += size_bytes
            arrive = partial(route.deliver, payloads)
            if route.link is None:
                network.after(0, arrive)
            else:
                arrival_us = route.link.send(network.now_us, size_bytes).arrival_us
                network.at(arrival_us, partial(self._write_delayed, arrive) if network.shared_cores else arrive)
        waiting.clear()

    def _write_delayed(self, arrive: _Action) -> None:
        """Queue a write that a shaped link has delayed. In a local cluster, the sender needs a core to release it."""
        self._delayed.append(arrive)
        self._wake()


class TimedClient:
    """A client beside its validator. It costs no time, and retries what the validator is too busy for."""

    def __init__(self, network: TimedNetwork, validator: TimedValidator, identity: Identity) -> None:
        self._network = network
        self._validator = validator
        self._requests: dict[int, Sequence[bytes]] = {}
        self._last_request = 0
        validator.open(_CLIENT_SESSION, identity, _Route(self._receive))

    def submit(self, transactions: Sequence[bytes]) -> None:
        for first in range(0, len(transactions), _MAX_SUBMITTED):
            self._last_request += 1
            part = self._requests[self._last_request] = tuple(transactions[first : first + _MAX_SUBMITTED])
            self._validator.receive(_CLIENT_SESSION, [Submit(self._last_request, part).encode()])

    def _receive(self, payloads: Sequence[bytes]) -> None:
        network = self._network
        for payload in payloads:
            match decode_message(payload):
                case Submitted(request, codes, retry_after_ms):
                    again = []
                    for transaction, code in zip(self._requests.pop(request), codes, strict=True):
                        if code in (Reason.BUSY, Reason.NOT_READY):
                            again.append(transaction)
                        else:
                            _require_success(code)
                    if again:
                        network.after(1_000 * max(retry_after_ms, 5), partial(self.submit, again))
                case Settled(_, _, ids, outcomes):
                    for index in range(len(ids) // 32):
                        _require_success(int.from_bytes(outcomes[4 * index : 4 * index + 2], "big"))
                        network.settled_us[ids[32 * index : 32 * index + 32]] = network.now_us


def _require_success(code: int) -> None:
    if code:
        raise P2PLedgerError("a simulated transaction was refused", why=Reason(code).title, code="prediction_failed")


class TimedNetwork(Schedule):
    """Connected validators with one client each. ``settled_us`` has the time at which a client saw each id final.

    Each validator has one core, or all of them share ``shared_cores``, as a local cluster does. ``client`` is the key
    and the name of a member. ``meter_ns`` reads the processor clock. A validator that stops, and a transaction that is
    refused, raise P2PLedgerError. So does a closed session, unless its other end is faulty.
    """

    def __init__(
        self,
        genesis: Genesis,
        keys: Mapping[str, Keypair],
        client: tuple[bytes, str],
        topology: Topology,
        costs: Costs,
        *,
        seed: int = 1,
        shared_cores: int = 0,
        meter_ns: Callable[[], int] = time.thread_time_ns,
    ) -> None:
        super().__init__()
        self.genesis = genesis
        self.costs = costs
        self.seed = seed
        self.shared_cores = shared_cores
        self.meter_ns = meter_ns
        self.settled_us: dict[bytes, int] = {}
        shared = Cores(self, shared_cores)
        self.validators = [
            TimedValidator(self, name, keypair, shared if shared_cores else Cores(self, 1))
            for name, keypair in keys.items()
        ]
        for each in self.validators:
            each.peer.configure(SpareCoresSet(shared_cores // len(keys) if shared_cores else 1))
            if 0 < shared_cores < len(keys):
                each.peer.configure(InlineBudgetSet(SHARED_CORE_INLINE_US))
        chance = stream(seed, "links")
        for number, one in enumerate(self.validators, _CLIENT_SESSION + 1):
            links = NodeLinks(topology, one.name, chance)
            for session, other in enumerate(self.validators, _CLIENT_SESSION + 1):
                if other is not one and not topology.is_cut(one.name, other.name):
                    route = _Route(partial(other.receive, number), links.make_link(other.name), other)
                    one.open(session, other.identity, route, is_dialled=number < session)
        self.clients = [TimedClient(self, each, Identity(client[0], CLIENT, client[1])) for each in self.validators]
