"""Measures the memory of a two-sided trade, and the cost of retiring it (docs/market/retention.md).

    python benchmarks/bench_retention.py [--trades 10000] [--days 24] [--cycle 2] [--rules 7]

Each day has the same number of trades, which settle ``cycle`` days later. Records stay for two days, and identifiers
for 30. Every day is a business day. Memory is the resident size of this process, which needs Linux; it includes the
free nodes that the allocator keeps. Times are processor time, and include the hashing of the state.
"""

from __future__ import annotations

import argparse
import resource
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent))

from p2pledger.engine.ledger.tables import Table
from p2pledger.lab.bench.interruption import run_script
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.market.market_world import BOND, CASH, World, account, founded
from tests.market.trading import TODAY, at, dvp, instruct

_RETENTION_DAYS = 2
_TRADES_IN_TRANSACTION = 100


def resident_bytes() -> int:
    return int(Path("/proc/self/statm").read_text(encoding="ascii").split()[1]) * resource.getpagesize()


def enter_trades(world: World, day: int, count: int, cycle: int) -> None:
    for first in range(0, count, _TRADES_IN_TRANSACTION):
        operations = []
        for number in range(first, min(count, first + _TRADES_IN_TRANSACTION)):
            legs = dvp(quantity=100, price=100_000 + number)
            terms = {"reference": f"{day}-{number:010}", "trade_day": day, "settle_day": day + cycle}
            operations += [instruct("alice", legs, "bob", **terms), instruct("bob", legs, "alice", **terms)]
        time_ms = max(world.now_ms + 1, at(day, 10))
        if not world.outcome([world.signed(operations, "alice", "bob")], at_ms=time_ms).receipt(0).succeeded:
            raise SystemExit("a trade was refused")


def run_until(world: World, end_ms: int) -> tuple[list[float], int]:
    """Return the seconds of each block that only swept, and the rows that these retired."""
    seconds, rows = [], 0
    while (due_ms := next_work_ms(world.version)) is not None and due_ms < end_ms:
        start = time.thread_time()
        due = world.wait_until(max(due_ms, world.now_ms + 1)).due
        if not due.cost:
            seconds.append(time.thread_time() - start)
            rows += len(due.swept.retired)
    return seconds, rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trades", type=int, default=10_000, help="Trades of one day.")
    parser.add_argument("--days", type=int, default=24)
    parser.add_argument("--cycle", type=int, default=2, help="Days from trade to settlement.")
    parser.add_argument("--rules", type=int, default=NEWEST_RULES, help="The rules version, at least 5.")
    options = parser.parse_args()
    world = founded(rules_version=options.rules)
    world.set_parameters(retention_days=_RETENTION_DAYS)
    world.checked = world.witnessed = False
    world.do([Issue(BOND, account("alice"), 10**15), Issue(CASH, account("bob"), 10**17)], "issuer", "icbc")
    enter_trades(world, TODAY, _TRADES_IN_TRANSACTION, 0)
    sizes = [resident_bytes()]
    print("day  instructions     MiB  bytes a new trade  sweep: blocks  longest ms  us a row")
    for day in range(1, options.days + 1):
        seconds, rows = run_until(world, at(TODAY + day, 10))
        enter_trades(world, TODAY + day, options.trades, options.cycle)
        sizes.append(resident_bytes())
        print(
            f"{day:3} {world.version.count(Table.INSTRUCTIONS):13,} {(sizes[-1] - sizes[0]) / 2**20:7.1f} "
            f"{(sizes[-1] - sizes[-2]) / options.trades:18,.0f} {len(seconds):14} "
            f"{1e3 * max(seconds, default=0):11.1f} {1e6 * sum(seconds) / rows if rows else 0:9.1f}",
            flush=True,
        )
    if options.days > (steady := options.cycle + _RETENTION_DAYS + 2):
        growth = (sizes[-1] - sizes[steady]) / (options.days - steady) / options.trades
        print(f"after day {steady} memory grew by {growth:.0f} bytes for each retired trade")


if __name__ == "__main__":
    run_script(main)
