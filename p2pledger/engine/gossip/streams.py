"""What a node knows of each *stream*, the messages of one run of one origin: which exist, and the recent ones.

Recent envelopes stay in a window, from which peers fetch what they missed. A stream's *extent* outlasts the window, so
a peer that returns too late still learns how much it has lost.

A node is owed the messages that were published while it ran. That is judged by ages on monotonic clocks, because Unix
clocks may differ by minutes. Extents are unsigned: a peer can falsify the count of missing messages, but cannot make a
node skip one that was signed after its start.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import inf
from operator import attrgetter
from typing import Final

from p2pledger.engine.gossip.duplicates import MAX_RUNS, DuplicateFilter, ReceivedSequences
from p2pledger.engine.gossip.envelope import MAX_ENTRIES
from p2pledger.primitives.chain.messages import Message

WINDOW_MS: Final = 60_000
WINDOW_BYTES: Final = 64 * 1_048_576
OVERHEAD_BYTES: Final = 512
"""The approximate memory of a stored envelope, beyond its encoding."""
_MAX_MARKS: Final = 32
_MARK_INTERVAL_MS: Final = 1_000
LONG_AGO_MS: Final = -(2**48)
_END: Final = attrgetter("end")


@dataclass(slots=True, eq=False)
class StoredEnvelope:
    """An envelope as the relay's frames. ``numbers`` are those of its messages, and ``end`` follows the last."""

    numbers: Sequence[int]
    end: int
    frames: tuple[Message, ...]
    size_bytes: int
    arrived_ms: int
    is_unsent: bool = False
    """Whether this node is the origin, and has had no peer to send it to."""


@dataclass(slots=True, eq=False)
class Stream:
    """This node is owed the numbers from ``start`` up to ``end``. The last one was published at ``end_ms``."""

    id: bytes
    received: ReceivedSequences
    start: int
    end: int
    end_ms: int
    began_ms: int = LONG_AGO_MS
    """When message 0 was published, if that is known."""
    marks: list[tuple[int, int]] = field(default_factory=list)
    """A sample of times and numbers, which thins out with age."""
    stored: list[StoredEnvelope] = field(default_factory=list)
    """The envelopes in the window, sorted by ``end``."""
    parent: bytes = b""
    """The link that pushes this stream to the node."""
    children: set[bytes] = field(default_factory=set)
    earlier: int = 0
    """Peers had seen the numbers below this one before this node started."""
    searched: range = range(0)
    """The numbers for which peers have been asked a last time."""
    reported_losses: int = 0

    @property
    def missing_count(self) -> int:
        received = self.received
        unowed = max(self.start - received.start, 0) - sum(
            end - start for start, end in received.gaps(received.start, self.start)
        )
        return self.end - self.start - received.count + unowed

    def first_since(self, since_ms: int) -> int:
        """Return the lowest number that is known to have been published since a time, or ``end``."""
        marked = next((number for at_ms, number in self.marks if at_ms >= since_ms), self.end)
        stored = next((each.numbers[0] for each in self.stored if each.arrived_ms >= since_ms), self.end)
        return 0 if since_ms <= self.began_ms else min(marked, max(stored, self.start))

    def end_before(self, before_ms: int) -> int:
        """Return a number below which all were published before a time. Late arrivals only make it lower."""
        if self.end_ms < before_ms:
            return self.end
        marked = max((number + 1 for at_ms, number in self.marks if at_ms < before_ms), default=0)
        return max(marked, next((each.end for each in reversed(self.stored) if each.arrived_ms < before_ms), 0))

    def grow(self, start: int, end: int, at_ms: int) -> None:
        """Record that these numbers exist. Those that are new were published at this time."""
        if end > self.end:
            if start == self.end == 0:
                self.began_ms = at_ms
            if not self.marks or at_ms >= self.marks[-1][0] + _MARK_INTERVAL_MS:
                if len(self.marks) == _MAX_MARKS:
                    del self.marks[1::2]
                self.marks.append((at_ms, max(start, self.end)))
            self.end, self.end_ms = end, at_ms

    def select(self, ranges: Sequence[tuple[int, int]]) -> Iterator[StoredEnvelope]:
        """Yield each stored envelope that has a message in one of these ascending ranges, once."""
        at = current = 0
        starts = [start for start, _ in ranges]
        while current < len(ranges):
            at = bisect_right(self.stored, starts[current], at, key=_END)
            if at == len(self.stored):
                return
            envelope = self.stored[at]
            numbers = envelope.numbers
            if envelope.end - ranges[current][1] > MAX_ENTRIES:  # This and all later ones begin after the range.
                current += 1
                continue
            overlapping = ranges[max(0, bisect_right(starts, numbers[0]) - 1) : bisect_left(starts, envelope.end)]
            if any(numbers[bisect_left(numbers, start)] < end for start, end in overlapping):
                yield envelope
            at += 1


class Streams:
    """At most ``MAX_RUNS`` streams of other nodes, this node's own, and the window of their envelopes."""

    def __init__(self, own_id: bytes, duplicate_filter: DuplicateFilter, now_ms: int) -> None:
        self._filter = duplicate_filter
        self._window: deque[tuple[Stream, StoredEnvelope]] = deque()
        self._window_bytes = 0
        self._forgotten_losses = 0
        self.forgotten_ms: float = -inf
        """The newest ``end_ms`` of a forgotten stream."""
        self.own = Stream(own_id, ReceivedSequences(), 0, 0, now_ms)
        self.by_id = {own_id: self.own}

    @property
    def missing_count(self) -> int:
        streams = list(self.by_id.values())  # Another thread may be reading the counters.
        return self._forgotten_losses + sum(each.missing_count for each in streams if each is not self.own)

    def open(self, stream_id: bytes, start: int, at_ms: int) -> Stream:
        """Return a stream. A new one is owed from ``start`` on."""
        stream = self.by_id.get(stream_id)
        if stream is None:
            if len(self.by_id) > MAX_RUNS:
                self._forget_oldest()
            received = self._filter.get(stream_id) or ReceivedSequences()
            known = (received.start, received.end) if received.count else (start, start)
            stream = self.by_id[stream_id] = Stream(stream_id, received, *known, at_ms)
            self._forgotten_losses -= received.missing_count
        return stream

    def store(self, stream: Stream, envelope: StoredEnvelope) -> None:
        insort(stream.stored, envelope, key=_END)
        self._window.append((stream, envelope))
        self._window_bytes += envelope.size_bytes
        self.expire(envelope.arrived_ms)

    def expire(self, now_ms: int) -> None:
        window = self._window
        while window and (self._window_bytes > WINDOW_BYTES or window[0][1].arrived_ms < now_ms - WINDOW_MS):
            stream, envelope = window.popleft()
            del stream.stored[bisect_left(stream.stored, envelope.end, key=_END)]
            self._window_bytes -= envelope.size_bytes

    def _forget_oldest(self) -> None:
        others = [each for each in self.by_id.values() if each is not self.own]
        for stream in sorted(others, key=lambda each: (bool(each.stored), each.end_ms))[: MAX_RUNS // 8]:
            del self.by_id[stream.id]
            self._forgotten_losses += stream.missing_count
            self.forgotten_ms = max(self.forgotten_ms, stream.end_ms)
