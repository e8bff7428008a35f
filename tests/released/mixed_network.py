"""A network under load whose nodes run different releases."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from itertools import batched
from pathlib import Path

import trio

from p2pledger.client.access.consortium import BANK
from p2pledger.client.api.client import Client
from p2pledger.cluster.local import Cluster
from p2pledger.lab.load.books import Books
from p2pledger.lab.load.chain import wait_agreement
from p2pledger.lab.load.cluster_queries import LOOKUPS_AT_ONCE, holdings_of, look_up, supply_of
from p2pledger.lab.load.generator import Load, Outcome
from p2pledger.lab.load.orders import Order, OrderDesk
from p2pledger.lab.load.trades import generated_trades, generated_world
from tests.sizes import sized

SEED = 7
BROKERS = tuple(f"broker-{number + 1}" for number in range(8))
RATE_PER_S = sized(8, full=20)
TIMEOUT_S = 120.0
PORTION_S = 4


def program_that_runs(pid: int) -> Path:
    """Where the package lies that a process has loaded, by its compiled core."""
    maps = Path(f"/proc/{pid}/maps").read_text(encoding="utf-8").splitlines()
    [core] = {line.split(maxsplit=5)[5] for line in maps if "/p2pledger/_core." in line}
    return Path(core).parent.parent


class Market:
    """Trades that fall due in portions, and all that clients were told about them."""

    def __init__(self, cluster: Cluster, count: int, brokers: tuple[str, ...] = BROKERS) -> None:
        self.cluster = cluster
        self.world = generated_world(BANK, brokers)
        self.books = Books(self.world)
        self.desk = OrderDesk(cluster.consortium, SEED)
        self.trades = generated_trades(self.world, SEED, count)
        self.orders: list[Order] = []
        self.told: dict[bytes, set[tuple[int, int]]] = {}
        """Trade -> height and code, as each client heard it; a second element is a contradiction."""
        self.loads: list[Load] = []

    async def settle(self, count: int, meanwhile: Callable[[], Awaitable[None]] | None = None) -> None:
        """Sends the next trades, through a client at each node, until all are final; does something meanwhile."""
        async with self.cluster.connect() as client:
            load = self.make_load(count, RATE_PER_S, (await client.status()).final_height)
        under_way, enough = trio.Event(), len(self.told) + count // 4

        def on_final(order: Order, code: int) -> None:
            self.book(order, code)
            if len(self.told) >= enough:
                under_way.set()

        load.on_final = on_final
        async with trio.open_nursery() as nursery:
            nursery.start_soon(load.run)
            await under_way.wait()
            if meanwhile is not None:
                await meanwhile()

    @asynccontextmanager
    async def keep_trading(self, rate_per_s: int) -> AsyncIterator[None]:
        """Send trades at a fixed rate, however slowly they become final. At the end, wait for all outcomes.

        Each portion has new clients, so that a node that has restarted gets its share again.
        """
        async with self.cluster.connect() as client:
            first_height = (await client.status()).final_height

        async def send_portions(loads: trio.Nursery) -> None:
            start_s = trio.current_time() + 1
            while True:
                loads.start_soon(self.make_load(PORTION_S * rate_per_s, rate_per_s, first_height).run, start_s)
                start_s += PORTION_S
                await trio.sleep_until(start_s - 1)

        async with trio.open_nursery() as loads, trio.open_nursery() as schedule:
            schedule.start_soon(send_portions, loads)
            yield
            schedule.cancel_scope.cancel()

    def make_load(self, count: int, rate_per_s: int, height: int) -> Load:
        """Sign the next trades, and return the load that sends them through a client at each node."""
        valid_until = height + self.cluster.genesis.parameters.replay_window * 9 // 10
        due = [(number / rate_per_s, order) for number in range(count) for order in self.sign_next(valid_until)]
        self.orders += [order for _, order in due]
        load = Load(
            (order for _, order in due),
            moments=[moment_s for moment_s, _ in due],
            nodes=len(self.cluster.nodes),
            gateways=len(self.cluster.nodes),
            connect=self.connect,
            max_wait_s=TIMEOUT_S,
        )
        load.on_final = self.book
        self.loads.append(load)
        return load

    def sign_next(self, valid_until: int) -> Iterator[Order]:
        """Yield the transactions that go with the next trade."""
        yield self.desk.sign(next(self.trades), valid_until)

    def book(self, order: Order, code: int) -> None:
        """Enter a receipt into the independent books."""
        if code == 0:
            self.books.settle(order.trade)

    @asynccontextmanager
    async def connect(self, index: int) -> AsyncIterator[Gateway]:
        async with self.cluster.connect(self.world.brokers[index], self.cluster.nodes[index]) as client:
            yield Gateway(client, self.told)


class Gateway:
    """What the load needs of a client, and a note of everything that it is told."""

    def __init__(self, client: Client, told: dict[bytes, set[tuple[int, int]]]) -> None:
        self.client = client
        self.stream = client.settlements()
        self.told = told

    async def submit(self, transactions: Sequence[bytes]) -> tuple[Sequence[int], int]:
        submission = await self.client.submit(transactions)
        return submission.codes, submission.retry_after_ms

    async def next_outcomes(self) -> Sequence[Outcome]:
        outcomes = [Outcome(item.id, item.height, item.code) for item in await anext(self.stream)]
        for outcome in outcomes:
            self.told.setdefault(outcome.id, set()).add((outcome.height, outcome.code))
        return outcomes


async def check(market: Market) -> None:
    """Every trade has one outcome, everywhere the one that its client was told; all nodes agree; no unit is missing."""
    cluster = market.cluster
    assert market.told.keys() == {order.id for order in market.orders}
    assert [outcomes for outcomes in market.told.values() if len(outcomes) != 1] == []
    told = [Outcome(order.id, *next(iter(market.told[order.id]))) for order in market.orders]
    assert {outcome.code for outcome in told} == {0}

    standings = await wait_agreement(cluster, TIMEOUT_S, max(outcome.height for outcome in told))
    assert standings.keys() == set(cluster.nodes)
    assert len(set(standings.values())) == 1
    for node in cluster.nodes:
        async with cluster.connect(node=node) as client:
            pages = batched(market.orders, LOOKUPS_AT_ONCE, strict=False)
            assert [outcome for page in pages for outcome in await look_up(client, page)] == told, node
            supply, findings = await supply_of(client)
            holdings = await holdings_of(client, cluster.consortium.member_keys, list(supply))
        assert [*findings, *market.books.compare(supply, holdings)] == []
