"""What reports, audit trails and incoming messages cost: python benchmarks/bench_reports.py [--trades N].

Twelve venues instruct and settle trades in one bond on a cluster of one validator. Each command then runs as a process
of its own; its processor time includes the start of the interpreter.
"""

import argparse
import os
import resource
import subprocess
import sys
import time
from pathlib import Path

import trio

from p2pledger.client.access.consortium import Consortium, MemberPlan
from p2pledger.cluster.local import Cluster
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin, Settle
from p2pledger.primitives.names import account_named, asset_id
from p2pledger.primitives.text.dates import day_text
from p2pledger.services.iso20022.example import example

BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"
VENUES = [f"VENUE-{letter}" for letter in "ABCDEFGHJKMN"]
BROKERS = [f"broker-{number}" for number in range(1, 9)]
AT_ONCE = 100


async def trade(cluster: Cluster, count: int) -> None:
    ledger, consortium = await cluster.ledger("CSDC"), Consortium.load(cluster.directory)
    for venue in VENUES:
        allowed = [("authorise_venue", {"account": broker, "venue": venue, "on": True}) for broker in BROKERS]
        admitted = "set_venue", {"by": "CSDC", "asset": BOND, "venue": venue, "on": True}
        (await ledger.all_of([admitted, *allowed])).check()
    for first in range(0, count, AT_ONCE):
        signed, day = [], int(time.time()) // 86_400
        for number in range(first, min(count, first + AT_ONCE)):
            venue = VENUES[number % len(VENUES)]
            by, seller, buyer = map(account_named, (venue, BROKERS[number % 8], BROKERS[(number + 1) % 8]))
            legs = Leg(seller, buyer, asset_id(BOND), 1), Leg(buyer, seller, asset_id(CASH), 10_000)
            instruct = Instruct(by, os.urandom(16), Origin.VENUE, b"", f"T-{number}", day, day, "", 0, 2, legs)
            draft = await ledger.client.draft([instruct, Settle(instruct.id, by)], by)
            signed.append(draft.sign([consortium.keypair(venue)]))
        height = max(each.check().height for each in await ledger.client.submit_and_wait(signed, timeout_s=60))
    await ledger.events("CSDC", after=height, until=height + 1).page()  # Until the index has it all.


def measure(directory: Path, command: str) -> None:
    before, begun_s = resource.getrusage(resource.RUSAGE_CHILDREN), time.monotonic()
    arguments = [sys.executable, "-m", "p2pledger", *command.split(), "-d", "."]
    done = subprocess.run(arguments, cwd=directory, capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(done.stderr)
    cpu_s = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - sum(before[:2])
    lines = len(done.stdout.splitlines())
    print(f"{command:<40}{cpu_s:6.1f} s processor {time.monotonic() - begun_s:6.1f} s clock {lines:>9,} lines")


async def main(trades: int, messages: int) -> None:
    async with Cluster(1, seed=7, index=True, members=[MemberPlan(name, ("venue",)) for name in VENUES]) as cluster:
        await trade(cluster, trades)
        folder, text = cluster.directory / "incoming", example(day_text(int(time.time()) // 86_400 + 1))
        folder.mkdir()
        for number in range(messages):
            (folder / f"{number}.xml").write_bytes(text.replace(b"SELL-1", b"SELL-%d" % number))
        print(f"{trades:,} trades of {len(VENUES)} venues, {messages:,} messages")
        for command in (
            *(f"report {name} --csv" for name in ("feed", "venues", "fails --from 0", "exposure", "transactions")),
            "audit trail T-0 --proof one.trail",
            "audit trail broker-1",
            "audit trail broker-1 --proof many.trail",
            "audit verify many.trail",
            "message in incoming",
        ):
            await trio.to_thread.run_sync(measure, cluster.directory, command)
        for path in cluster.directory.glob("*.trail"):
            print(f"{path.name}: {path.stat().st_size:,} bytes")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--trades", type=int, default=10_000)
    parser.add_argument("--messages", type=int, default=200)
    given = parser.parse_args()
    trio.run(main, given.trades, given.messages)
