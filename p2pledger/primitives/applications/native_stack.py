"""Keeps Python's limit on recursion in C out of a block's result.

A caller reaches that limit with a short text, such as 10,000 brackets for ``json.loads``. Starting each method at the
same depth would not be enough from Python 3.12 on. The depth that a call needs depends on how often its code has run,
and the limit depends on the build.

    Python       its limit on recursion in C         so
    3.11         shared with Python's frames         ``isolation.py`` makes it equal
    3.12, 3.13   a counter in each thread            a block gets a large stack, and a counter to match it
    from 3.14    the size of the thread's stack      a block gets a stack that the data of one call cannot fill
"""

from __future__ import annotations

import contextvars
import ctypes
import functools
import json
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Final

from p2pledger.primitives.errors import NodeStopped

NATIVE_STACK_BYTES: Final = 512 * 2**20
"""A call reads about a megabyte at most, and a level takes a few hundred bytes. Only the used part takes memory."""
_PROBE_LEVELS: Final = 100_000
"""More than an ordinary stack of 8 MiB holds."""
_NATIVE_LEVELS: Final = 1_100_000
"""The counter of Python 3.12 and 3.13. These do not check the stack itself, so it leaves each level 488 bytes."""
_COUNTER_OFFSET: Final = {(3, 12): 36, (3, 13): 52}.get(sys.version_info[:2])
"""The place of ``c_recursion_remaining`` in ``PyThreadState`` (``cpython/pystate.h``), which patch releases keep."""
_HAS_NATIVE_LIMIT: Final = sys.version_info >= (3, 12)
_stack_size_lock: Final = threading.Lock()


def call_with_native_stack[T](function: Callable[[], T]) -> T:
    """Call a function, from Python 3.12 in a new thread with ``NATIVE_STACK_BYTES``. Raises NodeStopped without one."""
    if not _HAS_NATIVE_LIMIT:
        return function()
    result = Future[T]()

    def run() -> None:
        try:
            if _COUNTER_OFFSET:
                _raise_recursion_counter(_COUNTER_OFFSET)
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


def _raise_recursion_counter(offset: int) -> None:
    """Let this thread recurse ``_NATIVE_LEVELS`` deep in C.

    The public ``Py_LeaveRecursiveCall`` adds one level. A million such calls would take a second, so one call only
    confirms the counter's place.
    """
    thread_state = ctypes.PYFUNCTYPE(ctypes.c_void_p)(("PyThreadState_Get", ctypes.pythonapi))()
    add_level = ctypes.PYFUNCTYPE(None)(("Py_LeaveRecursiveCall", ctypes.pythonapi))
    counter = ctypes.c_int.from_address(thread_state + offset)
    before = counter.value
    add_level()
    if counter.value != before + 1:
        raise _stack_refusal("this build of Python keeps its limit on recursion in an unknown place")
    counter.value = _NATIVE_LEVELS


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
