"""Finds out whether the direct peers have this node's messages, for ``Node.flush``. No I/O.

In each *round* the node offers a peer its own messages, to be fetched at once, and pings it. A pong confirms them
unless a request for some came before it. A pong alone would not: the peer may get them from another node, or a full
queue may have dropped them.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.gossip.broadcast import Broadcast
from p2pledger.engine.gossip.control import Fetch
from p2pledger.engine.gossip.links import Links
from p2pledger.engine.gossip.streams import Stream
from p2pledger.primitives.backoff import Backoff

_PAUSE_MS: Final = Backoff(100, 3_000)
"""The pauses after the second failed round in a row. A peer with a wrong clock fetches the same messages each time."""


@dataclass(slots=True)
class _Round:
    """``pong_count`` is the link's number of pongs once the peer has answered."""

    numbers: range
    pong_count: int
    has_failed: bool = False


@dataclass(slots=True)
class _Progress:
    confirmed_end: int = 0
    round: _Round | None = None
    pause_ms: int = 0
    due_ms: int = 0


class Confirmations:
    """``peers`` is the owner's set of ready links."""

    def __init__(self, links: Links, broadcast: Broadcast, own: Stream, peers: Collection[bytes]) -> None:
        self._links = links
        self._broadcast = broadcast
        self._own = own
        self._peers = peers
        self._progress: dict[bytes, _Progress] = {}
        self._highest_end = 0
        self.wanted_ends: list[int] = []
        """For each waiting caller, the number of messages that had been published. The owner adds and removes them."""

    def is_confirmed(self, end: int) -> bool:
        """Return whether some peer, and each present one, has confirmed the numbers below ``end``."""
        return self._highest_end >= end and all(
            self._progress.get(link, _Progress()).confirmed_end >= end for link in self._peers
        )

    def on_fetch(self, link: bytes, request: Fetch) -> None:
        progress = self._progress.get(link)
        if progress is not None and progress.round is not None and request.stream == self._own.id:
            numbers = progress.round.numbers
            progress.round.has_failed |= any(
                max(start, numbers.start) < min(end, numbers.stop) for start, end in request.ranges
            )

    def on_closed(self, link: bytes) -> None:
        self._progress.pop(link, None)

    def poll(self, now_ms: int) -> None:
        if not self.wanted_ends:
            return
        wanted_end = min(max(self.wanted_ends), self._own.end)
        for link in sorted(self._peers):
            progress = self._progress.setdefault(link, _Progress())
            self._end_answered_round(link, progress, now_ms)
            if progress.round is None and progress.confirmed_end < wanted_end and progress.due_ms <= now_ms:
                numbers = self._broadcast.request_confirmation(link, now_ms)
                progress.round = _Round(numbers, self._links.pong_counts[link] + self._links.unanswered_pings[link])

    def _end_answered_round(self, link: bytes, progress: _Progress, now_ms: int) -> None:
        if progress.round is None or self._links.pong_counts[link] < progress.round.pong_count:
            return
        if progress.round.has_failed:
            progress.due_ms, progress.pause_ms = now_ms + progress.pause_ms, _PAUSE_MS.after(progress.pause_ms)
        else:
            progress.confirmed_end, progress.pause_ms = progress.round.numbers.stop, 0
            self._highest_end = max(self._highest_end, progress.confirmed_end)
        progress.round = None
