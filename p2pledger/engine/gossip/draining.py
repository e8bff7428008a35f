"""Finds out when all subscribers that the origin can reach have its large messages. No I/O.

A body stays at its origin until it is asked for. So an origin that flushes or stops must know that nobody will still
ask, and a fast origin must not push bodies out of its window before a slow subscriber has them.

It learns this from a *wave*, which is the echo algorithm (Chang, 1982). A node passes the wave to its peers once it has
the notices. It answers the peer from which the wave first came when all others have answered, and when it has the
bodies that it wants. Nobody waits for a silent peer. If a link ends before its answer, the nodes beyond it may still
seek bodies by another path, so the wave is repeated.

A relay that stops starts waves too, since it may be the only path between an origin and a subscriber.

A peer that is absent cannot ask, and the origin may be gone when it returns. So in the wave of a stopping origin, the
neighbours of such a peer fetch the bodies that it may lack.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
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
_RELAY_TICKS: Final = 100
"""How long a stopping relay waits. The origin may be dead, and then nobody ends the search for its bodies."""
_MAX_REPEATS: Final = 3
_MAX_WAVES: Final = 4_096
_UNNOTICED_MS: Final = 15_000
"""How long before its end a link may have been broken."""


@dataclass(slots=True)
class _Wave:
    message: Drain
    parent: bytes
    """The link from which it first came. It is empty where the wave has started."""
    deadline_tick: int
    reached: set[bytes]
    """The peers that have it."""
    waiting: set[bytes] | None = None
    """The peers that have yet to answer, once it has been passed on."""
    has_provided: bool = False
    is_complete: bool = True
    repeats: int = 0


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
        self._started_count = self._wanted_count = self._relay_wave_count = 0
        self._drained_ends: dict[bytes, int] = {}
        self.finished_count = 0
        """The number of this node's own waves that have ended."""

    @property
    def is_behind(self) -> bool:
        """Whether the subscribers lack so much that a publisher should wait."""
        return self._undrained_bytes >= _MAX_UNDRAINED_BYTES

    @property
    def is_idle(self) -> bool:
        return self.finished_count >= self._wanted_count and not self._relay_wave_count

    def drained_end(self, link: bytes) -> int:
        """Return the number below which the subscribers at and beyond a link have the own messages."""
        return self._drained_ends.get(link, 0)

    def on_published(self, end: int, size_bytes: int) -> None:
        self._end = end
        self._undrained_bytes += size_bytes

    def request(self) -> int:
        """Have a new wave run, if the window has an own body. Return the ``finished_count`` after it."""
        if self._streams.own.bodies:
            self._wanted_count = self._started_count + 1
        return self._wanted_count

    def stop(self) -> None:
        """Start the waves after which this node may stop."""
        self.request()
        for stream in self._streams.by_id.values() if self._broadcast.is_fixed_relay else ():
            if stream.notice_sources and stream is not self._streams.own:
                self._relay_wave_count += 1
                message = Drain(stream.id, 0, stream.stored_end, False)
                self._start(_Wave(message, b"", self._tick + _RELAY_TICKS, {stream.last_notice_source}))

    def receive(self, link: bytes, message: Drain | Drained) -> None:
        key = message.stream, message.token
        wave = self._waves.get(key)
        if wave is not None:
            wave.reached.add(link)
        if isinstance(message, Drained):
            if wave is not None and wave.waiting is not None and link in wave.waiting:
                wave.waiting.remove(link)
                wave.is_complete &= message.is_complete
        elif wave or key in self._finished or message.stream == self._streams.own.id or len(self._waves) >= _MAX_WAVES:
            self._links.send_first(link, Drained(*key, True))
        else:
            self._waves[key] = _Wave(message, link, self._tick + _MAX_TICKS, {link})

    def on_closed(self, link: bytes) -> None:
        self._drained_ends.pop(link, None)
        for wave in self._waves.values():
            if wave.waiting is not None and link in wave.waiting:
                wave.waiting.remove(link)
                wave.is_complete = False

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
            message = Drain(self._streams.own.id, 0, self._end, self._broadcast.is_stopping)
            self._advance(self._start(_Wave(message, b"", self._tick + _MAX_TICKS, set())), now_ms)

    def _start(self, wave: _Wave) -> _Wave:
        """Give a wave a random token, which those of other nodes for the same stream do not have."""
        wave.message = replace(wave.message, token=self._links.random_below(2**63))
        self._waves[wave.message.stream, wave.message.token] = wave
        return wave

    def _advance(self, wave: _Wave, now_ms: int) -> None:
        message, links = wave.message, self._links
        stream = self._streams.by_id.get(message.stream)
        if self._tick >= wave.deadline_tick:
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
        if not wave.parent and not wave.is_complete and wave.repeats < _MAX_REPEATS:
            del self._waves[message.stream, message.token]
            repeat = _Wave(message, b"", wave.deadline_tick, set(), repeats=wave.repeats + 1)
            self._advance(self._start(repeat), now_ms)
            return
        if stream is not None and message.is_last and not wave.has_provided:
            wave.has_provided = True
            if (since_ms := links.absent_since_ms(wave.waiting, now_ms)) is not None:
                if wave.parent:
                    self._bodies.keep(stream, since_ms - _UNNOTICED_MS)
                elif present := sorted(wave.reached & self._broadcast.peers.keys()):
                    self._broadcast.push_bodies(present[0], 0, since_ms - _UNNOTICED_MS)
                    links.ping(present[0])
        if stream is None or not wave.parent or not self._bodies.is_fetching(stream, message.end):
            self._finish(wave)

    def _finish(self, wave: _Wave) -> None:
        key = wave.message.stream, wave.message.token
        del self._waves[key]
        if wave.parent:
            self._finished.put(key, None)
            self._links.send_first(wave.parent, Drained(*key, wave.is_complete))
        elif wave.message.stream != self._streams.own.id:
            self._relay_wave_count -= 1
        else:
            self.finished_count += 1
            self._drained_ends |= dict.fromkeys(wave.reached & self._broadcast.peers.keys(), wave.message.end)
            self._undrained_bytes -= self._wave_bytes
