"""Runs the seeded walk over the market, and prints what occurred in it."""

from __future__ import annotations

import argparse
import gc
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from tests.market.walk.rare import complete
from tests.market.walk.tally import Tally
from tests.market.walk.walker import LEG_STEPS, legs
from tests.market.walk.worker import run_leg

_PROGRESS_S = 30


def main() -> int:
    """Return 0 if there was no finding, and everything occurred that can."""
    parser = argparse.ArgumentParser(prog="python -m tests.market.walk", description=__doc__)
    parser.add_argument("--seed", type=int, default=2026)
    parser.add_argument("--steps", type=int, default=10_000, help="transactions")
    parser.add_argument("--first-leg", type=int, help=f"repeat from this leg on; each has {LEG_STEPS} steps")
    parser.add_argument("--fast", action="store_true", help="execute each block once, in the compiled core")
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    options = parser.parse_args()
    if options.steps < 1 or options.jobs < 1:
        parser.error("--steps and --jobs must be at least 1")
    tally, seconds, findings, reported = Tally(), 0.0, [], time.monotonic()
    with ProcessPoolExecutor(options.jobs, initializer=gc.set_threshold, initargs=(50_000,)) as pool:
        run = partial(run_leg, options.seed, options.fast)
        for part, used, summary, details in pool.map(run, legs(options.steps, options.first_leg or 0)):
            tally.add(part)
            seconds += used
            if summary:
                findings.append(summary)
                print(details, file=sys.stderr, flush=True)
            if time.monotonic() - reported > _PROGRESS_S:
                reported = time.monotonic()
                print(f"{tally.steps:,} of {options.steps:,}, {len(findings)} findings", file=sys.stderr, flush=True)
    steps, missing = tally.steps, []
    if options.first_leg is None and not findings:
        complete(tally, is_fast=options.fast)
        missing = tally.missing()
    print(tally.table(), *findings, sep="\n\n")
    if missing:
        print("never: " + ", ".join(missing))
    print(f"\n{steps:,} transactions, {len(findings)} findings, {steps / seconds:,.0f} per second of processor time")
    return 1 if findings or missing else 0


if __name__ == "__main__":
    sys.exit(main())
