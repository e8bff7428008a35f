"""Schedules the queries of guests (``admission.py``), apart from those of members (``heavy_queries.py``).

One query runs at a time, in a worker that gives way to settlement, and the parties take turns. That includes the
application's light queries, so a guest cannot keep the main loop busy.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Container
from typing import Final

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.heavy_queries import HeavyQuery
from p2pledger.engine.network.queries import answer_or_fail, prepare_heavy_answer
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.node.effects import JobKind
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer

_MAX_PARTY_BYTES: Final = 524_288
"""The limit on one party's waiting queries."""
_QUERY_OVERHEAD_BYTES: Final = 1_024


class GuestQueries:
    """``open_sessions`` has the numbers of the open sessions, and ``reply`` sends an answer to one that still is."""

    def __init__(
        self, host: Host, open_sessions: Container[int], reply: Callable[[PeerSession, Answer | MarkedAnswer], None]
    ) -> None:
        self._host, self._open_sessions, self._reply = host, open_sessions, reply
        self._waiting: dict[bytes, deque[tuple[HeavyQuery, int]]] = {}
        """Each party's queries with their sizes. The first party is next."""
        self._is_running = False

    def schedule(self, heavy: HeavyQuery) -> None:
        party, size_bytes = heavy.session.guest, len(heavy.query.encode()) + _QUERY_OVERHEAD_BYTES
        if size_bytes > _MAX_PARTY_BYTES:
            self._reply(heavy.session, Answer(heavy.query.request, "too_large", ("ask for less at a time",)))
        elif size_bytes + sum(size for _, size in self._waiting.get(party, ())) > _MAX_PARTY_BYTES:
            self._reply(heavy.session, Answer(heavy.query.request, "busy", ("too many of your queries are waiting",)))
        else:
            self._waiting.setdefault(party, deque()).append((heavy, size_bytes))
            self._start_next()

    def _start_next(self) -> None:
        while self._waiting and not self._is_running:
            party = next(iter(self._waiting))
            queue = self._waiting.pop(party)
            heavy, _ = queue.popleft()
            if queue:
                self._waiting[party] = queue
            if heavy.session.number in self._open_sessions:
                self._start(heavy)

    def _start(self, heavy: HeavyQuery) -> None:
        node, session, query = self._host.node, heavy.session, heavy.query
        work, cost_us = prepare_heavy_answer(query, node, session.key, session.identity.name)

        def run() -> Answer:
            return answer_or_fail(query, work)

        def on_computed(answer: Answer) -> None:
            self._is_running = False
            self._reply(session, heavy.finish(answer))
            self._start_next()

        self._is_running = True
        self._host.apply_effects(node.schedule_job(run, on_computed, cost_us=cost_us, kind=JobKind.QUERY))
