"""Times what a developer waits for, in this checkout and in a release.

    python benchmarks/bench_start.py
    python benchmarks/bench_start.py --rows sandbox nodes --rounds 3 --release ../other-checkout

    holdings   the whole command, against a running validator of the same tree
    sandbox    a whole process that imports and creates a ``Sandbox`` with two funded accounts
    nodes      ``sync.Cluster(4)``, from entering its ``with`` until four processes have opened the sample market
    reset      the set-up of a test with the fixture ``p2pledger_cluster``, after a test that made a payment

Both trees have their bytecode compiled, and run on this Python and its libraries. They take turns, and a figure is the
median of the rounds. Use an idle machine.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Final

from against_release import REPOSITORY, source_of

from p2pledger.cli.output import table

_SANDBOX: Final = "from p2pledger.validation import Sandbox; Sandbox(['a', 'b'], {'EUR@BANK': 1})"
_NODES: Final = """
import time
from p2pledger import sync

cluster, began = sync.Cluster(4, seed=7), time.perf_counter()
with cluster:
    print(time.perf_counter() - began)
"""
_TESTS: Final = """
import pytest

@pytest.mark.parametrize("number", range(6))
def test_payment(p2pledger_cluster, number):
    assert p2pledger_cluster.ledger("broker-1").transfer("broker-1", "broker-2", "CNY@ICBC", "1").ok
"""


@dataclass(frozen=True, slots=True)
class Side:
    """A source tree, and the folder in which its programs run."""

    source: Path
    folder: Path

    def run(self, *arguments: str) -> str:
        variables = os.environ | {"PYTHONPATH": str(self.source), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        done = subprocess.run(
            [sys.executable, *arguments], cwd=self.folder, env=variables, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise SystemExit(f"{self.source}: {done.stdout}{done.stderr}")
        return done.stdout

    def elapsed_s(self, *arguments: str) -> float:
        began = time.perf_counter()
        self.run(*arguments)
        return time.perf_counter() - began


def time_reset(side: Side) -> float:
    (side.folder / "test_reset.py").write_text(_TESTS, encoding="utf-8")
    output = side.run("-m", "pytest", "-p", "p2pledger.pytest_plugin", "--durations=0", "-vv", "test_reset.py")
    return median(map(float, re.findall(r"([\d.]+)s setup .*\[[1-9]\]", output)))  # The first starts the cluster.


ROWS: Final[dict[str, Callable[[Side], float]]] = {
    "holdings": lambda side: side.elapsed_s("-m", "p2pledger", "holdings", "broker-1"),
    "sandbox": lambda side: side.elapsed_s("-c", _SANDBOX),
    "nodes": lambda side: float(side.run("-c", _NODES)),
    "reset": time_reset,
}


def measure(row: str, sides: list[Side], rounds: int) -> list[float]:
    """Return each side's median in seconds."""
    with ExitStack() as stack:
        for side in sides if row == "holdings" else ():
            stack.callback(side.run, "-m", "p2pledger", "cluster", "down")
            side.run("-m", "p2pledger", "cluster", "up", "--detach", "-n", "1", "--seed", "7")
        times = [[ROWS[row](side) for side in sides] for _ in range(rounds)]
    return [median(each) for each in zip(*times, strict=True)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=list(ROWS))
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--release", default="fe8463c5", help="a commit, or a source folder with its built core")
    options = parser.parse_args()
    lines = []
    with tempfile.TemporaryDirectory() as own, tempfile.TemporaryDirectory() as other:
        sides = [Side(REPOSITORY, Path(own)), Side(source_of(options.release), Path(other))]
        for side in sides:
            side.run("-m", "compileall", "-q", str(side.source / "p2pledger"))
        for row in options.rows:
            ours_s, theirs_s = measure(row, sides, options.rounds)
            lines.append([row, f"{ours_s:.2f} s", f"{theirs_s:.2f} s", f"{ours_s / theirs_s:.2f}"])
    titles = ["start of", "this checkout", "release", "ratio"]
    print(table(titles, lines, right=titles[1:]))


if __name__ == "__main__":
    main()
