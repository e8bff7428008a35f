"""Bounded queues of a topic's messages and of peer events, which the node fills on its event loop."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from itertools import chain
from threading import Lock
from time import monotonic
from typing import Final, Self

import anyio
import anyio.lowlevel

from p2pledger.engine.gossip.envelope import Message
from p2pledger.engine.gossip.mesh import PeerEvent
from p2pledger.primitives.errors import InvalidInput

MAX_QUEUE_BYTES: Final = 64 * 1_048_576
_YIELD_INTERVAL_S: Final = 0.1
"""How long a subscriber may take queued messages without yielding to other tasks.

If it yielded after each one, the sockets, which deliver many at a time, would overrun it.
"""


class Signal:
    """Wakes all tasks that wait for a change, under Trio or asyncio."""

    def __init__(self) -> None:
        self._event: anyio.Event | None = None

    async def wait(self) -> None:
        if self._event is None:
            self._event = anyio.Event()
        await self._event.wait()

    def wake(self) -> None:
        if self._event is not None:
            self._event.set()
            self._event = None


class Inbox[T]:
    """The bounded queue of a subscription. Any thread may ``take`` from it, and the rest runs on the node's loop."""

    def __init__(self, max_items: int, check_loop: Callable[[], None]) -> None:
        self._max_items = max_items
        self._check_loop = check_loop
        self._items: deque[tuple[T, int]] = deque()
        self._size_bytes = 0
        self._lock = Lock()
        self._changed = Signal()
        self._next_yield_s = 0.0
        self._is_closed = False
        self._failure: Exception | None = None
        self.missed = 0

    def put(self, item: T, size_bytes: int) -> int:
        """Queue an item, and return how many old ones were dropped for it."""
        dropped = 0
        with self._lock:
            self._items.append((item, size_bytes))
            self._size_bytes += size_bytes
            while len(self._items) > self._max_items or self._size_bytes > MAX_QUEUE_BYTES:
                self._size_bytes -= self._items.popleft()[1]
                dropped += 1
        self._changed.wake()
        self.missed += dropped
        return dropped

    def take(self) -> T | None:
        with self._lock:
            if not self._items:
                return None
            item, size_bytes = self._items.popleft()
            self._size_bytes -= size_bytes
            return item

    def has_ended(self) -> bool:
        """Return whether the inbox is closed and empty. Then raise the error that stopped its node, if any."""
        if (has_ended := self._is_closed and not self._items) and self._failure is not None:
            raise self._failure
        return has_ended

    async def wait(self) -> None:
        """Wait until there is an item, or the inbox is closed."""
        while not self._items and not self._is_closed:
            self._check_loop()
            await self._changed.wait()

    async def get(self, wait: Callable[[], Awaitable[None]]) -> T | None:
        """Return the next item, or None after the last. ``wait`` runs the method ``wait`` on the node's loop."""
        if self._items and monotonic() > self._next_yield_s:
            await anyio.lowlevel.checkpoint()
            self._next_yield_s = monotonic() + _YIELD_INTERVAL_S
        while (item := self.take()) is None and not self.has_ended():
            await wait()
            self._next_yield_s = monotonic() + _YIELD_INTERVAL_S
        return item

    def close(self, failure: Exception | None = None) -> None:
        self._failure, self._is_closed = failure, True
        self._changed.wake()


class Subscriptions:
    """A node's inboxes of messages, by their topics and by their prefixes of topics."""

    def __init__(self) -> None:
        self._by_topic: dict[str, list[Inbox[Message]]] = {}
        self._by_prefix: dict[str, list[Inbox[Message]]] = {}

    def add(self, name: str, inbox: Inbox[Message], *, is_prefix: bool) -> Callable[[], None]:
        """Add an inbox, and return the function that removes and closes it."""
        inboxes = self._by_prefix if is_prefix else self._by_topic
        inboxes.setdefault(name, []).append(inbox)

        def remove() -> None:
            if others := [each for each in inboxes.pop(name, ()) if each is not inbox]:
                inboxes[name] = others
            inbox.close()

        return remove

    def inboxes_of(self, topic: str) -> Sequence[Inbox[Message]]:
        exact = self._by_topic.get(topic, ())
        if not self._by_prefix:
            return exact
        matching = (inboxes for prefix, inboxes in self._by_prefix.items() if topic.startswith(prefix))
        return [*exact, *chain.from_iterable(matching)]

    def includes(self, topic: str) -> bool:
        return bool(self.inboxes_of(topic))

    def close(self, failure: Exception | None) -> None:
        for inbox in chain(*self._by_topic.values(), *self._by_prefix.values()):
            inbox.close(failure)


class InboxReader[T]:
    """The application's end of an inbox."""

    def __init__(
        self, inbox: Inbox[T], unsubscribe: Callable[[], None], wait: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        self._inbox = inbox
        self._unsubscribe = unsubscribe
        self._wait = wait or inbox.wait

    @property
    def missed(self) -> int:
        """How many messages were dropped because the queue was full. The oldest are dropped first."""
        return self._inbox.missed

    async def receive(self) -> T:
        """Wait for the next message. Raises InvalidInput ``closed`` if none can come."""
        message = await self._inbox.get(self._wait)
        if message is None:
            raise InvalidInput("this subscription is closed", code="closed")
        return message

    def close(self) -> None:
        """Stop queueing messages. Closing twice is harmless."""
        self._unsubscribe()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        message = await self._inbox.get(self._wait)
        if message is None:
            raise StopAsyncIteration
        return message

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class Subscription(InboxReader[Message]):
    """The messages of a topic or a prefix, from ``Node.subscribe``. Read them with ``async for`` or ``receive``.

    It is closed by ``close``, at the end of a ``with`` block, or with its node. Iteration then ends after the queued
    messages.
    """


class PeerEvents(InboxReader[PeerEvent]):
    """The arrivals and departures of direct peers, from ``Node.watch_peers``. It is used like a ``Subscription``."""
