"""Unfunded coupons on a real cluster: the debts in the library, commands, statements and SQL, and how they end."""

from __future__ import annotations

import csv
import json
import time
from datetime import timedelta
from pathlib import Path

import pytest
import trio

from p2pledger import Cluster
from p2pledger.cli.trading.obligations import _source
from p2pledger.primitives.text.dates import DAY_MS, day_text
from tests.cli.commands import Command
from tests.polling import await_until

CASH = "USD@ICBC"


@pytest.mark.slow
async def test_unfunded_coupons_are_owed_until_their_parties_end_them(p2pledger: Command, tmp_path: Path) -> None:
    """Each broker holds a note of the other, and neither has the money of its coupon."""
    day, folder = time.time_ns() // 1_000_000 // DAY_MS + 2, tmp_path / "cluster"
    async with Cluster(1, seed=7, directory=folder, index=True) as cluster:
        ledger = await cluster.ledger("broker-1")
        holder = (await ledger.names()).accounts["broker-1"]

        async def run(line: str, *words: str) -> str:
            done = await trio.to_thread.run_sync(p2pledger, *line.split(), *words, "--directory", folder)
            assert done.code == 0, done
            return done.data

        async def run_alone(member: str, line: str) -> str:
            """Run a command while the directory has no other member's key."""
            others = [path for path in (folder / "keys").glob("*.json") if path.stem != member]
            for path in others:
                path.rename(tmp_path / path.name)
            data = await run(line)
            for path in others:
                (tmp_path / path.name).rename(path)
            return data

        async def owed(*amounts: str) -> list[str]:
            """Wait for these debts, and return their identifiers."""
            response = await await_until(
                lambda: ledger.client.obligations(holder),
                lambda response: tuple(line.amount for line in response.statement.lines) == amounts,
                interval_s=0.05,
            )
            return [line.obligation.hex() for line in response.statement.lines]

        async def do(operation: str, **fields: str | int) -> None:
            (await ledger.do(operation, **fields)).check()

        await do("define", asset=CASH, kind="money", decimals=2, issuer="ICBC", name="Dollar")
        days = {"record_day": day_text(day), "payment_day": day_text(day + 1)}
        for note, issuer, owner, coupon in (
            ("DE0005140008@CSDC", "broker-6", "broker-1", 900),
            ("US0378331005@CSDC", "broker-1", "broker-6", 200),
        ):
            await do("define", asset=note, kind="security", decimals=0, issuer=issuer, name="Note")
            await do("issue", asset=note, target=owner, amount=1_000)
            await do(
                "announce_action", by=issuer, kind="interest", asset=note, per=1, money=CASH, amount=coupon, **days
            )
        # Midnight UTC begins a period of six hours, in which the issuer's money is distributed once.
        cluster.advance(timedelta(milliseconds=(day + 33) * DAY_MS + 60_000 - time.time_ns() // 1_000_000))
        debt, claim = await owed("200000.00", "900000.00")

        assert "900,000.00" in await run_alone("broker-6", "market obligation list broker-6")
        assert "broker-6 owes broker-1 900,000.00" in await run_alone("broker-6", "party tasks broker-6")
        statement = f"statement broker-1 --from {day_text(day)}"
        assert "open obligations at the close" in await run(statement)
        listed = json.loads(await run(statement, "--json"))["obligations"]
        assert [(each["amount"], each["asset"]) for each in listed] == [("200000.00", CASH), ("900000.00", CASH)]
        assert json.loads(await run(statement, "--to", day_text(day), "--json"))["obligations"] == []
        rows = csv.DictReader((await run(statement, "--csv")).splitlines())
        assert [(row["with"], row["for"], row["balance"]) for row in rows if row["line"] == "obligation"] == [
            ("broker-6", f"obligation {debt}", "-200000.00"),
            ("broker-6", f"obligation {claim}", "900000.00"),
        ]
        lines = json.loads(await run(f"report exposure --party broker-1 --asset {CASH} --json"))["lines"]
        assert [(line["debtor"], line["net"]) for line in lines] == [
            ("broker-6", "700000.00"),
            ("broker-1", "-700000.00"),
        ]
        query = "select debtor, creditor, amount_text from obligations where amount = 900000"
        row = json.loads(await run("report", "sql", query, "--format", "jsonl"))
        assert row == {"debtor": "broker-6", "creditor": "broker-1", "amount_text": "900000.00"}

        await run_alone("broker-6", f"market obligation set-off --by broker-6 --obligation {claim} --against {debt}")
        await do("issue", asset=CASH, target="broker-6", amount=100_000)
        await owed("600000.00")
        await do("issue", asset=CASH, target="broker-6", amount=50_000)
        terms = f"--obligation {claim} --asset {CASH} --amount"
        await run_alone("broker-6", f"market obligation pay --source broker-6 {terms} 50000")
        await run_alone("broker-1", f"market obligation write-off --creditor broker-1 {terms} 550000")
        await owed()


def test_a_clearing_debt_names_its_market() -> None:
    assert _source(b"XNET".ljust(16, b"\0") + b"netting cover".ljust(16, b"\0")) == "XNET"
    assert _source(bytes(range(32))) == "00010203"
