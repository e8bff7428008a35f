"""Renders a result folder as one HTML page, with the settings, the machine, the table and plots.

It needs no network or script.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict
from html import escape
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Any, Final

from p2pledger.engine.storage.files import write_output
from p2pledger.lab.bench.finality import withheld_of
from p2pledger.lab.bench.headings import TEXTS, figure_text, heading, informative_columns, interval_text
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.plots import Line, bars, plot
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.size.page import size_options, size_sections
from p2pledger.lab.bench.stages import STAGE_ENDS, STAGES, stage_rows
from p2pledger.lab.bench.tables import histogram_of, merge_histograms
from p2pledger.lab.bench.tally import interval_s
from p2pledger.lab.bench.year.summary import year_plots
from p2pledger.primitives.errors import InvalidInput

_MAX_COLUMNS: Final = 10
"""The most columns that fit on a page."""
_SENTENCES: Final = ("faults", "why")
"""The columns that hold a sentence about a failure, instead of a figure."""
_STYLE: Final = """
:root { color-scheme: light dark; --ink: #1b1b1b; --paper: #ffffff; --faint: #d9d9d9;
  --c0: #0b5fa5; --c1: #b3480b; --c2: #2d7a33; --c3: #7a3fa0; --c4: #8a6d00; --c5: #555555; --c6: #0a8080; }
@media (prefers-color-scheme: dark) { :root { --ink: #e8e8e8; --paper: #16181a; --faint: #3a3d40;
  --c0: #6db3f2; --c1: #f0995e; --c2: #7fce86; --c3: #c79be6; --c4: #dcc25a; --c5: #b5b5b5; --c6: #5fd0d0; } }
body { font: 15px/1.5 system-ui, sans-serif; color: var(--ink); background: var(--paper); max-width: 62rem;
  margin: 2rem auto; padding: 0 1rem; }
table { border-collapse: collapse; font-variant-numeric: tabular-nums; font-size: 13px; }
th, td { border-bottom: 1px solid var(--faint); padding: .25rem .5rem; text-align: right; vertical-align: bottom; }
th { font-weight: 600; line-height: 1.25; } td { vertical-align: top; }
.words, .facts td, .facts th, .turned th { text-align: left; } .turned td { text-align: right; }
.turned th { vertical-align: top; } .said td { border-bottom: none; }
td.words { overflow-wrap: break-word; } table:not(.turned) td.words { min-width: 5rem; }
small { white-space: nowrap; opacity: .75; }
.facts td { overflow-wrap: anywhere; } .facts td:first-child { min-width: 12rem; }
td table td, td table th { border: none; padding: 0 .8rem 0 0; }
.facts td table td { overflow-wrap: break-word; }
pre { margin: 0; white-space: pre-wrap; }
dt { font-weight: 600; margin-top: .6rem; } dd { margin: 0; } dd pre { padding: .5rem; background: var(--faint); }
.wide { overflow-x: auto; }
@media screen { figure { overflow-x: auto; } figure svg { min-width: 36rem; } }
@media print { body { margin: 0; max-width: none; font-size: 11px; } table { font-size: 9px; }
  th, td { padding: .15rem .25rem; } figure, tr { break-inside: avoid; } }
figure { margin: 2rem 0; } figcaption { font-weight: 600; } svg { width: 100%; height: auto; }
.partial { border: 2px solid var(--c1); padding: .5rem 1rem; }
"""


def write_report(results: Results) -> Path:
    """Write report.html into the result folder. Raises InvalidInput if the result's files are incomplete."""
    path = results.folder / "report.html"
    try:
        text = page(results)
    except (KeyError, TypeError, ValueError) as error:
        raise InvalidInput(
            "the page cannot be built from these runs", where=str(results.folder), why=repr(error), code="no_results"
        ) from error
    write_output(path, text.encode())
    return path


def page(results: Results) -> str:
    """Return the HTML report of a result."""
    partial = (
        ""
        if results.status == "complete"
        else '<p class="partial">These results are <b>partial</b>: the measurement was interrupted.</p>'
    )
    runs = list(results.runs())
    plots = "".join(PLOTS[results.kind](results, runs)) if results.kind in PLOTS else ""
    facts, comparison = dict(results.summary), ""
    if results.kind == "year" and "comparison" in facts:  # It has a line for each view, so the plots come first.
        day, rows = facts.pop("compared_day"), facts.pop("comparison")
        comparison = f"<h2>Day {day:d} (before) and the last day (after)</h2><div class='wide'>{_table(rows)}</div>"
    summary = f"<h2>Summary</h2>{_facts(facts)}" if facts else ""
    title = "p2pledger bench tune" if results.kind == "tune" else f"p2pledger bench {escape(results.kind)}"
    clock = "Times are wall-clock times of real processes; loopback is not a wide-area network."
    if "load" in results.arguments:
        title, clock = "p2pledger bench load", "Times are wall-clock times at the generators."
    if results.kind == "year":
        clock = "Blocks, views, reports and the comparison are measured in processor time."
    opening = size_sections(results) if results.kind == "size" else f"<p>{escape(results.note)}. {clock}</p>"
    if results.kind == "finality":  # Its summary has the details of the latency, so it follows the plots.
        opening, comparison = _latency(results.rows) + opening, summary
    elif results.kind != "size":
        opening += summary
    arguments = _facts(size_options(results.arguments) if results.kind == "size" else results.arguments)
    if results.kind == "size":
        derived = {"manifest": results.arguments["network"], "copied_parameters": results.arguments["start"]}
        if derived := {name: value for name, value in derived.items() if value}:
            about = "The network, with the local cluster's names"
            arguments += f"<details><summary>{about}</summary>{_facts(derived)}</details>"
    return (
        '<!doctype html><html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width">'
        f"<title>{title}</title><style>{_STYLE}</style></head><body>"
        f"<h1>{title}</h1>{partial}{opening}"
        f"<h2>Results</h2><div class='wide'>{_table(results.rows)}</div>{plots}{comparison}"
        f"<h2>Machine</h2>{_facts(asdict(results.machine))}"
        f"<h2>Arguments</h2>{arguments}</body></html>\n"
    )


def _latency(rows: Sequence[Mapping[str, Any]]) -> str:
    """Render the headline of a finality result: the latency at each load, with any fault or reason to withhold it."""
    names = ["arrivals", "committed_per_s", "p50_ms", "p99_ms", "withheld", *_SENTENCES]
    names += [f"{name}_{end}_ms" for name in ("p50", "p99") for end in ("low", "high")]
    table = _table([{name: row[name] for name in names if name in row} for row in rows])
    about = "The time from the moment at which a trade is due until its client knows that it is final."
    return f"<h2>Latency</h2><p>{about}</p><div class='wide'>{table}</div>"


def _stage_legend() -> str:
    lines = "".join(f"<tr><td>{name}</td><td>{escape(end)}</td></tr>" for name, end in STAGE_ENDS.items())
    return (
        "<h2>Stages</h2><p>Each bar averages the trades near a percentile. A stage that overlaps an earlier one counts "
        "as zero, so the stages add up to the latency.</p>"
        f'<table class="facts"><tr><th>stage</th><th>ends when</th></tr>{lines}</table>'
    )


def _table(rows: Sequence[Mapping[str, Any]]) -> str:
    """Render result rows as an HTML table, with each confidence interval below its figure.

    A table with few rows and many columns is transposed, and a sentence is shown below its row.
    """
    if not rows:
        return "<p>No rows yet.</p>"
    shown = informative_columns(rows)
    if len(shown) > _MAX_COLUMNS >= len(rows):
        body = "".join(f"<tr>{_head(name)}{''.join(_cell(row, name) for row in rows)}</tr>" for name in shown)
        return f'<table class="turned">{body}</table>'
    narrow = [name for name in shown if name not in _SENTENCES]
    lines = [f"<tr>{''.join(map(_head, narrow))}</tr>"]
    for row in rows:
        stated = "; ".join(str(row[name]) for name in _SENTENCES if row.get(name))
        lines.append(f"<tr{' class=said' if stated else ''}>{''.join(_cell(row, name) for name in narrow)}</tr>")
        if stated:
            lines.append(f'<tr><td class="words" colspan="{len(narrow)}">{escape(stated)}</td></tr>')
    return f"<table>{''.join(lines)}</table>"


def _head(name: str) -> str:
    return f"<th>{escape(heading(name))}</th>"


def _cell(row: Mapping[str, Any], name: str) -> str:
    around = interval_text(row, name)
    text = escape(figure_text(row, name)) + (f"<br><small>{escape(around)}</small>" if around else "")
    return f'<td class="words">{text}</td>' if name in TEXTS else f"<td>{text}</td>"


def _facts(values: Mapping[str, Any]) -> str:
    """Render single figures as a vertical list."""
    lines = "".join(f"<tr><td>{escape(heading(name))}</td><td>{_fact(values, name)}</td></tr>" for name in values)
    return f'<table class="facts">{lines}</table>'


def _fact(values: Mapping[str, Any], name: str) -> str:
    value = values[name]
    if isinstance(value, Mapping):
        return _facts(value) if value else "-"
    if isinstance(value, list | tuple):
        if value and all(isinstance(item, Mapping) for item in value):
            return _table(value)
        return escape(", ".join(map(str, value))) or "-"
    text = escape(figure_text(values, name))
    return f"<pre>{text}</pre>" if "\n" in text else text or "-"


def _finality_plots(results: Results, runs: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    for row in results.rows if "load" in results.arguments else ():
        yield from _time_plots(row, [run for run in runs if _load_name(run) == row["arrivals"]])

    def having(name: str) -> list[dict[str, Any]]:
        return [row for row in results.rows if type(row[name]) in (int, float)]

    yield plot(
        "Time until a trade is final, over the offered load",
        "trades offered per second",
        "milliseconds",
        [
            Line(
                called,
                tuple((row["offered_per_s"], row[f"{name}_ms"]) for row in having(f"{name}_ms")),
                tuple(row[f"{name}_low_ms"] for row in having(f"{name}_ms")),
                tuple(row[f"{name}_high_ms"] for row in having(f"{name}_ms")),
            )
            for name, called in (("p50", "median"), ("p99", "99th percentile"))
        ],
        log_y=True,
    )
    if results.summary.get("stages"):
        yield _stage_legend()
    for group, called in (("p50", "median"), ("p99", "99th percentile")):
        if stages := [row for row in results.summary.get("stages", ()) if row["near"] == group]:
            yield stages_plot(f"Where the time goes, for trades near the {called}", stages)
    yield plot(
        "Trades committed over trades offered",
        "trades offered per second",
        "trades committed per second",
        [Line("committed", tuple((row["offered_per_s"], row["committed_per_s"]) for row in having("committed_per_s")))],
    )
    yield _curves("Share of all trades that were final within a time (unfinished trades are the gap at the top)", runs)
    if "load" not in results.arguments:
        yield plot(
            "Processors used by all validators together",
            "trades offered per second",
            "cores",
            [Line("cores", tuple((row["offered_per_s"], row["cores_used"]) for row in having("cores_used")))],
        )


def _time_plots(row: Mapping[str, Any], runs: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Plot the rates and the latency of one load over time, with its runs end to end."""
    rates: dict[str, list[tuple[float, float]]] = {"offered": [], "committed": []}
    latencies: dict[str, list[tuple[float, float]]] = {"median": [], "99th percentile": []}
    for number, run in enumerate(runs):
        seconds = run["plan"]["seconds"]
        begin_s, step_s = number * seconds, interval_s(seconds)
        samples = {point[0] // step_s: point for point in run["series"] if point[0] <= seconds}
        for before, after in pairwise([(0, 0, 0), *samples.values()]):
            for at, points in enumerate(rates.values(), start=1):
                points.append((begin_s + after[0], (after[at] - before[at]) / (after[0] - before[0])))
        for at_s, each in merge_histograms([run], "timeline").items():
            for share, points in zip((0.5, 0.99), latencies.values(), strict=True):
                points.append((begin_s + int(at_s), (each.percentile_us(share) or each.limit_us) / 1000))
    caveat = " (a run was not correct)" if row["faults"] else " (the generator was late)" if row["saturated"] else ""
    for title, unit, curves in ("Rate", "transactions per second", rates), ("Latency", "milliseconds", latencies):
        lines = [Line(name, tuple(sorted(points))) for name, points in curves.items()]
        yield plot(f"{title} over time at {row['arrivals']}{caveat}", "seconds, including the warm-up", unit, lines)


def stages_plot(title: str, rows: Sequence[Mapping[str, Any]]) -> str:
    """Plot the latency stages as a stacked bar for each row of ``stages.stage_rows``."""
    lengths = [(row["arrivals"], [row[f"{name}_ms"] for name in STAGES]) for row in rows]
    return bars(title, "milliseconds", STAGES, lengths)


def _gossip_plots(results: Results, runs: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    yield _curves("Share of all payloads that had reached every node within a time", runs)
    yield plot(
        "Scheduled payloads that had not reached every node, in the first run of each load",
        "seconds",
        "payloads",
        [
            Line(name, tuple(((at + 1) / 4, float(left)) for at, left in enumerate(run["backlog"])))
            for name, run in {_load_name(run): run for run in reversed(runs)}.items()
        ],
    )


def _is_as_requested(plan: Mapping[str, Any], requested: Mapping[str, Any]) -> bool:
    """Return whether a run used the requested network, and not a variant with a constraint removed."""
    same = all(plan[name] == requested[name] for name in ("workload", "network", "disk"))
    delay = "batch_delay_ms"
    return same and plan["parameters"].get(delay) == requested["parameters"].get(delay)


def _capacity_plots(results: Results, runs: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    runs = [run for run in runs if not run["faults"] and _is_as_requested(run["plan"], results.arguments["plan"])]
    frontier = [row for row in results.summary.get("frontier", ()) if row["bytes_per_s"]]
    yield plot(
        "Sustained throughput by block size",
        "block size limit in bytes",
        "bytes per second",
        [Line("sustained", tuple((float(row["size_bytes"]), float(row["bytes_per_s"])) for row in frontier))],
        log_x=True,
    )
    times: dict[str, dict[int, list[float]]] = {}
    for run in runs:
        for block in run["block_times"]:
            for clock in ("data", "final"):
                for share, ms in block["times_ms"].get(clock, {}).items():
                    size = run["plan"]["parameters"]["block_bytes"]
                    times.setdefault(f"{clock} {share} %", {}).setdefault(size, []).append(ms)
    yield plot(
        "Median time until a share of the weight has the data of a block, or knows it to be final",
        "block size limit in bytes",
        "milliseconds",
        [
            Line(name, tuple((float(size), median(found)) for size, found in sorted(sizes.items())))
            for name, sizes in sorted(times.items())
        ],
        log_x=True,
        log_y=True,
    )


def _tune_plots(results: Results, runs: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    def name_of(parameters: Mapping[str, Any]) -> str:
        searched, first = ("block_bytes", "block_interval_ms", "batch_delay_ms"), results.rows[0]
        return "defaults" if all(parameters[name] == first[name] for name in searched) else "winner"

    curves: dict[str, list[tuple[float, float]]] = {"defaults": [], "winner": []}
    for row in sorted(results.rows, key=lambda row: row["offered_per_s"]):
        if row["phase"] != "search" and type(row["latency_ms"]) is float:
            curves[name_of(row)].append((row["committed_per_s"], row["latency_ms"]))
    heights = [results.arguments["objective_ms"], *(ms for points in curves.values() for _, ms in points)]
    yield plot(
        f"Latency (p{results.arguments['percentile']:g}) against throughput",
        "trades committed per second",
        "milliseconds",
        [Line(name, tuple(points)) for name, points in curves.items()],
        log_y=max(heights) > 10 * min(heights),
        limit=("objective", heights[0]),
    )
    confirming = [(name_of(run["plan"]["parameters"]), run) for run in runs if run["phase"] == "confirm"]
    if stages := [row for name in curves for row in stage_rows(name, (run for of, run in confirming if of == name))]:
        named = [{**row, "arrivals": f"{row['arrivals']}, {row['near']}"} for row in stages]
        yield _stage_legend()
        yield stages_plot("Where the time goes in the confirming runs", named)


def _curves(title: str, runs: Sequence[Mapping[str, Any]]) -> str:
    """Return the curves of the correct runs whose median is stated. Their tails include the generator's lag."""
    merged: dict[str, Histogram] = {}
    for run in runs:
        histogram = histogram_of(run)
        withheld = [] if "size_bytes" in run["plan"] else withheld_of([run])
        if run["faults"] or "p50_ms" in withheld:
            continue
        merged.setdefault(_load_name(run), Histogram(histogram.limit_us)).merge(histogram)
    lines = [
        Line(name, tuple((us / 1000, share) for us, share in histogram.curve())) for name, histogram in merged.items()
    ]
    return plot(title, "milliseconds", "share", lines, log_x=True)


def _load_name(run: Mapping[str, Any]) -> str:
    plan = run["plan"]
    return f"{plan['size_bytes']:,} B, {plan['arrivals']}" if "size_bytes" in plan else str(plan["arrivals"])


PLOTS: dict[str, Callable[[Results, Sequence[Mapping[str, Any]]], Iterator[str]]] = {
    "finality": _finality_plots,
    "gossip": _gossip_plots,
    "capacity": _capacity_plots,
    "tune": _tune_plots,
    "year": year_plots,
}
"""Plots by kind of results."""
