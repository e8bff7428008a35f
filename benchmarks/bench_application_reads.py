"""An application's reads: a consumer that starts far behind, and pages in reverse.

    python benchmarks/bench_application_reads.py events [--events 1000000]
    python benchmarks/bench_application_reads.py scans

In ``events`` a consumer starts at the first event, while calls go on, and its node is killed early on. It must get
every event once, and its memory must grow by at most 20 MiB. In ``scans`` a reverse page of 50 rows must take at most
three times the processor time of a forward one.
"""

from __future__ import annotations

import argparse
import resource
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

import trio

import p2pledger
from p2pledger.validation import Sandbox

_BURST: Final = 1_000
_LATE_BURSTS: Final = 5
_MAX_GROWTH_MIB: Final = 20
_MAX_SCAN_RATIO: Final = 3.0
_LOAD_ROWS: Final = 500
_SOURCE: Final = """
from hashlib import sha256
from p2pledger.application import Account, Application, Context, query, transaction

class Reads(Application):
    @transaction
    def burst(self, ctx: Context, count: int) -> None:
        first = ctx.store.get("emitted", 0) + 1
        ctx.store["emitted"] = first + count - 1
        for serial in range(first, first + count):
            ctx.emit("tick", serial=serial)

    @transaction
    def load(self, ctx: Context, kind: str, first: int, count: int) -> None:
        for number in range(first, first + count):
            if kind == "account":
                ctx.store[kind, Account(sha256(b"%d" % number).digest())] = number
            else:
                ctx.store[kind, number if kind == "integer" else f"order-{number}"] = number

    @query
    def page(self, ctx: Context, kind: str, reverse: bool) -> list[int]:
        return [value for _, value in ctx.store.scan(kind, reverse=reverse, limit=50)]
"""


def _peak_mib() -> float:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10)


async def follow_events(application: str, count: int) -> bool:
    async with p2pledger.Cluster(1, application=application, index=True) as cluster:
        ledger = await cluster.ledger("alice")

        async def emit(bursts: int) -> None:
            for _ in range(bursts):
                await ledger.call("burst", by="alice", count=_BURST)

        await emit(behind := max(1, count // _BURST))
        total, received, wrong = (behind + _LATE_BURSTS) * _BURST, 0, 0
        began_mib, began_s, began_cpu_s = _peak_mib(), time.monotonic(), time.process_time()
        async with trio.open_nursery() as nursery:
            async for event in ledger.follow_application_events(until=total):
                received += 1
                wrong += not event.number == event.fields["serial"] == received
                if received == count // 8:
                    await cluster.kill("node-1")
                    nursery.start_soon(cluster.restart, "node-1")
                elif received == behind * _BURST:
                    nursery.start_soon(emit, _LATE_BURSTS)
        growth_mib, cpu_s = _peak_mib() - began_mib, time.process_time() - began_cpu_s
    print(f"{received:,} of {total:,} events, {wrong} out of place, in {time.monotonic() - began_s:.1f} s")
    print(f"the consumer used {cpu_s / received * 1e6:.1f} µs an event, and grew by {growth_mib:.1f} MiB")
    return received == total and not wrong and growth_mib <= _MAX_GROWTH_MIB


def compare_scans(application: str, sizes: list[int]) -> bool:
    print("keys       rows  forward µs  reverse µs  ratio")
    ratios = []
    for kind in "integer", "account", "text":
        sandbox, rows = Sandbox(["alice"], application=application, check_determinism=False), 0
        for size in sorted(sizes):
            while rows < size:
                sandbox.call("load", by="alice", kind=kind, first=rows, count=_LOAD_ROWS)
                rows += _LOAD_ROWS
            times_us: dict[bool, list[float]] = {False: [], True: []}
            for reverse in (False, True) * 50:
                began_s = time.thread_time()
                sandbox.query("page", kind=kind, reverse=reverse)
                times_us[reverse].append((time.thread_time() - began_s) * 1e6)
            forward_us, reverse_us = min(times_us[False]), min(times_us[True])
            ratios.append(reverse_us / forward_us)
            print(f"{kind:<7} {rows:>7,} {forward_us:>11.0f} {reverse_us:>11.0f} {ratios[-1]:>6.2f}")
    return max(ratios) <= _MAX_SCAN_RATIO


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", choices=("events", "scans"))
    parser.add_argument("--events", type=int, default=1_000_000, help="how far the consumer starts behind")
    parser.add_argument("--rows", type=int, nargs="+", default=[1_000, 100_000], help="the sizes of the store")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        (path := Path(folder) / "reads.py").write_text(_SOURCE)
        if options.part == "scans":
            return int(not compare_scans(f"{path}:Reads", options.rows))
        return int(not trio.run(follow_events, f"{path}:Reads", options.events))


if __name__ == "__main__":
    sys.exit(main())
