"""Measures block propagation on two clocks, and how it depends on block size.

The *data* clock times the batches, which are streamed ahead of their ordering. It starts with the first byte sent of
any batch that a block names. It stops when nodes with X % of the voting weight have validated all of them. S is the
total size of these batches.

The *order* clock starts with the first byte of the header. It stops when X % have voted for the block, know it to be
final, or have executed it. The proposer's own weight counts from the start.

Both come from the traces of all nodes (``network/tracing.py``), which share one machine and its clock. Values of X that
mean the same number of nodes are reported once.

Quantile regression fits a line to the times over S. Below a *knee*, the minimum latency dominates, and times do not
depend on S. The fit is not extrapolated beyond the measured sizes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from math import ceil, exp
from typing import Any, Final

from p2pledger.engine.network.tracing import Timelines
from p2pledger.engine.node.effects import Stage
from p2pledger.lab.bench.statistics import Line, quantile_line
from p2pledger.primitives.errors import InvalidInput

SHARES: Final = (50, 67, 90, 100)
"""Shares of the voting weight, in per cent; 67 stands for a quorum: more than two thirds."""
CLOCKS: Final = ("data", "voted", "final", "executed")
_MIN_SIZES: Final = 6
_MIN_SPAN: Final = 100
_SAME_SIZE: Final = 1.2
"""The largest ratio at which two sizes count as equal, since a block counts as full from 85 % of its capacity."""


@dataclass(frozen=True, slots=True)
class BlockTimes:
    """The propagation times of one block. ``size_bytes`` is the total size of its batches.

    ``times_ms[clock][percent]`` is the time until that percentage of the voting weight reached a stage, such as
    ``times_ms["data"][67]``. A percentage that was never reached is missing.

    ``informed`` lists ascending (milliseconds, share of the weight that has executed the block). It ends below 1 if
    some node never did.

    ``broadcast_us["batch"][node]`` has, for each batch that another node made, the time until this node had validated
    it, or None if it never did. ``broadcast_us["block"]`` has the same for the block itself.
    """

    size_bytes: int
    batches: int
    made_us: int
    times_ms: dict[str, dict[int, float]]
    informed: tuple[tuple[float, float], ...] = ()
    broadcast_us: dict[str, dict[str, list[int | None]]] = field(default_factory=dict)

    def values(self) -> dict[str, Any]:
        times = {clock: {str(share): ms for share, ms in shares.items()} for clock, shares in self.times_ms.items()}
        plain = {"size_bytes": self.size_bytes, "batches": self.batches, "made_us": self.made_us}
        informed = [list(step) for step in self.informed]
        return {**plain, "times_ms": times, "informed": informed, "broadcast_us": self.broadcast_us}

    @classmethod
    def of(cls, values: Mapping[str, Any]) -> BlockTimes:
        times = {
            clock: {int(share): ms for share, ms in shares.items()} for clock, shares in values["times_ms"].items()
        }
        informed = tuple((ms, share) for ms, share in values.get("informed", ()))
        broadcast_us = values.get("broadcast_us", {})
        return cls(values["size_bytes"], values["batches"], values["made_us"], times, informed, broadcast_us)


def distinct_shares(weights: Mapping[str, int]) -> tuple[int, ...]:
    """Return the percentages in ``SHARES``, without those that need the same voting weight as another."""
    total = sum(weights.values())
    found: dict[int, int] = {}
    for share in SHARES:
        found.setdefault(_needed(total, share), share)
    return tuple(found.values())


def _needed(total: int, share: int) -> int:
    """Return the weight that makes up this percentage of the total; 67 means a quorum."""
    return 2 * total // 3 + 1 if share == 67 else -(-total * share // 100)


def block_times(timelines: Timelines, weights: Mapping[str, int]) -> list[BlockTimes]:
    """Return the propagation times of each block that some node finalised, oldest first.

    ``weights`` is by node name.
    """
    found = []
    for block in timelines.blocks:
        made = [
            time_us for name in weights if (time_us := timelines.first_reached_us(name, Stage.MADE, block)) is not None
        ]
        if not made or all(timelines.first_reached_us(name, Stage.FINAL, block) is None for name in weights):
            continue
        batches = timelines.batches_of.get(block, ())
        times = {
            clock: _shares(
                weights, min(made), {name: timelines.first_reached_us(name, stage, block) for name in weights}
            )
            for clock, stage in (("voted", Stage.VOTED), ("final", Stage.FINAL), ("executed", Stage.EXECUTED))
        }
        began = [
            time_us
            for batch in batches
            if (time_us := timelines.first_reached_us(timelines.made_by.get(batch, ""), Stage.MADE, batch)) is not None
        ]
        if began:
            times["data"] = _shares(
                weights, min(began), {name: _all_checked(timelines, name, batches) for name in weights}
            )
        size_bytes = sum(timelines.sizes.get(batch, 0) for batch in batches)
        informed = _informed(timelines, weights, block, min(made))
        broadcast_us = {
            kind: {name: _broadcast_us(timelines, name, items) for name in weights}
            for kind, items in (("batch", batches), ("block", (block,)))
        }
        found.append(BlockTimes(size_bytes, len(batches), min(made), times, informed, broadcast_us))
    return found


def _broadcast_us(timelines: Timelines, name: str, items: Sequence[bytes]) -> list[int | None]:
    """Return the microseconds from the creation of each item until the node had validated it, except for its own.

    Execution also counts as validation: a node that fetches a block late executes it without marking it as checked.
    """
    delays: list[int | None] = []
    for item in items:
        maker = timelines.made_by.get(item, name)
        if maker != name and (made_us := timelines.first_reached_us(maker, Stage.MADE, item)) is not None:
            times = (timelines.first_reached_us(name, stage, item) for stage in (Stage.CHECKED, Stage.EXECUTED))
            delays.append(min((time_us - made_us for time_us in times if time_us is not None), default=None))
    return delays


def _informed(
    timelines: Timelines, weights: Mapping[str, int], block: bytes, made_us: int
) -> tuple[tuple[float, float], ...]:
    """Return (milliseconds, share of the voting weight that can build on the block), ascending.

    The producer counts at once, and other nodes once they have executed the block.
    """
    producer = timelines.made_by.get(block)
    known = []
    for name, weight in weights.items():
        time_us = made_us if name == producer else timelines.first_reached_us(name, Stage.EXECUTED, block)
        if time_us is not None:
            known.append((max(0, time_us - made_us), weight))
    total, weight, steps = sum(weights.values()), 0, dict[float, float]()
    for after_us, of_node in sorted(known):
        weight += of_node
        steps[after_us / 1000] = weight / total
    return tuple(steps.items())


def _all_checked(timelines: Timelines, name: str, batches: Sequence[bytes]) -> int | None:
    """Return when a node had validated all the batches, or None. A batch that it made counts from its creation."""
    latest = 0
    for batch in batches:
        stage = Stage.MADE if timelines.made_by.get(batch) == name else Stage.CHECKED
        time_us = timelines.first_reached_us(name, stage, batch)
        if time_us is None:
            return None
        latest = max(latest, time_us)
    return latest


def _shares(weights: Mapping[str, int], start_us: int, reached: Mapping[str, int | None]) -> dict[int, float]:
    """Return, for each share of the weight, the milliseconds from the start until that share reached the stage."""
    total = sum(weights.values())
    ordered = sorted((time_us, weights[name]) for name, time_us in reached.items() if time_us is not None)
    found = {}
    for share in distinct_shares(weights):
        weight = 0
        for time_us, of_node in ordered:
            weight += of_node
            if weight >= _needed(total, share):
                found[share] = round(max(0, time_us - start_us) / 1000, 3)
                break
    return found


@dataclass(frozen=True, slots=True)
class Fit:
    """A fit of time to block size: constant at ``floor_ms`` up to ``knee_bytes``, then linear to ``to_bytes``."""

    quantile: float
    floor_ms: float
    knee_bytes: float
    line: Line
    from_bytes: float
    to_bytes: float

    def at(self, size_bytes: float) -> float:
        """Return the fitted time at this size. Raises InvalidInput outside the measured range."""
        if not self.from_bytes <= size_bytes <= self.to_bytes:
            raise InvalidInput(f"{size_bytes:,.0f} bytes are outside the measured range", code="not_measured")
        return max(self.floor_ms, self.line.at(size_bytes))

    @property
    def ms_per_mib(self) -> float:
        return self.line.slope * 2**20

    def values(self) -> dict[str, float]:
        return {
            "quantile": self.quantile,
            "floor_ms": round(self.floor_ms, 3),
            "knee_bytes": round(self.knee_bytes),
            "ms_per_mib": round(self.ms_per_mib, 3),
            "from_bytes": round(self.from_bytes),
            "to_bytes": round(self.to_bytes),
        }


def fit_times(points: Sequence[tuple[float, float]], quantile: float = 0.5) -> Fit | None:
    """Fit (bytes, milliseconds) points.

    Return None for fewer than six sizes, or if they span less than a factor of 100. Sizes within a fifth of each other
    count as one.
    """
    groups = _groups(points)
    if len(groups) < _MIN_SIZES or groups[-1][0] < _MIN_SPAN / _SAME_SIZE * groups[0][0]:
        return None
    best: tuple[float, Fit] | None = None
    for below in range(1, len(groups) - 1):
        flat = sorted(ms for _, times in groups[:below] for ms in times)
        floor_ms = flat[min(len(flat) - 1, int(quantile * len(flat)))]
        rising = [(size, ms) for size, times in groups[below - 1 :] for ms in times]
        line = quantile_line(rising, quantile)
        knee = (floor_ms - line.intercept) / line.slope if line.slope > 0 else groups[-1][0]
        knee = min(max(knee, groups[0][0]), groups[-1][0])
        fit = Fit(quantile, floor_ms, knee, line, groups[0][0], groups[-1][0])
        loss = 0.0
        for size, times in groups:
            for ms in times:
                rest = ms - max(floor_ms, line.at(size))
                loss += rest * quantile if rest > 0 else rest * (quantile - 1)
        if best is None or loss < best[0]:
            best = loss, fit
    assert best is not None
    return best[1]


def _groups(points: Iterable[tuple[float, float]]) -> list[tuple[float, list[float]]]:
    """Group (size, time) points by size, ascending. A group takes the sizes up to a fifth above its smallest."""
    groups: list[tuple[float, list[float]]] = []
    for size, ms in sorted(points):
        if groups and size <= _SAME_SIZE * groups[-1][0]:
            groups[-1][1].append(ms)
        else:
            groups.append((size, [ms]))
    return groups


def stale_share(informed: Sequence[tuple[float, float]], interval_ms: float, slot_ms: float = 0.0) -> float:
    """Return the share of blocks that get a rival, if blocks come at random, every ``interval_ms`` on average.

    While a share ``1 - I(t)`` of the weight does not know a block that is t old, it goes on building beside it: a rival
    comes with the rate of that share. Over the life of a block the rivals are Poisson with the mean

        m = integral over t of (1 - I(t)) / interval

    and at least one comes with ``1 - exp(-m)`` (Decker and Wattenhofer 2013, section V, in continuous form).

    Where lots are drawn once in each ``slot_ms`` (pos), at its beginning, only a node that lacks the block *then* makes
    a rival, and the integral becomes a sum over the slots. In the block's own slot all others draw without knowing it.
    Two that win there are each other's rival, and one of them is stale: that slot counts half.

        m = (slot / interval) (1/2 (1 - I(0)) + sum over k >= 1 of (1 - I(k slot)))

    So m does not fall below half a slot's worth, however fast blocks travel. A block is taken to be made when its slot
    begins. ``informed``: (milliseconds, share of weight that knows it from then on), ascending, ending at 1.

    ``interval_ms`` is that of all blocks, rivals too. The formula ignores rivals of rivals and a varying interval. That
    error is of the order of m squared, and negligible at one per cent.
    """
    if not informed or interval_ms <= 0 or slot_ms < 0:
        raise InvalidInput(
            "the propagation curve must not be empty, the interval must be positive, and the slot must not be negative",
            code="usage",
        )
    mean, before_ms, knows = 0.0, 0.0, 0.0
    for at_ms, share in informed:
        until_ms = at_ms
        if slot_ms:  # drawn at 0, slot_ms, ...: who knows it in between draws next on top of it
            until_ms = 0.0 if at_ms <= 0 else slot_ms * (ceil(at_ms / slot_ms) - 0.5)
        mean += (until_ms - before_ms) * (1 - knows) / interval_ms
        before_ms, knows = until_ms, share
    if knows < 1:
        raise InvalidInput("the propagation curve never reaches all of the validators' weight", code="usage")
    return 1 - exp(-mean)
