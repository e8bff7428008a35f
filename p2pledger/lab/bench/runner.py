"""Starts runs one after another, each in a fresh process, and follows their progress reports."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from threading import Event, Timer
from typing import Any, Final

from p2pledger.engine.server.hosting.children import module_command, start_child
from p2pledger.lab.bench.progress import Progress
from p2pledger.primitives.errors import P2PLedgerError

_END_WITHIN_S: Final = 30.0
_WORKER: Final = (sys.executable, "-m", "p2pledger.lab.bench.worker")


def fresh_run(
    kind: str,
    plan: Mapping[str, Any],
    progress: Progress,
    within_s: float | None = None,
    command: Sequence[str] = _WORKER,
    stop_within_s: float = _END_WITHIN_S,
    *,
    options: Mapping[str, Any] | None = None,
) -> dict[str, Any]:
    """Run a plan in a fresh process, and return the run's values (``Run.values``).

    Raises the run's P2PLedgerError, or a new one if the process ends without a result. An interruption is passed on to
    the process, and this waits until the run's cluster is down. After ``within_s`` the run is interrupted in the same
    way, and the error has the code ``overdue``; the process is killed if it has not stopped ``stop_within_s`` later.
    ``command`` starts the process, which gets the plan on its standard input. ``options`` are keywords of
    ``run_plan``, for the kind *settling*.
    """
    if command is _WORKER:  # Its options depend on the working folder of this moment.
        command = module_command("p2pledger.lab.bench.worker")
    task: dict[str, Any] = {"kind": kind, "plan": dict(plan), "options": dict(options or {})}
    if ":" in plan.get("workload", ""):  # A user's code finds the modules that it finds in this process.
        task["import_folders"] = [os.path.abspath(folder) for folder in sys.path]
    process = start_child(command)
    assert process.stdin is not None
    assert process.stdout is not None
    overdue = Event()

    def interrupt() -> None:
        overdue.set()
        process.send_signal(signal.SIGINT)

    alarms = []
    if within_s is not None:
        alarms = [Timer(max(0.0, within_s), interrupt), Timer(max(0.0, within_s) + stop_within_s, process.kill)]
    for alarm in alarms:
        alarm.daemon = True
        alarm.start()
    try:
        with suppress(BrokenPipeError), process.stdin:  # A process that has ended is reported below.
            process.stdin.write(json.dumps(task).encode())
        values: dict[str, Any] | None = None
        for line in process.stdout:
            reported = json.loads(line)
            if "say" in reported:
                progress.echo(reported["say"])
            elif "show" in reported:
                progress.show(*reported["show"])
            elif "error" in reported:
                # It ends by itself now; to interrupt it while it does would only make it complain.
                with suppress(subprocess.TimeoutExpired):
                    process.wait(_END_WITHIN_S)
                if overdue.is_set():
                    break  # the error is what the interruption made of it
                error = reported["error"]
                raise P2PLedgerError(error.pop("what"), **error)
            else:
                values = reported["run"]
        code = process.wait()
    except BaseException:
        process.send_signal(signal.SIGINT)
        try:
            process.wait(_END_WITHIN_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        raise
    finally:
        for alarm in alarms:
            alarm.cancel()
        process.stdout.close()
    if values is None and overdue.is_set():
        raise P2PLedgerError("a run exceeded its time limit", why=f"{within_s:.0f} s", code="overdue")
    if values is None:
        raise P2PLedgerError("a run ended without a result", why=f"exit code {code}", code="run_failed")
    return values
