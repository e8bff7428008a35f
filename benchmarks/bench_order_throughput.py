"""Trading orders against plain trades on one cluster size, in alternating runs (docs/operating/benchmarks.md)."""

from __future__ import annotations

import argparse
import os
import sys
from dataclasses import asdict
from statistics import median

from p2pledger import core
from p2pledger.lab.bench.finality import costs_of
from p2pledger.lab.bench.machine import cpu_model
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.primitives.errors import P2PLedgerError

_TARGET = 0.5


class Quiet:
    def say(self, sentence: str) -> None:
        pass

    def show(self, elapsed_s: float, expected_s: float, done: int) -> None:
        pass


def throughput(plan: Plan) -> float:
    """Run a plan, print its line, and return the messages that committed in a second."""
    run = fresh_run("settling", asdict(plan.check()), Quiet())
    if run["faults"]:
        sys.exit("; ".join(("no figures", *run["faults"])))
    rate, cpu_us = run["committed_per_s"], costs_of(run)["cpu_per_trade_us"] or 0.0
    note = "  no overload, so a lower bound" if rate > 0.95 * run["offered_per_s"] else ""
    rejected = sum(run["rejected"].values())
    print(f"{plan.workload:8} {run['offered_per_s']:9,.0f} {rate:11,.0f} {rejected:8,} {cpu_us:9.1f}{note}", flush=True)
    return float(rate)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--rates", nargs="+", type=int, default=[16_000], help="offered a second; the best counts")
    parser.add_argument("--rounds", type=int, default=3, help="the median counts")
    parser.add_argument("--seconds", type=float, default=9.0, help="of each run, including one of warm-up")
    parser.add_argument("--validators", type=int, default=4, help="processes on this machine")
    given = parser.parse_args()
    if given.rounds < 1:
        parser.error("--rounds must be positive")
    print(f"{cpu_model()}, {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f} before; {core.description()}")
    print("workload offered/s committed/s rejected CPU us each, per validator")
    best: dict[str, list[float]] = {"dvp": [], "orders": []}
    try:
        for seed in range(1, given.rounds + 1):
            for workload in sorted(best, reverse=seed % 2 == 0):
                shared = {"validators": given.validators, "gateways": given.validators, "seed": seed}
                plans = [Plan(workload, f"fixed:{rate}", given.seconds, 1.0, **shared) for rate in given.rates]
                best[workload].append(max(map(throughput, plans)))
    except P2PLedgerError as error:
        sys.exit(str(error))
    trades, orders = median(best["dvp"]), median(best["orders"])
    ratio = orders / trades if trades else 0.0
    print(f"{orders:,.0f} orders and {trades:,.0f} trades a second: a ratio of {ratio:.2f}; the target is {_TARGET}")
    sys.exit(0 if ratio >= _TARGET else 1)


if __name__ == "__main__":
    main()
