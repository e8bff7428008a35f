"""The reference contracts of the ACTUS foundation: contracts of 18 types, with the events that they must give."""

from collections.abc import Iterator
from typing import Any

import pytest

from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import moment_of
from p2pledger.market.contracts.reading import Filed, contracts_in, read_contract
from p2pledger.market.contracts.running import Event, State
from p2pledger.market.contracts.types import FAMILIES, contract_of, lint

TOLERANCE = 1e-8
EXCEPTIONS = {
    # The fee is paid for 80 of 92 days: 10,000 * 80 / 92 = 8,695.652...; the expected amount was cut to whole units.
    ("guarantee14", "STD", "payoff"): 3_500_000 + 10_000 * 80 / 92,
}
"""Amounts that the reference has wrong, and the right ones."""
AS_CALCULATED = {
    # The expected interest follows the falling principal. By the specification (LAM, state transition of PR) and the
    # dictionary, NTIED keeps the base of the initial exchange. Three days of interest before statusDate are missing.
    "lam18": {
        "accruedInterest": "0",
        "interestCalculationBase": "NT",
        "interestCalculationBaseAmount": None,
        "cycleAnchorDateOfInterestCalculationBase": None,
        "cycleOfInterestCalculationBase": None,
    },
    # The expected buyer receives the price of 1,000, without accrued interest. By the specification (SWAPS, payoff of
    # PRD) the buyer pays it. The legs have accrued 15 and 74 days of 10 % on 1,000 and 1,200.
    "swaps09": {"priceAtPurchaseDate": f"{-1000 - (100 * 15 - 120 * 74) / 365:.12f}"},
}
"""Contracts whose expected events contradict the specification, and the terms that give those events."""
FILES = [*FAMILIES, "more"]
COLUMNS = {
    "payoff": "payoff",
    "notionalPrincipal": "notional",
    "nominalInterestRate": "rate",
    "accruedInterest": "accrued",
    "exerciseAmount": "exercise_amount",
}


def reference(shared_data, type_: str) -> Iterator[tuple[Filed, list[dict[str, Any]]]]:
    path = shared_data / "actus" / f"{type_.lower()}.json"
    for name, given in contracts_in(path.read_bytes(), path.name).items():
        given["terms"] |= AS_CALCULATED.get(name, {})
        yield read_contract(name, given, path.name), given["results"]


def differences(name: str, event: Event, expected: dict[str, Any]) -> Iterator[str]:
    """What an event has otherwise than the reference."""
    told = (event.time, event.type, event.currency, event.exercised)
    exercised = moment_of(expected["exerciseDate"]) if "exerciseDate" in expected else event.exercised
    wanted = (moment_of(expected["eventDate"]), expected["eventType"], expected["currency"], exercised)
    if told != wanted:
        yield f"{told} instead of {wanted}"
    for column, field in COLUMNS.items():
        if column in expected:
            right = EXCEPTIONS.get((name, event.type, column), float(expected[column]))
            amount = getattr(event, field) / ONE
            if abs(amount - right) > TOLERANCE * max(abs(right), abs(amount), 0.1):
                yield f"{column} of {event.type} on {expected['eventDate']} is {amount} instead of {right}"


@pytest.mark.parametrize("type_", FILES)
def test_each_contract_gives_the_events_of_the_reference(shared_data, type_: str) -> None:
    wrong = []
    for filed, results in reference(shared_data, type_):
        events = contract_of(filed.terms, filed.observed, filed.until).project()
        if len(events) != len(results):
            wrong.append(f"{filed.name}: {len(events)} events instead of {len(results)}")
        for event, expected in zip(events, results, strict=False):
            wrong += [f"{filed.name}: {each}" for each in differences(filed.name, event, expected)]
    assert wrong == []


@pytest.mark.quick_cases("CAPFL", "COM", "FXOUT", "more")
@pytest.mark.parametrize("type_", FILES)
def test_steps_from_stored_states_give_the_events_of_the_projection(shared_data, type_: str) -> None:
    """As a ledger does it: between two events nothing is left but the bytes of a state."""
    for filed, _ in reference(shared_data, type_):
        contract = contract_of(filed.terms, filed.observed, filed.until)
        steps, stored = [], contract.beginning().encode()
        while (step := contract.next(State.decode(stored))) is not None:
            steps.append(step[0])
            stored = step[1].encode()
        assert steps == contract.project(), filed.name


@pytest.mark.quick_cases("more")
@pytest.mark.parametrize("type_", FILES)
def test_no_contract_of_the_reference_is_refused(shared_data, type_: str) -> None:
    for filed, _ in reference(shared_data, type_):
        assert [fault for fault in lint(filed.terms, filed.until) if fault.is_fatal] == [], filed.name
