"""Plain positions: CSH (cash), STK (shares) and COM (commodities)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from p2pledger.market.contracts.decimals import times
from p2pledger.market.contracts.running import Contract, Do, Due, Family, Planned, State
from p2pledger.market.contracts.schedules import cyclic

# Events


def purchase(contract: Contract, state: State, due: Due) -> int:
    """Apply a PRD event: pay the purchase price per unit times the quantity."""
    return -times(contract.terms.priceAtPurchaseDate, contract.terms.quantity)


def dividend(contract: Contract, state: State, due: Due) -> int:
    """Apply a DV event: receive the dividend per share, agreed or observed, times the quantity."""
    terms = contract.terms
    amount = terms.nextDividendPaymentAmount
    if amount is None:
        code = terms.marketObjectCodeOfDividends or f"{terms.contractID}-DV"
        amount = contract.observed.value(code, due.agreed, "marketObjectCodeOfDividends")
    return times(amount, terms.quantity)


def termination(contract: Contract, state: State, due: Due) -> int:
    """Apply a TD event: sell the position at the termination price per unit times the quantity."""
    return times(contract.terms.priceAtTerminationDate, contract.terms.quantity)


EVENTS: Final[dict[Do, str]] = {dividend: "DV", purchase: "PRD", termination: "TD"}


# Schedules


def _traded(contract: Contract) -> Iterator[Planned]:
    yield Planned(purchase, [contract.terms.purchaseDate])
    yield Planned(termination, [contract.terms.terminationDate])


def _nothing(contract: Contract, state: State) -> None:
    """Leave the initial state empty: a position has neither principal nor interest."""


# CSH


def _csh(contract: Contract) -> Iterator[Planned]:
    yield from ()


def _csh_beginning(contract: Contract, state: State) -> None:
    state.notional = contract.terms.notionalPrincipal


CSH = Family({}, _csh, _csh_beginning)


# STK


def _stk(contract: Contract) -> Iterator[Planned]:
    terms = contract.terms
    yield from _traded(contract)
    if terms.cycleAnchorDateOfDividend is not None:
        cycle = terms.cycleOfDividend and replace(terms.cycleOfDividend, long_stub=False)
        to_end = terms.endOfMonthConvention == "EOM"
        end = (terms.terminationDate or contract.until) + 1
        yield Planned(
            dividend, cyclic(terms.cycleAnchorDateOfDividend, cycle, end, end_of_month=to_end, with_end=False)
        )


STK = Family(EVENTS, _stk, _nothing)


# COM

COM = Family(EVENTS, _traded, _nothing)
