"""The whole effect of delayed closes, direct sides, and defaults under orders (docs/market/netting.md).

The market's cycles close at 10:00 and 14:00, and it cuts off at 16:00. It is 9:00 on a Monday.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.needed import EVERY_SUBJECT, Need
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.market.features.netting.cycles import CycleRow, Phase
from p2pledger.market.features.netting.defaults import DefaultRow
from p2pledger.market.features.netting.guarantees import Guarantee, GuaranteeSum
from p2pledger.market.features.netting.retention import needs_of_default
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.rows import Processing
from p2pledger.market.holdings.due import Due, DueItem, DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.fails import AuthorisePenalties
from p2pledger.primitives.market.instructions import Cancel, SetHold
from p2pledger.primitives.market.netting import DeclareDefault, side_id
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.responses.matching import NOVATED
from p2pledger.primitives.responses.netting import NettingMarket
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, carry_out, with_outturns
from tests.market.features.instruments.suspensions import suspend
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
    read,
    run,
    run_until,
    trade,
    traded,
)
from tests.market.features.obligations.obligations import debts
from tests.market.features.orders.stops import REGULATORS, stopped
from tests.market.features.settlement import fails
from tests.market.interplay.delays import Faults
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, affirm, at, dvp, instruct, leg, lock, marked, state

ALICE, BOB, CAROL, DEALER = map(account, ("alice", "bob", "carol", "dealer"))


def first_cycle(world):
    return next(world.books.rows(CycleRow))[1]


def guarantees(world):
    return {key[17:49]: row.cost for key, row in world.books.rows(Guarantee)}


def freeze(owner=BOB):
    return by_authority(power=Power.FREEZE, account=owner, asset=CASH)


def declare_default(world, member=BOB):
    world.do(DeclareDefault(member, NET), "sse", "dealer")
    run(world, 0)


def shares(units, price):
    return [leg("alice", "bob", SHARE, units), leg("bob", "alice", CASH, price)]


# The time of a close


def test_a_cash_cycle_waits_for_the_next_business_day_if_its_own_is_closed():
    world = capped(1_000)
    trade(world, "alice", "bob")
    run(world, 0)
    world.do(CloseDay(SSE, NET, TODAY, "storm"), "sse")
    run(world)
    assert (first_cycle(world).due_ms, world.free("alice", CASH)) == (at(TODAY + 1, 10), 0)
    run(world, at(TODAY + 1, 10))
    assert (first_cycle(world).phase, world.free("alice", CASH)) == (Phase.CLOSED, 1_000)


@pytest.mark.parametrize(
    ("resumed_ms", "closing_ms"),
    [
        pytest.param(at(TODAY, 11), at(TODAY, 12), id="an hour"),
        pytest.param(at(TODAY, 15, 30), at(TODAY, 15, 59, ms=999), id="until a minute before the cut-off"),
        pytest.param(at(TODAY, 16, ms=999), at(TODAY, 16, ms=999), id="at the cut-off"),
        pytest.param(at(TODAY, 16, 0, 1), at(TODAY, 17, 0, 1), id="an hour after the cut-off"),
    ],
)
def test_debtors_have_time_to_fund_a_cash_cycle_after_a_market_wide_stop(resumed_ms, closing_ms):
    world = capped(1_000)
    trade(world, "alice", "bob")
    run(world, 0)
    stopped(world, resumed_ms - 1)
    world.pass_days((closing_ms + 1_000 - world.now_ms) / at(1))
    assert (first_cycle(world).closing.time_ms, world.free("alice", CASH)) == (closing_ms, 1_000)


def test_a_security_that_is_suspended_during_the_close_is_not_paid_in():
    world = house(due_per_block=1, alice={BOND: 10}, bob={CASH: 1_000})
    sale = trade(world, "alice", "bob")
    run_until(world, Phase.PAYING_IN)
    suspend(world, BOND)
    run(world)
    assert (is_settled(world, sale), first_cycle(world).removed) == (False, 1)
    assert (world.free("alice", BOND), world.free("bob", CASH)) == (10, 1_000)


def test_a_creditor_whose_share_of_a_shortfall_is_nothing_has_no_claim():
    world = capped(999)
    trade(world, "alice", "bob", 1, 999)
    trade(world, "carol", "bob", 1, 1)
    run(world, 0)
    run(world)
    assert (losses(world, "bob"), world.free("alice", CASH), world.free("carol", CASH)) == ({ALICE: (1, 1, 0)}, 999, 1)


# Guarantees


@pytest.mark.parametrize(
    ("by", "is_member", "is_affirmed", "is_guaranteed"),
    [
        ("bob", True, True, True),
        ("bob", True, False, False),
        ("bob", False, True, False),
        ("dealer", False, True, True),
    ],
)
def test_a_direct_trade_with_the_central_counterparty_counts_once_it_fails(by, is_member, is_affirmed, is_guaranteed):
    """Bob has no money for ten bonds at 12.00, which are worth 10.00."""
    world, other = house(central="dealer", dealer={BOND: 10}), "dealer" if by == "bob" else "bob"
    publish(world, BOND, "1")
    join(world, *["bob"] * is_member)
    entered = instruct(by, dvp("dealer", "bob", 10, 1_200), other, calendar=NET)
    world.do([entered, *[affirm(entered, other)] * is_affirmed], "bob", "dealer")
    run(world)
    assert guarantees(world) == ({BOB: 200} if is_guaranteed else {})


@pytest.mark.parametrize(("order", "is_novated"), [("before", False), ("same block", False), ("after", True)])
def test_a_loss_is_guaranteed_only_if_the_trade_is_older_than_an_order_over_the_cover(order, is_novated):
    world, made = cleared(), traded(dvp("alice", "bob", 10, 1_200))
    blocks = {"before": [[freeze()], [made]], "same block": [[made, freeze()]], "after": [[made], [freeze()]]}
    for operations in blocks[order]:
        world.do(operations, "sse", *REGULATORS)
    run(world)
    assert (state(world, made.id).rule == NOVATED, guarantees(world).get(BOB)) == (
        is_novated,
        200 if is_novated else None,
    )


@pytest.mark.parametrize(("is_frozen", "surety"), [(False, (b"", 0)), (True, (BOB, 200))])
def test_the_failing_member_is_surety_for_a_side_whose_cover_an_order_has_reached(is_frozen, surety):
    """Alice sells for 2.00 less than the price, and the central counterparty has no money to settle with her."""
    world = house(central="dealer", alice={BOND: 10, CASH: 300}, bob={CASH: 300})
    join(world, "alice", "bob", cap=300, cover={CASH: 300})
    publish(world, BOND, "1")
    if is_frozen:
        world.do(freeze(ALICE), *REGULATORS)
    trade(world, "alice", "bob", 10, 800)
    run(world)
    [row] = [row for key, row in world.books.rows(Guarantee) if key[17:49] == ALICE]
    assert (row.cost, (row.surety, row.surety_amount)) == (200, surety)


def with_surety():
    """Bob holds a purchase of shares that are worth 2.00 more. Alice's cap bears 0.50 of that, and his the rest."""
    world = house(central="dealer", alice={SHARE: 20, CASH: 50}, bob={CASH: 250})
    join(world, "alice", cap=50, cover={CASH: 50})
    join(world, "bob", cap=250, cover={CASH: 250})
    publish(world, SHARE, "1")
    world.do([made := traded(shares(10, 800)), SetHold(made.id, BOB, True)], "sse", "bob")
    run(world)
    return world


@pytest.mark.parametrize(("price", "sureties"), [(900, [100, 150]), (899, [150])])
def test_above_her_cap_the_surety_bears_the_whole_cost_of_a_further_side(price, sureties):
    world = with_surety()
    world.do([made := traded(shares(10, price)), SetHold(made.id, BOB, True)], "sse", "bob")
    fails.run(world, at(TODAY, 14, 1))
    assert sorted(row.surety_amount for _, row in world.books.rows(Guarantee) if row.surety == BOB) == sureties


def test_a_cancelled_side_is_valued_in_the_units_from_before_a_split():
    """Bob has agreed to pay 12.00 for ten shares that are worth 10.00."""
    world = with_outturns(house(central="dealer", alice={SHARE: 10}, bob={CASH: 300}, dealer={CASH: 1_200}))
    join(world, "alice")
    join(world, "bob", cap=300, cover={CASH: 300})
    publish(world, SHARE, "1")
    world.do(made := traded(shares(10, 1_200)), "sse")
    fails.run(world, at(TODAY, 15))
    side = side_id(made.id, BOB)
    world.do([Cancel(side, BOB), Cancel(side, DEALER)], "bob", "dealer")
    carry_out(world, announce(world, MANDATORY["split"]))
    assert (debts(world), guarantees(world)) == ([(BOB, DEALER, 200)], {})


# Defaults


@pytest.mark.parametrize(
    ("rules", "price", "is_frozen", "claim", "dealers_gain", "owed"),
    [
        pytest.param(10, "0.8", False, (200, 200, 0), 200, [], id="the cover pays"),
        pytest.param(10, "0.6", False, (400, 300, 100), 300, [(BOB, DEALER, 100)], id="the cover is too small"),
        pytest.param(10, "0.8", True, (200, 200, 0), 200, [], id="the claim ranks before a later order"),
        pytest.param(10, "1", False, (0, 0, 0), 0, [], id="no loss"),
        pytest.param(10, "1.2", False, (0, 0, 0), -200, [], id="a gain"),
        pytest.param(9, "0.6", False, (400, 300, 100), 300, [(BOB, DEALER, 100)], id="after the close-out"),
        pytest.param(9, "0.8", True, (200, 0, 200), 0, [(BOB, DEALER, 200)], id="an order after the close-out"),
        pytest.param(9, "1", False, None, 0, [], id="no loss after the close-out"),
        pytest.param(9, "1.2", False, (0, 0, 0), -200, [], id="a gain after the close-out"),
    ],
)
def test_a_defaulters_unpriced_side_is_closed_out_at_its_first_price(
    rules, price, is_frozen, claim, dealers_gain, owed
):
    world = cleared(price="")
    world.rules_version = rules
    side = side_id(trade(world, "alice", "bob"), BOB)
    run(world)
    declare_default(world)
    if is_frozen:
        world.do(freeze(), *REGULATORS)
    publish(world, BOND, price)
    before = world.free("dealer", CASH)
    fails.run(world, at(TODAY, 14, 1))
    assert (state(world, side).processing, guarantees(world)) == (Processing.CANCELLED, {})
    assert (losses(world, "bob").get(DEALER), world.free("dealer", CASH) - before) == (claim, dealers_gain)
    assert (debts(world), list(world.books.rows(GuaranteeSum))) == (owed, [])


def test_the_cover_pays_for_two_unpriced_sides_one_after_the_other():
    world = cleared(price="")
    for _ in range(2):
        trade(world, "alice", "bob")
    run(world)
    declare_default(world)
    publish(world, BOND, "0.8")
    fails.run(world, at(TODAY, 14, 1))
    assert (losses(world, "bob"), debts(world)) == ({DEALER: (400, 300, 100)}, [(BOB, DEALER, 100)])


def test_a_defaulters_locked_side_settles():
    world = cleared()
    side = side_id(trade(world, "alice", "bob", 10, 1_200), BOB)
    run(world)
    world.do([Issue(CASH, BOB, 1_200), lock(side, "bob"), DeclareDefault(BOB, NET)], "icbc", "bob", "dealer")
    fails.run(world, at(TODAY, 14, 1))
    assert (is_settled(world, side), world.free("bob", BOND), losses(world, "bob"), debts(world)) == (True, 10, {}, [])


def members():
    """Bob has 3.00 of cover, there is no central counterparty, and ten bonds are worth 10.00."""
    world = house(alice={BOND: 100}, bob={CASH: 300})
    join(world, "alice")
    join(world, "bob", cover={CASH: 300})
    publish(world, BOND, "1")
    return world


@pytest.mark.parametrize(
    ("older", "simultaneous", "recovered", "owed"),
    [
        pytest.param([1_200], [], 200, 0, id="older"),
        pytest.param([], [1_200], 0, 200, id="in the block of the order"),
        pytest.param([1_100], [1_200], 100, 200, id="both"),
        pytest.param([900], [1_200], 0, 100, id="an older gain"),
        pytest.param([1_200], [900], 100, 0, id="a later gain"),
    ],
)
def test_frozen_cover_pays_only_the_losses_on_older_trades(older, simultaneous, recovered, owed):
    world = members()
    for price in older:
        trade(world, "alice", "bob", 10, price)
    later = [traded(dvp("alice", "bob", 10, price)) for price in simultaneous]
    world.do([*later, freeze()], "sse", *REGULATORS)
    declare_default(world)
    assert (world.free("alice", CASH), world.holding("bob", CASH).total) == (recovered, 300 - recovered)
    assert debts(world) == ([(BOB, ALICE, owed)] if owed else [])


def test_a_default_keeps_all_prices_from_the_day_before_until_it_has_ended():
    def needs():
        [(key, row)] = world.books.rows(DefaultRow)
        return list(needs_of_default(world.books, world.place, key, row))

    world = members()
    world.do(DeclareDefault(BOB, NET), "sse")
    assert needs() == [Need(EVERY_SUBJECT, TODAY - 1)]
    run(world, 0)
    assert needs() == []


def test_a_payee_in_default_gives_no_credit():
    """Alice only receives Bob's payment, so her default does not close the trade out."""
    world = capped()
    made = marked(traded([leg("carol", "bob", BOND, 10), leg("bob", "alice", CASH, 1_000)]))
    world.do([made, DeclareDefault(ALICE, NET)], "sse")
    run(world, 0)
    assert (is_settled(world, made.id), first_cycle(world).entered) == (False, 0)


@pytest.mark.parametrize(
    ("mandate", "cover", "exposure", "recovered", "returned"),
    [(0, 90, 50, 50, 40), (20, 90, 30, 30, 60), (20, 30, 30, 30, 0), (20, 29, 30, 29, 0)],
)
def test_cover_pays_the_part_of_a_penalty_that_the_mandate_has_not(mandate, cover, exposure, recovered, returned):
    """Alice fails to deliver on Monday, which costs her 0.50."""
    world = house(central="dealer", alice={CASH: cover + mandate}, dealer={CASH: 10**6})
    publish(world, BOND, "1")
    rules = replace(fails.RULES, by=SSE, calendar=NET, publishers=(account("auditor"),))
    world.do([rules, *[AuthorisePenalties(ALICE, NET, CASH, mandate)] * bool(mandate)], "sse", "alice")
    join(world, "alice", cover={CASH: cover})
    entered = instruct("dealer", dvp("alice", "dealer", 10_000, 10**6), "alice", calendar=NET)
    world.do([entered, affirm(entered, "alice")], "dealer", "alice")
    fails.run(world, at(TODAY, 17))
    [member] = read(world, NettingMarket, "netting", NET).members
    assert (member.owes, world.free("dealer", CASH)) == (exposure, 10**6 + mandate)
    declare_default(world, ALICE)
    assert (world.free("dealer", CASH), world.free("alice", CASH)) == (10**6 + mandate + recovered, returned)
    assert ([each.paid for _, each in world.books.rows(Penalty)], debts(world)) == ([mandate + recovered], [])


def test_a_default_waits_by_the_minute_for_a_trade_whose_register_is_closed(monkeypatch):
    world = with_outturns(members())
    faults = Faults(monkeypatch, world)
    publish(world, SHARE, "1")
    world.do(made := traded(shares(10, 1_200), settle_day=TODAY + 1), "sse")
    faults.park(announce(world, MANDATORY["split"]), Step.CONVERT_POSITIONS)
    fails.run(world, at(TODAY + 1, 11))
    declare_default(world)
    tasks = [DueItem.of(key) for key, _ in world.books.rows(Due)]
    [retry_ms] = [each.time_ms for each in tasks if each.kind is DueKind.DEFAULT]
    assert (retry_ms - world.now_ms, state(world, made.id).is_open, losses(world, "bob")) == (60_000, True, {})


@pytest.mark.parametrize(("price", "cost"), [("", 0), ("1", 200)])
def test_a_review_costs_the_legs_of_its_side_and_runs_just_before_each_cycle(price, cost):
    world = cleared(price)
    trade(world, "alice", "bob", 10, 1_200)
    run(world)
    assert world.wait_until(at(TODAY, 14) - 2).due.cost == 0
    assert (world.wait_until(at(TODAY, 14) - 1).due.cost, guarantees(world)) == (2 + 2, {BOB: cost})


@pytest.mark.parametrize("due_per_block", [1, 2, 1_024])
def test_a_default_closes_out_each_trade_once_however_small_the_blocks(due_per_block):
    world = house(due_per_block=due_per_block, bob={CASH: 500})
    join(world, "alice")
    join(world, "bob", cover={CASH: 500})
    publish(world, BOND, "1")
    world.do([traded(dvp("alice", "bob", 10, 1_200)) for _ in range(3)], "sse")
    declare_default(world)
    [(_, default)] = world.books.rows(DefaultRow)
    assert (default.closed_out, default.unpriced, default.cursor) == (3, 0, b"")
    assert (losses(world, "bob"), debts(world)) == ({ALICE: (600, 500, 100)}, [(BOB, ALICE, 100)])


@pytest.mark.parametrize("first", [ALICE, BOB], ids=["the gainer first", "the loser first"])
def test_a_trade_between_two_defaulters_is_claimed_once_from_the_losers_cover(first):
    world = members()
    trade(world, "alice", "bob", 10, 1_400)
    world.do([DeclareDefault(first, NET), DeclareDefault(ALICE if first == BOB else BOB, NET)], "sse")
    run(world, 0)
    assert (world.free("alice", CASH), world.holding("bob", CASH).total, debts(world)) == (300, 0, [(BOB, ALICE, 100)])
