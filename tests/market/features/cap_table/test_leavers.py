"""A leaver's unvested options are cancelled, and the vested ones end with the exercise window."""

from dataclasses import replace

import pytest

from p2pledger.market.features.cap_table.leavers import window_end
from p2pledger.primitives.market.cap_table import (
    ExerciseOptions,
    ExerciseWindow,
    GrantKind,
    PeriodUnit,
    RecordLeaver,
    SetOptionPool,
)
from p2pledger.primitives.responses.views import Tasks
from p2pledger.primitives.text.dates import day_of_text, day_text
from tests.market.features.cap_table.company import (
    BOB,
    DIED,
    GRANT,
    RESIGNED,
    TODAY,
    WITH_WINDOWS,
    company,
    table,
    vesting,
    view,
)
from tests.market.features.cap_table.imports import history, importing
from tests.market.market_world import DAY_MS, SHARE

LEAVE = RecordLeaver(SHARE, "EC-1", RESIGNED)


def test_vested_options_end_with_the_window():
    world = company()
    world.do([SetOptionPool(SHARE, "Plan", 500), replace(WITH_WINDOWS, pool="Plan")], "issuer")
    world.do(LEAVE, "issuer")
    grant = vesting(world, day=TODAY + 5).grant
    assert (grant.cancelled, grant.exercisable, grant.expiry_day) == ("360", "120", TODAY + 10)
    [task] = view(world, Tasks, "tasks", BOB).lines
    assert task.deadline_ms == (TODAY + 11) * DAY_MS
    world.do(ExerciseOptions(SHARE, "EC-1", 20), "bob", at_ms=task.deadline_ms - 1)
    world.pass_days(1)
    world.refuse("unknown_grant", ExerciseOptions(SHARE, "EC-1", 1), "bob")
    assert table(world).pools[0].available == "480"


def test_only_the_holder_can_give_up_days():
    world = company()
    world.do([WITH_WINDOWS, replace(WITH_WINDOWS, grant="EC-2", windows=())], "issuer")
    world.refuse("options_vested", replace(LEAVE, last_day=TODAY + 9), "issuer")
    world.refuse("bad_cap_table_terms", replace(LEAVE, grant="EC-2"), "issuer")
    world.refuse("options_vested", replace(LEAVE, grant="EC-2", last_day=TODAY + 899), "issuer")
    for day in (TODAY - 1, TODAY + 901):
        world.refuse("wrong_time", replace(LEAVE, last_day=day, with_holder=True), "issuer", "bob")
    world.do(replace(LEAVE, last_day=TODAY + 30), "issuer")
    world.do(replace(LEAVE, grant="EC-2", last_day=TODAY, with_holder=True), "issuer", "bob")
    assert [vesting(world, each).grant.expiry_day for each in ("EC-1", "EC-2")] == [TODAY + 30, TODAY]
    world.pass_days(1)
    assert table(world).classes[0].options == "120"


def test_a_leaver_before_the_cliff_needs_no_window():
    world = company()
    world.do(GRANT, "issuer")
    world.do(LEAVE, "issuer")
    assert table(world).classes[0].options == "0"


@pytest.mark.parametrize(
    ("period", "unit", "left", "last"),
    [
        (0, PeriodUnit.DAYS, "2027-01-31", "2027-01-31"),
        (90, PeriodUnit.DAYS, "2027-01-31", "2027-05-01"),
        (3, PeriodUnit.MONTHS, "2027-11-30", "2028-02-29"),
        (1, PeriodUnit.YEARS, "2028-02-29", "2029-02-28"),
        (10, PeriodUnit.YEARS, "2027-01-31", "2030-01-01"),
    ],
)
def test_the_end_of_a_window(period, unit, left, last):
    terms = replace(GRANT, expiry_day=day_of_text("2030-01-01"), windows=(ExerciseWindow(DIED, period, unit),))
    assert day_text(window_end(terms, DIED, day_of_text(left))) == last
    assert window_end(terms, RESIGNED, 1) is None
    assert window_end(replace(terms, kind=GrantKind.RSU), RESIGNED, 1) == terms.expiry_day


@pytest.mark.parametrize("event", [LEAVE, WITH_WINDOWS])
def test_version_5_imports_no_later_event(event):
    world = importing()
    world.rules_version = 5
    world.refuse("bad_history", history(3, event), "issuer", rule="an event is malformed")


def test_a_grant_of_version_5_can_end_early_after_the_upgrade():
    world = company(rules_version=5)
    world.do(replace(WITH_WINDOWS, windows=()), "issuer")
    world.rules_version = 6
    world.do(replace(LEAVE, last_day=TODAY + 1, with_holder=True), "issuer", "bob")
    world.pass_days(2)
    assert table(world).classes[0].options == "0"
