"""Changes under a large master agreement share one valuation."""

from dataclasses import replace

import pytest

from p2pledger.market.features.repo.rows import require_agreement
from p2pledger.primitives.market.repos import MoveRepoMargin
from tests.market.features.corporate_actions.servicing import announced, market, row_of
from tests.market.features.repo.repos import ALICE, BOB, BOTH, PLEDGED_REPO, TERMS, agreement, publish, repo, until
from tests.market.market_world import CASH, founded
from tests.market.trading import TODAY, at, calendar


def with_repos(count, world=None, **hours):
    """Alice owes 9.00 for each repo of 10 bonds. The day's valuation has been made."""
    world = world or market()
    world.do([calendar(**hours), TERMS], "operator", *BOTH)
    publish(world, -1, "1")
    world.do(repo(PLEDGED_REPO, units=10 * count, largest_piece=10, end_day=0), *BOTH)
    until(world, 0)
    return world


def cost_of_opening(world):
    """The cost of the next block's tasks, in which each repo that is read counts 1."""
    world.do(repo(PLEDGED_REPO, units=10), *BOTH)
    return world.outcome(()).due.cost


def valuation_ms(world):
    return require_agreement(world.books, TERMS.id).next_ms


@pytest.mark.parametrize(("rules", "count", "cost"), [(7, 20, 33), (8, 14, 27), (8, 15, 8), (8, 40, 8)])
def test_an_opening_reads_no_other_repo_of_a_large_agreement(rules, count, cost):
    assert cost_of_opening(with_repos(count, founded(rules_version=rules))) == cost


def test_later_changes_do_not_postpone_a_call_and_an_open_call_follows_each_change():
    world = with_repos(20)
    publish(world, 0, "0.8")
    world.do(margin := MoveRepoMargin(ALICE, BOB, CASH, CASH, 100), "alice")
    due_ms = world.now_ms + 20_000
    world.refuse("margin_short", replace(margin, withdraw=True), "alice")
    cost_of_opening(world)
    assert (valuation_ms(world), agreement(world).called) == (due_ms, 0)
    world.wait_until(due_ms)
    assert (agreement(world).called, agreement(world).deadline_ms) == (3_500, at(TODAY + 1, 16, ms=999))
    world.do(margin, "alice")
    world.outcome(())
    assert agreement(world).called == 3_400


@pytest.mark.parametrize("boundary", ["cut-off", "midnight", "record date"])
def test_a_valuation_does_not_wait_across_a_boundary(boundary):
    world = with_repos(20, utc_offset_minutes=60)
    record_ms = row_of(world, announced(world)).record_ms
    boundary_ms = {"cut-off": at(TODAY, 15), "midnight": at(TODAY, 23), "record date": record_ms}[boundary]
    for before_ms, wait_ms in (60_000, 20_000), (10_000, 0):
        world.do(MoveRepoMargin(ALICE, BOB, CASH, CASH, 1), "alice", at_ms=boundary_ms - before_ms)
        assert valuation_ms(world) == world.now_ms + wait_ms
