"""What is wrong with terms is named, before anything is reckoned."""

from typing import Any

import pytest

from p2pledger.market.contracts.examples import example_of
from p2pledger.market.contracts.types import contract_of, lint
from p2pledger.primitives.errors import InvalidInput
from tests.market.contracts.samples import ANNUITY, BOND, terms

OPTION = {
    "contractType": "OPTNS",
    "contractRole": "BUY",
    "statusDate": "2026-01-01",
    "currency": "CNY",
    "maturityDate": "2026-06-30",
    "optionType": "C",
    "optionStrike1": 80,
    "contractStructure": [{"referenceRole": "UDL", "object": {"marketObjectCode": "600000"}}],
}
LOAN = BOND | {
    "contractType": "LAM",
    "maturityDate": None,
    "dayCountConvention": "AA",
    "cycleOfPrincipalRedemption": "P30D",
    "nextPrincipalRedemptionPayment": "10",
}
LISTED = example_of("LAX")["terms"] | {
    "arrayCycleAnchorDateOfRateReset": ["2027-02-01"],
    "arrayRate": ["0.01"],
    "arrayFixedVariable": ["F"],
}
SWAP = {"contractType": "SWAPS", "contractRole": "PFL", "statusDate": "2026-01-01", "currency": "CNY"}


def legs(**of_second: Any) -> list[dict[str, Any]]:
    return [{"referenceRole": "FIL", "object": BOND}, {"referenceRole": "SEL", "object": BOND | of_second}]


@pytest.mark.parametrize(
    ("of", "changes", "term", "what"),
    [
        (BOND, {"contractType": None}, "contractType", "is missing"),
        (BOND, {"maturityDate": None}, "maturityDate", "is missing, and PAM needs it"),
        (BOND, {"currency": ""}, "currency", "is missing"),
        (BOND, {"maturityDate": "2025-01-01"}, "initialExchangeDate", "beyond maturityDate"),
        (BOND, {"contractRole": "BUY"}, "contractRole", "is BUY"),
        (BOND, {"notionalPrincipal": "-5"}, "notionalPrincipal", "not above zero"),
        (BOND, {"dayCountConvention": None}, "dayCountConvention", "nominalInterestRate needs it"),
        (BOND, {"cycleOfRateReset": "P1Y"}, "marketObjectCodeOfRateReset", "cycleOfRateReset needs it"),
        (BOND, {"purchaseDate": "2026-06-01"}, "priceAtPurchaseDate", "purchaseDate needs it"),
        (BOND, {"lifeFloor": "0.05", "lifeCap": "0.04"}, "lifeFloor", "is 0.05, beyond lifeCap, which is 0.04"),
        (ANNUITY, {"maturityDate": None}, "maturityDate", "is missing"),
        (ANNUITY, {"maturityDate": None, "nextPrincipalRedemptionPayment": 5}, "", "never ends"),
        (OPTION, {"contractStructure": None}, "contractStructure", "names no UDL"),
        (OPTION, {"optionStrike1": None}, "optionStrike1", "is missing"),
        (OPTION, {"optionType": "CP"}, "optionStrike2", "is missing, and optionType CP needs it"),
        (BOND, {"calendar": "Mars", "businessDayConvention": "SCF"}, "", "calendar 'Mars' is not known"),
        (BOND, {"cycleOfInterestPayment": "P90D"}, "", "AAICMA counts in coupon periods"),
        (BOND, {"cycleOfInterestPayment": "P430Y"}, "", "AAICMA counts in coupon periods"),
        (LOAN, {"amortizationDate": "2026-06-01"}, "amortizationDate", "does not apply to LAM"),
        (BOND, {"rateSpread": "0.01"}, "rateSpread", "has no effect without cycleOfRateReset"),
        (BOND, {"delinquencyRate": "-0.01"}, "delinquencyRate", "is below zero"),
        (BOND, {"terminationDate": "2025-12-31", "priceAtTerminationDate": 9}, "terminationDate", "has ended"),
        (BOND, {"feeRate": "1", "cycleAnchorDateOfFee": "2040-01-01"}, "cycleAnchorDateOfFee", "after maturityDate"),
        (OPTION, {"optionExerciseType": "B"}, "optionExerciseType", "no term lists the exercise dates"),
        (LISTED, {"arrayFixedVariable": ["V"]}, "marketObjectCodeOfRateReset", "arrayFixedVariable V needs it"),
        (SWAP, {"contractStructure": legs(settlementCurrency="USD")}, "settlementCurrency", "not to its SEL"),
        (SWAP, {"contractStructure": legs() + OPTION["contractStructure"]}, "contractStructure", "has a UDL"),
        (LOAN, {"cycleAnchorDateOfPrincipalRedemption": "2026-01-09"}, "cycleAnchorDateOfPrincipalRedemption", "lent"),
        (LOAN, {"nextPrincipalRedemptionPayment": "0.0001"}, "", "leads out of the years 1970 to 2399"),
    ],
)
def test_what_makes_no_contract(of: dict[str, Any], changes: dict[str, Any], term: str, what: str) -> None:
    [fault, *_] = [each for each in lint(terms(of, **changes)) if each.is_fatal]
    assert fault.term == term
    assert what in fault.what
    with pytest.raises(InvalidInput, match=term or what.split()[0]):
        contract_of(terms(of, **changes))


@pytest.mark.parametrize(
    ("changes", "term", "what"),
    [
        ({"maturityDate": "2031-01-18", "calendar": "MF"}, "maturityDate", "is 2031-01-18, when the market is closed"),
        ({"priceAtPurchaseDate": "5"}, "priceAtPurchaseDate", "has no effect without purchaseDate"),
        ({"nominalInterestRate": "3.5"}, "nominalInterestRate", "is 350 % a year"),
    ],
)
def test_what_only_surprises(changes: dict[str, Any], term: str, what: str) -> None:
    [fault] = lint(terms(BOND, **changes))
    assert (fault.term, fault.is_fatal) == (term, False)
    assert what in fault.what


def test_the_quantity_of_an_underlying_is_noted() -> None:
    share = example_of("STK")["terms"] | {"marketObjectCode": "600000", "quantity": 100}
    [fault] = lint(terms(OPTION, contractStructure=[{"referenceRole": "UDL", "object": share}]))
    assert (fault.what, fault.is_fatal) == ("has a UDL whose quantity only describes it", False)


def test_a_price_that_accrued_interest_lowers_is_noted() -> None:
    ended = {"terminationDate": "2026-06-01", "priceAtTerminationDate": "1000"}
    assert not lint(terms(LOAN, **ended, contractRole="RPA"))
    [fault] = lint(terms(LOAN, **ended, contractRole="RPL"))
    assert (fault.term, fault.is_fatal) == ("priceAtTerminationDate", False)


def test_an_exercise_without_an_amount_is_noted() -> None:
    [fault] = lint(terms(OPTION, exerciseDate="2026-03-01"))
    assert (fault.term, fault.is_fatal) == ("exerciseAmount", False)


def test_version_4_ignores_a_term_of_another_type() -> None:
    changed = terms(LOAN, amortizationDate="2026-06-01")
    assert contract_of(changed, rules_version=4).project() == contract_of(terms(LOAN)).project()


def test_an_option_is_not_delivered() -> None:
    with pytest.raises(InvalidInput, match="deliverySettlement: OPTNS is settled in cash"):
        terms(OPTION, deliverySettlement="D")


def test_faults_of_an_inner_contract_say_whose_they_are() -> None:
    swap = terms(SWAP, contractStructure=legs(contractID="second", maturityDate=None))
    assert [fault.term for fault in lint(swap)] == ["second: maturityDate"]
