"""Shared code of the ``p2pledger bench`` commands: options, result folders, progress and output."""

from __future__ import annotations

import json
import sys
import textwrap
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Annotated, Any, Self

import typer

from p2pledger.cli.output import say, table

if TYPE_CHECKING:
    from rich.progress import Progress as Bar

    from p2pledger.lab.bench.results import Results

__all__ = ["NetworkOption", "OutOption", "Watched", "folder_of", "read_network", "show", "tell"]

_TITLE_WIDTH = 14
"""The characters per line of a column title. Long titles wrap, so that a row fits a terminal."""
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
    int, typer.Option("--validators", "-n", min=1, max=40, help="The number of validator processes.")
]
WarmupOption = Annotated[
    float, typer.Option("--warmup", min=0.0, max=1e6, help="The warm-up in seconds, which is not measured.")
]
WorkloadOption = Annotated[
    str, typer.Option("--workload", metavar="NAME", help="The workload, as for 'bench finality'.")
]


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
    from p2pledger.engine.network.topology import Topology
    from p2pledger.engine.storage.files import read_bounded
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.text.saved_text import decode_text

    try:
        data = read_bounded(path)
    except OSError as error:
        why = error.strerror or str(error)
        raise InvalidInput("the network's description cannot be read", where=str(path), why=why, code="usage") from None
    text = decode_text(data, str(path), code="usage")
    Topology.parse(text, where=str(path))
    return text


class Watched:
    """Shows progress: a bar with the remaining time on a terminal, or else one line for each step."""

    def __init__(self) -> None:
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

    def say(self, sentence: str) -> None:
        if self._bar is None:
            say(sentence)
        else:
            self._bar.update(self._task, description=sentence, total=None, completed=0, done="")

    def show(self, elapsed_s: float, expected_s: float, committed: int) -> None:
        if self._bar is not None:
            self._bar.update(
                self._task, completed=min(elapsed_s, expected_s), total=expected_s, done=f"{committed:,} done"
            )


def show(results: Results, as_json: bool) -> None:
    """Print finished results as ``tell`` does, and exit with code 1 if a run was not correct."""
    if not tell(results, as_json):
        raise SystemExit(1)


def tell(results: Results, as_json: bool, with_summary: bool = True) -> bool:
    """Print finished results and write their report page. With --json the last line is one object.

    Return whether all runs were correct.
    """
    from p2pledger.lab.bench.headings import heading
    from p2pledger.lab.bench.report import write_report

    path = write_report(results)
    is_correct = all(row.get("correct", True) for row in results.rows)
    say(f"results in {results.folder}, page {path}")
    if as_json:
        machine = {name: getattr(results.machine, name) for name in results.machine.__dataclass_fields__}
        schema = f"p2pledger.bench.{results.kind}/1"
        values = {"schema": schema, "folder": str(results.folder), "note": results.note, "machine": machine}
        print(json.dumps({**values, **results.summary, "rows": results.rows}, ensure_ascii=False), flush=True)
        return is_correct
    print(results.note)
    if results.rows:
        print(_rows_text(results.rows))
    if any(row.get("saturated") and row.get("p50_ms", 0) is None for row in results.rows):
        say("A row has no latencies if the generator sent its load too late. Use an idle machine, or a lower rate.")
    for name, value in results.summary.items() if with_summary else ():
        if name == "stages":
            print(f"\nWhere the time of a trade goes:\n{_rows_text(value)}")
        elif name == "outcomes":
            if any(line["outcome"] != "committed" for line in value):
                print(f"\nTransactions by outcome:\n{_rows_text(value)}")
        elif name == "generators":
            print(f"\nEach generator:\n{_rows_text(value)}")
        elif name == "missing_generators":
            continue  # The note names them.
        elif name == "kinds":
            print(f"\nBusiness that ended as expected, by kind:\n{_rows_text(value)}")
        elif name == "broadcast":
            print(f"\nBroadcast latency, from the maker until each node has validated:\n{_rows_text(value)}")
        elif name in ("processor_time", "comparison", "checks"):
            print(f"\n{_rows_text(value)}")
        else:
            print(f"{heading(name)}: {value}")
    return is_correct


def _rows_text(rows: Sequence[Mapping[str, Any]]) -> str:
    from p2pledger.lab.bench.headings import TEXTS, cell_text, heading, telling_columns

    shown = telling_columns(rows)
    titles = [textwrap.fill(heading(name), _TITLE_WIDTH) for name in shown]
    cells = [[cell_text(row, name) for name in shown] for row in rows]
    return table(titles, cells, right=[title for title, name in zip(titles, shown, strict=True) if name not in TEXTS])
