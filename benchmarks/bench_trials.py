"""A validator's processor time for each call of an application, by where the node tries the calls.

    python benchmarks/bench_trials.py [--in-flight 500]

    release     release 0.7.0 in Python 3.11 (--release-python), which tries some calls in place
    metered     this checkout, likewise
    unmetered   a version of rules 9, which tries the same calls in a worker
    library     a metered version that imports a library, which tries every call in a worker

The time includes the node's child processes. The rounds alternate between the versions, and the figures are their
medians. The exit code is 1 if the metered or the unmetered version costs a tenth more than the release.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import Final

import trio

import p2pledger
from p2pledger.engine.system import child_pids, process_status

_MAX_RATIO: Final = 1.1
_RELEASE_PYTHON: Final = str(Path(__file__).parents[1] / "build/python3.11/bin/python3.11")
"""The one that ``.ci/install`` provides. It also runs this file, whose syntax must therefore be that of Python 3.11."""
_VERSIONS: Final = {"metered": (10, ""), "unmetered": (9, ""), "library": (10, "import difflib")}
_SOURCE: Final = """
from p2pledger.application import Application, Context, Reject, transaction

class Seats(Application):
    @transaction
    def take(self, ctx: Context, seat: int) -> None:
        if seat in ctx.store:
            raise Reject("taken")
        ctx.store[seat] = ctx.sender
        ctx.store["taken"] = ctx.store.get("taken", 0) + 1
"""


def processor_s(pid: int) -> float:
    return sum(status.cpu_s for each in (pid, *child_pids(pid)) if (status := process_status(each)))


async def measure_call_us(version: str, calls: int, in_flight: int) -> float:
    async def take(seats: Iterator[int]) -> None:
        for seat in seats:
            await ledger.call("take", by="alice", seat=seat)

    rules, imports = _VERSIONS[version]
    with tempfile.TemporaryDirectory() as folder:
        (path := Path(folder) / "seats.py").write_text(imports + _SOURCE)
        async with p2pledger.Cluster(1, application=f"{path}:Seats", rules=rules, index=False) as cluster:
            ledger, process = await cluster.ledger("alice"), cluster.ps()[0].process
            assert process is not None
            await take(iter(range(-20, 0)))
            began_s, seats = processor_s(process.pid), iter(range(calls))
            async with trio.open_nursery() as nursery:
                for _ in range(in_flight):
                    nursery.start_soon(take, seats)
            return (processor_s(process.pid) - began_s) / calls * 1e6


def main() -> int:
    parser = argparse.ArgumentParser(description="The cost of trying an application's calls in a worker.")
    parser.add_argument("--release", default="fe8463c5", help="a commit, or a folder with an optimised core")
    parser.add_argument("--release-python", default=_RELEASE_PYTHON, help="an interpreter with the release's libraries")
    parser.add_argument("--calls", type=int, default=5_000)
    parser.add_argument("--in-flight", type=int, default=500)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only", choices=_VERSIONS, help="print the microseconds of this version alone")
    options = parser.parse_args()
    if options.only:
        print(trio.run(measure_call_us, options.only, options.calls, options.in_flight))
        return 0
    from against_release import core_of, python_in, require_python, source_of

    python = require_python(options.release_python)
    core_of(source := source_of(options.release, python), python)
    command = [*python_in(source, __file__, python=python), *sys.argv[1:], "--only", "unmetered"]
    runs_us: dict[str, list[float]] = {name: [] for name in ("release", *_VERSIONS)}
    for _ in range(options.rounds):
        runs_us["release"].append(float(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout))
        for name in _VERSIONS:
            runs_us[name].append(trio.run(measure_call_us, name, options.calls, options.in_flight))
    costs_us = {name: median(runs) for name, runs in runs_us.items()}
    for name, cost_us in costs_us.items():
        print(f"{name:<10} {cost_us:6.0f} us a call, {cost_us / costs_us['release']:.2f} times the release")
    return max(costs_us["metered"], costs_us["unmetered"]) > _MAX_RATIO * costs_us["release"]


if __name__ == "__main__":
    sys.exit(main())
