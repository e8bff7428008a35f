"""p2pledger bench compare: test whether one result is worse than another (docs/operating/benchmarks.md)."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from textwrap import shorten
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.measurement.bench_options import ResultsArgument
from p2pledger.cli.measurement.tables import table
from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import command, echo, emit
from p2pledger.lab.bench.significance import DRIFT

if TYPE_CHECKING:
    from p2pledger.lab.bench.compare import Difference


@command
def bench_compare(
    before: ResultsArgument,
    after: Annotated[Path, typer.Argument(help="Another result folder of the same load.")],
    tolerance: Annotated[
        float, typer.Option(metavar="PERCENT", help="The change to allow for a drift of the machine, from 0 to 50.")
    ] = 100 * DRIFT,
    as_json: JsonOption = False,
) -> None:
    """Compare the latency, throughput and failures of two settings, versions or machines.

    Exit code 1 if a figure of the second result is worse beyond the noise. Between equal systems, that happens at most
    once in twenty comparisons. Each result needs three runs or more. The exit code is also 1 if no latency and no
    throughput could be compared.

    \b
    Example: p2pledger bench compare before after
    """
    from p2pledger.lab.bench.compare import changes, compare
    from p2pledger.lab.bench.results import Results

    pair = Results.open(before), Results.open(after)
    lines, changed = compare(*pair, tolerance=tolerance / 100), changes(*pair)
    worse = any(line.verdict == "worse" for line in lines)
    is_comparable = any(line.verdict != "not comparable" and line.figure.endswith(("_ms", "_per_s")) for line in lines)
    if as_json:
        lists = {"changes": list(map(asdict, changed)), "differences": list(map(asdict, lines))}
        emit("p2pledger.bench.compare/1", {"worse": worse, "comparable": is_comparable, **lists})
    else:
        rows = [(change.name, _setting(change.before), _setting(change.after)) for change in changed]
        print(table(("changed", "before", "after"), rows) if rows else "Settings, software and machine are the same.")
        titles = "row", "figure", "before", "after", "change", "verdict"
        print(f"\n{table(titles, map(_cells, lines), right=titles[2:5])}")
    if not is_comparable:
        echo("No latency and no throughput could be compared, so the comparison fails.")
        if needed := max(line.runs_needed for line in lines):
            echo(f"  next:  measure both again with --runs {needed}")
    if worse or not is_comparable:
        raise SystemExit(1)


def _setting(value: object) -> str:
    return "default" if value in (None, "") else shorten(str(value), 70)


def _cells(line: Difference) -> tuple[str, ...]:
    from p2pledger.lab.bench.headings import figure_text, heading

    one, other, change = _number(line.before), _number(line.after), ""
    before, after = (figure_text({line.figure: value}, line.figure) for value in (one, other))
    if isinstance(one, float) and isinstance(other, float) and one and not line.figure.endswith("_share"):
        change = f"{round(100 * (other / one - 1)):+,} %"
    verdict = f"{line.verdict} ({line.why})" if line.why else line.verdict
    return line.row, heading(line.figure), before, after, change, verdict


def _number(text: str) -> float | str:
    try:
        return float(text)
    except ValueError:  # A flag, a missing figure, or one over the limit.
        return text
