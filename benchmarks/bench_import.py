"""Measures ``p2pledger import`` into a new local cluster: elapsed time, processor time and peak memory.

    python benchmarks/bench_import.py --trades 100000 [--xlsx] [--kills 3] [--again]
    python benchmarks/bench_import.py --bulk [PART...] [--scale 0.1]

Afterwards it counts each reference on the ledger. The exit code is 1 unless each is there exactly once.

``--bulk`` instead times bulk work against a yardstick, at two sizes, beside one validator and its index:

    keys      `holdings` and a dry run of one trade beside many key files, and without them
    parties   a dry run of new parties, after the command's start
    holders   `asset holders --csv`, and `party list --csv`
    messages  `message in` of sese.023, and as many sides from CSV; their status advices, and a single one
    blotter   a dry run of 1,000 new sides beside the firm's earlier ones, and on an empty ledger
    past      `holdings(at=)` in the library, and without `at=`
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
from collections.abc import Iterable, Sequence
from pathlib import Path
from random import choice
from statistics import median
from timeit import timeit

from p2pledger.lab.bench.interruption import run_script

COMMAND = (sys.executable, "-m", "p2pledger")
BULK_PARTS = ("keys", "parties", "holders", "messages", "blotter", "past")
BOND = "CND100000017@CSDC"
TRADE_COLUMNS = "reference,trade_date,settlement_date,seller,buyer,instrument,quantity,amount,currency"
OWN_SIDES = ("--own-side", "--party", "broker-3")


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
            print(TRADE_COLUMNS, file=lines)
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


class BulkWork:
    """The parts of ``--bulk``. Each prints its times at a tenth of its size, and at the whole."""

    def __init__(self, folder: Path, scale: float) -> None:
        self._folder, self._directory, self._scale = folder, folder / "cluster", scale

    def measure(self, part: str) -> None:
        """Run one part on a new cluster."""
        self._time("cluster", "up", "--detach", "--no-explorer", "--index", "-n", 1, "--seed", 7)
        try:
            getattr(self, part)()
        finally:
            self._time("cluster", "down")

    def _time(self, *arguments: object, repeat: int = 1) -> float:
        times_s = []
        for _ in range(repeat):
            began_s = time.perf_counter()
            command = [*COMMAND, *map(str, arguments), "-d", str(self._directory)]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            times_s.append(time.perf_counter() - began_s)
            if done.returncode:
                sys.exit(f"bench_import: {done.stderr[-1_000:]}{done.stdout[-1_000:]}")
        return median(times_s)

    def _sizes(self, whole: int) -> tuple[int, int]:
        return int(whole * self._scale) // 10, int(whole * self._scale)

    def _table(self, name: str, header: str, rows: Iterable[str]) -> Path:
        (path := self._folder / f"{name}.csv").write_text("\n".join([header, *rows]), encoding="utf-8")
        return path

    def _investors(self, numbers: range) -> Path:
        return self._table("parties", "name,roles,country", (f"Investor {each},investor,GB" for each in numbers))

    def _sides(self, prefix: str, count: int, *, days_ago: int = 0) -> Path:
        traded, due = (time.strftime("%F", time.gmtime(time.time() + days * 86_400)) for days in (-days_ago, 7))
        terms = f"{traded},{due},broker-3,broker-4,{BOND}"
        rows = (f"{prefix}-{each},{terms},{1 + each % 50},{100 + each}.50,CNY@ICBC" for each in range(count))
        return self._table("trades", TRADE_COLUMNS, rows)

    def keys(self) -> None:
        from p2pledger.client.access.keyfiles import development_keypair

        def time_commands() -> tuple[float, float]:
            dry_run = "import", self._sides("T", 1), "--dry-run"
            return self._time("holdings", "broker-1", repeat=5), self._time(*dry_run, repeat=5)

        without, made = time_commands(), 0
        for count in self._sizes(100_000):
            for number in range(made, made := count):  # Unlike ``KeyFile.save``, this does not wait for the disk.
                name, key = f"Investor {number}", development_keypair(7, "member", str(number))
                values = {"name": name, "public_key": key.public_key.hex(), "secret_seed": key.seed.hex()}
                text = json.dumps({"schema": "p2pledger.key/1", **values})
                (self._directory / "keys" / f"{name}.json").write_text(text, encoding="utf-8")
            time.sleep(2)  # The index does not trust a folder that has just changed.
            print(f"the first command beside {count:,} key files: {self._time('holdings', 'broker-1'):.2f} s")
            for what, ours_s, theirs_s in zip(("holdings", "a dry run"), time_commands(), without, strict=True):
                compare(f"{what} beside {count:,} key files", ours_s, "without them", theirs_s)

    def parties(self) -> None:
        start_s = self._time("import", self._investors(range(1)), "--dry-run", repeat=3)
        for count in self._sizes(100_000):
            elapsed_s = self._time("import", self._investors(range(count)), "--dry-run") - start_s
            print(f"a dry run of {count:,} new parties: {elapsed_s:.2f} s, or {elapsed_s / count * 1e6:.0f} us each")

    def holders(self) -> None:
        made = 0
        for count in self._sizes(20_000):
            new = range(made, made := count)
            held = self._table("holdings", "party,instrument,quantity", (f"Investor {x},{BOND},1" for x in new))
            self._time("import", self._investors(new), held, "--timeout", 600)
            ours_s = self._time("asset", "holders", BOND, "--csv", repeat=3)
            compare(f"{count:,} holders", ours_s, "for as many parties", self._time("party", "list", "--csv", repeat=3))

    def messages(self) -> None:
        from p2pledger.services.iso20022.example import example

        one = example(time.strftime("%F", time.gmtime())).decode().partition("?>")[2]
        for count in self._sizes(2_000):
            names = [f"S-{count}-{each}" for each in range(count)]
            documents = (one.replace("SELL-1", name).replace("TRADE-1", f"C{name}") for name in names)
            (file := self._folder / "messages.xml").write_text(f"<Batch>{''.join(documents)}</Batch>", encoding="utf-8")
            ours_s = self._time("message", "in", file, "--as", "broker-1")
            theirs_s = self._time("import", self._sides(f"R-{count}", count), *OWN_SIDES)
            compare(f"{count:,} sese.023", ours_s, "for as many sides from CSV", theirs_s)
            ours_s = self._time("message", "out", "status", *names, "--folder", self._folder)
            compare(f"{count:,} status advices", ours_s, "for one", self._time("message", "out", "status", names[0]))

    def blotter(self) -> None:
        def time_check() -> float:
            return self._time("import", self._sides("NEW", 1_000), *OWN_SIDES, "--dry-run", repeat=3)

        empty_s, made = time_check(), 0
        for count in self._sizes(200_000):
            self._time("import", self._sides(f"H-{count}", count - made, days_ago=1), *OWN_SIDES, "--timeout", 600)
            compare(f"1,000 new sides beside {(made := count):,}", time_check(), "on an empty ledger", empty_s)

    def past(self) -> None:
        from p2pledger import sync

        with sync.connect(self._directory, member="broker-1") as ledger:
            for count in self._sizes(2_000):
                heights = [ledger.transfer("broker-1", "broker-2", "CNY@ICBC", 1).check().height for _ in range(10)]
                ours_s = timeit(lambda: ledger.holdings("broker-1", at=choice(heights)), number=count)  # noqa: B023
                theirs_s = timeit(lambda: ledger.holdings("broker-1"), number=count)
                compare(f"{count:,} calls of holdings(at=)", ours_s, "without at=", theirs_s)


def compare(what: str, ours_s: float, yardstick: str, theirs_s: float) -> None:
    print(f"{what}: {ours_s:.2f} s, {theirs_s:.2f} s {yardstick}, {ours_s / theirs_s:.1f} x", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trades", type=int, default=100_000)
    parser.add_argument("--validators", type=int, default=4)
    parser.add_argument("--xlsx", action="store_true", help="a workbook instead of CSV files")
    parser.add_argument("--no-index", action="store_true", help="a cluster without the index that statements need")
    parser.add_argument("--kills", type=int, default=0, help="kill the import so many times with SIGKILL")
    parser.add_argument("--again", action="store_true", help="also measure a second run, which enters nothing")
    parser.add_argument("--bulk", nargs="*", choices=BULK_PARTS, help="time these parts instead, or all")
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the sizes of --bulk")
    options = parser.parse_args()
    if options.bulk is not None:
        for part in options.bulk or BULK_PARTS:
            with tempfile.TemporaryDirectory() as folder:
                BulkWork(Path(folder), options.scale).measure(part)
        return 0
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
