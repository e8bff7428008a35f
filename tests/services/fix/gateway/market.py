"""A market for the gateway's tests, and FIX clients that speak in field names."""

import json
import os
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from itertools import count

import trio
from nacl.pwhash import argon2id

from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.primitives.chain.transactions import Open
from p2pledger.primitives.policies import Policy
from p2pledger.services.fix.gateway.config import VERSIONS, load_config
from p2pledger.services.fix.gateway.server import serve
from p2pledger.services.fix.initiator import connect
from p2pledger.services.fix.message import Message
from p2pledger.services.fix.settings import Settings
from p2pledger.services.fix.tags import Tag

VENUE, SHARE, BOND, CASH = "SSE", "CNE100000007@CSDC", "CND100000017@CSDC", "CNY@ICBC"
PASSWORD = "open sesame"
PASSWORD_HASH = argon2id.str(PASSWORD.encode(), opslimit=1, memlimit=8_192).decode()
TIMEOUT_S = 90
_numbers = count(1)


def opening(venue=VENUE):
    """Return the operations that let the venue trade for the first three brokers."""
    return [
        *(("set_venue", {"by": "CSDC", "asset": asset, "venue": venue, "on": True}) for asset in (SHARE, BOND)),
        *(("authorise_venue", {"account": f"broker-{number}", "venue": venue, "on": True}) for number in (1, 2, 3)),
    ]


def session(comp_id, accounts, rights=("orders",), version="4.4", **more):
    settings = {"comp_id": comp_id, "version": version, "rights": list(rights), "accounts": accounts}
    return {**settings, "password_hash": PASSWORD_HASH, **more}


def _lines(values):
    def toml(value):
        if isinstance(value, dict):
            return "{" + ", ".join(f"{json.dumps(name)} = {toml(each)}" for name, each in value.items()) + "}"
        return f"[{', '.join(map(toml, value))}]" if isinstance(value, list) else json.dumps(value)

    return "".join(f"{name} = {toml(value)}\n" for name, value in values.items() if value is not None)


def write_config(folder, directory, *tenants, **more):
    """A tenant without a key gets that of its party in the cluster's directory."""
    tenants = [{"key": str(directory / "keys" / f"{each['party']}.json"), **each} for each in tenants]
    path = folder / "gateway.toml"
    path.write_text(_lines({"port": 0, "ledger": {"directory": str(directory)}, "tenants": tenants, **more}))
    return path


def tagged(values):
    return {
        Tag[name] if isinstance(name, str) else name: [*map(tagged, value)] if isinstance(value, list) else value
        for name, value in values.items()
    }


class Trader:
    """``client`` has ``send`` and ``receive``."""

    def __init__(self, client, symbol, version):
        self.client, self.symbol, self.version, self.received = client, symbol, version, []
        self.today = datetime.now(UTC).date()

    def send(self, kind, header=None, **fields):
        body = {"Symbol": self.symbol, "TransactTime": None if kind == "H" else datetime.now(UTC), **fields}
        self.client.send(Message(kind, tagged(body), tagged(header or {})))

    def ask(self, kind, header=None, **fields):
        """Send these fields and no others."""
        self.client.send(Message(kind, tagged(fields), tagged(header or {})))

    def mass_cancel(self, reference, kind=7, **more):
        self.send("q", **{"ClOrdID": reference, "MassCancelRequestType": kind, "Symbol": None, **more})

    def market_data(self, reference, kind, types="01", depth=0, symbols=None, **more):
        """``kind`` is the SubscriptionRequestType. A subscription is incremental by default."""
        terms = {"SubscriptionRequestType": kind, "MarketDepth": depth, "MDUpdateType": 1 if kind == 1 else None}
        terms["NoMDEntryTypes"] = [{"MDEntryType": each} for each in types]
        terms["NoRelatedSym"] = [{"Symbol": each} for each in symbols or [self.symbol]]
        self.ask("V", **{"MDReqID": reference, **terms, **more})

    def order(self, reference, side, quantity, price, kind="D", **more):
        terms = {"Side": {"buy": 1, "sell": 2}[side], "OrderQty": quantity, "OrdType": 2, "Price": price}
        self.send(kind, **{"ClOrdID": reference, **terms, **more})

    def replace(self, reference, original, side, quantity, price, **more):
        self.order(reference, side, quantity, price, "G", OrigClOrdID=original, **more)

    def cancel(self, reference, original, side, **more):
        self.send("F", ClOrdID=reference, OrigClOrdID=original, Side={"buy": 1, "sell": 2}[side], **more)

    def trade(self, reference, *sides, **more):
        """Report 100 units at 10.25, for settlement in two days. A side is a dictionary of its fields."""
        is_44 = self.version == "4.4"
        currency = {"Currency": more.pop("Currency", "CNY")}
        sides = [{"Side": each["Side"], "OrderID": "O", **each, **(currency if is_44 else {})} for each in sides]
        if not is_44:
            sides = [{name: value for name, value in each.items() if name != "OrderID"} for each in sides]
        terms = {"LastQty": 100, "LastPx": "10.25", "TradeDate": self.today, "SettlType": 3, "PreviouslyReported": "N"}
        self.send(
            "AE", **{"TradeReportID": reference, **terms, **({} if is_44 else currency), **more, "NoSides": sides}
        )

    def allocate(self, reference, trade, shares, **more):
        terms = {"AllocTransType": 0, "AllocType": 1, "AllocNoOrdersType": 0, "Side": 1, "TradeDate": self.today}
        terms |= {"Quantity": 100, "AvgPx": "10.25", "NoExecs": [{"LastQty": 100, "ExecID": trade}]}
        terms["NoAllocs"] = [{"AllocAccount": account, "AllocQty": quantity} for account, quantity in shares.items()]
        self.send("J", **{"AllocID": reference, **terms, **more})

    async def next(self):
        with trio.fail_after(TIMEOUT_S):
            self.received.append(await self.client.receive())
        return self.received[-1]

    async def expect(self, kind, text="", **fields):
        """The next message has this type and these fields, and its Text contains ``text``."""
        message = await self.next()
        wanted = {name: "" if value is None else str(value) for name, value in fields.items()}
        assert (message.type, {name: message.get(Tag[name]) for name in fields}) == (kind, wanted), message
        assert text in message.get(Tag.Text), message
        return message

    async def report(self, reference, kind, status, filled, remaining, text="", **more):
        totals = {"ExecType": kind, "OrdStatus": status, "CumQty": filled, "LeavesQty": remaining}
        return await self.expect("8", text, ClOrdID=reference, **totals, **more)

    async def expect_nothing_more(self):
        self.send("H", ClOrdID="nothing", Side=1)
        message = await self.client.receive()
        assert message.get(Tag.ClOrdID, message.get(Tag.BusinessRejectRefID)) == "nothing", message


class Screen:
    """The book and the trades that a client builds from market data. Any update that does not fit fails the test."""

    def __init__(self):
        self.entries, self.trades = {}, []

    def apply(self, message):
        assert message.type in "WX", message
        if message.type == "W":
            self.entries.clear()
        for entry in message.group(Tag.NoMDEntries):
            kind, action = entry[Tag.MDEntryType], entry.get(Tag.MDUpdateAction, "0")
            values = entry.get(Tag.MDEntryPx), entry.get(Tag.MDEntrySize), entry.get(Tag.NumberOfOrders)
            if kind == "2":
                self.trades.append(values[:2])
                continue
            key = kind, values[0] if kind in "01" else ""
            assert (key in self.entries) == (action != "0"), message
            self.entries[key] = values
            if action == "2":
                del self.entries[key]

    @property
    def levels(self):
        return {key: values for key, values in self.entries.items() if key[0] in "01"}

    async def follow(self, trader, levels, trades=None):
        """Read until it shows these levels, and this many trades."""
        while self.levels != levels or trades not in (None, len(self.trades)):
            self.apply(await trader.next())


class Site:
    """One test's book and gateway. Its tenants' CompIDs are its own, so that its salts are too."""

    def __init__(self, directory, folder, ledger):
        self.directory, self.folder, self.ledger = directory, folder, ledger
        self.symbol, self.port, self.books = f"S{next(_numbers)}", 0, []

    async def list_book(self, **terms):
        terms = {
            "symbol": self.symbol,
            "security": SHARE,
            "money": CASH,
            "tick": "0.01",
            "lot": 1,
            "timetable": "",
            **terms,
        }
        outcome = await self.ledger.do("set_book", venue=VENUE, **terms)
        self.book = outcome.check().made
        self.books.append(self.book)

    def tenant(self, party, *sessions, **more):
        return {"party": party, "comp_id": f"{party}.{self.symbol}", "sessions": list(sessions), **more}

    async def enter(self, by, side, quantity, price, **more):
        terms = {"book": self.book, "side": side, "quantity": quantity, "price": price, **more}
        return (await self.ledger.do("enter_trading_order", by=by, **terms)).check().made

    async def levels(self, depth=1_000):
        """Return the ledger's book in the form of ``Screen.levels``."""
        found = (await self.ledger.client.book(bytes.fromhex(self.book), levels=depth)).statement
        sides = ("0", found.bids), ("1", found.asks)
        return {(kind, x.price): (x.price, x.quantity, str(x.count)) for kind, side in sides for x in side}

    async def references(self):
        """Return the references of the orders in the book."""
        lines = (await self.ledger.client.book_orders(bytes.fromhex(self.book))).statement.lines
        return sorted(line.reference for line in lines)

    async def until_empty(self):
        with trio.fail_after(TIMEOUT_S):
            while (found := await self.ledger.client.book_orders(bytes.fromhex(self.book))).statement.lines:
                await self.ledger.client.next_block(found.height)

    async def sub_accounts(self, owner, number):
        """Open accounts of a broker that its key controls."""
        account = (await self.ledger.names()).accounts[owner]
        key = KeyFile.load(self.directory / "keys" / f"{owner}.json").keypair
        opened = []
        for _ in range(number):
            opening = Open(account, os.urandom(16), Policy.of(key.public_key))
            opened.append((await self.ledger.client.transact([opening], account, [key])).check().made)
            terms = {"account": opened[-1], "owner": owner, "custodian": "CSDC", "tier": "broker", "kind": "own"}
            (await self.ledger.do("register_account", **terms)).check()
        return opened

    @asynccontextmanager
    async def gateway(self, *tenants, **more):
        config = load_config(write_config(self.folder, self.directory, *tenants, **more))
        async with trio.open_nursery() as nursery:
            self.port = await nursery.start(serve, config)
            yield
            nursery.cancel_scope.cancel()

    @asynccontextmanager
    async def trader(self, comp_id, party=VENUE, version="4.4", store=None, tls=None, **more):
        settings = Settings(VERSIONS[version], comp_id, f"{party}.{self.symbol}", **{"password": PASSWORD, **more})
        async with connect("127.0.0.1", self.port, settings, store=store, tls=tls) as client:
            yield Trader(client, self.symbol, version)
