"""First attempts in a backlog, and what a failing trade waits on (docs/reference/protocol/settlement.md, The queue).

It is Monday at 9:00. The market opens at 8:00, has its settlement time at 14:00 and cuts off at 16:00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.queue.listing import missed_start_ms
from p2pledger.market.features.settlement.queue.rows import DeferredAttempt, WaitByRank, queued_trade
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.fails import AllowPartial, SetPriority
from p2pledger.primitives.market.instructions import Affirm, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Allocate, Effect, RoleNumber, SetPermission
from tests.market.authority import by_authority
from tests.market.features.netting import house
from tests.market.features.parties.customers import BROKER, with_customer
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, CSDC, DAVE, SSE, agreed, run
from tests.market.features.settlement.queued import opened, settled, trade
from tests.market.features.settlement.schedule import crowd
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, state

CUT_OFF_MS = at(TODAY, 16, ms=999)
BAR = SetPermission(account("operator"), "bar", Effect.DENY, RoleNumber.ANYBODY, BOB, (Affirm.code,))


def waits(world):
    """Return the free balance for which each holding's entry waits."""
    return {key[1:49]: entry.needed for key, entry in world.books.rows(WaitByRank)}


# Backlogs


@pytest.fixture
def gross():
    return opened(real_time=False, due_per_block=1)


def attempt_in_backlog(world, identifier):
    """Make blocks until the trade's first task has run, and return its row."""
    crowd(world, at(TODAY, 14, ms=-1), 2)
    while state(world, identifier).due_kind == DueKind.SETTLE:
        world.wait_until(max(at(TODAY, 14), world.now_ms + 1))
    return state(world, identifier)


def test_an_unaffirmed_trade_gives_way_for_up_to_a_minute_and_counts_for_no_firm(gross):
    made = instruct("sse", dvp(), origin=Origin.VENUE, calendar="TARGET")
    gross.do([SetVenue(CSDC, BOND, SSE, True), made], "csdc", "sse")
    row = attempt_in_backlog(gross, made.id)
    assert row.due_ms == gross.now_ms + 1 + int.from_bytes(made.id[:2]) % 60_000
    assert (row.settlement, [*gross.books.rows(DeferredAttempt)]) == (Settlement.PENDING, [])


def test_a_locked_trade_does_not_give_way_although_its_seller_has_no_free_units(gross):
    sale = trade(gross, "alice", "bob", 1_000)
    gross.do(lock(sale, "alice"), "alice")
    assert attempt_in_backlog(gross, sale).settlement is Settlement.SETTLED


@pytest.mark.parametrize(("is_urgent", "status"), [(False, Settlement.PENDING), (True, Settlement.FAILING)])
def test_a_short_trade_gives_way_unless_a_priority_has_queued_it(is_urgent, status, gross):
    sale = trade(gross, "dave", "bob", 10)
    gross.do(SetPriority(sale, DAVE, is_urgent), "dave")
    assert attempt_in_backlog(gross, sale).settlement is status


@pytest.mark.parametrize(("units", "needed"), [(1_001, 1), (1_000, 1_001)], ids=["short", "frozen"])
def test_a_consent_to_parts_lowers_the_need_of_a_short_trade_but_not_of_a_frozen_one(units, needed, gross):
    sale = trade(gross, "alice", "bob", units)
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=BOND)
    gross.do([AllowPartial(ALICE, True), freeze], "alice", "regulator", "court")
    assert (attempt_in_backlog(gross, sale).settlement, waits(gross)) == (Settlement.PENDING, {BOND + ALICE: needed})


# What a trade waits on


@pytest.mark.parametrize(("legs", "holdings"), [(16, 2), (17, 1)])
def test_a_trade_with_parts_waits_on_each_short_holding_up_to_16_legs(legs, holdings):
    world = opened()
    world.do([AllowPartial(DAVE, True), AllowPartial(BROKER, True)], "dave", "broker")
    payments = [leg("broker", "dave", CASH, 10)] * (legs - 1)
    agreed(world, [("dave", "broker", [leg("dave", "broker", BOND, 10), *payments], "TARGET")])
    settled(world)
    assert list(waits(world)) == sorted([BOND + DAVE, CASH + BROKER][:holdings])


def test_units_that_a_customer_gives_up_bring_a_part_without_a_credit():
    world = with_customer(opened())
    world.do([AllowPartial(BROKER, True), AllowPartial(BOB, True)], "broker", "bob")
    trade(world, "broker", "bob", 500, 500)
    world.do(Allocate(BROKER, CAROL, b"", BOND, 400), "broker")
    settled(world)
    assert world.free("bob", BOND) == 1_400


@pytest.mark.parametrize(("ms", "cost"), [(-1, 3), (0, 2)], ids=["before the cut-off", "as of the cut-off"])
def test_only_an_attempt_before_the_cut_off_has_a_pass_completed_for_its_barred_side(ms, cost):
    """The attempt costs its two legs, and the task after the cut-off 1."""
    world, made = opened(), instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do([made, affirm(made, "bob"), BAR], "alice", "bob", "operator", at_ms=CUT_OFF_MS + ms)
    assert sum(world.wait_until(each).due.cost for each in range(world.now_ms + 1, CUT_OFF_MS + 2)) == cost


# Changed hours


def missed_start(world, identifier):
    block = replace(world.place, time_ms=world.now_ms)
    return missed_start_ms(world.books, block, state(world, identifier), queued_trade(world.books, identifier))


def test_earlier_hours_bring_no_first_attempt_forward_for_a_priority():
    world = opened(real_time=False)
    sale = trade(world, "alice", "bob", 10)
    world.do([SetPriority(sale, ALICE, True), calendar(settlement=660, cut_off=720)], "alice", "operator")
    assert missed_start(world, sale) is None
    assert settled(world, sale, until_ms=at(TODAY, 13)) == [False]


def test_new_evening_hours_do_not_requeue_a_netted_trade():
    world = house.house(NettingMode.BOTH, bob={CASH: 1_000})
    sale = house.trade(world, "alice", "bob")
    run(world, at(TODAY, 17))
    evening = calendar(house.NET, by="sse", opening=18 * 60, settlement=19 * 60, cut_off=20 * 60)
    world.do([Issue(BOND, ALICE, 10), evening], "issuer", "sse")
    assert missed_start(world, sale) is None


@pytest.mark.parametrize(("cut_off", "expected"), [(945, None), (944, at(TODAY, 15))])
def test_a_trade_is_requeued_for_new_hours_only_if_its_review_lies_after_their_cut_off(cut_off, expected):
    """A rule stops it at 14:00, so its review is due at 15:45. The market then reopens at 15:00."""
    world, made = opened(), instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do([made, affirm(made, "bob"), BAR], "alice", "bob", "operator", at_ms=at(TODAY, 14))
    world.do(calendar(opening=900, settlement=900, cut_off=cut_off, real_time=True), "operator")
    assert missed_start(world, made.id) == expected


def test_a_trade_that_has_failed_at_the_cut_off_has_not_missed_that_day():
    world = opened()
    run(world, CUT_OFF_MS - 1_001)
    sale = trade(world, "dave", "bob", 10)
    world.wait_until(CUT_OFF_MS)
    assert missed_start(world, sale) is None
