"""Fetches the data of large messages, for this node's subscriptions and for its peers. No I/O.

A large message spreads as a signed *notice*, which has its topic and takes its place in the stream. Its envelope, the
*body*, moves only on request. A subscriber asks the peer that brought the notice, which asks likewise if it lacks the
body. Each of them had the notice earlier than the one that asks, so the requests form no cycle and end at the origin.

No node announces its subscriptions. A subscription therefore holds as soon as it is made, however far the origin is.

If that path fails, the node *seeks* the body. The question floods the network, and the answer of a node that has the
body returns along its path. Each node on that path then knows whom to ask. A peer is asked once for each body, so a
false answer cannot keep a node from another peer.

On a slow line a body may be under way for longer than the window. It counts as *queued* while data keeps arriving from
its supplier, unless a body of its stream that was requested later has come. A queued body is not given up.
A supplier can pretend that for ever, so no body is awaited for more than half an hour.

Timeouts count ticks, as in ``fetching.py``.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final

from p2pledger.engine.gossip.control import MAX_ITEMS, BodyAnswer, BodyState, Fetch, Rejected, WantBodies
from p2pledger.engine.gossip.duplicates import to_ranges
from p2pledger.engine.gossip.links import KEY_BYTES, TICK_MS, Links
from p2pledger.engine.gossip.streams import WINDOW_MS, Stream, Streams

_MAX_NEEDS: Final = 65_536
"""The notices of one link take no more of them than remain free, so that its flood leaves room for the others."""
_MAX_NEEDS_OF_STREAM: Final = 8_192
"""An origin's window holds a quarter as many bodies."""
_ANSWER_TICKS: Final = 20
"""How long a request may bring nothing before the body is sought. It doubles with each further peer, up to 16 s."""
_DATA_PAUSE_TICKS: Final = 50
"""The longest pause in the data of a supplier whose link carries other frames meanwhile."""
_QUEUED_TICKS: Final = 300
"""How long a queued body is not sought, since the data that arrives may be a pretence."""
_SEEK_TICKS: Final = 5
"""The least interval between two floods for one body."""
_MAX_TICKS: Final = WINDOW_MS // TICK_MS
_MAX_TOTAL_TICKS: Final = 30 * 60_000 // TICK_MS
"""How long a body may be under way. That is enough for an origin's whole window at 300 kbit/s."""
_GIVE_UP_TICKS: Final = {BodyState.GONE: 50, BodyState.REJECTED: 5}
"""How long another path has to supply a body after such an answer."""


@dataclass(slots=True)
class _Need:
    """What this node does about one body that it lacks."""

    source: bytes
    """The link that brought the notice. It is empty if the window has none."""
    supplier: bytes
    """The link that leads to the body, if one is known."""
    first_tick: int
    progress_tick: int = 0
    """When the body was last known to be under way."""
    requested_tick: int = 0
    """When the supplier was asked."""
    asked_tick: int = 0
    """When any peer was last asked."""
    sought_tick: int = -_SEEK_TICKS
    topic: str = ""
    """Set while a subscription of this node awaits the message."""
    is_kept: bool = False
    """Whether the node fetches the body for peers that cannot ask in time."""
    askers: set[bytes] = field(default_factory=set)
    seekers: set[bytes] = field(default_factory=set)
    asked: set[bytes] = field(default_factory=set)
    is_seeking: bool = False
    refusal: tuple[BodyState, int] | None = None
    """The answer after which the body is given up, and the tick of that."""
    is_rejected: bool = False
    """Whether this node's application has rejected the message."""

    @property
    def is_wanted(self) -> bool:
        return bool(self.topic or self.askers or self.is_kept)

    @property
    def deadline_tick(self) -> int:
        return min(max(self.first_tick, self.progress_tick) + _MAX_TICKS, self.first_tick + _MAX_TOTAL_TICKS)


@dataclass(slots=True)
class _Needs:
    """The needs of one stream, by number."""

    stream: Stream
    by_number: dict[int, _Need] = field(default_factory=dict)
    awaited: list[int] = field(default_factory=list)
    """The numbers that subscriptions await, sorted."""
    last_served: tuple[int, int] = (0, -1)
    """The tick and the number of the latest request whose body has arrived."""


class Bodies:
    """The bodies that one node fetches and serves. Call ``flush`` after a group of other calls."""

    def __init__(
        self, links: Links, streams: Streams, is_subscribed: Callable[[str], bool], warn: Callable[[str, str], None]
    ) -> None:
        self._links = links
        self._streams = streams
        self._is_subscribed = is_subscribed
        self._warn = warn
        self._needs: dict[bytes, _Needs] = {}
        self._count = self._tick = self._lost_count = 0
        self._counts_by_source: Counter[bytes] = Counter()
        self._data_ticks: dict[bytes, int] = {}
        """For each link, when a body or a piece of one last arrived."""
        streams.on_forgotten = self._forget
        self._requests: dict[tuple[bytes, bytes, bool], list[int]] = {}
        """The numbers to request, by link, stream and ``seeks``."""
        self._answers: dict[tuple[bytes, bytes, BodyState], list[int]] = {}
        self.given_up: list[tuple[Stream, int]] = []
        """The awaited messages that will not be delivered. The owner empties the list."""
        self.withheld_count = 0

    @property
    def missing_count(self) -> int:
        return self._lost_count + sum(len(needs.awaited) for needs in list(self._needs.values()))

    def awaits(self, stream: Stream, start: int, end: int) -> bool:
        """Return whether a subscription awaits a message in this range."""
        needs = self._needs.get(stream.id)
        return needs is not None and bisect_left(needs.awaited, start) < bisect_left(needs.awaited, end)

    def is_fetching(self, stream: Stream, end: int) -> bool:
        """Return whether a body below ``end`` has yet to arrive, for this node or for a peer."""
        needs = self._needs.get(stream.id)
        return needs is not None and any(number < end and need.is_wanted for number, need in needs.by_number.items())

    def lacks(self, stream: Stream, number: int) -> bool:
        """Return whether this node has had a message's notice, and has yet to handle its body."""
        need = self._need(stream, number)
        return need is not None and not need.is_rejected

    def on_notice(self, stream: Stream, number: int, topic: str, *, is_owed: bool) -> bool:
        """Take a new notice that the window has. Return whether a subscription now awaits its body."""
        is_awaited = is_owed and self._is_subscribed(topic)
        if not is_awaited and not self._links.has_peer_without_notices:
            return False
        need = self._need(stream, number)
        if need is None:
            if is_awaited:
                self._count_loss(stream)
            return False
        need.is_kept |= self._links.has_peer_without_notices
        if is_awaited:
            need.topic = topic
            insort(self._needs[stream.id].awaited, number)
        self._ask(stream, number, need)
        return is_awaited

    def keep(self, stream: Stream, since_ms: int) -> None:
        """Fetch the bodies of the notices that have arrived since a time."""
        for numbers, end, arrived_ms, _ in stream.stored:
            for number in numbers if arrived_ms >= since_ms and end in stream.notice_sources else ():
                if (need := self._need(stream, number)) is not None and not need.is_rejected:
                    need.is_kept = True
                    self._ask(stream, number, need)

    def on_body(self, link: bytes, stream: Stream, number: int, data: bytes | None, now_ms: int) -> bool:
        """Take a body that this node ``lacks``, or None for a rejected one. Return whether it was awaited."""
        needs = self._needs[stream.id]
        need = needs.by_number[number]
        if link in self._links.sessions:
            self._data_ticks[link] = self._tick
        needs.last_served = max(needs.last_served, (need.requested_tick, number))
        was_awaited = self._stop_awaiting(needs, number, need)
        if data is None:
            self._answer(need.askers, stream, number, BodyState.REJECTED)
            needs.by_number[number] = _Need(need.source, b"", self._tick, is_rejected=True)
            return was_awaited
        self._streams.store_body(stream, number, data, now_ms)
        for asker in sorted(need.askers - {link}):
            self._links.push_body(asker, stream.id, data)
        self._answer(need.seekers - need.askers - {link}, stream, number, BodyState.FOUND)
        self._remove(needs, number)
        return was_awaited

    def serve(self, link: bytes, stream: Stream, numbers: Iterable[int], *, seeks: bool = False) -> None:
        """Send a peer these bodies, now or when they arrive. With ``seeks``, tell it only whether they can be had."""
        for number in numbers:
            if (data := stream.body(number)) is not None:
                if seeks:
                    self._answer([link], stream, number, BodyState.FOUND)
                else:
                    self._links.push_body(link, stream.id, data)
            elif stream is self._streams.own:
                self._answer([link], stream, number, BodyState.GONE)
            elif (need := self._need(stream, number, needs_notice=seeks)) is None:
                self._answer([] if seeks else [link], stream, number, BodyState.UNKNOWN)
            elif need.is_rejected:
                self._answer([link], stream, number, BodyState.REJECTED)
            elif seeks and link in need.askers and self._is_queued(self._needs[stream.id], number, need):
                self._answer([link], stream, number, BodyState.FOUND)
            elif seeks:
                need.is_seeking |= link == need.supplier  # Its own path has failed.
                need.seekers.add(link)
                self._seek(stream, number, need, source=link)
            else:
                need.askers.add(link)
                self._ask(stream, number, need)

    def receive(self, link: bytes, message: WantBodies | BodyAnswer) -> None:
        stream = self._streams.by_id.get(message.stream)
        if isinstance(message, WantBodies):
            if stream is not None:
                self.serve(link, stream, dict.fromkeys(message.numbers), seeks=message.seeks)
            elif not message.seeks:
                self._links.send_first(link, BodyAnswer(message.stream, message.numbers, BodyState.UNKNOWN.value))
        elif (needs := self._needs.get(message.stream)) is not None:
            for number in message.numbers:
                if (need := needs.by_number.get(number)) is not None and not need.is_rejected:
                    self._on_answer(link, needs, number, need, BodyState(message.state))

    def on_closed(self, link: bytes) -> None:
        self._data_ticks.pop(link, None)
        for needs in self._needs.values():
            for number, need in needs.by_number.items():
                for links in need.askers, need.seekers, need.asked:
                    links.discard(link)
                if need.supplier == link:
                    need.supplier = b""
                    self._ask(needs.stream, number, need)

    def tick(self) -> None:
        while self._links.piece_sources:
            self._data_ticks[self._links.piece_sources.pop()] = self._tick
        self._tick += 1
        for needs in list(self._needs.values()):
            for number, need in list(needs.by_number.items()):
                if need.topic and not self._is_subscribed(need.topic):
                    self._stop_awaiting(needs, number, need)
                    self.given_up.append((needs.stream, number))
                if is_queued := self._is_queued(needs, number, need):
                    need.progress_tick = self._tick
                is_refused = need.refusal is not None and need.refusal[1] <= self._tick
                if is_refused or self._tick >= need.deadline_tick:
                    self._give_up(needs, number, need)
                elif need.is_wanted and self._tick >= need.asked_tick + _timeout_ticks(need, is_queued=is_queued):
                    need.is_seeking, need.asked_tick = True, self._tick
                    self._seek(needs.stream, number, need)

    def flush(self) -> None:
        """Send the requests and answers that have collected."""
        for (link, stream_id, seeks), numbers in self._requests.items():
            for portion in _portions(numbers):
                if self._links.takes_notices(link):
                    self._links.send_first(link, WantBodies(stream_id, portion, seeks))
                else:  # It has the bodies of all messages that it knows.
                    self._links.send(link, Fetch(stream_id, 0, tuple(to_ranges(portion)), False))
        for (link, stream_id, state), numbers in self._answers.items():
            for portion in _portions(numbers):
                if self._links.takes_notices(link):
                    self._links.send_first(link, BodyAnswer(stream_id, portion, state.value))
                elif state == BodyState.REJECTED:
                    self._links.send(link, Rejected(stream_id, tuple(to_ranges(portion)), False))
        self._requests.clear()
        self._answers.clear()

    def _need(self, stream: Stream, number: int, *, needs_notice: bool = True) -> _Need | None:
        """Return the need of a body. It begins one if the window has only the notice, and there is room.

        A peer's request may come after the notice has left this node's window, and before the body leaves another's.
        """
        needs = self._needs.get(stream.id)
        if needs is not None and number in needs.by_number:
            return needs.by_number[number]
        source = stream.notice_source(number)
        if not source and (needs_notice or stream.received.first_missing(number) == number):
            return None
        if stream.body(number) is not None or self._counts_by_source[source] >= _MAX_NEEDS - self._count:
            return None
        needs = needs or self._needs.setdefault(stream.id, _Needs(stream))
        if len(needs.by_number) >= (_MAX_NEEDS_OF_STREAM if source else _MAX_NEEDS_OF_STREAM // 2):
            return None
        self._count += 1
        self._counts_by_source[source] += 1
        supplier = source or stream.last_notice_source
        need = needs.by_number[number] = _Need(
            source, supplier if supplier in self._links.sessions else b"", self._tick
        )
        return need

    def _remove(self, needs: _Needs, number: int) -> None:
        source = needs.by_number.pop(number).source
        self._count -= 1
        self._counts_by_source[source] -= 1
        if not self._counts_by_source[source]:
            del self._counts_by_source[source]
        if not needs.by_number:
            del self._needs[needs.stream.id]

    def _forget(self, stream: Stream) -> None:
        """Give up the bodies of a stream that has made room for others. Its messages may count as new again."""
        if (needs := self._needs.get(stream.id)) is not None:
            for number, need in list(needs.by_number.items()):
                if need.topic:
                    self._count_loss(stream)
                self._remove(needs, number)

    def _ask(self, stream: Stream, number: int, need: _Need) -> None:
        """Request a wanted body from its supplier, or seek one."""
        if not need.is_wanted or need.supplier in need.asked:
            return
        need.asked_tick = self._tick
        if need.supplier:
            need.asked.add(need.supplier)
            need.requested_tick = self._tick
            self._requests.setdefault((need.supplier, stream.id, False), []).append(number)
        else:
            self._seek(stream, number, need)

    def _seek(self, stream: Stream, number: int, need: _Need, source: bytes = b"") -> None:
        need.is_seeking |= need.supplier not in need.asked
        if self._tick >= need.sought_tick + _SEEK_TICKS:
            need.sought_tick = self._tick
            for link in sorted(self._links.revisions.keys() - {source}):
                self._requests.setdefault((link, stream.id, True), []).append(number)

    def _is_queued(self, needs: _Needs, number: int, need: _Need) -> bool:
        if need.supplier not in need.asked or (need.requested_tick, number) < needs.last_served:
            return False
        pause_ticks = self._tick - self._data_ticks.get(need.supplier, -_DATA_PAUSE_TICKS)
        return pause_ticks < _DATA_PAUSE_TICKS and self._links.silent_ticks.get(need.supplier, 0) < _ANSWER_TICKS

    def _on_answer(self, link: bytes, needs: _Needs, number: int, need: _Need, state: BodyState) -> None:
        stream, is_from_supplier = needs.stream, link == need.supplier
        if state == BodyState.FOUND:
            need.refusal = None
            if is_from_supplier and link in need.asked:  # It may be receiving the body over a slow line.
                need.progress_tick = self._tick
            if need.is_seeking and link not in need.asked:
                need.supplier, need.is_seeking = link, False
                self._ask(stream, number, need)
            self._answer(need.seekers - {link}, stream, number, state)
            need.seekers.clear()
            return
        if state == BodyState.GONE and self._is_queued(needs, number, need):  # The answer may have overtaken it.
            return
        has_other_supplier = not is_from_supplier and need.supplier in need.asked
        if state != BodyState.UNKNOWN and need.refusal is None and not has_other_supplier:
            need.refusal = state, self._tick + _GIVE_UP_TICKS[state]
            self._answer((need.askers | need.seekers) - {link}, stream, number, state)
        if is_from_supplier:
            need.supplier = b""
            self._ask(stream, number, need)

    def _answer(self, links: Iterable[bytes], stream: Stream, number: int, state: BodyState) -> None:
        for link in sorted(links):
            self._answers.setdefault((link, stream.id, state), []).append(number)

    def _stop_awaiting(self, needs: _Needs, number: int, need: _Need) -> bool:
        was_awaited, need.topic = bool(need.topic), ""
        if was_awaited:
            del needs.awaited[bisect_left(needs.awaited, number)]
        return was_awaited

    def _give_up(self, needs: _Needs, number: int, need: _Need) -> None:
        if self._stop_awaiting(needs, number, need):
            self.given_up.append((needs.stream, number))
            if need.refusal is not None and need.refusal[0] == BodyState.REJECTED:
                self.withheld_count += 1
            else:
                self._count_loss(needs.stream)
        self._answer(need.askers, needs.stream, number, BodyState.UNKNOWN)
        self._remove(needs, number)

    def _count_loss(self, stream: Stream) -> None:
        self._lost_count += 1
        self._warn("missing", f"a large message of {stream.id[:KEY_BYTES].hex()} is missing: no peer has supplied it")


def _timeout_ticks(need: _Need, *, is_queued: bool) -> int:
    """Return how long after the last request a body is sought."""
    if not need.supplier:
        return 2 * _SEEK_TICKS
    return _QUEUED_TICKS if is_queued else _ANSWER_TICKS << min(max(len(need.asked) - 1, 0), 3)


def _portions(numbers: list[int]) -> list[tuple[int, ...]]:
    ascending = sorted(set(numbers))
    return [tuple(ascending[at : at + MAX_ITEMS]) for at in range(0, len(ascending), MAX_ITEMS)]
