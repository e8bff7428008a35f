"""Fetches the batches of final blocks ahead of their execution, from several peers at once.

A node that catches up knows hundreds of final blocks whose batches it lacks. It requests them lowest first, with the
message that ``fetch.py`` uses, so peers of every release serve it. Three limits bound the download:

* **Memory.** Nothing more is requested while 32 MiB of fetched batches wait for execution.
* **A window for each peer.** It grows with each prompt answer and shrinks with each slow one, so that a narrow link
  queues about a second of data. A digest does not tell a batch's size, so the sizes of recent batches also cap it.
* **The peer's rate limit** (``rate_limits.py``), since a request beyond it would get no answer.

A peer that lacks a batch or does not answer is suspended, and the others get its requests. Progress never depends on
this module: the node also gives the batches of its next block to the ``Fetcher``, which takes over at their deadline.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from heapq import heappop, heappush
from typing import Final

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.session import PeerSession
from p2pledger.primitives.chain.messages import WantBatches

_MIN_BACKLOG_BLOCKS: Final = 4
"""With fewer unexecuted final blocks, the missing batches are probably in transit from their makers."""
_MAX_WAITING_BYTES: Final = 32 * 1_048_576
_MAX_WANTED: Final = 4_096
_MAX_IN_FLIGHT: Final = 512
_MAX_SOURCES: Final = 8
_FIRST_WINDOW: Final = 16
_MAX_WINDOW: Final = 128
_WINDOW_BYTES: Final = 4 * 1_048_576
"""The expected bytes in flight from one peer: a quarter of its send queue."""
_REQUEST_BATCHES: Final = 32
_TIMEOUT_MS: Final = 2_000
_SILENT_SUSPENSION_MS: Final = 30_000


@dataclass(slots=True)
class _Source:
    """The download from one peer. ``requested_ms`` holds the unanswered digests, oldest first."""

    window: int = _FIRST_WINDOW
    requested_ms: dict[bytes, int] = field(default_factory=dict)
    fastest_ms: int = _TIMEOUT_MS
    suspended_until_ms: int = 0
    last_overdue: bytes = b""
    """The newest digest at the last timeout. Its arrival shows that the peer was only slow, and has caught up."""

    @property
    def deadline_ms(self) -> int | None:
        return next((at_ms + _TIMEOUT_MS for at_ms in self.requested_ms.values()), None)

    def adjust_window(self, took_ms: int) -> None:
        """Grow the window until answers begin to queue, and shrink it well before they would time out."""
        self.fastest_ms = min(self.fastest_ms, took_ms)
        if took_ms > _TIMEOUT_MS // 2:
            self.window = max(1, self.window - 1)
        elif took_ms <= self.fastest_ms + _TIMEOUT_MS // 8:
            self.window = min(_MAX_WINDOW, self.window + 1)


class BatchPrefetcher(PeerProtocol):
    """``is_expected`` returns whether a batch is already arriving by other means."""

    due_ms: int | None = None

    def __init__(self, host: Host, is_expected: Callable[[bytes], bool]) -> None:
        self._host, self._node, self._is_expected = host, host.node, is_expected
        self._scanned_block = b""
        self._heights: dict[bytes, int] = {}
        """The wanted digests, each with the height of its block."""
        self._unrequested: list[tuple[int, bytes]] = []
        """A heap of heights and digests."""
        self._sources: dict[bytes, _Source] = {}
        self._waiting_bytes = Counter[int]()
        """The bytes fetched for each height that is not executed yet."""
        self._batch_bytes = self._node.parameters.max_batch_bytes
        """The expected size of a batch. It rises at once, and falls gradually."""

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._heights

    def deadline_ms(self, digest: bytes) -> int:
        """Return when the open request for a batch times out; 0 if there is none."""
        times_ms = (source.requested_ms.get(digest) for source in self._sources.values())
        return next((at_ms + _TIMEOUT_MS for at_ms in times_ms if at_ms is not None), 0)

    def mark_received(self, sender: bytes, digest: bytes, size_bytes: int) -> bool:
        """Record that a batch has arrived. Return whether it was wanted."""
        if (source := self._sources.get(sender)) is not None:
            if (requested_ms := source.requested_ms.pop(digest, None)) is not None:
                source.adjust_window(self._host.now_ms - requested_ms)
            elif digest == source.last_overdue:
                source.suspended_until_ms, source.last_overdue = 0, b""
        if (height := self._heights.pop(digest, None)) is None:
            return False
        self._waiting_bytes[height] += size_bytes
        self._batch_bytes = max(size_bytes, self._batch_bytes * 15 // 16)
        return True

    def mark_missing_at(self, sender: bytes, digests: Iterable[bytes]) -> None:
        """Record that a peer lacks these batches, so that another is asked at once."""
        source = self._sources.get(sender)
        if source is not None and (missing := source.requested_ms.keys() & digests):
            self._suspend(source, missing, _TIMEOUT_MS)

    def on_disconnect(self, session: PeerSession) -> None:
        if (source := self._sources.pop(session.key, None)) is not None:
            self._suspend(source, list(source.requested_ms), 0)

    def _suspend(self, source: _Source, unanswered: Iterable[bytes], duration_ms: int) -> None:
        source.suspended_until_ms = self._host.now_ms + duration_ms
        for digest in unanswered:
            del source.requested_ms[digest]
            if digest in self._heights:
                heappush(self._unrequested, (self._heights[digest], digest))

    def poll(self) -> None:
        self._scan_final_blocks()
        if self.due_ms is None and not self._unrequested:
            return
        now_ms = self._host.now_ms
        for source in self._sources.values():
            if (deadline_ms := source.deadline_ms) is not None and now_ms >= deadline_ms:
                # A window that has grown on small batches can overflow a healthy peer's send queue with large ones.
                duration_ms = _TIMEOUT_MS if source.window > _FIRST_WINDOW else _SILENT_SUSPENSION_MS
                source.window, source.last_overdue = 1, next(reversed(source.requested_ms))
                self._suspend(source, list(source.requested_ms), duration_ms)
        times_ms = [self._send_requests(), *(source.deadline_ms for source in self._sources.values())]
        self.due_ms = min((at_ms for at_ms in times_ms if at_ms is not None), default=None)

    def _scan_final_blocks(self) -> None:
        node, chain = self._node, self._node.chain
        if chain.highest_final().block.height - node.final_height < _MIN_BACKLOG_BLOCKS:
            return
        for entry in chain.finals_above(chain.get(self._scanned_block) or chain.root):
            if len(self._heights) >= _MAX_WANTED:
                break
            self._scanned_block = entry.id
            for digest in entry.block.digests:
                if node.is_batch_missing(digest) and digest not in self._heights and not self._is_expected(digest):
                    self._heights[digest] = entry.block.height
                    heappush(self._unrequested, (entry.block.height, digest))

    def _next_height(self) -> int | None:
        """Return the height of the next batch to request, after dropping those that are no longer wanted."""
        while self._unrequested:
            height, digest = self._unrequested[0]
            if digest in self._heights and height > self._node.final_height:
                return height
            self._heights.pop(heappop(self._unrequested)[1], None)
        return None

    def _send_requests(self) -> int | None:
        """Fill the peers' windows. Return when a rate limit that held a request back allows it."""
        host, final_height, retry_ms = self._host, self._node.final_height, []
        if (height := self._next_height()) is None:
            return None
        for executed in [each for each in self._waiting_bytes if each <= final_height]:
            del self._waiting_bytes[executed]
        room = min(_MAX_IN_FLIGHT, (_MAX_WAITING_BYTES - self._waiting_bytes.total()) // self._batch_bytes)
        room -= sum(len(source.requested_ms) for source in self._sources.values())
        for session in self._usable_sessions(height):
            source = self._sources.setdefault(session.key, _Source())
            window = min(source.window, _WINDOW_BYTES // self._batch_bytes)
            while self._unrequested and (count := min(room, window - len(source.requested_ms), _REQUEST_BATCHES)) > 0:
                if host.now_ms < session.pacer.ready_ms:
                    retry_ms.append(session.pacer.ready_ms)
                    break
                digests = [heappop(self._unrequested)[1] for _ in range(count) if self._next_height() is not None]
                if digests:
                    source.requested_ms.update(dict.fromkeys(digests, host.now_ms))
                    session.pacer.charge(len(digests), host.now_ms)
                    host.send(session, WantBatches(tuple(digests)))
                    room -= len(digests)
        return min(retry_ms, default=None)

    def _usable_sessions(self, height: int) -> list[PeerSession]:
        """Return the peers to ask for a height: validators first, then those that claim it, then near ones."""
        host, seat_of = self._host, self._node.validators.signer_index
        suspended = {key for key, source in self._sources.items() if host.now_ms < source.suspended_until_ms}
        usable = [each for key, each in host.nodes.items() if key not in suspended and each.first_height <= height]
        usable.sort(key=lambda each: (seat_of(each.key) is None, each.final_height < height, not each.is_near))
        return usable[:_MAX_SOURCES]
