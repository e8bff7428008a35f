"""Measures the interval between full blocks in a saturated network."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from statistics import fmean
from typing import Any, Final

from p2pledger.lab.bench.capacity.budget import Run
from p2pledger.lab.bench.capacity.settings import Settings, pace_parameters, sized
from p2pledger.lab.bench.propagation import CLOCKS, BlockTimes, fit_times
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.primitives.chain.parameters import BATCH_OVERHEAD_BYTES

SHARE: Final = 0.9
"""The first probe's load, as a share of the saturation throughput. It is also the target fill of the blocks."""
_SOONER: Final = 0.9
"""The assumed time to make a block under a probe's load, as a fraction of that time in a saturated network."""
FULL: Final = 0.85
"""The fill at which a block counts as full."""
DRAIN_OBJECTIVES: Final = 5
"""How long to wait for an order, in multiples of the latency objective."""
QUICK_WARMUP_S: Final = 5.0
"""Longest warm-up of a quick measurement."""
_QUICK_SATURATING_S: Final = 10.0
"""Longest window of a quick measurement in which a network is saturated."""
SATURATING_BLOCKS: Final = 25
"""The number of blocks for which a saturated network is observed."""
_MIN_FULL: Final = 5
"""The fewest intervals between full blocks that give a result."""
_HEADROOM: Final = 1.8
"""The load offered for saturation, as a multiple of the estimated capacity."""
_ATTEMPTS: Final = 3
"""The most runs that try to fill the blocks of one size."""
_MAX_PER_S: Final = 9_000.0
"""The highest rate that the load generator is asked for, in orders per second."""
_ORDER_BYTES: Final = 460.0
"""The assumed size of an order, until one is measured."""
BY_LUCK: Final = ("pow", "pos")
"""The engines that assign slots by lottery."""


@dataclass(frozen=True, slots=True)
class Saturated:
    """The result of saturating the network at one block size."""

    size_bytes: int
    intervals_s: tuple[float, ...]
    """The intervals between consecutive full blocks; empty if there were too few."""
    order_bytes: float
    times: tuple[BlockTimes, ...]
    faults: tuple[str, ...] = ()
    """The reasons why the run was incorrect. If there are any, the other fields mean nothing."""
    paced_ms: int = 0
    """The minimum block interval that was set because the generator could not fill faster blocks."""

    @property
    def interval_s(self) -> float | None:
        """The mean interval between full blocks (T_S); None if the machine could not fill blocks of this size."""
        return fmean(self.intervals_s) if self.intervals_s else None

    @property
    def bytes_per_s(self) -> float:
        return self.size_bytes / self.interval_s if self.interval_s else 0.0

    @property
    def orders_per_block(self) -> float:
        """Return the number of orders in a full block, allowing for the overhead of its batches."""
        batches = fmean(block.batches for block in self.times if block.size_bytes >= FULL * self.size_bytes)
        return max(self.size_bytes / 2, self.size_bytes - BATCH_OVERHEAD_BYTES * batches) / self.order_bytes

    def rate_of(self, share: float) -> float:
        """Return the orders per second that amount to this share of the saturation throughput."""
        return share * self.orders_per_block / fmean(self.intervals_s)

    def pace_s(self, share: float) -> float:
        """Return the minimum block interval that makes blocks 90 % full at this share of the saturation throughput."""
        needed_s = max(1.0, SHARE / share) * fmean(self.intervals_s) * len(self.intervals_s)
        own_s = sorted(_SOONER * interval_s for interval_s in self.intervals_s)
        # Above the k shortest ones, and not above the next, it takes their place in the sum.
        rest_s = sum(own_s)
        for k, each_s in enumerate(own_s, 1):
            rest_s -= each_s
            pace_s = (needed_s - rest_s) / k
            if k == len(own_s) or pace_s <= own_s[k]:
                break
        return pace_s

    @property
    def carried_per_s(self) -> float | None:
        """Return the orders per second over all blocks, full or not; None with fewer than two blocks."""
        if len(self.times) < 2:
            return None
        carried = sum(block.size_bytes - BATCH_OVERHEAD_BYTES * block.batches for block in self.times[1:])
        return 1e6 * carried / self.order_bytes / (self.times[-1].made_us - self.times[0].made_us)


def saturating_s(settings: Settings, guess_s: float) -> tuple[float, float]:
    """Return the lengths of the warm-up and of the window after it."""
    warmup_s, window_s = max(2.0, 5 * guess_s), max(4.0, min(20.0, SATURATING_BLOCKS * guess_s))
    if settings.quick:
        return min(warmup_s, QUICK_WARMUP_S), min(window_s, _QUICK_SATURATING_S)
    return warmup_s, window_s


def saturating_rate(size_bytes: int, guess_s: float) -> float:
    """Return the orders per second to offer for saturating blocks of this size."""
    return min(_MAX_PER_S, _HEADROOM * size_bytes / (_ORDER_BYTES * guess_s))


def saturate(
    settings: Settings,
    size_bytes: int,
    guess_s: float,
    run: Run,
    plan: Plan | None = None,
    *,
    again: Callable[[], bool] = lambda: True,
    window_s: float | None = None,
) -> Saturated:
    """Overload the network at one block size, and measure the interval between full blocks.

    ``guess_s`` estimates that interval. If blocks were not full and ``again()`` is true, the run is repeated with twice
    the load, or at the generator's limit with a longer interval. ``window_s`` overrides the run's length.
    """
    base = plan or settings.plan
    rate = saturating_rate(size_bytes, guess_s)
    warmup_s, usual_s = saturating_s(settings, guess_s)
    paced_ms = 0
    for attempt in range(_ATTEMPTS):
        pace = pace_parameters(base, paced_ms) if paced_ms else {}
        values = run(
            replace(
                sized(base, size_bytes, **pace),
                arrivals=f"fixed:{rate:.1f}",
                seconds=round(warmup_s + (window_s or usual_s), 2),
                warmup_s=warmup_s,
                limit_s=DRAIN_OBJECTIVES * settings.objective_ms / 1000,
            )
        )
        if values["faults"]:
            return Saturated(size_bytes, (), values["transaction_bytes"], (), tuple(values["faults"]))
        times = tuple(BlockTimes.of(block) for block in values["block_times"])
        intervals = [
            (after.made_us - before.made_us) / 1_000_000
            for before, after in pairwise(times)
            if min(before.size_bytes, after.size_bytes) >= FULL * size_bytes
        ]
        # A few full blocks among others are a burst: the network was not saturated.
        is_filled = len(intervals) >= (_MIN_FULL if base.engine in BY_LUCK else max(_MIN_FULL, len(times) / 2))
        enough = tuple(intervals) if len(intervals) >= _MIN_FULL else ()
        found = Saturated(size_bytes, enough, values["transaction_bytes"], times, (), paced_ms)
        if is_filled or attempt + 1 == _ATTEMPTS or not again():
            break
        if rate < _MAX_PER_S:
            rate = min(_MAX_PER_S, 2 * rate)
            continue
        if base.engine != "simplex" or paced_ms or not found.carried_per_s:
            break
        filling_ms = 1000 * size_bytes / (found.carried_per_s * found.order_bytes)
        if filling_ms > settings.objective_ms:
            break
        paced_ms = round(1.05 * filling_ms)
    return found


def fits_of(saturated: Sequence[Saturated]) -> dict[str, Any]:
    """Fit the median propagation times of full blocks to their size, for each stage and share of the voting weight.

    A fit is None with fewer than six sizes.
    """
    fits: dict[str, Any] = {}
    for clock in CLOCKS:
        shares = sorted(
            {share for found in saturated for block in found.times for share in block.times_ms.get(clock, {})}
        )
        for share in shares:
            points = [
                (float(block.size_bytes), block.times_ms[clock][share])
                for found in saturated
                for block in found.times
                if share in block.times_ms.get(clock, {}) and block.size_bytes >= FULL * found.size_bytes
            ]
            fit = fit_times(points)
            fits[f"{clock}_{share}"] = None if fit is None else fit.values()
    return fits


def interval_ms_of(found: Saturated) -> float | None:
    return None if found.interval_s is None else round(1000 * found.interval_s, 1)


def why_not(found: Saturated) -> str:
    return "; ".join(found.faults) or "the machine could not fill blocks of this size"
