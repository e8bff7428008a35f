"""While a register waits for a reorganisation, options vest and expire as of its record date."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions import options
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.cap_table import ExerciseOptions, SetShareClass
from p2pledger.primitives.responses.reorganisations import ReorganisationStatus
from p2pledger.primitives.responses.views import Tasks
from tests.market.features.cap_table.company import BOB, GRANT, ISSUER, company, table, vesting, view
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    Kind,
    announce,
    carry_out,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.interplay.delays import Faults, delay, run_to
from tests.market.interplay.obstacles import keep_only
from tests.market.market_world import CASH, DAY_MS, SHARE

HOUR_MS = DAY_MS // 24
CASH_MERGER, SHARE_MERGER = terms_of(Kind.MERGER, outturn(CASH, 10)), terms_of(Kind.MERGER, outturn(NEW_SHARE, 2))
delays = pytest.mark.parametrize("how", ["stop", "outage"])


def announced(terms, expires_after=None, vests_after=1):
    """Bob has 1,200 options at 2.00. The seventh hundred vests, and they expire, so many days after the record date."""
    world = with_outturns(company())
    today = world.now_ms // DAY_MS
    grant = replace(GRANT, quantity=1_200, price=2 * 10**8, months=12, cliff_months=0, start_day=today)
    world.do(replace(grant, grant="calendar"), "issuer")
    record_day = vesting(world, "calendar").instalments[6].day - vests_after
    world = with_outturns(company())
    world.do(Issue(CASH, BOB, 1_000_000), "icbc")
    world.do(replace(grant, expiry_day=0 if expires_after is None else record_day + expires_after), "issuer")
    run_to(world, (record_day - 12) * DAY_MS + HOUR_MS)
    return world, announce(world, terms, days=12)


def into_grace(world, terms, how):
    begins_ms = terms.record_day * DAY_MS + 20 * HOUR_MS
    delay(world, how, begins_ms, begins_ms + 2 * DAY_MS)


def tasks(world, name="bob", party=BOB):
    return view(world, Tasks, "tasks", party, reader=name).lines


@pytest.mark.quick_cases("2-outage")
@delays
@pytest.mark.parametrize("expires_after", [1, 2])
def test_options_that_expire_after_the_record_date_can_be_exercised(how, expires_after):
    world, terms = announced(SHARE_MERGER, expires_after)
    into_grace(world, terms, how)
    (task,) = tasks(world)
    assert "exercise 600 options" in str(task)
    assert "before its class is exchanged" in str(task)
    world.do(ExerciseOptions(SHARE, "EC-1", 600), "bob")
    assert carry_out(world, terms).lapsed == ""
    assert world.free("bob", NEW_SHARE) == 1_200


@pytest.mark.quick_cases("0-stop")
@delays
@pytest.mark.parametrize("exercised", [0, 600])
def test_options_that_vest_after_the_record_date_get_nothing(how, exercised):
    world, terms = announced(CASH_MERGER)
    before = world.free("bob", CASH)
    into_grace(world, terms, how)
    assert "exercise 600 options" in str(tasks(world))
    assert vesting(world).grant.exercisable == "600"
    world.refuse("register_closed", ExerciseOptions(SHARE, "EC-1", 700), "bob")
    if exercised:
        world.do(ExerciseOptions(SHARE, "EC-1", exercised), "bob")
    assert carry_out(world, terms).lapsed == ""
    assert world.free("bob", CASH) - before == 480_000


@delays
def test_options_that_expire_after_the_record_date_are_paid_out(how):
    world, terms = announced(CASH_MERGER, 1)
    before = world.free("bob", CASH)
    into_grace(world, terms, how)
    assert carry_out(world, terms).lapsed == ""
    assert world.free("bob", CASH) - before == 480_000


@pytest.mark.slow
@delays
@pytest.mark.parametrize("is_assumed", [True, False], ids=["assumed", "split"])
def test_options_that_expire_in_a_closed_register_get_another_day_without_vesting(how, is_assumed):
    terms = SHARE_MERGER if is_assumed else terms_of(Kind.SPLIT, outturn(SHARE, 1, 2))
    asset, vested = (NEW_SHARE, 1_200) if is_assumed else (SHARE, 300)
    world, terms = announced(terms, 1, vests_after=2)
    world.do(SetShareClass(NEW_SHARE, "New", "NS"), "issuer")
    into_grace(world, terms, how)
    assert carry_out(world, terms).lapsed == ""
    (task,) = tasks(world)
    label = str(task).split("of grant ")[1].split()[0]
    assert f"exercise {vested} options" in str(task).replace(",", "")
    world.do(ExerciseOptions(asset, label, vested - 1), "bob")
    run_to(world, world.now_ms + 2 * DAY_MS)
    assert {each.options for each in table(world).classes} == {"0"}


@pytest.mark.parametrize("terms", [CASH_MERGER, terms_of(Kind.TENDER, outturn(CASH, 10))], ids=["lapse", "tender"])
def test_options_outlive_a_closed_register_although_the_class_does_not_change(monkeypatch, terms):
    world, terms = announced(terms, 1, vests_after=2)
    keep_only(world, {CASH: 10_000})
    faults = Faults(monkeypatch, world)
    faults.park(terms, Step.CHECK)
    run_to(world, (terms.record_day + 5) * DAY_MS + HOUR_MS)
    faults.repair()
    world.refuse("not_exercisable", ExerciseOptions(SHARE, "EC-1", 601), "bob")
    world.do(ExerciseOptions(SHARE, "EC-1", 599), "bob")
    run_to(world, world.now_ms + 2 * DAY_MS)
    assert {each.options for each in table(world).classes} == {"0"}


@pytest.mark.parametrize("is_in_grace", [False, True])
def test_the_announcer_is_told_one_figure_which_suffices(is_in_grace):
    """2,000 shares get 10.00 each, and 600 options 8.00."""
    world, terms = announced(CASH_MERGER)
    keep_only(world, {CASH: 10_000})
    if is_in_grace:
        into_grace(world, terms, "stop")
    (needs,) = view(world, ReorganisationStatus, "reorganisation", terms.id).needs
    assert needs.amount == "24800.00"
    task, *notices = tasks(world, "issuer", ISSUER)
    assert ["register is closed" in str(each) for each in notices] == [True] * is_in_grace
    assert "provides 24,700.00 CNY@ICBC" in str(task)
    world.do(Issue(CASH, ISSUER, 2_470_000), "icbc")
    assert list(tasks(world, "issuer", ISSUER)) == notices
    assert carry_out(world, terms).lapsed == ""
    assert world.free("issuer", CASH) == 0


def test_grants_beyond_the_limit_of_the_forecast_count_in_full(monkeypatch):
    monkeypatch.setattr(options, "_MAX_FORECAST", 0)
    world, terms = announced(CASH_MERGER)
    (needs,) = view(world, ReorganisationStatus, "reorganisation", terms.id).needs
    assert needs.amount == "32000.00"
