"""Penalties follow from dates and prices: late matching, corrected prices, and changes after the cut-off."""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.calendars import CloseDay, ReopenDay
from p2pledger.primitives.market.contracts import CorrectValue
from p2pledger.primitives.market.instructions import Cancel, CorrectInstruction
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.names import asset_text
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.actions import announced
from tests.market.features.settlement.fails import ALICE, BOB, RULES, SSE, charges, mandate, market, price, run, sold
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, affirm, at, calendar, instruct, leg

LEGS = leg("alice", "bob", SHARE, 1_000), leg("bob", "alice", CASH, 5_000_000)


def side(by, legs=LEGS):
    return instruct(by, legs, "bob" if by == "alice" else "alice", calendar="TARGET")


def correction(value):
    return CorrectValue(SSE, asset_text(SHARE), TODAY, value, "typing error")


@pytest.mark.parametrize("step", ["entry", "affirmation", "correction"])
def test_the_last_side_pays_for_each_business_day_at_its_price(step):
    world, purchase = market(), side("bob")
    mistyped = side("alice", (replace(LEGS[0], amount=100), LEGS[1]))
    world.do([*[mistyped] * (step == "correction"), purchase, price("60", TODAY + 1)], "alice", "bob", "sse")
    last = {
        "entry": side("alice"),
        "affirmation": affirm(purchase, "alice"),
        "correction": CorrectInstruction(mistyped.id, ALICE, "", TODAY, TODAY, "TARGET", LEGS),
    }
    run(world, at(TODAY + 8, 9))
    world.do(last[step], "alice")
    run(world, at(TODAY + 9))
    assert charges(world) == [(day, ALICE, 6_00 if day else 5_00, "paid") for day in (0, 1, 2, 3, 4, 7)]


@pytest.mark.parametrize(
    ("rules_version", "day", "expected"), [(8, 0, []), (8, 1, [(0, BOB, 2_50, "paid")]), (7, 1, [])]
)
def test_a_late_buyer_pays_the_cash_rate(rules_version, day, expected):
    world = market()
    world.rules_version = rules_version
    world.do(side("alice"), "alice")
    run(world, at(TODAY + day, 15))
    world.do(side("bob"), "bob")
    run(world, at(TODAY + 3))
    assert charges(world) == expected


def test_a_split_before_a_late_match_changes_no_penalty():
    world = market()
    world.do(side("bob"), "bob")
    announced(world, "split")
    run(world, at(TODAY + 3, 9))
    world.do(side("alice"), "alice")
    run(world, at(TODAY + 4))
    assert world.free("bob", SHARE) > 1_000
    assert charges(world) == [(day, ALICE, 5_00, "paid") for day in range(3)]


def test_days_before_the_upgrade_cost_a_late_side_nothing():
    world = market()
    world.rules_version = 7
    world.do(side("bob"), "bob")
    world.rules_version = 8
    world.wait_until(at(TODAY + 2, 9))
    run(world, at(TODAY + 3, 9))
    world.do(side("alice"), "alice")
    run(world, at(TODAY + 4))
    assert charges(world) == [(2, ALICE, 5_00, "paid")]


@pytest.mark.parametrize(
    ("rules_version", "paid", "value", "expected"),
    [
        (8, 0, "5", (5_00, "owed")),
        (8, 20_00, "70", (70_00, "owed")),
        (8, 20_00, "5", (20_00, "paid")),
        (8, 50_00, "70", (50_00, "paid")),
        (7, 0, "5", (50_00, "owed")),
    ],
)
def test_a_correction_restates_what_is_unpaid(rules_version, paid, value, expected):
    world = market()
    world.rules_version = rules_version
    world.do(mandate(ALICE, paid), "alice")
    sold(world)
    run(world, at(TODAY, 17))
    world.do(correction(value), "sse")
    run(world, at(TODAY, 18))
    assert charges(world) == [(0, ALICE, *expected)]


def test_a_collection_right_after_a_correction_takes_the_corrected_amount():
    world = market()
    world.do(mandate(ALICE, 0), "alice")
    sold(world)
    run(world, at(TODAY, 17))
    world.do([correction("5"), mandate(ALICE)], "sse", "alice")
    run(world, at(TODAY, 18))
    assert world.free("alice", CASH) == 50_000 - 5_00


@pytest.mark.parametrize("change", ["cancellation", "units", "freeze"])
def test_a_change_between_the_cut_off_and_the_assessment_saves_nothing(change):
    world = market()
    trade = sold(world)
    run(world, at(TODAY, 16, 0, 1))
    steps = {
        "cancellation": [Cancel(trade, ALICE), Cancel(trade, BOB)],
        "units": Issue(SHARE, ALICE, 9_000),
        "freeze": by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE, catches_later=True),
    }
    world.do(steps[change], "alice", "bob", "issuer", "regulator", "court", at_ms=world.now_ms + 1)
    assert charges(world) == [(0, ALICE, 0, "pending")]
    run(world, at(TODAY, 17))
    assert charges(world) == [(0, ALICE, 50_00, "paid")]


@pytest.mark.quick_cases("a whole day-False", "the last hour-True")
@pytest.mark.parametrize("has_waited", [False, True])
@pytest.mark.parametrize(
    ("down_ms", "up_ms", "days"),
    [
        pytest.param(at(TODAY + 1, 7), at(TODAY + 2, 7), [0, 2], id="a whole day"),
        pytest.param(at(TODAY + 1, 15, 20), at(TODAY + 1, 16, 10), [0, 2], id="the last hour"),
        pytest.param(at(TODAY, 9), at(TODAY + 1, 15, 10), [1, 2], id="until an hour before the cut-off"),
        pytest.param(at(TODAY, 17), at(TODAY + 1, 14), [0, 1, 2], id="between two cut-offs"),
    ],
)
def test_an_outage_excuses_a_late_match_although_no_trade_was_due(down_ms, up_ms, days, has_waited):
    world = market()
    if has_waited:
        world.do(side("bob"), "bob")
    run(world, down_ms)
    world.wait_until(up_ms)
    run(world, at(TODAY + 3, 9))
    world.do([*[side("bob")] * (not has_waited), side("alice")], "alice", "bob")
    run(world, at(TODAY + 4))
    assert charges(world) == [(day, ALICE, 5_00, "paid") for day in days]


def test_an_outage_after_the_upgrade_excuses_a_late_match():
    world = founded()
    world.rules_version = 7
    world.do([calendar(), RULES, price("50"), side("bob")], "operator", "sse", "bob")
    world.rules_version = 8
    world.wait_until(at(TODAY, 9))
    run(world, at(TODAY, 17))
    world.wait_until(at(TODAY + 2, 9))
    world.do(side("alice"), "alice")
    run(world, at(TODAY + 2, 10))
    assert charges(world) == [(0, ALICE, 5_00, "owed")]


def late_days(world, day):
    """Match a trade of the first day on the morning of this one. Return the days that its seller pays for."""
    run(world, at(TODAY + day, 9))
    world.do([side("bob"), side("alice")], "alice", "bob")
    run(world, at(TODAY + day, 10))
    return [each[0] for each in charges(world)]


@pytest.mark.parametrize(("upgrade_ms", "days"), [(at(TODAY, 9), [0, 1]), (at(TODAY, 15, 50), [1])])
def test_the_upgrade_starts_the_watch_of_a_market_without_instructions(upgrade_ms, days):
    world = founded(rules_version=7)
    world.do([calendar(), RULES, price("50")], "operator", "sse")
    world.rules_version = 8
    world.wait_until(upgrade_ms)
    assert late_days(world, 2) == days


STORM = account("operator"), "TARGET", TODAY + 1
CALENDAR_CHANGES = {
    "reopened": (CloseDay(*STORM, "storm"), ReopenDay(*STORM)),
    "no holiday": (replace(calendar(), holidays=(TODAY + 1,)), calendar()),
    "earlier cut-off": (calendar(cut_off=20 * 60), calendar()),
}


@pytest.mark.parametrize("change", CALENDAR_CHANGES)
@pytest.mark.parametrize(
    ("changed_ms", "is_down", "days"),
    [
        pytest.param(at(TODAY + 1, 9), False, [0, 1, 2], id="running"),
        pytest.param(at(TODAY + 1, 9), True, [0, 2], id="an outage follows"),
        pytest.param(at(TODAY + 1, 15, 50), False, [0, 2], id="just before the cut-off"),
        pytest.param(at(TODAY + 1, 17), False, [0, 2], id="after the cut-off"),
    ],
)
def test_a_changed_day_costs_a_penalty_only_if_the_network_was_seen_to_run(change, changed_ms, is_down, days):
    world, (before, after) = market(), CALENDAR_CHANGES[change]
    world.do(before, "operator")
    run(world, changed_ms)
    world.do(after, "operator")
    if is_down:
        world.wait_until(at(TODAY + 1, 17))
    assert late_days(world, 3) == days


def test_a_past_holiday_that_leaves_the_calendar_costs_a_late_side_nothing():
    world, (before, after) = market(), CALENDAR_CHANGES["no holiday"]
    world.do(before, "operator")
    run(world, at(TODAY + 2, 15, 50))
    world.do(after, "operator")
    assert late_days(world, 3) == [0, 2]


def test_an_outage_that_is_no_longer_recorded_costs_a_late_side_nothing(monkeypatch):
    monkeypatch.setattr("p2pledger.market.features.settlement.timing.outages._MAX_OUTAGES", 1)
    world = market()
    for day in (0, 2):
        run(world, at(TODAY + day, 9))
        world.wait_until(at(TODAY + day, 17))
    assert late_days(world, 4) == [3]


def test_days_before_a_markets_first_rules_cost_a_late_side_nothing():
    world = founded()
    world.do([calendar(), price("50"), side("bob")], "operator", "sse", "bob")
    for day in (1, 2):
        run(world, at(TODAY + day, 9))
        world.do(replace(RULES, buy_in_days=day), "operator")
    world.do(side("alice"), "alice")
    run(world, at(TODAY + 2, 10))
    assert charges(world) == [(1, ALICE, 5_00, "owed")]


@pytest.mark.parametrize("is_matched", [False, True])
def test_a_cut_off_that_is_brought_forward_is_no_outage(is_matched):
    world = market()
    world.do(side("bob", (replace(LEGS[0], amount=10_000), LEGS[1])), "bob")
    sale = side("alice", (replace(LEGS[0], amount=10_000), LEGS[1]))
    world.do(calendar(settlement=11 * 60, cut_off=12 * 60), "operator")
    if not is_matched:
        run(world, at(TODAY + 1, 9))
    world.do(sale, "alice")
    run(world, at(TODAY, 12, 1) if is_matched else at(TODAY + 1, 10))
    assert charges(world) == [(0, ALICE, 50_00, "paid")]


def test_penalties_of_one_block_share_only_the_price_of_their_asset_and_day():
    world = market()
    world.do([price("60", TODAY + 1), price("200", asset=BOND)], "sse")
    run(world, at(TODAY + 2, 9))
    trades = []
    for number, (asset, day) in enumerate([(SHARE, 0), (SHARE, 0), (SHARE, 1), (BOND, 1)]):
        legs = leg("alice", "bob", asset, 100), leg("bob", "alice", CASH, 1 + number)
        trades.append(instruct("bob", legs, "alice", calendar="TARGET", settle_day=TODAY + day))
    world.do([*trades, *(affirm(each, "alice") for each in trades)], "alice", "bob")
    run(world, at(TODAY + 2, 10))
    assert sorted((day, amount) for day, _, amount, _ in charges(world)) == [(0, 50)] * 2 + [(1, 60)] * 3 + [(1, 1_00)]
