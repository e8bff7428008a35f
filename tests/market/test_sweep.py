"""The parameters of retention, the timing of the sweep, and the duplicate window."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.parameters_in_force import parameters_by_name, parameters_in_force
from p2pledger.market.conditions.calendars import NO_CALENDAR
from p2pledger.market.conditions.retired import RetiredIds, horizon_day, is_retired, remember
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.rule import Refused
from p2pledger.market.sweep import next_work_ms, shifted_ms
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import BadConfiguration
from tests.market.market_world import DAY_MS, HOUR_MS, START_MS, founded, genesis

TODAY = START_MS // DAY_MS


def remembered(world, identifier, day=0):
    with world.version.branch() as branch:
        books = Books(branch)
        remember(books, world.place, identifier, day)
        books.post(branch)
        world.version = branch.commit()


def test_a_genesis_states_retention_only_if_it_is_on():
    off, on = genesis(), genesis(retention_days=2)
    assert len(on.parameters.values()) == len(off.parameters.values()) + 2
    for each in (off, on):
        assert Genesis.decode(each.encode()) == each
        assert parameters_in_force(genesis_state(each)) == each.parameters
    assert "retention_days" not in parameters_by_name(Books(genesis_state(off)))
    with pytest.raises(BadConfiguration, match="needs rules version 5"):
        replace(on, rules=4).check()
    with pytest.raises(BadConfiguration, match="needs retention_days"):
        genesis(duplicate_window_days=5)


@pytest.mark.parametrize(
    ("rules_version", "changes", "rule"),
    [
        (4, {"retention_days": 2}, "no parameter is called retention_days"),
        (5, {"retention_days": 3_661}, "retention_days must be at most 3660"),
        (5, {"duplicate_window_days": 9}, "duplicate_window_days needs retention_days"),
    ],
)
def test_a_vote_is_refused_by_name(rules_version, changes, rule):
    with pytest.raises(Refused) as refusal:
        founded(rules_version=rules_version).set_parameters(**changes)
    assert refusal.value.rule == rule


def test_an_idle_network_sweeps_once_a_day_and_not_at_all_when_retention_is_off():
    world = founded()
    assert next_work_ms(world.version) is None
    world.set_parameters(retention_days=2)
    outcomes = world.pass_days(3)
    assert len(outcomes) == 4
    assert all(each.due.has_changed_state and not each.due.cost for each in outcomes)
    world.set_parameters(retention_days=0)
    assert world.pass_days(3) == []


def test_an_identifier_stays_for_the_window_after_today_or_its_date():
    world, soon, late = founded(retention_days=1, duplicate_window_days=3), b"s" * 32, b"l" * 32
    remembered(world, soon, TODAY - 9)
    remembered(world, late, TODAY + 2)
    seen = []
    for _ in range(6):
        world.pass_days(1)
        seen.append((is_retired(world.books, soon), is_retired(world.books, late)))
    assert seen == [(True, True)] * 3 + [(False, True)] * 2 + [(False, False)]
    assert list(world.books.rows(RetiredIds)) == []


def test_the_horizon_never_moves_back():
    world = founded(retention_days=1)
    assert horizon_day(world.books) == TODAY - 30
    for window, days, horizon in ((3, 0, -3), (10, 2, -3), (10, 6, -2)):
        world.set_parameters(duplicate_window_days=window)
        world.pass_days(days)
        assert horizon_day(world.books) == TODAY + horizon


@pytest.mark.parametrize(
    ("hours", "days", "shifted_hours"),
    [(82, 2, 178), (178, -2, 82), (130, -2, 72), (130, 2, 216), (10, 1, 34)],
)
def test_the_period_counts_business_days(hours, days, shifted_hours):
    """Hours count from a Monday at midnight: 82 is Thursday at ten, and 130 is Saturday."""
    calendar = replace(NO_CALENDAR, weekend=(5, 6))
    assert shifted_ms(calendar, START_MS + hours * HOUR_MS, days) == START_MS + shifted_hours * HOUR_MS
