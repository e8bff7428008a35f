"""Chooses the settings to measure: a coordinate search on a logarithmic scale, with few and noisy runs.

One parameter changes at a time. A coarse scan comes first, because latency is flat over wide ranges (an interval that
is shorter than a block takes changes nothing), where a local search would stop. Then each parameter is doubled and
halved until nothing improves. A setting takes the lead only if it is still ahead after it and the leader have had two
runs each, or at once if it halves the latency. Values that cannot matter cost no run: block sizes that no block
reached, and waits far above the latency.

The best of many noisy runs is biased in its favour. So the search only nominates, and new runs decide (``verdict.py``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from math import log
from statistics import geometric_mean
from typing import Final

from p2pledger.engine.node.voting import MANY_VALIDATORS
from p2pledger.lab.bench.significance import TOLERANCE
from p2pledger.lab.bench.tune.samples import Sample, latency_ms
from p2pledger.lab.bench.tune.settings import Point, Settings, defaults_of, is_votable, searched

_WAITS_MS: Final = (1, 4, 16, 64, 250, 1_000)
_SIZE_FACTORS: Final = (4, 16, 1 / 4, 1 / 16, 1 / 64)


class Search:
    """The search state. ``points`` yields the next setting, and expects its run in ``samples`` before it is resumed.

    ``best`` is always the current nominee, so the caller may stop when its time is up.
    """

    def __init__(self, settings: Settings, samples: Sequence[Sample]) -> None:
        self._settings = settings
        self._samples = samples
        self.best = defaults_of(settings)

    def points(self) -> Iterator[Point]:
        yield self.best
        yield from self._sweep(self._coarse)
        before = None
        while before != self.best:
            before = self.best
            yield from self._sweep(lambda name, value: [2 * value, value // 2])

    def _sweep(self, values: Callable[[str, int], list[int]]) -> Iterator[Point]:
        for name in searched(self._settings):
            for value in values(name, getattr(self.best, name)):
                point = self.best._replace(**{name: value})
                if not self._runs(point) and self._matters(name, value) and is_votable(self._settings, point, name):
                    yield from self._challenge(point)

    def _coarse(self, name: str, value: int) -> list[int]:
        if name == "block_bytes":
            return [round(value * factor) for factor in _SIZE_FACTORS]
        # A small budget ends early, so begin with the waits that are long enough to matter and too short to dominate.
        likely_ms = self._score(self.best) / 4
        others = [wait for wait in _WAITS_MS if not value / 1.5 < wait < value * 1.5]
        return sorted(others, key=lambda wait: abs(log(wait / likely_ms)))

    def _matters(self, name: str, value: int) -> bool:
        if name == "batch_delay_ms" and self._settings.validators >= MANY_VALIDATORS:
            return False
        if name != "block_bytes":
            return bool(value < max(getattr(self.best, name), 2 * self._score(self.best)))
        if 0 < self._settings.max_block_bytes < value:
            return False
        sizes = [block["size_bytes"] for run in self._runs(self.best) for block in run.values.get("block_times", ())]
        largest = max(sizes, default=self.best.block_bytes)
        # Blocks hold whole batches, so one that is half full may have had no room for the next.
        return bool(value < largest if value < self.best.block_bytes else 2 * largest > self.best.block_bytes)

    def _challenge(self, point: Point) -> Iterator[Point]:
        leader = self.best
        yield point
        for again in (point, leader, None):
            gain = self._score(leader) / self._score(point)
            self.best = point if gain > 1 + TOLERANCE else leader
            if 1 + TOLERANCE < gain < 2 and again is not None and len(self._runs(again)) < 2:
                yield again

    def _runs(self, point: Point) -> list[Sample]:
        return [sample for sample in self._samples if sample.point == point]

    def _score(self, point: Point) -> float:
        return geometric_mean(map(self._score_of, self._runs(point)))

    def _score_of(self, sample: Sample) -> float:
        """Return a run's score, where lower is better: its latency in milliseconds at the goal's percentile.

        If that latency reaches the clients' timeout, it is multiplied by offered rate / throughput, to rank such runs.
        """
        found_ms = max(0.001, latency_ms(sample.latencies, self._settings.percentile))
        if found_ms < sample.latencies.limit_us / 1000:
            return found_ms
        return found_ms * max(1.0, sample.rate / sample.committed_per_s)
