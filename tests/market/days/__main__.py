"""Plays seeded days and checks them. Prints each finding at once, the first ones with a shrunk day."""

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
from tests.market.days.worker import CRASH, run_seed
from tests.market.twins.__main__ import seed_range, table

PROGRAM = "python -m tests.market.days"
PROGRESS_EVERY = 100


def describe_finding(seed, rules_version, name, lines, shrinks):
    day = draw(seed)
    if shrinks and name != CRASH:
        day, lines = shrink(day, rules_version, name)
    command = f"{PROGRAM} --rules {rules_version} --seeds {seed}"
    return "\n  ".join([f"{command}\n{day}\nfails the check of {name}", *lines])


def run_seeds(options):
    """Yield the result and the processor seconds of each seed, in order."""
    run = partial(run_seed, options.rules, names=options.checks)
    if options.jobs == 1:
        gc.set_threshold(50_000)
        yield from map(run, options.seeds)
    else:
        with ProcessPoolExecutor(options.jobs, initializer=gc.set_threshold, initargs=(50_000,)) as pool:
            yield from pool.map(run, options.seeds)


def main():
    """Return 0 if no day had a finding, and a long run has reached every situation."""
    parser = argparse.ArgumentParser(prog=PROGRAM, description=__doc__)
    parser.add_argument("--seeds", type=seed_range, default="1..200", help="one seed, or FIRST..LAST; each is one day")
    parser.add_argument("--rules", type=int, choices=range(8, NEWEST_RULES + 1), default=NEWEST_RULES)
    parser.add_argument("--shrink", type=int, default=3, help="shrink this many findings")
    parser.add_argument("--checks", nargs="+", choices=CHECKS, default=CHECKS)
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    options = parser.parse_args()
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    counts, shown, seconds = Counter(), Counter(), 0.0
    for done, (seed, (result, used)) in enumerate(zip(options.seeds, run_seeds(options), strict=True), 1):
        counts.update(result.counts)
        seconds += used
        if result.findings:
            name, shrinks = min(result.findings, key=shown.__getitem__), counts["days", "failed"] < options.shrink
            print(describe_finding(seed, options.rules, name, result.findings[name], shrinks), end="\n\n", flush=True)
            shown[name] += 1
        counts["days", "failed" if result.findings else "passed"] += 1
        counts.update(("failed checks", name) for name in result.findings)
        if done % PROGRESS_EVERY == 0:
            print(f"{done:,} days in {seconds:.0f} s, {counts['days', 'failed']:,} failed", flush=True)
    is_full = len(options.seeds) >= SEEDS_FOR_ALL and options.rules == NEWEST_RULES and options.checks == CHECKS
    missing = missing_situations(counts) if is_full else []
    print(table(+counts), *(f"never reached: {each}" for each in missing), sep="\n")
    totals = ", ".join(f"{name} {counts['failed checks', name]:,}" for name in options.checks)
    print(f"\n{len(options.seeds):,} days, {seconds / len(options.seeds):.2f} s for each; findings: {totals}")
    return 1 if counts["days", "failed"] or missing else 0


if __name__ == "__main__":
    sys.exit(main())
