"""The searches for rivals, pauses and a holding's next trade (docs/reference/protocol/settlement-queue.md).

It is Monday at 9:00 in a real-time market. Dave and the dealer have nothing.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.queue import pauses, serving, turns
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.fails import AllowPartial, SetPriority
from p2pledger.primitives.market.instructions import Cancel
from tests.market.features.settlement.fails import BOB, DAVE, run
from tests.market.features.settlement.queued import opened, settled
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, state

TEN_MS, TOMORROW_MS = at(TODAY, 10), at(TODAY + 1, 10)
NAMES = "bob", "carol", "dave", "dealer", "issuer", "icbc", "operator"


def sell(world, buyer, legs, *further, name="TARGET", is_urgent=False):
    """Dave agrees a trade in the next millisecond. A number stands for so many bonds free of payment."""
    made = instruct("dave", [leg("dave", buyer, BOND, legs)] if isinstance(legs, int) else legs, buyer, calendar=name)
    priority = [SetPriority(made.id, DAVE, True)] * is_urgent
    world.do([made, affirm(made, buyer), *priority, *further], *NAMES, at_ms=world.now_ms + 1)
    world.wait_until(world.now_ms + 1)
    return made.id


def first_turn(world, time_ms, *operations):
    run(world, time_ms - 1)
    world.do(operations, *NAMES, at_ms=time_ms)
    world.wait_until(time_ms + 1)


# Rivals


@pytest.fixture
def slow(monkeypatch):
    """A turn has one step, and the next turn follows after 20 ms."""
    monkeypatch.setattr(turns, "TURN_STEPS", 1)
    return opened()


@pytest.mark.parametrize(
    ("older", "newer", "expected"),
    [
        pytest.param([], [5], True, id="a newer sale"),
        pytest.param([5], [], False, id="an older sale"),
        pytest.param([[leg("dave", "bob", BOND, 1)] * 17], [], True, id="an older one of 17 legs that is not covered"),
    ],
)
def test_only_older_covered_sales_hold_a_purchase_back(older, newer, expected, slow):
    """Of Dave's 16 bonds, the first turn takes one, and his next sale needs five. The dealer buys ten."""
    for each in 1, 5, *older:
        sell(slow, "bob", each)
    purchase = sell(slow, "dealer", dvp("dave", "dealer", 10, 100)[::-1])
    for each in newer:
        sell(slow, "bob", each)
    first_turn(slow, TEN_MS, Issue(BOND, DAVE, 16), Issue(CASH, account("dealer"), 100))
    assert (state(slow, purchase).settlement is Settlement.SETTLED) == expected


# The next trade


@pytest.fixture
def paged(slow, monkeypatch):
    """A step reads two entries, unless only one is covered. The market TEN settles gross at 10:00."""
    monkeypatch.setattr(serving, "FEW_ENTRIES", 1)
    monkeypatch.setattr(serving, "PAGE_ENTRIES", 2)
    slow.do(calendar("TEN", settlement=600), "operator")
    return slow


def search(world, time_ms):
    return serving.find_head(world.books, replace(world.place, time_ms=time_ms), BOND + DAVE)


def begin_search(world, early_ms):
    """One bond arrives shortly before the market TEN opens. The first step passes a sale there, and a large one."""
    older, _, newer = sell(world, "bob", 1, name="TEN"), sell(world, "bob", 50), sell(world, "bob", 1)
    first_turn(world, TOMORROW_MS - early_ms, Issue(BOND, DAVE, 1))
    return older, newer


@pytest.mark.parametrize(("late_ms", "expected"), [(19, [False, True]), (20, [True, False])])
def test_a_turn_that_runs_late_gives_way_to_an_older_trade_whose_market_has_opened(late_ms, expected, paged):
    older, newer = begin_search(paged, 40)
    paged.wait_until(TOMORROW_MS - 20 + late_ms)
    assert settled(paged, older, newer) == expected


@pytest.mark.parametrize(("ms", "position"), [(-1, 1), (0, 0)])
def test_a_search_starts_again_only_when_the_market_of_a_passed_trade_has_opened(ms, position, paged):
    trades = begin_search(paged, 20)
    assert search(paged, TOMORROW_MS + ms).head.instruction == trades[position]


@pytest.mark.parametrize(("ms", "is_found"), [(-1, False), (0, True)])
def test_a_covered_trade_is_no_rival_before_its_market_opens(ms, is_found, paged):
    sell(paged, "bob", 1, name="TEN")
    first_turn(paged, at(TODAY + 1, 9), Issue(BOND, DAVE, 1))
    assert (search(paged, TOMORROW_MS + ms).head is not None) == is_found


def test_a_new_search_forgets_the_shortfall_of_a_cancelled_trade(paged):
    *_, large = sell(paged, "bob", 1, name="TEN"), sell(paged, "bob", 1, name="TEN"), sell(paged, "bob", 50)
    first_turn(paged, at(TODAY + 1, 9), Issue(BOND, DAVE, 2))
    settled(paged)
    paged.do([Cancel(large, DAVE), Cancel(large, BOB)], *NAMES)
    assert search(paged, paged.now_ms).queue.threshold == U64_MAX


# Pauses


@pytest.fixture
def pausing(monkeypatch):
    """It is 10:00. Dave and Bob allow parts, and a trade pauses for a minute after its first.

    A page has two pauses, and two better ranks are read.
    """
    for name, value in {"UNPACED_PARTS": 1, "PAUSE_STEP_MS": 60_000, "PAGE_ROWS": 2, "MAX_AHEAD": 2}.items():
        monkeypatch.setattr(pauses, name, value)
    world = opened()
    world.do([AllowPartial(DAVE, True), AllowPartial(BOB, True)], *NAMES, at_ms=TEN_MS)
    return world


def pause_sales(world, *markets):
    """Dave delivers one of 100 bonds to Bob in each of these markets. These sales end with normal priority."""
    for name in markets:
        sale = sell(world, "bob", 100, Issue(BOND, DAVE, 1), name=name, is_urgent=True)
        world.do(SetPriority(sale, DAVE, False), "dave", at_ms=world.now_ms + 1)
    assert world.free("dave", BOND) == 0


def takes_next_bond(world, buyer="carol", units=1, **terms):
    before = world.free(buyer, BOND)
    sell(world, buyer, units, Issue(BOND, DAVE, 1), **terms)
    settled(world, until_ms=world.now_ms + 100)
    return world.free(buyer, BOND) > before


@pytest.mark.parametrize(("paused", "expected"), [(1, True), (2, True), (3, False)])
def test_many_better_ranks_hold_a_trade_back_only_among_more_than_a_page_of_pauses(paused, expected, pausing):
    pause_sales(pausing, *["TARGET"] * paused)
    for _ in range(3):
        sell(pausing, "carol", 500, is_urgent=True)
    assert takes_next_bond(pausing, is_urgent=True) == expected


@pytest.mark.parametrize(("ahead", "expected"), [(2, True), (3, False)])
def test_the_rest_of_a_trade_does_not_count_among_the_ranks_ahead_of_its_part(ahead, expected, pausing):
    pause_sales(pausing, *["TARGET"] * 3)
    for _ in range(ahead):
        sell(pausing, "carol", 500, is_urgent=True)
    assert takes_next_bond(pausing, "bob", 100, is_urgent=True) == expected


def test_a_better_rank_that_waits_for_its_settlement_time_is_not_paused(pausing):
    pause_sales(pausing, *["TARGET"] * 3)
    pausing.do(calendar("GROSS"), "operator")
    sell(pausing, "carol", 1, name="GROSS", is_urgent=True)
    assert takes_next_bond(pausing, is_urgent=True)


@pytest.mark.parametrize(("last", "expected"), [("EARLY", False), ("TARGET", True)])
def test_pauses_that_outlast_a_trades_cut_off_hide_no_pause_that_ends_by_it(last, expected, pausing, monkeypatch):
    """The market EARLY cuts off at 10:01, which ends its own pause."""
    monkeypatch.setattr(pauses, "MAX_AHEAD", 3)
    pausing.do(calendar("EARLY", settlement=540, cut_off=601, real_time=True), "operator")
    pause_sales(pausing, "TARGET", "TARGET", last)
    assert takes_next_bond(pausing, name="EARLY") == expected
