"""Repos in rare combinations with late steps, orders and income (docs/market/repos.md).

Alice gives 100 bonds for 90.00 on Monday, until Thursday.
"""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.repos import ChangeRepoRate, IncomeTo, MoveRepoMargin
from p2pledger.primitives.text.rates import read_rate
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.servicing import announced, fund
from tests.market.features.repo.repos import (
    ALICE,
    BOB,
    BOTH,
    DAILY,
    PLEDGED_REPO,
    TERMS,
    agreement,
    called,
    line,
    publish,
    spend,
    started,
    until,
    world,
)
from tests.market.market_world import BOND, CASH, SHARE
from tests.market.trading import TODAY, at

__all__ = ["world"]


def test_income_is_passed_on_within_an_hour_after_a_late_issuer_has_paid(world):
    started(world)
    coupon = announced(world, payment_day=TODAY + 1)
    until(world, 1)
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (59_000, 41_000)
    fund(world, coupon)
    until(world, 1, 16)
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (59_000 + 15_000, 41_000 + 15_000)


@pytest.mark.parametrize(("hour", "expected"), [(14, "order_stops"), (15, "ok")])
def test_an_order_over_a_pledge_stops_an_amendment_until_it_expires(world, hour, expected):
    started(world, PLEDGED_REPO)
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=BOND, expires_ms=at(TODAY, 15))
    world.do(freeze, "regulator", "court")
    assert world.judged(replace(TERMS, threshold=5), *BOTH, at_ms=at(TODAY, hour, 30))[0] == expected


@pytest.mark.parametrize(("threshold", "amount"), [(100, 1_800), (1_799, 1_800), (1_800, 0)])
def test_an_amendment_keeps_an_open_call_unless_its_threshold_now_covers_it(world, threshold, amount):
    called(world)
    world.do(replace(TERMS, threshold=threshold), *BOTH)
    until(world, 1, 15)
    assert agreement(world).called == amount


@pytest.mark.parametrize("is_down", [False, True], ids=["control", "outage"])
def test_a_change_of_rate_takes_effect_on_its_day_even_if_the_seller_cannot_pay_then(world, is_down):
    """Monday costs 0.18, and each later day 0.09. Alice has no money on Tuesday and on Wednesday's morning."""
    identifier = started(world, rate=read_rate("73%"))
    world.do(ChangeRepoRate(identifier, DAILY, TODAY + 1), *BOTH)
    spend(world)
    until(world, 1)
    if is_down:
        world.wait_until(at(TODAY + 2, 15))
    until(world, 2, 15)
    world.do(Issue(CASH, ALICE, 10_000), "icbc")
    until(world, 3)
    assert (world.free("bob", CASH), world.free("alice", BOND)) == (50_000 + 18 + 2 * 9, 1_000)


def test_margin_stays_after_the_last_repurchase_until_the_income_is_paid(world):
    started(world, end_day=TODAY + 1)
    fund(world, announced(world, payment_day=TODAY + 3))
    world.do(MoveRepoMargin(BOB, ALICE, CASH, CASH, 2_000), "bob")
    until(world, 2)
    assert (world.free("alice", BOND), world.holding("bob", CASH).locked) == (1_000, 2_000)
    until(world, 3)
    assert world.holding("bob", CASH).locked == 0


def test_income_that_a_pledgor_has_yet_to_pass_on_is_called(world):
    started(world, PLEDGED_REPO, income=IncomeTo.BUYER)
    fund(world, announced(world, payment_day=TODAY + 3))
    until(world, 1)
    assert agreement(world).called == 1_500
    world.do(MoveRepoMargin(ALICE, BOB, CASH, CASH, 1_500), "alice")
    until(world, 1, 15)
    assert agreement(world).called == 0


@pytest.mark.parametrize(("is_short", "passed_on"), [(False, 0), (True, 1_500)])
def test_a_pledge_passes_on_income_after_its_end_date_while_the_seller_fails_to_repay(world, is_short, passed_on):
    started(world, PLEDGED_REPO, income=IncomeTo.BUYER, end_day=TODAY + 1)
    fund(world, announced(world, record_day=TODAY + 1, payment_day=TODAY + 2))
    if is_short:
        spend(world)
    until(world, 2, 15)
    assert world.free("bob", CASH) == 50_000 + 15_000 + passed_on


@pytest.mark.parametrize(("is_share_fresh", "amount"), [(True, 9_000), (False, 0)])
def test_stale_collateral_counts_as_nothing_unless_the_publishers_have_stopped(world, is_share_fresh, amount):
    world.do(replace(TERMS, greatest_age=0), *BOTH)
    started(world, PLEDGED_REPO)
    if is_share_fresh:
        publish(world, 1, "2", SHARE)
    until(world, 1)
    assert agreement(world).called == amount


def test_a_late_seller_repays_when_an_outage_ends_and_owes_no_interest_for_it(world):
    identifier = started(world, rate=DAILY, end_day=TODAY + 1)
    spend(world)
    until(world, 1)
    world.do(Issue(CASH, ALICE, 10_000), "icbc")
    world.wait_until(at(TODAY + 3, 15))
    assert (line(world, identifier).status, world.free("bob", CASH)) == ("ended", 50_009)
