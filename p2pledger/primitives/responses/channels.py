"""The response of the view ``channels``."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class ChannelLine:
    """A channel with the number of its entries, their running hash, and the height of the last one (0 if none)."""

    channel: str
    writers: tuple[bytes, ...]
    readers: tuple[bytes, ...]
    opened_height: int
    entries: int
    running_hash: bytes
    last_height: int


@dataclass(frozen=True, slots=True)
class Channels:
    """The channels of one owner, by name."""

    lines: tuple[ChannelLine, ...]
