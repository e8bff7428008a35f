"""Measures the processor time of projecting a contract's events from its terms, on one core."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from p2pledger.market.contracts.terms import Terms
from p2pledger.market.contracts.types import contract_of

YEARS: Final = 30


def _terms(number: int, **own: str) -> Terms:
    """Return the terms of one test contract. No two have the same amount, rate and days."""
    month, day = number % 12 + 1, number % 28 + 1
    common = {
        "contractID": f"contract-{number}",
        "contractRole": "RPA",
        "statusDate": "2025-12-31",
        "initialExchangeDate": f"2026-{month:02}-{day:02}",
        "maturityDate": f"{2026 + YEARS}-{month:02}-{day:02}",
        "notionalPrincipal": str(100_000 + number),
        "nominalInterestRate": f"0.0{200 + number % 500}",
        "currency": "CNY",
    }
    return Terms.read(common | own)


def _bond(number: int) -> Terms:
    return _terms(number, contractType="PAM", dayCountConvention="AAICMA", cycleOfInterestPayment="P6M")


def _mortgage(number: int) -> Terms:
    cycles = dict.fromkeys(("cycleOfInterestPayment", "cycleOfPrincipalRedemption"), "P1M")
    return _terms(number, contractType="ANN", dayCountConvention="30E360", **cycles)


KINDS: Final[dict[str, Callable[[int], Terms]]] = {
    "bonds, interest each half-year": _bond,
    "annuity loans, paid each month": _mortgage,
}


@dataclass(frozen=True, slots=True)
class Projected:
    """The result for one kind of contract: the number of ``contracts`` and ``events``, and the seconds of one core."""

    kind: str
    contracts: int
    events: int
    seconds: float


def measure(contracts: int) -> Iterator[Projected]:
    """Project ``contracts`` contracts of each kind, and yield the timing of each kind."""
    for kind, make in KINDS.items():
        all_terms = [make(number) for number in range(contracts)]
        started = time.process_time()
        events = sum(len(contract_of(terms).project()) for terms in all_terms)
        yield Projected(kind, contracts, events, time.process_time() - started)
