"""Two firms state their own sides through every pair of interfaces, and follow their task lists in random order."""

import os
import random
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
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


@dataclass(frozen=True)
class Side:
    reference: str
    quantity: int
    price: int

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
        self.truth, self.stated, self.seen = {}, set(), []

    async def run(self, *words):
        return await trio.to_thread.run_sync(self._command, *words, "--directory", self.directory)

    async def state(self, interface, side):
        is_new = side.reference not in self.stated
        self.stated.add(side.reference)
        await getattr(self, interface)(side, is_new)

    async def file(self, side, is_new):
        (path := self.directory / "day.csv").write_text(
            "Trade ID,Trade Date,Settle Date,B/S,Counterparty,ISIN,Qty,Net Amount,Ccy\n"
            f"{side.reference},{TODAY},{TODAY},{'BS'[self.sells]},{self.other},{BOND},{side.quantity},{side.cash},{CASH}"
        )
        done = await self.run("import", path, "--party", self.name, "--own-side", "--json")
        assert (done.values["problems"], done.values["tables"]["trades"]["new"]) == ([], is_new)

    def fields(self, side):
        parties = {"by": self.name, "counterparty": self.other, "own_reference": side.reference}
        return {**parties, "trade_day": str(TODAY), "settle_day": str(TODAY), "legs": side.legs}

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
            side.reference, own, Symbol=BOND, LastQty=side.quantity, LastPx=side.price, SettlDate=TODAY, SettlType=None
        )
        await self.trader.expect("AR", TrdRptStatus=int(not is_new))

    async def iso(self, side, is_new):
        text = example(str(TODAY), delivers=self.sells).decode().replace("<CmonId>TRADE-1</CmonId>", "")
        text = text.replace("SELL-1" if self.sells else "BUY-1", side.reference).replace("5012.50", side.cash)
        (path := self.directory / "day.xml").write_text(text.replace(">50<", f">{side.quantity}<"))
        [line] = (await self.run("message", "in", path, "--json")).values["lines"]
        assert line["outcome"] == ("entered" if is_new else "duplicate"), line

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
            await self.ledger.do(
                what, instruction=terms.own_reference, by=self.name, legs=self.truth[terms.own_reference].legs
            )

    async def work(self, generator):
        """Her list may be out of date."""
        self.seen += await self.tasks()
        if self.seen:
            await self.follow(*generator.choice(self.seen))


async def trade_once(firms, interfaces, number, generator):
    """Play one trade, or two equal ones, of which one side may have a wrong price. Return the quantity."""
    count, steps = generator.choice((1, 1, 2)), []
    for copy in range(count):
        side, errs = Side(f"T{number}-{copy}", 1 + number, 10 + 2 * number), generator.choice((*firms, None, None))
        for firm, interface in zip(firms, interfaces, strict=True):
            own = firm.truth[name] = replace(side, reference=(name := side.reference + firm.name[-1]))
            stated = replace(own, price=own.price + (firm is errs))
            steps += [partial(firm.state, interface, stated)] * generator.choice((1, 2))
    steps += [partial(firm.work, generator) for firm in firms * generator.randrange(3)]
    generator.shuffle(steps)
    for step in steps:
        await step()
    for _ in range(50):
        if not (tasks := [(firm, task) for firm in firms for task in await firm.tasks()]):
            break
        firm, task = generator.choice(tasks)
        await firm.follow(*task)
    assert not tasks
    for firm in firms:
        while firm.seen:
            await firm.follow(*firm.seen.pop())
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
