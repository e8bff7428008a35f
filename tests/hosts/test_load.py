"""Two generators on hosts of their own load the tutorial's network, and their merged counts agree with its blocks."""

import json
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from p2pledger.lab.bench.merge import merge
from tests.cli.commands import start_together
from tests.hosts.institutions import P2PLEDGER, Institution, each, found, issue
from tests.hosts.namespaces import TIMEOUT_S, hosts_of

BOND, CASH = "DE0001102580@CSD", "EUR@BANK"
MANIFEST = 'regions.here.nodes = ["CSD", "Bank", "Alder", "Birch"]'
PAYMENTS = """
from p2pledger import Reason
from p2pledger.lab.load.workload import Request

async def payments(setup):
    money = await setup.define_money()
    source, target = await setup.open_accounts(2, holding={money: 100})
    payment = {"source": source, "target": target, "asset": money}
    while True:
        yield Request.of("transfer", **payment, amount="0.01")
        yield Request.of("transfer", **payment, amount="0.01", bad_signature=True)
        yield Request.of("transfer", **payment, amount="101", expect=Reason.INSUFFICIENT_FREE)
"""
RECOUNT = """
import collections, json, trio, p2pledger

async def main():
    found = collections.Counter()
    async with p2pledger.connect("p2pledger-cluster") as ledger:
        for height in range(1, await ledger.client.final_height() + 1):
            page = await ledger.client.transactions(height)
            assert not page.next
            for line in page.lines:
                operations = p2pledger.SignedTransaction.decode(line.signed).transaction.operations
                if isinstance(operations[0], p2pledger.Transfer):
                    found[f"{len(operations)} {p2pledger.Reason(line.code).title}"] += 1
    print(json.dumps(found))

trio.run(main)
"""
"""Counts the transactions of transfers in all blocks, by their number of legs and their outcome."""


@pytest.mark.slow
@pytest.mark.full_size  # cli/test_bench_load.py has two generators on one host.
def test_the_merged_counts_of_two_generators_agree_with_the_blocks(tmp_path: Path) -> None:
    with hosts_of(MANIFEST, tmp_path / "hosts") as network:
        everybody = csd, bank, alder, birch = [Institution(network, name) for name in ("CSD", "Bank", "Alder", "Birch")]
        keepers = {csd: ("--role=depository", "--register=CSD"), bank: ("--role=bank", "--register=BANK")}
        found(dict.fromkeys(everybody, ("--role=broker",)) | keepers, "retention_days=2")
        for one in everybody:
            one.start()
        each(everybody, Institution.wait_healthy)
        assets = {csd: (BOND, "security", 0, {"Alder": 1_000}), bank: (CASH, "money", 2, {"Birch": 100_000})}
        each(assets, lambda one: issue(one, *assets[one]))

        refusal = alder("bench load", check=False)
        assert refusal["code"] == "no_register"
        assert "Bank or CSD" in refusal["hint"]

        (bank.host.folder / "mine.py").write_text(PAYMENTS)
        common = "bench", "load", "--start", "-", "--seconds", 2, "--warmup", 0, "--out", "load"
        own = {
            csd: ("--generator=1/2", "--rates=100"),
            bank: ("--generator=2/2", "--rates=75", "--workload=mine.py:payments"),
        }
        streams = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE}
        generators = [one.host.start(*P2PLEDGER, *common, *own[one], **streams) for one in own]
        start_together(generators)
        assert [process.wait(TIMEOUT_S) for process in generators] == [0, 0]

        in_blocks = Counter(json.loads(birch.host.run(sys.executable, "-c", RECOUNT).data))
        assert (birch.holds("Alder"), birch.holds("Birch")) == ({BOND: 1_000}, {CASH: 10_000_000})

    merged = merge([one.host.folder / "load" for one in own], tmp_path / "merged")
    assert in_blocks == {"2 ok": 200, "1 ok": 50, "1 insufficient_free": 50}
    assert {line["outcome"]: line["transactions"] for line in merged.summary["outcomes"]} == {
        "committed": in_blocks["2 ok"] + in_blocks["1 ok"],
        "insufficient_free": in_blocks["1 insufficient_free"],
        "bad_signature": 50,
    }
    [row] = merged.rows
    assert (row["correct"], row["offered_per_s"], merged.summary["missing_generators"]) == (True, 175, [])
