"""Feed equal blocks to the newest release and to this code, and print the differences in roots and receipts."""

import argparse
import gc
import sys
import traceback

from tests.market.walk.tally import Tally
from tests.released.comparison.matching import count_deals
from tests.released.comparison.release import open_release
from tests.released.comparison.walk import FROZEN_RULES, command, walk
from tests.released.history import RELEASED


def seed_range(text: str) -> range:
    first, _, last = text.partition("..")
    seeds = range(int(first), int(last or first) + 1)
    if not seeds:
        raise ValueError(text)
    return seeds


def main(arguments=None) -> int:
    parser = argparse.ArgumentParser("python -m tests.released.comparison", description=__doc__)
    parser.add_argument("--seeds", type=seed_range, required=True, metavar="A..B")
    parser.add_argument(
        "--rules", type=int, choices=FROZEN_RULES, help="by default, each seed selects a version or upgrades"
    )
    options = parser.parse_args(arguments)
    tally, findings = Tally(), 0
    with open_release() as release:
        for seed in options.seeds:
            try:
                finding = release.find_difference(walk(seed, options.rules, tally))
            except Exception:
                finding = traceback.format_exc()
            if finding:
                findings += 1
                print(f"{finding}\n  {command(seed, options.rules)}\n", flush=True)
    refused = tally.steps - tally.refused["ok"]
    print(f"{tally.blocks:,} blocks, {tally.steps:,} transactions, {refused:,} refused")
    if deals := count_deals(tally):
        print("deals:", ", ".join(f"{count:,} {name}" for name, count in sorted(deals.items())))
    print(f"{findings} of {len(options.seeds)} seeds differ from {RELEASED[-1]}")
    return 1 if findings else 0


if __name__ == "__main__":
    gc.set_threshold(50_000)
    sys.exit(main())
