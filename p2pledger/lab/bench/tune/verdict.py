"""Draws the conclusions of a tuning, from the confirming runs alone.

The runs are compared by the test of ``bench compare`` (``significance.py``), on their latency and their throughput.

The lag of a late generator is part of the latencies, so it is subtracted wherever a latency is to be shown too high.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from statistics import fmean, median
from typing import Any

from p2pledger.lab.bench.capacity_vote import terms_to_vote
from p2pledger.lab.bench.compare import FEW_FAILURES
from p2pledger.lab.bench.machine import Machine
from p2pledger.lab.bench.significance import increased
from p2pledger.lab.bench.tune.bottleneck import bottleneck_of
from p2pledger.lab.bench.tune.samples import Sample, latency_ms, merged
from p2pledger.lab.bench.tune.schedule import Schedule
from p2pledger.lab.bench.tune.settings import MIN_PAIRS, Point, Settings, baseline_of, is_votable, parameters_at
from p2pledger.primitives.chain.parameters import VOTE_ONLY_PARAMETERS


class _Confirmed:
    """The confirming runs of one setting: the latency of all together, and of each one."""

    def __init__(self, samples: Sequence[Sample], percentile: float) -> None:
        self.latency_ms = latency_ms(merged(samples), percentile)
        self.runs_ms = [max(0.001, latency_ms(sample.latencies, percentile)) for sample in samples]
        self.floors_ms = [
            max(0.001, ms - run.lateness_ms(percentile)) for ms, run in zip(self.runs_ms, samples, strict=True)
        ]
        self.rates = [sample.committed_per_s for sample in samples]
        self.failed_share = fmean(sample.failed_share for sample in samples)
        self.is_correct = all(sample.is_correct for sample in samples)
        self.is_sustained = 2 * sum(sample.falls_behind for sample in samples) < len(samples)
        self._limit_ms = samples[0].latencies.limit_us / 1000

    def beats(self, other: _Confirmed) -> bool:
        """Return whether the latency is lower or the throughput higher, beyond the noise."""
        costs = [1 / rate for rate in self.rates], [1 / rate for rate in other.rates]
        return any(increased([(self.runs_ms, other.floors_ms), costs]))

    def values(self) -> dict[str, Any]:
        ends = {"latency_ms": self.latency_ms, "best_run_ms": min(self.runs_ms), "worst_run_ms": max(self.runs_ms)}
        values = {name: round(ms, 1) if ms < self._limit_ms else f"> {ms:g}" for name, ms in ends.items()}
        load = {"committed_per_s": round(median(self.rates), 1), "failed_share": round(self.failed_share, 4)}
        return {**values, **load, "runs": len(self.runs_ms), "sustained": self.is_sustained}

    def __str__(self) -> str:
        spread = " (runs from {best_run_ms} to {worst_run_ms})" * (min(self.runs_ms) < max(self.runs_ms))
        return ("{latency_ms} ms" + spread + " at {committed_per_s:,.0f} trades a second").format_map(self.values())


def summary_of(settings: Settings, schedule: Schedule, machine: Machine) -> dict[str, Any]:
    """Return the summary that docs/operating/sizing.md#tuning describes."""
    defaults, nominee = schedule.defaults, schedule.nominee
    confirmed = {}
    for point in dict.fromkeys((defaults, nominee)):
        samples = [sample for sample in schedule.samples if sample.phase == "confirm" and sample.point == point]
        if len(samples) >= MIN_PAIRS:
            confirmed[point] = _Confirmed(samples, settings.percentile)
    gain, about_gain = _gain(schedule, baseline_of(settings), confirmed.get(defaults), confirmed.get(nominee))
    chosen = nominee if gain == "confirmed" else defaults
    objective, about_objective = _objective(settings, confirmed.get(chosen), list(confirmed.values()), gain)
    findings = [about_gain, about_objective]
    if not schedule.is_search_complete:
        runs_done = f"{len(schedule.samples)} runs took {schedule.spent_s:,.0f} s"
        findings.append(f"The budget ended the search early ({runs_done}); a larger one may find a better setting.")
    if faults := sorted({sample.failure for sample in schedule.samples if not sample.is_correct}):
        findings.append(f"A run was NOT CORRECT: {'; '.join(faults)}.")
    bottleneck, evidence = None, dict[str, Any]()
    runs = [run for run in schedule.samples if run.point == chosen and run.phase != "curve" and run.values]
    if runs := [run for run in runs if run.phase == "confirm"] or runs:
        if 2 * sum(run.is_late for run in runs) >= len(runs):
            late_ms = max(run.lateness_ms(settings.percentile) for run in runs)
            findings.append(f"The generator was late; up to {late_ms:,.1f} ms of a run's latency are its own.")
        bottleneck, about_bottleneck, evidence = bottleneck_of(runs, settings.percentile, machine)
        findings.append(f"Bottleneck: {bottleneck} ({about_bottleneck}).")
    recommended = chosen._asdict() | settings.fixed
    parameters = settings.start | recommended
    parameters |= terms_to_vote(parameters, parameters_at(settings, chosen))
    changed = [name for name, value in parameters.items() if value != settings.start.get(name)]
    votable = [name for name in changed if is_votable(settings, chosen, name)]
    if others := [f"{name}={parameters[name]}" for name in changed if name not in votable]:
        findings.append(f"Only a genesis can set {', '.join(others)}, so the proposal alone gives another network.")
    if others := [f"{name}={value}" for name, value in parameters.items() if name in VOTE_ONLY_PARAMETERS]:
        findings.append(f"Only a vote can set {', '.join(others)}, so the genesis options alone give another network.")

    def options(names: Sequence[str]) -> list[str]:
        return [word for name in names for word in ("--set", f"{name}={parameters[name]}")]

    def figures(point: Point) -> dict[str, Any]:
        return {"parameters": point._asdict(), **(confirmed[point].values() if point in confirmed else {})}

    proposal = ["p2pledger", "network", "proposal", "make", *options(votable), "--by", settings.proposer]
    proposal += ["--directory", settings.directory] if settings.directory else []
    return {
        "findings": "\n".join(findings),
        "gain": gain,
        "objective": objective,
        "bottleneck": bottleneck,
        "genesis_options": shlex.join(options([name for name in parameters if name not in VOTE_ONLY_PARAMETERS])),
        "proposal": shlex.join(proposal) if votable else None,
        "recommended": recommended,
        "defaults": figures(defaults),
        "winner": None if nominee == defaults else figures(nominee),
        "evidence": evidence,
        "search_complete": schedule.is_search_complete,
        "spent_s": round(schedule.spent_s, 1),
    }


def _gain(schedule: Schedule, baseline: str, before: _Confirmed | None, after: _Confirmed | None) -> tuple[str, str]:
    tried = len({sample.point for sample in schedule.samples} - {schedule.defaults})
    if schedule.nominee == schedule.defaults and (tried or schedule.is_search_complete):
        return "none", f"Keep {baseline}: no other setting was better in the search ({tried} tried)."
    if not tried or before is None or after is None:
        return "unconfirmed", f"Keep {baseline}: runs took too long to compare another setting within the budget."
    both = f"{after} against {before} with {baseline}, in {len(before.runs_ms) + len(after.runs_ms)} alternating runs"
    if not (before.is_correct and after.is_correct):
        return "unconfirmed", f"Keep {baseline}: a confirming run was not correct."
    if before.is_sustained and not after.is_sustained:
        return "none", f"Keep {baseline}: with {schedule.nominee} the backlog grows."
    if after.failed_share > before.failed_share + FEW_FAILURES:
        return "none", f"Keep {baseline}: with {schedule.nominee}, {after.failed_share:.0%} of the trades fail."
    if before.beats(after):
        return "none", f"Keep {baseline}: {schedule.nominee} won the search, but then gave {both}."
    if after.beats(before):
        return "confirmed", f"Use {schedule.nominee}: {both}."
    return "within_noise", f"Keep {baseline}: any gain of {schedule.nominee} is within the noise: {both}."


def _objective(
    settings: Settings, chosen: _Confirmed | None, rivals: Sequence[_Confirmed], gain: str
) -> tuple[str, str]:
    goal = f"The objective (p{settings.percentile:g} within {settings.objective_ms:,g} ms at {settings.rate:,g}/s)"
    if chosen is None or not chosen.is_correct:
        return "unknown", f"{goal} cannot be assessed: that takes {MIN_PAIRS} confirming runs, all correct."
    measured = f"{chosen}{'' if chosen.is_sustained else ', and the backlog grows'}"
    if chosen.is_sustained and max(chosen.runs_ms) <= settings.objective_ms:
        return "met", f"{goal} is met: {measured}."
    if all(not rival.is_sustained or min(rival.floors_ms) > settings.objective_ms for rival in rivals):
        if gain == "unconfirmed":
            return "missed", f"{goal} is missed by {baseline_of(settings)}: {measured}."
        return "out_of_reach", f"{goal} is out of reach of the settings tried on this machine: {measured}."
    return "borderline", f"{goal} is neither met nor missed beyond the noise: {measured}."
