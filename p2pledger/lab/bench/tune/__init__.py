"""Searches block size, block interval and batch delay for the lowest latency at a rate: ``p2pledger bench tune``.

The guide is docs/operating/sizing.md#tuning.
"""

from __future__ import annotations

import time
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from p2pledger.lab.bench.machine import busy_warning, describe_machine
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.report import write_report
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.safe_block import batch_limits_for, safe_block_for
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.tune.samples import rows_of
from p2pledger.lab.bench.tune.schedule import Schedule
from p2pledger.lab.bench.tune.settings import RESERVE_S, Settings, baseline_of, check, defaults_of, plan_of, searched
from p2pledger.lab.bench.tune.start import from_network
from p2pledger.lab.bench.tune.verdict import summary_of

__all__ = ["Settings", "from_network", "tune"]

_STOP_WITHIN_S: Final = RESERVE_S / 2


def tune(settings: Settings, folder: Path | str, progress: Progress | None = None) -> Results:
    """Tune local clusters within the budget, and return the results, whose ``summary`` has the recommendation.

    ``folder`` must be new or empty. It gets each run as it ends, and report.html, also after an interruption. Raises
    InvalidInput (``budget_too_small`` and others) or BadConfiguration before anything runs, and P2PLedgerError if the
    first run fails.
    """
    check(settings)
    settings, about_safety = _with_safe_blocks(settings)
    schedule = Schedule(settings, time.monotonic)
    with TemporaryDirectory() as beside_the_nodes:
        machine = describe_machine(Path(beside_the_nodes))
    note = (
        f"{settings.validators} validator{'s' * (settings.validators > 1)} and the generator shared "
        f"{machine.cores} cores; links {'shaped' if settings.network else 'on loopback, not shaped'}; "
        f"latency is p{settings.percentile:g}"
    )
    if settings.origin:
        note += f"; started from {settings.origin}"
        if progress is not None:
            progress.echo(f"starting from {settings.origin}")
    if warning := busy_warning():
        note += f"; {warning}"

    results = Results.create(Path(folder), "tune", asdict(settings), machine, note)
    watcher = _Watcher(progress, schedule, settings)

    def measure(phase: str, plan: Plan, within_s: float) -> dict[str, Any]:
        values = fresh_run("settling", asdict(plan), watcher, within_s, stop_within_s=_STOP_WITHIN_S)
        results.add_run({**values, "phase": phase})
        return values

    def measured() -> None:
        results.keep(rows_of(schedule.samples, settings.percentile))
        watcher.report_run()

    if progress is not None:
        progress.echo(f"measuring {baseline_of(settings)}: {schedule.defaults}")
    try:
        schedule.run(measure, measured)
        summary = summary_of(settings, schedule, machine)
        results.finish(results.rows, summary | {"findings": summary["findings"] + about_safety})
    finally:
        write_report(results)
    return results


def _with_safe_blocks(settings: Settings) -> tuple[Settings, str]:
    """Keep an application's blocks within the largest safe one, unless their size is given. Return a finding too."""
    start = defaults_of(settings)
    safe = safe_block_for(plan_of(settings, start, settings.rate, settings.seed))
    if safe is None or safe.limited_by == "block_work":
        return settings, ""
    settings = replace(settings, max_block_bytes=min(safe.size_bytes, settings.max_block_bytes or safe.size_bytes))
    finding = f"\nThe largest safe block of this workload has {safe.size_bytes:,} bytes"
    if start.block_bytes <= safe.size_bytes:
        return settings, f"{finding}."
    if "block_bytes" not in searched(settings):
        return settings, f"{finding}, so the given block_bytes is not safe."
    smaller = {"block_bytes": safe.size_bytes} | batch_limits_for(safe.size_bytes, settings.start | settings.fixed)
    return replace(settings, fixed=settings.fixed | smaller), f"{finding}. All runs have this limit; set it too."


@dataclass(frozen=True, slots=True)
class _Watcher:
    """Shows the progress of the whole budget instead of the steps of each run."""

    progress: Progress | None
    schedule: Schedule
    settings: Settings

    def echo(self, sentence: str) -> None:
        self.show(0, 0, 0)

    def show(self, elapsed_s: float, expected_s: float, done: int) -> None:
        if self.progress is not None:
            self.progress.show(self.schedule.spent_s, self.settings.budget_s, len(self.schedule.samples))

    def report_run(self) -> None:
        if self.progress is not None:
            sample, percentile = self.schedule.samples[-1], self.settings.percentile
            result = sample.failure or f"p{percentile:g} {sample.latencies.text(percentile / 100)} ms"
            clock = f"{self.schedule.spent_s:.0f}/{self.settings.budget_s:g} s"
            self.progress.echo(f"{clock} {sample.phase}: {sample.point} at {sample.rate:g}/s: {result}")
