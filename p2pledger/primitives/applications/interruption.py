"""Ends a trial or a query that is stuck in code whose steps are not counted, such as a library's.

Time differs between nodes, so a block is never interrupted. A node's watchdog calls ``interrupt_overdue``. Without one,
as in a sandbox under a debugger, nothing is interrupted.
"""

from __future__ import annotations

import ctypes
import threading
import time
from collections.abc import Callable
from typing import Final, NoReturn, TypeVar

MAX_RUN_S: Final = 2.0
_set_exception: Final = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.c_ulong, ctypes.py_object)(
    ("PyThreadState_SetAsyncExc", ctypes.pythonapi)
)
_began_s: Final[dict[int, float]] = {}
"""The start of each interruptible run, by thread. A run leaves it when it is interrupted."""
WATCHDOGS: Final[set[threading.Thread]] = set()
"""The watchdogs of the nodes in this process. While there is one, a method does not stop at ``breakpoint()``."""
_lock: Final = threading.Lock()
_T = TypeVar("_T")


class TookTooLong(BaseException):
    """A trial or a query has run for ``MAX_RUN_S``."""


def call_interruptibly(function: Callable[[], _T]) -> _T:
    """Call a function that changes nothing. Raises TookTooLong after an interruption, even if that was handled."""
    thread = threading.get_ident()
    _began_s[thread] = time.monotonic()
    try:
        return function()
    finally:
        with _lock:
            is_interrupted = _began_s.pop(thread, None) is None
        if is_interrupted:
            _raise_interruption()


def _raise_interruption() -> NoReturn:
    """Raise TookTooLong. One that is still pending arrives on entering this function, and not in the caller's code.

    It cannot be withdrawn instead: Python 3.11 then looks for it for ever, and hangs under a profile function.
    """
    raise TookTooLong


def interrupt_overdue() -> None:
    """Raise TookTooLong in each overdue run. Python does so at its next instruction, and not inside a call of C."""
    with _lock:
        for thread, began_s in _began_s.copy().items():
            if time.monotonic() - began_s >= MAX_RUN_S:
                del _began_s[thread]
                _set_exception(thread, TookTooLong)
