"""Compares the product with the model of a side, and prints each finding with the command that repeats it."""

import argparse
import gc
import sys
import time
from collections import Counter

import trio

from tests.market.sides.comparison import FindingError
from tests.market.sides.node_market import open_node_market
from tests.market.sides.runs import SCENARIOS, explore, play_seed
from tests.market.sides.world_market import open_world_market
from tests.market.twins.__main__ import seed_range, table

PROGRAM = "python -m tests.market.sides"


async def compare(options, counts):
    async def attempt(command, run):
        try:
            await run
        except FindingError as error:
            print(f"{PROGRAM} {command}\n{error}\n", flush=True)
            counts["runs", "failed"] += 1
        else:
            counts["runs", "passed"] += 1

    async with open_world_market() as market:
        start = market.save()
        for seed in options.seeds:
            market.restore(start)
            await attempt(f"--seeds {seed}", play_seed(market, seed, counts))
        for scenario in options.scenarios if options.steps else ():
            market.restore(start)
            command = f"--steps {options.steps} --scenarios {scenario}"
            await attempt(command, explore(market, scenario, options.steps, counts))
    for seed in options.node_seeds:
        async with open_node_market() as market:
            await attempt(f"--node-seeds {seed}", play_seed(market, seed, counts))


def main():
    parser = argparse.ArgumentParser(prog=PROGRAM, description=__doc__)
    parser.add_argument("--steps", type=int, default=0, help="take all sequences of up to this many steps")
    parser.add_argument("--scenarios", nargs="+", choices=SCENARIOS, default=list(SCENARIOS), help="for --steps")
    parser.add_argument("--seeds", type=seed_range, default=(), help="one seed, or FIRST..LAST, in this process")
    parser.add_argument("--node-seeds", type=seed_range, default=(), help="the same, each against a real node")
    options = parser.parse_args()
    if options.steps < 0 or not (options.steps or options.seeds or options.node_seeds):
        parser.error("give a positive --steps, --seeds or --node-seeds")
    gc.set_threshold(50_000)
    counts = Counter()
    trio.run(compare, options, counts)
    print(table(+counts), f"{time.process_time():.0f} processor seconds", sep="\n\n")
    return 1 if counts["runs", "failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
