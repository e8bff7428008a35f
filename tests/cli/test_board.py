"""A negotiation on a real cluster, each party with only its own key: commands, libraries and reports."""

from __future__ import annotations

import asyncio
import csv
import json
import re
import shutil
from decimal import Decimal
from pathlib import Path

import pytest

from p2pledger import aio, sync
from tests.cli.commands import Command

BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"


@pytest.mark.slow
def test_three_parties_negotiate_with_their_own_keys(p2pledger: Command, tmp_path: Path) -> None:
    folder, keys = tmp_path / "cluster", tmp_path / "keys"
    with sync.Cluster(1, seed=7, directory=folder, index=True):
        shutil.copytree(folder / "keys", keys)

        def as_only(member: str) -> None:
            for path in (folder / "keys").glob("*.json"):
                path.unlink()
            shutil.copy(keys / f"{member}.json", folder / "keys")

        def run(member: str, line: str) -> str:
            as_only(member)
            done = p2pledger(*line.split(), "--directory", folder)
            assert done.code == 0, done
            return done.data

        terms = f"--security {BOND} --money {CASH} --quantity 1000 --expires 1h"
        made = run("broker-1", f"market board indicate --by broker-1 --side buy {terms} --price 100 --json")
        indication = json.loads(made)["object"]
        [line] = csv.DictReader(run("broker-2", f"market board list {BOND} --csv").lstrip("\ufeff").splitlines())
        assert (line["posting"], line["by"], line["price"]) == (indication, "broker-1", "100.00")
        run(
            "broker-2", f"market board quote --by broker-2 --answers {indication[:8]} --side sell --price 100.5 {terms}"
        )
        task = f"broker-2 offers to sell 1000 Government bond ({BOND}) at 100.50"
        assert task in run("broker-1", "party tasks broker-1")

        with sync.connect(folder, member="broker-1") as ledger:
            [_, quote] = ledger.negotiations("broker-1")
            assert (quote.kind, quote.by, quote.price) == ("quote", "broker-2", Decimal("100.50"))
            same = {"security": quote.security, "money": quote.money, "quantity": quote.quantity, "expires_ms": "1h"}
            ledger.market.send_quote(by="broker-1", answers=quote.id, side="buy", price="100.125", **same).check()

        async def accept() -> int:
            async with aio.connect(folder, member="broker-2") as ledger:
                assert [each.id for each in await ledger.board(BOND)] == [indication]
                [counter] = await ledger.negotiations("broker-2")
                assert (counter.kind, counter.lot, counter.origin) == ("counter_offer", 2, indication)
                taken = await ledger.market.accept_quote(by="broker-2", quote=counter.id, security=BOND, quantity=600)
                return taken.check().height

        as_only("broker-2")
        height = asyncio.run(accept())
        assert "counter-offer" in run("broker-2", "market board negotiations broker-2")
        assert "60,075.00" in run("broker-2", f"network block show {height}")
        statement = run("broker-2", "statement broker-2 --from 2016-01-01 --to 2100-01-01")
        assert re.search(r"trade sale +broker-1 +offer \w+ +free +\+60,075.00", statement), statement
        shutil.copytree(keys, folder / "keys", dirs_exist_ok=True)
        query = "select seller, buyer, settled_quantity::int as units, price::double as price from trades"
        done = p2pledger("report", "sql", query, "--csv", "--directory", folder)
        assert list(csv.reader(done.data.splitlines()))[1:] == [["broker-2", "broker-1", "600", "100.125"]], done
