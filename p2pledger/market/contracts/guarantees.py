"""Credit enhancements for other contracts: CEG (a guarantee) and CEC (collateral)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.market.contracts.decimals import times
from p2pledger.market.contracts.forwards import AT_ONCE, purchase
from p2pledger.market.contracts.loans import moments
from p2pledger.market.contracts.moments import later
from p2pledger.market.contracts.running import Contract, Do, Due, Family, Planned, State
from p2pledger.market.contracts.terms import Reference, Terms
from p2pledger.primitives.chain.versions import Gate

# Events


def cover(contract: Contract, state: State, moment: int) -> int:
    """Return the amount covered at a moment: a part of the exposure, and never more than the collateral is worth."""
    terms = contract.terms
    covered = terms.notionalPrincipal or sum(
        _exposure(contract, part, leg, moment) for part, leg in zip(contract.parts, state.legs, strict=True)
    )
    covered = times(covered, terms.coverageOfCreditEnhancement)
    if terms.contractType == "CEG":
        return covered
    return min(covered, sum(_value(contract, each, moment) for each in terms.referred("COVI")))


def _exposure(contract: Contract, part: Contract, state: State, moment: int) -> int:
    if contract.terms.guaranteedExposure == "MV":
        return contract.observed.value(part.terms.marketObjectCode, moment, "marketObjectCode")
    part.advance(state, moment)
    return state.notional + (state.accrued if contract.terms.guaranteedExposure == "NI" else 0)


def _value(contract: Contract, collateral: Reference, moment: int) -> int:
    if collateral.terms is None:
        return contract.observed.value(collateral.code, moment, "contractStructure")
    price = contract.observed.value(collateral.terms.marketObjectCode, moment, "marketObjectCode")
    return times(price, collateral.terms.quantity)


def acquisition(contract: Contract, state: State, due: Due) -> int:
    """Apply a PRD event: pay the price of the guarantee or collateral, which takes effect."""
    state.notional = cover(contract, state, due.agreed)
    return purchase(contract, state, due)


def fee(contract: Contract, state: State, due: Due) -> int:
    """Apply an FP event: pay a fixed fee, or the fee that has accrued on the covered amount."""
    state.notional = cover(contract, state, due.agreed)
    accrued, state.fees = state.fees, 0
    return accrued if contract.fee_rate else contract.terms.feeRate or 0


def exercise(contract: Contract, state: State, due: Due) -> int:
    """Apply an XD event after a covered contract has defaulted: fix the amount that the cover must pay.

    A fixed fee is owed pro rata for the time since its last payment.
    """
    state.notional = cover(contract, state, due.agreed)
    state.exercised, state.exercise_amount = due.time, contract.sign * state.notional
    if due.value:
        last, following = (contract.tick(each) for each in due.value)
        state.fees = (contract.terms.feeRate or 0) * (due.tick - last) // (following - last)
    return 0


def settlement(contract: Contract, state: State, due: Due) -> int:
    """Apply an STD event: pay the covered amount that was fixed at the credit event, and any unpaid fees."""
    amount = contract.sign * state.exercise_amount + state.fees
    state.notional = state.fees = 0
    return amount


def expiry(contract: Contract, state: State, due: Due) -> int:
    """Apply an MD event: the cover expires without a credit event."""
    state.notional = 0
    return 0


EVENTS: Final[dict[Do, str]] = {
    fee: "FP",
    acquisition: "PRD",
    exercise: "XD",
    settlement: "STD",
    expiry: "MD",
}


# Schedules


def _covered(terms: Terms) -> tuple[Terms, ...]:
    return tuple(each.terms for each in terms.referred("COVE") if each.terms is not None)


def _schedule(contract: Contract) -> Iterator[Planned]:
    terms = contract.terms
    last = [due.time for part in contract.parts for due in part.agenda[-1:]]
    end = terms.maturityDate or max(last, default=terms.statusDate)
    exercised = terms.exerciseDate or _failure(contract, end)
    yield Planned(acquisition, [terms.purchaseDate])
    paid: tuple[int, ...] = ()
    if terms.feeRate:
        paid = moments(contract, terms.cycleAnchorDateOfFee, terms.cycleOfFee, end, with_end=True)
        yield Planned(fee, [each for each in paid if each < (exercised or end + 1)])
    if not exercised:
        yield Planned(expiry, [end], is_moved=False)
        return
    last_fee = max((each for each in paid if each <= exercised), default=0)
    fee_period = None
    if last_fee and terms.cycleOfFee is not None and terms.feeBasis == "A":
        fee_period = (last_fee, later(last_fee, terms.cycleOfFee))
    yield Planned(exercise, [exercised], fee_period, is_moved=False)
    yield Planned(settlement, [exercised], after=terms.settlementPeriod or AT_ONCE)


def _failure(contract: Contract, end: int) -> int:
    """Return the time of the first covered credit event among the covered contracts; 0 if there is none."""
    terms = contract.terms
    names = {each.terms.contractID if each.terms else each.code for each in terms.referred("COVE")}
    failed = [
        event.time
        for event in contract.observed.events
        if event.type == "CE" and event.contract in names and event.performance in terms.creditEventTypeCovered
    ]
    return min((each for each in failed if terms.statusDate < each <= end), default=0)


def _beginning(contract: Contract, state: State) -> None:
    """Set the initial state, including the covered contracts, one of which may have failed already."""
    terms = contract.terms
    state.legs = tuple(part.beginning() for part in contract.parts)
    state.fees = terms.feeAccrued
    if contract.fee_rate and (terms.purchaseDate or 0) <= terms.statusDate and contract.has(Gate.CONTRACT_TERMS_APPLY):
        state.notional = cover(contract, state, terms.statusDate)
    state.exercised, state.exercise_amount = terms.exerciseDate or 0, contract.sign * terms.exerciseAmount


CEG = CEC = Family(EVENTS, _schedule, _beginning, _covered)
