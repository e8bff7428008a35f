"""Measures the largest useful block size, and the bottleneck: ``p2pledger bench capacity``.

Definition. S is the capacity of a block: the bytes of all batches that it may name. For each S,

    (a) the network is saturated, and T_S measured: the mean interval between consecutive full blocks;
    (b) it is offered 0.9 S / T_S bytes a second, open-loop, for N blocks after a warm-up.

A probe (b) *passes* when every order due in the window was committed before the drain limit (five times the objective)
and none was rejected, the backlog did not grow (the upper bound at 95 % of its slope is at most 1 % of the offered
rate), the 99th percentile of latency is within the objective, blocks were 85 % full on average, and no slot failed
(under simplex: no view was nullified; under dpos and poa: none was missed or reverted while there was work). One that
fails is tried again with less, in tenths of S / T_S, down to 0.3: so each S has a last pass and a first fail. What a
probe carried while it was offered too much says where to go on. Where T_S alone exceeds the objective no probe could
pass, and none is made.

Blocks of S. A block takes some time whatever it holds, and some for each byte: below full load blocks of a network that
makes them as fast as it can come sooner than full ones do, so they are emptier than the load says (of 0.9 S / T_S some
were 41 % full), and a probe of them says nothing about S. An operator who wants blocks of S sets the interval to fit.
So in (b) the least interval between blocks, a parameter of the network, is such that blocks come 90 % full under this
load: on average every (0.9 / share) T_S. A block takes the longer of that interval and of its own time, which depends
on its leader's place and wavers around T_S. At this load its own time is less than that of a full one, by nothing where
distance is all of it, by much where the network was swamped in (a): a tenth is taken. So the interval is the I for
which the mean of max(I, 0.9 t) over the times t between full blocks in (a) is (0.9 / share) T_S. Should they be too
empty all the same while everything else was kept (the machine was slower in (a)), they are probed again under the same
load, with the interval longer by 0.9 over the fill. Where no parameter sets a pace (dpos and poa have their slots) the
next probe offers *more* instead, by as much, and never more than S / T_S: less load could only make emptier blocks.
What failed by its fill alone is no limit of the network, and so neither last pass nor first fail.

Bytes are those of batches. What the frames of the batches take (as many to a block as in (a)) is not offered as orders.
Where the generator at its fastest cannot fill blocks as fast as they come, (a) is measured at the interval in which it
does: T_S is then the generator's, and so says what binds.

The *frontier* is S -> bytes a second that it sustains. The *capacity* is the smallest S that reaches 95 % of the best
of them: a larger block buys nothing but latency. *What binds* is found by taking one thing away at a time (distance,
the bound of the uplinks, the disk, half of the signatures, the number of batches) and saturating again: what gives the
most more is what binds, if it gives a tenth at least.

Where blocks come by luck (pow, pos) no slot can fail, and the question is how many blocks are made in vain. There are
two capacities then: *connectivity*, the largest S at which 90 % of the nodes know a block before the next one is due
(Croman et al. 2016), and *security*, the largest S at which at most 1 % of the blocks find a rival, from the integral
of the weight that does not know a block yet (``propagation.stale_share``). Under pos two may win the same slot, so a
share of the blocks finds a rival however small they are; where that alone is too much a row says so. All this is from
(a) alone; unless ``quick``, from four runs of it under four seeds.

``quick`` has ten minutes whatever the machine does. First all sizes are saturated (the fit needs all of them), then
each is probed once, with 200 blocks or 40 s, or less where that would take more than its share of the time; other loads
are tried, and one thing after another is taken away, in the time that is left. A size for which there is none is told
as not measured, and a run that is under way at the end is interrupted. Its answer is *indicative*, its failed slots
are those of all probes at the answer, whether they passed or not. Otherwise the answer and the next size up are
confirmed with 3,000 blocks under two seeds, whose failed slots are told with the exact upper bound of what that says
about others.
"""

from __future__ import annotations

import time
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

from p2pledger._moved import moved_names
from p2pledger.lab.bench.capacity.budget import Budget
from p2pledger.lab.bench.capacity.lottery_search import luck_of, search_by_luck
from p2pledger.lab.bench.capacity.rotation_search import search_by_turn
from p2pledger.lab.bench.capacity.saturation import BY_LUCK, Saturated
from p2pledger.lab.bench.capacity.settings import DEFAULT_SIZES, FOUR_REGIONS, Settings, interval_parameters
from p2pledger.lab.bench.capacity.verdict import judge
from p2pledger.lab.bench.machine import describe_machine
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan

__all__ = [
    "DEFAULT_SIZES",
    "FOUR_REGIONS",
    "Saturated",
    "Settings",
    "interval_parameters",
    "judge",
    "luck_of",
    "measure_capacity",
]


def measure_capacity(settings: Settings, folder: Path, progress: Progress) -> Results:
    """Run the whole measurement and store it in the folder. Raises InvalidInput before anything runs, and
    P2PLedgerError if a run fails.
    """
    settings.check()
    left = Budget(is_quick=settings.quick, now_s=time.monotonic)
    folder.mkdir(parents=True, exist_ok=True)
    machine = describe_machine(folder)
    plan = settings.plan
    note = (
        f"{plan.validators} validators and the generator shared {machine.cores} cores; links "
        f"{'shaped' if plan.network else 'on loopback, not shaped'}; objective p99 {settings.objective_ms:g} ms"
        + ("; INDICATIVE (quick)" if settings.quick else "")
    )
    results = Results.create(folder, "capacity", settings.values(), machine, note)
    done = 0

    def start(run: Plan, within_s: float | None) -> dict[str, Any]:
        nonlocal done
        done += 1
        progress.say(f"run {done}: blocks of {run.parameters['block_bytes']:,} bytes, {run.arrivals}")
        values = fresh_run("settling", asdict(run), progress, within_s)
        for block in values["block_times"]:  # A sample for each batch and node would make long runs too large to read.
            block.pop("broadcast_us", None)
        results.add_run(values)
        return values

    rows, summary = (search_by_luck if plan.engine in BY_LUCK else search_by_turn)(settings, start, left, results.keep)
    results.finish(rows, summary)
    return results


if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
