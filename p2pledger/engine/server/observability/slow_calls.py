"""Logs the stack of an application's method that runs for a long time.

A block cannot be interrupted in the same place on every node, so the node only reports it. A thread of its own
samples the stacks, which costs the calls nothing, and works even while a call blocks the event loop.
"""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from traceback import StackSummary, walk_stack
from types import FrameType
from typing import Final

from p2pledger.engine.application import Log
from p2pledger.primitives.applications.interface import run_method

SLOW_S: Final = 1.0
_SAMPLE_S: Final = 0.25
_MAX_FRAMES: Final = 20


@contextmanager
def watch_slow_calls(log: Log) -> Iterator[None]:
    """Log ``slow_application`` for a method that has run for a second, and again each time its age has doubled."""
    has_ended = threading.Event()
    thread = threading.Thread(target=_watch, args=(log, has_ended), name="slow calls", daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def _watch(log: Log, has_ended: threading.Event) -> None:
    seen: dict[FrameType, tuple[float, float]] = {}  # The start of each call, and the age of its next report.
    while not has_ended.wait(_SAMPLE_S):
        now_s, stacks = time.monotonic(), _running_calls()
        seen = {call: seen.get(call, (now_s, SLOW_S)) for call in stacks}
        for call, (began_s, report_s) in seen.items():
            if now_s - began_s >= report_s:
                seen[call] = began_s, 2 * report_s
                stack = "".join(StackSummary.extract(iter(stacks[call][-_MAX_FRAMES:])).format())
                log("warning", "slow_application", (("seconds", round(now_s - began_s)), ("stack", stack)))


def _running_calls() -> dict[FrameType, list[tuple[FrameType, int]]]:
    """Return the frames of each running method, the outermost first, by the frame that has called it."""
    calls = {}
    for newest in sys._current_frames().values():
        inner: list[tuple[FrameType, int]] = []
        for frame, line in walk_stack(newest):
            if frame.f_code is run_method.__code__:
                calls[frame] = inner[::-1]
                break
            inner.append((frame, line))
    return calls
