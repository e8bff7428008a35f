"""Trades keep their ranks while a queue is served over several turns (docs/reference/protocol/settlement-queue.md).

It is Monday at 9:00 in a real-time market. Dave, the broker and the dealer have nothing.
A turn has one step, and the next turn follows after 20 ms.
"""

import pytest

from p2pledger.market.features.settlement.queue import pauses, serving, turns
from p2pledger.market.features.settlement.queue.rows import StoppedDelivery, queued_trade
from p2pledger.market.features.settlement.queue.stopped import recheck_before_ms, requeue_untried
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import ReserveUnits
from p2pledger.primitives.market.fails import AllowPartial, SetPriority
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Origin, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from tests.market.features.parties.customers import BROKER, with_customer
from tests.market.features.settlement.fails import BOB, CSDC, DAVE, SSE, run
from tests.market.features.settlement.queued import many, opened, settled, trade
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, state

DEALER = account("dealer")
TEN_MS, CUT_OFF_MS = at(TODAY, 10), at(TODAY, 16, ms=999)
NAMES = "alice", "bob", "carol", "dave", "broker", "dealer", "issuer", "icbc", "sse", "csdc"


@pytest.fixture
def world(monkeypatch):
    monkeypatch.setattr(turns, "TURN_STEPS", 1)
    return opened()


def agreement(seller, buyer, legs, name="TARGET"):
    made = instruct(seller, legs, buyer, calendar=name)
    return [made, affirm(made, buyer)]


def agree(world, *terms):
    world.do(operations := agreement(*terms), *NAMES)
    return operations[0].id


def first_turn(world, *operations, time_ms=TEN_MS):
    run(world, time_ms - 1)
    world.do(operations, *NAMES, at_ms=time_ms)
    world.wait_until(time_ms + 1)


def has_settled(world, identifier):
    return state(world, identifier).settlement is Settlement.SETTLED


# Rivals


@pytest.fixture
def busy(world):
    """The first turn of Dave's bonds goes to his oldest sale, of one bond."""
    trade(world, "dave", "bob", 1)
    return world


def goes_at_once(world, bonds, *operations):
    """Return whether the dealer's purchase of 10 bonds settles as soon as its money and Dave's bonds arrive."""
    purchase = agree(world, "dave", "dealer", dvp("dave", "dealer", 10, 100)[::-1])
    first_turn(world, Issue(BOND, DAVE, 1 + bonds), Issue(CASH, DEALER, 100), *operations)
    return has_settled(world, purchase)


@pytest.mark.parametrize(("ahead", "expected"), [(15, True), (16, False)])
def test_more_than_15_trades_ahead_are_assumed_to_need_all_units(ahead, expected, busy):
    many(busy, ahead)
    assert goes_at_once(busy, 1_000) == expected


@pytest.mark.parametrize(("legs", "expected"), [(16, True), (17, False)])
def test_a_trade_of_over_16_legs_is_assumed_to_need_all_units(legs, expected, busy):
    agree(busy, "dave", "bob", [leg("dave", "bob", BOND, 1)] * legs)
    assert goes_at_once(busy, 1_000) == expected


@pytest.mark.parametrize("is_held", [False, True])
def test_an_older_sale_that_has_just_been_held_needs_no_units(is_held, busy):
    older = agree(busy, "dave", "bob", [leg("dave", "bob", BOND, 10)])
    assert goes_at_once(busy, 10, SetHold(older, BOB, is_held)) == is_held


@pytest.mark.parametrize(("is_funded", "bonds", "expected"), [(True, 19, False), (True, 20, True), (False, 10, True)])
def test_an_older_sale_whose_buyer_has_only_committed_money_needs_its_units(is_funded, bonds, expected, busy):
    venue = SetVenue(CSDC, BOND, SSE, True), AuthoriseVenue(DAVE, SSE, True), AuthoriseVenue(BROKER, SSE, True)
    money = [Issue(CASH, BROKER, 100), ReserveUnits(SSE, BROKER, CASH, 100)] * is_funded
    older = instruct("sse", dvp("dave", "broker", 10, 100), origin=Origin.VENUE, calendar="TARGET")
    busy.do([*venue, *money, older], *NAMES)
    assert goes_at_once(busy, bonds) == expected


def test_a_priority_in_one_of_two_scarce_holdings_does_not_overtake_an_older_trade(busy):
    older = trade(busy, "dave", "dealer", 10, 99)
    newer = agree(busy, "dave", "dealer", dvp("dave", "dealer", 10, 100)[::-1])
    busy.do(SetPriority(newer, DEALER, True), "dealer")
    first_turn(busy, Issue(BOND, DAVE, 11), Issue(CASH, DEALER, 100))
    assert settled(busy, older, newer) == [True, False]


def test_a_purchase_leaves_the_money_that_an_older_one_needs_however_many_bonds_arrive(busy):
    trade(busy, "dave", "dealer", 10, 99)
    assert not goes_at_once(busy, 1_000)


def test_a_priority_in_both_scarce_holdings_overtakes_an_older_trade(world):
    first = trade(world, "dave", "bob", 1)
    older = agree(world, "dave", "dealer", dvp("dave", "dealer", 10, 100)[::-1])
    newer = trade(world, "dave", "dealer", 10, 99)
    world.do([SetPriority(first, DAVE, True), SetPriority(newer, DAVE, True), SetPriority(newer, DEALER, True)], *NAMES)
    first_turn(world, Issue(BOND, DAVE, 11), Issue(CASH, DEALER, 100))
    assert settled(world, older, newer) == [False, True]


# Groups


@pytest.mark.parametrize(("bonds", "expected"), [(19, False), (20, True)])
def test_a_new_group_leaves_the_units_of_an_older_sale_whose_turn_is_still_to_come(bonds, expected, busy):
    older, purchase = trade(busy, "dave", "bob", 10), trade(busy, "dave", "broker", 10)
    first_turn(busy, Issue(BOND, DAVE, 1 + bonds), *agreement("broker", "carol", dvp("broker", "carol", 10, 100)))
    assert settled(busy, older, purchase) == [True, expected]


def test_a_trade_that_is_covered_alone_joins_no_group(world):
    """The first turn of the broker's money goes to an older payment."""
    agree(world, "broker", "bob", [leg("broker", "bob", CASH, 1)])
    purchase, sale = trade(world, "alice", "broker", 10), agreement("broker", "carol", dvp("broker", "carol", 10, 100))
    first_turn(world, Issue(CASH, BROKER, 101), *sale)
    assert not has_settled(world, purchase)
    assert settled(world, purchase, sale[0].id) == [True, True]


@pytest.mark.parametrize("is_real_time", [True, False])
def test_a_trade_whose_market_has_left_real_time_joins_no_group(is_real_time, world):
    world.do(calendar("OTHER", real_time=True), "operator")
    purchase = agree(world, "alice", "broker", dvp("alice", "broker", 10, 100), "OTHER")
    world.do(calendar("OTHER", real_time=is_real_time), "operator")
    assert settled(world, purchase, trade(world, "broker", "carol", 10)) == [is_real_time] * 2


@pytest.mark.parametrize(
    ("there", "back", "has", "top_up", "expected"),
    [
        pytest.param((5, 6), (6, 5), (BROKER, 1), 4, False, id="the first leg lacks one"),
        pytest.param((5, 6), (6, 5), (BROKER, 1), 5, True, id="the first leg is covered"),
        pytest.param((5, 1), (5, 1), (DAVE, 1), 3, False, id="only the second leg is covered"),
        pytest.param((5, 1), (5, 1), (DAVE, 1), 4, True, id="then the first is covered too"),
    ],
)
def test_a_circle_settles_once_a_credit_lets_its_first_leg_move(there, back, has, top_up, expected, world):
    """Dave and the broker swap bonds for money and back, each in two deliveries."""
    world.do([Issue(BOND, *has), Issue(CASH, DAVE, 9)], *NAMES)
    trades = [
        agree(world, seller, buyer, [*(leg(seller, buyer, BOND, each) for each in units), leg(buyer, seller, CASH, 9)])
        for seller, buyer, units in (("dave", "broker", there), ("broker", "dave", back))
    ]
    world.block()
    assert world.wait_until(world.now_ms + 1_000).due.cost == 0
    world.do(Issue(BOND, DAVE, top_up), "issuer")
    assert settled(world, *trades) == [expected] * 2


# Searches


@pytest.fixture
def paged(world, monkeypatch):
    """A step reads two entries, unless only one is covered."""
    monkeypatch.setattr(serving, "FEW_ENTRIES", 1)
    monkeypatch.setattr(serving, "PAGE_ENTRIES", 2)
    return world


def sales(world, *units):
    """Enter deliveries free of payment, which wait on Dave's bonds alone."""
    return [agree(world, "dave", "bob", [leg("dave", "bob", BOND, each)]) for each in units]


def test_a_credit_during_a_search_goes_to_the_oldest_trade_that_it_covers(paged):
    trades = sales(paged, 50, 50, 1, 1)
    first_turn(paged, Issue(BOND, DAVE, 1))
    paged.do(Issue(BOND, DAVE, 49), "issuer", at_ms=TEN_MS + 5)
    assert settled(paged, *trades) == [True, False, False, False]


def test_a_priority_during_a_search_is_served_first(paged):
    trades = sales(paged, 50, 50, 1, 1, 1)
    first_turn(paged, Issue(BOND, DAVE, 1))
    paged.do(SetPriority(trades[3], DAVE, True), "dave", at_ms=TEN_MS + 5)
    assert settled(paged, *trades) == [False, False, False, True, False]


@pytest.mark.parametrize("passed", [0, 1])
def test_a_trade_that_allows_parts_after_a_search_has_passed_it_keeps_its_rank(passed, paged):
    trades = sales(paged, 50, 50, 1, 1, 1)
    first_turn(paged, Issue(BOND, DAVE, 1))
    consents = [AllowPartial(each, True, trades[passed], BOND) for each in (DAVE, BOB)]
    paged.do(consents, "dave", "bob", at_ms=TEN_MS + 5)
    assert (settled(paged, *trades), paged.free("bob", BOND)) == ([False] * 5, 1_001)


@pytest.mark.parametrize("has_priority", [False, True])
@pytest.mark.parametrize(("early_ms", "expected"), [(40, [False, True]), (20, [True, False])])
def test_an_older_trade_whose_market_opens_during_a_search_is_served_first(early_ms, expected, has_priority, paged):
    """Its market settles at 10:00. Meanwhile Dave may give priority to a trade that waits until 11:00."""
    paged.do([calendar("TEN", settlement=600), calendar("ELEVEN", settlement=660)], "operator")
    older = agree(paged, "dave", "bob", dvp("dave", "bob", 1), "TEN")
    _, newer = sales(paged, 50, 1)
    later = agree(paged, "dave", "bob", dvp("dave", "bob", 1), "ELEVEN")
    start_ms = at(TODAY + 1, 10) - early_ms
    first_turn(paged, Issue(BOND, DAVE, 1), time_ms=start_ms)
    paged.do(SetPriority(later, DAVE, has_priority), "dave", at_ms=start_ms + 5)
    assert settled(paged, older, newer) == expected


@pytest.mark.parametrize("units", [(30, 50), (50, 30)])
def test_after_a_fruitless_search_the_smallest_shortfall_wakes_the_queue(units, paged):
    """Two covered sales wait for another market's settlement time."""
    paged.do(calendar("GROSS"), "operator")
    waiting = [agree(paged, "dave", "bob", dvp("dave", "bob", 1), "GROSS") for _ in range(2)]
    trades = sales(paged, *units)
    first_turn(paged, Issue(BOND, DAVE, 2), time_ms=at(TODAY + 1, 10))
    assert settled(paged, *waiting, *trades) == [False] * 4
    paged.do(Issue(BOND, DAVE, 28), "issuer")
    assert settled(paged, *trades) == [each == 30 for each in units]


def test_the_turn_that_the_last_block_brings_counts_as_of_the_cut_off(world):
    [sale] = sales(world, 1)
    first_turn(world, Issue(BOND, DAVE, 1), time_ms=CUT_OFF_MS)
    assert has_settled(world, sale)


# Stopped trades


def stopped_sales(world, count):
    """Bob is barred from so many purchases of four legs each. They are tried at 10:00:10."""
    made = [each for _ in range(count) for each in agreement("alice", "bob", [leg("alice", "bob", BOND, 1)] * 4)]
    bar = SetPermission(account("operator"), "bar", Effect.DENY, RoleNumber.ANYBODY, BOB, (Affirm.code,))
    world.do([*made, bar], "operator", *NAMES, at_ms=TEN_MS + 9_999)
    world.wait_until(TEN_MS + 10_000)


@pytest.mark.parametrize(("count", "before_ms", "legs"), [(1, 10_000, 0), (1, 10_001, 4), (9, 10_001, 32)])
def test_one_attempt_requeues_32_legs_of_the_stopped_trades_that_were_tried_earlier(count, before_ms, legs, world):
    stopped_sales(world, count)
    assert requeue_untried(world.books, world.place, [BOND + account("alice")], TEN_MS + before_ms) == legs


@pytest.mark.parametrize(("changed_ms", "expected_ms"), [(0, 0), (20_000, 20_001)], ids=["no change", "a change"])
def test_stopped_trades_are_tried_again_after_each_change_and_in_each_minute(changed_ms, expected_ms, world):
    stopped_sales(world, 1)
    if changed_ms:
        world.do(SetVenue(CSDC, BOND, SSE, True), "csdc", at_ms=TEN_MS + changed_ms)
    assert recheck_before_ms(world.books, world.place, bytes(32)) == TEN_MS + expected_ms


# Pauses


@pytest.fixture
def pausing(monkeypatch):
    """Turns have their usual length. Everybody allows parts, and a trade pauses after its first."""
    monkeypatch.setattr(pauses, "UNPACED_PARTS", 1)
    world = opened()
    world.do([AllowPartial(each, True) for each in (DAVE, BOB, BROKER, DEALER)], *NAMES)
    return world


@pytest.mark.parametrize(("arriving", "delivered"), [(98, 1), (99, 100)])
def test_after_a_part_at_the_cut_off_a_buyer_with_the_exact_price_waits_for_all_bonds(arriving, delivered, pausing):
    pausing.do(Issue(CASH, DEALER, 100), "icbc")
    agree(pausing, "dave", "dealer", dvp("dave", "dealer", 100, 100)[::-1])
    pausing.do(Issue(BOND, DAVE, 1), "issuer", at_ms=CUT_OFF_MS - 1)
    pausing.do(agreement("alice", "dave", [leg("alice", "dave", BOND, arriving)]), *NAMES, at_ms=CUT_OFF_MS)
    settled(pausing)
    assert pausing.free("dealer", BOND) == delivered


def test_after_a_part_at_the_cut_off_a_seller_of_its_customers_units_waits_for_the_next_day_without_a_pause(pausing):
    sale = trade(with_customer(pausing), "broker", "bob", 100)
    run(pausing, CUT_OFF_MS - 2)
    pausing.do(Issue(BOND, BROKER, 1), "issuer", at_ms=CUT_OFF_MS - 1)
    pausing.wait_until(CUT_OFF_MS)
    assert (pausing.free("bob", BOND), queued_trade(pausing.books, sale).from_ms) == (1_001, CUT_OFF_MS + 1)
    assert not any(pausing.books.rows(StoppedDelivery))


def test_a_trade_among_many_that_are_paused_until_the_cut_off_keeps_its_rank(pausing, monkeypatch):
    monkeypatch.setattr(pauses, "PAGE_ROWS", 1)
    older, newer = sales(pausing, 100, 100)
    first_turn(pausing, Issue(BOND, DAVE, 1), time_ms=CUT_OFF_MS - 500)
    first_turn(pausing, SetPriority(newer, DAVE, True), Issue(BOND, DAVE, 1), time_ms=CUT_OFF_MS - 400)
    sale = agreement("dave", "carol", dvp("dave", "carol", 1))
    first_turn(pausing, *sale, Issue(BOND, DAVE, 1), time_ms=CUT_OFF_MS - 300)
    assert (settled(pausing, older, newer, sale[0].id), pausing.free("bob", BOND)) == ([False] * 3, 1_003)
