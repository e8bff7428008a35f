"""Runs a sizing, and keeps its result folder up to date."""

from __future__ import annotations

import time
from dataclasses import asdict, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event, Thread
from typing import Any

from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.machine import describe_machine
from p2pledger.lab.bench.predict.trial import Silent
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.report import standalone_svg, write_report
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.size.answer import Answer
from p2pledger.lab.bench.size.conclusion import summary_of
from p2pledger.lab.bench.size.links import typical_seed
from p2pledger.lab.bench.size.measured import Measurement
from p2pledger.lab.bench.size.page import load_plot
from p2pledger.lab.bench.size.predicted import prediction_steps
from p2pledger.lab.bench.size.question import Question
from p2pledger.primitives.errors import P2PLedgerError


def size_network(question: Question, folder: Path, progress: Progress) -> Results:
    """Answer a question. The folder gets each run, report.html and latency.svg, also after an interruption.

    Raises InvalidInput or BadConfiguration before anything runs, and P2PLedgerError if a run fails.
    """
    question.check()
    with TemporaryDirectory() as beside_the_nodes:
        machine = describe_machine(Path(beside_the_nodes))
    note = f"{question.validators} validator{'s' * (question.validators > 1)} {question.links}"
    note += f", with the workload {question.workload}" + " (delivery versus payment)" * (question.workload == "dvp")
    note += f" and {question.origin}" * bool(question.origin)
    if question.is_predicted:
        note += f". Predicted for a machine each, with one core like this machine's ({machine.cpu})"
    else:
        note += f". Measured on one machine, where all processes share {machine.cores} cores ({machine.cpu})"
    note += f", on {time.strftime('%Y-%m-%d')}"
    results = Results.create(folder, "size", asdict(question), machine, note)
    question = replace(
        question, seed=typical_seed(Topology.parse(question.network), question.validators, question.seed)
    )
    answer = Answer(question.first_point)
    expected_s = 50 + 1.5 * question.validators if question.is_predicted else 255 + 2.9 * question.hold_s
    bar = _Bar(progress, expected_s, answer)

    def save() -> None:
        results.summary = summary_of(question, answer, is_complete=results.status == "complete")
        results.keep([asdict(row) for row in answer.rows])

    def run(phase: str, plan: Plan) -> dict[str, Any]:
        save()
        values = fresh_run("outage" if phase == "outage" else "settling", asdict(plan), Silent())
        results.add_run({**values, "phase": phase})
        return values

    real = Measurement(question, answer, machine, run)
    bar.start()
    try:
        for step in prediction_steps(question, answer, real) if question.is_predicted else real.steps():
            bar.begin_step(*step)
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
            (folder / "latency.svg").write_text(standalone_svg(figure), encoding="utf-8")
    return results


class _Bar(Thread):
    """Shows the progress of the whole sizing by the clock, since a run reports nothing while it signs its trades."""

    def __init__(self, progress: Progress, expected_s: float, answer: Answer) -> None:
        super().__init__(daemon=True)
        self._progress, self._answer, self._began_s = progress, answer, time.monotonic()
        self._step_end_s, self._later_s = 0.0, expected_s
        self.ended = Event()

    def begin_step(self, title: str, expected_s: float) -> None:
        self._step_end_s, self._later_s = time.monotonic() - self._began_s + expected_s, self._later_s - expected_s
        self._progress.say(f"sizing: {title}")
        self._show()

    def run(self) -> None:
        while not self.ended.wait(1):
            self._show()

    def _show(self) -> None:
        if (elapsed_s := time.monotonic() - self._began_s) > self._step_end_s:
            self._step_end_s += 15
        self._progress.show(elapsed_s, self._step_end_s + self._later_s, len(self._answer.rows))
