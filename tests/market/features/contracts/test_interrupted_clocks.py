"""A late side's clock under backlogs and stops (docs/reference/protocol/contracts.md, "Clocks")."""

import pytest

from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import ActionKind
from tests.market.features.contracts.contracts import forward, option, row_of
from tests.market.features.contracts.endings import BOB, NO_PREMIUM, bullet, finish, leave, market, on, quote, sign
from tests.market.features.corporate_actions.servicing import announced, fund
from tests.market.features.orders.stops import stopped
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.schedule import crowd
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import MINUTE_MS, TODAY, at


def late_loan(world):
    """Bob has missed a repayment at 10:30 today, which is retried hourly."""
    terms = bullet(initialExchangeDate=on(0, "10:00"), maturityDate=on(0, "10:30"), gracePeriod="P2D")
    identifier = sign(world, terms)
    run(world, at(TODAY, 10, 15))
    leave(world, "bob")
    run(world, at(TODAY, 10, 45))
    return identifier


def bobs_clock_ms(world, identifier):
    return next(each.time_ms for each in row_of(world, identifier).clocks if each.account == BOB)


def test_a_clock_stands_from_the_time_of_a_retry_that_a_backlog_has_pushed_into_a_stop():
    world = market(due_per_block=1)
    identifier = late_loan(world)
    crowd(world, retry_ms := at(TODAY, 11, 30), 3)
    world.wait_until(retry_ms)
    stopped(world, at(TODAY, 11, 50), at(TODAY, 11, 40))
    run(world, at(TODAY, 11, 55))
    assert (row_of(world, identifier).tried_ms // MINUTE_MS, bobs_clock_ms(world, identifier)) == (
        at(TODAY, 11, 50) // MINUTE_MS,
        retry_ms,
    )


def test_a_second_stop_does_not_turn_a_clock_back():
    """The stops count as one, which began before the last attempt."""
    world = market()
    identifier = late_loan(world)
    stopped(world, at(TODAY, 11, 20), at(TODAY, 11, 10))
    run(world, at(TODAY, 11, 31))
    before_ms = bobs_clock_ms(world, identifier)
    stopped(world, at(TODAY, 12, 40))
    run(world, at(TODAY, 12, 41))
    assert (before_ms, bobs_clock_ms(world, identifier)) == (at(TODAY, 11, 10),) * 2


def test_the_backlog_of_a_task_that_has_waited_for_a_price_brings_no_penalty():
    """The payoff is fixed at 22:55 instead of 22:45. Bob pays an hour later, before midnight."""
    world = market(due_per_block=1)
    costly = {"delinquencyPeriod": "P5D", "delinquencyRate": "3.65"}
    identifier = sign(world, option(maturityDate=on(0, "21:45"), **NO_PREMIUM, **costly))
    leave(world, "bob")
    crowd(world, retry_ms := at(TODAY, 22, 45), 1)
    run(world, at(TODAY, 22))
    quote(world, {"ACME": "53"})
    for minutes in (0, 10):
        world.wait_until(retry_ms + minutes * MINUTE_MS)
    leave(world, "bob", 1_000)
    assert finish(world, identifier) == ("ended", {CASH: 300}, {})


@pytest.mark.parametrize(("backlog", "cost"), [(0, 8 + 1), (1, 8 + 2)])
def test_each_attempt_that_replaces_redeemed_bonds_costs_1_more(backlog, cost):
    """Bob has neither the bonds nor their redemption money. After a backlog the attempt is repeated."""
    world = market(due_per_block=1)
    sign(world, forward(notionalPrincipal2="1", maturityDate=on(1, "11:30")))
    leave(world, "bob", 0, BOND)
    leave(world, "bob")
    world.do(Issue(CASH, account("issuer"), 200_000), "icbc")
    fund(world, announced(world, kind=ActionKind.REDEMPTION, per=1, amount=100), 200_000)
    run(world, at(TODAY + 1, 11))
    if backlog:
        crowd(world, at(TODAY + 1, 11, 30), backlog)
        world.wait_until(at(TODAY + 1, 11, 30))
    assert world.wait_until(at(TODAY + 1, 11, 40)).due.cost == cost
    assert world.wait_until(at(TODAY + 1, 12, 40)).due.cost == 8
