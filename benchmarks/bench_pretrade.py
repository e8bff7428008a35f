"""Pre-trade checks at one node of a cluster, while trades on credit settle (docs/operating/performance.md)."""

from __future__ import annotations

import argparse
import os
import sys

import trio

from p2pledger import core
from p2pledger.lab.bench.machine import cpu_model
from p2pledger.lab.bench.pretrade import Checker
from p2pledger.lab.bench.settlement_run import Plan, run_plan
from p2pledger.lab.load.generator import percentile
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.responses.credit import MOST_CHECKS


class Steps:
    def say(self, sentence: str) -> None:
        print(sentence, file=sys.stderr)

    def show(self, elapsed_s: float, expected_s: float, done: int) -> None:
        pass


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--checks", type=int, default=20_000, help="checks a second")
    parser.add_argument("--call", type=int, default=MOST_CHECKS, help="checks in one call")
    parser.add_argument("--trades", type=int, default=1_000, help="trades a second")
    parser.add_argument("--validators", type=int, default=4, help="processes on this machine")
    parser.add_argument("--seconds", type=float, default=23, help="of which the first 3 do not count")
    given = parser.parse_args()
    if given.checks < 1 or not 1 <= given.call <= MOST_CHECKS:
        parser.error(f"--checks is positive, and --call from 1 to {MOST_CHECKS}")
    plan = Plan("credit", f"fixed:{given.trades}", given.seconds, validators=given.validators, gateways=1)
    checker, busy = Checker(plan, given.checks, given.call), os.getloadavg()[0]
    try:
        run = trio.run(run_plan, plan, Steps(), checker.run)
    except P2PLedgerError as error:
        sys.exit(str(error))
    if run.faults or checker.wrong_calls or run.committed != run.submitted:
        counts = f"{run.committed} of {run.submitted} trades settled, {checker.wrong_calls} calls were answered wrongly"
        sys.exit("; ".join(("no figures", counts, *run.faults)))

    latencies = sorted(checker.latencies_s)
    per_s = len(latencies) * given.call / (plan.seconds - plan.warmup_s)
    told = ", ".join(f"p{share} {1_000 * percentile(latencies, share / 100):.1f} ms" for share in (50, 90, 99, 100))
    final = ", ".join(
        f"p{share} {(run.latencies.percentile_us(share / 100) or float('inf')) / 1_000:.0f} ms" for share in (50, 99)
    )
    print(f"{cpu_model()}, {os.cpu_count()} cores, load {busy:.1f} before the run; {core.description()}")
    print(f"checks  {per_s:,.0f} a second in calls of {given.call}, from {len(checker.heights):,} states: {told}")
    print(f"trades  {run.committed_per_s:,.0f} a second: final after {final}")
    print("cores   " + ", ".join(f"{node.name} {node.cpu_s / node.wall_s:.2f}" for node in run.nodes))


if __name__ == "__main__":
    main()
