"""Charges that are added to a matched trade fall due once, and never stop it."""

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.settlement.added_charges import add_charges
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.instructions import Cancel
from tests.market.features.settlement.fails import ALICE, BOB, DAVE, allow, market, run, sold
from tests.market.market_world import CASH, SHARE, account
from tests.market.trading import TODAY, at

COURT = account("court")


def add_duty(world, trade, amount, payer=BOB):
    with world.version.branch() as branch:
        books = Books(branch)
        add_charges(books, world.place, trade, [LegRow(payer, COURT, CASH, amount)])
        books.post(branch)
        world.keep(branch)


def owed(world):
    return [(row.debtor, row.creditor, row.amount) for _, row in world.books.rows(Obligation)]


@pytest.mark.parametrize("is_late", [False, True], ids=["before settlement", "afterwards"])
def test_an_added_charge_is_paid_once(is_late):
    world = market()
    trade, before = sold(world, 12, 60_000), world.free("court", CASH)
    run(world, at(TODAY, 15 if is_late else 13))
    add_duty(world, trade, 300)
    assert world.free("court", CASH) - before == 300 * is_late
    run(world, at(TODAY + 2, 18))
    assert (world.free("bob", SHARE), world.free("court", CASH) - before, owed(world)) == (12, 300, [])


def test_the_unpaid_rest_is_owed_and_collected():
    world = market()
    world.do(Transfer(BOB, DAVE, CASH, world.free("bob", CASH) - 60_100), "bob")
    trade, before = sold(world, 12, 60_000), world.free("court", CASH)
    add_duty(world, trade, 300)
    run(world, at(TODAY, 15))
    assert (world.free("bob", SHARE), world.free("court", CASH) - before) == (12, 100)
    assert owed(world) == [(BOB, COURT, 200)]
    world.do(Issue(CASH, BOB, 500), "icbc")
    run(world, at(TODAY, 16))
    assert (world.free("court", CASH) - before, world.free("bob", CASH), owed(world)) == (300, 300, [])


@pytest.mark.parametrize("has_part", [False, True], ids=["nothing has settled", "a part has settled"])
def test_a_cancelled_trade_is_charged_only_after_a_part(has_part):
    world = market()
    if has_part:
        allow(world)
    trade, before = sold(world, 4_000, 200_000), world.free("court", CASH)
    add_duty(world, trade, 300)
    run(world, at(TODAY, 15))
    assert (world.free("bob", SHARE), world.free("court", CASH)) == (1_000 * has_part, before)
    world.do([Cancel(trade, ALICE), Cancel(trade, BOB)], "alice", "bob")
    assert world.free("court", CASH) - before == 300 * has_part
    add_duty(world, trade, 20, ALICE)
    assert (world.free("court", CASH) - before, owed(world)) == (320 * has_part, [])
