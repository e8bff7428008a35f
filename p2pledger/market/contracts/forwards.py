"""Contracts that settle on a future date: FXOUT (currency forward), OPTNS (option) and FUTUR (future)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.market.contracts.decimals import times
from p2pledger.market.contracts.moments import Cycle
from p2pledger.market.contracts.running import Contract, Do, Due, Family, Planned, State
from p2pledger.primitives.chain.versions import Gate

AT_ONCE = Cycle(0, 0)


# Events


def _for_quantity(contract: Contract, amount: int) -> int:
    """Multiply a price per unit of an option or future by the position's quantity."""
    return times(amount, contract.terms.quantity) if contract.has(Gate.CONTRACT_TERMS_APPLY) else amount


def purchase(contract: Contract, state: State, due: Due) -> int:
    """Apply a PRD event: pay the purchase price of the position."""
    return -_for_quantity(contract, contract.terms.priceAtPurchaseDate)


def termination(contract: Contract, state: State, due: Due) -> int:
    """Apply a TD event: pay the termination price, which is signed from the holder's side, since either may owe it."""
    return contract.sign * _for_quantity(contract, contract.terms.priceAtTerminationDate)


def first_amount(contract: Contract, state: State, due: Due) -> int:
    """Apply the MD event of a currency forward (FXOUT) that pays the amount in the first currency."""
    return contract.terms.notionalPrincipal


def second_amount(contract: Contract, state: State, due: Due) -> int:
    """Apply the MD event of a currency forward (FXOUT) that pays the amount in the second currency."""
    return -contract.terms.notionalPrincipal2


def difference(contract: Contract, state: State, due: Due) -> int:
    """Apply the STD event of a cash-settled currency forward: pay the difference in value of its two amounts."""
    terms = contract.terms
    rate = contract.observed.value(f"{terms.currency2}/{terms.currency}", due.agreed, "currency2")
    return terms.notionalPrincipal - times(terms.notionalPrincipal2, rate)


def expiry(contract: Contract, state: State, due: Due) -> int:
    """Apply an MD event: the option or future expires, and is marked as exercised if it is in the money."""
    if _worth(contract, due.agreed) > 0:
        state.exercised = due.time
    return 0


def exercise(contract: Contract, state: State, due: Due) -> int:
    """Apply an XD event: fix the payoff of the option or future from the underlying's price."""
    state.exercise_amount = _for_quantity(contract, _worth(contract, due.agreed))
    if state.exercise_amount:
        state.exercised = due.time
    return 0


def _worth(contract: Contract, moment: int) -> int:
    terms = contract.terms
    [underlying] = terms.referred("UDL")
    code = underlying.code or (underlying.terms.marketObjectCode if underlying.terms else "")
    price = contract.observed.value(code, moment, "contractStructure")
    if terms.contractType == "FUTUR":
        return price - terms.futuresPrice
    called = max(price - terms.optionStrike1, 0) if "C" in terms.optionType else 0
    put = terms.optionStrike1 if terms.optionType == "P" else terms.optionStrike2
    return called + (max(put - price, 0) if "P" in terms.optionType else 0)


def settlement(contract: Contract, state: State, due: Due) -> int:
    """Apply an STD event: pay the payoff that was fixed at exercise."""
    amount, state.exercise_amount = state.exercise_amount, 0
    return amount


EVENTS: Final[dict[Do, str]] = {
    purchase: "PRD",
    termination: "TD",
    first_amount: "MD",
    second_amount: "MD",
    difference: "STD",
    expiry: "MD",
    exercise: "XD",
    settlement: "STD",
}


# Schedules


def _beginning(contract: Contract, state: State) -> None:
    """Set the initial state. The terms may say that the right has been exercised already."""
    state.exercised, state.exercise_amount = contract.terms.exerciseDate or 0, contract.terms.exerciseAmount


# FXOUT


def _fxout(contract: Contract) -> Iterator[Planned]:
    terms = contract.terms
    yield Planned(purchase, [terms.purchaseDate])
    yield Planned(termination, [terms.terminationDate])
    if terms.deliverySettlement == "S":
        yield Planned(difference, [terms.maturityDate], after=terms.settlementPeriod or AT_ONCE)
    else:
        after = terms.settlementPeriod if contract.has(Gate.CONTRACT_TERMS_APPLY) else None
        yield Planned(first_amount, [terms.maturityDate], after=after)
        yield Planned(second_amount, [terms.maturityDate], after=after, currency=terms.currency2)


FXOUT = Family(EVENTS, _fxout, _beginning)


# OPTNS and FUTUR


def _exercisable(contract: Contract) -> Iterator[Planned]:
    terms = contract.terms
    assert terms.maturityDate is not None, "checked before"
    yield Planned(purchase, [terms.purchaseDate])
    yield Planned(termination, [terms.terminationDate])
    exercised = terms.exerciseDate
    if exercised is None:
        earlier = contract.observed.moments("XD") if terms.optionExerciseType != "E" else ()
        exercised = min((*(each for each in earlier if each > terms.statusDate), terms.maturityDate))
        if exercised == terms.maturityDate:
            yield Planned(expiry, [exercised])
        yield Planned(exercise, [exercised], is_moved=False)
    yield Planned(settlement, [exercised], after=terms.settlementPeriod or AT_ONCE)


OPTNS = FUTUR = Family(EVENTS, _exercisable, _beginning)
