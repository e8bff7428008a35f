"""Loans without a maturity: CLM (call money) and UMP (an account with deposits and withdrawals)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from p2pledger.market.contracts.loans import (
    capitalisation,
    fixed_rate,
    initial_exchange,
    lend,
    maturity,
    moments,
    rate_reset,
    redeem,
    reset_by,
    termination,
)
from p2pledger.market.contracts.running import Contract, Do, Due, Family, Planned, State
from p2pledger.primitives.chain.versions import Gate

# Events


def movement(contract: Contract, state: State, due: Due) -> int:
    """Apply a PR event to an account: repay ``due.value`` of its principal, or add to it if that is negative."""
    return redeem(state, due.value)


def call(contract: Contract, state: State, due: Due) -> int:
    """Apply an XD event: the lender calls the loan, and interest stops accruing.

    If there is a notice period, the accrued interest is paid at its end.
    """
    notice = contract.terms.xDayNotice
    if notice is not None and (notice.days or notice.months):
        state.exercise_amount, state.accrued = state.accrued, 0
    return 0


def interest(contract: Contract, state: State, due: Due) -> int:
    """Apply an IP event: pay all interest that was not capitalised."""
    paid = state.accrued + state.exercise_amount
    state.accrued = state.exercise_amount = 0
    return paid


def settlement(contract: Contract, state: State, due: Due) -> int:
    """Apply an STD event: repay the principal of a loan that the lender has called."""
    return maturity(contract, state, due)


EVENTS: Final[dict[Do, str]] = {
    initial_exchange: "IED",
    movement: "PR",
    call: "XD",
    interest: "IP",
    capitalisation: "IPCI",
    fixed_rate: "RRF",
    rate_reset: "RR",
    settlement: "STD",
    maturity: "MD",
    termination: "TD",
}


# Schedules


def _beginning(contract: Contract, state: State) -> None:
    """Set the initial state. Interest from before the status date counts only if the terms state it."""
    if contract.terms.initialExchangeDate <= contract.terms.statusDate:
        lend(contract, state)
        state.accrued = contract.terms.accruedInterest or 0


def _running(contract: Contract, end: int) -> Iterator[Planned]:
    terms = contract.terms
    yield Planned(initial_exchange, [terms.initialExchangeDate])
    if terms.nominalInterestRate is not None and terms.cycleOfInterestPayment is not None:
        cycle = replace(terms.cycleOfInterestPayment, long_stub=False)
        yield Planned(capitalisation, moments(contract, terms.cycleAnchorDateOfInterestPayment, cycle, end))
    yield from reset_by(contract, moments(contract, terms.cycleAnchorDateOfRateReset, terms.cycleOfRateReset, end))


# CLM


def _clm(contract: Contract) -> Iterator[Planned]:
    terms = contract.terms
    called = min((each for each in contract.observed.moments("XD") if each > terms.statusDate), default=0)
    if called and called < (terms.maturityDate or called + 1):
        yield from _running(contract, called)
        yield Planned(call, [called], is_moved=False)
        yield Planned(interest, [called], after=terms.xDayNotice)
        yield Planned(settlement, [called], after=terms.xDayNotice)
    else:
        yield from _running(contract, terms.maturityDate or contract.until)
        yield Planned(interest, [terms.maturityDate])
        yield Planned(maturity, [terms.maturityDate])


CLM = Family(EVENTS, _clm, _beginning)


# UMP


def _ump(contract: Contract) -> Iterator[Planned]:
    terminated = contract.terms.terminationDate if contract.has(Gate.CONTRACT_TERMS_APPLY) else None
    yield from _running(contract, terminated or contract.until)
    yield Planned(termination, [terminated])
    for event in contract.observed.events:
        if event.type == "PR":
            yield Planned(movement, [event.time], event.value)


UMP = Family(EVENTS, _ump, _beginning)
