"""How long an action, and the rates of a serviced bond, stay in the state (docs/market/retention.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import WithdrawAction
from p2pledger.primitives.market.contracts import PublishValue
from tests.market.features.ballots import ballots
from tests.market.features.corporate_actions.bonds import FLOATING, bond
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.corporate_actions.servicing import ISSUER, announced, fund, market
from tests.market.market_world import CASH, account, founded
from tests.market.trading import TODAY, at


def wake_on(world, *days):
    """Make no blocks until each of these days, and then catch up."""
    for day in days:
        world.wait_until(at(TODAY + day))
        world.pass_days(0)


def is_kept(world, action):
    return world.row(ActionRow, ActionRow.key(action.id)) is not None


def test_a_coupon_that_is_paid_late_is_retained_from_its_payment_on():
    world = market(retention_days=40, duplicate_window_days=10)
    fund(world, action := announced(world))
    wake_on(world, 50, 70, 80, 88)
    assert is_kept(world, action)
    wake_on(world, 92, 93)
    assert not is_kept(world, action)
    world.refuse("identifier_used", replace(action, record_day=TODAY + 95, payment_day=TODAY + 96), "issuer", "csdc")


def test_a_coupon_stays_until_the_issuer_has_paid_its_debts():
    world = founded(retention_days=2, duplicate_window_days=10)
    action = announced(world)
    wake_on(world, 31, 60, 70, 80, 90, 100)
    assert is_kept(world, action)
    world.do(Issue(CASH, ISSUER, 30_000), "icbc")
    wake_on(world, 101, 110, 120, 130)
    assert (is_kept(world, action), world.free("alice", CASH)) == (False, 65_000)


def test_a_bond_that_waits_for_a_rate_keeps_its_day_open_for_the_publisher():
    """The publisher skips the reset date, and supplies its rate of 4 % half a year later."""
    world, auditor = market(retention_days=2, duplicate_window_days=10), account("auditor")
    world.do(bond(**FLOATING), "issuer", "csdc")
    wake_on(world, 187)
    world.do([PublishValue(auditor, "SHIBOR", TODAY + day, "0.01") for day in (184, 186, 187)], "auditor")
    wake_on(world, 300, 301)
    world.do(PublishValue(auditor, "SHIBOR", TODAY + 185, "0.04"), "auditor")
    wake_on(world, 302, 366, 367)
    assert world.free("alice", CASH) == 50_000 + 150 + 200


@pytest.mark.parametrize(("is_withdrawn", "kept"), [(False, [True, False]), (True, [False, False])])
def test_only_a_paid_coupon_stays_for_the_30_days_of_its_funding(is_withdrawn, kept):
    world = market(retention_days=40, duplicate_window_days=10)
    fund(world, action := announced(world, payment_day=TODAY + 100))
    if is_withdrawn:
        world.do(WithdrawAction(action.id), "issuer", "csdc")
    wake_on(world, 1, 100, 120, 140, 150, 160, 169)
    on_day_169 = is_kept(world, action)
    wake_on(world, 175, 180)
    assert [on_day_169, is_kept(world, action)] == kept


def test_the_salt_of_a_retired_reorganisation_is_not_used_again():
    world = market(retention_days=2, duplicate_window_days=10)
    split = reorganise(world, MANDATORY["split"])
    wake_on(world, 4, 5)
    assert not is_kept(world, split)
    world.refuse("identifier_used", replace(split, record_day=TODAY + 9), "issuer", "csdc")


def test_the_record_of_a_vote_stays_while_the_vote_is_open():
    world = market(retention_days=2, duplicate_window_days=10)
    vote = ballots.opened(world, closes_ms=at(TODAY + 50))
    wake_on(world, 20, 30, 40)
    ballots.cast(world, vote, "alice", "for")
    assert ballots.tally(world, vote)[1] == 1_000
