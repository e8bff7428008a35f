"""Builds the market on which ``bench_reading.py`` reads: one validator with an index, as a stopped local cluster.

    python benchmarks/reading_market.py FOLDER --investors 100000

Each investor is a party with its own key file, cash and shares, and has ten trades with the eight brokers. A tenth of
all trades is not due for a year. Every hundredth is a venue's trade in a bond between two brokers instead. One investor
in a hundred has also sent a transfer that was refused. ``p2pledger cluster up -d FOLDER/INVESTORS`` resumes the market.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count, islice
from pathlib import Path
from random import Random
from typing import Final

import trio

import p2pledger
from p2pledger.client.access.keyfiles import KeyFile, development_keypair, key_path
from p2pledger.cluster.index_folder import folder_of
from p2pledger.lab.bench.interruption import run_script
from p2pledger.market.index.past import Past
from p2pledger.primitives.chain.transactions import Issue, Open, Transaction, Transfer
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.calendars import Lateness, SetCalendar
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Instruct, Leg, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber
from p2pledger.primitives.names import asset_id, genesis_account_id, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS, NO_OFFSET

SHARE, BOND, CASH = "CNE100000007@CSDC", "CND100000017@CSDC", "CNY@ICBC"
DEPOSITORY, BANK, VENUE = "CSDC", "ICBC", "VENUE-A"
BROKERS: Final = [f"broker-{number}" for number in range(1, 9)]
TRADES_EACH: Final = 10
MIN_INVESTORS: Final = 200
INVESTOR: Final = "Investor 000123"
"""An investor with ten trades, of which one is open, and a refused transfer."""
_SEED: Final = 7
CALENDAR: Final = "RT"
"""It settles in real time, on every day."""
_UNITS: Final = 10**8
_PAGE: Final = 1_000
"""The transactions that are sent at once, and so the size of a typical block."""
_SAVING_THREADS: Final = 32
"""Each key file is synced, and concurrent syncs share a commit of the file system."""
_TIMEOUT_S: Final = 600
_Job = tuple[Sequence[Operation], Sequence[str]]
"""A transaction's operations, and the names of its signers. The first one pays."""


class _Builder:
    def __init__(self, cluster: p2pledger.Cluster, client: p2pledger.Client, investors: int) -> None:
        self._cluster, self._client, self._salts = cluster, client, count()
        self._investors = [f"Investor {number:06}" for number in range(investors)]
        self._keys = dict(cluster.consortium.member_keys)
        self._accounts = {name: genesis_account_id(name) for name in self._keys}

    async def build(self) -> None:
        await trio.to_thread.run_sync(self._save_keys)
        await self._send("accounts", self._openings())
        await self._send("parties", self._registrations())
        await self._send("holdings", self._issues())
        await self._send("market", self._terms())
        await self._send("refusals", self._refusals(), Reason.INSUFFICIENT_FREE)
        await self._send("trades", self._trades())

    def _save_keys(self) -> None:
        def save(name: str) -> None:
            KeyFile(name, self._keys[name]).save(key_path(self._cluster.directory / "keys", name))

        self._keys |= {name: development_keypair(_SEED, "investor", name) for name in self._investors}
        with ThreadPoolExecutor(_SAVING_THREADS) as pool:
            list(pool.map(save, self._investors))

    def _openings(self) -> Iterator[_Job]:
        opener = self._accounts[DEPOSITORY]
        for name in self._investors:
            opening = Open(opener, bytes(16), Policy.of(self._keys[name].public_key))
            self._accounts[name] = opened_account_id(opener, opening.salt, opening.policy.values())
            yield [opening], [DEPOSITORY]

    def _registrations(self) -> Iterator[_Job]:
        for name in self._investors:
            party = RegisterParty(
                self._accounts[DEPOSITORY], self._accounts[name], name, "", "GB", (RoleNumber.INVESTOR,)
            )
            yield [party], [DEPOSITORY, name]

    def _issues(self) -> Iterator[_Job]:
        for asset, issuer in (SHARE, DEPOSITORY), (CASH, BANK):
            yield [Issue(asset_id(asset), self._accounts[name], 1_000 * _UNITS) for name in BROKERS], [issuer]
            yield from (([Issue(asset_id(asset), self._accounts[name], _UNITS)], [issuer]) for name in self._investors)

    def _terms(self) -> Iterator[_Job]:
        depository, venue = self._accounts[DEPOSITORY], self._accounts[VENUE]
        hours = NO_OFFSET, (), (), 0, 1_440, 0
        yield [SetCalendar(depository, CALENDAR, *hours, Lateness.MOVE, real_time=True)], [DEPOSITORY]
        yield [SetVenue(depository, asset_id(BOND), venue, True)], [DEPOSITORY]
        yield from (([AuthoriseVenue(self._accounts[name], venue, True)], [name]) for name in BROKERS)

    def _refusals(self) -> Iterator[_Job]:
        for name in self._investors[23::100]:
            yield [Transfer(self._accounts[name], self._accounts[BROKERS[0]], asset_id(CASH), 2 * _UNITS)], [name]

    def _trades(self) -> Iterator[_Job]:
        random = Random(1)
        share, bond, cash = map(asset_id, (SHARE, BOND, CASH))
        for number in range(TRADES_EACH * len(self._investors)):
            lap, investor = divmod(number, len(self._investors))
            is_of_venue, is_open = investor % 100 == 99, (lap + investor) % TRADES_EACH == 0
            firms = BROKERS if is_of_venue else [random.choice(BROKERS), self._investors[investor]]
            names, quantity = random.sample(firms, 2), random.randint(1, 20)
            seller, buyer = (self._accounts[name] for name in names)
            delivery = Leg(seller, buyer, bond if is_of_venue else share, quantity)
            legs = delivery, Leg(buyer, seller, cash, 3_600 * quantity + number % 97)
            today = time.time_ns() // 10**6 // DAY_MS
            terms = f"T-{number}", today, today + 365 * is_open, CALENDAR, 0, len(legs), legs
            if is_of_venue:
                yield [Instruct(self._accounts[VENUE], number.to_bytes(16), Origin.VENUE, b"", *terms)], [VENUE]
            else:
                instruct = Instruct(seller, number.to_bytes(16), Origin.PARTY, buyer, *terms)
                yield [instruct, Affirm(instruct.id, buyer, instruct.digest)], names

    async def _send(self, title: str, jobs: Iterable[_Job], expected: int = Reason.OK) -> None:
        """Send the jobs in pages, each signed while the node executes the one before."""
        began_s, sent, waiting, height = time.monotonic(), 0, iter(jobs), (await self._client.status()).final_height
        sender, receiver = trio.open_memory_channel[list[bytes]](0)

        async def submit() -> None:
            nonlocal height
            async for page in receiver:
                for outcome in await self._client.submit_and_wait(page, timeout_s=_TIMEOUT_S):
                    if outcome.code != expected:
                        raise P2PLedgerError(f"one of the {title} has ended as {Reason(outcome.code).title}")
                    height = outcome.height

        async with trio.open_nursery() as nursery, sender:
            nursery.start_soon(submit)
            while page := await trio.to_thread.run_sync(self._sign, islice(waiting, _PAGE), height):
                await sender.send(page)
                sent += len(page)
        print(f"{sent:,} transactions for the {title} in {time.monotonic() - began_s:.0f} s", file=sys.stderr)

    def _sign(self, jobs: Iterable[_Job], height: int) -> list[bytes]:
        genesis = self._cluster.genesis
        until = height + genesis.parameters.replay_window
        return [
            Transaction(
                genesis.network_id, until, next(self._salts).to_bytes(16), self._accounts[names[0]], tuple(operations)
            ).sign([self._keys[name] for name in names])
            for operations, names in jobs
        ]


async def _build(directory: Path, investors: int) -> None:
    members = {VENUE: ["venue"]}
    async with p2pledger.Cluster(1, seed=_SEED, directory=directory, index=True, members=members) as cluster:
        await _Builder(cluster, await cluster.client(BROKERS[0]), investors).build()
        while not (await cluster.node(cluster.nodes[0]).standing()).at_rest:  # noqa: ASYNC110
            await trio.sleep(0.1)
        with closing(Past.beside(folder_of(directory, ""))) as past:
            while past.index.height < past.catch_up(_TIMEOUT_S):
                pass


def market_in(folder: Path, investors: int) -> Path:
    """Return the directory of the market of this size in a folder. Build it unless it is there."""
    directory, unfinished = folder / str(investors), folder / f"{investors}.partial"
    if not directory.exists():
        shutil.rmtree(unfinished, ignore_errors=True)
        folder.mkdir(parents=True, exist_ok=True)
        trio.run(_build, unfinished, investors)
        unfinished.rename(directory)
    return directory


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--investors", type=int, nargs="+", default=[100_000])
    options = parser.parse_args()
    if min(options.investors) < MIN_INVESTORS:
        parser.error(f"it needs at least {MIN_INVESTORS} investors")
    for investors in options.investors:
        print(market_in(options.folder, investors))


if __name__ == "__main__":
    run_script(main)
