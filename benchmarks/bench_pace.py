"""What the pace of blocks gains in latency, and costs in disk space.

    python benchmarks/bench_pace.py loop
    python benchmarks/bench_pace.py disk

``loop`` times one client that pays one validator's network in a loop. ``disk`` offers trades to four validators at
random moments, and measures the growth of one archive's blocks. Both alternate between the default pace and a floor of
20 ms. ``--intervals`` names other floors.
"""

from __future__ import annotations

import argparse
import random
import statistics
import tempfile
import time
from pathlib import Path
from typing import Final

import trio

from p2pledger import Cluster
from p2pledger.primitives.chain.pace import NEW_NETWORK_INTERVAL_MS

_DAY_S: Final = 86_400
_WARMUP_PAYMENTS: Final = 50


async def time_loop(interval_ms: int, seconds: float) -> str:
    latencies_ms: list[float] = []
    async with Cluster(1, seed=7, index=False, overrides={"block_interval_ms": interval_ms}) as cluster:
        ledger = await cluster.ledger("broker-1")
        end_s = time.perf_counter() + seconds
        while (began_s := time.perf_counter()) < end_s or len(latencies_ms) <= _WARMUP_PAYMENTS:
            (await ledger.transfer("broker-1", "broker-2", "CNY@ICBC", "0.01")).check()
            latencies_ms.append(1_000 * (time.perf_counter() - began_s))
    return f"median {statistics.median(latencies_ms[_WARMUP_PAYMENTS:]):.1f} ms"


async def trade(directory: Path, interval_ms: int, rate_per_s: int, seconds: float) -> tuple[int, int]:
    """Run the cluster of this directory, and return its final height and the bytes of one node's blocks."""
    chance, overrides = random.Random(7), {"block_interval_ms": interval_ms}
    async with Cluster(4, seed=7, directory=directory, index=False, overrides=overrides) as cluster:
        ledger, store = await cluster.ledger("broker-1"), cluster.log_path(cluster.nodes[0]).parent

        async def sell(number: int) -> None:
            seller, buyer = ("broker-1", "broker-2")[:: 1 if number % 2 else -1]
            (await ledger.trade(seller, buyer, "CND100000017@CSDC", 1, price="100 CNY@ICBC")).check()

        async with trio.open_nursery() as nursery:
            due_s = trio.current_time()
            for number in range(round(rate_per_s * seconds)):
                await trio.sleep_until(due_s := due_s + chance.expovariate(rate_per_s))
                nursery.start_soon(sell, number)
        height = await ledger.client.final_height()
    return height, sum(path.stat().st_size for path in store.glob("chain.db*"))


async def measure_disk(interval_ms: int, rate_per_s: int, seconds: float) -> str:
    with tempfile.TemporaryDirectory() as folder:
        first_height, first_bytes = await trade(Path(folder, "cluster"), interval_ms, rate_per_s, 2)
        height, size_bytes = await trade(Path(folder, "cluster"), interval_ms, rate_per_s, seconds)
    blocks, grown_bytes = height - first_height, size_bytes - first_bytes
    return (
        f"{rate_per_s} trades/s: {blocks / seconds:.0f} blocks/s, {grown_bytes / blocks:,.0f} bytes a block, "
        f"{grown_bytes / seconds * _DAY_S / 1e9:.1f} GB a day"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("measurement", choices=("loop", "disk"))
    parser.add_argument("--intervals", type=int, nargs="+", default=[NEW_NETWORK_INTERVAL_MS, 20], metavar="MS")
    parser.add_argument("--rates", type=int, nargs="+", default=[10, 100])
    parser.add_argument("--seconds", type=float, default=20.0)
    parser.add_argument("--rounds", type=int, default=1)
    options = parser.parse_args()
    for interval_ms in options.intervals * options.rounds:
        if options.measurement == "loop":
            print(f"floor {interval_ms} ms: {trio.run(time_loop, interval_ms, options.seconds)}", flush=True)
            continue
        for rate_per_s in options.rates:
            print(f"floor {interval_ms} ms, {trio.run(measure_disk, interval_ms, rate_per_s, options.seconds)}")


if __name__ == "__main__":
    main()
