"""The options and the results of ``bench coupon --actions``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict

from p2pledger.cli.measurement.tables import table
from p2pledger.cli.output import emit
from p2pledger.lab.bench.holders_cluster import ActionRun
from p2pledger.lab.bench.register import Action
from p2pledger.primitives.errors import InvalidInput


def read_actions(text: str, need_actions: Mapping[str, object], need_cluster: Mapping[str, object]) -> list[Action]:
    """Return the named actions. Raise InvalidInput for a wrong list, or an option that is set and would do nothing."""
    names = [each.strip() for each in text.split(",")] if text else []
    if len(set(names)) < len(names) or not set(names) <= set(Action):
        raise InvalidInput(
            f"--actions cannot be {text!r}", hint=f"Each at most once: {', '.join(Action)}", code="usage"
        )
    for needed, options in (("--actions", {} if names else need_actions), ("--validators", need_cluster)):
        for option in filter(options.get, options):
            raise InvalidInput(f"{option} needs {needed}", code="usage")
    return list(map(Action, names))


def print_runs(runs: Sequence[ActionRun], as_json: bool) -> None:
    if as_json:
        emit("p2pledger.bench.actions/1", {"runs": [asdict(run) for run in runs]})
        return
    print(runs_table(runs))
    print("Every holding was right on every validator.")


def runs_table(runs: Sequence[ActionRun]) -> str:
    rows = [_cells(run) for run in runs]
    titles = list(rows[0])
    return table(titles, [list(row.values()) for row in rows], right=titles[1:])


def _cells(run: ActionRun) -> dict[str, str]:
    cells = {"action": run.action, "holders": f"{run.holders:,}", "seconds": f"{run.seconds:.1f}"}
    if run.before is None or run.during is None:
        return cells | {"killed after": f"{run.killed_after:,}", "restart s": f"{run.restart_s:.1f}"}
    return cells | {
        "validator CPU s": f"{run.validator_cpu_s:.1f}",
        "trades during": f"{run.during.trades:,}",
        "p50 ms before": f"{run.before.p50_ms:.0f}",
        "p50 during": f"{run.during.p50_ms:.0f}",
        "p99 ms before": f"{run.before.p99_ms:.0f}",
        "p99 during": f"{run.during.p99_ms:.0f}",
        "p99 ratio": f"{run.during.p99_ms / run.before.p99_ms:.2f}" if run.before.trades and run.during.trades else "-",
    }
