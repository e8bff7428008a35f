"""The processor time of a purchase in ``typed_tickets.py``, beside that of the untyped ``examples/tickets.py``.

    python benchmarks/typed_calls.py

    client    checks, encodes and signs the call, in a sandbox
    node      executes it in a block of 200, with its signature and the state root

Both run in alternating rounds, and the median of the rounds' ratios counts. The last line is JSON. The exit code is 1
if the typed call costs more than 1.2 times the untyped one.
"""

from __future__ import annotations

import argparse
import json
import time
from pathlib import Path
from statistics import median
from typing import Final

import typed_tickets

from p2pledger.engine.system import cpu_model
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.machine import commit_of
from p2pledger.validation import Sandbox

MAX_RATIO: Final = 1.2
_BLOCK_CALLS: Final = 200
_PAY: Final = {typed_tickets.CASH: typed_tickets.PRICE}
_UNTYPED: Final = f"{Path(__file__).parents[1] / 'examples/tickets.py'}:Tickets"


def sign_purchase(sandbox: Sandbox, seat: str, *, is_typed: bool) -> bytes:
    if is_typed:
        return sandbox.sign_call(typed_tickets.Tickets.buy.prepare(seat, typed_tickets.Fare.FULL), by="alice", pay=_PAY)
    return sandbox.sign_call("buy", by="alice", seat=seat, pay=_PAY)


def time_block(sandbox: Sandbox, *, is_typed: bool) -> dict[str, float]:
    """Return the microseconds of one call on each side. The sandbox runs no invariant, as a node does not."""
    began_s = time.process_time()
    calls = [sign_purchase(sandbox, f"S{number}", is_typed=is_typed) for number in range(_BLOCK_CALLS)]
    client_s, block, chain = time.process_time() - began_s, sandbox.build(calls), sandbox.copy()
    began_s = time.process_time()
    result = super(Sandbox, chain).execute(block)
    node_s = time.process_time() - began_s
    assert all(receipt.succeeded for receipt in result.receipts())
    return {"client": 1e6 * client_s / _BLOCK_CALLS, "node": 1e6 * node_s / _BLOCK_CALLS}


def main() -> int:
    parser = argparse.ArgumentParser(description="The cost of a typed call of an application, beside an untyped one.")
    parser.add_argument("--rounds", type=int, default=25)
    if (rounds := parser.parse_args().rounds) < 1:
        parser.error("--rounds must be positive")
    typed, untyped = (
        Sandbox(["alice"], {typed_tickets.CASH: 10**9}, application=each, check_determinism=False)
        for each in (f"{typed_tickets.__file__}:Tickets", _UNTYPED)
    )
    runs = [(time_block(typed, is_typed=True), time_block(untyped, is_typed=False)) for _ in range(rounds)]
    print(f"{cpu_model()}; p2pledger {commit_of()}")
    figures, has_missed = {}, False
    for side in "client", "node":
        typed_us, untyped_us = (median(run[index][side] for run in runs) for index in (0, 1))
        figures[side] = {"typed_us": round(typed_us, 1), "untyped_us": round(untyped_us, 1)}
        ratio = median(ours[side] / theirs[side] for ours, theirs in runs)
        has_missed |= ratio > MAX_RATIO
        verdict = f"ratio {ratio:.2f}, target at most {MAX_RATIO}{', MISSED' * (ratio > MAX_RATIO)}"
        print(f"{side:<7} typed {typed_us:.1f} µs, untyped {untyped_us:.1f} µs; {verdict}")
    print(json.dumps({"software": {"p2pledger": commit_of()}, "figures": figures}))
    return int(has_missed)


if __name__ == "__main__":
    run_script(main)
