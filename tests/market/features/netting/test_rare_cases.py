"""Cycles, guarantees and defaults in rare combinations (docs/market/netting.md).

The market's cycles close at 10:00 and 14:00, and it cuts off at 16:00. It is 9:00 on a Monday.
"""

from dataclasses import replace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.netting import rules
from p2pledger.market.features.netting.cycles import CycleRow, Phase
from p2pledger.market.features.netting.guarantees import Guarantee
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.rows import IsoReason
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.fails import AuthorisePenalties
from p2pledger.primitives.market.instructions import AuthoriseVenue, SetHold
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.netting import DeclareDefault, JoinMarket, NettingMode, WithdrawCover, side_id
from p2pledger.primitives.responses.matching import NOVATED
from tests.market.features.netting.house import (
    NET,
    SSE,
    capped,
    cleared,
    house,
    is_settled,
    join,
    losses,
    publish,
    run,
    run_until,
    trade,
    traded,
)
from tests.market.features.orders.stops import stopped
from tests.market.features.settlement import fails
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account
from tests.market.trading import TODAY, affirm, at, dvp, instruct, leg, marked, state

ALICE, BOB, DEALER = map(account, ("alice", "bob", "dealer"))
FAIL_RULES = replace(fails.RULES, by=SSE, calendar=NET, publishers=(account("auditor"),))


def first_cycle(world):
    return next(world.books.rows(CycleRow))[1]


def entered(world, *legs):
    world.do(made := marked(traded(legs)), "sse")
    return made.id


# Cycles


@pytest.mark.parametrize(("arriving", "settles"), [(9, False), (10, True)])
def test_a_removed_trade_that_is_funded_during_the_last_close_settles_gross_that_day(arriving, settles):
    world = house(due_per_block=1, bob={CASH: 1_000})
    world.wait_until(at(TODAY, 11))
    sale = trade(world, "alice", "bob")
    world.wait_until(at(TODAY, 14))
    run_until(world, Phase.PAYING_OUT)
    world.do(Issue(BOND, ALICE, arriving), "issuer")
    fails.run(world, at(TODAY, 14, 1))
    assert (first_cycle(world).removed, is_settled(world, sale)) == (1, settles)
    assert (world.holding("alice", BOND).locked, world.free("bob", BOND)) == (0, 10 * settles)


def test_a_trade_that_one_holder_limit_keeps_out_of_the_cycle_takes_no_place_under_another():
    """The bond has room for one more holder, and the share for none."""
    world = house(alice={BOND: 20, SHARE: 20}, bob={CASH: 1_000}, carol={CASH: 1_000})
    limits = [
        SetHolderRules(account("csdc"), BOND, most_holders=3),
        SetHolderRules(account("csdc"), SHARE, most_holders=2),
    ]
    world.do(limits, "csdc")
    basket = entered(world, leg("alice", "bob", BOND, 1), leg("alice", "bob", SHARE, 1), leg("bob", "alice", CASH, 1))
    run(world)
    sale = trade(world, "alice", "carol")
    run(world, at(TODAY, 14))
    assert (is_settled(world, basket), is_settled(world, sale), check_invariants(world.version)) == (False, True, [])


# Cash alone is netted


@pytest.mark.parametrize(
    ("resumed_ms", "closing_ms"), [(at(TODAY, 9, 45), at(TODAY, 10, 45)), (at(TODAY, 10, 15), at(TODAY, 11, 15))]
)
def test_a_cash_cycle_stays_open_for_an_hour_after_a_stop_that_ends_before_or_after_its_time(resumed_ms, closing_ms):
    world = capped(1_000)
    trade(world, "alice", "bob")
    run(world, 0)
    stopped(world, resumed_ms - 1)
    fails.run(world, closing_ms - 1)
    assert (first_cycle(world).phase, first_cycle(world).due_ms) == (Phase.OPEN, closing_ms)
    fails.run(world, closing_ms + 1_000)
    assert (first_cycle(world).closing.time_ms, world.free("alice", CASH)) == (closing_ms, 1_000)


@pytest.mark.parametrize(("arriving", "cover_left"), [(1_000, 1_000), (999, 999)])
def test_money_that_arrives_during_the_close_pays_before_the_cover(arriving, cover_left):
    world = house(NettingMode.CASH, due_per_block=1, alice={BOND: 10}, bob={CASH: 1_000})
    join(world, "alice")
    join(world, "bob", cap=1_000, cover={CASH: 1_000})
    trade(world, "alice", "bob")
    run(world, 0)
    run_until(world, Phase.PAYING_IN)
    world.do(Issue(CASH, BOB, arriving), "icbc")
    assert first_cycle(world).phase <= Phase.COVERING
    run(world)
    bob = world.holding("bob", CASH)
    assert (world.free("alice", CASH), bob.free, bob.locked) == (1_000, 0, cover_left)


def test_a_free_delivery_between_members_books_nothing_to_the_cycle():
    world = capped()
    world.do(made := traded([leg("alice", "bob", BOND, 10)]), "sse")
    run(world, 0)
    assert (is_settled(world, made.id), first_cycle(world).entered, first_cycle(world).due_ms) == (True, 0, 0)


@pytest.mark.parametrize(
    ("units", "price", "buyer", "reason"),
    [
        pytest.param(101, 1_000, "bob", IsoReason.LACK, id="the seller is short, and the buyer has room"),
        pytest.param(101, 9_001, "bob", IsoReason.LACK, id="both are short"),
        pytest.param(101, 1_000, "dave", IsoReason.LACK, id="the buyer is no member"),
        pytest.param(100, 9_001, "bob", IsoReason.MONY, id="the buyer has no room"),
    ],
)
def test_securities_are_checked_before_the_cap(units, price, buyer, reason):
    world = capped()
    sale = trade(world, "alice", buyer, units, price)
    run(world)
    assert (state(world, sale).reason, world.free("alice", BOND), first_cycle(world).entered) == (reason, 100, 0)


@pytest.mark.parametrize(("most", "expected"), [(3, "bad_netting"), (4, "ok")])
def test_the_limit_on_members(monkeypatch, most, expected):
    world = capped()
    monkeypatch.setattr(rules, "MAX_MEMBERS", most)
    assert world.judged(JoinMarket(account("dave"), NET, CASH, 0), "dave", "sse")[0] == expected


# The guarantee


def well_covered():
    """Every asset costs 1.00 or 0.01, and the caps would bear each trade. Bob has nothing but his cover."""
    world = house(central="dealer", alice={BOND: 100, CASH: 9_000}, bob={CASH: 5_000}, dealer={CASH: 50_000})
    for asset in (BOND, SHARE, OTHER_CASH):
        publish(world, asset, "1")
    join(world, "alice", "bob", cap=5_000, cover={CASH: 5_000})
    return world


DELIVERY, PAYMENT = dvp()


@pytest.mark.parametrize(
    ("legs", "is_novated"),
    [
        pytest.param([DELIVERY, PAYMENT], True, id="bonds against the money"),
        pytest.param([DELIVERY, leg("bob", "alice", SHARE, 10)], False, id="against shares"),
        pytest.param([leg("alice", "bob", CASH, 10), PAYMENT], False, id="money alone"),
        pytest.param([DELIVERY, PAYMENT, leg("bob", "alice", OTHER_CASH, 1)], False, id="with another money"),
    ],
)
def test_priced_legs_within_the_caps_are_guaranteed_only_as_securities_against_the_markets_money(legs, is_novated):
    world = well_covered()
    world.do(made := traded(legs), "sse")
    run(world)
    assert (state(world, made.id).rule == NOVATED, first_cycle(world).novated) == (is_novated, int(is_novated))


@pytest.mark.parametrize(("is_agreed", "expected"), [(True, (1, 1_000)), (False, (0, 0))])
def test_a_held_trade_is_novated_only_if_the_other_side_has_agreed_to_it(is_agreed, expected):
    world = cleared()
    world.do(AuthoriseVenue(ALICE, SSE, is_agreed), "alice")
    sale = trade(world, "alice", "bob")
    world.do(SetHold(sale, BOB, True), "bob")
    run(world)
    assert (first_cycle(world).novated, world.free("alice", CASH)) == expected


def test_each_attempt_moves_the_expiry_of_a_held_side_20_business_days_ahead():
    world = cleared()
    sale = trade(world, "alice", "bob")
    world.do(SetHold(sale, BOB, True), "bob")
    fails.run(world, at(TODAY + 1, 11))
    assert state(world, side_id(sale, BOB)).expires_ms == at(TODAY + 29, 16, ms=999)


def test_a_direct_trade_with_the_central_counterparty_is_revalued_before_each_cycle():
    world = cleared()
    made = instruct("bob", dvp("dealer", "bob", 10, 1_100), "dealer", calendar=NET)
    world.do([made, affirm(made, "dealer")], "bob", "dealer")
    fails.run(world, at(TODAY, 15))
    publish(world, BOND, "0.9", TODAY + 1)
    fails.run(world, at(TODAY + 1, 11))
    assert [row.cost for _, row in world.books.rows(Guarantee)] == [200]


# Defaults and penalties


def test_a_trade_from_the_block_of_the_declaration_gives_a_claim():
    world = cleared()
    world.do([traded(dvp(price=1_200)), DeclareDefault(BOB, NET)], "sse", "dealer")
    run(world, 0)
    assert losses(world, "bob") == {DEALER: (200, 200, 0)}


def fined(world):
    """Return the paid parts of Alice's penalties, the largest first."""
    return sorted((row.paid for _, row in world.books.rows(Penalty) if row.debtor == ALICE), reverse=True)


def test_cover_that_does_not_suffice_pays_each_penalty_in_turn_and_only_its_unpaid_part():
    """Four trades have cost Alice 0.50 each. Her mandate has paid 0.20, and her cover is 1.20."""
    world = house(central="dealer", alice={CASH: 140}, bob={CASH: 4_000_000})
    publish(world, BOND, "1")
    world.do([FAIL_RULES, AuthorisePenalties(ALICE, NET, CASH, 20)], "sse", "alice")
    join(world, "alice", cap=120, cover={CASH: 120})
    join(world, "bob")
    for _ in range(4):
        trade(world, "alice", "bob", 10_000, 1_000_000)
    fails.run(world, at(TODAY, 17))
    assert fined(world) == [20, 0, 0, 0]
    world.do(DeclareDefault(ALICE, NET), "dealer")
    fails.run(world, at(TODAY, 17, 1))
    assert (fined(world), world.holding("alice", CASH).total) == ([50, 50, 40, 0], 0)


def test_a_penalty_that_is_owed_to_a_non_member_keeps_no_cover():
    world = house(central="dealer", alice={CASH: 100}, bob={CASH: 1_000_000})
    publish(world, BOND, "1")
    world.do(FAIL_RULES, "sse")
    join(world, "alice", cover={CASH: 100})
    trade(world, "alice", "bob", 10_000, 1_000_000)
    fails.run(world, at(TODAY, 17))
    assert fined(world) == [0]
    world.do(WithdrawCover(ALICE, NET, CASH, 100), "alice")
