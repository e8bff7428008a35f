"""The frames that wait for one session, in a fair order.

The session's own queue is kept short, and the rest waits here in *lanes*: one for each stream, and one for all bodies.
The lanes share the link equally by bytes, by start-time fair queueing (Goyal, Vin and Cheng, 1996). So neither an
origin that floods nor large messages that this node only relays hold up another origin's messages. Within the lane
of bodies, the streams take turns.

A control message follows all earlier envelopes except bodies, since offers, answers and pings refer to them.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from heapq import heappop, heappush
from itertools import count
from typing import Final

import trio

from p2pledger.engine.gossip.links import BODIES
from p2pledger.engine.gossip.subscription import Signal
from p2pledger.engine.network.transport.session import Session

_SESSION_BYTES: Final = 131_072
"""The session gets further frames while its queue is shorter."""
_CONTROL: Final = b"control"
type Frame = tuple[bytes, bytes]
"""A payload, and its frame."""


class Outbox:
    """``to_frames`` splits an envelope. A body is split only at its turn, and until then shares the window's memory."""

    def __init__(self, session: Session, nursery: trio.Nursery, to_frames: Callable[[bytes], Sequence[Frame]]) -> None:
        self.session = session
        self._nursery = nursery
        self._to_frames = to_frames
        self._heap: list[tuple[int, int, bytes, int, Sequence[Frame]]] = []
        """The turn, a serial number, the lane, the size and the frames of each item."""
        self._serials = count()
        self._turn = self._last_turn = 0
        """The turn of the item that left last, and the latest turn of an item that is no body."""
        self._next_turns: dict[bytes, int] = {}
        """For each lane with an item in the heap, the turn at which its last item ends."""
        self._bodies: OrderedDict[bytes, deque[bytes]] = OrderedDict()
        """The bodies of each stream. The first stream is next."""
        self._body_frames: deque[Frame] = deque()
        self._is_feeding = False
        self._fed = Signal()
        self._waiting_bytes = 0
        self._last_payload_frame = 0
        """The session's ``frames_out`` once it has written the envelopes that it has been given."""
        self.body_bytes = 0

    @property
    def queued_bytes(self) -> int:
        """The bytes that wait, without those of bodies."""
        return self._waiting_bytes + self.session.queued_bytes

    @property
    def has_unwritten(self) -> bool:
        return bool(self._heap) or self.session.counters.frames_out < self._last_payload_frame

    @property
    def unwritten_frames(self) -> int:
        """The frames of envelopes that are not written. A body that is not split yet counts as one."""
        waiting = sum(len(frames) for _, _, lane, _, frames in self._heap if lane != _CONTROL)
        in_session = max(self._last_payload_frame - self.session.counters.frames_out, 0)
        return waiting + in_session + len(self._body_frames) + sum(map(len, self._bodies.values()))

    def lane_bytes(self, lane: bytes) -> int:
        return max(self._next_turns.get(lane, 0) - self._turn, 0)

    async def wait_for_progress(self) -> None:
        """Wait until the session has written something, or has ended. Something must be unwritten."""
        if self._is_feeding:
            await self._fed.wait()
        else:
            await self.session.wait_queued_below(self.session.queued_bytes)

    def send(self, payload: bytes) -> None:
        """Queue a control message."""
        if self._waiting_bytes:
            self._add(max(self._turn, self._last_turn), _CONTROL, ((payload, b""),))
        else:
            self.session.send(payload)

    def push(self, lane: bytes, data: bytes, stream_id: bytes) -> None:
        """Queue an envelope."""
        if lane == BODIES:
            self._bodies.setdefault(stream_id, deque()).append(data)
            self.body_bytes += len(data)
            if BODIES not in self._next_turns:
                self._add_body_frame(self._turn)
                self._feed_now()
        elif self._heap or self.session.queued_bytes >= _SESSION_BYTES:
            turn = max(self._turn, self._next_turns.get(lane, 0))
            self._last_turn = max(self._last_turn, turn)
            self._next_turns[lane] = turn + self._add(turn, lane, self._to_frames(data))
        else:
            self._write(self._to_frames(data))

    def _add(self, turn: int, lane: bytes, frames: Sequence[Frame]) -> int:
        size_bytes = sum(len(payload) for payload, _ in frames)
        heappush(self._heap, (turn, next(self._serials), lane, size_bytes, frames))
        if lane != BODIES:
            self._waiting_bytes += size_bytes
        if not self._is_feeding:
            self._is_feeding = True
            self._nursery.start_soon(self._feed)
        return size_bytes

    def _add_body_frame(self, turn: int) -> None:
        """The heap has one frame of a body at a time, so that other envelopes can pass between its pieces."""
        if not self._body_frames and self._bodies:
            stream_id, bodies = self._bodies.popitem(last=False)
            data = bodies.popleft()
            if bodies:
                self._bodies[stream_id] = bodies
            self.body_bytes -= len(data)
            self._body_frames.extend(self._to_frames(data))
        if self._body_frames:
            self._next_turns[BODIES] = turn + self._add(turn, BODIES, (self._body_frames.popleft(),))
        else:
            del self._next_turns[BODIES]

    def _write(self, frames: Sequence[Frame]) -> None:
        for payload, frame in frames:
            self.session.send(payload, frame=frame)
        self._last_payload_frame = self.session.counters.frames_out + self.session.queued_frames

    def _feed_now(self) -> None:
        while self._heap and self.session.queued_bytes < _SESSION_BYTES and self.session.close_reason is None:
            self._turn, _, lane, size_bytes, frames = heappop(self._heap)
            if lane == _CONTROL:
                self.session.send(frames[0][0])
            else:
                self._write(frames)
            if lane == BODIES:
                self._add_body_frame(self._turn + size_bytes)
            else:
                self._waiting_bytes -= size_bytes
                if self._next_turns.get(lane) == self._turn + size_bytes:
                    del self._next_turns[lane]

    async def _feed(self) -> None:
        while self._heap and self.session.close_reason is None:
            await self.session.wait_queued_below(_SESSION_BYTES)
            self._feed_now()
            self.session.write_nowait()
            await trio.lowlevel.checkpoint()
            self._fed.wake()
        self._is_feeding = False
        self._fed.wake()
