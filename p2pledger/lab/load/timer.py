"""A timer with sub-millisecond precision.

Trio waits in ``epoll_wait``, whose timeout is rounded up to whole milliseconds, so a sleep ends half a millisecond late
on average. A ``timerfd`` ends the same wait within about 50 microseconds. It exists only on Linux; elsewhere Trio's own
sleep is used.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import trio

from p2pledger.engine import system

SleepUntil = Callable[[float], Awaitable[object]]
"""Waits until a moment on Trio's clock; at once, but with a checkpoint, if it is past."""


@asynccontextmanager
async def alarm() -> AsyncIterator[SleepUntil]:
    """Provide a precise sleep function, for one task at a time."""
    if (timer := system.open_timer()) is None:
        yield trio.sleep_until
        return

    async def sleep_until(moment: float) -> None:
        left_s = moment - trio.current_time()
        if left_s <= 0:
            await trio.lowlevel.checkpoint()
            return
        if not timer.start(left_s):
            await trio.sleep_until(moment)
            return
        await trio.lowlevel.wait_readable(timer.fd)  # It needs no read: the next start resets it.

    try:
        yield sleep_until
    finally:
        os.close(timer.fd)
