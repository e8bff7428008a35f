"""Runs the seeded walk over the market, and prints what occurred in it."""

from __future__ import annotations

import argparse
import sys
import time

from tests.ledger.market.walk.rare import complete
from tests.ledger.market.walk.walker import LEG_STEPS, walk


def main() -> int:
    """Return 0 if everything occurred that can. A finding raises, and names its leg."""
    parser = argparse.ArgumentParser(prog="python -m tests.ledger.market.walk", description=__doc__)
    parser.add_argument("--seed", type=int, default=2026)
    parser.add_argument("--steps", type=int, default=10_000, help="transactions")
    parser.add_argument("--first-leg", type=int, default=0, help=f"the leg to begin with; each has {LEG_STEPS} steps")
    parser.add_argument("--fast", action="store_true", help="execute each block once, in the compiled core")
    options = parser.parse_args()
    begun = time.process_time()
    tally = walk(options.seed, options.steps, is_fast=options.fast, first_leg=options.first_leg)
    rate = tally.steps / (time.process_time() - begun)
    complete(tally, is_fast=options.fast)
    print(f"{tally.table()}\n\n{rate:,.0f} transactions per second of processor time")
    missing = tally.missing()
    if missing:
        print("never: " + ", ".join(missing))
    return 1 if missing else 0


if __name__ == "__main__":
    sys.exit(main())
