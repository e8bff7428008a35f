"""An unfunded coupon on a real cluster: the debt in the library, commands, statements and SQL, and its write-off."""

from __future__ import annotations

import json
import time
from datetime import timedelta
from pathlib import Path

import pytest
import trio

from p2pledger import Cluster
from p2pledger.primitives.text.dates import DAY_MS, day_text
from tests.cli.commands import Command

NOTE, CASH = "DE0005140008@CSDC", "CNY@ICBC"


@pytest.mark.slow
async def test_an_unfunded_coupon_is_owed_until_it_is_written_off(p2pledger: Command, tmp_path: Path) -> None:
    """The coupon is 10,900,000.00, and the issuer has 10,000,000.00."""
    day = time.time_ns() // 1_000_000 // DAY_MS + 1
    async with Cluster(1, seed=7, directory=tmp_path / "cluster", index=True) as cluster:
        ledger = await cluster.ledger("broker-1")
        holder = (await ledger.names()).accounts["broker-1"]

        async def run(*words: str) -> str:
            done = await trio.to_thread.run_sync(p2pledger, *words, "--directory", tmp_path / "cluster")
            assert done.code == 0, done
            return done.data

        for line in (
            f"define --asset {NOTE} --kind security --decimals 0 --issuer broker-6 --name Note",
            f"issue --asset {NOTE} --target broker-1 --amount 1000",
            (
                f"announce-action --by broker-6 --kind interest --asset {NOTE} --per 1 --money {CASH} --amount 10900 "
                f"--record-day {day_text(day)} --payment-day {day_text(day + 1)}"
            ),
        ):
            await run("market", *line.split())
        cluster.advance(timedelta(days=33))
        with trio.fail_after(120):
            while True:
                if lines := (await ledger.client.obligations(holder)).statement.lines:
                    break
                await trio.sleep(0.05)
        [debt] = lines
        assert (debt.amount, debt.cause, debt.creditor) == ("900000.00", "income", holder)

        assert "900,000.00" in await run("obligations", "broker-6")
        statement = "statement", "broker-1", "--from", day_text(day)
        assert "open obligations at the close" in await run(*statement)
        [listed] = json.loads(await run(*statement, "--json"))["obligations"]
        assert (listed["amount"], listed["asset"]) == ("900000.00", CASH)
        assert json.loads(await run(*statement, "--to", day_text(day), "--json"))["obligations"] == []
        query = "select debtor, creditor, amount_text from obligations where amount = 900000"
        row = json.loads(await run("sql", query, "--format", "jsonl"))
        assert row == {"debtor": "broker-6", "creditor": "broker-1", "amount_text": "900000.00"}

        terms = f"--creditor broker-1 --obligation {debt.obligation.hex()} --asset {CASH} --amount 900000"
        await run("market", "write-off-obligation", *terms.split())
        assert json.loads(await run("obligations", "broker-1", "--json"))["lines"] == []
