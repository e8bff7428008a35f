"""Keeps long background work to a small share of a processor, so that consensus does not wait behind it.

The thread sleeps instead of lowering its priority: a thread of low priority that is preempted while it holds the GIL
would stall the node.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from typing import Final

_UNPACED_S: Final = 0.02
"""Processor time that a job may use before its first pause. Small jobs never pause."""
_SLICE_S: Final = 0.001
_SLEEP_FACTOR: Final = 4


class Pacer:
    """Throttles one job; create and call it in the job's thread.

    ``check`` runs at each pause, and may raise to end the job.
    """

    def __init__(
        self,
        check: Callable[[], None],
        cpu_s: Callable[[], float] = time.thread_time,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._check, self._cpu_s, self._sleep = check, cpu_s, sleep
        self._accounted_cpu_s = cpu_s() + _UNPACED_S

    def __call__(self) -> None:
        """Sleep four times as long as the thread has computed since its last pause."""
        used_s = self._cpu_s() - self._accounted_cpu_s
        if used_s >= _SLICE_S:
            self._check()
            self._sleep(_SLEEP_FACTOR * used_s)
            self._accounted_cpu_s += used_s


def iterate_with_pauses[T](items: Iterable[T], pause: Callable[[], None]) -> Iterator[T]:
    for item in items:
        yield item
        pause()
