"""Late trades on a real cluster that loses its quorum, as programs and commands see them."""

from __future__ import annotations

import time
from datetime import timedelta
from pathlib import Path

import pytest
import trio

from p2pledger import Cluster, allow_stale
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.text.dates import DAY_MS, day_text
from tests.cli.commands import Command, Done
from tests.cluster.nodes import PROCESSES
from tests.market.trading import at
from tests.polling import await_until

CASH, SHARE = "CNY@ICBC", "DE0005140008@CSDC"
TIMEOUT_S = 120.0


@pytest.mark.slow
async def test_the_quorum_is_lost_from_1355_until_the_next_morning(p2pledger: Command, tmp_path: Path) -> None:
    """Two trades are locked for 14:00. The seller of a third is short: he pays for the next day, and not for this."""
    day = time.time_ns() // 1_000_000 // DAY_MS + 2
    async with Cluster(4, seed=7, directory=tmp_path / "cluster", processes=PROCESSES) as cluster:
        ledger = await cluster.ledger("broker-1", cluster.nodes[0])
        client = ledger.client

        def set_clocks(time_ms: int) -> None:
            cluster.advance(timedelta(milliseconds=time_ms - time.time_ns() // 1_000_000 - cluster.ahead_ms))

        async def command(line: str) -> Done:
            return await trio.to_thread.run_sync(p2pledger, *line.split(), "--directory", tmp_path / "cluster")

        async def sell(reference: str, buyer: str, units: int) -> bytes:
            fields = {
                "by": "broker-1", "counterparty": buyer, "origin": "party", "reference": reference, "calendar": "X",
                "trade_day": day_text(day), "settle_day": day_text(day), "tolerance": 0, "leg_count": 2,
                "legs": f"broker-1,{buyer},{SHARE},{units}; {buyer},broker-1,{CASH},{units * 50}",
                "salt": reference.encode().hex().zfill(32),
            }  # fmt: skip
            made = await ledger.operation("instruct", **fields)
            assert isinstance(made, Instruct)
            affirmed = {"instruction": made.id.hex(), "account": buyer, "legs": made.digest.hex()}
            (await ledger.all_of([("instruct", fields), ("affirm", affirmed)])).check()
            return made.id

        async def final_ms(trade: bytes) -> int:
            return (await client.instruction(trade)).statement.moments[-1].time_ms

        async def wait_for_penalty(status: str) -> None:
            seller = (await ledger.names()).accounts["broker-1"]
            await await_until(
                lambda: client.penalties(seller),
                lambda response: status in [line.status for line in response.statement.lines],
                timeout_s=TIMEOUT_S,
                interval_s=0.05,
            )

        for line in (
            f"asset define --asset {SHARE} --kind security --decimals 0 --issuer broker-6 --name Share",
            f"asset issue --asset {SHARE} --target broker-1 --amount 230",
            (
                "market calendar set --by CSDC --name X --utc-offset +00:00 --opening-time 08:00 "
                "--settlement-time 14:00 --cut-off-time 16:00 --late refuse"
            ),
            (
                f"market penalties set-rules --by CSDC --calendar X --money {CASH} --publishers CSDC --greatest-age 5 "
                f"--securities {SHARE},liquid_shares"
            ),
            f"market publish-value --by CSDC --name {SHARE} --date {day_text(day)} --value 50",
            f"market penalties authorise --by broker-1 --calendar X --money {CASH} --daily-limit 1,000",
            "instruction allow-partial --by broker-1",
            f"instruction allow-partial --by broker-3 --asset {SHARE} --least 100",
        ):
            done = await command(f"{line} --node {cluster.nodes[0]}")
            assert done.code == 0, done.talk
        locked = [await sell("L-1", "broker-2", 10), await sell("L-2", "broker-2", 20)]
        await sell("S-1", "broker-3", 10_200)
        for trade in locked:
            (await ledger.do("lock_instruction", instruction=trade.hex(), by="broker-1")).check()
        set_clocks(at(day, 13, 55))
        small = await command(f"instruction settle-part --instruction S-1 --by broker-1 --asset {SHARE} --quantity 99")
        assert (small.code, "below the least quantity of 100" in small.talk) == (1, True)

        for name in cluster.nodes[2:]:
            await cluster.kill(name)
        set_clocks(at(day + 1, 8, 30))
        await trio.sleep(2)  # The two that are left try to make a block.
        with allow_stale():
            assert [await final_ms(trade) for trade in locked] == [0, 0]
        async with trio.open_nursery() as nursery:
            for name in cluster.nodes[2:]:
                nursery.start_soon(cluster.restart, name)
            # Sent while there is no quorum. It can only succeed if both trades settle before it.
            (await ledger.transfer("broker-2", "broker-4", SHARE, 30, timeout_s=TIMEOUT_S)).check()
        for trade in locked:
            assert at(day + 1, 8, 30) <= await final_ms(trade) < at(day + 1, 9)

        await wait_for_penalty("pending")
        set_clocks(at(day + 1, 16, 30))  # With a quorum, a jump is no outage.
        await wait_for_penalty("paid")
        listed = await command("market penalties list broker-1")
        [row] = [line.split() for line in listed.data.splitlines() if "broker-1" in line]
        assert row[:4] == [day_text(day + 1), "S-1", "broker-1", "broker-3"]
        assert row[4:] == ["10,000", "Share", f"({SHARE})", "500,000.00", "0.01%", "50.00", CASH, "paid"]
        assert "paid 50.00, owes 0.00" in listed.talk
        assert (await command("market penalties list broker-2 --json")).values["lines"] == []
        assert f"by the cut-off of {day_text(day + 5)}, buy them" in (await command("party tasks broker-3")).data
        assert SHARE in (await command("market penalties rules X")).data
        assert "has no rules for settlement fails" in (await command("market penalties rules Y")).talk
