"""The settlement queue: order, wake-ups, gridlocks, pace and the upgrade."""

from random import Random

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.settlement.queue import serving
from p2pledger.market.features.settlement.queue.turns import TURN_STEPS
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.holdings.movement import MovedInBulk
from p2pledger.market.holdings.pacing import SLOT_TASKS
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.fails import AllowPartial, SetPriority
from p2pledger.primitives.market.instructions import Cancel, SetHold
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, DAVE, RULES, agreed, charges, price, run, sold
from tests.market.features.settlement.queued import many, opened, settled, trade
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, affirm, at, dvp, instruct, leg, settle, state

BROKER = account("broker")


@pytest.mark.parametrize(("units", "hour", "real_time"), [(99, 10, True), (100, 7, True), (100, 10, False)])
def test_the_oldest_fail_gets_the_units(units, hour, real_time):
    world = opened(real_time=real_time)
    newer, older = trade(world, "dave", "carol", units, day=TODAY + 2), trade(world, "dave", "bob", 100)
    run(world, at(TODAY + 2, hour))
    world.do(Issue(BOND, DAVE, 100), "issuer")
    assert settled(world, older, newer, until_ms=at(TODAY + 2, 17)) == [True, False]


def test_an_uncovered_fail_blocks_nobody_and_leaves_the_bulk_path_open():
    world = opened()
    large = trade(world, "alice", "bob", 5_000)
    small = trade(world, "alice", "bob", 10)
    assert [type(each) for each in world.outcome(()).due.told] == [MovedInBulk]
    assert settled(world, large, small) == [False, True]
    assert state(world, large).due_ms == at(TODAY + 1, 8)


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_a_first_attempt_does_not_take_a_receipt_of_its_own_block(order):
    world = opened()
    old = trade(world, "dave", "bob", 10)
    sides = ("alice", "dave"), ("dave", "carol")
    receipt, new = agreed(world, [(*each, [leg(*each, BOND, 10)], "TARGET") for each in sides], order)
    assert settled(world, receipt, old, new) == [True, True, False]


def test_a_first_attempt_waits_behind_a_queue_that_is_being_served():
    world = opened()
    old = many(world, TURN_STEPS + 5)
    made = instruct("dave", dvp("dave", "carol", 1), "carol", calendar="TARGET")
    world.do([Issue(BOND, DAVE, len(old)), made, affirm(made, "carol")], "issuer", "dave", "carol")
    assert settled(world, *old, made.id) == [True] * len(old) + [False]


def test_a_balance_that_one_block_lowers_and_restores_wakes_its_queue():
    world = opened()
    trades = many(world, 2, 600, "alice")
    world.do(Transfer(BOB, ALICE, BOND, 600), "bob")
    assert world.free("alice", BOND) == 1_000
    assert settled(world, *trades) == [True, True]


@pytest.mark.parametrize("sellers", [("dave", "broker"), ("broker", "dave")])
def test_the_older_of_two_funded_sellers_gets_the_buyers_money(sellers):
    world = opened()
    trades = [trade(world, each, "bob", 10, 50_000) for each in sellers]
    world.do([Issue(BOND, account(each), 10) for each in sellers], "issuer")
    assert settled(world, *trades) == [True, False]


@pytest.mark.parametrize(("setter", "expected"), [("dave", [False, True]), ("carol", [True, False])])
def test_a_priority_counts_in_the_setters_own_holdings(setter, expected):
    world = opened()
    trades = [trade(world, "dave", buyer, 10) for buyer in ("bob", "carol")]
    world.do([SetPriority(trades[1], account(setter), True), Issue(BOND, DAVE, 10)], setter, "issuer")
    assert settled(world, *trades) == expected


@pytest.mark.parametrize("urgent", [0, 1])
def test_a_priority_decides_among_first_attempts_and_brings_none_forward(urgent):
    world = opened(real_time=False)
    trades = many(world, 2, 600, "alice")
    world.do(SetPriority(trades[urgent], ALICE, True), "alice")
    assert settled(world, *trades, until_ms=at(TODAY, 15)) == [urgent == 0, urgent == 1]
    assert state(world, trades[urgent]).final.time_ms == at(TODAY, 14)


def test_a_buyers_priority_does_not_jump_the_sellers_paced_queue():
    world = opened()
    old, new = many(world, TURN_STEPS + 5), trade(world, "dave", "carol", 1)
    world.do([SetPriority(new, CAROL, True), Issue(BOND, DAVE, len(old))], "carol", "issuer")
    assert settled(world, *old, new) == [True] * len(old) + [False]


def test_a_trade_from_the_buyers_queue_does_not_pass_a_priority_whose_turn_is_later():
    world = opened()
    world.do(Issue(BOND, DAVE, 1), "issuer")
    old, urgent = trade(world, "dave", "carol", 1, 10**6), many(world, TURN_STEPS + 2, 2)
    world.do([SetPriority(each, DAVE, True) for each in urgent], "dave")
    settled(world)
    world.do([Issue(BOND, DAVE, 2 * len(urgent) - 1), Issue(CASH, CAROL, 10**6)], "issuer", "icbc")
    assert settled(world, old, *urgent) == [False] + [True] * len(urgent)


@pytest.mark.parametrize(
    ("units", "cash", "priorities", "expected"),
    [
        pytest.param(18, 100, {1: DAVE, 2: BOB}, [False, True, True], id="the buyer can pay both"),
        pytest.param(15, 50_000, {2: DAVE, 1: BOB}, [False, False, True], id="the priorities contradict"),
    ],
)
def test_a_buyers_priority_does_not_cost_an_urgent_sale_its_rank(units, cash, priorities, expected):
    world = opened()
    trades = [trade(world, "dave", buyer, size, cash) for buyer, size in (("carol", 15), ("bob", 8), ("bob", 10))]
    urgent = [SetPriority(trades[number], setter, True) for number, setter in priorities.items()]
    world.do([*urgent, Issue(BOND, DAVE, units)], "dave", "bob", "issuer")
    assert settled(world, *trades) == expected


def test_an_urgent_purchase_does_not_give_way_to_a_trade_that_cannot_settle():
    world = opened()
    older = trade(world, "dealer", "bob", 10, 49_999)
    small, unpaid = trade(world, "dave", "bob", 1, 1), trade(world, "dave", "broker", 10)
    urgent = trade(world, "dave", "bob", 10, 49_999)
    issues = [Issue(BOND, account(each), 11) for each in ("dealer", "dave")]
    world.do([SetPriority(urgent, BOB, True), *issues], "bob", "issuer")
    assert settled(world, small, unpaid, older, urgent) == [True, False, False, True]


@pytest.mark.parametrize("units", [1, 2])
def test_contradictory_priorities_do_not_give_way_to_each_other_for_ever(units):
    world = opened()
    world.do(Issue(BOND, DAVE, 1), "issuer")
    old, new = (trade(world, "dave", "carol", each, 10**6) for each in (1, 2))
    world.do([SetPriority(old, CAROL, True), SetPriority(new, DAVE, True)], "carol", "dave")
    world.do([Issue(BOND, DAVE, units), Issue(CASH, CAROL, 10**6)], "issuer", "icbc")
    assert settled(world, old, new) == [True, False]
    assert next_due_ms(world.version) > world.now_ms + 60_000


def test_a_priority_is_refused_where_it_would_not_apply():
    world, alone = opened(real_time=False), instruct("alice", dvp(), "carol", calendar="TARGET")
    matched = trade(world, "alice", "bob", 1)
    world.refuse("not_matched", [alone, SetPriority(alone.id, ALICE, True)], "alice")
    world.refuse("not_a_participant", SetPriority(matched, CAROL, True), "carol")
    world.do(SetNetting(account("operator"), "TARGET", NettingMode.BOTH), "operator")
    world.refuse("bad_netting", SetPriority(matched, ALICE, True), "alice")


def test_a_late_match_goes_before_the_first_attempts_of_a_later_date():
    world = opened(real_time=False)
    newer = [trade(world, "alice", "bob", 600 + extra, day=TODAY + 1) for extra in range(5)]
    run(world, at(TODAY + 1, 9))
    overdue = trade(world, "alice", "carol", 600)
    assert settled(world, overdue, *newer, until_ms=at(TODAY + 1, 15)) == [True] + [False] * 5


def test_a_late_affirmation_waits_for_the_settlement_time():
    world = opened(real_time=False)
    made = instruct("alice", [*dvp(), leg("carol", "bob", SHARE, 1)], "bob", calendar="TARGET")
    world.do([RULES, made, affirm(made, "bob")], "operator", "alice", "bob")
    run(world, at(TODAY + 1, 9))
    world.do(affirm(made, "carol"), "carol")
    settled(world, until_ms=at(TODAY + 1, 15))
    assert state(world, made.id).final.time_ms == at(TODAY + 1, 14)


def test_a_trade_that_is_unfrozen_overnight_goes_before_the_next_days():
    world, order = opened(), by_authority(power=Power.FREEZE, account=ALICE, asset=BOND, expires_ms=at(TODAY, 20))
    world.do(order, "regulator", "court")
    trades = [trade(world, "alice", "bob", 600, day=day) for day in (TODAY, TODAY + 1)]
    assert settled(world, *trades, until_ms=at(TODAY + 1, 9)) == [True, False]


def test_a_general_consent_and_then_the_least_quantity_wake_a_trade():
    world = opened()
    sale = trade(world, "dave", "bob", 500, 500)
    world.do(
        [Issue(BOND, DAVE, 60), AllowPartial(DAVE, True), AllowPartial(BOB, True, b"", BOND, 100)],
        "issuer",
        "dave",
        "bob",
    )
    settled(world)
    world.do(Issue(BOND, DAVE, 40), "issuer")
    assert (settled(world, sale), world.free("bob", BOND)) == ([False], 1_100)


@pytest.mark.parametrize("end", ["settle", "cancel"])
def test_an_ended_trade_leaves_no_rows(end):
    world = opened()
    sale = trade(world, "dave", "bob", 10)
    steps = [settle(sale, "bob")] if end == "settle" else [Cancel(sale, each) for each in (DAVE, BOB)]
    world.do([Transfer(ALICE, DAVE, BOND, 10), *steps], "alice", "bob", "dave")
    assert not world.version.count(Table.FAILS)


@pytest.mark.quick_cases("0")
@pytest.mark.parametrize("seed", range(6))
def test_a_paged_search_serves_what_a_plain_list_would(seed, monkeypatch):
    monkeypatch.setattr(serving, "FEW_ENTRIES", seed % 3)
    monkeypatch.setattr(serving, "PAGE_ENTRIES", 2)
    world, random, free = opened(due_per_block=3 if seed % 2 else 1_000), Random(seed), 0
    owed = {trade(world, "dave", "bob", units): units for units in random.sample(range(1, 60), 20)}
    for credit in random.sample(range(150), 8):
        world.do(Transfer(ALICE, DAVE, BOND, credit + 1), "alice")
        free += credit + 1
        for each, units in list(owed.items()):
            if units <= free:
                free -= owed.pop(each)
        assert not any(settled(world, *owed))
        assert world.free("dave", BOND) == free


# Gridlocks


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("brokers", [("broker",), ("broker", "dealer", "dave")])
def test_purchases_and_onward_sales_settle_together(brokers, order):
    world, names = opened(), ("alice", *brokers, "bob")
    trades = [trade(world, *names[x : x + 2], 100, 10_000 + 100 * x) for x in range(len(brokers) + 1)[::order]]
    assert all(settled(world, *trades))
    assert [(world.free(each, BOND), world.free(each, CASH)) for each in brokers] == [(0, 100)] * len(brokers)
    assert not world.version.count(Table.FAILS)


@pytest.mark.parametrize("obstacle", ["loss", "hold", "freeze"])
def test_a_gridlock_is_resolved_when_its_last_obstacle_goes(obstacle):
    world, order = opened(), by_authority(power=Power.FREEZE, account=BOB, asset=CASH)
    sale = trade(world, "broker", "bob", 100, 9_900 if obstacle == "loss" else 10_000)
    start, end = {
        "loss": (Issue(CASH, BROKER, 99), Issue(CASH, BROKER, 1)),
        "hold": (SetHold(sale, BOB, True), SetHold(sale, BOB, False)),
        "freeze": (order, by_authority(power=Power.RELEASE, lifts=order.id)),
    }[obstacle]
    world.do(start, "icbc", "bob", "regulator", "court")
    purchase = trade(world, "alice", "broker", 100, 10_000)
    assert settled(world, sale, purchase) == [False, False]
    world.do(end, "icbc", "bob", "regulator", "court")
    assert settled(world, sale, purchase) == [True, True]


def test_a_trade_that_cannot_settle_does_not_keep_a_covered_pair_apart():
    world = opened()
    trades = [
        trade(world, "broker", "dave", 150),
        trade(world, "broker", "bob", 100),
        trade(world, "alice", "broker", 100),
    ]
    assert settled(world, *trades) == [False, True, True]


def test_a_circle_in_which_nobody_has_the_units_stays_open_and_idle():
    world = opened()
    trades = [trade(world, *sides, 100) for sides in (("broker", "dave"), ("dave", "broker"))]
    assert settled(world, *trades) == [False, False]
    assert next_due_ms(world.version) > at(TODAY, 16)


@pytest.mark.parametrize("funded", [BROKER, DAVE], ids=["holder", "other side"])
def test_a_circle_without_money_settles_when_either_side_gets_it(funded):
    world = opened()
    world.do(Issue(BOND, BROKER, 100), "issuer")
    trades = [trade(world, *sides, 100) for sides in (("broker", "dave"), ("dave", "broker"))]
    assert settled(world, *trades) == [False, False]
    world.do(Transfer(BOB, funded, CASH, 100), "bob")
    assert settled(world, *trades) == [True, True]


# Pace


def test_a_long_queue_takes_turns_with_another_firms():
    world = opened()
    long, [short] = many(world, 2 * TURN_STEPS), many(world, 1, seller="broker")
    world.do([Issue(BOND, each, 100) for each in (DAVE, BROKER)], "issuer")
    world.wait_until(world.now_ms + 1)
    assert (world.free("dave", BOND), world.free("broker", BOND)) == (100 - TURN_STEPS, 99)
    assert all(settled(world, *long, short))


def test_a_flood_of_short_first_attempts_gives_way_on_the_bulk_path():
    world = opened(due_per_block=32)
    flood, funded = many(world, 32), trade(world, "alice", "carol", 1)
    assert [type(each) for each in world.outcome(()).due.told] == [MovedInBulk]
    assert state(world, funded).settlement is Settlement.SETTLED
    settled(world, until_ms=world.now_ms + 61_000)
    assert {state(world, each).settlement for each in flood} == {Settlement.FAILING}


@pytest.mark.slow
def test_old_fails_fill_no_block_and_each_pays_once_a_day():
    world = opened()
    world.do([RULES, price("50", asset=BOND)], "operator", "sse")
    trades = many(world, 3 * SLOT_TASKS, 5_000, "alice")
    settled(world)
    costs = [each.due.cost for each in world.pass_days(1.5)]
    assert max(costs) <= 2 * SLOT_TASKS
    assert sorted(charges(world)) == [(day, ALICE, 12_50, "owed") for day in (0, 1) for _ in trades]


# Upgrade


def test_a_hold_of_version_7_can_be_released_in_time_after_the_upgrade():
    world = opened(real_time=False, rules_version=7)
    sale = trade(world, "alice", "bob", 1)
    world.do([RULES, SetHold(sale, ALICE, True)], "operator", "alice")
    run(world, at(TODAY, 15))
    world.rules_version = 8
    world.do(SetHold(sale, ALICE, False), "alice")
    assert (settled(world, sale, until_ms=at(TODAY, 17)), charges(world)) == ([True], [])


@pytest.mark.parametrize("real_time", [True, False])
@pytest.mark.parametrize("days", [0, 2])
def test_a_fail_of_version_7_completes_after_the_upgrade(real_time, days):
    world = opened(real_time=real_time, rules_version=7)
    world.do([RULES, price("50")], "operator", "sse")
    sale = sold(world, cash=100)
    run(world, at(TODAY, 14, 30))
    world.rules_version = 8
    run(world, at(TODAY + days, 15))
    world.do(Issue(SHARE, ALICE, 9_000), "issuer")
    assert settled(world, sale) == [True]
    run(world, at(TODAY + 4))
    assert charges(world) == [(day, ALICE, 50_00, "owed") for day in range(days)]
