"""Schedules the queries that are answered in a ``Compute`` job, and bounds their number.

A session may have one lookup and one other heavy query running. Queries that run ledger programs take turns.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import Final, NamedTuple

from p2pledger.engine.application import QueryEffort
from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.queries import PIPELINED_KINDS, answer_or_fail, prepare_heavy_answer
from p2pledger.engine.network.reads import AnswerMarker
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.node.effects import JobKind
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer, Query
from p2pledger.primitives.responses.storage import MAX_PIPELINED_QUERIES

_MAX_QUEUED_QUERY_BYTES: Final = 256
_MAX_JOBS: Final = 1_024
"""The most unfinished jobs of one kind. Each pins a version of the state, also after its session has closed."""


class HeavyQuery(NamedTuple):
    session: PeerSession
    query: Query
    finish: AnswerMarker
    effort: QueryEffort

    @property
    def kind(self) -> JobKind:
        return JobKind.LOOKUP if self.effort is QueryEffort.LOOKUP else JobKind.QUERY


class HeavyQueries:
    """``open_sessions`` has the numbers of the open sessions, and ``reply`` sends an answer to one that still is."""

    def __init__(
        self, host: Host, open_sessions: Container[int], reply: Callable[[PeerSession, Answer | MarkedAnswer], None]
    ) -> None:
        self._host, self._open_sessions, self._reply = host, open_sessions, reply
        self._running: dict[JobKind, dict[int, list[HeavyQuery]]] = {JobKind.LOOKUP: {}, JobKind.QUERY: {}}
        """The sessions with an unanswered query, each with the pipelined queries that wait for it."""
        self._trials: list[HeavyQuery] = []
        """The queries that run programs. Only the first is running."""

    def schedule(self, heavy: HeavyQuery) -> None:
        session, query, running = heavy.session, heavy.query, self._running[heavy.kind]
        if (queued := running.get(session.number)) is not None:
            may_wait = query.kind in PIPELINED_KINDS and len(query.encode()) <= _MAX_QUEUED_QUERY_BYTES
            if heavy.effort is QueryEffort.TRIAL and not queued:  # Its client may have expected a light query.
                may_wait = all(trial.session is not session for trial in self._trials)
            if may_wait and len(queued) < MAX_PIPELINED_QUERIES:
                queued.append(heavy)
            else:
                self._refuse(heavy, "your previous query of this kind is still running")
        elif len(running) >= _MAX_JOBS:
            self._refuse(heavy, "too many queries are waiting")
        else:
            running[session.number] = []
            if heavy.effort is QueryEffort.TRIAL:
                self._drop_orphaned_trials()
                self._trials.append(heavy)
            if heavy.effort is not QueryEffort.TRIAL or len(self._trials) == 1:
                self._start(heavy)

    def _refuse(self, heavy: HeavyQuery, sentence: str) -> None:
        self._reply(heavy.session, Answer(heavy.query.request, "busy", (sentence,)))

    def _is_awaited(self, heavy: HeavyQuery) -> bool:
        return heavy.session.number in self._open_sessions

    def _drop_orphaned_trials(self) -> None:
        for trial in self._trials[1:]:
            if not self._is_awaited(trial):
                del self._running[trial.kind][trial.session.number]
        self._trials[1:] = filter(self._is_awaited, self._trials[1:])

    def _start(self, heavy: HeavyQuery) -> None:
        node, session, query = self._host.node, heavy.session, heavy.query
        work, cost_us = prepare_heavy_answer(query, node, session.key, session.identity.name)

        def run() -> Answer | None:
            return answer_or_fail(query, work) if self._is_awaited(heavy) else None

        def on_computed(answer: Answer | None) -> None:
            queued = self._running[heavy.kind].pop(session.number)
            if answer is not None:
                self._reply(session, heavy.finish(answer))
            for each in filter(self._is_awaited, queued):
                self.schedule(each)
            if heavy.effort is QueryEffort.TRIAL:
                self._drop_orphaned_trials()
                del self._trials[0]
                if self._trials:
                    self._start(self._trials[0])

        self._host.apply_effects(node.schedule_job(run, on_computed, cost_us=cost_us, kind=heavy.kind))
