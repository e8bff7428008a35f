"""Measures RSCoin payments through real mintettes (docs/market/rscoin.md).

    python benchmarks/bench_rscoin.py [--payments 20000] [--shards 1 2 4] [--batch 256]

Each payment has one input and two outputs, and is signed beforehand. One client sends batches through both phases,
over TLS on loopback, to mintette processes that sync their logs. A payment counts when the client has verified a quorum
of commits. The bank's audit then has to find every payment and the opening total.

The exit code is 1 if the audit does not, or if one shard takes fewer than ``--target`` payments a second.
"""

from __future__ import annotations

import argparse
import random
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent))

import trio

from p2pledger.client.access.directory import usage_of
from p2pledger.lab.bench.interruption import run_script
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.rscoin import SHARD_SIZE, Note
from p2pledger.services.rscoin.audit import audit
from p2pledger.services.rscoin.committee import address_of, committee_of
from p2pledger.services.rscoin.local import local_mintettes
from p2pledger.services.rscoin.protocol import MAX_STATEMENTS, Output, Payment, Period, by_shard, root_of, total_of

_IN_FLIGHT = 3


async def measure(folder: Path, shards: int, count: int, batch: int) -> float:
    """Print one line of the table, and return the payments a second; 0 if the audit disagrees."""
    rng = random.Random(1)
    bank, scheme = Keypair.from_seed(rng.randbytes(32)), rng.randbytes(32)
    payers = [Keypair.from_seed(rng.randbytes(32)) for _ in range(count)]
    notes = [Note(rng.randbytes(33), payer.public_key, 1_000).encode() for payer in payers]
    numbers, opening = range(shards * SHARD_SIZE), by_shard(notes, shards)
    with local_mintettes(folder, scheme, bank.public_key) as mintettes:
        addresses = tuple(map(address_of, await mintettes.start(*numbers)))
        period = Period(scheme, 1, addresses, tuple(map(root_of, opening)))
        payments = [
            Payment.signed(period.id, payer, [note], [Output(rng.randbytes(32), 300), Output(payer.public_key, 700)])
            for payer, note in zip(payers, notes, strict=True)
        ]
        batches, refused = (payments[at : at + batch] for at in range(0, count, batch)), set[bytes]()
        async with committee_of(period, bank) as committee:

            async def send() -> None:
                for each in batches:
                    refused.update((await committee.settle(each)).refused)

            await committee.start(opening)
            before = [usage_of(mintettes.processes[number].pid).cpu_s for number in numbers]
            began_s, client_s = time.perf_counter(), time.process_time()
            async with trio.open_nursery() as nursery:
                for _ in range(_IN_FLIGHT):
                    nursery.start_soon(send)
            await committee.drain()
            elapsed_s, client_s = time.perf_counter() - began_s, time.process_time() - client_s
            used_s = [usage_of(mintettes.processes[number].pid).cpu_s - before[number] for number in numbers]
            logs = await committee.seal()
    audit_s = time.process_time()
    result = audit(period, notes, logs)
    audit_s = time.process_time() - audit_s
    costs = (max(used_s), client_s, sum(used_s) + client_s, audit_s)
    print(f"{shards:>6} {count / elapsed_s:>11,.0f}", *(f"{each / count * 1e6:>12.1f}" for each in costs), flush=True)
    is_whole = (len(refused), result.payments, total_of(result.notes)) == (0, count, total_of(notes))
    if not is_whole:
        print(f"{len(refused)} payments were refused, and the audit found {result.payments} of {count}")
    return count / elapsed_s * is_whole


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--payments", type=int, default=20_000)
    parser.add_argument("--shards", type=int, nargs="+", default=[1, 2, 4], choices=range(1, 9))
    parser.add_argument("--batch", type=int, default=MAX_STATEMENTS, help=f"at most {MAX_STATEMENTS}")
    parser.add_argument("--target", type=float, default=2_000)
    options, is_met = parser.parse_args(), True
    if options.payments < 1 or not 0 < options.batch <= MAX_STATEMENTS:
        parser.error(f"--payments must be positive, and --batch from 1 to {MAX_STATEMENTS}")
    print(f"{'':18} processor microseconds per payment")
    print("shards  payments/s", *(f"{title:>12}" for title in ("one mintette", "client", "all of them", "audit")))
    for shards in options.shards:
        with tempfile.TemporaryDirectory(prefix="p2pledger-rscoin-") as folder:
            rate = trio.run(measure, Path(folder), shards, options.payments, options.batch)
        is_met &= rate > (options.target if shards == 1 else 0)
    return int(not is_met)


if __name__ == "__main__":
    run_script(main)
