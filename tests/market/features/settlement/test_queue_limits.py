"""The settlement queue at, just before and just after each limit of its manual."""

import pytest

from p2pledger.market.features.settlement.queue import pauses
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import CommitUnits, ReserveUnits
from p2pledger.primitives.market.fails import AllowPartial, SetPriority
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Cancel, Origin, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from tests.market.authority import by_authority, release
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import ALICE, BOB, DAVE, SSE, agreed, run
from tests.market.features.settlement.queued import many, opened, settled, trade
from tests.market.market_world import BOND, BOND_ACROSS, CASH, OTHER_CASH, SHARE, account
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, state

BROKER = account("broker")
CUT_OFF_MS = at(TODAY, 16, ms=999)
TEN_MS = at(TODAY, 10)


def credit(world, units, name="dave", asset=BOND, at_ms=None):
    world.do(Issue(asset, account(name), units), "icbc" if asset == CASH else "issuer", at_ms=at_ms)


def with_legs(world, legs):
    """Enter a trade that its first deliverer sends and its first receiver affirms."""
    names = {account(name): name for name in ("alice", "bob", "carol", "dave", "broker", "dealer")}
    sender, other = names[legs[0].giver], names[legs[0].taker]
    made = instruct(sender, legs, other, calendar="TARGET")
    world.do([made, affirm(made, other)], sender, other)
    return made.id


def count_in(status, world, trades):
    return sum(state(world, each).settlement is status for each in trades)


def count_settled(world, trades):
    return count_in(Settlement.SETTLED, world, trades)


def allow_parts(world, *names):
    world.do([AllowPartial(account(name), True) for name in names], *names)


def bar(name="bob", **period):
    terms = Effect.DENY, RoleNumber.ANYBODY, account(name), (Affirm.code,)
    return SetPermission(account("operator"), name, *terms, **period)


# Order


@pytest.mark.parametrize(
    ("arriving", "has_parts", "to_bob", "to_carol"),
    [
        (79, False, 0, 0),
        (80, False, 0, 80),
        (149, False, 0, 80),
        (150, False, 150, 0),
        (229, False, 150, 0),
        (230, False, 150, 80),
        (1, True, 1, 0),
        (100, True, 100, 0),
        (229, True, 150, 0),
    ],
)
def test_units_go_to_the_oldest_trade_that_they_cover(arriving, has_parts, to_bob, to_carol):
    """Dave owes Bob 150 bonds from Monday, and Carol 80 from Tuesday."""
    world = opened()
    if has_parts:
        allow_parts(world, "dave", "bob")
    trade(world, "dave", "carol", 80, day=TODAY + 1)
    trade(world, "dave", "bob", 150, 150)
    run(world, at(TODAY + 1, 9))
    credit(world, arriving)
    settled(world)
    assert (world.free("bob", BOND) - 1_000, world.free("carol", BOND)) == (to_bob, to_carol)


@pytest.mark.parametrize(
    ("days", "priorities", "winner"),
    [
        pytest.param((0, 0), [], 0, id="the earlier entry"),
        pytest.param((1, 0), [], 1, id="the earlier date"),
        pytest.param((0, 1), [(1, True)], 1, id="a priority before the date"),
        pytest.param((0, 0), [(1, True), (1, True)], 1, id="a repeated priority"),
        pytest.param((0, 0), [(1, True), (1, False)], 0, id="a withdrawn priority"),
        pytest.param((0, 0), [(1, False)], 0, id="a normal priority"),
        pytest.param((0, 0), [(1, True), (0, True)], 0, id="two priorities"),
    ],
)
def test_the_rank_of_two_sales(days, priorities, winner):
    world = opened()
    trades = [trade(world, "dave", "bob", 10, day=TODAY + day) for day in days]
    run(world, at(TODAY + 1, 9))
    for number, is_high in priorities:
        world.do(SetPriority(trades[number], DAVE, is_high), "dave")
    credit(world, 10)
    assert settled(world, *trades) == [winner == 0, winner == 1]


@pytest.mark.parametrize(("legs", "expected"), [(16, "ok"), (17, "bad_legs")])
def test_a_trade_with_a_priority_has_at_most_16_legs(legs, expected):
    world = opened()
    sale = with_legs(world, [leg("dave", "bob", BOND, 1)] * legs)
    assert world.judged(SetPriority(sale, DAVE, True), "dave")[0] == expected


def test_a_priority_needs_the_permission_and_an_open_unlocked_trade():
    world = opened(real_time=False)
    locked, cancelled, open_trade = (trade(world, "alice", "bob", 1) for _ in range(3))
    world.do([lock(locked, "alice"), Cancel(cancelled, ALICE), Cancel(cancelled, BOB)], "alice", "bob")
    world.refuse("irrevocable", SetPriority(locked, ALICE, True), "alice")
    world.refuse("instruction_closed", SetPriority(cancelled, ALICE, True), "alice")
    deny(world, "alice", SetPriority)
    world.refuse("not_permitted", SetPriority(open_trade, ALICE, True), "alice")


@pytest.mark.parametrize(
    ("bonds", "expected"), [(9, [False, True]), (10, [True, False]), (14, [True, False]), (15, [True, True])]
)
def test_a_funded_buyer_takes_only_the_units_that_an_older_covered_sale_leaves(bonds, expected):
    """The broker's cash and Dave's bonds arrive together. Dave owes Bob 10, and then the broker 5."""
    world = opened()
    credit(world, 5)
    trades = [trade(world, "dave", "bob", 10), trade(world, "dave", "broker", 5)]
    settled(world)
    world.do([Issue(CASH, BROKER, 100), Issue(BOND, DAVE, bonds - 5)], "icbc", "issuer")
    assert settled(world, *trades) == expected


@pytest.mark.parametrize("ahead", [15, 16, 17, 33])
@pytest.mark.parametrize("spare", [0, 1])
def test_a_funded_buyer_waits_behind_any_number_of_older_sales(ahead, spare):
    world = opened()
    credit(world, 1)
    older, newer = many(world, ahead, 2), trade(world, "dave", "broker", 1)
    run(world, world.now_ms + 61_000)
    world.do([Issue(CASH, BROKER, 100), Issue(BOND, DAVE, 2 * ahead - 1 + spare)], "icbc", "issuer")
    assert settled(world, *older, newer) == [True] * ahead + [bool(spare)]


@pytest.mark.parametrize("obstacle", ["hold", "no money"])
def test_an_older_sale_that_cannot_settle_reserves_nothing(obstacle):
    world = opened()
    credit(world, 5)
    older = trade(world, "dave", "bob" if obstacle == "hold" else "dealer", 10)
    newer = trade(world, "dave", "broker", 5)
    settled(world)
    hold = [SetHold(older, BOB, True)] * (obstacle == "hold")
    world.do([Issue(CASH, BROKER, 100), Issue(BOND, DAVE, 5), *hold], "icbc", "issuer", "bob")
    assert settled(world, older, newer) == [False, True]


# Hours


@pytest.mark.parametrize(
    ("real_time", "credit_ms", "expected_ms"),
    [
        (True, TEN_MS, TEN_MS + 1),
        (True, CUT_OFF_MS - 1, CUT_OFF_MS),
        (True, CUT_OFF_MS + 1, at(TODAY + 1, 8)),
        (True, at(TODAY + 1, 8) - 1, at(TODAY + 1, 8)),
        (True, at(TODAY + 1, 8), at(TODAY + 1, 8, ms=1)),
        (True, at(TODAY + 4, 17), at(TODAY + 7, 8)),
        (False, TEN_MS, at(TODAY, 14)),
        (False, at(TODAY, 15), at(TODAY, 15, ms=1)),
        (False, CUT_OFF_MS - 1, CUT_OFF_MS),
        (False, CUT_OFF_MS + 1, at(TODAY + 1, 14)),
        (False, at(TODAY + 1, 9), at(TODAY + 1, 14)),
        (False, at(TODAY + 1, 14), at(TODAY + 1, 14, ms=1)),
    ],
)
def test_a_queue_is_served_in_the_next_block_within_its_hours(real_time, credit_ms, expected_ms):
    world = opened(real_time=real_time)
    sale = trade(world, "dave", "bob", 10)
    run(world, credit_ms - 1)
    credit(world, 10, at_ms=credit_ms)
    assert settled(world, sale, until_ms=expected_ms + 1_000) == [True]
    assert state(world, sale).final.time_ms == expected_ms


@pytest.mark.parametrize(("real_time", "hour"), [(True, 18), (False, 19)])
def test_a_fail_is_served_in_the_hours_to_which_its_calendar_has_moved(real_time, hour):
    """The day has ended at 16:00, and is then given new hours in the evening."""
    world = opened(real_time=real_time)
    sale = trade(world, "dave", "bob", 10)
    run(world, at(TODAY, 17))
    credit(world, 10)
    world.do(calendar(opening=18 * 60, settlement=19 * 60, cut_off=20 * 60, real_time=real_time), "operator")
    assert settled(world, sale, until_ms=at(TODAY, 21)) == [True]
    assert state(world, sale).final.time_ms == at(TODAY, hour)


# What ends a wait


@pytest.mark.parametrize(
    ("until_ms", "is_today"), [(at(TODAY, 10, 7), True), (at(TODAY, 15, 59), True), (CUT_OFF_MS, False)]
)
def test_a_trade_settles_within_a_second_after_the_period_of_its_bar(until_ms, is_today):
    world, made = opened(), instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do([made, affirm(made, "bob"), bar(until_ms=until_ms)], "alice", "bob", "operator")
    assert settled(world, made.id, until_ms=until_ms) == [False]
    assert settled(world, made.id, until_ms=until_ms + 1_000) == [is_today]


@pytest.mark.parametrize(("arriving", "expected"), [(599, False), (600, True)])
def test_a_trade_whose_units_are_frozen_settles_from_new_ones(arriving, expected):
    world = opened()
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=BOND), "regulator", "court")
    sale = trade(world, "alice", "bob", 600)
    settled(world)
    credit(world, arriving, "alice")
    assert settled(world, sale) == [expected]


@pytest.mark.parametrize("count", [1, 17, 34])
def test_the_end_of_a_freeze_serves_its_trades_before_a_newer_one(count):
    world, freeze = opened(), by_authority(power=Power.FREEZE, account=ALICE, asset=BOND)
    world.do(freeze, "regulator", "court")
    older = many(world, count, 1_000 // count, "alice")
    run(world, world.now_ms + 61_000)
    made = instruct("alice", dvp("alice", "carol", 15, 1), "carol", calendar="TARGET")
    world.do([release(freeze), made, affirm(made, "carol")], "regulator", "court", "alice", "carol")
    assert settled(world, *older, made.id) == [True] * count + [False]


def test_a_chain_of_deliveries_settles_in_the_block_after_its_first_credit():
    world, names = opened(), ("dave", "broker", "dealer", "carol")
    links = [with_legs(world, [leg(*names[first : first + 2], BOND, 10)]) for first in (2, 1, 0)]
    settled(world)
    credit(world, 10)
    world.wait_until(world.now_ms + 1)
    assert count_settled(world, links) == 3


@pytest.mark.parametrize(("bonds", "cash", "delivered"), [(4, 100, 4), (10, 35, 3), (10, 40, 4), (1, 9, 0), (1, 10, 1)])
@pytest.mark.parametrize("is_cash_first", [False, True])
def test_a_trade_with_parts_waits_on_both_short_holdings(bonds, cash, delivered, is_cash_first):
    world = opened()
    allow_parts(world, "dave", "broker")
    trade(world, "dave", "broker", 10, 100)
    for arguments in [(bonds, "dave", BOND), (cash, "broker", CASH)][:: -1 if is_cash_first else 1]:
        settled(world)
        credit(world, *arguments)
    settled(world)
    assert world.free("broker", BOND) == delivered


# Groups


@pytest.mark.parametrize(
    ("sold", "proceeds", "top_up", "expected"),
    [
        (100, 10_000, None, True),
        (99, 10_000, None, True),
        (100, 9_998, CASH, False),
        (100, 9_999, CASH, True),
        (102, 10_000, BOND, False),
        (101, 10_000, BOND, True),
    ],
)
def test_a_group_settles_once_every_net_is_covered(sold, proceeds, top_up, expected):
    """The broker buys 100 bonds for 100.00, and later gets one unit."""
    world = opened()
    trades = [trade(world, "alice", "broker", 100, 10_000), trade(world, "broker", "bob", sold, proceeds)]
    if top_up:
        assert settled(world, *trades) == [False, False]
        credit(world, 1, "broker", top_up)
    assert settled(world, *trades) == [expected] * 2


@pytest.mark.parametrize(("legs", "expected"), [(16, True), (17, False)])
@pytest.mark.parametrize("is_first", [False, True])
def test_a_trade_in_a_group_has_at_most_16_legs(legs, expected, is_first):
    world = opened()
    purchase = [*[leg("alice", "broker", BOND, 1)] * (legs - 1), leg("broker", "alice", CASH, 100)]
    sale = dvp("broker", "bob", legs - 1, 100)
    trades = [with_legs(world, each) for each in (purchase, sale)[:: 1 if is_first else -1]]
    assert settled(world, *trades) == [expected] * 2


@pytest.mark.parametrize(("sales", "expected"), [(31, True), (32, False)])
def test_a_group_has_at_most_32_trades(sales, expected):
    world = opened()
    onward = many(world, sales, seller="broker")
    run(world, world.now_ms + 61_000)
    purchase = trade(world, "alice", "broker", sales, sales)
    assert settled(world, purchase, *onward) == [expected] * (1 + sales)


def test_only_a_real_time_market_settles_groups():
    world = opened(real_time=False)
    trades = [trade(world, "alice", "broker", 100), trade(world, "broker", "bob", 100)]
    assert settled(world, *trades, until_ms=at(TODAY, 17)) == [False, False]


@pytest.mark.parametrize("buyers", [("bob",), ("bob", "dealer")])
def test_a_group_leaves_out_the_trades_that_a_rule_stops(buyers):
    """The broker's older onward sales go to buyers that a permission bars."""
    world = opened()
    credit(world, 100, "dealer", CASH)
    barred = [trade(world, "broker", buyer, 100) for buyer in buyers]
    sale = trade(world, "broker", "carol", 100)
    settled(world)
    world.do([bar(buyer) for buyer in buyers], "operator")
    purchase = trade(world, "alice", "broker", 100)
    assert settled(world, purchase, sale, *barred) == [True, True] + [False] * len(buyers)


# Pace


@pytest.mark.parametrize(("count", "by_turn"), [(16, [16, 16, 16]), (17, [16, 17, 17]), (33, [16, 32, 33])])
def test_a_holding_retries_16_trades_in_20_ms(count, by_turn):
    world = opened()
    trades = many(world, count)
    run(world, TEN_MS - 1)
    credit(world, count, at_ms=TEN_MS)
    for turn, expected in enumerate(by_turn):
        world.wait_until(TEN_MS + 20 * turn + 19)
        assert count_settled(world, trades) == expected


@pytest.mark.parametrize(("second", "expected"), [(0, 4), (1, 5)], ids=["paced", "in the last minute"])
def test_four_holdings_of_a_firm_are_served_in_20_ms(second, expected):
    world, assets = opened(), (BOND, BOND_ACROSS, SHARE, CASH, OTHER_CASH)
    trades = [with_legs(world, [leg("broker", "bob", asset, 1)]) for asset in assets]
    start_ms = at(TODAY, 15, 59, second)
    run(world, start_ms - 1)
    world.do([Issue(asset, BROKER, 1) for asset in assets], "issuer", "icbc", "cmbc", at_ms=start_ms)
    world.wait_until(start_ms + 19)
    assert count_settled(world, trades) == expected
    world.wait_until(start_ms + 20)
    assert count_settled(world, trades) == 5


def with_parts(count, last_ms=TEN_MS):
    """Dave owes Bob 100 bonds, and has delivered so many singly. The last part has settled just now."""
    world = opened()
    allow_parts(world, "dave", "bob")
    trade(world, "dave", "bob", 100)
    for left in reversed(range(count)):
        credit(world, 1, at_ms=last_ms - 10_000 * left - 1)
        world.wait_until(world.now_ms + 1)
    assert world.free("bob", BOND) == 1_000 + count
    return world


@pytest.mark.parametrize(("parts", "pause_ms"), [(15, 0), (16, 1_000), (17, 2_000)])
def test_a_trade_pauses_for_a_second_more_after_each_part_from_the_16th_on(parts, pause_ms):
    world = with_parts(parts)
    credit(world, 1, at_ms=world.now_ms + 1)
    if pause_ms:
        run(world, TEN_MS + pause_ms - 1)
        assert world.free("dave", BOND) == 1
    world.wait_until(world.now_ms + 1)
    assert world.free("dave", BOND) == 0


@pytest.mark.parametrize(
    ("arriving", "is_urgent", "expected"), [(1, False, False), (84, False, False), (85, False, True), (1, True, True)]
)
def test_a_worse_rank_takes_no_units_that_a_paused_trade_needs(arriving, is_urgent, expected):
    world, made = with_parts(16), instruct("dave", dvp("dave", "carol", 1), "carol", calendar="TARGET")
    operations = [made, affirm(made, "carol"), SetPriority(made.id, DAVE, is_urgent), Issue(BOND, DAVE, arriving)]
    world.do(operations, "dave", "carol", "issuer", at_ms=world.now_ms + 1)
    assert settled(world, made.id, until_ms=TEN_MS + 999) == [expected]
    assert (settled(world, made.id), world.free("dave", BOND)) == ([expected], 0)


@pytest.mark.parametrize(
    ("rules_version", "page", "rank", "waits"),
    [
        pytest.param(10, 3, "second", True, id="all pauses fit a page"),
        pytest.param(10, 2, "second", True, id="the better rank is beyond the page"),
        pytest.param(9, 2, "second", False, id="version 9"),
        pytest.param(10, 2, "first", False, id="the best rank"),
    ],
)
def test_a_paused_trade_keeps_its_rank_among_many_pauses(rules_version, page, rank, waits, monkeypatch):
    """Three trades are paused. The one that is read last has high priority, and is older than the new trade."""
    world, trades = with_pauses(3, rules_version, monkeypatch)
    monkeypatch.setattr(pauses, "PAGE_ROWS", page)
    made = instruct("dave", dvp("dave", "carol", 1), "carol", calendar="TARGET")
    priorities = [SetPriority(each, DAVE, True) for each in (made.id, *[max(trades)] * (rank == "second"))]
    operations = [made, affirm(made, "carol"), *priorities, Issue(BOND, DAVE, 1)]
    world.do(operations, "dave", "carol", "issuer", at_ms=world.now_ms + 1)
    assert settled(world, made.id, until_ms=world.now_ms + 500) == [not waits]


@pytest.mark.parametrize(("older", "waits"), [(2, False), (3, True)])
def test_a_trade_waits_and_keeps_its_rank_if_it_can_read_neither_all_pauses_nor_all_better_ranks(
    older, waits, monkeypatch
):
    """The better ranks are not paused, and lack units."""
    world, _ = with_pauses(3, 10, monkeypatch)
    monkeypatch.setattr(pauses, "PAGE_ROWS", 2)
    monkeypatch.setattr(pauses, "MAX_AHEAD", 2)
    large = [trade(world, "dave", "carol", 500) for _ in range(older)]
    world.do([SetPriority(each, DAVE, True) for each in large], "dave", at_ms=world.now_ms + 1)
    made = instruct("dave", dvp("dave", "carol", 1), "carol", calendar="TARGET")
    operations = [made, affirm(made, "carol"), SetPriority(made.id, DAVE, True), Issue(BOND, DAVE, 1)]
    world.do(operations, "dave", "carol", "issuer", at_ms=world.now_ms + 1)
    assert settled(world, made.id, until_ms=world.now_ms + 500) == [not waits]
    assert settled(world, made.id, until_ms=CUT_OFF_MS + 1) == [True]


def with_pauses(count, rules_version, monkeypatch):
    """Dave has delivered one bond of each of so many trades with Bob. Each then pauses for a minute."""
    monkeypatch.setattr(pauses, "UNPACED_PARTS", 1)
    monkeypatch.setattr(pauses, "PAUSE_STEP_MS", 60_000)
    world, trades = opened(rules_version=rules_version), []
    run(world, CUT_OFF_MS - 150_000)
    allow_parts(world, "dave", "bob")
    for _ in range(count):
        trades.append(trade(world, "dave", "bob", 100))
        world.do([SetPriority(trades[-1], DAVE, True), Issue(BOND, DAVE, 1)], "dave", "issuer", at_ms=world.now_ms + 1)
        run(world, world.now_ms + 100)
        world.do(SetPriority(trades[-1], DAVE, False), "dave", at_ms=world.now_ms + 1)
    assert world.free("bob", BOND) == 1_000 + count
    return world, trades


def test_a_pause_ends_at_the_cut_off():
    world = with_parts(17, CUT_OFF_MS - 500)
    credit(world, 5, at_ms=world.now_ms + 1)
    run(world, CUT_OFF_MS - 1)
    assert world.free("dave", BOND) == 5
    world.wait_until(CUT_OFF_MS)
    assert world.free("dave", BOND) == 0


# Floods


@pytest.mark.parametrize(
    ("count", "time_ms", "tried"),
    [
        (32, TEN_MS, 32),
        (33, TEN_MS, 32),
        (34, CUT_OFF_MS - 120_000, 32),
        (34, CUT_OFF_MS - 119_999, 34),
    ],
)
def test_short_trades_give_way_to_32_further_tasks_until_two_minutes_before_the_cut_off(count, time_ms, tried):
    world = opened()
    run(world, time_ms - 1_001)
    trades = many(world, count)
    world.wait_until(time_ms)
    assert count_in(Settlement.FAILING, world, trades) == tried
    run(world, time_ms + 2_000)
    assert count_in(Settlement.FAILING, world, trades) == count


def test_a_trade_that_its_units_just_cover_does_not_give_way():
    world = opened()
    credit(world, 10, "carol")
    sales = [(seller, "bob", dvp(seller, "bob", 1, 1), "TARGET") for seller in ["carol"] * 10 + ["dave"] * 70]
    trades = agreed(world, sales)
    world.wait_until(world.now_ms + 1)
    assert count_settled(world, trades[:10]) == 10


# Committed units


def with_venue():
    world = opened()
    grants = [AuthoriseVenue(each, SSE, True) for each in (ALICE, DAVE, BROKER)]
    world.do([SetVenue(account("csdc"), BOND, SSE, True), *grants], "csdc", "alice", "dave", "broker")
    return world


def at_venue(world, seller, buyer, units):
    world.do(made := instruct("sse", dvp(seller, buyer, units, 100), origin=Origin.VENUE, calendar="TARGET"), "sse")
    return made.id


@pytest.mark.parametrize(("cash", "expected"), [(39, False), (40, True)])
def test_committed_money_counts_towards_the_credit_that_wakes_a_trade(cash, expected):
    world = with_venue()
    world.do([Issue(CASH, BROKER, 60), ReserveUnits(SSE, BROKER, CASH, 60)], "icbc", "sse")
    purchase = at_venue(world, "alice", "broker", 10)
    settled(world)
    credit(world, cash, "broker", CASH)
    assert settled(world, purchase) == [expected]


def test_a_trade_brings_its_committed_units_into_a_group():
    world = with_venue()
    world.do([Issue(BOND, DAVE, 100), CommitUnits(DAVE, SSE, BOND, 100)], "issuer", "dave")
    trades = [at_venue(world, "dave", "broker", 100), trade(world, "broker", "bob", 100)]
    assert (settled(world, *trades), world.holding("dave", BOND).total) == ([True, True], 0)


@pytest.mark.parametrize(("top_up", "expected"), [(69, False), (70, True)])
def test_a_circle_settles_once_one_side_can_pay_in_full(top_up, expected):
    """The nets are zero, but every leg moves in full. The broker has the bonds, and Dave 30 of the price of 100."""
    world = opened()
    world.do([Issue(BOND, BROKER, 100), Issue(CASH, DAVE, 30)], "issuer", "icbc")
    trades = [trade(world, *sides, 100) for sides in (("broker", "dave"), ("dave", "broker"))]
    assert settled(world, *trades) == [False, False]
    credit(world, top_up, "dave", CASH)
    assert settled(world, *trades) == [expected] * 2


@pytest.mark.parametrize(("bonds", "expected"), [(100, [True, False, False]), (200, [True, True, True])])
def test_a_group_waits_behind_an_older_covered_trade(bonds, expected):
    world = opened()
    trades = [trade(world, *sides, 100) for sides in (("dave", "carol"), ("dave", "broker"), ("broker", "bob"))]
    settled(world)
    credit(world, bonds)
    assert settled(world, *trades) == expected
