"""The cost of metering an application, and the latency of one member beside another's flood of heavy calls.

    python benchmarks/bench_metering.py cost       processor time of a ticket's call and wake-up, against a release
    python benchmarks/bench_metering.py flood      latency on four validators; it needs an idle machine

``cost`` runs the ticket example in release 0.7.0, which it builds once, and in this checkout, in alternating runs. The
release runs in Python 3.11 (``--release-python``). Each side has its newest rules, so only ours meters. It must cost at
most a tenth more. In ``flood`` the median must be at most 0.3 s.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path
from subprocess import PIPE, Popen
from typing import Final

import trio
from against_release import REPOSITORY, core_of, python_in, require_python, source_of

import p2pledger

_MAX_COST_RATIO: Final = 1.1
_MAX_MEDIAN_S: Final = 0.3
_RELEASE_PYTHON: Final = str(REPOSITORY / "build/python3.11/bin/python3.11")
"""The one that ``.ci/install`` provides."""
_HEAVY: Final = """
from p2pledger.application import Application, Context, transaction

class Heavy(Application):
    @transaction
    def work(self, ctx: Context, number: int, rows: int, rounds: int) -> None:
        for row in range(rows):
            ctx.store[ctx.sender, row] = number
        for _ in range(rounds):
            pass
"""
_HEAVIEST: Final = {"rows": 990, "rounds": 30_000}
"""The arguments of a call that takes nearly all of its steps."""


def measure_cost(release: str, release_python: str, runs: int) -> bool:
    sides = (source_of(release, release_python), release_python), (REPOSITORY, sys.executable)
    for source, python in sides:
        core_of(source, python)
    with ExitStack() as stack:
        script = str(Path(__file__).with_name("metering_worker.py"))
        commands = (python_in(source, script, python=python) for source, python in sides)
        workers = [stack.enter_context(Popen(each, stdin=PIPE, stdout=PIPE, text=True)) for each in commands]
        rounds = [[run_once(worker) for worker in workers] for _ in range(1 + runs)][1:]  # The first warms up.
    ratios = []
    for column, name in enumerate(("call", "wake-up")):
        theirs_us, ours_us = (statistics.median(each[side][column] for each in rounds) for side in (0, 1))
        ratios.append(statistics.median(ours[column] / theirs[column] for theirs, ours in rounds))
        print(
            f"a {name} takes {theirs_us:.0f} us in {release}, and {ours_us:.0f} us here; median ratio {ratios[-1]:.2f}"
        )
    return max(ratios) <= _MAX_COST_RATIO


def run_once(worker: Popen[str]) -> list[float]:
    assert worker.stdin
    assert worker.stdout
    print(file=worker.stdin, flush=True)
    if not (line := worker.stdout.readline()):
        sys.exit("bench_metering: a worker has failed")
    return [float(each) for each in line.split()]


async def measure_flood(validators: int, in_flight: int, seconds: float) -> bool:
    numbers, latencies_s, heavy_calls = count(), [], 0

    async def flood(ledger: p2pledger.Ledger) -> None:
        nonlocal heavy_calls
        while True:
            with suppress(p2pledger.P2PLedgerError):
                await ledger.call("work", by="alice", number=next(numbers), timeout_s=10 * seconds, **_HEAVIEST)
                heavy_calls += 1

    with tempfile.TemporaryDirectory() as folder:
        (path := Path(folder) / "heavy.py").write_text(_HEAVY)
        directory = Path(folder) / "cluster"
        async with (
            p2pledger.Cluster(validators, directory=directory, application=f"{path}:Heavy", index=False),
            p2pledger.connect(directory, member="alice") as alice,
            p2pledger.connect(directory, member="bob") as bob,
            trio.open_nursery() as nursery,
        ):
            for _ in range(in_flight):
                nursery.start_soon(flood, alice)
            until_s = trio.current_time() + seconds
            while (began_s := trio.current_time()) < until_s:
                await bob.call("work", by="bob", number=next(numbers), rows=1, rounds=0)
                latencies_s.append(trio.current_time() - began_s)
                await trio.sleep(0.05)
            nursery.cancel_scope.cancel()
    median_s = statistics.median(latencies_s)
    print(f"beside {heavy_calls / seconds:.0f} heavy calls a second, with {in_flight} in flight,", end=" ")
    print(f"{len(latencies_s)} light calls have a median of {median_s:.3f} s, and at most {max(latencies_s):.3f} s")
    return median_s <= _MAX_MEDIAN_S


def main() -> int:
    parser = argparse.ArgumentParser(description="The cost of metering, and fairness between an application's callers.")
    parser.add_argument("what", choices=("cost", "flood"))
    parser.add_argument("--release", default="fe8463c5", help="for cost: a commit, or a folder with an optimised core")
    parser.add_argument("--release-python", default=_RELEASE_PYTHON, help="an interpreter with the release's libraries")
    parser.add_argument("--runs", type=int, default=100, help="blocks of each kind, for cost")
    parser.add_argument("--validators", type=int, default=4)
    parser.add_argument("--in-flight", type=int, default=1_000, help="heavy calls that wait at any time")
    parser.add_argument("--seconds", type=float, default=20)
    options = parser.parse_args()
    if options.what == "cost":
        return not measure_cost(options.release, require_python(options.release_python), options.runs)
    return not trio.run(measure_flood, options.validators, options.in_flight, options.seconds)


if __name__ == "__main__":
    sys.exit(main())
