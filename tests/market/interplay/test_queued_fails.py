"""Queued trades and their penalties beside novation, backlogs, freezes, quarantines, calendars, stops and splits."""

from dataclasses import replace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.calendars import CloseDay, ReopenDay
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.netting import DeclareDefault
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.responses.matching import NOVATED
from tests.market.authority import by_authority, release
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.netting import house
from tests.market.features.orders.stops import stopped
from tests.market.features.settlement.fails import ALICE, BOB, DAVE, RULES, agreed, charges, market, price, run, sold
from tests.market.market_world import BOND, CASH, SHARE, account, founded, with_money
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, state


def test_a_fail_that_is_novated_later_leaves_the_queue():
    world = house.cleared()
    bought = house.trade(world, "alice", "bob", 10, 1_400)
    run(world, at(TODAY + 1, 9))
    assert state(world, bought).settlement is Settlement.FAILING
    house.publish(world, BOND, "1.4", TODAY + 1)
    run(world, at(TODAY + 1, 11))
    assert state(world, bought).rule == NOVATED
    assert check_invariants(world.version) == []


def test_a_default_just_after_the_cut_off_keeps_the_penalty_of_a_novated_fail():
    world = house.cleared(price="")
    world.do([replace(RULES, by=house.SSE, calendar=house.NET), price("5000", asset=BOND)], "sse")
    made = instruct("alice", dvp(), "bob", calendar=house.NET)
    world.do([made, affirm(made, "bob")], "alice", "bob")
    run(world, at(TODAY, 15))
    house.publish(world, BOND, "1")
    run(world, at(TODAY, 16, 0, 1))
    world.do(DeclareDefault(BOB, house.NET), "dealer", at_ms=world.now_ms + 1)
    run(world, at(TODAY, 17))
    assert state(world, made.id).rule == NOVATED
    assert charges(world) == [(0, BOB, 2_50, "owed")]


@pytest.mark.parametrize("rules_version", [7, 8])
def test_a_funded_fail_that_a_backlog_carries_past_the_cut_off_costs_nothing(rules_version):
    world = founded(due_per_block=4, rules_version=rules_version)
    world.do([calendar(), RULES, price("5000", asset=BOND)], "operator", "sse")
    trades = agreed(world, [("dave", "bob", dvp("dave", "bob", 10, 1), "TARGET")] * 6)
    run(world, at(TODAY, 16, 0, 0, 997))
    world.do(Issue(BOND, DAVE, 60), "issuer", at_ms=world.now_ms + 1)
    run(world, at(TODAY, 17))
    assert world.free("dave", BOND) == 0
    assert max(state(world, each).final.time_ms for each in trades) >= at(TODAY, 16, 0, 1)
    assert [row.amount for _, row in world.books.rows(Penalty)] == []


@pytest.mark.quick_cases("8-freeze")
@pytest.mark.parametrize("obstacle", ["freeze", "expiring freeze", "quarantine"])
@pytest.mark.parametrize("rules_version", [7, 8])
def test_an_exemption_that_ends_in_the_morning_does_not_excuse_the_day(rules_version, obstacle):
    world = with_money(market(), attested=10**9)
    world.rules_version = rules_version
    world.do(calendar(real_time=True), "operator")
    sold(world)
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE, catches_later=True)
    start, *end = {
        "freeze": (freeze, release(freeze)),
        "expiring freeze": (replace(freeze, expires_ms=at(TODAY, 9)),),
        "quarantine": [Quarantine(account("regulator"), CASH, on, bytes(32)) for on in (True, False)],
    }[obstacle]
    world.do(start, "regulator", "court")
    run(world, at(TODAY, 9))
    for each in end:
        world.do(each, "regulator", "court")
    run(world, at(TODAY, 17))
    assert charges(world) == [(0, ALICE, 50_00, "paid")]


@pytest.mark.parametrize("real_time", [True, False])
@pytest.mark.parametrize("change", ["shortened", "reopened"])
def test_a_day_that_the_calendar_changes_bears_its_penalty(change, real_time):
    world, day = market(), (account("operator"), "TARGET", TODAY + 1)
    world.do([calendar(real_time=real_time), *[CloseDay(*day, "storm")] * (change == "reopened")], "operator")
    sold(world)
    run(world, at(TODAY + 1, 7))
    half_day = calendar(real_time=real_time, settlement=10 * 60, cut_off=12 * 60)
    world.do(ReopenDay(*day) if change == "reopened" else half_day, "operator")
    run(world, at(TODAY + 1, 20))
    assert charges(world) == [(each, ALICE, 50_00, "paid") for each in (0, 1)]


@pytest.mark.parametrize("real_time", [True, False])
def test_a_cut_off_that_is_extended_after_an_outage_lets_trades_settle(real_time):
    world = market()
    world.do(calendar(real_time=real_time), "operator")
    trade = sold(world, 1_000)
    world.do(calendar(real_time=real_time, cut_off=20 * 60), "operator", at_ms=at(TODAY, 16, 30))
    run(world, at(TODAY, 17))
    assert state(world, trade).settlement is Settlement.SETTLED


def waiting_purchase(world):
    legs = leg("alice", "bob", SHARE, 1_000), leg("bob", "alice", CASH, 5_000_000)
    world.do(instruct("bob", legs, "alice", calendar="TARGET"), "bob")
    return instruct("alice", legs, "bob", calendar="TARGET")


@pytest.mark.parametrize(("hour", "days"), [(7, [2]), (17, [0, 2])])
def test_a_late_side_does_not_pay_for_the_days_of_a_market_stop(hour, days):
    sale = waiting_purchase(world := market())
    run(world, at(TODAY, hour))
    stopped(world, at(TODAY + 2, 9))
    run(world, at(TODAY + 3, 9))
    world.do(sale, "alice")
    run(world, at(TODAY + 4))
    assert charges(world) == [(day, ALICE, 5_00, "paid") for day in days]


def test_a_late_match_after_a_split_pays_on_the_same_value():
    sale = waiting_purchase(world := market())
    reorganise(world, MANDATORY["split"])
    world.do(price("25", TODAY + 1), "sse", at_ms=at(TODAY + 1, 12))
    run(world, at(TODAY + 2, 9))
    world.do(sale, "alice")
    run(world, at(TODAY + 3))
    assert charges(world) == [(day, ALICE, 5_00, "paid") for day in (0, 1)]
