"""Confidential trades with real processes: what other validators learn, and what a killed wallet or keeper loses.

    pytest tests/client/confidential/test_processes.py -m slow

With P2PLEDGER_FULL_SIZE=1 there are four validators, each party is killed at every step, and the keepers once.
"""

import base64
import os
import shutil
import signal
import sqlite3
import subprocess
from collections.abc import Iterator
from contextlib import closing
from decimal import Decimal
from functools import partial
from itertools import product
from pathlib import Path

import pytest
import trio

import p2pledger
from p2pledger.client.access.consortium import MemberPlan
from p2pledger.client.confidential.reading import note_pages
from p2pledger.cluster.local import Cluster
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.server.hosting.children import module_command
from p2pledger.engine.server.state_store import CHECKPOINT_FILE, StateStore
from p2pledger.primitives.codec import encode
from p2pledger.primitives.names import asset_id
from tests.cli.commands import environment
from tests.client.confidential.desk import BOND, CNY, REGULATORS, open_pools
from tests.polling import await_until
from tests.sizes import sized

SELLER, BUYER, DEALER = "marked-seller", "marked-buyer", "broker-1"
QUANTITY, PRICE = 2_718_281_828, Decimal("31415926.53")
"""Large, so that random bytes do not contain them."""
STEPS = ["answered Begin", "sent Meet", "answered Meet", "sent Offer", "answered Offer", "sent Sign", "answered Sign"]
KILLS = sized(
    [(BUYER, "answered Cosign")],
    full=[*product((SELLER, BUYER), STEPS), (BUYER, "sent Cosign"), (BUYER, "answered Cosign")],
)
STOCK = len(KILLS) + 3
"""The trades for which each party has units."""


def encodings(value: bytes | int) -> set[bytes]:
    """Return the forms in which a name, key, account or amount could be written."""
    if isinstance(value, int):
        numbers = (str(value), f"{value:,}", f"{value:x}", f"{value / 100:.2f}", f"{value / 100:,.2f}")
        binary = {value.to_bytes(width, order) for width in (5, 8) for order in ("big", "little")}
        varint = bytes((value >> at & 127) | 128 * (value >> at > 127) for at in range(0, value.bit_length(), 7))
        return {encode(value), varint, *binary, *(text.encode() for text in numbers)}
    shifted = (base64.b64encode(bytes(pad) + value)[4:-4] for pad in range(3))
    return {value[:12], value[:8].hex().encode(), value[:8].hex().upper().encode(), *shifted}


def found_in(data: bytes, marks: dict[str, set[bytes]]) -> set[str]:
    return {name for name, forms in marks.items() if any(form in data for form in forms)}


def stored_in(folder: Path, network_id: bytes) -> Iterator[bytes]:
    """Yield a node's files. Its state and index come row by row, since they begin with the accounts of all members."""
    for path in folder.rglob("*"):
        if path.name == "index.db":
            with closing(sqlite3.connect(path)) as db:
                db.text_factory = bytes
                for (table,) in db.execute("SELECT name FROM sqlite_master WHERE type = 'table'").fetchall():
                    for row in db.execute(f"SELECT * FROM {table.decode()}"):
                        yield b" ".join(each if isinstance(each, bytes) else str(each).encode() for each in row)
        elif path.name == CHECKPOINT_FILE:
            with closing(StateStore(path.parent, network_id)) as states:
                state = states.resume(states.read_checkpoint(), is_read_only=True)
                assert state.count(Table.HOLDINGS)
                yield from (key + value for table in Table for key, value in rows(state, table))
        elif path.is_file() and path.suffix != ".pages" and not path.name.startswith("index.db"):
            yield path.read_bytes()


class Machines:
    """Each party and keeper has a directory of its own, with only its key."""

    def __init__(self, cluster: Cluster, folder: Path, nursery: trio.Nursery) -> None:
        self.cluster, self.folder, self.nursery = cluster, folder, nursery
        self.keepers: dict[str, trio.Process] = {}

    def fresh(self, party: str) -> Path:
        """Delete the party's machine, and set up a new one from its key and the network's public files."""
        home, source = self.folder / party, self.cluster.directory
        shutil.rmtree(home, ignore_errors=True)
        (home / "keys").mkdir(parents=True, mode=0o700)
        for file in source.iterdir():
            if file.is_file():
                (home / file.name).symlink_to(file)
        [key] = (source / "keys").glob(f"{party}.*")
        shutil.copy(key, home / "keys")
        return home

    async def start_keeper(self, keeper: str, *, is_new: bool) -> None:
        home = self.fresh(keeper) if is_new else self.folder / keeper
        command = module_command("p2pledger", "confidential", "serve", keeper, "-d", str(home))
        run = partial(trio.run_process, command, stdout=subprocess.PIPE, check=False, env=environment(TAP_FOLDER=""))
        process = self.keepers[keeper] = await self.nursery.start(run)
        assert b"service is at" in await process.stdout.receive_some()

    async def kill_keeper(self, keeper: str) -> None:
        self.keepers[keeper].kill()
        await self.keepers[keeper].wait()
        await self.keepers[keeper].stdout.aclose()

    async def command(self, party: str, *words: object, kill_at: str = "") -> subprocess.CompletedProcess:
        command = module_command("p2pledger", *map(str, words), "-d", str(self.fresh(party)))
        more = environment(TAP_FOLDER="", KILL_AT=kill_at)
        return await trio.run_process(command, capture_stdout=True, capture_stderr=True, check=False, env=more)

    async def trade(self, once: str, victim: str, step: str) -> None:
        """Kill one party's command at a step, and repeat it on a new machine while the other party waits."""
        other, outcomes = BUYER if victim == SELLER else SELLER, []

        async def wait() -> None:
            async with p2pledger.connect(self.fresh(other), member=other, node="CSDC") as ledger:
                terms = {"price": f"{PRICE} {CNY}", "once": once, "timeout_s": 240, "confidential": True}
                outcomes.append((await ledger.trade(SELLER, BUYER, BOND, QUANTITY, **terms)).check())

        words = "tx", "trade", SELLER, BUYER, BOND, QUANTITY, CNY, PRICE, "--confidential", "--once", once
        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait)
            killed = await self.command(victim, *words, "--timeout", 240, kill_at=step)
            assert killed.returncode == -signal.SIGKILL, killed.stderr
            if sized(False, full=step == "answered Cosign"):  # Both keepers die too, and one loses its files.
                for keeper in self.keepers:
                    await self.kill_keeper(keeper)
                    await self.start_keeper(keeper, is_new=keeper == "ICBC")
            repeated = await self.command(victim, *words, "--timeout", 240)
            assert repeated.returncode == 0, repeated.stderr
        assert outcomes[0].id.hex().encode() in repeated.stdout


@pytest.mark.slow
async def test_trades_leave_no_trace_at_other_validators_and_survive_kills(tmp_path, monkeypatch):
    (taps := tmp_path / "taps").mkdir()
    monkeypatch.setenv("TAP_FOLDER", str(taps))
    monkeypatch.setattr("p2pledger.engine.system.is_fork_safe", lambda: False)  # Each interpreter opens its own tap.
    paths = (str(Path(__file__).parent / "tap"), os.environ.get("PYTHONPATH"))
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(filter(None, paths)))
    members = [*REGULATORS, MemberPlan(SELLER, ("investor",)), MemberPlan(BUYER, ("investor",))]
    cluster = Cluster(sized(2, full=4), directory=tmp_path / "network", brokers=1, members=members, index="CCDC")
    async with cluster, trio.open_nursery() as nursery:
        machines, ledger = Machines(cluster, tmp_path, nursery), await cluster.ledger(DEALER, "CSDC")
        await open_pools(cluster, BOND, CNY)
        for keeper in ("CSDC", "ICBC"):  # ICBC has no node, and reads from CCDC's.
            await machines.start_keeper(keeper, is_new=True)
        for asset, amount in ((BOND, 100 * QUANTITY + 12_345), (CNY, 100 * PRICE + 12_345)):
            (await ledger.do("issue", asset=asset, target=DEALER, amount=amount)).check()
            (await ledger.enter_pool(DEALER, asset, amount)).check()

        rivals = [name for name in cluster.nodes if name != "CSDC"]
        marks = {"quantity": encodings(QUANTITY), "price": encodings(int(100 * PRICE))}
        for party in (SELLER, BUYER):
            marks[f"name of {party}"] = encodings(party.encode())
            marks[f"account of {party}"] = encodings(cluster.consortium.account(party))
            marks[f"key of {party}"] = encodings(cluster.consortium.keypair(party).public_key)

        async def collect(*, is_last: bool = False) -> dict[tuple[str, str], set[bytes]]:
            """Return what each rival has stored, and what it has received since the last call."""
            height, pieces = await ledger.client.final_height(), {}
            for name in rivals:
                async with cluster.connect(node=name, oversees=True) as client:
                    await await_until(client.final_height, lambda final: final >= height, interval_s=0.05)
                    if name == "CCDC":
                        async with client.at(height):  # Its index has the block too.
                            pass
            for name in rivals:  # Only now, since the last ones would hear no quorum, and refuse to answer.
                taken = [taps / str(node.process.pid) for node in cluster.ps() if node.name == name]
                await cluster.stop(name)  # Its files are complete, and stand still.
                pieces[name, "received"] = {path.read_bytes() for path in taken}
                pieces[name, "stored"] = set(stored_in(cluster.directory / "nodes" / name, cluster.genesis.network_id))
                if not is_last:
                    await cluster.restart(name)
            return pieces

        before = await collect()
        for party, asset, amount in ((SELLER, BOND, QUANTITY), (BUYER, CNY, PRICE)):
            await ledger.lodge_tickets(party, asset)
            (await ledger.transfer(DEALER, party, asset, STOCK * amount, confidential=True)).check()
        for number, (victim, step) in enumerate(KILLS, 1):
            await machines.trade(f"T-{number}", victim, step)
            seller, buyer = [await ledger.holdings(party, confidential=True) for party in (SELLER, BUYER)]
            assert seller == {BOND: (STOCK - number) * QUANTITY, CNY: number * PRICE}, (victim, step)
            assert buyer == {BOND: number * QUANTITY, CNY: (STOCK - number) * PRICE}, (victim, step)
        notes = [
            line.note.ticket
            async for page in note_pages(ledger.client, asset_id(BOND))
            for line in page.statement.notes
        ]
        after = await collect()
        for place, pieces in after.items():
            new = b"".join(pieces - before[place])
            assert found_in(new, marks) == set(), place
            assert all(ticket in new for ticket in notes), place  # The trades are among these bytes.
        for name in rivals:  # Pages also keep replaced rows.
            pages = b"".join(path.read_bytes() for path in (cluster.directory / "nodes" / name).rglob("*.pages"))
            assert found_in(pages, marks) & {"quantity", "price", f"name of {SELLER}"} == {f"name of {SELLER}"}

        # The same search finds a public trade. It names accounts and keys, and a session names its party.
        (await ledger.leave_pool(SELLER, BOND, 2 * QUANTITY)).check()
        (await ledger.leave_pool(BUYER, CNY, 2 * PRICE)).check()
        (await ledger.trade(SELLER, BUYER, BOND, QUANTITY, price=f"{PRICE} {CNY}")).check()
        for party, name in product((SELLER, BUYER), rivals):
            async with cluster.connect(party, name) as client:
                await client.status()
        for (name, kind), pieces in (await collect(is_last=True)).items():
            expected = {mark for mark in marks if kind == "received" or not mark.startswith("name")}
            assert found_in(b"".join(pieces - after[name, kind]), marks) >= expected, (name, kind)
        for keeper in machines.keepers:
            await machines.kill_keeper(keeper)
