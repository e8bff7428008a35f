"""QuickFIX/J trades with ``fix serve`` in both versions at once, while the gateway is reloaded and killed.

P2PLEDGER_QUICKFIXJ names the folder that ``quickfixj/install`` has filled. See docs/internals/testing.md#fix.
"""

import os
import random
import signal
import subprocess
import sys
from collections import Counter
from contextlib import asynccontextmanager
from decimal import Decimal
from functools import partial
from math import inf
from pathlib import Path

import pytest
import trio

from p2pledger.primitives.errors import BadConfiguration
from p2pledger.services.fix.codec import encode
from p2pledger.services.fix.gateway.config import VERSIONS
from p2pledger.services.fix.gateway.control import request_reload
from p2pledger.services.fix.gateway.credentials import self_signed
from p2pledger.services.fix.standard import standard_dictionary
from p2pledger.services.fix.tags import Tag
from tests.polling import await_until
from tests.services.fix.gateway.market import (
    CASH,
    PASSWORD,
    SHARE,
    TIMEOUT_S,
    VENUE,
    Screen,
    Trader,
    session,
    write_config,
)
from tests.sizes import sized

JARS = os.environ.get("P2PLEDGER_QUICKFIXJ")
ORDERS, KILLS, RELOADS = sized((200, 2, 4), full=(10_000, 20, 40))
"""The orders are those of each version, during the reloads and again during the kills."""
TRADERS = {"T44": ("4.4", "broker-1"), "T50": ("5.0SP2", "broker-2")}
pytestmark = [pytest.mark.slow, pytest.mark.skipif(not JARS, reason="P2PLEDGER_QUICKFIXJ is not set")]


class Gateway:
    """The command, in a process."""

    def __init__(self, nursery, write):
        self.nursery, self.write, self.port = nursery, write, 0

    async def start(self):
        command = [sys.executable, "-m", "p2pledger", "fix", "serve", str(self.write(port=self.port))]
        run = partial(trio.run_process, command, check=False, stdout=subprocess.PIPE)
        self.process = await self.nursery.start(run)
        line = ""
        async with self.process.stdout as output:
            while not line.endswith("\n") and (data := await output.receive_some()):
                line += data.decode()
        assert "with TLS" in line
        self.port = int(line.split(":")[1].split()[0])

    async def kill(self):
        self.process.kill()
        await self.process.wait()


class Line:
    """One session of the engine, with the face of the package's own client."""

    def __init__(self, name, output):
        self.name, self.output, self.logons, self.messages = name, output, 0, []
        self.arrived, self.unread = trio.open_memory_channel(inf)

    def send(self, message):
        frame = encode("FIX.4.4", message)
        self.output.send_nowait(b"%b %b\n" % (self.name.encode(), frame[frame.index(b"35=") : -7]))

    def note(self, event, frame):
        assert event != "fault", frame.replace("\x01", "|")
        if event == "logon":
            self.logons += 1
            return
        self.messages.append(standard_dictionary(frame[2 : frame.index("\x01")]).parse(frame.encode("latin-1")))
        self.arrived.send_nowait(self.messages[-1])

    async def receive(self):
        return await self.unread.receive()


@asynccontextmanager
async def engine(port, certificate, tenants):
    """Run QuickFIX/J with the sessions of these tenants. Any Reject, in either direction, fails the test."""
    source = Path(__file__).with_name("quickfixj") / "Counterparty.java"
    sessions = {
        x["comp_id"]: f"{VERSIONS[x['version']]}:{x['comp_id']}:{each['comp_id']}"
        for each in tenants
        for x in each["sessions"]
    }
    command = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{JARS}/*", str(source)]
    command += [str(port), str(certificate), PASSWORD, *sessions.values()]
    output, unwritten = trio.open_memory_channel(inf)
    lines = {name: Line(name, output) for name in sessions}

    async def write():
        async with process.stdin:
            async for data in unwritten:
                await process.stdin.send_all(data)

    async def read():
        rest = b""
        async with process.stdout:
            async for data in process.stdout:
                *texts, rest = (rest + data).split(b"\n")
                for text in texts:
                    event, name, frame = text.decode("latin-1").split(" ", 2)
                    lines[name].note(event, frame)

    async with trio.open_nursery() as nursery:
        process = await nursery.start(partial(trio.run_process, command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        nursery.start_soon(write)
        nursery.start_soon(read)
        yield lines
        output.close()


def with_tls(site, tenants):
    """Return the function that writes the gateway's configuration."""
    for name, data in zip(("tls.pem", "tls.key"), self_signed("127.0.0.1"), strict=True):
        (site.folder / name).write_bytes(data)
    return partial(
        write_config, site.folder, site.directory, *tenants, tls={"certificate": "tls.pem", "key": "tls.key"}
    )


async def each_message_once(site, trader, copy):
    """Every kind of request and of answer passes QuickFIX/J's validation."""
    trader.order("A", "buy", 10, "9", TimeInForce=6, ExpireDate="20991231")
    order_id = (await trader.report("A", "0", "0", 0, 10))[Tag.OrderID]
    await site.enter("broker-3", "sell", 4, "9")
    await trader.report("A", "F", "1", 4, 6, LastPx="9.00")
    trader.replace("B", "A", "buy", 20, "9.10")
    trader.replace("C", "B", "buy", 20, "9.101")
    trader.cancel("D", "B", "buy")
    await trader.report("B", "5", "1", 4, 16, OrderID=order_id)
    await trader.expect("9", "tick", ClOrdID="C")
    await trader.report("D", "4", "4", 4, 0)
    trader.send("H", ClOrdID="A", Side=1)
    await trader.report("D", "I", "4", 4, 0)
    trader.order("E", "buy", 1, "99")
    await trader.report("E", "8", "8", 0, 0, "off_limits")
    trader.order("F", "buy", 1, "9", MinQty=1)
    await trader.report("F", "8", "8", 0, 0, "MinQty")
    trader.order("G", "sell", 1, None, OrdType=1)
    await trader.report("G", "0", "0", 0, 1)
    await trader.report("G", "4", "4", 0, 0)
    copy.order("H", "buy", 1, "9")
    await await_until(lambda: any(each.type == "j" for each in copy.client.messages), timeout_s=2 * TIMEOUT_S)


async def post_trade(site, back):
    sides = {"Side": 1, "Account": "BLOCK"}, {"Side": 2, "Account": "broker-7"}
    back.trade("T", *sides)
    block = (await back.expect("AR", TrdRptStatus=0))[Tag.ExecID]
    digest = (await site.ledger.client.instruction(bytes.fromhex(block))).statement.digest
    (await site.ledger.do("affirm", instruction=block, account="broker-7", legs=digest)).check()
    (await site.ledger.do("allow_partial", account="broker-7", on=True)).check()
    back.allocate("J1", block, {"FUND1": 60, "FUND2": 41})
    await back.expect("P", AllocStatus=1, AllocRejCode=1)
    back.allocate("J2", block, {"FUND1": 60, "FUND2": 40})
    await back.expect("P", AllocStatus=0)
    back.trade("U", *sides, LastQty=5)
    back.trade("V", *sides, TradeReportTransType=1, TradeReportRefID="U")
    await back.expect("AR", TradeReportID="U", ExecType="F")
    await back.expect("AR", TradeReportID="V", ExecType="H")
    back.trade("W", *sides, Symbol="NOPE")
    await back.expect("AR", TradeReportID="W", TrdRptStatus=1)


def send_orders(trader, numbers, generator, sent):
    for number in numbers:
        side, price = generator.choice(["buy", "sell"]), f"{generator.randint(995, 1_005) / 100:.2f}"
        trader.order(f"N{number}", side, generator.randint(1, 9), price)
        sent.add(f"N{number}")
        if (draw := generator.random()) < 0.05:
            trader.cancel(f"X{number}", f"N{number}", side)
            sent.add(f"X{number}")
        elif draw < 0.1:
            trader.replace(f"R{number}", f"N{number}", side, 10, "10.00")
            sent.add(f"R{number}")


def fills_in(messages):
    fills = (each for each in messages if each.get(Tag.ExecType) == "F")
    return [(x[Tag.ExecID], x.get(Tag.ClOrdID), x.decimal(Tag.LastQty), x.decimal(Tag.LastPx)) for x in fills]


async def test_no_fill_is_lost_or_doubled(site):
    funds = dict(zip(("FUND1", "FUND2"), await site.sub_accounts("broker-6", 2), strict=True))
    versions = {f"{role}44": "4.4" for role in "TCB"} | {f"{role}50": "5.0SP2" for role in "TCB"}
    sessions = [session(name, [account], version=version) for name, (version, account) in TRADERS.items()]
    sessions += [session(name, ["*"], ["drop_copy"], versions[name]) for name in ("C44", "C50")]
    backs = [
        session(name, {"BLOCK": "broker-6", **funds}, ["trade_capture"], versions[name]) for name in ("B44", "B50")
    ]
    tenants = site.tenant(VENUE, *sessions), site.tenant("broker-6", *backs, venue=VENUE)
    write = with_tls(site, tenants)
    before = {account: await site.ledger.holdings(account) for _, account in TRADERS.values()}
    height, generator = await site.ledger.client.final_height(), random.Random(7)

    async with trio.open_nursery() as nursery:
        gateway = Gateway(nursery, write)
        await gateway.start()
        async with engine(gateway.port, site.folder / "tls.pem", tenants) as lines:
            traders = {name: Trader(line, site.symbol, versions[name]) for name, line in lines.items()}
            await await_until(lambda: all(line.logons for line in lines.values()), timeout_s=2 * TIMEOUT_S)
            for suffix in ("44", "50"):
                await each_message_once(site, traders[f"T{suffix}"], traders[f"C{suffix}"])
                await post_trade(site, traders[f"B{suffix}"])

            sent = {name: set() for name in TRADERS}
            seen = dict.fromkeys(TRADERS, 0)
            answered = {name: set() for name in TRADERS}

            def unanswered():
                for name in TRADERS:
                    answered[name].update(each[Tag.ClOrdID] for each in lines[name].messages[seen[name] :])
                    seen[name] = len(lines[name].messages)
                return sum(len(sent[name] - answered[name]) for name in TRADERS)

            at_reloads, each_reload = [], ORDERS // RELOADS
            for number in range(RELOADS):
                for name in TRADERS:
                    first = ORDERS + number * each_reload
                    send_orders(traders[name], range(first, first + each_reload), generator, sent[name])
                left = unanswered() - number % 2  # Every other reload waits for the first report.
                await await_until(lambda left=left: unanswered() <= left, timeout_s=2 * TIMEOUT_S)
                at_reloads.append(unanswered())
                newcomer = session(f"NEW{number}", ["broker-3" if number % 2 else "broker-1"])
                changed = site.tenant(VENUE, *sessions, newcomer), tenants[1]
                path = write_config(site.folder, site.directory, *changed, **write.keywords)
                await request_reload(site.folder / "store", path)
            gateway.process.send_signal(signal.SIGHUP)
            with pytest.raises(BadConfiguration, match="port needs a restart"):
                await request_reload(site.folder / "store", write(port=1))
            await await_until(lambda: not unanswered(), timeout_s=2 * TIMEOUT_S)
            assert {line.logons for line in lines.values()} == {1}
            print(f"unanswered requests at each of {RELOADS} reloads: {at_reloads}")

            in_flight = []
            for kill in range(KILLS):
                for name in TRADERS:
                    numbers = range(kill * ORDERS // KILLS, (kill + 1) * ORDERS // KILLS)
                    send_orders(traders[name], numbers, generator, sent[name])
                # Every other kill waits for some reports, and the rest fall before them: into intake or signing.
                if kill % 2:
                    left = generator.uniform(0.3, 0.95) * unanswered()
                    await await_until(lambda left=left: unanswered() <= left, timeout_s=2 * TIMEOUT_S)
                else:
                    await trio.sleep(generator.uniform(0, ORDERS / KILLS / 1_000))
                await gateway.kill()
                in_flight.append(unanswered())
                logons = {name: line.logons for name, line in lines.items()}
                await site.enter("broker-3", generator.choice(["buy", "sell"]), 20, "10.00", time_in_force="ioc")
                await gateway.start()
                await await_until(
                    lambda logons=logons: all(lines[name].logons > logons[name] for name in TRADERS),
                    timeout_s=2 * TIMEOUT_S,
                )
            await await_until(lambda: not unanswered(), timeout_s=2 * TIMEOUT_S)
            await site.ledger.do("set_book_phase", by=VENUE, book=site.book, phase="closed")
            await await_until(
                lambda: site.ledger.client.book_orders(bytes.fromhex(site.book)),
                lambda response: not response.statement.lines,
                timeout_s=2 * TIMEOUT_S,
                interval_s=0.05,
            )
            stream = site.ledger.executions(VENUE, after=height, until="now")
            executions = [each async for each in stream if each.symbol == site.symbol]
            wanted = {name: [x for x in executions if x.account == account] for name, (_, account) in TRADERS.items()}
            wanted |= dict.fromkeys(("C44", "C50"), executions)
            for name, own in wanted.items():
                await await_until(
                    lambda name=name, own=own: lines[name].messages[-1].get(Tag.ExecID) == own[-1].execution_id,
                    timeout_s=2 * TIMEOUT_S,
                )
        gateway.process.terminate()
        assert await gateway.process.wait() == 0

    for name, own in wanted.items():
        messages = lines[name].messages
        fills = [(x.execution_id, x.reference, x.fill_quantity, x.fill_price) for x in own if x.kind == "fill"]
        assert fills_in(messages) == fills
        assert len(fills) > ORDERS / 10
        assert [x[Tag.ExecID] for x in messages if Tag.SecondaryOrderID in x] == [x.execution_id for x in own]
        print(f"{name}: {len(messages):,} messages; {len(fills):,} fills, each once and in the ledger's order")
    for name, (_, account) in TRADERS.items():
        entered = Counter(x.reference for x in wanted[name] if x.kind == "accepted" and x.reference.startswith("N"))
        assert entered == {f"N{number}": 1 for number in range(2 * ORDERS)}
        change = {SHARE: Decimal(), CASH: Decimal()}
        for fill in (each for each in lines[name].messages if each.get(Tag.ExecType) == "F"):
            quantity = fill.decimal(Tag.LastQty) * (1 if fill[Tag.Side] == "1" else -1)
            change[SHARE] += quantity
            change[CASH] -= quantity * fill.decimal(Tag.LastPx)
        after = await site.ledger.holdings(account)
        assert change == {asset: after[asset] - before[account][asset] for asset in change}
    print(f"{2 * ORDERS:,} orders in each version; unanswered requests at each of {KILLS} kills: {in_flight}")


async def each_inquiry_and_mass_cancel(site, trader):
    trader.ask("x", SecurityReqID="L", SecurityListRequestType=4)
    [book] = [x for x in (await trader.expect("y")).group(Tag.NoRelatedSym) if x[Tag.Symbol] == site.symbol]
    assert (book[Tag.SecurityID], book[Tag.Currency]) == (SHARE[:12], "CNY")
    trader.ask("x", SecurityReqID="L", SecurityListRequestType=0, Symbol="NOPE")
    await trader.expect("y", SecurityRequestResult=2)
    trader.ask("x", SecurityReqID="L", SecurityListRequestType=2)
    await trader.expect("j", "SecurityListRequestType (559)")
    trader.ask("e", SecurityStatusReqID="T", SubscriptionRequestType=0, Symbol=site.symbol)
    await trader.expect("f", SecurityTradingStatus=17)
    trader.market_data("M", 0, symbols=["NOPE"])
    await trader.expect("Y", MDReqRejReason=0)
    trader.ask("AF", MassStatusReqID="S", MassStatusReqType=7)
    await trader.expect("8", TotNumReports=0, LastRptRequested="Y")
    firm = {"OnBehalfOfCompID": "FUND"}
    parties = [{"PartyID": "ANN", "PartyIDSource": "D", "PartyRole": 11}]
    trader.order("A", "buy", 10, "9", header=firm, NoPartyIDs=parties)
    await trader.report("A", "0", "0", 0, 10)
    await site.enter("broker-3", "sell", 4, "9")
    assert len((await trader.report("A", "F", "1", 4, 6, LastMkt=VENUE)).group(Tag.NoPartyIDs)) == 4
    trader.market_data("M", 0, "0124578B")
    assert len((await trader.expect("W")).group(Tag.NoMDEntries)) == 7
    trader.ask("AF", firm, MassStatusReqID="S", MassStatusReqType=1, Symbol=site.symbol)
    await trader.report("A", "I", "1", 4, 6, TotNumReports=1)
    trader.replace("B", "A", "buy", 3, "9", header=firm)
    await trader.report("B", "5", "2", 4, 0, OrderQty=4)
    trader.order("C", "buy", 1, "9")
    await trader.report("C", "0", "0", 0, 1)
    for reference, kind, more in ("Q1", 3, {}), ("Q2", 1, {"Symbol": "NOPE"}), ("Q1", 7, {}):
        trader.mass_cancel(reference, kind, **more)
        await trader.expect("r", MassCancelResponse=0)
    trader.mass_cancel("Q3", 1, Symbol=site.symbol, Side=1)
    await trader.expect("r", MassCancelResponse=1, TotalAffectedOrders=1)
    await trader.report("Q3", "4", "4", 0, 0, OrigClOrdID="C")


async def test_a_brokers_system_follows_the_book_and_loses_its_orders_with_the_gateway(site):
    rights, generator = ["orders", "market_data"], random.Random(11)
    sessions = [
        session(name, [account], rights, version, cancel_on_disconnect=True)
        for name, (version, account) in TRADERS.items()
    ]
    sessions += [session(f"M{name}", [], ["market_data"], version) for name, (version, _) in TRADERS.items()]
    tenants = [site.tenant(VENUE, *sessions)]
    async with trio.open_nursery() as nursery:
        gateway = Gateway(nursery, with_tls(site, tenants))
        await gateway.start()
        async with engine(gateway.port, site.folder / "tls.pem", tenants) as lines:
            traders = {name: Trader(line, site.symbol, "") for name, line in lines.items()}
            await await_until(lambda: all(line.logons for line in lines.values()), timeout_s=2 * TIMEOUT_S)
            for name in TRADERS:
                await each_inquiry_and_mass_cancel(site, traders[name])

            height, screens = await site.ledger.client.final_height(), {name: Screen() for name in TRADERS}
            for name, screen in screens.items():
                traders[f"M{name}"].market_data("BOOK", 1, "0124578B")
                screen.apply(await traders[f"M{name}"].expect("W"))
                screen.trades.clear()
            for start in range(0, 120, 40):
                for name in TRADERS:
                    send_orders(traders[name], range(start, start + 40), generator, set())
                    traders[name].order(f"END{start}", "buy", 1, "6")
                for name in TRADERS:
                    while (await traders[name].next()).get(Tag.ClOrdID) != f"END{start}":
                        pass
                executions = [x async for x in site.ledger.executions(VENUE, after=height, until="now")]
                trades = [(x.fill_price, x.fill_quantity) for x in executions if x.liquidity == "incoming"]
                for name, screen in screens.items():
                    await screen.follow(traders[f"M{name}"], await site.levels(), len(trades))
                    assert [tuple(map(Decimal, each)) for each in screen.trades] == trades
            assert len(trades) > 20
            traders["MT44"].market_data("BOOK", 2)

            resting = await site.references()
            await gateway.kill()
            await gateway.start()
            await site.until_empty()
            cancelled = []
            for name, (_, account) in TRADERS.items():
                executions = [x async for x in site.ledger.executions(account, after=height, until="now")]
                while (report := await traders[name].next()).get(Tag.ExecID) != executions[-1].execution_id:
                    cancelled += [report[Tag.ClOrdID]] * (report.get(Tag.Text) == "cancelled on disconnect")
                cancelled.append(report[Tag.ClOrdID])
            assert sorted(cancelled) == resting
        gateway.process.terminate()
        assert await gateway.process.wait() == 0
