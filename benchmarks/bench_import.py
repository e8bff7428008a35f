"""Measures ``p2pledger import`` into a new local cluster: elapsed time, processor time and peak memory.

    python benchmarks/bench_import.py --trades 100000 [--xlsx] [--kills 3] [--again]

Afterwards it counts each reference on the ledger. The exit code is 1 unless each is there exactly once.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from p2pledger.lab.bench.interruption import run_script

COMMAND = (sys.executable, "-m", "p2pledger")


def p2pledger(*arguments: object) -> None:
    subprocess.run([*COMMAND, *map(str, arguments)], check=True, stdout=subprocess.DEVNULL)


def run_import(files: Path, directory: Path, *, kill_after: int = 0) -> None:
    """Run one import, or kill it once it has sent so many trades."""
    began_s = time.monotonic()
    with subprocess.Popen([*COMMAND, "import", files, "-d", directory], stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        for line in process.stderr:
            sent = re.match(r"trades: ([\d,]+)", line)
            if not sent and not line.startswith(("reading:", "looking up:")):
                print(f"{time.monotonic() - began_s:6.1f} s  {line}", end="", flush=True)
            if kill_after and sent and int(sent[1].replace(",", "")) >= kill_after:
                time.sleep(0.1)  # The next page is then on its way.
                process.kill()
                break
        _, status, usage = os.wait4(process.pid, 0)
    code = os.waitstatus_to_exitcode(status)
    print(
        f"{'killed' if code == -9 else f'exit code {code}'} after {time.monotonic() - began_s:.1f} s: "
        f"{usage.ru_utime + usage.ru_stime:.1f} processor seconds, peak memory {usage.ru_maxrss / 1024:.0f} MiB",
        flush=True,
    )
    if code not in (0, -9):
        raise SystemExit(1)


def cluster_seconds(directory: Path) -> float:
    """Return the processor time of the processes that name the directory: the nodes and the index."""
    ticks = 0
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if os.fsencode(directory) in (process / "cmdline").read_bytes():
                ticks += sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:13]))
        except OSError:
            continue
    return ticks / os.sysconf("SC_CLK_TCK")


def references(directory: Path) -> Counter[str]:
    import trio  # Only now: a child's peak memory counts from the size of its parent.

    import p2pledger

    async def count() -> Counter[str]:
        found, after = Counter[str](), b""
        async with p2pledger.connect(directory) as ledger:
            while True:
                page = (await ledger.client.instructions(after=after, limit=500)).statement
                found.update(line.reference for line in page.lines)
                if not (after := page.next):
                    return found

    return trio.run(count)


def own_side_import_s(command: Sequence[str], count: int) -> float:
    """Return the time in which ``command`` imports one broker's sides, beside four validators and an index."""
    today, due = (time.strftime("%F", time.gmtime(time.time() + days * 86_400)) for days in (0, 7))
    with tempfile.TemporaryDirectory() as folder:
        file, cluster = Path(folder, "trades.csv"), ("-d", f"{folder}/cluster")
        with file.open("w", encoding="utf-8") as lines:
            print("reference,trade_date,settlement_date,seller,buyer,instrument,quantity,amount,currency", file=lines)
            for number in range(count):
                sides = ("broker-1", f"broker-{2 + number % 7}")[:: 1 if number % 2 else -1]
                quantity = 1 + number % 50
                terms = f"CND100000017@CSDC,{quantity},{100 * quantity}.{number % 97:02},CNY@ICBC"
                print(f"T-{number}", today, due, *sides, terms, sep=",", file=lines)

        def run(*arguments: str) -> str:
            done = subprocess.run([*command, *arguments, *cluster], capture_output=True, text=True, check=False)
            if done.returncode:
                sys.exit(f"bench_import: {done.stderr[-1_000:]}{done.stdout[-1_000:]}")
            return done.stdout

        run("cluster", "up", "--detach", "--no-explorer", "--index", "--seed", "7")
        try:
            began_s = time.monotonic()
            report = json.loads(run("import", str(file), "--own-side", "--party", "broker-1", "--json"))
            elapsed_s = time.monotonic() - began_s
        finally:
            run("cluster", "down")
    if report["tables"]["trades"]["new"] != count:
        sys.exit(f"bench_import: not all {count:,} sides have entered")
    return elapsed_s


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trades", type=int, default=100_000)
    parser.add_argument("--validators", type=int, default=4)
    parser.add_argument("--xlsx", action="store_true", help="a workbook instead of CSV files")
    parser.add_argument("--no-index", action="store_true", help="a cluster without the index that statements need")
    parser.add_argument("--kills", type=int, default=0, help="kill the import so many times with SIGKILL")
    parser.add_argument("--again", action="store_true", help="also measure a second run, which enters nothing")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        files, directory = Path(folder, "market.xlsx" if options.xlsx else "market"), Path(folder, "cluster")
        write = f"from p2pledger.services.importing import write_sample; write_sample({str(files)!r}, {options.trades})"
        subprocess.run([sys.executable, "-c", write], check=True)
        index = "--no-index" if options.no_index else "--index"
        p2pledger("cluster", "up", "--detach", "--no-explorer", index, "-n", options.validators, "-d", directory)
        try:
            before_s = cluster_seconds(directory)
            for _ in range(options.kills):
                run_import(files, directory, kill_after=max(1, options.trades // (options.kills + 3)))
            run_import(files, directory)
            print(f"the cluster used {cluster_seconds(directory) - before_s:.1f} processor seconds", flush=True)
            if options.again:
                run_import(files, directory)
            found = references(directory)
        finally:
            p2pledger("cluster", "down", "-d", directory)
    once = sum(found[f"T-{number:04}"] == 1 for number in range(1, options.trades + 1))
    print(f"{once:,} of {options.trades:,} trades are on the ledger once; it has {found.total():,} instructions")
    return 0 if once == found.total() == options.trades else 1


if __name__ == "__main__":
    run_script(main)
