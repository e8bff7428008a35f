"""The figures that a sizing collects, whether by measurement or by prediction."""

from __future__ import annotations

import sys
from dataclasses import dataclass, field
from math import ceil, log2
from typing import Final

from p2pledger.lab.bench.safe_block import SafeBlock
from p2pledger.lab.bench.stages import Breakdown
from p2pledger.lab.bench.tune.settings import Point

SUSTAINED_SHARE: Final = 0.6
"""The share of a peak of seconds that lasts for minutes, while the state grows and snapshots are written."""
BLOCK_ESTIMATED: Final = "taken as twice the mean block of the sustained run"
"""The entry in ``Answer.rough`` for a useful block size that no run has tried."""


@dataclass(frozen=True, slots=True)
class Row:
    """One run, or one point of the model. ``basis`` is measured or predicted.

    A percentile is None if too many trades did not settle. ``why`` is empty if the network kept up.
    ``saturated`` means that the generator's lag is a large part of the latency. ``seconds`` excludes the warm-up.
    """

    phase: str
    basis: str
    block_bytes: int
    block_interval_ms: int
    batch_delay_ms: int
    offered_per_s: int
    p50_ms: float | None = None
    p99_ms: float | None = None
    committed_per_s: float | None = None
    correct: bool = True
    why: str = ""
    saturated: bool = False
    seconds: float | None = None

    @property
    def point(self) -> Point:
        return Point(self.block_bytes, self.block_interval_ms, self.batch_delay_ms)


@dataclass(slots=True)
class Answer:
    """The findings so far.

    ``before`` has the latency with the starting parameters, if others are recommended. ``within_goal`` is the highest
    rate tried that lasts and also meets the goal. ``rough`` has the findings for which time ran out, each with the
    consequence.
    """

    point: Point
    rows: list[Row] = field(default_factory=list)
    before: Row | None = None
    latency: Row | None = None
    stages: Breakdown = field(default_factory=dict)
    refused_shares: dict[str, float] = field(default_factory=dict)
    peak_per_s: int | None = None
    sustained: Row | None = None
    within_goal: Row | None = None
    bottleneck: str | None = None
    evidence: str = ""
    useful_block_bytes: int | None = None
    safe_block: SafeBlock | None = None
    trade_bytes: float = 0.0
    outage: Row | None = None
    lost_validator: str = ""
    rough: dict[str, str] = field(default_factory=dict)

    @property
    def max_block_bytes(self) -> int:
        """The largest block that may be recommended."""
        return sys.maxsize if self.safe_block is None else self.safe_block.max_block_bytes


def round_rate(rate: float) -> int:
    """Round down to two significant digits, and to at least 1."""
    whole = max(1, int(rate))
    return whole - whole % int(10 ** max(0, len(str(whole)) - 2))


def round_size(size_bytes: float) -> int:
    """Round up to a power of two, and to at least 4 KiB."""
    return 1 << ceil(log2(max(size_bytes, 4_096)))
