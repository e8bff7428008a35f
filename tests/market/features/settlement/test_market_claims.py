"""Market claims: the income of units that were in the wrong hands on the record date passes on by itself.

The tests that name rules version 4 pin its limits. ``test_unpaid_income.py`` has the results of later versions.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from p2pledger.market.conditions.corporate_actions import Entitled
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import MovedInBulk
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind, Rounding, WithdrawAction
from p2pledger.primitives.market.instructions import Affirm, Leg
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from p2pledger.primitives.responses.views import Income, Tasks
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.servicing import (
    announced,
    coupon,
    fund,
    gains,
    market,
    money_of,
    run_to,
    told,
)
from tests.market.features.settlement.market_claims import claims, dividend, sold
from tests.market.market_world import BOND, BOND_LABEL, CASH, SHARE, account, in_bulk
from tests.market.trading import TODAY, affirm, at, instruct, leg, settle


def test_the_coupon_of_a_trade_that_settles_late_passes_from_seller_to_buyer() -> None:
    """Due on the record day, it settles a moment after it."""
    world = market()
    fund(world, announced(world))
    sold(world, "alice", "carol", 100)
    before = money_of(world)
    run_to(world, at(TODAY + 1))
    assert world.free("carol", BOND) == 100
    assert gains(world, before) == {"alice": 15_000 - 1_500, "bob": 15_000, "carol": 1_500}
    assert claims(world) == 0


def test_so_it_does_when_the_coupon_was_paid_days_ago() -> None:
    world = market()
    fund(world, announced(world))
    sold(world, "alice", "dave", 100, price=5_000)
    before = money_of(world)
    run_to(world, at(TODAY + 4))
    assert gains(world, before) == {"alice": 15_000, "bob": 15_000}
    world.do(Issue(CASH, account("dave"), 5_000), "icbc")
    run_to(world, at(TODAY + 5))
    assert world.free("dave", BOND) == 100
    assert gains(world, before) == {"alice": 15_000 + 5_000 - 1_500, "bob": 15_000, "dave": 1_500}


def test_a_trade_that_settles_as_agreed_brings_no_claim_and_stays_in_bulk() -> None:
    world = market()
    fund(world, announced(world))
    early = sold(world, "alice", "carol", 100)
    sold(world, "alice", "dave", 100, settle_day=TODAY + 2)
    assert in_bulk(world, settle(early, "carol"), "carol")
    before = money_of(world)
    run_to(world, at(TODAY + 1))
    assert in_bulk(world, Transfer(account("alice"), account("bob"), BOND, 1), "alice")
    due = world.wait_until(at(TODAY + 2)).due
    assert [type(item) for item in due.told] == [MovedInBulk]
    assert (world.free("carol", BOND), world.free("dave", BOND)) == (100, 100)
    assert gains(world, before) == {"alice": 13_500, "bob": 15_000, "carol": 1_500}


WITH, WITHOUT = "buyer", "seller"
"""Whose the dividend is."""


@pytest.mark.quick_cases("bought with it, and due after the record day")
@pytest.mark.parametrize(
    ("ex_day", "trade_day", "settle_day", "settles_day", "owner"),
    [
        pytest.param(0, 1, 1, 2, WITH, id="bought with it, held by the seller"),
        pytest.param(0, 0, 3, 3, WITH, id="bought with it, and due after the record day"),
        pytest.param(0, 0, 1, 1, WITH, id="bought with it, held by the buyer"),
        pytest.param(0, 2, 2, 2, WITHOUT, id="bought without it, held by the seller"),
        pytest.param(1, 1, 1, 1, WITHOUT, id="bought without it, held by the buyer"),
        pytest.param(1, 1, 1, 2, WITHOUT, id="bought without it, and late"),
        pytest.param(1, 0, 1, 1, WITH, id="bought before an early ex day"),
    ],
)
def test_the_ex_day_decides_about_a_dividend(
    ex_day: int, trade_day: int, settle_day: int, settles_day: int, owner: str
) -> None:
    """Days count from today, and the record day is tomorrow. Alice sells carol 100 shares; each of them has 1,000."""
    world = market()
    terms = {"ex_day": TODAY + ex_day} if ex_day else {}
    fund(world, dividend(world, record_day=TODAY + 1, payment_day=TODAY + 4, **terms))
    before = money_of(world)
    for day in range(5):
        run_to(world, at(TODAY + day, 1))
        if day == trade_day:
            days = {"trade_day": TODAY + trade_day, "settle_day": TODAY + settle_day}
            trade = sold(world, "alice", "carol", 100, SHARE, **days)
        if day == trade_day == settles_day:
            world.do(settle(trade, "alice"), "alice")
        assert world.free("carol", SHARE) == (1_100 if day >= settles_day else 1_000)
    part = 1_500 if owner == WITH else 0
    assert gains(world, before) == {"alice": 15_000 - part, "carol": 15_000 + part}
    assert claims(world) == 0


def test_who_has_spent_it_has_a_task_and_passes_it_on_when_he_has_it_again() -> None:
    """Alice gives away all of her money between the payment and the settlement."""
    world = market(rules_version=4)
    fund(world, announced(world))
    sold(world, "alice", "dave", 100, price=1)
    run_to(world, at(TODAY + 1))
    world.do(Transfer(account("alice"), account("bob"), CASH, 65_000), "alice")
    world.do(Transfer(account("bob"), account("dave"), CASH, 1), "bob")
    run_to(world, at(TODAY + 2))
    assert (world.free("dave", BOND), world.free("alice", CASH), world.free("dave", CASH)) == (100, 1, 0)
    [line] = told(world, Income, "income", account("dave")).lines
    assert (line.units, line.amount, line.next) == (100, 1_500, "it was paid, and alice has to pass it on")
    [task] = told(world, Tasks, "tasks", account("alice")).lines
    assert (task.what, task.deadline_ms) == ("cover", at(TODAY + 3))
    assert task.sentence == (
        f"alice lacks 14.99 CNY@ICBC for the interest of 100 {BOND_LABEL}, which belongs to dave; "
        "it is tried until 2026-03-23"
    )
    world.do(Transfer(account("bob"), account("alice"), CASH, 1_499), "bob")
    run_to(world, at(TODAY + 3))
    assert (world.free("alice", CASH), world.free("dave", CASH)) == (0, 1_500)
    assert told(world, Tasks, "tasks", account("alice")).lines == ()


def test_nobody_is_debited_for_income_that_he_did_not_get() -> None:
    """Carol sells what she does not have yet: alice's bonds, which come late as well."""
    world = market(rules_version=4)
    fund(world, announced(world))
    short = sold(world, "carol", "dave", 100)
    run_to(world, at(TODAY + 1))
    world.do(Issue(BOND, account("carol"), 100), "issuer")
    world.do(settle(short, "carol"), "carol")
    before = money_of(world)
    run_to(world, at(TODAY + 3))
    assert gains(world, before) == {}
    assert (world.free("dave", BOND), claims(world)) == (100, 1)
    [task] = told(world, Tasks, "tasks", account("carol")).lines
    assert task.what == "wait"
    assert "which belongs to dave, has not come to you" in task.sentence


def test_income_passes_through_the_hands_of_a_chain_of_late_trades() -> None:
    world = market()
    fund(world, announced(world))
    before = money_of(world)
    sold(world, "alice", "carol", 100)
    sold(world, "carol", "dave", 100)
    for day in range(1, 5):
        run_to(world, at(TODAY + day))
    assert world.free("dave", BOND) == 100
    assert gains(world, before) == {"alice": 13_500, "bob": 15_000, "dave": 1_500}
    assert claims(world) == 0


def test_an_order_of_authority_comes_before_a_claim() -> None:
    world = market(rules_version=4)
    fund(world, announced(world))
    sold(world, "alice", "carol", 100, price=1)
    before = money_of(world)
    freeze = by_authority(power=Power.FREEZE, account=account("alice"), asset=CASH, catches_later=True)
    world.do(freeze, "regulator", "court")
    run_to(world, at(TODAY + 1))
    assert (world.free("carol", BOND), claims(world)) == (100, 1)
    assert gains(world, before) == {"alice": 15_001, "bob": 15_000, "carol": -1}


def test_what_an_omnibus_account_has_allocated_to_a_customer_stays_his() -> None:
    world = market(rules_version=4)
    pool = world.open("alice", "pool")
    entry = RegisterAccount(pool, account("broker"), account("csdc"), Tier.BROKER, AccountKind.OMNIBUS)
    world.do(entry, "broker", "pool", "csdc")
    world.do(Transfer(account("alice"), pool, BOND, 500), "alice")
    fund(world, announced(world))
    legs = [Leg(pool, account("dave"), BOND, 100), Leg(account("dave"), pool, CASH, 1)]
    entered = instruct("broker", legs, "dave")
    affirmed = [affirm(entered, "dave"), Affirm(entered.id, pool, entered.digest)]
    world.do([entered, *affirmed], "broker", "dave", "pool")
    run_to(world, at(TODAY + 1))
    world.do(Allocate(pool, b"", account("bob"), CASH, 7_500), "broker")
    world.do(Issue(CASH, account("dave"), 1), "icbc")
    run_to(world, at(TODAY + 2))
    assert (world.free("dave", BOND), world.free("dave", CASH), claims(world)) == (100, 0, 1)
    assert allocated(world.books, pool, CASH) == 7_500
    world.do(Allocate(pool, account("bob"), b"", CASH, 1_500), "broker")
    run_to(world, at(TODAY + 3))
    assert (world.free("dave", CASH), claims(world)) == (1_500, 0)


def test_claims_and_holders_are_forgotten_after_twenty_business_days() -> None:
    """A claim that could not be passed on until then is left to its sides, as a trade that does not settle."""
    world = market(rules_version=4)
    action = announced(world)
    fund(world, action)
    sold(world, "alice", "dave", 100, price=1)
    run_to(world, at(TODAY + 1))
    world.do(Transfer(account("alice"), account("bob"), CASH, 65_000), "alice")
    world.do(Transfer(account("bob"), account("dave"), CASH, 1), "bob")
    for day in range(2, 21):
        run_to(world, at(TODAY + day))
        assert claims(world) == 1
    asset = world.books.asset(BOND)
    assert asset is not None
    assert asset.flags & AssetFlag.CLAIMS
    run_to(world, at(TODAY + 21))
    assert claims(world) == len(list(world.books.rows(Entitled))) == 0
    asset = world.books.asset(BOND)
    assert asset is not None
    assert not asset.flags & AssetFlag.CLAIMS
    assert world.wait_until(at(TODAY + 60)).due.cost == 0


def test_an_action_that_is_withdrawn_owes_nobody_anything() -> None:
    world = market()
    action = dividend(world, record_day=TODAY + 2, payment_day=TODAY + 3, ex_day=TODAY + 1)
    run_to(world, at(TODAY + 1))
    trade = sold(world, "alice", "carol", 100, SHARE, trade_day=TODAY + 1, settle_day=TODAY + 1)
    world.do(settle(trade, "alice"), "alice")
    assert claims(world) == 1
    later = replace(action, record_day=TODAY + 3, payment_day=TODAY + 4, ex_day=TODAY + 2)
    world.refuse("bad_action", later, "issuer", "csdc", rule="the ex day has begun")
    world.do(WithdrawAction(action.id), "issuer", "csdc")
    before = money_of(world)
    run_to(world, at(TODAY + 3))
    assert (claims(world), gains(world, before)) == (0, {})


def test_rounding_never_asks_for_more_than_was_got() -> None:
    """Half a unit of money for each bond, rounded up: alice gets 1 for 2 bonds, which she owes two buyers."""
    world = market(rules_version=4)
    world.do(Transfer(account("alice"), account("bob"), BOND, 998), "alice")
    fund(world, announced(world, per=2, amount=1, rounding=Rounding.HALF_UP))
    for buyer in ("carol", "dave"):
        sold(world, "alice", buyer, 1)
    before = money_of(world)
    run_to(world, at(TODAY + 1))
    assert claims(world) == 0
    got = gains(world, before)
    assert got.pop("bob") == 999
    assert list(got.values()) == [1], "one of the two"


@pytest.mark.parametrize(
    ("terms", "rule"),
    [
        ({"ex_day": TODAY + 1}, "an ex day, and no dividend"),
        ({"kind": ActionKind.DIVIDEND, "ex_day": TODAY + 2}, "the ex day is more than a day after the record day"),
        ({"kind": ActionKind.DIVIDEND, "ex_day": TODAY}, "the ex day has begun"),
    ],
)
def test_an_ex_day_that_does_not_fit_is_refused_by_name(terms: dict[str, Any], rule: str) -> None:
    market().refuse("bad_action", coupon(**terms), "issuer", "csdc", rule=rule)


def test_an_unsolicited_delivery_puts_no_debt_on_its_receiver() -> None:
    """Bob returns shares that he never asked for. Their sender must not be able to debit him their dividend."""
    world = market()
    fund(world, dividend(world, ex_day=TODAY + 1, record_day=TODAY + 1, payment_day=TODAY + 2))
    run_to(world, at(TODAY + 1, 1))
    gift = instruct("alice", [leg("alice", "bob", SHARE, 100)], trade_day=TODAY + 1, settle_day=TODAY + 1)
    world.do([gift, settle(gift.id, "alice")], "alice")
    world.do(Transfer(account("bob"), account("alice"), SHARE, 100), "bob")
    before = money_of(world)
    for day in (3, 4):
        run_to(world, at(TODAY + day))
    assert (gains(world, before), claims(world)) == ({"alice": 15_000, "carol": 15_000}, 0)
