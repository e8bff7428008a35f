"""Runs a service's work in a thread, and reports when that thread hangs, such as in a file system that has gone away.

The sign of life is the thread's processor time. Reports of progress would not do: a scan that keeps few rows may work
for an hour without any, and a restart would only begin it again.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final, override

import trio

from p2pledger.engine import system
from p2pledger.engine.server.observability.monitoring import Probe

_HANG_S: Final = 180
"""Longer than a request to an object store can wait with its retry, which is about two minutes."""
_POLL_S: Final = 5


class StopEvent(threading.Event):
    """The event that stops a watched thread. The thread makes its pauses by ``wait``, so they count as no hang."""

    is_awaited = False

    @override
    def wait(self, timeout: float | None = None) -> bool:
        self.is_awaited = True
        try:
            return super().wait(timeout)
        finally:
            self.is_awaited = False


async def run_watched(work: Callable[[], object], stop: StopEvent, probe: Probe) -> None:
    """Run ``work`` in a thread, and keep ``probe.hang`` current. No hang is found where threads have no clock."""
    clock: Callable[[], int] | None = None

    def run() -> None:
        nonlocal clock
        clock = system.thread_clock()
        work()

    async def watch() -> None:
        used_ns = idle_s = 0
        while True:
            await trio.sleep(_POLL_S)
            if clock is None:
                continue
            before_ns = used_ns
            with suppress(OSError):  # The thread has just ended.
                used_ns = clock()
            # Polls are counted, so a pause of the whole process or machine is no hang.
            idle_s = 0 if stop.is_awaited or used_ns != before_ns else idle_s + _POLL_S
            sentence = f"it hangs: a file system or its output has not answered for {idle_s} s"
            probe.hang = sentence if idle_s >= _HANG_S else ""

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        await trio.to_thread.run_sync(run)
        nursery.cancel_scope.cancel()
