"""Runs a sizing, and keeps its result folder up to date."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import asdict, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event, Thread
from typing import Any

from p2pledger.cluster.temporary import TemporaryFolder
from p2pledger.engine.network.topology import Topology
from p2pledger.engine.storage.files import write_output
from p2pledger.lab.bench.machine import describe_machine
from p2pledger.lab.bench.plots import standalone_svg
from p2pledger.lab.bench.predict.trial import Silent
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.report import write_report
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.size.answer import Answer
from p2pledger.lab.bench.size.budget import Budget
from p2pledger.lab.bench.size.conclusion import summary_of
from p2pledger.lab.bench.size.goal import Goal
from p2pledger.lab.bench.size.links import typical_seed
from p2pledger.lab.bench.size.measured import Measurement
from p2pledger.lab.bench.size.page import load_plot
from p2pledger.lab.bench.size.predicted import prediction_steps
from p2pledger.primitives.errors import P2PLedgerError


def size_network(
    goal: Goal, folder: Path, progress: Progress, *, on_finding: Callable[[str], None] | None = None
) -> Results:
    """Answer a question. The folder gets each run, report.html and latency.svg, also after an interruption.

    ``on_finding``, or else ``progress``, gets each finding when it is new or has changed. Raises InvalidInput or
    BadConfiguration before anything runs, and P2PLedgerError if a run fails.
    """
    budget = Budget(goal.budget_s)
    goal.check()
    with TemporaryDirectory() as beside_the_nodes:
        machine = describe_machine(Path(beside_the_nodes))
    note = f"{goal.validators} validator{'s' * (goal.validators > 1)} {goal.links}"
    note += f", with the workload {goal.workload}" + " (delivery versus payment)" * (goal.workload == "dvp")
    note += f" and {goal.origin}" * bool(goal.origin)
    if goal.is_predicted:
        note += f". Predicted for a machine each, with one core like this machine's ({machine.cpu})"
    else:
        note += f". Measured on one machine, where all processes share {machine.cores} cores ({machine.cpu})"
    note += f", on {time.strftime('%Y-%m-%d')}"
    results = Results.create(folder, "size", asdict(goal), machine, note)
    goal = replace(goal, seed=typical_seed(Topology.parse(goal.network), goal.validators, goal.seed))
    answer = Answer(goal.first_point)
    bar = _Bar(progress, budget, answer)
    reported: dict[str, str] = {}

    def save() -> None:
        results.summary = summary_of(goal, answer, is_complete=results.status == "complete")
        results.keep([asdict(row) for row in answer.rows])

    def report_findings() -> None:
        save()
        for topic, text in results.summary["findings"].items():
            if reported.get(topic) != text:
                reported[topic] = text
                (on_finding or progress.echo)(f"{topic}. {text}")

    def run(phase: str, plan: Plan) -> dict[str, Any]:
        report_findings()
        options = {"signature_folder": str(signatures.path), "ends_early": phase in ("hold", "block size")}
        values = fresh_run("outage" if phase == "outage" else "settling", asdict(plan), Silent(), options=options)
        results.add_run({**values, "phase": phase})
        return values

    real = Measurement(goal, answer, machine, run, budget)
    bar.start()
    try:
        with TemporaryFolder("p2pledger-bench-") as signatures:
            for title in prediction_steps(goal, answer, real, budget) if goal.is_predicted else real.steps():
                report_findings()
                progress.echo(f"sizing: {title}")
        results.status = "complete"
    except P2PLedgerError as error:
        if "--seconds" in error.hint:  # It is an option of the other benchmarks.
            error.hint = "Give the workload more trades"
        if answer.rows:
            error.hint += f"{'. ' * bool(error.hint)}The findings so far are in {folder / 'report.html'}"
        raise
    finally:
        bar.ended.set()
        save()
        write_report(results)
        if "<svg" in (figure := load_plot(results)):
            write_output(folder / "latency.svg", standalone_svg(figure).encode())
    return results


class _Bar(Thread):
    """Shows the progress of the whole sizing by the clock, since a run reports nothing while it signs its trades."""

    def __init__(self, progress: Progress, budget: Budget, answer: Answer) -> None:
        super().__init__(daemon=True)
        self._progress = progress
        self._budget = budget
        self._answer = answer
        self.ended = Event()

    def run(self) -> None:
        while not self.ended.wait(1):
            self._progress.show(self._budget.elapsed_s, self._budget.total_s, len(self._answer.rows))
