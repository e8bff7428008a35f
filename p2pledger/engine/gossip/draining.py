"""Finds out when all subscribers that the origin can reach have its large messages. No I/O.

A body stays at its origin until it is asked for. So an origin that flushes or stops must know that nobody will still
ask, and a fast origin must not push bodies out of its window before a slow subscriber has them.

It learns this from a *wave*, which is the echo algorithm (Chang, 1982). A node passes the wave to its peers once it has
the notices. It answers the peer from which the wave first came when all others have answered, and when it has the
bodies that it wants. Nobody waits for a silent peer.

A peer that is absent cannot ask, and the origin may be gone when it returns. So in the wave of a stopping origin, the
neighbours of such a peer fetch the bodies that it may lack.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.gossip.bodies import Bodies
from p2pledger.engine.gossip.broadcast import Broadcast
from p2pledger.engine.gossip.control import Drain, Drained
from p2pledger.engine.gossip.duplicates import MAX_AGE_MS
from p2pledger.engine.gossip.links import TICK_MS, Links
from p2pledger.engine.gossip.streams import Streams
from p2pledger.primitives.bounded_map import BoundedMap

_WAVE_BYTES: Final = 4 * 1_048_576
"""An origin starts a wave for this much data."""
_MAX_UNDRAINED_BYTES: Final = 16 * 1_048_576
_SILENT_TICKS: Final = 50
_MAX_TICKS: Final = MAX_AGE_MS // TICK_MS
_MAX_WAVES: Final = 4_096
_UNNOTICED_MS: Final = 15_000
"""How long before its end a link may have been broken."""


@dataclass(slots=True)
class _Wave:
    message: Drain
    parent: bytes
    """The link from which it first came. It is empty at the origin."""
    began_tick: int
    reached: set[bytes]
    """The peers that have it."""
    waiting: set[bytes] | None = None
    """The peers that have yet to answer, once it has been passed on."""
    has_provided: bool = False


class Draining:
    """The waves that pass one node. Call ``poll`` after a group of other calls."""

    def __init__(
        self, links: Links, streams: Streams, broadcast: Broadcast, bodies: Bodies, warn: Callable[[str, str], None]
    ) -> None:
        self._links = links
        self._streams = streams
        self._broadcast = broadcast
        self._bodies = bodies
        self._warn = warn
        self._waves: dict[tuple[bytes, int], _Wave] = {}
        self._finished: BoundedMap[tuple[bytes, int], None] = BoundedMap(limit=_MAX_WAVES)
        self._tick = 0
        self._end = self._undrained_bytes = self._wave_bytes = 0
        self._started_count = self._wanted_count = 0
        self.finished_count = 0
        """The number of this node's own waves that have ended."""
        self.drained_end = 0
        """The subscribers have the own messages below this number."""

    @property
    def is_behind(self) -> bool:
        """Whether the subscribers lack so much that a publisher should wait."""
        return self._undrained_bytes >= _MAX_UNDRAINED_BYTES

    @property
    def is_idle(self) -> bool:
        return self.finished_count >= self._wanted_count

    def on_published(self, end: int, size_bytes: int) -> None:
        self._end = end
        self._undrained_bytes += size_bytes

    def request(self) -> int:
        """Have a new wave run, if the window has an own body. Return the ``finished_count`` after it."""
        if self._streams.own.bodies:
            self._wanted_count = self._started_count + 1
        return self._wanted_count

    def receive(self, link: bytes, message: Drain | Drained) -> None:
        key = message.stream, message.token
        wave = self._waves.get(key)
        if wave is not None:
            wave.reached.add(link)
        if isinstance(message, Drained):
            if wave is not None and wave.waiting is not None:
                wave.waiting.discard(link)
        elif wave or key in self._finished or message.stream == self._streams.own.id or len(self._waves) >= _MAX_WAVES:
            self._links.send_first(link, Drained(*key))
        else:
            self._waves[key] = _Wave(message, link, self._tick, {link})

    def on_closed(self, link: bytes) -> None:
        for wave in self._waves.values():
            if wave.waiting is not None:
                wave.waiting.discard(link)

    def tick(self) -> None:
        self._tick += 1

    def poll(self, now_ms: int) -> None:
        if self._waves:
            for wave in list(self._waves.values()):
                self._advance(wave, now_ms)
        is_due = not self.is_idle or self._undrained_bytes >= _WAVE_BYTES
        if is_due and self._started_count == self.finished_count:
            self._started_count += 1
            self._wave_bytes = self._undrained_bytes
            message = Drain(self._streams.own.id, self._started_count, self._end, self._broadcast.is_stopping)
            wave = self._waves[message.stream, message.token] = _Wave(message, b"", self._tick, set())
            self._advance(wave, now_ms)

    def _advance(self, wave: _Wave, now_ms: int) -> None:
        message, links = wave.message, self._links
        stream = self._streams.by_id.get(message.stream)
        if self._tick >= wave.began_tick + _MAX_TICKS:
            if not wave.parent:
                self._warn("undrained", "a subscriber has not confirmed large messages in time, and may lose some")
            self._finish(wave)
            return
        if wave.waiting is None:
            if stream is not None and self._broadcast.fetcher.may_supply(stream, message.end):
                return
            wave.waiting = set(filter(links.takes_notices, self._broadcast.peers)) - wave.reached
            for link in sorted(wave.waiting):
                self._broadcast.send_offers(link, now_ms)
                links.send(link, message)
        if any(links.silent_ticks[link] < _SILENT_TICKS for link in wave.waiting):
            return
        if stream is not None and message.is_last and not wave.has_provided:
            wave.has_provided = True
            if (since_ms := links.absent_since_ms(wave.waiting, now_ms)) is not None:
                if wave.parent:
                    self._bodies.keep(stream, since_ms - _UNNOTICED_MS)
                elif present := sorted(wave.reached & self._broadcast.peers.keys()):
                    self._broadcast.push_bodies(present[0], 0, since_ms - _UNNOTICED_MS)
                    links.ping(present[0])
        if stream is None or not self._bodies.is_fetching(stream, message.end):
            self._finish(wave)

    def _finish(self, wave: _Wave) -> None:
        key = wave.message.stream, wave.message.token
        del self._waves[key]
        if wave.parent:
            self._finished.put(key, None)
            self._links.send_first(wave.parent, Drained(*key))
        else:
            self.finished_count += 1
            self.drained_end = wave.message.end
            self._undrained_bytes -= self._wave_bytes
