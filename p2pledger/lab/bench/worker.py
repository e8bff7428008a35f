"""Executes one benchmark run in a process of its own: ``python -m p2pledger.lab.bench.worker``.

Runs in one process would share its memory, caches and garbage, and not be independent. So each run gets a fresh one.
The plan comes as one JSON object on stdin; on stdout go lines of JSON, each with one key:

    {"say": sentence}   {"show": [elapsed_s, expected_s, done]}   {"run": {...}}   {"error": {code, what, ...}}
"""

from __future__ import annotations

import gc
import json
import os
import sys
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from p2pledger.engine.interruption import interrupt_on_sigterm

if TYPE_CHECKING:
    from p2pledger.lab.bench.progress import Progress


_reports = sys.__stdout__


def _report(key: str, value: Any) -> None:
    print(json.dumps({key: value}), file=_reports, flush=True)


def _report_error(**error: str) -> None:
    try:
        _report("error", error)
    except BrokenPipeError:
        # Whoever asked was killed, and nobody reads this. The interpreter must not try it again when it ends.
        os.dup2(os.open(os.devnull, os.O_WRONLY), (_reports or sys.stdout).fileno())


class _Reported:
    def echo(self, sentence: str) -> None:
        _report("say", sentence)

    def show(self, elapsed_s: float, expected_s: float, committed: int) -> None:
        _report("show", [elapsed_s, expected_s, committed])


def main(execute: Callable[[dict[str, Any], Progress], object] | None = None) -> int:
    """Return the exit code: 0 after a run, 1 after a reported error, 130 after an interruption at any point.

    ``execute`` replaces the known kinds of run: it gets the task, and returns the run's values.
    """
    try:
        with interrupt_on_sigterm():  # Importing takes longer than many an interruption waits.
            _report("run", (execute or _run)(json.load(sys.stdin), _Reported()))
    except BaseException as error:
        from p2pledger.primitives.errors import P2PLedgerError, leaf_exceptions

        causes = leaf_exceptions(error)
        # What else is in a group with an interruption are the ends of what was interrupted.
        if any(isinstance(cause, KeyboardInterrupt) for cause in causes):
            return 130
        for cause in causes:
            if isinstance(cause, P2PLedgerError):
                _report_error(**{name: getattr(cause, name) for name in ("code", "what", "where", "why", "hint")})
                return 1
        for cause in causes:
            if isinstance(cause, OSError):
                _report_error(code="system", what=str(cause), where="", why="", hint="")
                return 1
        raise
    return 0


def _run(task: dict[str, Any], progress: Progress) -> object:
    # A collection in the middle of the window would be a stall of the generator, not of the ledger. Imports gain too.
    if task["plan"].get("through") != "library":  # There it is part of what a user's script costs.
        gc.disable()

    import trio

    from p2pledger.lab.bench.gossip_run import SpreadPlan, run_spread
    from p2pledger.lab.bench.outage import run_with_outage
    from p2pledger.lab.bench.settlement_run import Plan, run_plan
    from p2pledger.lab.bench.storage import StoragePlan, run_storage
    from p2pledger.lab.bench.user_modules import add_import_folders

    add_import_folders(task.get("import_folders", ()))

    # Elsewhere than at a checkpoint, Ctrl-C can hit Trio while it starts a task.
    run = partial(trio.run, restrict_keyboard_interrupt_to_checkpoints=True)
    if task["kind"] == "settling":
        return run(partial(run_plan, **task.get("options", {})), Plan(**task["plan"]), progress).values()
    if task["kind"] == "outage":
        return run(run_with_outage, Plan(**task["plan"]), progress).values()
    if task["kind"] == "spreading":
        return run(run_spread, SpreadPlan(**task["plan"]), progress).values()
    if task["kind"] == "storage":
        return run(run_storage, StoragePlan(**task["plan"]), progress)
    raise AssertionError(f"no runs of kind {task['kind']!r}")


if __name__ == "__main__":
    # The output of a workload's own child processes must not get among the reports.
    _reports = os.fdopen(os.dup(1), "w", encoding="utf-8")
    os.dup2(2, 1)
    sys.exit(main())
