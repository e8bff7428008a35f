"""For each contract type, each term changes the payments, is refused by name, or is listed as descriptive."""

import pytest

from p2pledger.market.contracts.applicability import APPLIED, DESCRIPTIVE, LATE_PAYMENT
from p2pledger.market.contracts.checks import faults_of
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.examples import example_of
from p2pledger.market.contracts.moments import DAY, moment_of
from p2pledger.market.contracts.observed import Observed
from p2pledger.market.contracts.terms import KINDS, Terms
from p2pledger.market.contracts.types import FAMILIES, contract_of, lint
from tests.market.contracts.payments import payments

BOUGHT = {"purchaseDate": "2026-03-10", "priceAtPurchaseDate": "7"}
SOLD = {"terminationDate": "2026-06-10", "priceAtTerminationDate": "9"}
LISTED_RATES = {
    "arrayCycleAnchorDateOfRateReset": ["2026-07-01"],
    "arrayCycleOfRateReset": ["P3M"],
    "arrayRate": ["0.01"],
    "arrayFixedVariable": ["V"],
    "marketObjectCodeOfRateReset": "A",
}
FLOATING = LISTED_RATES | {"cycleOfRateReset": "P3M"}
LISTED_INTEREST = {"cycleOfInterestPayment": None, "arrayCycleAnchorDateOfInterestPayment": ["2026-07-01"]}
FEE = {"feeRate": "0.01", "cycleOfFee": "P6M", "cycleAnchorDateOfFee": "2026-05-01", "dayCountConvention": "A360"}
INDEXED = {
    "scalingEffect": "IN0",
    "marketObjectCodeOfScalingIndex": "A",
    "scalingIndexAtContractDealDate": "0.02",
    "cycleOfScalingIndex": "P6M",
}
LAGGING = {"interestCalculationBase": "NTL", "cycleOfInterestCalculationBase": "P1Y"}
EXERCISED = {"exerciseDate": "2025-12-31", "exerciseAmount": "3", "settlementPeriod": "P5D"}
WEEKENDS = {"calendar": "MF", "businessDayConvention": "SCF", "settlementPeriod": "P7D", "xDayNotice": "P3D"}
MONTH_END = FEE | dict.fromkeys(
    ("cycleAnchorDateOfInterestPayment", "cycleAnchorDateOfDividend", "cycleAnchorDateOfFee"), "2026-02-28"
)

CHANGES = {
    # term: (another value, the terms that it needs as far as they apply to the type)
    "contractID": ("other", {}),
    "creatorID": ("A", {}),
    "counterpartyID": ("B", {}),
    "marketObjectCode": ("C", {}),
    "contractDealDate": ("2025-12-01", {}),
    "unit": ("BRL", {}),
    "seniority": ("J", {}),
    "clearingHouse": ("Y", {}),
    "marketValueObserved": ("5", {}),
    "statusDate": ("2027-08-15", {}),
    "calendar": ("MF", WEEKENDS | {"calendar": "NC"}),
    "businessDayConvention": ("SCP", WEEKENDS),
    "endOfMonthConvention": ("EOM", MONTH_END),
    "currency": ("EUR", BOUGHT),
    "currency2": ("EUR", {}),
    "settlementCurrency": ("EUR", {}),
    "initialExchangeDate": ("2026-02-10", {}),
    "maturityDate": ("2028-12-15", {}),
    "amortizationDate": ("2035-02-01", {}),
    "notionalPrincipal": ("5000", {}),
    "notionalPrincipal2": ("5000", {}),
    "premiumDiscountAtIED": ("-5", {}),
    "quantity": ("10", {}),
    "purchaseDate": ("2026-03-11", BOUGHT),
    "priceAtPurchaseDate": ("8", BOUGHT),
    "terminationDate": ("2026-06-11", SOLD),
    "priceAtTerminationDate": ("10", SOLD),
    "nominalInterestRate": ("0.04", {}),
    "nominalInterestRate2": ("0.04", {}),
    "dayCountConvention": ("A365", FEE | {"feeBasis": "N"}),
    "accruedInterest": ("12", {}),
    "cycleAnchorDateOfInterestPayment": ("2026-03-01", {}),
    "cycleOfInterestPayment": ("P1M", {}),
    "capitalizationEndDate": ("2027-02-01", {}),
    "interestCalculationBase": ("NTIED", {}),
    "interestCalculationBaseAmount": ("700", LAGGING),
    "cycleAnchorDateOfInterestCalculationBase": ("2026-09-01", LAGGING),
    "cycleOfInterestCalculationBase": ("P7M", LAGGING),
    "cycleAnchorDateOfPrincipalRedemption": ("2026-05-01", {}),
    "cycleOfPrincipalRedemption": ("P1Y", {}),
    "nextPrincipalRedemptionPayment": ("90000", {}),
    "cycleAnchorDateOfRateReset": ("2026-03-01", FLOATING),
    "cycleOfRateReset": ("P1M", FLOATING),
    "marketObjectCodeOfRateReset": ("B", FLOATING),
    "rateMultiplier": ("2", FLOATING),
    "rateSpread": ("0.02", FLOATING),
    "nextResetRate": ("0.09", FLOATING),
    "fixingPeriod": ("P2D", FLOATING),
    "lifeCap": ("0.011", FLOATING),
    "lifeFloor": ("0.045", FLOATING | {"lifeCap": "0.05"}),
    "periodCap": ("0.00001", FLOATING),
    "periodFloor": ("0.00001", FLOATING),
    "scalingEffect": ("I00", INDEXED),
    "marketObjectCodeOfScalingIndex": ("B", INDEXED),
    "scalingIndexAtContractDealDate": ("0.03", INDEXED),
    "notionalScalingMultiplier": ("2", {}),
    "interestScalingMultiplier": ("2", {}),
    "cycleAnchorDateOfScalingIndex": ("2026-03-01", INDEXED),
    "cycleOfScalingIndex": ("P1Y", INDEXED),
    "feeBasis": ("N", FEE),
    "feeRate": ("0.02", FEE),
    "feeAccrued": ("3", FEE | {"feeBasis": "N"}),
    "cycleAnchorDateOfFee": ("2026-06-01", FEE),
    "cycleOfFee": ("P3M", FEE),
    "arrayCycleAnchorDateOfInterestPayment": (["2026-09-01"], LISTED_INTEREST),
    "arrayCycleOfInterestPayment": (["P3M"], LISTED_INTEREST),
    "arrayCycleAnchorDateOfPrincipalRedemption": (["2026-09-01", "2028-03-01"], {}),
    "arrayCycleOfPrincipalRedemption": (["P1Y"], {}),
    "arrayNextPrincipalRedemptionPayment": (["1", "2"], {}),
    "arrayIncreaseDecrease": (["DEC", "DEC"], {}),
    "arrayCycleAnchorDateOfRateReset": (["2026-09-01"], LISTED_RATES),
    "arrayCycleOfRateReset": (["P1Y"], LISTED_RATES),
    "arrayRate": (["0.02"], LISTED_RATES),
    "arrayFixedVariable": (
        ["F", "V"],
        LISTED_RATES
        | {
            "arrayCycleAnchorDateOfRateReset": ["2026-07-01", "2027-07-01"],
            "arrayRate": ["0.01", "0.01"],
            "arrayFixedVariable": ["V", "V"],
        },
    ),
    "prepaymentEffect": ("M", {}),
    "xDayNotice": ("P20D", {}),
    "cycleAnchorDateOfDividend": ("2026-05-01", {}),
    "cycleOfDividend": ("P3M", {}),
    "marketObjectCodeOfDividends": ("A", {"nextDividendPaymentAmount": None}),
    "nextDividendPaymentAmount": ("0.5", {}),
    "deliverySettlement": ("S", {"deliverySettlement": None}),
    "settlementPeriod": ("P9D", {}),
    "optionType": ("P", {}),
    "optionExerciseType": ("A", {}),
    "optionStrike1": ("9", {}),
    "optionStrike2": ("15", {"optionType": "CP", "optionStrike2": "14"}),
    "futuresPrice": ("9", {}),
    "exerciseDate": ("2025-12-30", EXERCISED),
    "exerciseAmount": ("4", EXERCISED),
    "coverageOfCreditEnhancement": ("0.000001", {}),
    "creditEventTypeCovered": (["DL"], {}),
    "guaranteedExposure": ("MV", {}),
    "contractPerformance": ("DF", {}),
    "gracePeriod": ("P3D", {}),
    "delinquencyPeriod": ("P3D", {}),
    "delinquencyRate": ("0.1", {}),
}
OPPOSITE = {"RPA": "RPL", "PFL": "RFL", "RFL": "PFL", "BUY": "SEL"}
SPECIAL = {
    ("CSH", "statusDate"): ("2026-04-01", {}),
    ("CAPFL", "statusDate"): ("2027-08-15", {"lifeCap": "0.011"}),
    ("CEG", "maturityDate"): ("2027-01-01", {}),
    ("CEC", "maturityDate"): ("2027-01-01", {}),
    ("CEC", "notionalPrincipal"): ("1", {}),
    ("CLM", "maturityDate"): ("2026-12-15", {}),
}


def outcome(type_, name):
    """Return what happens when one term of the type's example changes."""
    example = example_of(type_)["terms"]
    if name == "contractRole":
        value, needed = OPPOSITE[example[name]], {}
    elif name == "contractStructure":
        inner = example.get(name, example_of("OPTNS")["terms"][name])
        has_terms = "contractType" in inner[0]["object"]
        changed = {"marketObjectCode": "600001"} | ({"notionalPrincipal": "0.5"} if has_terms else {})
        value, needed = [inner[0] | {"object": inner[0]["object"] | changed}, *inner[1:]], {}
    else:
        value, needed = SPECIAL.get((type_, name)) or CHANGES[name]
    if type_ in ("FXOUT", "OPTNS", "FUTUR") and name in ("calendar", "businessDayConvention"):
        needed = needed | {"settlementPeriod": "P4D"}
    if name not in APPLIED[type_]:
        needed = {}
    before = example | {each: given for each, given in needed.items() if each in APPLIED[type_]}
    after = before | {name: value}
    if refused := {fault.term for fault in faults_of(Terms.read(after)) if fault.is_fatal}:
        return "refused" if name in refused else f"refused for {refused}"
    return "no change" if payments(type_, before) == payments(type_, after) else "applied"


def expected(type_, name):
    if name in DESCRIPTIVE[type_]:
        return "no change"
    if name not in APPLIED[type_]:
        return "refused"
    # The ledger applies these (features/contracts/test_contracts.py). A swap's calendar is that of its legs.
    return "no change" if name in LATE_PAYMENT or (name == "calendar" and type_ in ("SWAPS", "CAPFL")) else "applied"


@pytest.mark.quick_cases("CEG", "CSH", "PAM")
@pytest.mark.parametrize("type_", FAMILIES)
def test_each_term_is_applied_refused_or_descriptive(type_):
    # A term with a single choice has no other value, and reading refuses all others.
    names = [name for name, kind in KINDS.items() if len(kind.choices) != 1 and name != "contractType"]
    found = {name: outcome(type_, name) for name in (*names, "contractStructure")}
    assert {name: result for name, result in found.items() if result != expected(type_, name)} == {}


def test_a_deposit_ends_on_its_termination_date():
    deposit = example_of("UMP")["terms"] | {"terminationDate": "2026-05-01", "priceAtTerminationDate": "1000000"}
    assert payments("UMP", deposit)[1:] == [("2026-05-01", 1_007_500 * ONE, "CNY")]


def test_prices_of_an_option_are_per_unit():
    option = example_of("OPTNS")["terms"] | BOUGHT
    one, ten = (payments("OPTNS", option | {"quantity": quantity}) for quantity in ("1", "10"))
    assert [10 * payoff for _, payoff, _ in one] == [payoff for _, payoff, _ in ten]
    assert payments("OPTNS", option | {"quantity": "10"}, rules_version=4) == one


def test_an_annuity_in_advance_pays_equal_amounts():
    annuity = example_of("ANN")["terms"] | {"cycleAnchorDateOfPrincipalRedemption": "2026-02-01"}
    totals = {}
    for day, payoff, _ in payments("ANN", annuity)[1:]:
        totals[day] = totals.get(day, 0) + payoff
    assert len(totals) == 7
    assert max(totals.values()) - min(totals.values()) < ONE // 10**9


def test_a_rate_is_fixed_business_days_before_its_reset():
    """The reset is on Monday, 3 August 2026, so the rate is that of Thursday."""
    loan = example_of("PAM")["terms"] | {"calendar": "MF", "marketObjectCodeOfRateReset": "A", "fixingPeriod": "P2D"}
    series = tuple((moment_of("2026-07-28") + day * DAY, (day + 1) * ONE // 100) for day in range(9))
    contract = contract_of(Terms.read(loan | {"cycleAnchorDateOfRateReset": "2026-08-03"}), Observed({"A": series}))
    assert [event.rate for event in contract.project() if event.type == "RR"] == [3 * ONE // 100]


def test_a_leg_keeps_its_own_calendar_or_takes_that_of_the_swap():
    swap = example_of("SWAPS")["terms"] | {"deliverySettlement": "D", "calendar": "MF"}
    legs = [each | {"object": each["object"] | {"businessDayConvention": "CSF"}} for each in swap["contractStructure"]]
    assert payments("SWAPS", swap | {"contractStructure": legs})[2][0] == "2026-08-03"
    legs[1]["object"]["calendar"] = "MARS"
    [fault] = lint(Terms.read(swap | {"contractStructure": legs}))
    assert "calendar 'MARS' is not known" in fault.what
