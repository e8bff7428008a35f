"""The conclusion and the plots with which the page of a sizing begins. ``report.py`` adds the runs and the machine."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from html import escape
from typing import Any, Final

from p2pledger.lab.bench.application_workload import PREFIX, unit_of
from p2pledger.lab.bench.plots import Line, bars, plot
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.stages import STAGES

COMMANDS: Final = {
    "genesis_options": "As options of 'network genesis draft' or 'cluster up':",
    "proposal": "For the running network:",
}
METHODS_TITLE: Final = "The methods in full blocks, with the mean cost of a run"
METHOD_HEADINGS: Final = ("method", "ok", "rejected", "failed", "steps", "CPU (us)")
_PERCENTILES: Final = {"p50": "median", "p99": "99th percentile"}
_ABOUT_RUNS: Final = (
    "<p>The table lists every run. Compare only runs of equal length: the long ones (<i>hold</i>) are slower, since "
    "the state grows and is saved. Short runs vary, so a setting counts as faster only if it twice cuts the median by "
    "a fifth.</p>"
)


def size_sections(results: Results) -> str:
    summary = results.summary
    findings = "".join(
        f"<dt>{escape(topic)}</dt><dd>{escape(text)}</dd>" for topic, text in summary["findings"].items()
    )
    findings += "".join(
        f"<dd>{escape(title)}<pre>{escape(summary[name])}</pre></dd>"
        for name, title in COMMANDS.items()
        if summary.get(name)
    )
    conclusion = f"<h2>{escape(summary['verdict'])}</h2><p>{escape(results.note)}.</p><dl>{findings}</dl>"
    if summary.get("safe_block"):
        headings, rows = method_table(summary)
        head = "".join(f"<th>{heading}</th>" for heading in headings)
        body = "".join(f"<tr>{''.join(f'<td>{escape(cell)}</td>' for cell in row)}</tr>" for row in rows)
        conclusion += f"<h3>{METHODS_TITLE}</h3><table><tr>{head}</tr>{body}</table>"
    plots = load_plot(results) + _block_plot(results) + _stages_plot(results)
    return conclusion + plots + (_ABOUT_RUNS if summary["basis"] == "measured" else "")


def method_table(summary: Mapping[str, Any]) -> tuple[Sequence[str], list[list[str]]]:
    """Return the headings and the rows of the costs by method."""
    figures = "ok", "rejected", "failed", "steps", "cpu_us"
    methods = summary["safe_block"]["methods"]
    return METHOD_HEADINGS, [[each["method"], *(f"{each[name]:,.0f}" for name in figures)] for each in methods]


def size_options(arguments: Mapping[str, Any]) -> dict[str, str]:
    """Return the arguments of a sizing by the options of ``bench size``."""
    workload = arguments["workload"]
    options = {"--validators": arguments["validators"], **arguments.get("network_options", {})}
    options["--application" if workload.startswith(PREFIX) else "--workload"] = workload.removeprefix(PREFIX)
    options |= {"--rate": arguments["rate"], "--objective": f"{arguments['objective_ms']} ms"}
    options["--hold"] = "up to " * arguments.get("may_shorten_hold", False) + f"{arguments['hold_s']} s"
    if "budget_s" in arguments:
        options["--budget"] = f"{arguments['budget_s']:g} s"
    options["--predict" if arguments["is_predicted"] else "--measure"] = "yes"
    if fixed := arguments["fixed"]:
        options["--set"] = ", ".join(f"{name}={value}" for name, value in fixed.items())
    options["--seed"] = arguments["seed"]
    return {name: str(value) for name, value in options.items()}


def load_plot(results: Results) -> str:
    """Plot the runs with the chosen interval and delay. At each rate, the stated or else the last run counts."""
    summary, goal_ms = results.summary, results.arguments["objective_ms"]
    rows = [row for row in results.rows if row["phase"] in ("load", "latency")]
    rows.sort(key=lambda row: row == summary["latency"])
    rows = [row for row in rows if all(row[name] == rows[-1][name] for name in ("block_interval_ms", "batch_delay_ms"))]
    held = summary["sustained"] and summary["sustained"]["offered_per_s"]
    lines = _lines(rows, "offered_per_s")
    if held and summary["basis"] == "measured":  # A long run is slower, and does not belong on the same curve.
        lines += _lines((row for row in results.rows if row["phase"] == "hold" and not row["why"]), "offered_per_s")
        lengths = ["short runs"] * 2 + [f"{summary['sustained']['seconds'] or results.arguments['hold_s']:.0f} s"] * 2
        lines = [Line(f"{line.name}, {length}", line.points) for line, length in zip(lines, lengths, strict=True)]
    return plot(
        f"Latency against load, on {results.arguments['validators']} validators ({summary['basis']})",
        f"{_unit(results)} offered per second",
        "milliseconds until final",
        lines,
        log_x=True,
        log_y=True,
        limit=(f"goal: {goal_ms:,} ms", goal_ms),
        marker=(f"sustained: {held:,}", held) if held else None,
    )


def _block_plot(results: Results) -> str:
    rows = [row for row in results.rows if row["phase"] == "block size"]
    if not rows:
        return ""
    load = f"in short runs at {rows[0]['offered_per_s']:,} {_unit(results)} a second"
    x_name = "block size limit in KiB"
    if results.arguments["is_predicted"]:
        load, x_name = "as the load rises", "mean block size in KiB"
    useful = (results.summary["useful_block_bytes"] or 0) // 1024
    return plot(
        f"Latency against block size, {load} ({results.summary['basis']})",
        x_name,
        "milliseconds until final",
        _lines(rows, "block_bytes", 1024),
        log_x=True,
        marker=(f"largest useful: {useful:,}", useful) if useful else None,
    )


def _stages_plot(results: Results) -> str:
    if not (stages := results.summary["stages"]):
        return ""
    rate = [row for row in results.rows if row["phase"] == "stages"][-1]["offered_per_s"]
    stand_in = f" on {min(4, results.arguments['validators'])} local validators" * results.arguments["is_predicted"]
    lengths = [(_PERCENTILES[group], [means[f"{name}_ms"] for name in STAGES]) for group, means in stages.items()]
    one = _unit(results).removesuffix("s")
    return bars(
        f"The stages of a {one}, at {rate:,} a second (measured{stand_in})", "milliseconds", STAGES, lengths
    ) + (
        f"<p>A client <i>sends</i> the {one}, and its node puts it into a <i>batch</i>. A leader <i>proposes</i> a "
        "block, and a quorum <i>votes</i>. The node <i>executes</i> the block, <i>finalises</i> it after a second "
        "round of votes, and <i>notifies</i> the client. Tracing these stages adds to the latency.</p>"
    )


def _unit(results: Results) -> str:
    return unit_of(results.arguments["workload"])


def _lines(rows: Iterable[Mapping[str, Any]], x_name: str, unit: int = 1) -> list[Line]:
    by_x = sorted({row[x_name] / unit: row for row in rows}.items())
    return [
        Line(title, tuple((x, row[f"{name}_ms"]) for x, row in by_x if row[f"{name}_ms"] is not None))
        for name, title in _PERCENTILES.items()
    ]
