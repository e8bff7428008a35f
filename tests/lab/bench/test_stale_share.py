"""The share of blocks that find a rival: what the informed weight foretells, and what seeded worlds count.

Honest peers find blocks in the simulator, over links that take a large part of the interval between two. Each node's
marks say when it knew which block; the tree of all blocks, read from their bytes, says which height has more than one.

The bound. Of H heights the count is binomial: it lies within three standard deviations, 3 sqrt(p (1 - p) / H), of what
is foretold, but for 3 seeds in 1,000 (and these seeds are fixed). The formula itself is of first order: rivals of
rivals, and an interval that wavers with the difficulty, are worth m^2 with m = -log(1 - p).
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, replace
from functools import cache
from math import log, sqrt
from statistics import fmean

import msgpack
import pytest

from p2pledger.engine.node.effects import Stage
from p2pledger.lab.bench.propagation import block_times, stale_share
from p2pledger.lab.sim.run import Run
from p2pledger.lab.sim.scenario import Scenario
from p2pledger.primitives.chain.parameters import SLOTS_PER_BLOCK
from tests.sizes import sized

INTERVAL_MS = 1_000
VALIDATORS = 4
SEEDS = (1, 2)
SECONDS = 300
HEIGHT = 4
"""Place in a header."""
VOTED_BLOCK = 4
"""Place in a vote."""


@dataclass(frozen=True)
class Counted:
    """Of the heights that became final somewhere: how many there are, how many have more than one block, and the
    share that was foretold, with and without slots."""

    heights: int
    forked: int
    foretold: float
    continuous: float


def lived(engine: str, seed: int, latency_ms: int, seconds: int) -> Run:
    """A world without orders, faults or villains."""
    scenario = Scenario(
        seed=seed,
        duration_us=1_000_000 * seconds,
        validators=VALIDATORS,
        latency_us=1_000 * latency_ms,
        jitter_us=250 * latency_ms,
        skew_ms=(0,),
        sync_us=800,
        byzantine_nodes=(),
        faults=(),
        orders=0,
        clients=0,
        engine=engine,
        interval_ms=INTERVAL_MS,
        depth=6,
        idle_s=0,
    )
    run = Run(scenario, traces=True)
    for machine in run.machines:
        machine.start()
    run.world.connect_all()
    run.world.run_until(scenario.duration_us)
    assert run.evidence.breaches == []
    return run


@cache
def count(engine: str, latency_ms: int) -> Counted:
    """The worlds of all seeds together."""
    heights = forked = 0
    foretold: list[float] = []
    continuous: list[float] = []
    for seed in SEEDS:
        run = lived(engine, seed, latency_ms, SECONDS)
        timelines, names = run.world.timelines(), list(run.world.machines)
        made = timelines.blocks
        height_of = {block: msgpack.unpackb(run.evidence.blocks[block])[0][HEIGHT] for block in made}
        final = [b for b in made if any(timelines.first_reached_us(name, Stage.FINAL, b) is not None for name in names)]
        top = max(height_of[block] for block in final)
        rivals = Counter(height for height in height_of.values() if height <= top)
        assert len(rivals) == len(final) == top
        heights += top
        forked += sum(blocks > 1 for blocks in rivals.values())
        interval_ms = 1_000 * SECONDS / len(made)
        slot_ms = INTERVAL_MS / SLOTS_PER_BLOCK if engine == "pos" else 0.0
        curves = [block.informed for block in block_times(timelines, dict.fromkeys(names, 1))]
        assert len(curves) == top
        assert all(curve[0] == (0.0, 1 / VALIDATORS) and curve[-1][1] == 1 for curve in curves)
        foretold += [stale_share(curve, interval_ms, slot_ms) for curve in curves]
        continuous += [stale_share(curve, interval_ms) for curve in curves]
    return Counted(heights, forked, fmean(foretold), fmean(continuous))


def bound(share: float, heights: int) -> float:
    return 3 * sqrt(share * (1 - share) / heights) + log(1 - share) ** 2


@pytest.mark.slow
@pytest.mark.parametrize(("engine", "latency_ms"), sized([("pos", 20)], full=[("pow", 150), ("pos", 20), ("pos", 150)]))
def test_worlds_count_the_rivals_that_informed_weight_foretells(engine: str, latency_ms: int) -> None:
    counted = count(engine, latency_ms)
    share = counted.forked / counted.heights
    assert counted.heights > 500
    assert share == pytest.approx(counted.foretold, abs=bound(counted.foretold, counted.heights))
    # The bound is narrow enough to tell: half of it, or twice as much, would be seen.
    for wrong in (counted.foretold / 2, 2 * counted.foretold):
        assert abs(share - wrong) > bound(counted.foretold, counted.heights)


@pytest.mark.slow
def test_where_lots_are_drawn_in_slots_an_integral_over_all_time_misses_most_rivals() -> None:
    """Blocks that arrive in a small part of a slot: hardly anything is missed in between, much is won twice."""
    counted = count("pos", 20)
    share = counted.forked / counted.heights
    assert share - counted.continuous > bound(counted.continuous, counted.heights)


@pytest.mark.slow
def test_marks_change_nothing_in_a_world() -> None:
    traced = lived("pow", 1, 150, 20)
    untraced = Run(traced.scenario)
    for machine in untraced.machines:
        machine.start()
    untraced.world.connect_all()
    untraced.world.run_until(traced.scenario.duration_us)
    assert untraced.world.trace.hash == traced.world.trace.hash
    assert traced.world.timelines().blocks
    assert untraced.world.timelines().blocks == ()


@pytest.mark.slow
def test_votes_are_marked_when_the_disk_has_let_them_go() -> None:
    """Under simplex a marked vote of a block is one that left, when its disk had it."""
    scenario = replace(Scenario.draw(5, 3), validators=4, faults=(), byzantine_nodes=())
    run = Run(scenario, traces=True)
    run.live()
    timelines = run.world.timelines()
    left: dict[tuple[str, bytes], int] = {}
    for vote in run.evidence.votes:
        left.setdefault((vote.node, msgpack.unpackb(vote.vote)[VOTED_BLOCK]), vote.time_us)
    marked = {
        (name, block): time_us
        for name in run.world.machines
        for block in timelines.blocks
        if (time_us := timelines.first_reached_us(name, Stage.VOTED, block)) is not None
    }
    assert marked
    assert all(left[place] == time_us for place, time_us in marked.items())
