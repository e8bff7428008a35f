"""One side of ``bench_metering.py cost``. It uses only calls that release 0.7.0 has, and the syntax of Python 3.11.

For each line on stdin, it executes a block of ticket purchases and one of wake-ups. It prints the processor time of a
call and of a wake-up, in microseconds.
"""

from __future__ import annotations

import sys
import time
from pathlib import Path
from typing import Any, Final

import p2pledger
from p2pledger.validation import Sandbox

TICKETS: Final = f"{Path(p2pledger.__file__).parents[1] / 'examples/tickets.py'}:Tickets"
CASH: Final = "EUR@BANK"
_COUNT: Final = 500
_HOUR_MS: Final = 3_600_000


def open_sandbox() -> Sandbox:
    return Sandbox(["alice"], {CASH: 10**9}, application=TICKETS, check_determinism=False)


def time_block_us(sandbox: Sandbox, block: Any) -> float:
    """Return the processor time for each call or wake-up of a block. Each of them must emit an event."""
    chain, began_s = sandbox.copy(), time.process_time()
    super(Sandbox, chain).execute(block)  # A node does not run the invariants.
    elapsed_s = time.process_time() - began_s
    assert [event.name for event in chain.application_events()] in (["sold"] * _COUNT, ["released"] * _COUNT)
    return elapsed_s * 1e6 / _COUNT


def main() -> None:
    seats, buying, holding = [f"S{number}" for number in range(_COUNT)], open_sandbox(), open_sandbox()
    purchases = buying.build([buying.sign_call("buy", by="alice", seat=seat, pay={CASH: 25}) for seat in seats])
    holding.execute(holding.build([holding.sign_call("hold", by="alice", seat=seat) for seat in seats]))
    releases = holding.build(time_ms=holding.time_ms + _HOUR_MS)
    for _ in sys.stdin:
        print(time_block_us(buying, purchases), time_block_us(holding, releases), flush=True)


if __name__ == "__main__":
    main()
