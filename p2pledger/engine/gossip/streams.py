"""What a node knows of each *stream*, the messages of one run of one origin: which exist, and the recent ones.

Recent envelopes stay in a window, from which peers fetch what they missed. A stream's *extent* outlasts the window, so
a peer that returns too late still learns how much it has lost.

The window is the node's only store of messages. Its rows are plain tuples of bytes and numbers, which the garbage
collector stops tracking. Instances of a class would cause full collections, and make each longer.

A node is owed the messages that were published while it ran. That is judged by ages on monotonic clocks, because Unix
clocks may differ by minutes. Extents are unsigned: a peer can falsify the count of missing messages, but cannot make a
node skip one that was signed after its start.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from math import inf
from operator import itemgetter
from typing import Final

from p2pledger.engine.gossip.duplicates import MAX_RUNS, DuplicateFilter, ReceivedSequences
from p2pledger.engine.gossip.envelope import MAX_ENTRIES

WINDOW_MS: Final = 60_000
WINDOW_BYTES: Final = 64 * 1_048_576
_WINDOW_PORTIONS: Final = 2_048
"""A full window drops one such portion at a time."""
OVERHEAD_BYTES: Final = 512
"""The approximate memory of a stored envelope, beyond its encoding."""
_MAX_MARKS: Final = 32
_MARK_INTERVAL_MS: Final = 1_000
LONG_AGO_MS: Final = -(2**48)
_MAX_REJECTIONS: Final = 65_536

type StoredEnvelope = tuple[Sequence[int], int, int, bytes]
"""The numbers of an envelope's messages, the number after the last, the time of its arrival, and its encoding."""
_END: Final = itemgetter(1)
_ARRIVED_MS: Final = itemgetter(2)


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
    notice_sources: dict[int, bytes] = field(default_factory=dict)
    """By ``end``, the link that brought each stored notice. It is empty for this node's own."""
    last_notice_source: bytes = b""
    bodies: dict[int, bytes] = field(default_factory=dict)
    """By number, the bodies in the window whose notices have spread."""
    rejected: list[tuple[int, int]] = field(default_factory=list)
    """The ranges that were rejected within the window, here or elsewhere, sorted."""
    parent: bytes = b""
    """The link that pushes this stream to the node."""
    children: set[bytes] = field(default_factory=set)
    overdue: dict[bytes, int] = field(default_factory=dict)
    """By link, the token of the last request that has timed out and is still unanswered."""
    earlier: int = 0
    """Peers had seen the numbers below this one before this node started."""
    searched: range = range(0)
    """The numbers for which peers have been asked a last time."""
    reported_losses: int = 0
    filtered_end: int = 0
    """The number after the last one that this node's only peer has rejected."""

    @property
    def stored_end(self) -> int:
        return self.stored[-1][1]

    @property
    def missing_count(self) -> int:
        received = self.received.accounted
        unowed = max(self.start - received.start, 0) - sum(
            end - start for start, end in received.gaps(received.start, self.start)
        )
        return self.end - self.start - received.count + unowed

    def first_since(self, since_ms: int) -> int:
        """Return the lowest number that is known to have been published since a time, or ``end``."""
        marked = next((number for at_ms, number in self.marks if at_ms >= since_ms), self.end)
        stored = next((numbers[0] for numbers, _, at_ms, _ in self.stored if at_ms >= since_ms), self.end)
        return 0 if since_ms <= self.began_ms else min(marked, max(stored, self.start))

    def end_before(self, before_ms: int) -> int:
        """Return a number below which all were published before a time. Late arrivals only make it lower."""
        if self.end_ms < before_ms:
            return self.end
        marked = max((number + 1 for at_ms, number in self.marks if at_ms < before_ms), default=0)
        return max(marked, next((end for _, end, at_ms, _ in reversed(self.stored) if at_ms < before_ms), 0))

    def grow(self, start: int, end: int, at_ms: int) -> None:
        """Record that these numbers exist. Those that are new were published at this time."""
        if end > self.end:
            if start == self.end == 0:
                self.began_ms = at_ms
            if not self.marks or at_ms >= self.marks[-1][0] + _MARK_INTERVAL_MS:
                if len(self.marks) >= _MAX_MARKS:
                    del self.marks[1::2]
                if self.end and at_ms > self.end_ms + WINDOW_MS:  # The window no longer dates the last message.
                    self.marks.append((self.end_ms, self.end - 1))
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
            numbers, envelope_end, _, _ = envelope
            if envelope_end - ranges[current][1] > MAX_ENTRIES:  # This and all later ones begin after the range.
                current += 1
                continue
            overlapping = ranges[max(0, bisect_right(starts, numbers[0]) - 1) : bisect_left(starts, envelope_end)]
            if any(numbers[bisect_left(numbers, start)] < end for start, end in overlapping):
                yield envelope
            at += 1

    def notice_source(self, number: int) -> bytes:
        """Return the link that brought a message's notice, or nothing if the window has no such notice."""
        stored = self._stored_with(number) if self.notice_sources else None
        return b"" if stored is None else self.notice_sources.get(_END(stored), b"")

    def body(self, number: int) -> bytes | None:
        """Return the stored envelope that has a message's data. A node without notices passes it on whole."""
        if number in self.bodies:
            return self.bodies[number]
        stored = self._stored_with(number)
        return None if stored is None or _END(stored) in self.notice_sources else stored[3]

    def _stored_with(self, number: int) -> StoredEnvelope | None:
        return next(self.select(((number, number + 1),)), None)

    def select_rejected(self, ranges: Sequence[tuple[int, int]]) -> list[tuple[int, int]]:
        """Return the rejected ranges from the first to the last of these ascending ranges."""
        if not ranges:
            return []
        first = bisect_right(self.rejected, ranges[0][0], key=_END)
        return self.rejected[first : bisect_left(self.rejected, (ranges[-1][1], 0))]


class Streams:
    """At most ``MAX_RUNS`` streams of other nodes, this node's own, and the window of their envelopes."""

    def __init__(self, own_id: bytes, duplicate_filter: DuplicateFilter, now_ms: int) -> None:
        self._filter = duplicate_filter
        self._window: deque[StoredEnvelope] = deque()
        """The row of a body has no numbers, and its message's number in place of ``end``."""
        self._window_streams: deque[Stream] = deque()
        """The stream of each row. A tuple that referred to it would stay tracked."""
        self._window_bytes = 0
        self._forgotten_losses = self._forgotten_withheld = 0
        self._rejections: deque[tuple[int, int, int]] = deque()
        """The time, start and end of each rejected range."""
        self._rejection_streams: deque[Stream] = deque()
        self.unsent_ends: set[int] = set()
        """The ends of the own stored envelopes that no peer has been sent."""
        self.forgotten_ms: float = -inf
        """The newest ``end_ms`` of a forgotten stream."""
        self.on_forgotten: Callable[[Stream], None] = lambda _: None
        self.own = Stream(own_id, ReceivedSequences(), 0, 0, now_ms)
        self.by_id = {own_id: self.own}

    @property
    def missing_count(self) -> int:
        streams = list(self.by_id.values())  # Another thread may be reading the counters.
        return self._forgotten_losses + sum(each.missing_count for each in streams if each is not self.own)

    @property
    def withheld_count(self) -> int:
        return self._forgotten_withheld + sum(each.received.withheld_count for each in list(self.by_id.values()))

    def own_since(self, since_ms: int) -> range:
        """Return the numbers of the own stored messages that were published since a time."""
        stored = self.own.stored
        at = bisect_left(stored, since_ms, key=_ARRIVED_MS)
        return range(stored[at][0][0] if at < len(stored) else self.own.end, self.own.end)

    def has_room_for(self, stream_id: bytes) -> bool:
        """Return whether ``open`` would forget no other stream."""
        return stream_id in self.by_id or len(self.by_id) <= MAX_RUNS

    def open(self, stream_id: bytes, start: int, at_ms: int) -> Stream:
        """Return a stream. A new one is owed from ``start`` on."""
        stream = self.by_id.get(stream_id)
        if stream is None:
            if not self.has_room_for(stream_id):
                self._forget_oldest()
            received = self._filter.get(stream_id) or ReceivedSequences()
            known = (received.accounted.start, received.accounted.end) if received.count else (start, start)
            stream = self.by_id[stream_id] = Stream(stream_id, received, *known, at_ms)
            self._forgotten_losses -= received.accounted.missing_count
            self._forgotten_withheld -= received.withheld_count
        return stream

    def store(self, stream: Stream, envelope: StoredEnvelope) -> None:
        insort(stream.stored, envelope, key=_END)
        self._append(stream, envelope)

    def store_body(self, stream: Stream, number: int, data: bytes, now_ms: int) -> None:
        stream.bodies[number] = data
        self._append(stream, ((), number, now_ms, data))

    def _append(self, stream: Stream, envelope: StoredEnvelope) -> None:
        _, _, arrived_ms, data = envelope
        self._window.append(envelope)
        self._window_streams.append(stream)
        self._window_bytes += len(data) + OVERHEAD_BYTES
        if self._window_bytes > WINDOW_BYTES:
            self._trim_window(arrived_ms - WINDOW_MS, WINDOW_BYTES - WINDOW_BYTES // _WINDOW_PORTIONS)

    def store_rejections(self, stream: Stream, ranges: Sequence[tuple[int, int]], now_ms: int) -> None:
        for start, end in ranges:
            insort(stream.rejected, (start, end))
            self._rejections.append((now_ms, start, end))
            self._rejection_streams.append(stream)
        self.expire(now_ms)

    def expire(self, now_ms: int) -> None:
        oldest_ms = now_ms - WINDOW_MS
        self._trim_window(oldest_ms, WINDOW_BYTES)
        while self._rejections and (len(self._rejections) > _MAX_REJECTIONS or self._rejections[0][0] < oldest_ms):
            _, start, end = self._rejections.popleft()
            rejected = self._rejection_streams.popleft().rejected
            del rejected[bisect_left(rejected, (start, end))]

    def _trim_window(self, oldest_ms: int, max_bytes: int) -> None:
        """Drop the oldest envelopes. Each deletion moves the rest of a stream's list, so its first ones go together."""
        window = self._window
        leading_counts: dict[Stream, int] = {}
        while window and (self._window_bytes > max_bytes or _ARRIVED_MS(window[0]) < oldest_ms):
            numbers, end, _, data = envelope = window.popleft()
            stream = self._window_streams.popleft()
            self._window_bytes -= len(data) + OVERHEAD_BYTES
            if not numbers:
                del stream.bodies[end]
                continue
            stream.notice_sources.pop(end, None)
            count = leading_counts.get(stream, 0)
            if stream.stored[count] is envelope:
                leading_counts[stream] = count + 1
            else:
                del stream.stored[bisect_left(stream.stored, end, count, key=_END)]
            if stream is self.own:
                self.unsent_ends.discard(end)
        for stream, count in leading_counts.items():
            del stream.stored[:count]

    def _forget_oldest(self) -> None:
        others = [each for each in self.by_id.values() if each is not self.own]
        for stream in sorted(others, key=lambda each: (bool(each.stored), each.end_ms))[: MAX_RUNS // 8]:
            del self.by_id[stream.id]
            self.on_forgotten(stream)
            self._forgotten_losses += stream.missing_count
            self._forgotten_withheld += stream.received.withheld_count
            self.forgotten_ms = max(self.forgotten_ms, stream.end_ms)
