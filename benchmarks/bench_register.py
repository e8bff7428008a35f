"""The register of an issue with very many holders, at a past height.

python benchmarks/bench_register.py [--holders 1000000] [--directory FOLDER]

Transactions open an account for each holder, register it as a party and issue a bond to it. Then every tenth holding
changes, and the register is read as it was before: its first page, and all of it. The height at which a tenth of the
holders were there shows whether memory grows with the register.

The blocks are executed here and written to a node's block log and index: a running node would execute each twice. That
still takes some minutes for a million holders; a FOLDER keeps the files for the next run.
"""

from __future__ import annotations

import argparse
import json
import re
import resource
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import closing
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import duckdb

from p2pledger import asset_id, core
from p2pledger.engine.directory.config import INDEX_FOLDER, ServerConfig, write_node_directory
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.storage.store import Store
from p2pledger.lab.bench.interruption import run_script
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.history.by_account import first_history, history_of
from p2pledger.market.index.past import Past
from p2pledger.market.index.store import Index
from p2pledger.oversight.data.source import pages
from p2pledger.primitives.chain.activation import NEWEST_RULES
from p2pledger.primitives.chain.blocks import Block, sign_batch
from p2pledger.primitives.chain.genesis import Genesis, Member, Register
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.records import BatchRecord, BlockRecord, FinalRecord
from p2pledger.primitives.chain.transactions import Define, Issue, Open, Operation, Transaction
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber
from p2pledger.primitives.names import AssetKind, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.history import History

BOND = "DE0005140008@CSDC"
COMMAND = (sys.executable, "-m", "p2pledger")
ROUNDS = 20
PAGE = 100
KEY = Keypair.from_seed(bytes(32))
KEEPER = Member("CSDC", Policy.of(KEY.public_key), ("depository",))
GENESIS = Genesis(
    name="register",
    time_ms=1_700_000_000_000,
    validators=(Validator(KEY.public_key, 1, "CSDC"),),
    members=(KEEPER,),
    registers=(Register("CSDC", "CSDC", "Bonds"),),
    rules=NEWEST_RULES,
).check()


def units_of(holder: int) -> int:
    return 1 + holder % 997


class Chain:
    """Makes blocks of up to 5,000 operations."""

    def __init__(self, store: Store, index: Index) -> None:
        self.store, self.index = store, index
        self.block, self.state = GENESIS.block, genesis_state(GENESIS)
        self.roots = self.state.root(), core.merkle_root([])
        index.write([first_history(self.block, self.state)])

    def do(self, operations: Iterable[Operation]) -> int:
        """The height of the last block."""
        for several in pages(map(self.extend, pages(operations, 5_000)), 20):
            self.index.write(several)
        return self.block.height

    def extend(self, operations: list[Operation]) -> History:
        network, parent, height = GENESIS.network_id, self.block.header, self.block.height + 1
        signed = [
            Transaction(network, height, bytes(16), KEEPER.account, tuple(some)).sign([KEY])
            for some in pages(operations, 250)
        ]
        batches = [sign_batch(core.encode_batch(network, KEY.public_key, 0, height, [each]), KEY) for each in signed]
        columns = [core.scan_batch(batch, network, limits_of(GENESIS.parameters)) for batch in batches]
        digests = tuple(each.digest for each in columns)
        header = replace(
            parent, view=height, height=height, parent=parent.id, time_ms=parent.time_ms + 1_000,
            proposer=KEY.public_key, batches_root=core.merkle_root(digests), protocol_version=NEWEST_RULES,
            parent_state_root=self.roots[0], parent_receipts_root=self.roots[1],
        )  # fmt: skip
        outcome = execute_block(self.state, columns, header=header, spec=Chainspec.of(GENESIS))
        assert not any(outcome.codes), "a transaction was refused"
        before, self.block, self.state, self.roots = self.state, Block(header, digests), outcome.version, outcome.roots
        self.store.commit(
            [
                *(
                    BatchRecord(digest, KEY.public_key, height, data)
                    for digest, data in zip(digests, batches, strict=True)
                ),
                BlockRecord(header.id, height, height, parent.id, self.block.encode()),
                FinalRecord(height, header.id),
            ]
        )
        return history_of(self.block, before, outcome, columns)


def fill(do: Callable[[Iterable[Operation]], int], holders: int) -> dict[str, int]:
    """Number of holders -> the height at which there were so many."""
    keeper, policy, bond = KEEPER.account, KEEPER.policy, asset_id(BOND)

    def account(holder: int) -> bytes:
        return opened_account_id(keeper, holder.to_bytes(16, "big"), policy.values())

    do([Define(bond, AssetKind.SECURITY, 2, keeper, "A widely held bond")])
    heights = {}
    for some in pages(range(holders), holders // 10):
        do(Open(keeper, holder.to_bytes(16, "big"), policy) for holder in some)
        do(RegisterParty(keeper, account(n), f"投资者 {n}", "", "CN", (RoleNumber.INVESTOR,)) for n in some)
        heights[str(some[-1] + 1)] = do(Issue(bond, account(holder), units_of(holder)) for holder in some)
        print(f"  {some[-1] + 1:,} holders", flush=True)
    do(Issue(bond, account(holder), 1) for holder in range(0, holders, 10))
    return heights


def tell(what: str, times_s: list[float]) -> None:
    print(
        f"{what}: first {1e3 * times_s[0]:.1f} ms, median {1e3 * median(times_s):.1f}, worst {1e3 * max(times_s):.1f}"
    )


def patiently(attempt: Callable[[], None]) -> None:
    for _ in range(600):
        try:
            return attempt()
        except ConnectionRefusedError:
            time.sleep(0.1)
    return attempt()


def over_http(directory: Path, height: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with subprocess.Popen([*COMMAND, "web", "-d", directory, "--port", str(port)], stderr=subprocess.DEVNULL) as web:
        try:
            connection, times_s = HTTPConnection("127.0.0.1", port), []
            patiently(connection.connect)
            connection.request("GET", "/api/v1/status")
            connection.getresponse().read()
            for back in range(ROUNDS):  # Another height each time, so that no answer can have been kept.
                begun_s = time.perf_counter()
                connection.request("GET", f"/api/v1/instruments/{BOND}/holders?at={height - back}&limit={PAGE}")
                assert len(json.load(connection.getresponse())["lines"]) == PAGE
                times_s.append(time.perf_counter() - begun_s)
            connection.close()
            tell(f"first {PAGE} holders over HTTP, with names", times_s)
        finally:
            web.terminate()


def as_parquet(directory: Path, holders: int, height: int) -> None:
    with TemporaryDirectory() as out:
        options = "-d", directory, "--asset", BOND, "--at", str(height), "--out", out
        begun_s, peak_kib = time.perf_counter(), 0
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        with subprocess.Popen([*COMMAND, "export", "register", *options], stdout=subprocess.DEVNULL) as export:
            while export.poll() is None:  # The peak of getrusage would begin with the memory of this process.
                status = Path(f"/proc/{export.pid}/status").read_text()
                peak_kib = max([peak_kib, *map(int, re.findall(r"VmHWM:\s*(\d+)", status))])
                time.sleep(0.05)
        took_s, used_s = (
            time.perf_counter() - begun_s,
            sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - sum(before[:2]),
        )
        [file] = Path(out).glob("register/*.parquet")
        [found] = duckdb.sql(f"select count(*), count(distinct party), sum(total) * 100 from '{file}'").fetchall()
        assert found == (holders, holders, sum(map(units_of, range(holders)))), found
        print(
            f"{holders:,} holders as Parquet: {took_s:.1f} s, {used_s:.1f} s of processor time, "
            f"{peak_kib / 1_024:.0f} MiB of memory at most, a file of {file.stat().st_size / 2**20:.0f} MiB"
        )


def measure(folder: Path, holders: int) -> None:
    directory = folder / f"node-{holders}"
    filled, network = directory / "heights.json", GENESIS.network_id
    if not filled.exists():
        write_node_directory(ServerConfig(directory, "CSDC", index=True), GENESIS, KEY, never_voted=True)
        with (
            Store.open(directory, network_id=network, node_key=KEY.public_key, name="bench", fresh=True) as store,
            closing(Index(directory / INDEX_FOLDER, network)) as index,
        ):
            filled.write_text(json.dumps(fill(Chain(store, index).do, holders)))
    heights, times_s = json.loads(filled.read_text()), []
    height = heights[str(holders)]
    for back in range(ROUNDS):
        begun_s = time.perf_counter()
        with closing(Past.beside(directory)) as past:
            assert len(past.index.at(height - back).scan(Table.HOLDINGS, asset_id(BOND), limit=PAGE)) == PAGE
        times_s.append(time.perf_counter() - begun_s)
    tell(f"first {PAGE} holders from the index, opened anew", times_s)
    over_http(directory, height)
    for count in (holders // 10, holders):
        as_parquet(directory, count, heights[str(count)])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--holders", type=int, default=1_000_000, help="at least 1000")
    parser.add_argument("--directory", type=Path)
    options = parser.parse_args()
    with TemporaryDirectory() as temporary:
        measure(options.directory or Path(temporary), options.holders)


if __name__ == "__main__":
    run_script(main)
