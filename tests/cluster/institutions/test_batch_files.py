"""A busy institution's batch files, at their default sizes: backups, checks, repair and pruning."""

from pathlib import Path

import pytest

from p2pledger import sync
from p2pledger.engine.storage.batch_files import list_batch_files
from tests.cluster.damage import events
from tests.cluster.institutions.market import CASH, KEEPER, Market, issue_cash, pay
from tests.polling import wait_until

PAYMENTS = 1_500


def pay_many(market: Market) -> None:
    with sync.connect(market.home / "A") as ledger:
        outcomes = ledger.each_of([("transfer", {"source": "A", "target": "B", "asset": CASH, "amount": 1})] * PAYMENTS)
    assert all(outcome.ok for outcome in outcomes)


def start_busy(market: Market) -> Path:
    """Start two validators, and return the batch file of B."""
    market.init("A", *KEEPER)
    market.init("B", "--role", "bank")
    market.found(["A", "B"])
    market.start("A", "B")
    assert [market.healthy(name)["state"] for name in "AB"]
    issue_cash(market)
    market.at("A", "asset", "issue", "--asset", CASH, "--target", "A", "--amount", 2 * PAYMENTS)
    pay_many(market)
    [file] = wait_until(lambda: list_batch_files(market.folder("B")))
    return file


@pytest.mark.slow
def test_batch_files_are_backed_up_verified_repaired_and_pruned(market: Market) -> None:
    file, folder = start_busy(market), market.folder("B")
    assert market.at("B", "verify")["ok"]
    market.at("B", "node", "backup", backup := market.home / "b.backup")
    market.at("B2", "node", "restore", backup)
    assert [path.name for path in list_batch_files(market.folder("B2"))] == [file.name]
    assert market.at("B2", "verify")["ok"]

    market.stop("B")
    file.unlink()
    assert file.name in (damaged := market.tried("B", "verify")).data + damaged.talk
    (folder / "state" / "checkpoint").unlink()  # The start then replays every block.
    market.start("B")
    market.healthy("B")
    assert events(folder, "repaired")
    assert market.at("B", "verify")["ok"]

    market.stop("A")
    market.set("A", snapshot_every=2, keep_blocks=2)
    market.start("A")
    market.healthy("A")
    assert list_batch_files(market.folder("A"))
    wait_until(lambda: pay(market, "B", "B", "A", 1) or not list_batch_files(market.folder("A")))
    assert market.at("A", "verify")["ok"]


@pytest.mark.slow
def test_a_start_repairs_lost_files_at_once(market: Market) -> None:
    file = start_busy(market)
    market.stop("B")  # It writes a checkpoint above the file's blocks.
    market.start("B")
    market.healthy("B")
    pay_many(market)
    wait_until(lambda: len(list_batch_files(market.folder("B"))) > 1)
    list_batch_files(market.folder("B"))[-1].unlink()
    assert market.nodes["B"].wait(30) != 0
    file.unlink()
    assert file.name in market.tried("B", "node", "doctor", "--json").data
    market.start("B")
    market.healthy("B")
    pay(market, "B", "B", "A", 1)
    wait_until(lambda: file.name not in market.tried("B", "node", "doctor", "--json").data)
    assert file.name in events(market.folder("B"), "repair_started")[0]["sentence"]
    assert market.at("B", "verify")["ok"]
