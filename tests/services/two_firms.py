"""Two firms with their own keys, each with every interface."""

import re
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import UTC, date, datetime

import trio

from p2pledger import connect
from p2pledger.primitives.notation.options import options_for
from p2pledger.services.iso20022.example import example
from tests.services.fix.gateway.market import BOND, CASH, Site, session
from tests.services.venues.files import directory_of

INTERFACES = ("file", "command", "library", "fix", "iso")
SELLER, BUYER = "broker-1", "broker-2"
TODAY = datetime.now(UTC).date()
HOURS = {"opening_minute": "00:00", "cut_off_minute": "24:00", "settlement_minute": "23:59", "late": "move"}


@dataclass(frozen=True)
class Side:
    reference: str
    quantity: int
    price: int
    settles: date = TODAY

    @property
    def cash(self):
        return f"{self.quantity * self.price}.00"

    @property
    def legs(self):
        return f"{SELLER},{BUYER},{BOND},{self.quantity}; {BUYER},{SELLER},{CASH},{self.cash}"


class Firm:
    def __init__(self, name, directory, ledger, trader, command):
        self.name, self.directory, self.ledger, self.trader, self._command = name, directory, ledger, trader, command
        self.sells, self.other = name == SELLER, BUYER if name == SELLER else SELLER
        self.truth, self.stated, self.seen = {}, {}, []

    async def run(self, *words):
        return await trio.to_thread.run_sync(self._command, *words, "--directory", self.directory)

    async def state(self, interface, repeat_interface, side):
        is_new = side.reference not in self.stated
        self.stated.setdefault(side.reference, interface)
        await getattr(self, interface if is_new else repeat_interface)(side, is_new)

    async def file(self, side, is_new):
        (path := self.directory / "day.csv").write_text(
            "Trade ID,Trade Date,Settle Date,B/S,Counterparty,ISIN,Qty,Net Amount,Ccy\n"
            f"{side.reference},{TODAY},{side.settles},{'BS'[self.sells]},{self.other},"
            f"{BOND},{side.quantity},{side.cash},{CASH}"
        )
        done = await self.run("import", path, "--party", self.name, "--own-side", "--json")
        assert (done.values["problems"], done.values["tables"]["trades"]["new"]) == ([], is_new)

    def fields(self, side):
        parties = {"by": self.name, "counterparty": self.other, "own_reference": side.reference}
        return {**parties, "trade_day": str(TODAY), "settle_day": str(side.settles), "legs": side.legs}

    async def command(self, side, is_new):
        options = options_for("instruct", self.fields(side))
        done = await self.run("instruction", "enter", *options)
        assert done.code == (not is_new), done.talk

    async def library(self, side, is_new):
        outcome = await self.ledger.market.instruct(origin="party", leg_count=2, **self.fields(side))
        assert outcome.ok == is_new

    async def fix(self, side, is_new):
        own = {"Side": 1 + self.sells, "NoPartyIDs": [{"PartyID": self.other, "PartyRole": 17}]}
        self.trader.trade(
            side.reference,
            own,
            Symbol=BOND,
            LastQty=side.quantity,
            LastPx=side.price,
            SettlDate=side.settles,
            SettlType=None,
        )
        await self.trader.expect("AR", TrdRptStatus=int(not is_new))

    async def iso(self, side, is_new):
        text = example(str(TODAY), delivers=self.sells).decode().replace("<CmonId>TRADE-1</CmonId>", "")
        text = text.replace("SELL-1" if self.sells else "BUY-1", side.reference).replace("5012.50", side.cash)
        text = re.sub(f"(?s)(<SttlmDt>.*?){TODAY}", rf"\g<1>{side.settles}", text)
        (path := self.directory / "day.xml").write_text(text.replace(">50<", f">{side.quantity}<"))
        [line] = (await self.run("message", "in", path, "--json")).values["lines"]
        is_from_fix = self.stated[side.reference] == "fix"
        assert line["outcome"] == ("entered" if is_new else "queued" if is_from_fix else "duplicate"), line
        assert not is_from_fix or "REFE" in line.values()

    async def tasks(self):
        client, found = self.ledger.client, []
        for task in (await client.tasks((await self.ledger.names()).accounts[self.name])).statement.lines:
            terms = (await client.instruction_terms(task.reference)).statement
            found.append((task.what, terms, (await client.instruction(task.reference)).statement.digest))
        return found

    async def follow(self, what, terms, digest):
        """A clerk affirms whatever she is asked to, and corrects her side to what was traded."""
        if what == "affirm":
            await self.ledger.do("affirm", instruction=terms.id, account=self.name, legs=digest)
        elif what == "cancel":
            await self.ledger.do("cancel", instruction=terms.id, by=self.name)
        else:
            for name in sorted(self.truth.keys() & self.stated.keys()) if what == "compare" else [terms.own_reference]:
                truth = {"legs": self.truth[name].legs, "settle_day": str(TODAY)}
                await self.ledger.do("correct_instruction", instruction=name, by=self.name, **truth)

    async def work(self, generator):
        """Her list may be out of date."""
        self.seen += await self.tasks()
        if self.seen:
            await self.follow(*generator.choice(self.seen))


async def set_calendar(cluster, **terms):
    async with connect(cluster.directory) as ledger:
        return await ledger.do(
            "set_calendar", by="CSDC", name="X", zone="UTC", weekend="", holidays="", **HOURS, **terms
        )


@asynccontextmanager
async def open_firms(cluster, folder, command):
    site = Site(cluster.directory, folder, None)
    sells, buys = (directory_of(cluster, folder / name, name) for name in (SELLER, BUYER))
    tenants = [site.tenant(x, session(x, [x], ["trade_capture"]), assets=[BOND, CASH]) for x in (SELLER, BUYER)]
    async with (
        connect(sells) as seller,
        connect(buys) as buyer,
        site.gateway(*tenants),
        site.trader(SELLER, SELLER) as selling,
        site.trader(BUYER, BUYER) as buying,
    ):
        yield Firm(SELLER, sells, seller, selling, command), Firm(BUYER, buys, buyer, buying, command)
