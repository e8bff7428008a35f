"""Sizes a network whose validators have a machine each, with the simulation and the model of ``predict/``."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from math import inf
from typing import Final

from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.outage import most_central
from p2pledger.lab.bench.predict import capacity
from p2pledger.lab.bench.predict.calibration import measure_costs
from p2pledger.lab.bench.predict.placement import names_of, placed
from p2pledger.lab.bench.predict.trial import Sample, Setup, Silent, Trial
from p2pledger.lab.bench.size.answer import SUSTAINED_SHARE, Answer, Row, round_rate, round_size
from p2pledger.lab.bench.size.budget import Budget
from p2pledger.lab.bench.size.goal import Goal
from p2pledger.lab.bench.size.links import local_names
from p2pledger.lab.bench.size.measured import Measurement
from p2pledger.primitives.chain.parameters import VOTE_ONLY_PARAMETERS
from p2pledger.primitives.errors import P2PLedgerError

_SECONDS: Final = 4.0
_WARMUP_S: Final = 1.0
_MAX_SIMULATED_PER_S: Final = 200
"""The highest rate at which every trade is simulated. The model scales the latency from there."""
_BLOCK_HEADROOM: Final = 2
"""The room that a block needs, in mean blocks, since views differ in length."""
_BOTTLENECKS: Final = {
    "processor": "processors",
    "uplink": "bandwidth",
    "link": "bandwidth",
    "block_bytes": "block size",
}


def prediction_steps(goal: Goal, answer: Answer, stand_in: Measurement, budget: Budget) -> Iterator[str]:
    """Fill an answer, in steps like those of ``Measurement``. Raises P2PLedgerError if the simulation is overloaded."""
    count, simulated = goal.validators, min(goal.rate, _MAX_SIMULATED_PER_S)
    roomy = answer.point  # The largest blocks that a vote allows, so that the model shows the next limit.
    while (larger := goal.change(roomy, block_bytes=2 * roomy.block_bytes)) != roomy:
        roomy = larger
    parameters = {name: value for name, value in goal.parameters(roomy).items() if name not in VOTE_ONLY_PARAMETERS}
    setup = Setup(count, Topology.parse(goal.network), parameters, goal.seed)
    yield "this machine's costs"
    costs = measure_costs(Silent())
    units = capacity.measure_unit_costs(Trial(capacity.probe_setup(setup), costs, Silent()))

    yield f"simulating {count} validators"
    trial = Trial(setup, costs, Silent())
    began_s = budget.elapsed_s
    base = trial.offer(simulated, _SECONDS, _WARMUP_S)
    simulation_s = budget.elapsed_s - began_s
    peak = 0
    if base.percentile_ms(0.99) < inf:
        units = capacity.measure_batch_cost(trial, base, units)
        limits = capacity.capacity_of(setup, base, units, inf)
        peak = limits.trades_per_s
    if peak < simulated:
        what = f"{count} simulated validators do not carry {simulated:,} trades a second"
        raise P2PLedgerError(what, hint="Lower --rate, or widen the links", code="prediction_failed")

    requested = base
    if (busy := min(_MAX_SIMULATED_PER_S, peak // 2)) > 2 * simulated:
        # An idle network makes no blocks, and the model would take its pauses for long views.
        loaded = trial.offer(busy, _SECONDS, _WARMUP_S)
        base = loaded if loaded.percentile_ms(0.99) < inf else base
        limits = capacity.capacity_of(setup, base, units, inf)
        peak = limits.trades_per_s

    def stretch(rate: int, sample: Sample = base) -> float:
        return capacity.stretch_at(setup, base, units, rate) / capacity.stretch_at(setup, base, units, sample.rate)

    def mean_block_bytes(rate: int) -> int:
        return round(rate * stretch(rate) * base.elapsed_s / max(1, base.blocks) * base.trade_bytes)

    def row_at(phase: str, rate: int, sample: Sample = base) -> Row:
        if sample.percentile_ms(0.99) == inf:
            return Row(phase, "predicted", *answer.point, rate, why="trades timed out")
        p50_ms, p99_ms = (round(sample.percentile_ms(share) * stretch(rate, sample), 1) for share in (0.5, 0.99))
        return Row(phase, "predicted", *answer.point, rate, p50_ms, p99_ms)

    sustained, answer.peak_per_s = round_rate(SUSTAINED_SHARE * peak), round_rate(peak)
    rate = goal.rate if goal.rate <= peak else round_rate(peak / 2)
    answer.bottleneck = _BOTTLENECKS.get(limits.limited_by, limits.limited_by)
    answer.evidence = f"a validator's {limits.limited_by} is {capacity.MAX_UTILISATION:.0%} used"
    answer.trade_bytes = base.trade_bytes
    answer.useful_block_bytes = round_size(_BLOCK_HEADROOM * mean_block_bytes(sustained))
    needed_bytes = max(answer.useful_block_bytes, round_size(mean_block_bytes(rate)), answer.point.block_bytes)
    answer.point = answer.point._replace(block_bytes=min(needed_bytes, roomy.block_bytes))
    answer.latency, answer.sustained = row_at("latency", rate, requested), row_at("hold", sustained)
    rates = sorted({round_rate(peak * share) for share in (0.03, 0.1, 0.2, 0.4, 0.8)})
    answer.rows += [answer.latency, answer.sustained, *(row_at("load", each) for each in rates)]
    in_time = (row for row in answer.rows if row.offered_per_s <= sustained and goal.is_in_time(row))
    answer.within_goal = max(in_time, key=lambda row: row.offered_per_s, default=None)
    answer.rows += [replace(row_at("block size", each), block_bytes=mean_block_bytes(each)) for each in rates]

    yield "lost validator"
    if goal.can_lose_one and budget.left_s < simulation_s:
        answer.rough["One validator lost"] = "not simulated"
    elif goal.can_lose_one:
        names = names_of(count)
        lost = names.index(most_central(names, setup.links()))
        trial.network.validators[lost].set_fault("dead")
        del trial.network.clients[lost]
        local = local_names(count)  # The simulation may give the same place another name.
        lost = local.index(most_central(local, placed(Topology.parse(goal.network), local)))
        answer.lost_validator = (goal.names or local)[lost]
        answer.outage = row_at("outage", rate, trial.offer(simulated, _SECONDS, _WARMUP_S))
        answer.rows.append(answer.outage)
    yield "stages of a trade"
    stand_in.measure_stages(simulated)
