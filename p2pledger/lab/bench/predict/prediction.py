"""Predicts latency and capacity, and checks the method against real clusters and against the simulation."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from math import inf
from typing import Final

from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.finality import rows_of
from p2pledger.lab.bench.predict.calibration import local_cores, measure_costs
from p2pledger.lab.bench.predict.capacity import (
    MAX_UTILISATION,
    SLOT_US,
    Capacity,
    UnitCosts,
    capacity_of,
    measure_batch_cost,
    measure_unit_costs,
    probe_setup,
)
from p2pledger.lab.bench.predict.placement import in_regions
from p2pledger.lab.bench.predict.trial import Sample, Setup, Silent, Trial
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.sim.timed import Costs
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

CHECKED_SIZES: Final = (4, 7)
_RANGES: Final = {
    "validators": (1, 200),
    "rate": (1, 20_000),
    "seconds": (1, 60),
    "objective": (1, 10_000),
    "runs": (1, 20),
}
_WARMUP_S: Final = 1.0
_REAL_WARMUP_S: Final = 2.0
_REAL_SECONDS: Final = 10.0
_LOADED_S: Final = 2.0
_OVERLOAD: Final = 1.3
"""Offered rate at which the simulation shows its greatest throughput, as a multiple of the model's."""


@dataclass(frozen=True, slots=True)
class Prediction:
    """The prediction for validators on separate machines. A percentile is None if too many trades did not settle."""

    validators: int
    p50_ms: float | None
    p99_ms: float | None
    blocks_per_s: float
    busy_share: float
    """The share of the mean validator's time that is spent on the processor or waiting for the disk."""
    capacity: Capacity


@dataclass(frozen=True, slots=True)
class ClusterCheck:
    """A real cluster on this machine beside its prediction. ``p50_error`` is predicted / measured - 1.

    There is no measurement if the load generator ran late. ``links_only_p50_ms`` is the prediction with free work.
    """

    validators: int
    links_only_p50_ms: float | None
    predicted_p50_ms: float | None
    measured_p50_ms: float | None
    p50_error: float | None
    predicted_p99_ms: float | None
    measured_p99_ms: float | None


@dataclass(frozen=True, slots=True)
class CapacityCheck:
    """The capacity model beside a simulation of every trade. ``error`` is modelled / simulated throughput - 1."""

    validators: int
    capacity: Capacity
    simulated_p99_ms: float | None
    """The simulated 99th percentile at the modelled capacity."""
    modelled_throughput_per_s: int
    """The rate at which the first resource is full."""
    simulated_throughput_per_s: int
    error: float | None


@dataclass(frozen=True, slots=True)
class Report:
    costs: Costs
    unit_costs: UnitCosts
    predictions: tuple[Prediction, ...]
    cluster_checks: tuple[ClusterCheck, ...] = ()
    capacity_check: CapacityCheck | None = None
    load_average: float = 0.0
    """This machine's load average in the minute before the measurements."""


def predict(
    validators: Sequence[int] = (30,),
    *,
    topology: Topology | None = None,
    parameters: Mapping[str, int] | None = None,
    rate: int = 100,
    objective_ms: int = 1_500,
    seconds: int = 4,
    seed: int = 1,
    check: bool = False,
    runs: int = 1,
    progress: Progress | None = None,
    keep: Callable[[Report], None] = lambda report: None,
) -> Report:
    """Predict the latency at ``rate`` trades a second, and the highest rate with a p99 within ``objective_ms``.

    There is one prediction for each number of ``validators``, from so many simulated ``seconds``. ``check`` adds
    ``runs`` real runs of each of the ``CHECKED_SIZES``. Raise InvalidInput or BadConfiguration before anything runs,
    and P2PLedgerError if a network makes no progress. ``keep`` gets the report so far after each step.
    """
    given = [("rate", rate), ("seconds", seconds), ("objective", objective_ms), ("runs", runs)]
    for name, value in (*(("validators", count) for count in validators), *given):
        low, high = _RANGES[name]
        if not low <= value <= high:
            raise InvalidInput(f"{name} must be from {low:,} to {high:,}, not {value:,}", code="usage")
    watcher = progress or Silent()
    setup = Setup(CHECKED_SIZES[0], in_regions() if topology is None else topology, parameters or {}, seed)
    setup.network_parameters()

    load_average = round(os.getloadavg()[0], 2)
    costs = measure_costs(watcher)
    watcher.echo("measuring the time per block, batch and trade")
    units = measure_unit_costs(Trial(probe_setup(setup), costs, watcher))

    def simulate(count: int) -> tuple[Sample, Capacity]:
        watcher.echo(f"simulating {count} validators at {rate:,} trades/s")
        sized = replace(setup, validators=count)
        trial = Trial(sized, costs, watcher)
        sample = trial.offer(rate, _WARMUP_S + seconds, _WARMUP_S)
        is_met = sample.percentile_ms(0.99) <= objective_ms
        at_size = measure_batch_cost(trial, sample, units) if is_met else units
        return sample, capacity_of(sized, sample, at_size, objective_ms)

    keep(report := Report(costs, units, (), load_average=load_average))
    if check:  # The real runs come soon after the calibration, because the machine's speed drifts.
        for count in CHECKED_SIZES:
            checked = check_cluster(replace(setup, validators=count), costs, rate, runs, watcher)
            keep(report := replace(report, cluster_checks=(*report.cluster_checks, checked)))
        capacity_check = check_capacity(setup, costs, *simulate(setup.validators), watcher)
        keep(report := replace(report, capacity_check=capacity_check))
    for count in validators:
        predicted = _prediction(count, costs, *simulate(count))
        keep(report := replace(report, predictions=(*report.predictions, predicted)))
    return report


def _prediction(validators: int, costs: Costs, sample: Sample, capacity: Capacity) -> Prediction:
    usage = sample.usage
    busy_us = usage.work_us + usage.cold_us * (costs.cold_factor - 1) + usage.sync_us
    return Prediction(
        validators,
        _percentile_ms(sample, 0.5),
        _percentile_ms(sample, 0.99),
        round(sample.blocks / sample.elapsed_s, 1),
        round(busy_us / 1e6 / sample.elapsed_s, 3),
        capacity,
    )


def check_cluster(
    setup: Setup, costs: Costs, rate: int, runs: int, progress: Progress, seconds: float = _REAL_SECONDS
) -> ClusterCheck:
    """Predict a cluster that shares this machine's cores, then run it as ``bench finality`` does."""
    count = setup.validators
    progress.echo(f"simulating {count} validators on {local_cores()} shared cores")
    links_only = Trial(setup, Costs(), progress, shared_cores=local_cores(), meter_ns=lambda: 0)
    free = links_only.offer(rate, seconds, _REAL_WARMUP_S)
    sample = Trial(setup, costs, progress, shared_cores=local_cores()).offer(rate, seconds, _REAL_WARMUP_S)
    plan = Plan(
        arrivals=f"fixed:{rate}",
        seconds=seconds,
        warmup_s=_REAL_WARMUP_S,
        validators=count,
        seed=setup.seed,
        gateways=count,
        network=setup.links().to_manifest(),
        parameters=dict(setup.parameters),
    )
    (row,) = rows_of([fresh_run("settling", asdict(plan), progress) for _ in range(runs)])
    if not row["correct"]:
        raise P2PLedgerError(
            f"the run on a cluster of {count} failed its correctness checks",
            why=row["faults"],
            code="prediction_failed",
        )
    p50_ms = _percentile_ms(sample, 0.5)
    return ClusterCheck(
        count,
        _percentile_ms(free, 0.5),
        p50_ms,
        row["p50_ms"],
        _error(p50_ms, row["p50_ms"]),
        _percentile_ms(sample, 0.99),
        row["p99_ms"],
    )


def check_capacity(
    setup: Setup, costs: Costs, base: Sample, capacity: Capacity, progress: Progress
) -> CapacityCheck | None:
    """Simulate every trade at the modelled capacity, then beyond it. Return None if the model gives no capacity."""
    if not capacity.trades_per_s:
        return None
    throughput = round(capacity.resource_bound_per_s / MAX_UTILISATION)
    warmup_s = max(0.5, base.percentile_ms(0.99) / 1_000)

    def offer(rate: int, limit_s: float) -> Sample:
        progress.echo(f"simulating {setup.validators} validators at {rate:,} trades/s")
        trial = Trial(setup, costs, progress)
        return trial.offer(rate, warmup_s + _LOADED_S, warmup_s, slot_us=SLOT_US, limit_s=limit_s)

    p99_ms = _percentile_ms(offer(capacity.trades_per_s, 10.0), 0.99)
    simulated = round(offer(round(_OVERLOAD * throughput), 0.0).settled_per_s)
    return CapacityCheck(setup.validators, capacity, p99_ms, throughput, simulated, _error(throughput, simulated))


def _percentile_ms(sample: Sample, share: float) -> float | None:
    value = sample.percentile_ms(share)
    return round(value, 1) if value < inf else None


def _error(predicted: float | None, measured: float | None) -> float | None:
    return round(predicted / measured - 1, 3) if predicted and measured else None
