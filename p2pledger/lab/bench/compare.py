"""Compares two results of the same load: ``p2pledger bench compare``.

The systems may differ in anything: parameters, validators, links, software or machine. The load may not, and both
results must be complete, since a partial one may lack its worst row.

A measurement runs each row once before it repeats any. Such a *round* is the unit of the test (``significance.py``),
which decides on all figures of all rows together. An incorrect run is no matter of chance, and needs no test.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from statistics import fmean, geometric_mean
from typing import Any, Final, NamedTuple

from p2pledger.lab.bench import finality, gossip
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.settlement_run import NATIVE
from p2pledger.lab.bench.significance import DRIFT, MIN_RUNS, Runs, has_enough_runs, increased, runs_needed
from p2pledger.lab.bench.tables import histogram_of
from p2pledger.lab.load.market_flow import INVESTORS
from p2pledger.primitives.errors import InvalidInput, PeerFault

_Row = dict[str, Any]


class _Kind(NamedTuple):
    """How to read the results of one benchmark."""

    load: tuple[str, ...]
    """The fields by which rows are paired."""
    title: tuple[str, ...]
    throughput: str
    succeeded: str
    """The field of a run that counts the successes among ``submitted``."""
    rows_of: Callable[[Sequence[Mapping[str, Any]]], list[_Row]]


_KINDS: Final = {
    "finality": _Kind(("arrivals",), ("arrivals",), "committed_per_s", "committed", finality.rows_of),
    "gossip": _Kind(
        ("size_bytes", "arrivals"),
        ("size_bytes", "nodes", "degree", "arrivals"),
        "delivered_per_s",
        "delivered",
        gossip.rows_of,
    ),
}
_LOAD: Final = dict.fromkeys(("workload", "seconds", "warmup_s", "limit_s")) | {
    "investors": INVESTORS,
    "through": NATIVE,
    "generators": 1,
}
"""The plan fields that define the load, and so must be equal in both results.

Each maps to the value that is assumed for an older result without that field.
"""
_LATENCIES: Final = {"p50_ms": 0.50, "p99_ms": 0.99}
_FAILED: Final = "failed_share"
_EXPECTED: Final = "expected_share"
"""The name of the figure ``expected refusals / (successes + expected refusals)``.

An expected refusal is one that the workload provokes on purpose. Throughput does not count such transactions.
"""
_FLAGS: Final = ("saturated", "sustained")
"""The boolean columns. They are shown only if the two rows disagree."""
_WEIGHTS: Final = {"p99_ms": 0.5, _FAILED: 0.5} | dict.fromkeys(_FLAGS, 0.2)
"""Lower weights for the figures that a single stall moves. At full weight, their noise would hide other changes."""
_ALL_ROWS: Final = "all rows"
FEW_FAILURES: Final = 0.01
"""The largest share of failed transactions that does not bias the latency of the rest."""


@dataclass(frozen=True, slots=True)
class Difference:
    """One figure of one row. ``verdict`` is better, worse, same, or not comparable, which ``why`` explains.

    ``runs_needed`` is the number of runs in each result that would give a verdict, if more runs would help; else 0.
    """

    row: str
    figure: str
    before: str
    after: str
    verdict: str
    why: str = ""
    runs_needed: int = 0


@dataclass(frozen=True, slots=True)
class Change:
    """A setting, or a fact about the software or the machine, in which two results differ.

    A value of None stands for the setting's default.
    """

    name: str
    before: Any
    after: Any


class _Figure(NamedTuple):
    """A figure that awaits the significance test: its output line, and its value in each run of both results."""

    line: Difference
    runs: Runs

    @property
    def costs(self) -> Runs:
        before, after = ([_cost(self.line.figure, value) for value in side] for side in self.runs)
        return before, after

    @property
    def weight(self) -> float:
        return _WEIGHTS.get(self.line.figure, 1.0) * (2 if self.line.row == _ALL_ROWS else 1)


def compare(before: Results, after: Results, *, tolerance: float = DRIFT) -> list[Difference]:
    """Return a verdict on each figure of each row. Between equal systems, any is "worse" at most once in twenty times.

    A figure must change by more than ``tolerance``, a share from 0 to 0.5, beyond the noise between runs.
    Raises InvalidInput for results that are partial, damaged, or of different loads.
    """
    if not 0 <= tolerance <= 0.5:
        raise InvalidInput("the tolerance must be between 0 and 50 %", code="usage")
    kind = _check(before, after)
    ones, others = _loads(before, kind), _loads(after, kind)
    if not (shared := [load for load in ones if load in others]):
        raise InvalidInput("the two results have no row in common", code="usage")
    rounds = [min(len(side[load][1]) for load in shared) for side in (ones, others)]
    entries: list[Difference | _Figure] = []
    for load in shared:
        (one, runs), (other, other_runs) = ones[load], others[load]
        entries += _entries(kind, (one, other), (runs[: rounds[0]], other_runs[: rounds[1]]))
    entries += _over_all_rows(kind, [entry for entry in entries if isinstance(entry, _Figure)])
    figures = [entry for entry in entries if isinstance(entry, _Figure)]
    verdicts = iter(_verdicts(figures, tolerance))
    lines = [next(verdicts) if isinstance(entry, _Figure) else entry for entry in entries]
    for load, (row, _) in (ones | others).items():
        if load not in shared:
            counts = (str(len(side[load][1])) if load in side else "-" for side in (ones, others))
            lines.append(replace(_line(_title(kind, row, row), "runs", *counts), why="only one result has this row"))
    return [line for line in lines if line.figure not in _FLAGS or line.before != line.after]


def changes(before: Results, after: Results) -> list[Change]:
    """Return the settings, and the facts about the software and the machine, that differ."""
    plans = [_plan(results) for results in (before, after)]
    # A field that one plan lacks was added by a later version.
    settings = [name for name in plans[0] if name in plans[1] and name not in ("parameters", "arrivals")]
    one, other = (
        {name: plan[name] for name in settings}
        | plan.get("parameters", {})
        | {name: value for name, value in asdict(results.machine).items() if not name.startswith("fsync")}
        for results, plan in zip((before, after), plans, strict=True)
    )
    return [Change(name, one.get(name), other.get(name)) for name in one | other if one.get(name) != other.get(name)]


def _plan(results: Results) -> dict[str, Any]:
    """Return the plan, with the network and the number of generators if the result is of ``bench load``."""
    load = results.arguments.get("load", {})
    return dict(results.arguments.get("plan", {})) | {key: load[key] for key in ("genesis_hash", "generators") if load}


def _check(before: Results, after: Results) -> _Kind:
    if before.kind != after.kind:
        raise InvalidInput(f"results of {before.kind} and of {after.kind} cannot be compared", code="usage")
    if before.kind not in _KINDS:
        raise InvalidInput(f"results of {before.kind} have no rows to compare", code="usage")
    for results in (before, after):
        if results.status != "complete":
            raise InvalidInput(
                "these results are partial: the measurement was interrupted", where=str(results.folder), code="usage"
            )
    digests = [results.arguments.get("workload_digest") for results in (before, after)]
    for name, default in _LOAD.items():
        one, other = (_plan(results).get(name, default) for results in (before, after))
        if digests[0] != digests[1] if name == "workload" and all(digests) else one != other:
            raise InvalidInput(
                "the two results measured different things",
                why=f"{name} was {one!r} and then {other!r}" if one != other else f"the content of {one} has changed",
                hint="Only the system may differ, not the load",
                code="usage",
            )
    return _KINDS[before.kind]


def _loads(results: Results, kind: _Kind) -> dict[tuple[Any, ...], tuple[_Row, list[_Row]]]:
    """Return for each load its row, and the figures of each of its runs."""
    try:
        loads = {tuple(row[key] for key in kind.load): (dict(row), list[_Row]()) for row in results.rows}
        for run in results.runs():
            histogram, [figures] = histogram_of(run), kind.rows_of([run])
            for name, share in _LATENCIES.items():
                found_us = histogram.percentile_us(share) if len(histogram) else None
                figures[name] = (histogram.limit_us if found_us is None else found_us) / 1000
            # The lag itself is tested: the flag allows a faster system less of it, and would call that system worse.
            figures["saturated"] = max(1.0, run["lag_p99_ms"])
            figures[kind.throughput] = run[kind.throughput]
            succeeded, expected = run[kind.succeeded], sum(run.get("expected", {}).values())
            figures[_FAILED] = (run["submitted"] - succeeded - expected) / max(1, run["submitted"])
            figures[_EXPECTED] = expected / max(1, succeeded + expected)
            loads[tuple(figures[key] for key in kind.load)][1].append(figures)
        for row, runs in loads.values():
            if len(runs) != row["runs"]:
                raise ValueError(f"{row['arrivals']} has {len(runs)} runs instead of {row['runs']}")
            row[_FAILED] = round(fmean(run[_FAILED] for run in runs), 6) if row["correct"] else None
    except (KeyError, TypeError, ValueError, PeerFault) as error:
        where = str(results.folder)
        raise InvalidInput("the runs cannot be read", where=where, why=repr(error), code="no_results") from error
    return loads


def _entries(
    kind: _Kind, rows: tuple[_Row, _Row], runs: tuple[list[_Row], list[_Row]]
) -> Iterator[Difference | _Figure]:
    """Yield the comparisons for one load: a ``_Figure`` if it needs the significance test, else a ``Difference``."""
    title, is_correct = _title(kind, *rows), [row["correct"] for row in rows]
    expected = [fmean(run[_EXPECTED] for run in side) for side in runs]
    if is_correct[0] != is_correct[1]:
        yield replace(_line(title, "correct", *is_correct), verdict="better" if is_correct[1] else "worse")
    for name in (*_FLAGS, *_LATENCIES, kind.throughput, _FAILED):
        values = [row.get(name) for row in rows]
        line = _line(title, name, *values)
        if None in values:
            if name not in _FLAGS:
                why = "the generator was late" if any(row.get("saturated") for row in rows) else "no latencies"
                yield replace(line, why=why if all(is_correct) else "a run was not correct")
        elif all(isinstance(value, str) for value in values):
            yield replace(line, why="both are over the limit")
        elif name == kind.throughput and abs(expected[0] - expected[1]) > FEW_FAILURES:
            yield replace(line, why=f"expected refusals were {expected[0]:.0%} and then {expected[1]:.0%} of the load")
        else:
            yield _Figure(line, ([run[name] for run in runs[0]], [run[name] for run in runs[1]]))


def _over_all_rows(kind: _Kind, figures: Sequence[_Figure]) -> Iterator[_Figure]:
    """Yield geometric means over the rows. They show a general change that the noise of each single row hides."""
    for name in (*_LATENCIES, kind.throughput):
        if len(rows := [figure.runs for figure in figures if figure.line.figure == name]) > 1:
            before, after = (
                [geometric_mean(map(_positive, values)) for values in zip(*side, strict=True)]
                for side in zip(*rows, strict=True)
            )
            means = (round(geometric_mean(side), 2) for side in (before, after))
            yield _Figure(_line(_ALL_ROWS, name, *means), (before, after))


def _verdicts(figures: Sequence[_Figure], tolerance: float) -> Iterator[Difference]:
    costs, weights = [figure.costs for figure in figures], [figure.weight for figure in figures]
    worse = increased(costs, weights, tolerance)
    better = increased([(after, before) for before, after in costs], weights, tolerance)
    lossy = {
        line.row
        for (line, (before, after)), is_worse in zip(figures, worse, strict=True)
        if (line.figure == _FAILED and fmean(after) > fmean(before) + FEW_FAILURES)
        or (line.figure.endswith("_per_s") and is_worse)
    }
    for (line, _), runs, is_worse, is_better in zip(figures, costs, worse, better, strict=True):
        if is_better and line.figure in _LATENCIES and lossy and line.row in (*lossy, _ALL_ROWS):
            yield replace(line, why="faster, but less of the load succeeded")
        elif is_worse or is_better:
            yield replace(line, verdict="worse" if is_worse else "better")
        elif not has_enough_runs(*map(len, runs)):
            yield replace(line, why=f"too few runs to tell: each result needs {MIN_RUNS}", runs_needed=MIN_RUNS)
        elif line.figure in _FLAGS:
            yield replace(line, why="within the noise")
        elif needed := runs_needed(runs, tolerance):
            yield replace(line, why=f"too noisy to tell: each result needs about {needed} runs", runs_needed=needed)
        else:
            yield replace(line, verdict="same")


def _cost(figure: str, value: float) -> float:
    """Convert a figure's value to a positive number that grows as the value gets worse."""
    if figure == "sustained":
        return 1.0 if value else 2.0
    if figure == _FAILED:
        return value + 0.03  # Otherwise the first lost transaction would be an infinite increase.
    return 1 / _positive(value) if figure.endswith("_per_s") else _positive(value)


def _positive(value: float) -> float:
    return max(value, 0.001)


def _title(kind: _Kind, one: _Row, other: _Row) -> str:
    return ", ".join(f"{key} {one[key]}" for key in kind.title if one[key] == other[key])


def _line(row: str, figure: str, *values: object) -> Difference:
    before, after = ("-" if value is None else str(value) for value in values)
    return Difference(row, figure, before, after, "not comparable")
