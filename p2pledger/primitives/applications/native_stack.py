"""Keeps Python's limit on recursion in C out of a block's result.

A caller reaches that limit with a short text, such as 10,000 brackets for ``json.loads``. Starting each method at the
same depth would not be enough from Python 3.12 on. The depth that a call needs depends on how often its code has run,
and the limit depends on the build.

    Python       its limit on recursion in C         so
    3.11         shared with Python's frames         ``isolation.py`` makes it equal
    3.12, 3.13   a constant that cannot be raised    a network with an application cannot be founded
    from 3.14    the size of the thread's stack      a block gets a stack that the data of one call cannot fill
"""

from __future__ import annotations

import contextvars
import functools
import json
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Final, TypeVar

from p2pledger.primitives.errors import BadConfiguration, NodeStopped

NATIVE_STACK_BYTES: Final = 512 * 2**20
"""A call reads about a megabyte at most, and a level takes a few hundred bytes. Only the used part takes memory."""
_PROBE_LEVELS: Final = 100_000
"""More than an ordinary stack of 8 MiB holds."""
_FIXED_LIMIT_VERSIONS: Final = ("3.12", "3.13")
_IS_LIMITED_BY_STACK: Final = sys.version_info >= (3, 14)
_stack_size_lock: Final = threading.Lock()
_T = TypeVar("_T")


def require_foundable(python: str) -> None:
    """Raise BadConfiguration ``interpreter_options`` if a caller could split validators that run this version."""
    if python in _FIXED_LIMIT_VERSIONS:
        raise BadConfiguration(
            f"a network with an application cannot be founded in Python {python}",
            why="its limit on recursion in C differs between validators, so one call could split them",
            hint="Draft the founding file in Python 3.14 or later, or in 3.11",
            code="interpreter_options",
        )


def call_with_native_stack(function: Callable[[], _T]) -> _T:
    """Call a function, from Python 3.14 in a new thread with ``NATIVE_STACK_BYTES``. Raises NodeStopped without one."""
    if not _IS_LIMITED_BY_STACK:
        return function()
    result = Future[_T]()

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
