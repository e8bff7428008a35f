"""Measures the largest useful block size, and the bottleneck: ``p2pledger bench capacity``.

**Definition.** S is the capacity of a block: the bytes of all batches that it may name. Each S is measured in two
parts. Part (a) saturates the network and measures T_S, the mean interval between consecutive full blocks. Part (b), a
*probe*, offers 0.9 S / T_S bytes a second, open-loop, for N blocks after a warm-up.

**Passing.** A probe passes if five conditions hold. Every order due in the window was committed before the drain limit
(five times the objective), and none was rejected. The backlog did not grow: the 95 % upper bound of its slope is at
most 1 % of the offered rate. The 99th percentile of latency is within the objective. Blocks were 85 % full on average.
No slot failed: under simplex no view was nullified, and under dpos and poa no slot was missed or reverted while there
was work.

A failed probe is repeated with less load, in tenths of S / T_S, down to 0.3. So each S has a highest passing and a
lowest failing load. The throughput of an overloaded probe suggests the next load. If T_S alone exceeds the objective,
no probe could pass, and none is run.

**Keeping blocks full.** A block costs a fixed time plus a time per byte. Below full load, an unpaced network therefore
makes blocks faster and emptier than the load suggests (at 0.9 S / T_S some were 41 % full). Such a probe says nothing
about S. So (b) does what an operator would do: it sets the minimum block interval, a network parameter, such that
blocks are 90 % full. They then come every (0.9 / share) T_S on average.

A block takes the longer of that interval and its own time, which depends on its leader's location and varies around
T_S. At this load its own time is less than a full block's: no less if distance dominates, much less if the network was
swamped in (a). The model assumes a tenth less. So the interval is the I for which the mean of max(I, 0.9 t), over the
times t between full blocks in (a), is (0.9 / share) T_S.

If a probe fails only because its blocks are too empty (the machine was slower in (a)), it is repeated under the same
load, with the interval multiplied by 0.9 / fill. Under dpos and poa the slots fix the pace, so the next probe raises
the load by that factor instead, up to S / T_S: less load would only empty the blocks further. A probe that fails by its
fill alone shows no limit of the network, and counts as neither passed nor failed.

Bytes are those of batches, so the offered orders leave room for the batches' framing (as many batches per block as in
(a)). If the generator cannot fill blocks as fast as they come, (a) uses an interval at which it can. T_S then measures
the generator, which is reported as the bottleneck.

**Results.** The *frontier* maps each S to the bytes a second that it sustains. The *capacity* is the smallest S that
reaches 95 % of the best rate: a larger block only adds latency. The *bottleneck* is found by removing one constraint at
a time (distance, the uplink limit, the disk, half of the signatures, the number of batches) and saturating again. It is
the constraint whose removal gains most, if that is at least a tenth.

**Lottery engines.** Under pow and pos no slot can fail, so the stale block rate is measured instead. There are two
capacities. *Connectivity* is the largest S at which 90 % of the nodes know a block before the next one is due (Croman
et al. 2016). *Security* is the largest S at which at most 1 % of the blocks have a rival, computed from the integral of
the weight that does not know a block yet (``propagation.stale_share``). Under pos two producers may win the same slot,
so even tiny blocks have rivals; the row says so if that alone exceeds the limit. These figures come from (a) alone:
from four runs with different seeds, unless ``quick``.

**Quick mode.** ``quick`` is limited to ten minutes on any machine. It first saturates all sizes, since the fit needs
them all. It then probes each once, for 200 blocks or 40 s, or less if that would exceed its share of the time. The
remaining time goes to other loads and to the bottleneck search. A size that gets no time is reported as not measured,
and a run that is under way at the end is interrupted. The answer is *indicative*, and its failed slots are those of all
probes at that size, passed or not.

Without ``quick``, the answer and the next larger size are confirmed with 3,000 blocks under two seeds. Their failed
slots are reported with the exact upper confidence bound of the failure rate.
"""

from __future__ import annotations

import time
from dataclasses import asdict
from pathlib import Path
from typing import Any

from p2pledger.lab.bench.capacity.budget import Budget
from p2pledger.lab.bench.capacity.lottery_search import luck_of as luck_of
from p2pledger.lab.bench.capacity.lottery_search import search_by_luck
from p2pledger.lab.bench.capacity.rotation_search import search_by_turn
from p2pledger.lab.bench.capacity.saturation import BY_LUCK
from p2pledger.lab.bench.capacity.saturation import Saturated as Saturated
from p2pledger.lab.bench.capacity.settings import DEFAULT_SIZES as DEFAULT_SIZES
from p2pledger.lab.bench.capacity.settings import FOUR_REGIONS as FOUR_REGIONS
from p2pledger.lab.bench.capacity.settings import Settings
from p2pledger.lab.bench.capacity.settings import interval_parameters as interval_parameters
from p2pledger.lab.bench.capacity.verdict import validate as validate
from p2pledger.lab.bench.machine import describe_machine
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan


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
        progress.echo(f"run {done}: blocks of {run.parameters['block_bytes']:,} bytes, {run.arrivals}")
        values = fresh_run("settling", asdict(run), progress, within_s)
        for block in values["block_times"]:  # A sample for each batch and node would make long runs too large to read.
            block.pop("broadcast_us", None)
        results.add_run(values)
        return values

    rows, summary = (search_by_luck if plan.engine in BY_LUCK else search_by_turn)(settings, start, left, results.keep)
    results.finish(rows, summary)
    return results
