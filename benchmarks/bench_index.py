"""What an index costs, and how fast it is read.

python benchmarks/bench_index.py turns [--rate 6000] [--rounds 5]
    trades a second that four nodes settle when more are offered, with an index beside the first node and without
    one, in alternating runs
python benchmarks/bench_index.py pages [--movements 1000000]
    all movements of one account, written on a real node, then read by pages: the time for each tenth, and the
    memory of who reads and of the index
python benchmarks/bench_index.py orders [--orders 20000]
    the processor time and the disk space with which an index records a trading order, and a plain trade
"""

from __future__ import annotations

import argparse
import os
import resource
import time
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from random import Random
from statistics import median
from tempfile import TemporaryDirectory

import trio

from p2pledger import Cluster, Transfer, asset_id
from p2pledger.engine.directory.config import ServerConfig, load_genesis, load_keypair
from p2pledger.engine.storage.final_blocks import Finals
from p2pledger.lab.bench.settlement_run import Plan, run_plan
from p2pledger.market.index.execution import Execution
from p2pledger.market.index.follower import Follower
from p2pledger.market.index.store import Index
from p2pledger.primitives.chain.transactions import Operation
from p2pledger.primitives.market.trading import EnterTradingOrder, Side, book_id
from p2pledger.primitives.names import asset_text

OPERATIONS = 250
"""Movements in a transaction of ``pages``."""
AT_ONCE = 40


class Talk:
    """Says what the measurement does."""

    def say(self, sentence: str, /) -> None:
        print(f"  {sentence}", flush=True)

    def show(self, elapsed_s: float, expected_s: float, done: int, /) -> None:
        pass


def turns(rate: float, seconds: float, rounds: int) -> None:
    found: dict[bool, list[float]] = {False: [], True: []}
    spent_us: dict[bool, list[float]] = {False: [], True: []}
    for number in range(2 * rounds):
        has_index = number % 2 == (number // 2) % 2  # Neither is always the first.
        plan = Plan(arrivals=f"fixed:{rate}", seconds=seconds, limit_s=2.0, seed=number // 2 + 1, index=has_index)
        run = trio.run(run_plan, plan, Talk())
        if run.faults:
            print(f"not correct: {'; '.join(run.faults)}")
            continue
        found[has_index].append(run.committed_per_s)
        spent_us[has_index].append(
            1e6 * sum(node.cpu_s / node.wall_s for node in run.nodes) / max(1, run.committed_per_s)
        )
        what = "with" if has_index else "without"
        print(f"{what} index: {run.committed_per_s:,.0f} trades/s, nodes used {spent_us[has_index][-1]:.0f} us each")
    without, with_one = median(found[False]), median(found[True])
    print(
        f"medians: {without:,.0f} without, {with_one:,.0f} with an index: {100 * (1 - with_one / without):.1f} % fewer"
    )


def index_process(node: int) -> int:
    """The process that the node has started."""
    with open(f"/proc/{node}/task/{node}/children", encoding="ascii") as children:
        return int(children.read().split()[0])


def usage(process: int) -> tuple[float, float]:
    """Processor time in seconds, resident memory in MiB."""
    with open(f"/proc/{process}/stat", encoding="ascii") as file:
        fields = file.read().rpartition(")")[2].split()
    ticks = int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK"), int(fields[21]) * resource.getpagesize() / 2**20


async def pages(movements: int) -> None:
    bond = asset_id("CND100000017@CSDC")
    async with Cluster(1, seed=7, index=True) as cluster:
        ledger, people = await cluster.ledger("broker-1"), cluster.consortium
        client, one, two = ledger.client, people.account("broker-1"), people.account("broker-2")
        [state] = cluster.ps()
        assert state.process is not None
        opening = [event async for event in ledger.events("broker-1", until="now")]
        operations = [Transfer(one, two, bond, 1)] * OPERATIONS
        begun_s = time.perf_counter()
        for start in range(0, movements // OPERATIONS, AT_ONCE):
            count = min(AT_ONCE, movements // OPERATIONS - start)
            signed = [(await client.draft(operations, one)).sign([people.keypair("broker-1")]) for _ in range(count)]
            assert all(outcome.ok for outcome in await client.submit_and_wait(signed, timeout_s=600))
        print(f"{movements:,} movements settled in {time.perf_counter() - begun_s:.1f} s")
        events = ledger.events("broker-1", after=opening[-1].cursor, until="now")
        done, begun_s = 0, time.perf_counter()
        index = index_process(state.process.pid)
        used_s, _ = usage(index)
        cpu_s = time.process_time()
        while page := await events.page():
            if (done + len(page)) * 10 // movements > done * 10 // movements:
                took_s, now_s = time.perf_counter() - begun_s, time.process_time()
                index_s, index_mib = usage(index)
                reader_mib = usage(os.getpid())[1]
                print(
                    f"{done + len(page):>9,} read after {took_s:6.1f} s; processor time {now_s - cpu_s:5.1f} s here, "
                    f"{index_s - used_s:5.1f} s in the index; memory {reader_mib:.0f} and {index_mib:.0f} MiB"
                )
            done += len(page)
        assert done == movements, f"{done} events of {movements} movements"


def indexed(node: Path) -> tuple[float, float, int]:
    """Index a stopped node. Return the processor seconds of executing its blocks, of the rest, and the index's size."""
    genesis = load_genesis(node)
    with (
        closing(Finals(node, genesis.network_id, load_keypair(node).public_key)) as finals,
        closing(Index(node / "measured", genesis.network_id)) as index,
    ):
        begun_s, execution = time.process_time(), Execution(node, genesis, finals)
        while execution.block.height < finals.newest():
            execution.execute_next()
        executed_s = time.process_time()
        follower = Follower(ServerConfig(node, "bench"), genesis, finals, index)
        while follower.behind:
            follower.advance()
        rest_s = time.process_time() - executed_s - (executed_s - begun_s)
        index.shrink()
        return executed_s - begun_s, rest_s, index.size_bytes


async def orders(count: int, *, are_trades: bool) -> None:
    """Eight brokers send orders around one price, 500 at a time."""
    bond, cash, draw = asset_id("CND100000017@CSDC"), asset_id("CNY@ICBC"), Random(1)
    with TemporaryDirectory() as folder:
        async with Cluster(["SSE"], seed=7, directory=Path(folder)) as cluster:
            ledger, people = await cluster.ledger(), cluster.consortium
            (await ledger.do("set_venue", by="CSDC", asset=asset_text(bond), venue="SSE", on=True)).check()
            terms = {"security": asset_text(bond), "money": asset_text(cash), "tick": "0.01", "lot": 1}
            (await ledger.do("set_book", venue="SSE", symbol="BOND", **terms)).check()
            book, brokers = book_id(people.account("SSE"), "BOND"), [f"broker-{n}" for n in range(1, 9)]
            for start in range(0, count, 500):
                signed = []
                for number in range(start, min(count, start + 500)):
                    side, quantity = Side(number % 2), draw.randint(1, 9)
                    name, other = draw.choice(brokers[side::2]), draw.choice(brokers[1 - side :: 2])
                    by, fen = people.account(name), 10_000 + draw.randint(-5, 5)
                    order = EnterTradingOrder(by, draw.randbytes(16), book, side, quantity, fen * 10**6)
                    operations: list[Operation] = [replace(order, reference=f"ORDER-{number}")]
                    if are_trades:
                        to = people.account(other)
                        operations = [Transfer(by, to, bond, quantity), Transfer(to, by, cash, quantity * fen)]
                    keys = [people.keypair(each) for each in (name, other)[: 1 + are_trades]]
                    signed.append((await ledger.client.draft(operations, by)).sign(keys))
                assert all(outcome.ok for outcome in await ledger.client.submit_and_wait(signed, timeout_s=600))
            trades = (await ledger.client.book(book)).statement.line.ticker.trades
        executing_s, rest_s, size = indexed(Path(folder, "nodes", "SSE"))
    print(
        f"{count:,} {'plain trades' if are_trades else f'orders with {trades:,} trades'}: each "
        f"{1e6 * executing_s / count:.0f} us to execute, {1e6 * rest_s / count:.0f} us to record, {size // count} bytes"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=("turns", "pages", "orders"))
    parser.add_argument("--rate", type=float, default=6_000)
    parser.add_argument("--seconds", type=float, default=12)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--movements", type=int, default=1_000_000)
    parser.add_argument("--orders", type=int, default=20_000)
    options = parser.parse_args()
    if options.what == "turns":
        turns(options.rate, options.seconds, options.rounds)
    elif options.what == "orders":
        for are_trades in False, True:
            trio.run(partial(orders, options.orders, are_trades=are_trades))
    else:
        trio.run(pages, options.movements)


if __name__ == "__main__":
    main()
