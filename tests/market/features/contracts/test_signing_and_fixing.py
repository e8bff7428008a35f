"""The terms that signing refuses, and the moment whose values a fixing reads (docs/reference/protocol/contracts.md)."""

import pytest

from p2pledger.primitives.market.contracts import CorrectValue, ExerciseContract, PublishValue
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.names import asset_text
from tests.market.features.contracts.contracts import agreed, option, row_of
from tests.market.features.contracts.endings import ALICE, AUDITOR, NO_PREMIUM, bullet, market, on, quote, sign
from tests.market.features.corporate_actions.reorganising import NEW_SHARE, with_outturns
from tests.market.features.settlement.fails import run
from tests.market.market_world import CASH, account
from tests.market.trading import TODAY, at, calendar

ADJUSTED = {"dayCountConvention": "30U360", "calendar": "TARGET", "businessDayConvention": "SCF"}
MONTHLY = {"maturityDate": on(99), "cycleOfInterestPayment": "P1M", "cycleAnchorDateOfInterestPayment": on(30)}
DAILY = {"maturityDate": on(1_002), "cycleOfInterestPayment": "P1D", "cycleAnchorDateOfInterestPayment": on(1)}
LOST_COUPON = {
    "initialExchangeDate": on(-9),
    "maturityDate": on(9),
    "cycleAnchorDateOfInterestPayment": on(-1),
    "businessDayConvention": "CSP",
    "calendar": "MF",
    "statusDate": on(-2),
}
"""Sunday's coupon moves to the Friday before the status date."""


def rule_of(terms):
    world = market()
    world.do(calendar(), "operator")
    return world.judged(agreed(**terms), "alice", "bob")[2]


def swap(**second):
    first = {name: value for name, value in bullet(maturityDate=on(9), gracePeriod=None).items() if value is not None}
    legs = {"FIL": first, "SEL": first | second}
    structure = [{"object": each, "referenceType": "CNT", "referenceRole": role} for role, each in legs.items()]
    terms = {"contractType": "SWAPS", "contractRole": "RFL", "contractStructure": structure, "gracePeriod": "P0D"}
    return terms | {name: first[name] for name in ("statusDate", "currency")}


@pytest.mark.parametrize(
    ("terms", "rule"),
    [
        (ADJUSTED, "businessDayConvention: 30/360 needs CS..., or calendar MF"),
        (ADJUSTED | {"businessDayConvention": "CSF"}, ""),
        (ADJUSTED | {"calendar": "MF"}, ""),
        ({"prepaymentEffect": "M"}, "prepaymentEffect: the ledger takes no prepayments"),
        ({"notionalPrincipal": str(10**17)}, ""),
        ({"notionalPrincipal": str(2 * 10**17)}, "a payment is above 2^64 - 1 smallest units"),
        (
            {"notionalPrincipal": str(10**17), "nominalInterestRate": "3.65", "maturityDate": on(101)},
            "a payment is above 2^64 - 1 smallest units",
        ),
    ],
)
def test_the_terms_that_the_ledger_can_execute(terms, rule):
    assert rule_of(bullet(**(MONTHLY if "calendar" in terms else {}) | terms)) == rule


@pytest.mark.parametrize("terms", [DAILY, {"prepaymentEffect": "M"}, LOST_COUPON], ids=["long", "idle", "incomplete"])
def test_a_leg_of_a_swap_is_refused_like_a_loan(terms):
    assert rule_of(swap(**terms)) == rule_of(bullet(**terms)) != ""


def test_instalments_need_no_maturity_date():
    instalment = {
        "arrayCycleAnchorDateOfPrincipalRedemption": [on(5)],
        "arrayNextPrincipalRedemptionPayment": ["100"],
        "arrayIncreaseDecrease": ["DEC"],
    }
    assert rule_of(bullet(contractType="LAX", maturityDate=None, **instalment)) == ""


def test_a_restricted_share_is_not_lent():
    world = with_outturns(market())
    world.do(RestrictTransfers(account("issuer"), NEW_SHARE, CASH), "issuer", "csdc")
    world.refuse("transfer_restricted", agreed(**bullet(currency=asset_text(NEW_SHARE))), "alice", "bob")


@pytest.mark.parametrize(("time", "due_ms"), [("23:59:58", at(TODAY + 2) - 2_000), ("23:59:59", at(TODAY + 1, 14))])
def test_the_last_second_of_a_day_means_its_settlement_time(time, due_ms):
    world = market()
    world.do(calendar(), "operator")
    assert (
        row_of(world, sign(world, bullet(initialExchangeDate=f"{on(1)}T{time}", calendar="TARGET"))).next_ms == due_ms
    )


# Fixings


@pytest.mark.parametrize(
    ("published_ms", "corrected_ms"),
    [
        pytest.param(at(TODAY, 9), at(TODAY, 12, 29), id="before it is due"),
        pytest.param(at(TODAY, 12, 40), at(TODAY, 13, 29), id="before its retry"),
    ],
)
def test_a_correction_counts_until_the_attempt_that_fixes_the_amount(published_ms, corrected_ms):
    world = market()
    sign(world, option(maturityDate=on(0, "12:30"), **NO_PREMIUM))
    run(world, published_ms)
    quote(world, {"ACME": "53"})
    world.do(CorrectValue(AUDITOR, "ACME", TODAY, "54", "typo"), "auditor", at_ms=corrected_ms)
    run(world, at(TODAY, 13, 31))
    assert world.free("alice", CASH) == 50_400


def test_an_exercise_takes_a_price_from_its_own_block():
    world = market()
    exercise = ExerciseContract(sign(world, option(optionExerciseType="A", **NO_PREMIUM)), ALICE)
    world.do([PublishValue(AUDITOR, "ACME", TODAY, "53"), exercise], "auditor", "alice")
    run(world, world.now_ms + 1_000)
    assert world.free("alice", CASH) == 50_300


def test_a_fixing_on_a_saturday_takes_fridays_price():
    world = market()
    sign(world, option(maturityDate=on(5, "12:00"), calendar="MF", **NO_PREMIUM))
    quote(world, {"ACME": "53"}, 4)
    run(world, at(TODAY + 5, 12, 1))
    assert world.free("alice", CASH) == 50_300
