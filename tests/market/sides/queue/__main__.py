"""Compares the product with the model of the queue and penalties, and counts the situations that the seeds reach."""

import argparse
import gc
import sys
import time
from collections import Counter

import trio

from tests.market.sides.comparison import FindingError
from tests.market.sides.queue.comparison import play, shrink
from tests.market.sides.queue.market import create_market
from tests.market.sides.queue.scenarios import draw_scenario
from tests.market.twins.__main__ import seed_range, table

PROGRAM = "python -m tests.market.sides.queue"


def main():
    parser = argparse.ArgumentParser(prog=PROGRAM, description=__doc__)
    parser.add_argument("--seeds", type=seed_range, nargs="+", required=True, help="seeds, or ranges FIRST..LAST")
    parser.add_argument("--shrink", action="store_true", help="reduce each failing seed to a few steps, and print them")
    options = parser.parse_args()
    gc.set_threshold(50_000)
    market, counts = trio.run(create_market), Counter()
    for seed in (seed for seeds in options.seeds for seed in seeds):
        scenario = shrink(market, draw_scenario(seed)) if options.shrink else draw_scenario(seed)
        try:
            play(market, scenario, counts)
        except FindingError as error:
            print(f"{PROGRAM} --shrink --seeds {seed}", error, scenario if options.shrink else "", sep="\n", flush=True)
            counts["runs", "failed"] += 1
        else:
            counts["runs", "passed"] += 1
    print(table(+counts), f"{time.process_time():.0f} processor seconds", sep="\n\n")
    return 1 if counts["runs", "failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
