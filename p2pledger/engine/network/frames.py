"""Cuts the bytes of a session into frames: ``length (4, big-endian) || payload`` (docs/reference/protocol/network.md).

The limit is checked as soon as the four bytes of a length are there, so a peer cannot make a node reserve memory for
bytes that it announces and never sends. The buffer holds at most one frame and one read.
"""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.chain.messages import MAX_MESSAGE_BYTES
from p2pledger.primitives.errors import PeerFault

HEADER_BYTES: Final = 4
HANDSHAKE_LIMIT_BYTES: Final = 4_096
"""The largest frame payload that is accepted before the handshake has ended."""
MESSAGE_LIMIT_BYTES: Final = MAX_MESSAGE_BYTES
"""The largest payload after the handshake."""


def encode_frame(payload: bytes) -> bytes:
    """Return the frame for a payload. Raises ValueError if the payload is empty or too large."""
    if not 0 < len(payload) <= MESSAGE_LIMIT_BYTES:
        raise ValueError(f"a frame's payload must have 1 to {MESSAGE_LIMIT_BYTES} bytes, not {len(payload)}")
    return len(payload).to_bytes(HEADER_BYTES, "big") + payload


class FrameReader:
    """Splits a byte stream into payloads: ``feed`` adds bytes, ``next_payload`` takes one, ``payloads`` does both.

    ``limit_bytes`` is checked when a payload is taken, not when it is fed. The first large frame may arrive in the same
    read as the end of the handshake, which raises the limit.
    """

    __slots__ = ("_buffer", "limit_bytes")

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self._buffer = bytearray()

    @property
    def buffered_bytes(self) -> int:
        """The number of bytes that were fed and not yet returned."""
        return len(self._buffer)

    def feed(self, data: bytes | bytearray) -> None:
        self._buffer += data

    def next_payload(self) -> bytes | None:
        """Return the payload of the next frame, or None if it is incomplete.

        Raises PeerFault ``frame_too_large`` or ``empty_frame``, after which the session must end.
        """
        buffer = self._buffer
        if len(buffer) < HEADER_BYTES:
            return None
        size_bytes = int.from_bytes(buffer[:HEADER_BYTES], "big")
        if size_bytes > self.limit_bytes:
            raise PeerFault(
                f"a frame announces {size_bytes} bytes; {self.limit_bytes} are allowed", code="frame_too_large"
            )
        if size_bytes == 0:
            raise PeerFault("the other end sent an empty frame", code="empty_frame")
        end = HEADER_BYTES + size_bytes
        if len(buffer) < end:
            return None
        payload = bytes(memoryview(buffer)[HEADER_BYTES:end])
        del buffer[:end]
        return payload

    def payloads(self, data: bytes) -> list[bytes]:
        """Feed the data, and return the payloads of all complete frames. Raises like ``next_payload``."""
        payloads = []
        at = 0
        if not self._buffer:  # As nearly always: then nothing is copied but the payloads.
            size_bytes = len(data)
            while size_bytes - at > HEADER_BYTES:
                start = at + HEADER_BYTES
                end = start + int.from_bytes(data[at:start], "big")
                if end > size_bytes or not start < end <= start + self.limit_bytes:
                    break
                payloads.append(data[start:end])
                at = end
            if at == size_bytes:
                return payloads
        self._buffer += data[at:] if at else data
        while (payload := self.next_payload()) is not None:
            payloads.append(payload)
        return payloads
