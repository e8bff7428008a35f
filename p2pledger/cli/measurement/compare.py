"""p2pledger bench compare: test whether one result is worse than another (docs/operating/benchmarks.md)."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.measurement.bench_options import ResultsArgument
from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import command, emit, table


@command
def bench_compare(
    before: ResultsArgument,
    after: Annotated[Path, typer.Argument(help="Another result folder of the same benchmark.")],
    as_json: JsonOption = False,
) -> None:
    """Compare two results. Exit code 1 if the second is worse by more than the intervals of both.

    \b
    Example: p2pledger bench compare before after
    """
    from dataclasses import asdict

    from p2pledger.lab.bench.compare import compare
    from p2pledger.lab.bench.headings import heading
    from p2pledger.lab.bench.results import Results

    differences = compare(Results.open(before), Results.open(after))
    worse = any(difference.verdict == "worse" for difference in differences)
    if as_json:
        emit("p2pledger.bench.compare/1", {"worse": worse, "differences": [asdict(line) for line in differences]})
    else:
        rows = [(line.row, heading(line.figure), line.before, line.after, line.verdict) for line in differences]
        print(table(("row", "figure", "before", "after", "verdict"), rows, right=("before", "after")))
    if worse:
        raise SystemExit(1)
