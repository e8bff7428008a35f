"""Counts the cores that a node has to itself, on which it may spend processor time to save latency.

The count is the least of three limits:

* The processors that affinity and quota allow, divided among the node and its peers at loopback addresses.
* None, if the process runs several nodes, since they share the GIL.
* The cores that other processes leave free. This also reveals nodes in other containers. Their load counts once it has
  lasted three seconds, and for a minute after its end, so the count does not flap. The node's own load never counts.
"""

from __future__ import annotations

import ipaddress
import time
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

import trio

from p2pledger.engine import system

_SAMPLE_INTERVAL_S: Final = 1.0
_SAMPLES_TO_FALL: Final = 3
_SAMPLES_TO_RISE: Final = 60
_BACKGROUND_CORES: Final = 0.15
"""The load that other processes may put on a core that still counts as free."""
_running: Final[set[SpareCores]] = set()
"""One entry for each node that runs in this process."""


class SpareCores:
    """The cores of a node whose process may use ``processors``. ``on_change`` gets each new count."""

    def __init__(self, processors: int, on_change: Callable[[int], None] = lambda count: None) -> None:
        self._processors = self._share = processors
        self._on_change = on_change
        self._recent = deque([processors], maxlen=_SAMPLES_TO_FALL)
        self._lasting = deque([processors], maxlen=_SAMPLES_TO_RISE)
        self.count = processors
        """0 if even the event loop shares its core, 1 if it has one, and more if threads can run beside it."""

    def set_peer_hosts(self, hosts: Iterable[str]) -> None:
        """Divide the processors among this node and the peers on its machine."""
        self._share = self._processors // (1 + sum(map(_is_loopback, hosts)))
        self._update_count()

    def add_sample(self, free_cores: float) -> None:
        """Record how many cores the other processes left free in the last interval."""
        self._recent.append(int(free_cores + _BACKGROUND_CORES))
        self._lasting.append(max(self._recent))
        self._update_count()

    async def run(self) -> None:
        """Keep the count up to date until cancelled."""
        _running.add(self)
        try:
            while True:
                self._update_count()
                if self._share and system.idle_core_seconds() is not None:
                    self.add_sample(await _measure_free_cores())
                else:
                    await trio.sleep(_SAMPLE_INTERVAL_S)
        finally:
            _running.discard(self)

    def _update_count(self) -> None:
        count = 0 if len(_running) > 1 else min(self._share, *self._lasting)
        if count != self.count:
            self.count = count
            self._on_change(count)


async def _measure_free_cores() -> float:
    """Sleep for one interval, and return how many cores were idle or ran this process."""

    def free_s() -> float:
        return (system.idle_core_seconds() or 0.0) + time.process_time()

    began_s, free_before_s = time.monotonic(), free_s()
    await trio.sleep(_SAMPLE_INTERVAL_S)
    return max(0.0, free_s() - free_before_s) / (time.monotonic() - began_s)


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
