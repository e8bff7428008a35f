"""Times everything that reads a market: the commands, the HTTP routes and the explorer's pages.

    python benchmarks/bench_reading.py growth [--investors 20000] [--only REGEX] [--keep FOLDER]
    python benchmarks/bench_reading.py targets [--investors 100000] [--only REGEX] [--keep FOLDER]

``growth`` asks every question of ``reading_questions.py`` in a market and in one of a tenth its size. It prints those
whose time grows faster than their answer, worst first. ``targets`` prints the rows of ``reading_targets.py``. The exit
code is 1 if there is such a question, or if a target is missed.

The markets are those of ``reading_market.py``. With ``--keep`` they stay in that folder, and later runs reuse them.
Times are elapsed times, so use an idle machine. It needs the extra ``data``.
"""

from __future__ import annotations

import argparse
import re
import sys
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from reading_market import MIN_INVESTORS, market_in
from reading_questions import Question, all_questions
from reading_targets import print_targets
from reading_timer import Answer, RunningMarket, run_market, time_text

from p2pledger.lab.bench.interruption import run_script

_TOLERANCE: Final = 1.5
_NOISE_S: Final = {"command": 0.15, "route": 0.02}
"""A smaller excess is not reported. A command's start varies by this much."""


def _ask(market: RunningMarket, question: Question, options: argparse.Namespace) -> Answer:
    if question.address:
        answer = market.get(question.address, repeat=3)
    else:
        answer = market.run(*question.arguments, limit_s=options.limit_s)
    if options.verbose:
        print(f"{time_text(answer.seconds):>9}{answer.size:>12,} B  {question}  {answer.refusal}", file=sys.stderr)
    return answer


def _excess_s(question: Question, small: Answer, large: Answer) -> float:
    """Return how much longer the large market took than the growth of its answer explains, or 0 if that is little."""
    fair_s = small.seconds * max(1.0, large.size / max(1, small.size))
    is_clear = large.seconds > max(_TOLERANCE * fair_s, fair_s + _NOISE_S["route" if question.address else "command"])
    return large.seconds - fair_s if is_clear else 0.0


def print_growth(folder: Path, options: argparse.Namespace) -> bool:
    """Print the questions that grow faster than their answer, and return whether there is none."""
    wanted = [each for each in all_questions() if re.search(options.only, str(each))]
    questions, answers = [each for each in wanted if not each.missing], []
    for investors in options.investors // 10, options.investors:
        with run_market(market_in(folder, investors)) as market:
            answers.append([_ask(market, each, options) for each in questions])
    rows = list(zip(questions, *answers, strict=True))
    refused = [f"{question} ({large.refusal})" for question, small, large in rows if small.refusal and large.refusal]
    worst = sorted((row for row in rows if _excess_s(*row)), key=lambda row: -_excess_s(*row))
    print(f"{'small':>9}{'large':>9}{'time':>7}{'answer':>8}  question")
    for question, small, large in worst:
        growths = f"{large.seconds / small.seconds:6.1f}x{large.size / max(1, small.size):7.1f}x"
        note = f" ({large.refusal})" if large.refusal else ""
        print(f"{time_text(small.seconds):>9}{time_text(large.seconds):>9}{growths}  {question}{note}")
    print(f"{len(worst)} of {len(questions)} questions grow faster than their answer")
    unasked = [f"{each} (no {each.missing})" for each in wanted if each.missing]
    for title, listed in ("refused in both markets", refused), ("about business that this market lacks", unasked):
        print(f"{len(listed)} are {title}", *(listed if options.verbose else ()), sep="\n  ", file=sys.stderr)
    return not worst


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("mode", choices=("growth", "targets"))
    parser.add_argument("--investors", type=int, help="in the large market; each has ten trades")
    parser.add_argument("--only", default="", metavar="REGEX", help="only the questions or rows that match")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="where to keep the markets")
    parser.add_argument("--limit-s", type=float, default=120, help="after which growth ends a command")
    parser.add_argument("--verbose", action="store_true", help="print every time, and the questions without one")
    options = parser.parse_args()
    options.investors = options.investors or (20_000 if options.mode == "growth" else 100_000)
    if options.investors < (least := MIN_INVESTORS * (10 if options.mode == "growth" else 1)):
        parser.error(f"it needs at least {least:,} investors")
    with ExitStack() as stack:
        folder = options.keep or Path(stack.enter_context(TemporaryDirectory()))
        if options.mode == "growth":
            return 0 if print_growth(folder, options) else 1
        with run_market(market_in(folder, options.investors)) as market:
            return 0 if print_targets(market, options.investors, options.only) else 1


if __name__ == "__main__":
    run_script(main)
