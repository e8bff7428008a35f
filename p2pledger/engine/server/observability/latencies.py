"""Times a node's finality, disk syncs, signatures and block execution, for its metrics and its health report."""

from __future__ import annotations

import threading
from bisect import bisect_left
from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import Final

from p2pledger.engine.rpc.health import StageLatency
from p2pledger.engine.server.observability.monitoring import Metrics
from p2pledger.primitives.keys import Keypair

_BOUNDS_S: Final = (0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30)
_RECENT_SAMPLES: Final = 512
_RECENT_S: Final = 300.0


class Histogram:
    """The durations of one stage: in buckets since the start, and the most recent ones exactly. It is thread-safe."""

    def __init__(self, stage: str, description: str) -> None:
        self._stage, self._description = stage, description
        self._counts, self._sum_s = [0] * (len(_BOUNDS_S) + 1), 0.0
        self._recent = deque[tuple[float, float]](maxlen=_RECENT_SAMPLES)
        self._lock = threading.Lock()

    def observe(self, duration_s: float) -> None:
        with self._lock:
            self._counts[bisect_left(_BOUNDS_S, duration_s)] += 1
            self._sum_s += duration_s
            self._recent.append((perf_counter(), duration_s))

    def timed[**P, T](self, work: Callable[P, T]) -> Callable[P, T]:
        """Return a function that runs ``work`` and records its duration, even if it fails."""

        def run(*arguments: P.args, **keywords: P.kwargs) -> T:
            began_s = perf_counter()
            try:
                return work(*arguments, **keywords)
            finally:
                self.observe(perf_counter() - began_s)

        return run

    def recent(self) -> StageLatency | None:
        since_s = perf_counter() - _RECENT_S
        with self._lock:
            durations_s = sorted([duration_s for at_s, duration_s in self._recent if at_s >= since_s])
        if not (count := len(durations_s)):
            return None
        return StageLatency(self._stage, count, *(round(1e6 * durations_s[count * rank // 100]) for rank in (50, 99)))

    def add_to(self, metrics: Metrics) -> None:
        with self._lock:
            metrics.add_histogram(f"{self._stage}_seconds", self._description, _BOUNDS_S, self._counts, self._sum_s)


class Latencies:
    """The histograms of one node."""

    def __init__(self) -> None:
        self.finality = Histogram("finality", "Time from holding a block's oldest batch until the block is final.")
        self.disk_sync = Histogram("disk_sync", "Time to write and sync a group of records.")
        self.signing = Histogram("signing", "Time of one signature with the node key.")
        self.execution = Histogram("execution", "Time to execute a block.")
        self.histograms = self.finality, self.disk_sync, self.signing, self.execution

    def recent(self) -> tuple[StageLatency, ...]:
        return tuple(filter(None, (histogram.recent() for histogram in self.histograms)))


class TimedKeypair(Keypair):
    """A key in this process whose signatures are timed. ``WatchedSigner`` times those of an external one."""

    __setattr__ = object.__setattr__

    def __init__(self, keypair: Keypair, histogram: Histogram) -> None:
        super().__init__(keypair.public_key, keypair.seed + keypair.public_key)
        self._sign, self._histogram = keypair.sign, histogram

    def sign(self, message: bytes) -> bytes:
        began_s = perf_counter()
        signature = self._sign(message)
        self._histogram.observe(perf_counter() - began_s)
        return signature
