"""Repos whose steps, deadlines and valuations meet a stop, a backlog or each other (docs/reference/protocol/repos.md).

Day 0 is a Monday. Alice gives 100 bonds for 90.00, unless a case says otherwise.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.repo.rows import RepoRow, require_agreement
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.repos import (
    ChangeRepoRate,
    IncomeTo,
    MoveRepoMargin,
    PairOffRepos,
    RepriceRepo,
    RollRepo,
)
from p2pledger.primitives.text.rates import read_rate
from tests.market.authority import by_authority
from tests.market.features.contracts.endings import leave, quote
from tests.market.features.corporate_actions.servicing import announced, fund
from tests.market.features.orders.stops import REGULATORS, stopped
from tests.market.features.repo.quiet_repos import NO_CALLS, market, row, statuses
from tests.market.features.repo.repos import ALICE, BOB, BOTH, CAROL, DAILY, PLEDGED_REPO, TERMS, repo, started, until
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.schedule import crowd
from tests.market.market_world import BOND, CASH, SHARE
from tests.market.trading import HOUR_MS, MINUTE_MS, TODAY, at, calendar

HALF_PAST = {"settlement": 14 * 60 + 30}
CUT_OFF_MS, RETRY_MS = at(TODAY + 1, 16, ms=999), at(TODAY + 1, 15, 30)


def agreement(world):
    return require_agreement(world.books, TERMS.id)


def late_end(grace_days, **parameters):
    """Alice has missed the repurchase on Tuesday at 14:30."""
    world = market(HALF_PAST, **parameters)
    world.do([replace(NO_CALLS, grace_days=grace_days), made := repo(end_day=TODAY + 1)], *BOTH)
    run(world, at(TODAY, 15))
    leave(world, "alice")
    run(world, at(TODAY + 1, 14, 35))
    return world, made.id


@pytest.mark.parametrize(
    ("grace_days", "resumed_ms", "lost_ms"),
    [
        pytest.param(0, CUT_OFF_MS - HOUR_MS, 0, id="an hour is left"),
        pytest.param(0, CUT_OFF_MS - HOUR_MS + 1, 50 * MINUTE_MS, id="less is left"),
        pytest.param(1, RETRY_MS, 0, id="it ends in time for the retry"),
        pytest.param(1, RETRY_MS + 1, 50 * MINUTE_MS + 1, id="it delays the retry"),
    ],
)
def test_a_stop_postpones_a_deadline_if_it_delays_a_retry_or_leaves_less_than_an_hour(grace_days, resumed_ms, lost_ms):
    world, identifier = late_end(grace_days)
    stopped(world, resumed_ms - 1, at(TODAY + 1, 14, 40))
    world.pass_days(50.5 / 1_440)
    assert row(world, identifier).delay.deadline_ms == CUT_OFF_MS + at(grace_days) + lost_ms


@pytest.mark.parametrize(("resumed_ms", "days"), [(CUT_OFF_MS - HOUR_MS, 0), (CUT_OFF_MS - HOUR_MS + 1, 1)])
def test_a_stop_postpones_a_margin_call_only_if_it_leaves_less_than_an_hour(resumed_ms, days):
    world = market(HALF_PAST)
    world.do([replace(TERMS, grace_days=0), repo(PLEDGED_REPO)], *BOTH)
    quote(world, {BOND: "0.8"}, 1)
    run(world, at(TODAY + 1, 14, 35))
    stopped(world, resumed_ms - 1)
    run(world, RETRY_MS + 1)
    assert [call.deadline_ms for call in agreement(world).calls] == [CUT_OFF_MS + at(days)]


def test_a_retry_that_a_backlog_has_pushed_into_a_stop_gets_back_its_whole_delay():
    world, identifier = late_end(1, due_per_block=1)
    crowd(world, RETRY_MS, 3)
    world.wait_until(RETRY_MS)
    stopped(world, RETRY_MS + 20 * MINUTE_MS, RETRY_MS + 10 * MINUTE_MS)
    run(world, RETRY_MS + 21 * MINUTE_MS)
    assert (row(world, identifier).delay.deadline_ms - CUT_OFF_MS - at(1)) // MINUTE_MS == 20


def test_a_repricing_keeps_the_weekend_free_of_interest_that_a_backlog_has_cost_a_late_seller():
    """The repo runs from Thursday to Friday. Its retry of 23:45 could succeed, but runs only on Saturday."""
    world = market({"settlement": 22 * 60 + 45, "cut_off": 24 * 60}, due_per_block=1)
    world.do(made := repo(start_day=TODAY + 3, end_day=TODAY + 4, rate=DAILY), *BOTH)
    run(world, at(TODAY + 4, 22))
    leave(world, "alice")
    run(world, at(TODAY + 4, 23))
    leave(world, "alice", 10_000)
    crowd(world, retry_ms := at(TODAY + 4, 23, 45), 1)
    for minutes in (0, 20):
        world.wait_until(retry_ms + minutes * MINUTE_MS)
    world.do(RepriceRepo(made.id), *BOTH)
    assert (row(world, made.id).end_day, row(world, made.id).owed_day) == (TODAY + 7, TODAY + 6)
    run(world, at(TODAY + 7, 23))
    assert (statuses(world, made.id), world.free("bob", CASH)) == (["ended"], 50_009)


def test_a_change_of_rate_takes_effect_no_earlier_than_a_late_start():
    """Bob pays on Tuesday instead of Monday. Two days then cost 0.09 each."""
    world = market()
    world.do([replace(NO_CALLS, grace_days=1), made := repo(rate=read_rate("73%"))], *BOTH)
    world.do(ChangeRepoRate(made.id, DAILY, TODAY), *BOTH)
    leave(world, "bob")
    run(world, at(TODAY, 17))
    leave(world, "bob", 9_000)
    until(world, 3)
    assert (world.free("bob", CASH), world.free("bob", BOND)) == (9_018, 1_000)


def test_a_pledge_that_starts_early_with_its_partner_passes_on_income_from_then():
    """The pair starts at 9:00 local time. A record date ends at noon, two hours before the settlement time."""
    world = market({"utc_offset_minutes": -12 * 60})
    quote(world, {BOND: "1"}, -1)
    pair = [repo(PLEDGED_REPO, start_day=TODAY), repo(PLEDGED_REPO, start_day=TODAY + 1, income=IncomeTo.BUYER)]
    world.do([replace(NO_CALLS, grace_days=1), *pair], *BOTH)
    fund(world, announced(world, record_day=TODAY + 1, payment_day=TODAY + 2))
    leave(world, "bob")
    run(world, at(TODAY + 1, 21))
    world.do(PairOffRepos(*(each.id for each in pair)), *BOTH)
    leave(world, "bob", 18_000)
    run(world, at(TODAY + 2, 3))
    assert (statuses(world, *(each.id for each in pair)), world.free("bob", CASH)) == (["running"] * 2, 15_000 + 1_500)


def test_a_repo_is_rolled_after_its_partner_has_retired():
    world = market(retention_days=2)
    short, long = repo(end_day=TODAY + 1), repo(end_day=TODAY + 8)
    world.do([short, long], *BOTH)
    world.do([PairOffRepos(short.id, long.id), RollRepo(long.id, TODAY + 10)], *BOTH)
    world.pass_days(8.6)
    assert world.row(RepoRow, RepoRow.key(short.id)) is None
    assert statuses(world, long.id, *row(world, long.id).successors) == ["replaced", "running"]


@pytest.mark.parametrize(("is_redeemed", "expected"), [(False, ["ended", "running"]), (True, ["running", "pending"])])
def test_a_late_start_whose_collateral_has_matured_funds_no_other_repo(is_redeemed, expected):
    """Carol has missed Tuesday's start. She has the money when Alice's repurchase is due on Wednesday."""
    world = market()
    terms = replace(NO_CALLS, other=CAROL, calendar="LATER", grace_days=1)
    world.do([calendar("LATER", opening=8 * 60 + 30), terms], "operator", "alice", "carol")
    old = started(world, end_day=TODAY + 2)
    world.do(new := repo(buyer=CAROL, asset=SHARE, start_day=TODAY + 1), "alice", "carol")
    if is_redeemed:
        announced(world, kind=ActionKind.REDEMPTION, asset=SHARE, record_day=TODAY + 1, payment_day=TODAY + 4)
    for name in ("alice", "carol"):
        leave(world, name)
    run(world, at(TODAY + 2, 13, 45))
    leave(world, "carol", 16_000)
    until(world, 2)
    assert statuses(world, old, new.id) == expected


def test_an_order_that_has_expired_stops_no_amendment_while_a_backlog_delays_its_end():
    world = market(due_per_block=1)
    started(world, PLEDGED_REPO)
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=BOND, expires_ms=at(TODAY, 15)), *REGULATORS)
    crowd(world, at(TODAY, 14, 59), 2)
    assert world.judged(NO_CALLS, *BOTH, at_ms=at(TODAY, 15, 1))[0] == "ok"


def test_an_overdue_call_does_not_make_a_stop_postpone_a_later_one():
    world = market(HALF_PAST)
    world.do([TERMS, repo(PLEDGED_REPO, end_day=0)], *BOTH)
    for day, price in ((1, "0.8"), (2, "0.6")):
        quote(world, {BOND: price}, day)
    run(world, at(TODAY, 15))
    leave(world, "alice")
    run(world, at(TODAY + 3, 13, 50))
    stopped(world, at(TODAY + 3, 14))
    run(world, at(TODAY + 3, 15))
    assert [call.deadline_ms for call in agreement(world).calls] == [CUT_OFF_MS + at(1), CUT_OFF_MS + at(2)]


@pytest.mark.parametrize(("rules", "lost_ms"), [(4, 0), (5, 2 * HOUR_MS)])
def test_from_version_5_on_an_outage_postpones_a_deadline(rules, lost_ms):
    world, identifier = late_end(1, rules_version=rules)
    world.wait_until(RETRY_MS + 2 * HOUR_MS)
    assert row(world, identifier).delay.deadline_ms == CUT_OFF_MS + at(1) + lost_ms


# Shared valuations


def with_16_repos(**parameters):
    world = market(**parameters)
    started(world, PLEDGED_REPO, units=160, largest_piece=10, end_day=0)
    return world


@pytest.mark.parametrize(("after_ms", "wait_ms"), [(0, 0), (1, 16_000)])
def test_a_change_at_the_cut_off_is_valued_at_once(after_ms, wait_ms):
    world = with_16_repos()
    world.do(MoveRepoMargin(ALICE, BOB, CASH, CASH, 1), "alice", at_ms=at(TODAY, 16, ms=999) + after_ms)
    assert agreement(world).next_ms == world.now_ms + wait_ms


def test_a_change_during_a_backlog_is_valued_as_of_its_own_time():
    world = with_16_repos(due_per_block=1)
    crowd(world, at(TODAY + 1, 13, 59), 2)
    world.do(MoveRepoMargin(ALICE, BOB, CASH, CASH, 1), "alice", at_ms=at(TODAY + 1, 14, 1))
    assert agreement(world).next_ms == world.now_ms
