"""A bounded queue of one topic's messages, on the application's event loop."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from time import monotonic
from typing import Final, Self

import anyio
import anyio.lowlevel

from p2pledger.engine.gossip.mesh import Message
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


class Inbox:
    """The bounded queue of a subscription: the node puts messages in, and the subscriber takes them out."""

    def __init__(self, max_messages: int) -> None:
        self._max_messages = max_messages
        self._messages: deque[Message] = deque()
        self._size_bytes = 0
        self._changed = Signal()
        self._next_yield_s = 0.0
        self._is_closed = False
        self._failure: Exception | None = None
        self.missed = 0

    def put(self, message: Message) -> int:
        """Queue a message, and return how many old ones were dropped for it."""
        self._messages.append(message)
        self._size_bytes += len(message.data)
        self._changed.wake()
        dropped = 0
        while len(self._messages) > self._max_messages or self._size_bytes > MAX_QUEUE_BYTES:
            self._size_bytes -= len(self._messages.popleft().data)
            dropped += 1
        self.missed += dropped
        return dropped

    async def get(self) -> Message | None:
        """Return the next message, or None once the inbox is closed and empty."""
        if self._messages and monotonic() > self._next_yield_s:
            await anyio.lowlevel.checkpoint()
            self._next_yield_s = monotonic() + _YIELD_INTERVAL_S
        while not self._messages:
            if self._failure is not None:
                raise self._failure
            if self._is_closed:
                return None
            await self._changed.wait()
            self._next_yield_s = monotonic() + _YIELD_INTERVAL_S
        message = self._messages.popleft()
        self._size_bytes -= len(message.data)
        return message

    def close(self, failure: Exception | None = None) -> None:
        self._is_closed, self._failure = True, failure
        self._changed.wake()


class Subscription:
    """The messages of one topic, from ``Node.subscribe``. Read them with ``async for`` or ``receive``.

    It is closed by ``close``, at the end of a ``with`` block, or with its node. Iteration then ends after the queued
    messages.
    """

    def __init__(self, inbox: Inbox, unsubscribe: Callable[[], None]) -> None:
        self._inbox = inbox
        self._unsubscribe = unsubscribe

    @property
    def missed(self) -> int:
        """How many messages were dropped because the queue was full. The oldest are dropped first."""
        return self._inbox.missed

    async def receive(self) -> Message:
        """Wait for the next message. Raises InvalidInput ``closed`` if none can come."""
        message = await self._inbox.get()
        if message is None:
            raise InvalidInput("this subscription is closed", code="closed")
        return message

    def close(self) -> None:
        """Stop queueing messages. Closing twice is harmless."""
        self._unsubscribe()
        self._inbox.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message:
        message = await self._inbox.get()
        if message is None:
            raise StopAsyncIteration
        return message

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()
