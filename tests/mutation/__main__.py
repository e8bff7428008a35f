"""Plants small bugs in the market's current rules, one at a time, and lists those that the quick tests survive.

python -m tests.mutation --since origin/main
python -m tests.mutation p2pledger/market/features/repo --sample 100 --seed 7
"""

import argparse
import math
import os
import random
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

from p2pledger.market.catalogue import load_market
from tests.changed import REPOSITORY, changed_files
from tests.mutation.mutants import find_mutants
from tests.mutation.runner import MutationRun, run_mutants
from tests.mutation.scope import group_of, rule_files

RECORDING = Path("build/mutation/recording.pickle")
TESTS = ["tests/market", "tests/released/test_chains.py"]


def parse_options():
    parser = argparse.ArgumentParser("python -m tests.mutation", description=__doc__.partition("\n")[0])
    parser.add_argument("paths", nargs="*", type=Path, help="files or folders of rules; by default all")
    parser.add_argument("--since", metavar="COMMIT", help="only the files that have changed since this commit")
    parser.add_argument("--sample", type=int, metavar="N", help="draw this many mutants")
    parser.add_argument("--seed", type=int, default=1, help="the seed of the sample")
    parser.add_argument("--tests", nargs="+", default=TESTS, metavar="PATH", help=f"by default {' '.join(TESTS)}")
    parser.add_argument("--untriggered", action="store_true", help="only list the mutants that no test triggers")
    parser.add_argument(
        "--max-seconds",
        type=float,
        default=math.inf,
        help="count a mutant as a survivor after this much processor time",
    )
    return parser, parser.parse_args()


def main():
    parser, options = parse_options()
    paths = [path.absolute() for path in options.paths]
    os.chdir(REPOSITORY)
    if missing := [path for path in paths if not path.exists()]:
        parser.error(f"{missing[0]} does not exist")
    selected = sources = rule_files()
    if paths:
        selected = [source for source in sources if any(map(source.absolute().is_relative_to, paths))]
    if empty := [path for path in paths if not any(source.absolute().is_relative_to(path) for source in selected)]:
        parser.error(f"{empty[0]} holds no current rule")
    if options.sample is not None and options.sample < 1:
        parser.error("--sample must be at least 1")
    if options.since is not None:
        try:
            changed = set(map(Path, changed_files(options.since)))
        except subprocess.CalledProcessError:
            parser.error(f"Git cannot compare this checkout with {options.since!r}")
        selected = [source for source in selected if source in changed]

    try:
        mutants = [mutant for source in selected for mutant in find_mutants(source)]
    except SyntaxError as error:
        parser.error(f"{error.filename}:{error.lineno}: {error.msg}")
    total = len(mutants)
    if not total:
        print("The selected files have no mutants." if selected else f"No rule has changed since {options.since}.")
        return 0
    if options.sample and options.sample < total:
        drawn = random.Random(options.seed).sample(range(total), options.sample)
        mutants = [mutants[index] for index in sorted(drawn)]
    print(f"Trying {len(mutants):,} of {total:,} mutants.", flush=True)

    load_market()  # Otherwise each forked process would import the features again, on a test's time.
    run = MutationRun(sources, mutants, RECORDING, options.max_seconds, options.untriggered)
    with tempfile.TemporaryDirectory() as scratch:
        if not run_mutants(run, options.tests, scratch):
            return 2
    tried = Counter(group_of(verdict.mutant.path) for verdict in run.verdicts)
    caught = Counter(group_of(verdict.mutant.path) for verdict in run.verdicts if verdict.is_caught)
    verb = "triggered" if options.untriggered else "caught"
    for group, count in tried.items():
        print(f"{group:<20} {caught[group]:>5,} of {count:>5,} {verb}")
    print(f"{'all':<20} {caught.total():>5,} of {tried.total():>5,} {verb} ({caught.total() / tried.total():.0%})")
    return 0


if __name__ == "__main__":
    sys.exit(main())
