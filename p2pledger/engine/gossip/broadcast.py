"""Spreads envelopes along one tree for each stream, and their numbers over all other links. No I/O.

This is Plumtree (Leitao, Pereira and Rodrigues, 2007) with two changes. Each stream has its own tree, so concurrent
publishers do not prune each other's branches. And a tree grows by requests instead of being pruned from a flood, so
even a stream's first message crosses few links more than once.

    an envelope is pushed to    the stream's children; an origin adopts up to ``FAN_OUT`` peers as children
                                peers with at most two links, which gain nothing from a choice
    its numbers are offered to  all other peers: to a few at each tick, or at once while the tree is growing

A new link begins with the offers and extents of all streams, so a reconnection needs no mechanism of its own.
A restarted relay may be the only path between older nodes, so it fetches their whole windows. ``fetching.py`` acts on
offers.

The numbers of rejected messages are flooded, so that the nodes beyond a validating relay do not take them for losses.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass, field
from itertools import chain, pairwise
from typing import Final

from p2pledger.engine.gossip.bodies import Bodies
from p2pledger.engine.gossip.control import MAX_ITEMS, Extents, Fetch, Fetched, LinkStatus, Offers, Prune, Rejected
from p2pledger.engine.gossip.duplicates import merge_ranges
from p2pledger.engine.gossip.envelope import KEY_PREFIX_BYTES, LARGE_MESSAGE_BYTES
from p2pledger.engine.gossip.fetching import Fetcher
from p2pledger.engine.gossip.links import KEY_BYTES, Links, link_id
from p2pledger.engine.gossip.streams import (
    LONG_AGO_MS,
    OVERHEAD_BYTES,
    WINDOW_BYTES,
    WINDOW_MS,
    StoredEnvelope,
    Stream,
    Streams,
)
from p2pledger.primitives.chain.messages import MAX_SMALL_PAYLOAD_BYTES, Message
from p2pledger.primitives.errors import PeerFault

FAN_OUT: Final = 8
_MAX_FLOODED_LINKS: Final = 2
_OFFERS_PER_TICK: Final = 2
_MAX_OFFER_DELAY_MS: Final = 1_000
_KEEPALIVE_MS: Final = 2_000
_AGE_ERROR_MS: Final = 500
"""The allowance for the time that an age spends in transit."""
LOSS_DELAY_MS: Final = 5_000


@dataclass(slots=True)
class _Peer:
    """A link whose ``LinkStatus`` has arrived, and the offers and extents that it has yet to be sent."""

    started_ms: int
    wants_all: bool
    wants_earlier: bool
    offers: dict[bytes, tuple[int, int]] = field(default_factory=dict)
    extents: dict[bytes, None] = field(default_factory=dict)
    offered_ms: int = 0
    is_urgent: bool = False
    served_bytes: int = 0
    """The bytes that its requests have cost in this tick."""

    def offer(self, stream: Stream, start: int, end: int) -> None:
        earlier = self.offers.get(stream.id)
        self.offers[stream.id] = (start, end) if earlier is None else (min(start, earlier[0]), max(end, earlier[1]))


class Broadcast:
    """One node's part in all trees. Call ``flush`` after a group of other calls."""

    def __init__(
        self, links: Links, streams: Streams, bodies: Bodies, warn: Callable[[str, str], None], now_ms: int
    ) -> None:
        self._bodies = bodies
        self._links = links
        self._streams = streams
        self._warn = warn
        self._started_ms = now_ms
        self.fetcher = Fetcher(links)
        self._opened_ms: dict[bytes, int] = {}
        self._suspected_losses: dict[bytes, tuple[int, bool]] = {}
        """For each stream with missing messages: when to report them, and whether peers were asked a last time."""
        self._new_rejections: dict[tuple[Stream, bool], list[tuple[int, int]]] = {}
        """The ranges of which the peers have yet to be told, by stream and ``is_own``."""
        self._flags = True, False
        """This node's ``wants_all`` and ``wants_earlier``."""
        self._has_urgent_offers = False
        self.is_stopping = False
        self.peers: dict[bytes, _Peer] = {}
        self.sent_late = 0
        """The own messages that were published without a peer, and fetched later."""

    @property
    def is_fixed_relay(self) -> bool:
        """Whether this node has had several peers that do not all discover, so that it may be their only path."""
        return self._flags[1]

    def on_opened(self, link: bytes, now_ms: int) -> None:
        self._opened_ms[link] = now_ms
        self._links.send(link, LinkStatus(now_ms - self._started_ms, *self._flags))

    def on_closed(self, link: bytes) -> None:
        self._opened_ms.pop(link, None)
        if self.peers.pop(link, None) is not None:
            self.fetcher.on_closed(link)
            for stream in self._streams.by_id.values():
                stream.children.discard(link)
                stream.overdue.pop(link, None)
                if stream.parent == link:
                    stream.parent = b""

    def choose_recipients(self) -> list[bytes]:
        """Return the links to which this node pushes its own envelopes."""
        children = self._streams.own.children
        if len(children) < min(FAN_OUT, len(self.peers)):
            others = self._links.shuffle(link for link in self.peers if link not in children)
            children.update(others[: FAN_OUT - len(children)])
        return [link for link, peer in self.peers.items() if peer.wants_all or link in children]

    def spread(self, stream: Stream, envelope: StoredEnvelope, source: bytes, served: Container[bytes]) -> None:
        """Store, push and offer a new envelope. ``served`` are the key prefixes to which its origin has sent it."""
        origin = link_id(stream.id[:KEY_BYTES], stream.id[KEY_BYTES:].hex())
        numbers, end, now_ms, _ = envelope
        is_waking = not stream.stored and numbers[0] > 0
        is_growing = not stream.stored or self.fetcher.is_fetching(stream)
        if source in self.peers:
            self.fetcher.on_envelope(source, stream, source == origin and end == stream.received.end)
        self._streams.store(stream, envelope)
        for link, peer in self.peers.items():
            if link in (source, origin):
                continue
            if is_waking and stream.end_before(peer.started_ms) == numbers[0]:
                peer.extents[stream.id] = None  # Otherwise the peer would wait for the earlier numbers.
                self.send_offers(link, now_ms)
            is_served = link[:KEY_PREFIX_BYTES] in served
            if link in stream.children or (peer.wants_all and not is_served):
                if self._push(link, stream, envelope) <= MAX_SMALL_PAYLOAD_BYTES:  # A larger one may find no room.
                    continue
            elif is_growing and not is_served:
                peer.is_urgent = True
                self._has_urgent_offers |= bool(source)  # An origin lets its children offer first.
            peer.offer(stream, numbers[0], end)

    def reject(self, stream: Stream, ranges: Sequence[tuple[int, int]], now_ms: int, *, is_own: bool) -> None:
        """Record messages that this node or another one has rejected, and pass on the news."""
        if new := ranges if is_own else stream.received.add_withheld(ranges):
            stream.grow(new[0][0], new[-1][1], now_ms)
            self._streams.store_rejections(stream, new, now_ms)
            self._new_rejections.setdefault((stream, is_own), []).extend(new)

    def receive(self, link: bytes, message: Message, now_ms: int) -> None:
        """Handle a control message. Raises PeerFault."""
        peer, streams = self.peers.get(link), self._streams
        if peer is None:
            if not isinstance(message, LinkStatus) or link not in self._opened_ms:
                raise PeerFault("a gossip link must begin with its status", code="malformed")
            started_ms = self._opened_ms[link] - min(message.uptime_ms, -LONG_AGO_MS // 2) - _AGE_ERROR_MS
            self.peers[link] = _Peer(started_ms, message.wants_all, message.wants_earlier)
            self.synchronise(link, now_ms)
            return
        match message:
            case Offers(ranges, is_last):
                for stream_id, start, end in ranges:
                    if stream_id != streams.own.id and start < end:
                        stream = streams.open(stream_id, start, now_ms)
                        stream.grow(start, end, now_ms)
                        self.fetcher.on_offer(link, stream, start, end)
                if is_last:
                    self.fetcher.on_stopping(link)
            case Fetch():
                self._serve(link, peer, message)
            case Fetched(stream_id) if stream_id in streams.by_id:
                self.fetcher.on_fetched(link, streams.by_id[stream_id], message)
            case Prune(stream_id) if stream_id in streams.by_id:
                streams.by_id[stream_id].children.discard(link)
            case Rejected(stream_id, rejected, is_own) if stream_id != streams.own.id:
                _check_ranges(rejected)
                if not streams.has_room_for(stream_id):  # The echo of a forgotten rejection would be passed on again.
                    return
                stream = streams.open(stream_id, rejected[0][0], now_ms)
                self.reject(stream, rejected, now_ms, is_own=False)
                peer.is_urgent = True  # It does not wait long for an offer of these messages.
                if is_own and len(self._links.sessions) == 1:
                    stream.filtered_end = max(stream.filtered_end, rejected[-1][1])
            case Extents(extents):
                for extent in extents:
                    self._on_extent(link, extent, now_ms)
            case LinkStatus(_, wants_all, wants_earlier):
                peer.wants_all = wants_all
                if wants_earlier and not peer.wants_earlier:
                    peer.wants_earlier = True
                    self.synchronise(link, now_ms)

    def synchronise(self, link: bytes, now_ms: int) -> None:
        """Tell a peer of everything that it may have missed."""
        if (peer := self.peers.get(link)) is not None:
            since_ms = LONG_AGO_MS if peer.wants_earlier else peer.started_ms
            for stream in self._streams.by_id.values():
                if peer.wants_earlier or stream.end_ms >= peer.started_ms - WINDOW_MS:
                    peer.extents[stream.id] = None
                if stream.rejected and (start := stream.first_since(peer.started_ms)) < stream.rejected[-1][1]:
                    peer.offer(stream, start, stream.rejected[-1][1])
                if first := next((numbers for numbers, _, at_ms, _ in stream.stored if at_ms >= since_ms), None):
                    start = min(first[0], stream.first_since(peer.started_ms))
                    peer.offer(stream, start, stream.stored_end)
            self.send_offers(link, now_ms, is_last=self.is_stopping)

    def request_confirmation(self, link: bytes, now_ms: int) -> range:
        """Make a peer fetch the own messages that it lacks, and ping it. Return the offered numbers."""
        own, peer = self._streams.own, self.peers[link]
        if numbers := self._streams.own_since(peer.started_ms):
            peer.offer(own, numbers.start, numbers.stop)
        self.send_offers(link, now_ms, is_last=True)
        return numbers

    def search(self, stream: Stream, first: int) -> None:
        """Ask the peers a last time for a stream's missing messages, from ``first`` on."""
        start = stream.searched.stop if first in stream.searched else first
        stream.searched = range(first, stream.end)
        for link in self._links.shuffle(self.peers)[:FAN_OUT]:
            self.fetcher.on_offer(link, stream, start, stream.end)

    def report_losses(self, stream: Stream) -> None:
        """Warn of a stream's missing messages, unless their number has been reported."""
        if (count := stream.missing_count) != stream.reported_losses:
            stream.reported_losses = count
            why = "no peer has supplied the oldest in time, and counters.missing falls if others arrive"
            self._warn("missing", f"{count} messages of {stream.id[:KEY_BYTES].hex()} are missing: {why}")

    def push_recent(self, link: bytes, now_ms: int) -> None:
        """Push the own envelopes that a peer may not have had time to fetch, before its link is closed."""
        own, peer = self._streams.own, self.peers.get(link)
        if peer is not None and not peer.wants_all and link not in own.children:
            for envelope in own.stored:
                if envelope[2] >= max(peer.started_ms, now_ms - 2 * _MAX_OFFER_DELAY_MS):
                    self._push(link, own, envelope)

    def push_bodies(self, link: bytes, start: int, since_ms: int) -> None:
        """Push the own bodies from a number and a time on, to a peer that will not be able to ask for them."""
        own, peer = self._streams.own, self.peers.get(link)
        if peer is not None and self._links.takes_notices(link):
            start = max(start, self._streams.own_since(max(since_ms, peer.started_ms)).start)
            for number, data in own.bodies.items():
                if number >= start:
                    self._links.push(link, own.id, data)

    def stop(self, now_ms: int) -> None:
        """Let all peers fetch what they lack. They have done so when ``Links`` has no unanswered ping."""
        self.is_stopping = True
        for link in self.peers:
            self.send_offers(link, now_ms, is_last=True)

    def flush(self, now_ms: int, is_discovered: Callable[[bytes], bool]) -> None:
        """Send changed flags and urgent offers. A discovered peer does not depend on this node as its relay."""
        is_relay = len(self.peers) > 1 and not self.is_stopping
        wants_earlier = self._flags[1] or (is_relay and not all(map(is_discovered, self.peers)))
        if self._flags != (flags := (len(self.peers) <= _MAX_FLOODED_LINKS, wants_earlier)):
            self._flags = flags
            for link in self._opened_ms:
                self._links.send(link, LinkStatus(now_ms - self._started_ms, *self._flags))
        if self._new_rejections:
            # Rejections that hold up no accepted message wait for the tick, so that spam costs the peers little.
            self._share_rejections([(stream, is_own) for stream, is_own in self._new_rejections if stream.stored])
        if self._has_urgent_offers:
            self._has_urgent_offers = False
            for link in self._links.shuffle(link for link, peer in self.peers.items() if peer.is_urgent)[:FAN_OUT]:
                self.send_offers(link, now_ms)

    def tick(self, now_ms: int) -> None:
        self._streams.expire(now_ms)
        self.fetcher.tick()
        while self.fetcher.exhausted:
            stream = self.fetcher.exhausted.pop()
            self._share_extent(stream, b"")
            self._suspected_losses.setdefault(stream.id, (now_ms + LOSS_DELAY_MS, False))
        quota = _OFFERS_PER_TICK
        for link, peer in sorted(self.peers.items(), key=lambda item: item[1].offered_ms):
            peer.served_bytes, idle_ms = 0, now_ms - peer.offered_ms
            has_news = bool(peer.offers or peer.extents)
            is_due = peer.is_urgent or quota > 0 or idle_ms >= _MAX_OFFER_DELAY_MS
            if (has_news and is_due) or idle_ms >= _KEEPALIVE_MS:
                quota -= has_news
                self.send_offers(link, now_ms)
        self._share_rejections(list(self._new_rejections))
        self._check_suspected_losses(now_ms)

    def _push(self, link: bytes, stream: Stream, envelope: StoredEnvelope) -> int:
        """Push an envelope, and return its size. A peer that knows no notices gets their bodies instead."""
        numbers, end, _, data = envelope
        if end in stream.notice_sources and not self._links.takes_notices(link):
            self._bodies.serve(link, stream, numbers)
            return sum(len(stream.bodies.get(number, b"")) or LARGE_MESSAGE_BYTES for number in numbers)
        self._links.push(link, stream.id, data)
        return len(data)

    def _share_rejections(self, keys: list[tuple[Stream, bool]]) -> None:
        for stream, is_own in keys:
            self._send_rejections(
                list(self.peers), stream.id, self._new_rejections.pop((stream, is_own)), is_own=is_own
            )

    def _send_rejections(
        self, links: list[bytes], stream_id: bytes, ranges: list[tuple[int, int]], *, is_own: bool
    ) -> None:
        merged = merge_ranges(ranges)
        for at in range(0, len(merged), MAX_ITEMS):
            message = Rejected(stream_id, tuple(merged[at : at + MAX_ITEMS]), is_own)
            for link in links:
                self._links.send(link, message)

    def send_offers(self, link: bytes, now_ms: int, *, is_last: bool = False) -> None:
        peer, extents = self.peers[link], []
        for stream in filter(None, map(self._streams.by_id.get, peer.extents)):
            if stream.end:
                earlier, start = stream.end_before(peer.started_ms), stream.first_since(peer.started_ms)
                if peer.started_ms <= self._started_ms:
                    start = min(start, stream.start)
                else:
                    earlier = max(earlier, stream.earlier)
                ages_ms = now_ms - stream.began_ms, now_ms - stream.end_ms
                extents.append((stream.id, earlier, max(start, earlier), stream.end, *ages_ms))
        for at in range(0, len(extents), MAX_ITEMS):
            self._links.send(link, Extents(tuple(extents[at : at + MAX_ITEMS])))
        offers = [(stream_id, *numbers) for stream_id, numbers in peer.offers.items()]
        for at in range(0, len(offers) or 1, MAX_ITEMS):
            self._links.send(link, Offers(tuple(offers[at : at + MAX_ITEMS]), is_last))
        peer.offers, peer.extents, peer.offered_ms, peer.is_urgent = {}, {}, now_ms, False
        if is_last:
            self._links.ping(link)

    def _serve(self, link: bytes, peer: _Peer, request: Fetch) -> None:
        _check_ranges(request.ranges)
        stream = self._streams.by_id.get(request.stream)
        if stream is not None:
            if request.grafts:
                stream.children.add(link)
            peer.served_bytes += OVERHEAD_BYTES
            for envelope in stream.select(request.ranges):
                numbers, end, _, _ = envelope
                if peer.served_bytes > WINDOW_BYTES:
                    peer.offer(stream, numbers[0], stream.stored_end)
                    break
                peer.served_bytes += self._push(link, stream, envelope) + OVERHEAD_BYTES
                if stream is self._streams.own and end in self._streams.unsent_ends:
                    self._streams.unsent_ends.remove(end)
                    self.sent_late += len(numbers)
            rejected = stream.select_rejected(request.ranges) if peer.served_bytes <= WINDOW_BYTES else []
            peer.served_bytes += OVERHEAD_BYTES * len(rejected)
            self._send_rejections([link], stream.id, rejected, is_own=False)
        self._links.send(link, Fetched(request.stream, request.token))
        if self.is_stopping:
            self._links.ping(link)

    def _on_extent(self, link: bytes, extent: tuple[bytes, int, int, int, int, int], now_ms: int) -> None:
        stream_id, earlier, start, end, *ages_ms = extent
        began_ms, end_ms = (max(now_ms - age_ms, LONG_AGO_MS) for age_ms in ages_ms)
        known = self._streams.by_id.get(stream_id)
        is_forgotten = known is None and end_ms <= self._streams.forgotten_ms + _AGE_ERROR_MS
        if known is self._streams.own or is_forgotten or not earlier <= start <= end or not end:
            return
        stream = self._streams.open(stream_id, min(start, end - 1), end_ms)
        before = stream.earlier, stream.start, stream.end
        stream.reported_losses = min(stream.reported_losses, stream.missing_count)
        stream.grow(end - 1, end, end_ms)
        if known is None and not stream.received.count:
            stream.start, stream.began_ms = start, began_ms
        elif start < end:  # An empty extent may come from a peer that is itself behind.
            stream.start = min(stream.start, start)
        stream.earlier = max(stream.earlier, earlier)
        stream.start = max(stream.start, stream.earlier)
        if before != (stream.earlier, stream.start, stream.end):
            self._share_extent(stream, link)
        if stream.missing_count > stream.reported_losses:
            self._suspected_losses.setdefault(stream_id, (now_ms + LOSS_DELAY_MS, False))

    def _share_extent(self, stream: Stream, source: bytes) -> None:
        for link, peer in self.peers.items():
            if link != source:
                peer.extents[stream.id] = None

    def _check_suspected_losses(self, now_ms: int) -> None:
        for stream_id, (due_ms, has_asked) in list(self._suspected_losses.items()):
            stream = self._streams.by_id.get(stream_id)
            if stream is None or stream.missing_count <= stream.reported_losses:
                del self._suspected_losses[stream_id]
            elif now_ms < due_ms or self.fetcher.has_backlog(stream):
                continue
            elif not has_asked:
                self._suspected_losses[stream_id] = due_ms, True
                self.search(stream, stream.start)
            else:
                self.report_losses(stream)


def _check_ranges(ranges: Sequence[tuple[int, int]]) -> None:
    if any(earlier >= later for earlier, later in pairwise(chain(*ranges))):
        raise PeerFault("the ranges of a control message do not ascend", code="malformed")
