"""The latency and the processor time of the FIX gateway and the web process, beside a release.

    python benchmarks/bench_interfaces.py [--release fe8463c5] [--rounds 3]

One validator with an index serves both. Single messages alternate with the same business signed beforehand and sent by
the native protocol. Under load, a FIX session sends its orders without waiting, and 32 HTTP connections each post one
signed trade at a time. Processor time is the serving process's alone.

The checkouts alternate, and a figure is the median of the rounds. The measurement imports released paths only.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, closing, contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from http.client import HTTPConnection
from itertools import count
from pathlib import Path
from statistics import median
from typing import Any, Final

import trio

import p2pledger
from p2pledger.services.fix.initiator import connect
from p2pledger.services.fix.message import Message
from p2pledger.services.fix.settings import Settings

_BOND, _CASH, _VENUE, _HOST = "CND100000017@CSDC", "CNY@ICBC", "SSE", "127.0.0.1"
_SINGLES: Final = 40
_ORDERS: Final = 3_000
_CONNECTIONS: Final = 32
_POSTS: Final = 20 * _CONNECTIONS
_COMMAND: Final = (sys.executable, "-m", "p2pledger")
Figures = dict[str, float]


@asynccontextmanager
async def serving(*words: str) -> AsyncIterator[tuple[int, int]]:
    """Run a command that listens on loopback. Yield its process id and its port."""
    with tempfile.NamedTemporaryFile() as log:
        process = await trio.lowlevel.open_process([*_COMMAND, *words], stdout=log, stderr=log)
        try:
            while not (found := re.search(r"127\.0\.0\.1:(\d+)\D", said := await trio.Path(log.name).read_text())):
                if process.poll() is not None:
                    sys.exit(f"bench_interfaces: {said}")
                await trio.sleep(0.1)
            yield process.pid, int(found[1])
        finally:
            process.terminate()
            with trio.CancelScope(shield=True):
                await process.wait()


@contextmanager
def charged(figures: Figures, title: str, pid: int, messages: int) -> Iterator[None]:
    clock = (~pid << 3) | 2  # As clock_getcpuclockid(3) numbers it on Linux.
    began_s = time.clock_gettime(clock)
    yield
    figures[f"{title}, CPU (us)"] = 1e6 * (time.clock_gettime(clock) - began_s) / messages


async def signed(ledger: p2pledger.Ledger, items: Sequence[tuple[str, dict[str, Any]]], copies: int) -> list[bytes]:
    """Return transactions of the same operations, with salts of their own."""
    made = []
    payer, keypairs = await ledger.signing([await ledger.operation(name, **fields) for name, fields in items])
    for _ in range(copies):
        draft = await ledger.client.draft([await ledger.operation(name, **fields) for name, fields in items], payer)
        made.append(replace(draft, salt=os.urandom(16)).sign(keypairs))
    return made


async def time_singles(
    ledger: p2pledger.Ledger, natives: Sequence[bytes], send: Callable[[], Awaitable[None]], title: str, pid: int
) -> Figures:
    async def natively(data: bytes) -> None:
        (await ledger.client.submit_and_wait([data]))[0].check()

    times_ms: dict[str, list[float]] = {title: [], f"{title}, natively": []}
    figures: Figures = {}
    with charged(figures, title, pid, len(natives)):
        for number, data in enumerate(natives):
            for found, call in zip(times_ms.values(), (send, partial(natively, data)), strict=True):
                await trio.sleep(0.03 + number / 1_000)  # No timer of a node stays in step with it.
                began_s = time.perf_counter()
                await call()
                found.append(1_000 * (time.perf_counter() - began_s))
    return figures | {f"{name} (ms)": median(found) for name, found in times_ms.items()}


async def measure_http(ledger: p2pledger.Ledger) -> Figures:
    legs = [
        ("transfer", {"source": "broker-3", "target": "broker-4", "asset": _BOND, "amount": 1}),
        ("transfer", {"source": "broker-4", "target": "broker-3", "asset": _CASH, "amount": "1.00"}),
    ]
    natives, trades = await signed(ledger, legs, _SINGLES), await signed(ledger, legs, 1 + _SINGLES + _POSTS)

    def post(connection: HTTPConnection, times: int) -> None:
        for _ in range(times):
            headers = {"Content-Type": "application/octet-stream"}
            connection.request("POST", "/api/v1/transactions", trades.pop(), headers)
            if b'"final"' not in (answer := connection.getresponse().read()):
                raise RuntimeError(answer.decode())

    async with serving("node", "web", "--port", "0") as (pid, port):
        with closing(HTTPConnection(_HOST, port)) as connection:
            post_one = partial(trio.to_thread.run_sync, post, connection, 1)
            await post_one()
            figures = await time_singles(ledger, natives, post_one, "one HTTP trade", pid)
        with charged(figures, "HTTP trades under load", pid, _POSTS):
            async with trio.open_nursery() as nursery:
                for _ in range(_CONNECTIONS):
                    nursery.start_soon(
                        trio.to_thread.run_sync, post, HTTPConnection(_HOST, port), _POSTS // _CONNECTIONS
                    )
    return figures


async def measure_fix(ledger: p2pledger.Ledger) -> Figures:
    traders = [("authorise_venue", {"account": f"broker-{side}", "venue": _VENUE, "on": True}) for side in (1, 2)]
    book = {
        "venue": _VENUE,
        "symbol": "BOND",
        "security": _BOND,
        "money": _CASH,
        "tick": "0.01",
        "lot": 1,
        "timetable": "",
    }
    for name, fields in ("set_venue", {"by": "CSDC", "asset": _BOND, "venue": _VENUE, "on": True}), *traders:
        (await ledger.all_of([(name, fields)])).check()
    (await ledger.all_of([("set_book", book)])).check()
    bid = {"by": "broker-3", "book": f"BOND@{_VENUE}", "side": "buy", "quantity": 1, "price": "1.00"}
    natives, numbers = await signed(ledger, [("enter_trading_order", bid)], _SINGLES), count()
    founding = "fix", "init", "fix", "--as", _VENUE, "--client", "DESK", "--port", "0"
    await trio.run_process([*_COMMAND, *founding], capture_stdout=True, capture_stderr=True)
    settings = Settings(
        "FIX.4.4", "DESK", _VENUE, password=(await trio.Path("fix/client.password").read_text()).strip()
    )
    tls = ssl.create_default_context(cafile="fix/gateway.pem")

    async def order(sides: Sequence[int], price: str, reports: int) -> None:
        for side in sides:
            terms = {1: f"broker-{side}", 55: "BOND", 54: side, 38: 1, 40: 2, 44: price, 60: datetime.now(UTC)}
            session.send(Message("D", {11: f"O-{next(numbers)}", **terms}))
        for _ in range(reports):
            if (report := await session.receive()).get(150) not in ("0", "F"):
                raise RuntimeError(str(report))

    async with (
        serving("fix", "serve", "fix/gateway.toml") as (pid, port),
        connect(_HOST, port, settings, tls=tls) as session,
    ):
        await order([1], "1.00", 1)
        figures = await time_singles(ledger, natives, partial(order, [1], "1.00", 1), "one FIX order", pid)
        with charged(figures, "FIX orders that rest", pid, _ORDERS):
            await order([1] * _ORDERS, "1.00", _ORDERS)
        with charged(figures, "FIX orders that fill", pid, _ORDERS):
            await order([1, 2] * (_ORDERS // 2), "2.00", 2 * _ORDERS)
    return figures


async def measure() -> Figures:
    """It fills the working directory."""
    async with p2pledger.Cluster([_VENUE], seed=7, directory="p2pledger-cluster", index=True) as cluster:
        ledger = await cluster.ledger()
        return await measure_http(ledger) | await measure_fix(ledger)


def compare(release: str, rounds: int) -> None:
    from against_release import REPOSITORY, core_of, python_in, source_of

    from p2pledger.cli.output import echo, table

    found: dict[Path, list[Figures]] = {REPOSITORY: [], source_of(release): []}
    for number in range(rounds):
        for source in reversed(found) if number % 2 else found:
            echo(f"round {number + 1} of {rounds}: {source.name}, {core_of(source)}")
            with tempfile.TemporaryDirectory() as folder:
                command = python_in(source, str(Path(__file__).resolve()), "--once")
                found[source].append(json.loads(subprocess.check_output(command, cwd=folder)))
    rows = []
    for title in found[REPOSITORY][0]:
        ours, theirs = ([figures[title] for figures in side] for side in found.values())
        each = " ".join(f"{one / other:.2f}" for one, other in zip(ours, theirs, strict=True))
        rows.append(
            (title, f"{median(ours):,.1f}", f"{median(theirs):,.1f}", f"{median(ours) / median(theirs):.2f}", each)
        )
    print(table(("", "this checkout", "release", "ratio", "in each round"), rows))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--release", default="fe8463c5", help="a commit, or a source folder with its built core")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--once", action="store_true", help="measure the imported package, and print JSON")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be positive")
    os.environ.pop("P2PLEDGER_DIRECTORY", None)
    try:
        if options.once:
            print(json.dumps(trio.run(measure)))
        else:
            compare(options.release, options.rounds)
    except (subprocess.CalledProcessError, OSError) as error:
        sys.exit(f"bench_interfaces: {error}")
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))  # Releases lack run_script.
    sys.exit(main())
