"""``p2pledger bench merge``: joins the results of generators that loaded one network at the same time.

Runs with the same start become one run. Counts, rates and histograms are added, so percentiles are those of all
transactions. The lag is the largest of any generator, and the late orders of all of them count.
"""

from __future__ import annotations

from base64 import b64encode
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from p2pledger.lab.bench.finality import finish, rows_of, total_by_reason
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.lateness import merge_lateness
from p2pledger.lab.bench.live import time_text
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.tables import encode_histograms, histogram_of, merge_histograms
from p2pledger.primitives.errors import InvalidInput, PeerFault

_COUNTS: Final = ("submitted", "committed", "timed_out", "unfinished")
_OF_A_WINDOW: Final = {"--seconds": "seconds", "--warmup": "warmup_s", "--limit": "limit_s"}
_OF_A_GENERATOR: Final = ("arrivals", "committed", "rejected", "timed_out", "p50_ms", "p99_ms", "lag_p99_ms")
_MAX_GENERATORS: Final = 10_000
_DAMAGED: Final = (KeyError, IndexError, TypeError, ValueError, AttributeError, OverflowError, PeerFault)


@dataclass(frozen=True, slots=True)
class _Part:
    """The result of one generator."""

    results: Results
    load: Mapping[str, Any]
    runs: Sequence[Mapping[str, Any]]

    @classmethod
    def open(cls, folder: Path) -> _Part:
        results = Results.open(folder)
        if "generator" not in results.arguments.get("load", {}):
            raise InvalidInput(
                "this is not the result of one generator of 'bench load'", where=str(folder), code="usage"
            )
        if results.status != "complete":
            raise InvalidInput("these results are partial: the load was interrupted", where=str(folder), code="usage")
        part = cls(results, results.arguments["load"], list(results.runs()))
        if not part.runs or not 1 <= part.load["generator"] <= part.load["generators"] <= _MAX_GENERATORS:
            raise InvalidInput("the results cannot be read", where=str(folder), code="no_results")
        return part

    def schedule(self) -> dict[str, Any]:
        """Return the settings on which all generators must agree, keyed by their names in error messages."""
        plan = self.results.arguments["plan"]
        return {
            "the number of generators": self.load["generators"],
            **{option: plan[name] for option, name in _OF_A_WINDOW.items()},
            "the number of runs": len(self.runs),
            **{f"the start of run {at}": time_text(run["start_ms"]) for at, run in enumerate(self.runs, start=1)},
        }


def merge(folders: Sequence[Path], out: Path) -> Results:
    """Write the joint result. Its summary has each generator's figures, and lists the ``missing_generators``.

    Raises InvalidInput for results of different networks, of one generator twice, or of different windows.
    """
    try:
        parts = sorted(map(_Part.open, folders), key=lambda part: part.load["generator"])
        _require_one_load(parts)
        runs = [_joined(parts, at) for at in range(len(parts[0].runs))]
        lines = [
            {"generator": part.load["generator"], "member": part.load["member"]}
            | {name: row[name] for name in _OF_A_GENERATOR}
            for part in parts
            for row in rows_of(part.runs)
        ]
        first, present = parts[0], [part.load["generator"] for part in parts]
        total, network = first.load["generators"], first.load["network"]
        arguments = {
            "arrivals": list(dict.fromkeys(run["plan"]["arrivals"] for run in runs)),
            "runs": first.results.arguments["runs"],
            "plan": {**first.results.arguments["plan"], "workload": runs[0]["plan"]["workload"]},
            "workload_digest": _digest(parts),
            "load": {"network": network, "genesis_hash": first.load["genesis_hash"], "generators": total},
        }
    except _DAMAGED as error:
        raise InvalidInput("the results cannot be read", why=repr(error), code="no_results") from error
    missing = sorted(set(range(1, total + 1)).difference(present))
    note = (
        f"{len(parts)} of {total} generators loaded the network {network}; the machine is that of number {present[0]}"
    )
    if missing:
        note += f"; missing generators: {', '.join(map(str, missing))}"
    results = Results.create(out, "finality", arguments, first.results.machine, note)
    for run in runs:
        results.add_run(run)
    finish(results, {"generators": lines, "missing_generators": missing})
    return results


def _digest(parts: Sequence[_Part]) -> str:
    """Identify the generators' workloads, which may differ. It is empty if none of them has a digest."""
    found = [(part.results.arguments.get("workload_digest"), part.runs[0]["plan"]["workload"]) for part in parts]
    return " + ".join(sorted(digest or name for digest, name in found)) if any(digest for digest, _ in found) else ""


def _require_one_load(parts: Sequence[_Part]) -> None:
    first, blocks = parts[0], set[str]()
    for before, part in zip([None, *parts], parts, strict=False):
        where = f"{first.results.folder} and {part.results.folder}"
        blocks.update(run["first_block"] for run in part.runs if run["first_block"])
        if part.load["genesis_hash"] != first.load["genesis_hash"] or len(blocks) > 1:
            raise InvalidInput("these results are of different networks", where=where, code="different_networks")
        theirs = part.schedule()
        for name, value in first.schedule().items():
            if theirs[name] != value:
                why = f"{name} is {value} in one result and {theirs[name]} in the other"
                raise InvalidInput("these generators did not run together", where=where, why=why, code="other_window")
        if before is not None and before.load["generator"] == part.load["generator"]:
            raise InvalidInput(
                f"generator {part.load['generator']} appears twice",
                where=f"{before.results.folder} and {part.results.folder}",
                hint="Give each generator its own number, such as --generator 2/4",
                code="duplicate_generator",
            )


def _joined(parts: Sequence[_Part], at: int) -> dict[str, Any]:
    runs = [part.runs[at] for part in parts]
    histograms = [histogram_of(run) for run in runs]
    latencies = Histogram(histograms[0].limit_us)
    for histogram in histograms:
        latencies.merge(histogram)
    counts = {name: sum(run[name] for run in runs) for name in _COUNTS}
    size_bytes = sum(run["transaction_bytes"] * run["submitted"] for run in runs) / max(1, counts["submitted"])
    arrivals = Counter(run["plan"]["arrivals"] for run in runs)
    plan = {
        "arrivals": " + ".join(f"{n} x {how}" if n > 1 else how for how, n in sorted(arrivals.items())),
        "workload": " + ".join(sorted({run["plan"]["workload"] for run in runs})),
    }
    detailed = runs if all("timeline" in run for run in runs) else []  # An older generator records neither.
    return {
        **runs[0],
        **{name: encode_histograms(merge_histograms(detailed, name)) for name in ("kinds", "timeline")},
        **counts,
        **{name: round(sum(run[name] for run in runs), 2) for name in ("offered_per_s", "committed_per_s")},
        **{name: total_by_reason(runs, name) for name in ("rejected", "expected")},
        **{name: list(dict.fromkeys(each for run in runs for each in run[name])) for name in ("assets", "accounts")},
        **{name: max(run[name] for run in runs) for name in ("lag_p99_ms", "blocks")},
        "plan": {**runs[0]["plan"], **plan},
        "latencies": b64encode(latencies.encode()).decode(),
        "lateness": merge_lateness(runs),
        "transaction_bytes": round(size_bytes, 1),
        "series": _added(run["series"] for run in runs),
        "medians_ms": [],
        "cores": {"generator": sum(run["cores"]["generator"] for run in runs)},
        "faults": [
            f"generator {part.load['generator']}: {fault}"
            for part, run in zip(parts, runs, strict=True)
            for fault in run["faults"]
        ],
    }


def _added(series: Iterable[Sequence[Sequence[float]]]) -> list[list[float]]:
    """Sum several time series of (seconds, orders due, orders final).

    The sum has the times of the longest series. The others are interpolated, or a steady rate would seem to jump.
    """
    all_series = list(series)
    total = [[point[0], 0, 0] for point in max(all_series, key=len)]
    for points in all_series:
        for point in total:
            known = bisect_right(points, point[0], key=lambda each: each[0])
            before = points[known - 1] if known else (0, 0, 0)
            after = points[known] if known < len(points) else before
            share = (point[0] - before[0]) / (after[0] - before[0] or 1)
            for at in 1, 2:
                point[at] += round(before[at] + share * (after[at] - before[at]))
    return total
