"""Measures the latency at the healthy validators, from ten seconds after others have become slow or faulty.

    python benchmarks/bench_faults.py
    python benchmarks/bench_faults.py --validators 7
    python benchmarks/bench_faults.py --real

It uses the simulator of ``bench sim predict`` with free processors, links of 0.5 ms and syncs of 1 ms, so a seed always
gives the same figures. A row is a fault, or the faults of several validators joined by "+":

    dead, hung        its sessions are closed, or stay open
    cut               it has no link to the first validator
    disk:MS           each sync takes so long
    line:MS           added to each message, in both directions
    lagging:MS        each block takes so long to execute
    signer:MS         each signature takes so long
    observing         it casts no votes
    no-signer         it cannot sign

``--real`` sends payments to the first of real processes instead, and knows dead, hung, line and disk. For disk it
compiles a library with ``cc`` that delays one process's sync calls (Linux).

Exit code 1 if a p50 exceeds 3 times, or a p99 6 times, that of the healthy network.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import trio

from p2pledger import Cluster
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.predict.trial import Setup, Silent, Trial
from p2pledger.lab.load.generator import percentile
from p2pledger.lab.sim.timed import Costs
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.validators import max_faulty_weight

ROWS: Final = "dead hung cut disk:100 disk:500 line:50 line:150 line:400 lagging:200 signer:100 observing no-signer"
PAIRS: Final = "disk:100+line:400 dead+cut lagging:200+no-signer"
REAL_ROWS: Final = "line:400 disk:100 disk:500"
_FAULT: Final = r"dead|hung|cut|observing|no-signer|(disk|line|lagging|signer):[0-9]{1,5}"
_REAL_FAULT: Final = r"dead|hung|(disk|line):[0-9]{1,5}"
_ADAPT_S: Final = 10
_SLOW_SYNC_C: Final = r"""
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The size of the file FOLDER/PID is the delay in milliseconds. */
static int delayed(long call, int fd) {
    char path[4096];
    struct stat found;
    snprintf(path, sizeof path, FOLDER "/%d", getpid());
    if (!stat(path, &found)) usleep(1000 * found.st_size);
    return syscall(call, fd);
}
int fsync(int fd) { return delayed(SYS_fsync, fd); }
int fdatasync(int fd) { return delayed(SYS_fdatasync, fd); }
"""

Faults = Sequence[tuple[str, int]]


def simulate(faults: Faults, options: argparse.Namespace) -> Sequence[float]:
    """Return the ascending latencies in milliseconds."""
    links = Topology.parse("[network]\nlatency_ms = 0.5\n")
    setup = Setup(options.validators, links, {"block_interval_ms": 20}, options.seed)
    trial = Trial(setup, Costs(sync_waits_us=(1_000,)), Silent(), meter_ns=lambda: 0)
    origins = options.validators - max_faulty_weight(options.validators)
    trial.offer(options.rate, 0.5, 0, origins=origins)
    for validator, fault in zip(reversed(trial.network.validators), faults, strict=False):
        validator.set_fault(*fault)
    warmup_s = _ADAPT_S if faults else 1
    return trial.offer(options.rate, warmup_s + options.seconds, warmup_s, origins=origins).latencies_ms


async def run_processes(faults: Faults, options: argparse.Namespace, folder: Path) -> Sequence[float]:
    """Return the ascending latencies in milliseconds, each from the payment's due time."""
    latencies_ms = []
    async with Cluster(options.validators, seed=options.seed, parameters=Parameters(), ready_within_s=180) as cluster:
        ledger = await cluster.ledger("broker-1", cluster.nodes[0])

        async def pay(due_s: float, is_counted: bool) -> None:
            (await ledger.transfer("broker-1", "broker-2", "CNY@ICBC", "1.00")).check()
            if is_counted:
                latencies_ms.append(1_000 * (trio.current_time() - due_s))

        for node, (kind, delay_ms) in zip(reversed(cluster.ps()), faults, strict=False):
            assert node.process is not None
            if kind == "dead":
                await cluster.kill(node.name)
            elif kind == "hung":
                cluster.pause(node.name)
            elif kind == "disk":
                (folder / str(node.process.pid)).write_bytes(bytes(delay_ms))
            else:
                for other in set(cluster.nodes) - {node.name}:
                    cluster.delay(node.name, other, delay_ms)
        began_s = trio.current_time()
        async with trio.open_nursery() as nursery:
            for number in range(options.rate * (_ADAPT_S + options.seconds)):
                await trio.sleep_until(due_s := began_s + number / options.rate)
                nursery.start_soon(pay, due_s, number >= options.rate * _ADAPT_S)
        cluster.heal()
    return sorted(latencies_ms)


def measure_processes(faults: Faults, options: argparse.Namespace) -> Sequence[float]:
    with TemporaryDirectory() as folder:
        library = f"{folder}/slow_sync.so"
        build = ["cc", "-shared", "-fPIC", f'-DFOLDER="{folder}"', "-o", library, "-xc", "-"]
        subprocess.run(build, input=_SLOW_SYNC_C, text=True, check=True)
        os.environ["LD_PRELOAD"] = library  # The nodes inherit it.
        try:
            return trio.run(run_processes, faults, options, Path(folder))
        finally:
            del os.environ["LD_PRELOAD"]


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--rows", nargs="+", metavar="FAULT[+FAULT]")
    add("--validators", type=int, default=4)
    add("--rate", type=int, default=100, help="transactions a second")
    add("--seconds", type=int, default=10, help="measured; ten include one retry of a skipped leader")
    add("--seed", type=int, default=1)
    add("--real", action="store_true", help="run real processes")
    options = parser.parse_args(arguments)
    if options.validators < 4 or options.rate < 1 or options.seconds < 1:
        parser.error("--validators must be at least 4, and --rate and --seconds positive")
    rows: dict[str, Faults] = {"healthy": ()}
    for row in options.rows or (REAL_ROWS if options.real else ROWS if options.validators < 7 else PAIRS).split():
        parts = row.split("+")
        if not all(re.fullmatch(_REAL_FAULT if options.real else _FAULT, part) for part in parts):
            parser.error(f"{row!r} has an unknown fault")
        if len(parts) > max_faulty_weight(options.validators):
            parser.error(f"{row!r} has more faults than {options.validators} validators tolerate")
        rows[row] = [(part.partition(":")[0], int(part.partition(":")[2] or 0)) for part in parts]
    print(f"{'fault':24} {'p50 ms':>8} {'p99 ms':>8}")
    limits_ms, misses = None, 0
    for row, faults in rows.items():
        latencies_ms = (measure_processes if options.real else simulate)(faults, options)
        p50_ms, p99_ms = percentile(latencies_ms, 0.5), percentile(latencies_ms, 0.99)
        limits_ms = limits_ms or (3 * p50_ms, 6 * p99_ms)
        is_missed = p50_ms > limits_ms[0] or p99_ms > limits_ms[1]
        misses += is_missed
        print(f"{row:24} {p50_ms:8.0f} {p99_ms:8.0f}{'  missed' * is_missed}", flush=True)
    return int(misses > 0)


if __name__ == "__main__":
    run_script(main)
