"""Holds a query ``recent`` until its stream has entries, so that a final block pushes them to the client.

Only an entitled reader waits. Otherwise the time of a refusal would show that the stream has got an entry.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.freshness import Freshness
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.queries import parse_stream_query, session_access
from p2pledger.engine.network.reads import WAIT_MS, FreshReads
from p2pledger.engine.network.session import PeerSession
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.messages import Query
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.history import Position

_MAX_WAITING: Final = 16_384
_MAX_WAITING_PER_SESSION: Final = 1_024
"""The most queries of one session that may wait. Further ones are answered at once."""
_MAX_RELEASED_PER_STEP: Final = 8
"""The most queries answered in one step. A full page takes milliseconds, and votes wait for the step's end."""


@dataclass(frozen=True, slots=True, eq=False)
class _WaitingQuery:
    session: PeerSession
    query: Query
    size_bytes: int
    stream: bytes
    position: Position
    until_ms: int


class StreamWaits(PeerProtocol):
    """Holds ``recent`` queries until their streams have entries, then passes them to ``reads`` to be answered."""

    def __init__(self, host: Host, freshness: Freshness, reads: FreshReads) -> None:
        self._host, self._freshness, self._reads = host, freshness, reads
        self._waiting: BoundedMap[_WaitingQuery, None] = BoundedMap()
        """The waiting queries, ordered by deadline."""
        self._by_stream: dict[bytes, dict[_WaitingQuery, None]] = {}
        self._counts: dict[int, int] = {}
        self._ready: BoundedMap[_WaitingQuery, None] = BoundedMap()
        """The waiting queries whose entries have come."""
        self.is_idle = True  # The node derives no streams before the first query.

    @property
    def due_ms(self) -> int | None:
        if self._ready:
            return self._host.now_ms
        return self._waiting.oldest_key().until_ms if self._waiting else None

    def on_query(self, session: PeerSession, query: Query, size_bytes: int) -> None:
        host, count = self._host, self._counts.get(session.number, 0)
        self.is_idle = False
        with suppress(Exception):  # The answer meets the same refusal or fault, and reports it.
            reader = session_access(host.node, session.key, session.identity.name)
            stream, position, _ = parse_stream_query(
                host.node, Fields(query.arguments, what=query.kind, count=6), reader
            )
            host.node.recent_streams.keep_active(host.now_ms)
            has_room = count < _MAX_WAITING_PER_SESSION and len(self._waiting) < _MAX_WAITING
            if has_room and host.node.recent_streams.must_wait(stream, position):
                waiting = _WaitingQuery(session, query, size_bytes, stream, position, host.now_ms + WAIT_MS)
                self._waiting[waiting] = self._by_stream.setdefault(stream, {})[waiting] = None
                self._counts[session.number] = count + 1
                self._freshness.keep_active()
                host.is_dirty |= len(self._waiting) == 1  # for the timer
                return
        self._reads.on_query(session, query, size_bytes)

    def poll(self) -> None:
        """Pass on the queries whose streams have news, or whose time is over."""
        recent = self._host.node.recent_streams
        while recent.updated_streams:
            for each in self._by_stream.get(recent.updated_streams.pop(), ()):
                if not recent.must_wait(each.stream, each.position):
                    self._ready[each] = None
        for _ in range(min(_MAX_RELEASED_PER_STEP, len(self._waiting))):
            first = (self._ready or self._waiting).oldest_key()
            if not self._ready and first.until_ms > self._host.now_ms:
                return
            self._release(first)

    def _release(self, waiting: _WaitingQuery) -> None:
        self._ready.pop(waiting, None)
        del self._waiting[waiting], self._by_stream[waiting.stream][waiting]
        if not self._by_stream[waiting.stream]:
            del self._by_stream[waiting.stream]
        if count := self._counts.pop(waiting.session.number) - 1:
            self._counts[waiting.session.number] = count
        self._reads.on_query(waiting.session, waiting.query, waiting.size_bytes)
