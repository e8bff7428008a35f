"""A simulated computer that runs one peer.

A machine plays the server's part for its peer, including its faults:

* ``Persist`` goes to the disk's next group; if it has the node's own vote, the sync starts at once and later sends wait
  for it; otherwise the sync may be delayed;
* ``Compute`` takes a worker and modelled time. Its work is done at the beginning or at the end of that time, at random:
  a server's thread reads its inputs at some moment in between;
* ``SetTimer`` is obeyed at its time, now and then twice;
* a crash ends the process between two events: memory is lost, and the disk keeps only what it guarantees.

A machine with ``turn_us`` works in turns, like the server's driver. It steps through the events that have gathered,
runs small jobs inline, looks around, and then commits once, for all votes of the turn. A short commit may block it, so
that the next events gather. It may also die between the steps and the commit.

Byzantine behaviour is wrapped around a peer from outside (``p2pledger.lab.sim.byzantine``); a machine does not know.
"""

from __future__ import annotations

import random
import traceback
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from hashlib import sha256
from typing import Any, Protocol

import msgpack

from p2pledger import core
from p2pledger.engine.network.effects import Disconnect, Send, SetTimer
from p2pledger.engine.network.events import (
    VALIDATOR,
    ClockSet,
    Computed,
    Event,
    Identity,
    Received,
    SessionClosed,
    SessionOpened,
    SignerAvailable,
    Started,
    TimerFired,
)
from p2pledger.engine.network.tracing import TraceEvent
from p2pledger.engine.node.archive import Archive, Recovery
from p2pledger.engine.node.effects import Compute, Effect, Halt, Log, Persist, Stage, TraceMark
from p2pledger.lab.sim.disk import Disk
from p2pledger.lab.sim.evidence import ClockReading, Evidence, FinalClaim, RootClaim, VoteSent
from p2pledger.lab.sim.links import Lane
from p2pledger.lab.sim.random_streams import stream
from p2pledger.lab.sim.signer import SimulatedSigner
from p2pledger.lab.sim.trace import Trace
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.records import (
    LAZY_WRITE_DELAY_MS,
    BatchRecord,
    BlockRecord,
    CertificateRecord,
    VoteRecord,
    must_be_durable,
)
from p2pledger.primitives.chain.votes import VoteKind
from p2pledger.primitives.keys import Keypair

_WORKERS = 2
_SMALL_JOB_US = 300
INLINE_US = 1_500
"""Estimated cost below which the server's driver runs a job inside the turn."""
_BLOCKING_SYNC_US = 10_000
"""The longest commit that may block a turn. The server leaves slower disks to a thread."""
_STALL_US = 50_000
"""The longest time for which a machine hangs before it crashes just ahead of a disk commit.

The delay lets frames that it has already sent reach other nodes before the crash.
"""
_TIMER_RESOLUTION_US = 100
_PROPOSAL, _VOTE, _BLOCK = 12, 13, 17
"""Types of the messages that carry a node's own votes and blocks (docs/reference/protocol/network.md)."""
_EPOCH, _VIEW, _PROPOSER = 2, 3, 7
"""The positions of these fields in a block header."""
_SEALING = ("pos", "dpos", "poa")
"""The engines under which a producer may seal only one block in a slot."""


class PeerLike(Protocol):
    """The interface of what a machine runs: a peer, or a Byzantine wrapper around one."""

    def step(self, event: Event, now_ms: int, *, more: bool = False) -> list[Effect]: ...

    def admit(self, identity: Identity) -> tuple[str, str] | None: ...

    @property
    def final_height(self) -> int: ...

    @property
    def final_version(self) -> core.Version: ...


Builder = Callable[[str, Keypair, Archive, Recovery | None], PeerLike]
"""Makes the peer of a machine from its name, key, archive and recovery (None: it never ran)."""


class Place(Protocol):
    """An endpoint of sessions: a machine or a client."""

    name: str

    def session_opened(self, session: int, identity: Identity) -> None: ...

    def frame_arrived(self, session: int, payload: bytes) -> None: ...

    def session_closed(self, session: int) -> None: ...


@dataclass(slots=True, eq=False)
class Connection:
    """A session between two endpoints, each a machine or a client.

    Each tuple has one item per endpoint, and index 0 is the one that opened the session. ``numbers`` has each
    endpoint's session number, and ``lanes`` the two directions of traffic.
    """

    ends: tuple[Place, Place]
    numbers: tuple[int, int]
    lanes: tuple[Lane, Lane]
    is_open: bool = True

    def side_of(self, place: Place) -> int:
        return 0 if self.ends[0] is place else 1


class Surroundings(Protocol):
    """The part of the ``World`` that a machine uses."""

    seed: int
    genesis: Genesis
    build: Builder
    trace: Trace
    evidence: Evidence
    machines: dict[str, Machine]
    now_us: int
    timers: int

    def at(self, time_us: int, action: Callable[[], None]) -> None: ...

    def after(self, delay_us: int, action: Callable[[], None]) -> None: ...

    def send(self, connection: Connection, sender: Place, payload: bytes, *, bulk: bool) -> None: ...

    def close(self, connection: Connection) -> None: ...

    def lacks_seat(self, name: str, code: str) -> bool: ...


@dataclass(slots=True, eq=False)
class Machine:
    """A computer with a disk, a clock that may be wrong, two workers, and the process that runs a peer."""

    world: Surroundings
    name: str
    keypair: Keypair
    is_honest: bool = True
    skew_ms: int = 0
    drift_ppm: int = 0
    """How much faster than simulated time this machine's clock runs, in parts per million."""
    hashes_per_s: int = 1_000
    """The machine's modelled hash rate for proof of work."""
    sends_early: bool = False
    """An injected bug: sends do not wait for the disk."""
    alias: str = ""
    """The name by which other nodes know this machine, if not its own. A twin has the original's key and name."""
    disk: Disk = field(default_factory=Disk)
    sync_us: int = 800
    """Mean time of a sync."""
    turn_us: int = 0
    """The longest time for which events gather before one turn handles them, as on a busy server; 0 disables turns."""

    peer: PeerLike | None = None
    incarnation: int = 0
    connections: dict[int, Connection] = field(default_factory=dict)
    moments: list[TraceEvent] = field(default_factory=list)
    """The peer's trace marks, if it traces. They are not in the run's trace, so tracing changes nothing."""
    has_halted: bool = False
    dies_writing: bool = False
    """Whether the process dies in the middle of its next sync or, if it works in turns, just before it."""
    _is_doomed: bool = False
    _chance: random.Random = field(init=False)
    _paused_until_us: int = 0
    _turns: random.Random = field(init=False)
    _inbox: deque[Event] = field(default_factory=deque)
    _is_gathering: bool = False
    _gate: deque[tuple[int, Send | Disconnect | TraceMark]] = field(default_factory=deque)
    _group: int = 1
    _needed: int = 0
    _synced: int = 0
    _lazy_group: int = 0
    """The number of the group of disk writes for which a delayed sync is scheduled."""
    _timer: int = 0
    _workers: list[int] = field(default_factory=lambda: [0] * _WORKERS)
    _seen_height: int = -1
    _noted_height: int = 0
    _roots: dict[int, bytes] = field(default_factory=dict)
    _votes_sent: set[bytes] = field(default_factory=set)
    _reported: set[int] = field(default_factory=set)
    """The sessions that the running peer has been told about."""
    _timer_ms: int | None = None
    """The time at which the timer fires, by the machine's own clock."""
    _clock_error_ms: int = 0
    _reported_error_ms: int = 0
    """The error of the Unix clock at the peer's last reading of it, in milliseconds."""
    job_delay_us: int = 0
    """The time added to every job, so that the machine lags behind."""
    signer: SimulatedSigner = field(default_factory=SimulatedSigner)

    def __post_init__(self) -> None:
        self._chance = stream(self.world.seed, "machine", self.name)
        self._turns = stream(self.world.seed, "turns", self.name)

    @property
    def is_up(self) -> bool:
        return self.peer is not None

    @property
    def identity(self) -> Identity:
        return Identity(self.keypair.public_key, VALIDATOR, self.alias or self.name)

    @property
    def now_ms(self) -> int:
        """This machine's steady clock. It shows Unix time, with a small error."""
        return self.world.genesis.time_ms + self.skew_ms + self._by_own_clock(self.world.now_us) // 1_000

    def _by_own_clock(self, time_us: int) -> int:
        return time_us + time_us * self.drift_ppm // 1_000_000

    def move_clock(self, by_ms: int) -> None:
        """Set the clock forward. A pending timer keeps its clock time, and so fires sooner."""
        self.skew_ms += by_ms
        if self.is_up:
            self._apply_effects(SetTimer(self._timer_ms))

    def set_clock_error(self, error_ms: int) -> None:
        """Put the machine's Unix time ``error_ms`` ahead of its steady clock. Simplex only."""
        self._clock_error_ms = error_ms
        self._happen(ClockSet(error_ms))

    def set_signer(self, *, is_away: bool) -> None:
        self.signer.is_away = is_away
        if not is_away:
            self._happen(SignerAvailable())

    def refusal_of(self, stranger: Identity) -> tuple[str, str] | None:
        assert self.peer is not None, "a machine that is down was asked"
        return self.peer.admit(stranger)

    # The process

    def start(self) -> None:
        """Start a peer from the disk's durable records."""
        self.dies_writing = False
        if self.is_up or self.has_halted:
            return
        self.incarnation += 1
        try:
            self.peer = self.world.build(self.name, self.signer.wrap(self.keypair), self.disk, self.disk.recovery())
        except Exception as error:
            self._fail(error)
            return
        self._begin()

    def _begin(self) -> None:
        self._reported_error_ms = 0
        if self._clock_error_ms:
            self._step(ClockSet(self._clock_error_ms), more=True)
        self._step(Started())

    def crash(self) -> None:
        """Kill the process now, as by SIGKILL or a power cut."""
        if not self.is_up:
            return
        fate = self.disk.crash(self._chance)
        self._note_finals()
        self.world.trace.record(self.world.now_us, self.name, "crash", 0, fate.encode())
        self._vanish()

    def leave(self) -> None:
        """Stop the machine for good."""
        self.crash()
        self.has_halted = True

    def finish_writing(self) -> None:
        """At the end of a run, complete all pending writes and record the final blocks on the disk."""
        for _ in range(2):
            if self.is_up:
                if not self.disk.is_syncing:
                    self.disk.begin_sync()
                self._end_sync()

    def wipe(self) -> None:
        """Replace the disk with an empty one. The machine must be down."""
        self.disk.wipe()

    def _doom(self, delay_us: int) -> None:
        self.dies_writing, self._is_doomed = False, True
        self.world.after(delay_us, partial(self._die_if, self.incarnation))

    def _die_if(self, incarnation: int) -> None:
        if self.incarnation == incarnation and self._is_doomed:
            self.crash()

    def spare(self) -> None:
        """Cancel a crash that was planned for the next write, because the fault has ended."""
        self.dies_writing = self._is_doomed = False

    def _vanish(self) -> None:
        self.peer = None
        self._seen_height = -1
        self._inbox.clear()
        self._is_gathering = self._is_doomed = False
        self._reported.clear()
        self._gate.clear()
        self._needed = self._synced = self._lazy_group = 0
        self._group = 1
        self._timer += 1
        self._timer_ms = None
        self._paused_until_us = 0
        self._workers = [0] * _WORKERS
        for connection in list(self.connections.values()):
            self.world.close(connection)
        self.connections.clear()

    def pause(self, duration_us: int) -> None:
        """Suspend the process, as a stop signal or swapping would. Events wait meanwhile."""
        if self.is_up:
            self._paused_until_us = max(self._paused_until_us, self.world.now_us + duration_us)
            self.world.at(self._paused_until_us, self._drain)

    def _drain(self) -> None:
        """Step through the events that have gathered, or have waited for the end of a pause."""
        peer, inbox = self.peer, self._inbox
        if peer is None or self.world.now_us < self._paused_until_us:
            return
        in_turn = self.turn_us > 0
        # A Byzantine node has no such method. It polls within its last step.
        poll = getattr(peer, "poll", None) if in_turn else None
        while inbox:
            event = inbox.popleft()
            self._step(event, more=poll is not None or bool(inbox), in_turn=in_turn)
            if poll is not None and not inbox and self.peer is peer:
                self._apply(peer, partial(poll, self.now_ms), in_turn=True)
        if self.peer is not peer:
            return
        if self.dies_writing and in_turn and self._needed >= self._group and self._turns.randrange(2):
            stall_us = self._turns.randrange(_STALL_US)
            self._doom(stall_us)
            self.pause(stall_us)
        self._sync_if_due()

    # Events

    def session_opened(self, session: int, identity: Identity) -> None:
        if session in self.connections:
            self._reported.add(session)
            self._happen(SessionOpened(session, identity))

    def frame_arrived(self, session: int, payload: bytes) -> None:
        self._happen(Received(session, payload))

    def session_closed(self, session: int) -> None:
        if session in self._reported:
            self._reported.discard(session)
            self._happen(SessionClosed(session))

    def _happen(self, event: Event) -> None:
        if self.peer is None:
            return
        is_paused = self.world.now_us < self._paused_until_us
        if not is_paused and not self.turn_us:
            self._step(event)
            return
        self._inbox.append(event)
        if is_paused or self._is_gathering:
            return
        self._is_gathering, incarnation = True, self.incarnation

        def turn() -> None:
            if self.incarnation == incarnation and self.is_up:
                self._is_gathering = False
                self._drain()

        self.world.after(self._turns.randrange(self.turn_us), turn)

    def _step(self, event: Event, *, more: bool = False, in_turn: bool = False) -> None:
        """Pass one event to the peer. ``more`` means that another event of the same turn follows."""
        world, peer = self.world, self.peer
        if peer is None:
            return
        match event:
            case Received(session, payload):
                world.trace.record(world.now_us, self.name, "received", session, payload)
            case SessionOpened(session, identity):
                world.trace.record(world.now_us, self.name, "opened", session, identity.name.encode())
            case SessionClosed(session):
                world.trace.record(world.now_us, self.name, "closed", session)
            case ClockSet(offset_ms):
                self._reported_error_ms = offset_ms
                world.trace.record(world.now_us, self.name, "clock", offset_ms)
            case Computed(job, _):
                world.trace.record(world.now_us, self.name, "computed", job)
            case _:
                world.trace.record(world.now_us, self.name, type(event).__name__.lower())
        self._apply(peer, partial(peer.step, event, self.now_ms, more=more), in_turn=in_turn)

    def _apply(self, peer: PeerLike, call: Callable[[], list[Effect]], *, in_turn: bool) -> None:
        """Call the peer and carry out its effects. Within a turn, the commit is left to the turn's end."""
        try:
            effects = call()
        except Exception as error:
            self._fail(error)
            return
        for effect in effects:
            if in_turn and isinstance(effect, Compute) and effect.cost_us < INLINE_US and effect.hashes is None:
                self._compute_inline(effect)
            else:
                self._apply_effects(effect)
            if self.peer is not peer:
                return
        if not in_turn:
            self._sync_if_due()
        if self.is_honest:
            self._watch_state(peer)

    def _fail(self, error: Exception) -> None:
        lines = "".join(traceback.format_exception(error)).strip().splitlines()
        places = [line.strip() for line in lines if line.lstrip().startswith("File ")]
        if self.is_honest:
            where = " < ".join(place.split("/")[-1].replace('"', "") for place in reversed(places[-3:]))
            self.world.evidence.breaches.append(("exception", self.name, f"{lines[-1]} ({where})"))
        self.world.trace.record(self.world.now_us, self.name, "exception", 0, lines[-1].encode())
        self.has_halted = True
        self._vanish()

    def final_state(self, earlier: core.Version) -> core.Version | None:
        """Return the final state in a form that outlives the node, given an earlier such state. None if it has none."""
        return None if self.peer is None else self.peer.final_version

    def _watch_state(self, peer: PeerLike) -> None:
        """Remember the state root of each final height as it is reached."""
        height = peer.final_height
        if height != self._seen_height:
            self._seen_height = height
            self._roots[height] = peer.final_version.root()

    # Effects

    def _apply_effects(self, effect: Effect) -> None:
        world = self.world
        match effect:
            case Send(overtakes=True):
                self._let_out(effect)
            case Send() | Disconnect():
                if self._needed > self._synced and not self.sends_early:
                    self._gate.append((self._needed, effect))
                else:
                    self._let_out(effect)
            case Persist(records):
                if self.is_honest:
                    self._note_data(effect)
                self.disk.write(records)
                if must_be_durable(records):
                    self._needed = self._group
            case Compute():
                self._compute(effect)
            case TraceMark():
                # An own vote counts from when it leaves.
                if effect.stage is Stage.VOTED and self._needed > self._synced and not self.sends_early:
                    self._gate.append((self._needed, effect))
                else:
                    self._note_mark(effect)
            case SetTimer(at_ms):
                self._timer += 1
                self._timer_ms = at_ms
                if at_ms is not None:
                    self._plan_timer(at_ms)
            case Log(level, event, fields):
                text = " ".join((level, event, *(f"{name}={value}" for name, value in fields)))
                world.trace.record(world.now_us, self.name, "log", 0, text.encode())
                if self.is_honest and event in ("fault_contained", "due_work_refused"):
                    world.evidence.breaches.append(("halt", self.name, text))  # A contained fault is still a bug.
                elif self.is_honest and event == "application_failed":
                    world.evidence.breaches.append(("exception", self.name, text))
            case Halt(code, sentence):
                world.trace.record(world.now_us, self.name, "halt", 0, code.encode())
                if self.is_honest:
                    world.evidence.breaches.append(("halt", self.name, f"{code}: {sentence}"))
                self.has_halted = True
                self._vanish()
            case _:
                raise AssertionError(f"{type(effect).__name__} is not an effect of a peer")

    def _let_out(self, effect: Send | Disconnect | TraceMark) -> None:
        if isinstance(effect, TraceMark):
            self._note_mark(effect)
            return
        connection = self.connections.get(effect.session)
        if connection is None:
            return
        match effect:
            case Send(_, payload, bulk):
                if self.is_honest:
                    self._note_votes(payload)
                self.world.send(connection, self, payload, bulk=bulk)
            case Disconnect(_, code, sentence):
                target = connection.ends[1 - connection.side_of(self)]
                is_between_honest = self.is_honest and isinstance(target, Machine) and target.is_honest
                if is_between_honest and not self.world.lacks_seat(target.name, code):
                    self.world.evidence.breaches.append(
                        ("accusation", self.name, f"left the honest {target.name}: {code}, {sentence}")
                    )
                self.world.close(connection)

    def _sync_if_due(self) -> None:
        """Start a sync at once if a vote waits for it; otherwise schedule one delayed sync for the group."""
        if not self.disk.has_waiting or self.disk.is_syncing or self._is_doomed:
            return
        if self._needed >= self._group:
            self._begin_sync()
        elif self._lazy_group != self._group:
            group = self._lazy_group = self._group
            incarnation = self.incarnation

            def lazily() -> None:
                still = self._group == group and self.incarnation == incarnation and not self._is_doomed
                if still and self.is_up and self.disk.has_waiting and not self.disk.is_syncing:
                    self._begin_sync()

            self.world.after(self._chance.randrange(1_000 * LAZY_WRITE_DELAY_MS), lazily)

    def _begin_sync(self) -> None:
        self.disk.begin_sync()
        group, self._group = self._group, self._group + 1
        incarnation = self.incarnation
        duration_us = self.sync_us // 2 + self._chance.randrange(self.sync_us + 1)
        if self.dies_writing:
            self._doom(self._chance.randrange(duration_us))

        def synced() -> None:
            if self.incarnation != incarnation or not self.is_up:
                return
            count = self._end_sync()
            if self.peer is None:
                return
            self.world.trace.record(self.world.now_us, self.name, "synced", count)
            self._synced = group
            self._sync_if_due()
            while self._gate and self._gate[0][0] <= self._synced:
                self._let_out(self._gate.popleft()[1])

        self.world.after(duration_us, synced)
        if self.turn_us and duration_us <= _BLOCKING_SYNC_US and self._turns.randrange(2):
            self.pause(duration_us)

    def _end_sync(self) -> int:
        known = len(self.disk.breaches)
        try:
            count = self.disk.end_sync()
        except Exception as error:
            self._fail(error)
            return 0
        self._note_finals()
        if self.is_honest:
            self.world.evidence.breaches += [("disk", self.name, breach) for breach in self.disk.breaches[known:]]
        return count

    def _compute_inline(self, effect: Compute) -> None:
        if self.job_delay_us:
            self._compute(effect)
            return
        try:
            self._inbox.append(Computed(effect.job, effect.run()))
        except Exception as error:
            self._fail(error)

    def _compute(self, effect: Compute) -> None:
        world, incarnation = self.world, self.incarnation
        if effect.hashes is not None:
            self._search(effect, effect.hashes)
            return
        cost_us = effect.cost_us + self._chance.randrange(effect.cost_us // 2 + 1)
        if effect.cost_us <= _SMALL_JOB_US:
            start_us = world.now_us
        else:
            worker = min(range(_WORKERS), key=lambda index: self._workers[index])
            start_us = max(world.now_us, self._workers[worker])
            self._workers[worker] = start_us + cost_us
        result: list[object] = []

        def run() -> bool:
            if self.incarnation != incarnation or not self.is_up:
                return False
            try:
                result.append(effect.run())
            except Exception as error:
                self._fail(error)
                return False
            return True

        def finish() -> None:
            if self.incarnation == incarnation and self.is_up and (result or run()):
                self._happen(Computed(effect.job, result[0]))

        if self._chance.randrange(2):
            world.at(start_us, lambda: void(run()))
        world.at(start_us + cost_us + self.job_delay_us, finish)

    def _search(self, effect: Compute, hashes: Callable[[Any], int]) -> None:
        """Run a proof-of-work search at once, and deliver its result when this machine would have finished it."""
        incarnation, result = self.incarnation, effect.run()

        def finish() -> None:
            if self.incarnation == incarnation and self.is_up:
                self._happen(Computed(effect.job, result))

        self.world.after(hashes(result) * 1_000_000 // self.hashes_per_s, finish)

    def _plan_timer(self, at_ms: int) -> None:
        timer = self._timer
        own_us = (at_ms - self.skew_ms - self.world.genesis.time_ms) * 1_000
        due_us = own_us - own_us * self.drift_ppm // (1_000_000 + self.drift_ppm)
        while self._by_own_clock(due_us) < own_us:
            due_us += 1

        def fire() -> None:
            if self._timer == timer:
                self.world.timers += 1
                self._happen(TimerFired())

        due_us = max(due_us, self.world.now_us + _TIMER_RESOLUTION_US)
        self.world.at(due_us, fire)
        if not self._chance.randrange(50):
            self.world.at(due_us, fire)

    # Evidence

    def _note_mark(self, mark: TraceMark) -> None:
        """Record a trace mark. Frames arrive whole, so their first and last bytes have the same time."""
        stages = ("first_byte", "complete") if mark.stage is Stage.ARRIVED else (mark.stage,)
        for stage in stages:
            moment = TraceEvent(self.world.now_us, stage, mark.is_block, mark.id, mark.size_bytes, mark.block)
            self.moments.append(moment)

    def _note_data(self, effect: Persist) -> None:
        evidence = self.world.evidence
        for record in effect.records:
            if isinstance(record, BlockRecord):
                evidence.blocks[record.id] = record.data
            elif isinstance(record, BatchRecord):
                evidence.batches[record.digest] = record.data
            elif isinstance(record, CertificateRecord):
                evidence.certificates.setdefault(record.data, self.name)
            elif isinstance(record, VoteRecord) and record.kind == VoteKind.NOTARISE:
                limit_ms = self.now_ms + self._reported_error_ms + self.world.genesis.parameters.max_drift_ms
                evidence.readings.append(
                    ClockReading(self.world.now_us, self.name, record.block, self.now_ms, limit_ms)
                )

    def _note_finals(self) -> None:
        """Record the blocks that became final on the disk. Until then no client was told, and a crash could undo
        them.
        """
        evidence, disk = self.world.evidence, self.disk
        self._noted_height = min(self._noted_height, disk.final_height)
        while self.is_honest and self._noted_height < disk.final_height:
            self._noted_height += 1
            height = self._noted_height
            evidence.finals.append(FinalClaim(self.world.now_us, self.name, height, disk.final_id(height)))
            if height in self._roots:
                evidence.roots.append(RootClaim(self.name, height, self._roots[height]))
            codes = disk.receipts(height)
            if codes is not None:
                evidence.receipts.append((self.name, height, codes))

    def _note_votes(self, payload: bytes) -> None:
        """Record the node's own outgoing votes: in vote messages, in proposals, and as block seals."""
        is_block = len(payload) > 1 and payload[1] == _BLOCK
        if is_block and self.world.genesis.engine in _SEALING and payload not in self._votes_sent:
            self._votes_sent.add(payload)
            self._note_seal(msgpack.unpackb(payload)[1])
        if len(payload) < 2 or payload[1] not in (_PROPOSAL, _VOTE) or payload in self._votes_sent:
            return
        self._votes_sent.add(payload)
        vote = msgpack.unpackb(payload)[-1]
        _, epoch, _, _, _, signer, _ = msgpack.unpackb(vote)
        seats = getattr(getattr(self.peer, "node", None), "validators", self.world.genesis.validator_set)
        if seats.epoch == epoch and seats.members[signer].key == self.keypair.public_key:
            if not self.disk.has_vote(vote):
                self.world.evidence.breaches.append(("disk", self.name, "a vote left before it was durable"))
            self.world.evidence.votes.append(VoteSent(self.world.now_us, self.name, vote))

    def _note_seal(self, block: bytes) -> None:
        header = msgpack.unpackb(block)[0]
        own = header[_PROPOSER] == self.keypair.public_key and self.disk.may_vote
        if own and not self.disk.has_seal(header[_EPOCH], header[_VIEW], digest_of(msgpack.packb(header))):
            self.world.evidence.breaches.append(("disk", self.name, "a sealed block left before it was durable"))


def digest_of(header: bytes) -> bytes:
    """Return the identifier of a block."""
    return sha256(b"p2pl.bl1" + header).digest()


def void(_: object) -> None:
    """Discard a call's result, so that it can serve as a scheduled action."""
