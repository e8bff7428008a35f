"""A fake cluster for ``tune``: latency is a known function of the parameters, with noise, and time is simulated."""

import random
from dataclasses import dataclass, field, replace
from math import exp

from p2pledger.client.access.consortium import validator_names
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.propagation import BlockTimes
from p2pledger.lab.bench.settlement_run import Plan, Run, Usage
from p2pledger.lab.bench.stages import STAGES
from p2pledger.primitives.errors import P2PLedgerError

NAMES = "block_bytes", "block_interval_ms", "batch_delay_ms"
DEFAULTS = {name: getattr(Plan().cluster_parameters(), name) for name in NAMES}


def flat(parameters):
    return 50


def valley(parameters):
    """Short intervals waste the processors and long ones are waited for: 100 ms at the best, near 90 ms."""
    interval_ms = max(25, parameters["block_interval_ms"])
    return 50 * (90 / interval_ms) ** 1.2 + 50 * (interval_ms / 90) ** 1.2


@dataclass
class Surface:
    """``latency`` gives milliseconds for parameters. ``noise`` is the standard deviation of a run's logarithm."""

    latency: object = flat
    noise: float = 0.0
    seed: int = 1
    overhead_s: float = 4.0
    block_bytes: int = 5_000
    lag_ms: float = 0.2
    cores: float = 0.5
    bytes_per_s: int = 100_000
    change: object = None
    """May return changed fields for the run of a phase and a plan, or raise."""
    now_s: float = 0.0
    runs: list = field(default_factory=list)

    def measure(self, phase: str, plan: Plan, within_s: float) -> dict:
        self.runs.append((phase, plan))
        if plan.seconds + self.overhead_s > within_s:
            self.now_s += within_s + 2.5
            raise P2PLedgerError("a run took longer than it may", code="overdue")
        self.now_s += plan.seconds + self.overhead_s
        chance = random.Random(f"{self.seed} {len(self.runs)}")
        latency_us = round(1000 * self.latency(plan.parameters) * exp(chance.gauss(0, self.noise)))
        rate = float(plan.arrivals.partition(":")[2])
        count = round(rate * (plan.seconds - plan.warmup_s))
        latencies = Histogram(round(1e6 * plan.limit_s))
        latencies.add(latency_us, count)
        size = min(self.block_bytes, plan.parameters["block_bytes"])
        gap_us = 1000 * max(30, plan.parameters["block_interval_ms"])
        used = (
            self.cores / plan.validators * plan.seconds,
            50.0,
            0,
            round(self.bytes_per_s * plan.seconds),
            plan.seconds,
            4,
        )
        stages = {"trades": 9, **{f"{name}_ms": 0.0 for name in STAGES}, "send_ms": self.lag_ms}
        stages |= {"propose_ms": min(gap_us / 2, latency_us) / 1e3, "vote_ms": max(0, latency_us - gap_us / 2) / 1e3}
        run = Run(
            plan=plan, submitted=count, committed=count, rejected={}, timed_out=0, unfinished=0, latencies=latencies,
            lag_p99_ms=self.lag_ms, offered_per_s=rate, committed_per_s=rate, blocks=4, nullified=0,
            transaction_bytes=460, block_times=tuple(BlockTimes(size, 1, at * gap_us, {}) for at in range(4)),
            series=(), nodes=tuple(Usage(name, *used) for name in validator_names(plan.validators)), faults=(),
            stages={"p50": stages, "p99": stages},
        )  # fmt: skip
        return replace(run, **((self.change and self.change(phase, plan)) or {})).values()
