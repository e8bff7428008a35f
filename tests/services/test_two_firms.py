"""Two firms state their own sides through every pair of interfaces, and follow their task lists in random order."""

import os
import random
from dataclasses import replace
from datetime import timedelta
from functools import partial
from itertools import product

import pytest
import trio

from p2pledger.sync import Cluster
from tests.cli.conftest import p2pledger as p2pledger
from tests.services.fix.gateway.market import BOND, CASH
from tests.services.two_firms import BUYER, INTERFACES, SELLER, TODAY, Side, open_firms, set_calendar

pytestmark = pytest.mark.slow

SEEDS = range(int(os.environ.get("P2PLEDGER_SEEDS", "1")))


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


@pytest.mark.parametrize("seed", SEEDS)
async def test_no_trade_settles_twice(cluster, tmp_path, p2pledger, seed):
    generator = random.Random(seed)
    (await set_calendar(cluster)).check()  # Every interface must default to the register's calendar.
    async with open_firms(cluster, tmp_path, p2pledger) as firms:
        buyer = firms[1].ledger
        expected = (await buyer.holdings(BUYER))[BOND]
        for number, interfaces in enumerate(product(INTERFACES, repeat=2)):
            expected += await trade_once(firms, interfaces, number, generator)
        await trio.to_thread.run_sync(cluster.advance, timedelta(2))
        (await buyer.transfer(BUYER, SELLER, CASH, "0.01")).check()
        assert (await buyer.holdings(BUYER))[BOND] == expected


def test_the_command_refuses_to_affirm_beside_a_rival(cluster, p2pledger):
    def run(*words):
        return p2pledger("instruction", *words, "--directory", cluster.directory)

    for by, other, option, side in (
        (BUYER, SELLER, "--own-reference", Side("B-1", 1, 10)),
        (SELLER, BUYER, "--reference", Side("OLD", 2, 20)),
        (SELLER, BUYER, "--own-reference", Side("NEW", 3, 30)),
    ):
        terms = f"--trade-date={TODAY}", "--settlement-date=2099-01-05", "--legs", side.legs
        assert run("enter", "--by", by, "--counterparty", other, option, side.reference, *terms).code == 0
    for name, options, code in (
        ("OLD", [], 2),
        ("OLD", ["--separate", "on"], 0),
        ("NEW", [], 1),
        ("NEW", ["--separate", "on"], 0),
    ):
        digest = run("show", name, "--json").values["digest"]
        done = run("affirm", "--instruction", name, "--by", BUYER, "--legs", digest, *options)
        assert (done.code, "the same trade as your B-1" in done.talk) == (code, not options), done.talk


async def test_every_interface_applies_the_markets_tolerance(cluster, tmp_path, p2pledger, monkeypatch):
    monkeypatch.setattr("p2pledger.services.fix.gateway.market._CACHE_S", 0)
    assert "is not money" in (await set_calendar(cluster, cash_tolerances=f"{BOND},1")).rule
    async with open_firms(cluster, tmp_path, p2pledger) as (seller, buyer):
        for tolerance in (1, 2):  # The FIX gateway keeps running.
            (await set_calendar(cluster, cash_tolerances=f"{CASH},{tolerance}.00")).check()
            for interface in INTERFACES:
                for firm, price in (seller, 10), (buyer, 10 + tolerance):
                    await firm.state(interface, interface, Side(f"{interface}-{tolerance}".upper(), 1, price))
                assert not await buyer.tasks(), interface
                await seller.state(interface, interface, Side(f"{interface}-1".upper(), 1, 10))  # Still a repeat.
        (await seller.ledger.market.instruct(**seller.fields(Side("EXACT", 1, 10)), tolerance=0)).check()
        await buyer.library(Side("NEAR", 1, 11), True)
        assert [task[0] for task in await buyer.tasks()] == ["correct_instruction"]
