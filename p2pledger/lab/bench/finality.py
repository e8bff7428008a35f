"""How long it takes until a trade is final, over the offered load: ``p2pledger bench finality``.

Each offered rate is run several times, each time in a fresh process with a fresh cluster, and the rates alternate, so
that changes on the machine affect all of them alike. Latencies of the runs of one rate are merged; the intervals come
from drawing whole runs. A rate has no figures if one of its runs was incorrect, and lacks those that a late
generator can have changed (``lateness.py``). Its row gives the reason instead.

Where a node keeps an index, a row also says whether its rate is *sustained*, by the ledger and by the index.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from statistics import fmean, median
from typing import Any, Final

from p2pledger.lab.bench.custom_workload import digest_of
from p2pledger.lab.bench.early_end import MAX_BACKLOG_GROWTH
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.index_lag import final_lag_s
from p2pledger.lab.bench.lateness import RATE, is_mostly_saturated, withheld_figures
from p2pledger.lab.bench.machine import describe_machine
from p2pledger.lab.bench.priority import may_run_ahead
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import NATIVE, Plan
from p2pledger.lab.bench.stages import stage_rows
from p2pledger.lab.bench.statistics import least_squares
from p2pledger.lab.bench.tables import PERCENTILES, histogram_of, merge_histograms, percentile_columns
from p2pledger.lab.bench.workloads import MARKET
from p2pledger.lab.load.market_flow import MIX, TWO_SIDED

COLUMNS: Final = (
    "offered_per_s", "committed_per_s", "arrivals", *PERCENTILES, "committed", "rejected", "timed_out", "unfinished",
    "lag_p99_ms", "blocks_per_s", "cores_used", "runs", "saturated", "correct", "faults", "cpu_per_block_ms",
    "cpu_per_trade_us", "index_cpu_per_trade_us", "generator_cpu_per_trade_us", "service_cpu_per_trade_us",
    "index_lag_s", "index_lag_max_s", "sustained", "why", "reasons", "withheld",
)  # fmt: skip
"""The columns of a result row, in order."""
_KIND_PERCENTILES: Final = (("p50_ms", 0.50), ("p99_ms", 0.99))
_MAX_SETTLING_S: Final = 1.0
_MAX_INDEX_LAG_S: Final = 3.0
"""The largest lag, in seconds, at which an index counts as keeping up.

An index lets up to 64 blocks gather, and needs nearly as long again to write them.
"""


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of ``bench finality``.

    Each arrival pattern in ``arrivals``, such as ``poisson:200``, is run ``runs`` times and gives one result row.
    ``plan`` has the other settings, which are the same for all rows.
    """

    arrivals: tuple[str, ...]
    runs: int
    plan: Plan

    def plans(self) -> list[Plan]:
        """Return the plans of all runs in order, alternating between the loads. Each round has its own seed."""
        return [
            replace(self.plan, arrivals=arrivals, seed=self.plan.seed + turn)
            for turn in range(self.runs)
            for arrivals in self.arrivals
        ]

    def values(self) -> dict[str, Any]:
        values = {"arrivals": list(self.arrivals), "runs": self.runs, "plan": asdict(self.plan)}
        return values | {"workload_digest": digest_of(self.plan.workload)}

    @classmethod
    def of(cls, values: Mapping[str, Any]) -> Settings:
        return cls(tuple(values["arrivals"]), values["runs"], Plan(**values["plan"]))


def measure_finality(settings: Settings, folder: Path, progress: Progress) -> Results:
    """Run the whole measurement and store it in the folder. Raises InvalidInput before anything runs, and
    P2PLedgerError if a run fails.
    """
    plans = [plan.check() for plan in settings.plans()]
    folder.mkdir(parents=True, exist_ok=True)
    machine = describe_machine(folder)
    count = settings.plan.validators
    note = f"{count} validator{'s' * (count > 1)} and the generator shared {machine.cores} cores; sockets on loopback"
    if plans[0].engine == "simplex":
        note += f"; a block interval of at least {plans[0].cluster_parameters().block_interval_ms} ms"
    if settings.plan.through != NATIVE:
        note += f"; the load went through {settings.plan.through}"
    elif may_run_ahead():
        note += "; the generator ran at real-time priority"
    results = Results.create(folder, "finality", settings.values(), machine, note)
    for number, plan in enumerate(plans, start=1):
        progress.echo(f"run {number} of {len(plans)}: {plan.workload}, {plan.arrivals}")
        results.add_run(fresh_run("settling", asdict(plan), progress))
        results.keep(rows_of(list(results.runs())))
    finish(results)
    return results


def finish(results: Results, more: Mapping[str, Any] | None = None) -> None:
    """Compute the rows and the summary from the stored runs, and mark the result complete.

    ``more`` extends the summary.
    """
    runs = list(results.runs())
    rows = rows_of(runs)
    stages = [
        line
        for row, group in zip(rows, _by_arrivals(runs), strict=True)
        for line in stage_rows(row["arrivals"], group)
        if row[f"{line['near']}_ms"] is not None
    ]
    summary = {"kinds": kind_rows(runs), "stages": stages, "broadcast": broadcast_rows(runs)}
    found = {name: lines for name, lines in summary.items() if lines}
    results.finish(rows, {"outcomes": outcome_rows(runs), **found, **(more or {})})


def rows_of(runs: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return one row for each arrival pattern, in order of first appearance."""
    return [_row(group) for group in _by_arrivals(runs)]


def outcome_rows(runs: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return the number of transactions after the warm-up, and of expected refusals, by load and outcome."""
    rows = []
    for group in _by_arrivals(runs):
        counts = {name: sum(run[name] for run in group) for name in ("committed", "timed_out", "unfinished")}
        expected = total_by_reason(group, "expected")
        rows += [
            {"arrivals": group[0]["plan"]["arrivals"], "outcome": outcome}
            | {"transactions": count, "expected": expected.get(outcome, 0)}
            for outcome, count in (counts | total_by_reason(group, "rejected")).items()
            if count or outcome == "committed"
        ]
    return rows


def total_by_reason(runs: Sequence[Mapping[str, Any]], name: str) -> dict[str, int]:
    """Sum the runs' ``rejected`` or ``expected`` counts by reason, the commonest reason first."""
    return dict(sum((Counter[str](run.get(name, {})) for run in runs), Counter[str]()).most_common())


def kind_rows(runs: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return the count and latency of transactions, by load and kind of business or operation."""
    rows = []
    for group in _by_arrivals(runs):
        latencies = merge_histograms(group, "kinds")
        if is_market := group[0]["plan"]["workload"] == MARKET:
            latencies = {kind: latencies[kind] for kind in MIX if kind in latencies}
        items = {kind: len(each) // (2 if kind in TWO_SIDED else 1) for kind, each in latencies.items()}
        total = max(1, sum(items.values()))
        stated = [name for name, value in _row(group).items() if value is not None] if latencies else []
        rows += [
            {"arrivals": group[0]["plan"]["arrivals"], "kind": kind, "transactions": len(each)}
            | ({"items": items[kind], "items_share": round(items[kind] / total, 4)} if is_market else {})
            | {name: each.milliseconds(share) if name in stated else None for name, share in _KIND_PERCENTILES}
            for kind, each in latencies.items()
        ]
    return rows


def broadcast_rows(runs: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return rows with the broadcast latency of batches and blocks to each node, for the traced and correct loads.

    The clock starts at the node that made the item, so a late generator does not invalidate these figures.
    """
    rows = []
    for group in _by_arrivals(runs):
        if any(run["faults"] for run in group):
            continue
        plan = group[0]["plan"]
        delays: defaultdict[tuple[str, str], list[int | None]] = defaultdict(list)
        for block in (block for run in group for block in run["block_times"]):
            for kind, by_node in block.get("broadcast_us", {}).items():
                for node, delays_us in by_node.items():
                    delays[kind, node] += delays_us
        for (kind, node), delays_us in sorted(delays.items()):
            histogram = Histogram.of(round(1_000_000 * plan["limit_s"]), (us for us in delays_us if us is not None))
            histogram.add_missing(delays_us.count(None))
            rows.append(
                {"arrivals": plan["arrivals"], "item": kind, "node": node, "samples": len(histogram)}
                | {"p50_ms": histogram.milliseconds(0.50), "p99_ms": histogram.milliseconds(0.99)}
            )
    return rows


def _by_arrivals(runs: Sequence[Mapping[str, Any]]) -> list[list[Mapping[str, Any]]]:
    groups: dict[str, list[Mapping[str, Any]]] = {}
    for run in runs:
        groups.setdefault(run["plan"]["arrivals"], []).append(run)
    return list(groups.values())


def _row(runs: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    histograms = [histogram_of(run) for run in runs]
    faults = sorted({fault for run in runs for fault in run["faults"]})
    withheld = [] if faults else withheld_of(runs)
    saturated = bool(withheld) or (_is_native(runs[0]) and is_mostly_saturated(runs))
    row: dict[str, Any] = dict.fromkeys(COLUMNS)
    row |= {
        "arrivals": runs[0]["plan"]["arrivals"],
        "offered_per_s": median(run["offered_per_s"] for run in runs),
        "committed": sum(run["committed"] for run in runs),
        "rejected": sum(sum(run["rejected"].values()) for run in runs),
        "timed_out": sum(run["timed_out"] for run in runs),
        "unfinished": sum(run["unfinished"] for run in runs),
        "lag_p99_ms": median(run["lag_p99_ms"] for run in runs),
        "runs": len(runs),
        "saturated": saturated,
        "withheld": "; ".join(withheld),
        "correct": not faults,
        "faults": "; ".join(faults),
        "reasons": "; ".join(f"{reason} {count:,}" for reason, count in total_by_reason(runs, "rejected").items()),
    }
    if not faults and all(run.get("index_lags") for run in runs):
        row["index_lag_s"] = round(median(final_lag_s(run["index_lags"], run["plan"]["seconds"]) for run in runs), 3)
        row["index_lag_max_s"] = max(lag_s for run in runs for _, lag_s in run["index_lags"])
        why = dict.fromkeys(reason for run in runs for reason in why_not_sustained(run))
        # A late generator has not offered the load, so it cannot prove a rate.
        row["sustained"], row["why"] = None if RATE in withheld and not why else not why, "; ".join(why)
    if faults:
        return row
    if RATE not in withheld:
        row[RATE] = median(run[RATE] for run in runs)
        costs = [costs_of(run) for run in runs]
        for name in costs[0]:
            known = [value for cost in costs if (value := cost.get(name)) is not None]
            row[name] = round(median(known), 2) if known else None
    percentiles = percentile_columns(histograms)
    return row | {name: value for name, value in percentiles.items() if f"{name.partition('_')[0]}_ms" not in withheld}


def withheld_of(runs: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the figures of one load that the generator's lag can have changed.

    There are none through another interface than the native one, whose client is part of what is measured.
    """
    return withheld_figures(runs) if _is_native(runs[0]) else []


def why_not_sustained(run: Mapping[str, Any]) -> list[str]:
    """Return the reasons for which a run could not go on at its rate; none if it could."""
    plan, why = run["plan"], []
    if run["rejected"] != run.get("expected", {}) or run["timed_out"] or run["unfinished"] or histogram_of(run).over:
        why.append("transactions were rejected or late")
    backlog = [(at_s, due - final) for at_s, due, final in run["series"] if plan["warmup_s"] <= at_s < plan["seconds"]]
    if len(backlog) > 1 and least_squares(backlog).slope > MAX_BACKLOG_GROWTH * run["offered_per_s"]:
        why.append("the backlog grows")
    if run.get("settling_s", 0) > max(_MAX_SETTLING_S, MAX_BACKLOG_GROWTH * plan["seconds"]):
        why.append("settlement falls behind")
    if run["index_lags"] and final_lag_s(run["index_lags"], plan["seconds"]) > _MAX_INDEX_LAG_S:
        why.append("the index falls behind")
    return why


def costs_of(run: Mapping[str, Any]) -> dict[str, float | None]:
    """Return the block rate, the validators' cores, and one validator's processor time per block and per trade.

    A figure is None where its divisor is zero. Runs stored by 0.2.0 lack ``wall_s``: their processor time and blocks
    cover the whole run, whose length is taken from its series. Runs of ``bench load`` have no figures of the nodes.
    """
    nodes = run["nodes"]
    if nodes and all(node.get("wall_s") for node in nodes):
        cores = sum(node["cpu_s"] / node["wall_s"] for node in nodes)
        blocks_per_s = fmean(node["blocks"] / node["wall_s"] for node in nodes)
    else:
        wall_s = max([run["plan"]["seconds"], *(point[0] for point in run["series"])])
        cores, blocks_per_s = sum(node["cpu_s"] for node in nodes) / wall_s, run["blocks"] / wall_s
    trades_per_s = run["committed_per_s"]
    return {
        "blocks_per_s": blocks_per_s,
        "cores_used": cores if nodes else None,
        "cpu_per_block_ms": 1e3 * cores / len(nodes) / blocks_per_s if nodes and blocks_per_s else None,
        "cpu_per_trade_us": 1e6 * cores / len(nodes) / trades_per_s if nodes and trades_per_s else None,
    } | {
        f"{name}_cpu_per_trade_us": 1e6 * used / trades_per_s if trades_per_s else None
        for name, used in run.get("cores", {}).items()
    }


def _is_native(run: Mapping[str, Any]) -> bool:
    return bool(run["plan"].get("through", NATIVE) == NATIVE)
