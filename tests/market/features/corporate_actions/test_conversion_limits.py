"""What a conversion waits for, and the trades, limits and bonds that it meets (protocol/corporate-actions.md).

Alice and Carol have 1,000 shares each, and Alice and Bob 1,000 bonds. All three have 500.00.
"""

from copy import copy
from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus, open_actions_of, require_action
from p2pledger.market.conditions.reorganisations import conversions
from p2pledger.market.features.corporate_actions import register_closure
from p2pledger.market.features.corporate_actions.bonds import BondRow
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.features.settlement.actions import transformation
from p2pledger.market.features.settlement.rows import Settlement, legs_of
from p2pledger.market.features.settlement.trade.parts import PartialConsent
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.text.dates import day_text
from tests.market.authority import by_authority
from tests.market.credit_world import lines_of
from tests.market.features.corporate_actions.bonds import bond
from tests.market.features.corporate_actions.open_trades import ALICE, BOB, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    announce,
    carry_out,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import AT_PAR, ISSUER, announced, coupon, fund, market, row_of
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.market_world import BOND, CASH, HOUR_MS, SHARE, founded
from tests.market.trading import TODAY, affirm, at, instruct, leg, lock, matched, settle, state

RECORD_MS = at(TODAY + 1)
BOND_SPLIT = terms_of(Kind.SPLIT, outturn(BOND, 2), asset=BOND)
BOND_MERGER = terms_of(Kind.MERGER, outturn(CASH, "0.1"), asset=BOND)


# Waiting


def test_a_conversion_waits_for_the_recording_of_its_holders():
    """Each block runs one task, and records one of the dividend's holders."""
    world = with_outturns(founded(due_per_block=1))
    dividend = announced(world, kind=ActionKind.DIVIDEND, asset=SHARE, per=1, amount=3, payment_day=TODAY + 2)
    fund(world, dividend)
    merger = announce(world, MANDATORY["cash_merger"])
    row = carry_out(world, merger, Step.CHECK)
    assert (row.waits > 0, row_of(world, dividend).status) == (True, ActionStatus.RECORDED)
    run_to(world, at(TODAY + 2, 1))
    assert (world.free("alice", SHARE), world.free("alice", CASH)) == (0, 50_000 + 250_000 + 3_000)


def test_conversions_of_one_date_run_one_at_a_time():
    world = with_outturns(founded(due_per_block=4))
    actions = [announce(world, each) for each in (MANDATORY["cash_merger"], BOND_MERGER)]
    world.wait_until(RECORD_MS)
    while any(require_reorganisation(world.books, each.id).step is not Step.ENDED for each in actions):
        assert len(conversions(world.books)) <= 1
        world.wait_until(max(scheduled(world)[0], world.now_ms + 1))
    assert (world.free("alice", CASH), world.now_ms < RECORD_MS + 2_000) == (310_000, True)


@pytest.mark.parametrize(("ms", "expected"), [(0, "action_closed"), (1, "ok")])
def test_a_backlog_of_over_an_hour_brings_a_grace_period(ms, expected, monkeypatch):
    """An hour is shortened to two minutes. The blocks come each 40 seconds, so there is no outage."""
    monkeypatch.setattr(register_closure, "CURE_MS", 120_000)
    world = with_outturns(founded(due_per_block=1))
    tender = announce(world, VOLUNTARY["tender"])
    crowd(world, RECORD_MS - 1, 3)
    run_to(world, at(TODAY, 9))
    for time_ms in RECORD_MS - 1, RECORD_MS + 40_000, RECORD_MS + 80_000, RECORD_MS + 120_000 + ms:
        world.wait_until(time_ms)
    assert world.judged(Elect(ALICE, tender.id, SHARE, 60), "alice")[0] == expected


def test_the_holders_of_a_matured_bond_get_no_grace_period():
    world = with_outturns(founded())
    tender = announce(world, replace(VOLUNTARY["tender"], asset=BOND), 1)
    announced(world, **AT_PAR, payment_day=TODAY + 5)
    world.wait_until(at(TODAY + 2, 9))
    assert (carry_out(world, tender).lapsed, world.now_ms < at(TODAY + 2, 9, 1)) == ("the asset has matured", True)


@pytest.mark.parametrize("count", [1, 2, 3])
def test_all_tasks_that_waited_for_a_register_resume_page_by_page(count, monkeypatch):
    monkeypatch.setattr(register_closure, "_RESUME_PAGE", 2)
    world = founded()
    trades = [matched(world, [leg("alice", "bob", SHARE, 1)], settle_day=TODAY + 1) for _ in range(count)]
    reorganise(world, MANDATORY["split"])
    run_to(world, RECORD_MS + HOUR_MS)
    assert ({state(world, each).settlement for each in trades}, world.free("bob", SHARE)) == (
        {Settlement.SETTLED},
        2 * count,
    )


@pytest.mark.parametrize(
    ("action", "step", "asset", "max_holdings", "expected"),
    [
        pytest.param("spin_off", Step.CONVERT_POSITIONS, SHARE, 1, "order_too_wide", id="it pays too many"),
        pytest.param("spin_off", Step.CONVERT_POSITIONS, SHARE, 2, "ok", id="it pays few enough"),
        pytest.param("spin_off", Step.CANCEL, SHARE, 1, "order_too_wide", id="just past the commit point"),
        pytest.param("spin_off", Step.FUND, SHARE, 1, "ok", id="before the commit point"),
        pytest.param("spin_off", Step.FOLLOW, SHARE, 1, "ok", id="all are paid"),
        pytest.param("spin_off", Step.CONVERT_POSITIONS, BOND, 1, "ok", id="another security"),
        pytest.param("split", Step.CONVERT_POSITIONS, SHARE, 1, "ok", id="it pays nothing"),
    ],
)
def test_a_freeze_of_all_holders_is_refused_only_while_too_many_are_being_paid(
    action, step, asset, max_holdings, expected, monkeypatch
):
    monkeypatch.setattr(register_closure, "_MAX_FROZEN", max_holdings)
    world = with_outturns(founded(due_per_block=1))
    terms = announce(world, MANDATORY[action])
    world.wait_until(RECORD_MS)
    freeze = by_authority(power=Power.FREEZE, asset=asset, catches_later=True)
    while require_reorganisation(world.books, terms.id).step is not step:
        before = copy(world)
        world.wait_until(max(scheduled(world)[0], world.now_ms + 1))
    # The freeze comes in the block that reaches this step.
    assert before.judged(freeze, "regulator", "court", at_ms=world.now_ms)[0] == expected


# Limits and minimum quantities


@pytest.mark.parametrize(
    ("action", "asset", "before", "after"),
    [
        ("split", SHARE, 15, 30),
        ("reverse_split", SHARE, 15, 3),
        ("split", SHARE, 2**63, U64_MAX),
        ("split", BOND, 15, 15),
        ("spin_off", SHARE, 15, 15),
        ("partial_call", SHARE, 15, 15),
    ],
)
def test_only_a_split_of_its_security_changes_a_minimum_quantity_or_a_limit(action, asset, before, after):
    """A minimum is rounded up, and a limit down."""
    world = with_outturns(founded())
    limit = SetLimit(BOB, ALICE, LimitKind.COUNTERPARTY, asset, before)
    world.do([AllowPartial(ALICE, True, b"", asset, before), limit], "alice", "bob")
    reorganise(world, MANDATORY[action])
    assert [row.least for _, row in world.books.rows(PartialConsent)] == [after]
    assert [line.limit for line in lines_of(world)] == [after - (action == "reverse_split")]


# Trades


@pytest.mark.parametrize(
    ("limit", "value", "is_locked", "is_open"),
    [
        ("MAX_LEGS", 4, False, True),
        ("MAX_LEGS", 3, False, False),
        ("MAX_LEGS", 3, True, True),
        ("MAX_ALL_LEGS", 6, True, True),
        ("MAX_ALL_LEGS", 5, True, False),
    ],
)
def test_a_trade_is_cancelled_if_its_outturns_make_too_many_legs(limit, value, is_locked, is_open, monkeypatch):
    """Each of its two deliveries becomes two, and the former two count among all legs."""
    monkeypatch.setattr(transformation, limit, value)
    world = with_outturns(founded())
    trade = matched(world, [leg("alice", "bob", SHARE, 7)] * 2, settle_day=TODAY + 2)
    if is_locked:
        world.do(lock(trade, "alice"), "alice")
    reorganise(world, MANDATORY["spin_off"])
    assert state(world, trade).rule.endswith("too many legs") != is_open
    run_to(world, at(TODAY + 2, 1))
    assert (world.free("bob", SHARE), world.free("bob", NEW_SHARE)) == ((14, 4) if is_open else (0, 0))
    assert world.holding("alice", NEW_SHARE).locked == world.holding("alice", SHARE).locked == 0


@pytest.mark.parametrize(
    ("funding", "day", "delivery"),
    [
        pytest.param(20_000, 2, (CASH, 1_000), id="it is paid"),
        pytest.param(19_999, 2, (BOND, 100), id="it waits for its funding"),
        pytest.param(10_000, 32, (CASH, 500), id="half is paid"),
        pytest.param(0, 32, (BOND, 100), id="nothing is paid"),
    ],
)
def test_a_short_sale_of_a_redeemed_bond_delivers_the_money_that_the_issuer_has_paid(funding, day, delivery):
    """Carol has no bonds, and owes Dave 100. Each is redeemed at 0.10.

    She has no claim on the issuer to pass on, so she owes any unpaid part herself.
    """
    world = founded()
    action = announced(world, **AT_PAR)
    if funding:
        world.do(Issue(CASH, ISSUER, funding), "icbc")
        fund(world, action, funding)
    made = instruct("carol", [leg("carol", "dave", BOND, 100)], "dave", settle_day=TODAY + day)
    world.do([made, affirm(made, "dave")], "carol", "dave")
    run_to(world, at(TODAY + day, 1))
    assert [(each.asset, each.amount) for each in legs_of(world.books, made.id)] == [delivery]
    assert world.free("dave", CASH) == (1_000 if delivery[0] == CASH else 0)


@pytest.mark.parametrize(
    ("split", "split_day", "passed_on"),
    [
        pytest.param(MANDATORY["split"], 1, 600, id="a split before the record date"),
        pytest.param(MANDATORY["split"], 2, 300, id="a split on the record date"),
        pytest.param(BOND_SPLIT, 1, 300, id="a split of another security"),
    ],
)
def test_an_ex_dividend_buyer_passes_on_the_dividend_of_the_units_that_it_has_at_the_record_date(
    split, split_day, passed_on
):
    """Bob buys 100 shares on the ex-date, and keeps nothing of their dividend of 0.03."""
    world, dates = market(), {"ex_day": TODAY + 1, "record_day": TODAY + 2, "payment_day": TODAY + 4}
    fund(world, announced(world, kind=ActionKind.DIVIDEND, asset=SHARE, per=1, amount=3, **dates))
    announce(world, split, split_day)
    run_to(world, at(TODAY + 1, 9))
    made = instruct("alice", [leg("alice", "bob", SHARE, 100)], "bob", trade_day=TODAY + 1, settle_day=TODAY + 1)
    world.do([made, affirm(made, "bob"), settle(made.id, "bob")], "alice", "bob")
    run_to(world, at(TODAY + 4, 1))
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (50_000 + 10 * passed_on, 50_000)


# Serviced bonds


@pytest.mark.parametrize("per", [1, 10**18, U64_MAX])
def test_a_coupon_of_a_third_of_a_cent_is_stated_within_64_bits(per):
    """One per cent of 1.00 for 120 days of 360 is 1/300. With a large ``per``, a coarser fraction stands for it."""
    world, dates = market(), {"cycleAnchorDateOfInterestPayment": day_text(TODAY + 121)}
    terms = bond(**dates, notionalPrincipal="1", nominalInterestRate="0.01", dayCountConvention="A360")
    world.do(replace(terms, per=per), "issuer", "csdc")
    run_to(world, world.now_ms + HOUR_MS)
    [action] = (require_action(world.books, each).terms for each in open_actions_of(world.books, BOND))
    assert (action.amount, action.per) == ((1, 3 * per) if 3 * per <= U64_MAX else (0, per))


def test_a_bond_that_a_merger_has_ended_announces_nothing_more_although_its_call_is_still_to_come():
    world = with_outturns(founded())
    dates = {"cycleAnchorDateOfInterestPayment": day_text(TODAY + 3), "cycleOfInterestPayment": "P2D"}
    world.do(bond(**dates, maturityDate=day_text(TODAY + 21), dayCountConvention="A365"), "issuer", "csdc")
    announced(world, **AT_PAR, record_day=TODAY + 9, payment_day=TODAY + 10)
    reorganise(world, BOND_MERGER)
    run_to(world, at(TODAY + 4))
    assert (world.row(BondRow, BondRow.key(BOND)).announced, scheduled(world, DueKind.BOND)) == (1, [])


def test_an_action_names_an_existing_register():
    market().refuse("unknown_register", coupon(asset=asset_id("DE0005140008@NONE")), "issuer", "csdc")
