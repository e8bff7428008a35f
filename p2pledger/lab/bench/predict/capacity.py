"""The capacity model. Simulating every trade at full load on a hundred validators would take hours.

Three short simulations of seven validators, on the same links, give a validator's time per block, per batch and per
trade. The simulation at full size gives the latency, the block rate and the time per block at that size. A short burst
there corrects the time per batch, which falls when a turn handles the batches of many validators. At a rate R:

    batches/s   N x min(R / N, the batch rate of one busy validator), or more if batches are full
    load        R x time per trade + batches/s x time per batch
    stretch     max(1, share of time in blocks and commits / (1 - load)) + growth x (R - simulated rate)
    p99         simulated p99 x stretch

Blocks become rarer and larger when the processor has no time left for them, hence the first term of the stretch.
``growth`` is the relative rise of the latency per trade/s between two of the small simulations.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from statistics import fmean
from typing import Final

from p2pledger.lab.bench.predict.placement import names_of
from p2pledger.lab.bench.predict.trial import LIMIT_S, Sample, Setup, Trial

MAX_UTILISATION: Final = 0.9
"""The share of a resource that counts as sustainable."""
SLOT_US: Final = 25_000
"""The interval between a client's messages under load."""
PROBE_VALIDATORS: Final = 7
_PROBES: Final = ((5, 2.0), (280, 2.0), (3_500, 1.5))
"""The three calibration runs, as (trades per second, seconds).

The cost of blocks dominates the first, that of batches the second, and that of trades the third.
"""
_BURST_TRADES: Final = 1_200
_OBJECTIVE: Final = "latency objective"
_MAX_RATE: Final = 10_000_000


@dataclass(frozen=True, slots=True)
class UnitCosts:
    """One validator's time, on the processor or waiting for the disk, and its traffic."""

    block_us: float
    batch_us: float
    trade_us: float
    batches_per_s: float
    """The batch rate of one validator that always has trades."""
    link_bytes: float
    """The bytes sent per trade and receiver."""
    growth_s: float
    """Relative rise of the latency for each trade per second."""


@dataclass(frozen=True, slots=True)
class Capacity:
    """The modelled capacity. ``trades_per_s`` is 0 if the simulated rate already misses the objective."""

    trades_per_s: int
    limited_by: str
    bounds_per_s: dict[str, int]
    """The rate that each limit alone would allow."""

    @property
    def resource_bound_per_s(self) -> int:
        return min(rate for name, rate in self.bounds_per_s.items() if name != _OBJECTIVE)


def measure_unit_costs(trial: Trial) -> UnitCosts:
    """Run the probes on a network of ``PROBE_VALIDATORS``."""
    return unit_costs(*(trial.offer(rate, seconds, seconds / 3, slot_us=SLOT_US) for rate, seconds in _PROBES))


def unit_costs(idle: Sample, light: Sample, heavy: Sample) -> UnitCosts:
    """Solve time = blocks x block_us + batches x batch_us + trades x trade_us for the three probes."""
    block_us = batch_us = trade_us = 0.0
    for _ in range(50):  # Gauss-Seidel, so that noise cannot make a cost negative.
        block_us = _time_per_block_us(idle, batch_us, trade_us)
        batch_us = _time_per_batch_us(light, block_us, trade_us)
        trade_us = max(0.0, (_busy_us(heavy) - heavy.blocks * block_us - heavy.usage.batches * batch_us) / heavy.trades)
    heavy_ms, light_ms = (fmean(min(ms, 1_000 * LIMIT_S) for ms in each.latencies_ms) for each in (heavy, light))
    return UnitCosts(
        block_us,
        batch_us,
        trade_us,
        batches_per_s=heavy.usage.batches / PROBE_VALIDATORS / (heavy.trades / heavy.rate),
        link_bytes=heavy.usage.sent_bytes * PROBE_VALIDATORS / (PROBE_VALIDATORS - 1) / heavy.trades,
        growth_s=max(0.0, heavy_ms / light_ms - 1) / (heavy.rate - light.rate),
    )


def measure_batch_cost(trial: Trial, base: Sample, units: UnitCosts) -> UnitCosts:
    """Measure the cost per batch at the network's full size, and return ``units`` corrected by it.

    The measurement is a short burst of trades at every validator. A network no larger than the calibration network
    needs no correction.
    """
    count = len(trial.network.validators)
    if count <= PROBE_VALIDATORS:
        return units
    rate = count * 1_000_000 // SLOT_US
    return with_batch_cost(units, base, trial.offer(rate, _BURST_TRADES / rate, 0.0, slot_us=SLOT_US))


def with_batch_cost(units: UnitCosts, base: Sample, burst: Sample) -> UnitCosts:
    block_us = batch_us = 0.0
    for _ in range(3):  # It falls from an upper bound. More rounds would amplify the noise of similar samples.
        batch_us = _time_per_batch_us(burst, block_us, units.trade_us)
        block_us = _time_per_block_us(base, batch_us, units.trade_us)
    return replace(units, block_us=block_us, batch_us=batch_us)


def _time_per_batch_us(sample: Sample, block_us: float, trade_us: float) -> float:
    rest_us = _busy_us(sample) - sample.blocks * block_us - sample.trades * trade_us
    return max(0.0, rest_us / max(1.0, sample.usage.batches))


def _busy_us(sample: Sample) -> float:
    # A saturated validator does not sleep, so its caches are warm, and more batches bring it no more commits.
    return sample.usage.work_us + sample.usage.sync_us - sample.usage.commits_us


def _time_per_block_us(sample: Sample, batch_us: float, trade_us: float) -> float:
    rest_us = _busy_us(sample) - sample.usage.batches * batch_us - sample.trades * trade_us
    return max(0.0, rest_us / max(1, sample.blocks))


def probe_setup(setup: Setup) -> Setup:
    """Return the network for the calibration runs: ``setup`` with ``PROBE_VALIDATORS`` validators.

    It keeps the link delays and timing parameters. It drops bandwidth and size limits, which the capacity model applies
    separately.
    """
    pacing = {name: value for name, value in setup.parameters.items() if name.endswith("_ms")}
    return replace(setup, validators=PROBE_VALIDATORS, topology=setup.topology.without_bandwidth(), parameters=pacing)


def _batches_at(setup: Setup, base: Sample, units: UnitCosts, rate: float) -> float:
    full_per_s = rate * base.trade_bytes / setup.network_parameters().max_batch_bytes
    return max(min(rate, setup.validators * units.batches_per_s), full_per_s)


def _load_at(setup: Setup, base: Sample, units: UnitCosts, rate: float) -> float:
    return (rate * units.trade_us + _batches_at(setup, base, units, rate) * units.batch_us) / 1e6


def stretch_at(setup: Setup, base: Sample, units: UnitCosts, rate: float) -> float:
    """Return the factor by which views and latencies at a rate are longer than in ``base``."""
    blocks_us = base.blocks * _time_per_block_us(base, units.batch_us, units.trade_us) + base.usage.commits_us
    # Beyond its own bound the processor would distort the bounds of the others.
    spare = 1 - min(_load_at(setup, base, units, rate), MAX_UTILISATION)
    return max(1.0, blocks_us / 1e6 / base.elapsed_s / spare) + units.growth_s * max(0.0, rate - base.rate)


def capacity_of(setup: Setup, base: Sample, units: UnitCosts, objective_ms: float) -> Capacity:
    """Return the highest rate with a p99 within the objective. ``base`` is the simulation at full size."""
    count, parameters, topology = setup.validators, setup.network_parameters(), setup.links()
    names, p99_ms = names_of(count), base.percentile_ms(0.99)
    if p99_ms > objective_ms:
        return Capacity(0, _OBJECTIVE, {})
    blocks_per_s = max(1, base.blocks) / base.elapsed_s
    uplink = min(topology.uplink_rate(name) or inf for name in names)
    link = min((topology.link_shape(a, b).bytes_per_s or inf for a in names for b in names if a != b), default=inf)
    batches_per_s, load, stretch = (partial(each, setup, base, units) for each in (_batches_at, _load_at, stretch_at))

    def sent_per_s(rate: float) -> float:
        added = (rate - base.rate) / count * units.link_bytes * (count - 1)
        return base.usage.sent_bytes / base.elapsed_s + added

    def view_s(rate: float) -> float:
        return stretch(rate) / blocks_per_s

    utilisations: dict[str, Callable[[float], float]] = {
        "processor": load,
        "uplink": lambda rate: sent_per_s(rate) / uplink,
        "link": lambda rate: sent_per_s(rate) / max(1, count - 1) / link,
        "block_bytes": lambda rate: rate * view_s(rate) * base.trade_bytes / parameters.block_bytes,
        "max_block_batches": lambda rate: batches_per_s(rate) * view_s(rate) / parameters.max_block_batches,
        "lane_bytes": lambda rate: rate / count * base.trade_bytes * p99_ms / 1_000 / parameters.lane_bytes,
    }
    bounds = {name: _highest(utilisation, MAX_UTILISATION) for name, utilisation in utilisations.items()}
    bounds[_OBJECTIVE] = _highest(lambda rate: p99_ms * stretch(rate), objective_ms)
    limit = min(bounds, key=bounds.__getitem__)
    return Capacity(bounds[limit], limit, {name: rate for name, rate in bounds.items() if rate < _MAX_RATE})


def _highest(rising: Callable[[float], float], bound: float) -> int:
    """Return the highest whole rate up to ``_MAX_RATE`` at which a rising function is within the bound; else 0."""
    return bisect_right(range(1, _MAX_RATE + 1), bound, key=rising)
