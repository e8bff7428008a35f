"""Carries calls from threads and asyncio tasks to a Trio thread, and their results back.

A caller queues its call and wakes the Trio thread, but never waits for that thread to take it. Waking a thread costs
more than most calls, so all asyncio calls of one loop iteration share a wake-up, and so do their results.

Calls start in the order in which they were made. Trio runs new tasks in a random order, so a task gets its call only
when it begins to run.

Whoever removes a call from the queue owns it: the Trio thread to start it, the caller to withdraw it. That step is
atomic, so there is no lock that an interrupt or a fork could leave held.

    the caller is interrupted or cancelled   the call is cancelled, and the caller waits until it has stopped
    ... a second time                        the caller stops waiting
    the portal is closed                     running and later calls raise ``closed``
    the process forks                        the child has no Trio thread, so its calls raise ``forked``
"""

from __future__ import annotations

import os
import queue
import sys
import threading
import types
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator
from concurrent.futures import Future
from contextlib import ExitStack, closing, suppress
from contextvars import Context, copy_context
from math import inf
from typing import TYPE_CHECKING, Any, Final

import anyio
import trio
from anyio.from_thread import BlockingPortal

from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    import asyncio

_SIGNAL_POLL_S: Final = 0.1
"""A signal that reaches another thread, or comes just before the wait, does not wake a blocked caller."""
_HAS_GEVENT_QUEUE: Final = queue.SimpleQueue.__module__.startswith("gevent")
"""Trio binds this class when it is imported, so a later patch of it does no harm."""
_bridges: dict[BlockingPortal, Bridge] = {}
"""The bridges of the running portals."""
_inherited: dict[BlockingPortal, Bridge] = {}
"""The bridges that were running in a parent process when it forked."""


class _Call[T]:
    """A call and its result. ``notify`` runs when it has ended: in ``loop`` if given, otherwise in the Trio thread."""

    __slots__ = ("context", "error", "function", "is_done", "loop", "notify", "scope", "value")
    value: T

    def __init__(
        self,
        function: Callable[[], Awaitable[T]],
        notify: Callable[[], object],
        loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        self.function, self.notify, self.loop = function, notify, loop
        self.context, self.scope = copy_context(), trio.CancelScope()
        self.error: BaseException | None = None
        self.is_done = False

    def result(self) -> T:
        if self.error is None:
            return self.value
        try:
            raise self.error
        finally:
            self.error = None  # Its traceback refers to this call.


class Bridge:
    """Runs calls as tasks in the Trio thread of a portal. Any thread and any asyncio loop may use it."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery, self._token = nursery, trio.lowlevel.current_trio_token()
        self._queued: dict[_Call[Any], bool] = {}
        self._starting: deque[_Call[Any]] = deque()
        """The calls for which a task has been created, but has not begun."""
        self._waking_loops: set[asyncio.AbstractEventLoop] = set()
        self._ended: dict[asyncio.AbstractEventLoop, list[_Call[Any]]] = {}
        self._is_closed = False

    def call[T](self, function: Callable[[], Awaitable[T]]) -> T:
        """Run a call, and block until it has ended."""
        require_blocking_allowed()
        ended = threading.Lock()
        ended.acquire()
        call, is_queued = _Call(function, ended.release), False
        try:
            is_queued = self._queued[call] = True
            self._wake()
            self._withdraw_if_closed(call)
            while not call.is_done:
                ended.acquire(timeout=_SIGNAL_POLL_S)
        except BaseException:  # Ctrl-C, or whatever another signal handler raises.
            if is_queued and self._cancel(call):
                ended.acquire()
            raise
        return call.result()

    async def call_from[T](self, loop: asyncio.AbstractEventLoop, function: Callable[[], Awaitable[T]]) -> T:
        """Run a call for a task of this asyncio loop."""

        def notify() -> None:
            if not ended.done():
                ended.set_result(None)

        ended, call = loop.create_future(), _Call(function, notify, loop)
        self._queued[call] = True
        if loop not in self._waking_loops:
            loop.call_soon(self._wake_from, loop)
            self._waking_loops.add(loop)
        try:
            if not self._withdraw_if_closed(call):
                await ended
        except BaseException as error:
            if self._cancel(call) and not isinstance(error, GeneratorExit):
                ended = loop.create_future()
                with anyio.CancelScope(shield=True):  # AnyIO, and so Starlette, repeats a cancellation at each await.
                    await ended
            raise
        return call.result()

    def start[T](self, function: Callable[[], Awaitable[T]]) -> Future[T]:
        """Start a call. Cancelling the future cancels it."""

        def notify() -> None:
            if not future.set_running_or_notify_cancel():
                return
            if call.error is None:
                future.set_result(call.value)
            else:
                future.set_exception(call.error)

        require_blocking_allowed()
        future, call = Future[T](), _Call(function, notify)
        future.add_done_callback(lambda _: self._cancel(call))
        self._queued[call] = True
        self._wake()
        if self._withdraw_if_closed(call):
            notify()
        return future

    def _wake(self) -> None:
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(self._start_queued, idempotent=True)

    def _wake_from(self, loop: asyncio.AbstractEventLoop) -> None:
        self._waking_loops.discard(loop)
        self._wake()

    def _withdraw_if_closed(self, call: _Call[Any]) -> bool:
        """Fail a call that was queued after the Trio thread had emptied the queue for the last time."""
        if is_late := self._is_closed and self._queued.pop(call, False):
            call.error, call.is_done = _closed_error(), True
        return is_late

    def _cancel(self, call: _Call[Any]) -> bool:
        """Withdraw or cancel a call. Return whether it is still running."""
        if self._queued.pop(call, False) or call.is_done or self in _inherited.values():
            return False
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(call.scope.cancel)
        return True

    # The remaining methods run in the Trio thread.

    @classmethod
    async def serve(cls, portal: BlockingPortal, task_status: Any) -> None:
        """Run a portal's bridge until the portal stops."""
        async with trio.open_nursery() as nursery:
            bridge = _bridges[portal] = cls(nursery)
            try:
                task_status.started(bridge)
                await portal.sleep_until_stopped()
            finally:
                _bridges.pop(portal, None)
                bridge._is_closed = True
                bridge._start_tasks()

    def _start_queued(self) -> None:
        if not self._is_closed:
            self._start_tasks()

    def _start_tasks(self) -> None:
        for call in self._queued.copy():
            if self._queued.pop(call, False):
                self._starting.append(call)
                self._nursery.start_soon(self._run_next, name="call")

    async def _run_next(self) -> None:
        call = self._starting.popleft()
        trio.lowlevel.current_task().context = call.context
        await _begin_in(call.context, self._run(call))

    async def _run(self, call: _Call[Any]) -> None:
        try:
            with call.scope:
                await trio.lowlevel.checkpoint_if_cancelled()
                call.value = await call.function()
        except BaseException as error:  # It belongs to the caller.
            call.error = error
            if trio.current_effective_deadline() == -inf:
                hint = "A transaction that was already sent may still become final: check before sending it again"
                call.error = InvalidInput("this ledger or cluster was closed during the call", hint=hint, code="closed")
        call.is_done = True
        if call.loop is None:
            call.notify()
        elif call.loop in self._ended:
            self._ended[call.loop].append(call)
        else:
            self._ended[call.loop] = [call]
            await trio.lowlevel.cancel_shielded_checkpoint()
            with suppress(RuntimeError):  # The loop is closed.
                call.loop.call_soon_threadsafe(_notify_all, self._ended.pop(call.loop))


@types.coroutine
def _begin_in(context: Context, coroutine: Coroutine[Any, Any, None]) -> Generator[Any, Any]:
    """Await a coroutine, with its first step in ``context``. A task's new context applies only from its next step."""
    with closing(coroutine), suppress(StopIteration):
        request = context.run(coroutine.send, None)
        while True:
            request = coroutine.send((yield request))


def _notify_all(calls: list[_Call[Any]]) -> None:
    for call in calls:
        call.notify()


def bridge_of(portal: BlockingPortal) -> Bridge:
    """Return a portal's bridge, starting it if there is none. Raises InvalidInput ``closed`` or ``forked``."""
    if (bridge := _bridges.get(portal)) is not None:
        return bridge
    if is_inherited(portal):
        raise forked_error()
    require_blocking_allowed()
    try:
        started: Bridge = portal.start_task(Bridge.serve, portal)[1]
    except RuntimeError:
        raise _closed_error() from None
    return started


def start_portal(opened: ExitStack) -> BlockingPortal:
    """Start a Trio thread with a bridge. Closing ``opened`` cancels its calls and waits for its end.

    AnyIO's ``start_blocking_portal`` is a generator, whose finaliser would wait for the thread in a forked child.
    """

    async def serve() -> None:
        token, stop = trio.lowlevel.current_trio_token(), trio.Event()
        async with BlockingPortal() as portal:
            stopping.add_done_callback(lambda _: token.run_sync_soon(stop.set))
            ready.set_result(portal)
            await stop.wait()
            await portal.stop(cancel_remaining=True)

    def run() -> None:
        try:
            trio.run(serve)
        except BaseException as error:  # Later errors have reached their callers.
            if not ready.done():
                ready.set_exception(error)

    require_blocking_allowed()
    ready, stopping = Future[BlockingPortal](), Future[None]()
    thread = threading.Thread(target=run, name="p2pledger", daemon=True)
    thread.start()
    opened.callback(thread.join)
    opened.callback(stopping.set_result, None)
    bridge_of(ready.result())
    return ready.result()


def is_inherited(portal: BlockingPortal) -> bool:
    """Return whether the portal's thread stayed behind in a parent process."""
    return portal in _inherited


def is_gevent_patched() -> bool:
    """Return whether gevent has replaced the parts of Python that Trio needs."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and (_HAS_GEVENT_QUEUE or any(map(monkey.is_module_patched, ("threading", "select"))))


def require_real_threads() -> None:
    """Raise InvalidInput under gevent."""
    if is_gevent_patched():
        raise InvalidInput(
            "p2pledger cannot run in a process that gevent has patched",
            why="it needs the original threading, select and queue modules",
            hint="Use threads (gunicorn --worker-class gthread), asyncio, or the HTTP API",
            code="gevent_unsupported",
        )


def require_blocking_allowed() -> None:
    """Raise InvalidInput in a Trio task, and under gevent."""
    require_real_threads()
    try:
        trio.lowlevel.current_task()
    except RuntimeError:
        return
    what, hint = "the blocking API (p2pledger.sync) cannot be used here", "Under Trio, use p2pledger.connect"
    raise InvalidInput(what, why="it would block the event loop", hint=hint, code="closed")


def forked_error(why: str = "") -> InvalidInput:
    what = "this object was opened before the process forked, and belongs to the parent"
    return InvalidInput(what, why=why, hint="Connect again in the child process", code="forked")


def _closed_error() -> InvalidInput:
    hint = "Use it inside of its with block, or before close"
    return InvalidInput("this ledger or cluster is closed", hint=hint, code="closed")


def _disown_bridges() -> None:
    _inherited.update(_bridges)
    _bridges.clear()


os.register_at_fork(after_in_child=_disown_bridges)
