"""When trades settle without a further call: in real-time markets, and after a late match elsewhere."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.settlement.legacy import reviews
from p2pledger.market.features.settlement.queue.turns import TURN_STEPS
from p2pledger.market.features.settlement.rows import IsoReason, Settlement
from p2pledger.market.holdings.movement import MovedInBulk
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.calendars import CloseDay, HalfDay
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, part_id
from p2pledger.primitives.market.instructions import Cancel, SetHold
from p2pledger.primitives.market.links import AgreeLink, Cross
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.responses.views import InstructionReasons
from tests.market import credit_world
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.servicing import told
from tests.market.features.parties import customers
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, CHAIN, agreed, chain, charges, market, run, sold
from tests.market.market_world import BOND, BOND_ACROSS, CASH, ROLES, SHARE, account, founded, in_bulk, with_money
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, matched, settle, state

OPERATOR = account("operator")


def opened(*, real_time=True, **terms):
    """It is 14:30 in a market that opens at 8:00, has its settlement time at 14:00 and cuts off at 16:00."""
    world = founded(**terms)
    world.do(calendar(real_time=real_time), "operator", at_ms=at(TODAY, 14, 30))
    return world


def idle(world, seconds=2):
    """Return the blocks that an otherwise idle network makes."""
    return world.pass_days(seconds / 86_400)


def is_settled(world, trade):
    return state(world, trade).settlement is Settlement.SETTLED


def freeze(world, **terms):
    order = by_authority(power=Power.FREEZE, account=ALICE, asset=BOND, catches_later=True, **terms)
    world.do(order, "regulator", "court")
    return by_authority(power=Power.RELEASE, lifts=order.id)


def test_a_trade_settles_in_the_block_after_its_match_on_the_bulk_path():
    world = opened()
    for by, other in (("alice", "bob"), ("bob", "alice")):
        side = instruct(by, dvp(), other, calendar="TARGET")
        assert in_bulk(world, side, by)
    matched_ms, [block] = world.now_ms, idle(world)
    assert [type(each) for each in block.due.told] == [MovedInBulk]
    assert state(world, side.id).final.time_ms == matched_ms + 1
    world.do([lock(side.id, "bob"), settle(side.id, "bob")], "bob")
    world.refuse("not_a_participant", settle(side.id, "carol"), "carol")
    assert (world.free("bob", BOND), world.free("alice", CASH)) == (1_010, 51_000)


@pytest.mark.parametrize("is_locked", [False, True])
@pytest.mark.parametrize("is_closed", [False, True])
def test_a_later_trade_settles_at_the_opening(is_locked, is_closed):
    world = opened()
    trade = matched(world, calendar="TARGET", settle_day=TODAY + 1)
    assert "in real time" in told(world, InstructionReasons, "instruction_reasons", trade).why
    if is_locked:
        world.do(lock(trade, "bob"), "bob")
    if is_closed:
        world.do(CloseDay(OPERATOR, "TARGET", TODAY + 1, "Typhoon"), "operator")
    world.pass_days(3)
    assert state(world, trade).final.time_ms == at(TODAY + 1 + is_closed, 8)


@pytest.mark.parametrize("days", [0, 1])
def test_a_held_trade_settles_on_its_release(days):
    world, made = opened(), instruct("alice", dvp(), "bob", calendar="TARGET")
    world.do([made, affirm(made, "bob"), SetHold(made.id, BOB, True)], "alice", "bob")
    idle(world, 2 + days * 86_400)
    assert state(world, made.id).reason is IsoReason.PREA
    world.do(SetHold(made.id, BOB, False), "bob")
    idle(world)
    assert is_settled(world, made.id)


@pytest.mark.parametrize(("real_time", "time"), [(True, (14, 30, 0, 1)), (False, (15, 45, 0, 999))])
def test_the_last_affirmation_counts_as_the_match(real_time, time):
    world, legs = opened(real_time=real_time), [*dvp(), leg("carol", "bob", SHARE, 1)]
    made = instruct("alice", legs, "bob", calendar="TARGET", settle_day=TODAY + 1)
    world.do([made, affirm(made, "bob")], "alice", "bob")
    run(world, at(TODAY + 1, 14, 29, 59))
    assert in_bulk(world, affirm(made, "carol"), "carol")
    world.pass_days(1)
    assert state(world, made.id).final.time_ms == at(TODAY + 1, *time)


def test_a_chain_settles_in_the_block_after_its_cover():
    world = opened()
    trades = agreed(world, chain(CHAIN, SHARE, 1_500))
    assert len(idle(world, 600)) == 1
    world.do(Issue(SHARE, ALICE, 500), "issuer")
    assert len(idle(world, 600)) == 1
    assert all(is_settled(world, each) for each in trades)


def test_cover_after_the_cut_off_settles_at_the_opening_with_one_penalty():
    world = market()
    world.do(calendar(real_time=True), "operator")
    trade = sold(world)
    run(world, at(TODAY, 17))
    world.do(Issue(SHARE, ALICE, 9_000), "issuer")
    world.pass_days(2)
    assert state(world, trade).final.time_ms == at(TODAY + 1, 8)
    assert [each[:3] for each in charges(world)] == [(0, ALICE, 5_000)]


@pytest.mark.slow
@pytest.mark.parametrize("rules_version", [7, 8])
def test_cover_is_found_among_more_holdings_than_a_block_samples(monkeypatch, rules_version):
    monkeypatch.setattr(reviews, "WAITING_PAGE", 5)
    monkeypatch.setattr("p2pledger.market.features.settlement.legacy.waiting.MAX_SAMPLED", 1)
    world, names = opened(rules_version=rules_version), [name for name in ROLES if name != "bob"][:12]
    trades = [agreed(world, chain((name, "bob"), SHARE, 5_000))[0] for name in names]
    for name, trade in zip(names, trades, strict=True):
        world.do(Issue(SHARE, account(name), 5_000), "issuer")
        idle(world, 1)
        assert is_settled(world, trade)
        assert not idle(world, 60)


@pytest.mark.quick_cases("expiry-8-120")
@pytest.mark.parametrize(("rules_version", "page_cost"), [(7, 3 * reviews.BLOCKED_PAGE), (8, 2 * 20 + 5 * TURN_STEPS)])
@pytest.mark.parametrize("end", ["release", "expiry", "quarantine"])
def test_blocked_trades_settle_page_by_page_when_the_obstacle_ends(end, rules_version, page_cost):
    """Version 8 returns all 20 trades to their queues at once, and then tries them in turns."""
    world, end_ms = opened(rules_version=rules_version), at(TODAY, 15)
    if end == "quarantine":
        with_money(world).do(quarantine := Quarantine(account("regulator"), CASH, True, bytes(32)), "regulator")
        lifting = replace(quarantine, on=False)
    else:
        lifting = freeze(world, expires_ms=end_ms if end == "expiry" else at(TODAY + 9))
    trades = agreed(world, [("alice", "bob", dvp(), "TARGET")] * 20)
    assert len(idle(world, 1_700)) == 1
    world.do(Issue(SHARE, CAROL, 1), "issuer", at_ms=end_ms - 150)  # A pass is under way when the obstacle ends.
    run(world, end_ms - 1)
    assert not any(is_settled(world, each) for each in trades)
    if end != "expiry":
        world.do(lifting, "regulator", "court", at_ms=end_ms)
    assert max(block.due.cost for block in idle(world)) <= page_cost
    assert all(is_settled(world, each) for each in trades)
    assert not world.version.count(Table.FAILS)


def test_a_frozen_locked_trade_settles_on_the_release():
    world = opened()
    trade = matched(world, calendar="TARGET", settle_day=TODAY + 1)
    world.do(lock(trade, "bob"), "bob")
    release = freeze(world, consumes=(Bucket.SETTLING,))
    world.pass_days(1)
    assert state(world, trade).reason is IsoReason.SBLO
    world.do(release, "regulator", "court")
    idle(world)
    assert is_settled(world, trade)


def test_a_part_settles_on_the_last_consent():
    world = opened()
    trade = matched(world, dvp(quantity=2_000), calendar="TARGET")
    world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True, trade)], "alice", "bob")
    idle(world)
    assert world.free("bob", BOND) == 2_000


@pytest.mark.parametrize("due_per_block", [1, 1_000])
def test_lasting_fails_make_few_blocks_and_leave_no_rows(due_per_block):
    world = opened(due_per_block=due_per_block)
    freeze(world)
    trades = agreed(world, [("alice", "bob", dvp(), "TARGET"), *chain(CHAIN[:2], SHARE, 5_000)])
    world.do(Issue(SHARE, CAROL, 1), "issuer")
    idle(world)
    assert len(world.pass_days(1)) <= (6 if due_per_block > 1 else 16)
    world.do([Cancel(each, by) for each in trades for by in (ALICE, BOB)], "alice", "bob")
    world.pass_days(1)
    assert not world.version.count(Table.FAILS)


def test_real_time_excludes_netting_and_needs_version_7():
    world, netting = opened(), SetNetting(OPERATOR, "TARGET", NettingMode.BOTH, (), CASH, b"", (), ())
    world.refuse("bad_netting", netting, "operator", rule="a real-time market cannot net")
    world.do([calendar(), netting], "operator")
    world.refuse("bad_calendar", calendar(real_time=True), "operator")
    assert state(world, matched(world, calendar="TARGET")).due_ms == at(TODAY + 1, 14)
    assert calendar(real_time=True).min_rules_version() == 7


@pytest.mark.quick_cases("6-TARGET-1772463600000-1772546400000-True", "7-HALF-1772462400000-1772464500999-False")
@pytest.mark.parametrize("is_locked", [False, True])
@pytest.mark.parametrize(
    ("rules_version", "name", "matched_ms", "settled_ms"),
    [
        (7, "TARGET", at(TODAY, 15), at(TODAY, 15, 45, 0, 999)),
        (7, "TARGET", at(TODAY, 15, 50), at(TODAY, 15, 55, 0, 499)),
        (7, "HALF", at(TODAY, 14, 40), at(TODAY, 15, 15, 0, 999)),
        (7, "", at(TODAY, 15), at(TODAY, 23, 44, 59, 999)),
        (6, "TARGET", at(TODAY, 15), at(TODAY + 1, 14)),
    ],
)
def test_a_late_match_is_tried_before_the_cut_off(is_locked, rules_version, name, matched_ms, settled_ms):
    world, made = opened(real_time=False, rules_version=rules_version), instruct("alice", dvp(), "bob", calendar=name)
    world.do(calendar("HALF", half_days=[HalfDay(TODAY, 930)]), "operator")
    world.do([made, affirm(made, "bob"), *[lock(made.id, "bob")] * is_locked], "alice", "bob", at_ms=matched_ms)
    if rules_version == 7:  # A released program finds the trade settled.
        run(world, settled_ms + 1)
        for step in lock, settle:
            world.do(step(made.id, "bob"), "bob")
    world.pass_days(2)
    assert (state(world, made.id).final.time_ms, world.free("bob", BOND)) == (settled_ms, 1_010)
    world.refuse("instruction_closed", settle(made.id, "bob"), "bob")


def test_a_second_side_that_enters_on_hold_can_be_allocated():
    world, purchase = opened(), instruct("bob", dvp(), "alice", calendar="TARGET")
    world.do(sale := instruct("alice", dvp(), "bob", calendar="TARGET"), "alice")
    world.do([purchase, SetHold(purchase.id, BOB, True)], "bob")
    idle(world, 600)
    shares = (Allocation(BOB, 4), Allocation(BOB, 6))
    step = AllocateBlock(instruction=sale.id, account=BOB, asset=BOND, allocations=shares, agreed_by=(ALICE,))
    world.do(step, "bob", "alice")
    world.do(SetHold(part_id(sale.id, 1), BOB, False), "bob")
    idle(world)
    assert world.free("bob", BOND) == 1_004


def test_renewed_holds_do_not_put_off_a_fail():
    world = opened()
    trade = matched(world, calendar="TARGET", settle_day=TODAY + 1)
    for time in (7, 0), (13, 59), (14, 1):
        run(world, at(TODAY + 1, *time))
        world.do([SetHold(trade, BOB, False), SetHold(trade, BOB, True)], "bob")
        assert (state(world, trade).settlement is Settlement.FAILING) == (time > (14, 0))
    made = instruct("alice", dvp(), "bob", calendar="TARGET", settle_day=TODAY + 1)
    world.do([made, affirm(made, "bob"), SetHold(made.id, BOB, True)], "alice", "bob")
    world.do([SetHold(made.id, BOB, False), SetHold(made.id, BOB, True)], "bob", at_ms=at(TODAY + 1, 15, 44))
    run(world, at(TODAY + 1, 15, 46))
    assert state(world, made.id).settlement is Settlement.FAILING


def test_units_that_cross_a_link_cover_a_fail():
    world = opened()
    world.do(AgreeLink(b"CSDC", b"CCDC", BOND[:12], 100, 0), "csdc", "ccdc")
    trade = matched(world, [leg("alice", "bob", BOND_ACROSS, 60), leg("bob", "alice", CASH, 600)], calendar="TARGET")
    for units in 59, 1:
        idle(world)
        assert state(world, trade).reason is IsoReason.LACK
        world.do(Cross(ALICE, BOND, b"CCDC", units, bytes([units]) * 16), "alice")
    idle(world)
    assert [world.free(*x) for x in (("alice", BOND), ("bob", BOND_ACROSS), ("alice", CASH))] == [940, 60, 50_600]


def test_a_sale_on_credit_frees_its_line_when_the_cover_arrives():
    world = credit_world.two_venues()
    world.do(calendar(real_time=True), "operator", at_ms=at(TODAY, 14, 30))
    credit_world.authorise(world, "alice")
    credit_world.grant(world, LimitKind.CREDIT, "broker", "alice", BOND, 1_500)
    world.do(credit_world.sale(1_500, calendar="TARGET"), "sse")
    idle(world)
    world.refuse("over_limit", credit_world.sale(1, calendar="TARGET"), "sse")
    world.do(Issue(BOND, ALICE, 500), "issuer")
    idle(world)
    assert (world.free("bob", BOND), credit_world.figures(world, "credit")[1]) == (2_500, 0)


def test_a_customers_sale_waits_for_her_own_units():
    world = customers.with_customer(opened())
    made = customers.sale(customers.open_sub(world), 450, 900, calendar="TARGET")
    world.do(made, "broker", "bob")
    for cover in Issue(BOND, customers.BROKER, 70), Allocate(customers.BROKER, b"", CAROL, BOND, 60):
        idle(world)
        assert state(world, made[0].id).settlement is Settlement.FAILING
        world.do(cover, "broker", "issuer")
    idle(world)
    assert (world.free("bob", BOND), customers.owned(world), customers.owned(world, CASH)) == (1_450, 10, 900)


@pytest.mark.parametrize(
    ("change", "settled_ms"),
    [
        ({"cut_off": 18 * 60}, at(TODAY, 15, 0, 0, 1)),
        ({"cut_off": 14 * 60 + 45}, at(TODAY + 1, 8)),
        ({"holidays": [TODAY, TODAY + 1]}, at(TODAY + 2, 8)),
    ],
)
def test_a_covered_fail_settles_within_a_changed_calendars_hours(change, settled_ms):
    world = opened()
    trade = matched(world, dvp(quantity=1_500), calendar="TARGET")
    idle(world)
    world.do(calendar(real_time=True, **change), "operator")
    world.do(Issue(BOND, ALICE, 500), "issuer", at_ms=at(TODAY, 15))
    world.pass_days(3)
    assert (state(world, trade).final.time_ms, world.free("bob", BOND)) == (settled_ms, 2_500)
