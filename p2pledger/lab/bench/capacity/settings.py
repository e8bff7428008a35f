"""The settings of a capacity measurement, and the plan of a run for each block size."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from math import inf
from typing import Any, Final

from p2pledger.client.access.development import measure_difficulty
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.primitives.chain.parameters import BATCH_OVERHEAD_BYTES, SLOTS_PER_BLOCK
from p2pledger.primitives.errors import InvalidInput

DEFAULT_SIZES: Final = (16_384, 40_000, 100_000, 250_000, 640_000, 1_640_000)
"""Block sizes that span two orders of magnitude."""
_MIN_BATCH_BYTES: Final = 800
"""The lowest limit on a batch's size. It leaves room for any single trade."""
FOUR_REGIONS: Final = """\
[network]
jitter_ms = 2
bandwidth_mbit = 100
[regions.frankfurt]
nodes = ["CCDC"]
[regions.london]
nodes = ["CSDC"]
[regions.virginia]
nodes = ["VENUE-A"]
[regions.tokyo]
nodes = ["VENUE-B"]
"""
"""The default network: four validators in four cities."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of a capacity measurement.

    ``plan`` names workload, validators, engine, network and seed; its rates are not used.
    """

    sizes: tuple[int, ...]
    objective_ms: float
    quick: bool
    plan: Plan

    def check(self) -> Settings:
        """Return the settings if they can be run. Raises InvalidInput or BadConfiguration."""
        if len(self.sizes) < 2 or list(self.sizes) != sorted(set(self.sizes)) or self.sizes[0] < 16_384:
            raise InvalidInput("at least two ascending sizes of 16,384 bytes or more are required", code="usage")
        if not 0 < self.objective_ms < inf:
            raise InvalidInput("the latency objective must be positive and finite", code="usage")
        self.plan.check()
        for size_bytes in self.sizes:
            sized(self.plan, size_bytes).cluster_parameters().check()
        return self

    def values(self) -> dict[str, Any]:
        return {
            "sizes": list(self.sizes),
            "objective_ms": self.objective_ms,
            "quick": self.quick,
            "plan": asdict(self.plan),
        }

    @classmethod
    def of(cls, values: Mapping[str, Any]) -> Settings:
        return cls(tuple(values["sizes"]), values["objective_ms"], values["quick"], Plan(**values["plan"]))


def interval_parameters(engine: str, interval_ms: int) -> dict[str, int]:
    """Return the parameters that set this block interval: as a minimum (simplex), exactly (dpos, poa) or on average
    (pow, pos). For pow, this measures the machine's hash rate.
    """
    if engine == "simplex":
        return _least_interval(interval_ms)
    if engine == "pos":
        return {"slot_ms": max(1, interval_ms // SLOTS_PER_BLOCK)}
    difficulty = {"initial_difficulty": measure_difficulty(interval_ms)} if engine == "pow" else {}
    return {"slot_ms": interval_ms, **difficulty}


def sized(plan: Plan, size_bytes: int, **parameters: int) -> Plan:
    """Return the plan with this block size, and a batch size limit that lets a block hold a batch per validator."""
    batch_bytes = min(262_144, max(_MIN_BATCH_BYTES, size_bytes // max(2, plan.validators)))
    room = {
        "block_bytes": size_bytes,
        "max_batch_bytes": batch_bytes,
        "max_transaction_bytes": min(65_536, batch_bytes - BATCH_OVERHEAD_BYTES),
    }
    return replace(plan, trace=True, parameters={**plan.parameters, **room, **parameters})


def varied_parameters(engine: str) -> set[str]:
    """Return the names of the parameters that the search sets for each run."""
    plan = Plan(engine=engine)
    return {*sized(plan, DEFAULT_SIZES[0]).parameters, *pace_parameters(plan, 1)}


def pace_parameters(plan: Plan, interval_ms: float) -> dict[str, int]:
    """Return the parameters that set this minimum block interval and a matching view timeout. Simplex only."""
    if plan.engine != "simplex":
        return {}
    return _least_interval(max(1, round(interval_ms), plan.parameters.get("block_interval_ms", 0)))


def _least_interval(least_ms: int) -> dict[str, int]:
    timeout_ms = max(2_000, 4 * least_ms)
    return {
        "block_interval_ms": least_ms,
        "view_timeout_ms": timeout_ms,
        "view_timeout_cap_ms": max(16_000, timeout_ms),
    }
