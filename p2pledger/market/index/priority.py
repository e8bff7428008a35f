"""The scheduling priority of the index: low, so that the node runs first, and normal while the index is late.

An unprivileged thread cannot regain priority. But on Linux each thread has its own, and inherits that of its creator.
So one thread is started before the priority is lowered, and indexes the blocks under load. Queries never run in it.
Other systems lower the whole process.

Linux may also share processors among sessions first. A late index therefore leaves its node's session: the two would
otherwise split one share, and the node would fall behind the other validators.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from math import inf
from typing import Final

from p2pledger.engine import system

_NICENESS: Final = 10
_LATE_S: Final = 0.5
"""A round that takes this long raises the priority, since the blocks of that time are waiting."""
_BUSY_S: Final = 0.125
"""A round that takes this long at normal priority would be late at the low one."""
_CALM_S: Final = 10.0
"""The time without a busy round, after which the priority is low again."""


class Priority:
    """Lowers the priority of the calling thread and of its later threads, and runs the rounds of indexing."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._normal = ThreadPoolExecutor(1, "index")
        self._normal.submit(lambda: None).result()  # Starts the thread.
        os.nice(_NICENESS)
        self._normal_until_s = -inf
        self._is_session_normal = False
        self.is_late = False
        """Whether the last round took so long that the next should follow at once."""

    def run[T](self, index_blocks: Callable[[], T]) -> T:
        """Run one round, and block until it ends."""
        begun_s = self._clock()
        is_normal = begun_s < self._normal_until_s
        if is_normal != self._is_session_normal and system.set_session_niceness(0 if is_normal else _NICENESS):
            self._is_session_normal = is_normal
        result = self._normal.submit(index_blocks).result() if is_normal else index_blocks()
        spent_s = self._clock() - begun_s
        self.is_late = spent_s >= _LATE_S
        if self.is_late or (is_normal and spent_s >= _BUSY_S):
            self._normal_until_s = begun_s + spent_s + _CALM_S
        return result
