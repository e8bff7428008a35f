"""One real validator with a state larger than its cache: memory, restarts, CPU time, bytes written and latency.

    python benchmarks/bench_state.py [--investors 10000000] [--markets small large] [--rows cache restart ...]
    python benchmarks/bench_state.py --life [--investors 100000] [--retained 200000] [--cache-mib 64]

The large market has these investors, with two holdings each, and a fifth as many retained trades (``large_market.py``).
The small one has a tenth of both. Trades have two signatures, and draw their investors uniformly. The rows are:

    cache     the small market with all of it cached, with a tenth, and with a tenth while the file cache is dropped
    restart   trading, then a start after a clean stop, and one after a kill
    join      a new node that fetches the snapshot
    index     a new index, and trading beside it
    latency   the large market at half its capacity

Except for latency, trades are signed beforehand and saturate the node. Its figures include the checkpoint at its stop.
Memory is sampled ten times a second. It needs Linux, and 40 GB in ``--directory``, where later runs reuse the markets.

``--life`` follows own-side trades from entry to retirement without a node (``trade_life.py``): with all rows cached,
and behind the cache while the log is compacted. It needs 3 GB. Give each release its own ``--directory``.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import time
from collections import Counter, deque
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from itertools import islice
from pathlib import Path
from statistics import quantiles
from tempfile import TemporaryDirectory

import trio
from large_market import BOND, BROKERS, CASH, identifier, instructions, new_chain, own_sides, write_market
from trade_life import fill_market, measure_life

from p2pledger.client.api.client import Client
from p2pledger.cluster.nodes import NodeProcess
from p2pledger.engine.directory.config import (
    PeerAddress,
    ServerConfig,
    load_config,
    load_keypair,
    write_config,
    write_node_directory,
)
from p2pledger.engine.ledger.state_size import memory_bytes
from p2pledger.engine.server.disk_usage import bytes_on_disk, usage_of
from p2pledger.engine.server.state_store import STATE_FOLDER, StateStore
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.sandbox import Sandbox
from p2pledger.market.application import MARKET
from p2pledger.primitives.chain.transactions import Transaction, Transfer
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.open_trades import OpenTrades

ROWS = ("cache", "restart", "join", "index", "latency")
LIFE_ROWS = ("cached", "compacting")
DEFAULTS = {"investors": 10_000_000, "cache_mib": 512, "trades": 200_000}
LIFE_DEFAULTS = {"investors": 100_000, "cache_mib": 64, "trades": 10_000}
GROUP, GROUPS_IN_FLIGHT, MIB = 100, 20, 2**20
CHAIN = new_chain()
KEYS = [CHAIN.keypair(name) for name in BROKERS]
Group = list[tuple[bytes, bytes]]


def cpu_s_and_written_bytes(pid: int) -> tuple[float, int]:
    ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    written = Path(f"/proc/{pid}/io").read_text().split("write_bytes:")[1].split()[0]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK"), int(written)


class Run:
    """One process of a node."""

    def __init__(self, directory: Path) -> None:
        self.node = NodeProcess(load_config(directory).name, load_keypair(directory).public_key, directory)
        self.peaks_kib: Counter[tuple[bool, str]] = Counter()
        self.drops_file_cache, self.start, self.pid = False, "", 0

    async def watch(self) -> None:
        while True:
            with suppress(OSError):
                self._sample()
            await trio.sleep(0.1)

    def _sample(self) -> None:
        lists = Path(f"/proc/{self.pid}/task").glob("*/children")
        for pid in self.pid, *(child for path in lists for child in path.read_text().split()):
            for line in Path(f"/proc/{pid}/status").read_text().splitlines():
                if line.startswith(("RssAnon", "RssFile")):
                    self.peaks_kib |= {(pid != self.pid, line[3:7]): int(line.split()[1])}
        for path in self.node.directory.glob("state/*.pages") if self.drops_file_cache else ():
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def memory(self, *, of_index: bool = False) -> str:
        return "{:,} MiB + {:,} mapped".format(*(self.peaks_kib[of_index, kind] // 1_024 for kind in ("Anon", "File")))

    def connect(self, chain: Sandbox = CHAIN, member: str = BROKERS[0]):
        return Client.connect("127.0.0.1", self.node.port, chain.genesis, chain.keypair(member), name=member)

    async def wait_no_open_trades(self, accounts: Iterable[bytes]) -> None:
        """Matched sides settle in later blocks, whose cost belongs to the trade."""
        async with self.connect() as client:
            with trio.fail_after(600):
                for account in accounts:
                    query = OpenTrades, "open_trades", account, "", b"", 1
                    while (await client.view(*query)).statement.lines:  # noqa: ASYNC110
                        await trio.sleep(0.1)

    async def saturate(self, groups: Iterable[Group]) -> None:
        async def send(waiting: Iterator[Group]) -> None:
            for group in waiting:
                await settle(client, group)

        async with self.connect() as client, trio.open_nursery() as nursery:
            for waiting in [iter(groups)] * GROUPS_IN_FLIGHT:
                nursery.start_soon(send, waiting)


async def settle(client: Client, group: Group) -> None:
    while group:
        codes = (await client.submit([signed for _, signed in group])).codes
        assert set(codes) <= {0, Reason.BUSY}, codes
        if accepted := [each[0] for each, code in zip(group, codes, strict=True) if not code]:
            for outcome in (await client.wait_settled(accepted, 600)).values():
                outcome.check()
        if group := [each for each, code in zip(group, codes, strict=True) if code]:
            await trio.sleep(0.1)


@asynccontextmanager
async def running(directory: Path, cache_mib: int, *, index: bool = False) -> AsyncIterator[Run]:
    write_config(replace(load_config(directory), state_cache_mib=cache_mib, index=index))
    run, began_s = Run(directory), time.monotonic()
    await run.node.spawn()
    run.pid = run.node.identity.pid
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run.watch)
        try:
            await run.node.wait_listening()
            await run.node.wait_ready()
            run.start = (
                f"{time.monotonic() - began_s:.1f} s, {(await run.node.stats()).cpu_s:.1f} CPU s, {run.memory()}"
            )
            yield run
        finally:
            with trio.CancelScope(shield=True):
                await run.node.stop(600)
            nursery.cancel_scope.cancel()


class Market:
    def __init__(self, directory: Path, investors: int, options: argparse.Namespace) -> None:
        self.directory, self.investors, self.options = directory, investors, options
        self.last_sellers: deque[bytes] = deque(maxlen=GROUP)

    def report(self, label: str, text: str) -> None:
        print(f"  {label:22}{text}", flush=True)

    def sign(self, height: int) -> Group:
        group = []
        today = int(time.time()) // 86_400
        for _ in range(GROUP):
            seller, buyer = (identifier(random.randrange(odd, self.investors, 2), self.investors) for odd in (0, 1))
            salt, legs = (
                random.randbytes(16),
                (Transfer(seller, buyer, BOND, 100), Transfer(buyer, seller, CASH, 9_999)),
            )
            if self.options.own_sides:
                self.last_sellers.append(seller)
                for side, key in zip(own_sides(seller, buyer, today, salt[:8].hex()), KEYS, strict=True):
                    body = Transaction(CHAIN.genesis.network_id, height + 9_000, salt, side.by, (side,))
                    group.append((body.id, body.sign([key])))
                continue
            if self.options.two_sided:
                legs = tuple(instructions(seller, buyer, today, salt))
            body = Transaction(CHAIN.genesis.network_id, height + 9_000, salt, seller, legs)
            group.append((body.id, body.sign(KEYS)))
        return group

    def groups(self, trades: int) -> list[Group]:
        height = usage_of(self.directory).final_height
        return [self.sign(height) for _ in range(trades // GROUP)]

    async def trade(self, label: str, cache_mib: int, warm_up: int = 0, *, is_cold: bool = False) -> float:
        """Report the cost of a trade, and return the rate."""
        count = self.options.trades
        groups = iter(self.groups(warm_up + count))
        async with running(self.directory, cache_mib) as run:
            await run.saturate(islice(groups, warm_up // GROUP))
            (cpu_s, written), began_s = cpu_s_and_written_bytes(run.pid), time.monotonic()
            run.drops_file_cache = is_cold
            await run.saturate(groups)
            if self.options.own_sides:
                await run.wait_no_open_trades(self.last_sellers)
            rate = count / (time.monotonic() - began_s)
            await run.node.close()
            cpu_after_s, written_after = cpu_s_and_written_bytes(run.pid)
        cost = f"{1e6 * (cpu_after_s - cpu_s) / count:.0f} us, {(written_after - written) / count:,.0f} B a trade"
        self.report(label, f"{cost}, {rate:,.0f}/s, {run.memory()}")
        return rate

    async def prepare(self) -> None:
        if not self.directory.exists():
            write_market(self.directory, self.investors, self.investors // 5)
            async with running(self.directory, self.options.cache_mib) as run:
                await run.saturate(self.groups(GROUP))
            self.report("start from snapshot", run.start)
        states = StateStore(self.directory / STATE_FOLDER, CHAIN.genesis.network_id)
        self.whole_mib = memory_bytes(states.resume(states.read_checkpoint(), is_read_only=True)) // MIB
        self.report("whole in memory", f"{self.whole_mib:,} MiB")

    async def cache(self) -> None:
        # A page has about six rows, so this warm-up loads over 95 % of the pages that trades use.
        await self.trade("all cached", 8 * self.whole_mib, self.investors // 4)
        await self.trade("a tenth cached", self.whole_mib // 10 + 1, self.investors // 100)
        await self.trade("and a cold file cache", self.whole_mib // 10 + 1, is_cold=True)

    async def restart(self) -> None:
        await self.trade("trading", self.options.cache_mib, self.options.warm_up)
        for label in "start after a stop", *["start after a kill"] * 3:
            async with running(self.directory, self.options.cache_mib) as run:
                self.report(label, run.start)
                await run.saturate(self.groups(self.options.trades // 4 + random.randrange(self.options.trades // 4)))
                await run.node.kill()

    async def join(self) -> None:
        async with running(self.directory, self.options.cache_mib) as source:
            with TemporaryDirectory(dir=self.directory.parent) as folder:
                peers = (PeerAddress(source.node.key.hex(), "127.0.0.1", source.node.port),)
                config = ServerConfig(Path(folder, "new"), "new", peers=peers, from_snapshot=True)
                write_node_directory(config, CHAIN.genesis, KEYS[1], never_voted=True)
                async with running(config.directory, self.options.cache_mib) as run:
                    while (await run.node.standing()).block != (await source.node.standing()).block:  # noqa: ASYNC110
                        await trio.sleep(0.5)
        self.report("joining", run.start)
        self.report("and catching up", run.memory())

    async def index(self) -> None:
        async with running(self.directory, self.options.cache_mib, index=True) as run:
            await run.saturate(self.groups(self.options.trades // 4))
            indexed, began_s = 0, time.monotonic()
            while indexed < (await run.node.standing()).height:
                await trio.sleep(1)
                with suppress(P2PLedgerError):
                    indexed = MARKET.indexed_height(self.directory, CHAIN.genesis.network_id)
        disk = f"{bytes_on_disk(self.directory)['index'] // MIB:,} MiB of disk"
        self.report("a new index", f"{time.monotonic() - began_s:.0f} s, {run.memory(of_index=True)}, {disk}")
        shutil.rmtree(self.directory / "index")

    async def latency(self) -> None:
        """Latency counts from when a group was due, so a generator that falls behind shows too."""
        rate, waits_ms = await self.trade("capacity", self.options.cache_mib) / 2, {}

        async def send(number: int, group: Group) -> None:
            await settle(client, group)
            waits_ms[number] = 1_000 * (trio.current_time() - began_s - number * GROUP / rate)

        async with running(self.directory, self.options.cache_mib) as run, run.connect() as client:
            began_s, count = trio.current_time() + 1, int(60 * self.options.minutes * rate / GROUP)
            async with trio.open_nursery() as nursery:
                for number in range(count):
                    if number % 500 == 0:
                        height = (await run.node.standing()).height
                    group = self.sign(height)
                    await trio.sleep_until(began_s + number * GROUP / rate)
                    nursery.start_soon(send, number, group)
                    await trio.sleep(0.001)
            written = cpu_s_and_written_bytes(run.pid)[1] / count / GROUP
        for label, end in ("first minute", min(count, int(60 * rate / GROUP))), ("whole run", count):
            cuts = quantiles([waits_ms[number] for number in range(end)], n=100)
            self.report(label, f"p50 {cuts[49]:.0f} ms, p99 {cuts[98]:.0f} ms")
        self.report("", f"{written:,.0f} B a trade, {rate:,.0f}/s, {run.memory()}")


def report_life(directory: Path, options: argparse.Namespace) -> None:
    folder = directory / f"life-{options.investors}-{options.retained}-{options.retired}"
    if not (folder / "progress").exists():
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        fill_market(folder, options.investors, options.retained, options.retired)
    for row in options.life or LIFE_ROWS:
        cache_mib = options.cache_mib if row == "compacting" else 0
        print(f"a cache of {cache_mib} MiB, compacting" if cache_mib else "all cached", flush=True)
        for label, text in measure_life(folder, cache_mib, options.trades, options.days_to_settle):
            print(f"  {label:22}{text}", flush=True)


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--investors", type=int, help="default: 10,000,000, or 100,000 with --life")
    parser.add_argument("--markets", nargs="+", choices=("small", "large"), default=("small", "large"))
    parser.add_argument("--rows", nargs="*", choices=ROWS, default=ROWS)
    parser.add_argument("--cache-mib", type=int, help="default: 512, or 64 with --life")
    parser.add_argument("--trades", type=int, help="in each measurement; default: 200,000, or 10,000 with --life")
    parser.add_argument("--warm-up", type=int, default=0, help="trades before the row 'restart', to reach compaction")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--own-sides", action="store_true", help="each party sends its side, with an own reference")
    kind.add_argument("--two-sided", action="store_true", help="trade by instructions instead of transfers")
    parser.add_argument("--minutes", type=float, default=10, help="of the row 'latency'")
    parser.add_argument("--directory", type=Path, help="default: a temporary one")
    life = parser.add_argument_group("a trade's whole life")
    life.add_argument("--life", nargs="*", choices=LIFE_ROWS, help="default: both")
    life.add_argument("--retained", type=int, default=200_000, help="settled trades in the state")
    life.add_argument("--retired", type=int, default=1_000_000, help="trades in the duplicate window")
    life.add_argument("--days-to-settle", type=int, choices=(0, 1), default=0, help="of the measured trades")
    options = parser.parse_args()
    for name, default in (DEFAULTS if options.life is None else LIFE_DEFAULTS).items():
        setattr(options, name, getattr(options, name) or default)
    with TemporaryDirectory() as temporary:
        if options.life is not None:
            report_life(options.directory or Path(temporary), options)
            return
        for name in options.markets:
            investors = options.investors // (2 if name == "large" else 20) * 2
            market = Market(Path(options.directory or temporary, str(investors)), investors, options)
            print(f"{name} market: {investors:,} investors", flush=True)
            await market.prepare()
            for row in options.rows:
                if row != ("cache" if name == "large" else "latency"):
                    await getattr(market, row)()
            sizes = bytes_on_disk(market.directory)
            market.report("disk, MiB", ", ".join(f"{one} {sizes[one] // MIB:,}" for one in ("state", "snapshots")))


if __name__ == "__main__":
    run_script(lambda: trio.run(main))
