"""A close-out nets all unpaid incomes under an agreement, or is refused. The limits are lowered to 2 and 3."""

from dataclasses import replace

import pytest

from p2pledger.market.features.repo import cover, rows
from p2pledger.market.features.repo.rows import debts_under, require_agreement
from p2pledger.primitives.market.repos import MoveRepoMargin
from tests.market.features.corporate_actions.servicing import announced, fund, market
from tests.market.features.repo.repos import ALICE, BOB, BOTH, CLOSE_OUT, TERMS, publish, started, until
from tests.market.market_world import CASH
from tests.market.trading import TODAY, calendar

AGREED = replace(CLOSE_OUT, agreed=True)
MARGIN = MoveRepoMargin(BOB, ALICE, CASH, CASH, 10_000)


@pytest.fixture(autouse=True)
def lower_limits(monkeypatch):
    monkeypatch.setattr(rows, "MAX_OPEN", 2)
    monkeypatch.setattr(rows, "MAX_DEBTS", 3)
    monkeypatch.setattr(cover, "MAX_DEBTS", 3)


def with_coupons(count, rules_version=10):
    """Bob has 100.00 of Alice's bonds for 90.00, and has pledged 100.00. He owes her 15.00 for each coupon."""
    world = market(rules_version=rules_version)
    world.do([calendar(), TERMS], "operator", *BOTH)
    publish(world, 0, "1")
    started(world, end_day=TODAY + 9)
    world.do(MARGIN, "bob")
    coupons = [announced(world, payment_day=TODAY + 2 + number) for number in range(count)]
    until(world, 1, 9)
    publish(world, 1, "1")
    until(world, 1)
    return world, coupons


@pytest.mark.parametrize(("rules_version", "netted"), [(9, 2), (10, 3)])
def test_a_close_out_nets_more_debts_than_an_agreement_has_room_for_repos(rules_version, netted):
    world, _ = with_coupons(3, rules_version)
    world.do(AGREED, *BOTH)
    assert require_agreement(world.books, TERMS.id).net_sum == 1_000 + 1_500 * netted
    assert len(debts_under(world.books, TERMS.id)) == 3 - netted


def test_no_pledge_is_released_until_all_debts_can_be_netted():
    world, coupons = with_coupons(4)
    for operation in AGREED, replace(MARGIN, amount=1, withdraw=True):
        title, _, rule = world.judged(operation, *BOTH)
        assert (title, rule) == ("bad_repo", "more than 3 debts are unpaid under the agreement")
    fund(world, coupons[0])
    until(world, 2, 18)
    world.do(AGREED, *BOTH)
    assert require_agreement(world.books, TERMS.id).net_sum == 1_000 + 1_500 * 3
