"""Lets concurrent calls share requests.

No timer is involved. A request leaves as soon as the runnable tasks have yielded, and takes whatever is queued by then.
While the allowed number of requests is in flight, the queue grows, and so does the next request.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

import trio

from p2pledger.engine.rpc.connection import Connection

MAX_QUEUED: Final = 4_096
"""The maximum number of queued calls. Further ones wait for room."""
MAX_BYTES: Final = 65_536
"""The maximum size of a shared request. A larger call gets its own request."""


class _Call[Item, Result]:
    """A waiting task. Parking it directly is cheaper than a ``trio.Event``."""

    __slots__ = ("is_waiting", "items", "results", "size_bytes", "task")

    def __init__(self, items: Sequence[Item], size_bytes: int) -> None:
        self.items, self.size_bytes = items, size_bytes
        self.task, self.is_waiting = trio.lowlevel.current_task(), True
        self.results: Sequence[Result] | Exception | None = None

    def abort(self, _: object) -> trio.lowlevel.Abort:
        self.is_waiting = False
        return trio.lowlevel.Abort.SUCCEEDED

    @trio.lowlevel.enable_ki_protection
    def wake(self) -> None:
        if self.is_waiting:
            self.is_waiting = False
            trio.lowlevel.reschedule(self.task)


class Batcher[Item, Result]:
    """Combines calls into requests.

    ``send`` returns a result for each item, and runs in a task that no caller can cancel.

    The callers of a shared request also wait for ``linger``, if they would all wait for the same event next. That saves
    each a wake-up. It gets the items and their results, and does not count as a request in flight.
    """

    def __init__(
        self,
        connection: Connection,
        send: Callable[[list[Item]], Awaitable[Sequence[Result]]],
        *,
        max_items: int,
        max_in_flight: int,
        linger: Callable[[list[Item], Sequence[Result]], Awaitable[None]] | None = None,
    ) -> None:
        self._connection, self._send, self._linger = connection, send, linger
        self._max_items, self._max_in_flight = max_items, max_in_flight
        self._queue: deque[_Call[Item, Result]] = deque()
        self._queue_waiters = trio.lowlevel.ParkingLot()
        self._sender_count = 0

    async def run(self, items: Sequence[Item], size_bytes: int) -> Sequence[Result]:
        """Return the results of these items, or raise the error of their request."""
        self._connection.check_loop()
        while len(self._queue) >= MAX_QUEUED:
            await self._queue_waiters.park()
        if self._sender_count < self._max_in_flight and len(self._queue) % self._max_items == 0:
            await trio.lowlevel.checkpoint_if_cancelled()
            if not self._connection.start_task(self._send_queued):
                return await self._send(list(items))
            self._sender_count += 1
        call: _Call[Item, Result] = _Call(items, size_bytes)
        self._queue.append(call)
        try:
            await trio.lowlevel.wait_task_rescheduled(call.abort)
        finally:
            call.is_waiting = False
        if call.results is None:
            raise self._connection.connection_lost_error()
        if isinstance(call.results, Exception):
            raise call.results
        return call.results

    def _pop_batch(self) -> list[_Call[Item, Result]]:
        calls: list[_Call[Item, Result]] = []
        count = size_bytes = 0
        while self._queue:
            call = self._queue[0]
            if call.is_waiting:
                count, size_bytes = count + len(call.items), size_bytes + call.size_bytes
                if calls and (count > self._max_items or size_bytes > MAX_BYTES):
                    break
                calls.append(call)
            self._queue.popleft()
        self._queue_waiters.unpark(count=MAX_QUEUED - len(self._queue))
        return calls

    async def _send_queued(self) -> None:
        calls: list[_Call[Item, Result]] = []
        try:
            while calls := self._pop_batch():
                items = [item for call in calls for item in call.items]
                try:
                    results, at = await self._send(items), 0
                except Exception as error:  # It belongs to the callers.
                    for call in calls:
                        call.results = error
                else:
                    for call in calls:
                        call.results, at = results[at : at + len(call.items)], at + len(call.items)
                    if self._linger and len(calls) > 1:
                        if self._connection.start_task(partial(_wake_after, calls, self._linger, items, results)):
                            continue
                for call in calls:
                    call.wake()
        finally:  # Calls are left only if the connection is closing.
            self._sender_count -= 1
            for call in (*calls, *self._queue):
                call.wake()
            self._queue.clear()
            self._queue_waiters.unpark_all()


async def _wake_after[Item, Result](
    calls: Sequence[_Call[Item, Result]],
    linger: Callable[[list[Item], Sequence[Result]], Awaitable[None]],
    items: list[Item],
    results: Sequence[Result],
) -> None:
    try:
        await linger(items, results)
    except Exception as error:  # It belongs to the callers.
        for call in calls:
            call.results = error
    finally:
        for call in calls:
            call.wake()
