"""Repos on a real cluster whose clocks are set ahead: one is repurchased, and one ends in a close-out."""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta

import pytest
import trio

from p2pledger import Cluster
from p2pledger.primitives.responses.repos import Repos
from tests.cluster.loans import BOND, CASH, TIMEOUT_S, after
from tests.cluster.nodes import PROCESSES
from tests.polling import await_until
from tests.sizes import sized


@pytest.mark.slow
async def test_a_repurchase_and_a_missed_margin_call() -> None:
    async with Cluster(4, seed=7, processes=PROCESSES) as cluster:
        ledger = await cluster.ledger("broker-2")
        buyer, before = (await ledger.names()).accounts["broker-2"], await ledger.holdings("broker-2")

        async def wait(days: int, is_reached: Callable[[Repos], bool]) -> None:
            cluster.advance(timedelta(days=days))
            await await_until(
                lambda: ledger.client.repos(buyer),
                lambda response: is_reached(response.statement),
                timeout_s=TIMEOUT_S,
                interval_s=0.05,
            )

        sides = {"by": "broker-2", "other": "broker-1", "money": CASH}
        (
            await ledger.do("agree_repo_terms", **sides, eligible=f"{BOND},10%", publishers="CSDC", greatest_age=30)
        ).check()
        for days, price in ((-1, "100"), (3, "96")):
            (await ledger.do("publish_value", by="CSDC", name=BOND, day=after(days), value=price)).check()
        terms = {"seller": "broker-1", "buyer": "broker-2", "asset": BOND, "units": 160, "money": CASH, "rate": "0%"}
        (await ledger.do("open_repo", **terms, kind="title_transfer", end_day=after(3))).check()
        (await ledger.do("open_repo", **terms, kind="pledged_repo")).check()
        await wait(0, lambda book: [line.status for line in book.lines] == ["running"] * 2)
        assert (await ledger.holdings("broker-2"))[BOND] == before[BOND] + 160
        await wait(3, lambda book: book.agreements[0].called == 57_600)
        (await ledger.transfer("broker-1", "broker-3", CASH, (await ledger.holdings("broker-1"))[CASH])).check()
        with trio.fail_after(TIMEOUT_S):
            while "in default since" not in (await ledger.client.repos(buyer)).statement.agreements[0].next:
                cluster.advance(timedelta(hours=sized(6, full=1)))
                (await ledger.transfer("broker-3", "broker-4", CASH, 1)).check()
        (await ledger.do("close_out_repos", **sides)).check()
        held = await ledger.holdings("broker-2")
        assert (held[BOND] - before[BOND], held[CASH] - before[CASH]) == (150, -14_400)
