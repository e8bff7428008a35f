"""What confirmation by several validators costs a client without its own node, in latency and rate.

    python benchmarks/bench_trust.py [--validators 4] [--seconds 5] [--rounds 3] [--calls 100]

One directory without a node connects to a local cluster in two ways, in alternating runs. *Trusted* names a validator
with ``node=``, and *confirmed* lets the client choose, so that enough validators must confirm each answer and outcome.

The latencies are medians of single calls on an otherwise idle network. A first payment includes connecting. The busy
read asks for a balance that changes in every block, while 16 tasks of another connection pay from it.
On a real network, each round trip adds the distance to the validators.
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final

import trio

import p2pledger
from p2pledger.cli.output import echo, table
from p2pledger.lab.bench.interruption import run_script

PAYER: Final = "broker-1"
_TASKS: Final = 256
_LOAD_TASKS: Final = 16
_BULK_ITEMS: Final = 5_000
_PAYMENT: Final = {"source": PAYER, "target": "broker-2", "asset": "CNY@ICBC", "amount": "0.01"}


def join_without_node(cluster_directory: Path, folder: Path) -> Path:
    """Return a new directory that has the payer's key and the network file."""
    office, file = folder / "office", folder / "network.json"
    for words in (
        ("invite", file, "-d", cluster_directory),
        ("init", PAYER, "--kind", "client", "-d", office),
        ("join", file, "-d", office),
    ):
        if words[0] == "join":
            shutil.copy(cluster_directory / "keys" / f"{PAYER}.json", office / "keys")
        subprocess.run([sys.executable, "-m", "p2pledger", "node", *map(str, words)], check=True, capture_output=True)
    return office


async def pay(ledger: p2pledger.Ledger) -> None:
    (await ledger.do("transfer", **_PAYMENT)).check()


async def keep_paying(ledger: p2pledger.Ledger, until_s: float, done: list[None]) -> None:
    while time.perf_counter() < until_s:
        await pay(ledger)
        done.append(None)


async def latencies_ms(call: Callable[[], Awaitable[object]], count: int, pause_s: float = 0.0) -> list[float]:
    times_ms = []
    for _ in range(count):
        await trio.sleep(pause_s)
        began_s = time.perf_counter()
        await call()
        times_ms.append(1_000 * (time.perf_counter() - began_s))
    return times_ms


async def measure(cluster: p2pledger.Cluster, office: Path, node: str, seconds: float, calls: int) -> dict[str, float]:
    async def connect_and_pay() -> None:
        async with p2pledger.connect(office, node=node) as ledger:
            await pay(ledger)

    found = {"first payment, ms": median(await latencies_ms(connect_and_pay, max(1, calls // 10), 0.05))}
    async with p2pledger.connect(office, node=node) as ledger:
        read = partial(ledger.client.holdings, cluster.consortium.account(PAYER))
        await pay(ledger)
        found["payment, ms"] = median(await latencies_ms(partial(pay, ledger), calls, 0.02))
        found["read, ms"] = median(await latencies_ms(read, calls))
        async with p2pledger.connect(cluster.directory) as other, trio.open_nursery() as nursery:
            for _ in range(_LOAD_TASKS):
                nursery.start_soon(keep_paying, other, float("inf"), [])
            busy_ms = await latencies_ms(read, calls, 0.01)
            nursery.cancel_scope.cancel()
        found["busy read, ms"], found["slowest busy read, ms"] = median(busy_ms), max(busy_ms)
        done: list[None] = []
        began_s, began_cpu_s = time.perf_counter(), time.process_time()
        async with trio.open_nursery() as nursery:
            for _ in range(_TASKS):
                nursery.start_soon(keep_paying, ledger, began_s + seconds, done)
        found[f"payments a second from {_TASKS} tasks"] = len(done) / (time.perf_counter() - began_s)
        found["the client's CPU time for each, µs"] = 1e6 * (time.process_time() - began_cpu_s) / len(done)
        began_s = time.perf_counter()
        for outcome in await ledger.each_of([("transfer", _PAYMENT)] * _BULK_ITEMS):
            outcome.check()
        found["payments a second by each_of"] = _BULK_ITEMS / (time.perf_counter() - began_s)
    return found


async def compare(options: argparse.Namespace, folder: Path) -> None:
    async with p2pledger.Cluster(options.validators, seed=7, index=False, directory=folder / "net") as cluster:
        office = await trio.to_thread.run_sync(join_without_node, cluster.directory, folder)
        nodes = {"trusted": cluster.genesis.validator_set.members[0].name, "confirmed": ""}
        runs: dict[str, list[dict[str, float]]] = {name: [] for name in nodes}
        for number in range(options.rounds):
            for name, node in nodes.items():
                echo(f"round {number + 1}: {name}")
                runs[name].append(await measure(cluster, office, node, options.seconds, options.calls))
    rows = []
    for row in runs["trusted"][0]:
        trusted, confirmed = (median(run[row] for run in runs[name]) for name in nodes)
        rows.append((row, f"{trusted:,.1f}", f"{confirmed:,.1f}", f"{confirmed / trusted:.2f}"))
    columns = "trusted", "confirmed", "ratio"
    print(table((f"{options.validators} validators", *columns), rows, right=columns))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--validators", type=int, default=4)
    parser.add_argument("--seconds", type=float, default=5)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--calls", type=int, default=100)
    with TemporaryDirectory() as folder:
        trio.run(compare, parser.parse_args(), Path(folder))


if __name__ == "__main__":
    run_script(main)
