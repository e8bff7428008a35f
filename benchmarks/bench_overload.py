"""Whether an overload passes: four validators get twice their capacity, and then a fifth of it.

    python benchmarks/bench_overload.py
    python benchmarks/bench_overload.py --workload dvp --probe 30000 --seconds 60 --rounds 1

The capacity is the rate that commits while ``--probe`` is offered without retries. Runs with and without retries then
alternate. Each has the light load first, then the overload, and then the light load again. The table has the rate that
commits during the overload, the bytes that a node receives for each committed trade, and the time from the end of the
overload until the median latency of the last 500 trades is at most 1.5 times that before the overload.

The generator drops an order that has waited for two thirds of its ten seconds, so the recovery is that of the nodes.
Clients that wait longer first have to work off their own backlog.

Exit code 1 if a run failed or gave a wrong result. A missed target is only reported.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from math import inf
from pathlib import Path
from statistics import mean, median
from typing import Any, Final

from against_release import Silent

from p2pledger.cli.output import echo, table
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.primitives.errors import P2PLedgerError

_BEFORE_S: Final = 10
_WARMUP_S: Final = 2.0
_RECOVERY_S: Final = 30
_AFTER_S: Final = 40
_PROBE_S: Final = 20.0
_LIGHT_SHARE: Final = 0.2
_TITLES: Final = ("committed/s", "bytes per trade", "median before (ms)", "30 s after", "recovery (s)")


def run(plan: Mapping[str, Any]) -> dict[str, Any]:
    values = fresh_run("settling", plan, Silent())
    if values["faults"]:
        raise P2PLedgerError("; ".join(values["faults"]))
    return values


def write_trace(path: Path, phases: Sequence[tuple[float, float]]) -> None:
    """``phases`` are (seconds, rate)."""
    begins_s = 0.0
    with path.open("w", encoding="ascii") as trace:
        for seconds, rate in phases:
            trace.writelines(f"{begins_s + number / rate:.5f}\n" for number in range(int(seconds * rate)))
            begins_s += seconds


def figures_of(values: Mapping[str, Any], seconds: int) -> tuple[float, ...]:
    """Return the figures in ``_TITLES``. The last two are infinite if the latency did not return."""
    ends_s, series = _BEFORE_S + seconds, values["series"]
    first, last = (series[bisect_left(series, at_s, key=lambda point: point[0])] for at_s in (_BEFORE_S, ends_s))
    received = mean(node["bytes_in"] for node in values["nodes"]) / max(1, values["committed"])
    medians_ms = values["medians_ms"]
    before_ms = median(ms for at_s, ms in medians_ms if _WARMUP_S <= at_s < _BEFORE_S)
    after_ms = median(ms for at_s, ms in medians_ms if at_s >= ends_s + _RECOVERY_S)
    back_s = next((at_s - ends_s for at_s, ms in medians_ms if at_s >= ends_s and ms <= 1.5 * before_ms), inf)
    _, due, committed = series[bisect_left(series, ends_s + _RECOVERY_S, key=lambda point: point[0])]
    if series[-1][2] - committed < 0.95 * (series[-1][1] - due):  # The medians are only of committed trades.
        after_ms = back_s = inf
    return (last[2] - first[2]) / (last[0] - first[0]), received, before_ms, after_ms, back_s


def compare(options: argparse.Namespace, trace: Path) -> None:
    plan = {"workload": options.workload, "warmup_s": _WARMUP_S}
    if not (capacity := options.capacity):
        echo(f"offering {options.probe:,} trades a second, to find the capacity")
        probe = {"arrivals": f"fixed:{options.probe}", "seconds": _PROBE_S, "tries_again": False}
        capacity = run(plan | probe)["committed_per_s"]
        if capacity > 0.95 * options.probe:
            raise P2PLedgerError(f"{options.probe:,} trades a second were no overload", hint="Raise --probe")
    light = _LIGHT_SHARE * capacity
    write_trace(trace, [(_BEFORE_S, light), (options.seconds, 2 * capacity), (_AFTER_S, light)])
    plan |= {"arrivals": f"trace:{trace}", "seconds": _BEFORE_S + options.seconds + _AFTER_S}
    found: dict[str, list[tuple[float, ...]]] = {"with retries": [], "without": []}
    for number in range(options.rounds):
        for name in reversed(found) if number % 2 else found:
            values = run(plan | {"tries_again": name == "with retries", "seed": 1 + number})
            found[name].append(figures := figures_of(values, options.seconds))
            echo(f"round {number + 1} of {options.rounds}, {name}: {', '.join(f'{each:,.0f}' for each in figures)}")
    medians = {name: [median(column) for column in zip(*rounds, strict=True)] for name, rounds in found.items()}
    print(f"capacity: {capacity:,.0f} trades a second")
    print(table(("", *_TITLES), [(name, *(f"{each:,.0f}" for each in row)) for name, row in medians.items()]))
    ratio = medians["with retries"][0] / medians["without"][0]
    print(f"with retries: {ratio:.0%} of the rate without (target: 80%, and the usual latency within 30 s)")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workload", default="credit")
    parser.add_argument("--probe", type=int, default=12_000, help="trades a second, above the capacity")
    parser.add_argument("--capacity", type=int, default=0, help="trades a second, if it is known")
    parser.add_argument("--seconds", type=int, default=300, help="of the overload")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if min(options.probe, options.seconds, options.rounds) < 1 or options.capacity < 0:
        parser.error("the numbers must be positive")
    try:
        with tempfile.TemporaryDirectory() as folder:
            compare(options, Path(folder) / "arrivals.txt")
    except (P2PLedgerError, OSError) as error:
        sys.exit(f"bench_overload: {error}")
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    run_script(main)
