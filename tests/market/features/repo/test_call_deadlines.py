"""The grace period of a margin call counts business days (docs/market/repos.md).

The market settles at 14:00 and cuts off at 16:00. Day 0 is a Monday.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.repo.rows import require_agreement
from p2pledger.primitives.market.calendars import CloseDay
from tests.market.features.repo.repos import BOTH, CLOSE_OUT, PLEDGED_REPO, TERMS, publish, spend, started, until
from tests.market.features.repo.repos import world as world
from tests.market.market_world import account
from tests.market.trading import TODAY, at

TUESDAY, WEDNESDAY, FRIDAY, NEXT_MONDAY, NEXT_TUESDAY = 1, 2, 4, 7, 8


def call_margin(world, day, grace_days):
    """Have Alice, who has no free money, called for 18.00 on this day."""
    world.do(replace(TERMS, grace_days=grace_days), *BOTH)
    started(world, PLEDGED_REPO, end_day=0)
    spend(world)
    until(world, day, 13)
    publish(world, day, "0.8")
    until(world, day)


def open_calls(world):
    return [(call.amount, call.deadline_ms) for call in require_agreement(world.books, TERMS.id).open_calls]


def cut_off(day):
    return at(TODAY + day, 16, ms=999)


@pytest.mark.parametrize(
    ("day", "grace_days", "last_day"),
    [(WEDNESDAY, 2, FRIDAY), (FRIDAY, 1, NEXT_MONDAY), (FRIDAY, 2, NEXT_TUESDAY), (TUESDAY, 5, NEXT_TUESDAY)],
)
def test_a_weekend_is_no_part_of_the_grace_period(world, day, grace_days, last_day):
    call_margin(world, day, grace_days)
    assert open_calls(world) == [(1_800, cut_off(last_day))]


def test_a_closed_day_is_no_part_of_the_grace_period(world):
    world.do(CloseDay(account("operator"), "TARGET", TODAY + WEDNESDAY, "storm"), "operator")
    call_margin(world, TUESDAY, grace_days=2)
    assert open_calls(world) == [(1_800, cut_off(FRIDAY))]


def test_a_debtor_called_on_friday_with_two_days_of_grace_defaults_on_tuesday(world):
    call_margin(world, FRIDAY, grace_days=2)
    until(world, NEXT_TUESDAY, 15)
    assert world.judged(CLOSE_OUT, "bob")[0] == "bad_repo"
    until(world, NEXT_TUESDAY, 17)
    assert world.judged(CLOSE_OUT, "bob")[0] == "ok"
