"""A model of a link's effect on a byte stream. It is pure: it computes arrival times, and never drops data.

A node has one *uplink*. All its outgoing bytes queue there. Each session then has its own *link*, which adds delay:

    departure    when the last byte has left: after what is ahead of it in the uplink, and as fast as that carries it
    travel       the one-way latency, and up to as much jitter more, drawn evenly
    repair       what was lost on the way is sent again (below)
    arrival      departure + travel + repair, but never before what was sent earlier: a session is one stream

*Loss* only delays a TCP stream. Each packet is lost with the stated probability. If three packets of the same piece
follow it, their acknowledgements reveal the loss, and it arrives one round trip later (RFC 5681, fast retransmit);
otherwise a timer resends it, after a round trip and 200 ms (RFC 6298 with the least variance that Linux assumes), and
that wait doubles while the packet is lost again. All later data waits too.

The optional *congestion window* limits the unacknowledged bytes: 10 packets at first (RFC 6928), doubling with every
round trip in which it was used, growing by a packet a round trip after a loss, which halves it (RFC 5681), and back to
10 packets when nothing was sent for as long as the timer takes. A node that streams a block into a connection that was
idle pays for it in round trips, and that is often what decides how fast blocks spread. Without the option a link
behaves like one whose window is always open.

Not modelled: reordering, the bandwidth of acknowledgements and retransmissions, router queues, and the receiver's
downlink. Times are integers of microseconds; sizes are bytes of frames.
"""

from __future__ import annotations

from collections import deque
from dataclasses import field
from typing import Final, NamedTuple, Protocol

from p2pledger.primitives.deferred import dataclass

SEGMENT_BYTES: Final = 1_448
"""The TCP payload of one Ethernet packet, with timestamps enabled."""
INITIAL_WINDOW_BYTES: Final = 10 * SEGMENT_BYTES
QUANTUM_BYTES: Final = 65_536
"""The bytes that a session sends before it yields a shared uplink to the next (``transport/session.py``)."""
_MAX_WINDOW_BYTES: Final = 4 * 1_048_576
"""The approximate size of a kernel's buffer for one connection."""
_FAST_RETRANSMIT_PACKETS: Final = 3
"""The number of packets after a lost one that trigger a fast retransmit."""
_RETRANSMIT_TIMER_US: Final = 200_000
_MAX_RETRANSMISSIONS: Final = 6


class RandomGenerator(Protocol):
    """A random generator, such as ``random.Random``."""

    def random(self) -> float:
        """Return a number that is at least 0 and less than 1."""
        ...


@dataclass(frozen=True, slots=True)
class LinkShape:
    """The properties of a link in one direction between two nodes.

    ``bytes_per_s`` limits this link alone; 0 means unlimited. ``loss`` is the fraction of packets that are lost, and
    ``window`` says whether the congestion window is modelled.
    """

    latency_us: int = 0
    jitter_us: int = 0
    bytes_per_s: int = 0
    loss: float = 0.0
    window: bool = False

    @property
    def round_trip_us(self) -> int:
        """The round-trip time, without queueing for bandwidth."""
        return 2 * self.latency_us + self.jitter_us

    @property
    def timeout_us(self) -> int:
        """How long a sender waits for an acknowledgement before it sends again."""
        return self.round_trip_us + _RETRANSMIT_TIMER_US


UNSHAPED: Final = LinkShape()


class TransitTimes(NamedTuple):
    """The times at which the last byte leaves the sender and reaches the receiver."""

    departure_us: int
    arrival_us: int


@dataclass(slots=True)
class Uplink:
    """A line that sends bytes in order at a fixed rate. A ``bytes_per_s`` of 0 means unlimited."""

    bytes_per_s: int = 0
    _free_ns: int = 0
    """When the line becomes free, in nanoseconds, so that the rounding of many small frames does not add up."""

    def transmission_us(self, size_bytes: int) -> int:
        """Return the microseconds that the uplink needs to send this many bytes."""
        return size_bytes * 1_000_000 // self.bytes_per_s if self.bytes_per_s else 0

    def send(self, now_us: int, size_bytes: int) -> int:
        """Queue bytes after all earlier ones, and return when the last of them leaves."""
        if not self.bytes_per_s:
            return now_us
        start_ns = max(self._free_ns, now_us * 1_000)
        self._free_ns = start_ns + size_bytes * 1_000_000_000 // self.bytes_per_s
        return -(-self._free_ns // 1_000)

    def set_rate(self, bytes_per_s: int) -> None:
        """Change the rate, and clear the backlog that was queued at the old rate."""
        self.bytes_per_s, self._free_ns = bytes_per_s, 0


@dataclass(slots=True)
class Link:
    """One direction of one session. Call ``send`` with times that never decrease."""

    shape: LinkShape
    uplink: Uplink
    chance: RandomGenerator
    _line: Uplink = field(init=False)
    _arrival_us: int = 0
    _departure_us: int = 0
    _window_bytes: int = INITIAL_WINDOW_BYTES
    _threshold_bytes: int = _MAX_WINDOW_BYTES
    """The slow-start threshold. Below it the window doubles each round trip; above it, it grows by one packet."""
    _unconfirmed: deque[tuple[int, int, bool]] = field(default_factory=deque)
    """The unacknowledged data in sending order, as (time of acknowledgement, bytes, whether the window was in use)."""
    _unconfirmed_bytes: int = 0

    def __post_init__(self) -> None:
        self._line = Uplink(self.shape.bytes_per_s)

    def send(self, now_us: int, size_bytes: int) -> TransitTimes:
        """Send this many bytes, and return their departure and arrival times."""
        shape = self.shape
        departure_us = (
            self._send_through_window(now_us, size_bytes)
            if shape.window
            else self._schedule_departure(now_us, size_bytes)
        )
        travel_us = shape.latency_us
        if shape.jitter_us:
            travel_us += int(self.chance.random() * (shape.jitter_us + 1))
        if shape.loss:
            travel_us += self._retransmission_delay_us(size_bytes)
        self._departure_us = departure_us
        self._arrival_us = max(self._arrival_us, departure_us + travel_us)
        return TransitTimes(departure_us, self._arrival_us)

    def _schedule_departure(self, now_us: int, size_bytes: int) -> int:
        departure_us = self.uplink.send(now_us, size_bytes)
        if self._line.bytes_per_s:
            # Two lines in a row, the first byte through the second as soon as it is through the first.
            departure_us = max(departure_us, self._line.send(now_us, size_bytes))
        return departure_us

    # --- loss -------------------------------------------------------------------------------------------------------

    def _retransmission_delay_us(self, size_bytes: int) -> int:
        """Return the delay that retransmissions add to a piece; usually 0."""
        loss, shape = self.shape.loss, self.shape
        packets = -(-size_bytes // SEGMENT_BYTES)
        first = self._first_lost_packet(packets)
        if first is None:
            return 0
        is_told = packets - 1 - first >= _FAST_RETRANSMIT_PACKETS
        wait_us, next_wait_us = (shape.round_trip_us, shape.timeout_us) if is_told else (shape.timeout_us,) * 2
        self._threshold_bytes = max(self._window_bytes // 2, 2 * SEGMENT_BYTES)
        self._window_bytes = self._threshold_bytes if is_told else SEGMENT_BYTES
        for _ in range(_MAX_RETRANSMISSIONS):
            if self.chance.random() >= loss:
                break
            wait_us += next_wait_us
            next_wait_us *= 2
        return wait_us

    def _first_lost_packet(self, packets: int) -> int | None:
        """Return the index of the first lost packet, or None, from one draw of a geometric distribution."""
        draw, kept = self.chance.random(), 1.0
        # Almost always the whole piece comes through, which one comparison tells.
        if draw < (1.0 - self.shape.loss) ** packets:
            return None
        for index in range(packets):
            kept *= 1.0 - self.shape.loss
            if draw >= kept:
                # Of the draws that are left, the largest belong to the first packet.
                return index
        return packets - 1

    # --- the congestion window --------------------------------------------------------------------------------------

    def _send_through_window(self, now_us: int, size_bytes: int) -> int:
        """Return when the last byte leaves, under the limit of the congestion window."""
        shape, time_us, departure_us, left_bytes = self.shape, now_us, now_us, size_bytes
        self._apply_acknowledgements(now_us)
        if not self._unconfirmed and now_us - self._departure_us > shape.timeout_us:
            self._window_bytes = min(self._window_bytes, INITIAL_WINDOW_BYTES)
        while left_bytes:
            room_bytes = self._window_bytes - self._unconfirmed_bytes
            if room_bytes <= 0:
                time_us = max(time_us, self._unconfirmed[0][0])
                self._apply_acknowledgements(time_us)
                continue
            piece_bytes = min(room_bytes, left_bytes)
            left_bytes -= piece_bytes
            # The line is charged at once: what waits for the window must not keep the line from others.
            line_us = self._schedule_departure(now_us, piece_bytes)
            slowest_us = max(self.uplink.transmission_us(piece_bytes), self._line.transmission_us(piece_bytes))
            departure_us = max(departure_us, line_us, time_us + slowest_us)
            self._unconfirmed_bytes += piece_bytes
            in_use = 2 * self._unconfirmed_bytes >= self._window_bytes
            self._unconfirmed.append((departure_us + shape.round_trip_us, piece_bytes, in_use))
        return departure_us

    def _apply_acknowledgements(self, time_us: int) -> None:
        """Apply the acknowledgements up to this time, and grow the window if it was fully used."""
        while self._unconfirmed and self._unconfirmed[0][0] <= time_us:
            _, size_bytes, in_use = self._unconfirmed.popleft()
            self._unconfirmed_bytes -= size_bytes
            if in_use:
                slow = self._window_bytes < self._threshold_bytes
                grown = size_bytes if slow else SEGMENT_BYTES * size_bytes // self._window_bytes
                self._window_bytes = min(self._window_bytes + grown, _MAX_WINDOW_BYTES)
