"""The table, the summary and the plots of a run, from the figures of its days."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import date, timedelta
from statistics import linear_regression
from typing import Any, Final

from p2pledger.lab.bench.plots import Line, plot
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.year.plan import Plan
from p2pledger.lab.bench.year.timing import Timed
from p2pledger.market.application import ROW_NAMES

_Day = Mapping[str, Any]
_MIB: Final = 2**20
_TOLERANCE: Final = 1.2
_COLUMNS: Final = (
    *("day", "validator_mib", "index_mib", "state_rows", "store_disk_mib", "index_disk_mib", "snapshot_mib"),
    *("restart_s", "block_longest_ms", "settled_in_bulk_share"),
)
_LINES_PER_PLOT: Final = 12
_TABLE_NAMES: Final = {
    f"{table.name} {kind}".lower(): f"{table.name} {name}".lower() for (table, kind), name in ROW_NAMES.items()
}


def rows_of(days: Sequence[_Day]) -> list[dict[str, Any]]:
    """Return the rows of the days with a snapshot, and of the newest day.

    A day is stored only if its holdings were right.
    """
    return [
        {**{name: _rounded(day.get(name)) for name in _COLUMNS}, "correct": True}
        for day in days
        if "views" in day or day is days[-1]
    ]


def _rounded(value: float | None) -> float | None:
    return None if value is None else round(value, 3)


def summary_of(plan: Plan, days: Sequence[_Day], compared: Mapping[str, Sequence[Timed]]) -> dict[str, Any]:
    """Return the run's summary. ``compared`` has the times of the compared day and of the last one."""
    trades = plan.days * plan.trades
    summary: dict[str, Any] = {
        "validator_peak_mib": round(days[-1]["validator_peak_mib"], 1),
        "generator_peak_mib": round(max(day["generator_mib"] for day in days), 1),
        **_retired_trade(plan, days),
        **{
            f"{part}_disk_per_trade_bytes": round(days[-1][f"{part}_disk_mib"] * _MIB / trades)
            for part in (("store", "index") if plan.index else ("store",))
        },
        "processor_time": [
            {"stage": stage, "us_per_trade": round(1e6 * sum(day["stages_s"][stage] for day in days) / trades, 1)}
            for stage in days[0]["stages_s"]
        ],
    }
    if not compared:
        return summary
    earlier, last = days[plan.compared_day - 1], days[-1]
    comparison = [
        _compared(f"{what} (MiB)", earlier[name], last[name])
        for what, name in (("memory", "validator_mib"), ("state", "state_mib"), ("snapshot", "snapshot_mib"))
    ]
    for name, (before, after) in compared.items():
        answer = round(after.answer_bytes / before.answer_bytes, 3) if before.answer_bytes else None
        counts = {
            "rows_before": before.rows,
            "rows_after": after.rows,
            "answer_ratio": answer,
            "refusal": after.refusal,
        }
        comparison.append(_compared(f"{name} (ms)", before.cpu_ms, after.cpu_ms) | counts)
    grown = [row for row in comparison if row["ratio"] > _TOLERANCE]
    beyond = "; ".join(f"{row['figure']} from {row['before']:,g} to {row['after']:,g}" for row in grown) or "nothing"
    return {**summary, "compared_day": plan.compared_day, "comparison": comparison, "grew_over_20_percent": beyond}


def _compared(figure: str, before: float, after: float) -> dict[str, Any]:
    values = {"before": round(before, 4), "after": round(after, 4), "ratio": round(after / before, 3)}
    return {"figure": figure, **values, **dict.fromkeys(("rows_before", "rows_after", "answer_ratio")), "refusal": ""}


def _retired_trade(plan: Plan, days: Sequence[_Day]) -> dict[str, float]:
    """Return the bytes of memory and of state that a trade still occupies after it has been retired.

    They are derived from the daily growth while the duplicate window fills. On those days as many trades retire as
    enter, so retired trades cause all growth.
    """
    full = date.fromisoformat(days[0]["date"]) + timedelta(plan.duplicate_window_days)
    filling = [day for day in days[plan.steady_day - 1 :] if date.fromisoformat(day["date"]) < full]
    if not plan.retention_days or len(filling) < 2:
        return {}
    numbers = [day["day"] for day in filling]
    return {
        f"retired_trade_{what}_bytes": round(
            linear_regression(numbers, [day[name] for day in filling]).slope * _MIB / plan.trades, 1
        )
        for what, name in (("memory", "validator_mib"), ("state", "state_mib"))
    }


def year_plots(results: Results, runs: Sequence[_Day]) -> Iterator[str]:
    days = sorted(runs, key=lambda day: day["day"])

    def by_day(title: str, unit: str, *, log_y: bool = False, **names: str) -> str:
        lines = [
            Line(called.replace("_", " "), tuple((day["day"], day[name]) for day in days if name in day))
            for called, name in names.items()
        ]
        return plot(title, "business day", unit, lines, log_y=log_y)

    def largest(title: str, unit: str, group: str, column: int | str) -> Iterator[str]:
        points: dict[str, list[tuple[float, float]]] = {}
        for day in days:
            for name, values in day.get(group, {}).items():
                points.setdefault(_TABLE_NAMES.get(name, name), []).append((day["day"], values[column]))
        lines = sorted((Line(name, tuple(each)) for name, each in points.items()), key=lambda line: -line.points[-1][1])
        for at in range(0, len(lines), _LINES_PER_PLOT):
            part = f" ({at // _LINES_PER_PLOT + 1})" if len(lines) > _LINES_PER_PLOT else ""
            yield plot(title + part, "business day", unit, lines[at : at + _LINES_PER_PLOT], log_y=True)

    memory = {
        "validator": "validator_mib",
        "state_alone": "state_mib",
        "index": "index_mib",
        "generator": "generator_mib",
    }
    yield by_day("Resident memory", "MiB", log_y=False, **memory)
    yield by_day("Disk", "MiB", store="store_disk_mib", index="index_disk_mib", one_snapshot="snapshot_mib")
    yield by_day("Execution of a block", "ms", log_y=True, median="block_median_ms", longest="block_longest_ms")
    yield by_day(
        "Share on the core's bulk path",
        "share",
        instructions_entered="entered_in_bulk_share",
        gross_trades_settled="gross_in_bulk_share",
        all_trades_settled="settled_in_bulk_share",
    )
    yield by_day("Restart", "seconds", elapsed="restart_s", processor="restart_cpu_s")
    yield from largest("Daily reports", "ms", "reports", "cpu_ms")
    yield from largest("Views", "ms", "views", "cpu_ms")
    yield from largest("Rows of the state by table", "rows", "tables", 0)
    yield from largest("Bytes of the state by table", "bytes", "tables", 1)
