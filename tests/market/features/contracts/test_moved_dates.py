"""Close-outs and retention where a payment or a fixing lies apart from its agreed date.

Day 0 is a Monday. Alice lends 100.00 from Tuesday, or buys.
"""

import pytest

from p2pledger.market.conditions.needed import Need, needed
from p2pledger.market.features.contracts.retention import needs_of_contract
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.primitives.market.contracts import CorrectValue
from tests.market.features.contracts.contracts import agreed, option, row_of
from tests.market.features.contracts.endings import (
    AUDITOR,
    CONVERTED,
    RATE,
    bullet,
    finish,
    leave,
    market,
    on,
    quote,
    sign,
)
from tests.market.features.settlement.fails import run
from tests.market.market_world import CASH
from tests.market.trading import TODAY, at, calendar

DAILY = {"nominalInterestRate": "3.65", "calendar": "MF"}
"""1.00 a day."""


def test_a_borrower_that_misses_a_coupon_on_the_friday_before_its_date_owes_all_of_it():
    world = market()
    coupon = {"cycleAnchorDateOfInterestPayment": on(5), "businessDayConvention": "CSP"}
    identifier = sign(world, bullet(maturityDate=on(9), **DAILY, **coupon))
    run(world, at(TODAY + 1, 1))
    leave(world, "bob")
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): 10_400})


def test_a_close_out_takes_an_overdue_fixing_at_the_price_of_its_own_day():
    """The writer owes a premium of 1.20 at 23:00. The option's expiry at 23:30 waits for that payment."""
    world = market()
    terms = option(priceAtPurchaseDate="-1.20", purchaseDate=on(1, "23:00"), maturityDate=on(1, "23:30"))
    identifier = sign(world, terms)
    leave(world, "bob")
    quote(world, {"ACME": "53"}, 1)
    quote(world, {"ACME": "60"}, 2)
    assert finish(world, identifier) == ("defaulted", {}, {("bob", CASH): 120 + 300})


def test_a_missed_tranche_is_not_set_off_against_a_principal_that_is_worth_nothing():
    """The exchange rate of the tranche's day is corrected to 0 after its amount was fixed."""
    world = market()
    tranche = {
        "arrayCycleAnchorDateOfPrincipalRedemption": [on(1, "12:00")],
        "arrayNextPrincipalRedemptionPayment": ["40"],
        "arrayIncreaseDecrease": ["INC"],
    }
    identifier = sign(world, bullet(contractType="LAX", maturityDate=on(4), **tranche, **CONVERTED))
    quote(world, {RATE: "1"}, 1)
    run(world, at(TODAY + 1, 1))
    leave(world, "alice")
    run(world, at(TODAY + 1, 12, 30))
    world.do(CorrectValue(AUDITOR, RATE, TODAY + 1, "0", "worthless"), "auditor")
    assert finish(world, identifier) == ("defaulted", {}, {("alice", CASH): 4_000})


# Retention


def floating(reset_day, days_ahead, **terms):
    reset = {"cycleAnchorDateOfRateReset": on(reset_day), "marketObjectCodeOfRateReset": "RATE"}
    return bullet(initialExchangeDate=on(-9), maturityDate=on(300), fixingPeriod=f"P{days_ahead}D", **reset) | terms


@pytest.mark.parametrize(("days_ahead", "day"), [(1, 0), (2, 0), (3, -1)])
def test_a_converted_loan_needs_values_from_its_last_event_or_an_earlier_fixing(days_ahead, day):
    world = market()
    identifier = sign(world, floating(2, days_ahead, **CONVERTED))
    needs = needs_of_contract(world.books, world.place, ContractRow.key(identifier), row_of(world, identifier))
    assert list(needs) == [Need(AUDITOR, TODAY + day - 31)]


def survey(world):
    """Publish values for the days 0 and 2, and let 101 days pass."""
    for day in (0, 2):
        quote(world, {"RATE": "0.01"}, day)
    for days in (100, 1):
        world.wait_until(world.now_ms + at(days))
        world.pass_days(0)


@pytest.mark.parametrize(("is_needed", "expected"), [(False, "retired"), (True, "ok")])
def test_no_value_retires_while_a_contract_needs_a_day_before_the_first(is_needed, expected):
    world = market(retention_days=2)
    if is_needed:
        sign(world, floating(200, 1, **CONVERTED))
    survey(world)
    assert world.judged(CorrectValue(AUDITOR, "RATE", TODAY, "0.02", "typo"), "auditor")[0] == expected


@pytest.mark.parametrize(("days_before_limit", "expected"), [(0, "ok"), (1, "bad_contract")])
def test_a_new_contract_may_read_values_from_the_limit_of_the_last_survey_on(days_before_limit, expected):
    world = market(retention_days=2)
    survey(world)
    fixing_day = needed(world.books).limit_day - days_before_limit
    world.do(calendar(weekend=(), holidays=range(fixing_day + 1, TODAY + 102)), "operator")
    made = agreed(publishers=("auditor",), **floating(102, 1, statusDate=on(101), calendar="TARGET"))
    assert world.judged(made, "alice", "bob")[0] == expected
