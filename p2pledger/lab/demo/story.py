"""The steps of a scenario that is written in Python, each compared with its expected result."""

from __future__ import annotations

import time
from dataclasses import dataclass, field

from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.program_results import ProgramOutcome
from p2pledger.lab.demo.live import View
from p2pledger.lab.demo.play import StepReport
from p2pledger.primitives.reasons import Reason


@dataclass
class Story:
    """Records steps, and shows each as it ends."""

    view: View
    steps: list[StepReport] = field(default_factory=list, init=False)
    _chapter: str = field(default="", init=False)
    _last_s: float = field(default_factory=time.monotonic, init=False)

    def _begin(self, chapter: str) -> None:
        self._chapter = chapter
        self.view.echo(f"\n{chapter}")

    def _did(self, title: str, outcome: Outcome, expected: Reason = Reason.OK) -> Outcome:
        failure = outcome.failure if isinstance(outcome, ProgramOutcome) else None
        rule = f"{failure.reason} (line {failure.line})" if failure else ""
        self._saw(title, expected.title, Reason(outcome.code).title, outcome.code, rule)
        return outcome

    def _saw(self, title: str, expected: str, found: str, code: int = 0, rule: str = "") -> None:
        took_ms, self._last_s = (time.monotonic() - self._last_s) * 1_000, time.monotonic()
        ending = expected, f"{found}: {rule}" if rule else found, code, found == expected, rule, "", took_ms
        self.steps.append(StepReport(len(self.steps) + 1, title, self._chapter, *ending))
        self.view.echo(self.steps[-1].line)
