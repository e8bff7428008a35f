"""Charges that are added to a matched trade fall due once, and never stop it."""

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.settlement.added_charges import add_charges
from p2pledger.market.features.settlement.rows import LegRow
from p2pledger.market.features.settlement.views.reports import cash_flows, exposure
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.fails import AllocateBlock, Allocation
from p2pledger.primitives.market.instructions import Cancel
from tests.market.closing import close
from tests.market.features.netting import house
from tests.market.features.netting.house import cleared
from tests.market.features.settlement.fails import ALICE, BOB, DAVE, allow, market, run, sold
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.small_market import key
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


@pytest.mark.parametrize("is_late", [False, True], ids=["before the allocation", "afterwards"])
def test_the_accounts_of_a_block_share_its_added_charges(is_late):
    world = market()
    funds = [world.open("bob", name) for name in ("first", "second", "third")]
    world.do([Issue(CASH, each, 20_500) for each in funds], "icbc")
    trade, before = sold(world, 12, 60_000), world.free("bob", CASH)
    if not is_late:
        add_duty(world, trade, 301)
    shares = tuple(Allocation(each, 4) for each in funds)
    world.do(AllocateBlock(trade, BOB, SHARE, shares, (ALICE,)), "bob", "alice", "first", "second", "third")
    if is_late:
        add_duty(world, trade, 301)
    run(world, at(TODAY, 15))
    assert [world.books.holding(CASH, each).free for each in funds] == [400, 400, 399]
    assert (world.free("bob", CASH), world.free("court", CASH), owed(world)) == (before, 301, [])


def test_a_novated_trade_pays_its_added_charges_once():
    world = cleared()
    trade = house.trade(world, "alice", "bob")
    before = world.free("court", CASH)
    add_duty(world, trade, 30, ALICE)
    house.run(world)
    world.do(Issue(CASH, BOB, 1_000), "icbc")
    house.run(world, at(TODAY, 14))
    assert (world.free("bob", BOND), world.free("court", CASH) - before, owed(world)) == (10, 30, [])


def test_exposure_and_the_cash_ladder_have_it_for_its_two_ends_only():
    world = market()
    add_duty(world, sold(world, 12, 60_000), 300)
    close(world)
    for name, flows in ("alice", [-12, 60_000]), ("bob", [12, -60_000, -300]), ("court", [300]):
        read = Reading(world.version, world.place, key(name).public_key)
        assert [each.amount for each in cash_flows(read, {account(name)})] == flows
        assert (300 in [each.amount for each in exposure(read)]) is (name != "alice")
