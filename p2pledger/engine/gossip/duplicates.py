"""Recognises repeated messages by their sequence numbers, in bounded memory.

An origin numbers its messages from 0 in each run. A receiver keeps the ranges of numbers that have arrived, which is
one range unless messages were lost or overtaken. Neither limit below lets a message through twice:

* When a run has too many gaps, the oldest is closed, and its messages count as duplicates if they still arrive.
* A run is forgotten only when all its envelopes have expired. If no run can be forgotten, a new one is refused.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from p2pledger.engine.gossip.envelope import Envelope
from p2pledger.primitives.bounded_map import BoundedMap

MAX_AGE_MS: Final = 120_000
"""The most by which an envelope's time may differ from the receiver's clock."""
MAX_RUNS: Final = 8_192
MAX_GAPS: Final = 65_536
"""The maximum number of gaps in a run.

A relay that rejects every second message leaves many, until a slower path fills them.
"""
MAX_FRAGMENTED_RUNS: Final = 64
MIN_GAPS: Final = 512
"""The number of sequence gaps that every run may keep. Only the ``MAX_FRAGMENTED_RUNS`` most recent runs keep more."""


def merge_ranges(ranges: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Sort ranges, and join those that overlap or touch. A range excludes its end."""
    merged: list[tuple[int, int]] = []
    for start, end in sorted(ranges):
        if merged and start <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(merged[-1][1], end)
        else:
            merged.append((start, end))
    return merged


def to_ranges(numbers: Sequence[int]) -> list[tuple[int, int]]:
    """Return the ranges of strictly ascending numbers."""
    if numbers and numbers[-1] - numbers[0] == len(numbers) - 1:
        return [(numbers[0], numbers[-1] + 1)]
    return merge_ranges((number, number + 1) for number in numbers)


class RangeSet:
    """A set of sequence numbers that have arrived, as ranges."""

    __slots__ = ("_bounds", "count")

    def __init__(self) -> None:
        self._bounds = array("Q")
        """The start and the exclusive end of each range, ascending."""
        self.count = 0

    @property
    def missing_count(self) -> int:
        """How many numbers between the lowest and the highest have not arrived."""
        return self.end - self.start - self.count

    @property
    def start(self) -> int:
        return self._bounds[0] if self._bounds else 0

    @property
    def end(self) -> int:
        return self._bounds[-1] if self._bounds else 0

    @property
    def gap_count(self) -> int:
        return len(self._bounds) // 2 - 1

    def first_missing(self, start: int) -> int:
        """Return the lowest number from ``start`` on that has not arrived."""
        at = bisect_right(self._bounds, start)
        return self._bounds[at] if at % 2 else start

    def gaps(self, start: int, end: int) -> Iterator[tuple[int, int]]:
        """Yield the ranges between ``start`` and ``end`` that have not arrived."""
        while (start := self.first_missing(start)) < end:
            at = bisect_right(self._bounds, start)
            gap_end = min(self._bounds[at], end) if at < len(self._bounds) else end
            yield start, gap_end
            start = gap_end

    def add(self, number: int) -> bool:
        """Record a number, and return whether it is new."""
        return bool(self.add_range(number, number + 1))

    def add_range(self, start: int, end: int) -> list[tuple[int, int]]:
        """Record a range that is not empty, and return its new parts."""
        bounds = self._bounds
        if bounds and bounds[-1] == start:
            bounds[-1] = end
            self.count += end - start
            return [(start, end)]
        new = list(self.gaps(start, end))
        low, high = bisect_left(bounds, start), bisect_right(bounds, end)
        # An odd index lies in a range or touches it, and that range keeps its outer bound.
        bounds[low:high] = array("Q", [bound for bound, at in ((start, low), (end, high)) if at % 2 == 0])
        self.count += sum(gap_end - gap_start for gap_start, gap_end in new)
        return new

    def limit_gaps(self, count: int) -> None:
        """Close all but the newest ``count`` gaps."""
        del self._bounds[1 : -2 * count - 1]


class ReceivedSequences(RangeSet):
    """The sequence numbers that have arrived from one run of one origin."""

    __slots__ = ("accounted", "delivered_end", "newest_ms")

    def __init__(self) -> None:
        super().__init__()
        self.accounted = RangeSet()
        """The numbers that are no loss: they have arrived, or another node has rejected them."""
        self.delivered_end = 0
        """The number after the last one that was delivered in order."""
        self.newest_ms = 0

    @property
    def withheld_count(self) -> int:
        """How many numbers other nodes have rejected, and have not arrived."""
        return max(self.accounted.count - self.count, 0)

    def add_range(self, start: int, end: int) -> list[tuple[int, int]]:
        self.accounted.add_range(start, end)
        return super().add_range(start, end)

    def add_withheld(self, ranges: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
        """Record ranges that another node has rejected, and return the parts that were not accounted for."""
        new = []
        for start, end in ranges:
            # At the limit a range counts as missing. Closing a gap instead would miscount the messages that fill it.
            if self.accounted.gap_count < self.gap_count + MIN_GAPS or self.accounted.first_missing(start - 1) >= start:
                new += self.accounted.add_range(start, end)
        return new

    def limit_gaps(self, count: int) -> None:
        super().limit_gaps(count)
        self.accounted.limit_gaps(count)


class DuplicateFilter:
    """The received sequence numbers of each run of each publisher, ordered from the least recently heard run."""

    def __init__(self) -> None:
        self._runs: BoundedMap[bytes, ReceivedSequences] = BoundedMap()
        self._fragmented_runs: BoundedMap[ReceivedSequences, None] = BoundedMap(limit=MAX_FRAGMENTED_RUNS)
        self._newest_evicted_ms = -1
        """The newest time of any forgotten run. Its envelopes stay expired even if the clock is set back."""

    def get(self, stream_id: bytes) -> ReceivedSequences | None:
        return self._runs.get(stream_id)

    def is_expired(self, envelope: Envelope, wall_ms: int, backlog_ms: int = 0) -> bool:
        """``backlog_ms`` is the time that the envelope may have waited in a queue for this node."""
        is_recent = -MAX_AGE_MS <= wall_ms - envelope.time_ms <= MAX_AGE_MS + backlog_ms
        return not is_recent or envelope.time_ms <= self._newest_evicted_ms

    def make_room(self, envelope: Envelope, wall_ms: int) -> bool:
        """Return whether ``store_run`` has room for the envelope's run."""
        if len(self._runs) >= MAX_RUNS and envelope.origin + envelope.run_id not in self._runs:
            oldest = self._runs.oldest_value()
            if oldest.newest_ms >= wall_ms - MAX_AGE_MS:
                return False
            self._runs.pop_oldest()
            self._newest_evicted_ms = max(self._newest_evicted_ms, oldest.newest_ms)
        return True

    def store_run(self, envelope: Envelope, run: ReceivedSequences) -> None:
        """Store the run of an envelope whose numbers have been added, and apply the limits on gaps."""
        name = envelope.origin + envelope.run_id
        run.newest_ms = max(run.newest_ms, envelope.time_ms)
        self._runs.put_newest(name, run)
        if run.gap_count > MIN_GAPS:
            run.limit_gaps(MAX_GAPS)
            if evicted := self._fragmented_runs.put_newest(run, None):
                evicted[0].limit_gaps(MIN_GAPS)
