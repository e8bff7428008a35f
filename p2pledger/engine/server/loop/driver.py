"""Drives one ``Peer``: events in, one at a time; effects out, in order.

One task does all the work of a wake-up in one step, a *turn*:

1. It reads every ready socket (``transport/poller.py``) and steps the peer through the frames, until nothing more has
   arrived. A node that had to wait for a processor therefore handles more in each turn.
2. The peer computes the effects of its new state, once for all frames (``Peer.poll``). Small ``Compute`` jobs
   run inline, and their results are stepped in the same turn. Large ones start in threads (``workers.py``) when the
   turn ends.
3. The records of the turn are committed as one group, if one of the node's own votes is among them. Other records wait
   for the next vote, or for 50 ms, and no send waits for them.
4. A session is written before the commit if none of its frames waits for it, otherwise after it. Direct responses to
   frames, such as a collector's certificate, leave before step 2 if they have few receivers.

A node that shares its core gains nothing from threads, and runs much larger jobs and commits inline. While its peer
holds submissions for the next view, clients that only submit do not wake it.

A fast disk gets small groups inline (``disk.py``). While a commit runs in the thread, turns go on and their records
gather in the next group. A send waits as follows:

    a vote waits for the disk                       its group
    none waits, but one is just being committed     that group
    otherwise                                       nothing

So no vote leaves before it is durable with all that came before it, and under load a commit carries many steps.

Pre-trade checks are answered as soon as they are read, ahead of the other frames, and their answers overtake waiting
sends (``Send.overtakes``). While such checks are arriving, all commits and all but the smallest jobs go to threads, and
the sockets are also read between the steps of a turn.

No socket is read while more than 8 MiB of frames wait to be stepped, and no frame is stepped while more than 64 MiB of
records wait to be stored: a slow disk slows the peers down, it does not fill the memory.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence, Set
from contextlib import closing, nullcontext
from dataclasses import dataclass, field
from functools import partial
from math import inf
from time import perf_counter, thread_time
from typing import Final, Protocol

import trio

from p2pledger.engine.network.effects import Dial, Disconnect, Send, SetTimer
from p2pledger.engine.network.events import (
    SHARED_CORE_INLINE_US,
    Computed,
    Event,
    Received,
    SessionOpened,
    Started,
    TimerFired,
)
from p2pledger.engine.network.queries import is_pre_trade_check
from p2pledger.engine.network.transport.poller import Poller
from p2pledger.engine.node.effects import Compute, Effect, Halt, JobKind, Log, Persist, Stage, TraceMark
from p2pledger.engine.server.loop.clock import Clock
from p2pledger.engine.server.loop.disk import MAX_INLINE_BYTES, CommitRunner
from p2pledger.engine.server.loop.workers import Workers
from p2pledger.primitives.chain.records import LAZY_WRITE_DELAY_MS, FinalRecord, Record, must_be_durable
from p2pledger.primitives.errors import NodeStopped

_INLINE_US: Final = 1_500
"""The estimated cost from which a job runs in a thread. The hand-over costs about 200 us, and delays the result."""
_INLINE_WHILE_CHECKING_US: Final = 400
"""The value that replaces ``_INLINE_US`` while pre-trade checks are expected, so that jobs delay them less.

It is low because trades on credit take several times their estimated cost.
"""
_MAX_WORKERS: Final = 2
"""The maximum number of worker threads for ``Compute`` jobs."""
_SHARED_CORE_COMMIT_BYTES: Final = 2 * 1_048_576
"""The largest inline commit of a node without a core of its own."""
_MAX_EARLY_FLUSHES: Final = 4
"""The most sessions that are written before the peer's poll. With more, their extra wake-ups outweigh the gain."""
_MAX_DEFERRAL_S: Final = 0.1
"""The longest time for which clients that only submit are not read."""
_INBOX_LIMIT_BYTES: Final = 8 * 1_048_576
"""The most bytes of events that may wait for the peer. Beyond that, no more sockets are read."""
_EVENT_BYTES: Final = 64
"""The bytes charged for an event in addition to its payload."""
_UNSTORED_LIMIT_BYTES: Final = 64 * 1_048_576
"""The most bytes of records that may wait for the disk. Beyond that, the peer gets no more events."""
_COMMIT_THRESHOLD_BYTES: Final = 4 * 1_048_576
"""The size at which records are committed at once, even without a vote among them."""
_NO_EVENT: Final = Event()
"""The placeholder passed as the cause of an effect that has no single event, such as a delayed trace mark."""
_LAZY_COMMIT_S: Final = LAZY_WRITE_DELAY_MS / 1_000
_TIMER_TOLERANCE_S: Final = 0.0001
"""A timer is re-armed for an earlier deadline only if the difference exceeds this."""
_MAX_ITERATION_CPU_S: Final = 0.005
"""Processor time after which a turn ends, so that its votes leave and other tasks run."""
_MAX_ITERATION_S: Final = 0.1
"""Elapsed time after which a turn ends, however little of it was processor time."""
_EXPECT_CHECKS_S: Final = 5.0
"""How long after a pre-trade check the driver keeps expecting more, and so favours reading its sockets."""
_READ_INTERVAL_S: Final = 0.0005
"""The interval between socket reads while events are being processed, as long as pre-trade checks are expected."""
_MAX_CHECKS_AHEAD: Final = 8
"""The maximum number of pre-trade checks that skip the queue per read, so that a flood cannot starve consensus."""


class SteppablePeer(Protocol):
    """The interface that the driver needs of a ``Peer``."""

    def step(self, event: Event, now_ms: int, *, more: bool = False) -> list[Effect]: ...
    def poll(self, now_ms: int) -> list[Effect]: ...


@dataclass(slots=True)
class _CommitGroup:
    """Records that are committed together, and the effects that wait for that commit."""

    records: list[Record] = field(default_factory=list)
    effects: list[Send | Disconnect | TraceMark] = field(default_factory=list)
    sessions: set[int] = field(default_factory=set)
    """The sessions to which the effects send."""
    size_bytes: int = 0
    due_s: float = inf
    """When to commit the group if no vote forces it, by Trio's clock.

    It is set at the end of the group's first turn.
    """
    is_urgent: bool = False
    """Whether the records include one of this node's votes."""
    has_final: bool = False


def _do_nothing() -> None:
    pass


class Driver:
    """Runs a peer. Call ``deliver`` from any task, and ``run`` from one, until ``stop``, a ``Halt`` or an error.

    ``commit`` is called in a thread or in the stepping task, one call at a time. The stepping task calls
    ``handed_over`` with records when they are queued for the disk, and ``stored`` when they are durable.
    ``after_steps`` is called when a turn is over. ``mark`` gets each ``TraceMark`` with the event that caused it, and a
    vote's mark when the vote is sent. ``dial`` opens a connection.

    With a ``poller`` the driver reads the sockets itself: their readers call ``enqueue_frames``. ``flush`` is called
    with the number of a session when the frames that ``send`` has queued for it are to be written.
    """

    def __init__(
        self,
        peer: SteppablePeer,
        *,
        clock: Clock,
        commit: Callable[[Sequence[Record]], None],
        send: Callable[[Send], object],
        disconnect: Callable[[Disconnect], None],
        log: Callable[[str, str, tuple[tuple[str, str | int], ...]], None],
        handed_over: Callable[[Sequence[Record]], None] = lambda records: None,
        stored: Callable[[Sequence[Record]], None] = lambda records: None,
        saw: Callable[[Event], None] = lambda event: None,
        mark: Callable[[TraceMark, Event], None] = lambda mark, event: None,
        dial: Callable[[Dial], None] = lambda dial: None,
        after_steps: Callable[[], None] = lambda: None,
        workers: int = _MAX_WORKERS,
        poller: Poller | None = None,
        flush: Callable[[int], None] = lambda session: None,
    ) -> None:
        self._peer = peer
        self._clock = clock
        self._commit = commit
        self._send = send
        self._disconnect = disconnect
        self._log = log
        self._on_records_queued = handed_over
        self._on_records_stored = stored
        self._on_event = saw
        self._on_trace_mark = mark
        self._dial = dial
        self._after_steps = after_steps
        self._given_poller = poller
        self._flush = flush
        self._inbox: deque[Event] = deque()
        self._inbox_bytes = 0
        self._is_full = False
        """Whether a task waits for room in the inbox."""
        self._wake: Callable[[], None] = _do_nothing
        self._inbox_has_room = trio.Event()
        self._timer_ms: int | None = None
        self._began_s = self._began_cpu_s = 0.0
        """When the turn began, in elapsed time and in processor time."""
        self._pre_trade_checks: list[Received] = []
        """The received pre-trade check requests, which are answered ahead of the other events in the inbox."""
        self._checking_until_s = -inf
        self._expects_pre_trade_checks = False
        self._next_read_s = inf
        """When to read again between two steps."""
        self._unopened_sessions: set[int] = set()
        """The sessions whose ``SessionOpened`` is still in the inbox. Their frames must not overtake it."""
        self._unflushed_sessions: dict[int, None] = {}
        """Sessions with queued frames, in the order of their first frames."""
        self._waiting_group = _CommitGroup()
        self._committing_group: _CommitGroup | None = None
        """The group that the disk's thread is committing."""
        self._workers = Workers(workers, self._wake_for_result)
        self.query_gate = self._workers.query_gate
        self._large_jobs: list[Compute] = []
        """The jobs for threads. They start at the end of the turn, so that they do not compete with it for the GIL."""
        self._halt: Halt | None = None
        self._is_stopping = False
        self._expedites_final_block = False
        self.before_frames: Callable[[], None] = _do_nothing
        """Called after the sockets were read, and before the peer is stepped through their frames."""
        self.holds_submissions: Callable[[], bool] = lambda: False
        """Returns whether the peer has no use for submissions now."""
        self._deferral_ends_s = inf
        self.shares_core = False
        """Whether no core is free to run a thread beside the event loop."""
        self.steps = 0
        self.commits = 0

    async def deliver(self, events: Sequence[Event]) -> None:
        """Queue events in order. Waits while too many are queued."""
        while self._inbox_bytes > _INBOX_LIMIT_BYTES:
            self._is_full = True
            await self._inbox_has_room.wait()
        self._enqueue(events)
        self._unopened_sessions.update(event.session for event in events if isinstance(event, SessionOpened))
        self._wake()

    def enqueue_frames(self, events: Sequence[Received]) -> None:
        """Queue the frames of one read of the poller."""
        for event in events:
            if is_pre_trade_check(event.payload):
                self._checking_until_s = perf_counter() + _EXPECT_CHECKS_S
                self._expects_pre_trade_checks = True
                if len(self._pre_trade_checks) < _MAX_CHECKS_AHEAD and event.session not in self._unopened_sessions:
                    self._pre_trade_checks.append(event)
                    continue
            self._inbox_bytes += _EVENT_BYTES + len(event.payload)
            self._inbox.append(event)

    def _enqueue(self, events: Sequence[Event]) -> None:
        for event in events:
            self._inbox_bytes += _EVENT_BYTES + (len(event.payload) if isinstance(event, Received) else 0)
            self._inbox.append(event)

    def _enqueue_first(self, event: Event) -> None:
        self._inbox_bytes += _EVENT_BYTES
        self._inbox.appendleft(event)

    def recheck_timer(self) -> None:
        """Compare the timer with the clock again at the next checkpoint. An idle node would sleep through a jump."""
        self._wake()

    def fire_timer(self) -> None:
        """Step the peer with ``TimerFired`` at the next checkpoint, after its deadlines have changed outside a step."""
        self._timer_ms = None
        self.deliver_first(TimerFired())

    def deliver_first(self, event: Event) -> None:
        """Queue a rare event ahead of the others, without waiting for room."""
        self._enqueue_first(event)
        self._wake()

    def expedite_final_block(self) -> None:
        """Commit the next final block without waiting for a vote."""
        self._expedites_final_block = True
        if self._waiting_group.has_final:
            self._wake()

    def stop(self) -> None:
        """Stop stepping. ``run`` returns once all pending records are stored."""
        self._is_stopping = True
        self._wake()

    async def run(self) -> None:
        """Run until ``stop``.

        Raises NodeStopped after a ``Halt``, and the errors of ``step``, ``commit`` or a job, in a group.
        """
        given = self._given_poller
        with closing(Poller()) if given is None else nullcontext(given) as self._poller, CommitRunner() as self._disk:
            self._wake = self._poller.wake
            try:
                async with trio.open_nursery():  # It wraps errors in the group that callers expect.
                    await self._drive()
            finally:
                self._wake = _do_nothing  # The poller's descriptors are about to be closed.
                self._workers.cancel()
                with trio.CancelScope(shield=True):  # Neither a commit nor a job is abandoned.
                    await self._wait_for_thread()
                    while self._workers.is_busy:
                        await self._poller.wait_for_wake()
                self._workers.close()
        if self._halt is not None:
            raise NodeStopped(self._halt.sentence, code=self._halt.code)

    async def _drive(self) -> None:
        self._enqueue_first(Started())
        while not self._is_stopping and self._halt is None:
            await self._iterate_until_deadline()
            if self._waiting_group.size_bytes > _UNSTORED_LIMIT_BYTES:
                await self._wait_for_thread()
                self._finish_commit()
                self._begin_commit()
        while self._committing_group is not None or self._waiting_group.records:
            await self._wait_for_thread()
            self._finish_commit()
            self._begin_commit()
        self._flush_sessions()

    async def _iterate_until_deadline(self) -> None:
        """Take turns until the deadline passes, too many records wait for the disk, or the driver stops.

        One cancel scope serves many turns. The timer and the commit deadline move later in nearly every view, so the
        scope's deadline is updated only when it is near. A busy node rarely updates it, and a node that becomes idle
        wakes once too early.
        """
        armed_s, current_time = inf, trio.lowlevel.current_clock().current_time
        with trio.CancelScope() as scope:
            while not self._is_stopping:
                self._workers.is_loop_busy = True
                self._run_iteration()
                now_s = current_time()
                self._end_iteration(now_s)
                if self._halt is not None or self._waiting_group.size_bytes > _UNSTORED_LIMIT_BYTES:
                    return
                due_s = self._waiting_group.due_s if self._committing_group is None else inf
                if self._poller.deferrable or self._poller.is_deferring:
                    self._update_deferral(now_s)
                    due_s = min(due_s, self._deferral_ends_s)
                if self._timer_ms is not None:  # Looked at anew each time: the clock may have been set.
                    due_s = min(due_s, now_s + (self._timer_ms - self._clock.exact_ms()) / 1_000)
                if due_s < armed_s - _TIMER_TOLERANCE_S:
                    scope.deadline = armed_s = due_s
                elif armed_s - now_s < min(due_s - now_s, _LAZY_COMMIT_S) / 2:
                    # The next commit deadline would only bring a later one forward again.
                    scope.deadline = armed_s = min(due_s, now_s + _LAZY_COMMIT_S)
                if self._inbox:
                    await trio.lowlevel.checkpoint()
                else:
                    self._workers.is_loop_busy = False
                    await self._poller.wait()

    def _update_deferral(self, now_s: float) -> None:
        """Decide whether the clients that only submit may wake the node."""
        if now_s >= self._deferral_ends_s or not self.holds_submissions():
            self._end_deferral()
        elif not self._poller.is_deferring:
            self._deferral_ends_s = now_s + _MAX_DEFERRAL_S
            self._poller.set_deferring(is_deferring=True)

    def _end_deferral(self) -> None:
        self._deferral_ends_s = inf
        self._poller.set_deferring(is_deferring=False)

    # --- a turn -----------------------------------------------------------------------------------------------------

    def _run_iteration(self) -> None:
        """Process all queued events and their consequences, until the turn's time limit."""
        inbox, steps = self._inbox, self.steps
        self._began_s, self._began_cpu_s = perf_counter(), thread_time()
        self._expects_pre_trade_checks = self._began_s < self._checking_until_s
        self._read_sockets()
        now_ms = self._now_ms()
        if self._timer_ms is not None and now_ms >= self._timer_ms:
            self._timer_ms = None
            self._enqueue_first(TimerFired())
        if not inbox and self.steps == steps:
            return
        has_time = self._step_inbox(now_ms)
        while has_time and self._read_sockets_again():
            has_time = self._step_inbox(self._now_ms()) and not self._is_iteration_too_long()
        if 0 < len(self._unflushed_sessions) <= _MAX_EARLY_FLUSHES and not self._expects_pre_trade_checks:
            self._flush_free_sessions()  # The other validators can act on a certificate while this one does.
        while self._halt is None:
            self._apply_effects(self._peer.poll(self._clock.now_ms()), _NO_EVENT)
            if not (inbox and has_time) or self._halt is not None:
                return
            has_time = self._step_inbox(self._now_ms())

    def _now_ms(self) -> int:
        """Read the clock, and tell the peer first if the machine's clock has been set. Nothing precedes ``Started``."""
        now_ms = self._clock.now_ms()
        if self.steps and (change := self._clock.detect_clock_step()) is not None:
            self._step(change, now_ms)
        return now_ms

    def _read_sockets(self) -> bool:
        """Read the ready sockets if the inbox has room, answer checks, and accept the work of threads.

        False if no socket was ready.
        """
        was_ready = self._inbox_bytes <= _INBOX_LIMIT_BYTES and self._poller.poll()
        if self._pre_trade_checks:
            self._answer_pre_trade_checks()
        if self._inbox:
            self.before_frames()
        if self._disk.thread.is_done:
            self._finish_commit()
        while self._workers.results:
            self._enqueue([self._workers.collect()])
        self._next_read_s = perf_counter() + _READ_INTERVAL_S if self._expects_pre_trade_checks else inf
        return was_ready

    def _read_sockets_again(self) -> bool:
        """Like ``_read_sockets``, after steps that may have given the peer a use for submissions."""
        if self._poller.is_deferring and not self.holds_submissions():
            self._end_deferral()
        return self._read_sockets()

    def _answer_pre_trade_checks(self) -> None:
        checks, self._pre_trade_checks = self._pre_trade_checks, []
        now_ms = self._now_ms()
        for event in checks:
            self._step(event, now_ms)
        for session in {event.session for event in checks}:
            self._unflushed_sessions.pop(session, None)
            self._flush(session)

    def _step_inbox(self, now_ms: int) -> bool:
        """Step the peer through the queued events. False if the turn has to end."""
        inbox = self._inbox
        while inbox:
            if self._expects_pre_trade_checks and perf_counter() >= self._next_read_s:
                self._read_sockets_again()
                now_ms = self._now_ms()
            event = inbox.popleft()
            self._inbox_bytes -= _EVENT_BYTES
            if isinstance(event, Received):
                self._inbox_bytes -= len(event.payload)
            elif isinstance(event, SessionOpened):
                self._unopened_sessions.discard(event.session)
            self._step(event, now_ms)
            if self._halt is not None or self._is_iteration_too_long():
                return False
        return True

    def _step(self, event: Event, now_ms: int) -> None:
        self.steps += 1
        if effects := self._peer.step(event, now_ms, more=True):
            self._apply_effects(effects, event)
        self._on_event(event)

    def _is_iteration_too_long(self) -> bool:
        """Return whether the turn has run too long. Waiting for a processor does not count, or load would split
        turns.
        """
        elapsed_s = perf_counter() - self._began_s
        return elapsed_s >= _MAX_ITERATION_CPU_S and (
            elapsed_s >= _MAX_ITERATION_S or thread_time() - self._began_cpu_s >= _MAX_ITERATION_CPU_S
        )

    def _end_iteration(self, now_s: float) -> None:
        """Write the sessions, start large jobs, commit if that is due, and let waiting tasks deliver."""
        waiting, running = self._waiting_group, self._committing_group
        if self._unflushed_sessions:
            self._flush_free_sessions()
        while self._large_jobs:
            self._workers.start(self._large_jobs.pop(0))
        if waiting.records:
            waiting.due_s = min(waiting.due_s, now_s + _LAZY_COMMIT_S)
            if waiting.has_final and self._expedites_final_block:
                waiting.due_s = now_s
            if running is None and (
                waiting.is_urgent or waiting.size_bytes >= _COMMIT_THRESHOLD_BYTES or now_s >= waiting.due_s
            ):
                self._begin_commit()
        self._after_steps()
        if self._is_full and self._inbox_bytes <= _INBOX_LIMIT_BYTES:
            self._is_full = False
            self._inbox_has_room.set()
            self._inbox_has_room = trio.Event()

    def _apply_effects(self, effects: Sequence[Effect], event: Event) -> None:
        for effect in effects:
            if type(effect) is Send:
                if effect.overtakes:
                    self._emit_now(effect)
                else:
                    self._emit_when_durable(effect)
            elif type(effect) is Persist:
                self._persist(effect.records)
            elif type(effect) is SetTimer:
                self._timer_ms = effect.at_ms
            elif type(effect) is Compute:
                self._compute(effect)
            elif type(effect) is TraceMark:
                if effect.stage is Stage.VOTED:
                    self._emit_when_durable(effect)
                else:
                    self._on_trace_mark(effect, event)
            elif type(effect) is Log:
                self._log(effect.level, effect.event, effect.fields)
            elif type(effect) is Disconnect:
                self._emit_when_durable(effect)
            elif type(effect) is Dial:
                self._dial(effect)
            elif type(effect) is Halt:
                self._log("critical", "halt", (("code", effect.code), ("sentence", effect.sentence)))
                self._halt = effect
                return
            else:
                raise AssertionError(f"no handler exists for effect {effect!r}")

    # --- sending ----------------------------------------------------------------------------------------------------

    def _emit_when_durable(self, effect: Send | Disconnect | TraceMark) -> None:
        group = self._waiting_group if self._waiting_group.is_urgent else self._committing_group
        if group is None or not group.is_urgent:
            self._emit_now(effect)
            return
        group.effects.append(effect)
        if type(effect) is Send:
            group.sessions.add(effect.session)

    def _emit_now(self, effect: Send | Disconnect | TraceMark) -> None:
        if type(effect) is Send:
            self._send(effect)
            self._unflushed_sessions[effect.session] = None
        elif type(effect) is Disconnect:
            self._disconnect(effect)
        elif type(effect) is TraceMark:
            self._on_trace_mark(effect, _NO_EVENT)

    def _flush_free_sessions(self) -> None:
        """Flush the sessions for which no frame waits on the next commit."""
        running = self._committing_group
        self._flush_sessions((running if running is not None and running.is_urgent else self._waiting_group).sessions)

    def _flush_sessions(self, held: Set[int] = frozenset()) -> None:
        """Flush the sessions with queued frames, except those in ``held``, which get more after the next commit."""
        unwritten, self._unflushed_sessions = self._unflushed_sessions, {}
        for session in unwritten:
            if session in held:
                self._unflushed_sessions[session] = None
            else:
                self._flush(session)

    # --- the disk ---------------------------------------------------------------------------------------------------

    def _persist(self, records: Sequence[Record]) -> None:
        if records:
            self._on_records_queued(records)
            waiting = self._waiting_group
            waiting.records += records
            waiting.is_urgent = waiting.is_urgent or must_be_durable(records)
            for record in records:
                waiting.size_bytes += _EVENT_BYTES + len(getattr(record, "data", b"") or getattr(record, "codes", b""))
                waiting.has_final |= type(record) is FinalRecord

    def _begin_commit(self) -> None:
        """Commit the waiting records inline, or hand them to the thread, which must be free."""
        group = self._waiting_group
        if not group.records:
            return
        self._waiting_group = _CommitGroup()
        self._expedites_final_block &= not group.has_final
        commit = partial(self._commit, group.records)
        max_bytes = _SHARED_CORE_COMMIT_BYTES if self.shares_core else MAX_INLINE_BYTES
        if not self._expects_pre_trade_checks and self._disk.commit_inline(commit, group.size_bytes, max_bytes):
            self._release_group(group)
        else:
            self._disk.thread.start(commit, self._poller.wake)
            self._committing_group = group

    async def _wait_for_thread(self) -> None:
        while self._committing_group is not None and not self._disk.thread.is_done:
            await self._poller.wait_for_wake()

    def _finish_commit(self) -> None:
        """Accept the commit that the thread has ended, if there is one, and raise its error."""
        group, self._committing_group = self._committing_group, None
        if group is not None:
            self._disk.thread.finish()
            self._release_group(group)

    def _release_group(self, group: _CommitGroup) -> None:
        self._on_records_stored(group.records)
        self.commits += 1
        for effect in group.effects:
            self._emit_now(effect)
        if group.effects:
            self._flush_sessions()

    # --- heavy work -------------------------------------------------------------------------------------------------

    @property
    def inline_us(self) -> int:
        """The current threshold in estimated microseconds: a job that costs this much or more runs in a thread."""
        return _INLINE_WHILE_CHECKING_US if self._expects_pre_trade_checks else _INLINE_US

    def peer_budget_us(self, usual_us: int) -> int:
        """Return how long the peer may spend on its own jobs in one poll. They delay pre-trade checks too."""
        if self._expects_pre_trade_checks:
            return min(usual_us, _INLINE_WHILE_CHECKING_US)
        return SHARED_CORE_INLINE_US if self.shares_core and usual_us else usual_us

    def _wake_for_result(self) -> None:
        self._poller.wake()

    def _compute(self, job: Compute) -> None:
        if job.cost_us < self.inline_us and job.kind not in (JobKind.UNBOUNDED, JobKind.TRIAL, JobKind.QUERY):
            self._enqueue([Computed(job.job, job.run())])
        else:
            self._large_jobs.append(job)
