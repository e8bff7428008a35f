"""A closed market for programs: trading goes on, and events come to those whom they concern."""

from typing import Any

import pytest

from p2pledger import Cluster
from p2pledger.cluster.readers import decision
from p2pledger.engine.rpc.connection import RequestFailed

CASH = "CNY@ICBC"


async def test_a_program_trades_and_follows_in_a_closed_market() -> None:
    async with Cluster(1, seed=7, index=True) as cluster:
        people = cluster.consortium
        keepers = [people.account(name) for name in ("CSDC", "CCDC")]
        operator = await cluster.client(oversees=True)
        closing = await decision(operator, keepers, closed=True)
        done = await operator.transact(closing, keepers[0], [people.keypair(name) for name in ("CSDC", "CCDC")])
        assert done.check().height
        assert await decision(operator, keepers, closed=True) == [], "they have said it"

        broker = await cluster.ledger("broker-1")
        trade = await broker.trade("broker-1", "broker-2", "CND100000017@CSDC", 50, price=f"5012.50 {CASH}")
        assert trade.check().height
        assert (await broker.holdings("broker-1"))["CND100000017@CSDC"] == 999_950
        with pytest.raises(RequestFailed, match="broker-1 may not read the holdings of broker-2"):
            await broker.holdings("broker-2")

        async def assets(who: str, **wanted: Any) -> list[str]:
            ledger = await cluster.ledger(who)
            return [event.asset async for event in ledger.events("broker-1", after=trade.height - 1, **wanted)]

        assert await assets("broker-1", until="now") == ["CND100000017@CSDC", CASH]
        assert await assets("ICBC", asset=CASH, until="now") == [CASH], "it keeps the register"
        for who, wanted in (("broker-2", {}), ("ICBC", {}), ("ICBC", {"asset": "CND100000017@CSDC"})):
            with pytest.raises(RequestFailed, match="may not read the events of broker-1"):
                await assets(who, until="now", **wanted)
