"""Chooses the peer from which a node gets each stream: the receiving half of ``broadcast.py``. No I/O.

A node without a parent fetches from the first peer that offers a message, and makes it the parent. A node with a parent
expects offered messages to be pushed. If one is late, it may only be queued on the parent's link, and fetching it would
add to the load. The node therefore sends the parent an empty request first. It turns to another peer once that request
is answered, the link falls silent, or the answer takes seconds.

A peer becomes the parent only by delivering. After a fruitless request the other peers take turns, so false offers
cannot cut a node off. Each offer is requested once, so a message that no peer has causes no lasting traffic.

Timeouts count ticks rather than time: a node that was itself paused must not blame its peers.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from p2pledger.engine.gossip.control import MAX_ITEMS, Fetch, Fetched, Prune
from p2pledger.engine.gossip.duplicates import MAX_RUNS
from p2pledger.engine.gossip.links import Links
from p2pledger.engine.gossip.streams import Stream
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.codec import U64_MAX

_LAST_TOKEN: Final = 0
"""The token of a request to a peer that is stopping or flushing."""
_LATE_TICKS: Final = 2
_FIRST_SILENCE_TICKS: Final = 8
"""How long a link may be silent after a request, until its round trip is known."""
_ANSWER_TICKS: Final = 30
"""How long a busy link may take to answer. It doubles up to three times, since this node may be the slow one."""


@dataclass(slots=True)
class _Backlog:
    """The offers of a stream that contain missing messages, by link, and the request in progress."""

    offers: dict[bytes, tuple[int, int]] = field(default_factory=dict)
    late_end: int = 0
    """The numbers below this one are late from ``late_tick`` on."""
    late_tick: int = 0
    has_probed_parent: bool = False
    asked: bytes = b""
    asked_tick: int = 0
    grafts: bool = False
    asked_from: int | None = None
    """The first number of the last request."""
    answer_ticks: int = _ANSWER_TICKS


class Fetcher:
    """Requests offered messages that are not pushed in time."""

    def __init__(self, links: Links) -> None:
        self._links = links
        self._backlogs: BoundedMap[Stream, _Backlog] = BoundedMap(limit=2 * MAX_RUNS)
        """When it is full, half of them belong to forgotten streams."""
        self._silence_ticks: dict[bytes, int] = {}
        self._tick = _LAST_TOKEN + 1
        self.exhausted: list[Stream] = []
        """The streams whose newest messages no peer has supplied. The owner empties the list."""

    def has_backlog(self, stream: Stream) -> bool:
        return stream in self._backlogs

    def is_fetching(self, stream: Stream) -> bool:
        backlog = self._backlogs.get(stream)
        return backlog is not None and bool(backlog.asked)

    def may_supply(self, stream: Stream, end: int) -> bool:
        """Return whether an offer or a request may still bring a number below ``end``."""
        if any(self._links.silent_ticks.get(link, _ANSWER_TICKS) < _ANSWER_TICKS for link in stream.overdue):
            return True  # The answer is queued on a busy link.
        backlog = self._backlogs.get(stream)
        if backlog is None:
            return False
        is_requested = bool(backlog.asked) and backlog.asked_from is not None and backlog.asked_from < end
        return is_requested or any(start < end for start, _ in backlog.offers.values())

    def on_offer(self, link: bytes, stream: Stream, start: int, end: int) -> None:
        if stream.received.first_missing(start) < end:
            if stream not in self._backlogs:
                self._backlogs.put(stream, _Backlog())
            offers = self._backlogs[stream].offers
            earlier = offers.get(link, (start, end))
            offers[link] = min(start, earlier[0]), max(end, earlier[1])
            self._advance(stream)

    def on_fetched(self, link: bytes, stream: Stream, answer: Fetched) -> None:
        if stream.overdue.get(link) == answer.token:
            del stream.overdue[link]
        if _LAST_TOKEN < answer.token <= self._tick:
            round_trip = self._tick - answer.token  # The shortest one may include a tick.
            self._silence_ticks[link] = min(_LATE_TICKS + 2 * max(round_trip - 1, 0), _ANSWER_TICKS)
        backlog = self._backlogs.get(stream)
        if backlog is not None and (backlog.asked, backlog.asked_tick) == (link, answer.token):
            self._end_request(stream, backlog)
            self._advance(stream)

    def on_stopping(self, link: bytes) -> None:
        """Request everything that a peer has offered, while it is still there."""
        for stream, backlog in self._backlogs.items():
            gaps = stream.received.gaps(*backlog.offers.pop(link, (0, 0)))
            while ranges := tuple(islice(gaps, MAX_ITEMS)):
                self._links.send(link, Fetch(stream.id, _LAST_TOKEN, ranges, False))

    def on_closed(self, link: bytes) -> None:
        self._silence_ticks.pop(link, None)
        for backlog in self._backlogs.values():
            backlog.offers.pop(link, None)
            if backlog.asked == link:
                backlog.asked = b""

    def on_envelope(self, link: bytes, stream: Stream, is_pushed_by_origin: bool) -> None:
        """Make the sender of a new envelope the parent, if it will push the next ones."""
        backlog = self._backlogs.get(stream)
        is_grafted = backlog is not None and backlog.grafts and backlog.asked == link
        if link != stream.parent and (is_grafted or is_pushed_by_origin):
            self._links.send(stream.parent, Prune(stream.id))
            stream.parent = link

    def tick(self) -> None:
        self._tick += 1
        for stream in list(self._backlogs):
            self._advance(stream)

    def _advance(self, stream: Stream) -> None:
        """Send a stream's next request, if one is due."""
        backlog = self._backlogs[stream]
        if backlog.asked:
            waited = self._tick - backlog.asked_tick
            if waited >= backlog.answer_ticks:
                backlog.answer_ticks = min(2 * backlog.answer_ticks, 8 * _ANSWER_TICKS)
            elif not self._is_silent(backlog.asked, waited):
                return
            stream.overdue[backlog.asked] = backlog.asked_tick
            self._end_request(stream, backlog)
        offers = backlog.offers = {
            link: (first, end)
            for link, (start, end) in backlog.offers.items()
            if (first := stream.received.first_missing(start)) < end
        }
        if not offers:
            del self._backlogs[stream]
            if stream.end > stream.received.accounted.end:
                self.exhausted.append(stream)
            return
        link = stream.parent
        if backlog.asked_from is not None and stream.received.first_missing(backlog.asked_from) == backlog.asked_from:
            link = next(iter(offers))
        elif link not in offers:
            link = min(offers, key=lambda each: (offers[each][0], -offers[each][1]))
            if stream.parent and self._awaits_parent(stream, backlog, *offers[link]):
                return
        start, end = offers.pop(link)
        grafts = end > stream.received.end  # A peer that is ahead does not depend on this node.
        ranges = tuple(islice(stream.received.gaps(start, U64_MAX if grafts else end), MAX_ITEMS))
        if len(ranges) == MAX_ITEMS and ranges[-1][1] < end:
            offers[link], grafts = (ranges[-1][1], end), False
        backlog.asked_from = start
        self._request(link, backlog, Fetch(stream.id, self._tick, ranges, grafts))

    def _awaits_parent(self, stream: Stream, backlog: _Backlog, start: int, end: int) -> bool:
        """Return whether the parent may still push an offered range in time. Probe the parent when it is late."""
        if start >= backlog.late_end:
            backlog.late_end, backlog.late_tick, backlog.has_probed_parent = end, self._tick + _LATE_TICKS, False
        if self._tick < backlog.late_tick:
            return True
        if backlog.has_probed_parent or self._is_silent(stream.parent, _LATE_TICKS):
            return False
        backlog.has_probed_parent = True
        self._request(stream.parent, backlog, Fetch(stream.id, self._tick, (), False))
        return True

    def _is_silent(self, link: bytes, waited_ticks: int) -> bool:
        silent_ticks = min(waited_ticks, self._links.silent_ticks.get(link, waited_ticks))
        return silent_ticks >= self._silence_ticks.get(link, _FIRST_SILENCE_TICKS)

    def _request(self, link: bytes, backlog: _Backlog, request: Fetch) -> None:
        backlog.asked, backlog.asked_tick, backlog.grafts = link, request.token, request.grafts
        self._links.send(link, request)

    def _end_request(self, stream: Stream, backlog: _Backlog) -> None:
        if backlog.grafts and backlog.asked != stream.parent:
            self._links.send(backlog.asked, Prune(stream.id))
        backlog.asked = b""
