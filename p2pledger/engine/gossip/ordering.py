"""Delivers each stream's messages in the order of their numbers. No I/O.

A message that follows a gap is *held*. Only its delivery waits: it has been validated and relayed, so waits do not add
up along a path. A gap that is not filled is given up once no peer offers it, and not before a wait:

    messages that this node is owed        5 s, since a peer may itself be recovering; then the peers are asked again
    messages that may precede its start    1 s; then the peers are asked too
    messages that another node rejected    0.5 s, since a more lenient path may bring them; none without another path

The first two waits start again while the stream is *cut off*: the link that brought its newest held message has ended
or is silent, or that peer reports the same. The nodes beyond the break may have the messages until their windows end.

The position in a stream moves only past messages that have arrived, so unsigned claims can at most shorten a wait. It
is kept with the received numbers, which outlast every envelope that could still be accepted. A message that arrives
below it is *late*, and is reported instead of delivered.

A large message that a subscription awaits holds later ones back until ``bodies.py`` gets it or gives it up. Any other
is passed over: a *placeholder*, which is a message without a topic, takes its turn.

Waits count ticks, as in ``fetching.py``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from heapq import heappop, heappush
from typing import Final

from p2pledger.engine.gossip.bodies import Bodies
from p2pledger.engine.gossip.broadcast import LOSS_DELAY_MS, Broadcast
from p2pledger.engine.gossip.control import MAX_ITEMS, CutOff, Goodbye
from p2pledger.engine.gossip.duplicates import MAX_RUNS, to_ranges
from p2pledger.engine.gossip.envelope import Message
from p2pledger.engine.gossip.links import KEY_BYTES, TICK_MS, Links
from p2pledger.engine.gossip.streams import OVERHEAD_BYTES, WINDOW_MS, Stream
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.messages import Message as ControlMessage
from p2pledger.primitives.codec import decode_trusted, encode

MAX_HELD_BYTES: Final = 64 * 1_048_576
_OWED_TICKS: Final = LOSS_DELAY_MS // TICK_MS
_UNCERTAIN_TICKS: Final = 10
_REJECTED_TICKS: Final = 5
_SILENT_TICKS: Final = 25
"""A link that is silent this long has missed a keepalive."""
_REPORT_TICKS: Final = 5
"""The interval of ``CutOff`` messages. It is shorter than the waits that they restart."""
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
    newest: tuple[int, bytes] = (-1, b"")
    """The highest number that begins a batch, and the link that brought it."""
    cut_off_tick: int = 0
    """When the stream was last known to be cut off."""


class Ordering:
    """Takes accepted messages in the order of their arrival. Call ``release`` after a group of other calls."""

    def __init__(self, links: Links, broadcast: Broadcast, bodies: Bodies, warn: Callable[[str, str], None]) -> None:
        self._bodies = bodies
        self._links = links
        self._broadcast = broadcast
        self._warn = warn
        self._holds: dict[bytes, _Hold] = {}
        self._to_check: dict[bytes, None] = {}
        self._stopped_links: BoundedMap[bytes, None] = BoundedMap(limit=MAX_RUNS)
        self._tick = 0
        self.held_bytes = 0
        self.late_count = 0

    def add(self, stream: Stream, messages: list[Message], link: bytes) -> list[Message]:
        """Take the new messages of one envelope, and return them if they are next in line."""
        position, end = stream.received.delivered_end, messages[-1].sequence + 1
        if messages[0].sequence == position and end == position + len(messages) and stream.id not in self._holds:
            stream.received.delivered_end = end
            return messages
        in_time = [message for message in messages if message.sequence >= position]
        if late_count := sum(message.sequence < position and message.topic != "" for message in messages):
            self.late_count += late_count
            self._warn("late", f"messages of {messages[0].origin.hex()} were dropped: later ones have been delivered")
        for batch in _split_at_gaps(in_time):
            self._hold(stream, batch, link)
        return []

    def receive(self, link: bytes, message: ControlMessage) -> None:
        if isinstance(message, CutOff):
            holds = filter(None, map(self._holds.get, message.streams))
            self._mark_cut_off([hold for hold in holds if hold.newest[1] == link and hold.cut_off_tick < self._tick])
        elif isinstance(message, Goodbye) and not message.link:
            self._stopped_links.put(link, None)

    def tick(self) -> None:
        self._tick += 1
        self._to_check = dict.fromkeys(self._holds)
        due = (hold for hold in self._holds.values() if hold.cut_off_tick + _REPORT_TICKS <= self._tick)
        self._mark_cut_off([hold for hold in due if self._is_link_broken(hold)])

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

    def _is_link_broken(self, hold: _Hold) -> bool:
        _, link = hold.newest
        has_origin_stopped = link in self._stopped_links and link[:KEY_BYTES] == hold.stream.id[:KEY_BYTES]
        if has_origin_stopped:  # It will not fill a gap later.
            return False
        return self._links.silent_ticks.get(link, _SILENT_TICKS) >= _SILENT_TICKS

    def _mark_cut_off(self, holds: list[_Hold]) -> None:
        for hold in holds:
            hold.cut_off_tick = self._tick
            hold.stream.searched = range(0)  # The peers' answers were not their last.
        for at in range(0, len(holds), MAX_ITEMS):
            self._links.send_to_all(CutOff(tuple(hold.stream.id for hold in holds[at : at + MAX_ITEMS])))

    def _hold(self, stream: Stream, batch: list[Message], link: bytes) -> None:
        hold = self._holds.setdefault(stream.id, _Hold(stream))
        hold.stream = stream  # It may have been forgotten and opened again.
        first, data = batch[0].sequence, encode(tuple((message.topic, message.data) for message in batch))
        if hold.batches and first < hold.batches[0][0]:
            hold.progress_tick = self._tick
        hold.newest = max(hold.newest, (first, link))
        heappush(hold.batches, (first, self._tick, data))
        hold.size_bytes += len(data) + OVERHEAD_BYTES
        self.held_bytes += len(data) + OVERHEAD_BYTES
        self._to_check[stream.id] = None

    def _must_wait(self, hold: _Hold) -> bool:
        """Return whether a gap before the first batch may still be filled. Ask the peers for it when that is due."""
        stream, received = hold.stream, hold.stream.received
        end, arrived_tick, _ = hold.batches[0]
        if self._bodies.awaits(stream, received.delivered_end, end):
            return True
        start = received.delivered_end or min(stream.earlier, stream.start)
        waited_ticks = self._tick - max(arrived_tick, hold.progress_tick)
        if received.first_missing(start) >= end or waited_ticks >= _MAX_TICKS:
            return False
        if received.accounted.first_missing(start) < end:
            connected_ticks = min(waited_ticks, self._tick - hold.cut_off_tick)
            if connected_ticks < (_OWED_TICKS if _is_owed_before(stream, end) else _UNCERTAIN_TICKS):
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
