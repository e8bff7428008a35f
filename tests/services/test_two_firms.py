"""Two firms state their own sides through every pair of interfaces, and follow their task lists in random order."""

import os
import random
import re
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, timedelta
from functools import partial
from itertools import product

import pytest
import trio

from p2pledger import connect
from p2pledger.services.iso20022.example import example
from p2pledger.sync import Cluster
from tests.cli.conftest import p2pledger as p2pledger
from tests.services.fix.gateway.market import BOND, CASH, Site, session
from tests.services.venues.files import directory_of

INTERFACES = ("file", "command", "library", "fix", "iso")
SELLER, BUYER = "broker-1", "broker-2"
SEEDS = range(int(os.environ.get("P2PLEDGER_SEEDS", "1")))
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
        options = [f"--{name.replace('_', '-')}={value}" for name, value in self.fields(side).items()]
        done = await self.run("instruction", "enter", *options)
        assert done.code == (not is_new), done.talk

    async def library(self, side, is_new):
        outcome = await self.ledger.market.instruct(origin="party", tolerance=0, leg_count=2, **self.fields(side))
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


async def trade_once(firms, interfaces, number, generator):
    """Play one trade, or two equal ones, of which one side may have a wrong price and date. Return the quantity."""
    count, steps = generator.choice((1, 1, 2)), []
    for copy in range(count):
        side, errs = Side(f"T{number}-{copy}", 1 + number, 10 + 2 * number), generator.choice((*firms, None, None))
        for firm, interface in zip(firms, interfaces, strict=True):
            own = firm.truth[name] = replace(side, reference=(name := side.reference + firm.name[-1]))
            stated = replace(own, price=own.price + (firm is errs))
            stated = replace(stated, settles=TODAY + timedelta(firm is errs and generator.randrange(2)))
            steps += [partial(firm.state, interface, generator.choice(INTERFACES), stated)] * generator.choice((1, 2))
    steps += [partial(firm.work, generator) for firm in firms * generator.randrange(3)]
    generator.shuffle(steps)
    for step in steps:
        await step()
    for _ in range(50):
        if not (tasks := [(firm, task) for firm in firms for task in await firm.tasks()]):
            break
        firm, task = generator.choice(tasks)
        await firm.follow(*task)
        if task[0] == "compare":  # Both check their records. A side that is still left over repeats an affirmed one.
            await firms[firm.sells].follow(*task)
            if ("compare", task[1].id) in [(what, terms.id) for what, terms, _ in await firm.tasks()]:
                await firm.follow("affirm", *task[1:])  # The ledger must refuse this mistake.
                await firm.follow("cancel", *task[1:])
    assert not tasks
    for firm in firms:
        while firm.seen:
            await firm.follow(*firm.seen.pop())
        firm.truth.clear()
    return count * side.quantity


@pytest.fixture
def cluster(tmp_path):
    with Cluster(1, seed=7, directory=tmp_path / "cluster", brokers=2, processes=False) as made:
        yield made


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
async def test_no_trade_settles_twice(cluster, tmp_path, p2pledger, seed):
    generator, site = random.Random(seed), Site(cluster.directory, tmp_path, None)
    sells, buys = (directory_of(cluster, tmp_path / name, name) for name in (SELLER, BUYER))
    async with connect(cluster.directory) as ledger:  # Every interface must default to the register's calendar.
        (await ledger.do("set_calendar", by="CSDC", name="X", zone="UTC", weekend="", holidays="", **HOURS)).check()
    tenants = [site.tenant(x, session(x, [x], ["trade_capture"]), assets=[BOND, CASH]) for x in (SELLER, BUYER)]
    async with (
        connect(sells) as seller,
        connect(buys) as buyer,
        site.gateway(*tenants),
        site.trader(SELLER, SELLER) as selling,
        site.trader(BUYER, BUYER) as buying,
    ):
        firms = Firm(SELLER, sells, seller, selling, p2pledger), Firm(BUYER, buys, buyer, buying, p2pledger)
        expected = (await buyer.holdings(BUYER))[BOND]
        for number, interfaces in enumerate(product(INTERFACES, repeat=2)):
            expected += await trade_once(firms, interfaces, number, generator)
        await trio.to_thread.run_sync(cluster.advance, timedelta(2))
        (await buyer.transfer(BUYER, SELLER, CASH, "0.01")).check()
        assert (await buyer.holdings(BUYER))[BOND] == expected


def test_the_command_warns_of_a_rival_or_refuses(cluster, p2pledger):
    def run(*words):
        return p2pledger("instruction", *words, "--directory", cluster.directory)

    for by, other, option, side in (
        (BUYER, SELLER, "--own-reference", Side("B-1", 1, 10)),
        (SELLER, BUYER, "--reference", Side("OLD", 2, 20)),
        (SELLER, BUYER, "--own-reference", Side("NEW", 3, 30)),
    ):
        terms = f"--trade-day={TODAY}", "--settle-day=2099-01-05", "--legs", side.legs
        assert run("enter", "--by", by, "--counterparty", other, option, side.reference, *terms).code == 0
    for name, options, code in ("OLD", [], 0), ("NEW", [], 1), ("NEW", ["--separate", "on"], 0):
        digest = run("show", name, "--json").values["digest"]
        done = run("affirm", "--instruction", name, "--account", BUYER, "--legs", digest, *options)
        assert (done.code, "the same trade as your B-1" in done.talk) == (code, not options), done.talk
