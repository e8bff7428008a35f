"""Files from systems that write every term: a neutral value is accepted, and any other is applied or refused."""

import pytest

from p2pledger.market.contracts.applicability import APPLIED
from p2pledger.market.contracts.checks import faults_of
from p2pledger.market.contracts.examples import example_of
from p2pledger.market.contracts.reading import read_contract
from p2pledger.market.contracts.terms import KINDS, Terms
from p2pledger.market.contracts.types import FAMILIES, contract_of, lint
from p2pledger.primitives.errors import InvalidInput
from tests.market.contracts.payments import payments
from tests.market.contracts.samples import BOND, terms
from tests.market.features.contracts.contracts import MONEY, agreed, begun, loan, run
from tests.market.features.corporate_actions.bonds import bond
from tests.market.features.corporate_actions.servicing import market
from tests.market.market_world import CASH, founded

ZEROS = {
    name: 0
    for name, kind in KINDS.items()
    if kind.name in ("amount", "rate", "number", "period") and getattr(Terms(), name) is None
}
IDLE_ZEROS = dict.fromkeys(("priceAtTerminationDate", "priceAtPurchaseDate", "interestCalculationBaseAmount"), 0)
UNSUPPORTED = {
    # term: (neutral, not neutral)
    "penaltyType": ("O", "A"),
    "penaltyRate": ("0.0", "0.01"),
    "prepaymentPeriod": ("0D", "P5D"),
    "maximumPenaltyFreeDisbursement": ("100", "10"),
    "optionExerciseEndDate": ("2031-01-15T00:00:00", "2030-01-15"),
    "creditLineAmount": (0, 500),
    "initialMargin": ("0.0", 5),
    "variationMargin": (0, 5),
    "maintenanceMarginLowerBound": (0, 5),
    "maintenanceMarginUpperBound": (0, 5),
    "cycleOfMargining": (None, "P1D"),
    "cycleAnchorDateOfMargining": ("", "2027-01-15"),
    "cycleOfOptionality": (None, "P1M"),
    "cycleAnchorDateOfOptionality": (None, "2027-01-15"),
    "exDividendDate": (None, "2027-01-15"),
    "nonPerformingDate": (None, "2025-12-15"),
    "scalingIndexAtStatusDate": (None, 100),
}


@pytest.mark.parametrize("type_", FAMILIES)
def test_zeros_for_all_terms_that_a_contract_lacks_change_no_payment(type_):
    example = example_of(type_)["terms"]
    filled = {name: zero for name, zero in ZEROS.items() if name not in APPLIED[type_]} | IDLE_ZEROS | example
    if type_ in ("SWAPS", "CAPFL"):
        del filled["accruedInterest"]
    assert payments(type_, filled, 6) == payments(type_, example, 6)
    assert lint(Terms.read(filled)) == lint(Terms.read(example))
    assert any(fault.is_fatal for fault in faults_of(Terms.read(filled), 5))


@pytest.mark.parametrize(
    ("type_", "changes", "term"),
    [
        ("PAM", {"priceAtTerminationDate": "0.01"}, "priceAtTerminationDate"),
        ("PAM", {"quantity": 0}, "quantity"),
        ("PAM", {"notionalPrincipal": 0}, "notionalPrincipal"),
        (
            "LAM",
            {"interestCalculationBase": "NTIED", "interestCalculationBaseAmount": 0},
            "interestCalculationBaseAmount",
        ),
        ("SWPPV", {"statusDate": "2026-09-15", "accruedInterest": 0}, "accruedInterest"),
    ],
)
def test_a_value_that_means_something_is_still_refused(type_, changes, term):
    assert term in [fault.term for fault in lint(terms(example_of(type_)["terms"], **changes)) if fault.is_fatal]


def test_a_zero_that_applies_is_applied():
    given_away = contract_of(terms(BOND, terminationDate="2027-01-15", priceAtTerminationDate=0)).project()
    assert (given_away[-1].type, given_away[-1].payoff) == ("TD", 0)
    share = example_of("STK")["terms"] | {"marketObjectCodeOfDividends": "A", "nextDividendPaymentAmount": None}
    assert payments("STK", share | {"nextDividendPaymentAmount": 0}, 6) == payments("STK", share, 6) != []


def test_legs_may_have_the_defaults_of_the_dictionary():
    swap = example_of("SWAPS")["terms"] | {"gracePeriod": "P0D"}
    defaults = IDLE_ZEROS | {"gracePeriod": "0D", "delinquencyPeriod": 0, "settlementCurrency": swap["currency"]}
    filled = swap | {
        "contractStructure": [leg | {"object": leg["object"] | defaults} for leg in swap["contractStructure"]]
    }
    assert contract_of(Terms.read(filled)).terms == Terms.read(swap)


@pytest.mark.parametrize("name", UNSUPPORTED)
def test_an_unsupported_term_of_the_dictionary_is_accepted_only_if_neutral(name):
    neutral, other = UNSUPPORTED[name]
    assert Terms.read(BOND | {name: neutral}) == Terms.read(BOND)
    with pytest.raises(InvalidInput, match=f"'{name}' is .*not supported"):
        Terms.read(BOND | {name: other})


def test_the_spellings_of_the_dictionary_are_read():
    written = {"contractRole": "ST", "dayCountConvention": "A/360", "calendar": "MondayToFriday", "fixingDays": 0}
    written |= {"marketObjectCodeRateReset": "A", "settlementDays": "2D", "optionExecutionType": "A"}
    meant = {"contractRole": "RPL", "dayCountConvention": "A360", "calendar": "MF", "fixingPeriod": "P0D"}
    meant |= {"marketObjectCodeOfRateReset": "A", "settlementPeriod": "P2D", "optionExerciseType": "A"}
    assert read_contract("bond", {"terms": BOND | written}, "file").terms == Terms.read(BOND | meant)


def event(type_, **more):
    return {"eventsObserved": [{"time": "2027-03-01", "type": type_, **more}]}


@pytest.mark.parametrize(
    ("type_", "changes", "entry", "says"),
    [
        ("PAM", {}, event("PP", value=50), "'PP' of 2027-03-01 would have no effect.*accept only AD"),
        ("PAM", {"prepaymentEffect": "M"}, event("PP", value=-50), "must not be negative"),
        ("PAM", {}, event("IP", value=5), "'IP' of 2027-03-01"),
        ("OPTNS", {"optionExerciseType": "E"}, event("XD"), "accept only AD"),
        ("CLM", {}, event("XD", value=50), "takes no value"),
        ("CEG", {}, event("CE", contractId="loan"), "contractPerformance"),
        ("PAM", {}, {"eventObserved": [{}]}, "Did you mean eventsObserved"),
        ("PAM", {}, {"rateSpread": "0.01"}, "'rateSpread' is not expected here, and would be ignored"),
        (
            "PAM",
            {},
            {"dataObserved": {"A": {"2027-03-01": 1, "2027-03-01T00:00:00": 2}}},
            "two values for the same time",
        ),
        (
            "OPTNS",
            {"contractStructure": [{"referenceRole": "UDL", "object": {"marketObjectCode": "A", "quantity": 100}}]},
            {},
            "quantity would have no effect in a UDL",
        ),
    ],
)
def test_a_file_is_refused_rather_than_read_in_part(type_, changes, entry, says):
    given = {"terms": example_of(type_)["terms"] | changes, "comment": "It only describes.", "results": [{}]}
    with pytest.raises(InvalidInput, match=says):
        read_contract("one", given | entry, "file")


def test_the_ledger_takes_neutral_and_descriptive_terms_from_version_6_on():
    world, neutral = founded(rules_version=5), loan(**IDLE_ZEROS, lifeCap=0, optionStrike1=0)
    assert "optionStrike1" in world.refuse("bad_contract", agreed(**neutral), "alice", "bob")
    world.refuse("bad_contract", agreed(**loan(seniority="J")), "alice", "bob")
    world.rules_version, before = 6, world.free("alice", CASH)
    run(world, begun(world, agreed(**neutral, seniority="J")))
    assert world.free("alice", CASH) - before == 10 * 150


def test_a_serviced_bond_takes_neutral_terms():
    world = market()
    world.do(bond(**IDLE_ZEROS, delinquencyPeriod="P0D", settlementCurrency=MONEY), "issuer", "csdc")
