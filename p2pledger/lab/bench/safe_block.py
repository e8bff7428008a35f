"""Finds the largest block of an application's workload that a validator executes within half a view.

It needs no cluster and no idle machine: full blocks are executed in memory, and their processor time is measured.
They grow until they are slow enough to scale from, and the size is then verified with further full blocks.

The budget of steps defers a party's heavy calls early, and a workload has few parties. So a block that has deferred
calls counts as if other parties had used the rest of that budget.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from p2pledger.lab.application_calls import Workload
from p2pledger.lab.bench.application_workload import calls_of
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.workload_chain import BlockCost, WorkloadChain
from p2pledger.primitives.applications.usage import Usage
from p2pledger.primitives.chain.parameters import BATCH_OVERHEAD_BYTES, Parameters
from p2pledger.primitives.errors import P2PLedgerError

MIN_BYTES: Final = 4_096
_MAX_BYTES: Final = 16 * 2**20
_MAX_CALLS: Final = 200_000
"""The calls of a plain workload that are searched for its assets."""
_AIM: Final = 0.8
"""The share of half a view that the advice aims at. The rest is for noise, and for a state that grows."""
_MIN_CHECKS: Final = 3
_MAX_CHECKS: Final = 8
"""Flows begin together here, so their calls come in waves of one method. The checks cover so many rounds of a flow."""
_MAX_GROWTH: Final = 4


@dataclass(frozen=True, slots=True)
class MethodCost:
    """A method's runs by outcome, and the mean steps and processor time of one."""

    method: str
    ok: int
    rejected: int
    failed: int
    steps: int
    cpu_us: float


@dataclass(frozen=True, slots=True)
class SafeBlock:
    """A block size, and the slowest of the ``checks`` full blocks that have verified it.

    ``limited_by`` is ``time``; ``block_work`` if that parameter keeps blocks safe at any size; ``search`` if the
    largest size tried is safe; or ``nothing`` if even the smallest is too slow. ``cpu_ms`` is measured, and
    ``worst_ms`` adds the steps that further parties could have used. ``work`` is the least work of those blocks.
    """

    size_bytes: int
    limited_by: str
    half_view_ms: float
    checks: int
    calls: int
    deferred: int
    work: int
    cpu_ms: float
    worst_ms: float
    methods: tuple[MethodCost, ...]

    @property
    def max_block_bytes(self) -> int:
        """The largest ``block_bytes`` that may be recommended."""
        return sys.maxsize if self.limited_by == "block_work" else self.size_bytes


def safe_block_for(plan: Plan) -> SafeBlock | None:
    """Return the largest safe block under a plan's parameters, or None unless its workload is an application's."""
    if (workload := calls_of(plan.workload, plan.seed, _MAX_CALLS)) is None:
        return None
    block_work = 0 if plan.parameters.get("elastic") else plan.parameters.get("block_work", 0)
    return find_safe_block(workload, plan.cluster_parameters(), block_work)


def batch_limits_for(block_bytes: int, values: Mapping[str, int]) -> dict[str, int]:
    """Return the changes to these parameters that such a block needs, if it is smaller than a batch."""
    usual = Parameters()
    if block_bytes >= values.get("max_batch_bytes", usual.max_batch_bytes):
        return {}
    largest = min(values.get("max_transaction_bytes", usual.max_transaction_bytes), block_bytes - BATCH_OVERHEAD_BYTES)
    return {"max_batch_bytes": block_bytes, "max_transaction_bytes": largest}


def find_safe_block(workload: Workload, parameters: Parameters, block_work: int = 0) -> SafeBlock:
    """Return the largest safe block. Raises P2PLedgerError if the workload fails, or if none of its calls succeeds."""
    roomy = replace(parameters, block_bytes=2 * _MAX_BYTES, max_block_batches=Parameters().max_block_batches)
    chain, usage = WorkloadChain(workload, roomy, block_work), Usage()
    half_view_s = parameters.view_timeout_ms / 2_000

    def execute(size_bytes: int) -> BlockCost:
        usage.add_runs_of((block := chain.execute_full_block(size_bytes)).usage)
        return block

    def scaled(block: BlockCost) -> int:
        size_bytes = min(_MAX_BYTES, int(block.size_bytes * _AIM * half_view_s / _worst_s(block)))
        return max(MIN_BYTES, size_bytes - size_bytes % MIN_BYTES)

    size_bytes, block = MIN_BYTES, execute(MIN_BYTES)
    for _ in range(_MAX_CHECKS if workload.has_flows else 1):
        block = execute(MIN_BYTES)
    # Part of a block's time does not grow with it, so several steps may be needed.
    while scaled(block) > 1.1 * size_bytes and not block.is_limited_by_work:
        block = execute(size_bytes := min(scaled(block), _MAX_GROWTH * size_bytes))
    checks = min(_MAX_CHECKS, max(_MIN_CHECKS, workload.longest_flow))
    blocks = [block]
    while True:
        slowest = max(blocks, key=_worst_s, default=None)
        if slowest and _worst_s(slowest) > (1 + _AIM) / 2 * half_view_s and size_bytes > MIN_BYTES:
            size_bytes, blocks = min(scaled(slowest), max(MIN_BYTES, size_bytes - MIN_BYTES)), []
        elif slowest and len(blocks) >= checks:
            break
        blocks.append(execute(size_bytes))
    methods = _method_costs(usage)
    if not any(each.ok for each in methods):
        hint = "'bench sim campaign' shows the reasons"
        raise P2PLedgerError("no call of the workload has succeeded", hint=hint, code="run_failed")
    limited_by = "search" if size_bytes > _MAX_BYTES / 1.1 else "time"
    if _worst_s(slowest) > half_view_s:
        limited_by = "nothing"
    elif all(each.is_limited_by_work for each in blocks):
        limited_by, size_bytes = "block_work", slowest.size_bytes
    times_ms = round(1_000 * slowest.cpu_s, 1), round(1_000 * _worst_s(slowest), 1)
    content = slowest.calls, slowest.deferred, min(each.work for each in blocks)
    return SafeBlock(size_bytes, limited_by, 1_000 * half_view_s, len(blocks), *content, *times_ms, methods)


def _worst_s(block: BlockCost) -> float:
    """Return a block's time if further parties had made the calls that it has deferred."""
    runs, share = sum(block.usage.runs.values()), block.usage.budget_share
    if not (block.deferred and runs and 0 < share < 1):
        return max(block.cpu_s, 1e-6)
    further = min(block.deferred, runs * (1 / share - 1))
    return block.cpu_s + further * sum(block.usage.elapsed_ns.values()) / runs / 1e9


def _method_costs(usage: Usage) -> tuple[MethodCost, ...]:
    costs = []
    for method, time_ns in sorted(usage.elapsed_ns.items(), key=lambda item: -item[1]):
        ok, rejected, failed = (usage.runs[method, outcome] for outcome in ("ok", "rejected", "failed"))
        runs = ok + rejected + failed
        costs.append(
            MethodCost(method, ok, rejected, failed, usage.steps[method] // runs, round(time_ns / runs / 1e3, 1))
        )
    return tuple(costs)
