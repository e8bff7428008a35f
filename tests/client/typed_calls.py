"""A program for type checkers, which is never run. Each ignored line is a mistake that they must report."""

from decimal import Decimal
from typing import assert_type

import p2pledger
from p2pledger import Event, Genesis, Outcome, aio, sync
from p2pledger.client.api.features.trading import TradingOrder
from p2pledger.client.api.program_results import ProgramOutcome
from p2pledger.client.api.views.base import Viewed
from p2pledger.primitives.responses.directory import Readers
from p2pledger.primitives.responses.queries import HoldingsAnswer


def operations(ledger: sync.Ledger, account: bytes, side: str) -> None:
    market = ledger.market
    assert_type(market.issue(asset="EUR@BNK", target="alder", amount="7.25", once="I-1", timeout_s=2), Outcome)
    market.issue(asset="EUR@BNK", target=account, amount=Decimal("7.25"))
    market.isue(asset="EUR@BNK", target="alder", amount=7)  # type: ignore[attr-defined]
    market.issue(asset="EUR@BNK", target="alder", amount=7, onse="I-1")  # type: ignore[call-arg]
    market.issue(asset="EUR@BNK", target="alder")  # type: ignore[call-arg]
    market.issue(asset="EUR@BNK", target="alder", amount=7.25)  # type: ignore[arg-type]
    market.issue(asset="EUR@BNK", target=None, amount=7)  # type: ignore[arg-type]
    market.issue("EUR@BNK", "alder", 7)  # type: ignore[call-arg]

    market.cast_vote(by="alder", proposal=3, ranking=[2, 1])
    market.cast_vote(by="alder", proposal="3", ranking="2, 1")
    market.cast_vote(by="alder", proposal=3, ranking=[1.5])  # type: ignore[list-item]
    market.halt_book(book="ABC@VENUE-A", on=True, reason=None)
    market.halt_book(book="ABC@VENUE-A", on=1)  # type: ignore[arg-type]

    market.enter_trading_order(by="alder", book="ABC", side=side, quantity=5, price="9.5")
    market.enter_trading_order(replaces="ORDER-1", price="9.6")
    market.enter_trading_order(by="alder", price="9.6")  # type: ignore[call-overload]
    entry = {"minute": 540, "phase": "continuous"}
    market.set_book(venue="V", symbol="ABC", security="A@B", money="E@B", tick="0.1", lot=1, timetable=[entry])


async def with_trio(ledger: p2pledger.Ledger) -> None:
    assert_type(await ledger.market.transfer(source="alder", target="birch", asset="EUR@BNK", amount=1), Outcome)
    await ledger.market.transfer(source="alder", target="birch", asset="EUR@BNK", amount=0.1)  # type: ignore[arg-type]
    bought = await ledger.buy("alder", "ABC", 5, price="9.5", reference="B-1")
    assert_type(bought.order, TradingOrder | None)
    print(bought.check().order.filled)
    print(bought.check().order.filed)  # type: ignore[union-attr]
    await ledger.sell("alder", "ABC", 5, price="9.5", refrence="S-1")  # type: ignore[call-arg]
    assert_type((await ledger.call_program("alder", "escrow@birch", "claim")).check(), ProgramOutcome)
    async with p2pledger.linked_clusters(validator=1):  # type: ignore[call-arg]
        pass


def with_threads(account: bytes) -> None:
    with sync.Cluster(2, seed=1) as cluster, cluster.ledger("alder") as ledger:
        assert_type(cluster.genesis, Genesis)
        cluster.kil("CCDC")  # type: ignore[attr-defined]
        print(ledger.buy("alder", "ABC", 5, price="9.5").check().order.filled)
        ledger.buy("alder", "ABC", 5, price="9.5", refrence="B-1")  # type: ignore[call-arg]
        assert_type(next(ledger.events("alder")), Event)
        assert_type(ledger.client.view(Readers, "readers"), Viewed[Readers])
        assert_type(ledger.run_trio(ledger.inner.clock_ms), int)
        with ledger.client.at(7) as past:
            assert_type(past.holdings(account), HoldingsAnswer)
        ledger.client.holdings("alder")  # type: ignore[arg-type]
        light = sync.LightClient(cluster.genesis)
        assert_type(light.account(ledger.client, "alder"), bytes)
        light.account(ledger.inner.client, "alder")  # type: ignore[arg-type]
    assert_type(sync.Client.connect("localhost", 1, cluster.genesis, cluster.consortium.keypair("a")), sync.Client)
    sync.LinkedClusters(validators=1, proceses=False)  # type: ignore[call-arg]


async def with_asyncio(account: bytes) -> None:
    async with aio.connect("alder") as ledger, aio.connect_linked("linked") as linked:
        assert_type(await ledger.market.redeem(asset="EUR@BNK", source="alder", amount=1), Outcome)
        await ledger.market.redem(asset="EUR@BNK", source="alder", amount=1)  # type: ignore[attr-defined]
        assert_type(await anext(ledger.events("alder")), Event)
        assert_type(await linked["cash"].client.holdings(account), HoldingsAnswer)
        assert_type((await linked.status("c0ffee")).waits_for, str)
        await linked.links(1)  # type: ignore[arg-type]
        assert_type(await aio.LightClient(ledger.client.genesis).account(ledger.client, "alder"), bytes)
        async with ledger.client.at(7) as past:
            assert_type(await past.holdings(account), HoldingsAnswer)
    async with aio.connect("alder", membr="alder"):  # type: ignore[call-arg]
        pass
