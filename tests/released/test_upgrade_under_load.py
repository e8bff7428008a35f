"""Institutions upgrade a busy network of 0.7.0 by the steps of docs/operating/upgrading.md.

The network has open business, two indexes and an application, and 0.7.0 runs it in Python 3.11. Trades fall due at a
fixed rate while each node moves to this release, and while the members activate version 10. The open business then
completes. The recount uses only the transactions that the test has sent and their receipts. It must agree with each
node's holdings, with the application's state, and trade by trade with each index.

The test asserts no speed. With ``-s`` it prints the rate and the longest pause of each phase.
"""

import os
import signal
from collections import Counter
from contextlib import asynccontextmanager, contextmanager
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import partial
from itertools import pairwise

import pytest
import trio

from p2pledger.client.access.consortium import BANK
from p2pledger.lab.load.cluster_queries import open_world
from p2pledger.primitives.market.instructions import AuthoriseVenue
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.names import asset_id
from tests.cluster.institutions.market import market_in
from tests.market.features.applications.files import write
from tests.polling import await_until
from tests.released.history import find_python_3_11, program_of
from tests.released.institutions import FoundedNetwork, Installation, found_in_release, set_clock
from tests.released.mixed_business import BOX, CALENDAR, CASH, DEPOSIT_BOX, DEPOSITORY, VENUE, MixedMarket
from tests.released.mixed_network import BROKERS, TIMEOUT_S, check, program_that_runs
from tests.released.open_business import QUANTITIES, OpenBusiness
from tests.sizes import FULL_SIZE, sized

RATE_PER_S = sized(20, full=500)
PHASE_S = sized(1, full=10)
"""The time for which the network trades between two steps of its operators."""
EPOCH_BLOCKS = sized(16, full=100)
BLOCK_INTERVAL_MS = sized(250, full=20)
"""Blocks cost more than trades at a low rate. The full size has the default."""
SNAPSHOT_EVERY = sized(20, full=500)

TRADERS = BROKERS[:4]
CARDS = {
    DEPOSITORY: ("--role", "depository", "--register", DEPOSITORY, "--index"),
    "CCDC": ("--role", "depository", "--register", "CCDC"),
    BANK: ("--role", "bank", "--register", BANK),
    VENUE: ("--role", "venue", "--index"),
    **dict.fromkeys(TRADERS, ("--role", "broker")),
}
VALIDATORS = tuple(CARDS)[:4]
INDEXES = DEPOSITORY, VENUE
"""The first node to move and the last, so that each release indexes the blocks of the mixed network."""
FOUNDING_OPTIONS = (
    *("--access", "restricted", "--set", "accredited_issuers=0", "--set", f"epoch_blocks={EPOCH_BLOCKS}"),
    *("--set", f"block_interval_ms={BLOCK_INTERVAL_MS}"),
    *("--set", "replay_window=100000"),  # At the end, the nodes are asked for the first receipts too.
)


@pytest.mark.slow
@pytest.mark.usefixtures("new_interpreters")
async def test_a_busy_network_of_0_7_0_moves_to_version_10_and_a_recount_agrees(tmp_path) -> None:
    python = find_python_3_11()
    old = Installation(tmp_path, program_of("fe8463c5", is_optimised=FULL_SIZE, python=python), python)
    new = Installation(tmp_path)
    now = (datetime.now(UTC) + timedelta(days=1)).replace(hour=12, minute=0, second=0, microsecond=0)
    set_clock(tmp_path, now)
    with market_in(tmp_path) as operators:
        application = write(tmp_path / "box.py", DEPOSIT_BOX)
        settings = {"cards": CARDS, "options": FOUNDING_OPTIONS, "snapshot_every": SNAPSHOT_EVERY}
        found_in_release(operators, VALIDATORS, application, python, old.variables, **settings)
        market = MixedMarket(FoundedNetwork(operators, CARDS), TRADERS, now.date(), lag=5 * RATE_PER_S)
        business, phases = OpenBusiness(market, now), Phases(market)
        releases = dict.fromkeys(VALIDATORS, old)
        async with restart_after_crashes(operators, releases, old):
            await open_market(market, old)
            await business.begin(old)
            async with market.keep_trading(RATE_PER_S):
                await await_until(lambda: market.told)
                with phases.measure("0.7.0"):
                    await trio.sleep(PHASE_S)
                for number, name in enumerate(VALIDATORS, 1):
                    await check_all_vote(operators, releases)
                    await move_node(operators, name, new, phases, releases)
                    with phases.measure(f"{number} of 4 moved"):
                        await trio.sleep(PHASE_S)
                        await old.run(TRADERS[-1], "application call deposit", f"number={number}", by=TRADERS[-1])
                        market.book_deposit(number, TRADERS[-1], 0)
                await check_all_vote(operators, releases)
                with phases.measure("activation"):
                    await activate_rules(new)
                with phases.measure("version 10"):
                    await trio.sleep(PHASE_S)
                    await business.complete(new)
        phases.print()

        await market.send_remaining_sides()
        set_clock(tmp_path, now + timedelta(days=1, hours=1))
        await await_until(partial(count_finished, new), lambda count: count >= len(market.instructed), interval_s=1)
        await business.repeat(new)

        await check(market)
        await check_all_vote(operators, releases)
        for name in VALIDATORS:
            await check_application(market, new, name)
        for name in INDEXES:
            await check_index(market, new, name)
        await trio.to_thread.run_sync(operators.stop, VENUE)
        assert (await new.run(VENUE, "verify --installed"))["ok"]


async def open_market(market: MixedMarket, release: Installation) -> None:
    """Issue the assets, let the depository settle in real time on every day, and admit the venue."""
    network, people = market.cluster, market.cluster.consortium
    await open_world(network, market.world, timeout_s=TIMEOUT_S)
    hours = {"opening_time": "00:00", "settlement_time": "08:00", "cut_off_time": "24:00", "late": "move"}
    await release.run(DEPOSITORY, "market calendar set --real-time", by=DEPOSITORY, name=CALENDAR, zone="UTC", **hours)
    depository, venue = people.account(DEPOSITORY), people.account(VENUE)
    operations = [
        *(SetVenue(depository, asset_id(each.asset(DEPOSITORY)), venue, True) for each in market.world.instruments),
        *(AuthoriseVenue(people.account(name), venue, True) for name in TRADERS),
    ]
    async with network.connect() as client:
        (await client.transact(operations, depository, map(people.keypair, (DEPOSITORY, *TRADERS)))).check()


@asynccontextmanager
async def restart_after_crashes(operators, releases: dict[str, Installation], old: Installation):
    """Restart a node of 0.7.0 after a segmentation fault, as its systemd unit would. Any other end fails the test.

    That release samples the stacks of its threads, and Python 3.11 can free such a frame while it collects garbage.
    """

    async def supervise() -> None:
        while True:
            await trio.sleep(0.5)
            for name, node in operators.nodes.items():
                if node.poll():
                    assert (releases[name], node.returncode) == (old, -signal.SIGSEGV), name
                    print(f"{name} has crashed in release 0.7.0, and is restarted")
                    operators.start(name, python=old.python, **old.variables)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(supervise)
        yield
        nursery.cancel_scope.cancel()


async def check_all_vote(operators, releases: dict[str, Installation]) -> None:
    async def check_node(name: str, release: Installation) -> None:
        assert (await release.run(name, "node status", wait=TIMEOUT_S))["state"] == "voting"
        assert program_that_runs(operators.nodes[name].pid) == release.program

    async with trio.open_nursery() as nursery:
        for name, release in releases.items():
            nursery.start_soon(check_node, name, release)


async def move_node(operators, name: str, new: Installation, phases: Phases, releases: dict[str, Installation]) -> None:
    """Take the steps of "A network with an application"."""
    with phases.measure(f"{name} verifies"):
        assert (await new.run(name, "node version"))["core"]["compiled"]
        assert (await new.run(name, "verify --installed"))["ok"]
    with phases.measure(f"{name} restarts"):
        await trio.to_thread.run_sync(operators.stop, name)
        releases[name] = new
        operators.start(name, python=new.python, **new.variables)
        await new.run(name, "node status", wait=600)


async def activate_rules(release: Installation) -> None:
    async with trio.open_nursery() as nursery:
        for name in VALIDATORS:
            nursery.start_soon(release.run, name, "network rules upgrade --wait")


async def select(release: Installation, node: str, query: str) -> list[tuple]:
    return [tuple(row) for row in (await release.run(node, "report sql", query))["rows"]]


async def count_finished(release: Installation) -> int:
    """Return the number of instructed trades that all indexes show as finished."""
    query = "select count(*) from finished_trades where method = 'instruction'"
    return min([(await select(release, node, query))[0][0] for node in INDEXES])


async def check_application(market: MixedMarket, release: Installation, node: str) -> None:
    owners = ", ".join(f'"{name}"' for name in TRADERS)
    totals = (await release.run(node, "application query totals", f"owners=[{owners}]"))["value"]
    held = {name: market.held[name] for name in TRADERS}
    assert totals == {"calls": len(market.deposits), "numbers": sum(market.deposits), "held": held}, node


async def check_index(market: MixedMarket, release: Installation, node: str) -> None:
    """The index has each acknowledged transaction and each trade once, and its movements give the books' holdings."""
    rows = partial(select, release, node)
    executed = await rows("select transaction_id, height from transactions where outcome = 'ok'")
    told = [(identifier.hex(), height) for identifier, [(height, _)] in market.told.items()]
    assert sorted(row for row in executed if bytes.fromhex(row[0]) in market.told) == sorted(told)

    trades = await rows(
        """select case method when 'instruction' then replace(seller_reference, 'broker-1-', '') else trade_id end,
        seller, buyer, asset, settled_quantity::bigint, (100 * settled_amount)::bigint, status, height from trades"""
    )
    sent = {order.id.hex(): order.trade for order in market.orders if not order.kind} | market.instructed
    assert sorted(row[:-1] for row in trades) == sorted(
        (name, each.seller, each.buyer, each.target, each.quantity, each.price, "settled")
        for name, each in sent.items()
    )

    [(activation,)] = await rows("select min(height) from blocks where rules_version = 10")
    assert min(height for _, height in told) < activation < max(height for _, height in told)
    assert [row for row in trades if row[0] in QUANTITIES and row[-1] < activation] == []

    holdings = Counter()
    for asset, holder, units in await rows(
        f"""select asset, case account when '{BOX}' then account else party end, sum(change)::varchar
        from postings group by all"""
    ):
        holdings[asset, holder] = Decimal(units) * (100 if asset == CASH else 1)
    assert holdings == market.books.holdings


class Phases:
    """Reports how fast transactions became final during each step, as their clients saw it."""

    def __init__(self, market: MixedMarket) -> None:
        self._market = market
        self._spans: list[tuple[str, float, float, float]] = []

    @contextmanager
    def measure(self, name: str):
        start_s = trio.current_time()
        yield
        self._spans.append((name, start_s, trio.current_time(), os.getloadavg()[0]))

    def print(self) -> None:
        finals = sorted(
            (load.due_s(number) + latency_s, latency_s, load.orders[number].kind not in ("call", "first side"))
            for load in self._market.loads
            for number, latency_s in load.latencies_s.items()
        )
        pauses = [(later[0], later[0] - earlier[0]) for earlier, later in pairwise(finals)]
        print(f"\n{len(finals):,} transactions, {RATE_PER_S} trades a second offered, {os.cpu_count()} cores")
        print(f"{'phase':18} seconds  trades/s  longest pause  longest wait  load average")
        for name, start_s, end_s, load in [
            *self._spans,
            ("whole run", finals[0][0], finals[-1][0], os.getloadavg()[0]),
        ]:
            within = [each for each in finals if start_s <= each[0] <= end_s]
            rate = sum(is_trade for *_, is_trade in within) / (end_s - start_s)
            pause_s = max((length_s for at_s, length_s in pauses if start_s <= at_s <= end_s + length_s), default=0)
            wait_s = max((latency_s for _, latency_s, _ in within), default=0)
            print(f"{name:18} {end_s - start_s:7.1f} {rate:9.0f} {pause_s:12.2f} s {wait_s:11.2f} s {load:13.1f}")
