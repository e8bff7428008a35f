"""Whatever terms somebody proposes, a contract runs or is refused by name: a ledger must not stumble over one."""

from dataclasses import replace
from typing import Any

from hypothesis import given
from hypothesis import strategies as some

from p2pledger.market.contracts.applicability import idle_terms
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import DAY, moment_text
from p2pledger.market.contracts.observed import Observed, Unplanned
from p2pledger.market.contracts.running import State
from p2pledger.market.contracts.terms import KINDS, Terms
from p2pledger.market.contracts.types import FAMILIES, contract_of, lint
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.errors import InvalidInput

FIRST, LAST = 20_000, 23_000
"""Days of some eight years."""
MOMENTS = some.integers(FIRST, LAST).map(lambda day: moment_text(day * DAY)) | some.sampled_from(
    ["1970-01-01", "2399-12-31", "2028-02-29", "2028-12-31T23:59:59"]
)
NUMBERS = some.sampled_from(["0", "1", "-1", "0.05", "100", "1000000", "-0.02", "0.000001", "99"])
CYCLES = some.sampled_from(["P1M", "P3ML0", "P1Y", "P30D", "P2W", "P6M", "P400Y", "P0D", "P1D"])
VALUES = {
    "moment": MOMENTS,
    "amount": NUMBERS,
    "rate": some.sampled_from(["0", "0.05", "-0.5", "100", "-100"]),
    "number": NUMBERS,
    "cycle": CYCLES.filter(lambda each: each != "P0D"),
    "period": CYCLES,
    "text": some.sampled_from(["A", "B"]),
    "calendar": some.sampled_from(["NC", "MF"]),
}


SOUND = {
    "contractID": "A",
    "marketObjectCode": "A",
    "currency": "CNY",
    "currency2": "USD",
    "statusDate": moment_text(FIRST * DAY),
    "initialExchangeDate": moment_text((FIRST + 30) * DAY),
    "maturityDate": moment_text((LAST - 100) * DAY),
    "notionalPrincipal": "1000",
    "notionalPrincipal2": "140",
    "nominalInterestRate": "0.05",
    "nominalInterestRate2": "0.04",
    "dayCountConvention": "AAICMA",
    "cycleOfInterestPayment": "P3M",
    "cycleOfPrincipalRedemption": "P6ML0",
    "nextPrincipalRedemptionPayment": "70",
    "marketObjectCodeOfRateReset": "A",
    "marketObjectCodeOfScalingIndex": "B",
    "marketObjectCodeOfDividends": "B",
    "scalingIndexAtContractDealDate": "2",
    "priceAtPurchaseDate": "900",
    "priceAtTerminationDate": "1100",
    "optionType": "CP",
    "optionStrike1": "1",
    "optionStrike2": "2",
    "futuresPrice": "1",
    "lifeCap": "0.07",
    "prepaymentEffect": "M",
    "arrayCycleAnchorDateOfPrincipalRedemption": [moment_text((FIRST + days) * DAY) for days in (100, 900)],
    "arrayNextPrincipalRedemptionPayment": ["10", "50"],
    "arrayIncreaseDecrease": ["INC", "DEC"],
    "arrayCycleOfPrincipalRedemption": "P6M",
}
"""Enough for each type; version 4 ignores what a type does not use."""


@some.composite
def proposed(draw: some.DrawFn, types: tuple[str, ...] = tuple(FAMILIES), depth: int = 2) -> dict[str, Any]:
    """Sound terms, of which a few are replaced or joined by others, which may contradict them."""
    terms: dict[str, Any] = dict(SOUND)
    terms["calendar"] = "MF"
    terms["businessDayConvention"] = draw(some.sampled_from(KINDS["businessDayConvention"].choices))
    for name in draw(some.lists(some.sampled_from([*KINDS]), max_size=6, unique=True)):
        kind = KINDS[name]
        value = some.sampled_from(kind.choices) if kind.choices else VALUES[kind.name]
        terms[name] = draw(some.lists(value, min_size=1, max_size=3) if kind.is_list else value)
    terms["contractType"] = type_ = draw(some.sampled_from(types))
    if type_ in ("SWPPV", "SWAPS"):
        terms["contractRole"] = draw(some.sampled_from(["RFL", "PFL"]))
    else:
        is_right = type_ in ("CAPFL", "OPTNS", "FUTUR", "CEG", "CEC")
        terms["contractRole"] = draw(some.sampled_from(["BUY", "SEL"] if is_right else ["RPA", "RPL"]))
    if type_ in ("OPTNS", "FUTUR"):
        terms["deliverySettlement"] = "S"
    if depth:
        roles = {"SWAPS": ("FIL", "SEL"), "CEG": ("COVE", "COVE"), "CEC": ("COVE", "COVI")}.get(type_, ("UDL",))
        inner = proposed(types=("PAM", "LAM", "ANN", "NAM", "LAX"), depth=0)
        terms["contractStructure"] = [{"referenceRole": role, "object": draw(inner)} for role in roles]
    return terms


SEEN = Observed(
    dict.fromkeys(("A", "B"), ((0, ONE), (21_000 * DAY, -ONE // 50), (22_000 * DAY, 10**40))),
    tuple(Unplanned(21_500 * DAY, type_, ONE, "A", "DF") for type_ in ("XD", "CE", "PP", "PR", "AD")),
)


def without_idle(terms: Terms) -> Terms:
    """Drop the terms for which the newest version would refuse nearly every proposal."""
    inner = tuple(replace(each, terms=each.terms and without_idle(each.terms)) for each in terms.contractStructure)
    terms = replace(terms, contractStructure=inner)
    idle = {each.name for each in idle_terms(terms, terms.given)}
    return Terms(**{name: value for name, value in terms.given.items() if name not in idle})


@given(proposed(), some.sampled_from([4, NEWEST_RULES]))
def test_a_contract_runs_or_is_refused_by_name(given_terms: dict[str, Any], version: int) -> None:
    terms = Terms.read(given_terms) if version == 4 else without_idle(Terms.read(given_terms))
    assert Terms.decode(terms.encode()) == terms
    faults = lint(terms, LAST * DAY)
    try:
        contract = contract_of(terms, SEEN, LAST * DAY, rules_version=version)
    except InvalidInput:
        return
    assert version == 4 or not any(fault.is_fatal and fault.term for fault in faults)
    try:
        events = contract.project()
    except InvalidInput:  # a rate that makes no sense, or that nobody has published
        return
    state = contract.beginning()
    for event in events[:60]:
        step = contract.next(State.decode(state.encode()))
        assert step is not None
        assert step[0] == event
        state = step[1]
