"""The cost of metering an application, and the latency of one member beside another's flood of heavy calls.

    python benchmarks/bench_metering.py cost       processor time of a ticket's call, with and without metering
    python benchmarks/bench_metering.py flood      latency on four validators; it needs an idle machine

``cost`` executes the same blocks under rules version 9, which runs the code as release 0.7.0 does, and under the newest
rules, in alternating runs. Metering must cost at most a tenth more. In ``flood`` the median must be at most 0.3 s.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
import time
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Final

import trio

import p2pledger
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.validation import Sandbox

TICKETS: Final = f"{Path(__file__).parents[1] / 'examples/tickets.py'}:Tickets"
CASH: Final = "EUR@BANK"
_BLOCK_CALLS: Final = 500
_MAX_COST_RATIO: Final = 1.1
_MAX_MEDIAN_S: Final = 0.3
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


def measure_cost(runs: int) -> bool:
    times_us: dict[int, list[float]] = {9: [], NEWEST_RULES: []}
    blocks = {}
    for rules in times_us:
        sandbox = Sandbox(["alice"], {CASH: 10**9}, application=TICKETS, rules=rules, check_determinism=False)
        calls = [sandbox.sign_call("buy", by="alice", seat=f"S{n}", pay={CASH: 25}) for n in range(_BLOCK_CALLS)]
        blocks[rules] = sandbox, sandbox.build(calls)
    for _ in range(runs):
        for rules, (sandbox, block) in blocks.items():
            chain, began_s = sandbox.copy(), time.process_time()
            result = super(Sandbox, chain).execute(block)  # A node does not run the invariants.
            times_us[rules].append((time.process_time() - began_s) * 1e6 / _BLOCK_CALLS)
            assert not result.refused()
    plain_us, metered_us = map(statistics.median, times_us.values())
    print(
        f"a call takes {plain_us:.0f} us without metering, and {metered_us:.0f} us with it: {metered_us / plain_us:.2f}"
    )
    return metered_us <= _MAX_COST_RATIO * plain_us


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
            p2pledger.Cluster(validators, directory=directory, application=f"{path}:Heavy"),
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
    parser.add_argument("--runs", type=int, default=15, help="blocks of each kind, for cost")
    parser.add_argument("--validators", type=int, default=4)
    parser.add_argument("--in-flight", type=int, default=1_000, help="heavy calls that wait at any time")
    parser.add_argument("--seconds", type=float, default=20)
    options = parser.parse_args()
    if options.what == "cost":
        return not measure_cost(options.runs)
    return not trio.run(measure_flood, options.validators, options.in_flight, options.seconds)


if __name__ == "__main__":
    sys.exit(main())
