"""Delivers each stream's messages in the order of their numbers. No I/O.

A message that follows a gap is *held*. Only its delivery waits: it has been validated and relayed, so waits do not add
up along a path. A gap that is not filled is given up once no peer offers it, and not before a wait:

    messages that this node is owed        5 s, since a peer may itself be recovering; then the peers are asked again
    messages that may precede its start    1 s; then the peers are asked too
    messages that another node rejected    0.5 s, since a more lenient path may bring them; none without another path

The position in a stream moves only past messages that have arrived, so unsigned claims can at most shorten a wait. It
is kept with the received numbers, which outlast every envelope that could still be accepted. A message that arrives
below it is *late*, and is reported instead of delivered.

Waits count ticks, as in ``fetching.py``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from heapq import heappop, heappush
from typing import Final

from p2pledger.engine.gossip.broadcast import LOSS_DELAY_MS, Broadcast
from p2pledger.engine.gossip.duplicates import to_ranges
from p2pledger.engine.gossip.envelope import Message
from p2pledger.engine.gossip.links import KEY_BYTES, TICK_MS
from p2pledger.engine.gossip.streams import OVERHEAD_BYTES, WINDOW_MS, Stream
from p2pledger.primitives.codec import decode_trusted, encode

MAX_HELD_BYTES: Final = 64 * 1_048_576
_OWED_TICKS: Final = LOSS_DELAY_MS // TICK_MS
_UNCERTAIN_TICKS: Final = 10
_REJECTED_TICKS: Final = 5
_MAX_TICKS: Final = WINDOW_MS // TICK_MS
"""The longest wait, whatever peers offer."""
_PORTION_MESSAGES: Final = 16_384
_PORTION_BYTES: Final = 8 * 1_048_576
"""One step releases about this much, since everything at once could overflow the subscriptions."""


@dataclass(slots=True, eq=False)
class _Hold:
    """The held messages of one stream."""

    stream: Stream
    batches: list[tuple[int, int, bytes]] = field(default_factory=list)
    """A heap of consecutive messages: their first number, the tick of their arrival, and their encoding."""
    size_bytes: int = 0
    progress_tick: int = 0
    """When part of the first gap last arrived."""


class Ordering:
    """Takes accepted messages in the order of their arrival. Call ``release`` after a group of other calls."""

    def __init__(self, broadcast: Broadcast, warn: Callable[[str, str], None]) -> None:
        self._broadcast = broadcast
        self._warn = warn
        self._holds: dict[bytes, _Hold] = {}
        self._to_check: dict[bytes, None] = {}
        self._tick = 0
        self.held_bytes = 0
        self.late_count = 0

    def add(self, stream: Stream, messages: list[Message]) -> list[Message]:
        """Take the new messages of one envelope, and return them if they are next in line."""
        position, end = stream.received.delivered_end, messages[-1].sequence + 1
        if messages[0].sequence == position and end == position + len(messages) and stream.id not in self._holds:
            stream.received.delivered_end = end
            return messages
        in_time = [message for message in messages if message.sequence >= position]
        if len(in_time) < len(messages):
            self.late_count += len(messages) - len(in_time)
            self._warn("late", f"messages of {messages[0].origin.hex()} were dropped: later ones have been delivered")
        for batch in _split_at_gaps(in_time):
            self._hold(stream, batch)
        return []

    def tick(self) -> None:
        self._tick += 1
        self._to_check = dict.fromkeys(self._holds)

    def release(self) -> list[Message]:
        """Return the held messages that need not wait any longer."""
        messages: list[Message] = []
        min_held_bytes = self.held_bytes - _PORTION_BYTES
        while self._to_check:
            hold = self._holds[self._to_check.popitem()[0]]
            while hold.batches and not self._must_wait(hold):
                messages += self._pop_batch(hold)
                if len(messages) >= _PORTION_MESSAGES or self.held_bytes <= min_held_bytes:
                    break
        while self.held_bytes > MAX_HELD_BYTES:
            messages += self._pop_batch(max(self._holds.values(), key=lambda each: each.size_bytes))
        return messages

    def release_all(self) -> Iterator[Message]:
        """Give up all gaps, because the node has stopped."""
        self._to_check.clear()
        for hold in list(self._holds.values()):
            while hold.batches:
                yield from self._pop_batch(hold)

    def _hold(self, stream: Stream, batch: list[Message]) -> None:
        hold = self._holds.setdefault(stream.id, _Hold(stream))
        hold.stream = stream  # It may have been forgotten and opened again.
        first, data = batch[0].sequence, encode(tuple((message.topic, message.data) for message in batch))
        if hold.batches and first < hold.batches[0][0]:
            hold.progress_tick = self._tick
        heappush(hold.batches, (first, self._tick, data))
        hold.size_bytes += len(data) + OVERHEAD_BYTES
        self.held_bytes += len(data) + OVERHEAD_BYTES
        self._to_check[stream.id] = None

    def _must_wait(self, hold: _Hold) -> bool:
        """Return whether a gap before the first batch may still be filled. Ask the peers for it when that is due."""
        stream, received = hold.stream, hold.stream.received
        end, arrived_tick, _ = hold.batches[0]
        start = received.delivered_end or min(stream.earlier, stream.start)
        waited_ticks = self._tick - max(arrived_tick, hold.progress_tick)
        if received.first_missing(start) >= end or waited_ticks >= _MAX_TICKS:
            return False
        if received.accounted.first_missing(start) < end:
            if waited_ticks < (_OWED_TICKS if _is_owed_before(stream, end) else _UNCERTAIN_TICKS):
                return True
            if start not in stream.searched or end - 1 not in stream.searched:
                self._broadcast.search(stream, min(start, stream.start))
        elif received.first_missing(max(start, stream.filtered_end)) >= end:
            return False
        elif waited_ticks < _REJECTED_TICKS:
            return True
        return self._broadcast.fetcher.may_supply(stream, end)

    def _pop_batch(self, hold: _Hold) -> list[Message]:
        stream = hold.stream
        first, _, data = heappop(hold.batches)
        hold.size_bytes -= len(data) + OVERHEAD_BYTES
        self.held_bytes -= len(data) + OVERHEAD_BYTES
        if not hold.batches:
            del self._holds[stream.id]
        if _is_owed_before(stream, first):
            self._broadcast.report_losses(stream)
        origin, run_id = stream.id[:KEY_BYTES], stream.id[KEY_BYTES:]
        entries = decode_trusted(data, what="held messages")
        stream.received.delivered_end = first + len(entries)
        return [Message(topic, body, origin, run_id, number) for number, (topic, body) in enumerate(entries, first)]


def _is_owed_before(stream: Stream, end: int) -> bool:
    """Return whether a message between the last delivered one and ``end`` counts as missing."""
    return stream.received.accounted.first_missing(max(stream.received.delivered_end, stream.start)) < end


def _split_at_gaps(messages: list[Message]) -> Iterator[list[Message]]:
    at = 0
    for start, end in to_ranges([message.sequence for message in messages]):
        yield messages[at : at + end - start]
        at += end - start
