"""Plays seeded days in two orders, and with and without their charges. Prints each finding with a shrunk day."""

import argparse
import gc
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.market.days.checks import CHECKS
from tests.market.days.draw import draw
from tests.market.days.shrink import shrink
from tests.market.days.situations import SEEDS_FOR_ALL, missing_situations
from tests.market.days.worker import run_seed
from tests.market.twins.__main__ import seed_range, table

PROGRAM = "python -m tests.market.days"


def describe_finding(seed, rules_version, name):
    day, lines = shrink(draw(seed), rules_version, name)
    return "\n  ".join([f"{PROGRAM} --rules {rules_version} --seeds {seed}\n{day}\nfails the check of {name}", *lines])


def main():
    """Return 0 if no day had a finding, and a long run has reached every situation."""
    parser = argparse.ArgumentParser(prog=PROGRAM, description=__doc__)
    parser.add_argument("--seeds", type=seed_range, default="1..200", help="one seed, or FIRST..LAST; each is one day")
    parser.add_argument("--rules", type=int, choices=range(8, NEWEST_RULES + 1), default=NEWEST_RULES)
    parser.add_argument("--shrink", type=int, default=3, help="shrink this many findings, and only name the others")
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    options = parser.parse_args()
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    counts, shown, seconds = Counter(), Counter(), 0.0
    with ProcessPoolExecutor(options.jobs, initializer=gc.set_threshold, initargs=(50_000,)) as pool:
        results = pool.map(partial(run_seed, options.rules), options.seeds)
        for seed, (result, used) in zip(options.seeds, results, strict=True):
            counts.update(result.counts)
            seconds += used
            if result.findings and counts["days", "failed"] < options.shrink:
                name = min(result.findings, key=shown.__getitem__)
                print(describe_finding(seed, options.rules, name), end="\n\n", flush=True)
                shown[name] += 1
            elif result.findings:
                print(f"{PROGRAM} --rules {options.rules} --seeds {seed}  # {', '.join(result.findings)}", flush=True)
            counts["days", "failed" if result.findings else "passed"] += 1
            counts.update(("failed checks", name) for name in result.findings)
    missing = missing_situations(counts) if len(options.seeds) >= SEEDS_FOR_ALL else []
    print(table(+counts), *(f"never reached: {each}" for each in missing), sep="\n")
    totals = ", ".join(f"{name} {counts['failed checks', name]:,}" for name in CHECKS)
    print(f"\n{len(options.seeds):,} days, {seconds / len(options.seeds):.2f} s for each; findings: {totals}")
    return 1 if counts["days", "failed"] or missing else 0


if __name__ == "__main__":
    sys.exit(main())
