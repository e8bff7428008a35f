"""Runs the server's coroutines on simulated time, in the place of Trio.

The server's modules call ``trio`` and ``time``. Within ``installed``, these names lead here for the
simulator's threads, so the server's code runs unchanged. Only the part of Trio that this code needs exists: any other
name is an AttributeError, which fails the run.

A waiting task is a condition. Whenever time passes or an event is set, a process resumes the tasks whose conditions
hold, oldest first. A function given to ``to_thread`` gets a real thread, so that it can sleep and call back, but only
one thread runs at a time. Its work takes no simulated time, after a random delay before it begins.
"""

from __future__ import annotations

import math
import operator
import queue
import random
import sys
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from functools import partial
from types import ModuleType, SimpleNamespace, coroutine
from typing import Any, Final, Self

import trio

from p2pledger.lab.sim.schedule import Schedule

_PACKAGES: Final = ("p2pledger.engine.server.", "p2pledger.engine.rpc.")
_MAX_THREAD_DELAY_US: Final = 3_000


class _Running(threading.local):
    """The per-thread state of the simulator. It is empty in other threads."""

    schedule: Schedule | None = None
    task: _Task | None = None
    call_back: Callable[[Callable[[], Awaitable[Any]]], Any] | None = None
    """Runs a coroutine in the owning process. It is set only in a thread of ``to_thread``."""


_running: Final = _Running()


class Cancelled(BaseException):
    """The simulator's replacement for ``trio.Cancelled``."""


def _schedule() -> Schedule:
    assert _running.schedule is not None, "no runtime is installed"
    return _running.schedule


def _task() -> _Task:
    assert _running.task is not None, "no task is running"
    return _running.task


def current_time() -> float:
    return _schedule().now_us / 1e6


class CancelScope:
    """The simulator's replacement for ``trio.CancelScope``."""

    def __init__(self, *, deadline: float = math.inf, shield: bool = False) -> None:
        self.deadline, self.shield = deadline, shield
        self.cancelled_caught = False

    def __enter__(self) -> Self:
        self._owner = _task()
        self._owner.scopes.append(self)
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        self._owner.scopes.remove(self)
        self.cancelled_caught = isinstance(error, Cancelled) and self.cancel_called and not self._owner.is_cancelled
        return self.cancelled_caught

    @property
    def cancel_called(self) -> bool:
        return current_time() >= self.deadline

    def cancel(self) -> None:
        self.deadline = -math.inf
        self._owner.process.wake_at(0)


@dataclass(slots=True, eq=False)
class _Task:
    process: Process
    steps: Coroutine[Callable[[], bool], None, object]
    scopes: list[CancelScope]
    is_ready: Callable[[], bool] = lambda: True

    @property
    def is_cancelled(self) -> bool:
        for scope in reversed(self.scopes):
            if scope.cancel_called:
                return True
            if scope.shield:
                return False
        return self.process.is_ending


class Process:
    """The tasks of one simulated node process. If a task raises, ``failed`` gets the error and the other tasks end."""

    def __init__(self, chance: random.Random, failed: Callable[[Exception], None]) -> None:
        self.chance, self._failed = chance, failed
        self._tasks: list[_Task] = []
        self.is_ending = False
        self._late_errors: list[Exception] = []
        self.after_step: Callable[[], None] = lambda: None
        """Called whenever a task has run. It may end the process."""

    def start(self, steps: Coroutine[Any, Any, object], scopes: tuple[CancelScope, ...] = ()) -> _Task:
        self._tasks.append(task := _Task(self, steps, list(scopes)))
        self.wake_at(0)
        return task

    def wake_at(self, time_s: float) -> None:
        if time_s < math.inf:
            _schedule().at(math.ceil(max(0, time_s) * 1e6 + 0.5), self._run)

    def end(self) -> list[Exception]:
        """Cancel all tasks, run their clean-up at once, and return its errors."""
        self.is_ending = True
        self._run()
        assert not self._tasks, "a task has outlived its process"
        return self._late_errors

    def has(self, task: _Task) -> bool:
        return task in self._tasks

    def _run(self) -> None:
        while task := next((task for task in self._tasks if task.is_ready()), None):
            failure: Exception | None = None
            _running.task = task
            try:
                task.is_ready = task.steps.send(None)
            except StopIteration, Cancelled:
                self._tasks.remove(task)
            except Exception as error:
                self._tasks.remove(task)
                failure = error
            finally:
                _running.task = None
            if failure is not None:
                (self._late_errors.append if self.is_ending else self._failed)(failure)
            elif not self.is_ending:
                self.after_step()


@coroutine
def _suspend(is_ready: Callable[[], bool]) -> Generator[Callable[[], bool]]:
    yield is_ready


def check_cancelled() -> None:
    if _task().is_cancelled:
        raise Cancelled


async def wait_for(condition: Callable[[], bool]) -> None:
    """Wait until a condition holds. Code outside the process that makes it true must wake the process."""
    task = _task()
    task.process.wake_at(min((scope.deadline for scope in task.scopes), default=math.inf))
    await _suspend(lambda: task.is_cancelled or condition())
    check_cancelled()


async def sleep_until(time_s: float) -> None:
    process, time_s = _task().process, max(time_s, current_time() + 1e-6)
    process.wake_at(time_s)
    await wait_for(lambda: process.is_ending or current_time() >= time_s)


async def sleep(duration_s: float) -> None:
    await sleep_until(current_time() + duration_s)


class Event:
    """The simulator's replacement for ``trio.Event``."""

    def __init__(self) -> None:
        self._is_set = False
        self._waiting: list[Process] = []

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        while self._waiting:
            self._waiting.pop().wake_at(0)

    async def wait(self) -> None:
        self._waiting.append(_task().process)
        await wait_for(self.is_set)


class Lock:
    """The simulator's replacement for ``trio.Lock``."""

    _is_held = False

    async def __aenter__(self) -> None:
        await wait_for(lambda: not self._is_held)
        self._is_held = True

    async def __aexit__(self, *error: object) -> None:
        self._is_held = False


class Nursery:
    """The simulator's replacement for ``trio.Nursery``. An error in a child task ends the whole process."""

    def __init__(self, cancel_scope: CancelScope) -> None:
        self.cancel_scope = cancel_scope
        self._process, self._scopes = _task().process, tuple(_task().scopes)
        self._children: list[_Task] = []

    def start_soon(self, work: Callable[..., Coroutine[Any, Any, object]], *arguments: object) -> None:
        self._children = [*filter(self._process.has, self._children)]
        self._children.append(self._process.start(work(*arguments), self._scopes))

    def is_empty(self) -> bool:
        return not any(map(self._process.has, self._children))


@asynccontextmanager
async def open_nursery() -> AsyncIterator[Nursery]:
    with CancelScope() as scope:
        nursery = Nursery(scope)
        try:
            yield nursery
        except BaseException:
            scope.cancel()
            raise
        finally:
            await _suspend(nursery.is_empty)


async def run_in_thread[T](work: Callable[..., T], *arguments: object, **_options: object) -> T:
    """Run a function in a thread, in place of ``trio.to_thread.run_sync``. The thread is never abandoned."""
    task, schedule = _task(), _schedule()
    check_cancelled()
    with CancelScope(shield=True):
        await sleep(task.process.chance.randrange(_MAX_THREAD_DELAY_US) / 1e6)
    # Each side puts one item and then waits for the other's. An outcome is (value, error).
    requests: queue.SimpleQueue[Callable[[], Awaitable[Any]] | tuple[Any, BaseException | None]] = queue.SimpleQueue()
    replies: queue.SimpleQueue[tuple[Any, BaseException | None]] = queue.SimpleQueue()

    def call_back(request: Callable[[], Awaitable[Any]]) -> Any:
        requests.put(request)
        value, error = replies.get()
        if error is not None:
            raise error
        return value

    def run() -> None:
        _running.schedule, _running.task, _running.call_back = schedule, task, call_back
        try:
            requests.put((work(*arguments), None))
        except BaseException as error:
            requests.put((None, error))

    threading.Thread(target=run, name="simulated", daemon=True).start()
    while not isinstance(request := requests.get(), tuple):
        try:
            replies.put((await request(), None))
        except BaseException as error:
            replies.put((None, error))
    value: T = request[0]
    if request[1] is not None:
        raise request[1]
    return value


def _run_in_task(work: Callable[..., Awaitable[Any]], *arguments: object) -> Any:
    assert _running.call_back is not None, "only a thread can wait without await"
    return _running.call_back(partial(work, *arguments))


_TRIO: Final = SimpleNamespace(
    Cancelled=Cancelled,
    CancelScope=CancelScope,
    CapacityLimiter=lambda threads: None,
    Event=Event,
    Lock=Lock,
    current_time=current_time,
    move_on_after=lambda duration_s: CancelScope(deadline=current_time() + duration_s),
    open_nursery=open_nursery,
    sleep=sleep,
    sleep_until=sleep_until,
    to_thread=SimpleNamespace(run_sync=run_in_thread),
    from_thread=SimpleNamespace(run=_run_in_task, run_sync=operator.call, check_cancelled=check_cancelled),
    lowlevel=SimpleNamespace(
        checkpoint=partial(sleep, 0), current_clock=lambda: SimpleNamespace(current_time=current_time)
    ),
)
_TIME: Final = SimpleNamespace(
    monotonic=current_time,
    time=current_time,
    process_time=lambda: 0.0,
    thread_time=lambda: 0.0,
    sleep=partial(_run_in_task, sleep),
)


class StandIn:
    """A proxy that forwards attributes to ``simulated`` in the simulator's threads, and to ``real`` in all others."""

    def __init__(self, real: object, simulated: object) -> None:
        self.real, self._simulated = real, simulated

    def __getattr__(self, name: str) -> Any:
        return getattr(self.real if _running.schedule is None else self._simulated, name)


@contextmanager
def replaced(owner: ModuleType, name: str, value: object) -> Iterator[None]:
    """Temporarily replace a module attribute."""
    before = getattr(owner, name)
    setattr(owner, name, value)
    try:
        yield
    finally:
        setattr(owner, name, before)


@contextmanager
def installed(schedule: Schedule, *others: StandIn) -> Iterator[None]:
    """Temporarily replace ``trio``, ``time`` and ``others`` with simulated versions in the server's loaded modules."""
    stand_ins = {id(each.real): each for each in (StandIn(trio, _TRIO), StandIn(time, _TIME), *others)}
    with ExitStack() as stack:
        for module in [module for name, module in list(sys.modules.items()) if name.startswith(_PACKAGES)]:
            for name, value in list(vars(module).items()):
                if id(value) in stand_ins and getattr(value, "__module__", None) != module.__name__:
                    stack.enter_context(replaced(module, name, stand_ins[id(value)]))
        stack.callback(setattr, _running, "schedule", None)
        _running.schedule = schedule
        yield
