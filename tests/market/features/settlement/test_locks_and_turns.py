"""Locked, held and unaffirmed trades beside the queue, and groups that a rule stops (docs/market/settlement-queue.md).

It is Monday at 9:00. The market opens at 8:00, has its settlement time at 14:00 and cuts off at 16:00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.holders import sum_of
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.market.features.settlement.queue import pauses, turns
from p2pledger.market.features.settlement.queue.rows import queued_trade
from p2pledger.market.features.settlement.queue.stopped import recheck_before_ms
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.features.settlement.settling.gridlock import resolve_gridlock
from p2pledger.market.features.settlement.timing.outages import is_lost
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import Affirm, Origin, SetHold
from p2pledger.primitives.market.instruments import SetHolderRules, SetVenue
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.names import AssetKind
from tests.market.authority import by_authority, release
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    announce,
    carry_out,
    reorganise,
    with_outturns,
)
from tests.market.features.netting import house
from tests.market.features.parties.customers import BROKER, with_customer
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import ALICE, CSDC, DAVE, SSE, run
from tests.market.features.settlement.queued import opened, settled, trade
from tests.market.features.settlement.sides import with_venue
from tests.market.market_world import BOND, CASH, SHARE, World, account, founded, with_money
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, marked, matched, state

NAMES = "alice", "bob", "carol", "dave", "broker", "issuer", "icbc", "sse", "csdc", "operator", "regulator", "court"
OPERATOR, TEN_MS = account("operator"), at(TODAY, 10)


def agreement(seller, buyer, legs, name="TARGET", **terms):
    made = instruct(seller, legs, buyer, calendar=name, **terms)
    return [made, affirm(made, buyer)]


def agree(world, *terms, **more):
    world.do(operations := agreement(*terms, **more), *NAMES)
    return operations[0].id


def has_settled(world, identifier):
    return state(world, identifier).settlement is Settlement.SETTLED


# Locks


@pytest.mark.parametrize(("earlier", "expected"), [(500, "ok"), (501, "not_permitted")])
def test_an_earlier_trade_between_both_deliverers_counts_once_against_a_venues_lock(earlier, expected):
    world, later = with_venue(), instruct("sse", dvp(quantity=500), origin=Origin.VENUE, settle_day=TODAY + 2)
    matched(world, dvp(quantity=earlier), settle_day=TODAY + 1)
    world.do(later, "sse")
    assert world.judged(lock(later.id, "sse"), "sse")[0] == expected


def test_an_earlier_trade_that_lacks_its_sellers_own_units_bars_a_lock():
    world = with_customer(opened(), 400)
    world.do(Issue(BOND, BROKER, 500), "issuer")
    trade(world, "broker", "bob", 850)
    later = trade(world, "broker", "alice", 100, day=TODAY + 1)
    world.refuse("not_permitted", lock(later, "alice"), "alice")


def test_a_deliverer_locks_its_own_units_while_an_upgrade_lists_the_open_instructions():
    world = opened(real_time=False, rules_version=4)
    sale = agree(world, "alice", "bob", [leg("alice", "bob", BOND, 10)])
    world.rules_version = 10
    assert world.block(world.signed(lock(sale, "alice"), "alice"))[0].succeeded


def test_a_receiver_can_lock_in_a_networks_first_block():
    world, delivery = World(), agreement("alice", "bob", [leg("alice", "bob", BOND, 10)], "")
    bonds = Define(BOND, AssetKind.SECURITY, 0, account("issuer"), "Bond"), Issue(BOND, ALICE, 10)
    world.block(*(world.signed(each, *NAMES) for each in (*bonds, delivery, lock(delivery[0].id, "bob"))))
    assert state(world, delivery[0].id).is_locked


@pytest.mark.parametrize(("ppm", "expected"), [(20, "ok"), (19, "holder_limit")])
def test_a_lock_checks_the_buyers_share_of_an_outturn(ppm, expected):
    """The buyer of 70 shares also gets 20 of the spin-off's million."""
    world = with_outturns(founded())
    sale = matched(world, [leg("alice", "bob", SHARE, 70)], settle_day=TODAY + 2)
    reorganise(world, MANDATORY["spin_off"])
    world.do(SetHolderRules(CSDC, NEW_SHARE, most_share_ppm=ppm), "csdc")
    assert world.judged(lock(sale, "alice"), "alice")[0] == expected


def test_a_charge_that_stays_owed_no_longer_counts_towards_its_payees_limit():
    world, court = opened(real_time=False), account("court")
    world.do([Transfer(ALICE, DAVE, CASH, 50_000), SetHolderRules(account("icbc"), CASH, most_holders=9)], *NAMES)
    made = marked(instruct("alice", [*dvp(), leg("alice", "court", CASH, 5)], "bob", calendar="TARGET"), 2)
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=CASH, catches_later=True)
    before = sum_of(world.books, CASH, court)
    world.do([made, affirm(made, "bob"), lock(made.id, "alice"), freeze], *NAMES)
    assert sum_of(world.books, CASH, court) != before
    assert (settled(world, made.id, until_ms=at(TODAY, 14)), sum_of(world.books, CASH, court)) == ([True], before)


def test_a_locked_trade_does_not_wait_for_a_stopped_one():
    world = opened()
    world.do(calendar("GROSS", settlement=600), "operator")
    world.do(lock(locked := agree(world, "alice", "carol", dvp("alice", "carol", 600), "GROSS"), "alice"), "alice")
    trade(world, "alice", "bob", 500, day=TODAY)
    deny(world, "bob", Affirm)
    world.do(Issue(BOND, ALICE, 100), "issuer")
    settled(world)
    world.do(Transfer(ALICE, DAVE, BOND, 1), "alice")
    run(world, TEN_MS - 1)
    assert (world.wait_until(TEN_MS).due.cost, has_settled(world, locked)) == (2, True)


def test_a_change_in_the_last_block_does_not_reach_beyond_the_cut_off():
    world, cut_off_ms = opened(), at(TODAY, 16, ms=999)
    trade(world, "alice", "bob", 10, day=TODAY + 1)
    deny(world, "bob", Affirm)
    run(world, cut_off_ms + 86_400_000 - 1)
    world.do(SetVenue(CSDC, BOND, SSE, True), "csdc", at_ms=world.now_ms + 1)
    assert recheck_before_ms(world.books, replace(world.place, cut_off_ms=world.now_ms), bytes(32)) == world.now_ms


# A busy holding


@pytest.fixture
def slow(monkeypatch):
    """A turn has one step, and the next turn follows after 20 ms. The market GROSS settles at 10:00."""
    monkeypatch.setattr(turns, "TURN_STEPS", 1)
    world = opened()
    world.do([calendar("GROSS", settlement=600), Issue(BOND, DAVE, 10), SetVenue(CSDC, BOND, SSE, True)], *NAMES)
    return world


def older_sales(world):
    return [agree(world, "dave", "carol", [leg("dave", "carol", BOND, units)]) for units in (20, 30)]


def fund_older_sales(world, *operations, time_ms=TEN_MS):
    """Dave has just enough bonds for the older sales, and the first turn serves one of them."""
    run(world, time_ms - 2)
    world.do([Issue(BOND, DAVE, 50 - world.free("dave", BOND)), *operations], *NAMES, at_ms=time_ms - 1)
    world.wait_until(time_ms)


def test_a_locked_trade_joins_no_queue(slow):
    slow.do(lock(locked := agree(slow, "dave", "bob", dvp("dave"), "GROSS"), "dave"), "dave")
    older = older_sales(slow)
    fund_older_sales(slow)
    assert [has_settled(slow, each) for each in (locked, *older)] == [True, True, False]


def test_an_unaffirmed_trade_joins_no_queue(slow):
    older_sales(slow)
    slow.do(made := instruct("sse", dvp("dave"), origin=Origin.VENUE, calendar="GROSS"), "sse")
    fund_older_sales(slow)
    assert (state(slow, made.id).reason, queued_trade(slow.books, made.id)) == ("NMAT", None)


def test_a_new_hold_is_recorded_without_waiting_for_older_sales(slow):
    older_sales(slow)
    purchase = agree(slow, "dave", "broker", dvp("dave", "broker", 10, 100)[::-1])
    fund_older_sales(slow, SetHold(purchase, BROKER, True))
    assert state(slow, purchase).reason == "PREA"


def test_a_locked_trade_settles_after_a_quarantine_without_waiting_for_older_sales(slow):
    quarantine = Quarantine(account("regulator"), CASH, True, bytes(32), LockedTrades.HOLD)
    older = older_sales(with_money(slow, attested=10**9))
    locked = agreement("dave", "bob", dvp("dave"))
    slow.do([*locked, lock(locked[0].id, "dave"), quarantine], *NAMES)
    fund_older_sales(slow, Quarantine(account("regulator"), CASH, False, bytes(32)))
    assert [has_settled(slow, each) for each in (locked[0].id, *older)] == [True, True, False]


def test_a_review_that_joins_the_queue_notes_the_outage_before_it(slow):
    older = older_sales(slow)
    run(slow, at(TODAY, 17))
    slow.do(Issue(BOND, DAVE, 40), "issuer")
    slow.wait_until(at(TODAY + 2, 9))
    assert settled(slow, *older) == [True, True]
    assert is_lost(slow.books, require_calendar(slow.books, "TARGET"), TODAY + 1)


def test_a_seller_that_is_short_after_a_freeze_answers_for_a_trade_that_its_cycle_removed():
    world, freeze = house.house(alice={BOND: 10}, bob={CASH: 1_000}), by_authority(power=Power.FREEZE, account=ALICE)
    sale = house.trade(world, "alice", "bob")
    world.do(freeze, *NAMES)
    run(world, at(TODAY, 15))
    assert state(world, sale).reason == "SBLO"
    world.do([release(freeze), Transfer(ALICE, DAVE, BOND, 1)], *NAMES)
    assert (settled(world, sale), state(world, sale).reason) == ([False], "LACK")


# Groups


def test_a_paused_trade_searches_for_a_group_only_after_its_pause(monkeypatch):
    """The broker has the money for one of 100 bonds, and has sold the other 99 in one piece."""
    monkeypatch.setattr(pauses, "UNPACED_PARTS", 1)
    world = opened()
    world.do([AllowPartial(ALICE, True), AllowPartial(BROKER, True), Issue(CASH, BROKER, 1)], *NAMES)
    trades = trade(world, "broker", "carol", 99, 99), trade(world, "alice", "broker", 100, 100)
    assert settled(world, *trades, until_ms=world.now_ms + 999) == [False, False]
    assert settled(world, *trades) == [True, True]


def test_a_group_checks_the_permissions_of_a_gathered_trade():
    world = opened()
    sale = trade(world, "broker", "carol", 10)
    deny(world, "carol", Affirm)
    assert settled(world, sale, trade(world, "alice", "broker", 10)) == [False, False]


def test_a_search_does_not_try_a_group_that_lacks_its_own_trade():
    """Dave's purchase and his sale of shares cover each other, but Carol is barred. He then sells too many bonds."""
    world = opened()
    agree(world, "dave", "carol", [leg("dave", "carol", SHARE, 10), leg("carol", "dave", CASH, 100)])
    deny(world, "carol", Affirm)
    agree(world, "alice", "dave", [leg("alice", "dave", SHARE, 10), *dvp("alice", "dave", 10, 100)])
    settled(world)
    agree(world, "dave", "bob", [leg("dave", "bob", BOND, 500)])
    assert world.wait_until(world.now_ms + 1).due.cost == 1 + 2 * 4


def test_a_locked_trade_that_fails_outside_the_hours_searches_for_no_group():
    """Bob's sale would bring Alice bonds, but she lacks its price."""
    world = opened()
    trade(world, "bob", "alice", 10, 10**6)
    locked = trade(world, "alice", "carol", 1_000, day=TODAY + 1)
    world.do([lock(locked, "alice"), by_authority(power=Power.FREEZE, account=account("carol"))], *NAMES)
    world.wait_until(at(TODAY + 1, 17))
    assert (state(world, locked).reason, resolve_gridlock(world.books, world.place, locked, world.now_ms)) == (
        "SBLO",
        0,
    )


@pytest.mark.parametrize(("is_closed", "cost"), [(False, 4), (True, 0)])
def test_no_group_is_sought_while_a_split_has_closed_the_register(is_closed, cost):
    """The broker's sale brings too little for its purchase. The search costs 4 for each gathered trade."""
    world = opened(due_per_block=1)
    for seller, buyer, cash in ("broker", "bob", 99), ("alice", "broker", 100):
        last = agree(world, seller, buyer, [leg(seller, buyer, SHARE, 10), leg(buyer, seller, CASH, cash)])
    terms = announce(world, MANDATORY["split"])
    if is_closed:
        carry_out(world, terms, Step.CHECK)
    assert resolve_gridlock(world.books, world.place, last, world.now_ms) == cost


@pytest.mark.parametrize(("legs", "expected"), [(16, "ok"), (17, "bad_part")])
def test_a_consent_to_parts_names_a_trade_of_at_most_16_legs(legs, expected):
    world = founded()
    sale = matched(world, [*dvp(), *[leg("bob", "alice", CASH, 1)] * (legs - 2)], settle_day=TODAY + 1)
    assert world.judged(AllowPartial(ALICE, True, sale, BOND), "alice")[0] == expected
