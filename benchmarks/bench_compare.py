"""Checks ``bench compare`` on real runs: its false alarms, and that it finds a doubled latency and a halved throughput.

It measures one system on loopback several times, and compares every ordered pair of the results. Then it doubles the
link latency of a network with small blocks, which doubles the latency of a light load and halves the throughput of an
overload. The exit code is 1 if more than 5 % of the pairs have a false alarm, or if either change is missed.
"""

from __future__ import annotations

import argparse
import sys
from dataclasses import replace
from itertools import permutations
from pathlib import Path
from tempfile import TemporaryDirectory

from p2pledger.lab.bench.compare import compare
from p2pledger.lab.bench.finality import Settings, measure_finality
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.predict.trial import Silent
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.primitives.errors import P2PLedgerError

_PLAN = Plan(seconds=2.0, warmup_s=0.5, validators=2, gateways=2)
_SMALL_BLOCKS = {"max_transaction_bytes": 8_192, "max_batch_bytes": 16_384, "block_bytes": 16_384}


def measure(folder: Path, plan: Plan, *rates: int) -> Results:
    results = measure_finality(Settings(tuple(f"fixed:{rate}" for rate in rates), 3, plan), folder, Silent())
    figures = ("{arrivals}: {p50_ms} and {p99_ms} ms, {committed_per_s}/s".format_map(row) for row in results.rows)
    print(f"{folder.name:9} {'; '.join(figures)}", flush=True)
    return results


def worse(before: Results, after: Results) -> set[tuple[str, str]]:
    return {(line.row, line.figure) for line in compare(before, after) if line.verdict == "worse"}


def check(folder: Path, count: int) -> bool:
    equal = [measure(folder / f"equal-{number}", _PLAN, 100, 500) for number in range(count)]
    alarms = [bool(worse(*pair)) for pair in permutations(equal, 2)]
    print(f"{sum(alarms)} of {len(alarms)} comparisons of equal systems say worse")
    plan = replace(_PLAN, seconds=2.5, warmup_s=1.0, parameters=_SMALL_BLOCKS)
    near, far = (
        measure(folder / f"{ms}-ms", replace(plan, network=f"[network]\nlatency_ms = {ms}\n"), 30, 800)
        for ms in (60, 120)
    )
    found = worse(near, far)
    wanted = {"doubled latency": ("arrivals fixed:30", "p50_ms")}
    wanted["halved throughput"] = "arrivals fixed:800", "committed_per_s"
    for name, line in wanted.items():
        print(f"a {name} is {'found' if line in found else 'MISSED'}")
    return sum(alarms) <= 0.05 * len(alarms) and found >= set(wanted.values())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--results", type=int, default=5, help="of the same system, six runs each; by default 5")
    parser.add_argument("--out", type=Path, help="a folder that keeps the results")
    given = parser.parse_args()
    if given.results < 2:
        parser.error("--results must be at least 2")
    try:
        with TemporaryDirectory() as temporary:
            sys.exit(0 if check(given.out or Path(temporary), given.results) else 1)
    except P2PLedgerError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    run_script(main)
