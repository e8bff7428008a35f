"""Alice has a call at 50.00. It pays by the price of its expiry day, whenever that is published."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.oversight.reports.trail.contracts import executions_of
from p2pledger.primitives.market.contracts import AgreeMargin, EndContract
from p2pledger.primitives.responses.views import Tasks
from p2pledger.primitives.text.dates import day_text
from tests.market.features.contracts.contracts import publish, row_of, run, told
from tests.market.features.contracts.fixing_days import FRIDAY, MONDAY, SATURDAY, SUNDAY, THURSDAY, bought, close, gain
from tests.market.features.corporate_actions import bonds, servicing
from tests.market.market_world import CASH, account, founded
from tests.market.trading import TODAY, at, calendar


def tasks_of(world, name):
    return [(line.what, line.sentence) for line in told(world, Tasks, "tasks", account(name)).lines]


@pytest.mark.parametrize(("agreed_under", "run_under", "paid"), [(10, 10, 700), (9, 9, 0), (9, 10, 0)])
def test_the_expiry_waits_for_its_own_price_if_it_was_agreed_under_version_10(agreed_under, run_under, paid):
    contract = bought(world := founded(rules_version=agreed_under), THURSDAY)
    world.rules_version = run_under
    close(world, contract, THURSDAY - 1, "48")
    close(world, contract, THURSDAY, "57")
    assert (row_of(world, contract).status, gain(world)) == (ContractStatus.ENDED, paid)


@pytest.mark.slow
def test_a_price_that_never_comes_is_asked_for_and_not_guessed():
    contract = bought(world := founded(), THURSDAY, publishers=("auditor", "sse"))
    for day in THURSDAY - 1, FRIDAY:
        close(world, contract, day, "60")
    world.pass_days(30)
    assert (row_of(world, contract).status, gain(world)) == (ContractStatus.UNTOLD, 0)
    for name, expected in (("auditor", "publish_value"), ("sse", "publish_value"), ("alice", "wait"), ("bob", "wait")):
        [(operation, sentence)] = tasks_of(world, name)
        assert (operation, f"ACME of {day_text(THURSDAY)}" in sentence) == (expected, True)
    publish(world, THURSDAY, "53", by="sse")
    assert (run(world, contract).status, gain(world)) == (ContractStatus.ENDED, 300)


def test_both_sides_can_end_a_contract_that_waits():
    contract = bought(world := founded(), THURSDAY)
    close(world, contract, THURSDAY - 1, "60")
    run(world, contract, at(THURSDAY, 2))
    world.do(EndContract(contract), "alice", "bob")
    assert (row_of(world, contract).status, gain(world)) == (ContractStatus.DISSOLVED, 0)


@pytest.mark.parametrize("age", [0, 5])
def test_a_closed_day_takes_the_last_business_days_price_and_no_older_one(age):
    world = founded()
    world.do(market := calendar(holidays=(FRIDAY,)), "operator")
    contract = bought(world, SUNDAY, age=age, calendar=market.name)
    close(world, contract, THURSDAY - 1, "60")
    world.wait_until(at(SUNDAY, 20))
    assert row_of(world, contract).status is ContractStatus.UNTOLD
    publish(world, THURSDAY, "52")
    assert (run(world, contract, at(MONDAY)).status, gain(world)) == (ContractStatus.ENDED, 200)


def test_a_calendar_of_weekdays_takes_fridays_price_at_once():
    contract = bought(world := founded(), SATURDAY, calendar="MF")
    close(world, contract, FRIDAY, "52")
    assert (run(world, contract, at(SATURDAY)).status, gain(world)) == (ContractStatus.ENDED, 200)


@pytest.mark.parametrize(("next_day", "paid"), [(SATURDAY, 900), (MONDAY, 200)])
def test_without_a_calendar_the_publisher_shows_whether_a_weekend_has_prices(next_day, paid):
    contract = bought(world := founded(), SATURDAY)
    close(world, contract, FRIDAY, "52")
    close(world, contract, next_day, "59")
    assert (row_of(world, contract).status, gain(world)) == (ContractStatus.ENDED, paid)


def test_the_audit_trail_recomputes_a_fixing_on_a_closed_day():
    contract = bought(world := founded(), SUNDAY, age=0, calendar="MF")
    close(world, contract, FRIDAY, "52")
    before = world.version
    world.wait_until(at(SUNDAY))
    header = SimpleNamespace(height=world.height, time_ms=world.now_ms, protocol_version=world.rules_version)
    executions = executions_of(contract, header, before, world.books)
    assert [each.value for execution in executions for each in execution.observed] == ["52"]


def test_margin_moves_on_an_older_mark_while_the_fixing_waits():
    contract = bought(world := founded(), THURSDAY)
    world.do(AgreeMargin(contract, CASH, mark="MARK"), "alice", "bob")
    run(world, contract, at(THURSDAY, 2))
    publish(world, THURSDAY - 1, "6", name="MARK")
    world.pass_days(1.5)
    assert row_of(world, contract).status is ContractStatus.UNTOLD
    assert world.holding("bob", CASH).total - world.free("bob", CASH) == 600


@pytest.mark.parametrize(("age", "tasks"), [(0, 1), (31, 0)])
def test_a_bond_takes_an_older_rate_only_if_its_terms_say_so(age, tasks):
    reset = {"cycleAnchorDateOfRateReset": day_text(THURSDAY), "cycleOfRateReset": "P6M", "rateSpread": "0"}
    world = servicing.market()
    publish(world, TODAY - 10, "0.04", name="LPR")
    world.do(replace(bonds.bond(marketObjectCodeOfRateReset="LPR", **reset), greatest_age=age), "issuer", "csdc")
    bonds.live(world, FRIDAY)
    assert len(tasks_of(world, "auditor")) == tasks
