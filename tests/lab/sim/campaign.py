"""Simulates seeded networks with the business of all features, and reports what they reached.

One seed in five runs the real storage code. One in four also runs distant validators under a steady load of plain
orders. A failing seed is printed with the command that repeats it.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from textwrap import fill

from p2pledger.lab.sim.campaign import Orders, Progress, campaign
from p2pledger.lab.sim.evidence import Violation
from p2pledger.lab.sim.run import CONSENSUS_PATHS, run_scenario
from p2pledger.lab.sim.scenario import DEGRADATIONS, FAULTS, Scenario
from p2pledger.lab.sim.storage_faults import EXPECTED, USUAL
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.schema.schemas import operation_name
from tests.lab.sim.walk import draw_scenario, run_walk

COMMAND = "python -m tests.lab.sim.campaign"
OPERATION_NAMES = tuple(f"operation: {operation_name(kind)}" for kind in OPERATIONS.values())
_UPGRADE = "change: rules upgraded with business open"
_CHANGES = (_UPGRADE, "change: validator seated", "change: validator unseated", "change: weight changed")
_DEADLINES = ("deadline: ok", "deadline: expired")
_REPLACEMENTS = ("operation: replace_node_key", "fault: vote by a replaced key")
SHORT, LONG = 20, 1_000
"""From so many seeds on, a campaign must reach the usual names, and all of them."""
_PROGRESS_S = 30
_DISTANT_EVERY = 4
_DISTANT = " (--distant)"
_PATHS = tuple(f"consensus: {name}" for name in CONSENSUS_PATHS)


def expected(seeds: int) -> tuple[list[str], int]:
    """Return the names that so many seeds must reach, and the number of different operations that they must apply."""
    if seeds >= LONG:
        faults = [f"fault: {kind}" for kind in (*FAULTS, *DEGRADATIONS, "vote by a replaced key")]
        skipped = "skipped leader: slow", "skipped leader: not_voting"
        return [*_CHANGES, *faults, *skipped, *_PATHS, *EXPECTED, *_DEADLINES, "check: idle"], 170
    return ([_UPGRADE, *USUAL, *_DEADLINES], 100) if seeds >= SHORT else ([], 0)


def missing(reached: Counter[str], seeds: int) -> list[str]:
    names, min_operations = expected(seeds)
    applied = sum(name in reached for name in OPERATION_NAMES)
    too_few = [f"{min_operations} operations (only {applied})"] if applied < min_operations else []
    return [name for name in names if name not in reached] + too_few


def table(reached: Counter[str]) -> str:
    """Return a paragraph for each kind of name, with the number of seeds that reached each."""
    kinds: dict[str, list[str]] = {}
    for name, seeds in sorted(reached.items()):
        kind, _, subject = name.partition(": ")
        kinds.setdefault(kind, []).append(f"{subject} {seeds:,}")
    paragraphs = [f"{kind} ({len(found)} reached): {', '.join(found)}" for kind, found in kinds.items()]
    never = sorted(name.partition(": ")[2] for name in OPERATION_NAMES if name not in reached)
    paragraphs.append(f"never applied ({len(never)} of {len(OPERATION_NAMES)} operations): {', '.join(never)}")
    return "\n\n".join(fill(each, 120, subsequent_indent="  ") for each in paragraphs)


def live(seed: int, _: Orders) -> tuple:
    outcome = run_walk(draw_scenario(seed))
    violations, simulated_s, *reached = ((), 0.0) if seed % _DISTANT_EVERY else live_distant(seed, Orders())
    return outcome.violations + violations, outcome.simulated_s + simulated_s, *{*dict(outcome.reached), *reached}


def draw_distant(seed: int) -> Scenario:
    """Return a seed's distant network. One in five keeps the rules under which no leader passes its turn."""
    rules = Gate.PASSED_TURNS.since - 1 if seed % 5 == 1 else None
    drawn = Scenario.draw(seed, 7, business=False, real_storage=seed % 5 == 0, rules=rules)
    return replace(drawn.with_distance().with_fast_blocks(), idle_s=300)


def live_distant(seed: int, _: Orders) -> tuple:
    outcome = run_scenario(draw_distant(seed))
    violations = tuple(replace(each, checker=f"{each.checker}{_DISTANT}") for each in outcome.violations)
    return violations, outcome.simulated_s, *dict(outcome.reached)


def _seeds(text: str) -> range:
    first, _, last = text.partition("..")
    if not first.isdecimal() or not (last or first).isdecimal() or int(last or first) < int(first):
        raise argparse.ArgumentTypeError(f"{text!r} is neither a seed nor a range such as 1..100")
    return range(int(first), int(last or first) + 1)


def _print_violation(found: Violation) -> None:
    command = f"{COMMAND} --seeds {found.seed}{' --distant' * found.checker.endswith(_DISTANT)} --trace FILE"
    print(f"seed {found.seed} {found.checker}: {found.detail}\n  {command}", flush=True)


def _trace(seed: int, path: Path, *, is_distant: bool) -> int:
    scenario = draw_distant(seed) if is_distant else draw_scenario(seed)
    print(scenario)
    with path.open("w", encoding="utf-8") as file:
        outcome = (run_scenario if is_distant else run_walk)(scenario, file)
    for violation in outcome.violations:
        _print_violation(violation)
    print(f"{outcome.events:,} events, height {outcome.final_height}, trace hash {outcome.trace_hash}")
    return int(bool(outcome.violations))


def main(arguments: Sequence[str] | None = None) -> int:
    """Return 0 if all seeds ran without a violation, and reached everything that is expected of so many."""
    parser = argparse.ArgumentParser(prog=COMMAND, description=__doc__)
    parser.add_argument("--seeds", type=_seeds, default=range(1, 101), metavar="A..B")
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    parser.add_argument("--trace", type=Path, metavar="FILE", help="write the events of a single seed to this file")
    parser.add_argument("--replacements", action="store_true", help="run only the seeds that replace a node key")
    parser.add_argument("--real-storage", action="store_true", help="run only the seeds on the real storage code")
    parser.add_argument("--distant", action="store_true", help="run only the distant network, for every seed")
    options = parser.parse_args(arguments)
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    if options.trace:
        if len(options.seeds) > 1:
            parser.error("--trace needs a single seed")
        return _trace(options.seeds[0], options.trace, is_distant=options.distant)
    reported_s, before = time.monotonic(), os.times()

    def moved(progress: Progress) -> None:
        nonlocal reported_s
        if time.monotonic() - reported_s > _PROGRESS_S:
            reported_s = time.monotonic()
            print(f"{progress.done:,} of {progress.total:,}, {progress.violations} violations", file=sys.stderr)

    seeds = [seed for seed in options.seeds if not options.replacements or draw_scenario(seed).replaced]
    seeds = [seed for seed in seeds if not options.real_storage or draw_scenario(seed).real_storage]
    run = live_distant if options.distant else live
    report = campaign(seeds, Orders(), jobs=options.jobs, failed=_print_violation, moved=moved, live=run)
    after, lacking = os.times(), missing(report.reached, report.done)
    if options.replacements:  # These seeds lack some faults of storage.
        lacking = [name for name in _REPLACEMENTS if name not in report.reached]
    if options.distant:
        lacking = [name for name in _PATHS if name not in report.reached and report.done >= SHORT]
    used_s = after.children_user + after.children_system - before.children_user - before.children_system
    print(table(report.reached), *(f"MISSING {name}" for name in lacking), sep="\n\n")
    print(
        f"\n{report.done:,} of {report.total:,} seeds, {len(report.violations)} violations, {len(lacking)} missing, "
        f"{used_s / max(1, report.done):.2f} s of processor time a seed"
    )
    return int(bool(report.violations or lacking or report.interrupted))


if __name__ == "__main__":
    sys.exit(main())
