"""What the explorer costs a network, and how its readers of events fare.

python benchmarks/bench_explorer.py turns [--rate 24000] [--rounds 5]
    trades a second that four nodes settle when more are offered, by turns: bare, and with index, explorer and a
    recorded client at the first node. The client repeats explorer_visit.json and follows the events of a broker
python benchmarks/bench_explorer.py readers [--readers 100] [--pause 60]
    so many readers follow a broker while he trades. A third of them stops reading for the pause, a third hangs up and
    resumes with Last-Event-ID. Exit code 1 unless each has every block and every movement once, in order
python -m benchmarks.bench_explorer record
    writes explorer_visit.json anew: what Chromium asks while it stays two seconds on each of six pages
"""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from datetime import datetime
from http.client import HTTPConnection, HTTPException
from itertools import count
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

import trio

from p2pledger import sync
from p2pledger.client.access.directory import usage_of
from p2pledger.lab.bench.settlement_run import Plan, run_plan

VISIT = Path(__file__).with_name("explorer_visit.json")
BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"
STAY_S = 2
PAGES = ("", "?member=broker-1", "?trades", f"?instrument={CASH}", "?exceptions", "?network")


@contextmanager
def explorer(directory: Path) -> Iterator[tuple[int, int]]:
    """The port and the process of ``p2pledger node web``, in a session of its own as ``cluster up`` starts it."""
    command = [sys.executable, "-m", "p2pledger", "node", "web", "--port", "0", "--directory", str(directory)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, start_new_session=True) as process:
        try:
            [port] = re.findall(r"127.0.0.1:(\d+)", process.stderr.readline())
            threading.Thread(target=sys.stderr.writelines, args=(process.stderr,), daemon=True).start()
            yield int(port), process.pid
        finally:
            process.terminate()
            process.wait()


@contextmanager
def asking(port: int, path: str, headers: dict[str, str] | None = None) -> Iterator[Any]:
    with closing(HTTPConnection("127.0.0.1", port, timeout=120)) as connection:
        connection.request("GET", path, headers=headers or {})
        with connection.getresponse() as response:
            yield response


class Visitor:
    """The progress of a run. It starts the explorer before the window opens, and the client when it does."""

    def __init__(self, disk: Path | None, stack: ExitStack) -> None:
        self.disk, self.stack = disk, stack
        self.port = self.process = self.events = 0
        self.statuses, self.took_s = Counter[int](), list[float]()
        self.cpu_s: list[float] = []
        self.over = threading.Event()

    def say(self, sentence: str, /) -> None:
        if self.disk and sentence.startswith("signing"):
            self.port, self.process = self.stack.enter_context(explorer(next(self.disk.glob("*/cluster"))))
        elif sentence.startswith("waiting"):
            self.over.set()
            self.stack.close()

    def show(self, elapsed_s: float, expected_s: float, done: int, /) -> None:
        if self.port:
            for work in () if self.cpu_s else (self.visit, self.follow):
                threading.Thread(target=work, daemon=True).start()
            self.cpu_s.append(usage_of(self.process).cpu_s)

    def visit(self) -> None:
        """Requests leave at their recorded times, over as many connections as a browser has left beside its stream."""
        requests = json.loads(VISIT.read_text())
        with ThreadPoolExecutor(5) as connections:
            while True:
                begun_s = time.monotonic()
                for at_s, path in requests:
                    if self.over.wait(begun_s + at_s - time.monotonic()):
                        return
                    connections.submit(self.ask, path, time.monotonic())

    def ask(self, path: str, due_s: float) -> None:
        status = 0
        with suppress(OSError, HTTPException), asking(self.port, path) as response:
            response.read()
            status = response.status
            self.took_s.append(time.monotonic() - due_s)
        self.statuses[status] += 1

    def follow(self) -> None:
        with suppress(OSError, HTTPException), asking(self.port, "/api/v1/live?account=broker-1") as response:
            while data := response.read1():
                self.events += data.count(b"event: ")


def turns(rate: float, seconds: float, rounds: int) -> None:
    found: dict[bool, list[float]] = {False: [], True: []}
    for number in range(2 * rounds):
        is_with = number % 2 == (number // 2) % 2  # Neither is always the first.
        with TemporaryDirectory() as disk, ExitStack() as stack:
            plan = Plan(
                arrivals=f"fixed:{rate}", seconds=seconds, limit_s=2.0, seed=number // 2 + 1, index=is_with, disk=disk
            )
            visitor = Visitor(Path(disk) if is_with else None, stack)
            run = trio.run(run_plan, plan, visitor)
        if run.faults or (is_with and not visitor.statuses[200]):
            raise SystemExit(f"not correct: {'; '.join(run.faults) or 'the client got no answer'}")
        found[is_with].append(run.committed_per_s)
        print(f"{'with   ' if is_with else 'without'} {run.committed_per_s:7,.0f} trades/s", end="")
        if is_with:
            print(
                f"; {visitor.statuses[200]} of {visitor.statuses.total()} requests answered, median "
                f"{1_000 * median(visitor.took_s):,.0f} ms; {visitor.events:,} events; explorer used "
                f"{visitor.cpu_s[-1] - visitor.cpu_s[0]:.1f} s",
                end="",
            )
        print(flush=True)
    without, with_one = median(found[False]), median(found[True])
    print(f"medians: {without:,.0f} without, {with_one:,.0f} with: {100 * (1 - with_one / without):.1f} % fewer")
    if without > 0.97 * rate:
        print("The nodes carried all that was offered. Raise --rate to compare their limits.")


def events(port: int, last: str) -> Iterator[tuple[str, str, Any]]:
    """(name, identifier, data) of the events of broker-1 behind an identifier."""
    with asking(port, "/api/v1/live?account=broker-1", {"Last-Event-ID": last}) as response:
        fields = {}
        for line in response:
            name, _, fields[name] = line.decode().rstrip("\n").partition(": ")
            if name == "data":
                yield fields["event"], fields["id"], json.loads(fields["data"])


def readers(many: int, pause_s: float) -> None:
    with sync.Cluster(4, seed=7, index=True) as cluster, explorer(cluster.directory) as (port, process):
        ledger = cluster.ledger("broker-1")
        start = ledger.transfer("broker-1", "broker-2", CASH, 1).check().height
        lags_s: list[float] = []

        def read(number: int) -> tuple[list[int], list[str]]:
            heights, moved, stream = [], [], events(port, str(start))
            for seen in count():
                name, identifier, data = next(stream)
                if name == "block":
                    heights.append(data["height"])
                    if number % 3 == 0:
                        lags_s.append(time.time() - datetime.fromisoformat(data["time"]).timestamp())
                elif data["target"] == "broker-3":
                    break
                else:
                    moved.append(data["transaction"])
                if seen == number % 20 and number % 3:  # at different places, also within a block
                    if number % 3 == 2:
                        stream.close()
                        stream = events(port, identifier)
                    time.sleep(pause_s)
            stream.close()
            return heights, moved

        with ThreadPoolExecutor(many) as pool:
            reading = [pool.submit(read, number) for number in range(many)]
            sent, until_s = [], time.monotonic() + pause_s + 10
            while time.monotonic() < until_s:
                sent += [ledger.trade("broker-1", "broker-2", BOND, 1, price=f"1 {CASH}").check().id.hex()] * 2
                time.sleep(0.2)
            end = ledger.transfer("broker-1", "broker-3", CASH, 1).check().height
            right = sum(one.result() == (list(range(start + 1, end)), sent) for one in reading)
        used = usage_of(process)
    print(f"{right} of {many} readers got all {end - start - 1:,} blocks and {len(sent):,} movements once, in order")
    print(f"those who kept reading had a block {1_000 * median(lags_s):.0f} ms after its time (median)")
    print(f"the explorer used {used.cpu_s:.1f} s and {used.rss_mib:.0f} MiB")
    raise SystemExit(right != many)


def record() -> None:
    from tests.services.web.browser.conftest import Page, chromium

    with sync.Cluster(1, seed=7, index=True) as cluster, explorer(cluster.directory) as (port, _), chromium() as driver:
        ledger, page = cluster.ledger("broker-1"), Page(driver, f"http://127.0.0.1:{port}")
        lines = []
        for number, query in enumerate(PAGES):
            (page.go if number else page.open)(query)
            ledger.transfer("broker-1", "broker-2", CASH, 1).check()
            time.sleep(STAY_S)
            noted = [json.loads(entry["message"])["message"] for entry in page.logged("performance")]
            sent = [each["params"]["request"]["url"] for each in noted if each["method"] == "Network.requestWillBeSent"]
            paths = [url.removeprefix(page.address) for url in sent if "/api/" in url and not url.endswith("/live")]
            # Spread over the stay, so that a slow machine does not record a gentler client.
            lines += [
                json.dumps([round(STAY_S * (number + at / len(paths)), 2), path]) for at, path in enumerate(paths)
            ]
    VISIT.write_text("[\n" + ",\n".join(lines) + "\n]\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=("turns", "readers", "record"))
    parser.add_argument("--rate", type=float, default=24_000)
    parser.add_argument("--seconds", type=float, default=12)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--readers", type=int, default=100)
    parser.add_argument("--pause", type=float, default=60)
    options = parser.parse_args()
    if options.what == "turns":
        turns(options.rate, options.seconds, options.rounds)
    elif options.what == "readers":
        readers(options.readers, options.pause)
    else:
        record()


if __name__ == "__main__":
    main()
