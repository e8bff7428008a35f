"""Runs a campaign of many seeds in several processes.

The processes share nothing. Each gets one seed at a time, and returns its result. A process that dies (killed, out of
memory) is reported with its seed, and replaced. An interrupted campaign reports the finished seeds.
"""

from __future__ import annotations

import gc
import multiprocessing
import os
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from multiprocessing.connection import Connection, wait
from typing import Any, Final

from p2pledger.lab.sim.evidence import Violation
from p2pledger.lab.sim.run import run_seed

_REPORT_INTERVAL_S: Final = 0.5
_COLLECT_EVERY: Final = 16

type _Answer = tuple[tuple[Violation, ...], float, *tuple[str | tuple[str, str, int], ...]]
"""A worker's result for one seed: the violations, the simulated seconds, the names of the cases covered, and
the entries of ``Outcome.calls``.
"""


@dataclass(frozen=True, slots=True)
class Orders:
    """The settings that all simulations of a campaign share. Only the seed differs."""

    engine: str = "simplex"
    seconds: int | None = None
    beyond: bool = False
    plant: str = ""
    business: bool | None = None
    rules: int | None = None
    real_storage: bool = False
    application: str = ""


@dataclass(frozen=True, slots=True)
class Progress:
    """A campaign's progress."""

    done: int
    total: int
    violations: int
    elapsed_s: float

    @property
    def seeds_per_s(self) -> float:
        return self.done / self.elapsed_s if self.elapsed_s else 0.0

    @property
    def remaining_s(self) -> float:
        """The estimated remaining time at the pace so far; 0 before the first result."""
        return (self.total - self.done) / self.seeds_per_s if self.done else 0.0


@dataclass(slots=True)
class Report:
    """A campaign's result. ``violations`` are in the order of their seeds."""

    orders: Orders
    total: int
    done: int = 0
    violations: list[Violation] = field(default_factory=list)
    simulated_s: float = 0.0
    elapsed_s: float = 0.0
    interrupted: bool = False
    reached: Counter[str] = field(default_factory=Counter)
    """The coverage of the campaign: for each case named in ``Evidence.reached``, the number of seeds that reached it.
    """
    calls: Counter[tuple[str, str]] = field(default_factory=Counter)
    """The calls of an application, by method and outcome."""

    @property
    def progress(self) -> Progress:
        return Progress(self.done, self.total, len(self.violations), self.elapsed_s)


@dataclass(slots=True, eq=False)
class _Worker:
    process: multiprocessing.process.BaseProcess
    line: Connection
    seed: int | None = None


def campaign(
    seeds: Sequence[int],
    orders: Orders,
    *,
    jobs: int = 0,
    failed: Callable[[Violation], None] = lambda violation: None,
    moved: Callable[[Progress], None] = lambda progress: None,
    live: Callable[[int, Orders], _Answer] | None = None,
) -> Report:
    """Simulate all seeds. ``jobs`` 0 means one process for each core.

    ``failed`` is called for each violation as it is found, ``moved`` now and then. ``live`` is the module-level
    function that runs a seed; tests replace it.
    """
    began_s = time.monotonic()
    report = Report(orders, len(seeds))
    waiting = list(reversed(seeds))
    context = multiprocessing.get_context("spawn")
    workers: list[_Worker] = []

    def hire() -> None:
        here, there = context.Pipe()
        process = context.Process(target=_work, args=(there, orders, live or _live), daemon=True)
        with _safe_path():
            process.start()
        there.close()
        workers.append(_Worker(process, here))

    def give(worker: _Worker) -> None:
        worker.seed = waiting.pop() if waiting else None
        if worker.seed is not None:
            worker.line.send(worker.seed)

    def note(violations: Sequence[Violation]) -> None:
        for violation in violations:
            report.violations.append(violation)
            failed(violation)

    told_s = 0.0
    try:
        for _ in range(min(len(seeds), jobs or os.cpu_count() or 1)):
            hire()
        for worker in workers:
            give(worker)
        while any(worker.seed is not None for worker in workers):
            for line in wait([worker.line for worker in workers if worker.seed is not None], _REPORT_INTERVAL_S):
                worker = next(worker for worker in workers if worker.line is line)
                assert worker.seed is not None
                report.done += 1
                try:
                    violations, simulated_s, *reached = worker.line.recv()
                except EOFError, ConnectionError:
                    worker.process.join()
                    detail = f"its process died with {_last_words(worker.process.exitcode)}"
                    note([Violation(worker.seed, "process", detail)])
                    workers.remove(worker)
                    if waiting:
                        hire()
                        worker = workers[-1]
                    else:
                        continue
                else:
                    note(violations)
                    report.simulated_s += simulated_s
                    report.reached.update(each for each in reached if isinstance(each, str))
                    report.calls.update({each[:2]: each[2] for each in reached if isinstance(each, tuple)})
                give(worker)
            report.elapsed_s = time.monotonic() - began_s
            if report.elapsed_s - told_s >= _REPORT_INTERVAL_S:
                told_s = report.elapsed_s
                moved(report.progress)
    except KeyboardInterrupt:
        report.interrupted = True
    finally:
        for worker in workers:
            worker.line.close()
            worker.process.terminate()
        for worker in workers:
            worker.process.join()
    report.elapsed_s = time.monotonic() - began_s
    report.violations.sort(key=lambda violation: violation.seed)
    moved(report.progress)
    return report


def _last_words(exitcode: int | None) -> str:
    if exitcode is not None and exitcode < 0:
        return f"signal {signal.Signals(-exitcode).name}"
    return f"exit code {exitcode}"


def _live(seed: int, orders: Orders) -> _Answer:
    outcome = run_seed(seed, **asdict(orders))
    details: list[str | tuple[str, str, int]] = [*dict(outcome.reached), *outcome.calls]
    return outcome.violations, outcome.simulated_s, *details


def _work(line: Connection, orders: Orders, live: Callable[[int, Orders], Any]) -> None:
    """Run one worker process: receive seeds and send back their results until the pipe closes."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    # A world is many small objects that live as long as it does: looking for garbage among them is a waste of time.
    gc.disable()
    count = 0
    while True:
        try:
            seed = line.recv()
        except EOFError:
            return
        try:
            answer = live(seed, orders)
        except Exception as error:
            answer = ((Violation(seed, "simulator", f"{type(error).__name__}: {error}"),), 0.0)
        line.send(answer)
        count += 1
        if count % _COLLECT_EVERY == 0:
            gc.collect()


@contextmanager
def _safe_path() -> Iterator[None]:
    """Keep a worker from importing out of the working folder before it has been given this process's path."""
    before = os.environ.get("PYTHONSAFEPATH", "")
    os.environ["PYTHONSAFEPATH"] = "1"
    try:
        yield
    finally:
        os.environ["PYTHONSAFEPATH"] = before  # Empty counts as unset.
