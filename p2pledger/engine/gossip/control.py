"""The messages that gossip nodes exchange besides payloads (docs/reference/protocol/gossip.md)."""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.chain.messages import Addresses, Message
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.schemas import within

MAX_ITEMS: Final = 4_096
"""The maximum length of a list in one message."""
MAX_LINK_BYTES: Final = 48
"""A key, and a ``run_id`` in hexadecimal."""
StreamId = Annotated[bytes, within(40, 40)]
"""An origin's key, followed by its ``run_id``."""


@dataclass(frozen=True, slots=True)
class LinkStatus(Message):
    """The first message on a link. It is repeated whenever a flag changes."""

    type: ClassVar[int] = 100
    uptime_ms: int
    wants_all: bool
    wants_earlier: bool
    """Whether the sender also wants what was published before it started, to relay it."""


@dataclass(frozen=True, slots=True)
class Offers(Message):
    """The sender has new messages in each ``(stream, start, end)``. With ``is_last`` it wants them fetched now."""

    type: ClassVar[int] = 101
    ranges: Annotated[tuple[tuple[StreamId, int, int], ...], within(0, MAX_ITEMS)]
    is_last: bool


@dataclass(frozen=True, slots=True)
class Extents(Message):
    """The numbers that were published while the receiver ran, whether or not the sender still has their messages.

    Each item is ``(stream, earlier, start, end, age of message 0, age of the last message)``, with ages in
    milliseconds. The numbers below ``earlier`` are certainly from before the receiver's start.
    """

    type: ClassVar[int] = 102
    extents: Annotated[tuple[tuple[StreamId, int, int, int, int, int], ...], within(0, MAX_ITEMS)]


@dataclass(frozen=True, slots=True)
class Fetch(Message):
    """Requests ascending ranges of a stream. With ``grafts`` the receiver also pushes all its later envelopes."""

    type: ClassVar[int] = 103
    stream: StreamId
    token: int
    ranges: Annotated[tuple[tuple[int, int], ...], within(0, MAX_ITEMS)]
    grafts: bool


@dataclass(frozen=True, slots=True)
class Fetched(Message):
    """Follows the envelopes that answer the ``Fetch`` with this token."""

    type: ClassVar[int] = 104
    stream: StreamId
    token: int


@dataclass(frozen=True, slots=True)
class Prune(Message):
    """Ends the pushes of a stream."""

    type: ClassVar[int] = 105
    stream: StreamId


@dataclass(frozen=True, slots=True)
class Introduce(Message):
    """Gives the sender's listening address, and requests ``Addresses``.

    An empty ``ip`` stands for that of the connection. ``is_fixed`` asks the receiver not to evict the link.
    """

    type: ClassVar[int] = 106
    ip: Annotated[bytes, within(0, 16)]
    port: Annotated[int, within(0, 65_535)]
    is_fixed: bool


@dataclass(frozen=True, slots=True)
class Evict(Message):
    """The sender has too many links, and closes this one."""

    type: ClassVar[int] = 107


@dataclass(frozen=True, slots=True)
class Rejected(Message):
    """A node's validation has rejected the messages in these ranges. With ``is_own`` that node is the sender."""

    type: ClassVar[int] = 108
    stream: StreamId
    ranges: Annotated[tuple[tuple[int, int], ...], within(1, MAX_ITEMS)]
    is_own: bool


@dataclass(frozen=True, slots=True)
class Goodbye(Message):
    """The node with this link id stops, and gives up this listening address. Empty fields stand for the sender."""

    type: ClassVar[int] = 109
    link: Annotated[bytes, within(0, MAX_LINK_BYTES)]
    address: Annotated[bytes, within(0, 18)]


@dataclass(frozen=True, slots=True)
class CutOff(Message):
    """The sender has a gap in each of these streams, and the path on which they came has broken."""

    type: ClassVar[int] = 110
    streams: Annotated[tuple[StreamId, ...], within(1, MAX_ITEMS)]


@dataclass(frozen=True, slots=True)
class WantBodies(Message):
    """Requests the bodies of these large messages. With ``seeks`` it asks only whether the receiver can get them."""

    type: ClassVar[int] = 111
    stream: StreamId
    numbers: Annotated[tuple[int, ...], within(1, MAX_ITEMS)]
    seeks: bool


class BodyState(IntEnum):
    """What a node can say of a body that it does not send."""

    FOUND = 0
    UNKNOWN = 1
    GONE = 2
    """The origin no longer has it."""
    REJECTED = 3


@dataclass(frozen=True, slots=True)
class BodyAnswer(Message):
    """Answers ``WantBodies`` with a ``BodyState``."""

    type: ClassVar[int] = 112
    stream: StreamId
    numbers: Annotated[tuple[int, ...], within(1, MAX_ITEMS)]
    state: Annotated[int, within(0, max(BodyState).value)]


@dataclass(frozen=True, slots=True)
class Drain(Message):
    """Asks for ``Drained`` once the subscribers beyond the receiver have the messages below ``end``.

    With ``is_last`` the origin is stopping.
    """

    type: ClassVar[int] = 113
    stream: StreamId
    token: int
    end: int
    is_last: bool


@dataclass(frozen=True, slots=True)
class Drained(Message):
    """Answers the ``Drain`` with this token. Without ``is_complete`` a link has ended before its answer."""

    type: ClassVar[int] = 114
    stream: StreamId
    token: int
    is_complete: bool


_BODY_TYPES: Final = WantBodies, BodyAnswer, Drain, Drained
_BROADCAST_TYPES: Final = LinkStatus, Offers, Extents, Fetch, Fetched, Prune, Rejected, CutOff
_MEMBERSHIP_TYPES: Final = Introduce, Evict, Goodbye, Addresses
CONTROL_TYPES: Final[dict[int, type[Message]]] = {
    kind.type: kind for kind in (*_BROADCAST_TYPES, *_BODY_TYPES, *_MEMBERSHIP_TYPES)
}
