"""Which rivals hold a queued trade back, and the edges of pauses and floods (protocol/settlement-queue.md).

It is Monday at 9:00 in a real-time market that cuts off at 16:00. Dave, the broker and the dealer have nothing.
"""

import pytest

from p2pledger.market.features.settlement.queue import pauses, serving
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import ReserveUnits
from p2pledger.primitives.market.fails import AllowPartial, SetPriority
from p2pledger.primitives.market.instructions import AuthoriseVenue, Origin, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.features.settlement.fails import BOB, CSDC, DAVE, SSE, run
from tests.market.features.settlement.queued import opened, settled, trade
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, state

BROKER, DEALER = account("broker"), account("dealer")
CUT_OFF_MS = at(TODAY, 16, ms=999)
VENUE = SetVenue(CSDC, BOND, SSE, True), *(AuthoriseVenue(each, SSE, True) for each in (DAVE, BOB, BROKER))
NAMES = "bob", "carol", "dave", "broker", "dealer", "sse", "csdc", "issuer", "icbc"


def sell(world, buyer, legs, name="TARGET"):
    made = instruct("dave", legs, buyer, calendar=name)
    world.do([made, affirm(made, buyer)], "dave", buyer)
    return made.id


def credit(world, units, at_ms=None):
    world.do(Issue(BOND, DAVE, units), "issuer", at_ms=at_ms)


def is_first(world, bonds):
    """The dealer's newer purchase of 10 bonds waits for its money, which arrives with these bonds for Dave.

    Return whether it settles.
    """
    purchase = sell(world, "dealer", dvp("dave", "dealer", 10, 100)[::-1])
    settled(world)
    world.do([Issue(BOND, DAVE, bonds), Issue(CASH, DEALER, 100)], "issuer", "icbc")
    return settled(world, purchase) == [True]


@pytest.mark.parametrize(
    ("older", "bonds", "expected"),
    [
        pytest.param([5], 14, False, id="one unit is missing for both"),
        pytest.param([5], 15, True, id="enough for both"),
        pytest.param([5, 5], 19, False, id="one unit is missing for all three"),
        pytest.param([5, 5], 20, True, id="enough for all three"),
        pytest.param([5, 16], 15, True, id="the second is not covered"),
        pytest.param([5, 10], 15, False, id="the second is covered"),
    ],
)
def test_a_purchase_leaves_the_bonds_that_older_covered_sales_need(older, bonds, expected):
    world = opened()
    for units in older:
        trade(world, "dave", "bob", units)
    assert is_first(world, bonds) == expected


@pytest.mark.parametrize(("bonds", "expected"), [(15, True), (14, False)])
def test_a_newer_sale_holds_no_purchase_back(bonds, expected):
    """The purchase ranks between a sale of 5 bonds and one of 9."""
    world = opened()
    older = trade(world, "dave", "bob", 5)
    purchase = sell(world, "dealer", dvp("dave", "dealer", 10, 100)[::-1])
    newer = trade(world, "dave", "carol", 9)
    settled(world)
    world.do([Issue(BOND, DAVE, bonds), Issue(CASH, DEALER, 100)], "issuer", "icbc")
    assert settled(world, older, purchase, newer) == [True, expected, not expected]


@pytest.mark.parametrize("is_older_urgent_in_cash", [False, True])
def test_the_older_trade_goes_first_if_two_priorities_contradict_each_other(is_older_urgent_in_cash):
    """Dave sells twice to the dealer. The bonds and the money arrive together, and suffice for one trade."""
    world = opened()
    older = sell(world, "dealer", dvp("dave", "dealer", 10, 100))
    newer = sell(world, "dealer", dvp("dave", "dealer", 10, 99)[::-1])
    by_cash, by_bonds = (older, newer) if is_older_urgent_in_cash else (newer, older)
    world.do([SetPriority(by_cash, DEALER, True), SetPriority(by_bonds, DAVE, True)], "dealer", "dave")
    settled(world)
    world.do([Issue(BOND, DAVE, 10), Issue(CASH, DEALER, 100)], "issuer", "icbc")
    assert settled(world, older, newer) == [True, False]


@pytest.mark.parametrize(("bonds", "expected"), [(10, [True, False, False]), (20, [True, True, True])])
def test_a_group_leaves_the_bonds_that_an_older_sale_needs(bonds, expected):
    """The broker has no money. It buys 10 bonds from Dave, and sells them to Carol."""
    world = opened()
    older = trade(world, "dave", "bob", 10)
    group = sell(world, "broker", dvp("dave", "broker", 10, 100)[::-1]), trade(world, "broker", "carol", 10, 101)
    settled(world)
    credit(world, bonds)
    assert settled(world, older, *group) == expected


# Pauses


@pytest.fixture
def paced(monkeypatch):
    """A trade pauses after its first part already. Dave and Bob allow parts, and Dave owes Bob 100 bonds."""
    monkeypatch.setattr(pauses, "UNPACED_PARTS", 1)
    world = opened()
    world.do([AllowPartial(DAVE, True), AllowPartial(BOB, True)], "dave", "bob")
    trade(world, "dave", "bob", 100)
    return world


def deliver_part(world, time_ms, units=1):
    credit(world, units, time_ms - 1)
    world.wait_until(time_ms)


@pytest.mark.parametrize(("arriving", "delivered"), [(98, 1), (99, 100)])
def test_after_a_part_at_the_cut_off_only_the_whole_rest_settles_that_day(arriving, delivered, paced):
    """Alice's sale to Dave is agreed in the block of the cut-off, and counts as of then."""
    credit(paced, 1, CUT_OFF_MS - 1)
    made = instruct("alice", [leg("alice", "dave", BOND, arriving)], "dave", calendar="TARGET")
    paced.do([made, affirm(made, "dave")], "alice", "dave", at_ms=CUT_OFF_MS)
    assert paced.free("bob", BOND) == 1_001
    assert (settled(paced, made.id), paced.free("bob", BOND)) == ([True], 1_000 + delivered)


@pytest.mark.parametrize(("ms", "waits"), [(998, True), (1_000, False)])
def test_a_worse_rank_waits_for_the_end_of_a_pause(ms, waits, paced):
    """A new sale to Carol arrives with one bond during the pause, or with 100 after it."""
    deliver_part(paced, at(TODAY, 10))
    made = instruct("dave", dvp("dave", "carol", 1), "carol", calendar="TARGET")
    arriving = Issue(BOND, DAVE, 1 if waits else 100)
    paced.do([made, affirm(made, "carol"), arriving], "dave", "carol", "issuer", at_ms=at(TODAY, 10, ms=ms))
    assert settled(paced, made.id) == [not waits]
    assert (paced.free("dave", BOND), paced.free("bob", BOND)) == (0, 1_002 if waits else 1_100)


@pytest.mark.parametrize(("cut_off", "carols"), [(600, 1), (601, 0)])
def test_a_pause_in_another_market_holds_no_trade_beyond_its_own_cut_off(cut_off, carols, paced):
    """The pause lasts from 10:00:00.500 for a second."""
    paced.do(calendar("EARLY", settlement=540, cut_off=cut_off, real_time=True), "operator")
    deliver_part(paced, at(TODAY, 10, ms=500))
    made = instruct("dave", dvp("dave", "carol", 1), "carol", calendar="EARLY")
    paced.do([made, affirm(made, "carol"), Issue(BOND, DAVE, 1)], "dave", "carol", "issuer", at_ms=paced.now_ms + 1)
    settled(paced)
    assert (paced.free("carol", BOND), paced.free("bob", BOND)) == (carols, 1_002 - carols)


# Long queues


@pytest.mark.parametrize("change", ["a credit", "a priority", "nothing"])
def test_a_search_over_several_pages_finds_the_oldest_covered_trades(change, monkeypatch):
    """Pages have two entries. Three large sales are older than three small ones."""
    monkeypatch.setattr(serving, "FEW_ENTRIES", 1)
    monkeypatch.setattr(serving, "PAGE_ENTRIES", 2)
    world = opened()
    large = [trade(world, "dave", "bob", 50) for _ in range(3)]
    small = [trade(world, "dave", "bob", 1) for _ in range(3)]
    settled(world)
    credit(world, 2)
    operations = {"a credit": [Issue(BOND, DAVE, 50)], "a priority": [SetPriority(large[2], DAVE, True)]}
    if change != "nothing":
        world.do(operations[change], "issuer", "dave", at_ms=world.now_ms + 1)
    assert settled(world, *large, *small) == [change == "a credit", False, False, True, True, False]


@pytest.mark.parametrize("order", [1, -1])
def test_a_holding_serves_each_market_at_its_own_time(order):
    """Dave's bonds arrive before the settlement times of both gross markets."""
    world, hours = opened(real_time=False), (("EARLY", 600), ("LATE", 660))[::order]
    world.do([calendar(name, settlement=minute) for name, minute in hours], "operator")
    sales = {name: sell(world, "bob", dvp("dave", "bob", 1), name) for name, _ in hours}
    run(world, at(TODAY + 1, 9))
    credit(world, 2)
    run(world, at(TODAY + 1, 9, 30))
    assert scheduled(world, DueKind.SERVE_QUEUE) == [at(TODAY + 1, 10)]
    assert settled(world, sales["EARLY"], sales["LATE"], until_ms=at(TODAY + 1, 10, 30)) == [True, False]


# Floods


@pytest.mark.parametrize(
    ("obstacle", "gives_way"),
    [("short", True), ("hold", True), ("frozen", True), ("short, committed", False), ("frozen, committed", False)],
)
def test_a_short_or_frozen_trade_with_committed_units_does_not_give_way_in_a_backlog(obstacle, gives_way):
    world = opened(real_time=False, due_per_block=1)
    made = instruct("sse", dvp("dave", "bob"), origin=Origin.VENUE, calendar="TARGET")
    operations = [*VENUE, Issue(BOND, DAVE, 5 if "short" in obstacle else 10)]
    operations += [ReserveUnits(SSE, DAVE, BOND, 5)] * ("committed" in obstacle) + [made]
    operations += [SetHold(made.id, BOB, True)] * (obstacle == "hold")
    operations += [by_authority(power=Power.FREEZE, account=DAVE, asset=BOND)] * ("frozen" in obstacle)
    world.do(operations, *NAMES, "regulator", "court")
    crowd(world, at(TODAY, 14, ms=-1), 3)
    while state(world, made.id).due_kind == DueKind.SETTLE:
        world.wait_until(max(at(TODAY, 14), world.now_ms + 1))
    assert state(world, made.id).settlement is (Settlement.PENDING if gives_way else Settlement.FAILING)
    run(world, at(TODAY, 14, 1))
    assert state(world, made.id).settlement is Settlement.FAILING


# The last cut-off


@pytest.mark.parametrize(("arriving", "ms", "status"), [(10, 0, "settled"), (10, 1, "settled"), (9, 0, "open")])
def test_a_trade_is_tried_up_to_the_last_millisecond_of_its_twentieth_business_day(arriving, ms, status):
    """The priority has it tried in the next block in any case."""
    world, last_ms = opened(real_time=False), at(TODAY + 28, 16, ms=999)
    sale = trade(world, "dave", "bob", 10)
    run(world, last_ms - 2)
    world.do([Issue(BOND, DAVE, arriving), SetPriority(sale, DAVE, True)], "issuer", "dave", at_ms=last_ms - 1 + ms)
    world.wait_until(last_ms + ms)
    assert (state(world, sale).is_open, world.free("bob", BOND)) == (
        status == "open",
        1_000 if status == "open" else 1_010,
    )
    run(world, at(TODAY + 29, 14))
    assert state(world, sale).rule == ("not settled in time: LACK" if status == "open" else "")
