"""Following an account over everything that can be restarted: each event comes once, in order.

EVENTS=10000 follows so many.
"""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest
import trio

from p2pledger import Changed, Cluster, Moved, aio, asset_id, delivery_versus_payment
from p2pledger.client.api.client import Client
from p2pledger.engine.rpc.connection import RequestFailed
from tests.polling import await_until
from tests.sizes import sized

pytestmark = pytest.mark.slow

TRADES = int(os.environ.get("EVENTS", sized("400", full="1200"))) // 2
BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"
TIMEOUT_S = 600.0
PROGRAM = """
import sys
from p2pledger import sync

directory, noted = sys.argv[1:]
with open(noted, "a+") as notes, sync.connect(directory, member="broker-1") as ledger:
    notes.seek(0)
    lines = notes.read().splitlines()
    for event in ledger.events("broker-1", after=lines[-1].split()[0] if lines else ""):
        print(event.cursor, event.transaction.hex(), event.asset, event.change, file=notes, flush=True)
"""
"""Ten lines that follow an account. What they have dealt with they write down, so they can be killed at any time."""


async def settled(client: Client, cluster: Cluster, count: int) -> set[str]:
    """So many trades of broker-1 with broker-2; the identifiers of their transactions."""
    people = cluster.consortium
    one, two = people.account("broker-1"), people.account("broker-2")
    keys = [people.keypair("broker-1"), people.keypair("broker-2")]
    operations = delivery_versus_payment(
        seller=one, buyer=two, security=asset_id(BOND), quantity=1, money=asset_id(CASH), price=100
    )
    made = [await client.draft(operations, one) for _ in range(count)]
    outcomes = await client.submit_and_wait([each.sign(keys) for each in made], timeout_s=TIMEOUT_S)
    assert all(outcome.ok for outcome in outcomes)
    return {outcome.id.hex() for outcome in outcomes}


async def test_no_event_is_lost_or_doubled_whatever_is_restarted(tmp_path: Path) -> None:
    directory, notes = tmp_path / "ledger", tmp_path / "notes"

    def started() -> subprocess.Popen[bytes]:
        return subprocess.Popen([sys.executable, "-c", PROGRAM, str(directory), str(notes)])

    def noted() -> list[list[str]]:
        return [line.split() for line in notes.read_text().splitlines()] if notes.exists() else []

    async with Cluster(4, seed=7, directory=directory, index=True) as cluster:
        first, *others = cluster.nodes
        client = await cluster.client("broker-1", others[0])
        program, done = started(), set[str]()
        try:
            for part in range(4):
                async with trio.open_nursery() as nursery:
                    if part == 2:
                        program.kill()
                        program.wait()
                        program = started()
                    elif part:
                        nursery.start_soon(restart, cluster, first)
                    done |= await settled(client, cluster, TRADES // 4)
            found = await await_until(
                lambda: [line for line in noted() if line[1] in done],
                lambda lines: len(lines) >= 2 * len(done),
                timeout_s=TIMEOUT_S,
                interval_s=0.1,
            )
            assert Counter(identifier for _, identifier, _, _ in found) == dict.fromkeys(done, 2)
            assert [(asset, change) for _, _, asset, change in found] == [(BOND, "-1"), (CASH, "1.00")] * len(done)
            places = [(int(height), int(place)) for height, _, place in (line[0].split("-") for line in found)]
            assert places == sorted(set(places))
        finally:
            program.kill()
            program.wait()


async def restart(cluster: Cluster, name: str) -> None:
    await cluster.kill(name)
    await cluster.restart(name)


async def test_an_account_is_followed_from_a_time_when_the_index_is_away() -> None:
    """The other nodes answer that they keep none; the one that is starting again does."""
    async with Cluster(4, seed=7, index=True) as cluster:
        first = cluster.nodes[0]
        await cluster.kill(first)
        ledger = await cluster.ledger("broker-1")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.restart, first)
            assert isinstance(await anext(ledger.events("broker-1")), Moved)


async def test_the_events_of_an_account_in_python(tmp_path: Path) -> None:
    async with Cluster(1, seed=7, index=True) as cluster:
        ledger = await cluster.ledger("broker-1")
        opening = [event async for event in ledger.events("broker-1", until="now")]
        trade = await ledger.trade("broker-1", "broker-2", BOND, 50, price="5012.50 CNY@ICBC")
        locked = await ledger.do("lock", account="broker-1", asset=CASH, amount="7.25", controller="broker-2")
        offered = await ledger.do(
            "place_offer", by="broker-1", gives=BOND, gives_amount=2, takes=CASH, takes_amount="3.00", lots=4,
            expires_ms="2040-01-01T00:00:00Z", taker="",
        )  # fmt: skip
        assert (trade.ok, locked.ok, offered.ok) == (True, True, True)
        events = [event async for event in ledger.events("broker-1", after=opening[-1].cursor, until="now")]
        said = [
            (event.transaction, event.asset, str(event.change), str(event.free), event.target, event.target_bucket)
            for event in events
            if isinstance(event, Moved)
        ]
        assert said == [
            (trade.id, BOND, "-50", "-50", "broker-2", "free"),
            (trade.id, CASH, "5012.50", "5012.50", "broker-1", "free"),
            (locked.id, CASH, "0.00", "-7.25", "broker-1", "locked"),
            (offered.id, BOND, "0", "-8", "broker-1", "escrowed"),
        ]
        assert isinstance(events[-1], Changed)
        assert (events[-1].what, events[-1].before, events[-1].after) == ("offer", "", "4 left")
        assert events[-1].transaction == offered.id
        command = [
            sys.executable,
            "-m",
            "p2pledger",
            "account",
            "follow",
            "broker-1",
            "--until",
            "now",
            "-d",
            cluster.directory,
        ]
        done = await trio.run_process([*command, "--after", opening[-1].cursor], capture_stdout=True)
        about = await trio.run_process(
            [sys.executable, "-m", "p2pledger", "cluster", "index", "--json", "-d", cluster.directory],
            capture_stdout=True,
        )
        assert json.loads(about.stdout)["height"] >= trade.height
        lines = [json.loads(line) for line in done.stdout.splitlines()]
        assert [line["cursor"] for line in lines] == [event.cursor for event in events]
        assert (lines[1]["event"], lines[1]["change"], lines[1]["asset"]) == ("moved", "5012.50", CASH)

        async def in_asyncio() -> list[str]:
            async with aio.connect(cluster.directory, member="broker-1") as same:
                return [event.cursor async for event in same.events("broker-1", until="now")]

        assert await trio.to_thread.run_sync(asyncio.run, in_asyncio()) == [
            event.cursor for event in (*opening, *events)
        ]
        money = [event async for event in ledger.events("broker-1", asset=CASH, after=trade.height - 1, until="now")]
        assert [event.cursor for event in money] == [events[1].cursor, events[2].cursor]
        assert [event async for event in ledger.events("broker-1", after="now", until="now")] == []
        with pytest.raises(RequestFailed, match="another network") as caught:
            await anext(ledger.events("broker-1", after=f"{trade.height}-{'0' * 16}-1"))
        assert caught.value.code == "foreign_cursor"


async def test_what_a_snapshot_has_undone_is_no_event(tmp_path: Path) -> None:
    async with Cluster(1, seed=7, index=True) as cluster:
        ledger = await cluster.ledger("broker-1")
        before = await cluster.snapshot()
        undone = await ledger.transfer("broker-1", "broker-2", CASH, 1)
        stale = [event async for event in ledger.events("broker-1", until="now")][-1]
        assert stale.transaction == undone.id
        await cluster.restore(before)
        done = await ledger.transfer("broker-1", "broker-2", CASH, 2)
        events = [event async for event in ledger.events("broker-1", until="now")]
        assert events[-1].transaction == done.id
        assert undone.id not in {event.transaction for event in events}
        with pytest.raises(RequestFailed, match="rolled back"):
            await anext(ledger.events("broker-1", after=stale.cursor))


async def test_in_a_closed_network_each_follows_what_concerns_him(tmp_path: Path) -> None:
    async with Cluster(1, seed=7, index=True, directory=tmp_path / "ledger") as cluster:
        await trio.run_process(
            [sys.executable, "-m", "p2pledger", "network", "readers", "close", "-d", str(cluster.directory)]
        )
        broker, bank = await cluster.ledger("broker-2"), await cluster.ledger("ICBC")
        assert [event async for event in broker.events("broker-2", until="now")]
        with pytest.raises(RequestFailed, match="broker-2 may not read the events of broker-1") as caught:
            await anext(broker.events("broker-1"))
        assert caught.value.code == "not_entitled"
        closed_at = (await broker.client.status()).final_height
        assert await broker.holdings("broker-2", at=closed_at)
        for height in (3, closed_at):  # Also of the time when it was open.
            with pytest.raises(RequestFailed, match="broker-2 may not read the holdings of broker-1"):
                await broker.holdings("broker-1", at=height)
        money = [event async for event in bank.events("broker-1", asset=CASH, until="now")]
        assert [event.asset for event in money if isinstance(event, Moved)] == [CASH]
        with pytest.raises(RequestFailed):
            await anext(bank.events("broker-1", asset=BOND))
