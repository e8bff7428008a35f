"""Millions of own-side trades on one real validator, until they have retired.

    python benchmarks/long_run.py [--investors 1000000] [--trades 2000000] [--cache-mib 1024]

Each investor is a registered party with a funded sub-account at one of 16 brokers. One program sends both sides of each
trade with ``Ledger.enter_sides``, between uniformly drawn investors. The sides have no common reference, and settle in
real time. The rate of each tenth includes the client's work, so the node's CPU time is given too.

Then the node's clock advances past the retention period. While the trades retire, a transfer is sent ten times a
second, to show how long live business waits. After 20 seconds the clock advances by another eight hours, so the rest
retires with the larger budget of a backlog. At the end, a sample of holdings is checked against the trades.

Only the set-up is abridged. The ledger registers one investor for each broker, and their rows are copied into the
node's first snapshot. So the copies cannot be found by name, and the duplicate window starts empty.
The node keeps no index. Memory is sampled ten times a second. It needs Linux, and 20 GB in ``--directory``.
"""

from __future__ import annotations

import argparse
import math
import time
from collections import Counter
from hashlib import sha256
from pathlib import Path
from random import Random
from statistics import median
from tempfile import TemporaryDirectory

import trio
from bench_state import MIB, Run, cpu_s_and_written_bytes, running
from large_market import ASSETS, BOND, CASH, UNITS, add_to_issues, execute_and_list_rows, write_node

import p2pledger
from p2pledger.engine.ledger.tables import Holding, Table
from p2pledger.engine.server.disk_usage import bytes_on_disk
from p2pledger.engine.server.state_store import STATE_FOLDER, StateStore
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.sandbox import Sandbox
from p2pledger.primitives.chain.transactions import Open, Transfer
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.calendars import Lateness, SetCalendar
from p2pledger.primitives.market.parties import (
    AccountKind,
    OpenSubAccount,
    RegisterAccount,
    RegisterParty,
    RoleNumber,
    Tier,
)
from p2pledger.primitives.names import opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.history import Retirement
from p2pledger.primitives.text.dates import DAY_MS, NO_OFFSET

BROKERS = [f"broker-{number}" for number in range(16)]
RETENTION_DAYS, TRADES_PER_CALL, CALLS_IN_FLIGHT, CHECKED_INVESTORS = 2, 2_000, 2, 10_000
FIRST_RETIREMENT_S, BACKLOG_MS = 20, 8 * 3_600_000
CHAIN = Sandbox(BROKERS, dict.fromkeys(ASSETS, 2 * UNITS), overrides={"retention_days": RETENTION_DAYS})
Row = tuple[Table, bytes, bytes]


def account_of(investor: int) -> bytes:
    return sha256(b"account %d" % investor).digest()


def register_investor(broker: str) -> tuple[bytes, bytes, list[Row]]:
    """Register a customer with a funded sub-account. Return the party, the account, and the rows that they key."""
    issuer, firm = CHAIN.account("issuer"), CHAIN.account(broker)
    policy, salt = Policy.of(CHAIN.keypair("issuer").public_key), firm[:16]
    party = opened_account_id(issuer, salt, policy.values())
    opening = OpenSubAccount(firm, salt, party)
    execute_and_list_rows(CHAIN, [RegisterAccount(firm, firm, issuer, Tier.BROKER, AccountKind.OMNIBUS)], broker)
    before = CHAIN.state
    for operation in (
        Open(issuer, salt, policy),
        RegisterParty(issuer, party, party.hex()[:12], "", "CN", (RoleNumber.INVESTOR,)),
        opening,
        *(Transfer(firm, opening.id, asset, UNITS) for asset in (CASH, BOND)),
    ):
        execute_and_list_rows(CHAIN, [operation], broker)
    rows = [(table, key, new) for table in Table for key, old, new in CHAIN.state.changes(before, table) if not old]
    return party, opening.id, [row for row in rows if party in row[1] or opening.id in row[1]]


def write_market(directory: Path, investors: int) -> None:
    calendar = SetCalendar(CHAIN.account("issuer"), "RT", NO_OFFSET, (), (), 0, 1_440, 0, Lateness.MOVE, real_time=True)
    execute_and_list_rows(CHAIN, [calendar])
    models = [register_investor(broker) for broker in BROKERS]
    CHAIN.execute(last := CHAIN.build())
    with CHAIN.state.branch() as branch:
        for investor in range(investors):
            model_party, model_account, rows = models[investor % len(BROKERS)]
            party, account = sha256(b"party %d" % investor).digest(), account_of(investor)
            for table, key, value in rows:
                own_key = key.replace(model_party, party).replace(model_account, account)
                branch.put(table, own_key, value.replace(model_party, party).replace(model_account, account))
        add_to_issues(branch, investors * UNITS)
        write_node(directory, CHAIN, last, branch.commit())


class LongRun:
    def __init__(self, run: Run, ledger: p2pledger.Ledger, investors: int) -> None:
        self.run, self.ledger, self.investors = run, ledger, investors
        self.random, self.sent = Random(1), 0
        self.bonds_bought = Counter[int]()

    def draw_table(self, trades: int) -> dict[str, list[object]]:
        rows = []
        while len(rows) < 2 * trades:
            seller, buyer = self.random.randrange(self.investors), self.random.randrange(self.investors)
            if (seller - buyer) % len(BROKERS):
                quantity, accounts = 100 * self.random.randint(1, 50), [account_of(x).hex() for x in (seller, buyer)]
                amount, self.sent = quantity * self.random.randint(90, 110), self.sent + 1
                rows += [(by, f"T-{10**8 + self.sent}", *accounts, quantity, amount) for by in accounts]
                self.bonds_bought.update({seller: -quantity, buyer: quantity})
        names = "by", "own_reference", "seller", "buyer", "quantity", "amount"
        return dict(zip(names, map(list, zip(*rows, strict=True)), strict=True))

    async def trade_until(self, total: int) -> None:
        """Send trades until there are ``total``, and wait until they have settled."""

        async def send() -> None:
            while self.sent < total:
                table, today = (
                    self.draw_table(min(TRADES_PER_CALL, total - self.sent)),
                    time.strftime("%F", time.gmtime()),
                )
                terms = {"money": ASSETS[0], "security": ASSETS[1], "trade_day": today, "settle_day": today}
                for outcome in await self.ledger.enter_sides(table, calendar="RT", timeout_s=600, **terms):
                    outcome.check()

        async with trio.open_nursery() as nursery:
            for _ in range(CALLS_IN_FLIGHT):
                nursery.start_soon(send)
        while not (await self.run.node.standing()).at_rest:  # noqa: ASYNC110
            await trio.sleep(0.02)

    async def time_transfer(self) -> float:
        began_s = time.monotonic()
        (await self.ledger.do("transfer", source=BROKERS[0], target=BROKERS[1], asset=ASSETS[0], amount=1)).check()
        return 1e3 * (time.monotonic() - began_s)

    async def wait_retired(self, settled_ms: int, limit_s: float = math.inf) -> list[float]:
        """Wait until the trades have retired, or the limit. Return the latencies of transfers, in milliseconds."""
        latencies_ms: list[float] = []
        ends_s = time.monotonic() + limit_s
        while time.monotonic() < ends_s:
            latencies_ms.append(await self.time_transfer())
            await trio.sleep(0.1)
            retirement = (await self.ledger.client.view(Retirement, "retirement")).statement
            if retirement.until_ms > settled_ms and (await self.run.node.standing()).at_rest:
                await self.time_transfer()  # A stop's checkpoint may lack the last block.
                break
        return latencies_ms

    def check_state(self, directory: Path) -> None:
        states = StateStore(directory / STATE_FOLDER, CHAIN.genesis.network_id)
        state = states.resume(states.read_checkpoint(), is_read_only=True)
        if state.count(Table.INSTRUCTIONS):
            raise P2PLedgerError(f"{state.count(Table.INSTRUCTIONS):,} sides have not retired")
        for investor in self.random.sample(range(self.investors), min(self.investors, CHECKED_INVESTORS)):
            holding = Holding.decode(state.get(Table.HOLDINGS, BOND + account_of(investor)))
            if holding.free != UNITS + self.bonds_bought[investor]:
                raise P2PLedgerError(f"the bonds of investor {investor} differ from the sum of its trades")


class Meter:
    """Prints the node's costs for each stage."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._last = self._read()

    def _read(self) -> tuple[float, float, int]:
        return time.monotonic(), *cpu_s_and_written_bytes(self._run.pid)

    def report(self, label: str, trades: int) -> float:
        """Print the stage that has just ended, and return its rate."""
        before, self._last = self._last, self._read()
        seconds, cpu_s, written = (now - then for now, then in zip(self._last, before, strict=True))
        cost = f"{1e6 * cpu_s / trades:4,.0f} us, {written / trades:6,.0f} B a trade"
        print(f"{label:12}{seconds:5,.0f} s, {trades / seconds:6,.0f}/s, {cost}, {self._run.memory()}", flush=True)
        return trades / seconds


async def measure(directory: Path, options: argparse.Namespace) -> None:
    keys, ahead_ms, tenth = [CHAIN.keypair(name) for name in BROKERS], 0, options.trades // 10
    async with running(directory, options.cache_mib) as run, run.connect(CHAIN, BROKERS[0]) as client:
        print(f"start       {run.start}", flush=True)
        market = LongRun(run, p2pledger.Ledger(client, keys, lambda: ahead_ms), options.investors)
        meter, rates = Meter(run), []
        for number in range(1, 11):
            await market.trade_until(number * tenth)
            rates.append(meter.report(f"tenth {number}", tenth))
        settled_ms, latencies_ms = time.time_ns() // 10**6, {}
        for stage, skip_ms, limit_s in (
            ("as retirement begins", (RETENTION_DAYS + 1) * DAY_MS, FIRST_RETIREMENT_S),
            ("in a backlog", BACKLOG_MS, math.inf),
        ):
            now_ms, ahead_ms = time.time_ns() // 10**6 + ahead_ms, ahead_ms + skip_ms
            run.node.skip_time(now_ms, now_ms + skip_ms)
            run.node.skew(ahead_ms)
            latencies_ms[stage] = await market.wait_retired(settled_ms, limit_s)
        await run.node.close()
        meter.report("retirement", market.sent)
        written = cpu_s_and_written_bytes(run.pid)[1]
    market.check_state(directory)
    print(f"the last tenth settled {rates[-1] / rates[0]:.2f} times as fast as the first")
    for stage, times_ms in latencies_ms.items():
        print(f"a transfer {stage}: median {median(times_ms):.0f} ms, longest {max(times_ms):.0f} ms")
    print(f"peak memory: {run.memory()}")
    print(f"written: {written // MIB:,} MiB, {written / market.sent:,.0f} B a trade")
    print("disk, MiB: " + ", ".join(f"{name} {size // MIB:,}" for name, size in bytes_on_disk(directory).items()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--investors", type=int, default=1_000_000)
    parser.add_argument("--trades", type=int, default=2_000_000)
    parser.add_argument("--cache-mib", type=int, default=1_024)
    parser.add_argument("--directory", type=Path, help="where to put the temporary node; default: the system's choice")
    options = parser.parse_args()
    if options.investors < 2 or options.trades < 10:
        parser.error("it needs at least 2 investors and 10 trades")
    with TemporaryDirectory(dir=options.directory) as folder:
        began_s = time.monotonic()
        write_market(Path(folder, "node"), options.investors)
        print(f"set-up      {time.monotonic() - began_s:.0f} s, {options.investors:,} investors", flush=True)
        trio.run(measure, Path(folder, "node"), options)


if __name__ == "__main__":
    run_script(main)
