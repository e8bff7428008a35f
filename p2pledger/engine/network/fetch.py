"""Fetches missing batches and blocks by hash, from one peer at a time.

The peers known to have an item (the hints) are asked first, then all others. A reply without the item, or silence for
``_TIMEOUT_MS``, moves on to the next peer. After all peers have failed more than once, the fetcher pauses, twice as
long each time: the node that named the item may be withholding it. An item has at most one open request. It is dropped
after many attempts, and must then be wanted again. The hash identifies the item, so a wrong answer cannot be mistaken
for it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from p2pledger.primitives.bounded_map import BoundedMap

_TIMEOUT_MS: Final = 500
_MAX_WANTED: Final = 8_192
_MAX_ITEMS_PER_REQUEST: Final = 32
_EAGER_ATTEMPTS: Final = 8
_MAX_ATTEMPTS: Final = 256
_MAX_DOUBLINGS: Final = 13


@dataclass(frozen=True, slots=True)
class Request:
    """Ask this peer (a node key) for these items."""

    peer: bytes
    items: tuple[bytes, ...]


@dataclass(slots=True)
class _WantedItem:
    hints: tuple[bytes, ...]
    requested_from: bytes | None = None
    due_ms: int = 0
    attempt: int = 0
    round: int = 0
    """The number of times that all peers were asked without success."""
    paused_at_attempt: int = 0
    """The number of the attempt before which the fetcher last paused for this item."""
    first_request: tuple[bytes, int] | None = None
    """The peer that was asked first, and when."""


class Fetcher:
    """The wanted items of one kind. It does no I/O: it returns the requests for the peer to send."""

    def __init__(self, is_needed: Callable[[bytes], bool] | None = None) -> None:
        """Create a fetcher. It drops an item once all peers have failed to send it and ``is_needed`` returns False."""
        self._is_needed = is_needed
        self._wanted: BoundedMap[bytes, _WantedItem] = BoundedMap(limit=_MAX_WANTED)
        self.abandoned_fetches = 0
        """The number of items dropped because too many were wanted, or because many attempts failed."""

    def __len__(self) -> int:
        return len(self._wanted)

    def __contains__(self, item: bytes) -> bool:
        return item in self._wanted

    @property
    def next_due_ms(self) -> int | None:
        """The time of the next request timeout."""
        return min((wanted.due_ms for wanted in self._wanted.values()), default=None)

    def add_wanted(
        self,
        items: Iterable[bytes],
        hints: tuple[bytes, ...],
        due_ms: Callable[[bytes, tuple[bytes, ...]], int] = lambda item, hints: 0,
    ) -> None:
        """Add items to fetch.

        ``due_ms`` returns the time of an item's first request, since it may be in transit already.
        """
        for item in items:
            if item in self._wanted:
                continue
            if self._wanted.put(item, _WantedItem(hints, due_ms=due_ms(item, hints))):
                # A Byzantine node may have invented the evicted item; if not, it will be requested again.
                self.abandoned_fetches += 1

    def first_request(self, item: bytes) -> tuple[bytes, int] | None:
        """Return the peer that was first asked for a wanted item, and the time."""
        wanted = self._wanted.get(item)
        return None if wanted is None else wanted.first_request

    def mark_received(self, item: bytes) -> bool:
        """Record that an item has arrived. Return whether it was wanted."""
        return self._wanted.pop(item, None) is not None

    def mark_missing_at(self, peer: bytes, items: Iterable[bytes]) -> None:
        """Record that a peer lacks these items, so that the next peer is asked at once."""
        for item in items:
            wanted = self._wanted.get(item)
            if wanted is not None and wanted.requested_from == peer:
                wanted.due_ms = 0

    def on_disconnect(self, peer: bytes) -> None:
        """Handle the end of a peer's session: the items requested from it become due for another peer at once."""
        for wanted in self._wanted.values():
            if wanted.requested_from == peer:
                wanted.due_ms = 0

    def due_requests(self, peers: list[bytes], now_ms: int, max_wait_ms: int | None = None) -> list[Request]:
        """Return the requests that are due. ``peers`` are the connected ones, in a fixed order.

        ``max_wait_ms`` shortens the wait for an answer.
        """
        if not peers:
            for wanted in self._wanted.values():
                wanted.due_ms = now_ms + _TIMEOUT_MS
            return []
        by_peer: dict[bytes, list[bytes]] = {}
        for item, wanted in list(self._wanted.items()):
            if wanted.due_ms > now_ms:
                continue
            if wanted.attempt == _MAX_ATTEMPTS:
                del self._wanted[item]
                self.abandoned_fetches += 1
                continue
            order = [peer for peer in wanted.hints if peer in peers]
            order += [peer for peer in peers if peer not in order]
            if wanted.attempt >= max(_EAGER_ATTEMPTS, wanted.paused_at_attempt + len(order)):
                if self._is_needed is not None and not self._is_needed(item):
                    del self._wanted[item]
                    continue
                wanted.paused_at_attempt = wanted.attempt
                wanted.due_ms = now_ms + (_TIMEOUT_MS << min(wanted.round, _MAX_DOUBLINGS))
                wanted.round += 1
                continue
            wanted.requested_from = order[wanted.attempt % len(order)]
            wanted.first_request = wanted.first_request or (wanted.requested_from, now_ms)
            wanted.attempt += 1
            wanted.due_ms = now_ms + min(max_wait_ms or _TIMEOUT_MS, _TIMEOUT_MS)
            by_peer.setdefault(wanted.requested_from, []).append(item)
        requests = []
        for peer, requested in by_peer.items():
            for at in range(0, len(requested), _MAX_ITEMS_PER_REQUEST):
                requests.append(Request(peer, tuple(requested[at : at + _MAX_ITEMS_PER_REQUEST])))
        return requests
