"""Compares the processor time of dividends and splits for many holders with that of a release, in alternating runs.

    python benchmarks/bench_holders.py --holders 1000000 --release 8f7fdf91

Each run is ``p2pledger bench coupon --actions`` in a fresh process, under that side's newest rules version, and
recounts every holder. A figure is the median over the rounds. The exit code is 1 if a run fails, or if this checkout
takes more than ``--tolerance`` longer than the release.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
from statistics import median

from against_release import OURS, REPOSITORY, core_of, python_in, source_of

from p2pledger.cli.output import say, table


def compare(options: argparse.Namespace) -> int:
    sources = [(OURS, REPOSITORY), (options.release, source_of(options.release))]
    for name, source in sources:
        say(f"{name}: {core_of(source)}")
    command = "-m", "p2pledger", "bench", "coupon", "--json", f"--holders={options.holders}", "--actions"
    seconds: dict[str, dict[str, list[float]]] = {}
    for number in range(options.rounds):
        for name, source in sources[:: -1 if number % 2 else 1]:
            say(f"round {number + 1} of {options.rounds}, {name}")
            done = subprocess.run(python_in(source, *command, options.actions), stdout=subprocess.PIPE, check=True)
            for phase in json.loads(done.stdout)["phases"]:
                seconds.setdefault(phase["what"], {}).setdefault(name, []).append(phase["cpu_s"])
    rows, is_slower = [], False
    for action, runs in seconds.items():
        ours, theirs = median(runs[OURS]), median(runs[options.release])
        each = " ".join(f"{one / other:.2f}" for one, other in zip(runs[OURS], runs[options.release], strict=True))
        rows.append((action, f"{ours:.3g}", f"{theirs:.3g}", f"{ours / theirs:.2f}", each))
        is_slower |= ours > theirs * (1 + options.tolerance)
    titles = (f"CPU s, {options.holders:,} holders", OURS, options.release, "ratio", "in each round")
    print(table(titles, rows, right=titles[1:4]))
    return int(is_slower)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--release", default="8f7fdf91", help="a commit, or a source folder with its optimised core built in place")
    add("--holders", type=int, default=100_000)
    add("--actions", default="dividend,split", help="as for p2pledger bench coupon")
    add("--rounds", type=int, default=3)
    add("--tolerance", type=float, default=0.05, help="the share of the release's time that counts as noise")
    options = parser.parse_args()
    if options.rounds < 1 or not options.actions:
        parser.error("--rounds must be positive, and --actions must name an action")
    try:
        return compare(options)
    except (subprocess.CalledProcessError, OSError) as error:
        sys.exit(f"bench_holders: {error}")
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main())
