"""The dates and interest of late or moved starts and ends (docs/market/repos.md#late-settlement).

Day 0 is a Monday. Alice gives 100 bonds for 90.00, and a day's interest is 0.09.
"""

from collections import Counter
from dataclasses import replace

import pytest

from p2pledger.market.features.repo.delivery import Delivery
from p2pledger.market.features.repo.legs import step
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.repos import MoveRepoMargin, PairOffRepos, RepriceRepo, RollRepo
from tests.market.features.contracts.endings import leave
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.corporate_actions.servicing import announced, fund
from tests.market.features.instruments.suspensions import suspend
from tests.market.features.repo.quiet_repos import NO_CALLS, market, row, statuses
from tests.market.features.repo.repos import ALICE, BOB, BOTH, CAROL, DAILY, DAVE, PLEDGED_REPO, repo, started, until
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.schedule import crowd
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import MINUTE_MS, TODAY, at, calendar


def close_day(world, day):
    world.do(CloseDay(account("operator"), "TARGET", TODAY + day, "storm"), "operator")


# Closed days and moved hours


def test_a_closed_end_date_moves_only_once_it_has_come():
    world = market()
    identifier = started(world, end_day=TODAY + 1)
    close_day(world, 1)
    world.do(RepriceRepo(identifier), *BOTH)
    assert row(world, identifier).end_day == TODAY + 1
    until(world, 1)
    assert row(world, identifier).end_day == TODAY + 2


def test_a_day_that_is_closed_after_the_buyer_has_failed_costs_the_seller_nothing():
    world = market()
    started(world, end_day=TODAY + 1, rate=DAILY)
    leave(world, "bob", 0, BOND)
    until(world, 1)
    close_day(world, 1)
    leave(world, "bob", 100, BOND)
    until(world, 2)
    assert world.free("bob", CASH) == 50_009


def test_a_late_seller_owes_interest_for_a_day_that_is_closed():
    world = market()
    started(world, end_day=TODAY + 1, rate=DAILY)
    leave(world, "alice")
    until(world, 1, 17)
    close_day(world, 2)
    leave(world, "alice", 10_000)
    until(world, 3)
    assert world.free("bob", CASH) == 50_000 + 3 * 9


def test_a_repo_does_not_end_early_when_its_calendar_moves_to_a_later_time_zone():
    world = market({"settlement": 9 * 60})
    identifier = started(world, end_day=TODAY + 1)
    world.do(calendar(settlement=9 * 60, utc_offset_minutes=-10 * 60), "operator")
    until(world, 1, 10)
    assert (statuses(world, identifier), row(world, identifier).next_ms) == (["running"], at(TODAY + 1, 19))


def test_a_start_at_the_midnight_of_a_closure_waits_for_the_reorganisation():
    """The collateral lapses, so nothing is lent."""
    world = market({"opening": 0, "settlement": 0})
    world.do(made := repo(asset=SHARE, start_day=TODAY + 1), *BOTH)
    reorganise(world, MANDATORY["lapse_of_rights"])
    until(world, 1)
    assert (statuses(world, made.id), world.free("bob", CASH)) == (["cancelled"], 50_000)


# Backlogs and outages


@pytest.mark.parametrize(
    ("settlement", "is_short", "end_day"),
    [pytest.param("23:45", False, 1, id="a punctual seller"), pytest.param("22:45", True, 2, id="a short seller")],
)
def test_a_backlog_past_midnight_excuses_only_a_late_seller_that_could_pay(settlement, is_short, end_day):
    world = market({"settlement": int(settlement[:2]) * 60 + 45, "cut_off": 24 * 60}, due_per_block=1)
    world.do(made := repo(end_day=TODAY + 1, rate=DAILY), *BOTH)
    run(world, at(TODAY + 1, 22))
    if is_short:
        leave(world, "alice")
    crowd(world, due_ms := at(TODAY + 1, 23, 45), 1)
    run(world, due_ms - MINUTE_MS)
    for minutes in (0, 20, 21):
        world.wait_until(due_ms + minutes * MINUTE_MS)
    assert (row(world, made.id).owed_day, row(world, made.id).end_day) == (TODAY, TODAY + end_day)


@pytest.mark.parametrize("end_day", [0, TODAY + 4], ids=["open-ended", "until Friday"])
def test_a_start_that_the_seller_and_an_outage_have_delayed_keeps_its_end(end_day):
    world = market()
    leave(world, "alice", 0, BOND)
    world.do(replace(NO_CALLS, grace_days=1), *BOTH)
    identifier = started(world, end_day=end_day)
    assert row(world, identifier).owed_day == TODAY
    leave(world, "alice", 100, BOND)
    world.wait_until(at(TODAY + 1, 9))
    assert (statuses(world, identifier), row(world, identifier).end_day) == (["running"], end_day)


# Steps


def test_margin_returns_in_time_to_pay_for_the_last_repurchase():
    world = market()
    identifier = started(world, end_day=TODAY + 1)
    world.do(MoveRepoMargin(ALICE, BOB, CASH, CASH, 9_000), "alice")
    leave(world, "alice")
    until(world, 1)
    assert (statuses(world, identifier), world.holding("alice", CASH).total) == (["ended"], 0)


def test_a_pledged_repo_is_repaid_long_after_its_bond_was_redeemed():
    world = market()
    identifier = started(world, PLEDGED_REPO, end_day=TODAY + 35)
    fund(world, announced(world, kind=ActionKind.REDEMPTION, per=1, amount=100), 200_000)
    until(world, 1)
    world.wait_until(at(TODAY + 34))
    until(world, 35)
    assert (statuses(world, identifier), world.free("bob", CASH)) == (["ended"], 150_000)


@pytest.mark.parametrize("ends_first", [False, True])
def test_an_end_settles_at_once_when_its_paired_start_is_cancelled(ends_first):
    """Bob has no money for the larger repo. The pair's task is that of its smaller identifier."""
    world = market()
    old, new = sorted((repo(), repo()), key=lambda each: each.id, reverse=not ends_first)
    world.do([replace(old, end_day=TODAY + 1), replace(new, start_day=TODAY + 1, units=200)], *BOTH)
    until(world, 0)
    world.do(PairOffRepos(old.id, new.id), *BOTH)
    leave(world, "bob")
    run(world, at(TODAY + 1, 16, 0, 2))
    assert statuses(world, old.id, new.id) == ["ended", "cancelled"]


def test_a_late_start_in_a_suspended_share_does_not_keep_another_from_funding_a_repurchase():
    """Carol was short for both starts at 14:30, on a calendar of their own."""
    world = market()
    later = [calendar("LATER", settlement=14 * 60 + 30), replace(NO_CALLS, other=CAROL, calendar="LATER")]
    world.do(later, "operator", "alice", "carol")
    old = started(world, end_day=TODAY + 1)
    new = [repo(buyer=CAROL, asset=asset, start_day=TODAY + 1) for asset in (SHARE, BOND)]
    world.do(new, "alice", "carol")
    for name in ("alice", "carol"):
        leave(world, name)
    run(world, at(TODAY + 1, 14, 45))
    world.do(Issue(CASH, CAROL, 50_000), "icbc")
    suspend(world, SHARE)
    until(world, 1, 15)
    assert statuses(world, old, *(each.id for each in new)) == ["ended", "pending", "running"]


def test_statements_tell_a_start_from_a_roll_and_from_an_end():
    def cause():
        step(world.place, row(world, made.id), TODAY, delivery := Delivery())
        return [each.name for each, _ in delivery.steps]

    world = market()
    world.do(made := repo(), *BOTH)
    assert cause() == ["REPO_OPENING"]
    until(world, 0)
    assert cause() == ["REPO_CLOSING"]
    world.do(RollRepo(made.id, TODAY + 4), *BOTH)
    assert cause() == ["REPO_INTEREST"]


def test_a_delivery_among_four_accounts_moves_exactly_their_nets():
    delivery, moved = Delivery(), Counter()
    for asset, deliverer, receiver, amount in ((CASH, ALICE, BOB, 7), (CASH, CAROL, DAVE, 4), (BOND, BOB, DAVE, 2)):
        delivery.transfer(asset, deliverer, receiver, amount)
    for each in delivery.movements(market().books):
        moved.update({(each.asset, each.source): -each.amount, (each.asset, each.target): each.amount})
    assert moved == delivery.owned
