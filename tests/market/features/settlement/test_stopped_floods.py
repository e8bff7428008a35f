"""A flood of funded trades that a rule stops gives way. Each block also runs in Python, and must give the same rows."""

from dataclasses import replace
from random import Random

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.queue import floods
from p2pledger.market.features.settlement.queue.rows import DeferredAttempt
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Instruct, Leg, Origin
from p2pledger.primitives.market.instruments import (
    Accredit,
    Describe,
    InstrumentStatus,
    Nature,
    SetHolderRules,
    SetStatus,
    SetVenue,
)
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Allocate, Effect, RoleNumber, SetPermission
from tests.market.authority import by_authority, release
from tests.market.features.parties.customers import BROKER, open_sub, with_customer
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, CSDC, RULES, SSE, price, run
from tests.market.features.settlement.queued import opened, settled
from tests.market.market_world import BOND, CASH, SHARE, account, with_money
from tests.market.trading import TODAY, at, dvp, instruct, leg, marked, state

SIGNERS = "operator", "regulator", "court", "csdc", "sse", "issuer", "icbc", "broker", "alice", "bob", "carol"
DEFERRED = 8
COUNT = floods.FLOOD_TASKS + DEFERRED


def bar(party, operation, **terms):
    rule = SetPermission(account("operator"), "bar", Effect.DENY, RoleNumber(0), party, (operation.code,), "", b"")
    return [replace(rule, **terms)], [replace(rule, party=account("dealer"))]


def freeze(count=1, power=Power.FREEZE, **terms):
    orders = [by_authority(power=power, **terms) for _ in range(count)]
    return orders, [release(each) for each in orders]


def switch(make):
    return [make(True)], [make(False)]


OBSTACLES = {
    "barred side": bar(BOB, Affirm),
    "barred venue": bar(SSE, Instruct),
    "venue off": switch(lambda on: SetVenue(CSDC, BOND, SSE, not on)),
    "suspension": switch(lambda on: SetStatus(CSDC, BOND, InstrumentStatus(not on))),
    "quarantine": switch(lambda on: Quarantine(account("regulator"), CASH, on, bytes(32))),
    "frozen account": freeze(account=BROKER, asset=BOND),
    "frozen party": freeze(party=BOB, catches_later=True),
    "frozen asset": freeze(asset=BOND, catches_later=True),
    "two freezes": freeze(2, account=BOB, asset=CASH),
    "ineligible buyer": switch(lambda on: SetHolderRules(CSDC, BOND, required=("kyc",) * on)),
    "holder limit": switch(lambda on: SetHolderRules(CSDC, BOND, most_share_ppm=1_000 * on)),
    "customers' units": ([Allocate(BROKER, b"", CAROL, BOND, COUNT)], [Allocate(BROKER, CAROL, b"", BOND, COUNT)]),
}


def market(**terms):
    """The broker has ``COUNT`` bonds of its own."""
    world = with_money(with_customer(opened(**terms)), attested=10**9)
    venue = [SetVenue(CSDC, BOND, SSE, True), *(AuthoriseVenue(each, SSE, True) for each in (BROKER, ALICE, BOB))]
    description = Describe(CSDC, BOND, Nature.NATIVE, "DBFTFB", "", "BOND", "CNY", 0, 0, 0, "CN")
    listing = [Accredit(CSDC, account("issuer"), 0), description, SetStatus(CSDC, BOND, InstrumentStatus.ACTIVE)]
    world.do([*listing, *venue, Issue(BOND, BROKER, COUNT)], *SIGNERS)
    return world


def venue_trade(legs):
    return instruct("sse", legs, origin=Origin.VENUE, calendar="TARGET")


def flood(world, obstacle):
    trades = [venue_trade(dvp("broker", "bob", 1, 1)) for _ in range(COUNT)]
    world.do([*trades, *OBSTACLES[obstacle][0]], *SIGNERS)
    return [each.id for each in trades]


def deferred(world):
    return [key[33:65] for key, _ in world.books.rows(DeferredAttempt)]


@pytest.mark.quick_cases("frozen asset", "two freezes")
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_stopped_trades_give_way_in_the_core_as_in_python(obstacle):
    world = market()
    trades = flood(world, obstacle)
    cost, _ = world.version.branch().settle_due(world.height + 1, world.now_ms + 1, COUNT, world.rules_version)
    assert cost == (0 if obstacle == "two freezes" else DEFERRED)
    world.wait_until(world.now_ms + 1)
    assert deferred(world) == sorted(trades)[:DEFERRED]


@pytest.mark.quick_cases("frozen party", "ineligible buyer")
@pytest.mark.parametrize("obstacle", ["frozen account", "frozen party", "ineligible buyer", "customers' units"])
def test_so_do_trades_with_charges(obstacle):
    world = market()
    legs = [leg("bob", "court", CASH, 2), leg("broker", "sse", CASH, 1), *dvp("broker", "bob", 1, 5)]
    trades = [venue_trade(legs) for _ in range(COUNT)]
    world.do([*trades, *OBSTACLES[obstacle][0]], *SIGNERS)
    cost, _ = world.version.branch().settle_due(world.height + 1, world.now_ms + 1, COUNT, world.rules_version)
    world.wait_until(world.now_ms + 1)
    assert (cost, deferred(world)) == (DEFERRED, sorted(each.id for each in trades)[:DEFERRED])


@pytest.mark.quick_cases("barred side", "frozen account")
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_they_settle_before_a_newer_trade_as_soon_as_the_rule_ends(obstacle):
    world = market()
    trades, newer = flood(world, obstacle), venue_trade(dvp("broker", "alice", 1, 1))
    world.do([*OBSTACLES[obstacle][1], newer], *SIGNERS)
    assert settled(world, *trades, newer.id, until_ms=world.now_ms + 1_000) == [True] * COUNT + [False]


@pytest.mark.quick_cases("frozen account")
@pytest.mark.parametrize("obstacle", ["frozen account", "customers' units"])
def test_a_credit_that_cures_them_brings_their_attempts_forward(obstacle):
    world = market()
    trades = flood(world, obstacle)
    world.do(Transfer(ALICE, BROKER, BOND, COUNT), "alice")
    assert all(settled(world, *trades, until_ms=world.now_ms + 200))
    assert not world.version.count(Table.FAILS)


@pytest.mark.quick_cases("57-8")
@pytest.mark.parametrize(("minute", "count"), [(57, DEFERRED), (58, 0)])
def test_each_is_tried_and_charged_before_the_cut_off(minute, count):
    world = market()
    world.do([RULES, price("20000", asset=BOND)], *SIGNERS)
    run(world, at(TODAY, 15, minute, 58))
    trades = flood(world, "customers' units")
    world.wait_until(world.now_ms + 1)
    assert len(deferred(world)) == count
    run(world, at(TODAY, 16))
    assert {state(world, each).settlement for each in trades} == {Settlement.FAILING}
    run(world, at(TODAY, 17))
    assert [(row.debtor, row.amount) for _, row in world.books.rows(Penalty)] == [(BROKER, 20)] * COUNT  # 0.1 bp


def test_a_barred_firm_delays_no_other_trade_of_its_partners():
    world = market()
    trades = [venue_trade(dvp("broker", buyer, 1, 1)) for buyer in ("alice", "bob") for _ in range(COUNT)]
    world.do([*trades, *OBSTACLES["barred side"][0]], *SIGNERS)
    world.wait_until(world.now_ms + 1)
    assert deferred(world)
    assert world.free("alice", BOND) == 1_000 + COUNT


def test_under_version_7_nothing_gives_way():
    world = market(rules_version=7)
    trades = flood(world, "suspension")
    world.wait_until(world.now_ms + 1)
    assert {state(world, each).settlement for each in trades} == {Settlement.FAILING}


@pytest.mark.quick_cases("0")
@pytest.mark.parametrize("seed", range(24))
def test_the_core_finds_the_first_of_several_obstacles(seed):
    world, random = market(), Random(seed)
    accounts = ALICE, BOB, BROKER, open_sub(world)
    world.do([Issue(asset, each, 30) for asset in (BOND, SHARE, CASH) for each in accounts], *SIGNERS)
    world.do([SetVenue(CSDC, SHARE, SSE, True), AuthoriseVenue(accounts[3], SSE, True)], *SIGNERS)

    def draw_leg():
        return Leg(*random.sample(accounts, 2), random.choice((BOND, SHARE, CASH)), random.randint(1, 35))

    rules = [
        *OBSTACLES.values(),
        bar(CAROL, Affirm),
        bar(ALICE, Affirm, most_amount=20),
        freeze(party=CAROL, asset=CASH, catches_later=True),
        freeze(account=BROKER, catches_later=True),
        freeze(power=Power.PARTIAL_FREEZE, account=random.choice(accounts), asset=SHARE, quantity=15),
        switch(lambda on: SetHolderRules(CSDC, SHARE, most_share_ppm=25_000 * on)),
        switch(lambda on: AllowPartial(BROKER, on)),
    ]
    trades = [marked(venue_trade([draw_leg() for _ in range(random.randint(1, 4))])) for _ in range(2 * COUNT)]
    changes = [world.signed(start, *SIGNERS) for start, _ in random.sample(rules, random.randint(1, 4))]
    assert world.outcome([world.signed(trades, "sse"), *changes]).receipt(0).succeeded
    settled(world, until_ms=world.now_ms + 2)
