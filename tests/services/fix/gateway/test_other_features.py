"""The gateway with lost stores, old resends, books in percent and values at the ledger's limits."""

import shutil
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partialmethod

import pytest
import trio

from p2pledger import Cluster
from p2pledger.client.access.remote import TableReader, table_rows
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.transaction_lookup import classify_refusal
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.primitives.chain.transactions import Pay
from p2pledger.services.fix.gateway.rounds import Rounds
from p2pledger.services.fix.settings import Clock
from p2pledger.services.fix.store import Store
from p2pledger.services.fix.tags import Tag
from tests.polling import await_until
from tests.services.fix.gateway.market import BOND, VENUE, Site, opening, session

pytestmark = pytest.mark.slow
BUYER, SELLER = {"Side": 1, "Account": "broker-1"}, {"Side": 2, "Account": "broker-2"}
RESENT = {"PossResend": "Y"}


def back_office(site):
    both = session("BACK", ["broker-1", "broker-2"], ["orders", "trade_capture"])
    return site.gateway(site.tenant(VENUE, both, assets=[BOND]))


async def test_an_old_order_does_not_trade_when_it_is_resent(site, monkeypatch):
    """It may have waited for the gateway, or have traded so long ago that a restored store and the ledger lack it."""
    with Store() as store:
        async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))):
            async with site.trader("ONE", store=store) as one:
                pass
            now_ms = Clock().utc_ms()
            with monkeypatch.context() as patch:
                patch.setattr(Clock, "utc_ms", lambda _: now_ms - 3_600_000)
                one.order("STORED", "buy", 1, "10")
            async with site.trader("ONE", store=store) as one:
                await one.report("STORED", "8", "8", 0, 0, OrdRejReason=8)
                one.order("RESENT", "buy", 1, "10", header=RESENT, TransactTime=datetime.now(UTC) - timedelta(days=3))
                await one.report("RESENT", "8", "8", 0, 0, OrdRejReason=8)


async def test_a_trade_is_priced_like_its_book_however_it_names_the_security(site):
    await site.list_book(symbol=f"{site.symbol}B", security=BOND, quoted_per=100, lot=100)
    names = [{"Symbol": f"{site.symbol}B"}, {"Symbol": BOND}, {"SecurityID": BOND[:12], "SecurityIDSource": 4}]
    async with back_office(site), site.trader("BACK") as back:
        for number, name in enumerate(names):
            back.trade(f"T{number}", BUYER, SELLER, LastPx="99.50", **{"Symbol": None, **name})
            identifier = bytes.fromhex((await back.expect("AR", TrdRptStatus=0))[Tag.ExecID])
            assert (await site.ledger.client.instruction(identifier)).statement.legs[1].amount == 9_950, name


async def test_a_resent_trade_with_swapped_sides_is_not_confirmed(site):
    async with back_office(site), site.trader("BACK") as back:
        back.trade("T", BUYER, SELLER)
        await back.expect("AR", TrdRptStatus=0)
        back.trade("T", BUYER | {"Account": "broker-2"}, SELLER | {"Account": "broker-1"}, header=RESENT)
        await back.expect("AR", "used before", TrdRptStatus=1)


async def test_no_value_blocks_the_requests_after_it(site):
    far = "99991231"
    trades = [
        {"TrdMatchID": "\x02\x7f\xa0"},
        {"TradeDate": far},
        {"SettlDate": far},
        {"TradeDate": far, "SettlDate": far},
        {"LastQty": 2**64 - 1, "LastPx": "0.01"},
    ]
    orders = [
        {"TimeInForce": 6, "ExpireTime": f"{far}-23:59:60"},
        {"TimeInForce": 6, "ExpireDate": far},
        {"OrderQty": 2**64 - 1},
        {"Price": "184467440737.09"},
        {"Symbol": "\x02 \xff"},
        {"Symbol": None, "SecurityID": "\xff" * 12, "SecurityIDSource": 4},
    ]
    async with back_office(site), site.trader("BACK") as back:
        for number, fields in enumerate(trades):
            back.trade(f"T{number}", BUYER, SELLER, **fields)
            assert "gateway failed" not in (await back.expect("AR", TradeReportID=f"T{number}")).get(Tag.Text)
        for number, fields in enumerate(orders):
            back.order(f"{number:~>64}", "buy", 1, "10", Account="broker-1", **fields)
            assert "gateway failed" not in (await back.expect("8", ClOrdID=f"{number:~>64}")).get(Tag.Text)


@pytest.mark.parametrize("party", [VENUE, "broker-1"])
async def test_a_restored_store_recovers_the_orders_that_it_lacks(site, party):
    tenant = site.tenant(party, session("ONE", {"MINE": "broker-1"}), venue=VENUE)
    async with site.gateway(tenant), site.trader("ONE", party) as one:
        one.order("A", "buy", 10, "9")
        await one.report("A", "0", "0", 0, 10)
    shutil.copytree(site.folder / "store", site.folder / "backup")
    async with site.gateway(tenant), site.trader("ONE", party, reset_on_logon=True) as one:
        one.replace("B", "A", "buy", 20, "9")
        one.order("C", "buy", 10, "10")
        await one.report("B", "5", "0", 0, 20)
        new = await one.report("C", "0", "0", 0, 10)
    await site.enter("broker-2", "sell", 4, "10")
    async with site.gateway(tenant, store="backup"), site.trader("ONE", party, reset_on_logon=True) as one:
        await one.report("B", "5", "0", 0, 20, OrigClOrdID="A")
        await one.report("C", "0", "0", 0, 10, ExecID=new[Tag.ExecID], Account="MINE")
        await one.report("C", "F", "1", 4, 6, OrderID=new[Tag.OrderID])
        one.order("C", "buy", 10, "10", header=RESENT)
        await one.report("C", "8", "1", 4, 6, OrdRejReason=6)
        one.cancel("D", "B", "buy")
        await one.report("D", "4", "4", 0, 0, OrigClOrdID="B")
    async with site.gateway(tenant, store="lost"), site.trader("ONE", party) as one:
        await site.enter("broker-2", "sell", 1, "10")
        await one.report("C", "F", "1", 5, 5, OrderID=new[Tag.OrderID])
        one.replace("E", "C", "buy", 6, "9")
        one.cancel("F", "E", "buy")
        await one.report("E", "5", "1", 5, 1)
        await one.report("F", "4", "4", 5, 0)


async def test_a_request_that_a_restored_store_has_queued_is_not_refused_as_a_duplicate(site, monkeypatch):
    tenant = site.tenant("broker-1", session("ONE", ["broker-1"]), venue=VENUE)

    async def idle(_):
        await trio.sleep_forever()

    with monkeypatch.context() as patch:
        patch.setattr(Rounds, "run", idle)
        async with site.gateway(tenant), site.trader("ONE", "broker-1") as one:
            one.order("A", "buy", 10, "10")
            await one.expect_nothing_more()
    shutil.copytree(site.folder / "store", site.folder / "backup")
    for store in ("store", "backup"):
        async with site.gateway(tenant, store=store), site.trader("ONE", "broker-1", reset_on_logon=True) as one:
            await one.report("A", "0", "0", 0, 10)
            one.order("B" + store, "buy", 1, "9", TimeInForce=4)
            await one.report("B" + store, "4", "4", 0, 0)


async def test_an_order_without_its_fee_waits_because_anybody_could_submit_it_later(tmp_path, caplog, monkeypatch):
    monkeypatch.setattr("p2pledger.services.fix.gateway.rounds._DRAFT_S", 0)
    async with Cluster(
        [VENUE], seed=7, directory=tmp_path / "c", profile="public", engine="simplex", index=True, processes=False
    ) as cluster:
        site = Site(cluster.directory, tmp_path, await cluster.ledger())
        (await site.ledger.all_of(opening())).check()
        await site.list_book()
        client, names = site.ledger.client, cluster.consortium

        async def pay(source, target, amount):
            payment = Pay(names.account(source), names.account(target), amount)
            (await client.transact([payment], payment.source, [names.keypair(source)])).check()

        books = Books(TableReader((await table_rows(client, [Table.NATIVE]))[1]))
        await pay("broker-1", "broker-2", books.native_balance(names.account("broker-1")) - 1)
        tenant = site.tenant("broker-1", session("ONE", ["broker-1"]), venue=VENUE)
        async with site.gateway(tenant), site.trader("ONE", "broker-1") as one:
            one.order("A", "buy", 1, "10")
            await await_until(lambda: caplog.text, lambda text: "too little native money for the fee" in text)
            payment = Pay(names.account("broker-1"), names.account("broker-2"), 1)
            signed = (await client.draft([payment], payment.source)).sign([names.keypair("broker-1")])
            [unpaid] = await client.submit_and_wait([signed])
            assert unpaid.open_until
            await pay("broker-2", "broker-1", 10)
            [paid] = await client.submit_and_wait([signed])
            assert paid.ok, "a client must not repeat the first copy's refusal"
            assert (await classify_refusal(client, replace(unpaid, open_until=0), signed)).ok
            await one.report("A", "0", "0", 0, 1)
            await one.expect_nothing_more()

            monkeypatch.setattr(Client, "draft", partialmethod(Client.draft, max_fee=0, valid_heights=12))
            one.cancel("B", "A", "buy")
            await one.report("B", "6", "6", 0, 1, "fee_too_low")
            await one.expect("9", "fee_too_low", ClOrdID="B", OrdStatus=0)
