"""Makes long queries give way to settlement.

A query in a thread competes for the GIL. The event loop releases it a hundred times for each block, and would wait for
a switch interval each time. So a long query pauses between two reads of the state while the node has other work.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from math import inf
from typing import Final

_UNPAUSED_S: Final = 0.005
"""The processor time that a query may use before its first pause."""
_POLL_S: Final = 0.002
_MAX_PAUSE_S: Final = 0.04
_SLICE_S: Final = 0.004
"""How long a query runs after the longest pause, so that it also ends on a node that is never idle."""


class _RunningQuery(threading.local):
    runs_until_s = inf
    began_cpu_s = 0.0


class QueryGate:
    """Pauses the queries that ``run`` has started, while ``is_node_busy`` returns true."""

    def __init__(self, is_node_busy: Callable[[], bool]) -> None:
        self._is_node_busy = is_node_busy
        self._query = _RunningQuery()
        self._turn = threading.Lock()

    def run[T](self, query: Callable[[], T]) -> T:
        """Answer a query in the calling thread, which must be reserved for queries."""
        self._query.runs_until_s = time.perf_counter() + _UNPAUSED_S
        self._query.began_cpu_s = time.thread_time()
        return query()

    def thread_cpu_s(self) -> float:
        """Return the processor time of the calling thread."""
        return time.thread_time()

    def give_way(self) -> None:
        """Pause the calling query if that is due. In other threads it does nothing."""
        if not self._is_node_busy() or time.perf_counter() < self._query.runs_until_s:
            return
        if time.thread_time() - self._query.began_cpu_s >= _UNPAUSED_S:
            with self._turn:  # Paused queries take their slices in turn.
                until_s = time.perf_counter() + _MAX_PAUSE_S
                while time.perf_counter() < until_s:
                    if not self._is_node_busy():
                        return
                    time.sleep(_POLL_S)
        self._query.runs_until_s = time.perf_counter() + _SLICE_S
