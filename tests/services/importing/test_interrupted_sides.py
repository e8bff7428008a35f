"""An own-side import has several pages in flight. A kill loses and doubles none of their rows."""

import json
import subprocess
import sys
from datetime import timedelta

import pytest
import trio

from p2pledger.services.importing.staging import PAGE
from tests.client.api.market_calls import BOND, CASH, local_cluster
from tests.services.importing.imports import TODAY

COUNT = 6 * PAGE


async def count_instructions(client):
    count, after = 0, b""
    while True:
        page = (await client.instructions(after=after, limit=500)).statement
        count += len(page.lines)
        if not (after := page.next):
            return count


@pytest.mark.slow
@pytest.mark.parametrize("victim", ["importer", "node"])
async def test_a_kill_loses_and_doubles_no_row(victim, tmp_path):
    header = "reference,trade_date,settlement_date,seller,buyer,instrument,quantity,amount,currency"
    terms = f"{TODAY},{TODAY + timedelta(7)},broker-1,broker-2,{BOND},1"
    rows = [f"T-{number},{terms},{number + 1},{CASH}" for number in range(COUNT)]
    (file := tmp_path / "trades.csv").write_text("\n".join([header, *rows]))
    async with local_cluster(processes=True, directory=tmp_path / "cluster") as cluster:
        ledger = await cluster.ledger()
        before = (await ledger.client.status()).transactions_final
        command = [sys.executable, "-m", "p2pledger", "import", str(file), "--own-side", "--party", "broker-1"]
        command += ["--json", "--directory", str(cluster.directory)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as importer:  # noqa: ASYNC220
            try:
                with trio.fail_after(120):
                    while (entered := (await ledger.client.status()).transactions_final - before) == 0:
                        assert importer.poll() is None
                assert entered < COUNT
                if victim == "node":
                    await cluster.kill(cluster.nodes[0])
                    await cluster.restart(cluster.nodes[0])
                    printed, _ = await trio.to_thread.run_sync(importer.communicate)
                    assert json.loads(printed)["tables"]["trades"]["new"] == COUNT
            finally:
                importer.kill()
        report = json.loads((await trio.run_process(command, capture_stdout=True)).stdout)
        trades = report["tables"]["trades"]
        assert (report["is_complete"], trades["new"] + trades["present"]) == (True, COUNT)
        assert (trades["new"] == 0) == (victim == "node")
        assert await count_instructions(ledger.client) == COUNT
