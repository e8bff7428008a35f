"""Finds the bottleneck: removes one constraint at a time, and saturates the network again."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from p2pledger.engine import system
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.application_workload import PREFIX
from p2pledger.lab.bench.capacity.budget import END_S, Budget, Run, what_is_overdue_ends_it
from p2pledger.lab.bench.capacity.saturation import Saturated, saturate, saturating_rate, saturating_s
from p2pledger.lab.bench.capacity.settings import Settings
from p2pledger.lab.bench.settlement_run import Plan

_LESS_BINDS: Final = 1.5
"""The speed-up that is assumed when a constraint is removed, to choose the load and length of the next run."""
_BINDING_GAIN: Final = 0.10
"""The smallest gain for which a constraint counts as the bottleneck."""
_TRANSFER_BYTES: Final = 263
"""The size of an order of the workload transfers."""


def what_binds(settings: Settings, at: Saturated, run: Run, left: Budget) -> tuple[str | None, dict[str, float | None]]:
    """Return the bottleneck's name, and the gain from removing each constraint: 0.2 means 20 % more throughput.

    A gain is None if it could not be measured. If none could, no bottleneck is named. A generator that was already at
    its limit is the bottleneck.
    """
    assert at.interval_s is not None
    plan = settings.plan
    lighter = "application" if plan.workload.startswith(PREFIX) else "verification"
    relaxed: dict[str, Plan] = {
        lighter: replace(plan, workload="transfers"),
        "python": replace(plan, parameters={**plan.parameters, "batch_delay_ms": 240}),
    }
    if plan.network:
        topology = Topology.parse(plan.network)
        relaxed["delay"] = replace(plan, network=topology.without_latency().to_manifest())
        relaxed["uplink"] = replace(plan, network=topology.without_bandwidth().to_manifest())
    if system.MEMORY_DISK.is_dir():
        relaxed["fsync"] = replace(plan, disk=str(system.MEMORY_DISK))
    gains: dict[str, float | None] = dict.fromkeys(relaxed)
    before = at.carried_per_s
    if at.paced_ms or not before:
        return ("generator" if at.paced_ms else None), gains
    guess_s = at.interval_s / _LESS_BINDS
    window_s = sum(saturating_s(settings, guess_s))
    # More transfers fit into a block, which would count as a gain. So their blocks hold the same number of orders.
    smaller_bytes = at.size_bytes - round(at.orders_per_block * max(0, at.order_bytes - _TRANSFER_BYTES))
    with what_is_overdue_ends_it():
        for name, changed in relaxed.items():
            if not left.allows(window_s, END_S, saturating_rate(at.size_bytes, guess_s)):
                break
            size = max(4_096, smaller_bytes) if name == lighter else at.size_bytes
            found = saturate(settings, size, guess_s * size / at.size_bytes, run, changed, again=lambda: False)
            # Of all blocks: what was offered may not fill them any more, and then is the least that is gained.
            if not found.faults and found.carried_per_s:
                gains[name] = round(found.carried_per_s / before - 1, 3)
    measured = {name: gain for name, gain in gains.items() if gain is not None}
    if not measured:
        return None, gains
    best = max(measured, key=lambda name: measured[name])
    return (best if measured[best] >= _BINDING_GAIN else "nothing alone"), gains
