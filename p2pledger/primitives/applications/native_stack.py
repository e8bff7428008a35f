"""Keeps Python's limit on recursion in C out of a block's result.

That limit is the size of the thread's stack, and a caller reaches it with a short text, such as 100,000 brackets for
``json.loads``. Starting each method at the same depth would not be enough, since the stack that a call needs depends on
the build and on how often its code has run. So a block gets a stack that the data of one call cannot fill.
"""

from __future__ import annotations

import contextvars
import functools
import json
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Final

from p2pledger.primitives.errors import NodeStopped

NATIVE_STACK_BYTES: Final = 512 * 2**20
"""A call reads about a megabyte at most, and a level takes a few hundred bytes. Only the used part takes memory."""
_PROBE_LEVELS: Final = 100_000
"""More than an ordinary stack of 8 MiB holds."""
_stack_size_lock: Final = threading.Lock()


def call_with_native_stack[T](function: Callable[[], T]) -> T:
    """Call a function in a new thread with ``NATIVE_STACK_BYTES``. Raises NodeStopped without one."""
    result = Future[T]()

    def run() -> None:
        try:
            _require_large_stack()
            result.set_result(function())
        except BaseException as error:
            result.set_exception(error)

    thread = threading.Thread(target=contextvars.copy_context().run, args=(run,), name="application", daemon=True)
    with _stack_size_lock:  # The size is a setting of the process.
        usual_bytes = threading.stack_size(NATIVE_STACK_BYTES)
        try:
            thread.start()
        except RuntimeError as error:
            raise _stack_refusal(str(error)) from None
        finally:
            threading.stack_size(usual_bytes)
    return result.result()


@functools.cache
def _require_large_stack() -> None:
    nested: list[object] = []
    for _ in range(_PROBE_LEVELS):
        nested = [nested]
    try:
        json.dumps(nested)  # It recurses in C, once for each level.
    except RecursionError:
        raise _stack_refusal("this build of Python does not use all of a thread's stack") from None


def _stack_refusal(why: str) -> NodeStopped:
    what = f"an application needs a thread with {NATIVE_STACK_BYTES // 2**20} MiB of stack"
    return NodeStopped(what, why=why, code="interpreter_options")
