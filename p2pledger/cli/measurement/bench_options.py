"""Shared code of the ``p2pledger bench`` commands: options, result folders, progress and output."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Annotated, Any, Self

import typer

from p2pledger.cli.measurement.tables import rows_text, table_width
from p2pledger.cli.output import command, counted, echo, root_cause
from p2pledger.cli.shared.fitting import wrap
from p2pledger.engine.interruption import discard_stalled_output, interrupt_on_sigterm
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from rich.progress import Progress as Bar

    from p2pledger.lab.bench.network_plan import NetworkPlan
    from p2pledger.lab.bench.results import Results


_TITLES = {
    "stages": "Where the time of a trade goes",
    "outcomes": "Transactions by outcome",
    "generators": "Each generator",
    "kinds": "Latency by kind",
    "broadcast": "Broadcast latency, from the maker until each node has validated",
}
_PARTIAL = "\nPartial results, without the final checks:"
FromOption = Annotated[
    Path | None,
    typer.Option(
        "--from",
        metavar="PATH",
        help="Start from this network's parameters: its directory, founding file, network file or genesis.",
    ),
]
NetworkOption = Annotated[
    Path | None,
    typer.Option("--network", metavar="FILE", help="A network.toml that sets the links' latency, bandwidth and loss."),
]
OutOption = Annotated[
    Path | None, typer.Option("--out", metavar="DIR", help="The result folder; a new one by default.")
]
EngineOption = Annotated[str, typer.Option("--engine", help="The consensus engine: simplex, pow, pos, dpos or poa.")]
LimitOption = Annotated[
    float, typer.Option("--limit", min=0.1, max=1e9, help="Seconds after which a client stops waiting.")
]
RetriesOption = Annotated[
    bool, typer.Option("--retries/--no-retries", help="Whether to resend transactions that a busy node rejects.")
]
ResultsArgument = Annotated[Path, typer.Argument(help="A result folder.")]
RunsOption = Annotated[
    int, typer.Option("--runs", min=1, max=10_000, help="Repetitions of each row, each in a fresh process.")
]
SecondsOption = Annotated[
    float,
    typer.Option("--seconds", min=0.5, max=1e6, help="The length of a run in seconds, including the warm-up."),
]
SeedOption = Annotated[int, typer.Option("--seed", help="The random seed for trades and arrivals.")]
ValidatorsOption = Annotated[
    int | None,
    typer.Option("--validators", "-n", min=1, max=40, help="Validator processes; by default 4, or those of --from."),
]
WarmupOption = Annotated[
    float, typer.Option("--warmup", min=0.0, max=1e6, help="The warm-up in seconds, which is not measured.")
]
WorkloadOption = Annotated[
    str, typer.Option("--workload", metavar="NAME", help="The workload, as for 'bench finality'.")
]


def workload_or_application(context: typer.Context, workload: str, application: str) -> str:
    """Return the name of the workload that --workload or --application asks for, or "" if neither is given."""
    source = context.get_parameter_source("workload")
    workload = "" if source is None or source.name == "DEFAULT" else workload
    if application and workload:
        raise InvalidInput("--application has a workload of its own", hint="Leave out --workload", code="usage")
    return f"application:{application}" if application else workload


def folder_of(kind: str, out: Path | None) -> Path:
    """Return the result folder that the user named, or else the next unused one below ``p2pledger-bench``."""
    if out is not None:
        return out
    number = 1
    while (folder := Path("p2pledger-bench") / f"{kind}-{number}").exists():
        number += 1
    return folder


def read_network(path: Path) -> str:
    """Return the text of a network manifest. Raises an error if the file cannot be read or is not a valid manifest."""
    from p2pledger.lab.bench import network_plan

    return network_plan.read_network(path)


def read_plan(
    start: Path | None,
    network: Path | None,
    validators: int | None,
    engine: str = "simplex",
    *,
    can_vote: bool = False,
    workload: str | None = None,
) -> NetworkPlan:
    """Read --from, --network and --validators. Unless the benchmark ``can_vote``, omit what only a vote can set.

    ``workload`` is the result of ``workload_or_application``, or None if the benchmark takes no application.
    """
    from p2pledger.lab.bench.network_plan import plan_network, require_workload_for
    from p2pledger.primitives.chain.parameters import VOTE_ONLY_PARAMETERS

    if start is not None and engine != "simplex":
        raise InvalidInput(f"--from cannot be used with --engine {engine}", why="it copies simplex only", code="usage")
    plan = plan_network(start, "" if network is None else read_network(network), validators)
    if workload == "":
        require_workload_for(plan)
    elif workload is None and plan.application:
        echo(wrap(f"warning: this benchmark does not run the network's application {plan.application}"))
    if plan.origin:
        echo(wrap(f"starting from {plan.origin}, with {counted(plan.validators, 'validator')}"))
    if not can_vote and (omitted := plan.parameters.keys() & VOTE_ONLY_PARAMETERS):
        echo(wrap(f"warning: this benchmark does not copy {', '.join(sorted(omitted))}"))
        return replace(plan, parameters={name: value for name, value in plan.parameters.items() if name not in omitted})
    return plan


def warn_if_busy() -> str:
    """Print and return the warning about a busy machine, if there is one."""
    from p2pledger.lab.bench.machine import busy_warning

    if warning := busy_warning():
        echo(wrap(f"warning: {warning}"))
    return warning


def benchmark_command(function: Callable[..., None]) -> Callable[..., None]:
    """Wrap a benchmark as ``command`` does. After SIGTERM it exits with 130, as after Ctrl-C."""
    return interrupt_on_sigterm(discard_stalled_output)(command(function))


def measure_into(folder: Path, measure: Callable[[Path, Watched], Results]) -> Results:
    """Run a benchmark that writes a result folder. After Ctrl-C, print the finished rows and write their page."""
    from p2pledger.lab.bench.report import write_report
    from p2pledger.lab.bench.results import Results

    def with_warning(results: Results) -> Results:
        if watched.warning and "other programs" not in results.note:
            results.note += f"; {watched.warning}"
            results.save()
        return results

    watched = Watched()
    try:
        with watched:
            results = measure(folder, watched)
    except BaseException as error:
        if isinstance(root_cause(error), KeyboardInterrupt):
            with suppress(InvalidInput):  # The folder may not exist yet.
                if (results := Results.open(folder)).rows:
                    echo(f"{_PARTIAL}\n{rows_text(results.rows, results.kind)}")
                if results.rows or any(results.runs()):
                    echo(f"the runs so far are in {folder}")
                    write_report(with_warning(results))
                else:
                    results.discard_if_empty()
        raise
    return with_warning(results)


@contextmanager
def keeping[Item](format_items: Callable[[Sequence[Item]], str]) -> Iterator[list[Item]]:
    """Yield a list for the results of a benchmark without a folder. After Ctrl-C, print those that it holds."""
    warn_if_busy()
    items: list[Item] = []
    try:
        yield items
    except BaseException as error:
        if items and isinstance(root_cause(error), KeyboardInterrupt):
            echo(f"{_PARTIAL}\n{format_items(items)}")
        raise


class Watched:
    """Shows progress: a bar with the remaining time on a terminal, or else one line for each step.

    Before the first step, it warns of a busy machine, unless the caller ``has_warned``.
    """

    def __init__(self, *, has_warned: bool = False) -> None:
        self.warning = "" if has_warned else None
        self._bar: Bar | None = None
        self._task: Any = None

    def __enter__(self) -> Self:
        if sys.stderr.isatty():
            from rich.console import Console
            from rich.progress import BarColumn, Progress, TextColumn, TimeRemainingColumn

            columns = (
                TextColumn("{task.description}"),
                BarColumn(),
                TextColumn("{task.fields[done]}"),
                TimeRemainingColumn(),
            )
            self._bar = Progress(*columns, console=Console(stderr=True), transient=True)
            self._bar.start()
            self._task = self._bar.add_task("", total=None, done="")
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._bar is not None:
            self._bar.stop()

    def echo(self, sentence: str) -> None:
        if self.warning is None:
            self.warning = warn_if_busy()
        if self._bar is None:
            echo(sentence)
        else:
            self._bar.update(self._task, description=sentence, total=None, completed=0, done="")

    def show(self, elapsed_s: float, expected_s: float, committed: int) -> None:
        if self._bar is not None:
            self._bar.update(
                self._task, completed=min(elapsed_s, expected_s), total=expected_s, done=f"{committed:,} done"
            )


def show(results: Results, as_json: bool) -> None:
    """Print finished results as ``print_results`` does, and exit with code 1 if a run was not correct."""
    if not print_results(results, as_json):
        raise SystemExit(1)


def print_results(results: Results, as_json: bool, with_summary: bool = True) -> bool:
    """Print finished results and write their report page. With --json the last line is one object.

    Return whether all runs were correct.
    """
    from p2pledger.lab.bench.report import write_report

    path = write_report(results)
    is_correct = all(row.get("correct", True) for row in results.rows)
    if results.kind == "capacity":  # Its rows have verdicts on block sizes, and some runs have no row.
        faults = dict.fromkeys(fault for run in results.runs() for fault in run.get("faults", ()))
        for fault in faults:
            echo(wrap(f"a run was not correct: {fault}"))
        is_correct = not faults
    echo(wrap(f"results in {results.folder}, page {path}"))
    if as_json:
        machine = {name: getattr(results.machine, name) for name in results.machine.__dataclass_fields__}
        schema = f"p2pledger.bench.{results.kind}/1"
        values = {"schema": schema, "folder": str(results.folder), "note": results.note, "machine": machine}
        print(json.dumps({**values, **results.summary, "rows": results.rows}, ensure_ascii=False), flush=True)
        return is_correct
    note = results.note if len(results.note) <= table_width() else results.note.replace("; ", ";\n")
    print(wrap(note, table_width()))
    if results.rows:
        print(rows_text(results.rows, results.kind))
    if any(row.get("withheld") for row in results.rows):
        echo(wrap("The generator sent some orders late. Use an idle machine, a longer run, or a lower rate."))
    summary = dict(results.summary) if with_summary else {}
    summary.pop("missing_generators", None)  # The note names them.
    if all(line["outcome"] == "committed" for line in summary.get("outcomes", ())):
        summary.pop("outcomes", None)
    for section in _summary_sections(summary):
        print(f"\n{section}")
    return is_correct


def _summary_sections(summary: Mapping[str, Any]) -> Iterator[str]:
    """Yield a summary's tables, and then its single figures."""
    from p2pledger.lab.bench.headings import figure_text, heading

    figures = []
    for name, value in summary.items():
        rows = value
        if isinstance(value, Mapping):
            known = {key: each for key, each in value.items() if each is not None}
            rows = [
                {"what": key, **(each if isinstance(each, dict) else {"value": each})} for key, each in known.items()
            ]
        if isinstance(rows, list | tuple) and all(isinstance(each, Mapping) for each in rows):
            if rows:
                yield f"{_TITLES.get(name, heading(name).capitalize())}:\n{rows_text(rows)}"
        elif value is not None:
            figures.append(f"{heading(name)}: {figure_text(summary, name)}")
    if figures:
        yield wrap("\n".join(figures), table_width())
