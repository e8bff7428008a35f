"""The application ``examples/tickets.py`` on four validators, beside CometBFT with the same class over ABCI.

    python benchmarks/peer_abci.py                       # needs go; about five minutes once CometBFT is built
    python benchmarks/peer_abci.py --programs DIR        # DIR: the programs that peer_cometbft.py has built
    python benchmarks/peer_abci.py --typed               # the class of typed_tickets.py, for latency and rate
    python benchmarks/peer_abci.py --parts rows          # needs no go

    latency   the median at 100 calls a second, in alternating runs
    rate      the most calls answered in a second, over offers that rise until a system falls behind
    rows      the CPU time of a call in a sandbox with a thousand rows, and with a million

Both sides get the same calls at the same moments, each with one Ed25519 signature. CometBFT is tuned as in
``peer_cometbft.py``, and does not recheck its mempool or index transactions. ``abci_tickets.py`` is its application.

The last line is JSON. The exit code is 1 if a ratio misses its target.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import subprocess
import sys
import tempfile
import time
from base64 import b64encode
from collections.abc import Callable, Mapping
from dataclasses import asdict
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

import msgpack
import peer_cometbft
from abci_tickets import HEAD_BYTES, TICKETS, TYPED_TICKETS

from p2pledger.cli.output import echo
from p2pledger.engine.directory.applications import read_application
from p2pledger.engine.system import cpu_model
from p2pledger.lab.application_calls import Workload
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.machine import commit_of
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.tables import histogram_of
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.validation import Sandbox

Runner = Callable[[int, float], Mapping[str, Any]]
"""Runs one system at a rate, for some seconds."""
OURS, PEER = "p2pledger", "CometBFT"
SETTINGS: Final = {"mempool.recheck": "false", "tx_index.indexer": "null"}
TARGETS: Final = {"latency": (0.0, 0.4), "rate": (3.0, float("inf")), "rows": (0.0, 2.0)}
_WARMUP_S: Final = 2.0
_RISE: Final = 1.3
_MAX_OFFERS: Final = 5
_BLOCK_CALLS: Final = 200
_FILLED: Final = """

class Filled(Tickets):
    every_ticket_is_paid = None

    def setup(self, ctx):
        for number in range({rows}):
            ctx.store["seat", f"S{{number}}"] = {{"holder": Account(bytes(32)), "ticket": number}}
"""


def our_run(application: str, rate: int, seconds: float) -> Mapping[str, Any]:
    plan = plan_of(application, rate, seconds)
    run = fresh_run("settling", asdict(plan), peer_cometbft.Steps())
    if run["faults"]:
        raise P2PLedgerError("; ".join(run["faults"]))
    return run


def sign_peer_calls(application: str, seed: int, count: int) -> list[bytes]:
    keys, transactions = [Keypair.generate() for _ in range(8)], []
    workload = Workload(read_application(application), seed, count)
    for number in range(count):
        call = workload.take().operation
        key, head = keys[number % len(keys)], b"%0*d=" % (HEAD_BYTES - 1, number)
        body = msgpack.packb([key.public_key, call.method, call.arguments, sum(each.amount for each in call.payments)])
        transactions.append(head + key.sign(head + body) + body)
    return transactions


def peer_run(programs: Path, application: str, rate: int, seconds: float) -> Mapping[str, Any]:
    plan = plan_of(application, rate, seconds)
    transactions = [b64encode(each).decode() for each in sign_peer_calls(application, plan.seed, len(plan.moments()))]
    server: list[str | Path] = [sys.executable, Path(__file__).with_name("abci_tickets.py"), application]
    settings = peer_cometbft.tuned_for(plan) | SETTINGS
    with peer_cometbft.validators(plan.validators, settings, programs, server) as (pids, addresses):
        return peer_cometbft.run_client(programs / "peer_cometbft", plan, 0, pids, addresses, transactions)


def plan_of(application: str, rate: int, seconds: float) -> Plan:
    return Plan(f"application:{application}", f"fixed:{rate}", _WARMUP_S + seconds, _WARMUP_S, limit_s=3.0).check()


def latencies_ms(runners: Mapping[str, Runner], rounds: int) -> dict[str, float]:
    medians: dict[str, list[float]] = {system: [] for system in runners}
    for _ in range(rounds):
        for system, run in runners.items():
            medians[system].append(histogram_of(run(100, 5.0)).milliseconds(0.5) or float("inf"))
            echo(f"{system}: p50 {medians[system][-1]:.1f} ms at 100 calls a second")
    return {system: median(found) for system, found in medians.items()}


def best_rate(system: str, runner: Runner, offer: int, seconds: float) -> float:
    """Return the highest rate of answers, from rising offers, or from falling ones if the first is too high."""
    best, verdicts = 0.0, set()
    for _ in range(_MAX_OFFERS):
        run = runner(offer, seconds)
        # Our figure has only successes, and CometBFT's also the calls that the application rejects.
        successes = run["committed"] / (run["committed"] + sum(run["rejected"].values())) if run["committed"] else 1.0
        answered = min(offer, run["committed_per_s"] / successes)
        echo(f"{system}: {answered:,.0f} of {offer:,} calls a second, p50 {histogram_of(run).milliseconds(0.5)} ms")
        best, has_kept_up = max(best, answered), answered >= 0.95 * offer
        verdicts.add(has_kept_up)
        if len(verdicts) == 2:
            return round(best)
        offer = round(offer * _RISE if has_kept_up else offer / _RISE)
    raise P2PLedgerError(f"the limit of {system} was not found", hint="Begin with other --offers")


def call_costs_us() -> dict[str, float]:
    """Return the CPU time of one purchase, with its signature and the state root. The seats are scattered."""
    sandboxes, source, chance = {}, read_application(TICKETS).source.decode(), random.Random(1)
    with tempfile.TemporaryDirectory() as folder:
        for rows in 1_000_000, 1_000:
            (path := Path(folder, f"{rows}.py")).write_text(source + _FILLED.format(rows=rows))
            sandboxes[rows] = Sandbox(
                ["alice"], {"EUR@BANK": 10**9}, application=f"{path}:Filled", check_determinism=False
            )
    costs_us: dict[int, list[float]] = {rows: [] for rows in sandboxes}
    for _ in range(9):
        for rows, filled in sandboxes.items():
            sandbox, seats = filled.copy(), [f"S{number}+" for number in chance.sample(range(rows), _BLOCK_CALLS)]
            calls = [sandbox.sign_call("buy", by="alice", seat=seat, pay={"EUR@BANK": 25}) for seat in seats]
            block, began_s = sandbox.build(calls), time.process_time()
            result = sandbox.execute(block)
            costs_us[rows].append(1e6 * (time.process_time() - began_s) / _BLOCK_CALLS)
            assert all(receipt.succeeded for receipt in result.receipts())
    return {f"{rows:,} rows": round(median(found), 1) for rows, found in costs_us.items()}


def main() -> int:
    parser = argparse.ArgumentParser(description="A Python application on p2pledger, beside CometBFT with ABCI.")
    add = parser.add_argument
    add("--parts", nargs="+", choices=TARGETS, default=list(TARGETS))
    add("--rounds", type=int, default=3, help="runs of each system for the latency")
    add("--seconds", type=float, default=10.0, help="of each run for the rate, after the warm-up")
    add("--offers", nargs=2, type=int, default=[2_400, 650], metavar=("OURS", "PEER"), help="the first rates")
    add("--typed", action="store_true", help="run the class of typed_tickets.py")
    add("--programs", default="", metavar="DIR", help="use the programs there, and build nothing")
    options = parser.parse_args()
    if min(options.rounds, options.seconds, *options.offers) <= 0:
        parser.error("--rounds, --seconds and --offers must be positive")
    figures, version = {}, "not run"
    try:
        if set(options.parts) != {"rows"}:
            programs, version = peer_cometbft.programs_in(options.programs)
            tickets = TYPED_TICKETS if options.typed else TICKETS
            runners: dict[str, Runner] = {OURS: partial(our_run, tickets), PEER: partial(peer_run, programs, tickets)}
        if "latency" in options.parts:
            figures["latency"] = latencies_ms(runners, options.rounds)
        if "rate" in options.parts:
            starts = zip(runners.items(), options.offers, strict=True)
            figures["rate"] = {name: best_rate(name, run, offer, options.seconds) for (name, run), offer in starts}
        if "rows" in options.parts:
            figures["rows"] = call_costs_us()
    except (P2PLedgerError, subprocess.CalledProcessError) as error:
        sys.exit(f"peer_abci: {error}")
    print(f"{cpu_model()}, {len(os.sched_getaffinity(0))} cores; CometBFT {version}, p2pledger {commit_of()}")
    units, has_missed = {"latency": "ms", "rate": "calls/s", "rows": "µs"}, False
    for part, values in figures.items():
        (first, second), (low, high) = values.values(), TARGETS[part]
        is_met = low <= first / second <= high
        has_missed |= not is_met
        both = ", ".join(f"{name} {value:,g} {units[part]}" for name, value in values.items())
        target = f"at least {low:g}" if low else f"at most {high:g}"
        print(f"{part:<8} {both}; ratio {first / second:.2f}, target {target}{'' if is_met else ', MISSED'}")
    print(json.dumps({"software": {"cometbft": version, "p2pledger": commit_of()}, "figures": figures}))
    return int(has_missed)


if __name__ == "__main__":
    run_script(main)
