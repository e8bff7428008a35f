"""Trades a second from one program on four validators, beside a release and one PostgreSQL server.

    python benchmarks/bench_library.py
    python benchmarks/bench_library.py --rows first-trade --investors 100000
    python benchmarks/bench_library.py --rows cpu
    python benchmarks/bench_library.py --rows real-time
    python benchmarks/bench_library.py --rows trade own-sides import --seconds 5

``trade`` has 256 tasks call ``ledger.trade``, and ``each_of`` gives the same trades to the bulk call. ``postgres`` is a
central registrar: a stored function with durable commits, no replica and no signatures, under the best of three numbers
of pgbench clients. All trade among eight brokers, whose row locks PostgreSQL holds through each commit.
``first-trade`` is the time from connecting to the outcome of a trade with an investor, among few and many of them.
``cpu`` is the client's CPU time for trades, instructions and orders (``client_costs.py``).
``real-time`` is the time from sending a funded trade's second side until the block that settles it is final, beside the
latency of a plain trade. Each starts on an idle network.
``own-sides`` has both firms instruct each trade, on the ledger and on PostgreSQL (``own_sides.py``).
``import`` is the command ``import --own-side`` with one broker's file, beside four validators and an index.

The systems alternate, and a figure is the median of the rounds.
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

import trio
from against_release import REPOSITORY, core_of, python_in, source_of
from bench_import import own_side_import_s
from client_costs import KINDS, VENUE, Costs, cost_rows, measure_costs
from own_sides import TRADES_PER_COMMIT, open_real_time_market, postgres_own_side_rate
from postgres_server import pgbench_rate, postgres_server

import p2pledger
from p2pledger.cli.output import echo, table
from p2pledger.lab.bench.interruption import run_script
from p2pledger.primitives.chain.transactions import Open
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber
from p2pledger.primitives.names import opened_account_id
from p2pledger.primitives.policies import Policy

ROWS: Final = ("trade", "each_of", "postgres", "first-trade", "cpu", "real-time", "own-sides", "import")
_OWN_SIDES: Final = {"own sides, one validator": 1, "own sides, four validators": 4}
_OF_RELEASE: Final = ", the release"
_EACH_COMMITTED: Final = "own sides, PostgreSQL, one a commit"
_IN_BATCHES: Final = f"own sides, PostgreSQL, {2 * TRADES_PER_COMMIT} a commit"
_RIVALS: Final = {"own sides, one validator": _IN_BATCHES, "own sides, four validators": _EACH_COMMITTED}
"""The run of PostgreSQL that each rate should exceed."""
_FEW_INVESTORS: Final = 20
_REGISTERED_AT_ONCE: Final = 250
_PROGRAM: Final = """
import sys, time, trio, p2pledger

def terms(number):
    seller, buyer = f"broker-{1 + number % 8}", f"broker-{1 + (number + 1) % 8}"
    return dict(seller=seller, buyer=buyer, security="CND100000017@CSDC", quantity=1, price="1.00 CNY@ICBC")

async def main(row, seconds):
    outcomes = []

    async def keep_trading(number):
        while time.monotonic() < began_s + seconds:
            if row == "trade":
                outcomes.append(await ledger.trade(**terms(number := number + 1)))
            else:
                outcomes.extend(await ledger.each_of([("trade", terms(each)) for each in range(20_000)]))

    async with p2pledger.Cluster(4, seed=7) as cluster:
        ledger = await cluster.ledger()
        await ledger.trade(**terms(0))
        began_s = time.monotonic()
        async with trio.open_nursery() as nursery:
            for number in range(256 if row == "trade" else 1):
                nursery.start_soon(keep_trading, number)
        print(len([each.check() for each in outcomes]) / (time.monotonic() - began_s))

if __name__ == "__main__":
    trio.run(main, sys.argv[1], float(sys.argv[2]))
"""
"""Written with released names, so that both sides can run it."""
_REGISTER: Final = """
CREATE TABLE balance (holder int, asset text, amount bigint CHECK (amount >= 0), PRIMARY KEY (holder, asset));
CREATE TABLE journal (number bigserial PRIMARY KEY, seller int, buyer int, quantity bigint, price bigint);
INSERT INTO balance SELECT holder, asset, 1e12 FROM generate_series(0, 7) holder, unnest('{bond,cash}'::text[]) asset;
CREATE PROCEDURE book(account int, bonds bigint, cash bigint) LANGUAGE plpgsql AS $$ BEGIN
  UPDATE balance SET amount = amount + bonds WHERE (holder, asset) = (account, 'bond');
  UPDATE balance SET amount = amount + cash WHERE (holder, asset) = (account, 'cash');
END $$;
CREATE FUNCTION settle(seller int, buyer int) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
  -- The lower account is locked first, so that no two trades deadlock.
  CALL book(least(seller, buyer), sign(seller - buyer)::int, 100 * sign(buyer - seller)::int);
  CALL book(greatest(seller, buyer), sign(buyer - seller)::int, 100 * sign(seller - buyer)::int);
  INSERT INTO journal (seller, buyer, quantity, price) VALUES (seller, buyer, 1, 100);
END $$;
"""


def library_rate(source: Path, row: str, seconds: float) -> float:
    command = python_in(source, "-c", _PROGRAM, row, str(seconds))
    return float(subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout)


def own_side_rate(source: Path, validators: int, seconds: float) -> float:
    command = python_in(source, str(REPOSITORY / "benchmarks/own_sides.py"), str(validators), str(seconds))
    return float(subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout)


def postgres_programs() -> Path:
    """Return the folder of the server's programs, which Debian keeps off the search path."""
    on_path = [Path(found).resolve() for found in [shutil.which("pg_ctl")] if found]
    for program in (*sorted(Path("/usr/lib/postgresql").glob("*/bin/pg_ctl"), reverse=True), *on_path):
        if program.with_name("pgbench").exists():
            return program.parent
    sys.exit("bench_library: install PostgreSQL with pgbench, or leave postgres and own-sides out of --rows")


def postgres_rate(programs: Path, seconds: float) -> float:
    with postgres_server(programs, _REGISTER) as run:
        return pgbench_rate(run, "\\set seller random(0, 7)\nSELECT settle(:seller, (:seller + 1) % 8);\n", seconds)


async def register_investors(cluster: p2pledger.Cluster, numbers: range) -> None:
    sponsor, keypair = cluster.consortium.account("CSDC"), cluster.consortium.keypair("CSDC")
    policy = Policy.of(keypair.public_key)
    async with cluster.connect() as client:
        for at in range(0, len(numbers), _REGISTERED_AT_ONCE):
            salts = {f"Investor {number}": number.to_bytes(16) for number in numbers[at : at + _REGISTERED_AT_ONCE]}
            accounts = {name: opened_account_id(sponsor, salt, policy.values()) for name, salt in salts.items()}
            roles = (RoleNumber.INVESTOR,)
            for operations in (
                [Open(sponsor, salt, policy) for salt in salts.values()],
                [RegisterParty(sponsor, account, name, "", "CN", roles) for name, account in accounts.items()],
            ):
                (await client.transact(operations, sponsor, [keypair])).check()


async def first_trades_ms(investors: int, rounds: int) -> dict[str, list[float]]:
    """Time new sessions on two networks of one validator, which differ only in their investors."""
    async with p2pledger.Cluster(1, seed=7) as small, p2pledger.Cluster(1, seed=7) as large:
        clusters = {_FEW_INVESTORS: small, investors: large}
        times_ms: dict[int, list[float]] = {count: [] for count in clusters}
        for count, cluster in clusters.items():
            echo(f"registering {count:,} investors")
            await register_investors(cluster, range(count))
            (await (await cluster.ledger()).transfer("broker-2", "Investor 7", "CNY@ICBC", "1000.00")).check()
        for count, cluster in [*clusters.items()] * 5 * rounds:
            await trio.sleep(0.5)
            began_s = time.perf_counter()
            async with p2pledger.connect(cluster.directory) as ledger:
                (await ledger.trade("broker-1", "Investor 7", "CND100000017@CSDC", 1, price="1.00 CNY@ICBC")).check()
                times_ms[count].append(1_000 * (time.perf_counter() - began_s))
    return {f"{count:,}": found for count, found in times_ms.items()}


async def settlement_times_ms(count: int) -> tuple[list[float], list[float]]:
    """Return the latencies of plain trades and of real-time settlements, which alternate."""
    plain_ms, matched_ms = [], []
    async with p2pledger.Cluster(4, seed=7, index=False) as cluster:
        ledger = await cluster.ledger()
        await open_real_time_market(ledger)
        today = time.strftime("%F", time.gmtime())
        legs = "broker-1,broker-2,CND100000017@CSDC,1; broker-2,broker-1,CNY@ICBC,1.00"
        terms = {"origin": "party", "calendar": "RT", "tolerance": 0, "leg_count": 2, "legs": legs}
        instruct = partial(ledger.do, "instruct", trade_day=today, settle_day=today, **terms)
        for number in range(count):
            (await instruct(by="broker-1", counterparty="broker-2", reference=f"T-{number}")).check()
            await trio.sleep(0.1)
            began_s = time.perf_counter()
            (await ledger.trade("broker-1", "broker-2", "CND100000017@CSDC", 1, price="1.00 CNY@ICBC")).check()
            plain_ms.append(1_000 * (time.perf_counter() - began_s))
            await trio.sleep(0.1)
            began_s = time.perf_counter()
            outcome = (await instruct(by="broker-2", counterparty="broker-1", reference=f"T-{number}")).check()
            await ledger.read_barrier(min_height=outcome.height + 1)
            matched_ms.append(1_000 * (time.perf_counter() - began_s))
            if len((await ledger.client.settled(outcome.height + 1)).statement.lines) != 2:
                sys.exit(f"bench_library: T-{number} did not settle in the block after its match")
    return plain_ms, matched_ms


async def client_costs_us(investors: int, calls: int, rounds: int) -> Costs:
    cluster = partial(p2pledger.Cluster, [VENUE], seed=7, index=False)
    async with cluster() as small, cluster() as large:
        echo(f"registering {_FEW_INVESTORS} and {investors:,} investors")
        await register_investors(small, range(_FEW_INVESTORS))
        await register_investors(large, range(investors))
        return await measure_costs(small, large, calls, rounds)


def compare_rates(options: argparse.Namespace) -> None:
    compared = {row: partial(library_rate, row=row) for row in ("trade", "each_of") if row in options.rows}
    if "own-sides" in options.rows:
        compared |= {name: partial(own_side_rate, validators=count) for name, count in _OWN_SIDES.items()}
    runs: dict[str, Callable[..., float]] = {}
    if compared:
        core_of(release := source_of(options.release))
    for name, rate_of in compared.items():
        runs[name], runs[name + _OF_RELEASE] = partial(rate_of, REPOSITORY), partial(rate_of, release)
    if "postgres" in options.rows:
        runs["postgres"] = partial(postgres_rate, postgres_programs())
    if "own-sides" in options.rows:
        peer = partial(postgres_own_side_rate, postgres_programs())
        runs[_EACH_COMMITTED] = partial(peer, in_batches=False)
        runs[_IN_BATCHES] = partial(peer, in_batches=True)
    rates: dict[str, list[float]] = {name: [] for name in runs}
    for number in range(options.rounds):
        for name in reversed(runs) if number % 2 else runs:
            echo(f"round {number + 1} of {options.rounds}: {name}")
            rates[name].append(runs[name](seconds=options.seconds))
    rows = []
    for name, found in rates.items():
        ratio = f"{median(found) / median(rates[name + _OF_RELEASE]):.2f}" if name in compared else ""
        each = " ".join(f"{rate:,.0f}" for rate in found)
        to_rival = f"{median(found) / median(rates[_RIVALS[name]]):.2f}" if name in _RIVALS else ""
        rows.append((name, f"{median(found):,.0f}", each, ratio, to_rival))
    if rows:
        print(table(("", "trades/s", "in each round", "times the release", "times PostgreSQL"), rows))


def compare_imports(release: Path, sides: int, rounds: int) -> None:
    core_of(release)
    sources = {"import": REPOSITORY, "import" + _OF_RELEASE: release}
    times_s: dict[str, list[float]] = {name: [] for name in sources}
    for number in range(rounds):
        for name in reversed(sources) if number % 2 else sources:
            echo(f"round {number + 1} of {rounds}: {name}")
            times_s[name].append(own_side_import_s(python_in(sources[name], "-m", "p2pledger"), sides))
    ours_s, theirs_s = map(median, times_s.values())
    ratios = (f"{ours_s / theirs_s:.2f}", "0.5"), ("", "")
    rows = [
        (name, f"{median(found):.1f}", " ".join(f"{each:.1f}" for each in found), *ratio)
        for (name, found), ratio in zip(times_s.items(), ratios, strict=True)
    ]
    print(table((f"{sides:,} own sides", "seconds", "in each round", "times the release", "target"), rows))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--release", default="fe8463c5", help="a commit, or a source folder with its built core")
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS[:3])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=10.0, help="of each run")
    parser.add_argument("--investors", type=int, default=100_000, help="of the rows first-trade and cpu")
    parser.add_argument("--calls", type=int, default=2_048, help="in each run of the row cpu")
    parser.add_argument("--sides", type=int, default=100_000, help="of the row import")
    options = parser.parse_args()
    if min(options.rounds, options.calls, options.sides, options.investors - _FEW_INVESTORS, options.seconds) <= 0:
        parser.error(f"all numbers must be positive, and --investors above {_FEW_INVESTORS}")
    try:
        core_of(REPOSITORY)
        compare_rates(options)
        if "import" in options.rows:
            compare_imports(source_of(options.release), options.sides, options.rounds)
        if "first-trade" in options.rows:
            times_ms = trio.run(first_trades_ms, options.investors, options.rounds)
            rows = [(count, f"{median(found):.1f}", f"{min(found):.1f}") for count, found in times_ms.items()]
            print(table(("investors", "first trade (ms)", "fastest"), rows))
        if "real-time" in options.rows:
            plain_ms, matched_ms = map(median, trio.run(settlement_times_ms, 20 * options.rounds))
            figures = f"{plain_ms:.1f}", f"{matched_ms:.1f}", f"{matched_ms / plain_ms:.2f}", "2"
            print(table(("plain trade (ms)", "second side to settlement (ms)", "ratio", "target"), [figures]))
        if "cpu" in options.rows:
            costs = trio.run(client_costs_us, options.investors, options.calls, options.rounds)
            print(table(("client CPU (us a call)", *KINDS, "target"), cost_rows(costs)))
    except (P2PLedgerError, subprocess.CalledProcessError, OSError) as error:
        sys.exit(f"bench_library: {error}")
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    run_script(main)
