"""Orders through a gateway with real sockets, a real store and a real ledger."""

import time
from datetime import UTC, datetime

import pytest

from p2pledger.services.fix.message import format_timestamp
from p2pledger.services.fix.store import Store
from p2pledger.services.fix.tags import Tag
from tests.services.fix.gateway.market import BOND, VENUE, session

versions = pytest.mark.parametrize("version", ["4.4", "5.0SP2"])


@pytest.mark.quick_cases("5.0SP2")
@versions
async def test_an_order_fills_is_replaced_and_is_cancelled(site, version):
    tenant = site.tenant(VENUE, session("ONE", ["broker-1"], version=version))
    async with site.gateway(tenant), site.trader("ONE", version=version) as one:
        one.order("A", "buy", 100, "10.50", header={"SenderSubID": "DESK"})
        new = await one.report("A", "0", "0", 0, 100, AvgPx=0, Account="broker-1", Symbol=site.symbol)
        assert new.header[Tag.TargetSubID] == "DESK"
        order_id = new[Tag.OrderID]
        await site.enter("broker-2", "sell", 30, "10.00")
        fill = await one.report("A", "F", "1", 30, 70, LastQty=30, LastPx="10.50", AvgPx="10.5", LastLiquidityInd=1)
        assert (Tag.TrdMatchID in fill) == (version != "4.4")
        await site.enter("broker-2", "sell", 10, "10.90")
        one.replace("B", "A", "buy", 80, "11")
        await one.report("B", "5", "1", 30, 50, OrigClOrdID="A", OrderID=order_id, OrderQty=80, Price=11, AvgPx="10.5")
        await one.report("B", "F", "1", 40, 40, LastPx="10.90", AvgPx="10.6", GrossTradeAmt="109.00", OrderID=order_id)
        one.replace("C", "B", "buy", 50, "11.001")
        await one.expect("9", "tick", ClOrdID="C", OrigClOrdID="B", OrdStatus=1, CxlRejResponseTo=2)
        one.send("H", ClOrdID="A", Side=1, OrdStatusReqID="Q")
        await one.report("B", "I", "1", 40, 40, OrdStatusReqID="Q", OrderID=order_id)
        one.cancel("D", "B", "sell")
        await one.expect("9", "Side (54) differs from the original order's, which is 1", OrdStatus=1)
        one.cancel("E", "B", "buy")
        await one.report("E", "4", "4", 40, 0, OrigClOrdID="B", OrderID=order_id, AvgPx="10.6")
        one.cancel("F", "B", "buy")
        await one.expect("9", CxlRejReason=0, OrdStatus=4, CxlRejResponseTo=1, OrderID=order_id)
        one.cancel("G", "never", "buy")
        await one.expect("9", CxlRejReason=1, OrdStatus=8, OrderID="NONE", OrigClOrdID="never")
        one.send("H", ClOrdID="never", Side=1)
        await one.report("never", "I", "8", 0, 0, OrdRejReason=5)
        identifiers = [each[Tag.ExecID] for each in one.received if each.get(Tag.ExecType, "I") != "I"]
        assert len(set(identifiers)) == len(identifiers) == 5


async def test_times_in_force_and_market_orders(site):
    async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))), site.trader("ONE") as one:
        await site.enter("broker-2", "sell", 10, "10")
        one.order("FOK", "buy", 11, "10", TimeInForce=4)
        await one.report("FOK", "4", "4", 0, 0, "not_filled")
        one.order("IOC", "buy", 4, "9", TimeInForce=3)
        await one.report("IOC", "0", "0", 0, 4)
        await one.report("IOC", "4", "4", 0, 0, "not_filled", OrigClOrdID=None)
        one.order("MKT", "buy", 12, None, OrdType=1)
        await one.report("MKT", "0", "0", 0, 12, OrdType=1, Price=None)
        await one.report("MKT", "F", "1", 10, 2, LastLiquidityInd=2)
        await one.report("MKT", "4", "4", 10, 0, AvgPx=10)
        now_ms = time.time_ns() // 1_000_000
        one.order("PAST", "buy", 1, "9", TimeInForce=6, ExpireTime=format_timestamp(now_ms - 60_000))
        await one.report("PAST", "8", "8", 0, 0, "wrong_time", OrdRejReason=4)
        one.order("GTD", "buy", 1, "9", TimeInForce=6, ExpireDate="20991231")
        one.order("GTC", "buy", 1, "9", TimeInForce=1)
        one.order("DAY", "buy", 1, "9")
        dated, lasting, _ = [await one.report(each, "0", "0", 0, 1) for each in ("GTD", "GTC", "DAY")]
        line = (await site.ledger.client.trading_order(bytes.fromhex(dated[Tag.OrderID]))).statement
        assert (line.time_in_force, format_timestamp(line.expires_ms)) == ("gtc", "20991231-23:59:59.999")
        again = await site.enter("broker-1", "buy", 3, "8", replaces=lasting[Tag.OrderID], time_in_force="gtc")
        await one.report("GTC", "D", "0", 0, 3, OrderID=lasting[Tag.OrderID], SecondaryOrderID=again, Price="8.00")
        await site.enter("broker-1", "buy", 2, "8", replaces=dated[Tag.OrderID])
        await one.report("GTD", "D", "0", 0, 2)
        one.cancel("X", "GTD", "buy")  # The venue no longer cancels as the order's signer.
        await one.report("X", "4", "4", 0, 0, OrigClOrdID="GTD")
        one.order("SIGNED", "buy", 1, "9")
        signed = await one.report("SIGNED", "0", "0", 0, 1)
        await site.ledger.do("cancel_trading_order", by=VENUE, order=signed[Tag.OrderID])
        await one.report("SIGNED", "4", "4", 0, 0, "or by the venue that entered it")
        await site.ledger.do("set_book_phase", by=VENUE, book=site.book, phase="closed")
        await one.report("DAY", "C", "C", 0, 0)
        one.order("LATE", "buy", 1, "9")
        await one.report("LATE", "8", "8", 0, 0, "book_closed", OrdRejReason=2)
        await site.ledger.do("cancel_trading_order", by=VENUE, order=again)
        await one.report("GTC", "4", "4", 0, 0, "by the venue", ExecRestatementReason=8)


@pytest.mark.quick_cases("5.0SP2")
@versions
async def test_whatever_the_ledger_cannot_honour_is_refused_by_name(site, version):
    is_5 = version != "4.4"
    cases = [
        *(({name: "1"}, 11, name) for name in ("StopPx", "MinQty", "MaxFloor", "CashOrderQty")),
        ({"ExecInst": "1 G"}, 11, "ExecInst (18) = 1 G"),
        ({"Factor": "0.8"}, 11, "Factor (228) = 0.8"),
        ({"SecurityType": "OPT"}, 11, "SecurityType (167) = OPT"),
        ({"OrdType": 1, "Price": None, "Yield": "0.03"}, 11, "Yield (236) is not supported as a limit"),
        ({"SettlDate": "20991231"}, 11, "SettlDate (64) must be today"),
        ({"TradeDate": datetime.now(UTC).date(), "TimeInForce": 1}, 11, "TradeDate (75)"),
        ({"Commission": 1}, 11, "Commission (12)"),
        ({"NoAllocs": [{"AllocAccount": "X"}]}, 11, "NoAllocs (78)"),
        ({"Side": 5}, 11, "Side (54) = 5"),
        ({"OrdType": 3}, 11, "OrdType (40) = 3"),
        ({"TimeInForce": 2}, 11, "TimeInForce (59) = 2"),
        ({"TimeInForce": 6}, 11, "ExpireTime (126)"),
        ({"ExpireDate": "20991231"}, 11, "ExpireDate (432)"),
        ({"OrdType": 1, "TimeInForce": 1}, 11, "a market order cannot rest"),
        ({"SettlType": 3}, 11, "SettlType (63)"),
        ({"Currency": "USD"}, 11, "Currency (15) = USD"),
        ({"PriceType": 1}, 11, "PriceType (423)"),
        ({"ExDestination": "broker-2"}, 11, "ExDestination (100)"),
        ({"Symbol": "NOPE"}, 1, "no book NOPE"),
        ({"Symbol": "é" * 100}, 1, "no book"),
        ({"Symbol": None}, 1, "Symbol (55) or SecurityID (48)"),
        ({"SecurityID": BOND[:12], "SecurityIDSource": 4}, 1, "with ISIN"),
        ({"SecurityID": "600519", "SecurityIDSource": 8}, 1, "SecurityIDSource (22)"),
        ({"Account": "broker-2"}, 15, "may not use the account broker-2"),
        ({"Account": None, "NoPartyIDs": [{"PartyID": "broker-2", "PartyRole": 24}]}, 15, "broker-2"),
        ({"Account": None}, 15, "Account (1) is missing"),
        ({"Account": "STRANGER"}, 99, "not_permitted"),
        ({"OrderQty": None}, 99, "OrderQty (38) is missing"),
        ({"OrderQty": "1.5"}, 13, "more than 0 decimals"),
        ({"OrderQty": "-1"}, 13, "above zero"),
        ({"OrderQty": "9" * 30}, 13, "too large"),
        ({"OrderQty": 10**9}, 3, "insufficient_free"),
        ({"Price": None}, 99, "Price (44) is missing"),
        ({"Price": "0"}, 99, "above zero"),
        ({"Price": "10." + "0" * 30 + "1"}, 99, "more than 8 decimals"),
        ({"Price": "10.001"}, 18 if is_5 else 99, "bad_trading_order"),
        ({"Price": "20"}, 16 if is_5 else 99, "price limits 5.00 to 15.00"),
    ]
    accounts = {"MINE": "broker-1", "STRANGER": "broker-8"}
    tenant = site.tenant(VENUE, session("ONE", accounts, version=version, ignored_tags=[Tag.TargetStrategy.value]))
    async with site.gateway(tenant), site.trader("ONE", version=version) as one:
        for number, (fields, reason, text) in enumerate(cases):
            one.order(f"R{number}", "buy", 1, "10", **{"Account": "MINE", **fields})
            await one.report(f"R{number}", "8", "8", 0, 0, text, OrdRejReason=reason)
        one.order("X" * 65, "buy", 1, "10")
        await one.expect("3", RefTagID=11)
        one.send("AE", TradeReportID="T", LastQty=1, LastPx=1, TradeDate="20990101", PreviouslyReported="N", NoSides=[])
        await one.expect("j", "trade_capture", BusinessRejectReason=6)
        one.send("R")
        await one.expect("j", BusinessRejectReason=3)
        one.order("OK", "buy", 1, "10", Account="MINE", TargetStrategy=1, HandlInst=1, Currency="CNY", NoAllocs=[])
        await one.report("OK", "0", "0", 0, 1, Account="MINE")
    assert len((await site.ledger.client.book_orders(bytes.fromhex(site.book))).statement.lines) == 1


async def test_requests_take_effect_in_the_order_sent(site):
    async with site.gateway(site.tenant(VENUE, session("ONE", ["*"]))), site.trader("ONE") as one:
        one.order("A", "buy", 10, "10", Account="broker-1")
        one.cancel("B", "A", "buy")
        one.order("C", "sell", 10, "10", Account="broker-2")
        one.replace("D", "C", "sell", 11, "11")
        one.replace("E", "D", "sell", 12, "99")
        one.replace("F", "E", "sell", 13, "13")
        one.replace("G", "F", "sell", 14, "14")
        one.cancel("H", "G", "sell")
        await one.report("A", "0", "0", 0, 10)
        await one.report("B", "4", "4", 0, 0)
        await one.report("C", "0", "0", 0, 10)
        await one.report("D", "5", "0", 0, 11, OrigClOrdID="C")
        await one.expect("9", "off_limits", ClOrdID="E", OrigClOrdID="D", OrdStatus=0)
        await one.report("F", "5", "0", 0, 13, OrigClOrdID="D")
        await one.report("G", "5", "0", 0, 14, OrigClOrdID="F")
        await one.report("H", "4", "4", 0, 0, OrigClOrdID="G")

        await site.enter("broker-3", "sell", 5, "10")
        one.order("I", "buy", 5, "10", Account="broker-1")
        one.cancel("J", "I", "buy")
        await one.report("I", "0", "0", 0, 5)
        await one.report("I", "F", "2", 5, 0)
        await one.expect("9", ClOrdID="J", OrdStatus=2, CxlRejReason=0)
        one.order("K", "buy", 5, "99", Account="broker-1")
        one.cancel("L", "K", "buy")
        await one.report("K", "8", "8", 0, 0)
        await one.expect("9", ClOrdID="L", OrdStatus=8, CxlRejReason=0)
        await one.expect_nothing_more()


@pytest.mark.slow
async def test_a_sweep_that_defers_the_book_keeps_the_order_of_requests(site):
    terms = {"by": "broker-2", "book": site.book, "side": "sell", "quantity": 1, "price": "10"}
    for _ in range(6):
        (await site.ledger.all_of([("enter_trading_order", terms)] * 50)).check()
    async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))), site.trader("ONE") as one:
        one.order("SWEEP", "buy", 310, "10")  # It meets more than 256 orders, so the next ones get block_full.
        one.replace("R1", "SWEEP", "buy", 320, "9")
        one.replace("R2", "R1", "buy", 330, "8")
        one.cancel("END", "R2", "buy")
        await one.report("SWEEP", "0", "0", 0, 310)
        for filled in range(1, 301):
            await one.report("SWEEP", "F", "1", filled, 310 - filled)
        await one.report("R1", "5", "1", 300, 20)
        await one.report("R2", "5", "1", 300, 30)
        await one.report("END", "4", "4", 300, 0)


@pytest.mark.slow
async def test_an_identifier_trades_once_and_fills_wait_for_the_client(site):
    tenant = site.tenant(VENUE, session("ONE", ["broker-1"]))
    resent = {"PossResend": "Y"}
    with Store() as store:
        async with site.gateway(tenant), site.trader("ONE", store=store) as one:
            one.order("A", "buy", 10, "10")
            await one.report("A", "0", "0", 0, 10)
            one.order("BAD", "buy", 10, "99")
            refusal = await one.report("BAD", "8", "8", 0, 0)
        await site.enter("broker-2", "sell", 4, "10")  # The gateway is down.
        async with site.gateway(tenant):
            await site.enter("broker-2", "sell", 1, "10")  # The client is.
            async with site.trader("ONE", store=store) as one:
                await one.report("A", "F", "1", 4, 6)
                await one.report("A", "F", "1", 5, 5)
                one.order("A", "buy", 10, "10", header=resent)
                await one.report("A", "I", "1", 5, 5)
                one.order("A", "buy", 10, "10")
                await one.report("A", "8", "1", 5, 5, OrdRejReason=6)
                one.order("A", "buy", 11, "10", header=resent)
                await one.report("A", "8", "1", 5, 5, OrdRejReason=6)
                one.cancel("A", "A", "buy")
                await one.expect("9", CxlRejReason=6, OrdStatus=1)
                one.order("BAD", "buy", 10, "99", header=resent)
                again = await one.report("BAD", "8", "8", 0, 0, ExecID=refusal[Tag.ExecID])
                assert again.header.flag(Tag.PossResend)
                one.order("NEVER-SEEN", "buy", 1, "9", header=resent)
                await one.report("NEVER-SEEN", "0", "0", 0, 1)
    async with site.gateway(tenant, store="lost"), site.trader("ONE") as one:
        one.order("A", "buy", 10, "10")
        await one.report("A", "8", "8", 0, 0, "identifier_used", OrdRejReason=6)


@pytest.mark.slow
async def test_a_venue_and_a_broker_share_a_gateway_with_drop_copies(site):
    await site.list_book(symbol=f"{site.symbol}B", security=BOND, quoted_per=100, lot=100)
    copy = {"rights": ["drop_copy"], "version": "5.0SP2"}
    venue = site.tenant(VENUE, session("ALL", ["*"], **copy), session("SOME", {"TWO": "broker-2"}, **copy))
    broker = site.tenant("broker-5", session("DESK", ["broker-5"]), session("RISK", ["broker-5"], **copy), venue=VENUE)
    async with (
        site.gateway(venue, broker),
        site.trader("ALL", version="5.0SP2") as everything,
        site.trader("SOME", version="5.0SP2") as some,
        site.trader("DESK", "broker-5") as desk,
        site.trader("RISK", "broker-5", "5.0SP2") as risk,
    ):
        first = await site.enter("broker-2", "sell", 100, "99.50", reference="卖")
        second = await site.enter("broker-2", "sell", 300, "99.25", replaces=first, reference="again")
        desk.order("A", "buy", 200, "100", Symbol=None, SecurityID=BOND[:12], SecurityIDSource=4, PriceType=1)
        await desk.report("A", "0", "0", 0, 200, Symbol=f"{site.symbol}B")
        fill = await desk.report("A", "F", "2", 200, 0, AvgPx="99.25", GrossTradeAmt="198.50", CopyMsgIndicator=None)
        await site.ledger.do("cancel_trading_order", by="broker-2", order=second)
        same = {"ExecID": fill[Tag.ExecID], "OrderID": fill[Tag.OrderID], "CopyMsgIndicator": "Y"}
        await risk.report("A", "0", "0", 0, 200)
        await risk.report("A", "F", "2", 200, 0, **same)
        for reader, account in (some, "TWO"), (everything, "broker-2"):
            await reader.report("\\u5356", "0", "0", 0, 100, OrderID=first, Account=account, SecurityID=BOND[:12])
            await reader.report("again", "5", "0", 0, 300, OrderID=first, SecondaryOrderID=second)
            if reader is everything:
                await reader.report("A", "0", "0", 0, 200, Account="broker-5")
            await reader.report("again", "F", "1", 200, 100, OrderID=first, TrdMatchID=fill[Tag.SecondaryExecID])
            if reader is everything:
                await reader.report("A", "F", "2", 200, 0, **same)
            await reader.report("again", "4", "4", 200, 0, OrderID=first, AvgPx="99.25")
        risk.order("B", "buy", 100, "100")
        await risk.expect("j", BusinessRejectReason=6)


async def test_a_market_sale_needs_a_price_in_a_book_without_a_price_limit(site):
    (await site.ledger.do("set_book", venue=VENUE, symbol=site.symbol, price_limit="0%")).check()
    async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))), site.trader("ONE") as one:
        one.order("ANY", "sell", 1, None, OrdType=1)
        await one.report("ANY", "8", "8", 0, 0, "a market sale needs a price")
