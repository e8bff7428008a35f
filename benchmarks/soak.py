"""Soaks the libraries, and fails if a process's memory or its CPU time for each item grows by more than 10 %.

Seven processes use the public interfaces with their default settings, beside one validator with an index:

    payer       pays with a new ``once`` key each time, in four groups a second
    follower    reads those payments from the payee's events
    replica     submits entries with ``once`` keys to a state machine of constant size, and saves it in a directory
    gossip-N    four connected nodes; each publishes a quarter of the messages, one at a time, and receives the others

Each handles ``--rate`` items a second. The warm-up fills their windows and caches, of which the largest hold 65,536
items and the longest two minutes. Growth compares the first and the last quarter of the time after the warm-up.

Memory is the median resident size. A shared machine's speed drifts, so each process also times a fixed calibration
job five times a second. CPU time, without that job's, is given in microseconds and relative to the job, and the
relative figure decides. A lost item fails the run too, as does a process that falls behind its rate.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from hashlib import sha256
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

import trio

import p2pledger
from p2pledger import gossip
from p2pledger.engine.system import resident_bytes
from p2pledger.lab.bench.interruption import run_script
from p2pledger.primitives.errors import leaf_exceptions
from p2pledger.replication import Entry, replicate

MAX_GROWTH: Final = 0.10
MIN_RATE_SHARE: Final = 0.8
WINDOW_ITEMS: Final = 65_536
WINDOW_S: Final = 120
GROUPS_PER_S: Final = 4
SAMPLES_PER_S: Final = 5
MIN_MEASURED_S: Final = 8
GRACE_S: Final = 120
"""The time that a process has for starting and finishing."""
MONEY: Final = "CNY@ICBC"
GOSSIP_NODES: Final = ("gossip-1", "gossip-2", "gossip-3", "gossip-4")


class Sample(NamedTuple):
    at_s: float
    items: int
    cpu_s: float
    calibration_s: float
    resident_bytes: int


class Period(NamedTuple):
    items_per_s: float
    memory_mib: float
    cpu_us: float
    """The CPU time for each item."""
    relative_cpu: float
    """The same in calibration jobs."""


def time_calibration_job() -> float:
    """Return the CPU time of fixed work. It creates no containers, so it never starts a garbage collection."""
    began_s, digest = time.thread_time(), b""
    for number in range(1_000):
        digest = sha256(digest.hex().upper().encode() + b"%d" % number).digest()
    return time.thread_time() - began_s


class Worker:
    """The clock and the measurements of one process."""

    def __init__(self, name: str, folder: Path, seconds: int, rate: int) -> None:
        self.name, self.folder, self.seconds, self.rate = name, folder, seconds, rate
        self.items = 0
        self._started = trio.Event()
        self._start_s = 0.0

    async def wait_for_others(self, address: str = "") -> dict[str, str]:
        """Start the clock once all processes are ready, and return their addresses."""
        folder = trio.Path(self.folder)
        await (folder / "new" / self.name).write_text(address)
        await (folder / "new" / self.name).rename(folder / "ready" / self.name)
        while True:
            ready = list(await (folder / "ready").iterdir())
            if len(ready) == len(ROLES):
                break
            await trio.sleep(0.1)
        self._start_s = trio.current_time()
        self._started.set()
        return {path.name: await path.read_text() for path in ready}

    async def tick(self, per_s: int) -> AsyncIterator[int]:
        await self._started.wait()
        for number in range(self.seconds * per_s):
            await trio.sleep_until(self._start_s + number / per_s)
            yield number

    async def run(self) -> list[Sample]:
        samples, overhead_s = [], 0.0
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ROLES[self.name], self)
            async for _ in self.tick(SAMPLES_PER_S):
                calibration_s = time_calibration_job()
                overhead_s += calibration_s
                at_s, cpu_s = trio.current_time() - self._start_s, time.process_time() - overhead_s
                samples.append(Sample(at_s, self.items, cpu_s, calibration_s, resident_bytes()))
        return samples


async def pay(worker: Worker) -> None:
    async def pay_invoice(key: str) -> None:
        (await ledger.transfer("broker-1", "broker-2", MONEY, "0.01", once=key)).check()
        worker.items += 1

    async with p2pledger.connect(worker.folder / "cluster", member="broker-1") as ledger:
        await worker.wait_for_others()
        async for group in worker.tick(GROUPS_PER_S):
            async with trio.open_nursery() as nursery:
                for number in range(worker.rate // GROUPS_PER_S):
                    nursery.start_soon(pay_invoice, f"INV-{group:08}-{number}")


async def follow(worker: Worker) -> None:
    async with p2pledger.connect(worker.folder / "cluster", member="broker-2") as ledger:
        events = ledger.events("broker-2", asset=MONEY, after=await ledger.client.final_height())
        await worker.wait_for_others()
        async for _ in events:
            worker.items += 1
            if worker.items == worker.seconds * worker.rate:
                return


class Counter:
    count = 0

    def apply(self, entry: Entry) -> bytes:
        self.count += 1
        return self.snapshot()

    def snapshot(self) -> bytes:
        return self.count.to_bytes(8)

    def restore(self, snapshot: bytes) -> None:
        self.count = int.from_bytes(snapshot)


async def run_replica(worker: Worker) -> None:
    async def submit(key: str) -> None:
        await replica.submit(bytes(100), once=key)
        worker.items += 1

    party, directory = "broker-3", worker.folder / "replica"
    async with p2pledger.connect(worker.folder / "cluster", member=party) as ledger:
        (await ledger.market.open_channel(owner=party, channel="soak")).check()
        async with replicate(ledger, Counter(), owner=party, channel="soak", by=party, directory=directory) as replica:
            await worker.wait_for_others()
            async for group in worker.tick(GROUPS_PER_S):
                async with trio.open_nursery() as nursery:
                    for number in range(worker.rate // GROUPS_PER_S):
                        nursery.start_soon(submit, f"{group}-{number}")
            if replica.machine.count != worker.items:
                raise p2pledger.P2PLedgerError(f"{replica.machine.count:,} of {worker.items:,} entries were applied")


async def run_gossip(worker: Worker) -> None:
    own_per_s, others = worker.rate // len(GOSSIP_NODES), len(GOSSIP_NODES) - 1

    async def publish() -> None:
        async for number in worker.tick(own_per_s):
            await node.publish("soak", number.to_bytes(100))
            worker.items += 1

    async with gossip.listen() as node, trio.open_nursery() as nursery:
        messages = node.subscribe("soak")
        addresses = await worker.wait_for_others(str(node.address))
        for name in GOSSIP_NODES[: GOSSIP_NODES.index(worker.name)]:
            await node.join(addresses[name])
        await node.wait_for_peers(others)
        nursery.start_soon(publish)
        counts: dict[bytes, int] = {}
        for _ in range(others * own_per_s * worker.seconds):
            message = await messages.receive()
            number, expected = int.from_bytes(message.data), counts.get(message.origin, 0)
            if number != expected:
                raise p2pledger.P2PLedgerError(f"message {number:,} came in place of {expected:,}")
            counts[message.origin] = expected + 1
            worker.items += 1


ROLES: Final = {"payer": pay, "follower": follow, "replica": run_replica, **dict.fromkeys(GOSSIP_NODES, run_gossip)}


async def soak(folder: Path, seconds: int, rate: int) -> dict[str, list[Sample]]:
    """Return each process's samples. The failure of one ends all, with P2PLedgerError in an exception group."""
    samples: dict[str, list[Sample]] = {name: [] for name in ROLES}

    async def run_worker(name: str) -> None:
        command = [sys.executable, __file__, f"--seconds={seconds}", f"--rate={rate}", "--worker", name, str(folder)]
        with trio.move_on_after(seconds + GRACE_S) as scope:
            done = await trio.run_process(command, capture_stdout=True, check=False)
        if scope.cancelled_caught:
            raise p2pledger.P2PLedgerError(f"{name} did not finish its items in time")
        if done.returncode:
            raise p2pledger.P2PLedgerError(f"{name} ended with exit code {done.returncode}")
        samples[name] = [Sample(*each) for each in json.loads(done.stdout)]

    for name in ("new", "ready"):
        await trio.Path(folder, name).mkdir()
    async with p2pledger.Cluster(1, directory=folder / "cluster", index=True), trio.open_nursery() as nursery:
        for name in ROLES:
            nursery.start_soon(run_worker, name)
    return samples


def summarise(samples: Sequence[Sample]) -> Period:
    first, last = samples[0], samples[-1]
    items = last.items - first.items
    cpu_s = (last.cpu_s - first.cpu_s) / max(1, items)
    # The mean, because CPU time is a sum over fast and slow moments too.
    calibration_s = sum(each.calibration_s for each in samples) / len(samples)
    memory_mib = median(each.resident_bytes for each in samples) / 2**20
    return Period(items / (last.at_s - first.at_s), memory_mib, 1e6 * cpu_s, cpu_s / calibration_s)


def report(samples: Mapping[str, Sequence[Sample]], warmup_s: int, rate: int) -> list[str]:
    """Print a Markdown table of the early and the late period, and return the failures."""
    failures = []
    print("| process | items/s | memory, MiB | CPU per item, µs | CPU per item, calibration jobs |")
    print("|---|---|---|---|---|")
    for name, own in samples.items():
        measured = own[warmup_s * SAMPLES_PER_S :]
        length = len(measured) // 4 + 1
        early, late = summarise(measured[:length]), summarise(measured[-length:])
        changes = [f"{a:.4g} to {b:.4g} ({b / a - 1:+.1%})" for a, b in zip(early[1:], late[1:], strict=True)]
        print(f"| {name} | {late.items_per_s:.0f} | {' | '.join(changes)} |")
        if late.memory_mib > early.memory_mib * (1 + MAX_GROWTH):
            failures.append(f"{name}: memory grew by more than {MAX_GROWTH:.0%}")
        if late.relative_cpu > early.relative_cpu * (1 + MAX_GROWTH):
            failures.append(f"{name}: CPU time for each item grew by more than {MAX_GROWTH:.0%}")
        if min(early.items_per_s, late.items_per_s) < MIN_RATE_SHARE * rate:
            failures.append(f"{name}: it fell behind {rate:,} items a second")
    return failures


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=int, default=1_200, help="the whole length (default 1,200)")
    parser.add_argument("--warmup", type=int, help="the seconds that do not count (default two fifths)")
    parser.add_argument("--rate", type=int, default=200, help="each process's items a second (default 200)")
    parser.add_argument("--samples", type=Path, help="a JSON file for all samples")
    parser.add_argument("--worker", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    seconds, rate = options.seconds, options.rate
    if options.worker:
        name, folder = options.worker
        print(json.dumps(trio.run(Worker(name, Path(folder), seconds, rate).run)))
        return 0
    warmup_s = seconds * 2 // 5 if options.warmup is None else options.warmup
    if rate < 1 or rate % GROUPS_PER_S or rate % len(GOSSIP_NODES):
        parser.error("--rate must be a positive multiple of 4")
    if not 0 <= warmup_s <= seconds - MIN_MEASURED_S:
        parser.error(f"--seconds must exceed the warm-up by at least {MIN_MEASURED_S}")
    print(f"soaking for {seconds:,} s, of which {warmup_s:,} s are the warm-up", flush=True)
    if warmup_s < max(WINDOW_S, WINDOW_ITEMS / rate):
        print("this warm-up does not fill the windows, so memory may still grow", flush=True)
    try:
        with TemporaryDirectory() as folder:
            samples = trio.run(soak, Path(folder), seconds, rate)
    except* p2pledger.P2PLedgerError as errors:
        failures = [str(error) for error in leaf_exceptions(errors)]
    else:
        failures = report(samples, warmup_s, rate)
        if options.samples:
            options.samples.write_text(json.dumps({"fields": Sample._fields, "samples": samples}))
    print("\n".join(f"FAILED: {each}" for each in failures) or "passed")
    return 1 if failures else 0


if __name__ == "__main__":
    run_script(main)
