"""p2pledger report export --follow: runs an export as a service, and reports its progress."""

from __future__ import annotations

import signal
from collections import Counter
from collections.abc import Callable, Generator
from contextlib import closing
from dataclasses import asdict

from p2pledger.cli.output import counted, echo, emit
from p2pledger.engine.server.hosting.runner import STOP_SIGNALS, Runner
from p2pledger.engine.server.hosting.watched_thread import StopEvent, run_watched
from p2pledger.engine.server.observability.monitoring import Metrics, Status, blocked_status, serving_status
from p2pledger.oversight.data.follow import Reached, Waiting, Written


def report(start: Callable[..., Generator[Written | Reached | Waiting]], address: str, *, as_json: bool) -> None:
    """Run the export that ``start(stop=...)`` returns, and print a line for each event.

    ``address`` is where the health probe listens.
    """
    runner, stop = Runner("export", address), StopEvent()
    height, fault, counts = -1, "", Counter[str]()

    def export() -> None:
        nonlocal height, fault
        with closing(start(stop=stop)) as events:
            for event in events:
                fault = event.why if isinstance(event, Waiting) else ""
                if as_json:
                    emit("p2pledger.export.follow/1", {"event": type(event).__name__.lower(), **asdict(event)})
                elif isinstance(event, Written):
                    print(f"{event.path}  {counted(event.rows, 'row')}", flush=True)
                if isinstance(event, Reached):
                    height = event.height
                elif isinstance(event, Waiting):
                    counts["failures"] += 1
                    echo(f"{event.why}; trying again in {event.seconds:g} s")
                else:
                    counts["rows"] += event.rows

    async def check() -> Status:
        return blocked_status(fault) if fault else serving_status()

    def measure(metrics: Metrics) -> None:
        metrics.add("export_complete_height", "Height up to which the data set is complete.", max(height, 0))
        metrics.add("export_rows_total", "Rows written.", counts["rows"])
        metrics.add("export_failures_total", "Rounds that found the store or the index away.", counts["failures"])

    def request_stop() -> None:
        stop.set()
        for number in STOP_SIGNALS:  # A second signal ends the process, which loses nothing either.
            signal.signal(number, signal.SIG_DFL)

    async def run() -> None:
        runner.notify_started()
        await run_watched(export, stop, runner.probe)

    runner.on_stop = request_stop
    runner.probe.set_callbacks(check, measure)
    runner.run(run)
    echo(f"the data set is complete up to height {height}" if height >= 0 else "stopped before the first round")
