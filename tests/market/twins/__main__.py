"""Plays seeded business twice, with a neutral disturbance or by another route, and prints how the results differ."""

import argparse
import gc
import sys
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.market.twins.worker import run_route_seed, run_seed

_PROGRESS_S = 30


def table(counts):
    sections = {section: [] for section, _ in sorted(counts, key=lambda each: (each[0][0].isupper(), each))}
    for (section, name), number in counts.most_common():
        sections[section].append(f"{name} {number:,}")
    return "\n".join(f"{section:19}{', '.join(parts)}" for section, parts in sections.items())


def seed_range(text):
    first, _, last = text.partition("..")
    if not (seeds := range(int(first), int(last or first) + 1)):
        raise ValueError(text)
    return seeds


def main():
    """Return 0 if pairs were compared, and none had a finding."""
    parser = argparse.ArgumentParser(prog="python -m tests.market.twins", description=__doc__)
    parser.add_argument("--seeds", type=seed_range, default="1..200", help="one seed, or FIRST..LAST; each is one pair")
    parser.add_argument("--rules", type=int, choices=range(5, NEWEST_RULES + 1), default=NEWEST_RULES)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--routes", action="store_true", help="vary the route of a sale, instead of disturbing a ledger")
    mode.add_argument("--upgrade", action="store_true", help="start the disturbed twin under rules version 5")
    parser.add_argument("--no-shrink", action="store_true", help="print the whole scenario of a finding")
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    options = parser.parse_args()
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    if options.upgrade and options.rules == 5:
        parser.error("--upgrade needs a later rules version than 5")
    counts, seconds, findings, reported = Counter(), 0.0, 0, time.monotonic()
    run = partial(run_route_seed if options.routes else run_seed, options)
    with ProcessPoolExecutor(options.jobs, initializer=gc.set_threshold, initargs=(50_000,)) as pool:
        for done, (part, used, finding) in enumerate(pool.map(run, options.seeds), 1):
            counts.update(part)
            seconds += used
            if finding:
                findings += 1
                print(finding, end="\n\n", flush=True)
            if time.monotonic() - reported > _PROGRESS_S:
                reported = time.monotonic()
                print(f"{done:,} of {len(options.seeds):,}, {findings} findings", file=sys.stderr, flush=True)
    compared, each_s = counts["pairs", "compared"], seconds / len(options.seeds)
    print(table(+counts), f"{compared:,} pairs compared, {findings} findings, {each_s:.2f} s for each pair", sep="\n\n")
    return 1 if findings or not compared else 0


if __name__ == "__main__":
    sys.exit(main())
