"""Holders whom an outage or a closed register keeps from acting get more time, and others do not."""

from dataclasses import replace

import pytest

from p2pledger.market.features.corporate_actions import register_closure
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.cap_table import ExerciseOptions, GrantOptions, ImportedHolding, IssueImported
from p2pledger.primitives.market.reorganisations import Elect
from tests.market.features.cap_table import imports
from tests.market.features.cap_table.company import ALICE, BOB, ISSUER, PREFERRED, company, table
from tests.market.features.corporate_actions.reorganising import NEW_SHARE, Kind, announce, outturn, terms_of
from tests.market.interplay.delays import Faults, delay, funded, run_to
from tests.market.interplay.linked_events import CONVERSION, market
from tests.market.market_world import BOND, CASH, SHARE
from tests.market.trading import TODAY, at

GRANT = GrantOptions(SHARE, "EC-1", BOB, 100, 25 * 10**6, CASH, expiry_day=TODAY + 2)
EXERCISE = ExerciseOptions(SHARE, "EC-1", 60)


def granted(rules_version=6):
    world = company()
    world.rules_version = rules_version
    world.do([GRANT, Issue(CASH, ISSUER, 10_000_000)], "issuer", "icbc")
    return world


def assert_exercisable_through(world, day):
    run_to(world, at(day, 23, 58))
    world.do(EXERCISE, "bob")
    assert (world.free("bob", SHARE), table(world).classes[0].options) == (60, "40")
    run_to(world, at(day + 1, 0, 1))
    assert table(world).classes[0].options == "0"


@pytest.mark.parametrize(("until_ms", "last_day"), [(at(TODAY + 3, 0, 10), TODAY + 4), (at(TODAY + 6, 9), TODAY + 7)])
@pytest.mark.parametrize("granted_under", [5, 6])
def test_options_that_expire_in_an_outage_last_until_the_day_after_it(until_ms, last_day, granted_under):
    world = granted(granted_under)
    world.rules_version = 6
    delay(world, "outage", at(TODAY + 2, 9), until_ms)
    assert_exercisable_through(world, last_day)


def test_version_5_lets_them_expire():
    world = granted(5)
    delay(world, "outage", at(TODAY + 2, 9), at(TODAY + 3, 9))
    world.refuse("unknown_grant", EXERCISE, "bob")


def test_an_outage_before_the_last_day_moves_no_expiry():
    world = granted()
    delay(world, "outage", at(TODAY, 20), at(TODAY + 1, 20))
    assert_exercisable_through(world, TODAY + 2)


def test_options_that_expire_while_a_dividend_holds_the_register_can_be_exercised_afterwards(monkeypatch):
    world = granted()
    faults = Faults(monkeypatch, world)
    faults.park(announce(world, terms_of(Kind.CONVERSION, outturn(SHARE, 1), asset=BOND)), Step.CHECK)
    funded(world, SHARE, TODAY + 1)
    run_to(world, at(TODAY + 2, 9))
    world.refuse("register_closed", EXERCISE, "bob")
    run_to(world, at(TODAY + 3, 9))
    faults.repair()
    assert_exercisable_through(world, TODAY + 4)


def test_an_import_revives_no_options_that_had_expired():
    world = imports.importing()
    world.do(imports.history(3, replace(GRANT, asset=PREFERRED, expiry_day=TODAY - 1)), "issuer")
    run_to(world, at(TODAY, 20))
    world.do(IssueImported(ISSUER, (ImportedHolding(PREFERRED, ALICE),)), "issuer")
    run_to(world, at(TODAY + 1, 20))
    assert table(world).classes[0].options == "0"


@pytest.mark.parametrize("first", ["stop", "outage"])
def test_an_outage_over_the_end_of_a_grace_period_renews_it(first):
    world = market()
    conversion = announce(world, CONVERSION)
    delay(world, first, at(TODAY, 20), at(TODAY + 1, 9))
    delay(world, "outage", at(TODAY + 1, 9, 1), at(TODAY + 1, 12))
    delay(world, "outage", at(TODAY + 1, 12, 1), at(TODAY + 1, 15))
    run_to(world, at(TODAY + 1, 15, 59))
    world.do(Elect(ALICE, conversion.id, BOND, 100), "alice")
    run_to(world, at(TODAY + 1, 16, 1))
    assert world.free("alice", NEW_SHARE) == 500


def test_waiting_for_other_work_renews_no_grace_period(monkeypatch):
    world = market()
    conversion = announce(world, CONVERSION)
    delay(world, "outage", at(TODAY, 20), at(TODAY + 1, 9))
    world.do(Elect(ALICE, conversion.id, BOND, 100), "alice")
    monkeypatch.setattr(register_closure, "_is_another_running", lambda _, place: place.time_ms < at(TODAY + 1, 10, 2))
    run_to(world, at(TODAY + 1, 10, 3))
    assert world.free("alice", NEW_SHARE) == 500
