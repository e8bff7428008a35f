"""Prevents a node from presenting a stale state as the current one.

A query about the present is answered at once while the node is current (``freshness.py``). Otherwise it waits up to
``WAIT_MS`` for a confirmation, and is then answered with a mark that says whether it is stale.

The query ``current`` may name a height. It then waits in the same way until a later block is final, so that a client
can follow the chain without polling. The query ``log`` waits for entries (``proved_logs.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.freshness import Freshness
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.proved_logs import LOG_QUERY, make_readiness_check
from p2pledger.engine.network.queries import session_access
from p2pledger.engine.network.session import PeerSession
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer, Query
from p2pledger.primitives.responses.freshness import CURRENT_STATE_QUERIES

WAIT_MS: Final = 2_000
_MAX_WAITING_BYTES: Final = 4 * 1_048_576
_QUERY_OVERHEAD_BYTES: Final = 512
"""The bytes charged for a waiting query in addition to its frame."""

type AnswerMarker = Callable[[Answer], Answer | MarkedAnswer]
"""A function that adds the staleness mark to an answer."""


@dataclass(frozen=True, slots=True)
class _WaitingQuery:
    session: PeerSession
    query: Query
    has_update: Callable[[], bool]
    until_ms: int
    size_bytes: int


def _leave_unmarked(answer: Answer) -> Answer:
    return answer


class FreshReads(PeerProtocol):
    """Holds queries until a quorum confirms that the node is up to date.

    ``respond`` answers a query from the final state.
    """

    def __init__(
        self,
        host: Host,
        freshness: Freshness,
        respond: Callable[[PeerSession, Query, AnswerMarker], None],
    ) -> None:
        self._host, self._freshness, self._respond = host, freshness, respond
        self._waiting: list[_WaitingQuery] = []
        self._waiting_bytes = 0

    @property
    def due_ms(self) -> int | None:
        return self._waiting[0].until_ms if self._waiting else None

    def on_query(self, session: PeerSession, query: Query, size_bytes: int) -> None:
        if query.kind not in CURRENT_STATE_QUERIES:
            self._respond(session, query, _leave_unmarked)
            return
        self._freshness.keep_active()
        now_ms, size_bytes = self._host.now_ms, size_bytes + _QUERY_OVERHEAD_BYTES
        has_room = self._waiting_bytes + size_bytes <= _MAX_WAITING_BYTES
        has_news = self._make_update_check(session, query)
        if (has_news() and self._is_current()) or self._freshness.unconfirmed_for_ms(now_ms) >= WAIT_MS or not has_room:
            self._answer(session, query)
            return
        self._waiting.append(_WaitingQuery(session, query, has_news, now_ms + WAIT_MS, size_bytes))
        self.is_idle = False
        self._waiting_bytes += size_bytes
        self._host.is_dirty = True

    def poll(self) -> None:
        """Answer the queries that need not wait any longer."""
        if not self._waiting:
            self.is_idle = True
            return
        waiting, self._waiting = self._waiting, []
        for each in waiting:
            if (each.has_update() and self._is_current()) or self._host.now_ms >= each.until_ms:
                self._waiting_bytes -= each.size_bytes
                self._answer(each.session, each.query)
            else:
                self._waiting.append(each)

    def _make_update_check(self, session: PeerSession, query: Query) -> Callable[[], bool]:
        node = self._host.node
        if query.kind == LOG_QUERY:
            return make_readiness_check(query, node, session_access(node, session.key, session.identity.name))
        match query.kind, query.arguments:
            case "current", (int(height),):
                return lambda: node.final_height > height
        return lambda: True

    def _is_current(self) -> bool:
        return self._freshness.is_current(self._host.now_ms)

    def _answer(self, session: PeerSession, query: Query) -> None:
        now_ms, height = self._host.now_ms, self._host.node.final_height
        reason = self._freshness.stale_reason(now_ms)
        age_ms = (self._freshness.age_ms(now_ms) or 0) if reason else 0

        def add_stale_mark(answer: Answer) -> MarkedAnswer:
            return MarkedAnswer(answer.request, answer.code, answer.result, height, reason, age_ms)

        self._respond(session, query, add_stale_mark)
