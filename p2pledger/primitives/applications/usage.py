"""Counts the runs of an application's methods, for metrics and benchmarks. No result of a block depends on it."""

from __future__ import annotations

from collections import defaultdict
from time import perf_counter_ns
from typing import Final

MAX_METHODS: Final = 128
OTHER_METHODS: Final = "(other)"
"""Stands for all methods beyond the first ``MAX_METHODS``. No method can have this name."""


read_clock_ns: Final = perf_counter_ns
"""Returns a steady time. A thread's processor time would cost two system calls for each run."""


class Usage:
    """Totals by method. A name is always one that the code defines, and never a caller's text.

    ``runs`` and ``refused_in_trial`` are keyed by method and outcome: ``ok``, ``rejected`` or ``failed``.
    ``budget_share`` is the share of a single block's budget of steps that its calls have spent.
    """

    __slots__ = ("budget_share", "elapsed_ns", "refused_in_trial", "runs", "steps")

    def __init__(self) -> None:
        # Each block and each view makes these, and a Counter takes ten times as long.
        self.runs: dict[tuple[str, str], int] = defaultdict(int)
        self.refused_in_trial: dict[tuple[str, str], int] = defaultdict(int)
        self.budget_share = 0.0
        self.steps: dict[str, int] = defaultdict(int)
        self.elapsed_ns: dict[str, int] = defaultdict(int)

    def add_run(self, method: str, outcome: str, steps: int, elapsed_ns: int) -> None:
        if method not in self.steps:
            method = self._label(method)
        self.runs[method, outcome] += 1
        self.steps[method] += steps
        self.elapsed_ns[method] += elapsed_ns

    def add_trial_refusal(self, method: str, outcome: str) -> None:
        self.refused_in_trial[self._label(method), outcome] += 1

    def add_runs_of(self, other: Usage) -> None:
        for (method, outcome), count in other.runs.items():
            self.runs[self._label(method), outcome] += count
        for method, steps in other.steps.items():
            self.steps[self._label(method)] += steps
            self.elapsed_ns[self._label(method)] += other.elapsed_ns[method]

    def _label(self, method: str) -> str:
        if method not in self.steps:
            method = method if len(self.steps) < MAX_METHODS else OTHER_METHODS
            self.steps[method] += 0
        return method
